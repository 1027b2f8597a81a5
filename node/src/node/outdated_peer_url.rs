//! An `--initial-advertise-peer-urls` that `member update` has replaced, in etcd or here. etcd ignores the flag after its first start, and
//! here it moves the member. So the replaced value is remembered, and ignored until the flag changes.

use super::StartOptions;
use crate::storage::atomic_file;
use std::path::Path;
use std::{fs, io};

/// Holds the address of the flag.
const MARKER: &str = "outdated-peer-url";

pub(crate) fn remember(dir: &Path, address: &str) -> io::Result<()> {
    atomic_file::replace(&dir.join(MARKER), address.as_bytes())
}

pub(super) fn warning(given: &str) -> String {
    format!(
        "the member keeps the peer address in the list of members; correct or remove --initial-advertise-peer-urls, which has {given}"
    )
}

/// Has the member keep its recorded address if the flag still has the outdated one. Returns the warning for that.
pub(crate) fn ignore(dir: &Path, given: Option<&str>, options: &mut StartOptions) -> io::Result<Option<String>> {
    let (Some(given), marker) = (given, dir.join(MARKER)) else {
        return Ok(None);
    };
    match fs::read(&marker) {
        Ok(outdated) if outdated == given.as_bytes() => {
            options.keeps_peer_address = true;
            Ok(Some(warning(given)))
        }
        Ok(_) => fs::remove_file(marker).map(|()| None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outdated_address_is_ignored_until_the_flag_has_had_another() {
        let dir = tempfile::tempdir().unwrap();
        let keeps = |given| {
            let mut options = StartOptions::default();
            let warning = ignore(dir.path(), given, &mut options).unwrap();
            assert_eq!(warning.is_some(), options.keeps_peer_address);
            options.keeps_peer_address
        };
        assert!(!keeps(Some("old:2380")));
        remember(dir.path(), "old:2380").unwrap();
        assert!(keeps(Some("old:2380")));
        assert!(!keeps(None));
        assert!(keeps(Some("old:2380")));
        assert!(!keeps(Some("new:2380")));
        assert!(!keeps(Some("old:2380")));
    }
}
