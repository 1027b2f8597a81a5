# promtool test rules althing_test.yaml
rule_files: [althing.yaml]
evaluation_interval: 15s
tests:
  - name: a member that stops answering is reported after five minutes, and not before
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x8 0x32'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '3x40'}
      - {series: 'althing_raft_learners{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 6m, alertname: AlthingMemberDown, exp_alerts: []}
      - eval_time: 8m
        alertname: AlthingMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "1 member(s) of n/c do not answer"
              description: "The cluster has fewer live members than its configuration names. The operator replaces lost pods by itself; this one has not come back."
              runbook_url: RUNBOOKS/AlthingMemberDown.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
      - {eval_time: 4m, alertname: AlthingQuorumAtRisk, exp_alerts: []}
      - eval_time: 9m
        alertname: AlthingQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "n/c survives no further loss"
              description: "No more than a majority of the voters is up. One more failure stops writes."
              runbook_url: RUNBOOKS/AlthingQuorumAtRisk.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
  - name: the non-voters of a large cluster are not missing, until one has left
    interval: 1m
    input_series:
      - {series: 'althing_cluster_members_declared{namespace="n",name="c"}', values: '12x40'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="0"}', values: '5x40'}
      - {series: 'althing_raft_learners{namespace="n",althing_cluster="c",pod="c-0",shard="0"}', values: '7x20 6x20'}
    alert_rule_test:
      - {eval_time: 19m, alertname: AlthingMembersMissing, exp_alerts: []}
    promql_expr_test:
      - eval_time: 39m
        expr: count(ALERTS{alertname="AlthingMembersMissing",alertstate="firing"})
        exp_samples: [{labels: '{}', value: 1}]
  - name: a single member is no quorum at risk
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x60'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 12m, alertname: AlthingQuorumAtRisk, exp_alerts: []}
  - name: no leader is critical, one member that sees none is not
    interval: 15s
    input_series:
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '1x8 0x20'}
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-1",shard="1"}', values: '0x28'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingNoLeader, exp_alerts: []}
      - eval_time: 4m
        alertname: AlthingNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, shard: "1"}
            exp_annotations:
              summary: "Shard 1 of n/c has no leader"
              description: "Writes and linearizable reads of this shard fail until a majority of its voters can talk to each other."
              runbook_url: RUNBOOKS/AlthingNoLeader.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c
  - name: a member that alone labels a shard, and is cut off, raises no critical alert while every keyspace serves
    interval: 15s
    input_series:
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-0",shard="77"}', values: '0x28'}
      - {series: 'althing_keyspace_available{namespace="n",name="c",keyspace="blue"}', values: '1x28'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AlthingNoLeader, exp_alerts: []}
  - name: shards without a leader are reported by the member that knows none, also those without a label of their own
    interval: 15s
    input_series:
      - {series: 'althing_groups_leaderless{namespace="n",althing_cluster="c",pod="c-0"}', values: '0x8 3x20'}
      - {series: 'althing_groups_leaderless{namespace="n",althing_cluster="c",pod="c-1"}', values: '0x8 2 0x19'}
    alert_rule_test:
      - {eval_time: 3m, alertname: AlthingShardsWithoutLeader, exp_alerts: []}
      - eval_time: 5m
        alertname: AlthingShardsWithoutLeader
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "n/c-0 knows no leader of 3 shard(s)"
              description: "Either these shards have none, or this member cannot reach it. It cannot take writes for them, nor answer linearizable reads."
              runbook_url: RUNBOOKS/AlthingShardsWithoutLeader.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c
  - name: a cluster of which no member answers is down and leaderless, although it exports nothing any more
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8 0x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x8 0x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="other",pod="other-0"}', values: '1x28'}
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '1x8 stale'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '2x8 stale'}
      - {series: 'althing_raft_learners{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '0x8 stale'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingNoLeader, exp_alerts: []}
      - eval_time: 4m
        alertname: AlthingNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, shard: "(all)"}
            exp_annotations:
              summary: "Shard (all) of n/c has no leader"
              description: "Writes and linearizable reads of this shard fail until a majority of its voters can talk to each other."
              runbook_url: RUNBOOKS/AlthingNoLeader.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c
      - eval_time: 8m
        alertname: AlthingMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "2 member(s) of n/c do not answer"
              description: "The cluster has fewer live members than its configuration names. The operator replaces lost pods by itself; this one has not come back."
              runbook_url: RUNBOOKS/AlthingMemberDown.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
  - name: a cluster whose pods have no address is leaderless by the operator's word; a new cluster is not
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8 stale'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="QuorumHealthy",status="False"}', values: '0x8 1x20'}
      - {series: 'althing_cluster_condition{namespace="n",name="new",type="QuorumHealthy",status="False"}', values: '0x28'}
      - {series: 'althing_cluster_condition{namespace="n",name="new",type="QuorumHealthy",status="Unknown"}', values: '1x28'}
      # Only the operator cannot reach this one.
      - {series: 'up{job="althing",namespace="n",althing_cluster="far",pod="far-0"}', values: '1x28'}
      - {series: 'althing_cluster_condition{namespace="n",name="far",type="QuorumHealthy",status="False"}', values: '1x28'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingNoLeader, exp_alerts: []}
      - eval_time: 4m
        alertname: AlthingNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, shard: "(all)"}
            exp_annotations:
              summary: "Shard (all) of n/c has no leader"
              description: "Writes and linearizable reads of this shard fail until a majority of its voters can talk to each other."
              runbook_url: RUNBOOKS/AlthingNoLeader.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c
  - name: a shard whose only replica is gone is leaderless by the operator's word
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x28'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x28'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x8 0x20'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="0"}', values: '3x28'}
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-0",shard="0"}', values: '1x28'}
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-2",shard="5"}', values: '1x8 stale'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="QuorumHealthy",status="False"}', values: '0x8 1x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingNoLeader, exp_alerts: []}
      - eval_time: 4m
        alertname: AlthingNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, shard: "(unknown)"}
            exp_annotations:
              summary: "Shard (unknown) of n/c has no leader"
              description: "Writes and linearizable reads of this shard fail until a majority of its voters can talk to each other."
              runbook_url: RUNBOOKS/AlthingNoLeader.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c
  - name: one hand-over is nothing, a new leader every minute is an alert
    interval: 1m
    input_series:
      - {series: 'althing_raft_leader_changes_total{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '1 2x19 3+1x20'}
      # The sum of all shards without series of their own.
      - {series: 'althing_raft_leader_changes_total{namespace="n",althing_cluster="c",pod="c-0",shard="other"}', values: '0+2x40'}
    alert_rule_test:
      - {eval_time: 18m, alertname: AlthingLeaderChangesOften, exp_alerts: []}
      - eval_time: 40m
        alertname: AlthingLeaderChangesOften
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, shard: "1"}
            exp_annotations:
              summary: "Shard 1 of n/c changed its leader 15 times in 15 minutes"
              description: "Each change costs a pause of about an election timeout. Slow disks, starved CPUs and lossy networks are the usual causes."
              runbook_url: RUNBOOKS/AlthingLeaderChangesOften.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c&var-shard=1
  - name: the hand-overs of a rolling restart are nothing, and they hide no leader that changes every minute
    interval: 1m
    input_series:
      - {series: 'althing_raft_leader_changes_total{namespace="n",althing_cluster="rolls",pod="rolls-0",shard="1"}', values: '1x9 9x20'}
      - {series: 'althing_operator_steps_total{namespace="n",name="rolls",step="StartMember"}', values: '5x9 10x20'}
      - {series: 'althing_raft_leader_changes_total{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '1+1x30'}
      - {series: 'althing_operator_steps_total{namespace="n",name="c",step="StartMember"}', values: '3x9 6x20'}
    alert_rule_test:
      - eval_time: 20m
        alertname: AlthingLeaderChangesOften
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, shard: "1"}
            exp_annotations:
              summary: "Shard 1 of n/c changed its leader 15 times in 15 minutes"
              description: "Each change costs a pause of about an election timeout. Slow disks, starved CPUs and lossy networks are the usual causes."
              runbook_url: RUNBOOKS/AlthingLeaderChangesOften.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c&var-shard=1
  - name: a slow disk is named by its pod, a fast one is not
    interval: 15s
    input_series:
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="0.1"}', values: '0+0x80'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="0.2"}', values: '0+10x80'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="+Inf"}', values: '0+10x80'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-1",le="0.1"}', values: '0+10x80'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-1",le="0.2"}', values: '0+10x80'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-1",le="+Inf"}', values: '0+10x80'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AlthingSlowFsync, exp_alerts: []}
      - eval_time: 15m
        alertname: AlthingSlowFsync
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "The log's disk of n/c-0 is slow: p99 fsync 199ms"
              description: "Every write waits for the fsync of a majority. Above 100 ms elections begin to suffer too."
              runbook_url: RUNBOOKS/AlthingSlowFsync.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a sync that never ends is a slow one
    interval: 15s
    input_series:
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="0.1"}', values: '10x80'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="+Inf"}', values: '10x80'}
      - {series: 'althing_wal_wait_seconds{namespace="n",althing_cluster="c",pod="c-0"}', values: '0+15x80'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AlthingSlowFsync, exp_alerts: []}
      - eval_time: 6m
        alertname: AlthingSlowFsync
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "The log's disk of n/c-0 is slow: p99 fsync 6m 0s"
              description: "Every write waits for the fsync of a majority. Above 100 ms elections begin to suffer too."
              runbook_url: RUNBOOKS/AlthingSlowFsync.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a member that falls behind in applying is named after a minute
    interval: 15s
    input_series:
      - {series: 'althing_apply_lag{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '5000x8 6000x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingApplyLag, exp_alerts: []}
      - eval_time: 4m
        alertname: AlthingApplyLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0, shard: "1"}
            exp_annotations:
              summary: "n/c-0 is 6k committed entries behind in applying shard 1"
              description: "Reads at this member wait until it has caught up."
              runbook_url: RUNBOOKS/AlthingApplyLag.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a volume with 10 % left is named, one with 20 % is not
    interval: 1m
    input_series:
      - {series: 'althing_volume_free_bytes{namespace="n",althing_cluster="c",pod="c-0"}', values: '10x20'}
      - {series: 'althing_volume_size_bytes{namespace="n",althing_cluster="c",pod="c-0"}', values: '100x20'}
      - {series: 'althing_volume_free_bytes{namespace="n",althing_cluster="c",pod="c-1"}', values: '20x20'}
      - {series: 'althing_volume_size_bytes{namespace="n",althing_cluster="c",pod="c-1"}', values: '100x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: AlthingVolumeAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "The volume of n/c-0 has 10% left"
              description: "Before it is full the member refuses writes with `database space exceeded`; reads go on."
              runbook_url: RUNBOOKS/AlthingVolumeAlmostFull.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a volume and a keyspace that fill up within a day are reported after an hour, a burst is not
    interval: 1m
    input_series:
      - {series: 'althing_volume_full_in_seconds{namespace="n",althing_cluster="c",pod="c-0"}', values: '1000000x60 36000x120'}
      - {series: 'althing_volume_full_in_seconds{namespace="n",althing_cluster="c",pod="c-1"}', values: '1000000x60 7200x45 1000000x75'}
      - {series: 'althing_volume_full_in_seconds{namespace="n",althing_cluster="c",pod="c-2"}', values: '172800x180'}
      - {series: 'althing_keyspace_full_in_seconds{namespace="n",althing_cluster="c",pod="c-0",keyspace="orders"}', values: '1000000x60 14400x120'}
      - {series: 'althing_keyspace_full_in_seconds{namespace="n",althing_cluster="c",pod="c-1",keyspace="orders"}', values: '1000000x60 18000x120'}
      - {series: 'althing_keyspace_full_in_seconds{namespace="n",althing_cluster="c",pod="c-0",keyspace="audit"}', values: '1000000x180'}
    alert_rule_test:
      - {eval_time: 110m, alertname: AlthingFullSoon, exp_alerts: []}
      - eval_time: 150m
        alertname: AlthingFullSoon
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "The volume of n/c-0 is full in 10h 0m 0s"
              description: &full-soon "This forecast assumes the growth of the last hours. When it is full, puts are refused with `database space exceeded`; reads, deletions and compactions go on."
              runbook_url: RUNBOOKS/AlthingFullSoon.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, keyspace: orders}
            exp_annotations:
              summary: "Keyspace orders of n/c reaches its quota in 4h 0m 0s"
              description: *full-soon
              runbook_url: RUNBOOKS/AlthingFullSoon.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=orders
  - name: an operator that is gone, or that does not lead, is reported, although another installation is well
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE",pod="o-1"}', values: '1x8 0x20 stale'}
      - {series: 'althing_operator_leader{namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE",pod="o-2"}', values: '0x28 stale'}
      - {series: 'althing_operator_leader{namespace="else",service="OPERATOR_SERVICE",pod="o-1"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingOperatorNotLeading, exp_alerts: []}
      - eval_time: 5m
        alertname: AlthingOperatorNotLeading
        exp_alerts: &not-leading
          - exp_labels: {severity: warning, namespace: OPERATOR_NAMESPACE, service: OPERATOR_SERVICE}
            exp_annotations:
              summary: "No replica of the Althing operator OPERATOR_NAMESPACE/OPERATOR_SERVICE holds the lease"
              description: "Its clusters go on serving, but nothing repairs, scales or upgrades them."
              runbook_url: RUNBOOKS/AlthingOperatorNotLeading.md
              dashboard_url: GRAFANA/d/althing-operator
      - {eval_time: 20m, alertname: AlthingOperatorNotLeading, exp_alerts: *not-leading}
  - name: clients that hold every connection are reported
    interval: 15s
    input_series:
      - {series: 'althing_client_connections{namespace="n",althing_cluster="c",pod="c-0"}', values: '100x8 128x20'}
      - {series: 'althing_client_connections_max{namespace="n",althing_cluster="c",pod="c-0"}', values: '128x28'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingClientsWait, exp_alerts: []}
      - eval_time: 5m
        alertname: AlthingClientsWait
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "n/c-0 has no room for more clients"
              description: "Clients hold all connections that the member has for them (128). It serves these; others wait."
              runbook_url: RUNBOOKS/AlthingClientsWait.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
  - name: a cluster of two where three are declared is reported, and bears no loss, although both vote and answer
    interval: 1m
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x40'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '2x40'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="c",pod="o-1"}', values: '3x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: AlthingMembersMissing, exp_alerts: []}
      - eval_time: 20m
        alertname: AlthingMembersMissing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "n/c has 1 voter(s) fewer than declared"
              description: "Members that left the configuration do not count for its majority any more, so the cluster looks well and bears fewer losses than it should."
              runbook_url: RUNBOOKS/AlthingMembersMissing.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
      - eval_time: 20m
        alertname: AlthingQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "n/c survives no further loss"
              description: "No more than a majority of the voters is up. One more failure stops writes."
              runbook_url: RUNBOOKS/AlthingQuorumAtRisk.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
  - name: clusters that grow, or that are stopped by declaring no members, miss none
    interval: 1m
    input_series:
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="grows",pod="c-0",shard="1"}', values: '3x9 5x40'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="grows",pod="o-1"}', values: '5x40'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="stopped",pod="c-0",shard="1"}', values: '3x9 stale'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="stopped",pod="o-1"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 30m, alertname: AlthingMembersMissing, exp_alerts: []}
      - {eval_time: 30m, alertname: AlthingMemberDown, exp_alerts: []}
  - name: the alarm CORRUPT is reported if it lasts
    interval: 1m
    input_series:
      - {series: 'althing_store_corrupt{namespace="n",althing_cluster="c",pod="c-0"}', values: '0x2 1 0x4 1x80'}
      - {series: 'althing_store_corrupt{namespace="n",althing_cluster="c",pod="c-1"}', values: '0x90'}
    alert_rule_test:
      - {eval_time: 3m, alertname: AlthingDataCorrupt, exp_alerts: []}
      - eval_time: 12m
        alertname: AlthingDataCorrupt
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "n/c-0 has the alarm CORRUPT"
              description: "Its state is damaged and not rebuilt yet, or replicas differ and no majority agrees."
              runbook_url: RUNBOOKS/AlthingDataCorrupt.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a member that has suspended a shard is reported if that lasts
    interval: 1m
    input_series:
      - {series: 'althing_shards_suspended{namespace="n",althing_cluster="c",pod="c-0"}', values: '0x2 1 0x4 1x8'}
      - {series: 'althing_shards_suspended{namespace="n",althing_cluster="c",pod="c-1"}', values: '0x18'}
    alert_rule_test:
      - {eval_time: 3m, alertname: AlthingShardSuspended, exp_alerts: []}
      - eval_time: 12m
        alertname: AlthingShardSuspended
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "n/c-0 has suspended a shard"
              description: "It cannot apply an entry. The keyspace is down unless another replica can; other keyspaces are served."
              runbook_url: RUNBOOKS/AlthingShardSuspended.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a member that has stepped back is reported if that lasts
    interval: 1m
    input_series:
      - {series: 'althing_stepped_back{namespace="n",althing_cluster="c",pod="c-0"}', values: '0x2 1 0x4 1x8'}
      - {series: 'althing_stepped_back{namespace="n",althing_cluster="c",pod="c-1"}', values: '0x18'}
    alert_rule_test:
      - {eval_time: 3m, alertname: AlthingMemberSick, exp_alerts: []}
      - eval_time: 12m
        alertname: AlthingMemberSick
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "n/c-0 has stepped back"
              description: "Its disk is slow or full, it lacks memory, or some of its links are cut. Other members do its work."
              runbook_url: RUNBOOKS/AlthingMemberSick.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: damage is reported for an hour
    interval: 1m
    input_series:
      - {series: 'althing_store_damage_timestamp_seconds{namespace="n",althing_cluster="c",pod="c-0"}', values: '0x5 300x80'}
      - {series: 'althing_store_damage_timestamp_seconds{namespace="n",althing_cluster="c",pod="c-1"}', values: '0x90'}
    alert_rule_test:
      - {eval_time: 70m, alertname: AlthingDamageFound, exp_alerts: []}
      - eval_time: 8m
        alertname: AlthingDamageFound
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0}
            exp_annotations:
              summary: "n/c-0 has found damage within the last hour"
              description: "The member rebuilds its state from its peers. Its disk or memory may be failing."
              runbook_url: RUNBOOKS/AlthingDamageFound.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
  - name: a memory budget that stays almost full is reported, a burst of lists is not
    interval: 1m
    input_series:
      - {series: 'althing_memory_budget_used_ratio{namespace="n",althing_cluster="c",pod="c-0",part="key_index"}', values: '0.72x10'}
      - {series: 'althing_memory_budget_used_ratio{namespace="n",althing_cluster="c",pod="c-0",part="responses"}', values: '0x4 1x2 0x3'}
      - {series: 'althing_memory_budget_used_ratio{namespace="n",althing_cluster="c",pod="c-1",part="key_index"}', values: '0.65x10'}
      - {series: 'althing_memory_budget_used_ratio{namespace="n",althing_cluster="c",pod="c-1",part="responses"}', values: '0.45x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AlthingMemoryAlmostFull, exp_alerts: []}
      - eval_time: 7m
        alertname: AlthingMemoryAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-0, part: key_index}
            exp_annotations:
              summary: "n/c-0 uses 72% of its memory budget for key_index"
              description: "When the budget is used up, the member refuses puts (key_index) or large reads (responses)."
              runbook_url: RUNBOOKS/AlthingMemoryAlmostFull.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-0
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, pod: c-1, part: responses}
            exp_annotations:
              summary: "n/c-1 uses 45% of its memory budget for responses"
              description: "When the budget is used up, the member refuses puts (key_index) or large reads (responses)."
              runbook_url: RUNBOOKS/AlthingMemoryAlmostFull.md
              dashboard_url: GRAFANA/d/althing-members?var-namespace=n&var-cluster=c&var-pod=c-1
  - name: a keyspace that refuses puts at any member is reported after a minute
    interval: 15s
    input_series:
      - {series: 'althing_writes_refused{namespace="n",althing_cluster="c",pod="c-0",keyspace="default"}', values: '0x40'}
      - {series: 'althing_writes_refused{namespace="n",althing_cluster="c",pod="c-0",keyspace="audit"}', values: '0x8 1x32'}
    alert_rule_test:
      - {eval_time: 2m, alertname: AlthingWritesRefused, exp_alerts: []}
      - eval_time: 4m
        alertname: AlthingWritesRefused
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, keyspace: audit}
            exp_annotations:
              summary: "n/c refuses puts into keyspace audit"
              description: "The keyspace has reached its quota, or a member's volume or memory is full. Clients get `database space exceeded`; reads, deletions and compactions go on."
              runbook_url: RUNBOOKS/AlthingWritesRefused.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=audit
  - name: a burst beyond the limits of a keyspace is nothing, a keyspace that stays beyond them is reported
    interval: 30s
    input_series:
      - {series: 'althing_keyspace_refused_total{namespace="n",althing_cluster="c",pod="c-0",keyspace="orders"}', values: '0x10 0+1x70'}
      - {series: 'althing_keyspace_refused_total{namespace="n",althing_cluster="c",pod="c-0",keyspace="audit"}', values: '0x10 9+9x3 36x66'}
    alert_rule_test:
      - {eval_time: 10m, alertname: AlthingKeyspaceLimited, exp_alerts: []}
      - eval_time: 16m
        alertname: AlthingKeyspaceLimited
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, keyspace: orders}
            exp_annotations:
              summary: "n/c refuses clients of keyspace orders again and again"
              description: "The keyspace is at a limit of its ShardLayout (`spec.limits`). Its clients wait for a moment and then get `too many requests`; other keyspaces do not notice."
              runbook_url: RUNBOOKS/AlthingKeyspaceLimited.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=orders
  - name: a cluster that is not as declared for a quarter of an hour is reported, also when another replica of the operator takes over
    interval: 1m
    input_series:
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="Ready",status="False",pod="o-1"}', values: '0x5 1x10 stale'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="Ready",status="True",pod="o-1"}', values: '1x5 0x10 stale'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="Ready",status="False",pod="o-2"}', values: '_x16 1x20'}
      - {series: 'althing_cluster_condition{namespace="n",name="well",type="Ready",status="True",pod="o-1"}', values: '1x40'}
      - {series: 'althing_cluster_condition{namespace="n",name="well",type="Degraded",status="False",pod="o-1"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 18m, alertname: AlthingClusterNotReady, exp_alerts: []}
      - eval_time: 25m
        alertname: AlthingClusterNotReady
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "n/c has not been as declared for 15 minutes"
              description: "The operator still works on it, or cannot go on. The condition Ready of the RaftCluster says which, and why."
              runbook_url: RUNBOOKS/AlthingClusterNotReady.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
  - name: a certificate that was not renewed is reported before it ends; clusters without certificates have no such condition
    interval: 1m
    input_series:
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="CertificatesValid",status="False",pod="o-1"}', values: '0x30 1x100'}
      - {series: 'althing_cluster_condition{namespace="n",name="well",type="CertificatesValid",status="False",pod="o-1"}', values: '0x130'}
      - {series: 'althing_cluster_condition{namespace="n",name="plain",type="Degraded",status="False",pod="o-1"}', values: '1x130'}
    alert_rule_test:
      - {eval_time: 1h15m, alertname: AlthingCertificatesEnd, exp_alerts: []}
      - eval_time: 1h45m
        alertname: AlthingCertificatesEnd
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "A certificate of n/c ends soon, or has ended, and was not renewed"
              description: "When it ends, members refuse each other and their clients. The condition CertificatesValid of the RaftCluster says when that is, and what to do."
              runbook_url: RUNBOOKS/AlthingCertificatesEnd.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
  - name: refusals for two minutes are nothing, the same one again and again is reported with its step
    interval: 30s
    input_series:
      - {series: 'althing_operator_steps_refused_total{namespace="n",name="c",step="GrowVolume",pod="o-1"}', values: '0x10 0+1x70'}
      - {series: 'althing_operator_steps_refused_total{namespace="n",name="c",step="CreateVolume",pod="o-1"}', values: '0x10 1+1x3 4x66'}
    alert_rule_test:
      - {eval_time: 10m, alertname: AlthingStepRefused, exp_alerts: []}
      - eval_time: 16m
        alertname: AlthingStepRefused
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, step: GrowVolume}
            exp_annotations:
              summary: "The step GrowVolume is refused again and again for n/c"
              description: "The API server or a member refuses it: a quota, a storage class or an admission policy, as a rule. The operator tries it again and goes on with other steps."
              runbook_url: RUNBOOKS/AlthingStepRefused.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
  - name: a cluster that stays paused is reported after a day
    interval: 1m
    input_series:
      - {series: 'althing_cluster_paused{namespace="n",name="c",pod="o-1"}', values: '1x1500'}
      - {series: 'althing_cluster_paused{namespace="n",name="well",pod="o-1"}', values: '0x1500'}
    alert_rule_test:
      - {eval_time: 23h, alertname: AlthingClusterPaused, exp_alerts: []}
      - eval_time: 24h30m
        alertname: AlthingClusterPaused
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c}
            exp_annotations:
              summary: "n/c has been paused for a day"
              description: "Lost pods are started again; members that lose their volume or node are not replaced, and nothing is scaled or upgraded."
              runbook_url: RUNBOOKS/AlthingClusterPaused.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
  - name: a tenant that was never saved, or has moved away from its backups, is overdue; a followed, idle or daily one is not
    interval: 1m
    input_series:
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="c",keyspace="followed"}', values: '0+60x60'}
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="c",keyspace="daily"}', values: '86400x60'}
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="c",keyspace="idle"}', values: '0x21 1200x19 2400x19'}
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="c",keyspace="never"}', values: '0x60'}
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="c",keyspace="moved"}', values: '0+60x10 stale'}
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="d",keyspace="moved"}', values: '_x11 600x49'}
    alert_rule_test:
      - {eval_time: 29m, alertname: AlthingBackupOverdue, exp_alerts: []}
      - eval_time: 32m
        alertname: AlthingBackupOverdue
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, keyspace: never}
            exp_annotations:
              summary: "Keyspace never of n/c is not being saved"
              description: "Its backup has been overdue for half an hour. What has changed since its last saved state would be lost with the cluster."
              runbook_url: RUNBOOKS/AlthingBackupOverdue.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=never
      - eval_time: 42m
        alertname: AlthingBackupOverdue
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, keyspace: never}
            exp_annotations:
              summary: "Keyspace never of n/c is not being saved"
              description: "Its backup has been overdue for half an hour. What has changed since its last saved state would be lost with the cluster."
              runbook_url: RUNBOOKS/AlthingBackupOverdue.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=never
          - exp_labels: {severity: critical, namespace: n, althing_cluster: d, keyspace: moved}
            exp_annotations:
              summary: "Keyspace moved of n/d is not being saved"
              description: "Its backup has been overdue for half an hour. What has changed since its last saved state would be lost with the cluster."
              runbook_url: RUNBOOKS/AlthingBackupOverdue.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=d&var-keyspace=moved
  - name: a pool that stays full and a claim that stays unbound are reported, and those that wait for a new cluster are not
    interval: 1m
    input_series:
      - {series: 'althing_pool_vacancies{namespace="n",pool="full"}', values: '0x30'}
      - {series: 'althing_pool_vacancies{namespace="n",pool="raised"}', values: '0x9 50x20'}
      - {series: 'althing_claim_unbound{namespace="blue",claim="refused"}', values: '1x30'}
      - {series: 'althing_claim_unbound{namespace="blue",claim="placed"}', values: '1x9 stale'}
    alert_rule_test:
      - {eval_time: 14m, alertname: AlthingPoolFull, exp_alerts: []}
      - {eval_time: 14m, alertname: AlthingClaimUnbound, exp_alerts: []}
      - eval_time: 16m
        alertname: AlthingPoolFull
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, pool: full}
            exp_annotations:
              summary: "RaftClusterPool n/full has no room for another claim"
              description: "Its tenants serve on, but new claims get none. It may add no further cluster."
              runbook_url: RUNBOOKS/AlthingPoolFull.md
              dashboard_url: GRAFANA/d/althing-overview?var-namespace=n
      - eval_time: 16m
        alertname: AlthingClaimUnbound
        exp_alerts:
          - exp_labels: {severity: warning, namespace: blue, claim: refused}
            exp_annotations:
              summary: "KeyspaceClaim blue/refused has had no tenant for 15 minutes"
              description: "Its pods have no Secret. The condition Ready of the KeyspaceClaim says why."
              runbook_url: RUNBOOKS/AlthingClaimUnbound.md
              dashboard_url: GRAFANA/d/althing-overview
  - name: a standby that stops following is reported; one that follows, loads for ten minutes or is promoted is not
    interval: 1m
    input_series:
      - {series: 'althing_keyspace_standby_timestamp_seconds{namespace="n",name="c",keyspace="following"}', values: '0+60x60'}
      - {series: 'althing_keyspace_standby_timestamp_seconds{namespace="n",name="c",keyspace="loading"}', values: '0x9 600+60x50'}
      - {series: 'althing_keyspace_standby_timestamp_seconds{namespace="n",name="c",keyspace="stopped"}', values: '0+60x10 600x50'}
      - {series: 'althing_keyspace_standby_timestamp_seconds{namespace="n",name="c",keyspace="promoted"}', values: '0+60x10 600x10 stale'}
    alert_rule_test:
      - {eval_time: 29m, alertname: AlthingStandbyBehind, exp_alerts: []}
      - eval_time: 32m
        alertname: AlthingStandbyBehind
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, keyspace: stopped}
            exp_annotations:
              summary: "The standby stopped of n/c is behind its home"
              description: "What it has loaded is over five minutes old. Either its home has stopped saving, or it cannot load. Its ShardLayout says which."
              runbook_url: RUNBOOKS/AlthingStandbyBehind.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=stopped
  - name: backups that go on failing are reported, and tests of backups by an alert of their own
    interval: 1m
    input_series:
      - {series: 'althing_backup_failing{namespace="n",name="c",schedule="daily",work="Backup"}', values: '0x10 1x120'}
      - {series: 'althing_backup_failing{namespace="n",name="c",schedule="daily",work="RestoreTest"}', values: '0x130'}
      - {series: 'althing_backup_failing{namespace="n",name="c",schedule="weekly",work="Backup"}', values: '0x130'}
      - {series: 'althing_backup_failing{namespace="n",name="c",schedule="weekly",work="RestoreTest"}', values: '0x10 1x120'}
    alert_rule_test:
      - {eval_time: 30m, alertname: AlthingBackupFailing, exp_alerts: []}
      - eval_time: 60m
        alertname: AlthingBackupFailing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, althing_cluster: c, schedule: daily}
            exp_annotations:
              summary: "The backups daily of n/c fail"
              description: "What has changed since the last good one would be lost with the cluster. The condition Degraded of the RaftBackupSchedule says why they fail."
              runbook_url: RUNBOOKS/AlthingBackupFailing.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
      - eval_time: 60m
        alertname: AlthingRestoreTestFailing
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, althing_cluster: c, schedule: weekly}
            exp_annotations:
              summary: "The backups weekly of n/c could not be restored"
              description: "A test restore has failed, and so did the next ones. It may be the test, and it may be the backups: the condition Degraded of the RaftBackupSchedule says what has failed."
              runbook_url: RUNBOOKS/AlthingRestoreTestFailing.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
  # Everything that comes and goes is there at 25 minutes: a member that restarts, an election, a burst, a refused step, a failed backup.
  - name: one of five members is down, and a shard with three replicas has no spare
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x40'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-3"}', values: '1x40'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",shard="0"}', values: '5x40'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="c"}', values: '5x40'}
      - {series: 'althing_cluster_members_spare{namespace="n",name="c"}', values: '1x4 0x35'}
    alert_rule_test:
      - {eval_time: 5m, alertname: AlthingQuorumAtRisk, exp_alerts: []}
      - eval_time: 7m
        alertname: AlthingQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, namespace: "n", althing_cluster: "c"}
            exp_annotations:
              summary: n/c survives no further loss
              description: No more than a majority of the voters is up. One more failure stops writes.
              runbook_url: RUNBOOKS/AlthingQuorumAtRisk.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c

  - name: all pods go while the operator cannot observe them; a cluster that never ran is silent
    interval: 15s
    input_series:
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x4 stale'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="c"}', values: '3x20'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",type="Available",status="Unknown"}', values: '1x20'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="new"}', values: '3x20'}
      - {series: 'althing_cluster_condition{namespace="n",name="new",type="Available",status="Unknown"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: AlthingNoLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: AlthingNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: "n", althing_cluster: "c", shard: "(all)"}
            exp_annotations:
              summary: Shard (all) of n/c has no leader
              description: Writes and linearizable reads of this shard fail until a majority of its voters can talk to each other.
              runbook_url: RUNBOOKS/AlthingNoLeader.md
              dashboard_url: GRAFANA/d/althing-shards?var-namespace=n&var-cluster=c

  - name: some or all requests fail; wrong ones do not count
    interval: 15s
    input_series:
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="c",method="etcdserverpb.KV/Put",code="Ok"}', values: '0+90x40'}
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="c",method="etcdserverpb.KV/Put",code="Unavailable"}', values: '0+10x40'}
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="all",method="etcdserverpb.KV/Put",code="DeadlineExceeded"}', values: '0+10x40'}
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="wrong",method="etcdserverpb.KV/Put",code="InvalidArgument"}', values: '0+10x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: AlthingRequestsFailing, exp_alerts: []}
      - eval_time: 7m
        alertname: AlthingRequestsFailing
        exp_alerts:
          - exp_labels: {severity: critical, namespace: "n", althing_cluster: "c"}
            exp_annotations:
              summary: More than 5 % of the requests to n/c fail
              description: The cluster was unavailable or too slow for them. Wrong requests, and refusals at a limit, do not count.
              runbook_url: RUNBOOKS/AlthingRequestsFailing.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
          - exp_labels: {severity: critical, namespace: "n", althing_cluster: "all"}
            exp_annotations:
              summary: More than 5 % of the requests to n/all fail
              description: The cluster was unavailable or too slow for them. Wrong requests, and refusals at a limit, do not count.
              runbook_url: RUNBOOKS/AlthingRequestsFailing.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=all

  - name: CPU and disk are saturated; a busy disk with fast writes is not
    interval: 15s
    input_series:
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="c",pod="c-0"}', values: '0+1400x80'}
      - {series: 'althing_client_requests_max{namespace="n",althing_cluster="c",pod="c-0"}', values: '100x80'}
      - {series: 'althing_wal_fsync_duration_seconds_sum{namespace="n",althing_cluster="c",pod="c-1"}', values: '0+14x80'}
      - {series: 'althing_grpc_request_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-1",method="etcdserverpb.KV/Put",le="0.1"}', values: '0x80'}
      - {series: 'althing_grpc_request_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-1",method="etcdserverpb.KV/Put",le="1"}', values: '0+50x80'}
      - {series: 'althing_grpc_request_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-1",method="etcdserverpb.KV/Put",le="+Inf"}', values: '0+50x80'}
      - {series: 'althing_wal_fsync_duration_seconds_sum{namespace="n",althing_cluster="c",pod="c-2"}', values: '0+14x80'}
      - {series: 'althing_grpc_request_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-2",method="etcdserverpb.KV/Put",le="0.1"}', values: '0+50x80'}
      - {series: 'althing_grpc_request_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-2",method="etcdserverpb.KV/Put",le="1"}', values: '0+50x80'}
      - {series: 'althing_grpc_request_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-2",method="etcdserverpb.KV/Put",le="+Inf"}', values: '0+50x80'}
    alert_rule_test:
      - {eval_time: 10m, alertname: AlthingSaturated, exp_alerts: []}
      - eval_time: 18m
        alertname: AlthingSaturated
        exp_alerts:
          - exp_labels: {severity: warning, namespace: "n", althing_cluster: "c", pod: "c-0", resource: "CPU"}
            exp_annotations:
              summary: n/c-0 is at the limit of its CPU
              description: More load makes clients wait longer, and then time out.
              runbook_url: RUNBOOKS/AlthingSaturated.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c
          - exp_labels: {severity: warning, namespace: "n", althing_cluster: "c", pod: "c-1", resource: "disk"}
            exp_annotations:
              summary: n/c-1 is at the limit of its disk
              description: More load makes clients wait longer, and then time out.
              runbook_url: RUNBOOKS/AlthingSaturated.md
              dashboard_url: GRAFANA/d/althing-cluster?var-namespace=n&var-cluster=c

  - name: a layout is not ready, or not known to be
    interval: 15s
    input_series:
      - {series: 'althing_layout_condition{namespace="n",name="c",layout="blue",type="Ready",status="False"}', values: '1x80'}
      - {series: 'althing_layout_condition{namespace="n",name="c",layout="red",type="Ready",status="Unknown"}', values: '1x80'}
      - {series: 'althing_layout_condition{namespace="n",name="c",layout="green",type="Ready",status="True"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 14m, alertname: AlthingLayoutNotReady, exp_alerts: []}
      - eval_time: 16m
        alertname: AlthingLayoutNotReady
        exp_alerts:
          - exp_labels: {severity: warning, namespace: "n", althing_cluster: "c", layout: "blue"}
            exp_annotations:
              summary: ShardLayout n/blue has not been as declared for 15 minutes
              description: The condition Ready of the ShardLayout says why.
              runbook_url: RUNBOOKS/AlthingLayoutNotReady.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c
          - exp_labels: {severity: warning, namespace: "n", althing_cluster: "c", layout: "red"}
            exp_annotations:
              summary: ShardLayout n/red has not been as declared for 15 minutes
              description: The condition Ready of the ShardLayout says why.
              runbook_url: RUNBOOKS/AlthingLayoutNotReady.md
              dashboard_url: GRAFANA/d/althing-operator?var-namespace=n&var-cluster=c

  - name: a stopped tenant is named, and its neighbour is not
    interval: 15s
    input_series:
      - {series: 'althing_keyspace_available{namespace="n",name="c",keyspace="blue"}', values: '1x3 0x20'}
      - {series: 'althing_keyspace_available{namespace="n",name="c",keyspace="green"}', values: '1x3 0 1x19'}
    alert_rule_test:
      - {eval_time: 1m15s, alertname: AlthingKeyspaceDown, exp_alerts: []}
      - eval_time: 2m
        alertname: AlthingKeyspaceDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: "n", althing_cluster: "c", keyspace: "blue"}
            exp_annotations:
              summary: Keyspace blue of n/c is down
              description: A shard or the meta group has no quorum or no leader, clients reach no member, or a rollback or restore has closed it.
              runbook_url: RUNBOOKS/AlthingKeyspaceDown.md
              dashboard_url: GRAFANA/d/althing-keyspaces?var-namespace=n&var-cluster=c&var-keyspace=blue

  - name: an hour of normal work with a rollout fires nothing
    interval: 15s
    input_series:
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="c",method="etcdserverpb.KV/Put",code="Ok"}', values: '0+100x240'}
      - {series: 'althing_grpc_requests_total{namespace="n",althing_cluster="c",method="etcdserverpb.KV/Put",code="Unavailable"}', values: '0x98 200x141'}
      - {series: 'althing_client_requests_max{namespace="n",althing_cluster="c"}', values: '1000x240'}
      - {series: 'althing_cluster_members_spare{namespace="n",name="c"}', values: '1x98 0x1 1x139'}
      - {series: 'althing_keyspace_available{namespace="n",name="c",keyspace="default"}', values: '1x98 0x1 1x139'}
      - {series: 'althing_layout_condition{namespace="n",name="c",layout="c",type="Ready",status="False"}', values: '0x90 1x19 0x129'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x59 0x1 1x178'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x79 0x1 1x158'}
      - {series: 'up{job="althing",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x98 0x1 1x139'}
      - {series: 'althing_raft_voters{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '3x240'}
      - {series: 'althing_raft_learners{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '0x240'}
      - {series: 'althing_raft_has_leader{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '1x98 0x1 1x139'}
      - {series: 'althing_raft_leader_changes_total{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '3x98 4x141'}
      - {series: 'althing_groups_leaderless{namespace="n",althing_cluster="c",pod="c-0"}', values: '0x98 2x1 0x139'}
      - {series: 'althing_apply_lag{namespace="n",althing_cluster="c",pod="c-0",shard="1"}', values: '0x98 9000x1 0x139'}
      - {series: 'althing_client_connections{namespace="n",althing_cluster="c",pod="c-0"}', values: '200x240'}
      - {series: 'althing_client_connections_max{namespace="n",althing_cluster="c",pod="c-0"}', values: '1000x240'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="0.01"}', values: '0+50x240'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="0.1"}', values: '0+50x240'}
      - {series: 'althing_wal_fsync_duration_seconds_bucket{namespace="n",althing_cluster="c",pod="c-0",le="+Inf"}', values: '0+50x240'}
      - {series: 'althing_volume_free_bytes{namespace="n",althing_cluster="c",pod="c-0"}', values: '50x240'}
      - {series: 'althing_volume_size_bytes{namespace="n",althing_cluster="c",pod="c-0"}', values: '100x240'}
      - {series: 'althing_volume_full_in_seconds{namespace="n",althing_cluster="c",pod="c-0"}', values: '1000000x240'}
      - {series: 'althing_keyspace_full_in_seconds{namespace="n",althing_cluster="c",pod="c-0",keyspace="default"}', values: '1000000x240'}
      - {series: 'althing_writes_refused{namespace="n",althing_cluster="c",pod="c-0",keyspace="default"}', values: '0x240'}
      - {series: 'althing_keyspace_refused_total{namespace="n",althing_cluster="c",pod="c-0",keyspace="default"}', values: '0x98 9x141'}
      - {series: 'althing_backup_failing{namespace="n",name="c",schedule="daily",work="Backup"}', values: '0x80 1x3 0x155'}
      - {series: 'althing_backup_failing{namespace="n",name="c",schedule="daily",work="RestoreTest"}', values: '0x240'}
      - {series: 'althing_keyspace_backup_due_timestamp_seconds{namespace="n",name="c",keyspace="default"}', values: '0+15x79 1200x20 1515+15x139'}
      - {series: 'althing_operator_leader{namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE",pod="o-1"}', values: '1x240'}
      - {series: 'althing_cluster_members_declared{namespace="n",name="c",pod="o-1"}', values: '3x240'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",pod="o-1",type="Ready",status="False"}', values: '0x60 1x39 0x139'}
      - {series: 'althing_cluster_condition{namespace="n",name="c",pod="o-1",type="CertificatesValid",status="False"}', values: '0x240'}
      - {series: 'althing_operator_steps_refused_total{namespace="n",name="c",pod="o-1",step="StopMember"}', values: '0x98 1x141'}
      - {series: 'althing_cluster_paused{namespace="n",name="c",pod="o-1"}', values: '0x60 1x20 0x158'}
      - {series: 'althing_pool_vacancies{namespace="n",pool="shared"}', values: '50x20 1x40'}
      - {series: 'althing_claim_unbound{namespace="blue",claim="etcd"}', values: '_x20 1x4 stale'}
    alert_rule_test:
      - {eval_time: 25m, alertname: AlthingMemberDown, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingNoLeader, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingShardsWithoutLeader, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingQuorumAtRisk, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingMembersMissing, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingLeaderChangesOften, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingClientsWait, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingKeyspaceLimited, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingSlowFsync, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingApplyLag, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingDataCorrupt, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingDamageFound, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingMemoryAlmostFull, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingVolumeAlmostFull, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingFullSoon, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingWritesRefused, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingBackupOverdue, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingBackupFailing, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingRestoreTestFailing, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingStandbyBehind, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingPoolFull, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingClaimUnbound, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingOperatorNotLeading, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingClusterNotReady, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingCertificatesEnd, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingStepRefused, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingClusterPaused, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingRequestsFailing, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingSaturated, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingLayoutNotReady, exp_alerts: []}
      - {eval_time: 25m, alertname: AlthingKeyspaceDown, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingMemberDown, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingNoLeader, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingShardsWithoutLeader, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingQuorumAtRisk, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingMembersMissing, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingLeaderChangesOften, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingClientsWait, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingKeyspaceLimited, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingSlowFsync, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingApplyLag, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingDataCorrupt, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingShardSuspended, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingMemberSick, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingDamageFound, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingMemoryAlmostFull, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingVolumeAlmostFull, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingFullSoon, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingWritesRefused, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingBackupOverdue, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingBackupFailing, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingRestoreTestFailing, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingStandbyBehind, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingPoolFull, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingClaimUnbound, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingOperatorNotLeading, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingClusterNotReady, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingCertificatesEnd, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingStepRefused, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingClusterPaused, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingRequestsFailing, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingSaturated, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingLayoutNotReady, exp_alerts: []}
      - {eval_time: 60m, alertname: AlthingKeyspaceDown, exp_alerts: []}
