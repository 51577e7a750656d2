controller: { builtIn: all }
nodes: 2
setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      replicas: 2
      selector: { matchLabels: { app: web } }
      template:
        metadata: { labels: { app: web } }
        spec: { containers: [{ name: main, image: app }] }
story:
  # Only Pods that are older than the verdict are moved.
  - patch: Node/pretended-1
    subresource: status
    with:
      status:
        conditions:
          - { type: Ready, status: 'True' }
          - {
              type: KontikiMachineDegraded,
              status: 'True',
              reason: LossyLink,
              lastTransitionTime: '2100-01-01T00:00:00Z',
            }
