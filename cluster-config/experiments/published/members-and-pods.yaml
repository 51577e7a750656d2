# "Rearchitecting Kubernetes for the Edge" (Jeffery, Howard and Mortier, EdgeSys 2021) says in its abstract that the latency of etcd's
# writes, which grows with its members, is felt in the requests of Kubernetes. members-and-writes.yaml repeats the first half.
# This file follows the effect up to a Pod. The main figure is podStartMs-curve, of `--figures DIR`.
#
# Where ours differs: on an idle cluster the number of the members costs a Pod about a tenth, from one member to seven.
# Their places cost far more. With a majority 10 ms away, a start takes almost twice as long, since it waits for a chain of commits.
name: members-and-pods
question: How long does a Pod take to start, by the number of the members and by their places?
tier: nodes
leader: n1
agents: 1
settings: { voters: 7 }
work: fitted
network: { betweenPlaces: 10ms }
pods: { replicas: 1, starts: 3 }
duration: 5s
vary:
  members: [1, 3, 5, 7]
  places:
    one site: { here: n1 n2 n3 n4 n5 n6 n7 a1 clients }
    three sites: { here: n1 n4 n7 a1 clients, east: n2 n5, west: n3 n6 }
seeds: 3
measures: [podStartMs]
expect:
  - { variant: members=1 one site, measure: podStartMs, above: 140, below: 175 }
  - { variant: members=7 one site, measure: podStartMs, above: 140, below: 190 }
  - { variant: members=3 three sites, measure: podStartMs, above: 220, below: 340 }
  - { variant: members=7 three sites, measure: podStartMs, above: 220, below: 340 }
