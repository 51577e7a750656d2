# An account that can read all metrics, for Grafana or another Prometheus (docs/metrics.md).
apiVersion: v1
kind: ServiceAccount
metadata: { name: metrics-reader, namespace: kube-system }
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: metrics-reader
  namespace: kube-system
  annotations: { kubernetes.io/service-account.name: metrics-reader }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: metrics-reader }
rules:
  - { nonResourceURLs: ['/prometheus/*'], verbs: [get, post] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: metrics-reader }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: metrics-reader }
subjects:
  - { kind: ServiceAccount, name: metrics-reader, namespace: kube-system }
