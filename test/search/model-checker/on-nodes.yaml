# The stories of conformance.sim.test.ts.
name: a rollout behind a Service
setup:
  [../../../cluster-config/experiments/actors/deployment.yaml, ../../../cluster-config/experiments/actors/service.yaml]
story: [{ image: Deployment/web, to: 'app:2' }]
faults: { leaderChanges: 1 }
pods: stepwise
---
name: a rollout with Recreate that is reverted
setup: ../../../cluster-config/experiments/actors/recreate.yaml
story: [{ image: Deployment/web, to: 'app:2' }, { image: Deployment/web, to: 'app:1' }]
pods: stepwise
---
name: a rollout of a StatefulSet
setup: ../../../cluster-config/experiments/actors/statefulset.yaml
story: [{ image: StatefulSet/db, to: 'db:2' }]
faults: { leaderChanges: 1 }
pods: stepwise
---
name: a Job
story: [{ apply: ../../../cluster-config/experiments/actors/job.yaml }]
faults: { leaderChanges: 1 }
pods: stepwise
