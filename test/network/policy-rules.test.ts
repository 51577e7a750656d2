/** Tests of the rules computed from NetworkPolicies. test/base/ports/dataplane.e2e.test.ts tests them in the kernel. */
import test from 'ava';
import type { NetworkPolicy, NetworkPolicySpec } from '#src/api/objects/networking.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { networkPolicyNftRuleset } from '#src/drivers/dataplane/network-policy-nftables.ts';
import { computePodNetworkPolicies, type NetworkPolicyInputs, podsWithIps } from '#src/network/policy-rules.ts';
import type { PodNetworkPolicy } from '#src/base/ports/dataplane.ts';

function pod(name: string, ip: string, options: { namespace?: string; port?: number } = {}): Pod {
  const { namespace = 'default', port = 8080 } = options;
  return {
    metadata: { name, namespace, uid: name, labels: { app: name } },
    spec: { containers: [{ name: 'c', image: 'x', ports: [{ name: 'http', containerPort: port }] }] },
    status: { podIP: ip, phase: 'Running' },
  };
}

const pods = [
  pod('web', '10.1.0.2'),
  pod('db', '10.1.0.3', { port: 5432 }),
  pod('web', '10.1.0.4', { namespace: 'other', port: 81 }),
];
const namespaces = ['default', 'other'].map((name) => ({ metadata: { name, labels: { team: name } } }));

function policy(spec: NetworkPolicySpec, name = 'p'): NetworkPolicy {
  return { metadata: { name, namespace: 'default' }, spec };
}

/** Returns the computed policy of the Pod `web` in the namespace default. */
function ofWeb(...specs: NetworkPolicySpec[]): PodNetworkPolicy | undefined {
  const facts: NetworkPolicyInputs = {
    policies: specs.map((spec, i) => policy(spec, `p${i}`)),
    namespaces,
    pods: podsWithIps(pods),
  };
  return computePodNetworkPolicies(facts, facts.pods).find(({ ip }) => ip === '10.1.0.2');
}

const web = { matchLabels: { app: 'web' } };

test('a Pod that no NetworkPolicy selects is unrestricted, and an empty policy denies all its ingress', (t) => {
  t.is(ofWeb({ podSelector: { matchLabels: { app: 'db' } } }), undefined);
  t.deepEqual(ofWeb({ podSelector: {} }), { ip: '10.1.0.2', ingress: [] });
  t.deepEqual(ofWeb({ podSelector: {}, policyTypes: ['Egress'] }), { ip: '10.1.0.2', egress: [] });
});

test("a NetworkPolicy podSelector applies to the policy's namespace, or with a namespaceSelector to the selected namespaces", (t) => {
  const from = (peer: object): readonly string[] | undefined =>
    ofWeb({ podSelector: web, ingress: [{ from: [peer] }] })?.ingress?.[0]?.peers?.ips;
  t.deepEqual(from({ podSelector: {} }), ['10.1.0.2', '10.1.0.3']);
  t.deepEqual(from({ namespaceSelector: {} }), ['10.1.0.2', '10.1.0.3', '10.1.0.4']);
  t.deepEqual(from({ namespaceSelector: { matchLabels: { team: 'other' } }, podSelector: web }), ['10.1.0.4']);
  t.deepEqual(from({ podSelector: { matchLabels: { app: 'nobody' } } }), []);
});

test('a NetworkPolicy rule without peers allows all peers, and one without ports allows all ports', (t) => {
  t.deepEqual(ofWeb({ podSelector: web, ingress: [{}] })?.ingress, [{ policy: 'default/p0' }]);
  t.deepEqual(ofWeb({ podSelector: web, ingress: [{ from: [], ports: [{ protocol: 'UDP' }] }] })?.ingress, [
    { policy: 'default/p0', ports: [{ protocol: 'UDP' }] },
  ]);
});

test('an ipBlock keeps its exceptions, and ignores redundant or out-of-range exceptions and IPv6 blocks', (t) => {
  const ipBlock = { cidr: '10.0.0.0/8', except: ['10.1.0.0/16', '10.1.2.0/24', '192.168.0.0/16'] };
  const rules = ofWeb({ podSelector: web, egress: [{ to: [{ ipBlock }, { ipBlock: { cidr: 'fd00::/8' } }] }] });
  t.deepEqual(rules?.egress?.[0]?.peers, { ips: [], blocks: [{ cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] }] });
});

test('a named NetworkPolicy port is resolved on the receiving Pod, and endPort gives a port range', (t) => {
  const ports = [{ port: 'http' }, { port: 8000, endPort: 8100, protocol: 'UDP' }];
  t.deepEqual(ofWeb({ podSelector: web, ingress: [{ ports }] })?.ingress?.[0]?.ports, [
    { protocol: 'TCP', from: 8080, to: 8080 },
    { protocol: 'UDP', from: 8000, to: 8100 },
  ]);
  const out = ofWeb({ podSelector: web, egress: [{ to: [{ namespaceSelector: {} }], ports: [{ port: 'http' }] }] });
  t.deepEqual(
    out?.egress?.map((rule) => [rule.peers?.ips, rule.ports?.[0]?.from]),
    [
      [['10.1.0.2'], 8080],
      [['10.1.0.3'], 5432],
      [['10.1.0.4'], 81],
    ],
  );
});

test('a NetworkPolicy rule with an unknown port name allows nothing, instead of all ports', (t) => {
  t.deepEqual(ofWeb({ podSelector: web, ingress: [{ ports: [{ port: 'other' }] }] })?.ingress, []);
});

test('the rules of several NetworkPolicies that select a Pod are combined', (t) => {
  const found = ofWeb(
    { podSelector: web },
    { podSelector: web, ingress: [{ ports: [{ port: 80 }] }] },
    { podSelector: {}, ingress: [{ ports: [{ port: 81 }] }] },
  );
  t.deepEqual(
    found?.ingress?.map(({ policy: name }) => name),
    ['default/p1', 'default/p2'],
  );
});

test('podsWithIps assigns a reused address to the Pod that the node gave it to last', (t) => {
  const all = podsWithIps([pod('old', '10.1.0.9'), pod('new', '')], new Map([['new', '10.1.0.9']]));
  t.deepEqual(
    all.map(({ ip, pod: { metadata } }) => [ip, metadata.name]),
    [['10.1.0.9', 'new']],
  );
});

test('in nftables, Pods with the same rules share a chain, rules with the same Pods share a set, and no policies means no table', (t) => {
  const network = {
    clusterId: 'abcdef01-2345',
    podCidr: '10.1.0.0/24',
    nodeIp: '10.1.0.1',
    clusterPodCidr: '10.1.0.0/16',
    serviceCidr: '10.2.0.0/16',
  };
  const facts = {
    policies: [
      policy({ podSelector: {}, ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 80 }, { port: 81 }] }] }),
    ],
    namespaces,
    pods: podsWithIps(pods),
  };
  const text = networkPolicyNftRuleset(network, computePodNetworkPolicies(facts, facts.pods));
  t.is(text.match(/chain p/g)?.length, 1);
  t.is(text.match(/set s\w{12} /g)?.length, 1);
  t.true(text.includes('meta l4proto tcp th dport { 80-81 } return comment "default/p"'));
  t.is(
    networkPolicyNftRuleset(network, []),
    'table ip kontiki-abcdef01-10.1.0.0\ndelete table ip kontiki-abcdef01-10.1.0.0\n',
  );
});
