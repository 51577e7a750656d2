/**
 * The controllers and scheduler of a simulated node, with weaker consistency as an experiment chooses: where they run,
 * how stale their caches are, and which safeguards, such as fencing, they lack. None of this exists on a node outside
 * an experiment.
 */
import { hostSafeguardsWithout, type HostSafeguardName } from '#actors/safeguards.ts';
import type { KubeObject } from '#src/api/object.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Client, ObjectWatch, WatchEvent } from '#src/client/client.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { ExperimentWorld, LabVariant } from '#src/lab/measurement/experiment.ts';
import {
  type ControllerManager,
  type ControllerManagerSetup,
  createControllerManager,
} from '#src/node/leader/controller-manager.ts';
import { ActorLease } from './actor-lease.ts';
import { withLimitedWrites } from './limited-writes.ts';
import { membersNearestTo } from '#src/lab/measurement/nearness.ts';

/** The duration of the Lease of Kubernetes' controller manager and scheduler. */
const LEASE_MS = 15_000;

export interface ExperimentActorsOptions {
  variant: LabVariant;
  world: ExperimentWorld;
  self: string;
  replica: Replica;
  /** False until the run has its first leader, which decides who the `follower` is. */
  isFounded: () => boolean;
  /** Called when this process starts its actors. */
  onStart: () => void;
}

export function createExperimentActors(
  setup: ControllerManagerSetup,
  options: ExperimentActorsOptions,
): ControllerManager {
  const { variant, self, replica } = options;
  const { actorsOn = 'leader', actorLeaseMs = LEASE_MS, cacheLagMs = 0, controllerQps } = variant.settings;
  const { clock, random, log } = setup;
  // The actors get a cache of their own, since the node's cache also serves the kubelet and the proxy.
  const lateCache = (): ControllerManagerSetup['cache'] =>
    createServerCache({
      client: withLateWatches(setup.clientOf('system:apiserver', 'system:masters'), clock, Number(cacheLagMs)),
      clock,
      random,
      log,
    });
  const manager = createControllerManager({
    ...setup,
    ...(cacheLagMs !== 0 && { cache: lateCache() }),
    ...(controllerQps !== undefined && {
      clientOf: (user, ...groups) =>
        user === 'system:kube-controller-manager'
          ? withLimitedWrites(setup.clientOf(user, ...groups), clock, Number(controllerQps))
          : setup.clientOf(user, ...groups),
    }),
    safeguards: hostSafeguardsWithout((variant.without ?? []) as HostSafeguardName[]),
  });
  const start = (term: number): void => {
    options.onStart();
    manager.start(term);
  };
  if (actorsOn === 'leader') return { ...manager, start };
  const lease = new ActorLease({
    replica,
    clock,
    leaseMs: Number(actorLeaseMs),
    isFirstHolder: () => options.isFounded() && self === firstHolderOf(String(actorsOn), options),
    onChange: (term) => (term === undefined ? manager.stop() : start(term)),
  });
  return {
    ...manager,
    // The lease decides when the actors run, and a change of the leader does not concern them.
    start: () => undefined,
    stop: () => undefined,
    warm() {
      manager.warm();
      lease.start();
    },
  };
}

function firstHolderOf(actorsOn: string, { replica, world }: ExperimentActorsOptions): string | undefined {
  if (actorsOn !== 'follower') return actorsOn;
  const { leader } = replica.members.status();
  return leader === undefined ? undefined : membersNearestTo(leader, world).find((id) => id !== leader);
}

/** Returns a client whose watches deliver every event `lagMs` after it has happened, in order. */
function withLateWatches(client: Client, clock: Clock, lagMs: number): Client {
  const late = <T extends KubeObject>(watch: ObjectWatch<T>): ObjectWatch<T> => {
    interface Arrival {
      event: WatchEvent<T> | undefined;
      dueMs: number;
      following: Promise<Arrival> | undefined;
    }
    // Each event is taken at once and waits here. Waiting before the next one is taken would add the delays up.
    const take = (): Promise<Arrival> => {
      const arrival = watch
        .next()
        .then((event) => ({ event, dueMs: clock.monotonicMs() + lagMs, following: event && take() }));
      arrival.catch(() => undefined); // The reader gets this rejection when it has come to it.
      return arrival;
    };
    let upcoming: Promise<Arrival> | undefined = take();
    return {
      async next() {
        if (upcoming === undefined) return undefined;
        const { event, dueMs, following } = await upcoming;
        upcoming = following;
        const leftMs = dueMs - clock.monotonicMs();
        if (leftMs > 0) await pause(clock, leftMs);
        return event;
      },
      requestBookmark: () => watch.requestBookmark(),
      cancel: () => watch.cancel(),
    };
  };
  return { ...client, watch: async (resource, options) => late(await client.watch(resource, options)) };
}
