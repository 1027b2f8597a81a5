# The tables of each result file in docs/bench. `rows` points to the records (default: the whole file).
# A column is `heading = template`; src/figures/cell.rs explains templates.
# `only` chooses records by what the template `by` gives for them.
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
tenants:
  - rows: /hosted
    columns: |
      system = {system}
      processes = {processes}
      memory, MiB = {memoryMib}
      CPU, % of a core = {cpuPercent}
      disk, MiB = {diskMib}
  - rows: /phases
    columns: |
      neighbour's load, times its limit = {times}
      its refused requests/s = {refusedPerSecond}
      others' p50, ms = {p50Ms}
      others' p99, ms = {p99Ms}
      p99 ratio = {p99Ratio}
tenants-12:
  - rows: /lines
    by: "{phase}: {figure}"
    only: |
      steady: cores
      steady: anonymous memory, MiB
      steady: p99, ms
      list-flood: p99, ms
      list-flood: bulk requests
      value-flood: p99, ms
      value-flood: bulk requests
    columns: |
      12 tenants = {phase}: {figure}
      Althing = {althing/rounds}
      an etcd each = {etcd/rounds}
tenants-100:
  - rows: /lines
    by: "{phase}: {figure}"
    only: |
      steady: cores
      steady: anonymous memory, MiB
      steady: p99, ms
      connections: CPU, all against few
      connections: p99, all against few
      connections: memory of a connection, KiB
      storm: seconds
      storm: p99, % of the duration
      storm: elections
      storm: ended watches
      storm: failed small requests
      return: seconds since the return
      return: elections
      return: ended watches
      return: failed small requests
    columns: |
      100 tenants = {phase}: {figure}
      Althing = {althing/rounds}
watchers:
  - rows: /lines
    columns: |
      system = {system}
      puts/s = {allRead/rounds} / {someStuck/rounds}
      put to event, p99, ms = {allRead/delayP99Ms} / {someStuck/delayP99Ms}
      RSS, MiB = {allRead/rssMib} / {someStuck/rssMib}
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
capacity-4096:
  - columns: |
      live, MiB = {written/liveMib}
      anonymous memory, MiB = {anonymousMib}
      cold start, s = {start/seconds}
      its reads; MiB = {start/reads}; {start/readMib}
      cold read of all values, s = {fullRead/seconds}
      its reads = {fullRead/reads}
capacity-20480:
  - columns: |
      live, MiB = {written/liveMib}
      all files, MiB = {written/volumeMib}
      anonymous memory, MiB = {anonymousMib}
      cold start, s = {start/seconds}
      its reads; MiB = {start/reads}; {start/readMib}
capacity-410:
  - rows: /updates
    columns: |
      live, MiB = {liveMib}
      the store's files over that = {ratio}
      all files, MiB = {volumeMib}
