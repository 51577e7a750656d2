# The measurement of the Raft paper (Ongaro and Ousterhout 2014, section 9.3, figure 16): how long does it take to find out that a
# leader has crashed, and to have another? The leader crashes after a heartbeat to all, its followers have logs of different lengths,
# and it stays down until there is a new one. Times in ms, of about 240 crashes for each line; `--seeds 50` gives the paper's 1,000.
#
#   Election timeout       Published              Median   Mean   Worst
#   150-155 ms             median 287                285    388    2415
#   150-175 ms                                       147    164     465
#   150-200 ms             worst 513                 149    159     496
#   150-300 ms                                       178    188     575
#   50-100 ms                                         74     77     178
#   25-50 ms                                          47     51     152
#   12-24 ms               mean 35, worst 152         40     43     122
#   150-300 ms, our rules                            186    187     291
#
# It takes longest when votes are split: the others learn of a candidate 3 ms after its timeout, and each member that times out within
# these 3 ms becomes a candidate, too. With the paper's rules, a member that has refused its vote may time out and unseat the new leader
# at once. Those short gaps are no failovers, and are counted as `unseatings`.
name: raft-figure-16
question: How much randomness do election timeouts need, and how short may they be?
members: 5
# A round of votes takes about 10 ms: a sync and two ways.
network: { delay: 3ms, jitter: 1ms }
disk: { sync: 4ms }
duration: 20s
faults:
  - { every: 1s, last-heartbeat: leader }
settings: { tickMs: 0.5 }
rules: ./rules/paper.ts
# Heartbeats come at half of the shortest timeout.
variants:
  - { name: 150-155 ms, settings: { electionMs: 150, electionSpread: 0.0334, heartbeatMs: 75 } }
  - { name: 150-175 ms, settings: { electionMs: 150, electionSpread: 0.1667, heartbeatMs: 75 } }
  - { name: 150-200 ms, settings: { electionMs: 150, electionSpread: 0.3334, heartbeatMs: 75 } }
  - { name: 150-300 ms, settings: { electionMs: 150, electionSpread: 1, heartbeatMs: 75 } }
  - { name: 50-100 ms, settings: { electionMs: 50, electionSpread: 1, heartbeatMs: 25 } }
  - { name: 25-50 ms, settings: { electionMs: 25, electionSpread: 1, heartbeatMs: 12.5 } }
  - { name: 12-24 ms, settings: { electionMs: 12, electionSpread: 1, heartbeatMs: 6 } }
  - { name: 150-300 ms with our rules, rules: today, settings: { electionMs: 150, electionSpread: 1, heartbeatMs: 75 } }
safety: { seeds: 0 }
seeds: 12
measures: [failoverMs, elections, unseatings]
expect:
  - { variant: 150-155 ms, measure: failoverMs, above: 290, below: 390 }
  - { variant: 150-155 ms, measure: failoverMs, of: max, above: 1000 }
  - { variant: 150-175 ms, measure: failoverMs, above: 155, below: 195 }
  - { variant: 150-200 ms, measure: failoverMs, above: 143, below: 175 }
  - { variant: 150-300 ms, measure: failoverMs, above: 168, below: 206 }
  - { variant: 50-100 ms, measure: failoverMs, above: 71, below: 87 }
  - { variant: 25-50 ms, measure: failoverMs, above: 46, below: 57 }
  - { variant: 12-24 ms, measure: failoverMs, above: 39, below: 48 }
  - { variant: 12-24 ms, measure: failoverMs, of: p99, above: 75, below: 125 }
  - { variant: 150-300 ms with our rules, measure: failoverMs, above: 168, below: 206 }
