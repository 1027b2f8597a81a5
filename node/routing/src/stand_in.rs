//! What the stand-ins for members have in common, in the tests of leases, watches and the lifecycle of replicas.
//!
//! The macros use what the module of the stand-in imports, and its function `unused`. `$parts` is the field of the
//! stand-in that has `locks`, `feeds`, `tenants` and `register`.

/// The methods of [`crate::platform::Replicas`] that are the same in each stand-in.
macro_rules! common_replicas {
    ($parts:tt) => {
        type Engine = MemStore;

        fn has_cluster(&self) -> bool {
            true
        }

        fn softs(&self) -> BTreeMap<GroupId, SoftState> {
            unused()
        }

        fn locks(&self) -> &LockQueues {
            &self.$parts.locks
        }

        fn feeds(&self) -> &Feeds {
            &self.$parts.feeds
        }

        fn tenants(&self) -> &Tenants {
            &self.$parts.tenants
        }

        async fn range(
            &self,
            _: Arc<Store<Self>>,
            _: Range,
            _: Locks,
        ) -> Result<Result<RangeAnswer, StoreError>, KeyspaceError> {
            unused()
        }

        async fn read_txn(
            &self,
            _: Arc<Store<Self>>,
            _: Txn,
            _: Locks,
            _: Option<$crate::limits::tenants::memory::MemoryGrant>,
        ) -> Result<Result<TxnAnswer, StoreError>, KeyspaceError> {
            unused()
        }

        async fn hash(
            &self,
            _: Arc<Store<Self>>,
            _: HashQuery,
        ) -> Result<Result<HashAnswer, StoreError>, KeyspaceError> {
            unused()
        }
    };
}

/// [`crate::platform::Lifecycle`] of a stand-in whose replicas neither come nor go.
macro_rules! fixed_replicas {
    ($member:ty, $parts:tt) => {
        impl Lifecycle for $member {
            fn about(&self) -> ViewDto {
                unused()
            }

            async fn views(&self) -> Vec<(GroupId, GroupView)> {
                unused()
            }

            fn register(&self) -> &ReplicaRegister {
                &self.$parts.register
            }

            fn durable(&self, _group: GroupId) -> LogPosition {
                unused()
            }

            fn set_durable(&self, _group: GroupId, _position: LogPosition) {}

            async fn checkpoint(&self, _group: GroupId) -> Result<SnapshotMeta, LifecycleError> {
                unused()
            }

            fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
                work()
            }

            async fn write_log(&self, _write: GroupWrite) -> Result<(), LifecycleError> {
                unused()
            }

            fn open_state(&self, _group: GroupId) -> Result<Arc<Store<Self>>, LifecycleError> {
                unused()
            }

            fn start_replica(
                &self,
                _group: GroupId,
                _store: Arc<Store<Self>>,
                _start: Start,
            ) -> Result<(), LifecycleError> {
                unused()
            }

            async fn clear_state(&self, _group: GroupId) -> Result<(), LifecycleError> {
                unused()
            }

            fn forget_votes(&self, _groups: Vec<GroupId>) {}
        }
    };
}

pub(crate) use common_replicas;
pub(crate) use fixed_replicas;
