//! Has a real member write the volumes.

use super::acknowledged::{AcknowledgedData, PREFIXES};
use super::faults::SLED_SEGMENT_BYTES;
use super::image::VolumeImage;
use crate::support::random::Random;
use crate::support::{Node, cut};
use althing_api::pb::authpb::UserAddOptions;
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::{
    AuthUserAddRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, TxnRequest,
};
use althing_api::pb::mvccpb::KeyValue;
use std::time::Duration;

/// For each half of a process's life.
const ROUNDS: usize = 16;
/// A member writes its state after 50 ms for each shard, and only small batches stay in sled's file.
const ROUND_PAUSE: Duration = Duration::from_millis(60);
/// Damage at a segment's end matters most if other segments follow.
const SLED_BYTES_MIN: usize = 2 * SLED_SEGMENT_BYTES;
/// How often [`ROUNDS`] are written for that. A busy machine joins batches, and then less of them stays in sled's file.
const FILLS_MAX: usize = 20;
/// Such a value gets a row of its own in sled.
const UNPACKED_BYTES: usize = 2_100;
/// Their ids are random, so their rows change leaves all over the tree.
const LEASES_PER_ROUND: usize = 8;
const KEYS_PER_SHARD: u64 = 1_000;

pub(super) struct RecordedVolume {
    pub(super) name: String,
    pub(super) image: VolumeImage,
    /// The same volume, some hundred writes before.
    pub(super) earlier: VolumeImage,
    pub(super) acknowledged: AcknowledgedData,
}

struct VolumeWriter {
    node: Node,
    random: Random,
    acknowledged: AcknowledgedData,
}

/// The volume of a killed member, and the same after more writes and a clean stop.
pub(super) async fn record(mut node: Node, truncate_wal: bool) -> Vec<RecordedVolume> {
    // It decides how long a log may grow.
    let memory = if truncate_wal { 192_u64 << 20 } else { 2 << 30 };
    node.require(&["--memory-limit-bytes", &memory.to_string()]);
    node.run();
    node.bootstrap().await;
    let mut writer = VolumeWriter {
        node,
        random: Random(truncate_wal.into()),
        acknowledged: AcknowledgedData::default(),
    };
    if truncate_wal {
        for _ in 0..10 {
            writer.put(vec![("a".to_owned(), 1 << 20)], 0).await;
        }
        writer.delete("a").await;
        writer.node.compacts_past(2).await;
        // A shard that a split made has no log from its beginning either, so only this volume has several.
        cut(&[&writer.node], &PREFIXES[1..]).await;
    }
    let mut volumes = Vec::new();
    for killed in [true, false] {
        writer.node.ready().await;
        let earlier = writer.fill_sled(truncate_wal).await;
        writer.acknowledged.past = (writer.acknowledged.revision, writer.acknowledged.keys.clone());
        writer.rounds(truncate_wal).await;
        if killed {
            writer.node.kill();
        } else {
            assert!(writer.node.terminate().success());
        }
        let name = format!("killed: {killed}, truncated WAL and four shards: {truncate_wal}");
        let image = VolumeImage::read(&writer.node.data_dir());
        let sled_bytes = image.sled_bytes();
        println!("{name}: {} files, {sled_bytes} bytes in sled's", image.files.len());
        assert!(sled_bytes > SLED_BYTES_MIN);
        let acknowledged = writer.acknowledged.clone();
        volumes.push(RecordedVolume {
            name,
            image,
            earlier,
            acknowledged,
        });
        if killed {
            writer.node.run();
        }
    }
    volumes
}

impl VolumeWriter {
    /// Writes until sled's file has several segments, and returns the volume as it is then.
    async fn fill_sled(&mut self, is_sharded: bool) -> VolumeImage {
        for _ in 0..FILLS_MAX {
            self.rounds(is_sharded).await;
            let image = VolumeImage::read(&self.node.data_dir());
            if image.sled_bytes() > SLED_BYTES_MIN {
                return image;
            }
        }
        panic!("sled's file does not grow");
    }

    async fn rounds(&mut self, is_sharded: bool) {
        let mut lease = 0;
        for round in 0..ROUNDS {
            if round % 8 == 4 {
                lease = self.add_lease_and_user().await;
                let across_shards = PREFIXES.map(|prefix| (format!("{prefix}/large{lease}"), 30_000));
                self.put(across_shards.into(), 0).await;
            }
            let one = &PREFIXES[round % PREFIXES.len()..][..1];
            if !is_sharded {
                // A batch with many rows of sled's. If its end is lost, no later batch writes its leaves again.
                let key = |number| {
                    (
                        format!("{}/{}/{number}", one[0], self.acknowledged.revision),
                        UNPACKED_BYTES,
                    )
                };
                self.put((0..128).map(key).collect(), 0).await;
                tokio::time::sleep(ROUND_PAUSE).await;
            }
            let shards = if is_sharded { &PREFIXES } else { one };
            for prefix in shards {
                let first = self.random.below(KEYS_PER_SHARD);
                let keys = (first..).map(|number| format!("{prefix}/{number}"));
                let lease = if round % 3 == 0 { lease } else { 0 };
                self.put(keys.zip([0, 20, 300, 2_500, 3_000, 4_000, 4_000]).collect(), lease)
                    .await;
            }
            for _ in 0..LEASES_PER_ROUND {
                self.grant().await;
            }
            tokio::time::sleep(ROUND_PAUSE * shards.len() as u32).await;
            let keys = &self.acknowledged.keys;
            let key = keys.keys().nth(self.random.index(keys.len())).unwrap().clone();
            self.delete(str::from_utf8(&key).unwrap()).await;
        }
    }

    /// One transaction with values of these lengths.
    async fn put(&mut self, keys: Vec<(String, usize)>, lease: i64) {
        let put = |(key, bytes): (String, usize)| PutRequest {
            key: key.into(),
            value: self.random.next().to_le_bytes().repeat(bytes / 8).into(),
            lease,
            ..PutRequest::default()
        };
        let puts: Vec<_> = keys.into_iter().map(put).collect();
        let op = |put: &PutRequest| RequestOp {
            request: Some(Request::RequestPut(put.clone())),
        };
        let request = TxnRequest {
            success: puts.iter().map(op).collect(),
            ..TxnRequest::default()
        };
        let response = self.node.kv().await.txn(request).await.unwrap().into_inner();
        let revision = response.header.unwrap().revision;
        self.acknowledged.revision = revision;
        for PutRequest { key, value, .. } in puts {
            let kv = self.acknowledged.keys.entry(key.clone()).or_insert(KeyValue {
                key,
                create_revision: revision,
                ..KeyValue::default()
            });
            (kv.value, kv.lease, kv.mod_revision) = (value, lease, revision);
            kv.version += 1;
        }
    }

    async fn delete(&mut self, key: &str) {
        let request = DeleteRangeRequest {
            key: key.to_owned().into(),
            ..DeleteRangeRequest::default()
        };
        let response = self.node.kv().await.delete_range(request).await.unwrap().into_inner();
        self.acknowledged.revision = response.header.unwrap().revision;
        self.acknowledged.keys.remove(key.as_bytes());
    }

    async fn grant(&mut self) -> i64 {
        let channel = self.node.channel();
        let request = LeaseGrantRequest {
            id: (self.random.next() >> 1) as i64,
            ttl: 1_000_000,
        };
        let id = LeaseClient::new(channel)
            .lease_grant(request)
            .await
            .unwrap()
            .into_inner()
            .id;
        self.acknowledged.leases.insert(id);
        id
    }

    async fn add_lease_and_user(&mut self) -> i64 {
        let (id, channel) = (self.grant().await, self.node.channel());
        let name = format!("user{id}");
        let request = AuthUserAddRequest {
            name: name.clone(),
            options: Some(UserAddOptions { no_password: true }),
            ..AuthUserAddRequest::default()
        };
        AuthClient::new(channel).user_add(request).await.unwrap();
        self.acknowledged.users.insert(name);
        id
    }
}
