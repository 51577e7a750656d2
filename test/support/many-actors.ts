/**
 * Benchmarks one actor host with many typical actors: each writes once, sees its write, and then stays idle for a long
 * time.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { buildLifecycle } from '#actors/life.ts';
import type { ActorIntent } from '#actors/plan.ts';
import type { KubeObject } from '#src/api/object.ts';
import { createActorHost, type ActorHost } from '#actors/controllers/actor-host.ts';
import { PODS } from '#src/api/resources.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimLog } from '#src/sim/log.ts';
import { drained } from './virtual.ts';

const EVENTS = 3;

export interface ManyActors {
  host: ActorHost;
  /** The memory overhead per settled object, not counting the object itself. */
  bytesEach: number;
  /** The CPU time per event, not counting the write. */
  microsecondsEach: number;
}

export async function manyActors(count: number): Promise<ManyActors> {
  const world = createSimWorld();
  const clock = world.clock();
  const objects = new Map(Array.from({ length: count }, (_, at) => [`default/web-${at}`, objectOf(`web-${at}`)]));
  const written = new Set<string>();
  const host = createActorHost<ActorIntent>({
    kind: {
      kind: 'Trial',
      life: buildLifecycle({ writing: {}, settled: { isSettled: true } }),
      object: (key) => objects.get(key),
      observe(key) {
        if (!objects.has(key)) return undefined;
        return written.has(key)
          ? { state: 'settled', intents: [] }
          : { state: 'writing', intents: [{ kind: 'write' }] };
      },
      perform: async (_intent, key) => void written.add(key),
    },
    clock,
    log: createSimLog(clock),
    informerFor: () => undefined,
  });
  host.start(1);
  const keys = [...objects.keys()];
  // Grow the test's own set first, so that it is not part of the measurement.
  for (const key of keys) written.add(key);
  written.clear();
  const before = heapBytes();
  const cpu = process.cpuUsage();
  for (let event = 0; event < EVENTS; event += 1) {
    // Create a new object for each event, as an informer does.
    for (let at = 0; at < count; at += 1) {
      const object = objects.get(`default/web-${at}`)!;
      host.changed(`default/web-${at}`, { resource: PODS, type: 'MODIFIED', object, previous: object });
    }
    const untilMs = world.nowMs() + 10_000;
    await drained();
    while ((world.nextDueMs() ?? Infinity) < untilMs && world.runNext()) if (world.inTurn()) await drained();
    await drained();
  }
  const { user, system } = process.cpuUsage(cpu);
  const bytesEach = (heapBytes() - before) / count;
  return { host, bytesEach, microsecondsEach: (user + system) / count / EVENTS };
}

function objectOf(name: string): KubeObject {
  return { apiVersion: 'v1', kind: 'Trial', metadata: { name, namespace: 'default', uid: name } };
}

function heapBytes(): number {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  collect();
  collect();
  return process.memoryUsage().heapUsed;
}
