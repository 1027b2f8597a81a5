//! An engine that can crash.

use althing_store::{Batch, KeySpan, MemStore, Order, Page, PageLimit, StateStore, StoreError};
use bytes::Bytes;
use std::sync::{Arc, Mutex};

/// An engine that records its batches, so that a crash can leave any prefix of them.
#[derive(Clone, Default)]
pub struct Journal {
    store: MemStore,
    batches: Arc<Mutex<Vec<Batch>>>,
}

impl Journal {
    /// The state after a crash: `kept` 255ths of the batches.
    pub fn crash(&self, kept: u8) -> Self {
        let batches = self.batches.lock().unwrap();
        let crashed = Self::default();
        for batch in &batches[..batches.len() * usize::from(kept) / 255] {
            crashed.apply(batch.clone()).unwrap();
        }
        crashed
    }

    /// Looks at each state that a crash can leave.
    pub fn after_each_batch(&self, look: impl Fn(&MemStore)) {
        let store = MemStore::default();
        for batch in self.batches.lock().unwrap().iter() {
            store.apply(batch.clone()).unwrap();
            look(&store);
        }
    }
}

impl StateStore for Journal {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(&self, span: &KeySpan, order: Order, limit: PageLimit) -> Result<Page, StoreError> {
        self.store.scan(span, order, limit)
    }

    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.batches.lock().unwrap().push(batch.clone());
        self.store.apply(batch)
    }

    fn checkpoint(&self) -> Result<(), StoreError> {
        self.store.checkpoint()
    }

    fn size_on_disk(&self) -> Result<u64, StoreError> {
        self.store.size_on_disk()
    }
}
