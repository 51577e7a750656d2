# The stories of larger.sim.test.ts. The first five each had a counterexample in 0.6.0.
name: growing in the middle of a rollout
setup: ../../../cluster-config/experiments/actors/deployment.yaml
story: [{ image: Deployment/web, to: 'app:2' }, { scale: Deployment/web, replicas: 3 }]
lag: 0
---
name: an undone rollout
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
story: [{ image: Deployment/web, to: 'app:2' }, { undo: Deployment/web }]
---
name: an undone rollout with Recreate
setup: ../../../cluster-config/experiments/actors/recreate.yaml
story: [{ image: Deployment/web, to: 'app:2' }, { undo: Deployment/web }]
lag: 0
---
name: a create whose answer is lost, and whose repetition is refused
story: [{ apply: ../../../cluster-config/experiments/actors/recreate.yaml }]
faults: { lostAnswers: 1, refusedWrites: 1 }
---
name: a Job that is suspended while its last Pod succeeds
story:
  [
    { apply: ../../../cluster-config/experiments/actors/job.yaml },
    { patch: Job/report, with: { spec: { suspend: true } } },
  ]
lag: 0
---
name: a rollout that gets stuck, and is paused
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
story:
  - { image: Deployment/web, to: 'app:broken' }
  - { patch: Deployment/web, with: { spec: { paused: true } } }
neverReady: ['app:broken']
faults: { earlyTimers: 1 }
lag: 0
---
name: a Deployment whose node is lost
setup:
  [../../../cluster-config/experiments/actors/one-pod.yaml, ../../../cluster-config/experiments/actors/service.yaml]
faults: { lostNodes: 1 }
lag: 1
---
name: a new Service whose Pod crashes
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
story: [{ apply: ../../../cluster-config/experiments/actors/service.yaml }]
faults: { lostAnswers: 1, crashes: 1 }
---
name: an undone rollout of a StatefulSet
setup: ../../../cluster-config/experiments/actors/statefulset.yaml
story: [{ image: StatefulSet/db, to: 'db:2' }, { undo: StatefulSet/db }]
faults: { leaderChanges: 1, refusedWrites: 1 }
---
name: a Job that loses a Pod and an answer
story: [{ apply: ../../../cluster-config/experiments/actors/job.yaml }]
faults: { lostAnswers: 1, lostPods: 1, leaderChanges: 1 }
---
name: a Job that is deleted
story: [{ apply: ../../../cluster-config/experiments/actors/job.yaml }, { delete: Job/report }]
lag: 0
