/** Tests of when the Service rules of a host's data plane are built and applied. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { NODES } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { createSimDataplane, createSimDataplaneHost } from '#src/lab/sim/dataplane.ts';
import { createServiceProxy } from '#src/network/proxy.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Write } from '#src/client/client.ts';
import { createPrng, createSimRandom } from '#src/lab/sim/random.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

const SERVICES = { group: '', version: 'v1', resource: 'services' };
const NETWORK = {
  clusterId: 'c',
  podCidr: '10.1.0.0/24',
  nodeIp: '10.1.0.1',
  clusterPodCidr: '10.1.0.0/16',
  serviceCidr: '10.96.0.0/16',
};

test('building the rules for many Services yields to the event loop periodically', async (t) => {
  const { admin, clock, log, run, world } = await apiFixture();
  const random = createSimRandom(createPrng(3));
  const count = 1200;
  const writes = Array.from({ length: count }, (_, i): Write => {
    const object = { apiVersion: 'v1', kind: 'Service', metadata: { name: `s${i}` }, spec: { ports: [{ port: 80 }] } };
    return { verb: 'create', resource: SERVICES, namespace: 'default', object };
  });
  for (let at = 0; at < count; at += 400) await run(admin.batch(writes.slice(at, at + 400)));

  const host = createSimDataplaneHost();
  const dataplane = createSimDataplane(host);
  await dataplane.prepareNode(NETWORK);
  let pauses = 0;
  const own: Clock = {
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs(),
    after: (delayMs, fire) => clock.after(delayMs, fire),
    endOfTurn: (fire) => clock.endOfTurn(fire),
    soon(fire) {
      pauses += 1;
      clock.soon(fire);
    },
  };
  const cache = createServerCache({ client: admin, clock, log, random });
  const proxy = createServiceProxy({ client: admin, clock: own, log, random, dataplane, nodeName: 'n1', cache });
  proxy.start();
  await runFor(world, 1000);
  t.is(host.services.length, count);
  t.is(pauses, 2);
  await proxy.stop();
});

test('the Service proxy lists Nodes only a few times however many are added, and not for a heartbeat', async (t) => {
  const { admin, clock, log, run, world } = await apiFixture();
  const random = createSimRandom(createPrng(3));
  const create = (name: string): Write => {
    return { verb: 'create', resource: NODES, object: { apiVersion: 'v1', kind: 'Node', metadata: { name } } };
  };
  await run(admin.batch(Array.from({ length: 100 }, (_, at) => create(`n${at}`))));
  const dataplane = createSimDataplane(createSimDataplaneHost());
  await dataplane.prepareNode(NETWORK);
  const whole = createServerCache({ client: admin, clock, log, random });
  let lists = 0;
  const shared = <T extends KubeObject>(...[name, options]: Parameters<typeof whole.shared<T>>) => {
    const view = whole.shared<T>(name, options);
    const list = view.list.bind(view);
    if (name === 'nodes')
      view.list = () => {
        lists += 1;
        return list();
      };
    return view;
  };
  const proxy = createServiceProxy({
    client: admin,
    clock,
    log,
    random,
    dataplane,
    nodeName: 'n1',
    cache: { ...whole, shared },
  });
  const listsFor = async (work: Promise<unknown>): Promise<number> => {
    await run(work);
    await runFor(world, 100);
    const count = lists;
    lists = 0;
    return count;
  };
  const patch = (body: object, subresource = '') =>
    admin.batch([{ verb: 'patch', resource: NODES, name: 'n2', subresource, patch: { type: 'merge', body } }]);
  proxy.start();
  t.true((await listsFor(Promise.resolve())) < 20);
  t.true((await listsFor(admin.batch(Array.from({ length: 100 }, (_, at) => create(`m${at}`))))) < 20);
  const conditions = [{ type: 'Ready', status: 'False', lastHeartbeatTime: '2030-01-01T00:00:00Z' }];
  t.is(await listsFor(patch({ status: { conditions } }, 'status')), 0);
  t.not(await listsFor(patch({ spec: { podCIDR: '10.1.2.0/24', podCIDRs: ['10.1.2.0/24'] } })), 0);
  await proxy.stop();
});
