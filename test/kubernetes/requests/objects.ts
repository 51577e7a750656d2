/**
 * A valid object of each built-in kind, with its API path. Generated cases start from these objects.
 * `few` has only the required fields, to compare defaults. `many` has more fields, to compare which values are
 * rejected.
 */
import { get, post, type Fields, type Json } from './case.ts';

const labels = { app: 'web' };
const selector = { matchLabels: labels };
const resources = { requests: { cpu: '100m', memory: '64Mi' }, limits: { memory: '128Mi' } };
const probe = { httpGet: { path: '/ready', port: 8080 }, periodSeconds: 5 };
const fewPod = { containers: [{ name: 'web', image: 'nginx' }] };
const manyPod = {
  initContainers: [{ name: 'first', image: 'busybox:1', command: ['true'], restartPolicy: 'Always' }],
  containers: [
    {
      name: 'web',
      image: 'registry.example.com/web:1.2',
      command: ['serve'],
      args: ['--port', '$(PORT)'],
      ports: [{ name: 'http', containerPort: 8080 }],
      env: [
        { name: 'PORT', value: '8080' },
        { name: 'KEY', valueFrom: { secretKeyRef: { name: 'keys', key: 'main' } } },
        { name: 'NODE', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } },
        { name: 'CPU', valueFrom: { resourceFieldRef: { resource: 'limits.cpu' } } },
      ],
      envFrom: [{ prefix: 'P_', configMapRef: { name: 'settings' } }],
      resources,
      readinessProbe: probe,
      livenessProbe: { tcpSocket: { port: 'http' } },
      startupProbe: { exec: { command: ['true'] } },
      lifecycle: { preStop: { sleep: { seconds: 5 } }, postStart: { exec: { command: ['true'] } } },
      volumeMounts: [
        { name: 'data', mountPath: '/data', subPath: 'web' },
        { name: 'settings', mountPath: '/etc/web', readOnly: true },
      ],
      securityContext: { runAsUser: 1000, capabilities: { drop: ['ALL'] }, seccompProfile: { type: 'RuntimeDefault' } },
    },
  ],
  volumes: [
    { name: 'data', emptyDir: { sizeLimit: '1Gi' } },
    { name: 'settings', configMap: { name: 'settings', items: [{ key: 'a', path: 'a.txt', mode: 256 }] } },
    { name: 'keys', secret: { secretName: 'keys' } },
    {
      name: 'all',
      projected: {
        sources: [
          { serviceAccountToken: { path: 'token', audience: 'vault' } },
          { downwardAPI: { items: [{ path: 'labels', fieldRef: { fieldPath: 'metadata.labels' } }] } },
        ],
      },
    },
    { name: 'host', hostPath: { path: '/var/lib/web' } },
    { name: 'claim', persistentVolumeClaim: { claimName: 'data' } },
    {
      name: 'own',
      ephemeral: {
        volumeClaimTemplate: { spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } } },
      },
    },
  ],
  affinity: {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [{ matchExpressions: [{ key: 'disk', operator: 'In', values: ['ssd'] }] }],
      },
    },
    podAntiAffinity: {
      preferredDuringSchedulingIgnoredDuringExecution: [
        { weight: 10, podAffinityTerm: { labelSelector: selector, topologyKey: 'kubernetes.io/hostname' } },
      ],
    },
  },
  tolerations: [{ key: 'role', operator: 'Equal', value: 'web', effect: 'NoExecute', tolerationSeconds: 60 }],
  topologySpreadConstraints: [
    { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule', labelSelector: selector },
  ],
  securityContext: { fsGroup: 2000, runAsNonRoot: true, sysctls: [{ name: 'net.ipv4.tcp_syncookies', value: '1' }] },
  hostAliases: [{ ip: '192.0.2.1', hostnames: ['db.example.com'] }],
  dnsConfig: { nameservers: ['192.0.2.53'], searches: ['example.com'], options: [{ name: 'ndots', value: '2' }] },
  terminationGracePeriodSeconds: 20,
  schedulerName: 'nobody',
};
const otherPod = {
  containers: [
    {
      name: 'web',
      image: 'web@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef',
      ports: [{ containerPort: 53, hostPort: 5353, hostIP: '192.0.2.1', protocol: 'UDP' }],
      env: [
        { name: 'MODE', valueFrom: { configMapKeyRef: { name: 'settings', key: 'mode' } } },
        { name: 'FILE', valueFrom: { fileKeyRef: { volumeName: 'work', path: 'env', key: 'A' } } },
      ],
      envFrom: [{ secretRef: { name: 'keys' } }],
      resources: {
        limits: { cpu: '1', memory: '1Gi', 'hugepages-2Mi': '4Mi', 'example.com/gpu': '1' },
        claims: [{ name: 'gpu' }],
      },
      resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'NotRequired' }],
      restartPolicy: 'Never',
      restartPolicyRules: [{ action: 'Restart', exitCodes: { operator: 'In', values: [42] } }],
      livenessProbe: { grpc: { port: 9000 } },
      startupProbe: { httpGet: { port: 80, scheme: 'HTTPS', httpHeaders: [{ name: 'X-Probe', value: 'yes' }] } },
      lifecycle: { preStop: { httpGet: { port: 80 } } },
      volumeDevices: [{ name: 'disk', devicePath: '/dev/disk' }],
      securityContext: {
        seLinuxOptions: { level: 's0' },
        appArmorProfile: { type: 'Localhost', localhostProfile: 'web' },
      },
    },
  ],
  volumes: [
    { name: 'work', emptyDir: { medium: 'Memory' } },
    { name: 'disk', persistentVolumeClaim: { claimName: 'disk' } },
    { name: 'nfs', nfs: { server: 'files.invalid', path: '/export' } },
    {
      name: 'csi',
      csi: { driver: 'keys.example.com', volumeAttributes: { a: 'b' }, nodePublishSecretRef: { name: 'keys' } },
    },
    { name: 'model', image: { reference: 'model:1' } },
    { name: 'iscsi', iscsi: { targetPortal: '192.0.2.5:3260', iqn: 'iqn.2001-04.com.example:disk', lun: 1 } },
    { name: 'keys', secret: { secretName: 'keys', items: [{ key: 'a', path: 'a' }] } },
    {
      name: 'about',
      downwardAPI: {
        items: [{ path: 'cpu', resourceFieldRef: { containerName: 'web', resource: 'limits.cpu', divisor: '1m' } }],
      },
    },
    {
      name: 'all',
      projected: {
        sources: [
          { configMap: { name: 'settings', items: [{ key: 'a', path: 'a' }] } },
          { secret: { name: 'keys', items: [{ key: 'b', path: 'b' }] } },
        ],
      },
    },
  ],
  affinity: {
    nodeAffinity: {
      preferredDuringSchedulingIgnoredDuringExecution: [
        {
          weight: 1,
          preference: {
            matchExpressions: [{ key: 'cores', operator: 'Gt', values: ['4'] }],
            matchFields: [{ key: 'metadata.name', operator: 'In', values: ['a'] }],
          },
        },
      ],
    },
    podAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [
        {
          topologyKey: 'zone',
          namespaces: ['shop'],
          namespaceSelector: selector,
          labelSelector: { matchExpressions: [{ key: 'app', operator: 'In', values: ['db'] }] },
          matchLabelKeys: ['version'],
        },
      ],
    },
  },
  securityContext: { seccompProfile: { type: 'Localhost', localhostProfile: 'web.json' }, supplementalGroups: [5] },
  resourceClaims: [{ name: 'gpu', resourceClaimTemplateName: 'gpu' }],
  readinessGates: [{ conditionType: 'example.com/ready' }],
  schedulingGates: [{ name: 'example.com/wait' }],
  imagePullSecrets: [{ name: 'registry' }],
  nodeSelector: { disk: 'ssd' },
  os: { name: 'linux' },
  hostname: 'web',
  subdomain: 'shop',
  schedulerName: 'nobody',
};
/** A Pod spec that names a nonexistent scheduler, so that no Pod created by a case ever runs. */
const idlePod = { ...fewPod, schedulerName: 'nobody' };
const podTemplate = (spec?: Fields, more?: Fields) => ({ metadata: { labels }, spec: { ...spec, ...more } });
const webhook = {
  name: 'check.example.com',
  admissionReviewVersions: ['v1'],
  sideEffects: 'None',
  clientConfig: { url: 'https://hooks.invalid/check' },
};
// No request matches these rules, so no webhook is ever called.
const hookRules = [
  { apiGroups: ['nothing.example.com'], apiVersions: ['v1'], operations: ['CREATE'], resources: ['nothings'] },
];
const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
const deviceRequest = { devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu.example.com' } }] } };
const group = 'rbac.authorization.k8s.io';
const certificateRequest =
  'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIYU1JR0NBZ0VBTUNBeEN6QUpCZ05WQkFvTUFtUmxNUkV3RHdZRFZRUUREQWgzWldJdGRYTmxjakJaTUJNRwpCeXFHU000OUFnRUdDQ3FHU000OUF3RUhBMElBQkozd0FkNGY0K2pJbkVobEhBTVZHb05XVUdLOEhibE9Ua0xVCnU5eUVNWTZXcUxBSXlZcFdWdDR0c211b0VmUVp6OUZDOXlUMDFOYWlZS0U1c2dFaFV6aWdBREFLQmdncWhrak8KUFFRREFnTkhBREJFQWlCb3NhZVRTWmk3OFJFSlk4MU5BOGk4aXFReWpKNUtmM09ldTQ2WDZEbVBpQUlnYlRmdApORHU5aUpxM0c0VG9CYzJoS2N2YjJGYSt6SmhBT0R6MnVqaVRoOW89Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=';

const volume = { storageClassName: 'unclaimed', capacity: { storage: '1Gi' }, accessModes: ['ReadWriteMany'] };
const target = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };

/**
 * Each row is [API group and version, plural, kind, few, many]. A plural prefixed with `$ns/` is namespaced. A string
 * in place of `few` marks an additional example of the kind and serves as its label.
 */
const ROWS: [apiVersion: string, place: string, kind: string, few: Json, many?: Fields][] = [
  ['v1', 'namespaces', 'Namespace', {}, { spec: { finalizers: ['kubernetes'] } }],
  ['v1', '$ns/configmaps', 'ConfigMap', {}, { data: { 'a.txt': 'text' }, binaryData: { b: 'AAEC' }, immutable: true }],
  [
    'v1',
    '$ns/secrets',
    'Secret',
    {},
    { type: 'Opaque', data: { key: 'dmFsdWU=' }, stringData: { word: 'open' }, immutable: false },
  ],
  [
    'v1',
    '$ns/endpoints',
    'Endpoints',
    {},
    {
      subsets: [
        {
          addresses: [{ ip: '192.0.2.10', hostname: 'a' }],
          notReadyAddresses: [{ ip: '192.0.2.11' }],
          ports: [{ name: 'http', port: 80 }],
        },
      ],
    },
  ],
  [
    'v1',
    '$ns/events',
    'Event',
    { involvedObject: { namespace: '$ns' } },
    {
      involvedObject: { kind: 'Pod', name: 'web', namespace: '$ns' },
      reason: 'Started',
      message: 'it runs',
      type: 'Normal',
      source: { component: 'kubelet' },
      count: 1,
    },
  ],
  [
    'v1',
    '$ns/limitranges',
    'LimitRange',
    { spec: { limits: [] } },
    {
      spec: {
        limits: [
          {
            type: 'Container',
            default: { cpu: '1' },
            defaultRequest: { cpu: '100m' },
            max: { cpu: '2' },
            min: { cpu: '10m' },
            maxLimitRequestRatio: { cpu: '10' },
          },
        ],
      },
    },
  ],
  [
    'v1',
    '$ns/persistentvolumeclaims',
    'PersistentVolumeClaim',
    { spec: claim },
    {
      spec: {
        ...claim,
        storageClassName: 'fast',
        volumeMode: 'Filesystem',
        selector,
        dataSource: { kind: 'PersistentVolumeClaim', name: 'old' },
      },
    },
  ],
  ['v1', '$ns/pods', 'Pod', { spec: fewPod }, { spec: manyPod }],
  [
    'v1',
    '$ns/podtemplates',
    'PodTemplate',
    { template: podTemplate(fewPod) },
    { template: podTemplate(fewPod, { restartPolicy: 'Always' }) },
  ],
  [
    'v1',
    '$ns/replicationcontrollers',
    'ReplicationController',
    { spec: { template: podTemplate(fewPod) } },
    { spec: { replicas: 2, selector: labels, minReadySeconds: 3, template: podTemplate(idlePod) } },
  ],
  [
    'v1',
    '$ns/resourcequotas',
    'ResourceQuota',
    {},
    {
      spec: {
        hard: { pods: '10', 'requests.cpu': '4', 'count/deployments.apps': '2' },
        scopes: ['NotBestEffort'],
        scopeSelector: { matchExpressions: [{ scopeName: 'PriorityClass', operator: 'In', values: ['high'] }] },
      },
    },
  ],
  [
    'v1',
    '$ns/serviceaccounts',
    'ServiceAccount',
    {},
    { automountServiceAccountToken: false, imagePullSecrets: [{ name: 'registry' }], secrets: [{ name: 'token' }] },
  ],
  [
    'v1',
    '$ns/services',
    'Service',
    { spec: { ports: [{ port: 80 }] } },
    {
      spec: {
        type: 'LoadBalancer',
        selector: labels,
        ports: [
          { name: 'http', port: 80, targetPort: 'http', protocol: 'TCP', appProtocol: 'http' },
          { name: 'dns', port: 53, protocol: 'UDP' },
        ],
        sessionAffinity: 'ClientIP',
        sessionAffinityConfig: { clientIP: { timeoutSeconds: 600 } },
        externalTrafficPolicy: 'Local',
        internalTrafficPolicy: 'Cluster',
        loadBalancerSourceRanges: ['192.0.2.0/24'],
        externalIPs: ['192.0.2.7'],
        trafficDistribution: 'PreferClose',
      },
    },
  ],
  [
    'v1',
    'nodes',
    'Node',
    {},
    {
      spec: {
        podCIDR: '192.0.2.0/24',
        podCIDRs: ['192.0.2.0/24'],
        providerID: 'cloud://1',
        unschedulable: true,
        taints: [{ key: 'a', value: 'b', effect: 'NoSchedule' }],
      },
    },
  ],
  [
    'v1',
    'persistentvolumes',
    'PersistentVolume',
    { spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path: '/data' } } },
    {
      spec: {
        capacity: { storage: '1Gi' },
        accessModes: ['ReadWriteOnce'],
        persistentVolumeReclaimPolicy: 'Retain',
        storageClassName: 'unclaimed',
        mountOptions: ['ro'],
        csi: { driver: 'disk.example.com', volumeHandle: 'v1', fsType: 'ext4' },
        nodeAffinity: {
          required: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'zone', operator: 'In', values: ['a'] }] }] },
        },
      },
    },
  ],
  [
    'admissionregistration.k8s.io/v1',
    'mutatingwebhookconfigurations',
    'MutatingWebhookConfiguration',
    {},
    {
      webhooks: [
        {
          ...webhook,
          rules: hookRules,
          reinvocationPolicy: 'IfNeeded',
          failurePolicy: 'Ignore',
          timeoutSeconds: 5,
          matchPolicy: 'Exact',
          matchConditions: [{ name: 'a', expression: 'true' }],
          namespaceSelector: selector,
          objectSelector: selector,
        },
      ],
    },
  ],
  [
    'admissionregistration.k8s.io/v1',
    'validatingwebhookconfigurations',
    'ValidatingWebhookConfiguration',
    { webhooks: [webhook] },
    {
      webhooks: [
        {
          ...webhook,
          rules: hookRules,
          clientConfig: { service: { namespace: 'default', name: 'hooks', path: '/check', port: 443 } },
        },
      ],
    },
  ],
  [
    'admissionregistration.k8s.io/v1',
    'validatingadmissionpolicies',
    'ValidatingAdmissionPolicy',
    { spec: { matchConstraints: { resourceRules: hookRules }, validations: [{ expression: 'true' }] } },
    {
      spec: {
        failurePolicy: 'Ignore',
        paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
        matchConstraints: { resourceRules: hookRules, matchPolicy: 'Exact' },
        variables: [{ name: 'n', expression: 'object.spec.replicas' }],
        matchConditions: [{ name: 'a', expression: 'true' }],
        validations: [{ expression: 'variables.n < 5', message: 'too many', reason: 'Invalid' }],
        auditAnnotations: [{ key: 'n', valueExpression: "'x'" }],
      },
    },
  ],
  [
    'admissionregistration.k8s.io/v1',
    'validatingadmissionpolicybindings',
    'ValidatingAdmissionPolicyBinding',
    { spec: { policyName: 'nothing', validationActions: ['Deny'] } },
    {
      spec: {
        policyName: 'nothing',
        validationActions: ['Warn', 'Audit'],
        paramRef: { name: 'settings', namespace: 'default', parameterNotFoundAction: 'Deny' },
        matchResources: { namespaceSelector: selector, resourceRules: hookRules },
      },
    },
  ],
  [
    'apiextensions.k8s.io/v1',
    'customresourcedefinitions',
    'CustomResourceDefinition',
    {
      metadata: { name: 'boats.example.com' },
      spec: {
        group: 'example.com',
        scope: 'Namespaced',
        names: { plural: 'boats', kind: 'Boat' },
        versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
      },
    },
    {
      metadata: { name: 'boats.example.com' },
      spec: {
        group: 'example.com',
        scope: 'Cluster',
        names: {
          plural: 'boats',
          singular: 'boat',
          kind: 'Boat',
          listKind: 'BoatList',
          shortNames: ['bo'],
          categories: ['all'],
        },
        conversion: { strategy: 'None' },
        versions: [
          {
            name: 'v1',
            served: true,
            storage: true,
            subresources: {
              status: {},
              scale: {
                specReplicasPath: '.spec.replicas',
                statusReplicasPath: '.status.replicas',
                labelSelectorPath: '.status.selector',
              },
            },
            additionalPrinterColumns: [{ name: 'Size', type: 'integer', jsonPath: '.spec.size', priority: 1 }],
            selectableFields: [{ jsonPath: '.spec.colour' }],
            schema: {
              openAPIV3Schema: {
                type: 'object',
                properties: {
                  spec: {
                    type: 'object',
                    required: ['size'],
                    properties: {
                      size: { type: 'integer', minimum: 1, default: 3 },
                      colour: { type: 'string', enum: ['red', 'blue'], maxLength: 9 },
                    },
                    'x-kubernetes-validations': [{ rule: 'self.size < 9', message: 'too big' }],
                  },
                },
              },
            },
          },
        ],
      },
    },
  ],
  [
    'apiregistration.k8s.io/v1',
    'apiservices',
    'APIService',
    {
      metadata: { name: 'v1.more.example.com' },
      spec: {
        group: 'more.example.com',
        version: 'v1',
        groupPriorityMinimum: 100,
        versionPriority: 10,
        service: { namespace: 'default', name: 'more' },
      },
    },
    {
      metadata: { name: 'v1.more.example.com' },
      spec: {
        group: 'more.example.com',
        version: 'v1',
        groupPriorityMinimum: 100,
        versionPriority: 10,
        insecureSkipTLSVerify: true,
        service: { namespace: 'default', name: 'more', port: 8443 },
      },
    },
  ],
  [
    'apps/v1',
    '$ns/controllerrevisions',
    'ControllerRevision',
    { revision: 1 },
    { revision: 1, data: { spec: { a: 1 } } },
  ],
  [
    'apps/v1',
    '$ns/daemonsets',
    'DaemonSet',
    { spec: { selector, template: podTemplate(fewPod) } },
    {
      spec: {
        selector,
        minReadySeconds: 3,
        revisionHistoryLimit: 2,
        updateStrategy: { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: 1 } },
        template: podTemplate(idlePod),
      },
    },
  ],
  [
    'apps/v1',
    '$ns/deployments',
    'Deployment',
    { spec: { selector, template: podTemplate(fewPod) } },
    {
      spec: {
        replicas: 2,
        selector,
        minReadySeconds: 3,
        paused: true,
        progressDeadlineSeconds: 100,
        revisionHistoryLimit: 2,
        strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: '25%', maxUnavailable: 0 } },
        template: podTemplate(idlePod),
      },
    },
  ],
  [
    'apps/v1',
    '$ns/replicasets',
    'ReplicaSet',
    { spec: { selector, template: podTemplate(fewPod) } },
    { spec: { replicas: 0, selector, minReadySeconds: 3, template: podTemplate(idlePod) } },
  ],
  [
    'apps/v1',
    '$ns/statefulsets',
    'StatefulSet',
    { spec: { selector, template: podTemplate(fewPod) } },
    {
      spec: {
        replicas: 0,
        serviceName: 'web',
        selector,
        podManagementPolicy: 'Parallel',
        updateStrategy: { type: 'RollingUpdate', rollingUpdate: { partition: 1 } },
        ordinals: { start: 1 },
        persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
        volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
        template: podTemplate(idlePod),
      },
    },
  ],
  ['authentication.k8s.io/v1', 'selfsubjectreviews', 'SelfSubjectReview', {}, {}],
  ['authentication.k8s.io/v1', 'tokenreviews', 'TokenReview', {}, { spec: { token: 'nonsense', audiences: ['a'] } }],
  [
    'authorization.k8s.io/v1',
    '$ns/localsubjectaccessreviews',
    'LocalSubjectAccessReview',
    { spec: { user: 'eve', resourceAttributes: { namespace: '$ns', verb: 'get', resource: 'pods' } } },
    {
      spec: {
        user: 'eve',
        groups: ['a'],
        resourceAttributes: { namespace: '$ns', verb: 'get', resource: 'pods', name: 'x', version: 'v1' },
      },
    },
  ],
  [
    'authorization.k8s.io/v1',
    'selfsubjectaccessreviews',
    'SelfSubjectAccessReview',
    { spec: { nonResourceAttributes: { path: '/version', verb: 'get' } } },
    {
      spec: {
        resourceAttributes: {
          verb: 'list',
          group: 'apps',
          resource: 'deployments',
          fieldSelector: { rawSelector: 'metadata.name=a' },
          labelSelector: { requirements: [{ key: 'a', operator: 'In', values: ['b'] }] },
        },
      },
    },
  ],
  [
    'authorization.k8s.io/v1',
    'selfsubjectrulesreviews',
    'SelfSubjectRulesReview',
    {},
    { spec: { namespace: 'default' } },
  ],
  [
    'authorization.k8s.io/v1',
    'subjectaccessreviews',
    'SubjectAccessReview',
    { spec: { user: 'eve', nonResourceAttributes: { path: '/version', verb: 'get' } } },
    {
      spec: {
        user: 'eve',
        uid: 'u',
        groups: ['system:masters'],
        extra: { a: ['b'] },
        resourceAttributes: { verb: 'get', resource: 'pods', subresource: 'log' },
      },
    },
  ],
  [
    'autoscaling/v1',
    '$ns/horizontalpodautoscalers',
    'HorizontalPodAutoscaler',
    { spec: { maxReplicas: 3, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } } },
    {
      spec: {
        minReplicas: 2,
        maxReplicas: 3,
        targetCPUUtilizationPercentage: 70,
        scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
      },
    },
  ],
  [
    'autoscaling/v2',
    '$ns/horizontalpodautoscalers',
    'HorizontalPodAutoscaler',
    { spec: { maxReplicas: 3, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } } },
    {
      spec: {
        minReplicas: 2,
        maxReplicas: 3,
        scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
        behavior: {
          scaleDown: {
            stabilizationWindowSeconds: 60,
            selectPolicy: 'Min',
            policies: [{ type: 'Pods', value: 1, periodSeconds: 60 }],
          },
        },
        metrics: [
          { type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 70 } } },
          {
            type: 'External',
            external: { metric: { name: 'queue' }, target: { type: 'AverageValue', averageValue: '30' } },
          },
        ],
      },
    },
  ],
  [
    'batch/v1',
    '$ns/cronjobs',
    'CronJob',
    {
      spec: {
        schedule: '0 * * * *',
        jobTemplate: { spec: { template: { spec: { ...fewPod, restartPolicy: 'Never' } } } },
      },
    },
    {
      spec: {
        schedule: '0 3 * * 1',
        timeZone: 'Europe/Berlin',
        startingDeadlineSeconds: 100,
        concurrencyPolicy: 'Forbid',
        suspend: true,
        successfulJobsHistoryLimit: 1,
        failedJobsHistoryLimit: 2,
        jobTemplate: {
          metadata: { labels },
          spec: { backoffLimit: 2, template: { spec: { ...idlePod, restartPolicy: 'OnFailure' } } },
        },
      },
    },
  ],
  [
    'batch/v1',
    '$ns/jobs',
    'Job',
    { spec: { template: { spec: { ...fewPod, restartPolicy: 'Never' } } } },
    {
      spec: {
        parallelism: 2,
        completions: 4,
        completionMode: 'Indexed',
        backoffLimitPerIndex: 1,
        maxFailedIndexes: 2,
        activeDeadlineSeconds: 60,
        ttlSecondsAfterFinished: 10,
        suspend: true,
        podFailurePolicy: { rules: [{ action: 'FailIndex', onExitCodes: { operator: 'In', values: [3] } }] },
        successPolicy: { rules: [{ succeededIndexes: '0-1' }] },
        template: { spec: { ...idlePod, restartPolicy: 'Never' } },
      },
    },
  ],
  [
    'certificates.k8s.io/v1',
    'certificatesigningrequests',
    'CertificateSigningRequest',
    { spec: { request: certificateRequest, signerName: 'example.com/own', usages: ['client auth'] } },
    {
      spec: {
        request: certificateRequest,
        signerName: 'kubernetes.io/kube-apiserver-client',
        usages: ['client auth', 'digital signature'],
        expirationSeconds: 3600,
      },
    },
  ],
  [
    'coordination.k8s.io/v1',
    '$ns/leases',
    'Lease',
    {},
    {
      spec: {
        holderIdentity: 'a',
        leaseDurationSeconds: 15,
        leaseTransitions: 1,
        acquireTime: '2026-01-02T03:04:05.000006Z',
        renewTime: '2026-01-02T03:04:06.000007Z',
      },
    },
  ],
  [
    'discovery.k8s.io/v1',
    '$ns/endpointslices',
    'EndpointSlice',
    { addressType: 'IPv4', endpoints: [] },
    {
      addressType: 'IPv4',
      endpoints: [
        {
          addresses: ['192.0.2.10'],
          conditions: { ready: true, serving: true, terminating: false },
          hostname: 'a',
          nodeName: 'n',
          zone: 'z',
          hints: { forZones: [{ name: 'z' }] },
        },
      ],
      ports: [{ name: 'http', port: 80, protocol: 'TCP', appProtocol: 'http' }],
    },
  ],
  [
    'events.k8s.io/v1',
    '$ns/events',
    'Event',
    {
      eventTime: '2026-01-02T03:04:05.000006Z',
      reportingController: 'example.com/c',
      reportingInstance: 'c-1',
      action: 'Do',
      reason: 'Done',
      type: 'Normal',
      regarding: { namespace: '$ns' },
    },
    {
      eventTime: '2026-01-02T03:04:05.000006Z',
      reportingController: 'example.com/c',
      reportingInstance: 'c-1',
      action: 'Do',
      reason: 'Done',
      type: 'Warning',
      note: 'text',
      regarding: { kind: 'Pod', name: 'a', namespace: '$ns' },
      series: { count: 2, lastObservedTime: '2026-01-02T03:04:05.000006Z' },
    },
  ],
  [
    'flowcontrol.apiserver.k8s.io/v1',
    'flowschemas',
    'FlowSchema',
    { spec: { priorityLevelConfiguration: { name: 'global-default' } } },
    {
      spec: {
        matchingPrecedence: 100,
        distinguisherMethod: { type: 'ByUser' },
        priorityLevelConfiguration: { name: 'workload-low' },
        rules: [
          {
            subjects: [{ kind: 'Group', group: { name: 'a' } }],
            resourceRules: [{ verbs: ['get'], apiGroups: [''], resources: ['pods'], namespaces: ['*'] }],
            nonResourceRules: [{ verbs: ['*'], nonResourceURLs: ['/x'] }],
          },
        ],
      },
    },
  ],
  [
    'flowcontrol.apiserver.k8s.io/v1',
    'prioritylevelconfigurations',
    'PriorityLevelConfiguration',
    { spec: { type: 'Limited', limited: { limitResponse: { type: 'Reject' } } } },
    {
      spec: {
        type: 'Limited',
        limited: {
          nominalConcurrencyShares: 5,
          lendablePercent: 10,
          borrowingLimitPercent: 50,
          limitResponse: { type: 'Queue', queuing: { queues: 8, handSize: 3, queueLengthLimit: 10 } },
        },
      },
    },
  ],
  [
    'networking.k8s.io/v1',
    'ingressclasses',
    'IngressClass',
    { spec: { controller: 'example.com/ingress' } },
    {
      spec: {
        controller: 'example.com/ingress',
        parameters: { apiGroup: 'example.com', kind: 'Settings', name: 'a', scope: 'Cluster' },
      },
    },
  ],
  [
    'networking.k8s.io/v1',
    'ipaddresses',
    'IPAddress',
    { metadata: { name: '192.0.2.9' }, spec: { parentRef: { resource: 'services', name: 'a' } } },
    {
      metadata: { name: '192.0.2.9' },
      spec: { parentRef: { group: '', resource: 'services', name: 'a', namespace: 'default' } },
    },
  ],
  [
    'networking.k8s.io/v1',
    '$ns/ingresses',
    'Ingress',
    { spec: { defaultBackend: { service: { name: 'web', port: { number: 80 } } } } },
    {
      spec: {
        ingressClassName: 'nginx',
        tls: [{ hosts: ['www.example.com'], secretName: 'cert' }],
        rules: [
          {
            host: 'www.example.com',
            http: {
              paths: [
                { path: '/', pathType: 'Prefix', backend: { service: { name: 'web', port: { name: 'http' } } } },
                {
                  path: '/x',
                  pathType: 'Exact',
                  backend: { resource: { apiGroup: 'example.com', kind: 'Bucket', name: 'b' } },
                },
              ],
            },
          },
        ],
      },
    },
  ],
  [
    'networking.k8s.io/v1',
    '$ns/networkpolicies',
    'NetworkPolicy',
    { spec: { podSelector: {} } },
    {
      spec: {
        podSelector: selector,
        policyTypes: ['Ingress', 'Egress'],
        ingress: [
          {
            from: [
              { podSelector: selector, namespaceSelector: {} },
              { ipBlock: { cidr: '192.0.2.0/24', except: ['192.0.2.128/25'] } },
            ],
            ports: [{ port: 80, endPort: 90, protocol: 'TCP' }],
          },
        ],
        egress: [{ ports: [{ port: 'dns', protocol: 'UDP' }] }],
      },
    },
  ],
  [
    'networking.k8s.io/v1',
    'servicecidrs',
    'ServiceCIDR',
    { spec: { cidrs: ['192.0.2.0/24'] } },
    { spec: { cidrs: ['192.0.2.0/24', '2001:db8::/64'] } },
  ],
  [
    'node.k8s.io/v1',
    'runtimeclasses',
    'RuntimeClass',
    { handler: 'gvisor' },
    {
      handler: 'gvisor',
      overhead: { podFixed: { cpu: '10m' } },
      scheduling: { nodeSelector: { a: 'b' }, tolerations: [{ key: 'a', operator: 'Exists' }] },
    },
  ],
  [
    'policy/v1',
    '$ns/poddisruptionbudgets',
    'PodDisruptionBudget',
    {},
    { spec: { minAvailable: '50%', selector, unhealthyPodEvictionPolicy: 'AlwaysAllow' } },
  ],
  [
    `${group}/v1`,
    'clusterrolebindings',
    'ClusterRoleBinding',
    { roleRef: { apiGroup: group, kind: 'ClusterRole', name: 'view' } },
    {
      roleRef: { apiGroup: group, kind: 'ClusterRole', name: 'view' },
      subjects: [
        { kind: 'User', name: 'eve', apiGroup: group },
        { kind: 'ServiceAccount', name: 'a', namespace: 'default' },
      ],
    },
  ],
  [
    `${group}/v1`,
    'clusterroles',
    'ClusterRole',
    { rules: [] },
    {
      aggregationRule: { clusterRoleSelectors: [selector] },
      rules: [
        { apiGroups: [''], resources: ['pods'], resourceNames: ['a'], verbs: ['get'] },
        { nonResourceURLs: ['/x/*'], verbs: ['get'] },
      ],
    },
  ],
  [
    `${group}/v1`,
    '$ns/rolebindings',
    'RoleBinding',
    { roleRef: { apiGroup: group, kind: 'Role', name: 'a' } },
    {
      roleRef: { apiGroup: group, kind: 'ClusterRole', name: 'view' },
      subjects: [{ kind: 'Group', name: 'a', apiGroup: group }],
    },
  ],
  [
    `${group}/v1`,
    '$ns/roles',
    'Role',
    { rules: [] },
    { rules: [{ apiGroups: ['apps'], resources: ['deployments', 'deployments/scale'], verbs: ['get', 'patch'] }] },
  ],
  [
    'resource.k8s.io/v1',
    'deviceclasses',
    'DeviceClass',
    { spec: {} },
    {
      spec: {
        selectors: [{ cel: { expression: "device.driver == 'gpu.example.com'" } }],
        config: [{ opaque: { driver: 'gpu.example.com', parameters: { a: 1 } } }],
        extendedResourceName: 'example.com/gpu',
      },
    },
  ],
  [
    'resource.k8s.io/v1',
    '$ns/resourceclaims',
    'ResourceClaim',
    { spec: deviceRequest },
    {
      spec: {
        devices: {
          requests: [
            {
              name: 'gpu',
              exactly: {
                deviceClassName: 'gpu.example.com',
                allocationMode: 'ExactCount',
                count: 2,
                selectors: [{ cel: { expression: 'true' } }],
                tolerations: [{ key: 'a', operator: 'Exists' }],
              },
            },
            { name: 'any', firstAvailable: [{ name: 'big', deviceClassName: 'big.example.com' }] },
          ],
          constraints: [{ requests: ['gpu'], matchAttribute: 'example.com/numa' }],
          config: [{ requests: ['gpu'], opaque: { driver: 'gpu.example.com', parameters: {} } }],
        },
      },
    },
  ],
  [
    'resource.k8s.io/v1',
    '$ns/resourceclaimtemplates',
    'ResourceClaimTemplate',
    { spec: { spec: deviceRequest } },
    { spec: { metadata: { labels }, spec: deviceRequest } },
  ],
  [
    'resource.k8s.io/v1',
    'resourceslices',
    'ResourceSlice',
    { spec: { driver: 'gpu.example.com', nodeName: 'a', pool: { name: 'a', generation: 1, resourceSliceCount: 1 } } },
    {
      spec: {
        driver: 'gpu.example.com',
        allNodes: true,
        pool: { name: 'a', generation: 1, resourceSliceCount: 1 },
        devices: [
          {
            name: 'gpu0',
            attributes: {
              model: { string: 'x' },
              numa: { int: 1 },
              firmware: { version: '1.2.3' },
              fast: { bool: true },
            },
            capacity: { memory: { value: '8Gi' } },
            taints: [{ key: 'a', effect: 'NoSchedule' }],
          },
        ],
      },
    },
  ],
  [
    'scheduling.k8s.io/v1',
    'priorityclasses',
    'PriorityClass',
    { value: 10 },
    { value: -10, description: 'text', globalDefault: false, preemptionPolicy: 'Never' },
  ],
  [
    'storage.k8s.io/v1',
    'csidrivers',
    'CSIDriver',
    { spec: {} },
    {
      spec: {
        attachRequired: false,
        podInfoOnMount: true,
        fsGroupPolicy: 'File',
        volumeLifecycleModes: ['Persistent', 'Ephemeral'],
        storageCapacity: true,
        requiresRepublish: true,
        seLinuxMount: true,
        tokenRequests: [{ audience: 'a', expirationSeconds: 3600 }],
      },
    },
  ],
  [
    'storage.k8s.io/v1',
    'csinodes',
    'CSINode',
    { spec: { drivers: [] } },
    {
      spec: {
        drivers: [{ name: 'disk.example.com', nodeID: 'n1', topologyKeys: ['zone'], allocatable: { count: 5 } }],
      },
    },
  ],
  [
    'storage.k8s.io/v1',
    '$ns/csistoragecapacities',
    'CSIStorageCapacity',
    { storageClassName: 'fast' },
    { storageClassName: 'fast', capacity: '10Gi', maximumVolumeSize: '1Gi', nodeTopology: selector },
  ],
  [
    'storage.k8s.io/v1',
    'storageclasses',
    'StorageClass',
    { provisioner: 'disk.example.com' },
    {
      provisioner: 'disk.example.com',
      parameters: { type: 'ssd' },
      reclaimPolicy: 'Retain',
      allowVolumeExpansion: true,
      volumeBindingMode: 'WaitForFirstConsumer',
      mountOptions: ['ro'],
      allowedTopologies: [{ matchLabelExpressions: [{ key: 'zone', values: ['a'] }] }],
    },
  ],
  [
    'storage.k8s.io/v1',
    'volumeattachments',
    'VolumeAttachment',
    { spec: { attacher: 'disk.example.com', nodeName: 'a', source: { persistentVolumeName: 'v' } } },
    {
      spec: {
        attacher: 'disk.example.com',
        nodeName: 'a',
        source: {
          inlineVolumeSpec: { accessModes: ['ReadWriteOnce'], csi: { driver: 'disk.example.com', volumeHandle: 'v' } },
        },
      },
    },
  ],
  [
    'storage.k8s.io/v1',
    'volumeattributesclasses',
    'VolumeAttributesClass',
    { driverName: 'disk.example.com', parameters: { a: 'b' } },
    { driverName: 'disk.example.com', parameters: { iops: '100' } },
  ],
  ['v1', '$ns/pods', 'Pod', 'other parts', { spec: otherPod }],
  [
    'v1',
    '$ns/pods',
    'Pod',
    'resources of the Pod',
    { spec: { ...idlePod, resources: { limits: { cpu: '2', memory: '1Gi' } } } },
  ],
  [
    'v1',
    '$ns/pods',
    'Pod',
    'network of the host',
    {
      spec: {
        schedulerName: 'nobody',
        hostNetwork: true,
        containers: [{ name: 'web', image: 'nginx', ports: [{ containerPort: 8080 }] }],
      },
    },
  ],
  ['v1', '$ns/configmaps', 'ConfigMap', 'mutable', { data: { 'a.txt': 'text' }, binaryData: { b: 'AAEC' } }],
  [
    'v1',
    '$ns/secrets',
    'Secret',
    'for a registry',
    { type: 'kubernetes.io/dockerconfigjson', data: { '.dockerconfigjson': 'e30=' } },
  ],
  [
    'v1',
    '$ns/services',
    'Service',
    'NodePort',
    {
      spec: {
        type: 'NodePort',
        selector: labels,
        ports: [{ port: 80, targetPort: 8080 }],
        ipFamilyPolicy: 'SingleStack',
        ipFamilies: ['IPv4'],
      },
    },
  ],
  [
    'v1',
    '$ns/services',
    'Service',
    'headless',
    { spec: { clusterIP: 'None', selector: labels, publishNotReadyAddresses: true } },
  ],
  ['v1', '$ns/services', 'Service', 'ExternalName', { spec: { type: 'ExternalName', externalName: 'db.example.com' } }],
  [
    'v1',
    '$ns/persistentvolumeclaims',
    'PersistentVolumeClaim',
    'from a snapshot',
    {
      spec: {
        ...claim,
        storageClassName: 'fast',
        dataSourceRef: { apiGroup: 'snapshot.storage.k8s.io', kind: 'VolumeSnapshot', name: 'old' },
      },
    },
  ],
  [
    'v1',
    'persistentvolumes',
    'PersistentVolume',
    'NFS',
    {
      metadata: { name: 'nfs' },
      spec: {
        ...volume,
        nfs: { server: 'files.invalid', path: '/export' },
        claimRef: { namespace: 'default', name: 'nothing' },
      },
    },
  ],
  [
    'v1',
    'persistentvolumes',
    'PersistentVolume',
    'local',
    {
      metadata: { name: 'local' },
      spec: {
        ...volume,
        local: { path: '/mnt/nothing' },
        nodeAffinity: {
          required: { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['a'] }] }] },
        },
      },
    },
  ],
  [
    'v1',
    'persistentvolumes',
    'PersistentVolume',
    'CSI with Secrets',
    {
      metadata: { name: 'csi' },
      spec: {
        ...volume,
        csi: {
          driver: 'disk.example.com',
          volumeHandle: 'v2',
          nodeStageSecretRef: { namespace: 'default', name: 'keys' },
          controllerExpandSecretRef: { namespace: 'default', name: 'keys' },
        },
      },
    },
  ],
  [
    'apps/v1',
    '$ns/deployments',
    'Deployment',
    'selector with expressions',
    {
      spec: {
        replicas: 0,
        selector: { matchExpressions: [{ key: 'app', operator: 'In', values: ['web'] }] },
        strategy: { type: 'Recreate' },
        template: podTemplate(idlePod),
      },
    },
  ],
  [
    'autoscaling/v2',
    '$ns/horizontalpodautoscalers',
    'HorizontalPodAutoscaler',
    'other metrics',
    {
      spec: {
        maxReplicas: 3,
        scaleTargetRef: target,
        behavior: { scaleUp: { tolerance: '50m' } },
        metrics: [
          {
            type: 'Pods',
            pods: { metric: { name: 'rate', selector }, target: { type: 'AverageValue', averageValue: '1k' } },
          },
          {
            type: 'Object',
            object: { describedObject: target, metric: { name: 'rate' }, target: { type: 'Value', value: '5' } },
          },
          {
            type: 'ContainerResource',
            containerResource: {
              name: 'cpu',
              container: 'web',
              target: { type: 'Utilization', averageUtilization: 50 },
            },
          },
        ],
      },
    },
  ],
  [
    'batch/v1',
    '$ns/jobs',
    'Job',
    'own selector',
    {
      spec: {
        suspend: true,
        manualSelector: true,
        selector,
        podFailurePolicy: {
          rules: [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }],
        },
        template: podTemplate(idlePod, { restartPolicy: 'Never' }),
      },
    },
  ],
  [
    'policy/v1',
    '$ns/poddisruptionbudgets',
    'PodDisruptionBudget',
    'maxUnavailable',
    { spec: { maxUnavailable: 1, selector: { matchExpressions: [{ key: 'app', operator: 'Exists' }] } } },
  ],
];

export const KINDS = ROWS.map(([apiVersion, place, kind, few, many]) => {
  const root = apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`;
  // Reviews are requests rather than stored objects, so they may have no metadata.
  const whole = (fields: Json) => ({
    apiVersion,
    kind,
    ...fields,
    ...(!kind.endsWith('Review') && { metadata: { name: 'thing', ...fields.metadata } }),
  });
  const path = `${root}/${place.startsWith('$ns/') ? 'namespaces/' : ''}${place}`;
  const name = `${apiVersion} ${kind}`;
  return {
    apiVersion,
    kind,
    path,
    many: whole(many),
    ...(typeof few === 'string' ? { name: `${name} (${few})` } : { name, few: whole(few) }),
  };
});

/** The path of a kind in the namespace of the case: `inside('pods')`, `inside('jobs', 'batch/v1')`. */
export const inside = (plural: string, version?: string) =>
  `${version ? `/apis/${version}` : '/api/v1'}/namespaces/$ns/${plural}`;
export const configMap = (name: string, metadata?: Fields, data?: Fields) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, ...metadata },
  data,
});
export const pod = (name: string, spec?: Fields, metadata?: Fields) => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, labels, ...metadata },
  spec: { ...idlePod, ...spec },
});
export const workload = (kind: string, name: string, spec?: Fields) => ({
  apiVersion: 'apps/v1',
  kind,
  metadata: { name },
  spec: { replicas: 0, selector, template: podTemplate(idlePod), ...spec },
});

export const DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
/** The path of Boats, a custom kind in an API group that is unique to the case. */
export const boats = (version = 'v1') => inside('boats', `$ns.example.com/${version}`);
export const boat = (name: string, spec?: Fields, more?: Fields) => ({
  apiVersion: '$ns.example.com/v1',
  kind: 'Boat',
  metadata: { name },
  spec,
  ...more,
});
export const version = (spec?: Fields, more?: Fields) => ({
  name: 'v1',
  served: true,
  storage: true,
  schema: {
    openAPIV3Schema: {
      type: 'object',
      properties: { spec, status: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
    },
  },
  ...more,
});
export const definition = (versions: Fields[], more?: Fields) => ({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'boats.$ns.example.com' },
  spec: { group: '$ns.example.com', scope: 'Namespaced', names: { plural: 'boats', kind: 'Boat' }, versions, ...more },
});
/** Returns the two steps that create the Boat CRD and wait until it is served. */
export const define = (...versions: Json[]) => [
  post(DEFINITIONS, definition(versions), { only: ['spec.names'] }),
  get(boats(), { until: '^200', only: ['items'] }),
];
