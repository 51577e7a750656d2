# The stories of reduced-graph.sim.test.ts. Each meets another condition of a reduction.
name: a rollout with a leader change
setup: ../../../cluster-config/experiments/actors/deployment.yaml
story: [{ image: Deployment/web, to: 'app:2' }]
faults: { leader-change: 1 }
---
name: Recreate, whose Deployment reads the Pods only after a patch
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
story:
  - { patch: Deployment/web, with: { spec: { strategy: { type: Recreate, rollingUpdate: null } } } }
  - { image: Deployment/web, to: 'app:2' }
---
name: a ReplicaSet that chooses among Pods that are starting
setup:
  - apiVersion: apps/v1
    kind: ReplicaSet
    metadata: { name: web }
    spec:
      replicas: 0
      selector: { matchLabels: { app: web } }
      template: { metadata: { labels: { app: web } }, spec: { containers: [{ name: main, image: 'app:1' }] } }
story: [{ scale: ReplicaSet/web, replicas: 3 }, { scale: ReplicaSet/web, replicas: 1 }]
---
name: a Service whose Pod is replaced
setup:
  [../../../cluster-config/experiments/actors/one-pod.yaml, ../../../cluster-config/experiments/actors/service.yaml]
faults: { lost-pod: 1 }
---
name: a Deployment that is deleted
setup: ../../../cluster-config/experiments/actors/one-pod.yaml
story: [{ delete: Deployment/web }]
exhaustive: { lag: 1 }
---
name: a StatefulSet on a lost node
setup: ../../../cluster-config/experiments/actors/statefulset.yaml
story: [{ image: StatefulSet/db, to: 'db:2' }]
faults: { lost-node: 1 }
exhaustive: { lag: 1 }
---
name: a Job with a refused write
story: [{ apply: ../../../cluster-config/experiments/actors/job.yaml }]
faults: { leader-change: 2, refused-write: 1, lost-answer: 1 }
---
name: a DaemonSet's rollout
setup: ../../../cluster-config/experiments/actors/daemon-set.yaml
story: [{ image: DaemonSet/agent, to: 'agent:2' }]
faults: { leader-change: 1 }
---
name: a rollout beside a budget
setup:
  - ../../../cluster-config/experiments/actors/one-pod.yaml
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: { name: web }
    spec: { maxUnavailable: 1, selector: { matchLabels: { app: web } } }
story: [{ image: Deployment/web, to: 'app:2' }]
faults: { leader-change: 1 }
