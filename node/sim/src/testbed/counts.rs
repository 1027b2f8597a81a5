//! Counts of what a run exercised.

use althing_raft::io::ReadCounts;
use althing_store::ops::OpError;

macro_rules! counts {
    (
        one { $($name:ident $label:literal,)* }
        shards { $($of_shards:ident $of_shards_label:literal,)* }
        both { $($last:ident $last_label:literal,)* }
    ) => {
        /// Counts of what a run exercised.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct Counts {
            $(#[doc = concat!("How many: ", $label, ".")] pub $name: u64,)*
            $(#[doc = concat!("How many: ", $of_shards_label, ".")] pub $of_shards: u64,)*
            $(#[doc = concat!("How many: ", $last_label, ".")] pub $last: u64,)*
        }

        impl Counts {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: Self) {
                $(self.$name += other.$name;)*
                $(self.$of_shards += other.$of_shards;)*
                $(self.$last += other.$last;)*
            }

            /// Each count with its label.
            #[must_use]
            pub fn rows(&self) -> Vec<(&'static str, u64)> {
                vec![$(($label, self.$name),)* $(($of_shards_label, self.$of_shards),)* $(($last_label, self.$last),)*]
            }

            /// The counts that only runs with several shards have.
            #[must_use]
            pub fn rows_of_shards(&self) -> Vec<(&'static str, u64)> {
                vec![$(($of_shards_label, self.$of_shards),)*]
            }
        }
    };
}

counts! {
    one {
        events "simulated events",
        elections "terms with a leader",
        truncations "logs whose tail was replaced",
        crashes "processes killed",
        wipes "disks wiped",
        cuts "network partitions",
        pauses "machines stopped for a while",
        vanished "machines that vanished without a goodbye",
        storms "storms of restarts",
        flaps "links that flapped",
        sync_errors "syncs that failed",
        slow_syncs "syncs that took very long",
        disk_full "writes refused by a full disk",
        frozen_disks "disks that neither answered nor failed for a while",
        set_back "volumes set back to an earlier copy",
        losses_found "of these, found out by the leader",
        slow_stores "state stores that were much slower than the log",
        droughts "times that a working majority was briefly without writes",
        flips "bits flipped in sealed segments",
        flips_found "damaged segments found",
        clock_jumps "clocks that jumped",
        drifts "clocks that changed their rate",
        installs "snapshots installed",
        stray_snapshots "snapshots sent without a request",
        install_crashes "crashes right after an installation",
        transfers "leadership transfers",
        config_changes "configuration changes applied",
        joint_changes "of these, joint configurations entered",
        forwards "proposals forwarded to a leader",
        read_changes "changes of how reads are answered, applied",
        rosters "rosters adopted",
        local_reads "reads answered without a message",
        held_reads "of these, held until a write committed",
        bounced_reads "held reads that went on to the leader",
        index_reads "reads that asked the leader, or a round of it",
        wild "lease promises broken by clocks beyond the bound, as expected there",
    }
    shards {
        calls "calls of one node to another",
        reconfigurations "changes of the wanted shards and members",
        created "groups created empty",
        births "replicas created by a split",
        opened "empty replicas opened",
        closed "replicas closed",
        shards "shards at the end",
        snapshots "ranges over several shards",
        settled "reads of one shard among several, at one of its replicas",
        spread "transactions over several shards",
        batched "transactions committed in batches",
        forwarded "requests forwarded in batches",
        recoveries "transactions finished by another node",
        locked "requests refused because a transaction had locked keys",
        queued "requests that waited in a queue for a lock",
        wrong_shard "requests refused because the shard map was stale",
        sealed "requests refused by a sealed shard",
        unstamped "requests refused for want of a revision",
        watched "changes that watches got",
        resumed "watches that went on with another stream",
        outrun "watches whose next revision was compacted",
        leases "leases granted",
        expired "leases that ended without a request",
        users "users added, and known to another member at once",
        loaded "keyspaces loaded from elsewhere",
    }
    both {
        ok "operations that succeeded",
        failed "operations that certainly failed",
        unknown "operations with an unknown outcome",
    }
}

impl Counts {
    /// Counts a shard's refusal by its reason.
    pub(crate) fn add_refusal(&mut self, error: OpError) {
        match error {
            OpError::WrongShard => self.wrong_shard += 1,
            OpError::Sealed => self.sealed += 1,
            OpError::Unstamped => self.unstamped += 1,
            OpError::Locked { .. } => self.locked += 1,
            OpError::Compacted
            | OpError::FutureRevision
            | OpError::KeyNotFound
            | OpError::LeaseNotFound
            | OpError::LeaseExists
            | OpError::NoSpace
            | OpError::Stale
            | OpError::Loading
            | OpError::NotLoading
            | OpError::ValueLost { .. } => {}
        }
    }

    /// Adds the read counts of one process.
    pub(crate) fn add_reads(&mut self, reads: ReadCounts) {
        self.local_reads += reads.local;
        self.held_reads += reads.held;
        self.bounced_reads += reads.bounced;
        self.index_reads += reads.by_index;
    }
}
