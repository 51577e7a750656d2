/**
 * Decides about a batch: by the policy of the settings, or by the built-in rules where there is none, where it fails, and
 * where its answer cannot be carried out. The shadow policy is asked the same.
 */
import { messageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Policies } from '#src/base/ports/policies.ts';
import type { ClusterWatch } from './cluster-watch.ts';
import { decide, decideInSteps, type Deciding, type Decision, type PodGroup } from './decide.ts';
import type { Profile } from './framework.ts';
import { prepare, refuseForNominated } from './place.ts';
import type { PodInfo } from './pod-info.ts';
import type { AskedGroup } from './policy-engine.ts';
import { PolicySlot, type PolicyStatus } from './policy-slot.ts';
import { budgetsNow } from './preemption.ts';
import type { ResourceWeights } from './plugins/node-resources-fit.ts';
import { profileOf, profilesWith, SAFETY } from './profiles.ts';

export interface PlacedGroup extends PodGroup {
  readonly profile: Profile;
}

export interface PolicyFiles {
  /** The files of the active policy and of the shadow policy. */
  policy?: string | undefined;
  shadow?: string | undefined;
}

export interface SchedulerSettings {
  /** As in Kubernetes: a search ends when this part of the nodes fits; 0: by the size of the cluster. */
  percentageOfNodesToScore?: number;
  /** How much each resource counts for `bin-packing-scheduler`; absent: CPU and memory equally. */
  binPackingWeights?: ResourceWeights;
}

export interface PolicyReport extends PolicyStatus {
  comparison?: Comparison;
}

/** Lets other things run when it is time for that; undefined if it is not. */
export type Pause = () => Promise<void> | undefined;

export interface Placer {
  /** A decision for each Pod of each group; Pods that have found a node are added to the snapshot. */
  decide(groups: readonly PlacedGroup[], between: Pause): Promise<Decision[][]>;
  /** The built-in rules for Pods of this scheduler, which a policy may have named; undefined if they are not ours. */
  profileOf(schedulerName: string | undefined): Profile | undefined;
  start(): void;
  stop(): void;
  report(): PolicyReport[];
}

export function createPlacer(setup: {
  watch: ClusterWatch;
  deciding: Omit<Deciding, 'budgets'>;
  clock: Clock;
  log: Log;
  policies?: Policies | undefined;
  files?: PolicyFiles | undefined;
  settings?: SchedulerSettings | undefined;
  /** Pods of this scheduler have other rules now. */
  onPolicy: (schedulerName: string) => void;
}): Placer {
  const { watch, deciding, policies, files = {}, onPolicy } = setup;
  const { snapshot, storage } = watch;
  const profiles = profilesWith(setup.settings?.binPackingWeights);
  const slotOf = (file: string | undefined, mode: 'live' | 'shadow') =>
    file === undefined || policies === undefined
      ? undefined
      : new PolicySlot({
          ...setup,
          policies,
          snapshot,
          storage,
          file,
          mode,
          budgets: () => budgetsNow(watch.budgets(), deciding.going),
          percentageOfNodesToScore: deciding.search.percentageOfNodesToScore,
          onDevices: watch.onDevices,
          ...(mode === 'live' ? { onReady: onPolicy } : {}),
        });
  const live = slotOf(files.policy, 'live');
  const shadowSlot = slotOf(files.shadow, 'shadow');
  const shadow = shadowSlot === undefined ? undefined : new Shadow(shadowSlot);
  const slots = [live, shadowSlot].filter((slot) => slot !== undefined);

  const current = (): Deciding => ({ ...deciding, budgets: watch.budgets() });

  const byPolicy = async (groups: readonly PlacedGroup[], slot: PolicySlot, between: Pause): Promise<Decision[][]> => {
    const answers = await slot.ask(groups.map(asked));
    const decided: Decision[][] = [];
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
      // A new leader's first Pods, too, are the policy's.
      if (live !== undefined) await live.settled();
      const compare = shadow?.ask(groups.filter(({ profile }) => shadowSlot?.isFor(profile.name)).map(asked));
      const policed = live === undefined ? [] : groups.filter(({ profile }) => live.isFor(profile.name));
      const decided = new Map<PlacedGroup, Decision[]>();
      if (live !== undefined && policed.length > 0) {
        const decisions = await byPolicy(policed, live, between);
        for (const [index, group] of policed.entries()) decided.set(group, decisions[index] ?? []);
      }
      for (const group of groups) {
        if (decided.has(group)) continue;
        const pause = between();
        if (pause !== undefined) await pause;
        const isAlone = group.pods.length === 1;
        // A promise for each of thousands of Pods would cost as much as its placement.
        try {
          decided.set(
            group,
            isAlone ? decide(group, group.profile, current()) : await byDefault(group, current(), between),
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

/** An error about one group must not fail its batch: the same Pods would meet in the next one. */
function refuseAfterError(
  { pods }: PlacedGroup,
  error: unknown,
  { watch, log }: { watch: ClusterWatch; log: Log },
): Decision[] {
  log.warn('a Pod could not be placed', { pod: pods[0]?.key ?? '', error: messageOf(error) });
  for (const { key } of pods) watch.restore(key);
  return pods.map(() => ({ refused: { message: `the scheduler failed on this Pod: ${messageOf(error)}`, by: [] } }));
}

async function byDefault(group: PlacedGroup, deciding: Deciding, between: Pause): Promise<Decision[]> {
  const steps = decideInSteps(group, group.profile, deciding);
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    const pause = between();
    if (pause !== undefined) await pause;
  }
}

/** Adopts the decisions of a policy; undefined if they cannot all be carried out. */
function adopt(
  group: PlacedGroup,
  decisions: readonly Decision[],
  slot: PolicySlot,
  watch: ClusterWatch,
): Decision[] | undefined {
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

const asked = ({ pods, needed, name }: PodGroup) => ({
  pods: pods.map(({ pod }) => pod),
  needed,
  ...(name === undefined ? {} : { name }),
});

/**
 * The reason why a policy's decision cannot be carried out. A policy is free in its preferences, but here a kubelet would
 * refuse the Pod.
 */
function objectionTo(pod: PodInfo, { node: name, refused }: Decision, watch: ClusterWatch): string | undefined {
  const { snapshot } = watch;
  if (name !== undefined) {
    const node = snapshot.node(name);
    if (node === undefined) return `there is no node '${name}'`;
    const checks = prepare(pod, snapshot, SAFETY);
    const refusal =
      checks.obstacle ?? (checks.refuse(node) ?? refuseForNominated(node, pod, snapshot, checks))?.reasons;
    return refusal === undefined ? undefined : `it cannot go to ${name}: ${[refusal].flat().join(', ')}`;
  }
  for (const key of refused?.victims ?? []) {
    const victim = snapshot.podAt(key);
    if (victim === undefined || victim.info.priority >= pod.priority || victim.node !== refused?.nominated)
      return `${key} is not to be evicted for it`;
  }
  return undefined;
}

/** Differences that are kept; the oldest go first. */
const DIFFERENCES_MAX = 200;

interface Difference {
  /** `namespace/name`. */
  pod: string;
  /** The node, or why there was none. */
  live: string;
  shadow: string;
}

interface Comparison {
  same: number;
  different: number;
  /** Batches that were not compared, since the shadow was still at an earlier one. */
  skipped: number;
  differences: readonly Difference[];
}

/** Compares the decisions of a second policy with the real ones. Its decisions are never carried out. */
class Shadow {
  readonly #slot: PolicySlot;
  readonly #differences: Difference[] = [];
  readonly #counts = { same: 0, different: 0, skipped: 0 };
  #isBusy = false;

  constructor(slot: PolicySlot) {
    this.#slot = slot;
  }

  get comparison(): Comparison {
    return { ...this.#counts, differences: [...this.#differences] };
  }

  /**
   * Asks the second policy before the live decision is made, since both must see the same cluster. It never rejects, and the
   * live decision does not wait for it.
   */
  ask(groups: readonly AskedGroup[]): (live: readonly (readonly Decision[])[]) => void {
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

  #compare(pod: string, live: Decision | undefined, shadow: Decision | undefined): void {
    if (live === undefined || shadow === undefined) return;
    if (live.node === shadow.node) {
      this.#counts.same += 1;
      return;
    }
    this.#counts.different += 1;
    this.#differences.push({ pod, live: wordsOf(live), shadow: wordsOf(shadow) });
    if (this.#differences.length > DIFFERENCES_MAX) this.#differences.shift();
  }
}

function wordsOf({ node, refused }: Decision): string {
  return node ?? refused?.message ?? '';
}
