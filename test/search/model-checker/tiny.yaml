# The stories of reductions.sim.test.ts.
name: a rollout
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
story: [{ image: Deployment/web, to: 'app:2' }]
lag: 1
---
name: a Job with a lost answer
story: [{ apply: ../../../cluster-config/experiments/actors/job.yaml }]
faults: { lostAnswers: 1 }
---
name: a StatefulSet whose Pods are replaced
setup: ../../../cluster-config/experiments/actors/statefulset.yaml
story: [{ image: StatefulSet/db, to: 'db:2' }]
faults: { leaderChanges: 1 }
---
name: a Deployment whose status returns to what it was
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
faults: { lostPods: 1 }
