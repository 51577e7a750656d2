# Each new Pod is written several times, and each write goes to two followers and to the Pod's agent. A new leader must
# also get the writes that the old one had not committed, over the same links.
name: burst-on-a-thin-link
question: How long does a burst of Pods take on thin links, and what does the loss of the leader add?
tier: nodes
agents: 3
work: fitted
pods: { replicas: 3, cpu: 10, starts: 1, burst: 50 }
duration: 5s
vary:
  network.bandwidth: [2Mbit, 10Mbit, 100Mbit]
  faults: { calm: [], leader lost: [{ at: 400ms, power: leader }] }
seeds: 4
measures: [burstMs, podStartMs, elections, queuedLinkBytes]
