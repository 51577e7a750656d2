/**
 * The scheduler, which assigns a node to every unscheduled Pod, using a queue, filter and score plugins, and batched
 * bindings.
 * Owns: the queue, the snapshot of the cluster, the assumed Pods. It runs on the leader only, fenced by its term; its
 * informers are warm on every voter.
 * Imports: base, ports, api, registry's Client. Never: controllers, kubelet.
 * Read next: framework.ts (the plugin interface), profiles.ts (the plugins in use), place.ts, preemption.ts, queue.ts.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { UserPolicyRunner } from '#src/base/ports/policies.ts';
import { createServerCache, type ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Metrics } from '#src/base/metrics.ts';
import { createPodBinder } from './binder.ts';
import {
  createSchedulerClusterWatch,
  type SchedulerClusterWatch,
  type SchedulerWatchHandlers,
} from './cluster-watch.ts';
import { createResourceClaimWriter } from './devices/claim-writes.ts';
import { DeviceTracker } from './devices/devices.ts';
import { explainPodPlacement, type PlacementExplanation } from './explain.ts';
import { exportSchedulerMetrics } from './metrics.ts';
import { FeasibleNodeSearchState } from './node-result-cache.ts';
import { createSchedulingPass } from './pass.ts';
import {
  createPodPlacer,
  type PodPlacer,
  type SchedulerPolicyFiles,
  type SchedulerPolicyReport,
  type SchedulerSettings,
} from './placer.ts';
import { buildPodInfo } from './pod-info.ts';
import type { PreemptionVictim } from './preemption.ts';
import { DEFAULT_PROFILE } from './profiles.ts';
import { SchedulingQueue } from './queue.ts';
import type { SchedulerSnapshot } from './snapshot.ts';
import type { SchedulerStorageView } from './volume-needs.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';

const PASS_FAILED: ExpiringProblemKind = {
  part: 'scheduler',
  effect: 'Pods stay Pending.',
  expiresMs: 60_000,
  needsLeader: true,
};

export { choosePodNode, type PodPlacementResult } from './place.ts';
export type { SchedulerPolicyFiles, SchedulerPolicyReport, SchedulerSettings } from './placer.ts';
export { buildNodeInfo, nodeInfoWithPod, type NodeInfo } from './snapshot.ts';
export { SCHEDULING_BACKOFF_MAX_MS, SCHEDULING_BACKOFF_MIN_MS, UNSCHEDULABLE_RETRY_MAX_MS } from './queue.ts';
export { BINDINGS_PER_BATCH, NODE_CHECKS_PER_TIME_SLICE } from './pass.ts';

/** The delay before a new leader starts scheduling, so that client writes that waited for the election go first. */
const BEGIN_LATER_MS = 100;
export { BEGIN_LATER_MS as TAKE_OFFICE_MS };

export interface SchedulerSetup {
  /** An API client with the identity system:kube-scheduler. */
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  /** The node's shared informer cache. If absent, the scheduler creates its own. */
  cache?: ServerCache;
  metrics?: Metrics | undefined;
  /** Returns the nodes with an in-sync copy of a replicated volume; undefined for other volumes. */
  wholeCopies?: SchedulerStorageView['wholeCopies'];
  /** The loader for configured policies; absent if only the built-in plugins are used. */
  policies?: UserPolicyRunner | undefined;
  /** The files of the settings `scheduler.policy` and `scheduler.shadow`. */
  files?: SchedulerPolicyFiles | undefined;
  settings?: SchedulerSettings | undefined;
}

export interface Scheduler {
  /** Starts the informers. Every voter calls it. Idempotent. */
  warm(): void;
  /** Resolves when the informers have seen everything that is in the store now. */
  caughtUp(): Promise<unknown>;
  /**
   * Starts scheduling once the informers have seen everything that is in the store now. Call it after the term's no-op
   * entry is applied.
   */
  start(term: number): void;
  stop(): void;
  close(): void;
  /** Explains which node could take the Pod now and why others cannot. It works on every voter. */
  explain(pod: { namespace: string; name: string }): PlacementExplanation | undefined;
  /**
   * Reports on the configured policies: whether they are active, their errors, and where the shadow policy decided
   * differently.
   */
  policies(): SchedulerPolicyReport[];
}

/** Returns the watch handlers that add Pods to the queue and remove them as the cluster changes. */
function queueFeed(setup: {
  queue: SchedulingQueue;
  snapshot: () => SchedulerSnapshot;
  pendingVictims: Map<string, PreemptionVictim>;
  /** Returns true if this scheduler places the Pod now. */
  isWanted: (pod: Pod) => boolean;
}): SchedulerWatchHandlers {
  const { queue, snapshot, pendingVictims, isWanted } = setup;
  return {
    onWaiting(pod, isNews) {
      const info = buildPodInfo(pod);
      const { nominatedNodeName } = pod.status ?? {};
      if (nominatedNodeName !== undefined) snapshot().nominate(info, nominatedNodeName);
      if (!isWanted(pod)) queue.remove(info.key);
      // The scheduler's own status update is no reason to retry the Pod, but a changed spec is.
      else if (isNews || !queue.isParked(info.key)) queue.add(info.key, info.priority);
    },
    onSettled(key) {
      const kept = snapshot().denominate(key);
      // The capacity reserved on the nominated node is now free for other Pods.
      if (kept !== undefined && kept !== snapshot().nodeOf(key)) queue.changed({ type: 'anything' });
      queue.remove(key);
    },
    onChange(change) {
      const { type } = change;
      if (type === 'podGone') pendingVictims.delete(change.pod.uid);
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
  const binder = createPodBinder({ ...setup, log });
  let term = 0;
  let run = 0;
  let isBusy = false;
  let office: Timer | undefined;

  const wake = () => {
    if (isBusy || term === 0 || !queue.hasReady) return;
    isBusy = true;
    // Start the pass at the end of this event-loop turn, so that the Pods of a ReplicaSet, which arrive together, are
    // bound together.
    clock.endOfTurn(() => {
      const thisRun = run;
      const work = term === 0 ? Promise.resolve() : pass.run(term, () => thisRun === run);
      void work
        .catch((error: unknown) =>
          log.error('a scheduling cycle failed', { error: errorMessageOf(error) }, PASS_FAILED),
        )
        .finally(() => {
          isBusy = false;
          wake();
        });
    });
  };
  const queue = new SchedulingQueue(clock, wake);
  const pendingVictims = new Map<string, PreemptionVictim>();
  const watch: SchedulerClusterWatch = createSchedulerClusterWatch(
    setup.cache ?? createServerCache(setup),
    queueFeed({
      queue,
      snapshot: () => watch.snapshot,
      pendingVictims,
      isWanted: (pod) => term !== 0 && isPending(pod),
    }),
    setup.wholeCopies,
  );
  const schedulingContext = {
    snapshot: watch.snapshot,
    search: new FeasibleNodeSearchState(setup.settings),
    pendingVictims,
  };
  /**
   * Returns true if the Pod waits for this scheduler: it names one of its profiles, has no node and no scheduling
   * gates, and is not terminating.
   */
  const isPending = (pod: Pod): boolean =>
    (pod.spec?.nodeName ?? '') === '' &&
    pod.metadata.deletionTimestamp === undefined &&
    !isPodTerminal(pod) &&
    placer.profileOf(pod.spec?.schedulerName) !== undefined &&
    (pod.spec?.schedulingGates ?? []).length === 0;
  const addAll = (isMeant: (pod: Pod) => boolean) => {
    for (const pod of watch.pods())
      if (isPending(pod) && isMeant(pod)) queue.add(objectCacheKey(pod), pod.spec?.priority ?? 0);
  };
  const placer: PodPlacer = createPodPlacer({
    watch,
    schedulingContext,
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
  const recordAttempt = exportSchedulerMetrics(setup.metrics, { queue, policies: () => placer.report() });
  const claims = createResourceClaimWriter({ ...setup, log, devices: watch.snapshot.devices ?? new DeviceTracker() });
  const pass = createSchedulingPass({
    watch,
    queue,
    binder,
    claims,
    placer,
    schedulingContext,
    clock,
    log,
    isPending,
    recordAttempt,
  });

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
        // Wait for the informers, or Pods that the previous leader has bound would be placed again.
        void watch.caughtUp().then(() => {
          if (thisRun !== run) return;
          term = newTerm;
          log.info('starting the scheduler', { term });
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
      const found = pod && explainPodPlacement(pod, watch.snapshot, placer.profileOf(pod.spec?.schedulerName));
      if (!found || !isPending(pod)) return found;
      const group = watch.membershipOf(pod, isPending);
      return group.is === 'held' ? { ...found, refused: [{ reason: group.why, nodes: [] }, ...found.refused] } : found;
    },
  };
}
