//! A volume that is mounted read-only: `inspect` can read it, and a start cannot use it.

use super::{Action, Verdict};
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::path::Path;

/// Whether the volume is mounted read-only.
pub(super) fn is_read_only(volume: &Path) -> bool {
    statvfs(volume).is_ok_and(|stat| stat.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// The verdict about a read-only volume with this verdict otherwise.
pub(super) fn verdict(otherwise: Verdict) -> Verdict {
    match otherwise.action {
        Action::Start | Action::Repair | Action::Rebuild | Action::Wait | Action::Unknown => Verdict {
            action: Action::Refuse,
            text: format!(
                "the volume is mounted read-only here, and a start writes to it; otherwise: {}",
                otherwise.text
            ),
            next: format!(
                "mount it writable (if the system has made it read-only after an error, check the disk first), then {}",
                otherwise.next
            ),
        },
        Action::Refuse | Action::InUse | Action::NoVolume => otherwise,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_starts_from_a_read_only_volume_and_other_faults_come_first() {
        let found = |action| {
            verdict(Verdict {
                action,
                text: "sound".to_owned(),
                next: "start the node".to_owned(),
            })
        };
        let sound = found(Action::Start);
        assert_eq!(sound.action, Action::Refuse);
        assert!(sound.text.contains("read-only") && sound.next.ends_with(", then start the node"));
        assert_eq!(found(Action::Refuse).next, "start the node");
    }
}
