name: Run a command

on:
  workflow_call:
    inputs:
      command:
        description: Runs as root, because the test bed creates namespaces, mounts and cgroups
        type: string
        required: true
      tools:
        description: The value of ALTHING_TOOLS
        type: string
        default: prebuilt
      name:
        description: Tells the logs of this job from those of others in the same run
        type: string
        default: checks

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    env:
      ALTHING_TOOLS: ${{ inputs.tools }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-go@v6
        with:
          go-version-file: e2e/cluster/etcd/go.mod
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/althing/bin
            ~/.cargo/registry
          key: ${{ inputs.tools }}-${{ hashFiles('**/Cargo.lock', 'e2e/**/go.sum', 'e2e/**/package-lock.json', 'e2e/harness/src/prebuilt.rs', 'e2e/xtask/src/tool.rs') }}
          restore-keys: ${{ inputs.tools }}-
      - name: Make room for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash -c "$COMMAND"
      - name: Let the runner read the cache and the logs
        if: always()
        run: |
          sudo mkdir -p ~/.cache/althing ~/.local/state/althing/failed
          sudo chown -R "$USER" ~/.cargo ~/.cache/althing ~/.local/state/althing/failed
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-bed-logs-${{ inputs.name }}
          path: ~/.local/state/althing/failed
          if-no-files-found: ignore
