/** Tests which objects are accepted with a warning. */
import test from 'ava';
import { objectWarnings } from '#src/api/warnings.ts';
import { kindNamed, makeObject, type Json } from '#test/support/api-object.ts';

const LABEL = 'must not contain dots';
const pod = (change: Json): Json => ({ containers: [{ name: 'c', image: 'i', ...change }] });
const template = (spec: Json): Json => ({ spec: { template: { spec } } });

const rows: [string, string, Json, string[]][] = [
  ['v1', 'Pod', { spec: pod({}) }, []],
  ['resource.k8s.io/v1', 'DeviceTaintRule', { spec: { deviceSelector: { all: true } } }, []],
  [
    'resource.k8s.io/v1',
    'DeviceTaintRule',
    { spec: { deviceSelector: {} } },
    ['spec.deviceSelector: an empty selector taints all devices of all drivers; if that is meant, set all: true'],
  ],
  [
    'resource.k8s.io/v1',
    'ResourceSlice',
    { spec: { devices: [{ name: 'd', attributes: { numa: { ints: [0, 1] }, index: { int: 1 } } }] } },
    ['spec.devices[0].attributes[numa]: in this cluster, constraints compare a list as a whole, not by its items'],
  ],
  [
    'storage.k8s.io/v1',
    'CSIDriver',
    { spec: { tokenRequests: [{ audience: 'vault' }], storageCapacity: false } },
    ["spec.tokenRequests: has no effect in this cluster; the driver does not get the Pod's tokens"],
  ],
  [
    'v1',
    'Pod',
    {
      spec: {
        ...pod({}),
        volumes: [
          {
            name: 'v',
            projected: {
              sources: [{ clusterTrustBundle: { signerName: 'kubernetes.io/kube-apiserver-serving', path: 'ca' } }],
            },
          },
        ],
      },
    },
    [
      'spec.volumes[0].projected: this cluster has no ClusterTrustBundle of kubernetes.io/kube-apiserver-serving; use the ConfigMap kube-root-ca.crt',
    ],
  ],
  [
    'v1',
    'Service',
    { spec: { ports: [{ port: 80, protocol: 'SCTP' }] } },
    ['spec.ports[0].protocol: SCTP is forwarded by nftables only, not by the userspace proxy of a node without root'],
  ],
  [
    'v1',
    'Pod',
    { metadata: { name: 'a.b' }, spec: pod({}) },
    [
      `metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended: [${LABEL}]`,
    ],
  ],
  [
    'apps/v1',
    'Deployment',
    { metadata: { name: 'a.b' }, ...template(pod({ env: [{ name: 'A' }, { name: 'B' }, { name: 'A' }] })) },
    [
      `metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended: [${LABEL}]`,
      'spec.template.spec.containers[0].env[2]: hides previous definition of "A", which may be dropped when using apply',
    ],
  ],
  [
    'apps/v1',
    'DaemonSet',
    template({
      ...pod({ ports: [{ containerPort: 80 }, { containerPort: 80, name: 'b' }] }),
      nodeSelector: { 'beta.kubernetes.io/os': 'linux' },
    }),
    [
      'spec.template.spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead',
      'spec.template.spec.containers[0].ports[1]: duplicate port definition with spec.template.spec.containers[0].ports[0]',
    ],
  ],
  [
    'v1',
    'Pod',
    { spec: pod({ resources: { limits: { memory: '128Mi' }, requests: { cpu: '100m', memory: '100m' } } }) },
    ['spec.containers[0].resources.requests[memory]: fractional byte value "100m" is invalid, must be an integer'],
  ],
  [
    'apps/v1',
    'StatefulSet',
    { spec: { revisionHistoryLimit: -1 } },
    ['spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended'],
  ],
  [
    'networking.k8s.io/v1',
    'Ingress',
    { metadata: { annotations: { 'kubernetes.io/ingress.class': 'nginx' } } },
    [`annotation "kubernetes.io/ingress.class" is deprecated, please use 'spec.ingressClassName' instead`],
  ],
];
for (const [index, [apiVersion, name, fields, want]] of rows.entries()) {
  test(`${index}: a ${name} is accepted with ${want.length} warnings`, (t) => {
    const kind = kindNamed(apiVersion, name);
    t.deepEqual(objectWarnings(kind, makeObject(kind, fields)), want);
  });
}
