name: Scheduled

on:
  schedule:
    - cron: "17 2 * * 1,4"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    strategy:
      fail-fast: false
      matrix:
        # The source builds have the newest Kubernetes.
        tools: [prebuilt, source]
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run --all
      tools: ${{ matrix.tools }}

  # Not a check of a commit, because its result changes from day to day.
  advisories:
    uses: ./.github/workflows/run.yml
    with:
      command: cargo xtask setup && cargo xtask advisories
