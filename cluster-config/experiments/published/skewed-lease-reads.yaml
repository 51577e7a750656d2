# lease-reads.yaml has LeaseGuard's easy case. A new leader must hold back the reads of keys whose last writes may not be committed, and
# with a skew, those are the keys that are read most. The authors draw 100 such writes from 1,000 keys, and publish the results in
# github.com/muratdem/RaftLeaderLeases (Python/skewness_experiment.py, and its CSV). We compare with those, not with the paper's text.
# Here the protocol itself leaves about as many writes open: 2,000 a second for a round trip of 50 ms.
#
#   Skew                          0        1       2
#   Reads that are answered       90.5 %   50.1 %  6.8 %
#   Ours, with four seeds         88 %     48 %    4 %
#
# Ours is the level of the figure reads-over-time from the election's backlog to 1.08 s, divided by the rate of the reads.
name: skewed-lease-reads
question: How much of LeaseGuard's gain is left if a few keys get most requests?
leader: n1
core: ../cores/leaseguard.ts
network: { delay: 25ms }
load: { writesPerSecond: 2000, readsPerSecond: 1000, keys: 1000 }
duration: 1200ms
faults: [{ at: 200ms, kill: leader, for: 5s }]
vary:
  load.skew: [0, 1, 2]
# The random faults include jumps of clocks, which this protocol does not claim to survive.
safety: { seeds: 0 }
seeds: 20
measures: [readMs, staleReads]
expect:
  - { measure: staleReads, of: max, below: 1 }
  - { variant: load.skew=2, measure: readMs, moreThan: load.skew=0 }
