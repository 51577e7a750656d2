# The roles that every cluster has, with Kubernetes' names and labels. `admin`, `edit` and `view` are put
# together from the parts that carry their labels, so that an operator's parts join them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: cluster-admin, labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - { apiGroups: ['*'], resources: ['*'], verbs: ['*'] }
  - { nonResourceURLs: ['*'], verbs: ['*'] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: cluster-admin, labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:masters' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'system:discovery', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - nonResourceURLs:
      [/api, '/api/*', /apis, '/apis/*', /healthz, /livez, /openapi, '/openapi/*', /readyz, /version, /version/]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'system:discovery', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:discovery' }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:authenticated' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'system:public-info-viewer', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - { nonResourceURLs: [/healthz, /livez, /readyz, /version, /version/], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'system:public-info-viewer', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:public-info-viewer' }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:authenticated' }
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:unauthenticated' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'system:service-account-issuer-discovery', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - nonResourceURLs:
      [/.well-known/openid-configuration, /.well-known/openid-configuration/, /openid/v1/jwks, /openid/v1/jwks/]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'system:service-account-issuer-discovery', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:service-account-issuer-discovery' }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:serviceaccounts' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'system:cluster-trust-bundle-discovery', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - { apiGroups: [certificates.k8s.io], resources: [clustertrustbundles], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'system:cluster-trust-bundle-discovery', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:cluster-trust-bundle-discovery' }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:serviceaccounts' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'system:monitoring', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - nonResourceURLs:
      - /flagz
      - /healthz
      - '/healthz/*'
      - /livez
      - '/livez/*'
      - /metrics
      - /metrics/slis
      - /readyz
      - '/readyz/*'
      - /statusz
    verbs: [get]
  - { apiGroups: [''], resources: [nodes/metrics], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'system:monitoring', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:monitoring' }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:monitoring' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: 'system:basic-user', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
rules:
  - {
      apiGroups: [authorization.k8s.io],
      resources: [selfsubjectaccessreviews, selfsubjectrulesreviews],
      verbs: [create],
    }
  - { apiGroups: [authentication.k8s.io], resources: [selfsubjectreviews], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: 'system:basic-user', labels: { kubernetes.io/bootstrapping: rbac-defaults } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:basic-user' }
subjects:
  - { kind: Group, apiGroup: rbac.authorization.k8s.io, name: 'system:authenticated' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: admin, labels: { kubernetes.io/bootstrapping: rbac-defaults } }
aggregationRule:
  clusterRoleSelectors:
    - matchLabels: { rbac.authorization.k8s.io/aggregate-to-admin: 'true' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: edit
  labels: { kubernetes.io/bootstrapping: rbac-defaults, rbac.authorization.k8s.io/aggregate-to-admin: 'true' }
aggregationRule:
  clusterRoleSelectors:
    - matchLabels: { rbac.authorization.k8s.io/aggregate-to-edit: 'true' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: view
  labels: { kubernetes.io/bootstrapping: rbac-defaults, rbac.authorization.k8s.io/aggregate-to-edit: 'true' }
aggregationRule:
  clusterRoleSelectors:
    - matchLabels: { rbac.authorization.k8s.io/aggregate-to-view: 'true' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:aggregate-to-admin'
  labels: { kubernetes.io/bootstrapping: rbac-defaults, rbac.authorization.k8s.io/aggregate-to-admin: 'true' }
rules:
  - { apiGroups: [authorization.k8s.io], resources: [localsubjectaccessreviews], verbs: [create] }
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [rolebindings, roles]
    verbs: [create, delete, deletecollection, get, list, patch, update, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:aggregate-to-edit'
  labels: { kubernetes.io/bootstrapping: rbac-defaults, rbac.authorization.k8s.io/aggregate-to-edit: 'true' }
rules:
  - apiGroups: ['']
    resources: [pods/attach, pods/exec, pods/portforward, pods/proxy, secrets, services/proxy]
    verbs: [get, list, watch]
  - { apiGroups: [''], resources: [serviceaccounts], verbs: [impersonate] }
  - apiGroups: ['']
    resources: [pods, pods/attach, pods/exec, pods/portforward, pods/proxy]
    verbs: [create, delete, deletecollection, patch, update]
  - { apiGroups: [''], resources: [pods/eviction, serviceaccounts/token], verbs: [create] }
  - apiGroups: ['']
    resources:
      - configmaps
      - events
      - persistentvolumeclaims
      - replicationcontrollers
      - replicationcontrollers/scale
      - secrets
      - serviceaccounts
      - services
      - services/proxy
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [apps]
    resources:
      - daemonsets
      - deployments
      - deployments/rollback
      - deployments/scale
      - replicasets
      - replicasets/scale
      - statefulsets
      - statefulsets/scale
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [batch]
    resources: [cronjobs, jobs]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, networkpolicies]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create, delete, deletecollection, get, list, patch, update, watch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, delete, deletecollection, patch, update]
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims, resourceclaimtemplates]
    verbs: [create, delete, deletecollection, patch, update]
  # Served no more, and still in the Roles of many charts: whoever makes such a Role must hold what it gives.
  - apiGroups: [extensions]
    resources:
      - daemonsets
      - deployments
      - deployments/rollback
      - deployments/scale
      - ingresses
      - networkpolicies
      - replicasets
      - replicasets/scale
      - replicationcontrollers/scale
    verbs: [create, delete, deletecollection, patch, update]
---
# As metrics-server brings it: whoever may look may run `kubectl top`.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:aggregated-metrics-reader'
  labels: { kubernetes.io/bootstrapping: rbac-defaults, rbac.authorization.k8s.io/aggregate-to-view: 'true' }
rules:
  - { apiGroups: [metrics.k8s.io], resources: [nodes, pods], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:aggregate-to-view'
  labels: { kubernetes.io/bootstrapping: rbac-defaults, rbac.authorization.k8s.io/aggregate-to-view: 'true' }
rules:
  - apiGroups: ['']
    resources:
      - bindings
      - configmaps
      - endpoints
      - events
      - limitranges
      - namespaces
      - namespaces/status
      - persistentvolumeclaims
      - persistentvolumeclaims/status
      - pods
      - pods/log
      - pods/status
      - replicationcontrollers
      - replicationcontrollers/scale
      - replicationcontrollers/status
      - resourcequotas
      - resourcequotas/status
      - serviceaccounts
      - services
      - services/status
    verbs: [get, list, watch]
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch] }
  - apiGroups: [apps]
    resources:
      - controllerrevisions
      - daemonsets
      - daemonsets/status
      - deployments
      - deployments/scale
      - deployments/status
      - replicasets
      - replicasets/scale
      - replicasets/status
      - statefulsets
      - statefulsets/scale
      - statefulsets/status
    verbs: [get, list, watch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers, horizontalpodautoscalers/status]
    verbs: [get, list, watch]
  - { apiGroups: [batch], resources: [cronjobs, cronjobs/status, jobs, jobs/status], verbs: [get, list, watch] }
  - apiGroups: [policy]
    resources: [poddisruptionbudgets, poddisruptionbudgets/status]
    verbs: [get, list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, ingresses/status, networkpolicies]
    verbs: [get, list, watch]
  - { apiGroups: [events.k8s.io], resources: [events], verbs: [get, list, watch] }
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims, resourceclaims/status, resourceclaimtemplates]
    verbs: [get, list, watch]
  - apiGroups: [extensions]
    resources:
      - daemonsets
      - daemonsets/status
      - deployments
      - deployments/scale
      - deployments/status
      - ingresses
      - ingresses/status
      - networkpolicies
      - replicasets
      - replicasets/scale
      - replicasets/status
      - replicationcontrollers/scale
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:certificates.k8s.io:kube-apiserver-client-approver'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [kubernetes.io/kube-apiserver-client]
    verbs: [approve]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:certificates.k8s.io:kube-apiserver-client-kubelet-approver'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [kubernetes.io/kube-apiserver-client-kubelet]
    verbs: [approve]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:certificates.k8s.io:kubelet-serving-approver'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [kubernetes.io/kubelet-serving]
    verbs: [approve]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:certificates.k8s.io:certificatesigningrequests:nodeclient'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/nodeclient], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/selfnodeclient], verbs: [create] }
---
# For `kontiki image`. A RoleBinding gives it for the Pods of one namespace, a ClusterRoleBinding for all.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'kontiki:image-loader'
rules:
  - { apiGroups: [kontiki.io], resources: [images], verbs: [list, create, delete] }
