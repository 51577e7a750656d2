/**
 * Gives every Pod without a node one: a queue, rules that filter and rank the nodes, bindings in batches.
 * Owns: the queue, the snapshot of the cluster, the assumed Pods. Runs on the leader only, fenced by its term; its copies
 * are warm on every voter.
 * Imports: std, ports, api, registry's Client. Never: controllers, kubelet.
 * Read next: framework.ts (what a rule is), profiles.ts (which there are), place.ts, preemption.ts, queue.ts.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Policies } from '#src/base/ports/policies.ts';
import { createCache, type Cache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Metrics } from '#src/base/metrics.ts';
import { createBinder } from './binder.ts';
import { createClusterWatch, type ClusterWatch, type WatchHandlers } from './cluster-watch.ts';
import { createClaimWriter } from './devices/claim-writes.ts';
import { Devices } from './devices/devices.ts';
import { explainPod, type Explanation } from './explain.ts';
import { exportSchedulerMetrics } from './metrics.ts';
import { Search } from './node-answers.ts';
import { createPass } from './pass.ts';
import { createPlacer, type Placer, type PolicyFiles, type PolicyReport, type SchedulerSettings } from './placer.ts';
import { podInfo } from './pod-info.ts';
import type { Going } from './preemption.ts';
import { DEFAULT_PROFILE } from './profiles.ts';
import { SchedulingQueue } from './queue.ts';
import type { Snapshot } from './snapshot.ts';
import type { Storage } from './volume-needs.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { objectKey } from '#src/client/object-copy.ts';

const PASS_FAILED: ExpiringProblemKind = {
  part: 'scheduler',
  effect: 'Pods stay Pending.',
  expiresMs: 60_000,
  needsLeader: true,
};

export { place, type Placement } from './place.ts';
export type { PolicyFiles, PolicyReport, SchedulerSettings } from './placer.ts';
export { nodeInfo, withPod, type NodeInfo } from './snapshot.ts';
export { BACKOFF_MAX_MS, BACKOFF_MIN_MS, UNSCHEDULABLE_MAX_MS } from './queue.ts';
export { BINDINGS_PER_BATCH, NODE_CHECKS_PER_SLICE } from './pass.ts';

/** Writes that have waited for this leader go first. */
const BEGIN_LATER_MS = 100;
export { BEGIN_LATER_MS as TAKE_OFFICE_MS };

export interface SchedulerSetup {
  /** Identity system:kube-scheduler. */
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  /** The node's cache; absent: the scheduler makes one of its own. */
  cache?: Cache;
  metrics?: Metrics | undefined;
  /** The nodes with a whole copy of a replicated volume; undefined if it is none. */
  wholeCopies?: Storage['wholeCopies'];
  /** The policies of the settings; absent if there are only the built-in rules. */
  policies?: Policies | undefined;
  /** The files of the settings `scheduler.policy` and `scheduler.shadow`. */
  files?: PolicyFiles | undefined;
  settings?: SchedulerSettings | undefined;
}

export interface Scheduler {
  /** Lists and watches, on every voter. Idempotent. */
  warm(): void;
  /** Resolves when the copies have everything that the store has now. */
  caughtUp(): Promise<unknown>;
  /** Placing begins, not before the copies have all that the store has now. Call when the term's no-op is applied. */
  start(term: number): void;
  stop(): void;
  close(): void;
  /** Explains which node could take the Pod now and why others cannot. It works on every voter. */
  explain(pod: { namespace: string; name: string }): Explanation | undefined;
  /** Reports the policies of the settings: whether they are in force, their errors, and where the shadow decided otherwise. */
  policies(): PolicyReport[];
}

/** Brings Pods into the queue, and takes them out, as the copies of the cluster change. */
function queueFeed(setup: {
  queue: SchedulingQueue;
  snapshot: () => Snapshot;
  going: Map<string, Going>;
  /** Returns true if this scheduler places the Pod now. */
  isWanted: (pod: Pod) => boolean;
}): WatchHandlers {
  const { queue, snapshot, going, isWanted } = setup;
  return {
    onWaiting(pod, isNews) {
      const info = podInfo(pod);
      const { nominatedNodeName } = pod.status ?? {};
      if (nominatedNodeName !== undefined) snapshot().nominate(info, nominatedNodeName);
      if (!isWanted(pod)) queue.remove(info.key);
      // Our own note about it is not a reason to try again; another spec is.
      else if (isNews || !queue.isParked(info.key)) queue.add(info.key, info.priority);
    },
    onSettled(key) {
      const kept = snapshot().denominate(key);
      // The capacity that the Pod does not take is free for others.
      if (kept !== undefined && kept !== snapshot().nodeOf(key)) queue.changed({ type: 'anything' });
      queue.remove(key);
    },
    onChange(change) {
      const { type } = change;
      if (type === 'podGone') going.delete(change.pod.uid);
      if (type === 'storage' && change.claim !== undefined) {
        const { claim } = change;
        queue.retryNow(({ claims }) => claims.includes(claim));
      }
      queue.changed(change);
    },
  };
}

export function createScheduler(setup: SchedulerSetup): Scheduler {
  const { clock } = setup;
  const log = setup.log.scope('scheduler');
  const binder = createBinder({ ...setup, log });
  let term = 0;
  let run = 0;
  let isBusy = false;
  let office: Timer | undefined;

  const wake = () => {
    if (isBusy || term === 0 || !queue.hasReady) return;
    isBusy = true;
    // The pass begins at the end of this turn: the Pods of a ReplicaSet arrive together and are bound together.
    clock.endOfTurn(() => {
      const thisRun = run;
      const work = term === 0 ? Promise.resolve() : pass.run(term, () => thisRun === run);
      void work
        .catch((error: unknown) => log.error('a pass failed', { error: messageOf(error) }, PASS_FAILED))
        .finally(() => {
          isBusy = false;
          wake();
        });
    });
  };
  const queue = new SchedulingQueue(clock, wake);
  const going = new Map<string, Going>();
  const watch: ClusterWatch = createClusterWatch(
    setup.cache ?? createCache(setup),
    queueFeed({ queue, snapshot: () => watch.snapshot, going, isWanted: (pod) => term !== 0 && isPending(pod) }),
    setup.wholeCopies,
  );
  const deciding = { snapshot: watch.snapshot, search: new Search(setup.settings), going };
  /** Returns true if the Pod waits for this scheduler: one of its profiles, no node, no gates, and not ending. */
  const isPending = (pod: Pod): boolean =>
    (pod.spec?.nodeName ?? '') === '' &&
    pod.metadata.deletionTimestamp === undefined &&
    !hasEnded(pod) &&
    placer.profileOf(pod.spec?.schedulerName) !== undefined &&
    (pod.spec?.schedulingGates ?? []).length === 0;
  const addAll = (isMeant: (pod: Pod) => boolean) => {
    for (const pod of watch.pods())
      if (isPending(pod) && isMeant(pod)) queue.add(objectKey(pod), pod.spec?.priority ?? 0);
  };
  const placer: Placer = createPlacer({
    watch,
    deciding,
    clock,
    log,
    policies: setup.policies,
    files: setup.files,
    settings: setup.settings,
    onPolicy(name) {
      addAll(({ spec }) => (spec?.schedulerName ?? DEFAULT_PROFILE) === name);
      queue.changed({ type: 'anything' });
    },
  });
  const count = exportSchedulerMetrics(setup.metrics, { queue, policies: () => placer.report() });
  const claims = createClaimWriter({ ...setup, log, devices: watch.snapshot.devices ?? new Devices() });
  const pass = createPass({ watch, queue, binder, claims, placer, deciding, clock, log, isPending, count });

  const stop = () => {
    run += 1;
    term = 0;
    office?.cancel();
    placer.stop();
    queue.clear();
    watch.forgetAssumed();
    binder.stop();
  };
  return {
    warm: () => watch.start(),
    caughtUp: () => watch.caughtUp(),
    start(newTerm) {
      stop();
      watch.start();
      const thisRun = run;
      office = clock.after(BEGIN_LATER_MS, () => {
        // The copies must be current: otherwise Pods that the last leader has bound would be placed again.
        void watch.caughtUp().then(() => {
          if (thisRun !== run) return;
          term = newTerm;
          log.info('scheduling begins', { term });
          placer.start();
          addAll(() => true);
        });
      });
    },
    stop,
    close() {
      stop();
      watch.stop();
    },
    policies: () => placer.report(),
    explain({ namespace, name }) {
      const pod = watch.pod(`${namespace}/${name}`);
      const found = pod && explainPod(pod, watch.snapshot, placer.profileOf(pod.spec?.schedulerName));
      if (!found || !isPending(pod)) return found;
      const group = watch.membershipOf(pod, isPending);
      return group.is === 'held' ? { ...found, refused: [{ reason: group.why, nodes: [] }, ...found.refused] } : found;
    },
  };
}
