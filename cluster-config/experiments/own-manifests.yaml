name: own-manifests
question: How much longer does a StatefulSet take to grow and to roll out when the servers are far apart?
tier: nodes
setup: # files and folders will do too
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: { name: db }
    spec:
      selector: { matchLabels: { app: db } }
      template:
        metadata: { labels: { app: db } }
        spec: { containers: [{ name: db, image: kontiki/demo }] }
story:
  - { scale: StatefulSet/db, replicas: 3 }
  - { patch: StatefulSet/db, with: { spec: { template: { metadata: { labels: { version: two } } } } } }
duration: 20s
vary:
  network.delay: [1ms, 20ms]
seeds: 4
measures: [stepMs]
