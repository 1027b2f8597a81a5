# The meanings in docs/reference/conditions.md. src/reasons.rs compares the names with the operator's sources.
sections:
  - title: Condition types
    names:
      Ready: The object is as declared.
      Progressing: The operator is taking a step, or waiting for one.
      Degraded: A member is missing, or the operator is blocked.
      Available: The cluster serves clients.
      QuorumHealthy: The meta group and every shard have a quorum.
      Spread: Losing one Kubernetes node would not cost the quorum.
      EnoughSpace: No volume is forecast to fill within a day, and the quotas and connections fit.
      CertificatesValid: No certificate is near expiry. Only with TLS.
      AttemptFailed: A try of a backup or restore has failed. The message keeps its cause, also when its pod is gone.
      KeyspacesCovered: Every keyspace of the schedule's cluster has a backup.
      HomesRecorded: The schedule's cluster has a bucket in `spec.backup`, so its files find its tenants after a loss.
  - title: Reasons of several kinds
    names:
      AsDeclared NoDamage: Healthy.
      NotAsDeclared: The message says what differs from the spec.
      Invalid: The spec is refused. A cluster or layout goes on with its last valid one.
      Paused: The cluster or schedule is paused. A layout that is edited or deleted meanwhile is not `Ready`.
      Hibernating: "`spec.members` is 0."
      NotBootstrapped: The cluster has not formed yet.
      NoLeader: The meta group or a shard has no leader.
      NotObserved: The operator could not read the current state.
      ClusterNotFound ClusterDeleting: The referenced RaftCluster is missing, or being deleted.
      NotSupported: Another installation of the operator has a cluster of the migration, or the source is too old to pass on settings that the target lacks.
      Refused Conflict: The members rejected the request as invalid, or as conflicting with their current state.
      StepFailed StepRefused: The API server or a member rejected a step.
      NameTaken: An object that the operator needs to create belongs to another owner.
      Creating Dropping: The keyspace is being created, or deleted.
  - title: RaftCluster
    names:
      Serving QuorumHolds SpaceLasts: Healthy.
      NoSpareVoter: One more failure would cost the quorum.
      QuorumLost: A majority of a group's voters is unreachable.
      DataLost: The cluster existed, and no volume has its data.
      ShardSuspended: A member cannot apply an entry of a shard, and has set that shard aside. Follow the runbook AlthingShardSuspended.
      DataCorrupt: A member has found damage and rebuilds itself, or replicas differ. The message says if a backup is needed.
      LastVoter: The only voter has lost its volume. Bring it back, or restore a backup.
      NoMemberReady: There is a leader, but no member is ready, so the Service has no endpoint.
      FirstMember: Bootstrap waits for the first member to run.
      MemberStarting MemberTerminating: A pod is starting, or stopping.
      MemberPending: A pod cannot be scheduled or started.
      MemberFailing: A member exits or crashes.
      MemberSilent: A running member does not respond on its admin port.
      MemberNotReady: A member does not serve.
      MemberUnreachable: A member is ready, but its pod is not, or the Service does not list it. The message names the container or gate.
      MembersMissing: There are fewer voters than declared.
      NodeLost: A member's Kubernetes node is unreachable.
      LearnerBehind LearnerSilent: A new member is catching up, or does not respond to the leader.
      Draining NoHome: A member that leaves or is evacuated is sending its clients away or handing over its replicas, or no member can take them yet.
      FinishingGrowth: A member leaves only after new ones have joined.
      NoSuccessor: No voter has caught up to take over leadership.
      RestartPending: A member waits for its turn in a rolling restart, or until the Services have dropped it and its clients have left.
      WouldLoseQuorum ShardAtRisk: The next step would endanger the meta group, or a shard.
      UnknownMember: A Raft member is none of this cluster's pods.
      OtherCluster: A volume belongs to another cluster.
      RetainedVolume: A volume from an earlier cluster or member is in the way.
      VolumeGrowing VolumeTerminating: A volume is being expanded, or deleted.
      VolumesDeleted: Claims were deleted while their members still hold the data.
      VersionRefused VersionPending: The declared version cannot follow the running one, or waits for the current rollout.
      PodRefused: The API server refuses the new pod in a dry run, so no member restarts.
      PlannedChange Settling: A declared change, or an election or resharding, is under way. `Unknown` lasts for a grace period.
      PodSpecRefused: "`spec.podTemplate.spec` is ignored because of `allowPodSpec: false`."
      WritesRefused: A member is out of space or memory, or a keyspace is at its quota.
      FullSoon: A volume is forecast to fill within a day.
      QuotasOvercommitted: The quotas of a member's keyspaces add up to more than its volume.
      ConnectionsOvercommitted: If one member stopped, the others would lack room for its clients' connections.
      NoMemberAnswers: Free space is unknown.
      NodeEach NodeShared OneVoter: Each voter has its own node; some share one safely; there is nothing to spread.
      OneNodeHoldsQuorum: Losing one node would cost the quorum.
      NoVoterSeen VotersUnknown: The placement of voters is unknown.
      Deleting: The cluster is being deleted.
  - title: Certificates
    names:
      Valid: Healthy.
      NotSigned CertificatePending: The operator, or cert-manager, has not issued certificates yet; or a keyspace's new CAs are on their way to the members.
      EndsSoon Ended: A certificate or its CA expires soon, or has expired.
      AuthorityChanges: A CA rotation is in progress, or tenants must restart with a new trust root.
      ClientsMove: Clients must now switch to certificates of the new TLS mode.
      CertificateRefused: A certificate is unsuitable; members keep the previous one.
      SecretUnavailable: A Secret cannot be read, or has another owner; or the trust root is lost.
      TlsHeld: TLS can be switched on or off only with all members stopped.
  - title: ShardLayout
    names:
      Sequencing Splitting Merging Moving: An operation on shards is in progress.
      Resharding: The number of shards is not as declared, for example for lack of keys to split at.
      Loading: A restore or import is in progress; clients are refused.
      Suspended: It refuses its clients, because an entry of its log cannot be applied. Follow the runbook AlthingShardSuspended.
      Frozen: A rollback has stopped its writes. If none runs, the message says how to end that.
      TenantDeleted: A deleted tenant keeps the name. The message says how to bring it back, or purge it.
      TenantNotFound: The tenant of `spec.tenantUID` does not exist, and no empty one is created.
      TenantDiffers: Another tenant has the keyspace's name, or one that was given to other Secrets. The layout neither changes nor deletes it.
      RevocationPending: A running member has not confirmed the removal of a client CA, or of the cluster's clients.
      UpgradePending: A revocation without a Service, or a restore of `default`, waits until all members run 0.2.
      QuotaExceeded: The keyspace refuses puts. It is at its quota, or at its share of a member's memory or volume.
      TooFewMembers: "`spec.replicas` exceeds the number of members."
      KeyspaceTaken PortTaken: An older layout has this keyspace, or port. When that layout is gone, only `spec.tenantUID` adopts its tenant.
      PartitioningDiffers: The existing keyspace has another partitioning, which cannot change.
      ClientCARefused: The Secret of `spec.tls.clientCA` cannot be used.
      PortNotServed: Members do not listen on `spec.port`; another process may have it.
      ServicePending: The keyspace's Service does not exist yet.
      DeliveryRefused: A Secret of `spec.deliverTo` is missing, lacks the annotation, or cannot be written.
      UsersRefused: The users of `spec.auth` cannot be applied; a password's Secret may be missing.
  - title: Backups and restores
    names:
      Waiting Running Complete Failed: The phases of a run; the last two are final.
      Following: Continuous backup is running.
      JobRefused JobFailing: The Job cannot be created, or cannot work.
      AnotherRestore: Another RaftRestore targets this keyspace first. Delete the unwanted one.
      NoRoom: A restore test waits for free space.
      Stopping: A deleted restore test or rollback waits for its Job to end.
      BackedUp NoBackup: The schedule has a complete full backup, or none yet. In `KeyspacesCovered`, the same of every keyspace. For a move, nothing would save the tenant at its target.
      Idle: The schedule has no run in progress.
      Restoring RestoreFailed: A restore is under way, or fails; for a layout also that of its cluster. Clients are refused.
      SharedLocation: Another cluster saves the same tenants to this storage, or is their home. Give the copy another folder.
      NoLocation: The cluster has no bucket in `spec.backup`. Move the schedule's storage there.
      LocationPending: A new cluster or tenant waits until the backup location has found its name free, and recorded it.
      HomeElsewhere: The tenant's home is another cluster, and this is its standby, or the location belongs to another site. The message says how to get it.
      HandingOver: The tenant is closed while it passes between two sites.
      BackupFailed FollowFailed TestFailed: The schedule's full backup, continuous backup or restore test failed.
  - title: KeyspaceMigration
    names:
      AnotherMigration: It waits for an earlier migration of its layout, or for one of eight into its target.
      LayoutNotFound: The ShardLayout is missing, or being deleted.
      NoCommonCA: The tenant's clients and the target might not accept each other's certificates.
      AwaitingSwitch: "The copy follows its source, and waits for `spec.switch: Automatic`. An etcd also needs `fence` or `clientsStopped`."
      SourceInUse: The switch waits, because an etcd without a fence is still written to.
      LaterWrites: Keys have changed in the etcd after the switch, or the source of a move has served beside its target.
      SourceUnreachable: The target serves, but the source does not answer, and may still have the tenant.
      SourceUnwatched: The keys have arrived, but nothing watches the etcd for later writes.
      Moved: The tenant has left for another cluster, or was switching and is kept closed at its source. The message says what is missing.
  - title: RaftClusterPool and KeyspaceClaim
    names:
      PoolNotFound: The claim's pool does not exist, or does not allow its namespace.
      PoolFull: No cluster has room, and the pool may add none.
      ClusterPending: The claim waits for a cluster that is starting, or does not answer.
      QuotaRefused: The claim's quota is above the pool's maximum, its cluster has no room for it, or its namespace has too many tenants. A bound claim keeps its former one.
      NamespaceDiffers: The claim's name belongs to an earlier namespace of the same name.
      MoveBlocked: A tenant cannot leave its cluster, or a drained cluster stays. The message says why.
      RollingOut RolloutStopped: The template goes through the clusters, or waits for one that has failed.
  - title: Steps and Events
    names:
      CreateCluster ApplyTemplate DeleteCluster MoveTenant: A pool manages its clusters, and moves a tenant between them.
      RecordClusterId Bootstrap RecordBootstrapped AdoptCluster: Form a cluster, or adopt the one on retained volumes. A pool adopts one that has got its label.
      CreateVolume GrowVolume KeepVolume DeleteVolume: Manage a member's claim.
      StartMember StopMember KeepPod AbandonMember: Manage a member's pod.
      RecordTrial: Record the canary of a rollout.
      KeepPorts: Record the tenants' ports, so that a freed one is not given out again soon.
      AddLearner Promote TransferLeader Drain Undrain RemoveMember: Change membership or leadership.
      ApplyServiceAccount ApplyConfigMap ApplyPeerService ApplyClientService ApplyDisruptionBudget ApplyNetworkPolicy ApplyBackupSchedule TakeName: Write the cluster's other objects.
      CreateAuthority PrepareAuthority TrustAuthority SwitchAuthority ForgetAuthority: Create or rotate the CA.
      SignCertificates SignForKeyspace RecordTrustRoot RestoreSecret: Write certificates.
      ReadLayouts PutKeyspace OpenKeyspace CloseKeyspace DropKeyspace: Manage keyspaces.
      UndeleteTenant: A deleted tenant is brought back.
      DeleteKeyspaceSecret DeleteKeyspaceService RedirectKeyspaceService: The Secret or Service of a tenant without a layout is deleted, or that Service follows its members.
      StartJob StopJob: Manage the Job of a backup or restore.
      AddFinalizer RemoveFinalizer: Delay deletion until cleanup is done.
      RevisionsSequenced ShardSplit ShardMerged ShardMoved ShardsChanged: An operation on shards has completed.
      PromotionRequested: Another site has ordered a planned promotion, which waits for this cluster's consent.
      ForcedAway: A forced promotion has taken the tenant from this cluster. The event names the backups with its last writes.
      OperatorChanged TakeCluster: Another installation of the operator has taken over the cluster.

# Statuses, roles, kinds, and words of Kubernetes and cert-manager.
notReasons: >-
  True False Unknown Leader Voter NonVoter Learner None Backup Follow Restore RestoreTest Dense Sequenced Starting Behind Move
  Pending PodScheduled ContainersReady ContainerCreating PodInitializing Unschedulable CrashLoopBackOff FallbackToLogsOnError Never OnFailure Always Opaque
  RaftBackup RaftRestore PersistentVolumeClaim Secret Certificate Issuing ManuallyTriggered
