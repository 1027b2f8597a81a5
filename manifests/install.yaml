# Rendered from charts/althing by `cargo xtask manifests`; do not edit.
---
apiVersion: v1
kind: Namespace
metadata:
  name: althing-system
---
# Source: althing/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: althing-operator
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: althing-operator
      app.kubernetes.io/instance: althing
---
# Source: althing/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: althing-operator
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
---
# Source: althing/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: althing-operator-dashboards
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
    grafana_dashboard: "1"
data:
  althing-cluster.json: |
    {"annotations":{"list":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"count(max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"}) \u003e max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval))","hide":false,"iconColor":"blue","name":"New leader","step":"15s","textFormat":"The terms on the dashboard of shards say where","titleFormat":"New leader","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (kind) (althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",kind=~\"split|merge|move\"} \u003e althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"yellow","name":"Split, merge or move","step":"15s","textFormat":"{{kind}}","titleFormat":"Split, merge or move","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"max by (pod) (process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} \u003e= process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"red","name":"Restart","step":"15s","textFormat":"{{pod}} has started, or responds again","titleFormat":"Restart","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (name) (althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\",step=~\"StartMember|StopMember|AddLearner|RemoveMember\"} \u003e althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"purple","name":"Rollout or repair","step":"15s","textFormat":"kubectl get events says why","titleFormat":"Rollout or repair","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (schedule, work) (althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} \u003e althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"green","name":"Backup","step":"15s","textFormat":"{{schedule}} {{work}}","titleFormat":"Backup","useValueForTime":false}]},"description":"One RaftCluster: whether it is healthy, and where its requests wait. The rows follow a request from the client to the disk and back. In Althing's manual, see `docs/runbooks`.","editable":true,"graphTooltip":1,"links":[{"asDropdown":false,"icon":"external link","includeVars":true,"keepTime":true,"tags":["althing"],"targetBlank":false,"title":"Althing","tooltip":"","type":"dashboards","url":""}],"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"1":{"color":"green","text":"Up to date"}},"type":"value"},{"options":{"0":{"color":"red","text":"No data: no member of this cluster reports"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":2,"w":24,"x":0,"y":0},"id":48,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]},"text":{"valueSize":16}},"targets":[{"expr":"group(timestamp(althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"}) \u003e= time() - 60) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Data","type":"stat"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":2},"id":1,"panels":[],"title":"Golden signals","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Latency of reads and writes of keys: 99th percentile and median.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No request is known","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":3},"id":2,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval])))","legendFormat":"p99","refId":"A"},{"expr":"histogram_quantile(0.5, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval])))","legendFormat":"median","refId":"B"}],"title":"Latency","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"All requests of clients, and those for keys by method. A stream, such as a watch stream, counts once.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No request is known","unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":3},"id":3,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"all","refId":"A"},{"expr":"sum by (method) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval]))","legendFormat":"{{method}}","refId":"B"}],"title":"Traffic","transformations":[{"id":"renameByRegex","options":{"regex":"/^.*\\//","renamePattern":""}}],"type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of the requests that failed because the cluster was not available or too slow, and of those that it refused because a keyspace or a volume was at a limit. Wrong requests do not count. In Althing's manual, see `docs/runbooks/AlthingRequestsFailing.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No request is known","unit":"percentunit"},"overrides":[{"matcher":{"id":"byName","options":"failed"},"properties":[{"id":"color","value":{"fixedColor":"red","mode":"fixed"}}]},{"matcher":{"id":"byName","options":"refused at a limit"},"properties":[{"id":"color","value":{"fixedColor":"orange","mode":"fixed"}}]}]},"gridPos":{"h":8,"w":6,"x":12,"y":3},"id":4,"links":[{"title":"More: keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",code=~\"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|Unknown|DataLoss\",code!=\"ResourceExhausted\"}[$__rate_interval])) or vector(0)) / sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"failed","refId":"A"},{"expr":"(sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",code=~\"ResourceExhausted\"}[$__rate_interval])) or vector(0)) / sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"refused at a limit","refId":"B"}],"title":"Errors","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How much of each limited resource is used, at the member that uses most of it. The disk of the log is busy while it writes. For the CPU, it is the share of the requests that the member could serve, as it forecasts itself. Without a quota or that forecast, there is no such line. In Althing's manual, see `docs/runbooks/AlthingSaturated.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No member reports","unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":3},"id":5,"links":[{"title":"More: members","url":"/d/althing-members?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max(rate(althing_wal_fsync_duration_seconds_sum{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"log disk","refId":"A"},{"expr":"1 - min((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"volume","refId":"B"},{"expr":"max((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) \u003e 0","legendFormat":"quota","refId":"C"},{"expr":"max((althing_client_connections{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_client_connections_max{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"connections","refId":"D"},{"expr":"max(sum by (pod) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])) / max by (pod) ((althing_client_requests_max{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) \u003c Inf))","legendFormat":"CPU","refId":"E"}],"title":"Saturation","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":11},"id":6,"panels":[],"title":"Is it well?","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Declared members that fail their scrape, or have sent nothing for a minute. In Althing's manual, see `docs/runbooks/AlthingMemberDown.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":0,"y":12},"id":7,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"max((althing_cluster_members_declared{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent)) - (count(group by (pod) (up{job=\"althing\",namespace=\"$namespace\",althing_cluster=\"$cluster\"} == 1 or timestamp(althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"}) \u003e= time() - 60)) or vector(0))","instant":true,"legendFormat":"","refId":"A"}],"title":"Members missing","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Declared members without a vote in the members' configuration; above nine members, those that are not in it. In Althing's manual, see `docs/runbooks/AlthingMembersMissing.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":3,"y":12},"id":8,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"(max((althing_cluster_members_declared{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent)) \u003e 9) - max((althing_raft_voters{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) + (althing_raft_learners{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) or max((althing_cluster_members_declared{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent)) - max((althing_raft_voters{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","instant":true,"legendFormat":"","refId":"A"}],"title":"Voters missing","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How many members may still fail before the weakest shard loses its quorum. Shards with one replica count only when they are down. In Althing's manual, see `docs/runbooks/AlthingQuorumAtRisk.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"orange","value":0},{"color":"green","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":6,"y":12},"id":9,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"min((althing_cluster_members_spare{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent))","instant":true,"legendFormat":"","refId":"A"}],"title":"Members to spare","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Shards for which no member knows a leader. They accept no writes. If no member reports one, each unavailable keyspace counts as one. In Althing's manual, see `docs/runbooks/AlthingNoLeader.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":9,"y":12},"id":10,"links":[{"title":"More: shards","url":"/d/althing-shards?${__url_time_range}\u0026${__all_variables}"}],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (shard) ((althing_raft_has_leader{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) == bool 0) \u003e 0 or count(min by (keyspace) ((althing_keyspace_available{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent)) == 0) or sum(max by (shard) ((althing_raft_has_leader{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) == bool 0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Leaderless shards","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Keyspaces that refuse puts: they are at their quota, or have a member whose volume or key index is full. In Althing's manual, see `docs/runbooks/AlthingWritesRefused.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":12,"y":12},"id":11,"links":[{"title":"More: keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${__all_variables}"}],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (keyspace) ((althing_writes_refused{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Full keyspaces","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"At each change, writes pause for about an election timeout. In Althing's manual, see `docs/runbooks/AlthingLeaderChangesOften.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":3},{"color":"red","value":10}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":15,"y":12},"id":12,"links":[{"title":"More: shards","url":"/d/althing-shards?${__url_time_range}\u0026${__all_variables}"}],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"round(max(increase(althing_raft_leader_changes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[1h]))) and on () (althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)","instant":true,"legendFormat":"","refId":"A"}],"title":"New leaders, 1 h","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time since the newest successful backup began. With several schedules, the longest of these times. In Althing's manual, see `docs/runbooks/AlthingBackupFailing.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"-1":{"color":"red","text":"no backup"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"s"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":18,"y":12},"id":13,"links":[{"title":"More: operator","url":"/d/althing-operator?${__url_time_range}\u0026${__all_variables}"}],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"max(time() - ((althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",work=\"Backup\"} unless on (job, instance) althing:silent) \u003e 0)) or 0 * count((althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent)) - 1","instant":true,"legendFormat":"","refId":"A"}],"title":"Age of backup","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Alerts that fire for this cluster, if its Prometheus has the chart's rules.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"no rules"}},"type":"special"},{"options":{"-1":{"color":"orange","text":"unknown"}},"type":"value"}],"noValue":"no rules","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":3,"x":21,"y":12},"id":14,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"count(ALERTS{namespace=\"$namespace\",althing_cluster=\"$cluster\",alertstate=\"firing\"}) or 0 * count(althing:rules_loaded) * count((althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) or -group(althing:rules_loaded)","instant":true,"legendFormat":"","refId":"A"}],"title":"Alerts","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"What differs between members. Two versions are normal during an upgrade.","fieldConfig":{"defaults":{"unit":"string"},"overrides":[{"matcher":{"id":"byName","options":"Shards led"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Requests"},"properties":[{"id":"unit","value":"reqps"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"fsync p99"},"properties":[{"id":"unit","value":"s"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Volume free"},"properties":[{"id":"unit","value":"percentunit"},{"id":"thresholds","value":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"green","value":0.15}]}},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Member"},"properties":[{"id":"links","value":[{"title":"Open members","url":"/d/althing-members?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-pod=${__data.fields.Member}"}]}]}]},"gridPos":{"h":6,"w":16,"x":0,"y":16},"id":15,"links":[],"options":{"showHeader":true,"sortBy":[{"desc":false,"displayName":"Member"}]},"targets":[{"expr":"sum by (pod) ((althing_groups_led{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"A"},{"expr":"sum by (pod) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"B"},{"expr":"histogram_quantile(0.99, sum by (pod, le) (rate(althing_wal_fsync_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])))","format":"table","instant":true,"legendFormat":"","refId":"C"},{"expr":"min by (pod) ((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"D"},{"expr":"max by (pod, version) ((althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"E"},{"expr":"max by (pod, member_id) ((althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"F"}],"title":"Members","transformations":[{"id":"merge","options":{}},{"id":"organize","options":{"excludeByName":{"Time":true,"Value #E":true,"Value #F":true},"indexByName":{"Value #A":1,"Value #B":2,"Value #C":3,"Value #D":4,"member_id":6,"pod":0,"version":5},"renameByName":{"Value #A":"Shards led","Value #B":"Requests","Value #C":"fsync p99","Value #D":"Volume free","member_id":"Identity","pod":"Member","version":"Version"}}}],"type":"table"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How many shards each member leads. The scheduler moves leaders until the numbers are about equal.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":6,"w":8,"x":16,"y":16},"id":16,"links":[{"title":"More: shards","url":"/d/althing-shards?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_groups_led{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Leaders per member","type":"timeseries"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":22},"id":17,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Distribution of request durations of all methods, as the members measure them.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":23},"id":18,"links":[],"options":{"calculate":false,"cellGap":1,"color":{"mode":"scheme","scheme":"Oranges","steps":64},"legend":{"show":true},"rowsFrame":{"layout":"auto"},"tooltip":{"mode":"single"},"yAxis":{"axisPlacement":"left","unit":"s"}},"targets":[{"expr":"sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","format":"heatmap","legendFormat":"{{le}}","refId":"A"}],"title":"Time of a request","type":"heatmap"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"99th percentile. Calls for locks and leader elections wait for other clients.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":23},"id":19,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (method, le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])))","legendFormat":"{{method}}","refId":"A"}],"title":"Latency by method, p99","transformations":[{"id":"renameByRegex","options":{"regex":"/^.*\\//","renamePattern":""}}],"type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"By gRPC code. Anything but Ok deserves a look.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":23},"id":20,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (code) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"{{code}}","refId":"A"}],"title":"Responses","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Client connections, as a share of those that the member accepts. At 100 %, further clients wait. In Althing's manual, see `docs/runbooks/AlthingClientsWait.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":31},"id":21,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_client_connections{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_client_connections_max{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Connections","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Bytes of requests and responses, watch events included.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"Bps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":31},"id":22,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum(rate(althing_client_received_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"received","refId":"A"},{"expr":"sum(rate(althing_client_sent_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"sent","refId":"B"}],"title":"Traffic with clients","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Watches of clients, by keyspace. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":31},"id":23,"links":[{"title":"More: keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (keyspace) ((althing_keyspace_watches{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((sum by (keyspace) ((althing_keyspace_watches{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Watches","type":"timeseries"}],"title":"1. A client asks","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":23},"id":24,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Proposed writes by outcome. If it is unknown, the client cannot tell whether the write happened.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":24},"id":25,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (outcome) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"{{outcome}}","refId":"A"}],"title":"Commands","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Distribution of the time until a majority has a command on disk.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":24},"id":26,"links":[{"title":"More: shards","url":"/d/althing-shards?${__url_time_range}\u0026${__all_variables}"}],"options":{"calculate":false,"cellGap":1,"color":{"mode":"scheme","scheme":"Oranges","steps":64},"legend":{"show":true},"rowsFrame":{"layout":"auto"},"tooltip":{"mode":"single"},"yAxis":{"axisPlacement":"left","unit":"s"}},"targets":[{"expr":"sum by (le) (rate(althing_commit_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","format":"heatmap","legendFormat":"{{le}}","refId":"A"}],"title":"From proposal to commit","type":"heatmap"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Writes that wait for their commit. If the number only grows, the shard is stuck.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":24},"id":27,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_proposals_pending{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Commands under way","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time until another member responds to an empty call: 99th percentile.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":32},"id":28,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (pod, le) (rate(althing_peer_round_trip_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])))","legendFormat":"from {{pod}}","refId":"A"}],"title":"Round trip between members, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Log entries that the leader has and the member lacks, in the shard where the member is furthest behind.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":32},"id":29,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (peer) ((althing_raft_peer_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) * on (peer) group_left (pod) max by (peer, pod) (label_join((althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent), \"peer\", \"\", \"member_id\"))","legendFormat":"{{pod}}","refId":"A"}],"title":"Entries to receive","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Raft messages of all shards.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"Bps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":32},"id":30,"links":[{"title":"More: members","url":"/d/althing-members?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_peer_sent_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"{{pod}} sent","refId":"A"},{"expr":"sum by (pod) (rate(althing_peer_received_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"{{pod}} received","refId":"B"}],"title":"Traffic between members","type":"timeseries"}],"title":"2. The members agree","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":24},"id":31,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Distribution of fsync durations of the write-ahead log. Each client write waits until a majority has synced it. In Althing's manual, see `docs/runbooks/AlthingSlowFsync.md`.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":25},"id":32,"links":[],"options":{"calculate":false,"cellGap":1,"color":{"mode":"scheme","scheme":"Oranges","steps":64},"legend":{"show":true},"rowsFrame":{"layout":"auto"},"tooltip":{"mode":"single"},"yAxis":{"axisPlacement":"left","unit":"s"}},"targets":[{"expr":"sum by (le) (rate(althing_wal_fsync_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","format":"heatmap","legendFormat":"{{le}}","refId":"A"}],"title":"fsync of the log","type":"heatmap"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"99th percentile. Above the dashed line an alert fires. In Althing's manual, see `docs/runbooks/AlthingSlowFsync.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never","thresholdsStyle":{"mode":"dashed"}},"min":0,"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":0.1}]},"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":25},"id":33,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (pod, le) (rate(althing_wal_fsync_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])))","legendFormat":"{{pod}}","refId":"A"}],"title":"fsync of the log by member, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of the time in which the write-ahead log is being synced. Near 100 %, clients wait for the disk.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":25},"id":34,"links":[{"title":"More: members","url":"/d/althing-members?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_wal_fsync_duration_seconds_sum{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"{{pod}}","refId":"A"}],"title":"Log busy","type":"timeseries"}],"title":"3. The log reaches the disk","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":25},"id":35,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time that the state store needs for one batch of entries: 99th percentile.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":26},"id":36,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (pod, le) (rate(althing_apply_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])))","legendFormat":"{{pod}}","refId":"A"}],"title":"Time to apply a batch, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Committed entries that a member has not applied yet, in the shard where it has most of them. Reads at this member wait for them. In Althing's manual, see `docs/runbooks/AlthingApplyLag.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":26},"id":37,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_apply_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Entries to apply","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The members' forecast from the growth of the last hours, up to a week ahead. Shows the 10 with the lowest value in the time range. In Althing's manual, see `docs/runbooks/AlthingFullSoon.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No forecast: too little growth, or under five hours of history","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":26},"id":38,"links":[{"title":"More: keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(min by (keyspace) ((althing_keyspace_full_in_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) \u003c Inf) and bottomk(10, min_over_time((min by (keyspace) ((althing_keyspace_full_in_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) \u003c Inf)[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Quota is full in: forecast","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The members' forecast from the growth of the last hours, up to a week ahead. Shows the 10 with the lowest value in the time range. In Althing's manual, see `docs/runbooks/AlthingFullSoon.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No forecast: too little growth, or under five hours of history","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":34},"id":39,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(min by (pod) ((althing_volume_full_in_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) \u003c Inf) and bottomk(10, min_over_time((min by (pod) ((althing_volume_full_in_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) \u003c Inf)[$__range:$__interval] @ end()))","legendFormat":"{{pod}}","refId":"A"}],"title":"Volume is full in: forecast","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"A straight line through the last ten minutes, up to a day ahead. It ignores what the next compaction frees, so no alert depends on it. Shows the 10 with the lowest value in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No data, or no growth that fills it within a day","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":34},"id":40,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(clamp_min(1 - (1 - min by (pod) ((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))), 0) / (deriv((1 - min by (pod) ((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)))[10m:1m]) \u003e 0) \u003c 86400) and bottomk(10, min_over_time((clamp_min(1 - (1 - min by (pod) ((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))), 0) / (deriv((1 - min by (pod) ((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)))[10m:1m]) \u003e 0) \u003c 86400)[$__range:$__interval] @ end()))","legendFormat":"{{pod}}","refId":"A"}],"title":"Volume is full in: last 10 min extrapolated","type":"timeseries"}],"title":"4. The change is applied, and the client has its response","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":26},"id":41,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Reads that a member served from its own state, and reads for which it asked the leader first. With ReadIndex, the default, it always asks.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":27},"id":42,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum(rate(althing_reads_local{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"by the member itself","refId":"A"},{"expr":"sum(rate(althing_reads_by_index{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"after asking the leader","refId":"B"}],"title":"Reads by how they were served","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Under roster leases, a read waits until the newest write of its keys is committed. If that takes too long, the member asks the leader.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":27},"id":43,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum(rate(althing_reads_held{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"waited","refId":"A"},{"expr":"sum(rate(althing_reads_bounced{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"asked the leader after all","refId":"B"}],"title":"Reads that waited for a write","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Number of shards in which the member can now serve linearizable reads without asking the leader.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":27},"id":44,"links":[{"title":"More: shards","url":"/d/althing-shards?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_read_lease{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Shards with local reads","type":"timeseries"}],"title":"Linearizable reads","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":27},"id":45,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Latency of reads and writes of keys: 99th percentile. The band has nine tenths of the values of the last six hours. No alert depends on it.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":0,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"custom.lineWidth","value":0}]},{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"color","value":{"fixedColor":"blue","mode":"fixed"}}]},{"matcher":{"id":"byName","options":"usually above"},"properties":[{"id":"custom.lineWidth","value":0}]},{"matcher":{"id":"byName","options":"usually above"},"properties":[{"id":"color","value":{"fixedColor":"blue","mode":"fixed"}}]},{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"custom.fillBelowTo","value":"usually above"}]},{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"custom.fillOpacity","value":20}]}]},"gridPos":{"h":8,"w":12,"x":0,"y":28},"id":46,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval])))","legendFormat":"now","refId":"A"},{"expr":"quantile_over_time(0.95, (histogram_quantile(0.99, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval]))) \u003e= 0)[6h:])","legendFormat":"usually below","refId":"B"},{"expr":"quantile_over_time(0.05, (histogram_quantile(0.99, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval]))) \u003e= 0)[6h:])","legendFormat":"usually above","refId":"C"}],"title":"p99 of latency, and its usual range","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests of clients. The band has nine tenths of the values of the last six hours. No alert depends on it.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":0,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"custom.lineWidth","value":0}]},{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"color","value":{"fixedColor":"blue","mode":"fixed"}}]},{"matcher":{"id":"byName","options":"usually above"},"properties":[{"id":"custom.lineWidth","value":0}]},{"matcher":{"id":"byName","options":"usually above"},"properties":[{"id":"color","value":{"fixedColor":"blue","mode":"fixed"}}]},{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"custom.fillBelowTo","value":"usually above"}]},{"matcher":{"id":"byName","options":"usually below"},"properties":[{"id":"custom.fillOpacity","value":20}]}]},"gridPos":{"h":8,"w":12,"x":12,"y":28},"id":47,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval]))","legendFormat":"now","refId":"A"},{"expr":"quantile_over_time(0.95, (sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])) \u003e= 0)[6h:])","legendFormat":"usually below","refId":"B"},{"expr":"quantile_over_time(0.05, (sum(rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__rate_interval])) \u003e= 0)[6h:])","legendFormat":"usually above","refId":"C"}],"title":"Traffic, and its usual range","type":"timeseries"}],"title":"Is it as usual?","type":"row"}],"refresh":"30s","schemaVersion":39,"tags":["althing"],"templating":{"list":[{"hide":0,"label":"Data source","name":"datasource","query":"prometheus","refresh":1,"type":"datasource"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Namespace","name":"namespace","query":{"query":"query_result(count by (namespace) (last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])))","refId":"namespace"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Cluster","name":"cluster","query":{"query":"query_result(count by (althing_cluster) (last_over_time(althing_member_info{namespace=~\"$namespace\"}[$__range]) or label_join(last_over_time(althing_cluster_members_declared{namespace=~\"$namespace\"}[$__range]), \"althing_cluster\", \"\", \"name\")))","refId":"cluster"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"browser","title":"Althing / Cluster","uid":"althing-cluster","version":1}
  althing-keyspaces.json: |
    {"annotations":{"list":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"count(max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"}) \u003e max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval))","hide":false,"iconColor":"blue","name":"New leader","step":"15s","textFormat":"The terms on the dashboard of shards say where","titleFormat":"New leader","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (kind) (althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",kind=~\"split|merge|move\"} \u003e althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"yellow","name":"Split, merge or move","step":"15s","textFormat":"{{kind}}","titleFormat":"Split, merge or move","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"max by (pod) (process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} \u003e= process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"red","name":"Restart","step":"15s","textFormat":"{{pod}} has started, or responds again","titleFormat":"Restart","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (name) (althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\",step=~\"StartMember|StopMember|AddLearner|RemoveMember\"} \u003e althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"purple","name":"Rollout or repair","step":"15s","textFormat":"kubectl get events says why","titleFormat":"Rollout or repair","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (schedule, work) (althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} \u003e althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"green","name":"Backup","step":"15s","textFormat":"{{schedule}} {{work}}","titleFormat":"Backup","useValueForTime":false}]},"description":"The keyspaces of a cluster. Each may belong to another tenant. In Althing's manual, see `docs/runbooks`.","editable":true,"graphTooltip":1,"links":[{"asDropdown":false,"icon":"external link","includeVars":true,"keepTime":true,"tags":["althing"],"targetBlank":false,"title":"Althing","tooltip":"","type":"dashboards","url":""}],"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"1":{"color":"green","text":"Up to date"}},"type":"value"},{"options":{"0":{"color":"red","text":"No data: no member reports the chosen keyspaces"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":2,"w":24,"x":0,"y":0},"id":18,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]},"text":{"valueSize":16}},"targets":[{"expr":"group(timestamp(althing_writes_refused{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}) \u003e= time() - 60) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Data","type":"stat"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":2},"id":1,"panels":[],"title":"Golden signals","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Latency of reads and writes: 99th percentile, up to 16 s. The admin page lists slow requests with their keys. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":3},"id":2,"links":[{"title":"More: cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(histogram_quantile(0.99, sum by (keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval])))) and topk(10, max_over_time((histogram_quantile(0.99, sum by (keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Latency, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Client requests at all members, refused requests included. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":3},"id":3,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (keyspace) (rate(althing_keyspace_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (keyspace) (rate(althing_keyspace_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Traffic","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests that failed because the cluster was unavailable or too slow. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingKeyspaceDown.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":11},"id":4,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (keyspace) (rate(althing_keyspace_failed_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (keyspace) (rate(althing_keyspace_failed_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Errors","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of its quota that each keyspace holds. At the dashed line it refuses puts. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingFullSoon.md` and `docs/runbooks/AlthingWritesRefused.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never","thresholdsStyle":{"mode":"dashed"}},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No keyspace is known to use a quota","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":11},"id":5,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0) and topk(10, max_over_time((max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0)[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Saturation: quota used","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":19},"id":6,"panels":[],"title":"All keyspaces","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The busiest first. Only the backups of schedules count. Retained is the size of the retained history.","fieldConfig":{"defaults":{"unit":"string"},"overrides":[{"matcher":{"id":"byName","options":"Available"},"properties":[{"id":"mappings","value":[{"options":{"-1":{"color":"orange","index":2,"text":"unknown"},"0":{"color":"red","index":0,"text":"no"},"1":{"color":"green","index":1,"text":"yes"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Has space"},"properties":[{"id":"mappings","value":[{"options":{"-1":{"color":"orange","index":2,"text":"unknown"},"0":{"color":"red","index":0,"text":"no"},"1":{"color":"green","index":1,"text":"yes"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Quota used"},"properties":[{"id":"unit","value":"percentunit"},{"id":"thresholds","value":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":0.85}]}},{"id":"mappings","value":[{"options":{"0":{"color":"text","text":"–"}},"type":"value"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Requests"},"properties":[{"id":"unit","value":"reqps"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"p99"},"properties":[{"id":"unit","value":"s"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Failed"},"properties":[{"id":"unit","value":"reqps"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Throttled"},"properties":[{"id":"unit","value":"reqps"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Backup age"},"properties":[{"id":"unit","value":"s"},{"id":"thresholds","value":{"mode":"absolute","steps":[{"color":"text","value":null}]}},{"id":"mappings","value":[{"options":{"-1":{"color":"red","text":"no backup"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Traffic"},"properties":[{"id":"unit","value":"Bps"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Watches"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Leases"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Retained"},"properties":[{"id":"unit","value":"bytes"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Keyspace"},"properties":[{"id":"links","value":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__data.fields.Keyspace}"}]}]}]},"gridPos":{"h":6,"w":24,"x":0,"y":20},"id":7,"links":[],"options":{"showHeader":true,"sortBy":[{"desc":true,"displayName":"Requests"}]},"targets":[{"expr":"min by (keyspace) ((althing_keyspace_available{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"A"},{"expr":"1 - max by (keyspace) ((althing_writes_refused{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"B"},{"expr":"max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"C"},{"expr":"sum by (keyspace) (rate(althing_keyspace_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"D"},{"expr":"histogram_quantile(0.99, sum by (keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval])))","format":"table","instant":true,"legendFormat":"","refId":"E"},{"expr":"sum by (keyspace) (rate(althing_keyspace_failed_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"F"},{"expr":"sum by (keyspace) (rate(althing_keyspace_refused_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"G"},{"expr":"time() - (max by (keyspace) ((althing_keyspace_backup_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0) or -group by (keyspace) ((althing_keyspace_backup_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"H"},{"expr":"sum by (keyspace) (rate(althing_keyspace_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"I"},{"expr":"sum by (keyspace) ((althing_keyspace_watches{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"J"},{"expr":"max by (keyspace) ((althing_keyspace_leases{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"K"},{"expr":"max by (keyspace) ((althing_keyspace_retained_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"L"}],"title":"Keyspaces","transformations":[{"id":"merge","options":{}},{"id":"organize","options":{"excludeByName":{"Time":true},"indexByName":{"Value #A":1,"Value #B":2,"Value #C":3,"Value #D":4,"Value #E":5,"Value #F":6,"Value #G":7,"Value #H":8,"Value #I":9,"Value #J":10,"Value #K":11,"Value #L":12,"keyspace":0},"renameByName":{"Value #A":"Available","Value #B":"Has space","Value #C":"Quota used","Value #D":"Requests","Value #E":"p99","Value #F":"Failed","Value #G":"Throttled","Value #H":"Backup age","Value #I":"Traffic","Value #J":"Watches","Value #K":"Leases","Value #L":"Retained","keyspace":"Keyspace"}}}],"type":"table"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":26},"id":8,"panels":[],"title":"Usage","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether all shards of a keyspace have a quorum and a leader, as the operator sees it. Shows the 10 with the lowest average in the time range. In Althing's manual, see `docs/runbooks/AlthingKeyspaceDown.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No operator reports it","unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":27},"id":9,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(min by (keyspace) ((althing_keyspace_available{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))) and bottomk(10, avg_over_time((min by (keyspace) ((althing_keyspace_available{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Availability","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The members' forecast from the growth of the last hours, up to a week ahead. Shows the 10 with the lowest value in the time range. In Althing's manual, see `docs/runbooks/AlthingFullSoon.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No forecast: too little growth, or under five hours of history","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":27},"id":10,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(min by (keyspace) ((althing_keyspace_full_in_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003c Inf) and bottomk(10, min_over_time((min by (keyspace) ((althing_keyspace_full_in_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003c Inf)[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Quota is full in: forecast","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"A straight line through the last ten minutes, up to a day ahead. It ignores what the next compaction frees, so no alert depends on it. Shows the 10 with the lowest value in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No data, or no growth that fills it within a day","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":27},"id":11,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(clamp_min(1 - (max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0), 0) / (deriv((max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0)[10m:1m]) \u003e 0) \u003c 86400) and bottomk(10, min_over_time((clamp_min(1 - (max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0), 0) / (deriv((max by (keyspace) ((althing_keyspace_quota_used_ratio{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0)[10m:1m]) \u003e 0) \u003c 86400)[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Quota is full in: last 10 min extrapolated","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests that were refused because the keyspace was at a limit. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingKeyspaceLimited.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":35},"id":12,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (keyspace) (rate(althing_keyspace_refused_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (keyspace) (rate(althing_keyspace_refused_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Throttled","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Bytes of requests and of their responses. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"Bps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":35},"id":13,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (keyspace) (rate(althing_keyspace_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (keyspace) (rate(althing_keyspace_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Bytes","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Watches at all members together. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":43},"id":14,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (keyspace) ((althing_keyspace_watches{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((sum by (keyspace) ((althing_keyspace_watches{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Watches","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Leases that have neither expired nor been revoked. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":43},"id":15,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (keyspace) ((althing_keyspace_leases{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (keyspace) ((althing_keyspace_leases{namespace=\"$namespace\",althing_cluster=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Leases","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How much older a declared tenant's last saved state is than its schedule allows. With a continuous backup, a minute is normal, and 20 while the whole cluster is idle. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingBackupOverdue.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No backup is overdue","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":51},"id":16,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(time() - max by (keyspace) ((althing_keyspace_backup_due_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0) and topk(10, max_over_time((time() - max by (keyspace) ((althing_keyspace_backup_due_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent)) \u003e 0)[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Backups overdue","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The age of the state that a standby has loaded. A forced promotion first loads what the location has beyond it. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingStandbyBehind.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026${namespace:queryparam}\u0026${cluster:queryparam}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No tenant follows another site","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":51},"id":17,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(time() - max by (keyspace) ((althing_keyspace_standby_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent) \u003e 0)) and topk(10, max_over_time((time() - max by (keyspace) ((althing_keyspace_standby_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\",keyspace=~\"$keyspace\"} unless on (job, instance) althing:silent) \u003e 0))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ($namespace/$cluster)","refId":"A"}],"title":"Lag of standbys","type":"timeseries"}],"refresh":"30s","schemaVersion":39,"tags":["althing"],"templating":{"list":[{"hide":0,"label":"Data source","name":"datasource","query":"prometheus","refresh":1,"type":"datasource"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Namespace","name":"namespace","query":{"query":"query_result(count by (namespace) (last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])))","refId":"namespace"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Cluster","name":"cluster","query":{"query":"query_result(count by (althing_cluster) (last_over_time(althing_member_info{namespace=~\"$namespace\"}[$__range]) or label_join(last_over_time(althing_cluster_members_declared{namespace=~\"$namespace\"}[$__range]), \"althing_cluster\", \"\", \"name\")))","refId":"cluster"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"allValue":".*","current":{"text":"All","value":"$__all"},"datasource":{"type":"prometheus","uid":"${datasource}"},"includeAll":true,"label":"Keyspace","multi":true,"name":"keyspace","query":{"query":"query_result(count by (keyspace) (last_over_time(althing_writes_refused{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__range]) or last_over_time(althing_keyspace_backup_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"}[$__range])))","refId":"keyspace"},"refresh":1,"regex":"/\"(.+)\"/","sort":3,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"browser","title":"Althing / Keyspaces","uid":"althing-keyspaces","version":1}
  althing-members.json: |
    {"annotations":{"list":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"count(max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"}) \u003e max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval))","hide":false,"iconColor":"blue","name":"New leader","step":"15s","textFormat":"The terms on the dashboard of shards say where","titleFormat":"New leader","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (kind) (althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",kind=~\"split|merge|move\"} \u003e althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"yellow","name":"Split, merge or move","step":"15s","textFormat":"{{kind}}","titleFormat":"Split, merge or move","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"max by (pod) (process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} \u003e= process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"red","name":"Restart","step":"15s","textFormat":"{{pod}} has started, or responds again","titleFormat":"Restart","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (name) (althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\",step=~\"StartMember|StopMember|AddLearner|RemoveMember\"} \u003e althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"purple","name":"Rollout or repair","step":"15s","textFormat":"kubectl get events says why","titleFormat":"Rollout or repair","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (schedule, work) (althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} \u003e althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"green","name":"Backup","step":"15s","textFormat":"{{schedule}} {{work}}","titleFormat":"Backup","useValueForTime":false}]},"description":"The members of a cluster side by side: which member is slow, and which resource it lacks. In Althing's manual, see `docs/runbooks`.","editable":true,"graphTooltip":1,"links":[{"asDropdown":false,"icon":"external link","includeVars":true,"keepTime":true,"tags":["althing"],"targetBlank":false,"title":"Althing","tooltip":"","type":"dashboards","url":""}],"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"1":{"color":"green","text":"Up to date"}},"type":"value"},{"options":{"0":{"color":"red","text":"No data: none of the chosen members reports"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":2,"w":24,"x":0,"y":0},"id":27,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]},"text":{"valueSize":16}},"targets":[{"expr":"group(timestamp(althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}) \u003e= time() - 60) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Data","type":"stat"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":2},"id":1,"panels":[],"title":"Golden signals","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Latency of reads and writes of keys at each member: 99th percentile.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":3},"id":2,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (pod, le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval])))","legendFormat":"{{pod}}","refId":"A"}],"title":"Latency, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests of clients.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":3},"id":3,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}}","refId":"A"}],"title":"Traffic","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests that failed because of the cluster: it was not available, too slow, or full. Wrong requests do not count.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":3},"id":4,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\",code=~\"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|Unknown|DataLoss\"}[$__rate_interval])) or sum by (pod) (rate(althing_grpc_requests_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval])) * 0","legendFormat":"{{pod}}","refId":"A"}],"title":"Errors","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of the time in which the write-ahead log is being synced. Near 100 %, clients wait for the disk. In Althing's manual, see `docs/runbooks/AlthingSlowFsync.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":3},"id":5,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_wal_fsync_duration_seconds_sum{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}}","refId":"A"}],"title":"Saturation: disk of the log","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":11},"id":6,"panels":[],"title":"Disk","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"99th percentile. Above the dashed line an alert fires. In Althing's manual, see `docs/runbooks/AlthingSlowFsync.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never","thresholdsStyle":{"mode":"dashed"}},"min":0,"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":0.1}]},"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":12},"id":7,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (pod, le) (rate(althing_wal_fsync_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval])))","legendFormat":"{{pod}}","refId":"A"}],"title":"fsync of the log, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Committed entries that a member has not applied yet, in the shard where it has most of them. Above the dashed line an alert fires. In Althing's manual, see `docs/runbooks/AlthingApplyLag.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":5000,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never","thresholdsStyle":{"mode":"dashed"}},"min":0,"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":5000}]},"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":12},"id":8,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_apply_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Entries to apply","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of the volume that is free. Below the dashed line an alert fires. In Althing's manual, see `docs/runbooks/AlthingVolumeAlmostFull.md` and `docs/runbooks/AlthingWritesRefused.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never","thresholdsStyle":{"mode":"dashed"}},"min":0,"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":0.15}]},"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":12},"id":9,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"min by (pod) ((althing_volume_free_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Volume free","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Members with the alarm CORRUPT, and those that have found damage within the last hour. In Althing's manual, see `docs/runbooks/AlthingDataCorrupt.md` and `docs/runbooks/AlthingDamageFound.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":12},"id":10,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum((althing_store_corrupt{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"corrupt now","refId":"A"},{"expr":"sum(time() - (althing_store_damage_timestamp_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent) \u003c bool 3600)","legendFormat":"found damage","refId":"B"}],"title":"Corrupt members","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Members that leave their work to healthier ones, and their replicas that cannot apply the next entry. In Althing's manual, see `docs/runbooks/AlthingMemberSick.md` and `docs/runbooks/AlthingShardSuspended.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"noValue":"No member reports either","unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":20},"id":11,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_stepped_back{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent)) \u003e 0","legendFormat":"{{pod}} stepped back","refId":"A"},{"expr":"max by (pod) ((althing_shards_suspended{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent)) \u003e 0","legendFormat":"{{pod}} suspended","refId":"B"}],"title":"Stepped back, or suspended shards","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Size of the log, size of the state store, and the part of the store that is in use, each at the chosen member where it is largest. New rows reuse the rest.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":20},"id":12,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max((althing_wal_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"log","refId":"A"},{"expr":"max((althing_store_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"store","refId":"B"},{"expr":"max((althing_store_bytes_in_use{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"store in use","refId":"C"}],"title":"Bytes on disk","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How long the present write of the log has taken so far. More than a second means that the volume does not respond.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":20},"id":13,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_wal_wait_seconds{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Log write in progress","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Present keys, without older revisions.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":20},"id":14,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_store_keys{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Keys","type":"timeseries"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":28},"id":15,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Cores in use.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":29},"id":16,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}}","refId":"A"}],"title":"CPU cores","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Resident memory.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":29},"id":17,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((process_resident_memory_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Memory","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"About the bytes that each part takes, of all chosen members together. `other` is what no part counts: threads, and free memory that the process keeps. In Althing's manual, see `docs/runbooks/AlthingMemoryAlmostFull.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":37},"id":18,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (part) ((althing_memory_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{part}}","refId":"A"}],"title":"Memory by part","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Open ones, as a share of those that the process may open.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":37},"id":19,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((process_open_fds{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent) / (process_max_fds{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"File descriptors","type":"timeseries"}],"title":"Process","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":29},"id":20,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Bytes of requests and responses, watch events included.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"Bps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":30},"id":21,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_client_received_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}} received","refId":"A"},{"expr":"sum by (pod) (rate(althing_client_sent_bytes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}} sent","refId":"B"}],"title":"Traffic with clients","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How many other members a member is connected to. If one is missing, it is down or the network is broken. In Althing's manual, see `docs/runbooks/AlthingMemberDown.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":30},"id":22,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_peer_connected{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Connected members","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Messages that were dropped, connections that broke or could not be opened, and invalid messages.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":30},"id":23,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_peer_failures_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}}","refId":"A"},{"expr":"sum by (pod) (rate(althing_peer_distrusted_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"refused by {{pod}}","refId":"B"}],"title":"Failures between members","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Messages of all shards that a member sends to others.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":38},"id":24,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) (rate(althing_peer_sent_messages_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{pod}}","refId":"A"}],"title":"Raft messages","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests from one member to another: for shards without a local replica, for revisions, and for cross-shard transactions.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":38},"id":25,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (outcome) (rate(althing_calls_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"{{outcome}}","refId":"A"},{"expr":"sum by (pod) (rate(althing_calls_answered_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","legendFormat":"served by {{pod}}","refId":"B"}],"title":"Calls between members","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Distribution of the durations of calls between members.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":38},"id":26,"links":[],"options":{"calculate":false,"cellGap":1,"color":{"mode":"scheme","scheme":"Oranges","steps":64},"legend":{"show":true},"rowsFrame":{"layout":"auto"},"tooltip":{"mode":"single"},"yAxis":{"axisPlacement":"left","unit":"s"}},"targets":[{"expr":"sum by (le) (rate(althing_call_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",pod=~\"$pod\"}[$__rate_interval]))","format":"heatmap","legendFormat":"{{le}}","refId":"A"}],"title":"Time of a call","type":"heatmap"}],"title":"Clients and other members","type":"row"}],"refresh":"30s","schemaVersion":39,"tags":["althing"],"templating":{"list":[{"hide":0,"label":"Data source","name":"datasource","query":"prometheus","refresh":1,"type":"datasource"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Namespace","name":"namespace","query":{"query":"query_result(count by (namespace) (last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])))","refId":"namespace"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Cluster","name":"cluster","query":{"query":"query_result(count by (althing_cluster) (last_over_time(althing_member_info{namespace=~\"$namespace\"}[$__range]) or label_join(last_over_time(althing_cluster_members_declared{namespace=~\"$namespace\"}[$__range]), \"althing_cluster\", \"\", \"name\")))","refId":"cluster"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"allValue":".*","current":{"text":"All","value":"$__all"},"datasource":{"type":"prometheus","uid":"${datasource}"},"includeAll":true,"label":"Member","multi":true,"name":"pod","query":{"query":"query_result(count by (pod) (last_over_time(althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__range])))","refId":"pod"},"refresh":1,"regex":"/\"(.+)\"/","sort":3,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"browser","title":"Althing / Members","uid":"althing-members","version":1}
  althing-operator.json: |
    {"annotations":{"list":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (name) (althing_operator_steps_total{namespace=~\"$namespace\",name=~\"$cluster\",step=~\"StartMember|StopMember|AddLearner|RemoveMember\"} \u003e althing_operator_steps_total{namespace=~\"$namespace\",name=~\"$cluster\"} offset $__interval)","hide":false,"iconColor":"purple","name":"Rollout or repair","step":"15s","textFormat":"{{name}}","titleFormat":"Rollout or repair","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (name, schedule, work) (althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\"} \u003e althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\"} offset $__interval)","hide":false,"iconColor":"green","name":"Backup","step":"15s","textFormat":"{{name}}: {{schedule}} {{work}}","titleFormat":"Backup","useValueForTime":false}]},"description":"What the operator does for its clusters, and what blocks it. The golden signals are about the operator itself, over all clusters. In Althing's manual, see `docs/runbooks`.","editable":true,"graphTooltip":1,"links":[{"asDropdown":false,"icon":"external link","includeVars":true,"keepTime":true,"tags":["althing-multi-cluster"],"targetBlank":false,"title":"Althing","tooltip":"","type":"dashboards","url":""}],"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"1":{"color":"green","text":"Up to date"}},"type":"value"},{"options":{"0":{"color":"red","text":"No data: no operator reports the chosen clusters"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":2,"w":24,"x":0,"y":0},"id":26,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]},"text":{"valueSize":16}},"targets":[{"expr":"group(timestamp(althing_cluster_members_declared{namespace=~\"$namespace\",name=~\"$cluster\"}) \u003e= time() - 60) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Data","type":"stat"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":2},"id":1,"panels":[],"title":"Golden signals","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Duration of a reconciliation: 99th percentile.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":3},"id":2,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"histogram_quantile(0.99, sum by (kind, le) (rate(althing_operator_reconcile_duration_seconds_bucket[$__rate_interval])))","legendFormat":"{{kind}}","refId":"A"}],"title":"Latency of reconciliations, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Reconciliations, by the kind of the object.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":3},"id":3,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (kind) (rate(althing_operator_reconcile_total[$__rate_interval]))","legendFormat":"{{kind}}","refId":"A"}],"title":"Traffic: reconciliations","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Failed reconciliations. The operator retries them with backoff.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":3},"id":4,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (kind) (rate(althing_operator_reconcile_total{outcome!=\"ok\"}[$__rate_interval])) or sum by (kind) (rate(althing_operator_reconcile_total[$__rate_interval])) * 0","legendFormat":"{{kind}}","refId":"A"}],"title":"Errors","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How many reconciliations run at the same time, on average.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":3},"id":5,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (kind) (rate(althing_operator_reconcile_duration_seconds_sum[$__rate_interval]))","legendFormat":"{{kind}}","refId":"A"}],"title":"Saturation: reconciliations at once","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":11},"id":6,"panels":[],"title":"Is it well?","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Operator installations that have a leader. Without a leader, nothing is repaired or scaled. In Althing's manual, see `docs/runbooks/AlthingOperatorNotLeading.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"green","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":0,"y":12},"id":7,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, service) ((althing_operator_leader unless on (job, instance) althing:silent)))","instant":true,"legendFormat":"","refId":"A"}],"title":"Operators with a leader","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters and layouts whose condition Ready is not True. In Althing's manual, see `docs/runbooks/AlthingClusterNotReady.md` and `docs/runbooks/AlthingLayoutNotReady.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":4,"y":12},"id":8,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, name, layout) ((althing_cluster_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"Ready\",status!=\"True\"} unless on (job, instance) althing:silent) or (althing_layout_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"Ready\",status!=\"True\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Not as declared","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Steps that the API server or a member refused in the last hour. In Althing's manual, see `docs/runbooks/AlthingStepRefused.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":8,"y":12},"id":9,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"round(sum(increase(althing_operator_steps_refused_total{namespace=~\"$namespace\",name=~\"$cluster\"}[1h])))","instant":true,"legendFormat":"","refId":"A"}],"title":"Steps refused, 1 h","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Schedules whose backup or restore test fails. In Althing's manual, see `docs/runbooks/AlthingBackupFailing.md` and `docs/runbooks/AlthingRestoreTestFailing.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":12,"y":12},"id":10,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, name, schedule) ((althing_backup_failing{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Backups that fail","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters with a certificate that expires soon and was not renewed, or whose certificates are unknown. In Althing's manual, see `docs/runbooks/AlthingCertificatesEnd.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":16,"y":12},"id":11,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"CertificatesValid\",status!=\"True\"} unless on (job, instance) althing:silent)) == bool 1) or 0 * count((althing_cluster_members_declared{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent))","instant":true,"legendFormat":"","refId":"A"}],"title":"Certificates that expire","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters with `paused: true` in their spec. In Althing's manual, see `docs/runbooks/AlthingClusterPaused.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":20,"y":12},"id":12,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, name) ((althing_cluster_paused{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Paused","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"What the operator has to do, and what it did in the last hour.","fieldConfig":{"defaults":{"unit":"string"},"overrides":[{"matcher":{"id":"byName","options":"As declared"},"properties":[{"id":"mappings","value":[{"options":{"-1":{"color":"orange","index":2,"text":"unknown"},"0":{"color":"red","index":0,"text":"no"},"1":{"color":"green","index":1,"text":"yes"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Quorum"},"properties":[{"id":"mappings","value":[{"options":{"-1":{"color":"orange","index":2,"text":"unknown"},"0":{"color":"red","index":0,"text":"no"},"1":{"color":"green","index":1,"text":"yes"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Members declared"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Backup age"},"properties":[{"id":"unit","value":"s"},{"id":"thresholds","value":{"mode":"absolute","steps":[{"color":"text","value":null}]}},{"id":"mappings","value":[{"options":{"-1":{"color":"red","text":"no backup"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Steps taken, 1 h"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Steps refused, 1 h"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Cluster"},"properties":[{"id":"links","value":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__data.fields.Namespace}\u0026var-cluster=${__data.fields.Cluster}"}]}]}]},"gridPos":{"h":5,"w":24,"x":0,"y":16},"id":13,"links":[],"options":{"showHeader":true,"sortBy":[{"desc":false,"displayName":"As declared"}]},"targets":[{"expr":"max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"Ready\",status=\"True\"} unless on (job, instance) althing:silent)) - max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"Ready\",status=\"Unknown\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"A"},{"expr":"max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"QuorumHealthy\",status=\"True\"} unless on (job, instance) althing:silent)) - max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",name=~\"$cluster\",type=\"QuorumHealthy\",status=\"Unknown\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"B"},{"expr":"max by (namespace, name) ((althing_cluster_members_declared{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"C"},{"expr":"time() - min by (namespace, name) ((althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\",work=\"Backup\"} unless on (job, instance) althing:silent) \u003e 0) or -group by (namespace, name) ((althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"D"},{"expr":"round(sum by (namespace, name) (increase(althing_operator_steps_total{namespace=~\"$namespace\",name=~\"$cluster\"}[1h])))","format":"table","instant":true,"legendFormat":"","refId":"E"},{"expr":"round(sum by (namespace, name) (increase(althing_operator_steps_refused_total{namespace=~\"$namespace\",name=~\"$cluster\"}[1h])))","format":"table","instant":true,"legendFormat":"","refId":"F"}],"title":"Clusters","transformations":[{"id":"merge","options":{}},{"id":"organize","options":{"excludeByName":{"Time":true},"indexByName":{"Value #A":2,"Value #B":3,"Value #C":4,"Value #D":5,"Value #E":6,"Value #F":7,"name":1,"namespace":0},"renameByName":{"Value #A":"As declared","Value #B":"Quorum","Value #C":"Members declared","Value #D":"Backup age","Value #E":"Steps taken, 1 h","Value #F":"Steps refused, 1 h","name":"Cluster","namespace":"Namespace"}}}],"type":"table"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":21},"id":14,"panels":[],"title":"What it does","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"During a rollout, StopMember and StartMember alternate. Events of the RaftCluster give the reasons.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":22},"id":15,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"round(sum by (step) (increase(althing_operator_steps_total{namespace=~\"$namespace\",name=~\"$cluster\"}[$__rate_interval])))","legendFormat":"{{step}}","refId":"A"}],"title":"Steps taken","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Steps that the API server or a member refused. In Althing's manual, see `docs/runbooks/AlthingStepRefused.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":22},"id":16,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"round(sum by (step) (increase(althing_operator_steps_refused_total{namespace=~\"$namespace\",name=~\"$cluster\"}[$__rate_interval])))","legendFormat":"{{step}}","refId":"A"}],"title":"Steps refused","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"1 for the replica that holds the leader-election lease. In Althing's manual, see `docs/runbooks/AlthingOperatorNotLeading.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":22},"id":17,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (namespace, pod) ((althing_operator_leader unless on (job, instance) althing:silent))","legendFormat":"{{namespace}}/{{pod}}","refId":"A"}],"title":"Replica that leads","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":30},"id":18,"panels":[],"title":"Backups","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time since the newest successful backup of each schedule began. If it exceeds the schedule's interval, a backup is missing. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingBackupFailing.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.name}"}],"min":0,"noValue":"No successful backup is known","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":31},"id":19,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(time() - max by (namespace, name, schedule) ((althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\",work=\"Backup\"} unless on (job, instance) althing:silent) \u003e 0)) and topk(10, max_over_time((time() - max by (namespace, name, schedule) ((althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\",work=\"Backup\"} unless on (job, instance) althing:silent) \u003e 0))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{schedule}}","refId":"A"}],"title":"Age of the newest backup","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time since the newest successful restore test began. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingRestoreTestFailing.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.name}"}],"min":0,"noValue":"No successful restore test is known","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":31},"id":20,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(time() - max by (namespace, name, schedule) ((althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\",work=\"RestoreTest\"} unless on (job, instance) althing:silent) \u003e 0)) and topk(10, max_over_time((time() - max by (namespace, name, schedule) ((althing_backup_newest_timestamp_seconds{namespace=~\"$namespace\",name=~\"$cluster\",work=\"RestoreTest\"} unless on (job, instance) althing:silent) \u003e 0))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{schedule}}","refId":"A"}],"title":"Age of the newest test","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Failing schedules by kind of work. `Follow` is the continuous backup. In Althing's manual, see `docs/runbooks/AlthingBackupFailing.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":31},"id":21,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (work) (max by (namespace, name, schedule, work) ((althing_backup_failing{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent)))","legendFormat":"{{work}}","refId":"A"}],"title":"Schedules that fail","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":39},"id":22,"panels":[],"title":"Migrations","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"In `Following`, a migration is ready to switch. In `Switching`, its tenant cannot write until the target serves.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"noValue":"No KeyspaceMigration into these clusters","unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":40},"id":23,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"count by (phase) (max by (namespace, migration, phase) ((althing_migration_copied_bytes{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent)))","legendFormat":"{{phase}}","refId":"A"}],"title":"Migrations by phase","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Keys and later changes. It falls when a copy begins anew. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No KeyspaceMigration into these clusters","unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":40},"id":24,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (namespace, migration) ((althing_migration_copied_bytes{namespace=~\"$namespace\",name=~\"$cluster\",phase!=\"Complete\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (namespace, migration) ((althing_migration_copied_bytes{namespace=~\"$namespace\",name=~\"$cluster\",phase!=\"Complete\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{migration}}","refId":"A"}],"title":"Copied","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Revisions of the source that are not copied yet. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"noValue":"No KeyspaceMigration into these clusters","unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":40},"id":25,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (namespace, migration) ((althing_migration_lag_revisions{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (namespace, migration) ((althing_migration_lag_revisions{namespace=~\"$namespace\",name=~\"$cluster\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{migration}}","refId":"A"}],"title":"Lag","type":"timeseries"}],"refresh":"30s","schemaVersion":39,"tags":["althing","althing-multi-cluster"],"templating":{"list":[{"hide":0,"label":"Data source","name":"datasource","query":"prometheus","refresh":1,"type":"datasource"},{"allValue":".*","current":{"text":"All","value":"$__all"},"datasource":{"type":"prometheus","uid":"${datasource}"},"includeAll":true,"label":"Namespace","multi":true,"name":"namespace","query":{"query":"query_result(count by (namespace) (last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])))","refId":"namespace"},"refresh":1,"regex":"/\"(.+)\"/","sort":3,"type":"query"},{"allValue":".*","current":{"text":"All","value":"$__all"},"datasource":{"type":"prometheus","uid":"${datasource}"},"includeAll":true,"label":"Cluster","multi":true,"name":"cluster","query":{"query":"query_result(count by (althing_cluster) (last_over_time(althing_member_info{namespace=~\"$namespace\"}[$__range]) or label_join(last_over_time(althing_cluster_members_declared{namespace=~\"$namespace\"}[$__range]), \"althing_cluster\", \"\", \"name\")))","refId":"cluster"},"refresh":1,"regex":"/\"(.+)\"/","sort":3,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"browser","title":"Althing / Operator","uid":"althing-operator","version":1}
  althing-overview.json: |
    {"annotations":{"list":[]},"description":"One line for each RaftCluster. Start here. In Althing's manual, see `docs/runbooks`.","editable":true,"graphTooltip":1,"links":[{"asDropdown":false,"icon":"external link","includeVars":true,"keepTime":true,"tags":["althing-multi-cluster"],"targetBlank":false,"title":"Althing","tooltip":"","type":"dashboards","url":""}],"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"1":{"color":"green","text":"Up to date"}},"type":"value"},{"options":{"0":{"color":"red","text":"No data: no operator reports a cluster in the chosen namespaces"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":2,"w":24,"x":0,"y":0},"id":24,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]},"text":{"valueSize":16}},"targets":[{"expr":"group(timestamp(althing_cluster_members_declared{namespace=~\"$namespace\"}) \u003e= time() - 60) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Data","type":"stat"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":2},"id":1,"panels":[],"title":"Golden signals","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Latency of reads and writes of keys: 99th percentile. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}"}],"min":0,"noValue":"No request is known","unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":3},"id":2,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(histogram_quantile(0.99, sum by (namespace, althing_cluster, le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=~\"$namespace\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval])))) and topk(10, max_over_time((histogram_quantile(0.99, sum by (namespace, althing_cluster, le) (rate(althing_grpc_request_duration_seconds_bucket{namespace=~\"$namespace\",method=~\"etcdserverpb.KV/.+\"}[$__rate_interval]))))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{althing_cluster}}","refId":"A"}],"title":"Latency, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests of clients. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}"}],"min":0,"noValue":"No request is known","unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":3},"id":3,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{althing_cluster}}","refId":"A"}],"title":"Traffic","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests that failed because of the cluster: it was not available, too slow, or full. Refusals at a limit count too. Wrong requests do not count. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}"}],"min":0,"noValue":"No request is known","unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":3},"id":4,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\",code=~\"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|Unknown|DataLoss\"}[$__rate_interval])) or sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\"}[$__rate_interval])) * 0) and topk(10, max_over_time((sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\",code=~\"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|Unknown|DataLoss\"}[$__rate_interval])) or sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\"}[$__rate_interval])) * 0)[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{althing_cluster}}","refId":"A"}],"title":"Errors","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of the time in which the write-ahead log is being synced, at the busiest member. Near 100 %, clients wait for the disk. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}"}],"min":0,"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":3},"id":5,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (namespace, althing_cluster) (rate(althing_wal_fsync_duration_seconds_sum{namespace=~\"$namespace\"}[$__rate_interval]))) and topk(10, max_over_time((max by (namespace, althing_cluster) (rate(althing_wal_fsync_duration_seconds_sum{namespace=~\"$namespace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{namespace}}/{{althing_cluster}}","refId":"A"}],"title":"Saturation: disk of the log","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":11},"id":6,"panels":[],"title":"Clusters","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"RaftClusters that the operator manages.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":0,"y":12},"id":7,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"count(max by (namespace, name) ((althing_cluster_members_declared{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))) or 0 * (max((althing_operator_leader unless on (job, instance) althing:silent)) == 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Clusters","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters whose condition Ready is not True. In Althing's manual, see `docs/runbooks/AlthingClusterNotReady.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":4,"y":12},"id":8,"links":[{"title":"More: operator","url":"/d/althing-operator?${__url_time_range}\u0026${__all_variables}"}],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",type=\"Ready\",status!=\"True\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Not as declared","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters whose condition QuorumHealthy is False, or that the operator cannot observe. In Althing's manual, see `docs/runbooks/AlthingNoLeader.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":8,"y":12},"id":9,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, name) ((althing_cluster_condition{namespace=~\"$namespace\",type=\"QuorumHealthy\",status=\"False\"} unless on (job, instance) althing:silent) or (althing_cluster_condition{namespace=~\"$namespace\",type=\"Available\",status=\"Unknown\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Without quorum","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Clusters with a keyspace that refuses puts for lack of space. In Althing's manual, see `docs/runbooks/AlthingWritesRefused.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":12,"y":12},"id":10,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, althing_cluster) ((althing_writes_refused{namespace=~\"$namespace\"} unless on (job, instance) althing:silent)) == bool 1)","instant":true,"legendFormat":"","refId":"A"}],"title":"Out of space","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Operator installations that have a leader. In Althing's manual, see `docs/runbooks/AlthingOperatorNotLeading.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"green","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":16,"y":12},"id":11,"links":[{"title":"More: operator","url":"/d/althing-operator?${__url_time_range}\u0026${__all_variables}"}],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (namespace, service) ((althing_operator_leader unless on (job, instance) althing:silent)))","instant":true,"legendFormat":"","refId":"A"}],"title":"Operators with a leader","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Alerts that fire for clusters and operators, if this Prometheus has the chart's rules.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"no rules"}},"type":"special"},{"options":{"-1":{"color":"orange","text":"unknown"}},"type":"value"}],"noValue":"no rules","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":4,"x":20,"y":12},"id":12,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"count(ALERTS{alertname=~\"Althing.+\",alertstate=\"firing\"}) or 0 * count(althing:rules_loaded) * count((althing_operator_leader unless on (job, instance) althing:silent)) or -group(althing:rules_loaded)","instant":true,"legendFormat":"","refId":"A"}],"title":"Alerts","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"One line for each RaftCluster. Its name links to its dashboard. During an upgrade, a cluster has one line for each version.","fieldConfig":{"defaults":{"unit":"string"},"overrides":[{"matcher":{"id":"byName","options":"Ready"},"properties":[{"id":"mappings","value":[{"options":{"-1":{"color":"orange","index":2,"text":"unknown"},"0":{"color":"red","index":0,"text":"no"},"1":{"color":"green","index":1,"text":"yes"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Quorum"},"properties":[{"id":"mappings","value":[{"options":{"-1":{"color":"orange","index":2,"text":"unknown"},"0":{"color":"red","index":0,"text":"no"},"1":{"color":"green","index":1,"text":"yes"}},"type":"value"},{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}]},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Up"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Declared"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Volume free"},"properties":[{"id":"unit","value":"percentunit"},{"id":"thresholds","value":{"mode":"absolute","steps":[{"color":"red","value":null},{"color":"green","value":0.15}]}},{"id":"custom.cellOptions","value":{"type":"color-text"}}]},{"matcher":{"id":"byName","options":"Requests"},"properties":[{"id":"unit","value":"reqps"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Cluster"},"properties":[{"id":"links","value":[{"title":"Open cluster","url":"/d/althing-cluster?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__data.fields.Namespace}\u0026var-cluster=${__data.fields.Cluster}"}]}]}]},"gridPos":{"h":7,"w":24,"x":0,"y":16},"id":13,"links":[],"options":{"showHeader":true,"sortBy":[{"desc":false,"displayName":"Ready"}]},"targets":[{"expr":"max by (namespace, althing_cluster) (label_join((althing_cluster_condition{namespace=~\"$namespace\",type=\"Ready\",status=\"True\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\")) - max by (namespace, althing_cluster) (label_join((althing_cluster_condition{namespace=~\"$namespace\",type=\"Ready\",status=\"Unknown\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\"))","format":"table","instant":true,"legendFormat":"","refId":"A"},{"expr":"max by (namespace, althing_cluster) (label_join((althing_cluster_condition{namespace=~\"$namespace\",type=\"QuorumHealthy\",status=\"True\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\")) - max by (namespace, althing_cluster) (label_join((althing_cluster_condition{namespace=~\"$namespace\",type=\"QuorumHealthy\",status=\"Unknown\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\"))","format":"table","instant":true,"legendFormat":"","refId":"B"},{"expr":"count by (namespace, althing_cluster) (group by (namespace, althing_cluster, pod) (up{job=\"althing\",namespace=~\"$namespace\"} == 1 or timestamp(althing_member_info{namespace=~\"$namespace\"}) \u003e= time() - 60)) or 0 * max by (namespace, althing_cluster) (label_join((althing_cluster_members_declared{namespace=~\"$namespace\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\"))","format":"table","instant":true,"legendFormat":"","refId":"C"},{"expr":"max by (namespace, althing_cluster) (label_join((althing_cluster_members_declared{namespace=~\"$namespace\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\"))","format":"table","instant":true,"legendFormat":"","refId":"D"},{"expr":"max by (namespace, althing_cluster, pod) ((althing_raft_leader{namespace=~\"$namespace\",shard=\"1\"} unless on (job, instance) althing:silent) == 1) or on (namespace, althing_cluster) max by (namespace, althing_cluster, pod) ((althing_raft_leader{namespace=~\"$namespace\",shard=\"0\"} unless on (job, instance) althing:silent) == 1)","format":"table","instant":true,"legendFormat":"","refId":"E"},{"expr":"min by (namespace, althing_cluster) ((althing_volume_free_bytes{namespace=~\"$namespace\"} unless on (job, instance) althing:silent) / (althing_volume_size_bytes{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"F"},{"expr":"sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{namespace=~\"$namespace\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"G"},{"expr":"max by (namespace, althing_cluster, version) ((althing_member_info{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"H"}],"title":"All clusters","transformations":[{"id":"merge","options":{}},{"id":"organize","options":{"excludeByName":{"Time":true,"Value #E":true,"Value #H":true},"indexByName":{"Value #A":2,"Value #B":3,"Value #C":4,"Value #D":5,"Value #F":7,"Value #G":8,"althing_cluster":1,"namespace":0,"pod":6,"version":9},"renameByName":{"Value #A":"Ready","Value #B":"Quorum","Value #C":"Up","Value #D":"Declared","Value #F":"Volume free","Value #G":"Requests","althing_cluster":"Cluster","namespace":"Namespace","pod":"Leader","version":"Version"}}}],"type":"table"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":23},"id":14,"panels":[],"title":"Pools","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Layouts in the clusters of each RaftClusterPool.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"noValue":"No RaftClusterPool in these namespaces","unit":"short"},"overrides":[]},"gridPos":{"h":7,"w":6,"x":0,"y":24},"id":15,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (namespace, pool) ((althing_pool_tenants{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))","legendFormat":"{{namespace}}/{{pool}}","refId":"A"}],"title":"Tenants of pools","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Further claims of the default quota that fit, with the clusters that the pool may add. In Althing's manual, see `docs/runbooks/AlthingPoolFull.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"noValue":"No RaftClusterPool in these namespaces","unit":"short"},"overrides":[]},"gridPos":{"h":7,"w":6,"x":6,"y":24},"id":16,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (namespace, pool) ((althing_pool_vacancies{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))","legendFormat":"{{namespace}}/{{pool}}","refId":"A"}],"title":"Vacancies","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"What drains and pins have yet to move. Blocked ones need a person.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"noValue":"No RaftClusterPool in these namespaces","unit":"short"},"overrides":[]},"gridPos":{"h":7,"w":6,"x":12,"y":24},"id":17,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (namespace, pool) ((althing_pool_tenants_to_move{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))","legendFormat":"{{namespace}}/{{pool}}","refId":"A"},{"expr":"max by (namespace, pool) ((althing_pool_moves_blocked{namespace=~\"$namespace\"} unless on (job, instance) althing:silent))","legendFormat":"{{namespace}}/{{pool}}: blocked","refId":"B"}],"title":"Tenants to move","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"KeyspaceClaims without a tenant, in all namespaces. In Althing's manual, see `docs/runbooks/AlthingClaimUnbound.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"noValue":"No claim is known to be unbound","unit":"short"},"overrides":[]},"gridPos":{"h":7,"w":6,"x":18,"y":24},"id":18,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum(max by (namespace, claim) ((althing_claim_unbound unless on (job, instance) althing:silent)))","legendFormat":"claims","refId":"A"}],"title":"Unbound claims","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":31},"id":19,"panels":[],"title":"The ten worst keyspaces of all clusters","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of the last hour in which all shards of a keyspace had a quorum and a leader. Shows the 10 with the lowest average in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No operator reports it","unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":32},"id":20,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(min by (namespace, althing_cluster, keyspace) (label_join(avg_over_time(althing_keyspace_available{namespace=~\"$namespace\"}[1h]) and (althing_keyspace_available{namespace=~\"$namespace\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\"))) and bottomk(10, avg_over_time((min by (namespace, althing_cluster, keyspace) (label_join(avg_over_time(althing_keyspace_available{namespace=~\"$namespace\"}[1h]) and (althing_keyspace_available{namespace=~\"$namespace\"} unless on (job, instance) althing:silent), \"althing_cluster\", \"\", \"name\")))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ({{namespace}}/{{althing_cluster}})","refId":"A"}],"title":"Availability","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Latency of reads and writes: 99th percentile. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":32},"id":21,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(histogram_quantile(0.99, sum by (namespace, althing_cluster, keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{namespace=~\"$namespace\"}[$__rate_interval])))) and topk(10, max_over_time((histogram_quantile(0.99, sum by (namespace, althing_cluster, keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{namespace=~\"$namespace\"}[$__rate_interval]))))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ({{namespace}}/{{althing_cluster}})","refId":"A"}],"title":"Slowest, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Requests that failed because of the cluster, or were refused at a limit. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"unit":"reqps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":40},"id":22,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (namespace, althing_cluster, keyspace) (rate(althing_keyspace_failed_total{namespace=~\"$namespace\"}[$__rate_interval]) + rate(althing_keyspace_refused_total{namespace=~\"$namespace\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (namespace, althing_cluster, keyspace) (rate(althing_keyspace_failed_total{namespace=~\"$namespace\"}[$__rate_interval]) + rate(althing_keyspace_refused_total{namespace=~\"$namespace\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ({{namespace}}/{{althing_cluster}})","refId":"A"}],"title":"Failed or throttled","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Share of its quota that a keyspace holds. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.01,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"links":[{"title":"Open keyspaces","url":"/d/althing-keyspaces?${__url_time_range}\u0026${datasource:queryparam}\u0026var-namespace=${__field.labels.namespace}\u0026var-cluster=${__field.labels.althing_cluster}\u0026var-keyspace=${__field.labels.keyspace}"}],"min":0,"noValue":"No keyspace is known to use a quota","unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":40},"id":23,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (namespace, althing_cluster, keyspace) ((althing_keyspace_quota_used_ratio{namespace=~\"$namespace\"} unless on (job, instance) althing:silent)) \u003e 0) and topk(10, max_over_time((max by (namespace, althing_cluster, keyspace) ((althing_keyspace_quota_used_ratio{namespace=~\"$namespace\"} unless on (job, instance) althing:silent)) \u003e 0)[$__range:$__interval] @ end()))","legendFormat":"{{keyspace}} ({{namespace}}/{{althing_cluster}})","refId":"A"}],"title":"Quota used","type":"timeseries"}],"refresh":"30s","schemaVersion":39,"tags":["althing","althing-multi-cluster"],"templating":{"list":[{"hide":0,"label":"Data source","name":"datasource","query":"prometheus","refresh":1,"type":"datasource"},{"allValue":".*","current":{"text":"All","value":"$__all"},"datasource":{"type":"prometheus","uid":"${datasource}"},"includeAll":true,"label":"Namespace","multi":true,"name":"namespace","query":{"query":"query_result(count by (namespace) (last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])))","refId":"namespace"},"refresh":1,"regex":"/\"(.+)\"/","sort":3,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"browser","title":"Althing / All clusters","uid":"althing-overview","version":1}
  althing-shards.json: |
    {"annotations":{"list":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"count(max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"}) \u003e max by (shard) (althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval))","hide":false,"iconColor":"blue","name":"New leader","step":"15s","textFormat":"The terms on the dashboard of shards say where","titleFormat":"New leader","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (kind) (althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",kind=~\"split|merge|move\"} \u003e althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"yellow","name":"Split, merge or move","step":"15s","textFormat":"{{kind}}","titleFormat":"Split, merge or move","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"max by (pod) (process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} \u003e= process_cpu_seconds_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"red","name":"Restart","step":"15s","textFormat":"{{pod}} has started, or responds again","titleFormat":"Restart","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (name) (althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\",step=~\"StartMember|StopMember|AddLearner|RemoveMember\"} \u003e althing_operator_steps_total{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"purple","name":"Rollout or repair","step":"15s","textFormat":"kubectl get events says why","titleFormat":"Rollout or repair","useValueForTime":false},{"datasource":{"type":"prometheus","uid":"${datasource}"},"enable":true,"expr":"sum by (schedule, work) (althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} \u003e althing_backup_newest_timestamp_seconds{namespace=\"$namespace\",name=\"$cluster\"} offset $__interval)","hide":false,"iconColor":"green","name":"Backup","step":"15s","textFormat":"{{schedule}} {{work}}","titleFormat":"Backup","useValueForTime":false}]},"description":"The shards of a cluster. Each member reports 32 shards by their ids, and the others together as `other`. Shard 0 stores the shard map. In Althing's manual, see `docs/runbooks`.","editable":true,"graphTooltip":1,"links":[{"asDropdown":false,"icon":"external link","includeVars":true,"keepTime":true,"tags":["althing"],"targetBlank":false,"title":"Althing","tooltip":"","type":"dashboards","url":""}],"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"},{"options":{"1":{"color":"green","text":"Up to date"}},"type":"value"},{"options":{"0":{"color":"red","text":"No data: no member reports the chosen shards"}},"type":"value"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":2,"w":24,"x":0,"y":0},"id":29,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]},"text":{"valueSize":16}},"targets":[{"expr":"group(timestamp(althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}) \u003e= time() - 60) or vector(0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Data","type":"stat"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":2},"id":1,"panels":[],"title":"Golden signals","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Time from the proposal of a write until a majority has it on disk: 99th percentile. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":0.001,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":3},"id":2,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(histogram_quantile(0.99, sum by (shard, le) (rate(althing_commit_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval])))) and topk(10, max_over_time((histogram_quantile(0.99, sum by (shard, le) (rate(althing_commit_duration_seconds_bucket{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]))))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Latency of commits, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Writes that were applied. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":3},"id":3,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\",outcome=\"applied\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\",outcome=\"applied\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Traffic: writes","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Writes that were refused, or whose outcome is unknown to the client. Some are normal while a shard moves. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":3},"id":4,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\",outcome!=\"applied\"}[$__rate_interval])) or sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval])) * 0) and topk(10, max_over_time((sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\",outcome!=\"applied\"}[$__rate_interval])) or sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval])) * 0)[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Errors of writes","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Log entries that wait to be applied, or to reach the member that is furthest behind. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":3},"id":5,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (shard) ((althing_apply_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent) or (althing_raft_peer_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (shard) ((althing_apply_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent) or (althing_raft_peer_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Saturation: entries that wait","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":11},"id":6,"panels":[],"title":"Is it well?","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Raft groups with a leader: shards, sequencers and the meta group.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":0,"y":12},"id":7,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum((althing_groups_led{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","instant":true,"legendFormat":"","refId":"A"}],"title":"Shards","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Shards for which no member knows a leader. They accept no writes. If no member reports one, each unavailable keyspace counts as one. In Althing's manual, see `docs/runbooks/AlthingNoLeader.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"red","value":1}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":6,"y":12},"id":8,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum(max by (shard) ((althing_raft_has_leader{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) == bool 0) \u003e 0 or count(min by (keyspace) ((althing_keyspace_available{namespace=\"$namespace\",name=\"$cluster\"} unless on (job, instance) althing:silent)) == 0) or sum(max by (shard) ((althing_raft_has_leader{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)) == bool 0)","instant":true,"legendFormat":"","refId":"A"}],"title":"Leaderless shards","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Leader changes of the shard that had most. In Althing's manual, see `docs/runbooks/AlthingLeaderChangesOften.md`.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":3},{"color":"red","value":10}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":12,"y":12},"id":9,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"round(max(increase(althing_raft_leader_changes_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[1h]))) and on () (althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent)","instant":true,"legendFormat":"","refId":"A"}],"title":"New leaders, 1 h","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Splits, merges and moves of shards, and new keyspaces.","fieldConfig":{"defaults":{"decimals":0,"mappings":[{"options":{"match":"null+nan","result":{"color":"orange","text":"unknown"}},"type":"special"}],"noValue":"unknown","thresholds":{"mode":"absolute","steps":[{"color":"blue","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":18,"y":12},"id":10,"links":[],"options":{"colorMode":"value","graphMode":"none","reduceOptions":{"calcs":["lastNotNull"]}},"targets":[{"expr":"sum((althing_operations{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","instant":true,"legendFormat":"","refId":"A"}],"title":"Operations under way","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The busiest first.","fieldConfig":{"defaults":{"unit":"string"},"overrides":[{"matcher":{"id":"byName","options":"Writes"},"properties":[{"id":"unit","value":"ops"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Reads"},"properties":[{"id":"unit","value":"ops"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Size"},"properties":[{"id":"unit","value":"bytes"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Keys"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Voters"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]},{"matcher":{"id":"byName","options":"Learners"},"properties":[{"id":"unit","value":"short"},{"id":"mappings","value":[{"options":{"match":"null+nan","result":{"color":"text","text":"–"}},"type":"special"}]}]}]},"gridPos":{"h":10,"w":24,"x":0,"y":16},"id":11,"links":[],"options":{"showHeader":true,"sortBy":[{"desc":true,"displayName":"Writes"}]},"targets":[{"expr":"max by (shard, pod) ((althing_raft_leader{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent) == 1)","format":"table","instant":true,"legendFormat":"","refId":"A"},{"expr":"sum by (shard) (rate(althing_proposals_total{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\",outcome=\"applied\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"B"},{"expr":"sum by (shard) (rate(althing_reads_local{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]) + rate(althing_reads_by_index{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]))","format":"table","instant":true,"legendFormat":"","refId":"C"},{"expr":"max by (shard) ((althing_shard_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"D"},{"expr":"max by (shard) ((althing_shard_keys{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"E"},{"expr":"max by (shard) ((althing_raft_voters{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"F"},{"expr":"max by (shard) ((althing_raft_learners{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","format":"table","instant":true,"legendFormat":"","refId":"G"}],"title":"Shards","transformations":[{"id":"merge","options":{}},{"id":"organize","options":{"excludeByName":{"Time":true,"Value #A":true},"indexByName":{"Value #B":2,"Value #C":3,"Value #D":4,"Value #E":5,"Value #F":6,"Value #G":7,"pod":1,"shard":0},"renameByName":{"Value #B":"Writes","Value #C":"Reads","Value #D":"Size","Value #E":"Keys","Value #F":"Voters","Value #G":"Learners","pod":"Leader","shard":"Shard"}}}],"type":"table"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":26},"id":12,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Linearizable reads. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":0,"y":27},"id":13,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(sum by (shard) (rate(althing_reads_local{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]) + rate(althing_reads_by_index{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]))) and topk(10, max_over_time((sum by (shard) (rate(althing_reads_local{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]) + rate(althing_reads_by_index{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Reads per shard","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Size of a shard's rows, as in a fresh copy. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":8,"y":27},"id":14,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (shard) ((althing_shard_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (shard) ((althing_shard_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Bytes per shard","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Present keys, without older revisions. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":8,"x":16,"y":27},"id":15,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (shard) ((althing_shard_keys{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (shard) ((althing_shard_keys{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Keys per shard","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Bytes of the shards that each member has replicas of.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1024,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":35},"id":16,"links":[{"title":"More: members","url":"/d/althing-members?${__url_time_range}\u0026${__all_variables}"}],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_shard_bytes{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Bytes per member","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Replicas at each member, and how many of them hibernate or know no leader. In Althing's manual, see `docs/runbooks/AlthingShardsWithoutLeader.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":35},"id":17,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_groups{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"},{"expr":"sum by (pod) ((althing_groups_hibernating{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}} hibernating","refId":"B"},{"expr":"sum by (pod) ((althing_groups_leaderless{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}} without leader","refId":"C"}],"title":"Shards per member","type":"timeseries"}],"title":"Load and size","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":27},"id":18,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How many of the chosen shards each member leads. Choose one shard to see which member led it when.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":0,"y":28},"id":19,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_raft_leader{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Leaders per member","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The Raft term. It rises with each election. Shows the 10 with the highest peak in the time range. In Althing's manual, see `docs/runbooks/AlthingLeaderChangesOften.md`.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":6,"y":28},"id":20,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (shard) ((althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))) and topk(10, max_over_time((max by (shard) ((althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent)))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Term","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Zero while clients write is a stall. Shows the 10 with the highest peak in the time range.","fieldConfig":{"defaults":{"color":{"mode":"palette-classic-by-name"},"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":12,"y":28},"id":21,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"(max by (shard) (rate(althing_raft_commit_index{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval]))) and topk(10, max_over_time((max by (shard) (rate(althing_raft_commit_index{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"}[$__rate_interval])))[$__range:$__interval] @ end()))","legendFormat":"shard {{shard}}","refId":"A"}],"title":"Entries committed","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Committed entries that a member has not applied, and entries that the leader has and a member lacks, in the chosen shard where they are most. In Althing's manual, see `docs/runbooks/AlthingApplyLag.md`.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":6,"x":18,"y":28},"id":22,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max by (pod) ((althing_apply_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}} to apply","refId":"A"},{"expr":"max by (peer) ((althing_raft_peer_lag{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent)) * on (peer) group_left (pod) max by (peer, pod) (label_join((althing_member_info{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent), \"peer\", \"\", \"member_id\"))","legendFormat":"{{pod}} to receive","refId":"B"}],"title":"Entries that wait","type":"timeseries"}],"title":"Leaders","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":28},"id":23,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Splits, merges and moves of shards, and the creation of keyspaces and sequencers.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":29},"id":24,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (kind) ((althing_operations{namespace=\"$namespace\",althing_cluster=\"$cluster\"} unless on (job, instance) althing:silent))","legendFormat":"{{kind}}","refId":"A"}],"title":"Operations under way","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Operations that ended in the last hour, completed or given up.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"linear","lineWidth":1,"showPoints":"never"},"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":29},"id":25,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"round(sum by (kind) (increase(althing_operations_ended_total{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[1h])))","legendFormat":"{{kind}}","refId":"A"}],"title":"Operations ended, 1 h","type":"timeseries"}],"title":"Splits, merges and moves","type":"row"},{"collapsed":true,"gridPos":{"h":1,"w":24,"x":0,"y":29},"id":26,"panels":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"In how many of the chosen shards a member may serve linearizable reads without asking the leader.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":30},"id":27,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"sum by (pod) ((althing_read_lease{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","legendFormat":"{{pod}}","refId":"A"}],"title":"Read leases","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How many followers may serve linearizable reads without asking the leader, and how many rosters this term had before, each in the chosen shard that has most.","fieldConfig":{"defaults":{"custom":{"axisSoftMax":1,"drawStyle":"line","fillOpacity":5,"lineInterpolation":"stepAfter","lineWidth":1,"showPoints":"never"},"decimals":0,"min":0,"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":30},"id":28,"links":[],"options":{"legend":{"calcs":[],"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"expr":"max((althing_roster_responders{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","legendFormat":"responders","refId":"A"},{"expr":"max((althing_roster_epoch{namespace=\"$namespace\",althing_cluster=\"$cluster\",shard=~\"$shard\"} unless on (job, instance) althing:silent))","legendFormat":"earlier rosters","refId":"B"}],"title":"Rosters","type":"timeseries"}],"title":"Linearizable reads","type":"row"}],"refresh":"30s","schemaVersion":39,"tags":["althing"],"templating":{"list":[{"hide":0,"label":"Data source","name":"datasource","query":"prometheus","refresh":1,"type":"datasource"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Namespace","name":"namespace","query":{"query":"query_result(count by (namespace) (last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])))","refId":"namespace"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"label":"Cluster","name":"cluster","query":{"query":"query_result(count by (althing_cluster) (last_over_time(althing_member_info{namespace=~\"$namespace\"}[$__range]) or label_join(last_over_time(althing_cluster_members_declared{namespace=~\"$namespace\"}[$__range]), \"althing_cluster\", \"\", \"name\")))","refId":"cluster"},"refresh":1,"regex":"/\"(.+)\"/","sort":1,"type":"query"},{"allValue":".*","current":{"text":"All","value":"$__all"},"datasource":{"type":"prometheus","uid":"${datasource}"},"includeAll":true,"label":"Shard","multi":true,"name":"shard","query":{"query":"query_result(count by (shard) (last_over_time(althing_raft_term{namespace=\"$namespace\",althing_cluster=\"$cluster\"}[$__range])))","refId":"shard"},"refresh":1,"regex":"/\"(.+)\"/","sort":3,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"browser","title":"Althing / Shards","uid":"althing-shards","version":1}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: keyspaceclaims.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: KeyspaceClaim
    plural: keyspaceclaims
    shortNames:
    - ksc
    singular: keyspaceclaim
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.poolRef.name
      name: Pool
      type: string
    - jsonPath: .status.secretName
      name: Secret
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.size
      name: Size
      type: string
    - jsonPath: .status.quota
      name: Quota
      type: string
    - description: the age of the last saved state
      jsonPath: .status.restorable.until
      name: Backup
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          An etcd from a RaftClusterPool, whose endpoint and client certificate arrive in
          a Secret.
        properties:
          spec:
            description: Asks a pool for a tenant.
            properties:
              deletionGraceSeconds:
                description: |-
                  For how long the keys are kept after the claim's deletion, if that is to be shorter than the pool says. Until then, a claim
                  of the same name gets them back.
                format: int32
                maximum: 7776000.0
                minimum: 0.0
                nullable: true
                type: integer
              platform:
                description: A platform for hosted control planes.
                enum:
                - HyperShift
                - Kamaji
                nullable: true
                type: string
              poolRef:
                description: The RaftClusterPool, which must allow this namespace.
                properties:
                  name:
                    description: Its name.
                    maxLength: 30
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: Its namespace; the claim's if not given.
                    maxLength: 63
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
              quota:
                description: "Storage quota, such as 4Gi, up to the pool's maximum. Not given: the pool's default, or what it has had."
                maxLength: 16
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.quota must be a size such as 500Mi or 4Gi
                  rule: self.matches('^[1-9][0-9]{0,8}([.][0-9]{1,3})?(Mi|Gi|Ti|M|G|T)$')
              revokedAt:
                description: >-
                  Any new value revokes the Secret's certificate, and issues another. Use the
                  current time.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              rollbackTo:
                description: |-
                  A new value replaces the keys by those of this time in status.restorable, such as 2026-01-31T12:00:00Z. It acts once, and
                  only if it is written while the claim serves, so it can stay in Git. Removing it cancels a rollback that has not ended.
                maxLength: 64
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.rollbackTo must be a time such as 2026-01-31T12:00:00Z
                  rule: >-
                    self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')
              secretName:
                description: |-
                  The Secret that the operator creates in this namespace; the claim's name if not given. A change revokes the former one's
                  certificate.
                maxLength: 253
                nullable: true
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
            required:
            - poolRef
            type: object
            x-kubernetes-validations:
            - message: spec.poolRef cannot change; make another KeyspaceClaim for another pool
              rule: self.poolRef == oldSelf.poolRef
          status:
            description: Status of a `KeyspaceClaim`.
            nullable: true
            properties:
              cluster:
                description: The RaftCluster that has its tenant.
                nullable: true
                type: string
              conditions:
                default: []
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoint:
                description: Where clients reach it, `host:port`.
                nullable: true
                type: string
              layout:
                description: Its ShardLayout in the pool's namespace; absent while it is not bound.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              quota:
                description: The quota that it has.
                nullable: true
                type: string
              restorable:
                description: The times to which it can be rolled back.
                nullable: true
                properties:
                  from:
                    description: The oldest one. Only full backups report it.
                    format: date-time
                    nullable: true
                    type: string
                  until:
                    description: The newest one. It may stand still while no key changes.
                    format: date-time
                    type: string
                required:
                - until
                type: object
              rollback:
                description: What has become of spec.rollbackTo.
                nullable: true
                properties:
                  message:
                    description: What it waits for, or how it has ended.
                    type: string
                  phase:
                    description: How far it is.
                    enum:
                    - Running
                    - Complete
                    - Failed
                    - Ignored
                    type: string
                  time:
                    description: Its spec.rollbackTo.
                    type: string
                required:
                - message
                - phase
                - time
                type: object
              secretName:
                description: The Secret with endpoint, ca.crt, tls.crt and tls.key.
                nullable: true
                type: string
              size:
                description: >-
                  The approximate size of its keys and their history, such as 1.5G, in powers of
                  1024.
                nullable: true
                type: string
              tenantUID:
                description: The UID of its tenant. It never gets another.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: KeyspaceClaim
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a DNS label such as etcd or orders-eu: at most 63 small letters, digits and '-'"
          rule: >-
            size(self.metadata.name) <= 63 &&
            self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: keyspacemigrations.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: KeyspaceMigration
    plural: keyspacemigrations
    shortNames:
    - ksm
    singular: keyspacemigration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.layout
      name: Layout
      type: string
    - jsonPath: .status.targetCluster
      name: Target
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.copiedKeys
      name: Copied
      type: integer
    - jsonPath: .status.lagRevisions
      name: Lag
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Moves the tenant of a ShardLayout in from etcd, or to another RaftCluster,
          while it serves.
        properties:
          spec:
            description: Copies a tenant while it serves, follows and compares it, and switches.
            properties:
              fromEtcd:
                description: |-
                  The etcd whose keys and leases fill the layout's keyspace, which must never have had a key. A change begins the copy anew,
                  but for one of clientsStopped.
                nullable: true
                properties:
                  caSecretName:
                    description: The Secret whose ca.crt verifies the members.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  certificateSecretName:
                    description: The Secret with a client certificate, in tls.crt and tls.key.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  clientsStopped:
                    description: >-
                      States that the etcd's clients are stopped. The switch still waits until nobody
                      writes the keys.
                    type: boolean
                  endpoints:
                    description: URLs of its members, such as `https://etcd-0.etcd:2379`.
                    items:
                      maxLength: 300
                      pattern: ^https?://[^\s,/@$]+/?$
                      type: string
                    maxItems: 9
                    minItems: 1
                    type: array
                  fence:
                    description: |-
                      The consent to make these keys read-only in the etcd at the switch, for good. It needs the role root there. The switch
                      needs this or clientsStopped.
                    nullable: true
                    type: boolean
                    x-kubernetes-validations:
                    - message: >-
                        leave spec.fromEtcd.fence out, and set spec.fromEtcd.clientsStopped once the
                        etcd's clients are stopped
                      rule: self
                  noLoginNeeded:
                    description: States that the keys need no login here, although they did in the etcd.
                    type: boolean
                  ownsPrefix:
                    description: >-
                      States that all keys with the prefix are this tenant's, although it ends inside
                      a name, as /shop does in /shop-config.
                    type: boolean
                  prefix:
                    description: Takes only the keys with this prefix, and their leases.
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                  userSecretName:
                    description: The Secret with a login, in username and password.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - endpoints
                type: object
              layout:
                description: The tenant's ShardLayout, in the same namespace.
                maxLength: 40
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
              podTemplate:
                description: Changes to the pod of the Job.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations added to the pods.
                    type: object
                  env:
                    description: Environment variables, such as HTTPS_PROXY.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable.
                          type: string
                        value:
                          description: >-
                            Variable references $(VAR_NAME) are expanded using the previously defined
                            environment variables in the container and any service environment variables.
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                              properties:
                                key:
                                  description: The key within the env file.
                                  type: string
                                optional:
                                  description: Specify whether the file or its key must be defined.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                              properties:
                                containerName:
                                  description: "Container name: required for volumes, optional for env vars"
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: "Required: resource to select"
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels added to the pods.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    type: object
                  resources:
                    description: CPU and memory; requests of 100m and 128Mi if not given.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Limits describes the maximum amount of compute resources allowed.
                        type: object
                      requests:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Requests describes the minimum amount of compute resources required.
                        type: object
                    type: object
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, such as one with rights to the bucket; that of the members
                      if not given.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  spec:
                    description: A strategic merge patch of the pod's spec, whose container is called althing.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerated taints; those of the members if not given.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to.
                          type: string
                      type: object
                    type: array
                type: object
              switch:
                default: Manual
                description: With Manual, it follows the source until this is changed to Automatic.
                enum:
                - Manual
                - Automatic
                type: string
              toCluster:
                description: >-
                  The RaftCluster to which the tenant moves. The layout needs spec.service, and
                  both clusters the TLS mode Auto or the same CA.
                maxLength: 40
                nullable: true
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
            required:
            - layout
            type: object
            x-kubernetes-validations:
            - message: spec takes exactly one of toCluster and fromEtcd
              rule: has(self.toCluster) != has(self.fromEtcd)
            - message: >-
                spec.layout and spec.toCluster cannot change; delete this KeyspaceMigration,
                and make another
              rule: >-
                self.layout == oldSelf.layout && has(self.toCluster) == has(oldSelf.toCluster)
                && (!has(self.toCluster) || self.toCluster == oldSelf.toCluster)
          status:
            description: Status of a `KeyspaceMigration`.
            nullable: true
            properties:
              comparedKeys:
                description: Keys that were the same at both ends.
                format: int64
                nullable: true
                type: integer
              conditions:
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              copiedBytes:
                description: About their bytes.
                format: int64
                nullable: true
                type: integer
              copiedKeys:
                description: Keys and later changes that are copied.
                format: int64
                nullable: true
                type: integer
              keyspace:
                description: The layout's keyspace.
                nullable: true
                type: string
              lagRevisions:
                description: Revisions of the source that are not copied yet.
                format: int64
                nullable: true
                type: integer
              laterWrites:
                description: >-
                  Changes that have stayed behind in the etcd, other than deletions of keys with
                  a lease. It is watched until the first, for an hour at most.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: The generation that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                description: How far a migration is.
                enum:
                - Pending
                - Copying
                - Comparing
                - Following
                - Switching
                - Complete
                - Failed
                nullable: true
                type: string
              sourceCluster:
                description: The RaftCluster that the tenant leaves.
                nullable: true
                type: string
              switchedAt:
                description: When the switch was seen.
                format: date-time
                nullable: true
                type: string
              targetCluster:
                description: The RaftCluster that gets it.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: KeyspaceMigration
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be at most 55 characters: a Job is named after it"
          rule: size(self.metadata.name) <= 55
    selectableFields:
    - jsonPath: .spec.layout
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: raftbackups.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftBackup
    plural: raftbackups
    shortNames:
    - rbk
    singular: raftbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.keyspace
      name: Keyspace
      type: string
    - jsonPath: .spec.allKeyspaces
      name: All
      type: boolean
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.bytes
      name: Bytes
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          One backup of one or all keyspaces of a RaftCluster. Deleting it deletes
          nothing in the storage.
        properties:
          spec:
            description: One backup of one or all keyspaces.
            properties:
              allKeyspaces:
                description: The same as naming no keyspace.
                type: boolean
              clusterRef:
                description: The cluster, in the same namespace.
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              continuous:
                default: false
                description: |-
                  With false: a full backup at one revision. With true: continuous backup for point-in-time recovery, with an RPO
                  of seconds, until this object is deleted. It starts with a full backup only if the storage has none.
                type: boolean
              keep:
                description: Retention policy, applied after this backup; nothing is deleted if not given.
                nullable: true
                properties:
                  backups:
                    default: 7
                    description: Number of full backups to keep.
                    format: int32
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.keep.backups must be from 1 to 10000
                      rule: self >= 1 && self <= 10000
                  days:
                    description: Also keep what point-in-time recovery needs for this many days.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.keep.days must be from 1 to 3650 (ten years)
                      rule: self >= 1 && self <= 3650
                type: object
              keyspace:
                description: >-
                  The only keyspace to save. If not given, all are saved, with their layouts and
                  users.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.keyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              podTemplate:
                description: Changes to the pods of the Jobs.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations added to the pods.
                    type: object
                  env:
                    description: Environment variables, such as HTTPS_PROXY.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable.
                          type: string
                        value:
                          description: >-
                            Variable references $(VAR_NAME) are expanded using the previously defined
                            environment variables in the container and any service environment variables.
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                              properties:
                                key:
                                  description: The key within the env file.
                                  type: string
                                optional:
                                  description: Specify whether the file or its key must be defined.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                              properties:
                                containerName:
                                  description: "Container name: required for volumes, optional for env vars"
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: "Required: resource to select"
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels added to the pods.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    type: object
                  resources:
                    description: CPU and memory; requests of 100m and 128Mi if not given.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Limits describes the maximum amount of compute resources allowed.
                        type: object
                      requests:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Requests describes the minimum amount of compute resources required.
                        type: object
                    type: object
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, such as one with rights to the bucket; that of the members
                      if not given.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  spec:
                    description: A strategic merge patch of the pod's spec, whose container is called althing.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerated taints; those of the members if not given.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to.
                          type: string
                      type: object
                    type: array
                type: object
              storage:
                description: Where the backup is stored.
                properties:
                  azure:
                    description: An Azure Blob Storage container.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.account must be the name of a storage account, without its
                            domain
                          rule: self.matches('^[a-z0-9]{3,24}$')
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.container must be the name of a container, without az:// and
                            without a folder
                          rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                      endpoint:
                        description: The account's URL, if it is not in Azure's public cloud.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.endpoint must be a URL such as
                            https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                          rule: self.matches('^https?://[^@?]+$')
                      folder:
                        description: Name prefix in the container; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                          Without it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                  gcs:
                    description: A Google Cloud Storage bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                      folder:
                        description: Name prefix in the bucket; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                          it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  keySecretName:
                    description: |-
                      The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                      are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  s3:
                    description: An S3 or S3-compatible bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                      caSecretName:
                        description: >-
                          The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                          server. It replaces the public CAs.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The server's URL, if it is not Amazon's.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                            without a user and a path
                          rule: self.matches('^https?://[^/@]+/?$')
                      folder:
                        description: Key prefix in the bucket; the whole bucket if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      region:
                        description: The bucket's region, such as eu-central-1.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      secretName:
                        description: |-
                          The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                          Without it, the Job uses the cloud identity of its ServiceAccount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      virtualHostedStyle:
                        description: >-
                          Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                          `endpoint` names the server alone.
                        nullable: true
                        type: boolean
                    required:
                    - bucket
                    type: object
                  volume:
                    description: A volume in the same namespace.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of its PersistentVolumeClaim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      folder:
                        description: Directory in the volume; its root if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.volume.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                  rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
              userSecretName:
                description: >-
                  The Secret with username and password of a user with the role root, if a
                  keyspace has users. Saving all with TLS needs none.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
            required:
            - clusterRef
            - storage
            type: object
            x-kubernetes-validations:
            - message: spec.allKeyspaces and spec.keyspace both say what to save; write one of them
              rule: "!has(self.allKeyspaces) || !self.allKeyspaces || !has(self.keyspace) || self.keyspace == 'default'"
          status:
            description: Status of a `RaftBackup` or `RaftRestore`.
            nullable: true
            properties:
              bytes:
                description: Bytes that were written to the storage, or read from it.
                format: int64
                nullable: true
                type: integer
              changes:
                description: How many changes were saved, or restored; of a full backup, how many keys.
                format: int64
                nullable: true
                type: integer
              clusterUid:
                description: >-
                  The UID of the RaftCluster that this is bound to. It never acts on a later
                  cluster of the same name.
                nullable: true
                type: string
              conditions:
                default: []
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              conflict:
                description: Says which other cluster writes the same backups to the storage.
                nullable: true
                type: string
              endedAt:
                description: When it completed or failed.
                format: date-time
                nullable: true
                type: string
              history:
                description: The id of the cluster whose backups were restored, or that was saved.
                nullable: true
                type: string
              keyspaceIds:
                description: The ids of the keyspaces that were saved.
                items:
                  format: int64
                  type: integer
                type: array
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                description: Waiting, Running, Complete or Failed. The last two are final.
                nullable: true
                type: string
              restorable:
                description: The times that can be restored from the storage.
                nullable: true
                properties:
                  from:
                    description: The oldest one. Only full backups report it.
                    format: date-time
                    nullable: true
                    type: string
                  until:
                    description: The newest one. It may stand still while no key changes.
                    format: date-time
                    type: string
                required:
                - until
                type: object
              revision:
                description: The newest revision that was saved, or restored.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: RaftBackup
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be at most 55 characters: a Job is named after it"
          rule: size(self.metadata.name) <= 55
        - message: "spec cannot change: a backup is made once; make another RaftBackup"
          rule: self.spec == oldSelf.spec
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: raftbackupschedules.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftBackupSchedule
    plural: raftbackupschedules
    shortNames:
    - rbs
    singular: raftbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.keyspace
      name: Keyspace
      type: string
    - jsonPath: .spec.allKeyspaces
      name: All
      type: boolean
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='KeyspacesCovered')].status
      name: Covered
      type: string
    - jsonPath: .status.lastBackupAt
      name: Last backup
      type: date
    - jsonPath: .status.lastTestAt
      name: Last test
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Makes backups of one or all keyspaces of a RaftCluster, keeps as many as
          declared, and tests that they can be restored.
        properties:
          spec:
            description: Makes backups of a cluster, and tests that they can be restored.
            properties:
              allKeyspaces:
                description: The same as naming no keyspace.
                type: boolean
              clusterRef:
                description: The cluster, in the same namespace.
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              continuous:
                default: false
                description: >-
                  Continuous backup between full backups, for point-in-time recovery with an RPO
                  of seconds.
                type: boolean
              cron:
                description: >-
                  When full backups begin, such as "30 2 * * *", in place of everySeconds. The
                  first one begins at once.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: >-
                    spec.cron must have five fields (minute, hour, day, month, weekday), such as
                    '30 2 * * *'
                  rule: self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')
              everySeconds:
                default: 86400
                description: Seconds from one full backup to the next; a day if not given.
                format: int32
                maximum: 31536000.0
                minimum: 300.0
                type: integer
                x-kubernetes-validations:
                - message: spec.everySeconds must be from 300 (five minutes) to 31536000 (a year)
                  rule: self >= 300 && self <= 31536000
              keep:
                default:
                  backups: 7
                description: Retention policy.
                properties:
                  backups:
                    default: 7
                    description: Number of full backups to keep.
                    format: int32
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.keep.backups must be from 1 to 10000
                      rule: self >= 1 && self <= 10000
                  days:
                    description: Also keep what point-in-time recovery needs for this many days.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.keep.days must be from 1 to 3650 (ten years)
                      rule: self >= 1 && self <= 3650
                type: object
              keyspace:
                description: >-
                  The only keyspace to save. If not given, all are saved, with their layouts and
                  users.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.keyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              paused:
                default: false
                description: While true, no backup and no test begins.
                type: boolean
              podTemplate:
                description: Changes to the pods of the Jobs.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations added to the pods.
                    type: object
                  env:
                    description: Environment variables, such as HTTPS_PROXY.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable.
                          type: string
                        value:
                          description: >-
                            Variable references $(VAR_NAME) are expanded using the previously defined
                            environment variables in the container and any service environment variables.
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                              properties:
                                key:
                                  description: The key within the env file.
                                  type: string
                                optional:
                                  description: Specify whether the file or its key must be defined.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                              properties:
                                containerName:
                                  description: "Container name: required for volumes, optional for env vars"
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: "Required: resource to select"
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels added to the pods.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    type: object
                  resources:
                    description: CPU and memory; requests of 100m and 128Mi if not given.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Limits describes the maximum amount of compute resources allowed.
                        type: object
                      requests:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Requests describes the minimum amount of compute resources required.
                        type: object
                    type: object
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, such as one with rights to the bucket; that of the members
                      if not given.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  spec:
                    description: A strategic merge patch of the pod's spec, whose container is called althing.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerated taints; those of the members if not given.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to.
                          type: string
                      type: object
                    type: array
                type: object
              storage:
                description: Where backups are stored.
                properties:
                  azure:
                    description: An Azure Blob Storage container.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.account must be the name of a storage account, without its
                            domain
                          rule: self.matches('^[a-z0-9]{3,24}$')
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.container must be the name of a container, without az:// and
                            without a folder
                          rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                      endpoint:
                        description: The account's URL, if it is not in Azure's public cloud.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.endpoint must be a URL such as
                            https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                          rule: self.matches('^https?://[^@?]+$')
                      folder:
                        description: Name prefix in the container; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                          Without it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                  gcs:
                    description: A Google Cloud Storage bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                      folder:
                        description: Name prefix in the bucket; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                          it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  keySecretName:
                    description: |-
                      The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                      are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  s3:
                    description: An S3 or S3-compatible bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                      caSecretName:
                        description: >-
                          The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                          server. It replaces the public CAs.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The server's URL, if it is not Amazon's.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                            without a user and a path
                          rule: self.matches('^https?://[^/@]+/?$')
                      folder:
                        description: Key prefix in the bucket; the whole bucket if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      region:
                        description: The bucket's region, such as eu-central-1.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      secretName:
                        description: |-
                          The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                          Without it, the Job uses the cloud identity of its ServiceAccount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      virtualHostedStyle:
                        description: >-
                          Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                          `endpoint` names the server alone.
                        nullable: true
                        type: boolean
                    required:
                    - bucket
                    type: object
                  volume:
                    description: A volume in the same namespace.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of its PersistentVolumeClaim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      folder:
                        description: Directory in the volume; its root if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.volume.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                  rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
              test:
                description: Periodic restore test of the newest backup. The saved keyspaces take turns.
                nullable: true
                properties:
                  allWithinSeconds:
                    description: |-
                      Each test takes one keyspace. Tests then follow each other so fast that all are reached within this time;
                      30 days if not given, or everySeconds if that is more.
                    format: int32
                    maximum: 31536000.0
                    minimum: 3600.0
                    nullable: true
                    type: integer
                  clusterRef:
                    description: >-
                      The cluster to restore into, in the same namespace; the source cluster if not
                      given.
                    nullable: true
                    properties:
                      name:
                        description: Name of the RaftCluster.
                        maxLength: 40
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  everySeconds:
                    default: 604800
                    description: Seconds from one test to the next; a week if not given.
                    format: int32
                    maximum: 31536000.0
                    minimum: 3600.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.test.everySeconds must be from 3600 (an hour) to 31536000 (a year)
                      rule: self >= 3600 && self <= 31536000
                type: object
              timeZone:
                description: The IANA time zone of cron, such as Europe/Berlin; UTC if not given.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              userSecretName:
                description: >-
                  The Secret with username and password of a user with the role root, if a
                  keyspace has users. Saving all with TLS needs none.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
            required:
            - clusterRef
            - storage
            type: object
            x-kubernetes-validations:
            - message: spec.allKeyspaces and spec.keyspace both say what to save; write one of them
              rule: "!has(self.allKeyspaces) || !self.allKeyspaces || !has(self.keyspace) || self.keyspace == 'default'"
            - message: spec.timeZone is that of spec.cron; write both
              rule: "!has(self.timeZone) || has(self.cron)"
          status:
            description: Status of a `RaftBackupSchedule`.
            nullable: true
            properties:
              conditions:
                default: []
                description: Ready, Progressing, Degraded, KeyspacesCovered, HomesRecorded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastBackupAt:
                description: Start time of the newest complete full backup.
                format: date-time
                nullable: true
                type: string
              lastTestAt:
                description: Start time of the newest successful restore test.
                format: date-time
                nullable: true
                type: string
              nextBackupAt:
                description: When the next full backup is due.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              restorable:
                description: The times that can be restored from the storage.
                nullable: true
                properties:
                  from:
                    description: The oldest one. Only full backups report it.
                    format: date-time
                    nullable: true
                    type: string
                  until:
                    description: The newest one. It may stand still while no key changes.
                    format: date-time
                    type: string
                required:
                - until
                type: object
            type: object
        required:
        - spec
        title: RaftBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a DNS label of at most 36 characters, such as orders-daily: backups and a keyspace for tests are named after it"
          rule: >-
            size(self.metadata.name) <= 36 &&
            self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: raftclusterpools.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftClusterPool
    plural: raftclusterpools
    shortNames:
    - rpl
    singular: raftclusterpool
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.template.version
      name: Version
      type: string
    - jsonPath: .status.tenants
      name: Tenants
      type: integer
    - jsonPath: .status.vacancies
      name: Vacancies
      type: integer
    - jsonPath: .status.tenantsToMove
      name: To-Move
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          RaftClusters of one template, which host the tenants of KeyspaceClaims.
          Deleting it deletes neither.
        properties:
          spec:
            description: Creates clusters from a template, and places the tenants of claims on them.
            properties:
              allowedNamespaces:
                default: {}
                description: >-
                  The namespaces whose claims get a tenant; none if not given. A claim that is
                  bound stays so.
                properties:
                  names:
                    description: Their names.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 1000
                    type: array
                  selector:
                    description: Their labels. An empty selector takes all namespaces.
                    nullable: true
                    properties:
                      matchExpressions:
                        description: >-
                          matchExpressions is a list of label selector requirements. The requirements are
                          ANDed.
                        items:
                          description: >-
                            A label selector requirement is a selector that contains values, a key, and an
                            operator that relates the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector applies to.
                              type: string
                            operator:
                              description: >-
                                operator represents a key's relationship to a set of values. Valid operators
                                are In, NotIn, Exists and DoesNotExist.
                              type: string
                            values:
                              description: >-
                                values is an array of string values. If the operator is In or NotIn, the values
                                array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                array must be empty. This array is replaced during a strategic merge patch.
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          matchLabels is a map of {key,value} pairs. A single {key,value} in the
                          matchLabels map is equivalent to an element of matchExpressions, whose key field is
                          "key", the operator is "In", and the values array contains only "value". The
                          requirements are ANDed.
                        type: object
                    type: object
                type: object
              concurrentMoves:
                default: 2
                description: How many tenants move at a time. With 0, no move begins.
                format: int32
                maximum: 8.0
                minimum: 0.0
                type: integer
              drain:
                description: >-
                  Names of clusters to empty. Their tenants move to the others, and each cluster
                  that the pool has created is then deleted.
                items:
                  maxLength: 40
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              maxClusters:
                default: 10
                description: The most clusters. A drain may add one.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              minClusters:
                default: 1
                description: The fewest clusters.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              pins:
                description: Claims whose tenants are to be in a certain cluster. They move there.
                items:
                  description: Where the tenant of one claim is to be.
                  properties:
                    claim:
                      description: Its name.
                      maxLength: 63
                      minLength: 1
                      type: string
                    cluster:
                      description: A cluster of the pool.
                      maxLength: 40
                      minLength: 1
                      nullable: true
                      type: string
                    dedicated:
                      description: Gives it a cluster of its own.
                      type: boolean
                    namespace:
                      description: The claim's namespace.
                      maxLength: 63
                      minLength: 1
                      type: string
                  required:
                  - claim
                  - namespace
                  type: object
                  x-kubernetes-validations:
                  - message: "spec.pins takes exactly one of `cluster: NAME` and `dedicated: true` for each claim"
                    rule: has(self.cluster) != (has(self.dedicated) && self.dedicated)
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                - claim
                x-kubernetes-list-type: map
              promotion:
                description: >-
                  As spec.backup.promotion of a RaftCluster, for all clusters of the pool.
                  `kubectl althing promote` writes it.
                nullable: true
                properties:
                  force:
                    default: false
                    description: >-
                      Takes them without their homes, and consents to the loss of all writes that
                      those have not saved.
                    type: boolean
                  from:
                    description: >-
                      The ids of the clusters that lose their tenants, from
                      status.location.otherHomes.
                    items:
                      maxLength: 16
                      pattern: ^[0-9a-f]{16}$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                  id:
                    description: Any text. An order that is repeated needs another one.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  keyspaces:
                    description: >-
                      The names of their keyspaces; if not given, all of them, and the right to
                      create tenants.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 1000
                    minItems: 1
                    nullable: true
                    type: array
                  to:
                    description: >-
                      The status.clusterId of the cluster that has this order in the namespace that
                      gets them.
                    maxLength: 16
                    pattern: ^[0-9a-f]{16}$
                    type: string
                required:
                - from
                - to
                type: object
              template:
                description: |-
                  The spec of each RaftCluster. A change goes through one cluster at a time, and stops at the first that fails. Without
                  podTemplate.resources, a member has 4Gi of memory.
                properties:
                  autoCompaction:
                    description: >-
                      Compacts the history of every keyspace, for clients that do not. A change
                      causes a rolling restart.
                    nullable: true
                    properties:
                      retention:
                        description: The time to keep, such as 5m or 8h.
                        maxLength: 16
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: spec.autoCompaction.retention must be a time such as 5m or 8h
                          rule: self.matches('^[1-9][0-9]{0,5}[smh]$')
                      revisions:
                        description: The number of revisions to keep.
                        format: int64
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.autoCompaction.revisions must be from 1 to 1000000000
                          rule: self >= 1 && self <= 1000000000
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        spec.autoCompaction needs either retention, such as 1h, or revisions, such as
                        100000
                      rule: has(self.retention) != has(self.revisions)
                  backup:
                    description: >-
                      Saves all keyspaces continuously, by the RaftBackupSchedule NAME-cluster.
                      Changing or removing it deletes no backup.
                    nullable: true
                    properties:
                      cron:
                        description: >-
                          When full backups begin, such as "30 2 * * *"; every 24 hours if not given. The
                          first one begins at once.
                        maxLength: 128
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.backup.cron must have five fields (minute, hour, day, month, weekday),
                            such as '30 2 * * *'
                          rule: self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')
                      keep:
                        description: Retention policy; if not given, any time of the last seven days can be restored.
                        nullable: true
                        properties:
                          backups:
                            default: 7
                            description: Number of full backups to keep.
                            format: int32
                            maximum: 10000.0
                            minimum: 1.0
                            type: integer
                            x-kubernetes-validations:
                            - message: spec.keep.backups must be from 1 to 10000
                              rule: self >= 1 && self <= 10000
                          days:
                            description: Also keep what point-in-time recovery needs for this many days.
                            format: int32
                            maximum: 3650.0
                            minimum: 1.0
                            nullable: true
                            type: integer
                            x-kubernetes-validations:
                            - message: spec.keep.days must be from 1 to 3650 (ten years)
                              rule: self >= 1 && self <= 3650
                        type: object
                      podTemplate:
                        description: Changes to the pods of the Jobs.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations added to the pods.
                            type: object
                          env:
                            description: Environment variables, such as HTTPS_PROXY.
                            items:
                              description: EnvVar represents an environment variable present in a Container.
                              properties:
                                name:
                                  description: >-
                                    Name of the environment variable. May consist of any printable ASCII characters
                                    except '='.
                                  type: string
                                value:
                                  description: "Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. \"$$(VAR_NAME)\" will produce the string literal \"$(VAR_NAME)\". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to \"\"."
                                  type: string
                                valueFrom:
                                  description: >-
                                    Source for the environment variable's value. Cannot be used if value is not
                                    empty.
                                  properties:
                                    configMapKeyRef:
                                      description: Selects a key of a ConfigMap.
                                      properties:
                                        key:
                                          description: The key to select.
                                          type: string
                                        name:
                                          description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                          type: string
                                        optional:
                                          description: Specify whether the ConfigMap or its key must be defined
                                          type: boolean
                                      required:
                                      - key
                                      - name
                                      type: object
                                    fieldRef:
                                      description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                                      properties:
                                        apiVersion:
                                          description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                          type: string
                                        fieldPath:
                                          description: Path of the field to select in the specified API version.
                                          type: string
                                      required:
                                      - fieldPath
                                      type: object
                                    fileKeyRef:
                                      description: >-
                                        FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to
                                        be enabled.
                                      properties:
                                        key:
                                          description: >-
                                            The key within the env file. An invalid key will prevent the pod from starting.
                                            The keys defined within a source may consist of any printable ASCII characters
                                            except '='. During Alpha stage of the EnvFiles feature gate, the key size is
                                            limited to 128 characters.
                                          type: string
                                        optional:
                                          description: |-
                                            Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                            If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                          type: boolean
                                        path:
                                          description: >-
                                            The path within the volume from which to select the file. Must be relative and
                                            may not contain the '..' path or start with '..'.
                                          type: string
                                        volumeName:
                                          description: The name of the volume mount containing the env file.
                                          type: string
                                      required:
                                      - key
                                      - path
                                      - volumeName
                                      type: object
                                    resourceFieldRef:
                                      description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                                      properties:
                                        containerName:
                                          description: "Container name: required for volumes, optional for env vars"
                                          type: string
                                        divisor:
                                          description: Specifies the output format of the exposed resources, defaults to "1"
                                          nullable: true
                                          x-kubernetes-int-or-string: true
                                        resource:
                                          description: "Required: resource to select"
                                          type: string
                                      required:
                                      - resource
                                      type: object
                                    secretKeyRef:
                                      description: Selects a key of a secret in the pod's namespace
                                      properties:
                                        key:
                                          description: The key of the secret to select from.  Must be a valid secret key.
                                          type: string
                                        name:
                                          description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                          type: string
                                        optional:
                                          description: Specify whether the Secret or its key must be defined
                                          type: boolean
                                      required:
                                      - key
                                      - name
                                      type: object
                                  type: object
                              required:
                              - name
                              type: object
                            type: array
                          labels:
                            additionalProperties:
                              type: string
                            description: Labels added to the pods.
                            type: object
                          nodeSelector:
                            additionalProperties:
                              type: string
                            description: Labels that a node must have.
                            type: object
                          resources:
                            description: CPU and memory; requests of 100m and 128Mi if not given.
                            nullable: true
                            properties:
                              claims:
                                description: |-
                                  Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                                  This field depends on the DynamicResourceAllocation feature gate.

                                  This field is immutable. It can only be set for containers.
                                items:
                                  description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                  properties:
                                    name:
                                      description: >-
                                        Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                        where this field is used. It makes that resource available inside a container.
                                      type: string
                                    request:
                                      description: >-
                                        Request is the name chosen for a request in the referenced claim. If empty,
                                        everything from the claim is made available, otherwise only the result of this
                                        request.
                                      type: string
                                  required:
                                  - name
                                  type: object
                                type: array
                              limits:
                                additionalProperties:
                                  description: |-
                                    Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.

                                    The serialization format is:

                                    ``` <quantity>        ::= <signedNumber><suffix>

                                    	(Note that <suffix> may be empty, from the "" case in <decimalSI>.)

                                    <digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= "+" | "-" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei

                                    	(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)

                                    <decimalSI>       ::= m | "" | k | M | G | T | P | E

                                    	(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)

                                    <decimalExponent> ::= "e" <signedNumber> | "E" <signedNumber> ```

                                    No matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.

                                    When a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.

                                    Before serializing, Quantity will be put in "canonical form". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:

                                    - No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.

                                    The sign will be omitted unless the number is negative.

                                    Examples:

                                    - 1.5 will be serialized as "1500m" - 1.5Gi will be serialized as "1536Mi"

                                    Note that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.

                                    Non-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)

                                    This format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation.
                                  x-kubernetes-int-or-string: true
                                description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                                type: object
                              requests:
                                additionalProperties:
                                  description: |-
                                    Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.

                                    The serialization format is:

                                    ``` <quantity>        ::= <signedNumber><suffix>

                                    	(Note that <suffix> may be empty, from the "" case in <decimalSI>.)

                                    <digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= "+" | "-" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei

                                    	(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)

                                    <decimalSI>       ::= m | "" | k | M | G | T | P | E

                                    	(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)

                                    <decimalExponent> ::= "e" <signedNumber> | "E" <signedNumber> ```

                                    No matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.

                                    When a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.

                                    Before serializing, Quantity will be put in "canonical form". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:

                                    - No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.

                                    The sign will be omitted unless the number is negative.

                                    Examples:

                                    - 1.5 will be serialized as "1500m" - 1.5Gi will be serialized as "1536Mi"

                                    Note that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.

                                    Non-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)

                                    This format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation.
                                  x-kubernetes-int-or-string: true
                                description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                                type: object
                            type: object
                          serviceAccountName:
                            description: >-
                              The ServiceAccount, such as one with rights to the bucket; that of the members
                              if not given.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          spec:
                            description: A strategic merge patch of the pod's spec, whose container is called althing.
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          tolerations:
                            description: Tolerated taints; those of the members if not given.
                            items:
                              description: >-
                                The pod this Toleration is attached to tolerates any taint that matches the
                                triple <key,value,effect> using the matching operator <operator>.
                              properties:
                                effect:
                                  description: >-
                                    Effect indicates the taint effect to match. Empty means match all taint
                                    effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                                  type: string
                                key:
                                  description: >-
                                    Key is the taint key that the toleration applies to. Empty means match all
                                    taint keys. If the key is empty, operator must be Exists; this combination means to
                                    match all values and all keys.
                                  type: string
                                operator:
                                  description: >-
                                    Operator represents a key's relationship to the value. Valid operators are
                                    Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for
                                    value, so that a pod can tolerate all taints of a particular category. Lt and Gt
                                    perform numeric comparisons (requires feature gate
                                    TaintTolerationComparisonOperators).
                                  type: string
                                tolerationSeconds:
                                  description: >-
                                    TolerationSeconds represents the period of time the toleration (which must be
                                    of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                                    default, it is not set, which means tolerate the taint forever (do not evict). Zero
                                    and negative values will be treated as 0 (evict immediately) by the system.
                                  format: int64
                                  type: integer
                                value:
                                  description: >-
                                    Value is the taint value the toleration matches to. If the operator is Exists,
                                    the value should be empty, otherwise just a regular string.
                                  type: string
                              type: object
                            type: array
                        type: object
                      promotion:
                        description: >-
                          Passes tenants from one namespace to another. `kubectl althing promote` writes
                          it. It acts once, so it can stay.
                        nullable: true
                        properties:
                          force:
                            default: false
                            description: >-
                              Takes them without their homes, and consents to the loss of all writes that
                              those have not saved.
                            type: boolean
                          from:
                            description: >-
                              The ids of the clusters that lose their tenants, from
                              status.location.otherHomes.
                            items:
                              maxLength: 16
                              pattern: ^[0-9a-f]{16}$
                              type: string
                            maxItems: 256
                            minItems: 1
                            type: array
                          id:
                            description: Any text. An order that is repeated needs another one.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            type: string
                          keyspaces:
                            description: >-
                              The names of their keyspaces; if not given, all of them, and the right to
                              create tenants.
                            items:
                              maxLength: 63
                              minLength: 1
                              type: string
                            maxItems: 1000
                            minItems: 1
                            nullable: true
                            type: array
                          to:
                            description: >-
                              The status.clusterId of the cluster that has this order in the namespace that
                              gets them.
                            maxLength: 16
                            pattern: ^[0-9a-f]{16}$
                            type: string
                        required:
                        - from
                        - to
                        type: object
                      storage:
                        description: Where backups are stored. Its folder is required.
                        properties:
                          azure:
                            description: An Azure Blob Storage container.
                            nullable: true
                            properties:
                              account:
                                description: Name of the storage account.
                                maxLength: 24
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.account must be the name of a storage account, without its
                                    domain
                                  rule: self.matches('^[a-z0-9]{3,24}$')
                              container:
                                description: Name of the container.
                                maxLength: 63
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.container must be the name of a container, without az:// and
                                    without a folder
                                  rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                              endpoint:
                                description: The account's URL, if it is not in Azure's public cloud.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.endpoint must be a URL such as
                                    https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                                  rule: self.matches('^https?://[^@?]+$')
                              folder:
                                description: Name prefix in the container; none if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                              secretName:
                                description: >-
                                  The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                                  Without it, the Job uses workload identity.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - account
                            - container
                            type: object
                          gcs:
                            description: A Google Cloud Storage bucket.
                            nullable: true
                            properties:
                              bucket:
                                description: Name of the bucket.
                                maxLength: 222
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                                    a folder
                                  rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                              folder:
                                description: Name prefix in the bucket; none if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.gcs.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                              secretName:
                                description: >-
                                  The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                                  it, the Job uses workload identity.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - bucket
                            type: object
                          keySecretName:
                            description: |-
                              The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                              are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          s3:
                            description: An S3 or S3-compatible bucket.
                            nullable: true
                            properties:
                              bucket:
                                description: Name of the bucket.
                                maxLength: 63
                                minLength: 3
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                                    a folder
                                  rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                              caSecretName:
                                description: >-
                                  The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                                  server. It replaces the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: The server's URL, if it is not Amazon's.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                                    without a user and a path
                                  rule: self.matches('^https?://[^/@]+/?$')
                              folder:
                                description: Key prefix in the bucket; the whole bucket if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.s3.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                              region:
                                description: The bucket's region, such as eu-central-1.
                                maxLength: 63
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: |-
                                  The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                                  Without it, the Job uses the cloud identity of its ServiceAccount.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              virtualHostedStyle:
                                description: >-
                                  Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                                  `endpoint` names the server alone.
                                nullable: true
                                type: boolean
                            required:
                            - bucket
                            type: object
                          volume:
                            description: A volume in the same namespace.
                            nullable: true
                            properties:
                              claimName:
                                description: The name of its PersistentVolumeClaim.
                                maxLength: 253
                                minLength: 1
                                type: string
                              folder:
                                description: Directory in the volume; its root if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.volume.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                          rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
                      test:
                        description: Periodic restore test of the newest backup. The saved keyspaces take turns.
                        nullable: true
                        properties:
                          allWithinSeconds:
                            description: |-
                              Each test takes one keyspace. Tests then follow each other so fast that all are reached within this time;
                              30 days if not given, or everySeconds if that is more.
                            format: int32
                            maximum: 31536000.0
                            minimum: 3600.0
                            nullable: true
                            type: integer
                          clusterRef:
                            description: >-
                              The cluster to restore into, in the same namespace; the source cluster if not
                              given.
                            nullable: true
                            properties:
                              name:
                                description: Name of the RaftCluster.
                                maxLength: 40
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          everySeconds:
                            default: 604800
                            description: Seconds from one test to the next; a week if not given.
                            format: int32
                            maximum: 31536000.0
                            minimum: 3600.0
                            type: integer
                            x-kubernetes-validations:
                            - message: spec.test.everySeconds must be from 3600 (an hour) to 31536000 (a year)
                              rule: self >= 3600 && self <= 31536000
                        type: object
                      timeZone:
                        description: The IANA time zone of cron, such as Europe/Berlin; UTC if not given.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      userSecretName:
                        description: >-
                          The Secret with username and password of a user with the role root. Only
                          keyspaces with users and without TLS need it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - storage
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.backup.storage needs a folder, such as s3: {bucket: backups, folder: production}"
                      rule: >-
                        (!has(self.storage.s3) || has(self.storage.s3.folder)) &&
                        (!has(self.storage.gcs) || has(self.storage.gcs.folder)) && (!has(self.storage.azure) ||
                        has(self.storage.azure.folder)) && (!has(self.storage.volume) ||
                        has(self.storage.volume.folder))
                    - message: spec.backup.timeZone is that of spec.backup.cron; write both
                      rule: "!has(self.timeZone) || has(self.cron)"
                  hostNames:
                    description: |-
                      Further host names by which clients reach the keyspace `default` on the shared port; those of the cluster's Services need no
                      entry. Only the first label counts, and no keyspace can take it. A change causes a rolling restart.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: >-
                        spec.hostNames must be host names such as db.example.com, without a scheme,
                        port or wildcard
                      rule: self.all(host, host.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*$'))
                  image:
                    description: Where the members' image comes from, if not from the operator's default.
                    nullable: true
                    properties:
                      pullPolicy:
                        description: When an image is pulled.
                        enum:
                        - Always
                        - IfNotPresent
                        - Never
                        nullable: true
                        type: string
                      pullSecrets:
                        description: >-
                          Names of image pull Secrets in the cluster's namespace, in addition to those in
                          the operator's settings.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 16
                        type: array
                      repository:
                        description: Registry and repository, without tag.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                      tag:
                        description: Tag; `spec.version` if not given.
                        maxLength: 128
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                  inheritedMetadata:
                    description: |-
                      Labels and annotations for all objects that the operator creates for the cluster. No member restarts. A key that is
                      removed here may stay on existing objects.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add.
                        maxProperties: 32
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add.
                        maxProperties: 32
                        type: object
                    type: object
                  limits:
                    description: Request limits; etcd's defaults if not given.
                    properties:
                      maxRequestBytes:
                        description: >-
                          Bytes of the largest request that writes (etcd's `--max-request-bytes`);
                          1572864 if not given.
                        format: int64
                        maximum: 10485760.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: >-
                            spec.limits.maxRequestBytes must be from 1 to 10485760; larger values belong
                            into several keys
                          rule: self >= 1 && self <= 10485760
                      maxTxnOps:
                        description: >-
                          Comparisons or operations of a transaction (etcd's `--max-txn-ops`); 128 if not
                          given.
                        format: int64
                        maximum: 10000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.maxTxnOps must be from 1 to 10000
                          rule: self >= 1 && self <= 10000
                    type: object
                  members:
                    default: 3
                    description: |-
                      How many members: an odd number from 1 to 9, any from 11 to 1000, or 0 to stop the cluster for a while.
                      With 0 no pod runs and every volume is kept; the same members come back with the old number. If a manifest leaves it out,
                      `kubectl apply` keeps what `kubectl scale` has set.
                    format: int32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.members must be 1, 3, 5, 7 or 9, from 11 to 1000, or 0 to stop all members
                      rule: self >= 0 && self <= 1000
                    - message: "spec.members must be odd; write 1, 3, 5, 7 or 9, any number from 11 to 1000, or 0 to stop all members: an even number tolerates no more failures than one member fewer"
                      rule: self % 2 == 1 || self == 0 || self > 10
                  paused:
                    default: false
                    description: |-
                      While true, the operator does not scale, upgrade or replace members. It still updates the status, and recreates
                      lost or evicted pods with the settings that last served.
                    type: boolean
                  podTemplate:
                    default: {}
                    description: Placement and size of the members' pods.
                    properties:
                      affinity:
                        description: Node and pod affinity.
                        nullable: true
                        properties:
                          nodeAffinity:
                            description: Describes node affinity scheduling rules for the pod.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                                  expressions specified by this field, but it may choose a node that violates one or
                                  more of the expressions.
                                items:
                                  description: >-
                                    An empty preferred scheduling term matches all objects with implicit weight 0
                                    (i.e.
                                  properties:
                                    preference:
                                      description: A node selector term, associated with the corresponding weight.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements by node's labels.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          description: A list of node selector requirements by node's fields.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    weight:
                                      description: >-
                                        Weight associated with matching the corresponding nodeSelectorTerm, in the
                                        range 1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  If the affinity requirements specified by this field are not met at scheduling
                                  time, the pod will not be scheduled onto the node.
                                properties:
                                  nodeSelectorTerms:
                                    description: Required.
                                    items:
                                      description: A null or empty node selector term matches no objects.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements by node's labels.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          description: A list of node selector requirements by node's fields.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    type: array
                                required:
                                - nodeSelectorTerms
                                type: object
                            type: object
                          podAffinity:
                            description: Describes pod affinity scheduling rules (e.g.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                                  expressions specified by this field, but it may choose a node that violates one or
                                  more of the expressions.
                                items:
                                  description: >-
                                    The weights of all of the matched WeightedPodAffinityTerm fields are added
                                    per-node to find the most preferred node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required.
                                      properties:
                                        labelSelector:
                                          description: A label query over a set of resources, in this case pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: >-
                                            MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          description: >-
                                            MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          description: A label query over the set of namespaces that the term applies to.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        namespaces:
                                          description: namespaces specifies a static list of namespace names that the term applies to.
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          description: >-
                                            This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                            the pods matching the labelSelector in the specified namespaces, where
                                            co-located is defined as running on a node whose value of the label with key topologyKey
                                            matches that of any node on which any of the selected pods is running.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: >-
                                        weight associated with matching the corresponding podAffinityTerm, in the range
                                        1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  If the affinity requirements specified by this field are not met at scheduling
                                  time, the pod will not be scheduled onto the node.
                                items:
                                  description: >-
                                    Defines a set of pods (namely those matching the labelSelector relative to the
                                    given namespace(s)) that this pod should be co-located (affinity) or not
                                    co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                    value of the label with key <topologyKey> matches that of any node on which a pod
                                    of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                          podAntiAffinity:
                            description: Describes pod anti-affinity scheduling rules (e.g.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  The scheduler will prefer to schedule pods to nodes that satisfy the
                                  anti-affinity expressions specified by this field, but it may choose a node that violates
                                  one or more of the expressions.
                                items:
                                  description: >-
                                    The weights of all of the matched WeightedPodAffinityTerm fields are added
                                    per-node to find the most preferred node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required.
                                      properties:
                                        labelSelector:
                                          description: A label query over a set of resources, in this case pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: >-
                                            MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          description: >-
                                            MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          description: A label query over the set of namespaces that the term applies to.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        namespaces:
                                          description: namespaces specifies a static list of namespace names that the term applies to.
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          description: >-
                                            This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                            the pods matching the labelSelector in the specified namespaces, where
                                            co-located is defined as running on a node whose value of the label with key topologyKey
                                            matches that of any node on which any of the selected pods is running.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: >-
                                        weight associated with matching the corresponding podAffinityTerm, in the range
                                        1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  If the anti-affinity requirements specified by this field are not met at
                                  scheduling time, the pod will not be scheduled onto the node.
                                items:
                                  description: >-
                                    Defines a set of pods (namely those matching the labelSelector relative to the
                                    given namespace(s)) that this pod should be co-located (affinity) or not
                                    co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                    value of the label with key <topologyKey> matches that of any node on which a pod
                                    of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                        type: object
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations added to the pods.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.podTemplate.annotations: the prefix althing.dev/ is the operator's; use another prefix"
                          rule: self.all(key, !key.startsWith('althing.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels added to the pods.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.podTemplate.labels: the prefixes althing.dev/ and app.kubernetes.io/ are the operator's; use another prefix"
                          rule: >-
                            self.all(key, !key.startsWith('althing.dev/') &&
                            !key.startsWith('app.kubernetes.io/'))
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have.
                        maxProperties: 32
                        type: object
                      priorityClassName:
                        description: Priority class.
                        maxLength: 253
                        nullable: true
                        type: string
                      resources:
                        description: CPU and memory of a member.
                        nullable: true
                        properties:
                          claims:
                            description: |-
                              Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                              This field depends on the DynamicResourceAllocation feature gate.

                              This field is immutable.
                            items:
                              description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                              properties:
                                name:
                                  description: >-
                                    Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                    where this field is used.
                                  type: string
                                request:
                                  description: Request is the name chosen for a request in the referenced claim.
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              pattern: >-
                                ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$
                              x-kubernetes-int-or-string: true
                            description: Limits describes the maximum amount of compute resources allowed.
                            type: object
                          requests:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              pattern: >-
                                ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$
                              x-kubernetes-int-or-string: true
                            description: Requests describes the minimum amount of compute resources required.
                            type: object
                        type: object
                      spec:
                        description: |-
                          A strategic merge patch of the pod's spec, applied after the other fields; the members' container is called
                          member.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      tolerations:
                        description: Tolerated taints.
                        items:
                          description: >-
                            The pod this Toleration is attached to tolerates any taint that matches the
                            triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: Effect indicates the taint effect to match.
                              type: string
                            key:
                              description: Key is the taint key that the toleration applies to.
                              type: string
                            operator:
                              description: Operator represents a key's relationship to the value.
                              type: string
                            tolerationSeconds:
                              description: >-
                                TolerationSeconds represents the period of time the toleration (which must be
                                of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                              format: int64
                              type: integer
                            value:
                              description: Value is the taint value the toleration matches to.
                              type: string
                          type: object
                        type: array
                      topologySpreadConstraints:
                        description: Spreading over zones or nodes.
                        items:
                          description: >-
                            TopologySpreadConstraint specifies how to spread matching pods among the given
                            topology.
                          properties:
                            labelSelector:
                              description: LabelSelector is used to find matching pods.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements.
                                  items:
                                    description: >-
                                      A label selector requirement is a selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values.
                                        type: string
                                      values:
                                        description: values is an array of string values.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs.
                                  type: object
                              type: object
                            matchLabelKeys:
                              description: >-
                                MatchLabelKeys is a set of pod label keys to select the pods over which
                                spreading will be calculated.
                              items:
                                type: string
                              type: array
                            maxSkew:
                              description: MaxSkew describes the degree to which pods may be unevenly distributed.
                              format: int32
                              type: integer
                            minDomains:
                              description: MinDomains indicates a minimum number of eligible domains.
                              format: int32
                              type: integer
                            nodeAffinityPolicy:
                              description: >-
                                NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector
                                when calculating pod topology spread skew.
                              type: string
                            nodeTaintsPolicy:
                              description: >-
                                NodeTaintsPolicy indicates how we will treat node taints when calculating pod
                                topology spread skew.
                              type: string
                            topologyKey:
                              description: TopologyKey is the key of node labels.
                              type: string
                            whenUnsatisfiable:
                              description: >-
                                WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the
                                spread constraint.
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                        type: array
                    type: object
                  replaceLostMembersAfterSeconds:
                    default: 900
                    description: |-
                      Seconds after which a member on an unreachable node is replaced: a new member copies the data from the others,
                      and the old volume is deleted. The others must have a quorum. With 0, a member is replaced only when you delete
                      its volume claim.
                    format: int32
                    maximum: 604800.0
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: >-
                        spec.replaceLostMembersAfterSeconds must be from 60 (a minute) to 604800 (a
                        week), or 0 for never
                      rule: self == 0 || (self >= 60 && self <= 604800)
                  restartedAt:
                    description: >-
                      Any change causes a rolling restart, the leader last. Use the current time,
                      such as 2026-01-31T12:00:00Z.
                    maxLength: 64
                    nullable: true
                    type: string
                  restoreFrom:
                    description: |-
                      The backup that a new cluster starts from. Clients are refused until it is restored. It has no effect on one that
                      already serves.
                    nullable: true
                    properties:
                      history:
                        description: The id of the cluster whose backups to take.
                        nullable: true
                        pattern: ^[0-9a-f]{16}$
                        type: string
                      noLoginNeeded:
                        description: >-
                          States that the keys need no login here, although they may have needed one and
                          the backup lacks its users.
                        type: boolean
                      podTemplate:
                        description: Changes to the pod of the Job.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations added to the pods.
                            type: object
                          env:
                            description: Environment variables, such as HTTPS_PROXY.
                            items:
                              description: EnvVar represents an environment variable present in a Container.
                              properties:
                                name:
                                  description: Name of the environment variable.
                                  type: string
                                value:
                                  description: >-
                                    Variable references $(VAR_NAME) are expanded using the previously defined
                                    environment variables in the container and any service environment variables.
                                  type: string
                                valueFrom:
                                  description: Source for the environment variable's value.
                                  properties:
                                    configMapKeyRef:
                                      description: Selects a key of a ConfigMap.
                                      properties:
                                        key:
                                          description: The key to select.
                                          type: string
                                        name:
                                          description: Name of the referent.
                                          type: string
                                        optional:
                                          description: Specify whether the ConfigMap or its key must be defined
                                          type: boolean
                                      required:
                                      - key
                                      - name
                                      type: object
                                    fieldRef:
                                      description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                                      properties:
                                        apiVersion:
                                          description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                          type: string
                                        fieldPath:
                                          description: Path of the field to select in the specified API version.
                                          type: string
                                      required:
                                      - fieldPath
                                      type: object
                                    fileKeyRef:
                                      description: FileKeyRef selects a key of the env file.
                                      properties:
                                        key:
                                          description: The key within the env file.
                                          type: string
                                        optional:
                                          description: Specify whether the file or its key must be defined.
                                          type: boolean
                                        path:
                                          description: The path within the volume from which to select the file.
                                          type: string
                                        volumeName:
                                          description: The name of the volume mount containing the env file.
                                          type: string
                                      required:
                                      - key
                                      - path
                                      - volumeName
                                      type: object
                                    resourceFieldRef:
                                      description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                                      properties:
                                        containerName:
                                          description: "Container name: required for volumes, optional for env vars"
                                          type: string
                                        divisor:
                                          description: Specifies the output format of the exposed resources, defaults to "1"
                                          nullable: true
                                          x-kubernetes-int-or-string: true
                                        resource:
                                          description: "Required: resource to select"
                                          type: string
                                      required:
                                      - resource
                                      type: object
                                    secretKeyRef:
                                      description: Selects a key of a secret in the pod's namespace
                                      properties:
                                        key:
                                          description: The key of the secret to select from.
                                          type: string
                                        name:
                                          description: Name of the referent.
                                          type: string
                                        optional:
                                          description: Specify whether the Secret or its key must be defined
                                          type: boolean
                                      required:
                                      - key
                                      - name
                                      type: object
                                  type: object
                              required:
                              - name
                              type: object
                            type: array
                          labels:
                            additionalProperties:
                              type: string
                            description: Labels added to the pods.
                            type: object
                          nodeSelector:
                            additionalProperties:
                              type: string
                            description: Labels that a node must have.
                            type: object
                          resources:
                            description: CPU and memory; requests of 100m and 128Mi if not given.
                            nullable: true
                            properties:
                              claims:
                                description: |-
                                  Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                                  This field depends on the DynamicResourceAllocation feature gate.

                                  This field is immutable.
                                items:
                                  description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                  properties:
                                    name:
                                      description: >-
                                        Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                        where this field is used.
                                      type: string
                                    request:
                                      description: Request is the name chosen for a request in the referenced claim.
                                      type: string
                                  required:
                                  - name
                                  type: object
                                type: array
                              limits:
                                additionalProperties:
                                  description: Quantity is a fixed-point representation of a number.
                                  x-kubernetes-int-or-string: true
                                description: Limits describes the maximum amount of compute resources allowed.
                                type: object
                              requests:
                                additionalProperties:
                                  description: Quantity is a fixed-point representation of a number.
                                  x-kubernetes-int-or-string: true
                                description: Requests describes the minimum amount of compute resources required.
                                type: object
                            type: object
                          serviceAccountName:
                            description: >-
                              The ServiceAccount, such as one with rights to the bucket; that of the members
                              if not given.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          spec:
                            description: A strategic merge patch of the pod's spec, whose container is called althing.
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          tolerations:
                            description: Tolerated taints; those of the members if not given.
                            items:
                              description: >-
                                The pod this Toleration is attached to tolerates any taint that matches the
                                triple <key,value,effect> using the matching operator <operator>.
                              properties:
                                effect:
                                  description: Effect indicates the taint effect to match.
                                  type: string
                                key:
                                  description: Key is the taint key that the toleration applies to.
                                  type: string
                                operator:
                                  description: Operator represents a key's relationship to the value.
                                  type: string
                                tolerationSeconds:
                                  description: >-
                                    TolerationSeconds represents the period of time the toleration (which must be
                                    of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                                  format: int64
                                  type: integer
                                value:
                                  description: Value is the taint value the toleration matches to.
                                  type: string
                              type: object
                            type: array
                        type: object
                      savedKeyspace:
                        description: The one saved keyspace to restore.
                        maxLength: 40
                        minLength: 1
                        nullable: true
                        type: string
                      skipUnsaved:
                        description: States that keyspaces of a cluster whose backups lack the time may stay closed.
                        type: boolean
                      storage:
                        description: Where the backup is.
                        properties:
                          azure:
                            description: An Azure Blob Storage container.
                            nullable: true
                            properties:
                              account:
                                description: Name of the storage account.
                                maxLength: 24
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.account must be the name of a storage account, without its
                                    domain
                                  rule: self.matches('^[a-z0-9]{3,24}$')
                              container:
                                description: Name of the container.
                                maxLength: 63
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.container must be the name of a container, without az:// and
                                    without a folder
                                  rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                              endpoint:
                                description: The account's URL, if it is not in Azure's public cloud.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.endpoint must be a URL such as
                                    https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                                  rule: self.matches('^https?://[^@?]+$')
                              folder:
                                description: Name prefix in the container; none if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.azure.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                              secretName:
                                description: The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - account
                            - container
                            type: object
                          gcs:
                            description: A Google Cloud Storage bucket.
                            nullable: true
                            properties:
                              bucket:
                                description: Name of the bucket.
                                maxLength: 222
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                                    a folder
                                  rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                              folder:
                                description: Name prefix in the bucket; none if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.gcs.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                              secretName:
                                description: The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - bucket
                            type: object
                          keySecretName:
                            description: "The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`)."
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          s3:
                            description: An S3 or S3-compatible bucket.
                            nullable: true
                            properties:
                              bucket:
                                description: Name of the bucket.
                                maxLength: 63
                                minLength: 3
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                                    a folder
                                  rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                              caSecretName:
                                description: >-
                                  The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                                  server.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: The server's URL, if it is not Amazon's.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                                    without a user and a path
                                  rule: self.matches('^https?://[^/@]+/?$')
                              folder:
                                description: Key prefix in the bucket; the whole bucket if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.s3.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                              region:
                                description: The bucket's region, such as eu-central-1.
                                maxLength: 63
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and
                                  optionally AWS_SESSION_TOKEN.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              virtualHostedStyle:
                                description: Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                                nullable: true
                                type: boolean
                            required:
                            - bucket
                            type: object
                          volume:
                            description: A volume in the same namespace.
                            nullable: true
                            properties:
                              claimName:
                                description: The name of its PersistentVolumeClaim.
                                maxLength: 253
                                minLength: 1
                                type: string
                              folder:
                                description: Directory in the volume; its root if not given.
                                maxLength: 255
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    spec.storage.volume.folder must be a path such as production/orders, without
                                    slashes at its ends
                                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                          rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
                      time:
                        description: The point in time, such as 2026-01-31T12:00:00Z; the newest state if not given.
                        format: date-time
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - storage
                    type: object
                  service:
                    description: The clients' Service.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add.
                        maxProperties: 32
                        type: object
                      ipFamilyPolicy:
                        description: The IP families of a Service.
                        enum:
                        - SingleStack
                        - PreferDualStack
                        - RequireDualStack
                        nullable: true
                        type: string
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add.
                        maxProperties: 32
                        type: object
                      loadBalancerClass:
                        description: The load balancer implementation.
                        nullable: true
                        type: string
                      loadBalancerSourceRanges:
                        description: CIDR ranges of the clients that the load balancer admits.
                        items:
                          type: string
                        nullable: true
                        type: array
                      type:
                        default: ClusterIP
                        description: The Service's type. Add an outside name or address to spec.tls.hosts.
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        spec.service.loadBalancerClass and loadBalancerSourceRanges need type
                        LoadBalancer
                      rule: >-
                        self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                        has(self.loadBalancerSourceRanges))
                  serviceAccount:
                    description: Labels and annotations of the members' ServiceAccount.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add.
                        maxProperties: 32
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add.
                        maxProperties: 32
                        type: object
                    type: object
                  storage:
                    description: The members' volumes.
                    properties:
                      size:
                        description: |-
                          Size of each volume. It can grow, if the storage class allows expansion. It can go back to the size that the volumes have, and
                          never below.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: spec.storage.size must be a positive quantity such as 10Gi
                          rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                      storageClassName:
                        description: >-
                          Storage class of new volumes; the Kubernetes cluster's default if not given.
                          Existing volumes stay in their class.
                        maxLength: 253
                        nullable: true
                        type: string
                    required:
                    - size
                    type: object
                  telemetry:
                    default:
                      sampleRatio: 0.05
                    description: Traces.
                    properties:
                      otlp:
                        description: >-
                          Where traces and metrics go; nowhere if not given. Metrics are always served
                          for Prometheus too.
                        nullable: true
                        properties:
                          caSecretName:
                            description: >-
                              A Secret with the collector's CA in ca.crt; public CAs if not given. Members
                              read it when they start.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: Its URL. With http/protobuf, members append /v1/traces and /v1/metrics.
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.telemetry.otlp.endpoint must be the URL of an OTLP collector such as
                                http://otel-collector:4317; only https:// needs no port
                              rule: >-
                                self.matches('^https?://([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?(/[A-Za-z0-9._~%/-]*)?$') && self.matches('^https|:[0-9]+(/|$)')
                          headersSecretName:
                            description: >-
                              A Secret whose entry `headers` has NAME=VALUE pairs, separated by commas.
                              Members read it when they start.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          protocol:
                            description: A transport of OTLP.
                            enum:
                            - grpc
                            - http/protobuf
                            nullable: true
                            type: string
                        required:
                        - endpoint
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.telemetry.otlp.endpoint has a path: set protocol to http/protobuf, or use a URL such as http://otel-collector:4317"
                          rule: "!self.endpoint.matches('://[^/]*/.') || (has(self.protocol) && self.protocol == 'http/protobuf')"
                      sampleRatio:
                        default: 0.05
                        description: Fraction of requests that are traced, from 0 to 1.
                        format: double
                        maximum: 1.0
                        minimum: 0.0
                        type: number
                        x-kubernetes-validations:
                        - message: >-
                            spec.telemetry.sampleRatio must be from 0 to 1, such as 0.05 for one request in
                            twenty
                          rule: self >= 0.0 && self <= 1.0
                    type: object
                  tls:
                    default:
                      mode: Auto
                    description: TLS for clients, peers and the admin API.
                    properties:
                      authorityRenewedAt:
                        description: Any change rotates the cluster's CA, in mode Auto. Use the current time.
                        maxLength: 64
                        nullable: true
                        type: string
                      certificate:
                        description: Subject, key type and names of the Certificates, in mode CertManager.
                        nullable: true
                        properties:
                          commonName:
                            description: >-
                              Common name of the members' certificate; NAME.NAMESPACE.svc if not given, or
                              NAME-peers if that is too long.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            type: string
                          keyType:
                            default: ECDSA256
                            description: Algorithm and size of the keys.
                            enum:
                            - ECDSA256
                            - ECDSA384
                            - RSA2048
                            - RSA3072
                            - RSA4096
                            type: string
                          omitLocalhost:
                            default: false
                            description: >-
                              Leaves out localhost and 127.0.0.1, which only `kubectl port-forward` and the
                              kubectl plugin need.
                            type: boolean
                          omitWildcard:
                            default: false
                            description: Names each possible member in place of a wildcard.
                            type: boolean
                          subject:
                            description: The rest of the subject, of the members' and the clients' certificate.
                            nullable: true
                            properties:
                              countries:
                                description: C.
                                items:
                                  type: string
                                type: array
                              localities:
                                description: L.
                                items:
                                  type: string
                                type: array
                              organizationalUnits:
                                description: OU.
                                items:
                                  type: string
                                type: array
                              organizations:
                                description: O.
                                items:
                                  type: string
                                type: array
                              provinces:
                                description: ST.
                                items:
                                  type: string
                                type: array
                            type: object
                        type: object
                      clientsFollowSeconds:
                        description: >-
                          Seconds that clients have to load new files during a CA rotation; a week if not
                          given.
                        format: int32
                        maximum: 31536000.0
                        minimum: 0.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.tls.clientsFollowSeconds must be from 0 to 31536000 (a year)
                          rule: self >= 0 && self <= 31536000
                      hosts:
                        description: >-
                          Additional SANs (host names and IP addresses) for the members' certificate, in
                          the modes Auto and CertManager.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: >-
                            spec.tls.hosts must be host names such as orders.example.com, or addresses such
                            as 10.0.0.7
                          rule: >-
                            self.all(host,
                            host.matches('^([*][.])?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$|^[0-9A-Fa-f:.]+$'))
                      issuerRef:
                        description: The issuer of cert-manager that signs certificates, in mode CertManager.
                        nullable: true
                        properties:
                          group:
                            default: cert-manager.io
                            description: Its API group.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: Its kind, such as Issuer or ClusterIssuer.
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      mode:
                        default: Auto
                        description: >-
                          Where certificates come from. With Disabled there are none, and everything is
                          sent in plain text.
                        enum:
                        - Auto
                        - CertManager
                        - Provided
                        - Disabled
                        type: string
                      secretName:
                        description: |-
                          The Secret with the certificate for all members, in mode Provided: tls.crt, tls.key, and the CA bundle in
                          ca.crt.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.tls.issuerRef names the issuer of cert-manager: write it with mode CertManager, and only then"
                      rule: has(self.issuerRef) == (self.mode == 'CertManager')
                    - message: "spec.tls.certificate is for cert-manager: write it only with mode CertManager"
                      rule: "!has(self.certificate) || self.mode == 'CertManager'"
                    - message: "spec.tls.secretName names the Secret with the members' certificate: write it with mode Provided, and only then"
                      rule: has(self.secretName) == (self.mode == 'Provided')
                  version:
                    description: >-
                      Version of the members' binary, the tag of their image. For a rollback, set the
                      previous version.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: spec.version must be a version such as 0.2.0 or 0.3.0-rc.1, without a leading v
                      rule: self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
                  volumeRetention:
                    default:
                      whenDeleted: Retain
                      whenScaled: Delete
                    description: Retention policy for volumes that are no longer needed.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: >-
                          When the cluster is deleted. A cluster of the same name takes retained volumes
                          over.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Delete
                        description: >-
                          When a member is removed by scaling down. The data are copies of what the
                          others hold.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                required:
                - storage
                - version
                type: object
              tenants:
                default:
                  deletionGraceSeconds: 604800
                  maxQuota: 8Gi
                  perCluster: 50
                  perNamespace: 50
                  quota: 2Gi
                  replicas: 3
                description: The defaults and maxima of tenants.
                properties:
                  deletionGraceSeconds:
                    default: 604800
                    description: For how long a deleted claim's tenant is kept, and comes back with the claim.
                    format: int32
                    maximum: 7776000.0
                    minimum: 0.0
                    type: integer
                  limits:
                    description: Rate limits and other limits of each tenant; none if not given.
                    nullable: true
                    properties:
                      bytesPerSecond:
                        description: >-
                          Rate limit in bytes of requests and responses per second, at each member, such
                          as 20Mi.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: spec.limits.bytesPerSecond must be a positive quantity such as 20Mi
                          rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                      connections:
                        description: Concurrent connections to spec.port, at each member.
                        format: int32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.connections must be from 1 to 1000000, such as 100
                          rule: self >= 1 && self <= 1000000
                      leases:
                        description: Concurrent leases, in the whole keyspace.
                        format: int32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.leases must be from 1 to 1000000, such as 5000
                          rule: self >= 1 && self <= 1000000
                      requestsPerSecond:
                        description: Rate limit in requests per second, at each member.
                        format: int32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.requestsPerSecond must be from 1 to 1000000, such as 500
                          rule: self >= 1 && self <= 1000000
                      watches:
                        description: Concurrent watches, at each member.
                        format: int32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.watches must be from 1 to 1000000, such as 5000
                          rule: self >= 1 && self <= 1000000
                      weight:
                        description: The keyspace's weight in fair queuing, 1 to 1000; 100 if not given.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.weight must be from 1 to 1000; 100 is the usual one
                          rule: self >= 1 && self <= 1000
                    type: object
                  maxQuota:
                    default: 8Gi
                    description: The largest quota that a claim may ask for.
                    maxLength: 16
                    pattern: ^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$
                    type: string
                  perCluster:
                    default: 50
                    description: The most tenants in one cluster. Their quotas must fit its volumes too.
                    format: int32
                    maximum: 900.0
                    minimum: 1.0
                    type: integer
                  perNamespace:
                    default: 50
                    description: >-
                      The most tenants for the claims of one namespace, with those that are kept for
                      its deleted ones.
                    format: int32
                    minimum: 1.0
                    type: integer
                  quota:
                    default: 2Gi
                    description: The quota of a new tenant whose claim names none.
                    maxLength: 16
                    pattern: ^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$
                    type: string
                  replicas:
                    default: 3
                    description: Replicas of each tenant.
                    format: int32
                    maximum: 7.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.tenants.replicas must be 1, 3, 5 or 7
                      rule: self % 2 == 1
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.tenants.quota is more than spec.tenants.maxQuota; lower the first or raise
                    the second
                  rule: "!isQuantity(self.quota) || !isQuantity(self.maxQuota) || quantity(self.quota).compareTo(quantity(self.maxQuota)) <= 0"
            required:
            - template
            type: object
            x-kubernetes-validations:
            - message: "spec.template.backup needs a bucket, such as storage: {s3: {bucket: backups, folder: production}}"
              rule: has(self.template.backup) && !has(self.template.backup.storage.volume)
            - message: "spec.template.backup.promotion: write a pool's order as spec.promotion"
              rule: "!has(self.template.backup) || !has(self.template.backup.promotion)"
            - message: "spec.template.restoreFrom: a pool finds its tenants in spec.template.backup; leave it out"
              rule: "!has(self.template.restoreFrom)"
            - message: "spec.template.tls.mode must be Auto: each claim gets a certificate that holds in all clusters"
              rule: self.template.tls.mode == 'Auto'
            - message: >-
                spec.minClusters is more than spec.maxClusters; lower the first or raise the
                second
              rule: self.minClusters <= self.maxClusters
          status:
            description: Status of a `RaftClusterPool`.
            nullable: true
            properties:
              clusters:
                default: []
                description: The RaftClusters with the label althing.dev/pool.
                items:
                  description: One cluster of a pool.
                  properties:
                    closed:
                      description: Why it takes no new tenant.
                      nullable: true
                      type: string
                    name:
                      description: Its name.
                      type: string
                    quotaBytes:
                      description: The sum of their quotas.
                      format: int64
                      type: integer
                    quotaBytesMax:
                      description: The sum that its volumes can hold. New tenants get three quarters of it.
                      format: int64
                      type: integer
                    tenants:
                      description: Its layouts, with those that are moving in.
                      format: int64
                      type: integer
                  required:
                  - name
                  - quotaBytes
                  - quotaBytesMax
                  - tenants
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              conditions:
                default: []
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastOrdinal:
                default: 0
                description: The number in the name of its newest cluster. No name is used twice.
                format: int64
                type: integer
              moves:
                description: The first 64 of tenantsToMove, the blocked ones first.
                items:
                  description: A tenant that is to leave its cluster.
                  properties:
                    blocked:
                      description: Why it cannot move.
                      nullable: true
                      type: string
                    from:
                      description: Its cluster.
                      type: string
                    layout:
                      description: Its ShardLayout.
                      type: string
                    migration:
                      description: Its KeyspaceMigration, once its move has begun.
                      nullable: true
                      type: string
                    to:
                      description: The cluster that gets it. That may change until its move begins.
                      nullable: true
                      type: string
                  required:
                  - from
                  - layout
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              tenants:
                default: 0
                description: The layouts in its clusters.
                format: int64
                type: integer
              tenantsToMove:
                default: 0
                description: The tenants that a drain or a pin has yet to move.
                format: int64
                type: integer
              vacancies:
                default: 0
                description: >-
                  How many more tenants of the default quota fit, with the clusters that it may
                  still add.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: RaftClusterPool
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a DNS label of at most 30 characters that starts with a letter: clusters are named after it"
          rule: >-
            size(self.metadata.name) <= 30 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: raftclusters.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftCluster
    plural: raftclusters
    shortNames:
    - rcl
    singular: raftcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.members
      name: Members
      type: integer
    - description: members that serve
      jsonPath: .status.readyMembers
      name: Serving
      type: integer
    - jsonPath: .spec.version
      name: Version
      type: string
    - jsonPath: .status.leader
      name: Leader
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - description: keyspaces besides default
      jsonPath: .status.tenants
      name: Tenants
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A replicated, etcd-compatible key-value cluster: its members, their version, volumes and placement."
        properties:
          spec:
            description: A replicated, etcd-compatible key-value cluster.
            properties:
              autoCompaction:
                description: >-
                  Compacts the history of every keyspace, for clients that do not. A change
                  causes a rolling restart.
                nullable: true
                properties:
                  retention:
                    description: The time to keep, such as 5m or 8h.
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: spec.autoCompaction.retention must be a time such as 5m or 8h
                      rule: self.matches('^[1-9][0-9]{0,5}[smh]$')
                  revisions:
                    description: The number of revisions to keep.
                    format: int64
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.autoCompaction.revisions must be from 1 to 1000000000
                      rule: self >= 1 && self <= 1000000000
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.autoCompaction needs either retention, such as 1h, or revisions, such as
                    100000
                  rule: has(self.retention) != has(self.revisions)
              backup:
                description: >-
                  Saves all keyspaces continuously, by the RaftBackupSchedule NAME-cluster.
                  Changing or removing it deletes no backup.
                nullable: true
                properties:
                  cron:
                    description: >-
                      When full backups begin, such as "30 2 * * *"; every 24 hours if not given. The
                      first one begins at once.
                    maxLength: 128
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        spec.backup.cron must have five fields (minute, hour, day, month, weekday),
                        such as '30 2 * * *'
                      rule: self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')
                  keep:
                    description: Retention policy; if not given, any time of the last seven days can be restored.
                    nullable: true
                    properties:
                      backups:
                        default: 7
                        description: Number of full backups to keep.
                        format: int32
                        maximum: 10000.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.keep.backups must be from 1 to 10000
                          rule: self >= 1 && self <= 10000
                      days:
                        description: Also keep what point-in-time recovery needs for this many days.
                        format: int32
                        maximum: 3650.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.keep.days must be from 1 to 3650 (ten years)
                          rule: self >= 1 && self <= 3650
                    type: object
                  podTemplate:
                    description: Changes to the pods of the Jobs.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations added to the pods.
                        type: object
                      env:
                        description: Environment variables, such as HTTPS_PROXY.
                        items:
                          description: EnvVar represents an environment variable present in a Container.
                          properties:
                            name:
                              description: >-
                                Name of the environment variable. May consist of any printable ASCII characters
                                except '='.
                              type: string
                            value:
                              description: "Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. \"$$(VAR_NAME)\" will produce the string literal \"$(VAR_NAME)\". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to \"\"."
                              type: string
                            valueFrom:
                              description: >-
                                Source for the environment variable's value. Cannot be used if value is not
                                empty.
                              properties:
                                configMapKeyRef:
                                  description: Selects a key of a ConfigMap.
                                  properties:
                                    key:
                                      description: The key to select.
                                      type: string
                                    name:
                                      description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                      type: string
                                    optional:
                                      description: Specify whether the ConfigMap or its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                                fieldRef:
                                  description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                                  properties:
                                    apiVersion:
                                      description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                      type: string
                                    fieldPath:
                                      description: Path of the field to select in the specified API version.
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                fileKeyRef:
                                  description: >-
                                    FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to
                                    be enabled.
                                  properties:
                                    key:
                                      description: >-
                                        The key within the env file. An invalid key will prevent the pod from starting.
                                        The keys defined within a source may consist of any printable ASCII characters
                                        except '='. During Alpha stage of the EnvFiles feature gate, the key size is
                                        limited to 128 characters.
                                      type: string
                                    optional:
                                      description: |-
                                        Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                        If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                      type: boolean
                                    path:
                                      description: >-
                                        The path within the volume from which to select the file. Must be relative and
                                        may not contain the '..' path or start with '..'.
                                      type: string
                                    volumeName:
                                      description: The name of the volume mount containing the env file.
                                      type: string
                                  required:
                                  - key
                                  - path
                                  - volumeName
                                  type: object
                                resourceFieldRef:
                                  description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                                  properties:
                                    containerName:
                                      description: "Container name: required for volumes, optional for env vars"
                                      type: string
                                    divisor:
                                      description: Specifies the output format of the exposed resources, defaults to "1"
                                      nullable: true
                                      x-kubernetes-int-or-string: true
                                    resource:
                                      description: "Required: resource to select"
                                      type: string
                                  required:
                                  - resource
                                  type: object
                                secretKeyRef:
                                  description: Selects a key of a secret in the pod's namespace
                                  properties:
                                    key:
                                      description: The key of the secret to select from.  Must be a valid secret key.
                                      type: string
                                    name:
                                      description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                      type: string
                                    optional:
                                      description: Specify whether the Secret or its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                              type: object
                          required:
                          - name
                          type: object
                        type: array
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels added to the pods.
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have.
                        type: object
                      resources:
                        description: CPU and memory; requests of 100m and 128Mi if not given.
                        nullable: true
                        properties:
                          claims:
                            description: |-
                              Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                              This field depends on the DynamicResourceAllocation feature gate.

                              This field is immutable. It can only be set for containers.
                            items:
                              description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                              properties:
                                name:
                                  description: >-
                                    Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                    where this field is used. It makes that resource available inside a container.
                                  type: string
                                request:
                                  description: >-
                                    Request is the name chosen for a request in the referenced claim. If empty,
                                    everything from the claim is made available, otherwise only the result of this
                                    request.
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              description: |-
                                Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.

                                The serialization format is:

                                ``` <quantity>        ::= <signedNumber><suffix>

                                	(Note that <suffix> may be empty, from the "" case in <decimalSI>.)

                                <digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= "+" | "-" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei

                                	(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)

                                <decimalSI>       ::= m | "" | k | M | G | T | P | E

                                	(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)

                                <decimalExponent> ::= "e" <signedNumber> | "E" <signedNumber> ```

                                No matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.

                                When a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.

                                Before serializing, Quantity will be put in "canonical form". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:

                                - No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.

                                The sign will be omitted unless the number is negative.

                                Examples:

                                - 1.5 will be serialized as "1500m" - 1.5Gi will be serialized as "1536Mi"

                                Note that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.

                                Non-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)

                                This format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation.
                              x-kubernetes-int-or-string: true
                            description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                            type: object
                          requests:
                            additionalProperties:
                              description: |-
                                Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.

                                The serialization format is:

                                ``` <quantity>        ::= <signedNumber><suffix>

                                	(Note that <suffix> may be empty, from the "" case in <decimalSI>.)

                                <digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= "+" | "-" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei

                                	(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)

                                <decimalSI>       ::= m | "" | k | M | G | T | P | E

                                	(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)

                                <decimalExponent> ::= "e" <signedNumber> | "E" <signedNumber> ```

                                No matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.

                                When a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.

                                Before serializing, Quantity will be put in "canonical form". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:

                                - No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.

                                The sign will be omitted unless the number is negative.

                                Examples:

                                - 1.5 will be serialized as "1500m" - 1.5Gi will be serialized as "1536Mi"

                                Note that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.

                                Non-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)

                                This format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation.
                              x-kubernetes-int-or-string: true
                            description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                            type: object
                        type: object
                      serviceAccountName:
                        description: >-
                          The ServiceAccount, such as one with rights to the bucket; that of the members
                          if not given.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      spec:
                        description: A strategic merge patch of the pod's spec, whose container is called althing.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      tolerations:
                        description: Tolerated taints; those of the members if not given.
                        items:
                          description: >-
                            The pod this Toleration is attached to tolerates any taint that matches the
                            triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: >-
                                Effect indicates the taint effect to match. Empty means match all taint
                                effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                              type: string
                            key:
                              description: >-
                                Key is the taint key that the toleration applies to. Empty means match all
                                taint keys. If the key is empty, operator must be Exists; this combination means to
                                match all values and all keys.
                              type: string
                            operator:
                              description: >-
                                Operator represents a key's relationship to the value. Valid operators are
                                Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for
                                value, so that a pod can tolerate all taints of a particular category. Lt and Gt
                                perform numeric comparisons (requires feature gate
                                TaintTolerationComparisonOperators).
                              type: string
                            tolerationSeconds:
                              description: >-
                                TolerationSeconds represents the period of time the toleration (which must be
                                of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                                default, it is not set, which means tolerate the taint forever (do not evict). Zero
                                and negative values will be treated as 0 (evict immediately) by the system.
                              format: int64
                              type: integer
                            value:
                              description: >-
                                Value is the taint value the toleration matches to. If the operator is Exists,
                                the value should be empty, otherwise just a regular string.
                              type: string
                          type: object
                        type: array
                    type: object
                  promotion:
                    description: >-
                      Passes tenants from one namespace to another. `kubectl althing promote` writes
                      it. It acts once, so it can stay.
                    nullable: true
                    properties:
                      force:
                        default: false
                        description: >-
                          Takes them without their homes, and consents to the loss of all writes that
                          those have not saved.
                        type: boolean
                      from:
                        description: >-
                          The ids of the clusters that lose their tenants, from
                          status.location.otherHomes.
                        items:
                          maxLength: 16
                          pattern: ^[0-9a-f]{16}$
                          type: string
                        maxItems: 256
                        minItems: 1
                        type: array
                      id:
                        description: Any text. An order that is repeated needs another one.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      keyspaces:
                        description: >-
                          The names of their keyspaces; if not given, all of them, and the right to
                          create tenants.
                        items:
                          maxLength: 63
                          minLength: 1
                          type: string
                        maxItems: 1000
                        minItems: 1
                        nullable: true
                        type: array
                      to:
                        description: >-
                          The status.clusterId of the cluster that has this order in the namespace that
                          gets them.
                        maxLength: 16
                        pattern: ^[0-9a-f]{16}$
                        type: string
                    required:
                    - from
                    - to
                    type: object
                  storage:
                    description: Where backups are stored. Its folder is required.
                    properties:
                      azure:
                        description: An Azure Blob Storage container.
                        nullable: true
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.account must be the name of a storage account, without its
                                domain
                              rule: self.matches('^[a-z0-9]{3,24}$')
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.container must be the name of a container, without az:// and
                                without a folder
                              rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                          endpoint:
                            description: The account's URL, if it is not in Azure's public cloud.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.endpoint must be a URL such as
                                https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                              rule: self.matches('^https?://[^@?]+$')
                          folder:
                            description: Name prefix in the container; none if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          secretName:
                            description: >-
                              The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                              Without it, the Job uses workload identity.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - account
                        - container
                        type: object
                      gcs:
                        description: A Google Cloud Storage bucket.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                                a folder
                              rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                          folder:
                            description: Name prefix in the bucket; none if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.gcs.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          secretName:
                            description: >-
                              The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                              it, the Job uses workload identity.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - bucket
                        type: object
                      keySecretName:
                        description: |-
                          The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                          are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      s3:
                        description: An S3 or S3-compatible bucket.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                                a folder
                              rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                          caSecretName:
                            description: >-
                              The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                              server. It replaces the public CAs.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: The server's URL, if it is not Amazon's.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                                without a user and a path
                              rule: self.matches('^https?://[^/@]+/?$')
                          folder:
                            description: Key prefix in the bucket; the whole bucket if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          region:
                            description: The bucket's region, such as eu-central-1.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          secretName:
                            description: |-
                              The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                              Without it, the Job uses the cloud identity of its ServiceAccount.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          virtualHostedStyle:
                            description: >-
                              Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                              `endpoint` names the server alone.
                            nullable: true
                            type: boolean
                        required:
                        - bucket
                        type: object
                      volume:
                        description: A volume in the same namespace.
                        nullable: true
                        properties:
                          claimName:
                            description: The name of its PersistentVolumeClaim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          folder:
                            description: Directory in the volume; its root if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.volume.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                      rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
                  test:
                    description: Periodic restore test of the newest backup. The saved keyspaces take turns.
                    nullable: true
                    properties:
                      allWithinSeconds:
                        description: |-
                          Each test takes one keyspace. Tests then follow each other so fast that all are reached within this time;
                          30 days if not given, or everySeconds if that is more.
                        format: int32
                        maximum: 31536000.0
                        minimum: 3600.0
                        nullable: true
                        type: integer
                      clusterRef:
                        description: >-
                          The cluster to restore into, in the same namespace; the source cluster if not
                          given.
                        nullable: true
                        properties:
                          name:
                            description: Name of the RaftCluster.
                            maxLength: 40
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      everySeconds:
                        default: 604800
                        description: Seconds from one test to the next; a week if not given.
                        format: int32
                        maximum: 31536000.0
                        minimum: 3600.0
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.test.everySeconds must be from 3600 (an hour) to 31536000 (a year)
                          rule: self >= 3600 && self <= 31536000
                    type: object
                  timeZone:
                    description: The IANA time zone of cron, such as Europe/Berlin; UTC if not given.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  userSecretName:
                    description: >-
                      The Secret with username and password of a user with the role root. Only
                      keyspaces with users and without TLS need it.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - storage
                type: object
                x-kubernetes-validations:
                - message: "spec.backup.storage needs a folder, such as s3: {bucket: backups, folder: production}"
                  rule: >-
                    (!has(self.storage.s3) || has(self.storage.s3.folder)) &&
                    (!has(self.storage.gcs) || has(self.storage.gcs.folder)) && (!has(self.storage.azure) ||
                    has(self.storage.azure.folder)) && (!has(self.storage.volume) ||
                    has(self.storage.volume.folder))
                - message: spec.backup.timeZone is that of spec.backup.cron; write both
                  rule: "!has(self.timeZone) || has(self.cron)"
              hostNames:
                description: |-
                  Further host names by which clients reach the keyspace `default` on the shared port; those of the cluster's Services need no
                  entry. Only the first label counts, and no keyspace can take it. A change causes a rolling restart.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 32
                type: array
                x-kubernetes-validations:
                - message: >-
                    spec.hostNames must be host names such as db.example.com, without a scheme,
                    port or wildcard
                  rule: self.all(host, host.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*$'))
              image:
                description: Where the members' image comes from, if not from the operator's default.
                nullable: true
                properties:
                  pullPolicy:
                    description: When an image is pulled.
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    nullable: true
                    type: string
                  pullSecrets:
                    description: >-
                      Names of image pull Secrets in the cluster's namespace, in addition to those in
                      the operator's settings.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  repository:
                    description: Registry and repository, without tag.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  tag:
                    description: Tag; `spec.version` if not given.
                    maxLength: 128
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              inheritedMetadata:
                description: |-
                  Labels and annotations for all objects that the operator creates for the cluster. No member restarts. A key that is
                  removed here may stay on existing objects.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations to add.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels to add.
                    maxProperties: 32
                    type: object
                type: object
              limits:
                description: Request limits; etcd's defaults if not given.
                properties:
                  maxRequestBytes:
                    description: >-
                      Bytes of the largest request that writes (etcd's `--max-request-bytes`);
                      1572864 if not given.
                    format: int64
                    maximum: 10485760.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: >-
                        spec.limits.maxRequestBytes must be from 1 to 10485760; larger values belong
                        into several keys
                      rule: self >= 1 && self <= 10485760
                  maxTxnOps:
                    description: >-
                      Comparisons or operations of a transaction (etcd's `--max-txn-ops`); 128 if not
                      given.
                    format: int64
                    maximum: 10000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.maxTxnOps must be from 1 to 10000
                      rule: self >= 1 && self <= 10000
                type: object
              members:
                default: 3
                description: |-
                  How many members: an odd number from 1 to 9, any from 11 to 1000, or 0 to stop the cluster for a while.
                  With 0 no pod runs and every volume is kept; the same members come back with the old number. If a manifest leaves it out,
                  `kubectl apply` keeps what `kubectl scale` has set.
                format: int32
                maximum: 1000.0
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: spec.members must be 1, 3, 5, 7 or 9, from 11 to 1000, or 0 to stop all members
                  rule: self >= 0 && self <= 1000
                - message: "spec.members must be odd; write 1, 3, 5, 7 or 9, any number from 11 to 1000, or 0 to stop all members: an even number tolerates no more failures than one member fewer"
                  rule: self % 2 == 1 || self == 0 || self > 10
              paused:
                default: false
                description: |-
                  While true, the operator does not scale, upgrade or replace members. It still updates the status, and recreates
                  lost or evicted pods with the settings that last served.
                type: boolean
              podTemplate:
                default: {}
                description: Placement and size of the members' pods.
                properties:
                  affinity:
                    description: Node and pod affinity.
                    nullable: true
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                              expressions specified by this field, but it may choose a node that violates one or
                              more of the expressions.
                            items:
                              description: >-
                                An empty preferred scheduling term matches all objects with implicit weight 0
                                (i.e.
                              properties:
                                preference:
                                  description: A node selector term, associated with the corresponding weight.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  description: >-
                                    Weight associated with matching the corresponding nodeSelectorTerm, in the
                                    range 1-100.
                                  format: int32
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the affinity requirements specified by this field are not met at scheduling
                              time, the pod will not be scheduled onto the node.
                            properties:
                              nodeSelectorTerms:
                                description: Required.
                                items:
                                  description: A null or empty node selector term matches no objects.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: Describes pod affinity scheduling rules (e.g.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                              expressions specified by this field, but it may choose a node that violates one or
                              more of the expressions.
                            items:
                              description: >-
                                The weights of all of the matched WeightedPodAffinityTerm fields are added
                                per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: >-
                                    weight associated with matching the corresponding podAffinityTerm, in the range
                                    1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the affinity requirements specified by this field are not met at scheduling
                              time, the pod will not be scheduled onto the node.
                            items:
                              description: >-
                                Defines a set of pods (namely those matching the labelSelector relative to the
                                given namespace(s)) that this pod should be co-located (affinity) or not
                                co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                value of the label with key <topologyKey> matches that of any node on which a pod
                                of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: >-
                                    MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: >-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to.
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: >-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                    the pods matching the labelSelector in the specified namespaces, where
                                    co-located is defined as running on a node whose value of the label with key topologyKey
                                    matches that of any node on which any of the selected pods is running.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        description: Describes pod anti-affinity scheduling rules (e.g.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the
                              anti-affinity expressions specified by this field, but it may choose a node that violates
                              one or more of the expressions.
                            items:
                              description: >-
                                The weights of all of the matched WeightedPodAffinityTerm fields are added
                                per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: >-
                                    weight associated with matching the corresponding podAffinityTerm, in the range
                                    1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the anti-affinity requirements specified by this field are not met at
                              scheduling time, the pod will not be scheduled onto the node.
                            items:
                              description: >-
                                Defines a set of pods (namely those matching the labelSelector relative to the
                                given namespace(s)) that this pod should be co-located (affinity) or not
                                co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                value of the label with key <topologyKey> matches that of any node on which a pod
                                of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: >-
                                    MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: >-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to.
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: >-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                    the pods matching the labelSelector in the specified namespaces, where
                                    co-located is defined as running on a node whose value of the label with key topologyKey
                                    matches that of any node on which any of the selected pods is running.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations added to the pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.podTemplate.annotations: the prefix althing.dev/ is the operator's; use another prefix"
                      rule: self.all(key, !key.startsWith('althing.dev/'))
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels added to the pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.podTemplate.labels: the prefixes althing.dev/ and app.kubernetes.io/ are the operator's; use another prefix"
                      rule: >-
                        self.all(key, !key.startsWith('althing.dev/') &&
                        !key.startsWith('app.kubernetes.io/'))
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: Priority class.
                    maxLength: 253
                    nullable: true
                    type: string
                  resources:
                    description: CPU and memory of a member.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          pattern: >-
                            ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$
                          x-kubernetes-int-or-string: true
                        description: Limits describes the maximum amount of compute resources allowed.
                        type: object
                      requests:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          pattern: >-
                            ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$
                          x-kubernetes-int-or-string: true
                        description: Requests describes the minimum amount of compute resources required.
                        type: object
                    type: object
                  spec:
                    description: |-
                      A strategic merge patch of the pod's spec, applied after the other fields; the members' container is called
                      member.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerated taints.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to.
                          type: string
                      type: object
                    type: array
                  topologySpreadConstraints:
                    description: Spreading over zones or nodes.
                    items:
                      description: >-
                        TopologySpreadConstraint specifies how to spread matching pods among the given
                        topology.
                      properties:
                        labelSelector:
                          description: LabelSelector is used to find matching pods.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: >-
                                  A label selector requirement is a selector that contains values, a key, and an
                                  operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              type: object
                          type: object
                        matchLabelKeys:
                          description: >-
                            MatchLabelKeys is a set of pod label keys to select the pods over which
                            spreading will be calculated.
                          items:
                            type: string
                          type: array
                        maxSkew:
                          description: MaxSkew describes the degree to which pods may be unevenly distributed.
                          format: int32
                          type: integer
                        minDomains:
                          description: MinDomains indicates a minimum number of eligible domains.
                          format: int32
                          type: integer
                        nodeAffinityPolicy:
                          description: >-
                            NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector
                            when calculating pod topology spread skew.
                          type: string
                        nodeTaintsPolicy:
                          description: >-
                            NodeTaintsPolicy indicates how we will treat node taints when calculating pod
                            topology spread skew.
                          type: string
                        topologyKey:
                          description: TopologyKey is the key of node labels.
                          type: string
                        whenUnsatisfiable:
                          description: >-
                            WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the
                            spread constraint.
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    type: array
                type: object
              replaceLostMembersAfterSeconds:
                default: 900
                description: |-
                  Seconds after which a member on an unreachable node is replaced: a new member copies the data from the others,
                  and the old volume is deleted. The others must have a quorum. With 0, a member is replaced only when you delete
                  its volume claim.
                format: int32
                maximum: 604800.0
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: >-
                    spec.replaceLostMembersAfterSeconds must be from 60 (a minute) to 604800 (a
                    week), or 0 for never
                  rule: self == 0 || (self >= 60 && self <= 604800)
              restartedAt:
                description: >-
                  Any change causes a rolling restart, the leader last. Use the current time,
                  such as 2026-01-31T12:00:00Z.
                maxLength: 64
                nullable: true
                type: string
              restoreFrom:
                description: |-
                  The backup that a new cluster starts from. Clients are refused until it is restored. It has no effect on one that
                  already serves.
                nullable: true
                properties:
                  history:
                    description: |-
                      The id of the cluster whose backups to take. Needed if several have written to the storage; the
                      restore then lists them.
                    nullable: true
                    pattern: ^[0-9a-f]{16}$
                    type: string
                  noLoginNeeded:
                    description: >-
                      States that the keys need no login here, although they may have needed one and
                      the backup lacks its users.
                    type: boolean
                  podTemplate:
                    description: Changes to the pod of the Job.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations added to the pods.
                        type: object
                      env:
                        description: Environment variables, such as HTTPS_PROXY.
                        items:
                          description: EnvVar represents an environment variable present in a Container.
                          properties:
                            name:
                              description: Name of the environment variable.
                              type: string
                            value:
                              description: >-
                                Variable references $(VAR_NAME) are expanded using the previously defined
                                environment variables in the container and any service environment variables.
                              type: string
                            valueFrom:
                              description: Source for the environment variable's value.
                              properties:
                                configMapKeyRef:
                                  description: Selects a key of a ConfigMap.
                                  properties:
                                    key:
                                      description: The key to select.
                                      type: string
                                    name:
                                      description: Name of the referent.
                                      type: string
                                    optional:
                                      description: Specify whether the ConfigMap or its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                                fieldRef:
                                  description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                                  properties:
                                    apiVersion:
                                      description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                      type: string
                                    fieldPath:
                                      description: Path of the field to select in the specified API version.
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                fileKeyRef:
                                  description: FileKeyRef selects a key of the env file.
                                  properties:
                                    key:
                                      description: The key within the env file.
                                      type: string
                                    optional:
                                      description: Specify whether the file or its key must be defined.
                                      type: boolean
                                    path:
                                      description: The path within the volume from which to select the file.
                                      type: string
                                    volumeName:
                                      description: The name of the volume mount containing the env file.
                                      type: string
                                  required:
                                  - key
                                  - path
                                  - volumeName
                                  type: object
                                resourceFieldRef:
                                  description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                                  properties:
                                    containerName:
                                      description: "Container name: required for volumes, optional for env vars"
                                      type: string
                                    divisor:
                                      description: Specifies the output format of the exposed resources, defaults to "1"
                                      nullable: true
                                      x-kubernetes-int-or-string: true
                                    resource:
                                      description: "Required: resource to select"
                                      type: string
                                  required:
                                  - resource
                                  type: object
                                secretKeyRef:
                                  description: Selects a key of a secret in the pod's namespace
                                  properties:
                                    key:
                                      description: The key of the secret to select from.
                                      type: string
                                    name:
                                      description: Name of the referent.
                                      type: string
                                    optional:
                                      description: Specify whether the Secret or its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                              type: object
                          required:
                          - name
                          type: object
                        type: array
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels added to the pods.
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have.
                        type: object
                      resources:
                        description: CPU and memory; requests of 100m and 128Mi if not given.
                        nullable: true
                        properties:
                          claims:
                            description: |-
                              Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                              This field depends on the DynamicResourceAllocation feature gate.

                              This field is immutable.
                            items:
                              description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                              properties:
                                name:
                                  description: >-
                                    Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                    where this field is used.
                                  type: string
                                request:
                                  description: Request is the name chosen for a request in the referenced claim.
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              x-kubernetes-int-or-string: true
                            description: Limits describes the maximum amount of compute resources allowed.
                            type: object
                          requests:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              x-kubernetes-int-or-string: true
                            description: Requests describes the minimum amount of compute resources required.
                            type: object
                        type: object
                      serviceAccountName:
                        description: >-
                          The ServiceAccount, such as one with rights to the bucket; that of the members
                          if not given.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      spec:
                        description: A strategic merge patch of the pod's spec, whose container is called althing.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      tolerations:
                        description: Tolerated taints; those of the members if not given.
                        items:
                          description: >-
                            The pod this Toleration is attached to tolerates any taint that matches the
                            triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: Effect indicates the taint effect to match.
                              type: string
                            key:
                              description: Key is the taint key that the toleration applies to.
                              type: string
                            operator:
                              description: Operator represents a key's relationship to the value.
                              type: string
                            tolerationSeconds:
                              description: >-
                                TolerationSeconds represents the period of time the toleration (which must be
                                of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                              format: int64
                              type: integer
                            value:
                              description: Value is the taint value the toleration matches to.
                              type: string
                          type: object
                        type: array
                    type: object
                  savedKeyspace:
                    description: >-
                      The one saved keyspace to restore. If not given, a cluster gets all keyspaces,
                      and a layout the one of its name.
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    type: string
                  skipUnsaved:
                    description: >-
                      States that keyspaces of a cluster whose backups lack the time may stay closed.
                      Otherwise they refuse the restore of all.
                    type: boolean
                  storage:
                    description: Where the backup is.
                    properties:
                      azure:
                        description: An Azure Blob Storage container.
                        nullable: true
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.account must be the name of a storage account, without its
                                domain
                              rule: self.matches('^[a-z0-9]{3,24}$')
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.container must be the name of a container, without az:// and
                                without a folder
                              rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                          endpoint:
                            description: The account's URL, if it is not in Azure's public cloud.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.endpoint must be a URL such as
                                https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                              rule: self.matches('^https?://[^@?]+$')
                          folder:
                            description: Name prefix in the container; none if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          secretName:
                            description: >-
                              The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                              Without it, the Job uses workload identity.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - account
                        - container
                        type: object
                      gcs:
                        description: A Google Cloud Storage bucket.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                                a folder
                              rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                          folder:
                            description: Name prefix in the bucket; none if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.gcs.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          secretName:
                            description: >-
                              The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                              it, the Job uses workload identity.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - bucket
                        type: object
                      keySecretName:
                        description: |-
                          The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                          are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      s3:
                        description: An S3 or S3-compatible bucket.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                                a folder
                              rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                          caSecretName:
                            description: >-
                              The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                              server. It replaces the public CAs.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: The server's URL, if it is not Amazon's.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                                without a user and a path
                              rule: self.matches('^https?://[^/@]+/?$')
                          folder:
                            description: Key prefix in the bucket; the whole bucket if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          region:
                            description: The bucket's region, such as eu-central-1.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          secretName:
                            description: |-
                              The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                              Without it, the Job uses the cloud identity of its ServiceAccount.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          virtualHostedStyle:
                            description: >-
                              Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                              `endpoint` names the server alone.
                            nullable: true
                            type: boolean
                        required:
                        - bucket
                        type: object
                      volume:
                        description: A volume in the same namespace.
                        nullable: true
                        properties:
                          claimName:
                            description: The name of its PersistentVolumeClaim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          folder:
                            description: Directory in the volume; its root if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.volume.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                      rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
                  time:
                    description: The point in time, such as 2026-01-31T12:00:00Z; the newest state if not given.
                    format: date-time
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - storage
                type: object
              service:
                description: The clients' Service.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations to add.
                    maxProperties: 32
                    type: object
                  ipFamilyPolicy:
                    description: The IP families of a Service.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels to add.
                    maxProperties: 32
                    type: object
                  loadBalancerClass:
                    description: The load balancer implementation.
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: CIDR ranges of the clients that the load balancer admits.
                    items:
                      type: string
                    nullable: true
                    type: array
                  type:
                    default: ClusterIP
                    description: The Service's type. Add an outside name or address to spec.tls.hosts.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.service.loadBalancerClass and loadBalancerSourceRanges need type
                    LoadBalancer
                  rule: >-
                    self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                    has(self.loadBalancerSourceRanges))
              serviceAccount:
                description: Labels and annotations of the members' ServiceAccount.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations to add.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels to add.
                    maxProperties: 32
                    type: object
                type: object
              storage:
                description: The members' volumes.
                properties:
                  size:
                    description: |-
                      Size of each volume. It can grow, if the storage class allows expansion. It can go back to the size that the volumes have, and
                      never below.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: spec.storage.size must be a positive quantity such as 10Gi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                  storageClassName:
                    description: >-
                      Storage class of new volumes; the Kubernetes cluster's default if not given.
                      Existing volumes stay in their class.
                    maxLength: 253
                    nullable: true
                    type: string
                required:
                - size
                type: object
              telemetry:
                default:
                  sampleRatio: 0.05
                description: Traces.
                properties:
                  otlp:
                    description: >-
                      Where traces and metrics go; nowhere if not given. Metrics are always served
                      for Prometheus too.
                    nullable: true
                    properties:
                      caSecretName:
                        description: >-
                          A Secret with the collector's CA in ca.crt; public CAs if not given. Members
                          read it when they start.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: Its URL. With http/protobuf, members append /v1/traces and /v1/metrics.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.telemetry.otlp.endpoint must be the URL of an OTLP collector such as
                            http://otel-collector:4317; only https:// needs no port
                          rule: >-
                            self.matches('^https?://([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?(/[A-Za-z0-9._~%/-]*)?$') && self.matches('^https|:[0-9]+(/|$)')
                      headersSecretName:
                        description: >-
                          A Secret whose entry `headers` has NAME=VALUE pairs, separated by commas.
                          Members read it when they start.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      protocol:
                        description: A transport of OTLP.
                        enum:
                        - grpc
                        - http/protobuf
                        nullable: true
                        type: string
                    required:
                    - endpoint
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.telemetry.otlp.endpoint has a path: set protocol to http/protobuf, or use a URL such as http://otel-collector:4317"
                      rule: "!self.endpoint.matches('://[^/]*/.') || (has(self.protocol) && self.protocol == 'http/protobuf')"
                  sampleRatio:
                    default: 0.05
                    description: Fraction of requests that are traced, from 0 to 1.
                    format: double
                    maximum: 1.0
                    minimum: 0.0
                    type: number
                    x-kubernetes-validations:
                    - message: >-
                        spec.telemetry.sampleRatio must be from 0 to 1, such as 0.05 for one request in
                        twenty
                      rule: self >= 0.0 && self <= 1.0
                type: object
              tls:
                default:
                  mode: Auto
                description: TLS for clients, peers and the admin API.
                properties:
                  authorityRenewedAt:
                    description: Any change rotates the cluster's CA, in mode Auto. Use the current time.
                    maxLength: 64
                    nullable: true
                    type: string
                  certificate:
                    description: Subject, key type and names of the Certificates, in mode CertManager.
                    nullable: true
                    properties:
                      commonName:
                        description: >-
                          Common name of the members' certificate; NAME.NAMESPACE.svc if not given, or
                          NAME-peers if that is too long.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      keyType:
                        default: ECDSA256
                        description: Algorithm and size of the keys.
                        enum:
                        - ECDSA256
                        - ECDSA384
                        - RSA2048
                        - RSA3072
                        - RSA4096
                        type: string
                      omitLocalhost:
                        default: false
                        description: >-
                          Leaves out localhost and 127.0.0.1, which only `kubectl port-forward` and the
                          kubectl plugin need.
                        type: boolean
                      omitWildcard:
                        default: false
                        description: Names each possible member in place of a wildcard.
                        type: boolean
                      subject:
                        description: The rest of the subject, of the members' and the clients' certificate.
                        nullable: true
                        properties:
                          countries:
                            description: C.
                            items:
                              type: string
                            type: array
                          localities:
                            description: L.
                            items:
                              type: string
                            type: array
                          organizationalUnits:
                            description: OU.
                            items:
                              type: string
                            type: array
                          organizations:
                            description: O.
                            items:
                              type: string
                            type: array
                          provinces:
                            description: ST.
                            items:
                              type: string
                            type: array
                        type: object
                    type: object
                  clientsFollowSeconds:
                    description: >-
                      Seconds that clients have to load new files during a CA rotation; a week if not
                      given.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.tls.clientsFollowSeconds must be from 0 to 31536000 (a year)
                      rule: self >= 0 && self <= 31536000
                  hosts:
                    description: >-
                      Additional SANs (host names and IP addresses) for the members' certificate, in
                      the modes Auto and CertManager.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: >-
                        spec.tls.hosts must be host names such as orders.example.com, or addresses such
                        as 10.0.0.7
                      rule: >-
                        self.all(host,
                        host.matches('^([*][.])?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$|^[0-9A-Fa-f:.]+$'))
                  issuerRef:
                    description: The issuer of cert-manager that signs certificates, in mode CertManager.
                    nullable: true
                    properties:
                      group:
                        default: cert-manager.io
                        description: Its API group.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        default: Issuer
                        description: Its kind, such as Issuer or ClusterIssuer.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  mode:
                    default: Auto
                    description: >-
                      Where certificates come from. With Disabled there are none, and everything is
                      sent in plain text.
                    enum:
                    - Auto
                    - CertManager
                    - Provided
                    - Disabled
                    type: string
                  secretName:
                    description: |-
                      The Secret with the certificate for all members, in mode Provided: tls.crt, tls.key, and the CA bundle in
                      ca.crt.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "spec.tls.issuerRef names the issuer of cert-manager: write it with mode CertManager, and only then"
                  rule: has(self.issuerRef) == (self.mode == 'CertManager')
                - message: "spec.tls.certificate is for cert-manager: write it only with mode CertManager"
                  rule: "!has(self.certificate) || self.mode == 'CertManager'"
                - message: "spec.tls.secretName names the Secret with the members' certificate: write it with mode Provided, and only then"
                  rule: has(self.secretName) == (self.mode == 'Provided')
              version:
                description: >-
                  Version of the members' binary, the tag of their image. For a rollback, set the
                  previous version.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: spec.version must be a version such as 0.2.0 or 0.3.0-rc.1, without a leading v
                  rule: self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
              volumeRetention:
                default:
                  whenDeleted: Retain
                  whenScaled: Delete
                description: Retention policy for volumes that are no longer needed.
                properties:
                  whenDeleted:
                    default: Retain
                    description: >-
                      When the cluster is deleted. A cluster of the same name takes retained volumes
                      over.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  whenScaled:
                    default: Delete
                    description: >-
                      When a member is removed by scaling down. The data are copies of what the
                      others hold.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
            required:
            - storage
            - version
            type: object
          status:
            description: |-
              Status of a `RaftCluster`. Written by the operator only. Its memory is `clusterId`, `bootstrapped`, `image`, `served`,
              `trial`, `lastValidSpec`, `rejectedImage` and `tenants`; the rest can be observed again.
            nullable: true
            properties:
              activity:
                default: []
                description: >-
                  What is being done or waited for, one sentence each; empty when all is as
                  declared.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              bootstrapped:
                default: false
                description: The cluster was seen to exist. It is never bootstrapped again.
                type: boolean
              clusterId:
                description: >-
                  The cluster's id, sixteen hex digits; recorded before the first member is
                  bootstrapped.
                nullable: true
                type: string
              conditions:
                default: []
                description: >-
                  Ready, Available, Progressing, Degraded, QuorumHealthy, Spread, EnoughSpace,
                  CertificatesValid (with TLS).
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              currentMembers:
                default: 0
                description: "Members that had a pod when pods were last listed: what the scale subresource reports."
                format: int32
                type: integer
              image:
                description: The image that members last served with.
                nullable: true
                type: string
              lastValidSpec:
                description: >-
                  The last spec that passed all rules, as JSON. The operator follows it while the
                  present one is invalid.
                nullable: true
                type: string
              leader:
                description: The leader's name.
                nullable: true
                type: string
              location:
                description: What the location of `spec.backup` records; the last known state.
                nullable: true
                properties:
                  createdAt:
                    description: >-
                      When it got its first record. A recent time after a loss means that the folder
                      is mistyped, or has expired.
                    format: date-time
                    nullable: true
                    type: string
                  isPromoting:
                    description: Whether this cluster's planned promotion still has tenants to get.
                    type: boolean
                  otherHomes:
                    description: >-
                      The clusters outside of this namespace that have tenants there, or may create
                      them.
                    items:
                      description: A cluster whose tenants a promotion can take.
                      properties:
                        clusterId:
                          description: Its id.
                          type: string
                        keyspaces:
                          description: Its keyspaces, with `default`.
                          format: int32
                          type: integer
                        name:
                          description: Its name, unless only its backups are known.
                          nullable: true
                          type: string
                        savedUntil:
                          description: >-
                            Until when its last heartbeat shows them as saved. Later changes may be saved
                            too.
                          format: date-time
                          nullable: true
                          type: string
                      required:
                      - clusterId
                      - keyspaces
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  request:
                    description: >-
                      Another namespace's planned promotion of this one's tenants. Copy it to
                      spec.backup.promotion to consent.
                    nullable: true
                    properties:
                      force:
                        default: false
                        description: >-
                          Takes them without their homes, and consents to the loss of all writes that
                          those have not saved.
                        type: boolean
                      from:
                        description: >-
                          The ids of the clusters that lose their tenants, from
                          status.location.otherHomes.
                        items:
                          maxLength: 16
                          pattern: ^[0-9a-f]{16}$
                          type: string
                        maxItems: 256
                        minItems: 1
                        type: array
                      id:
                        description: Any text. An order that is repeated needs another one.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      keyspaces:
                        description: >-
                          The names of their keyspaces; if not given, all of them, and the right to
                          create tenants.
                        items:
                          maxLength: 63
                          minLength: 1
                          type: string
                        maxItems: 1000
                        minItems: 1
                        nullable: true
                        type: array
                      to:
                        description: >-
                          The status.clusterId of the cluster that has this order in the namespace that
                          gets them.
                        maxLength: 16
                        pattern: ^[0-9a-f]{16}$
                        type: string
                    required:
                    - from
                    - to
                    type: object
                type: object
              members:
                default: []
                description: The members, by ordinal.
                items:
                  description: One member.
                  properties:
                    draining:
                      description: Whether it is being drained of its replicas.
                      type: boolean
                    lag:
                      description: Replication lag in log entries, as the leader sees it.
                      format: int64
                      nullable: true
                      type: integer
                    memberId:
                      description: The id that lives in its volume; none before its first boot.
                      nullable: true
                      type: string
                    name:
                      description: "`<cluster>-<ordinal>`."
                      type: string
                    node:
                      description: The Kubernetes node or machine that it runs on.
                      nullable: true
                      type: string
                    ordinal:
                      description: Ordinal.
                      format: int32
                      type: integer
                    ready:
                      description: Whether it serves linearizable requests, and clients reach it.
                      type: boolean
                    reason:
                      description: Why not, or what is going on; empty when ready.
                      type: string
                    replicas:
                      description: Replicas of shards that it holds; absent if not known.
                      format: int32
                      nullable: true
                      type: integer
                    role:
                      description: Leader, Voter, NonVoter, Learner or None.
                      type: string
                    version:
                      description: Version of the binary that it runs, or ran last.
                      nullable: true
                      type: string
                  required:
                  - name
                  - ordinal
                  - ready
                  - role
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              readyMembers:
                description: Members that serve; absent if they could not be observed.
                format: int32
                type: integer
              rejectedImage:
                description: The declared image, if it cannot read a member's volume.
                nullable: true
                properties:
                  claimUid:
                    description: UID of its claim. The rejection ends with that claim.
                    type: string
                  image:
                    description: The image.
                    type: string
                  member:
                    description: The member.
                    type: string
                required:
                - claimUid
                - image
                - member
                type: object
              selector:
                description: Selects the members' pods, for the scale subresource.
                nullable: true
                type: string
              served:
                description: The other pod settings that members last served with.
                nullable: true
                properties:
                  podTemplate:
                    description: Their spec.podTemplate.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  pullSecrets:
                    description: Their spec.image.pullSecrets.
                    items:
                      type: string
                    type: array
                  workloadHash:
                    description: The hash in the annotation of their pods.
                    type: string
                required:
                - workloadHash
                type: object
              tenants:
                description: |-
                  Tenants besides `default`, with retained ones and deleted ones in their grace period; the last known number. While there
                  is one, deleting the cluster needs the annotation althing.dev/allow-deletion: "true".
                format: int32
                nullable: true
                type: integer
              trial:
                description: "The canary: the member that restarted first for the newest change."
                nullable: true
                properties:
                  generation:
                    description: The generation of the spec with this change.
                    format: int64
                    type: integer
                  member:
                    description: Its name.
                    type: string
                  workloadHash:
                    description: The hash in the annotation of pods with this change.
                    type: string
                required:
                - generation
                - member
                - workloadHash
                type: object
              undeclaredKeyspaces:
                description: Keyspaces without a ShardLayout, such as restored or retained ones.
                items:
                  description: A keyspace, as the shard map has it.
                  properties:
                    currentShards:
                      description: Shards that exist.
                      format: int32
                      type: integer
                    name:
                      description: Its name.
                      type: string
                    shards:
                      default: []
                      description: The shards; at most 128 of all keyspaces together.
                      items:
                        description: One shard.
                        properties:
                          bytes:
                            description: Bytes that it holds, approximately.
                            format: int64
                            nullable: true
                            type: integer
                          hibernating:
                            description: Whether it is idle and hibernates.
                            type: boolean
                          id:
                            description: Raft group.
                            format: int64
                            type: integer
                          lag:
                            description: Approximate replication lag of its slowest voter, in log entries.
                            format: int64
                            nullable: true
                            type: integer
                          leader:
                            description: The leader's name.
                            nullable: true
                            type: string
                          range:
                            default: ""
                            description: "What it holds: the first key, and the first that it does not hold; of a hash keyspace, slots."
                            type: string
                          state:
                            default: ""
                            description: Serving, Starting, NoLeader, Splitting, Merging, Moving, Behind, or Unknown.
                            type: string
                          voters:
                            default: []
                            description: Names of the voters.
                            items:
                              type: string
                            type: array
                            x-kubernetes-list-type: atomic
                        required:
                        - id
                        type: object
                      type: array
                  required:
                  - currentShards
                  - name
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              volumeSize:
                description: "The size that every member's volume has: `spec.storage.size` may go back to it, when volumes did not grow as declared."
                maxLength: 32
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: RaftCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be at most 40 characters: pods, volumes and services add to it"
          rule: size(self.metadata.name) <= 40
        - message: "metadata.name must be a DNS label such as orders or orders-eu: small letters, digits and '-', starting with a letter; services are named after it"
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: "metadata.name must not be default or kubernetes, nor end in -peers: Kubernetes and other clusters have services and accounts of these names"
          rule: "!(self.metadata.name in ['default', 'kubernetes']) && !self.metadata.name.endsWith('-peers')"
        - message: "spec.storage.size can grow but not shrink: volumes cannot be made smaller; write the size that they have or a larger one"
          rule: "!isQuantity(self.spec.storage.size) || !isQuantity(oldSelf.spec.storage.size) || quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || (has(self.status) && has(self.status.volumeSize) && isQuantity(self.status.volumeSize) && quantity(self.spec.storage.size).compareTo(quantity(self.status.volumeSize)) >= 0)"
        - message: "spec.tls.mode cannot change to or from Disabled while members run: those with TLS and those without cannot talk to each other; write the mode as it was, or stop all members first (spec.members: 0)"
          rule: >-
            (self.spec.tls.mode == 'Disabled') == (oldSelf.spec.tls.mode == 'Disabled') ||
            !has(self.status) || !has(self.status.currentMembers) ||
            self.status.currentMembers == 0
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.members
        statusReplicasPath: .status.currentMembers
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: raftrecoveries.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftRecovery
    plural: raftrecoveries
    shortNames:
    - rrc
    singular: raftrecovery
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec['cluster','clusterRef.name']
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.survivor
      name: Survivor
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Disaster recovery: rebuilds a RaftCluster, or some of its shards, from a survivor after permanent quorum loss."
        properties:
          spec:
            description: A cluster that has lost its quorum for good, and what may be lost with it.
            properties:
              cluster:
                description: The same as clusterRef.name.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: spec.cluster cannot change; make another RaftRecovery
                  rule: self == oldSelf
              clusterRef:
                description: The cluster, in the same namespace.
                nullable: true
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              consent:
                description: |-
                  Set it to `status.consent` to start the recovery. Read `status.mayBeLost` first: acknowledged writes can be
                  lost.
                maxLength: 1024
                nullable: true
                type: string
              lost:
                description: >-
                  Names of the members that are permanently lost, with their data, such as
                  orders-1.
                items:
                  type: string
                maxItems: 1000
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: "spec.lost cannot change: consent was given for these members; make another RaftRecovery"
                  rule: self == oldSelf
            required:
            - lost
            type: object
            x-kubernetes-validations:
            - message: "spec takes exactly one of `clusterRef: {name: ...}` and `cluster`"
              rule: has(self.cluster) != has(self.clusterRef)
            - message: spec.clusterRef cannot change; make another RaftRecovery
              rule: >-
                has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) ||
                self.clusterRef == oldSelf.clusterRef)
          status:
            description: |-
              Status of a `RaftRecovery`. Written by the operator only. While `phase` is `Recovering` it is the operator's memory: the
              survivor and the ids never change then.
            nullable: true
            properties:
              clusterUid:
                description: >-
                  The UID of the RaftCluster that this is bound to. It never acts on a later
                  cluster of the same name.
                nullable: true
                type: string
              consent:
                description: What `spec.consent` must say.
                nullable: true
                type: string
              decision:
                description: The recovery request that is sent to the members.
                nullable: true
                properties:
                  clusterId:
                    default: ""
                    description: The cluster that has lost its quorum.
                    type: string
                  lostIds:
                    default: []
                    description: The lost members.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  nextClusterId:
                    default: ""
                    description: The cluster that the survivor begins.
                    type: string
                  survivorId:
                    default: ""
                    description: The survivor; empty if all survivors go on.
                    type: string
                type: object
              mayBeLost:
                default: []
                description: What the cluster may lose, one sentence each.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              message:
                default: ""
                description: Human-readable reason for the phase.
                type: string
              phase:
                default: Refused
                description: Progress of the recovery.
                enum:
                - Refused
                - AwaitsConsent
                - Recovering
                - Recovered
                - NotNeeded
                - Failed
                type: string
              refusedAt:
                description: Since when it is refused.
                format: date-time
                nullable: true
                type: string
              shardDecision:
                description: The same for single shards that have lost their majority.
                nullable: true
                properties:
                  clusterId:
                    default: ""
                    description: The cluster.
                    type: string
                  lostIds:
                    default: []
                    description: The lost members.
                    items:
                      type: string
                    type: array
                  survivorIds:
                    additionalProperties:
                      type: string
                    default: {}
                    description: The survivor of each shard, by the shard's number.
                    type: object
                type: object
              survivor:
                description: "The member that the cluster is rebuilt from: the most up-to-date survivor. Absent if all survivors go on."
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: RaftRecovery
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: raftrestores.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftRestore
    plural: raftrestores
    shortNames:
    - rrs
    singular: raftrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.keyspace
      name: Keyspace
      type: string
    - jsonPath: .spec.allKeyspaces
      name: All
      type: boolean
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Loads backups into a new RaftCluster, or into one keyspace that has never had a
          key.
        properties:
          spec:
            description: Loads backups into a cluster or a keyspace that has never had a key.
            properties:
              allKeyspaces:
                description: As naming no keyspace, but refuses a storage that has only backups of default.
                type: boolean
              clusterRef:
                description: >-
                  The cluster, in the same namespace. It may be declared together with this
                  object.
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              history:
                description: |-
                  The id of the cluster whose backups to take. Needed if several have written to the storage; the
                  restore then lists them.
                nullable: true
                pattern: ^[0-9a-f]{16}$
                type: string
              keyspace:
                description: |-
                  The only keyspace to load. Without spec.replace, it must not have had a key. If there is none, it is made. If not given, all are
                  restored, into a cluster without keys.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.keyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              noLoginNeeded:
                description: >-
                  States that the keys need no login here, although they may have needed one and
                  the backup lacks its users.
                type: boolean
              ownsPrefix:
                description: >-
                  States that all keys with the prefix are meant, although it ends inside a name,
                  as /shop does in /shop-config.
                type: boolean
              podTemplate:
                description: Changes to the pods of the Jobs.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations added to the pods.
                    type: object
                  env:
                    description: Environment variables, such as HTTPS_PROXY.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable.
                          type: string
                        value:
                          description: >-
                            Variable references $(VAR_NAME) are expanded using the previously defined
                            environment variables in the container and any service environment variables.
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                              properties:
                                key:
                                  description: The key within the env file.
                                  type: string
                                optional:
                                  description: Specify whether the file or its key must be defined.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                              properties:
                                containerName:
                                  description: "Container name: required for volumes, optional for env vars"
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: "Required: resource to select"
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels added to the pods.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    type: object
                  resources:
                    description: CPU and memory; requests of 100m and 128Mi if not given.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Limits describes the maximum amount of compute resources allowed.
                        type: object
                      requests:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Requests describes the minimum amount of compute resources required.
                        type: object
                    type: object
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, such as one with rights to the bucket; that of the members
                      if not given.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  spec:
                    description: A strategic merge patch of the pod's spec, whose container is called althing.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerated taints; those of the members if not given.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to.
                          type: string
                      type: object
                    type: array
                type: object
              prefix:
                description: Restores only keys with this prefix.
                maxLength: 1024
                minLength: 1
                nullable: true
                type: string
              replace:
                description: "Rolls back a keyspace that serves: its keys are backed up, and then replaced. Its address, certificates and users stay."
                nullable: true
                properties:
                  confirmKeyspace:
                    description: The name of the keyspace, once more.
                    maxLength: 40
                    minLength: 1
                    type: string
                  force:
                    description: >-
                      Also replaces a keyspace whose shards are lost. Writes that no backup has are
                      lost too.
                    type: boolean
                  keepDays:
                    description: "After so many days, a backup of all keyspaces to the same storage deletes saveAs. Not given: it is kept."
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  saveAs:
                    description: |-
                      A new name in spec.storage for the backup of the replaced keys. As savedKeyspace of another restore, it undoes this one.
                      It also names this order, which is spent after one attempt.
                    maxLength: 40
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  savedTenant:
                    description: The UID of the tenant whose backup to take, if that is another one.
                    maxLength: 27
                    nullable: true
                    pattern: ^[0-9a-f]{16}-[0-9]{1,10}$
                    type: string
                  state:
                    description: >-
                      The status.state of the ShardLayout. The rollback is refused if the keyspace
                      has another.
                    maxLength: 27
                    nullable: true
                    pattern: ^[0-9a-f]{16}-[0-9]{1,10}$
                    type: string
                required:
                - confirmKeyspace
                - saveAs
                type: object
              revision:
                description: Restores the keys as they were at this revision.
                format: int64
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.revision must be at least 1
                  rule: self >= 1
              savedKeyspace:
                description: The keyspace that was saved, if it had another name.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.savedKeyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              skipUnsaved:
                description: >-
                  States that keyspaces whose backups lack spec.time may stay closed. Otherwise
                  they refuse the restore of all.
                type: boolean
              storage:
                description: Where the backup is.
                properties:
                  azure:
                    description: An Azure Blob Storage container.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.account must be the name of a storage account, without its
                            domain
                          rule: self.matches('^[a-z0-9]{3,24}$')
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.container must be the name of a container, without az:// and
                            without a folder
                          rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                      endpoint:
                        description: The account's URL, if it is not in Azure's public cloud.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.endpoint must be a URL such as
                            https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                          rule: self.matches('^https?://[^@?]+$')
                      folder:
                        description: Name prefix in the container; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                          Without it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                  gcs:
                    description: A Google Cloud Storage bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                      folder:
                        description: Name prefix in the bucket; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                          it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  keySecretName:
                    description: |-
                      The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                      are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  s3:
                    description: An S3 or S3-compatible bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                      caSecretName:
                        description: >-
                          The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                          server. It replaces the public CAs.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The server's URL, if it is not Amazon's.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                            without a user and a path
                          rule: self.matches('^https?://[^/@]+/?$')
                      folder:
                        description: Key prefix in the bucket; the whole bucket if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      region:
                        description: The bucket's region, such as eu-central-1.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      secretName:
                        description: |-
                          The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                          Without it, the Job uses the cloud identity of its ServiceAccount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      virtualHostedStyle:
                        description: >-
                          Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                          `endpoint` names the server alone.
                        nullable: true
                        type: boolean
                    required:
                    - bucket
                    type: object
                  volume:
                    description: A volume in the same namespace.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of its PersistentVolumeClaim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      folder:
                        description: Directory in the volume; its root if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.volume.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                  rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
              test:
                default: false
                description: "Makes this a restore test: the keyspace is deleted afterwards."
                type: boolean
              time:
                description: "Point-in-time recovery: restores the keys as they were at this time, such as 2026-01-31T12:00:00Z."
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.time must be a time such as 2026-01-31T12:00:00Z
                  rule: >-
                    self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')
            required:
            - clusterRef
            - storage
            type: object
            x-kubernetes-validations:
            - message: >-
                spec.revision and spec.time both say what to restore; write one of them, or
                none for the newest state
              rule: "!has(self.revision) || !has(self.time)"
            - message: "spec.allKeyspaces takes only spec.time: keyspace, savedKeyspace, revision and prefix are about one keyspace"
              rule: "!has(self.allKeyspaces) || !self.allKeyspaces || ((!has(self.keyspace) || self.keyspace == 'default') && !has(self.savedKeyspace) && !has(self.revision) && !has(self.prefix))"
            - message: >-
                spec.test deletes the keyspace afterwards, so spec.keyspace must begin with
                restore-test-
              rule: "!has(self.test) || !self.test || (has(self.keyspace) && self.keyspace.startsWith('restore-test-'))"
            - message: >-
                spec.replace discards the keys of spec.keyspace; to consent, write its name
                into spec.replace.confirmKeyspace
              rule: "!has(self.replace) || self.replace.confirmKeyspace == (has(self.keyspace) ? self.keyspace : 'default')"
            - message: >-
                spec.replace is for a whole keyspace, and takes neither spec.prefix nor
                spec.test
              rule: "!has(self.replace) || (!has(self.prefix) && (!has(self.test) || !self.test))"
            - message: >-
                spec.replace.saveAs must be a name that no keyspace has, such as
                blue-before-rollback
              rule: "!has(self.replace) || (self.replace.saveAs != self.replace.confirmKeyspace && (!has(self.savedKeyspace) || self.replace.saveAs != self.savedKeyspace))"
            - message: spec.skipUnsaved is for a restore of all keyspaces to spec.time
              rule: "!has(self.skipUnsaved) || !self.skipUnsaved || (has(self.time) && !has(self.keyspace) && !has(self.savedKeyspace) && !has(self.prefix) && !has(self.replace)) || (has(self.time) && has(self.allKeyspaces) && self.allKeyspaces)"
          status:
            description: Status of a `RaftBackup` or `RaftRestore`.
            nullable: true
            properties:
              bytes:
                description: Bytes that were written to the storage, or read from it.
                format: int64
                nullable: true
                type: integer
              changes:
                description: How many changes were saved, or restored; of a full backup, how many keys.
                format: int64
                nullable: true
                type: integer
              clusterUid:
                description: >-
                  The UID of the RaftCluster that this is bound to. It never acts on a later
                  cluster of the same name.
                nullable: true
                type: string
              conditions:
                default: []
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              conflict:
                description: Says which other cluster writes the same backups to the storage.
                nullable: true
                type: string
              endedAt:
                description: When it completed or failed.
                format: date-time
                nullable: true
                type: string
              history:
                description: The id of the cluster whose backups were restored, or that was saved.
                nullable: true
                type: string
              keyspaceIds:
                description: The ids of the keyspaces that were saved.
                items:
                  format: int64
                  type: integer
                type: array
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                description: Waiting, Running, Complete or Failed. The last two are final.
                nullable: true
                type: string
              restorable:
                description: The times that can be restored from the storage.
                nullable: true
                properties:
                  from:
                    description: The oldest one. Only full backups report it.
                    format: date-time
                    nullable: true
                    type: string
                  until:
                    description: The newest one. It may stand still while no key changes.
                    format: date-time
                    type: string
                required:
                - until
                type: object
              revision:
                description: The newest revision that was saved, or restored.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: RaftRestore
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be at most 55 characters: a Job is named after it"
          rule: size(self.metadata.name) <= 55
        - message: "spec cannot change: a restore happens once; make another RaftRestore"
          rule: self.spec == oldSelf.spec
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: althing/templates/crds.yaml
# Generated by `cargo run -p althing-crds --bin crdgen -- charts/althing/definitions`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
  name: shardlayouts.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: ShardLayout
    plural: shardlayouts
    shortNames:
    - shl
    singular: shardlayout
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.cluster
      name: Cluster
      type: string
    - jsonPath: .spec.keyspace
      name: Keyspace
      type: string
    - jsonPath: .spec.shards
      name: Shards
      type: integer
    - jsonPath: .status.currentShards
      name: Current
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.size
      name: Size
      type: string
    - description: the age of the last saved state
      jsonPath: .status.backup.restorable.until
      name: Backup
      type: date
    - description: seconds that a standby is behind at most
      jsonPath: .status.standbyLagSeconds
      name: Lag
      priority: 1
      type: integer
    - jsonPath: .spec.minShards
      name: Min
      priority: 1
      type: integer
    - jsonPath: .spec.maxShards
      name: Max
      priority: 1
      type: integer
    - jsonPath: .status.tenantUID
      name: Tenant
      priority: 1
      type: string
    - jsonPath: .status.movedTo
      name: Moved-To
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One keyspace of a RaftCluster and how it is split into shards.
        properties:
          spec:
            description: One keyspace of a cluster and how it is split into shards.
            properties:
              admitClusterClients:
                description: |-
                  Lets the certificates of the cluster's clients, such as that of the Secret CLUSTER-client, open this keyspace too. Not given:
                  they are refused, unless the keyspace is older than 0.2 and had no CA of its own; see status.admitsClusterClients.
                nullable: true
                type: boolean
              auth:
                description: |-
                  Enables authentication, with exactly these users and roles. It needs TLS, and but for `default` a Service. If it is removed, these users are
                  deleted, and authentication stays on.
                nullable: true
                properties:
                  roles:
                    default: []
                    description: The roles. root always exists, and may do everything.
                    items:
                      description: A role in a keyspace.
                      properties:
                        name:
                          description: The role's name.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: "spec.auth.roles: root always exists, and may do everything"
                            rule: self != 'root'
                        permissions:
                          default: []
                          description: What it permits.
                          items:
                            description: Access to the keys with a prefix.
                            properties:
                              access:
                                description: The kind of access.
                                enum:
                                - Read
                                - Write
                                - ReadWrite
                                type: string
                              prefix:
                                description: The prefix; empty for all keys.
                                maxLength: 1024
                                type: string
                            required:
                            - access
                            - prefix
                            type: object
                          maxItems: 32
                          type: array
                          x-kubernetes-list-map-keys:
                          - prefix
                          x-kubernetes-list-type: map
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  users:
                    default: []
                    description: The users. root always exists, and the layout's certificate logs in as root.
                    items:
                      description: A user of a keyspace.
                      properties:
                        name:
                          description: The user's name.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: "spec.auth.users: root always exists; give another user the role root"
                            rule: self != 'root'
                        passwordSecretName:
                          description: The Secret with the password, in the entry `password`.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                        roles:
                          default: []
                          description: The names of the user's roles.
                          items:
                            maxLength: 63
                            minLength: 1
                            type: string
                          maxItems: 8
                          type: array
                      required:
                      - name
                      - passwordSecretName
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
                x-kubernetes-validations:
                - message: spec.auth.users names a role that is neither root nor in spec.auth.roles
                  rule: >-
                    self.users.all(user, user.roles.all(role, role == 'root' ||
                    self.roles.exists(known, known.name == role)))
              autoCompaction:
                description: |-
                  Compacts the keyspace's history, for clients that do not. Not given: as in the cluster that it has moved out of, or as in
                  its present one. Where those do not compact, a delivery to Kamaji keeps 5m.
                nullable: true
                properties:
                  retention:
                    description: The time to keep, such as 5m or 8h.
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: spec.autoCompaction.retention must be a time such as 5m or 8h
                      rule: self.matches('^[1-9][0-9]{0,5}[smh]$')
                  revisions:
                    description: The number of revisions to keep.
                    format: int64
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.autoCompaction.revisions must be from 1 to 1000000000
                      rule: self >= 1 && self <= 1000000000
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.autoCompaction needs either retention, such as 1h, or revisions, such as
                    100000
                  rule: has(self.retention) != has(self.revisions)
              claimRef:
                description: >-
                  The KeyspaceClaim that it is bound to. The operator writes it, with the other
                  fields that follow from the claim and its pool.
                nullable: true
                properties:
                  graceSeconds:
                    description: For how long the tenant is kept after releasedAt.
                    format: int64
                    type: integer
                  name:
                    description: The claim's name.
                    type: string
                  namespace:
                    description: The claim's namespace.
                    type: string
                  namespaceUID:
                    description: >-
                      Only a claim in the namespace of this UID gets the tenant. Change it to give
                      the tenant to a namespace that was created again.
                    type: string
                  pool:
                    description: The claim's pool, in the layout's namespace.
                    type: string
                  releasedAt:
                    description: When the claim was found deleted.
                    format: date-time
                    nullable: true
                    type: string
                  rollback:
                    description: The claim's last spec.rollbackTo.
                    nullable: true
                    properties:
                      saveAs:
                        description: The name under which the replaced keys are saved.
                        type: string
                      state:
                        description: The layout's status.state when it was ordered; absent if it is ignored.
                        nullable: true
                        type: string
                      time:
                        description: The time that it asks for.
                        type: string
                      withdrawn:
                        description: Whether the claim has withdrawn it before it had ended.
                        type: boolean
                    required:
                    - saveAs
                    - time
                    type: object
                  uid:
                    description: The claim's UID.
                    type: string
                required:
                - graceSeconds
                - name
                - namespace
                - namespaceUID
                - pool
                - uid
                type: object
              clusterRef:
                description: The cluster, in the same namespace.
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              deletionGraceSeconds:
                description: |-
                  With deletionPolicy Delete: for how long tenantUID can bring the deleted tenant back, up to 90 days. It keeps its name,
                  port and disk space meanwhile. Not given: seven days. With 0, it is purged at once.
                format: int32
                maximum: 7776000.0
                minimum: 0.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.deletionGraceSeconds must be from 0 to 7776000, such as 86400 for a day
                  rule: self >= 0 && self <= 7776000
              deletionPolicy:
                default: Retain
                description: What becomes of the keyspace when this ShardLayout is deleted.
                enum:
                - Retain
                - Delete
                type: string
              deliverTo:
                description: >-
                  Secrets, also of other namespaces, that get the endpoint and a client
                  certificate each. That of a removed one is revoked.
                items:
                  description: A Secret that gets the keyspace's endpoint and client certificate.
                  properties:
                    namespace:
                      description: Its namespace.
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    platform:
                      description: A platform for hosted control planes.
                      enum:
                      - HyperShift
                      - Kamaji
                      nullable: true
                      type: string
                    secretName:
                      description: "Its name. It must exist, with the annotation `althing.dev/accept-from: NAMESPACE/LAYOUT`."
                      maxLength: 253
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - namespace
                  - secretName
                  type: object
                maxItems: 16
                type: array
              keyspace:
                description: |-
                  The keyspace: an etcd revision domain of its own. Every cluster has `default`; any other name makes another one. A
                  keyspace has one ShardLayout. Not given: default, but a layout with a port or a Service must name it.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: "spec.keyspace must be a DNS label of at most 40 characters such as default or audit-eu: small letters, digits and '-', beginning and ending with a letter or digit"
                  rule: size(self) <= 40 && self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              limits:
                description: Rate limits and other limits for the keyspace's clients; none if not given.
                nullable: true
                properties:
                  bytesPerSecond:
                    description: >-
                      Rate limit in bytes of requests and responses per second, at each member, such
                      as 20Mi.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: spec.limits.bytesPerSecond must be a positive quantity such as 20Mi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                  connections:
                    description: Concurrent connections to spec.port, at each member.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.connections must be from 1 to 1000000, such as 100
                      rule: self >= 1 && self <= 1000000
                  leases:
                    description: Concurrent leases, in the whole keyspace.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.leases must be from 1 to 1000000, such as 5000
                      rule: self >= 1 && self <= 1000000
                  requestsPerSecond:
                    description: Rate limit in requests per second, at each member.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.requestsPerSecond must be from 1 to 1000000, such as 500
                      rule: self >= 1 && self <= 1000000
                  watches:
                    description: Concurrent watches, at each member.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.watches must be from 1 to 1000000, such as 5000
                      rule: self >= 1 && self <= 1000000
                  weight:
                    description: The keyspace's weight in fair queuing, 1 to 1000; 100 if not given.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.weight must be from 1 to 1000; 100 is the usual one
                      rule: self >= 1 && self <= 1000
                type: object
              maxShards:
                description: >-
                  The most shards. With it, hot or large shards are split and cold ones merged,
                  down to minShards, or else to `shards`.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.maxShards must be from 1 to 1024
                  rule: self >= 1 && self <= 1024
              minShards:
                description: The fewest shards, in place of `shards`. It needs maxShards.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.minShards must be from 1 to 1024
                  rule: self >= 1 && self <= 1024
              partitioning:
                description: How keys are assigned to shards; by range if not given.
                nullable: true
                properties:
                  hash:
                    description: By a hash of the key's prefix.
                    nullable: true
                    properties:
                      prefixSegments:
                        description: |-
                          How many `/`-separated segments of the key are hashed; the whole key if not given. Keys with the same segments stay in
                          one shard.
                        format: int32
                        maximum: 16.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.partitioning.hash.prefixSegments must be from 1 to 16
                          rule: self >= 1 && self <= 16
                      slots:
                        description: Hash slots.
                        format: int32
                        maximum: 65536.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.partitioning.hash.slots must be from 1 to 65536, such as 16384
                          rule: self >= 1 && self <= 65536
                        - message: "spec.partitioning.hash.slots cannot change: it says where every key lives; make another ShardLayout with another keyspace and copy the data"
                          rule: self == oldSelf
                    required:
                    - slots
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.partitioning.hash.prefixSegments cannot change: it says where every key lives; make another ShardLayout with another keyspace and copy the data"
                      rule: >-
                        has(self.prefixSegments) == has(oldSelf.prefixSegments) &&
                        (!has(self.prefixSegments) || self.prefixSegments == oldSelf.prefixSegments)
                  range:
                    description: By ranges of the key.
                    nullable: true
                    properties:
                      splitKeys:
                        default: []
                        description: |-
                          Where ranges shall begin, in ascending order, without the first (which begins at the empty key). A byte that is no
                          text is written `\x00`, a backslash `\\`. Where there are fewer than shards, the rest is cut by size and load.
                        items:
                          maxLength: 1024
                          minLength: 1
                          type: string
                        maxItems: 1023
                        type: array
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "spec.partitioning takes exactly one of `range: {splitKeys: [...]}` and `hash: {slots: 16384}`"
                  rule: has(self.range) != has(self.hash)
              port:
                description: |-
                  A port where the members serve this keyspace only; the cluster's Service has it too, and the Secret LAYOUT-keyspace has a
                  certificate for it. Without one, the keyspace is reached at the cluster's own port by a host whose first label is the
                  keyspace's name; see admitClusterClients.
                format: int32
                maximum: 65535.0
                minimum: 1024.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.port must be from 1024 to 65535, such as 2479
                  rule: self >= 1024 && self <= 65535
                - message: "spec.port cannot be 2379, 2380 or 2381: the members use them for clients, peers and admin; write another one such as 2479"
                  rule: "!(self in [2379, 2380, 2381])"
              quota:
                description: |-
                  Storage quota of all shards together, such as 8Gi. Beyond it, writes are refused as in etcd; deletes and
                  compactions are not.
                maxLength: 32
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.quota must be a positive quantity such as 8Gi
                  rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
              reads:
                description: "How shards serve linearizable reads. Not given: as set through the admin API, else by ReadIndex."
                nullable: true
                properties:
                  leaseMillis:
                    description: |-
                      Length of a read lease in milliseconds: a responder that fails can block writes for this long. 1000 if not
                      given.
                    format: int32
                    maximum: 60000.0
                    minimum: 100.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.reads.leaseMillis must be from 100 to 60000, such as 1000
                      rule: self >= 100 && self <= 60000
                  mode:
                    default: ReadIndex
                    description: The protocol.
                    enum:
                    - ReadIndex
                    - LeaderLease
                    - RosterLease
                    type: string
                  responders:
                    description: Which replicas serve reads locally.
                    enum:
                    - All
                    nullable: true
                    type: string
                  revisions:
                    description: What the revision in a response header guarantees.
                    enum:
                    - Current
                    - OfKeys
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "spec.reads: responders, revisions and leaseMillis belong to leases; leave them out, or write `mode: RosterLease` or `mode: LeaderLease`"
                  rule: >-
                    self.mode != 'ReadIndex' || (!has(self.responders) && !has(self.revisions) &&
                    !has(self.leaseMillis))
              replicas:
                description: |-
                  Replicas of each shard: an odd number. Not given: every member holds one, up to 7; above nine members, 3.
                  More than the cluster has members means every member.
                format: int32
                maximum: 9.0
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.replicas must be 1, 3, 5, 7 or 9
                  rule: self >= 1 && self <= 9 && self % 2 == 1
              restoreFrom:
                description: |-
                  The backup that a new keyspace starts from. Clients are refused until it is restored. It has no effect on one that
                  already serves.
                nullable: true
                properties:
                  history:
                    description: |-
                      The id of the cluster whose backups to take. Needed if several have written to the storage; the
                      restore then lists them.
                    nullable: true
                    pattern: ^[0-9a-f]{16}$
                    type: string
                  noLoginNeeded:
                    description: >-
                      States that the keys need no login here, although they may have needed one and
                      the backup lacks its users.
                    type: boolean
                  podTemplate:
                    description: Changes to the pod of the Job.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations added to the pods.
                        type: object
                      env:
                        description: Environment variables, such as HTTPS_PROXY.
                        items:
                          description: EnvVar represents an environment variable present in a Container.
                          properties:
                            name:
                              description: Name of the environment variable.
                              type: string
                            value:
                              description: >-
                                Variable references $(VAR_NAME) are expanded using the previously defined
                                environment variables in the container and any service environment variables.
                              type: string
                            valueFrom:
                              description: Source for the environment variable's value.
                              properties:
                                configMapKeyRef:
                                  description: Selects a key of a ConfigMap.
                                  properties:
                                    key:
                                      description: The key to select.
                                      type: string
                                    name:
                                      description: Name of the referent.
                                      type: string
                                    optional:
                                      description: Specify whether the ConfigMap or its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                                fieldRef:
                                  description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                                  properties:
                                    apiVersion:
                                      description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                      type: string
                                    fieldPath:
                                      description: Path of the field to select in the specified API version.
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                fileKeyRef:
                                  description: FileKeyRef selects a key of the env file.
                                  properties:
                                    key:
                                      description: The key within the env file.
                                      type: string
                                    optional:
                                      description: Specify whether the file or its key must be defined.
                                      type: boolean
                                    path:
                                      description: The path within the volume from which to select the file.
                                      type: string
                                    volumeName:
                                      description: The name of the volume mount containing the env file.
                                      type: string
                                  required:
                                  - key
                                  - path
                                  - volumeName
                                  type: object
                                resourceFieldRef:
                                  description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                                  properties:
                                    containerName:
                                      description: "Container name: required for volumes, optional for env vars"
                                      type: string
                                    divisor:
                                      description: Specifies the output format of the exposed resources, defaults to "1"
                                      nullable: true
                                      x-kubernetes-int-or-string: true
                                    resource:
                                      description: "Required: resource to select"
                                      type: string
                                  required:
                                  - resource
                                  type: object
                                secretKeyRef:
                                  description: Selects a key of a secret in the pod's namespace
                                  properties:
                                    key:
                                      description: The key of the secret to select from.
                                      type: string
                                    name:
                                      description: Name of the referent.
                                      type: string
                                    optional:
                                      description: Specify whether the Secret or its key must be defined
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                              type: object
                          required:
                          - name
                          type: object
                        type: array
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels added to the pods.
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have.
                        type: object
                      resources:
                        description: CPU and memory; requests of 100m and 128Mi if not given.
                        nullable: true
                        properties:
                          claims:
                            description: |-
                              Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                              This field depends on the DynamicResourceAllocation feature gate.

                              This field is immutable.
                            items:
                              description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                              properties:
                                name:
                                  description: >-
                                    Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                    where this field is used.
                                  type: string
                                request:
                                  description: Request is the name chosen for a request in the referenced claim.
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              x-kubernetes-int-or-string: true
                            description: Limits describes the maximum amount of compute resources allowed.
                            type: object
                          requests:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              x-kubernetes-int-or-string: true
                            description: Requests describes the minimum amount of compute resources required.
                            type: object
                        type: object
                      serviceAccountName:
                        description: >-
                          The ServiceAccount, such as one with rights to the bucket; that of the members
                          if not given.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      spec:
                        description: A strategic merge patch of the pod's spec, whose container is called althing.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      tolerations:
                        description: Tolerated taints; those of the members if not given.
                        items:
                          description: >-
                            The pod this Toleration is attached to tolerates any taint that matches the
                            triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: Effect indicates the taint effect to match.
                              type: string
                            key:
                              description: Key is the taint key that the toleration applies to.
                              type: string
                            operator:
                              description: Operator represents a key's relationship to the value.
                              type: string
                            tolerationSeconds:
                              description: >-
                                TolerationSeconds represents the period of time the toleration (which must be
                                of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                              format: int64
                              type: integer
                            value:
                              description: Value is the taint value the toleration matches to.
                              type: string
                          type: object
                        type: array
                    type: object
                  savedKeyspace:
                    description: >-
                      The one saved keyspace to restore. If not given, a cluster gets all keyspaces,
                      and a layout the one of its name.
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    type: string
                  skipUnsaved:
                    description: >-
                      States that keyspaces of a cluster whose backups lack the time may stay closed.
                      Otherwise they refuse the restore of all.
                    type: boolean
                  storage:
                    description: Where the backup is.
                    properties:
                      azure:
                        description: An Azure Blob Storage container.
                        nullable: true
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.account must be the name of a storage account, without its
                                domain
                              rule: self.matches('^[a-z0-9]{3,24}$')
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.container must be the name of a container, without az:// and
                                without a folder
                              rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                          endpoint:
                            description: The account's URL, if it is not in Azure's public cloud.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.endpoint must be a URL such as
                                https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                              rule: self.matches('^https?://[^@?]+$')
                          folder:
                            description: Name prefix in the container; none if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.azure.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          secretName:
                            description: >-
                              The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                              Without it, the Job uses workload identity.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - account
                        - container
                        type: object
                      gcs:
                        description: A Google Cloud Storage bucket.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                                a folder
                              rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                          folder:
                            description: Name prefix in the bucket; none if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.gcs.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          secretName:
                            description: >-
                              The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                              it, the Job uses workload identity.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - bucket
                        type: object
                      keySecretName:
                        description: |-
                          The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                          are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      s3:
                        description: An S3 or S3-compatible bucket.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                                a folder
                              rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                          caSecretName:
                            description: >-
                              The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                              server. It replaces the public CAs.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: The server's URL, if it is not Amazon's.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                                without a user and a path
                              rule: self.matches('^https?://[^/@]+/?$')
                          folder:
                            description: Key prefix in the bucket; the whole bucket if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.s3.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                          region:
                            description: The bucket's region, such as eu-central-1.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          secretName:
                            description: |-
                              The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                              Without it, the Job uses the cloud identity of its ServiceAccount.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          virtualHostedStyle:
                            description: >-
                              Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                              `endpoint` names the server alone.
                            nullable: true
                            type: boolean
                        required:
                        - bucket
                        type: object
                      volume:
                        description: A volume in the same namespace.
                        nullable: true
                        properties:
                          claimName:
                            description: The name of its PersistentVolumeClaim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          folder:
                            description: Directory in the volume; its root if not given.
                            maxLength: 255
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.storage.volume.folder must be a path such as production/orders, without
                                slashes at its ends
                              rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                      rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
                  time:
                    description: The point in time, such as 2026-01-31T12:00:00Z; the newest state if not given.
                    format: date-time
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - storage
                type: object
              retention:
                description: |-
                  How much history the keyspace keeps after its clients have compacted it, such as 2h. Only clients that ask for it see it.
                  If a volume has little room, the keyspace keeps less.
                maxLength: 8
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.retention must be minutes or hours, such as 30m or 2h
                  rule: self.matches('^([1-9][0-9]{0,3}m|[1-9][0-9]{0,2}h)$')
              service:
                description: |-
                  Gives the keyspace the Service LAYOUT-keyspace, which leads to the members that hold its shards, and a Secret of that name
                  for its clients. It needs no spec.port; `service: {}` is enough.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations to add.
                    maxProperties: 32
                    type: object
                  ipFamilyPolicy:
                    description: The IP families of a Service.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels to add.
                    maxProperties: 32
                    type: object
                  loadBalancerClass:
                    description: The load balancer implementation.
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: CIDR ranges of the clients that the load balancer admits.
                    items:
                      type: string
                    nullable: true
                    type: array
                  type:
                    default: ClusterIP
                    description: The Service's type. Add an outside name or address to spec.tls.hosts.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.service.loadBalancerClass and loadBalancerSourceRanges need type
                    LoadBalancer
                  rule: >-
                    self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                    has(self.loadBalancerSourceRanges))
              shards:
                default: 1
                description: >-
                  How many shards, 1 to 1024. More are made by splits, fewer by merges, while it
                  serves.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: spec.shards must be from 1 to 1024
                  rule: self >= 1 && self <= 1024
              tenantUID:
                description: |-
                  The only tenant that this layout may change or delete. It brings a deleted one back, adopts one that was given to other
                  Secrets, and never creates an empty one.
                maxLength: 27
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: >-
                    spec.tenantUID must be a UID that `althing tenants` lists, such as
                    5f0c1d2e3a4b6978-7
                  rule: self.matches('^[0-9a-f]{16}-[0-9]{1,10}$')
              tls:
                description: Client authentication (mTLS) on the keyspace's port.
                nullable: true
                properties:
                  clientCA:
                    description: >-
                      The CA of the keyspace's own clients. Its certificates are accepted on
                      spec.port only.
                    nullable: true
                    properties:
                      secretName:
                        description: The Secret with the CA bundle in ca.crt; it needs no private key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  revokedAt:
                    description: |-
                      Any change revokes the certificates that the operator has issued for this layout, and issues new ones. Use the current
                      time, such as 2026-01-31T12:00:00Z.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              watchProgressNotifyInterval:
                description: |-
                  Time between progress notifications for idle watches, such as 5s. It holds for new watch streams. Not given: as in the
                  cluster that the keyspace has moved out of, or as in its present one.
                maxLength: 8
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.watchProgressNotifyInterval must be seconds or minutes, such as 5s or 10m
                  rule: self.matches('^[1-9][0-9]{0,3}[sm]$')
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "spec.partitioning.range.splitKeys: n keys cut the keyspace into n + 1 ranges, which is more than spec.shards; name fewer keys or ask for more shards (with one shard, leave splitKeys empty)"
              rule: >-
                has(self.minShards) || !has(self.partitioning) || !has(self.partitioning.range)
                || size(self.partitioning.range.splitKeys) < self.shards
            - message: "spec.shards is more than spec.partitioning.hash.slots: every shard needs a slot; ask for fewer shards (slots cannot change)"
              rule: "!has(self.partitioning) || !has(self.partitioning.hash) || self.shards <= self.partitioning.hash.slots"
            - message: spec.minShards needs spec.maxShards; for a fixed number, write spec.shards
              rule: "!has(self.minShards) || has(self.maxShards)"
            - message: spec.minShards is more than spec.maxShards; lower the first or raise the second
              rule: "!has(self.minShards) || !has(self.maxShards) || self.minShards <= self.maxShards"
            - message: >-
                spec.shards is more than spec.maxShards; raise spec.maxShards, or write a lower
                spec.minShards
              rule: has(self.minShards) || !has(self.maxShards) || self.shards <= self.maxShards
            - message: >-
                spec.shards has no effect beside spec.minShards; change spec.minShards and
                spec.maxShards, or remove them
              rule: "!has(self.minShards) || !has(oldSelf.minShards) || self.shards == oldSelf.shards || self.shards == 1 || self.shards == self.minShards"
            - message: "spec.partitioning.range.splitKeys: n keys cut the keyspace into n + 1 ranges, which is more than spec.minShards; name fewer keys or raise spec.minShards"
              rule: "!has(self.minShards) || !has(self.partitioning) || !has(self.partitioning.range) || size(self.partitioning.range.splitKeys) < self.minShards"
            - message: "spec.maxShards is more than spec.partitioning.hash.slots: every shard needs a slot; lower spec.maxShards (slots cannot change)"
              rule: "!has(self.maxShards) || !has(self.partitioning) || !has(self.partitioning.hash) || self.maxShards <= self.partitioning.hash.slots"
            - message: "spec.partitioning cannot change between range (also: not given) and hash: it says where every key lives; make another ShardLayout with another keyspace and copy the data"
              rule: >-
                (has(self.partitioning) && has(self.partitioning.hash)) ==
                (has(oldSelf.partitioning) && has(oldSelf.partitioning.hash))
            - message: "spec.deletionPolicy: the keyspace default lives as long as its RaftCluster and cannot be deleted alone; write Retain or leave it out"
              rule: "!has(self.deletionPolicy) || self.deletionPolicy == 'Retain' || (has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.restoreFrom: the keyspace default is created with its RaftCluster; write restoreFrom there"
              rule: "!has(self.restoreFrom) || (has(self.keyspace) && self.keyspace != 'default')"
            - message: spec.limits.connections counts those to spec.port; give the keyspace a port
              rule: "!has(self.limits) || !has(self.limits.connections) || has(self.port) || has(self.service)"
            - message: spec.tls.clientCA is for the clients of spec.port; give the keyspace a port
              rule: "!has(self.tls) || !has(self.tls.clientCA) || has(self.port) || has(self.service)"
            - message: "spec.service: the keyspace default has the Service of its RaftCluster; name another keyspace"
              rule: "!has(self.service) || (has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.deliverTo and spec.auth need a Service; add `service: {}`"
              rule: >-
                has(self.service) || !(has(self.deliverTo) || (has(self.auth) &&
                has(self.keyspace) && self.keyspace != 'default'))
            - message: "spec.tls.revokedAt: only a keyspace other than default, with a port or a Service, has certificates of its own"
              rule: "!has(self.tls) || !has(self.tls.revokedAt) || has(self.service) || (has(self.port) && has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.admitClusterClients: the keyspace default always admits them; name another keyspace, or leave it out"
              rule: "!has(self.admitClusterClients) || (has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.port needs spec.keyspace: name the tenant's keyspace, or write `keyspace: default` for the cluster's own"
              rule: has(self.keyspace) || !has(self.port)
            - message: spec.keyspace cannot change; make another ShardLayout for another keyspace
              rule: "(has(self.keyspace) ? self.keyspace : 'default') == (has(oldSelf.keyspace) ? oldSelf.keyspace : 'default')"
          status:
            description: Status of a `ShardLayout`.
            nullable: true
            properties:
              accessVersion:
                description: >-
                  Identifies the recipients, CAs and users that were in force last. A deleted
                  layout stays until they are those of its spec.
                nullable: true
                type: string
              admitsClusterClients:
                description: >-
                  Whether the certificates of the cluster's clients open the keyspace. Absent for
                  default, and until all members run 0.2.
                nullable: true
                type: boolean
              backup:
                description: The tenant's backups, if its cluster or an earlier one has any.
                nullable: true
                properties:
                  cluster:
                    description: >-
                      The RaftCluster whose backups these are. After a move it is the former one,
                      until the new one has saved the tenant.
                    nullable: true
                    type: string
                  dueAt:
                    description: When a newer saved state is due. AlthingBackupOverdue fires half an hour later.
                    format: date-time
                    nullable: true
                    type: string
                  failure:
                    description: Why the tenant is not being saved.
                    nullable: true
                    type: string
                  restorable:
                    description: The times that can be restored.
                    nullable: true
                    properties:
                      from:
                        description: The oldest one. Only full backups report it.
                        format: date-time
                        nullable: true
                        type: string
                      until:
                        description: The newest one. It may stand still while no key changes.
                        format: date-time
                        type: string
                    required:
                    - until
                    type: object
                type: object
              bytes:
                description: Bytes of all shards together, approximately.
                format: int64
                nullable: true
                type: integer
              clientCAs:
                description: Digests of the keyspace's own client CAs.
                items:
                  type: string
                type: array
              cluster:
                description: "The RaftCluster in which the tenant lives now: movedTo, or else spec.clusterRef.name."
                nullable: true
                type: string
              conditions:
                default: []
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              currentShards:
                default: 0
                description: "Shards that exist: what the scale subresource reports."
                format: int32
                type: integer
              endpoint:
                description: |-
                  Where clients reach the keyspace, `host:port`; absent where only a name tells it apart (a host whose first label is the
                  keyspace's name leads to it).
                nullable: true
                type: string
              fullWithinHours:
                description: The hours within which the quota is forecast to be used up.
                format: int64
                nullable: true
                type: integer
              movedTo:
                description: >-
                  The RaftCluster to which the tenant has moved last. It counts in place of
                  spec.clusterRef, which may be changed to it.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              operations:
                default: []
                description: What is being done to the shards, oldest first.
                items:
                  description: Something that is being done to the shards.
                  properties:
                    id:
                      description: Its number, for `althing` and the admin API.
                      format: int64
                      type: integer
                    kind:
                      description: Split, Merge, Move, Create, Sequence or Drop.
                      type: string
                    phase:
                      default: ""
                      description: Its current phase.
                      type: string
                    reason:
                      default: ""
                      description: Why it is done.
                      type: string
                    shards:
                      default: []
                      description: The shards that it is about.
                      items:
                        format: int64
                        type: integer
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - id
                  - kind
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              passwordsVersion:
                description: >-
                  Identifies the keyspace and the versions of the password Secrets that were last
                  applied to it.
                nullable: true
                type: string
              refusedTenant:
                description: >-
                  The UID of a tenant that another layout had while this one claimed its
                  keyspace. Only spec.tenantUID adopts that tenant.
                nullable: true
                type: string
              retainedBytes:
                description: Bytes of history that clients have compacted, approximately.
                format: int64
                nullable: true
                type: integer
              revisions:
                description: "Where the keyspace's revisions come from: Dense or Sequenced."
                nullable: true
                type: string
              revocation:
                description: The last removal of one of these CAs, or of the cluster's clients.
                nullable: true
                properties:
                  applied:
                    description: Whether all holders of the keyspace have applied that index.
                    type: boolean
                  clusterId:
                    description: The cluster that the numbers belong to.
                    type: string
                  mapVersion:
                    description: A version of the shard map without the CA.
                    format: int64
                    type: integer
                  metaIndex:
                    description: An index of the meta group's log that includes this version.
                    format: int64
                    type: integer
                required:
                - applied
                - clusterId
                - mapVersion
                - metaIndex
                type: object
              shards:
                default: []
                description: The shards, in order of their ranges; of many, those that need attention first.
                items:
                  description: One shard.
                  properties:
                    bytes:
                      description: Bytes that it holds, approximately.
                      format: int64
                      nullable: true
                      type: integer
                    hibernating:
                      description: Whether it is idle and hibernates.
                      type: boolean
                    id:
                      description: Raft group.
                      format: int64
                      type: integer
                    lag:
                      description: Approximate replication lag of its slowest voter, in log entries.
                      format: int64
                      nullable: true
                      type: integer
                    leader:
                      description: The leader's name.
                      nullable: true
                      type: string
                    range:
                      default: ""
                      description: "What it holds: the first key, and the first that it does not hold; of a hash keyspace, slots."
                      type: string
                    state:
                      default: ""
                      description: Serving, Starting, NoLeader, Splitting, Merging, Moving, Behind, or Unknown.
                      type: string
                    voters:
                      default: []
                      description: Names of the voters.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - id
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              shardsNotListed:
                description: Shards that exist and are not listed, because there are too many for one object.
                format: int32
                type: integer
              size:
                description: The same for people, such as 1.5G, in powers of 1024.
                nullable: true
                type: string
              standbyLagSeconds:
                description: "Of a standby that is loaded: by how many seconds it is behind its tenant's home at most, in steps that double from 30."
                format: int64
                nullable: true
                type: integer
              state:
                description: >-
                  Changes with each rollback and restore. A RaftRestore names it in
                  spec.replace.state.
                nullable: true
                type: string
              suggestedSplits:
                description: >-
                  Keys at which busy shards could be split. Empty with spec.maxShards, which
                  splits them.
                items:
                  description: A key at which a busy shard could be split.
                  properties:
                    key:
                      description: The key, as spec.partitioning.range.splitKeys has it.
                      type: string
                    reason:
                      description: Which shard is busy, and how much.
                      type: string
                  required:
                  - key
                  - reason
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - key
                x-kubernetes-list-type: map
              tenantUID:
                description: >-
                  The UID of the tenant that the layout had last. It stays through rollbacks and
                  restores.
                nullable: true
                type: string
              users:
                description: >-
                  The users of spec.auth that were applied last. They are deleted if that field
                  is removed.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: ShardLayout
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be at most 40 characters
          rule: size(self.metadata.name) <= 40
        - message: "with spec.service, metadata.name must be a DNS label that starts with a letter: the Service is named after it"
          rule: "!has(self.spec.service) || self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
        - message: "spec.clusterRef.name cannot change, except to status.movedTo: first move the keyspace by a migration"
          rule: >-
            self.spec.clusterRef.name == oldSelf.spec.clusterRef.name ||
            (has(oldSelf.status) && has(oldSelf.status.movedTo) && self.spec.clusterRef.name ==
            oldSelf.status.movedTo)
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      scale:
        specReplicasPath: .spec.shards
        statusReplicasPath: .status.currentShards
      status: {}
---
# Source: althing/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: althing-system:althing-operator
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
rules:
  
  - apiGroups: [""]
    resources: [configmaps, serviceaccounts, services]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims, pods]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [create, delete, get, patch]
  - apiGroups: [cert-manager.io]
    resources: [certificates/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [althing.dev]
    resources: [keyspaceclaims]
    verbs: [get, list, watch]
  - apiGroups: [althing.dev]
    resources: [raftclusterpools]
    verbs: [get, list, patch, watch]
  - apiGroups: [althing.dev]
    resources: [keyspacemigrations, raftclusters]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [althing.dev]
    resources: [shardlayouts]
    verbs: [create, delete, get, list, patch, update, watch]
  - apiGroups: [althing.dev]
    resources: [raftbackups, raftrestores]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [althing.dev]
    resources: [raftbackupschedules]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [althing.dev]
    resources: [raftrecoveries]
    verbs: [get, list, watch]
  - apiGroups: [althing.dev]
    resources: [keyspaceclaims/status, keyspacemigrations/status, raftclusterpools/status, raftbackups/status, raftbackupschedules/status, raftclusters/status, raftrecoveries/status, raftrestores/status, shardlayouts/status]
    verbs: [patch]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [create, delete, get, list, watch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [create, delete, get, list, patch, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get]
---
# Source: althing/templates/rbac.yaml
# To read the zone of a member's node, so that replicas of a shard are spread over zones. Nodes have no namespace, so an
# operator that watches only named namespaces has no such right.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: althing-system:althing-operator-nodes
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
# Source: althing/templates/rbac.yaml
# Users' rights on Althing's objects, aggregated into Kubernetes' own roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: althing-system:althing-operator-view
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [althing.dev]
    resources: [raftclusters, raftclusters/status, raftclusters/scale, raftrecoveries, raftrecoveries/status, shardlayouts, shardlayouts/status, shardlayouts/scale, keyspacemigrations, keyspacemigrations/status]
    verbs: [get, list, watch]
  - apiGroups: [althing.dev]
    resources: [raftbackups, raftbackups/status, raftbackupschedules, raftbackupschedules/status, raftrestores, raftrestores/status]
    verbs: [get, list, watch]
  - apiGroups: [althing.dev]
    resources: [keyspaceclaims, keyspaceclaims/status, raftclusterpools, raftclusterpools/status]
    verbs: [get, list, watch]
---
# Source: althing/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: althing-system:althing-operator-edit
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [althing.dev]
    resources: [raftclusters, raftclusters/scale, raftrecoveries, shardlayouts, shardlayouts/scale, raftbackups, raftbackupschedules, raftrestores, keyspacemigrations, keyspaceclaims, raftclusterpools]
    verbs: [create, delete, deletecollection, patch, update]
---
# Source: althing/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: althing-system:althing-operator
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: althing-system:althing-operator}
subjects: [{"kind":"ServiceAccount","name":"althing-operator","namespace":"althing-system"}]
---
# Source: althing/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: althing-system:althing-operator-nodes
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: althing-system:althing-operator-nodes}
subjects: [{"kind":"ServiceAccount","name":"althing-operator","namespace":"althing-system"}]
---
# Source: althing/templates/rbac.yaml
# The lease for the operators' leader election, and the Secret with the readers' certificate, are in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: althing-operator-lease
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create, get, update]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [althing-operator-reader]
    verbs: [create, get, patch]
---
# Source: althing/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: althing-operator-lease
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: althing-operator-lease}
subjects: [{"kind":"ServiceAccount","name":"althing-operator","namespace":"althing-system"}]
---
# Source: althing/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: althing-operator
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
spec:
  selector:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
  ports:
    - {name: metrics, port: 8080, targetPort: metrics}
---
# Source: althing/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: althing-operator
  namespace: althing-system
  labels:
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/instance: althing
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: althing-0.2.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: althing-operator
      app.kubernetes.io/instance: althing
  template:
    metadata:
      labels:
        app.kubernetes.io/name: althing-operator
        app.kubernetes.io/instance: althing
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: althing-0.2.0
    spec:
      serviceAccountName: althing-operator
      securityContext:
        # Without runAsUser: the image has a non-root user, and OpenShift refuses a user that the pod sets.
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: "localhost/althing-operator:0.2.0"
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: WATCH_NAMESPACE, value: ""}
            - {name: ALTHING_LEASE_NAME, value: "althing-operator"}
            - {name: ALTHING_NODE_IMAGE, value: "localhost/althing-node"}
            - {name: ALTHING_NODE_IMAGE_PULL_POLICY, value: "IfNotPresent"}
            - name: ALTHING_CLI_IMAGE
              value: "localhost/althing:0.2.0"
            - {name: ALTHING_MEMBER_USER, value: "auto"}
            - {name: ALTHING_ADMIN_PEERS, value: "[{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"$(POD_NAMESPACE)\"}},\"podSelector\":{\"matchLabels\":{\"app.kubernetes.io/instance\":\"althing\",\"app.kubernetes.io/name\":\"althing-operator\"}}},{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"monitoring\"}},\"podSelector\":{\"matchLabels\":{\"app.kubernetes.io/name\":\"prometheus\"}}}]"}
            - {name: ALTHING_OPEN_CLIENT_PORTS, value: "true"}
            - {name: ALTHING_LOG_FORMAT, value: "json"}
            - {name: RUST_LOG, value: "info"}
          ports:
            - {name: metrics, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      # Kubernetes' default is five minutes. If an operator's node is lost, it could repair nothing for that long.
      tolerations:
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: althing-operator
              app.kubernetes.io/instance: althing
---
# Source: althing/templates/deletion-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: deletion.althing.dev
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [althing.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [raftclusters]
      # Kubernetes deletes the objects of a definition without asking a policy.
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [customresourcedefinitions]
  matchConditions:
    - name: holds-tenants
      expression: >-
        request.resource.resource == 'raftclusters'
        ? oldObject.?status.?tenants.orValue(0) > 0
        : oldObject.metadata.name in ['raftclusters.althing.dev', 'shardlayouts.althing.dev', 'keyspaceclaims.althing.dev']
    - name: is-not-being-deleted
      expression: "!has(oldObject.metadata.deletionTimestamp)"
    - name: has-no-consent
      expression: "oldObject.metadata.?annotations[?'althing.dev/allow-deletion'].orValue('') != 'true'"
  validations:
    - expression: "request.resource.resource != 'raftclusters' || has(namespaceObject.metadata.deletionTimestamp)"
      reason: Forbidden
      messageExpression: >-
        'this cluster holds ' + string(oldObject.status.tenants) + ' tenant(s) besides default, counting retained ones and deleted ones
        in their grace period. Move them first, or consent to their end: kubectl annotate raftcluster ' + oldObject.metadata.name
        + ' --namespace ' + oldObject.metadata.namespace + ' althing.dev/allow-deletion=true'
    - expression: "request.resource.resource == 'raftclusters'"
      reason: Forbidden
      messageExpression: >-
        'this would delete all objects of the kind, and stop their tenants. To consent: kubectl annotate crd '
        + oldObject.metadata.name + ' althing.dev/allow-deletion=true'
---
# Source: althing/templates/deletion-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: deletion.althing.dev
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
spec:
  policyName: deletion.althing.dev
  validationActions: [Deny]
