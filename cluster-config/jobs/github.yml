# A matrix for GitHub Actions. Copy it to .github/workflows/ of a project that has experiment.yaml, and Kontiki among its packages.
name: experiment
on: workflow_dispatch
permissions: { contents: read }
jobs:
  shard:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]
    steps:
      - uses: actions/checkout@v5
      - run: npm ci
      - run: npx kontiki lab run experiment.yaml --results results --shard ${{ matrix.shard }}/${{ strategy.job-total }}
      - if: always()
        uses: actions/upload-artifact@v6
        with: { name: 'shard-${{ matrix.shard }}', path: results, overwrite: true }
  report:
    needs: shard
    # The report names the shards that have failed.
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: npm ci
      - uses: actions/download-artifact@v7
        with: { pattern: 'shard-*', path: shards }
      - run: npx kontiki lab compare experiment.yaml --merge shards --html report.html
      - if: always()
        uses: actions/upload-artifact@v6
        with: { name: report, path: report.html, overwrite: true }
