# May a rollout go on without waiting for the ReplicaSets' statuses? It may not: this story has a counterexample.
name: an eager rollout
setup: deployment.yaml
story:
  - image: Deployment/web
    to: app:2
faults: { leader-change: 1 }
lifecycle: eager-lifecycle.js
invariants: invariants.js
