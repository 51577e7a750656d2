# Which guarantee needs which safeguard of the host?
#   kontiki sim --search --exhaustive --safeguards --file cluster-config/experiments/actors/safeguards.yaml
# An actor that does not wait for its own writes can repeat them without end, so the lag and the Pods are bounded.
name: StatefulSet
setup: statefulset.yaml
story: [{ image: StatefulSet/db, to: 'db:2' }]
faults: { leader-change: 1, lost-answer: 1 }
exhaustive: { lag: 1 }
---
name: Service
setup:
  apiVersion: v1
  kind: Pod
  metadata: { name: web, labels: { app: web } }
  spec: { containers: [{ name: main, image: 'app:1' }] }
story: [{ apply: service.yaml }, { delete: Pod/web }]
faults: { leader-change: 1, lost-answer: 1 }
exhaustive: { lag: 2 }
---
name: Job
story: [{ apply: job.yaml }]
faults: { leader-change: 1, lost-answer: 1 }
exhaustive: { lag: 1, maxPods: 2 }
