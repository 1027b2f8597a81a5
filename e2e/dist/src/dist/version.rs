//! The version of a release. It follows from the commit alone, so that every build of a commit has the same.

/// Digits of the commit in the version. Git's own short form depends on how much history a clone has.
const COMMIT_DIGITS: usize = 12;

/// What Git says of the checkout.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Commit<'a> {
    /// Its full id.
    pub(crate) id: &'a str,
    /// Its tags, one a line.
    pub(crate) tags: &'a str,
    /// Whether files differ from it.
    pub(crate) is_changed: bool,
}

/// `0.1.0` at the commit with the tag `v0.1.0`. Other commits come before that release, as versions are ordered:
/// `0.1.0-dev.g` with the commit, and `.changed` if files differ from it.
pub(crate) fn version(number: &str, commit: Commit<'_>) -> String {
    let tag = format!("v{number}");
    if !commit.is_changed && commit.tags.lines().any(|line| line == tag) {
        return number.to_owned();
    }
    let id = commit.id.get(..COMMIT_DIGITS).unwrap_or(commit.id);
    let changed = if commit.is_changed { ".changed" } else { "" };
    format!("{number}-dev.g{id}{changed}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMIT: Commit<'static> = Commit {
        id: "0123456789abcdef0123456789abcdef01234567",
        tags: "latest\nv0.2.0",
        is_changed: false,
    };

    #[test]
    fn a_release_has_the_number_of_its_tag() {
        assert_eq!(version("0.2.0", COMMIT), "0.2.0");
    }

    #[test]
    fn any_other_commit_says_which_it_is() {
        assert_eq!(version("0.3.0", COMMIT), "0.3.0-dev.g0123456789ab");
    }

    #[test]
    fn changed_files_are_no_release() {
        let changed = Commit {
            is_changed: true,
            ..COMMIT
        };
        assert_eq!(version("0.2.0", changed), "0.2.0-dev.g0123456789ab.changed");
    }
}
