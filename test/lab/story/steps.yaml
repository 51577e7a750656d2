# Each step that more than one engine takes, followed by a wait for its effect. An engine plays the pairs that it takes.
controller: { builtIn: job }
faults: []
setup:
  - { apiVersion: v1, kind: Namespace, metadata: { name: shop } }
  - { apiVersion: v1, kind: Service, metadata: { name: far, namespace: shop }, spec: { ports: [{ port: 80 }] } }
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: &db { name: db, labels: { app: db } }
    spec:
      replicas: 0
      revisionHistoryLimit: 3
      selector: &selector { matchLabels: { app: db } }
      template: &template { metadata: { labels: { app: db } }, spec: { containers: [{ name: main, image: 'db:1' }] } }
story:
  - apply:
      {
        apiVersion: apps/v1,
        kind: StatefulSet,
        metadata: *db,
        spec: { replicas: 0, selector: *selector, template: *template },
      }
  - { wait: sts/db, until: { spec: { revisionHistoryLimit: 10 }, status: { observedGeneration: 2 } } }
  - { image: sts/db, to: 'db:2' }
  - { wait: sts/db, until: { spec: { template: { spec: { containers: [{ image: 'db:2' }] } } } } }
  - { undo: sts/db }
  - { wait: sts/db, until: { spec: { template: *template }, status: { observedGeneration: 4 } } }
  - { scale: sts/db, replicas: 1 }
  - { wait: sts/db, until: { status: { readyReplicas: 1 } } }
  - { patch: svc/far, namespace: shop, with: { metadata: { labels: { a: b } } } }
  - { wait: svc/far, namespace: shop, until: { metadata: { labels: { a: b } } } }
  - { delete: svc/far, namespace: shop }
  - { wait: svc/far, namespace: shop, until: deleted }
  - { patch: ns/shop, subresource: status, with: { status: { conditions: [{ type: Mine, status: 'True' }] } } }
  - { wait: ns/shop, until: { status: { conditions: [{ type: Mine }] } } }
  - { scale: StatefulSet, selector: { app: db }, replicas: 2 }
  - { wait: sts/db, until: { status: { readyReplicas: 2 } } }
  - { patch: Pod, selector: { apps.kubernetes.io/pod-index: '1' }, with: { metadata: { labels: { a: b } } } }
  - { wait: Pod, selector: { apps.kubernetes.io/pod-index: '0' }, until: { metadata: { labels: { a: null } } } }
  - { apply: { apiVersion: v1, kind: ConfigMap, metadata: { name: c }, data: { kept: b } }, serverSide: false }
  - { wait: cm/c, until: { data: { kept: b } } }
  - { apply: { apiVersion: v1, kind: ConfigMap, metadata: { name: c }, data: { a: b } }, serverSide: true }
  - { wait: cm/c, until: { data: { a: b, kept: b } } }
  - { pods: Pod/db-1, state: unready }
  - { wait: sts/db, until: { status: { readyReplicas: 1 } } }
  - { delete: sts/db, cascade: orphan }
  - { wait: Pod/db-0, until: { metadata: { ownerReferences: null } } }
  - { sleep: 1s }
  - { wait: Pod/db-0, timeout: 1s }
