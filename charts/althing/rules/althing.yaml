groups:
  - name: althing-availability
    rules:
      # Lets dashboards tell "no alerts" from "no rules".
      - record: althing:rules_loaded
        expr: vector(1)
      # Members and operators that push, and have missed four exports. Prometheus returns their last values for five minutes, so
      # alerts that these would hide or prolong leave them out.
      - record: althing:silent
        expr: |
          time() - max by (job, instance) (timestamp(althing_member_info) or timestamp(althing_operator_leader)) > 60
          unless on (job, instance) up
      # A silent member has no series here, like a pod without an address: it may have been removed on purpose.
      - record: althing:member_up
        expr: |
          max by (namespace, althing_cluster, pod) (up{job="althing"})
          or group by (namespace, althing_cluster, pod) (althing_member_info{althing_cluster!=""} unless on (job, instance) althing:silent)
      # A restart of a node, or pulling a large image, takes less than five minutes.
      # If all members are gone, only the operator knows that the cluster was not deleted.
      - alert: AlthingMemberDown
        expr: |
          max by (namespace, althing_cluster) (althing_raft_voters + althing_raft_learners unless on (job, instance) althing:silent)
            - count by (namespace, althing_cluster) (althing:member_up == 1) > 0
          or count by (namespace, althing_cluster) (althing:member_up == 0)
          or max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared, "althing_cluster", "", "name")) > 0
            and on (namespace, althing_cluster) max_over_time(althing:member_up[1d]) > 0
            unless on (namespace, althing_cluster) althing:member_up
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} member(s) of {{ $labels.namespace }}/{{ $labels.althing_cluster }} do not answer"
          description: "The cluster has fewer live members than its configuration names. The operator replaces lost pods by itself; this one has not come back."
          runbook_url: RUNBOOKS/AlthingMemberDown.md
          dashboard_url: "GRAFANA/d/althing-cluster?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # Pods that find no node have no address, so Prometheus has no targets for them. And no member tells of a shard whose
      # replicas are all gone. Then only the operator knows. Its word counts if Prometheus misses a voter too.
      # If it cannot look either, members that were there and are gone count.
      # The only member that labels a shard may be cut off from a leader that the operator sees.
      - alert: AlthingNoLeader
        expr: |
          max by (namespace, althing_cluster, shard) (althing_raft_has_leader unless on (job, instance) althing:silent) == 0
            unless on (namespace, althing_cluster) min by (namespace, althing_cluster) (label_join(althing_keyspace_available unless on (job, instance) althing:silent, "althing_cluster", "", "name")) == 1
          or label_replace(max by (namespace, althing_cluster) (althing:member_up) == 0, "shard", "(all)", "", "")
          or label_replace(
            max by (namespace, althing_cluster) (label_join(althing_cluster_condition{type="QuorumHealthy",status="False"}, "althing_cluster", "", "name")) > 0
              unless on (namespace, althing_cluster) althing:member_up,
            "shard", "(all)", "", ""
          )
          or label_replace(
            max by (namespace, althing_cluster) (label_join(althing_cluster_condition{type="QuorumHealthy",status="False"}, "althing_cluster", "", "name")) > 0
              and count by (namespace, althing_cluster) (althing:member_up == 1) < max by (namespace, althing_cluster) (althing_raft_voters + althing_raft_learners or althing_raft_voters)
              unless on (namespace, althing_cluster) max by (namespace, althing_cluster, shard) (althing_raft_has_leader unless on (job, instance) althing:silent) == 0,
            "shard", "(unknown)", "", ""
          )
          or label_replace(
            max by (namespace, althing_cluster) (label_join(althing_cluster_condition{type="Available",status="Unknown"}, "althing_cluster", "", "name")) > 0
              and max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared, "althing_cluster", "", "name")) > 0
              and max by (namespace, althing_cluster) (max_over_time(althing:member_up[1d])) > 0
              unless on (namespace, althing_cluster) althing:member_up,
            "shard", "(all)", "", ""
          )
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} has no leader"
          description: "Writes and linearizable reads of this shard fail until a majority of its voters can talk to each other."
          runbook_url: RUNBOOKS/AlthingNoLeader.md
          dashboard_url: "GRAFANA/d/althing-shards?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      - alert: AlthingKeyspaceDown
        expr: |
          max by (namespace, althing_cluster, keyspace) (label_join(althing_keyspace_available unless on (job, instance) althing:silent, "althing_cluster", "", "name")) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} is down"
          description: "A shard or the meta group has no quorum or no leader, clients reach no member, or a rollback or restore has closed it."
          runbook_url: RUNBOOKS/AlthingKeyspaceDown.md
          dashboard_url: "GRAFANA/d/althing-keyspaces?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-keyspace={{ $labels.keyspace }}"
      - alert: AlthingShardsWithoutLeader
        expr: |
          max by (namespace, althing_cluster, pod) (althing_groups_leaderless unless on (job, instance) althing:silent) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} knows no leader of {{ $value | humanize }} shard(s)"
          description: "Either these shards have none, or this member cannot reach it. It cannot take writes for them, nor answer linearizable reads."
          runbook_url: RUNBOOKS/AlthingShardsWithoutLeader.md
          dashboard_url: "GRAFANA/d/althing-shards?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # The operator knows the weakest shard. The count of members works without the operator.
      - alert: AlthingQuorumAtRisk
        expr: |
          count by (namespace, althing_cluster) (althing:member_up == 1)
            <= floor(max by (namespace, althing_cluster) (althing_raft_voters unless on (job, instance) althing:silent) / 2) + 1
          and (
            max by (namespace, althing_cluster) (althing_raft_voters unless on (job, instance) althing:silent) > 2
            or max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared, "althing_cluster", "", "name")) > 2
          )
          or min by (namespace, althing_cluster) (label_join(althing_cluster_members_spare unless on (job, instance) althing:silent, "althing_cluster", "", "name")) < 1
            and max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared, "althing_cluster", "", "name")) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.althing_cluster }} survives no further loss"
          description: "No more than a majority of the voters is up. One more failure stops writes."
          runbook_url: RUNBOOKS/AlthingQuorumAtRisk.md
          dashboard_url: "GRAFANA/d/althing-cluster?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # Above nine members, most are learners of the meta group.
      - alert: AlthingMembersMissing
        expr: |
          (max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared, "althing_cluster", "", "name")) <= 9)
            - max by (namespace, althing_cluster) (althing_raft_voters unless on (job, instance) althing:silent) > 0
          or (max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared, "althing_cluster", "", "name")) > 9)
            - max by (namespace, althing_cluster) (althing_raft_voters + althing_raft_learners unless on (job, instance) althing:silent) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.althing_cluster }} has {{ $value }} voter(s) fewer than declared"
          description: "Members that left the configuration do not count for its majority any more, so the cluster looks well and bears fewer losses than it should."
          runbook_url: RUNBOOKS/AlthingMembersMissing.md
          dashboard_url: "GRAFANA/d/althing-cluster?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # Members count planned changes too. Each pod that the operator starts accounts for two: a member hands its shards over
      # before it stops, and gets some back afterwards.
      - alert: AlthingLeaderChangesOften
        expr: |
          max by (namespace, althing_cluster, shard) (increase(althing_raft_leader_changes_total{shard!="other"}[15m])) > 5
          unless max by (namespace, althing_cluster, shard) (increase(althing_raft_leader_changes_total[15m]))
            <= on (namespace, althing_cluster) group_left ()
            5 + 2 * sum by (namespace, althing_cluster) (label_join(increase(althing_operator_steps_total{step="StartMember"}[15m]), "althing_cluster", "", "name"))
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} changed its leader {{ $value | humanize }} times in 15 minutes"
          description: "Each change costs a pause of about an election timeout. Slow disks, starved CPUs and lossy networks are the usual causes."
          runbook_url: RUNBOOKS/AlthingLeaderChangesOften.md
          dashboard_url: "GRAFANA/d/althing-shards?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-shard={{ $labels.shard }}"
      - alert: AlthingClientsWait
        expr: |
          althing_client_connections >= althing_client_connections_max unless on (job, instance) althing:silent
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} has no room for more clients"
          description: "Clients hold all connections that the member has for them ({{ $value | humanize }}). It serves these; others wait."
          runbook_url: RUNBOOKS/AlthingClientsWait.md
          dashboard_url: "GRAFANA/d/althing-cluster?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # One refusal keeps the expression true for a whole window. So the window is much shorter than `for`.
      - alert: AlthingKeyspaceLimited
        expr: |
          sum by (namespace, althing_cluster, keyspace) (increase(althing_keyspace_refused_total[3m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.althing_cluster }} refuses clients of keyspace {{ $labels.keyspace }} again and again"
          description: "The keyspace is at a limit of its ShardLayout (`spec.limits`). Its clients wait for a moment and then get `too many requests`; other keyspaces do not notice."
          runbook_url: RUNBOOKS/AlthingKeyspaceLimited.md
          dashboard_url: "GRAFANA/d/althing-keyspaces?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-keyspace={{ $labels.keyspace }}"
      - alert: AlthingRequestsFailing
        expr: |
          0.95 * sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{method=~"etcdserverpb.KV/.+"}[2m])) > (
            sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{method=~"etcdserverpb.KV/.+",code!~"Unavailable|DeadlineExceeded|Internal|Unknown|DataLoss"}[2m]))
            or 0 * sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{method=~"etcdserverpb.KV/.+"}[2m]))
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 5 % of the requests to {{ $labels.namespace }}/{{ $labels.althing_cluster }} fail"
          description: "The cluster was unavailable or too slow for them. Wrong requests, and refusals at a limit, do not count."
          runbook_url: RUNBOOKS/AlthingRequestsFailing.md
          dashboard_url: "GRAFANA/d/althing-cluster?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
  - name: althing-performance
    rules:
      # A sync that never ends is in no histogram.
      - alert: AlthingSlowFsync
        expr: |
          max by (namespace, althing_cluster, pod) (althing_wal_wait_seconds unless on (job, instance) althing:silent) > 10
          or histogram_quantile(0.99, sum by (namespace, althing_cluster, pod, le) (rate(althing_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The log's disk of {{ $labels.namespace }}/{{ $labels.pod }} is slow: p99 fsync {{ $value | humanizeDuration }}"
          description: "Every write waits for the fsync of a majority. Above 100 ms elections begin to suffer too."
          runbook_url: RUNBOOKS/AlthingSlowFsync.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      - alert: AlthingApplyLag
        expr: |
          max by (namespace, althing_cluster, pod, shard) (althing_apply_lag unless on (job, instance) althing:silent) > 5000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanize }} committed entries behind in applying shard {{ $labels.shard }}"
          description: "Reads at this member wait until it has caught up."
          runbook_url: RUNBOOKS/AlthingApplyLag.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      # Group commit keeps a disk busy long before its limit, so a busy disk counts only while requests are slow.
      - alert: AlthingSaturated
        expr: |
          label_replace(
            sum by (namespace, althing_cluster, pod) (rate(althing_grpc_requests_total[5m])) / max by (namespace, althing_cluster, pod) (althing_client_requests_max > 0) > 0.8,
            "resource", "CPU", "", ""
          )
          or label_replace(
            max by (namespace, althing_cluster, pod) (rate(althing_wal_fsync_duration_seconds_sum[5m])) > 0.8
              and histogram_quantile(0.5, sum by (namespace, althing_cluster, pod, le) (rate(althing_grpc_request_duration_seconds_bucket{method=~"etcdserverpb.KV/(Put|Txn|DeleteRange)"}[5m]))) > 0.1,
            "resource", "disk", "", ""
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} is at the limit of its {{ $labels.resource }}"
          description: "More load makes clients wait longer, and then time out."
          runbook_url: RUNBOOKS/AlthingSaturated.md
          dashboard_url: "GRAFANA/d/althing-cluster?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
  - name: althing-storage
    rules:
      - alert: AlthingDataCorrupt
        expr: |
          max by (namespace, althing_cluster, pod) (althing_store_corrupt) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} has the alarm CORRUPT"
          description: "Its state is damaged and not rebuilt yet, or replicas differ and no majority agrees."
          runbook_url: RUNBOOKS/AlthingDataCorrupt.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      - alert: AlthingShardSuspended
        expr: |
          max by (namespace, althing_cluster, pod) (althing_shards_suspended unless on (job, instance) althing:silent) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} has suspended a shard"
          description: "It cannot apply an entry. The keyspace is down unless another replica can; other keyspaces are served."
          runbook_url: RUNBOOKS/AlthingShardSuspended.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      - alert: AlthingMemberSick
        expr: |
          max by (namespace, althing_cluster, pod) (althing_stepped_back unless on (job, instance) althing:silent) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} has stepped back"
          description: "Its disk is slow or full, it lacks memory, or some of its links are cut. Other members do its work."
          runbook_url: RUNBOOKS/AlthingMemberSick.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      - alert: AlthingDamageFound
        expr: |
          time() - max by (namespace, althing_cluster, pod) (althing_store_damage_timestamp_seconds > 0) < 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} has found damage within the last hour"
          description: "The member rebuilds its state from its peers. Its disk or memory may be failing."
          runbook_url: RUNBOOKS/AlthingDamageFound.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      - alert: AlthingVolumeAlmostFull
        expr: |
          min by (namespace, althing_cluster, pod) (althing_volume_free_bytes / althing_volume_size_bytes unless on (job, instance) althing:silent) < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The volume of {{ $labels.namespace }}/{{ $labels.pod }} has {{ $value | humanizePercentage }} left"
          description: "Before it is full the member refuses writes with `database space exceeded`; reads go on."
          runbook_url: RUNBOOKS/AlthingVolumeAlmostFull.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      # Bursts of an hour do not show in the forecasts of members.
      - alert: AlthingFullSoon
        expr: |
          min by (namespace, althing_cluster, pod) (althing_volume_full_in_seconds) < 86400
          or min by (namespace, althing_cluster, keyspace) (althing_keyspace_full_in_seconds) < 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.keyspace }}Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} reaches its quota{{ else }}The volume of {{ $labels.namespace }}/{{ $labels.pod }} is full{{ end }} in {{ $value | humanizeDuration }}"
          description: "This forecast assumes the growth of the last hours. When it is full, puts are refused with `database space exceeded`; reads, deletions and compactions go on."
          runbook_url: RUNBOOKS/AlthingFullSoon.md
          dashboard_url: "GRAFANA/d/althing-{{ if $labels.keyspace }}keyspaces{{ else }}cluster{{ end }}?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}{{ with $labels.keyspace }}&var-keyspace={{ . }}{{ end }}"
      # Large responses of one keyspace begin to wait at half of their budget.
      # One keyspace gets at most three quarters of the key index.
      - alert: AlthingMemoryAlmostFull
        expr: |
          max by (namespace, althing_cluster, pod, part) (althing_memory_budget_used_ratio{part="key_index"} unless on (job, instance) althing:silent) > 0.7
          or max by (namespace, althing_cluster, pod, part) (althing_memory_budget_used_ratio{part="responses"} unless on (job, instance) althing:silent) > 0.4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of its memory budget for {{ $labels.part }}"
          description: "When the budget is used up, the member refuses puts (key_index) or large reads (responses)."
          runbook_url: RUNBOOKS/AlthingMemoryAlmostFull.md
          dashboard_url: "GRAFANA/d/althing-members?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-pod={{ $labels.pod }}"
      - alert: AlthingWritesRefused
        expr: |
          max by (namespace, althing_cluster, keyspace) (althing_writes_refused unless on (job, instance) althing:silent) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.althing_cluster }} refuses puts into keyspace {{ $labels.keyspace }}"
          description: "The keyspace has reached its quota, or a member's volume or memory is full. Clients get `database space exceeded`; reads, deletions and compactions go on."
          runbook_url: RUNBOOKS/AlthingWritesRefused.md
          dashboard_url: "GRAFANA/d/althing-keyspaces?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-keyspace={{ $labels.keyspace }}"
  - name: althing-backup
    rules:
      # The operator adds the interval of the tenant's schedule, so one threshold fits all. An idle cluster confirms its state every
      # 20 minutes. The wait outlasts a restart of the operator, which begins with the older times in the layouts' status.
      - alert: AlthingBackupOverdue
        expr: |
          time() - max by (namespace, althing_cluster, keyspace) (label_join(althing_keyspace_backup_due_timestamp_seconds unless on (job, instance) althing:silent, "althing_cluster", "", "name")) > 1500
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} is not being saved"
          description: "Its backup has been overdue for half an hour. What has changed since its last saved state would be lost with the cluster."
          runbook_url: RUNBOOKS/AlthingBackupOverdue.md
          dashboard_url: "GRAFANA/d/althing-keyspaces?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-keyspace={{ $labels.keyspace }}"
      # What no tenant's age shows: a further copy, full backups beside a continuous one, and keyspaces without a layout.
      # A program that fails again and again works for a moment in between. Tries follow each other within a quarter of an hour.
      - alert: AlthingBackupFailing
        expr: |
          max by (namespace, althing_cluster, schedule) (label_join(max_over_time(althing_backup_failing{work!="RestoreTest"}[15m]), "althing_cluster", "", "name")) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The backups {{ $labels.schedule }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} fail"
          description: "What has changed since the last good one would be lost with the cluster. The condition Degraded of the RaftBackupSchedule says why they fail."
          runbook_url: RUNBOOKS/AlthingBackupFailing.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      - alert: AlthingRestoreTestFailing
        expr: |
          max by (namespace, althing_cluster, schedule) (label_join(max_over_time(althing_backup_failing{work="RestoreTest"}[15m]), "althing_cluster", "", "name")) > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The backups {{ $labels.schedule }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} could not be restored"
          description: "A test restore has failed, and so did the next ones. It may be the test, and it may be the backups: the condition Degraded of the RaftBackupSchedule says what has failed."
          runbook_url: RUNBOOKS/AlthingRestoreTestFailing.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # A standby that has not been loaded yet has the time 0.
      - alert: AlthingStandbyBehind
        expr: |
          time() - max by (namespace, althing_cluster, keyspace) (label_join(althing_keyspace_standby_timestamp_seconds unless on (job, instance) althing:silent, "althing_cluster", "", "name")) > 300
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.althing_cluster }} is behind its home"
          description: "What it has loaded is over five minutes old. Either its home has stopped saving, or it cannot load. Its ShardLayout says which."
          runbook_url: RUNBOOKS/AlthingStandbyBehind.md
          dashboard_url: "GRAFANA/d/althing-keyspaces?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}&var-keyspace={{ $labels.keyspace }}"
  - name: althing-operator
    rules:
      # The chart's template inserts the release's namespace and service, so that another release does not hide a dead
      # operator.
      - alert: AlthingOperatorNotLeading
        expr: |
          max by (namespace, service) (
            althing_operator_leader{namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"} unless on (job, instance) althing:silent
            or 0 * althing_operator_leader{namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}
          ) < 1
          or absent(althing_operator_leader{namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "No replica of the Althing operator {{ $labels.namespace }}/{{ $labels.service }} holds the lease"
          description: "Its clusters go on serving, but nothing repairs, scales or upgrades them."
          runbook_url: RUNBOOKS/AlthingOperatorNotLeading.md
          dashboard_url: GRAFANA/d/althing-operator
      - alert: AlthingClusterNotReady
        expr: |
          max by (namespace, althing_cluster) (label_join(althing_cluster_condition{type="Ready",status!="True"}, "althing_cluster", "", "name")) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.althing_cluster }} has not been as declared for 15 minutes"
          description: "The operator still works on it, or cannot go on. The condition Ready of the RaftCluster says which, and why."
          runbook_url: RUNBOOKS/AlthingClusterNotReady.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      - alert: AlthingLayoutNotReady
        expr: |
          max by (namespace, althing_cluster, layout) (label_join(althing_layout_condition{type="Ready",status!="True"}, "althing_cluster", "", "name")) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "ShardLayout {{ $labels.namespace }}/{{ $labels.layout }} has not been as declared for 15 minutes"
          description: "The condition Ready of the ShardLayout says why."
          runbook_url: RUNBOOKS/AlthingLayoutNotReady.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      - alert: AlthingPoolFull
        expr: |
          max by (namespace, pool) (althing_pool_vacancies) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RaftClusterPool {{ $labels.namespace }}/{{ $labels.pool }} has no room for another claim"
          description: "Its tenants serve on, but new claims get none. It may add no further cluster."
          runbook_url: RUNBOOKS/AlthingPoolFull.md
          dashboard_url: "GRAFANA/d/althing-overview?var-namespace={{ $labels.namespace }}"
      - alert: AlthingClaimUnbound
        expr: |
          max by (namespace, claim) (althing_claim_unbound) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "KeyspaceClaim {{ $labels.namespace }}/{{ $labels.claim }} has had no tenant for 15 minutes"
          description: "Its pods have no Secret. The condition Ready of the KeyspaceClaim says why."
          runbook_url: RUNBOOKS/AlthingClaimUnbound.md
          dashboard_url: GRAFANA/d/althing-overview
      - alert: AlthingCertificatesEnd
        expr: |
          max by (namespace, althing_cluster) (label_join(althing_cluster_condition{type="CertificatesValid",status="False"}, "althing_cluster", "", "name")) > 0
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.namespace }}/{{ $labels.althing_cluster }} ends soon, or has ended, and was not renewed"
          description: "When it ends, members refuse each other and their clients. The condition CertificatesValid of the RaftCluster says when that is, and what to do."
          runbook_url: RUNBOOKS/AlthingCertificatesEnd.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      # The operator tries twice a minute. The window is short for the same reason as that of AlthingKeyspaceLimited.
      - alert: AlthingStepRefused
        expr: |
          sum by (namespace, althing_cluster, step) (label_join(increase(althing_operator_steps_refused_total[3m]), "althing_cluster", "", "name")) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The step {{ $labels.step }} is refused again and again for {{ $labels.namespace }}/{{ $labels.althing_cluster }}"
          description: "The API server or a member refuses it: a quota, a storage class or an admission policy, as a rule. The operator tries it again and goes on with other steps."
          runbook_url: RUNBOOKS/AlthingStepRefused.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
      - alert: AlthingClusterPaused
        expr: |
          max by (namespace, althing_cluster) (label_join(althing_cluster_paused, "althing_cluster", "", "name")) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.althing_cluster }} has been paused for a day"
          description: "Lost pods are started again; members that lose their volume or node are not replaced, and nothing is scaled or upgraded."
          runbook_url: RUNBOOKS/AlthingClusterPaused.md
          dashboard_url: "GRAFANA/d/althing-operator?var-namespace={{ $labels.namespace }}&var-cluster={{ $labels.althing_cluster }}"
