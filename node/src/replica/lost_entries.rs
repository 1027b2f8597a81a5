//! A volume that lacks entries which its member had acknowledged: set back to an earlier copy, as a rule.
//!
//! The volume remembers it in a file, and no process starts from it again. Under another leader nothing else would show the loss, and the member
//! could vote for a candidate that lacks what was committed because of this member's copy.

use crate::log_output;
use crate::replica::shared::Shared;
use crate::runtime::die;
use crate::storage::lost_entries::remember;
use althing_admin::volume::EXIT_VOLUME_UNUSABLE;
use althing_raft::ids::GroupId;
use althing_raft::io::LostEntries;

/// A member has lost entries. If it is this one, the process ends, and the volume is to be replaced.
pub(crate) fn report(shared: &Shared, group: GroupId, lost: LostEntries) {
    let LostEntries {
        member,
        acknowledged,
        last,
    } = lost;
    if member != shared.me {
        tracing::error!(
            %group, %member, %acknowledged, %last,
            "a member has lost entries that it had acknowledged, and counts for nothing until it is replaced or returns with them"
        );
        return;
    }
    tracing::error!(
        %group, %acknowledged, %last,
        "this volume has lost entries that the member had acknowledged (was it set back to an earlier copy?); the process ends, and the volume \
         must be replaced"
    );
    let dir = shared.config.data_dir.clone();
    // Not here: the event loop's thread waits for no disk. Meanwhile no group of this node takes part in anything.
    tokio::task::spawn_blocking(move || {
        let text = format!("shard {group}: entry {acknowledged} was acknowledged, and the log ends at {last}\n");
        if let Err(error) = remember(&dir, &text) {
            die("a volume that lost entries cannot be marked", &error);
        }
        log_output::flush();
        std::process::exit(i32::from(EXIT_VOLUME_UNUSABLE));
    });
}
