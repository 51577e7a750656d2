# "LeaseGuard: Raft Leases Done Right" (Davis, Demirbas and Deng, arXiv 2512.15659). We compare with its abstract: a read needs no
# round trip, and a new leader answers 99 % of the reads at once, where other leases let it answer none.
# Ours, with four seeds: 1,318 reads wait for more than 450 ms if a new leader needs a lease of its own, and 2 if it inherits the
# old one, so 99.8 % are spared. The main figure is reads-over-time, of `--figures DIR`.
#
# Where ours differs: all keys are equally likely, and a write is replicated within 3 ms, so few keys are in limbo. Two of three
# reads come through a follower, and pay for that trip. The paper's tenfold throughput of writes is not repeated here.
name: lease-reads
question: How many reads does a new leader answer while it waits for the lease of the old one?
leader: n1
network: { delay: 1ms }
load: { writesPerSecond: 300, readsPerSecond: 600, keys: 1000 }
duration: 2500ms
faults: [{ at: 500ms, kill: leader, for: 5s }]
vary:
  core:
    quorum reads: ../cores/raft.ts
    own lease only: ../cores/leaseguard.ts#ownLeaseOnly
    LeaseGuard: ../cores/leaseguard.ts
# The random faults include jumps of clocks, which this protocol does not claim to survive.
safety: { seeds: 0 }
seeds: 20
measures: [readMs, writeMs, staleReads]
expect:
  - { measure: staleReads, of: max, below: 1 }
  - { variant: own lease only, measure: readMs, of: p90, above: 600 }
  - { variant: LeaseGuard, measure: readMs, of: p90, below: 150 }
  - { variant: LeaseGuard, measure: readMs, of: median, below: 3 }
  - { variant: quorum reads, measure: readMs, of: median, above: 4 }
