# The tables of each result file in docs/bench. `rows` points to the records (default: the whole file).
# A column is `heading = template`; src/figures/cell.rs explains templates.
etcd:
  - rows: /lines
    columns: |
      case = {case}
      clients = {clients}
      Althing, requests/s = {althing/rounds}
      etcd, requests/s = {etcd/rounds}
      ratio = {throughputRatio}
      p50, ms = {althing/p50Ms} / {etcd/p50Ms}
      p99, ms = {althing/p99Ms} / {etcd/p99Ms}
      CPU per request, µs = {althing/serverCpuUsPerRequest} / {etcd/serverCpuUsPerRequest}
      RSS, MiB = {althing/rssMib} / {etcd/rssMib}
scale:
  - rows: /lines
    columns: |
      workload = {workload}
      system = {system}
      members = {members}
      shards = {shards}
      requests/s = {rounds}
      ratio = {ratio}
      CPU, µs = {cpuUs}
      messages = {messages}
      syncs = {syncs}
      wake-ups = {wakeups}
shards:
  - rows: /lines
    columns: |
      disk = {disk}
      shards = {shards}
      puts/s = {rounds}
      p50, ms = {p50Ms}
      p99, ms = {p99Ms}
      CPU per put, µs = {serverCpuUsPerRequest}
      fsyncs per put = {fsyncsPerRequest}
idle:
  - rows: /lines
    columns: |
      case = {name}
      % of one core, all members = {rounds}
      wake-ups/s = {wakesPerSecond}
      RSS, MiB = {rssMib}
  - columns: |
      memory per replica, KiB = {rssKibPerReplica}
      put to a hibernating shard, p50, ms = {writes/asleep/p50Ms}
      to an active one = {writes/awake/p50Ms}
reads:
  - rows: /modes
    columns: |
      mode = {mode}
      mean read, ms = {rounds}
      mean write, ms = {meanWriteMs}
      local reads, % = {localShare:percent}
watchers:
  - rows: /lines
    columns: |
      system = {system}
      puts/s = {allRead/rounds} / {someStuck/rounds}
      put to event, p99, ms = {allRead/delayP99Ms} / {someStuck/delayP99Ms}
      RSS, MiB = {allRead/rssMib} / {someStuck/rssMib}
leases:
  - rows: /lines
    columns: |
      system = {system}
      leases lost = {renewals/lost}
      keep-alive p50 / p99, ms = {renewals/before/p50Ms} / {renewals/before/p99Ms}
      slowest after failover, ms = {renewals/after/slowestMs}
      mass expiry, s = {expiry/allGoneSeconds}
      put p99 before / during it, ms = {expiry/putsBefore/p99Ms} / {expiry/putsMeanwhile/p99Ms}
large:
  - rows: /lines
    columns: |
      system = {system}
      writing, s = {writeSeconds}
      RSS, MiB = {written/rssMib}
      disk, MiB = {written/diskMib}
      listing = {listedKeys} keys in {listSeconds} s
      compaction, s = {compactionSeconds}
      put p99 before / during / after it, ms = {puts/all/before/p99Ms} / {puts/all/meanwhile/p99Ms} / {puts/all/after/p99Ms}
      restart, s = {restartSeconds}
large-20-million:
  - rows: /lines
    columns: |
      system = {system}
      writing, s = {writeSeconds}
      RSS, MiB = {written/rssMib}
      disk, MiB = {written/diskMib}
      listing = {listedKeys} keys in {listSeconds} s
      compaction, s = {compactionSeconds}
      restart, s = {restartSeconds}
backup:
  - rows: /lines
    columns: |
      to = {to}
      backup, s = {backup/seconds}
      restore, s = {restore/seconds}
      RSS of the CLI, MiB = {backup/rssMib}
      puts/s before / during the backup = {putsBefore/perSecond} / {putsMeanwhile/perSecond}
      keys compared = {compared}
operator:
  - rows: /phases
    columns: |
      phase = {phase}
      duration, s = {seconds}
      % of one core = {cpuPercent}
      RSS, MiB = {rssMib}
      reconcile p99, ms = {p99Ms}
      API requests/min = {requestsPerMinute}
sql:
  - columns: |
      full scan = {scan/rows} rows in {scan/seconds} s
      with a key filter = {filtered/rows} rows in {filtered/seconds} s
      peak memory, MiB = {scan/peakMib}
forecast:
  - rows: /lines
    columns: |
      limit = {limit}
      compaction interval, min = {compactionMinutes}
      error halfway, % = {atHalf/error:percent}
      error at three quarters, % = {atThreeQuarters/error:percent}
why:
  - columns: |
      right cause among the first three, % = {share:percent}
      false alarms per hour = {quiet/alarmsPerHour}
alerts:
  - rows: /runs
    columns: |
      alert = {alert}
      fault = {fault}
      `for` = {for}
      shortened to = {cutTo}
      fired after, s = {fired/afterSeconds}
alerts-quiet:
  - rows: /raised
    columns: |
      alert = {alert}
      longest pending, s = {pendingSeconds}
      fired = {fired}
profile:
  - columns: |
      system = {system}
      p50, ms = {p50Ms}
      CPU, µs = {cpuUsPerRequest}
      in the kernel, % = {shares/kernel}
      context switches = {counts/contextSwitches}
      system calls = {counts/systemCalls}
