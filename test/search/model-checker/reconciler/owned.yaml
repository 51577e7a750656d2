# One object of each kind that operators commonly own.
- { apiVersion: v1, kind: Namespace, metadata: { name: shop } }
- { apiVersion: v1, kind: ServiceAccount, metadata: { name: app } }
- { apiVersion: v1, kind: ConfigMap, metadata: { name: settings }, data: { a: b } }
- { apiVersion: v1, kind: Secret, metadata: { name: password }, stringData: { a: b } }
- apiVersion: v1
  kind: Secret
  metadata: { name: token, annotations: { kubernetes.io/service-account.name: app } }
  type: kubernetes.io/service-account-token
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: { name: app }
  rules: &rules [{ apiGroups: [''], resources: [pods], verbs: [get] }]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: { name: app }
  roleRef: { kind: Role, name: app }
  subjects: [{ kind: ServiceAccount, name: app }]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: { name: shop-part, labels: { part: shop } }
  rules: *rules
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: { name: shop }
  aggregationRule: { clusterRoleSelectors: [{ matchLabels: { part: shop } }] }
- apiVersion: v1
  kind: Pod
  metadata: { name: lone }
  spec:
    serviceAccountName: app
    initContainers: [&task { name: task, image: host, command: ['true'] }]
    containers: [&server { name: main, image: host, command: [sleep, '3600'], resources: { requests: { cpu: 10m } } }]
    volumes:
      - name: scratch
        ephemeral:
          volumeClaimTemplate: { spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 64Mi } } } }
- apiVersion: apps/v1
  kind: Deployment
  metadata: { name: web }
  spec:
    selector: &web { matchLabels: { app: web } }
    template: { metadata: { labels: { app: web } }, spec: { containers: [*server] } }
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: { name: db }
  spec:
    serviceName: db
    selector: { matchLabels: { app: db } }
    template:
      metadata: { labels: { app: db } }
      spec:
        containers:
          [{ name: main, image: host, command: [sleep, '3600'], volumeMounts: [{ name: data, mountPath: /data }] }]
    volumeClaimTemplates:
      - metadata: { name: data }
        spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 64Mi } } }
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: { name: agent }
  spec:
    selector: { matchLabels: { app: agent } }
    template: { metadata: { labels: { app: agent } }, spec: { containers: [*server] } }
- apiVersion: batch/v1
  kind: Job
  metadata: { name: once }
  spec: &job { template: { spec: { restartPolicy: Never, containers: [*task] } } }
- apiVersion: batch/v1
  kind: CronJob
  metadata: { name: often }
  spec: { schedule: '* * * * *', successfulJobsHistoryLimit: 0, jobTemplate: { spec: *job } }
- apiVersion: v1
  kind: Service
  metadata: { name: web }
  spec: { type: LoadBalancer, selector: { app: web }, ports: [{ port: 8080 }] }
- { apiVersion: v1, kind: Service, metadata: { name: db }, spec: { clusterIP: None, selector: { app: db } } }
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: { name: web }
  spec: { defaultBackend: { service: { name: web, port: { number: 8080 } } } }
- { apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: { name: web }, spec: { podSelector: *web } }
- {
    apiVersion: policy/v1,
    kind: PodDisruptionBudget,
    metadata: { name: web },
    spec: { maxUnavailable: 1, selector: *web },
  }
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: { name: web }
  spec:
    maxReplicas: 1
    scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: web }
    behavior: { scaleDown: { stabilizationWindowSeconds: 0 } }
