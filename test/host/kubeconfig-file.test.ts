/** Tests that the kubeconfig in a node's directory tracks the cluster's members and preserves the user's edits. */
import test from 'ava';
import { parse } from 'yaml';
import { formatKubeconfigText } from '#src/cluster/kubeconfig.ts';
import {
  listKubeconfigContexts,
  listKubeconfigServers,
  withCurrentContext,
  withKubeconfigNodes,
} from '#src/host/kubeconfig-file.ts';

const own = '192.0.2.1:6443';
/** The kubeconfig that the first node of a cluster starts with. */
const born = formatKubeconfigText({
  clusterName: 'kontiki',
  authorityPem: 'CA',
  certificatePem: 'CERTIFICATE'.repeat(40),
  privateKeyPem: 'KEY',
  defaultServer: `https://${own}`,
  nodes: [],
});

interface Kubeconfig {
  'current-context': string;
  clusters: { name: string; cluster: { server: string } }[];
  contexts: { name: string; context: object }[];
  users: unknown[];
}
const read = (text: string | undefined): Kubeconfig => parse(text ?? '') as Kubeconfig;
const contextsOf = (text: string | undefined): string[] => read(text).contexts.map(({ name }) => name);
const defaultOf = (text: string | undefined): string | undefined =>
  read(text).clusters.find(({ name }) => name === 'kontiki')?.cluster.server;

test('withNodes keeps one kubeconfig context per member as members are added, change address and are removed', (t) => {
  const three = withKubeconfigNodes(born, { a: own, b: '192.0.2.2:6443', c: '192.0.2.3:6443' }, own);
  t.deepEqual(contextsOf(three), ['kontiki', 'kontiki-a', 'kontiki-b', 'kontiki-c']);
  t.deepEqual(listKubeconfigServers(three ?? ''), [
    { name: 'a', address: own },
    { name: 'b', address: '192.0.2.2:6443' },
    { name: 'c', address: '192.0.2.3:6443' },
  ]);
  t.deepEqual(read(three).users, read(born).users);
  t.is(
    withKubeconfigNodes(three ?? '', { a: own, b: '192.0.2.2:6443', c: '192.0.2.3:6443' }, own),
    undefined,
    'nothing to do',
  );
  const moved = '192.0.2.9:6443';
  const two = withKubeconfigNodes(three ?? '', { a: moved, c: '192.0.2.3:6443' }, moved);
  t.deepEqual(contextsOf(two), ['kontiki', 'kontiki-a', 'kontiki-c']);
  t.is(defaultOf(two), `https://${moved}`);
});

test('switching the kubeconfig context changes only current-context, and contexts of other clusters are not listed', (t) => {
  const three = withKubeconfigNodes(born, { a: own, b: '192.0.2.2:6443' }, own) ?? '';
  const prod =
    '- name: prod\n  cluster:\n    server: https://prod:1\n    certificate-authority-data: T1RIRVI=\ncontexts:\n';
  const file = three.replace('contexts:\n', `${prod}- name: prod\n  context:\n    cluster: prod\n`);
  t.deepEqual(listKubeconfigContexts(file), [
    { name: 'kontiki', address: own },
    { name: 'kontiki-a', address: own },
    { name: 'kontiki-b', address: '192.0.2.2:6443' },
  ]);
  const other = withCurrentContext(file, 'kontiki-b');
  t.is(other, file.replace('current-context: kontiki', 'current-context: kontiki-b'));
  t.is(listKubeconfigContexts(other)[0]?.name, 'kontiki-b', 'first the one that is used');
});

test('a kubeconfig copied from another node is pointed at the local node, but a load balancer address is kept', (t) => {
  const nodes = { a: own, b: '192.0.2.2:6443' };
  t.is(defaultOf(withKubeconfigNodes(born, nodes, nodes.b)), `https://${nodes.b}`);
  const balanced = born.replace(own, 'api.example.org:443');
  t.is(defaultOf(withKubeconfigNodes(balanced, nodes, nodes.b)), 'https://api.example.org:443');
});

test("withNodes preserves the user's namespaces, other clusters and comments, and leaves an unrelated file unchanged", (t) => {
  const three = withKubeconfigNodes(born, { a: own, b: '192.0.2.2:6443' }, own) ?? '';
  const edited = three
    .replace('current-context: kontiki', '# mine\ncurrent-context: kontiki-b')
    .replace('    cluster: kontiki\n', '    cluster: kontiki\n    namespace: shop\n')
    .replace(
      'contexts:',
      '- name: kontiki-prod\n  cluster:\n    server: https://prod:1\n    certificate-authority-data: T1RIRVI=\ncontexts:',
    );
  const after = withKubeconfigNodes(edited, { a: own }, own);
  t.regex(after ?? '', /# mine\ncurrent-context: kontiki\n/);
  t.regex(after ?? '', /namespace: shop/);
  t.deepEqual(
    read(after).clusters.map(({ name }) => name),
    ['kontiki', 'kontiki-a', 'kontiki-prod'],
  );
  for (const text of ['', 'a: [', 'clusters: []\ncontexts: []\n', 'just text'])
    t.is(withKubeconfigNodes(text, { a: own }, own), undefined, text);
});
