/** Tests of how NetworkPolicies select the Ingress proxies. */
import test from 'ava';
import type { NetworkPolicyPeer } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { explainBlockedIngressProxies } from '#src/network/explain-flow.ts';

const node = (n: number, isServer: boolean): Node => ({
  metadata: { name: `n${n}`, labels: isServer ? { 'node-role.kubernetes.io/control-plane': '' } : {} },
  spec: { podCIDR: `10.64.${n}.0/24` },
  status: { addresses: [{ type: 'InternalIP', address: `192.0.2.${n}` }] },
});
const nodes = [node(1, true), node(2, true), node(3, false)];
const pod: Pod = {
  metadata: { name: 'web', namespace: 'shop', uid: 'web' },
  spec: { nodeName: 'n1', containers: [] },
  status: { phase: 'Running', podIP: '10.64.1.2' },
};
const namespaces = [{ metadata: { name: 'ingress-nginx', labels: { network: 'edge' } } }];
const named = (name: string): object => ({ matchLabels: { 'kubernetes.io/metadata.name': name } });
const app = (name: string): object => ({ matchLabels: { 'app.kubernetes.io/name': name } });
const notShop = { matchExpressions: [{ key: 'kubernetes.io/metadata.name', operator: 'NotIn', values: ['shop'] }] };

const PEERS: [title: string, peer: NetworkPolicyPeer, admits: boolean][] = [
  ['the namespace', { namespaceSelector: named('ingress-nginx') }, true],
  [
    'the namespace and the label',
    { namespaceSelector: named('ingress-nginx'), podSelector: app('ingress-nginx') },
    true,
  ],
  ['the label in any namespace', { namespaceSelector: {}, podSelector: app('ingress-nginx') }, true],
  ['a label that was added to the namespace', { namespaceSelector: { matchLabels: { network: 'edge' } } }, true],
  ['the Pod ranges', { ipBlock: { cidr: '10.64.0.0/16' } }, true],
  ['another label in the namespace', { namespaceSelector: named('ingress-nginx'), podSelector: app('other') }, false],
  ['the label in its own namespace', { podSelector: app('ingress-nginx') }, false],
  ['another namespace', { namespaceSelector: named('kube-system') }, false],
  ['all namespaces', { namespaceSelector: {} }, false],
  ['all namespaces but one', { namespaceSelector: notShop }, false],
];
for (const [title, peer, admits] of PEERS)
  test(`a NetworkPolicy that allows ${title} ${admits ? 'admits' : 'blocks'} the proxy of another machine`, (t) => {
    const policies = [
      { metadata: { name: 'p', namespace: 'shop' }, spec: { podSelector: {}, ingress: [{ from: [peer] }] } },
    ];
    t.is(
      explainBlockedIngressProxies({ policies, nodes, namespaces, pods: [pod] }, [{ host: '10.64.1.2', port: 80 }])
        ?.cause,
      admits
        ? undefined
        : 'the proxy of n2 cannot reach port 80: NetworkPolicy shop/p has no rule for it (ingress of web)',
    );
  });

test('the remedy names the port if a NetworkPolicy admits the proxies only on other ports', (t) => {
  const remedyFor = (namespace: string, port: number | string): string => {
    const ingress = [{ from: [{ namespaceSelector: named(namespace) }], ports: [{ port }] }];
    const policies = [{ metadata: { name: 'p', namespace: 'shop' }, spec: { podSelector: {}, ingress } }];
    const endpoints = [{ host: '10.64.1.2', port: 8080 }];
    return explainBlockedIngressProxies({ policies, nodes, namespaces, pods: [pod] }, endpoints)?.remedy ?? '';
  };
  t.regex(remedyFor('ingress-nginx', 80), /^allow TCP port 8080 /);
  t.regex(remedyFor('ingress-nginx', 'http'), /^allow TCP port 8080 /);
  t.regex(remedyFor('other', 8080), /^allow ingress from `namespaceSelector/);
});
