//! Requests to freeze a keyspace and to thaw it. The map only records the wish: the seals of its shards refuse the writes.

use crate::map::{KeyspaceRecord, KeyspaceState, Work};
use crate::meta::{Counters, MetaChange, MetaError, MetaState};
use althing_store::FREEZE_BIT;
use std::collections::BTreeMap;

impl MetaState {
    /// Records that a keyspace is to refuse writes; the caller then seals its shards. The change is empty if it is recorded already.
    ///
    /// # Errors
    /// If there is no such keyspace, it does not serve, or its shards are changing.
    pub fn freeze_keyspace(&self, name: &str) -> Result<MetaChange, MetaError> {
        let name = name.to_owned();
        let Some((id, record)) = self.keyspace(&name) else {
            return Err(MetaError::NoKeyspace { name });
        };
        if record.frozen.is_some() {
            return Ok(MetaChange::default());
        }
        let mut operations = self.operations.values().filter(|operation| operation.keyspace == id);
        let obstacle = if record.state != KeyspaceState::Active || record.loading {
            Some("it does not serve")
        } else if operations.any(|operation| !matches!(operation.work, Work::Move { .. })) {
            Some("its shards are being split or merged")
        } else {
            None
        };
        if let Some(why) = obstacle {
            return Err(MetaError::NotFreezable { name, why });
        }
        // A number of its own, so that a late end of an earlier freeze does not end this one.
        let frozen = KeyspaceRecord {
            frozen: Some(self.counters.next_operation | FREEZE_BIT),
            ..record.clone()
        };
        Ok(MetaChange {
            keyspaces: BTreeMap::from([(id, Some(frozen))]),
            counters: Some(Counters {
                next_operation: self.counters.next_operation + 1,
                ..self.counters
            }),
            ..MetaChange::default()
        })
    }

    /// Lets a keyspace take writes again; the scheduler unseals its shards. The change is empty if it is not frozen.
    ///
    /// # Errors
    /// If there is no such keyspace.
    pub fn thaw_keyspace(&self, name: &str) -> Result<MetaChange, MetaError> {
        let (id, record) = self
            .keyspace(name)
            .ok_or_else(|| MetaError::NoKeyspace { name: name.to_owned() })?;
        // The shards of a dropped keyspace stay closed.
        let frozen = record.frozen.filter(|_| record.state != KeyspaceState::Dropping);
        let thawed = frozen.map(|_| KeyspaceRecord {
            frozen: None,
            ..record.clone()
        });
        Ok(MetaChange {
            keyspaces: thawed.map(|thawed| (id, Some(thawed))).into_iter().collect(),
            ..MetaChange::default()
        })
    }
}
