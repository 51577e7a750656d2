# HashiCorp Consul and others (hashicorp/raft issue 503): the leader's disk hangs and gives no error. Heartbeats need no disk, so the
# leader stays, and nothing is ever written.
name: hung-disk
question: The leader's disk takes nothing and reports nothing. When do writes go on?
members: 3
load: { writesPerSecond: 50 }
duration: 12s
faults:
  - { at: 1s, hung-disk: leader, for: 9s, restart: false }
vary:
  diskHangMs: [2000, 600000]
seeds: 30
measures: [writeMs, writes, leaderlessMs]
# Writes that the hung member has taken wait until its disk answers again.
expect:
  - { variant: diskHangMs=2000, measure: writeMs, lessThan: diskHangMs=600000 }
  - { variant: diskHangMs=2000, measure: writeMs, of: p90, below: 200 }
  - { variant: diskHangMs=600000, measure: writeMs, of: p90, above: 4000 }
