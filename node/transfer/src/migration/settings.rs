//! What a tenant gets from its cluster must come along in a move, or be at the target already.

use althing_admin::KeyspaceRequest;
use althing_admin::migration::MemberSettings;

use crate::error::TransferError;

/// The settings of the members at both ends; `None` if the source's are too old to tell.
pub(super) struct SettingsChange(Option<(MemberSettings, MemberSettings)>);

impl SettingsChange {
    /// Fails if the target gives less, or nothing says that it does not. `are_same` is a person's or the operator's word.
    pub(super) fn check(
        from: Option<MemberSettings>,
        to: Option<MemberSettings>,
        are_same: bool,
    ) -> Result<Self, TransferError> {
        let Some(from) = from else {
            return are_same.then_some(Self(None)).ok_or_else(|| {
                TransferError::refusal(
                    "the source's members are too old to pass their settings on\n  upgrade the source. Or give the target the same automatic \
                     compaction and limits for requests, and add --same-settings",
                )
            });
        };
        let to = to.ok_or_else(|| {
            TransferError::refusal(
                "the target's members are of an earlier release, and would drop the tenant's settings\n  upgrade the target first",
            )
        })?;
        let limits = [
            (
                "maxRequestBytes",
                "--max-request-bytes",
                from.max_request_bytes,
                to.max_request_bytes,
            ),
            ("maxTxnOps", "--max-txn-ops", from.max_txn_ops, to.max_txn_ops),
        ];
        let lower = limits.iter().filter(|(_, _, from, to)| to < from);
        let ways = Vec::from_iter(lower.map(|(field, flag, from, to)| {
            format!("raise spec.limits.{field} of its RaftCluster, or its members' {flag}, from {to} to {from}")
        }));
        if ways.is_empty() {
            return Ok(Self(Some((from, to))));
        }
        Err(TransferError::refusal(format!(
            "the target would refuse requests or transactions that the source takes; compaction and other settings come along, but limits do not\n  {}",
            ways.join("\n  ")
        )))
    }

    /// Makes the source's defaults the tenant's own where the target has others.
    pub(super) fn carry(&self, layout: &mut KeyspaceRequest) {
        if let Some((from, to)) = self.0 {
            let inherited = layout.inherited_history.unwrap_or_default();
            layout.inherited_history = Some(inherited.after_move(from.history, to.history));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(max_request_bytes: u64, max_txn_ops: u64) -> Option<MemberSettings> {
        Some(MemberSettings {
            max_request_bytes,
            max_txn_ops,
            ..MemberSettings::default()
        })
    }

    #[test]
    fn a_source_that_does_not_tell_its_settings_needs_the_word_that_they_are_the_same() {
        let check = |are_same| SettingsChange::check(None, members(2_000, 128), are_same);
        assert!(check(false).err().unwrap().to_string().contains("--same-settings"));
        assert!(check(true).is_ok());
    }

    #[test]
    fn a_target_that_gives_less_is_refused_with_the_way_on() {
        let refusal = |to| {
            Some(
                SettingsChange::check(members(2_000, 1_000), to, true)
                    .err()?
                    .to_string(),
            )
        };
        assert_eq!(refusal(members(2_000, 1_001)), None);
        for (to, way) in [
            (members(2_000, 128), "--max-txn-ops, from 128 to 1000"),
            (members(1_999, 1_000), "--max-request-bytes, from 1999 to 2000"),
            (None, "upgrade the target"),
        ] {
            let said = refusal(to).unwrap();
            assert!(said.contains(way) && said.lines().count() == 2, "{said}");
        }
    }
}
