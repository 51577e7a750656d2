/**
 * Tests of two nodes that probe the network between them and choose their routes, in virtual time. The network is a
 * model; test/e2e/networks uses real ones.
 */
import test, { type ExecutionContext } from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import type { PodRoute, PodRouteEchoResult, PodRouteTestResult } from '#src/base/ports/dataplane.ts';
import { createServerCache } from '#src/client/cache.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { describeTunnels } from '#src/network/pod-paths.ts';
import { podRoutes } from '#src/network/routes.ts';
import { crossHostSelfTestProbe } from '#src/health/machines-probe.ts';
import { createSelfTests, type SelfTestProbe, type SelfTests } from '#src/health/self-tests.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { runFor } from '#test/support/virtual.ts';

const MINUTE_MS = 60_000;
const SERVICES: SelfTestProbe<'services'> = {
  tests: { services: { part: 'pod-network', effect: '' } },
  run: () => Promise.resolve({ services: { result: 'passed', detail: '' } }),
};

const nodeOf = (name: string, at: number, isCurrent: boolean): Node => ({
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name, annotations: isCurrent ? { 'kontiki/answers-self-test': 'true' } : {} },
  spec: { podCIDR: `10.1.${at}.0/24` },
  status: {
    addresses: [{ type: 'InternalIP', address: `192.0.2.${at}` }],
    conditions: [{ type: 'Ready', status: 'True' }],
  },
});

async function twoNodes(
  t: ExecutionContext,
  carries: { direct: PodRouteEchoResult; tunnel: PodRouteEchoResult },
  { isMixed = false } = {},
) {
  const { world, admin, run } = await apiFixture();
  await run(admin.create(NODES, nodeOf('a', 1, true)));
  await run(admin.create(NODES, nodeOf('b', 2, !isMixed)));
  const clock = world.clock();
  const cache = createServerCache({ client: admin, clock, log: memoryLog(), random: createSimRandom(createPrng(1)) });
  const nodes = cache.shared<Node>('nodes');
  nodes.start();
  const running = new Map<string, SelfTests>();
  const routeOf = (name: string): PodRoute => podRoutes(nodes.list(), name)[0]!;
  /** The routes (direct or tunnel) that Pod traffic has used, in order. */
  const ways = ['direct'];
  nodes.onChange(() => {
    if (!nodes.isSynced()) return;
    t.is(routeOf('a').isTunnelled, routeOf('b').isTunnelled);
    const way = routeOf('a').isTunnelled ? 'tunnel' : 'direct';
    if (way !== ways.at(-1)) ways.push(way);
  });

  async function testRoutes(routes: readonly PodRoute[]): Promise<PodRouteTestResult[]> {
    await new Promise<void>((resolve) => void clock.after(1000, resolve));
    const echoOf = (isTunnel: boolean): PodRouteEchoResult =>
      running.size < 2 ? 'none' : carries[isTunnel ? 'tunnel' : 'direct'];
    return routes.map(({ isTunnelled = false, triesOtherWay }) => ({
      echo: echoOf(isTunnelled),
      bytes: isTunnelled ? 1450 : 1500,
      ...(triesOtherWay && { otherWay: echoOf(!isTunnelled) }),
    }));
  }

  const logs = { a: memoryLog(clock), b: memoryLog(clock) };
  function start(nodeName: 'a' | 'b'): void {
    const log = logs[nodeName];
    const probe = crossHostSelfTestProbe({ clock, log, dataplane: { testRoutes }, cache, client: admin, nodeName });
    running.set(nodeName, createSelfTests({ clock, log, probes: [SERVICES, probe] }));
    running.get(nodeName)!.start();
  }
  start('a');
  if (!isMixed) start('b');
  return {
    ways,
    start,
    kill(name: string): void {
      running.get(name)?.stop();
      running.delete(name);
    },
    pass: (ms: number) => runFor(world, ms),
    result: (name = 'a') =>
      running
        .get(name)
        ?.results()
        .find((one) => one.name === 'machines'),
    problems: () => logs.a.problems.list().map(({ cause }) => cause),
    nodes: () => nodes.list(),
    isTrying: () => routeOf('a').triesOtherWay === true,
  };
}

test('when direct routes work, the network self-test passes and no Node is updated', async (t) => {
  const pair = await twoNodes(t, { direct: 'full', tunnel: 'full' });
  await pair.pass(2 * MINUTE_MS);
  t.like(pair.result(), { result: 'passed', detail: 'packets of 1500 bytes reach the Pod network of b and come back' });
  t.deepEqual(
    pair.nodes().map(({ metadata }) => Object.keys(metadata.annotations ?? {}).length),
    [1, 1],
  );
});

test('when only the tunnel works, both nodes switch to it within 10 s and report that', async (t) => {
  const pair = await twoNodes(t, { direct: 'none', tunnel: 'full' });
  await pair.pass(10_000);
  for (const name of ['a', 'b']) t.regex(pair.result(name)?.detail ?? '', /^packets of 1450 .* through the tunnel/);
  t.regex(describeTunnels(pair.nodes()).join(), /^a, b use the tunnel/);
  t.deepEqual([pair.ways, pair.problems(), pair.isTrying()], [['direct', 'tunnel'], [], false]);
});

for (const [direct, ways] of [
  ['full', ['direct']],
  ['none', ['direct', 'tunnel']],
] as const)
  test(`a node that is down for minutes causes no route change and no network problem (route: ${ways.at(-1)})`, async (t) => {
    const pair = await twoNodes(t, { direct, tunnel: 'full' });
    await pair.pass(MINUTE_MS);
    pair.kill('b');
    await pair.pass(3 * MINUTE_MS);
    t.deepEqual([pair.result()?.result, pair.problems(), pair.isTrying()], ['not measured', [], false]);
    pair.start('b');
    await pair.pass(MINUTE_MS);
    t.deepEqual([pair.result()?.result, pair.ways], ['passed', [...ways]]);
  });

test('when neither route works, a problem is reported within 20 s and Pod traffic keeps its route until the network recovers', async (t) => {
  const carries = { direct: 'none' as PodRouteEchoResult, tunnel: 'none' as PodRouteEchoResult };
  const pair = await twoNodes(t, carries);
  await pair.pass(20_000);
  t.deepEqual(pair.problems(), ['no packet gets to the Pod network of b and back']);
  Object.assign(carries, { direct: 'full', tunnel: 'full' });
  await pair.pass(10_000);
  t.deepEqual([pair.ways, pair.problems(), pair.isTrying()], [['direct'], [], false]);
});

test('when only small packets get through, the network problem names the failing packet size', async (t) => {
  const pair = await twoNodes(t, { direct: 'small', tunnel: 'small' });
  await pair.pass(20_000);
  t.regex(pair.problems().join(), /small packets get .* none of 1500 bytes: lower the MTU/);
});

test('when the tunnel stops working and direct routes work, the nodes switch back to direct routes', async (t) => {
  const carries = { direct: 'none' as PodRouteEchoResult, tunnel: 'full' as PodRouteEchoResult };
  const pair = await twoNodes(t, carries);
  await pair.pass(MINUTE_MS);
  Object.assign(carries, { direct: 'full', tunnel: 'none' });
  await pair.pass(2 * MINUTE_MS);
  t.deepEqual([pair.result()?.result, pair.ways], ['passed', ['direct', 'tunnel', 'direct']]);
  t.deepEqual(describeTunnels(pair.nodes()), []);
});

test('the network self-test skips a node of an earlier release, which keeps its direct route', async (t) => {
  const pair = await twoNodes(t, { direct: 'none', tunnel: 'full' }, { isMixed: true });
  await pair.pass(2 * MINUTE_MS);
  t.is(pair.result()?.result, 'not measured');
  t.regex(pair.result()?.detail ?? '', /^b: an earlier release/);
  t.deepEqual([pair.ways, pair.problems(), pair.isTrying()], [['direct'], [], false]);
});
