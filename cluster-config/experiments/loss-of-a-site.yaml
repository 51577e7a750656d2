# One of three sites loses its power, and comes back. How long are replicas missing, and does it help to pack them into few clusters?
name: loss-of-a-site
question: How soon do all replicas run again after the loss of a site?
tier: federation
sites: { amsterdam: 1, berlin: 1, cairo: 1 } # clusters with their nodes
network: { delay: 15ms, jitter: 5ms } # between the sites, one way
pods: { replicas: 6 }
duration: 90s
faults:
  - { at: 5s, power: any, for: 60s }
vary:
  clusterGraceMs: [5000, 20000]
  replicaDivisionPreference: [Weighted, Aggregated]
seeds: 6
measures: [replacedMs, missingPodSeconds, mostLostPods]
expect:
  - { variant: clusterGraceMs=5000 replicaDivisionPreference=Weighted, measure: replacedMs, above: 5500, below: 12000 }
  - {
      variant: clusterGraceMs=20000 replicaDivisionPreference=Weighted,
      measure: replacedMs,
      above: 24000,
      below: 27000,
    }
  - {
      variant: clusterGraceMs=5000 replicaDivisionPreference=Weighted,
      measure: mostLostPods,
      of: max,
      above: 1,
      below: 3,
    }
