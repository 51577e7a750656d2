# Each change gets the stages of `.ci/run`, as parallel jobs. Each night the same script runs `npm run test:long` instead, and the
# simulator searches each of its worlds with a new seed.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 90 }}
    strategy:
      fail-fast: false
      matrix:
        stages: >-
          ${{ fromJSON(github.event_name == 'schedule' && '["test:long --jobs 3"]' ||
          '["check test", "test:sim", "kubernetes-sample", "test:integration", "test:e2e"]') }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build earlier releases from the history.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v3
      # Ubuntu denies them to every process without CAP_SYS_ADMIN, also in a privileged container. Tests run nodes as `nobody`.
      - name: Allow user namespaces for ordinary users
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Test
        env:
          STAGES: ${{ matrix.stages }}
        # The script needs Debian, and root with all rights for namespaces, mounts and an engine of its own. Overlay file systems
        # cannot be nested, so /tmp is a volume.
        run: |
          docker run --rm --init --privileged --cgroupns=host -v /dev:/dev -v /tmp \
            -v "$PWD:/kontiki" -v "$(command -v micromamba):/usr/local/bin/micromamba:ro" -w /kontiki \
            node:26-bookworm bash -c 'git config --global safe.directory /kontiki && bash .ci/run $0' "$STAGES"

  search:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        world:
          [
            core,
            replicas,
            store,
            log,
            wire,
            volume/replication,
            volume/process,
            volume/shared,
            backups/places,
            backups/restores,
            visits,
            federation,
            actors,
            host,
          ]
    steps:
      - uses: actions/checkout@v5
      - run: npm ci --no-audit --no-fund
      - name: Search with the date as the seed
        env:
          WORLD: ${{ matrix.world }}
        run: |
          seed=$(date -u +%Y%m%d)
          echo "kontiki sim --search --world $WORLD --seed $seed --minutes 20"
          npm run -s kontiki -- sim --search --world "$WORLD" --seed "$seed" --minutes 20 --json case.json
      - name: Keep the case, for kontiki lab replay
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: case-${{ strategy.job-index }}
          path: case.json
