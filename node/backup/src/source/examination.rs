//! Finds out whether a running etcd has the right keys. The caller asks before the copy, and again before the switch.

use super::Source;
use super::etcd::EtcdSource;
use super::fence::is_fence_alarm;
use crate::work::compare::compare;
use crate::{BackupError, Revision};
use althing_proto::etcdserverpb::alarm_request::AlarmAction;
use althing_proto::etcdserverpb::cluster_client::ClusterClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, HashKvRequest, MemberListRequest, RangeRequest, RangeResponse,
};
use bytes::Bytes;
use tonic::{Code, Status};

/// How often two members are compared, if compactions overtake that.
const COMPARISONS_MAX: u32 = 3;

/// The member that an alarm of etcd itself calls corrupt.
pub(super) fn corrupt_member(alarm: &AlarmMember) -> Option<u64> {
    (alarm.alarm() == AlarmType::Corrupt && !is_fence_alarm(alarm.member_id)).then_some(alarm.member_id)
}

/// `None` if the login may not make this call, or a proxy lacks it.
fn if_offered<T>(response: Result<T, Status>) -> Result<Option<T>, Status> {
    match response {
        Err(status) if [Code::PermissionDenied, Code::Unimplemented].contains(&status.code()) => Ok(None),
        response => response.map(Some),
    }
}

impl EtcdSource {
    pub(super) fn unfit(&self, why: impl Into<String>) -> BackupError {
        BackupError::Unfit {
            from: self.calls.address().to_owned(),
            why: why.into(),
        }
    }

    /// Checks its alarms and its prefix.
    ///
    /// # Errors
    /// `Unfit` if etcd has found a member corrupt, or the prefix reaches into a neighbour's keys.
    pub async fn examine(&self) -> Result<(), BackupError> {
        if let Some(member) = self.alarms().await?.iter().find_map(corrupt_member) {
            return Err(self.unfit(format!(
                "it has the alarm CORRUPT for member {member:x}, so keys may be wrong\n  \
                 remove or replace that member, run `etcdctl alarm disarm`, and try again"
            )));
        }
        for (start, end) in self.calls.prefix.neighbours().filter(|_| !self.owns_prefix) {
            if let Some(found) = self.first_key(start, end).await?.kvs.first() {
                let what = format!("the key \"{}\"", found.key.escape_ascii());
                return Err(self.unfit(self.calls.prefix.takes_neighbour(&what)));
            }
        }
        Ok(())
    }

    async fn alarms(&self) -> Result<Vec<AlarmMember>, BackupError> {
        let call = || async {
            let request = self.calls.request(AlarmRequest {
                action: AlarmAction::Get.into(),
                ..AlarmRequest::default()
            });
            MaintenanceClient::new(self.calls.channel()).alarm(request).await
        };
        let response = if_offered(self.calls.patiently(call).await).map_err(|status| self.calls.failed(&status))?;
        Ok(response
            .map(|response| response.into_inner().alarms)
            .unwrap_or_default())
    }

    async fn first_key(&self, key: Bytes, range_end: Bytes) -> Result<RangeResponse, BackupError> {
        let request = RangeRequest {
            key,
            range_end,
            limit: 1,
            keys_only: true,
            ..RangeRequest::default()
        };
        self.range(&request).await.map_err(|status| self.calls.failed(&status))
    }

    /// The ids of the cluster and of the member that answers.
    ///
    /// # Errors
    /// If it cannot be read.
    pub async fn member(&self) -> Result<(u64, u64), BackupError> {
        let answer = self.range(&self.calls.revision_read()).await;
        let header = answer.map_err(|status| self.calls.failed(&status))?.header;
        Ok(header.map_or((0, 0), |header| (header.cluster_id, header.member_id)))
    }

    /// The client URLs that its other voters advertise. Only those of this address's scheme count, so that no login loses its TLS.
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn other_voters(&self) -> Result<Vec<String>, BackupError> {
        let call = || async {
            let request = self.calls.request(MemberListRequest::default());
            ClusterClient::new(self.calls.channel()).member_list(request).await
        };
        let response = if_offered(self.calls.patiently(call).await).map_err(|status| self.calls.failed(&status))?;
        let list = response.map(tonic::Response::into_inner).unwrap_or_default();
        let own = list.header.map(|header| header.member_id);
        let scheme = if self.calls.address().starts_with("https://") {
            "https://"
        } else {
            "http://"
        };
        let members = list.members.into_iter();
        let others = members.filter(|member| !member.is_learner && Some(member.id) != own);
        let urls = others.flat_map(|member| member.client_ur_ls);
        Ok(urls.filter(|url| url.starts_with(scheme)).collect())
    }

    /// The hash of its history up to a revision, and where that begins; `None` if it does not tell, as to all but root.
    async fn history_hash(&self, at: Revision) -> Option<(u32, i64)> {
        let request = self.calls.request(HashKvRequest { revision: at.0 });
        let mut client = MaintenanceClient::new(self.calls.channel());
        let response = client.hash_kv(request).await.ok()?.into_inner();
        Some((response.hash, response.compact_revision))
    }

    /// Compares its keys with those of another member of its cluster: by their hashes, and unless those agree, one by one.
    ///
    /// # Errors
    /// `Unfit` if they differ.
    pub async fn compare_with(&self, other: &Self) -> Result<(), BackupError> {
        for _ in 0..COMPARISONS_MAX {
            let at = self.head().await?.revision.min(other.head().await?.revision);
            let (own, its) = tokio::join!(self.history_hash(at), other.history_hash(at));
            if own.is_some() && own == its {
                return Ok(());
            }
            let compared = match compare(self, other, at, &|_| {}).await {
                Err(BackupError::Compacted { .. }) => continue,
                compared => compared?,
            };
            let Some(key) = compared.examples.first() else {
                return Ok(());
            };
            return Err(self.unfit(format!(
                "{} of its keys are not as at the member {}, such as \"{}\", so one of the two is corrupt\n  \
                 find it by `etcdctl endpoint hashkv --cluster`, remove or replace it, and try again",
                compared.different,
                other.address(),
                key.escape_ascii()
            )));
        }
        Err(self.unfit(
            "it is compacted faster than two of its members can be compared\n  \
             use a login with the role root, or keep its history for longer",
        ))
    }
}
