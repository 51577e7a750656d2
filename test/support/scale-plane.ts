/**
 * The real control plane (store, registry, cache, controllers, scheduler) in virtual time, with thousands of nodes
 * whose fake kubelets only report their Pods as running. Virtual time passes while it waits, never while it computes.
 */
import { formatMicroTime, formatTime } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { createControllers } from '#actors/controllers/controllers.ts';
import { LEASES, NODES, PODS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Write, Client } from '#src/client/client.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { createSimWorld, type SimWorld } from '#src/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { ADMIN } from './api-fixture.ts';
import { HollowKubelets } from './hollow-kubelets.ts';
import { memoryReplica } from './memory-replica.ts';
import { drained } from './virtual.ts';

/** The latency of a proposal, as with three nodes on SSDs. */
const COMMIT_MS = 2;
/** The number of revisions after which history is compacted, as the real replica does. They amount to about 30 MB. */
const HISTORY_REVISIONS = 20_000;
const COMPACT_MS = 1_000;
const WRITES_A_BATCH = 500;

export interface ScalePlane {
  admin: Client;
  /** Returns the number of proposals so far. */
  commits(): number;
  running(): number;
  /** Returns the Pods that are not being deleted. */
  pods(): Pod[];
  /** Makes the kubelets of these nodes stop responding. */
  fail(nodes: readonly string[]): void;
  /** Runs the writes in batches. */
  create(writes: Write[]): Promise<void>;
  /** Advances virtual time until `holds` is true. Throws after `withinMs` of virtual time. */
  until(holds: () => boolean, withinMs: number): Promise<void>;
  nowMs(): number;
  /** Returns the CPU time in ms of the longest event-loop turn since the last call. */
  takeLongestTurnMs(): number;
  close(): void;
}

export async function scalePlane({ nodes }: { nodes: number }): Promise<ScalePlane> {
  const world = createSimWorld();
  const turns = new Turns(world);
  const clock = turns.clockOf(world.clock());
  const log = createSimLog(world.clock());
  const replica = memoryReplica({ keepsLog: false });
  const random = createSimRandom(createPrng(1));
  const proposer: typeof replica.proposer = {
    async propose(transactions, options) {
      await new Promise<void>((resolve) => clock.after(COMMIT_MS, resolve));
      return await replica.proposer.propose(transactions, options);
    },
  };
  const config = { serviceCidr: '10.96.0.0/12' };
  const registry = createRegistry({ clock, random, log, proposer, reader: replica.reader, config });
  const clientOf = (user: string) => registry.clientFor({ user, groups: ['system:authenticated'] });
  const admin = registry.clientFor(ADMIN);
  const cache = createServerCache({ client: admin, clock, log, random });
  const controllers = createControllers({
    client: clientOf('system:kube-controller-manager'),
    clock,
    log,
    random,
    cache,
    config: { podEvictionMs: 10_000 },
  });
  const scheduler = createScheduler({ client: clientOf('system:kube-scheduler'), clock, log, random, cache });
  const settle = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    const noted = promise.finally(() => void (isSettled = true));
    noted.catch(() => undefined);
    await turns.run(() => isSettled);
    return await noted;
  };
  const create = async (writes: Write[]): Promise<void> => {
    for (let at = 0; at < writes.length; at += WRITES_A_BATCH) {
      const results = await settle(admin.batch(writes.slice(at, at + WRITES_A_BATCH)));
      for (const result of results) if (!result.ok) throw result.error;
    }
  };
  await settle(createMissingObjects(admin, defaultNamespaceObjects()));
  const names = Array.from({ length: nodes }, (_, at) => `node-${at}`);
  await create(names.map((name) => ({ verb: 'create', resource: NODES, object: nodeOf(name, clock.wallMs()) })));
  const leases = names.map((name) => leaseOf(name, clock.wallMs()));
  await create(leases.map((object) => ({ verb: 'create', resource: LEASES, object })));

  const compact = (): void => {
    const target = replica.store.revision - HISTORY_REVISIONS;
    if (target > replica.store.compactedRevision) replica.compact(target);
    clock.after(COMPACT_MS, compact);
  };
  compact();
  const pods = cache.whole<Pod>(PODS);
  const kubelets = new HollowKubelets({ clock, proposer, store: replica.store });
  pods.onChange((type, pod, previous) => kubelets.take(type, pod, previous));
  for (const name of names) kubelets.add(name, random.below(10_000));
  controllers.warm();
  scheduler.warm();
  pods.start();
  controllers.start(1);
  scheduler.start(1);
  await turns.run(() => world.nowMs() > 2_000);
  return {
    admin,
    commits: () => replica.counts.proposed,
    running: () => kubelets.running,
    pods: () => pods.list().filter(({ metadata }) => metadata.deletionTimestamp === undefined),
    fail: (failed) => kubelets.fail(failed),
    create,
    async until(holds, withinMs) {
      const endMs = world.nowMs() + withinMs;
      let isSo = false;
      await turns.run(() => (isSo = holds()) || world.nowMs() > endMs);
      if (!isSo) throw new Error(`not within ${withinMs} ms of virtual time: ${kubelets.running} Pods run`);
    },
    nowMs: () => world.nowMs(),
    takeLongestTurnMs: () => turns.takeLongestMs(),
    close() {
      controllers.close();
      scheduler.close();
      pods.stop();
      kubelets.close();
    },
  };
}

/** The number of event-loop turns per CPU measurement, because reading the CPU time costs as much as a small turn. */
const TURNS_A_LOOK = 16;

/** Runs simulated events one by one, each with its immediate consequences, as one turn of a real event loop would. */
class Turns {
  readonly #world: SimWorld;
  #longestUs = 0;
  #count = 0;
  #before = process.threadCpuUsage();
  #beganMs = performance.now();

  constructor(world: SimWorld) {
    this.#world = world;
  }

  /**
   * Wraps a clock so that real time passes within a turn, because long work is sliced by elapsed milliseconds. The next
   * turn starts again from the virtual time.
   */
  clockOf(clock: Clock): Clock {
    return {
      monotonicMs: () => clock.monotonicMs() + performance.now() - this.#beganMs,
      wallMs: () => clock.wallMs(),
      after: (delayMs, fire) => clock.after(delayMs, fire),
      soon: (fire) => clock.soon(fire),
      endOfTurn: (fire) => clock.endOfTurn(fire),
    };
  }

  async run(until: () => boolean): Promise<void> {
    await drained();
    while (!until()) {
      this.#beganMs = performance.now();
      if (!this.#world.runNext()) throw new Error('nothing is left to happen');
      await drained();
      this.#count += 1;
      if (this.#count % TURNS_A_LOOK !== 0) continue;
      const now = process.threadCpuUsage();
      this.#longestUs = Math.max(this.#longestUs, now.user + now.system - this.#before.user - this.#before.system);
      this.#before = now;
    }
  }

  /**
   * Returns the longest turn since the last call. It is slightly too high, because it includes the short turns measured
   * with it.
   */
  takeLongestMs(): number {
    const longest = this.#longestUs / 1000;
    this.#longestUs = 0;
    return longest;
  }
}

function nodeOf(name: string, wallMs: number): Node {
  const now = formatTime(wallMs);
  const resources = { cpu: '32', memory: '128Gi', pods: '110' };
  const zone = { 'topology.kubernetes.io/zone': `zone-${Number(name.slice('node-'.length)) % 3}` };
  const conditions = [{ type: 'Ready', status: 'True', lastHeartbeatTime: now, lastTransitionTime: now }];
  const status = { conditions, capacity: resources, allocatable: resources };
  const labels = { ...zone, 'kubernetes.io/hostname': name };
  return { apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, status };
}

function leaseOf(name: string, wallMs: number) {
  const spec = { holderIdentity: name, leaseDurationSeconds: 40, renewTime: formatMicroTime(wallMs) };
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { name, namespace: 'kube-node-lease' },
    spec,
  };
}
