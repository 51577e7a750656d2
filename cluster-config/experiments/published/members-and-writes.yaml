# "Rearchitecting Kubernetes for the Edge" (Jeffery, Howard and Mortier, EdgeSys 2021). We compare with its abstract: in larger etcd
# clusters, writes take significantly longer, and their throughput falls similarly. Ours, with four seeds and a leader that is fully busy:
#
#   Members           1      3      5      7      9
#   A write, in ms    15.4   17.4   18.0   18.7   19.9
#   Writes a second   1040   928    896    864    816
#
# The direction is the same. The size depends on the cost of a message, of which the fitted one is a low estimate: nine members write
# 12 % less than three, and 28 % less with `work: { message: 200us }`. The fitted cost of a request is that of a write through the
# Kubernetes API; `work: { request: 50us }` is closer to a bare store. Without `via: n1`, even the direction depends on these costs.
name: members-and-writes
question: How do the latency and the throughput of writes change with the number of members?
leader: n1
work: fitted
load: { writers: 16, think: 0.1ms, via: n1, valueBytes: 1000 }
duration: 1s
vary:
  members: [1, 3, 5, 7, 9]
seeds: 6
measures: [writeMs, writes]
expect:
  - { variant: members=3, measure: writeMs, above: 16.5, below: 18.3 }
  - { variant: members=9, measure: writeMs, above: 19, below: 21 }
  - { variant: members=3, measure: writes, above: 880, below: 980 }
  - { variant: members=9, measure: writes, above: 770, below: 860 }
