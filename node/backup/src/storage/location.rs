//! Reads where backups are, as a user writes it. Pure.

use crate::BackupError;

const FORMS: &str = "use s3://, gs://, az:// or the path of a folder";

/// The kind of a place for backups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Location<'a> {
    S3,
    Gcs,
    Azure,
    Folder(&'a str),
}

impl<'a> Location<'a> {
    /// Refuses what other tools take for a bucket, such as `s3:bucket/x`: as a folder it would keep the backups on this machine.
    pub(super) fn parse(text: &'a str) -> Result<Self, BackupError> {
        let why = match text.split_once("://") {
            Some(("s3", _)) => return Ok(Self::S3),
            Some(("gs", _)) => return Ok(Self::Gcs),
            Some(("az", _)) => return Ok(Self::Azure),
            Some(("file", folder)) => return Ok(Self::Folder(folder)),
            Some(_) => format!("its scheme is not supported; {FORMS}"),
            None => match misspelled_url(text) {
                None => return Ok(Self::Folder(text)),
                Some(url) => format!("it is no URL; write {url}, or begin a local folder of this name with ./"),
            },
        };
        // What stands before an `@` may be a password.
        let is_scheme = |head: &&str| {
            head.strip_suffix("://")
                .is_some_and(|name| name.chars().all(char::is_alphanumeric))
        };
        let scheme = text.split_inclusive("://").next().filter(is_scheme).unwrap_or_default();
        let object = text.rsplit_once('@').map(|(_, place)| format!("{scheme}***@{place}"));
        Err(BackupError::Storage {
            object: object.unwrap_or_else(|| text.to_owned()),
            why,
        })
    }
}

/// The URL that was probably meant by a relative path with a colon in its first part, or by `s3//`.
fn misspelled_url(text: &str) -> Option<String> {
    let (name, rest) = text.split_at(text.find([':', '/'])?);
    let scheme = match name.to_ascii_lowercase().as_str() {
        "s3" => Some("s3"),
        "gs" | "gcs" => Some("gs"),
        "az" | "azure" => Some("az"),
        "file" => Some("file"),
        _ => None,
    };
    if !(rest.starts_with(':') || scheme.is_some() && rest.starts_with("//")) {
        return None;
    }
    let scheme = scheme.unwrap_or("s3");
    // restic has `gs:BUCKET:/FOLDER`.
    let place = rest.trim_start_matches([':', '/']).replace(":/", "/");
    let first = place.split('/').next().unwrap_or_default();
    // It may be a port, a server or a login instead.
    let is_bucket = first.contains(char::is_alphabetic) && !first.contains(['.', ':']) && !text.contains('@');
    Some(match scheme {
        "file" => "file:///FOLDER".to_owned(),
        _ if is_bucket => format!("{scheme}://{place}"),
        _ => format!("{scheme}://BUCKET/FOLDER"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_as_other_tools_spell_it_is_refused_with_our_spelling() {
        for (text, advice) in [
            ("s3:bucket/etcd", "write s3://bucket/etcd,"),
            ("s3:/bucket/etcd", "write s3://bucket/etcd,"),
            ("S3:bucket", "write s3://bucket,"),
            ("s3//bucket/etcd", "write s3://bucket/etcd,"),
            ("minio:bucket/etcd", "write s3://bucket/etcd,"),
            ("gs:bucket:/etcd", "write gs://bucket/etcd,"),
            ("azure:container:/etcd", "write az://container/etcd,"),
            ("file:/var/backups", "write file:///FOLDER,"),
            ("minio:9000/bucket", "write s3://BUCKET/FOLDER,"),
            ("s3:s3.example/bucket", "write s3://BUCKET/FOLDER,"),
            ("remote:", "write s3://BUCKET/FOLDER,"),
            ("user:hidden/word@host:backups", "write s3://BUCKET/FOLDER,"),
            ("s3:https://user:hidden@host/bucket", FORMS),
            ("S3://bucket", FORMS),
        ] {
            let error = Location::parse(text).unwrap_err().to_string();
            assert!(error.contains(advice) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn a_colon_after_the_first_slash_belongs_to_a_folder() {
        for folder in ["backups", "s3/x", "a//b", "./s3:bucket", "/s3:bucket", "daily/10:00"] {
            assert_eq!(Location::parse(folder), Ok(Location::Folder(folder)));
        }
        assert_eq!(Location::parse("file://a:b"), Ok(Location::Folder("a:b")));
    }
}
