# Sound stories of unusual shapes, which no guarantee may blame.
name: Pods with a finalizer
setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      revisionHistoryLimit: 0
      selector: { matchLabels: { app: web } }
      template:
        metadata: { finalizers: [example.com/hold], labels: { app: web } }
        spec: { containers: [{ name: main, image: 'app:1' }] }
story:
  - { image: Deployment/web, to: 'app:2' }
exhaustive: { lag: 0 }
---
name: a Job with its own host name and index variable
setup:
  - apiVersion: batch/v1
    kind: Job
    metadata: { name: report }
    spec:
      completionMode: Indexed
      completions: 1
      template:
        spec:
          restartPolicy: Never
          hostname: own
          subdomain: all
          containers: [{ name: main, image: 'app:1', env: [{ name: JOB_COMPLETION_INDEX, value: x }] }]
exhaustive: { lag: 0 }
---
name: Jobs without work
setup:
  - apiVersion: batch/v1
    kind: Job
    metadata: { name: report }
    spec:
      completions: 0
      template:
        spec: { restartPolicy: Never, containers: [{ name: main, image: 'app:1' }] }
  - apiVersion: batch/v1
    kind: Job
    metadata: { name: held }
    spec:
      completions: 0
      suspend: true
      template:
        spec: { restartPolicy: Never, containers: [{ name: main, image: 'app:1' }] }
  - apiVersion: batch/v1
    kind: Job
    metadata: { name: none }
    spec:
      parallelism: 0
      template:
        spec: { restartPolicy: Never, containers: [{ name: main, image: 'app:1' }] }
exhaustive: { lag: 0 }
---
name: a Job that expires at once
story:
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: { name: report }
      spec:
        ttlSecondsAfterFinished: 0
        template:
          spec: { restartPolicy: Never, containers: [{ name: main, image: 'app:1' }] }
faults: { leader-change: 1 }
exhaustive: { lag: 0 }
---
name: a Job that fails beside a running Pod
story:
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: { name: report }
      spec:
        completions: 2
        parallelism: 2
        backoffLimit: 0
        template:
          spec: { restartPolicy: Never, containers: [{ name: main, image: 'app:1' }] }
faults: { container-crash: 1 }
exhaustive: { lag: 0 }
---
name: a Job behind a Service
setup:
  - apiVersion: v1
    kind: Service
    metadata: { name: web }
    spec:
      selector: { job-name: report }
      clusterIP: None
story:
  - apply:
      apiVersion: batch/v1
      kind: Job
      metadata: { name: report }
      spec:
        completionMode: Indexed
        completions: 1
        template:
          spec:
            restartPolicy: Never
            subdomain: web
            containers: [{ name: main, image: 'app:1' }]
exhaustive: { lag: 0 }
---
name: a template with empty and hashed parts
setup:
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: { name: db }
    spec:
      selector: { matchLabels: { app: db } }
      template:
        metadata: { labels: { app: db } }
        spec:
          hostname: own
          nodeSelector: {}
          tolerations: []
          terminationGracePeriodSeconds: 1
          containers: [{ name: main, image: 'app:1' }]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      selector: { matchLabels: { app: web } }
      template:
        metadata: { annotations: {}, labels: { app: web, pod-template-hash: own } }
        spec:
          securityContext: {}
          volumes: []
          containers: [{ name: main, image: 'app:1' }]
exhaustive: { lag: 0 }
---
name: a Service that prefers two families
setup:
  - apiVersion: v1
    kind: Pod
    metadata: { name: a, labels: { app: web } }
    spec: { containers: [{ name: main, image: 'app:stuck' }] }
  - apiVersion: v1
    kind: Pod
    metadata: { name: b, labels: { app: web } }
    spec:
      hostNetwork: true
      containers: [{ name: main, image: 'app:1' }]
  - apiVersion: v1
    kind: Service
    metadata: { name: web }
    spec:
      selector: { app: web }
      ipFamilyPolicy: PreferDualStack
      type: NodePort
      ports: [{ name: a, port: 80, targetPort: 80 }, { name: b, port: 81, targetPort: 80 }]
neverReady: ['app:stuck']
exhaustive: { lag: 0 }
---
name: an unready Pod without the named port
setup:
  - apiVersion: v1
    kind: Pod
    metadata: { name: a, labels: { app: web } }
    spec: { containers: [{ name: main, image: 'app:stuck' }] }
  - apiVersion: v1
    kind: Service
    metadata: { name: web }
    spec:
      selector: { app: web }
      ports: [{ port: 80, targetPort: http }]
neverReady: ['app:stuck']
exhaustive: { lag: 0 }
---
name: a Service that loses its selector and its type
setup:
  - apiVersion: v1
    kind: Pod
    metadata: { name: a, labels: { app: web } }
    spec: { containers: [{ name: main, image: 'app:1' }] }
  - apiVersion: v1
    kind: Service
    metadata: { name: web }
    spec:
      selector: { app: web }
      ports: [{ port: 80 }]
story:
  - { patch: Service/web, with: { spec: { type: ExternalName, externalName: example.com } } }
  - { patch: Service/web, with: { spec: { selector: null } } }
exhaustive: { lag: 0 }
---
name: an exported Deployment
setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web, annotations: { deployment.kubernetes.io/revision: '7' } }
    spec:
      replicas: 0
      selector: { matchLabels: { app: web } }
      template:
        metadata: { labels: { app: web } }
        spec: { containers: [{ name: main, image: 'app:1' }] }
story:
  - { image: Deployment/web, to: 'app:2' }
exhaustive: { lag: 0 }
---
name: a wait that is longer than nearly the whole deadline
setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      minReadySeconds: 19
      progressDeadlineSeconds: 20
      selector: { matchLabels: { app: web } }
      template:
        metadata: { labels: { app: web } }
        spec: { containers: [{ name: main, image: 'app:1' }] }
story:
  - { image: Deployment/web, to: 'app:2' }
faults: { early-timer: 1 }
exhaustive: { lag: 0 }
---
name: two Deployments with one selector
setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      selector: { matchLabels: { app: web } }
      template:
        metadata: { labels: { app: web } }
        spec: { containers: [{ name: main, image: 'app:1' }] }
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: canary }
    spec:
      selector: { matchLabels: { app: web } }
      template:
        metadata: { labels: { app: web } }
        spec: { containers: [{ name: main, image: 'app:2' }] }
exhaustive: { lag: 0 }
---
name: a Pod that comes to a tainted node
story:
  - { patch: Node/node-1, with: { spec: { taints: [{ key: repair, effect: NoExecute }] } } }
  - apply:
      apiVersion: v1
      kind: Pod
      metadata: { name: a, labels: { app: web } }
      spec:
        nodeName: node-1
        tolerations: [{ operator: Exists, effect: NoExecute, tolerationSeconds: 5 }]
        containers: [{ name: main, image: 'app:1' }]
exhaustive: { lag: 0 }
