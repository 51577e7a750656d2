/** Kontiki's API server, controllers and scheduler in one process and in virtual time, for running scenarios. */
import { createControllers } from '#actors/controllers/controllers.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { pause } from '#src/base/loop.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { tokenKeys } from '#test/support/token-keys.ts';
import type { Connection } from '../connection.ts';
import { Cluster } from './cluster.ts';
import { addIdleNode, prepare } from './stories.ts';

/**
 * The simulated network latency. Without it, a scenario's next request would arrive before any controller had seen the
 * previous one.
 */
const LATENCY_MS = 5;

export interface VirtualCluster {
  cluster: Cluster;
  /** Lets virtual time run until the promise settles. */
  run: <T>(promise: Promise<T>) => Promise<T>;
}

export async function virtualCluster(): Promise<VirtualCluster> {
  const fixture = await serverFixture(undefined, { tokens: await tokenKeys() });
  const { clock, log, registry, run } = fixture;
  const setupOf = (user: string, seed: number) => ({
    clock,
    log,
    random: createSimRandom(createPrng(seed)),
    client: registry.clientFor({ user, groups: ['system:authenticated'] }),
  });
  const config = { rootCa: '-----BEGIN CERTIFICATE-----', isHeard: () => false };
  createControllers({ ...setupOf('system:kube-controller-manager', 7), config }).start(1);
  createScheduler(setupOf('system:kube-scheduler', 3)).start(1);
  registry.quotas.start(1);

  const connection: Connection = {
    async send(method, url, body, contentType = 'application/json') {
      await pause(clock, LATENCY_MS);
      const answer = fixture.open({ method, url, body, headers: { 'content-type': contentType } });
      await answer.done;
      return { code: answer.status, body: answer.json };
    },
    async *lines(url) {
      const answer = fixture.open({ url });
      for (let read = 0; ;) {
        const end = answer.text.indexOf('\n', read);
        if (end >= 0) {
          yield answer.text.slice(read, end);
          read = end + 1;
        } else if (answer.ended) return;
        else await answer.progress();
      }
    },
    close: () => undefined,
  };
  const cluster = new Cluster('ours', connection, { nowMs: () => clock.wallMs(), sleep: (ms) => pause(clock, ms) });
  await run(prepare(cluster).then(() => addIdleNode(cluster, 'n1')));
  return { cluster, run };
}
