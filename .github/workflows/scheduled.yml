name: Scheduled

on:
  schedule:
    - cron: "17 2 * * 1,4"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        part: [kubernetes, release, upgrades, tenants, migrations, backups, sites, etcd, applications, search, simulator, durability, limits, sql, web, tools]
        tools: [prebuilt]
        # The source builds have the newest Kubernetes.
        include:
          - {part: kubernetes, tools: source}
          - {part: etcd, tools: source}
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run long ${{ matrix.part }} --seed new
      tools: ${{ matrix.tools }}
      name: ${{ matrix.part }}-${{ matrix.tools }}

  # Not a check of a commit, because its result changes from day to day.
  advisories:
    uses: ./.github/workflows/run.yml
    with:
      command: cargo xtask setup --landing && cargo xtask advisories
