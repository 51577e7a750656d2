# Roles with the names and rules of Kubernetes, for programs that a cluster is given: schedulers, adapters, provisioners, cloud
# controllers. Their manifests bind these roles and do not bring them.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: extension-apiserver-authentication-reader
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - {
      apiGroups: [''],
      resources: [configmaps],
      resourceNames: [extension-apiserver-authentication],
      verbs: [get, list, watch],
    }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:auth-delegator'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
  - { apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:certificates.k8s.io:legacy-unknown-approver'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - {
      apiGroups: [certificates.k8s.io],
      resources: [signers],
      resourceNames: [kubernetes.io/legacy-unknown],
      verbs: [approve],
    }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: 'system:controller:cloud-provider'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [configmaps], verbs: [create, get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: 'system:controller:cloud-provider'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: 'system:controller:cloud-provider' }
subjects:
  - { kind: ServiceAccount, namespace: kube-system, name: cloud-provider }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:controller:node-controller'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [nodes], verbs: [delete, get, list, patch, update, watch] }
  - { apiGroups: [''], resources: [nodes/status], verbs: [patch, update] }
  - { apiGroups: [''], resources: [pods/status], verbs: [patch, update] }
  - { apiGroups: [''], resources: [pods], verbs: [delete, get, list, watch] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:controller:node-controller'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:node-controller' }
subjects:
  - { kind: ServiceAccount, namespace: kube-system, name: node-controller }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:controller:route-controller'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [nodes], verbs: [list, watch] }
  - { apiGroups: [''], resources: [nodes/status], verbs: [patch] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:controller:route-controller'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:route-controller' }
subjects:
  - { kind: ServiceAccount, namespace: kube-system, name: route-controller }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:controller:service-controller'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [services], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [services/status], verbs: [patch, update] }
  - { apiGroups: [''], resources: [nodes], verbs: [list, watch] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:controller:service-controller'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:service-controller' }
subjects:
  - { kind: ServiceAccount, namespace: kube-system, name: service-controller }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: 'system::extension-apiserver-authentication-reader'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-controller-manager' }
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-scheduler' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:heapster'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [events, namespaces, nodes, pods], verbs: [get, list, watch] }
  - { apiGroups: [extensions], resources: [deployments], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:kube-aggregator'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [endpoints, services], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:kube-controller-manager'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create] }
  - {
      apiGroups: [coordination.k8s.io],
      resources: [leases],
      resourceNames: [kube-controller-manager],
      verbs: [get, update],
    }
  - { apiGroups: [''], resources: [secrets, serviceaccounts], verbs: [create] }
  - { apiGroups: [''], resources: [secrets], verbs: [delete] }
  - { apiGroups: [''], resources: [configmaps, namespaces, secrets, serviceaccounts], verbs: [get] }
  - { apiGroups: [''], resources: [secrets, serviceaccounts], verbs: [update] }
  - { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
  - { apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create] }
  - { apiGroups: ['*'], resources: ['*'], verbs: [list, watch] }
  - { apiGroups: [''], resources: [serviceaccounts/token], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:kube-controller-manager'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:kube-controller-manager' }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-controller-manager' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:kube-dns'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [endpoints, services], verbs: [list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:kube-dns'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:kube-dns' }
subjects:
  - { kind: ServiceAccount, namespace: kube-system, name: kube-dns }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:kube-scheduler'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create] }
  - {
      apiGroups: [coordination.k8s.io],
      resources: [leases],
      resourceNames: [kube-scheduler],
      verbs: [get, list, update, watch],
    }
  - {
      apiGroups: [coordination.k8s.io],
      resources: [leasecandidates],
      verbs: [create, delete, deletecollection, get, list, patch, update, watch],
    }
  - { apiGroups: [''], resources: [nodes], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [pods], verbs: [delete, get, list, watch] }
  - { apiGroups: [''], resources: [bindings, pods/binding], verbs: [create] }
  - { apiGroups: [''], resources: [pods/status], verbs: [patch, update] }
  - { apiGroups: [''], resources: [replicationcontrollers, services], verbs: [get, list, watch] }
  - { apiGroups: [apps, extensions], resources: [replicasets], verbs: [get, list, watch] }
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [persistentvolumeclaims, persistentvolumes], verbs: [get, list, watch] }
  - { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
  - { apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create] }
  - { apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [get, list, watch] }
  - { apiGroups: [storage.k8s.io], resources: [volumeattachments], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [namespaces], verbs: [get, list, watch] }
  - { apiGroups: [storage.k8s.io], resources: [csidrivers], verbs: [get, list, watch] }
  - { apiGroups: [storage.k8s.io], resources: [csistoragecapacities], verbs: [get, list, watch] }
  - { apiGroups: [resource.k8s.io], resources: [deviceclasses], verbs: [get, list, watch] }
  - { apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [get, list, patch, update, watch] }
  - { apiGroups: [resource.k8s.io], resources: [resourceclaims/status], verbs: [get, list, patch, update, watch] }
  - { apiGroups: [''], resources: [pods/finalizers], verbs: [update] }
  - { apiGroups: [resource.k8s.io], resources: [resourceslices], verbs: [get, list, watch] }
  - { apiGroups: [resource.k8s.io], resources: [devicetaintrules], verbs: [get, list, watch] }
  - { apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [create, delete] }
  - { apiGroups: [resource.k8s.io], resources: [resourceclaims/binding], verbs: [patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:kube-scheduler'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:kube-scheduler' }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-scheduler' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:kubelet-api-admin'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [nodes], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [nodes], verbs: [proxy] }
  - { apiGroups: [''], resources: [nodes/log, nodes/metrics, nodes/proxy, nodes/stats], verbs: ['*'] }
  - { apiGroups: [''], resources: [nodes/configz, nodes/healthz, nodes/pods], verbs: ['*'] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: 'system::leader-locking-kube-controller-manager'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, get, list, update, watch] }
  - { apiGroups: [coordination.k8s.io], resources: [leasecandidates], verbs: [create, get, list, update, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: 'system::leader-locking-kube-controller-manager'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: 'system::leader-locking-kube-controller-manager' }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-controller-manager' }
  - { kind: ServiceAccount, namespace: kube-system, name: kube-controller-manager }
  - { kind: ServiceAccount, namespace: kube-system, name: leader-election-controller }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: 'system::leader-locking-kube-scheduler'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, get, list, update, watch] }
  - { apiGroups: [coordination.k8s.io], resources: [leasecandidates], verbs: [create, get, list, update, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: 'system::leader-locking-kube-scheduler'
  namespace: kube-system
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: 'system::leader-locking-kube-scheduler' }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-scheduler' }
  - { kind: ServiceAccount, namespace: kube-system, name: kube-scheduler }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:node'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
  - { apiGroups: [authorization.k8s.io], resources: [localsubjectaccessreviews, subjectaccessreviews], verbs: [create] }
  - { apiGroups: [''], resources: [services], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [nodes], verbs: [create, get, list, watch] }
  - { apiGroups: [''], resources: [nodes/status], verbs: [patch, update] }
  - { apiGroups: [''], resources: [nodes], verbs: [patch, update] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
  - { apiGroups: [''], resources: [pods], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [pods], verbs: [create, delete] }
  - { apiGroups: [''], resources: [pods/status], verbs: [patch, update] }
  - { apiGroups: [''], resources: [pods/eviction], verbs: [create] }
  - { apiGroups: [''], resources: [configmaps, secrets], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [persistentvolumeclaims, persistentvolumes], verbs: [get] }
  - { apiGroups: [''], resources: [endpoints], verbs: [get] }
  - { apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get, list, watch] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, delete, get, patch, update] }
  - { apiGroups: [storage.k8s.io], resources: [volumeattachments], verbs: [get] }
  - { apiGroups: [''], resources: [serviceaccounts/token], verbs: [create] }
  - { apiGroups: [''], resources: [persistentvolumeclaims/status], verbs: [get, patch, update] }
  - { apiGroups: [storage.k8s.io], resources: [csidrivers], verbs: [get, list, watch] }
  - { apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [create, delete, get, patch, update] }
  - { apiGroups: [node.k8s.io], resources: [runtimeclasses], verbs: [get, list, watch] }
  - { apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [get] }
  - { apiGroups: [resource.k8s.io], resources: [resourceslices], verbs: [deletecollection] }
  - { apiGroups: [''], resources: [serviceaccounts], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:node'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:node' }
subjects: []
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:node-bootstrapper'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:node-problem-detector'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [nodes], verbs: [get] }
  - { apiGroups: [''], resources: [nodes/status], verbs: [patch] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:node-proxier'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [endpoints, services], verbs: [list, watch] }
  - { apiGroups: [''], resources: [nodes], verbs: [get, list, watch] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
  - { apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list, watch] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:node-proxier'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:node-proxier' }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-proxy' }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:persistent-volume-provisioner'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [persistentvolumes], verbs: [create, delete, get, list, watch] }
  - { apiGroups: [''], resources: [persistentvolumeclaims], verbs: [get, list, update, watch] }
  - { apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [events], verbs: [watch] }
  - { apiGroups: ['', events.k8s.io], resources: [events], verbs: [create, patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: 'system:volume-scheduler'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
rules:
  - { apiGroups: [''], resources: [persistentvolumes], verbs: [get, list, patch, update, watch] }
  - { apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch] }
  - { apiGroups: [''], resources: [persistentvolumeclaims], verbs: [get, list, patch, update, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: 'system:volume-scheduler'
  labels: { kubernetes.io/bootstrapping: rbac-defaults }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:volume-scheduler' }
subjects:
  - { kind: User, apiGroup: rbac.authorization.k8s.io, name: 'system:kube-scheduler' }
