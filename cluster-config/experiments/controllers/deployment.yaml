name: deployment
question: Does the built-in controller of Deployments survive every fault during a rollout?
controller: { builtIn: deployment }
# A controller that never sees a template makes no ReplicaSet for it, so the history of revisions differs. Kubernetes does the same.
expect: [missed-state]
story:
  - apply:
      apiVersion: apps/v1
      kind: Deployment
      metadata: { name: web }
      spec:
        replicas: 3
        selector: { matchLabels: { app: web } }
        template:
          metadata: { labels: { app: web } }
          spec:
            containers: [{ name: main, image: 'app:1' }]
  - patch: Deployment/web
    with: { spec: { template: { spec: { containers: [{ name: main, image: 'app:2' }] } } } }
  - { scale: Deployment/web, replicas: 1 }
