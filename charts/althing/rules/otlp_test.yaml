# promtool test rules otlp_test.yaml
# Pushed series have no `up`, and those of a killed sender end without a staleness marker. Each case lists all alerts that have fired so far.
rule_files: [althing.yaml]
evaluation_interval: 15s
tests:
  - name: a member is down five minutes after its last sample became too old
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-1",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-2",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x8'}
      - {series: 'althing_raft_voters{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '3x80'}
      - {series: 'althing_raft_learners{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '0x80'}
    promql_expr_test:
      - eval_time: 8m
        expr: &fired group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples: []
      - eval_time: 8m30s
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingMemberDown"}', value: 1}
          - {labels: '{alertname="AlthingQuorumAtRisk"}', value: 1}
  - name: a member that is back after three minutes fires nothing
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-1",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-2",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x8 _x12 1x60'}
      - {series: 'althing_raft_voters{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '3x80'}
      - {series: 'althing_raft_learners{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '0x80'}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples: []
  - name: the last samples of dead members do not hide that the survivor has no leader
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-1",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x8'}
      - {series: 'althing_raft_has_leader{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8 0x72'}
      - {series: 'althing_raft_has_leader{job="n/althing-node",instance="c-1",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x8'}
    promql_expr_test:
      - eval_time: 3m
        expr: *fired
        exp_samples: []
      - eval_time: 4m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingNoLeader"}', value: 1}
  - name: a declared cluster whose members are all silent is down
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8'}
      - {series: 'althing_cluster_members_declared{job="althing-operator",instance="o-0",namespace="n",name="c"}', values: '1x80'}
      - {series: 'althing_cluster_condition{job="althing-operator",instance="o-0",namespace="n",name="c",type="QuorumHealthy",status="False"}', values: '0x8 1x72'}
    promql_expr_test:
      - eval_time: 3m
        expr: *fired
        exp_samples: []
      - eval_time: 4m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingNoLeader"}', value: 1}
      - eval_time: 8m30s
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingNoLeader"}', value: 1}
          - {labels: '{alertname="AlthingMemberDown"}', value: 1}
  - name: a deleted cluster fires nothing
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8'}
      - {series: 'althing_raft_voters{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8'}
      - {series: 'althing_raft_learners{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '0x8'}
      - {series: 'althing_cluster_members_declared{job="althing-operator",instance="o-0",namespace="n",name="c"}', values: '1x8'}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples: []
  - name: members that were removed one after the other are not down
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-1",namespace="n",althing_cluster="c",pod="c-1"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-2",namespace="n",althing_cluster="c",pod="c-2"}', values: '1x80'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-3",namespace="n",althing_cluster="c",pod="c-3"}', values: '1x20'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-4",namespace="n",althing_cluster="c",pod="c-4"}', values: '1x8'}
      - {series: 'althing_raft_voters{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '5x8 4x11 3x60'}
      - {series: 'althing_raft_voters{job="n/althing-node",instance="c-3",namespace="n",althing_cluster="c",pod="c-3"}', values: '5x8 4x11'}
      - {series: 'althing_raft_voters{job="n/althing-node",instance="c-4",namespace="n",althing_cluster="c",pod="c-4"}', values: '5x8'}
      - {series: 'althing_raft_learners{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '0x80'}
      - {series: 'althing_raft_learners{job="n/althing-node",instance="c-3",namespace="n",althing_cluster="c",pod="c-3"}', values: '0x20'}
      - {series: 'althing_raft_learners{job="n/althing-node",instance="c-4",namespace="n",althing_cluster="c",pod="c-4"}', values: '0x8'}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples: []
  - name: the last samples of a dead operator do not hide a stopped tenant
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x8'}
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-1",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '0x8 1x72'}
      - {series: 'althing_keyspace_available{job="althing-operator",instance="o-0",namespace="n",name="c",keyspace="blue"}', values: '1x8'}
      - {series: 'althing_keyspace_available{job="althing-operator",instance="o-1",namespace="n",name="c",keyspace="blue"}', values: '_x9 0x72'}
    promql_expr_test:
      - eval_time: 3m
        expr: *fired
        exp_samples: []
      - eval_time: 4m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingKeyspaceDown"}', value: 1}
  - name: when the collector is away, only the operator is reported
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1x8'}
      - {series: 'althing_member_info{job="n/althing-node",instance="c-0",namespace="n",althing_cluster="c",pod="c-0"}', values: '1x8'}
      - {series: 'althing_cluster_members_declared{job="althing-operator",instance="o-0",namespace="n",name="c"}', values: '1x8'}
    promql_expr_test:
      - eval_time: 5m
        expr: *fired
        exp_samples: []
      - eval_time: 5m30s
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingOperatorNotLeading"}', value: 1}
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="AlthingOperatorNotLeading"}', value: 1}
  - name: a scraped operator is not silent, however long its interval
    interval: 15s
    input_series:
      - {series: 'althing_operator_leader{job="althing-operator",instance="o-0",namespace="OPERATOR_NAMESPACE",service="OPERATOR_SERVICE"}', values: '1 _x15 1'}
      - {series: 'up{job="althing-operator",instance="o-0"}', values: '1 _x15 1'}
    promql_expr_test:
      - eval_time: 8m
        expr: *fired
        exp_samples: []
