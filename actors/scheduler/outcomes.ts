/**
 * Applies scheduling decisions: the queue and the snapshot are updated at once, and API writes are collected.
 * Read next: pass.ts (performs the writes).
 */
import { findCondition, formatTime, withCondition } from '#src/api/object.ts';
import type { Pod, PodCondition } from '#src/api/objects/pod.ts';
import { observedGenerationOf } from '#src/api/pod-state.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Write } from '#src/client/client.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import { type PodBinder, type PodBinding, PODS_RESOURCE, type PreemptionEviction } from './binder.ts';
import type { SchedulerClusterWatch } from './cluster-watch.ts';
import type { SchedulingContext, SchedulingDecision, UnschedulableResult } from './decide.ts';
import { buildClaimReleaseWrites, type ResourceClaimWriter } from './devices/claim-writes.ts';
import type { SchedulingAttemptRecorder } from './metrics.ts';
import type { PodGroupWithProfile, PodPlacer } from './placer.ts';
import { CLAIM_NOT_ON_NODE_REASON } from './plugins/dynamic-resources.ts';
import { gangSchedulingPlugin } from './pod-groups.ts';
import { buildPodInfo, type PodInfo } from './pod-info.ts';
import type { QueuedPod, SchedulingQueue } from './queue.ts';
import { computeVolumeConstraints } from './volume-needs.ts';

export interface SchedulingPassSetup {
  watch: SchedulerClusterWatch;
  queue: SchedulingQueue;
  binder: PodBinder;
  claims: ResourceClaimWriter;
  placer: PodPlacer;
  schedulingContext: Omit<SchedulingContext, 'budgets'>;
  clock: Clock;
  log: Log;
  isPending: (pod: Pod) => boolean;
  recordAttempt: SchedulingAttemptRecorder;
}

/** The writes for one batch of Pods. */
export interface SchedulingBatchWrites {
  bindings: PodBinding[];
  evictions: PreemptionEviction[];
  /** The writes that record why Pods are pending, and the nodes selected for claims. */
  statusWrites: Write[];
}

const attemptsBy = (waiters: readonly QueuedPod[]): Map<string, number> =>
  new Map(waiters.map(({ key, attempts }) => [key, attempts]));

/** The effects of one batch. `isCurrent` returns true while this node leads in the term of the batch. */
export class SchedulingBatchEffects {
  readonly decisions: SchedulingBatchWrites = { bindings: [], evictions: [], statusWrites: [] };
  readonly #setup: SchedulingPassSetup;
  readonly #attempts: ReadonlyMap<string, number>;
  readonly #isCurrent: () => boolean;

  constructor(setup: SchedulingPassSetup, waiters: readonly QueuedPod[], isCurrent: () => boolean) {
    this.#setup = setup;
    this.#attempts = attemptsBy(waiters);
    this.#isCurrent = isCurrent;
  }

  /** Applies the decisions for a group, one per Pod. `seconds` is the duration of one decision. */
  take(
    { pods, profile, needed }: PodGroupWithProfile,
    decided: readonly SchedulingDecision[] | undefined,
    seconds: number,
  ): void {
    const { queue, recordAttempt } = this.#setup;
    const isPlaced = (info: PodInfo, index: number): boolean =>
      decided?.[index]?.node !== undefined && this.#isSame(info);
    const isGang = pods.length > 1;
    const isBroken =
      isGang && pods.filter(isPlaced).length < needed && decided?.some(({ node }) => node !== undefined) === true;
    const isBindable = (info: PodInfo, index: number): boolean =>
      isPlaced(info, index) && this.#undecidedOf(info).length === 0;
    // While too many gang members wait for volumes, the other members only reserve their nodes. They are bound once the
    // gang's minimum can be bound, and the remaining members follow when their volumes are ready.
    const isHeld = isGang && pods.filter(isBindable).length < needed;
    for (const [index, info] of pods.entries()) {
      const { node, refused } = decided?.[index] ?? {};
      if (node === undefined) recordAttempt(profile.name, 'unschedulable', { seconds });
      else {
        // A Pod that waits for its volumes or its group is scheduled again later, and its scheduling time is recorded
        // then.
        const isBinding = this.#isCurrent() && !isBroken && !isHeld && isBindable(info, index);
        recordAttempt(profile.name, 'scheduled', { seconds, ...(isBinding && { sinceCreated: this.#ageOf(info) }) });
      }
      if (!this.#isCurrent() || !this.#isSame(info)) this.#drop(info, refused);
      else if (isBroken) {
        // Another Pod of the group has changed meanwhile, and the group is placed as a whole or not at all.
        this.#drop(info, refused);
        queue.add(info.key, info.priority, this.#attemptsOf(info.key));
      } else if (node !== undefined) this.#place(info, node, isHeld);
      else if (refused !== undefined) this.#refuse(info, refused, profile);
    }
  }

  /** Seconds since the Pod was created. */
  #ageOf({ pod }: PodInfo): number {
    const createdMs = Date.parse(pod.metadata.creationTimestamp ?? '');
    return Math.max(0, (this.#setup.clock.wallMs() - createdMs) / 1000) || 0;
  }

  /**
   * Undoes the batch's decisions and requeues all its Pods, so that an exception about one Pod does not lose the rest.
   */
  undo(): void {
    const { watch, queue, isPending } = this.#setup;
    for (const { info } of this.decisions.bindings) watch.forgetAssumed(info.key);
    releasePreemptionVictims(this.#setup, this.decisions.evictions);
    for (const pod of watch.pods()) {
      const key = objectCacheKey(pod);
      if (!isPending(pod) || watch.isAssumed(key) || queue.isParked(key)) continue;
      watch.restore(key);
      queue.backOff(buildPodInfo(pod), this.#attemptsOf(key));
    }
  }

  #attemptsOf(key: string): number {
    return this.#attempts.get(key) ?? 0;
  }

  /** Returns true if the Pod is unchanged since the decision. A changed Pod has already been requeued. */
  #isSame({ key, uid, pod }: PodInfo): boolean {
    const now = this.#setup.watch.pod(key);
    return (
      now?.metadata.uid === uid && now.metadata.generation === pod.metadata.generation && this.#setup.isPending(now)
    );
  }

  /** Returns the Pod's claims whose volumes are yet to be provisioned or bound on the chosen node. */
  #undecidedOf({ pod, claims }: PodInfo): ReturnType<typeof computeVolumeConstraints>['undecided'] {
    return claims.length === 0 ? [] : computeVolumeConstraints(pod, this.#setup.watch.storage).undecided;
  }

  /**
   * Binds a Pod, or only nominates its node while it waits. `isHeld` is true if too many Pods of its group wait for
   * volumes.
   */
  #place(info: PodInfo, node: string, isHeld: boolean): void {
    const { watch, queue } = this.#setup;
    const undecided = this.#undecidedOf(info);
    if (undecided.length === 0 && !isHeld) {
      watch.assume(info, node);
      this.decisions.bindings.push({ info, node, attempts: this.#attemptsOf(info.key) });
      return;
    }
    // The Pod's volumes must be bound first. Each volume that becomes bound requeues the Pod at once.
    this.decisions.statusWrites.push(...watch.storage.choose(undecided, node));
    watch.snapshot.removePod(info.key);
    watch.snapshot.nominate(info, node);
    queue.backOff(info, this.#attemptsOf(info.key));
  }

  #refuse(info: PodInfo, refused: UnschedulableResult, profile: PodGroupWithProfile['profile']): void {
    const { watch, queue, binder, clock } = this.#setup;
    const { snapshot, storage } = watch;
    const { evictions, statusWrites } = this.decisions;
    const { message, nominated } = refused;
    const known = [...profile.filters, gangSchedulingPlugin];
    // A policy's filter does not declare which changes matter to it, so any change requeues the Pod.
    const plugins = refused.by.map((name) => known.find((one) => one.name === name) ?? { name });
    queue.park(info, this.#attemptsOf(info.key), plugins);
    storage.tryAgain(info.claims);
    binder.record(info.pod, { type: 'Warning', reason: 'FailedScheduling', message });
    if (message.includes(CLAIM_NOT_ON_NODE_REASON) && snapshot.devices)
      statusWrites.push(...buildClaimReleaseWrites(info, snapshot.devices));
    statusWrites.push(...[waitingWrite(info.pod, message, nominated, clock.wallMs()) ?? []].flat());
    for (const key of refused.victims ?? []) {
      const victim = snapshot.podAt(key);
      if (victim !== undefined) evictions.push({ victim: victim.info, by: info, node: victim.node });
    }
    if (nominated !== undefined && nominated !== '') {
      snapshot.nominate(info, nominated);
      this.#displaceNominated(info, nominated);
    } else if (nominated !== undefined && snapshot.denominate(info.key) !== undefined)
      queue.changed({ type: 'anything' });
  }

  /**
   * Clears the nominations of lower-priority Pods for this node and requeues them, since there may no longer be room
   * for them.
   */
  #displaceNominated(info: PodInfo, node: string): void {
    const { watch, queue } = this.#setup;
    for (const other of watch.snapshot.nominatedOn(node)) {
      const pod = watch.pod(other.key);
      const { nominatedNodeName, ...status } = pod?.status ?? {};
      if (pod === undefined || other.priority >= info.priority || nominatedNodeName !== node) continue;
      watch.snapshot.denominate(other.key);
      const object: Pod = { ...pod, status };
      this.decisions.statusWrites.push({ verb: 'update', resource: PODS_RESOURCE, subresource: 'status', object });
      queue.backOff(other, 0);
    }
  }

  /** Discards a decision that is no longer valid, because the Pod is gone or this node is no longer the leader. */
  #drop(info: PodInfo, refused: UnschedulableResult | undefined): void {
    const { watch, queue, schedulingContext } = this.#setup;
    watch.restore(info.key);
    watch.snapshot.denominate(info.key);
    queue.changed({ type: 'anything' });
    for (const key of refused?.victims ?? []) {
      const victim = watch.snapshot.podAt(key);
      if (victim === undefined) continue;
      schedulingContext.pendingVictims.delete(victim.info.uid);
      watch.snapshot.node(victim.node)?.changed();
    }
  }
}

/** Called after the evictions were written or abandoned. Victims that are not terminating may be chosen again. */
export function releasePreemptionVictims(
  { watch, schedulingContext }: SchedulingPassSetup,
  evictions: readonly PreemptionEviction[],
): void {
  const { snapshot } = watch;
  for (const { victim, node } of evictions) {
    const info = snapshot.podAt(victim.key)?.info;
    // The scheduler keeps counting this eviction against the PodDisruptionBudget until the budget's status includes it.
    if (info?.isEnding === true && info.uid === victim.uid)
      schedulingContext.pendingVictims.set(victim.uid, { info, revision: Number(info.pod.metadata.resourceVersion) });
    else schedulingContext.pendingVictims.delete(victim.uid);
    snapshot.node(node)?.changed();
  }
}

/**
 * Builds the write that records why a Pod is pending, and its nominated node ('' clears it). Returns undefined if the
 * status shows that already. All such writes of a pass go into one proposal.
 */
function waitingWrite(pod: Pod, message: string, nominated: string | undefined, nowMs: number): Write | undefined {
  const before = findCondition(pod.status?.conditions, 'PodScheduled');
  const { nominatedNodeName: nominatedBefore, ...others } = pod.status ?? {};
  const node = nominated === '' ? undefined : (nominated ?? nominatedBefore);
  const observed = observedGenerationOf(pod);
  const isSame = before?.message === message && before.observedGeneration === observed.observedGeneration;
  if (before?.status === 'False' && isSame && node === nominatedBefore) return undefined;
  const condition: PodCondition = {
    type: 'PodScheduled',
    status: 'False',
    reason: 'Unschedulable',
    message,
    ...observed,
  };
  const conditions = withCondition(pod.status?.conditions, condition, formatTime(nowMs));
  const status = { ...others, conditions, ...(node === undefined ? {} : { nominatedNodeName: node }) };
  const object: Pod = { ...pod, status };
  // The update is conditional on the resourceVersion. If the Pod changes meanwhile, it is scheduled again anyway.
  return { verb: 'update', resource: PODS_RESOURCE, subresource: 'status', object };
}
