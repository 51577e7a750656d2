/** Tests of `kontiki net why`, which explains what allows or blocks a network flow. */
import test from 'ava';
import type { NetworkPolicySpec } from '#src/api/objects/networking.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ServiceSpec } from '#src/api/objects/service.ts';
import { explainNetworkFlow, type NetworkFlowInputs, type NetworkFlowVerdict } from '#src/network/explain-flow.ts';

const pod = (name: string, node: string, podIP: string): Pod => ({
  metadata: { name, namespace: 'default', uid: name, labels: { app: name } },
  spec: { nodeName: node, containers: [{ name: 'c', image: 'i', ports: [{ name: 'sql', containerPort: 5432 }] }] },
  status: { podIP, phase: 'Running' },
});

function facts(
  change: {
    policy?: NetworkPolicySpec;
    spec?: ServiceSpec;
    ready?: boolean;
    ending?: boolean;
    nodeReady?: string;
  } = {},
): NetworkFlowInputs {
  const node = (name: string, address: string, podCIDR: string, status = 'True') => ({
    metadata: { name },
    spec: { podCIDR },
    status: { addresses: [{ type: 'InternalIP', address }], conditions: [{ type: 'Ready', status }] },
  });
  return {
    pods: [pod('web', 'a', '10.1.0.2'), pod('db', 'b', '10.1.1.2')],
    nodes: [node('a', '192.0.2.1', '10.1.0.0/24'), node('b', '192.0.2.2', '10.1.1.0/24', change.nodeReady)],
    services: [
      {
        metadata: { name: 'sql', namespace: 'default' },
        spec: {
          clusterIP: '10.2.0.9',
          selector: { app: 'db' },
          ports: [{ port: 5432, protocol: 'TCP' }],
          ...change.spec,
        },
      },
    ],
    slices: [
      {
        metadata: { name: 'sql-1', namespace: 'default', labels: { 'kubernetes.io/service-name': 'sql' } },
        addressType: 'IPv4',
        ports: [{ name: '', port: 5432, protocol: 'TCP' }],
        endpoints: [
          {
            addresses: ['10.1.1.2'],
            nodeName: 'b',
            conditions: { ready: change.ready !== false, terminating: change.ending === true },
            targetRef: { kind: 'Pod', name: 'db', namespace: 'default', uid: 'db' },
          },
        ],
      },
    ],
    policies: change.policy ? [{ metadata: { name: 'p', namespace: 'default' }, spec: change.policy }] : [],
    namespaces: [{ metadata: { name: 'default' } }],
  };
}

const ask = (from: NetworkFlowInputs, to = 'sql', port?: string): NetworkFlowVerdict =>
  explainNetworkFlow(from, {
    from: { namespace: 'default', name: 'web' },
    to: { namespace: 'default', name: to },
    port,
  });
const db = { podSelector: { matchLabels: { app: 'db' } } };

/** Returns the same inputs with `web` running in its node's host network. */
const onHost = (from: NetworkFlowInputs, node = 'a'): NetworkFlowInputs => ({
  ...from,
  pods: from.pods.map((one) =>
    one.metadata.name === 'web' ? { ...one, spec: { ...one.spec, hostNetwork: true, nodeName: node } as never } : one,
  ),
});
const closedBut = (cidr: string): NetworkFlowInputs =>
  facts({ policy: { ...db, ingress: [{ from: [{ ipBlock: { cidr } }] }] } });
const second = { ...facts().slices[0]!, addressType: 'IPv6' };
const names = {
  metadata: { name: 'kube-dns', namespace: 'kube-system' },
  spec: { clusterIP: '10.2.0.10', ports: [{ port: 53, protocol: 'UDP' }] },
};

const cases: [string, NetworkFlowVerdict, boolean, RegExp][] = [
  ['a connection that no policy restricts', ask(facts()), true, /no NetworkPolicy limits the ingress of db/],
  ['a Pod itself, by the name of its port', ask(facts(), 'db', 'sql'), true, /no NetworkPolicy/],
  ['a port that is not there', ask(facts(), 'sql', '80'), false, /no port 80; it has 5432/],
  [
    'a Service without a ready Pod',
    ask(facts({ ready: false })),
    false,
    /no ready endpoint: none of its Pods is ready/,
  ],
  ['a Pod on a node that is not ready', ask(facts({ nodeReady: 'Unknown' })), false, /node b is not ready/],
  [
    'internalTrafficPolicy Local without a local endpoint',
    ask(facts({ spec: { internalTrafficPolicy: 'Local' } })),
    false,
    /no endpoint on a/,
  ],
  [
    "a NetworkPolicy denies the receiver's ingress",
    ask(facts({ policy: db })),
    false,
    /NetworkPolicy default\/p has no rule for it \(ingress of db\)/,
  ],
  [
    "a NetworkPolicy denies the sender's egress",
    ask(facts({ policy: { podSelector: { matchLabels: { app: 'web' } }, policyTypes: ['Egress'] } })),
    false,
    /default\/p has no rule for it \(egress of web\)/,
  ],
  [
    'a NetworkPolicy rule allows the connection',
    ask(facts({ policy: { ...db, ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'sql' }] }] } })),
    true,
    /default\/p lets it through/,
  ],
  [
    'the last endpoint is terminating and still serves',
    ask(facts({ ready: false, ending: true })),
    true,
    /no NetworkPolicy/,
  ],
  [
    'a node always reaches its own Pods',
    ask(onHost(facts({ policy: db }), 'b')),
    true,
    /never kept from its own machine/,
  ],
  [
    "a policy for a node's host address does not let that node reach another node's Pods",
    ask(onHost(closedBut('192.0.2.1/32'))),
    false,
    /no rule for it/,
  ],
  [
    "a policy for a node's address in the Pod network lets that node reach another node's Pods",
    ask(onHost(closedBut('10.1.0.1/32'))),
    true,
    /lets it through/,
  ],
  ['no Service or Pod has the name', ask(facts(), 'nobody'), false, /no Service and no Pod default\/nobody/],
];
for (const [title, verdict, passes, why] of cases) {
  test(`kontiki net why: ${title}`, (t) => {
    t.is(verdict.passes, passes, verdict.decides);
    t.regex(verdict.decides, why);
  });
}

test('`kontiki net why` reports that the kube-dns Service is served by the node itself', (t) => {
  const flow = { from: { namespace: 'default', name: 'web' }, to: { namespace: 'kube-system', name: 'kube-dns' } };
  const verdict = explainNetworkFlow({ ...facts(), services: [names] }, flow);
  t.deepEqual(verdict, {
    passes: true,
    steps: ['Service kube-system/kube-dns: 10.2.0.10:53'],
    decides: 'node a answers there itself',
  });
});

test('`kontiki net why` counts a dual-stack Pod as one endpoint', (t) => {
  const policy = { ...db, ingress: [{ from: [{ podSelector: {} }] }] };
  const both = {
    ...facts({ policy }),
    slices: [...facts().slices, { ...second, endpoints: [{ addresses: ['fd00::2'] }] }],
  };
  t.deepEqual(ask(both), ask(facts({ policy })));
});

test('`kontiki net why` names the Service, the route and the Pod in its steps', (t) => {
  t.deepEqual(ask(facts()).steps, [
    'Service default/sql: 10.2.0.9:5432, 1 of 1 endpoints ready',
    'Pod default/db 10.1.1.2:5432: route 10.1.1.0/24 via 192.0.2.2, node b; no NetworkPolicy limits the ingress of db',
  ]);
});
