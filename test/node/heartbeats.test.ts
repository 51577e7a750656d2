/**
 * Tests, on full nodes in virtual time, that an overloaded or paused server marks no live node NotReady and still
 * detects a dead one.
 */
import test from 'ava';
import type { Event } from '#src/api/objects/event.ts';
import { Stage } from '#test/cluster/stage.ts';

const GRACE_MS = 10_000;

/** Starts a cluster with only one server, so that no election resets the nodes' grace period. */
async function started(seed: number): Promise<Stage> {
  const stage = new Stage({ seed, nodes: 1, agents: 3 });
  for (const { config } of [...stage.cluster.nodes, ...stage.cluster.agents])
    config.times = { ...config.times, leaseRenewMs: GRACE_MS / 3, nodeGraceMs: GRACE_MS };
  await stage.cluster.up();
  await stage.pass(1000);
  return stage;
}

/** Returns the nodes that were ever marked NotReady. */
async function marked(stage: Stage): Promise<(string | undefined)[]> {
  const { body } = await stage.call('n1', 'GET', '/api/v1/events?fieldSelector=reason=NodeNotReady');
  return (body as { items: Event[] }).items.map(({ involvedObject }) => involvedObject?.name);
}

const deployment = (name: string): object => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name },
  spec: {
    replicas: 50,
    selector: { matchLabels: { app: name } },
    template: {
      metadata: { labels: { app: name } },
      spec: { nodeSelector: { fits: 'nowhere' }, containers: [{ name: 'c', image: 'web' }] },
    },
  },
});

test('a rollout that overloads the server makes only the dead node NotReady', async (t) => {
  const stage = await started(1);
  for (let at = 0; at < 6; at += 1)
    await stage.call('n1', 'POST', '/apis/apps/v1/namespaces/default/deployments', deployment(`web-${at}`));
  stage.cluster.chargeWork(20);
  stage.cluster.crash('a3', 'power');
  await stage.pass(90_000);
  stage.cluster.chargeWork(0);
  await stage.pass(GRACE_MS);
  t.deepEqual(await marked(stage), ['a3']);
  t.deepEqual(stage.cluster.violations, []);
});

test('a server that is paused for longer than the grace period makes no node NotReady', async (t) => {
  const stage = await started(2);
  const { clock } = stage.cluster.node('n1').process!;
  clock.pause();
  await stage.pass(2 * GRACE_MS);
  clock.resume();
  await stage.pass(2 * GRACE_MS);
  t.deepEqual(await marked(stage), []);
});
