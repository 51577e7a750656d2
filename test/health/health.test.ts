/**
 * Tests, on full nodes in virtual time, that the self-test detects a broken network and that all components act on the
 * same list of problems.
 */
import test from 'ava';
import { parseAddressRange } from '#src/api/address-pool.ts';
import { nodeProblemsOf } from '#src/api/node-problems.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { OverviewResponse } from '#src/dashboard/answers.ts';
import { addressesAnnouncedBy } from '#src/network/announcements.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { Stage } from '#test/cluster/stage.ts';

const CAUSE = 'the cable is chewed';
const PODS = '/api/v1/namespaces/default/pods';
const podOf = (name: string, nodeName?: string): object => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name },
  spec: { ...(nodeName && { nodeName }), containers: [{ name: 'c', image: 'web' }] },
});

async function started(seed: number): Promise<Stage> {
  const stage = new Stage({ seed, nodes: 2, agents: 1 });
  await stage.cluster.up();
  await stage.pass(20_000);
  return stage;
}

for (const [seed, name] of [
  [1, 'n2'],
  [2, 'a1'],
] as const)
  test(`a broken Pod network on ${name} is reported everywhere within a minute, and the node gets no new Pods until it is repaired`, async (t) => {
    const stage = await started(seed);
    const get = async <T>(path: string): Promise<T> => (await stage.call('n1', 'GET', path)).body as T;
    const nodes = async (): Promise<Node[]> => (await get<{ items: Node[] }>('/api/v1/nodes')).items;
    const own = async (): Promise<Node> => await get<Node>(`/api/v1/nodes/${name}`);
    await stage.call('n1', 'POST', PODS, podOf('old', name));
    t.deepEqual((await nodes()).flatMap(nodeProblemsOf), []);

    stage.cluster.node(name).dataplaneHost.failure = CAUSE;
    await stage.pass(60_000);
    const node = await own();
    t.like(nodeProblemsOf(node), [{ part: 'pod-network', cause: CAUSE, blocks: 'new-pods' }, { part: 'dns' }]);
    for (const type of ['NetworkUnavailable', 'KontikiProblem'])
      t.regex(
        node.status?.conditions?.find((one) => one.type === type && one.status === 'True')?.message ?? '',
        /chewed/,
      );
    const reported = ['n1', 'n2'].flatMap((server) => {
      const { problems = [], agents = [] } = stage.status(server) ?? {};
      return [...problems, ...agents.flatMap((agent) => agent.problems ?? [])];
    });
    t.deepEqual(reported, nodeProblemsOf(node));
    for (const asked of [`type=node&name=${name}`, 'type=svc&name=kubernetes', 'type=pod&name=old'])
      t.regex(
        formatWhyCommandOutput(await get<CauseChainExplanation>(`/cluster/v1/why?${asked}`)),
        /problem on \w+: pod-network: the cable/,
      );
    const { troubles } = await get<OverviewResponse>('/ui/api/overview');
    t.like(troubles[0], { kind: 'Node', name, severity: 'bad' });
    if (name === 'n2') {
      t.regex(await stage.text(name, '/readyz'), /\[-\]problems failed: pod-network: the cable/);
      t.is(await stage.text(name, '/readyz?exclude=problems'), 'ok');
      t.regex(await stage.text(name, '/metrics'), /kontiki_problem\{part="pod-network"\} 1/);
    }
    for (let i = 0; i < 6; i += 1) await stage.call('n1', 'POST', PODS, podOf(`new-${i}`));
    await stage.pass(5000);
    const there = (await get<{ items: Pod[] }>(PODS)).items.filter(({ spec }) => spec?.nodeName === name);
    t.deepEqual(
      there.map(({ metadata, status }) => [metadata.name, status?.phase]),
      [['old', 'Running']],
    );

    stage.cluster.node(name).dataplaneHost.failure = undefined;
    await stage.pass(10_000);
    const repaired = await own();
    t.deepEqual([nodeProblemsOf(repaired), repaired.spec?.taints ?? []], [[], []]);
    t.false(repaired.status?.conditions?.some(({ type }) => type === 'KontikiProblem'));
  });

test('a node without a leader reports only that problem, and none once it has a leader again', async (t) => {
  const stage = new Stage({ seed: 3, nodes: 3 });
  await stage.cluster.up();
  await stage.until('three voters', () => stage.members === 'n1 n2 n3', 60_000);
  const [name = ''] = stage.followers;
  stage.isolate(name);
  await stage.pass(90_000);
  t.deepEqual(
    stage.status(name)?.problems?.map(({ part }) => part),
    ['leader'],
  );
  stage.cluster.network.healAll();
  await stage.pass(10_000);
  t.deepEqual(stage.status(name)?.problems, []);
});

test('a node with a BlocksTraffic problem announces no LoadBalancer address, unless all nodes have one', (t) => {
  const nodeOf = (ip: string, isBlocked: boolean): Node => ({
    metadata: { name: ip },
    status: {
      addresses: [{ type: 'InternalIP', address: ip }],
      conditions: [
        { type: 'Ready', status: 'True' },
        ...(isBlocked ? [{ type: 'KontikiProblem', status: 'True', reason: 'BlocksTraffic' }] : []),
      ],
    },
  });
  const ips = Array.from({ length: 20 }, (_, i) => `192.0.2.${100 + i}`);
  const counts = (...blocked: boolean[]): number[] => {
    const nodes = blocked.map((isBlocked, i) => nodeOf(`192.0.2.${i + 1}`, isBlocked));
    const services = ips.map((ip) => ({ metadata: {}, status: { loadBalancer: { ingress: [{ ip }] } } }));
    const facts = { services, nodes, pool: [parseAddressRange('192.0.2.100-192.0.2.119')!], slicesOf: () => [] };
    return nodes.map(({ metadata }) => addressesAnnouncedBy(metadata.name, facts).length);
  };
  t.true(counts(false, false).every((count) => count > 0));
  t.deepEqual(counts(true, false), [0, 20]);
  t.deepEqual(counts(true, true), counts(false, false));
});
