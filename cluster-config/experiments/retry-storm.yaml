# A metastable failure (Bronson et al., HotOS 2021). One member can take 100 writes a second, and gets 70. A surge of one
# second fills its queue until every request times out. Each is then sent three times, and 210 a second keep the queue full.
# The main figure is goodput-over-time, of `--figures DIR`.
name: retry-storm
question: Which settings end a retry storm that has outlasted its trigger?
leader: n1
work: { request: 10ms, message: 0us, kilobyte: 0us }
load:
  writesPerSecond: 70
  via: n1
  timeout: 1s
  retries: 2
  changes: [{ at: 5s, for: 1s, writesPerSecond: 300 }]
duration: 30s
variants:
  - { name: two retries }
  - { name: no surge, load: { changes: null } }
  - { name: back-off, load: { backoff: 500ms } }
  - { name: retry budget, load: { retryBudget: 10% } }
  - { name: short queue, work: { queue: 50 } }
  - { name: long timeout, load: { timeout: 5s } }
seeds: 5
measures: [finalGoodput, goodput, sentPerSecond, queuedRequests]
expect:
  - { variant: two retries, measure: finalGoodput, below: 1 }
  # It delays the retries, and makes none fewer.
  - { variant: back-off, measure: finalGoodput, below: 1 }
  - { variant: no surge, measure: finalGoodput, above: 60 }
  - { variant: retry budget, measure: finalGoodput, above: 60 }
  - { variant: short queue, measure: finalGoodput, above: 60 }
  - { variant: long timeout, measure: finalGoodput, above: 60 }
