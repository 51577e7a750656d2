/**
 * Makes the scheduling decisions for a batch of Pods. It uses the configured scheduling policy, and falls back to the
 * built-in plugins if there is none, if it fails, or if its decision cannot be carried out. The shadow policy, which
 * runs only for comparison, receives the same Pods.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { UserPolicyRunner } from '#src/base/ports/policies.ts';
import type { SchedulerClusterWatch } from './cluster-watch.ts';
import {
  schedulePodGroup,
  schedulePodGroupInSteps,
  type SchedulingContext,
  type SchedulingDecision,
  type SchedulingGroup,
} from './decide.ts';
import type { SchedulerProfile } from './framework.ts';
import { filterWithNominatedPods, prepareNodeFilters } from './place.ts';
import type { PodInfo } from './pod-info.ts';
import type { SchedulerPolicyPodGroup } from './policy-engine.ts';
import { SchedulerPolicyHost, type SchedulerPolicyStatus } from './policy-slot.ts';
import { budgetsAfterEvictions } from './preemption.ts';
import type { ResourceWeights } from './plugins/node-resources-fit.ts';
import { profileOf, profilesWith, SAFETY } from './profiles.ts';

export interface PodGroupWithProfile extends SchedulingGroup {
  readonly profile: SchedulerProfile;
}

export interface SchedulerPolicyFiles {
  /** The files of the active policy and of the shadow policy. */
  policy?: string | undefined;
  shadow?: string | undefined;
}

export interface SchedulerSettings {
  /**
   * As in Kubernetes, the scheduler stops checking nodes once this percentage of them is feasible; with 0 the
   * percentage depends on the cluster's size.
   */
  percentageOfNodesToScore?: number;
  /** The weight of each resource for `bin-packing-scheduler`. By default CPU and memory count equally. */
  binPackingWeights?: ResourceWeights;
}

export interface SchedulerPolicyReport extends SchedulerPolicyStatus {
  comparison?: Comparison;
}

/** Yields to the event loop if the time slice is used up; otherwise returns undefined. */
export type YieldIfDue = () => Promise<void> | undefined;

export interface PodPlacer {
  /** Returns a decision for each Pod of each group. Placed Pods are added to the snapshot. */
  decide(groups: readonly PodGroupWithProfile[], between: YieldIfDue): Promise<SchedulingDecision[][]>;
  /**
   * Returns the built-in profile for a scheduler name, which may be a policy's; undefined if the name belongs to
   * another scheduler.
   */
  profileOf(schedulerName: string | undefined): SchedulerProfile | undefined;
  start(): void;
  stop(): void;
  report(): SchedulerPolicyReport[];
}

export function createPodPlacer(setup: {
  watch: SchedulerClusterWatch;
  schedulingContext: Omit<SchedulingContext, 'budgets'>;
  clock: Clock;
  log: Log;
  policies?: UserPolicyRunner | undefined;
  files?: SchedulerPolicyFiles | undefined;
  settings?: SchedulerSettings | undefined;
  /** Called when the policy for this scheduler name has changed. */
  onPolicy: (schedulerName: string) => void;
}): PodPlacer {
  const { watch, schedulingContext, policies, files = {}, onPolicy } = setup;
  const { snapshot, storage } = watch;
  const profiles = profilesWith(setup.settings?.binPackingWeights);
  const slotOf = (file: string | undefined, mode: 'live' | 'shadow') =>
    file === undefined || policies === undefined
      ? undefined
      : new SchedulerPolicyHost({
          ...setup,
          policies,
          snapshot,
          storage,
          file,
          mode,
          budgets: () => budgetsAfterEvictions(watch.budgets(), schedulingContext.pendingVictims),
          percentageOfNodesToScore: schedulingContext.search.percentageOfNodesToScore,
          onDevices: watch.onDevices,
          ...(mode === 'live' ? { onReady: onPolicy } : {}),
        });
  const live = slotOf(files.policy, 'live');
  const shadowSlot = slotOf(files.shadow, 'shadow');
  const shadow = shadowSlot === undefined ? undefined : new Shadow(shadowSlot);
  const slots = [live, shadowSlot].filter((slot) => slot !== undefined);

  const current = (): SchedulingContext => ({ ...schedulingContext, budgets: watch.budgets() });

  const byPolicy = async (
    groups: readonly PodGroupWithProfile[],
    slot: SchedulerPolicyHost,
    between: YieldIfDue,
  ): Promise<SchedulingDecision[][]> => {
    const answers = await slot.ask(groups.map(toPolicyGroup));
    const decided: SchedulingDecision[][] = [];
    for (const [at, group] of groups.entries()) {
      await between();
      const answer = answers?.[at];
      const adopted =
        answer === undefined || 'error' in answer ? undefined : adopt(group, answer.decisions, slot, watch);
      decided.push(adopted ?? (await byDefault(group, current(), between)));
    }
    return decided;
  };

  return {
    async decide(groups, between) {
      // Wait for the policy to load, so that it also decides a new leader's first Pods.
      if (live !== undefined) await live.settled();
      const compare = shadow?.ask(groups.filter(({ profile }) => shadowSlot?.isFor(profile.name)).map(toPolicyGroup));
      const policed = live === undefined ? [] : groups.filter(({ profile }) => live.isFor(profile.name));
      const decided = new Map<PodGroupWithProfile, SchedulingDecision[]>();
      if (live !== undefined && policed.length > 0) {
        const decisions = await byPolicy(policed, live, between);
        for (const [index, group] of policed.entries()) decided.set(group, decisions[index] ?? []);
      }
      for (const group of groups) {
        if (decided.has(group)) continue;
        const pause = between();
        if (pause !== undefined) await pause;
        const isAlone = group.pods.length === 1;
        // Decide single Pods synchronously: a promise for each of thousands of Pods would cost as much as the
        // placement.
        try {
          decided.set(
            group,
            isAlone ? schedulePodGroup(group, group.profile, current()) : await byDefault(group, current(), between),
          );
        } catch (error) {
          decided.set(group, refuseAfterError(group, error, setup));
        }
      }
      const all = groups.map((group) => decided.get(group) ?? []);
      compare?.(all.filter((_one, index) => shadowSlot?.isFor(groups[index]?.profile.name ?? '')));
      return all;
    },
    profileOf(name) {
      const builtIn = profileOf(name, profiles);
      if (builtIn !== undefined || name === undefined || name !== live?.status.schedulerName) return builtIn;
      const common = profileOf(undefined);
      return common && { ...common, name };
    },
    start() {
      for (const slot of slots) slot.start();
    },
    stop() {
      for (const slot of slots) slot.stop();
    },
    report: () =>
      slots.map((slot) => ({
        ...slot.status,
        ...(slot === shadowSlot && shadow !== undefined ? { comparison: shadow.comparison } : {}),
      })),
  };
}

/**
 * Marks a Pod group unschedulable after an exception. Failing the whole batch would not help, since the same Pods would
 * be in the next batch.
 */
function refuseAfterError(
  { pods }: PodGroupWithProfile,
  error: unknown,
  { watch, log }: { watch: SchedulerClusterWatch; log: Log },
): SchedulingDecision[] {
  log.warn('failed to schedule a Pod', { pod: pods[0]?.key ?? '', error: errorMessageOf(error) });
  for (const { key } of pods) watch.restore(key);
  return pods.map(() => ({
    refused: { message: `the scheduler failed on this Pod: ${errorMessageOf(error)}`, by: [] },
  }));
}

async function byDefault(
  group: PodGroupWithProfile,
  schedulingContext: SchedulingContext,
  between: YieldIfDue,
): Promise<SchedulingDecision[]> {
  const steps = schedulePodGroupInSteps(group, group.profile, schedulingContext);
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    const pause = between();
    if (pause !== undefined) await pause;
  }
}

/** Adopts the decisions of a policy; undefined if they cannot all be carried out. */
function adopt(
  group: PodGroupWithProfile,
  decisions: readonly SchedulingDecision[],
  slot: SchedulerPolicyHost,
  watch: SchedulerClusterWatch,
): SchedulingDecision[] | undefined {
  const { snapshot } = watch;
  const adopted: PodInfo[] = [];
  for (const [index, pod] of group.pods.entries()) {
    const decision = decisions[index];
    const objection = decision === undefined ? 'it did not decide' : objectionTo(pod, decision, watch);
    if (objection === undefined) {
      if (decision?.node !== undefined) {
        snapshot.place(pod, decision.node);
        adopted.push(pod);
      }
      continue;
    }
    slot.report(`${pod.key}: ${objection}`);
    for (const { key } of adopted) snapshot.removePod(key);
    return undefined;
  }
  return [...decisions];
}

const toPolicyGroup = ({ pods, needed, name }: SchedulingGroup) => ({
  pods: pods.map(({ pod }) => pod),
  needed,
  ...(name === undefined ? {} : { name }),
});

/**
 * Returns the reason why a policy's decision cannot be carried out. A policy may prefer any node, except one whose
 * kubelet would reject the Pod.
 */
function objectionTo(
  pod: PodInfo,
  { node: name, refused }: SchedulingDecision,
  watch: SchedulerClusterWatch,
): string | undefined {
  const { snapshot } = watch;
  if (name !== undefined) {
    const node = snapshot.node(name);
    if (node === undefined) return `there is no node '${name}'`;
    const checks = prepareNodeFilters(pod, snapshot, SAFETY);
    const refusal =
      checks.obstacle ?? (checks.refuse(node) ?? filterWithNominatedPods(node, pod, snapshot, checks))?.reasons;
    return refusal === undefined ? undefined : `it cannot go to ${name}: ${[refusal].flat().join(', ')}`;
  }
  for (const key of refused?.victims ?? []) {
    const victim = snapshot.podAt(key);
    if (victim === undefined || victim.info.priority >= pod.priority || victim.node !== refused?.nominated)
      return `${key} is not to be evicted for it`;
  }
  return undefined;
}

/**
 * The maximum number of retained differences between the shadow policy's decisions and the live decisions. The oldest
 * are dropped first.
 */
const DIFFERENCES_MAX = 200;

interface Difference {
  /** The Pod's `namespace/name`. */
  pod: string;
  /** The live decision: the node's name, or the reason why there was none. */
  live: string;
  shadow: string;
}

interface Comparison {
  same: number;
  different: number;
  /** The number of batches that were not compared, because the shadow policy was still busy with an earlier one. */
  skipped: number;
  differences: readonly Difference[];
}

/** Compares the decisions of a second policy with the real ones. Its decisions are never carried out. */
class Shadow {
  readonly #slot: SchedulerPolicyHost;
  readonly #differences: Difference[] = [];
  readonly #counts = { same: 0, different: 0, skipped: 0 };
  #isBusy = false;

  constructor(slot: SchedulerPolicyHost) {
    this.#slot = slot;
  }

  get comparison(): Comparison {
    return { ...this.#counts, differences: [...this.#differences] };
  }

  /**
   * Sends the groups to the shadow policy before the live decision is made, since both must see the same cluster. It
   * never rejects, and the live decision does not wait for it.
   */
  ask(groups: readonly SchedulerPolicyPodGroup[]): (live: readonly (readonly SchedulingDecision[])[]) => void {
    if (this.#isBusy) {
      this.#counts.skipped += 1;
      return () => undefined;
    }
    this.#isBusy = true;
    const answer = this.#slot.ask(groups).finally(() => {
      this.#isBusy = false;
    });
    return (live) => {
      void answer.then((answers) => {
        for (const [at, group] of groups.entries()) {
          const theirs = answers?.[at];
          if (theirs === undefined || 'error' in theirs) continue;
          for (const [index, { metadata }] of group.pods.entries()) {
            const pod = `${metadata.namespace ?? ''}/${metadata.name ?? ''}`;
            this.#compare(pod, live[at]?.[index], theirs.decisions[index]);
          }
        }
      });
    };
  }

  #compare(pod: string, live: SchedulingDecision | undefined, shadow: SchedulingDecision | undefined): void {
    if (live === undefined || shadow === undefined) return;
    if (live.node === shadow.node) {
      this.#counts.same += 1;
      return;
    }
    this.#counts.different += 1;
    this.#differences.push({ pod, live: describeDecision(live), shadow: describeDecision(shadow) });
    if (this.#differences.length > DIFFERENCES_MAX) this.#differences.shift();
  }
}

function describeDecision({ node, refused }: SchedulingDecision): string {
  return node ?? refused?.message ?? '';
}
