/**
 * The production controller of HorizontalPodAutoscalers in the model checker. Its memory is part of the explored state,
 * and its metrics follow from the story's `load` steps.
 *
 * An autoscaler syncs every 15 s forever, so no state would be at rest, and each would differ by its time. But a sync
 * that has not scaled is repeated exactly, until an input changes or something leaves a window of its history. The
 * search skips those syncs, and then gives the controller the memory that they would have left.
 */
import {
  AUTOSCALER_SYNC_PERIOD_MS,
  type AutoscalerSync,
  type AutoscalerSyncs,
  defineAutoscalerController,
} from '#actors/autoscaler/autoscalers.ts';
import { stabilizationWindowsOf } from '#actors/autoscaler/plan.ts';
import type { ActorKind } from '#actors/controllers/actor-host.ts';
import type { Controller } from '#actors/controllers/define-controller.ts';
import type { ActorIntent } from '#actors/plan.ts';
import { findCondition, formatTime } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { isPodActive, isPodReady } from '#src/api/pod-state.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { parseLabelSelector } from '#src/api/selectors.ts';
import type { ListOptions } from '#src/client/client.ts';
import { LOADED_KINDS, NO_USAGE, shareLoads } from '#src/sim/story/load.ts';
import type { Questioning } from './answers.ts';
import { isScaleTargetOf } from './autoscaler-guarantees.ts';
import { STORY_EPOCH_MS } from './history.ts';
import type { RememberedSync } from './kind-facts.ts';
import { laneOfKind, type ObjectPool, type ObjectSlot, POD_LANE, remembered, sortedJson } from './objects.ts';
import { type ActorsState, type StateDraft, storedObjectsOf } from './state.ts';
import type { ActorStory } from './story.ts';

const AUTOSCALER_LANE = laneOfKind('HorizontalPodAutoscaler');
const INPUT_LANES = [AUTOSCALER_LANE, POD_LANE, ...LOADED_KINDS.map(laneOfKind)];
/**
 * The processor time of a Pod counts once it has been ready for a whole window, which on a node is the time between two
 * syncs. A real Pod takes a moment to start, and so misses the sync after the one that asked for it. Here it starts in no
 * time, so the window is a second longer. Whole nodes flap because of this if nothing stabilizes a scale-down.
 */
const METRICS_WINDOW_MS = AUTOSCALER_SYNC_PERIOD_MS + 1000;

type Syncs = Readonly<Record<string, RememberedSync>>;

export class StoryAutoscalers {
  readonly controller: Controller;
  readonly #story: ActorStory;
  readonly #pool: ObjectPool;
  readonly #ask: Questioning['ask'];
  readonly #inputs = new Map<string, string>();
  readonly #texts = new WeakMap<Syncs, string>();

  constructor(story: ActorStory, pool: ObjectPool, ask: Questioning['ask']) {
    this.#story = story;
    this.#pool = pool;
    this.#ask = ask;
    const entries = (): [string, AutoscalerSync][] =>
      Object.entries(this.#askSyncs()).map(([key, one]) => [key, afterSkippedSyncs(one, ask(monotonicMsOf))]);
    const syncs: AutoscalerSyncs = {
      entries,
      get: (key) => new Map(entries()).get(key),
      set: (key, sync) => ask((draft) => this.#remember(draft, key, sync)),
      delete: (key) => ask((draft) => noteSync(draft, key, undefined)),
    };
    this.controller = defineAutoscalerController(() => syncs);
  }

  /** Answers the controller's list of metrics.k8s.io. */
  readonly listMetrics = (_: ResourceRef, where: ListOptions): Promise<{ items: unknown }> => {
    // Equal answers must be identical, which texts are.
    const items: unknown = JSON.parse(this.#ask((draft) => JSON.stringify(this.#metricsOf(draft, where))));
    return Promise.resolve({ items });
  };

  /** Replaces the timer of a steady autoscaler by that of the first sync that can differ. */
  withoutRepeatedSyncs(kind: ActorKind<ActorIntent>): ActorKind<ActorIntent> {
    const observe: typeof kind.observe = (key, failure) => {
      const plan = kind.observe(key, failure);
      const steady = this.#askSyncs()[key]?.steady;
      if (plan === undefined || steady === undefined || !('wakeAfterMs' in plan)) return plan;
      const { untilMs } = steady;
      return { ...plan, wakeAfterMs: untilMs === undefined ? undefined : untilMs - this.#ask(monotonicMsOf) };
    };
    return { ...kind, observe };
  }

  /** Forgets what a former leader knew, and returns the autoscalers whose syncs can no longer be skipped. */
  endStep(draft: StateDraft): ObjectSlot[] {
    const { syncs = {}, faults } = draft.history.facts;
    return Object.entries(syncs).flatMap(([key, one]) => {
      const { term, steady } = one;
      if (term !== faults.leaderChanges) noteSync(draft, key, undefined);
      else if (steady === undefined || steady.inputs === this.#inputsOf(draft, key)) return [];
      else noteSync(draft, key, { term, sync: afterSkippedSyncs(one, monotonicMsOf(draft)) });
      return this.#pool.slotOfKey(AUTOSCALER_LANE, key);
    });
  }

  #askSyncs(): Syncs {
    const text = this.#ask(
      ({ history: { facts } }) => facts.syncs && this.#texts.getOrInsertComputed(facts.syncs, sortedJson),
    );
    return JSON.parse(text ?? '{}') as Syncs;
  }

  #remember(draft: StateDraft, key: string, given: AutoscalerSync): void {
    const { faults, nowMs } = draft.history.facts;
    const { status, history } = given.decision;
    // A window yields its highest or lowest recommendation, so only the last of equal ones matters.
    const recommendations = history.recommendations.filter(
      (one, at, all) => all.findLastIndex(({ replicas }) => replicas === one.replicas) === at,
    );
    const sync = { ...given, decision: { status, events: [], history: { ...history, recommendations } } };
    const term = faults.leaderChanges;
    noteSync(draft, key, { sync, term });
    const autoscaler = this.#autoscalerOf(draft, key);
    const { reason } = findCondition(status.conditions, 'AbleToScale') ?? {};
    const isWarmingUp = (pod: Pod): boolean => isPodReady(pod) && readySinceMs(pod) + METRICS_WINDOW_MS > nowMs;
    if (autoscaler?.metadata.generation !== sync.generation || draft.lanes[POD_LANE]!.unseen.length > 0) return;
    if (reason === 'SucceededRescale' || reason === 'FailedUpdateScale') return;
    if (selectPods(draft, { ...autoscaler.metadata, labelSelector: sync.selector }).some(isWarmingUp)) return;
    const untilMs = firstDifferentSyncMs(autoscaler, sync);
    noteSync(draft, key, {
      sync,
      term,
      steady: { inputs: this.#inputsOf(draft, key), ...(untilMs < Infinity && { untilMs }) },
    });
  }

  #autoscalerOf(state: StateDraft, key: string): HorizontalPodAutoscaler | undefined {
    return state.stored(this.#pool.slotOfKey(AUTOSCALER_LANE, key))?.object as HorizontalPodAutoscaler | undefined;
  }

  /** Returns all that a sync reads, apart from the time and its own spec and history. */
  #inputsOf(state: StateDraft, key: string): string {
    const { lanes, history } = state;
    return remembered(
      this.#inputs,
      `${key} ${history.id} ${INPUT_LANES.map((lane) => lanes[lane]!.store.id).join()}`,
      () => {
        const { syncs = {} } = history.facts;
        const autoscaler = this.#autoscalerOf(state, key);
        const target = storedObjectsOf<Deployment>(state, ...LOADED_KINDS).find(
          (one) => autoscaler && isScaleTargetOf(autoscaler, one),
        );
        const where = { namespace: autoscaler?.metadata.namespace ?? '', labelSelector: syncs[key]!.sync.selector };
        return JSON.stringify([
          [target?.spec?.replicas, target?.status?.replicas],
          Object.values(syncs)
            .map(({ sync }) => sync.selector)
            .sort(),
          selectPods(state, where).map((pod) => [
            pod.status?.phase,
            isPodActive(pod),
            isPodReady(pod),
            pod.spec?.containers.map(({ resources }) => resources),
          ]),
          this.#metricsOf(state, where).map(({ containers }) => containers),
        ]);
      },
    );
  }

  #metricsOf(state: ActorsState, where: ListOptions) {
    const { told, nowMs, lostNodes } = state.history.facts;
    const shares = shareLoads(this.#story.steps.slice(0, told), storedObjectsOf(state, 'Pod', ...LOADED_KINDS));
    return selectPods(state, where)
      .filter((pod) => isPodReady(pod) && !((pod.spec?.nodeName ?? '') in lostNodes))
      .map(({ metadata: { name, uid = '' }, spec }) => ({
        metadata: { name },
        timestamp: formatTime(nowMs),
        window: `${METRICS_WINDOW_MS / 1000}s`,
        containers: spec?.containers.map((container, at) => {
          const { cpuMillis, memoryBytes } = (at === 0 ? shares.get(uid) : undefined) ?? NO_USAGE;
          return { name: container.name, usage: { cpu: `${cpuMillis}m`, memory: String(memoryBytes) } };
        }),
      }));
  }
}

const monotonicMsOf = ({ history }: ActorsState): number => history.facts.nowMs - STORY_EPOCH_MS;
const readySinceMs = ({ status }: Pod): number =>
  Date.parse(findCondition(status?.conditions, 'Ready')?.lastTransitionTime ?? '');

function selectPods(
  state: ActorsState,
  { namespace, labelSelector = '' }: Pick<ListOptions, 'namespace' | 'labelSelector'>,
): Pod[] {
  if (labelSelector === '') return [];
  const selector = parseLabelSelector(labelSelector);
  return storedObjectsOf<Pod>(state, 'Pod').filter(
    ({ metadata }) => metadata.namespace === namespace && selector.matches(metadata.labels),
  );
}

function noteSync(draft: StateDraft, key: string, sync: RememberedSync | undefined): void {
  const { [key]: _former, ...others } = draft.history.facts.syncs ?? {};
  draft.note({ syncs: sync === undefined ? others : { ...others, [key]: sync } });
}

/** Returns the recommendation that this sync has made. One without metrics makes none. */
const recommendationOf = ({ decision: { status, history } }: AutoscalerSync) =>
  findCondition(status.conditions, 'ScalingActive')?.status === 'True' ? history.recommendations.at(-1) : undefined;

/** Returns the last of the syncs that were skipped until this monotonic time. */
function afterSkippedSyncs({ sync, steady }: RememberedSync, nowMs: number): AutoscalerSync {
  if (steady === undefined) return sync;
  const passedMs = Math.min(nowMs, (steady.untilMs ?? Infinity) - 1) - sync.atMs;
  const skippedMs = passedMs - (passedMs % AUTOSCALER_SYNC_PERIOD_MS);
  const { history } = sync.decision;
  const recommendations = history.recommendations.map((one) =>
    one === recommendationOf(sync) ? { ...one, atMs: one.atMs + skippedMs } : one,
  );
  return {
    ...sync,
    atMs: sync.atMs + skippedMs,
    decision: { ...sync.decision, history: { ...history, recommendations } },
  };
}

/** Returns the monotonic time of the first sync at which something that holds the autoscaler back has expired. */
function firstDifferentSyncMs({ spec }: HorizontalPodAutoscaler, sync: AutoscalerSync): number {
  const wanted = recommendationOf(sync)?.replicas;
  if (wanted === undefined) return Infinity;
  const { recommendations, changes } = sync.decision.history;
  const { scaleUp, scaleDown } = spec?.behavior ?? {};
  const windows = stabilizationWindowsOf(spec?.behavior);
  const policies = [...(scaleUp?.policies ?? []), ...(scaleDown?.policies ?? [])];
  const leftMs = [
    ...recommendations
      .filter(({ replicas }) => replicas !== wanted)
      .map(({ atMs, replicas }) => atMs + 1000 * (replicas > wanted ? windows.down : windows.up)),
    ...changes.flatMap(({ atMs }) => policies.map(({ periodSeconds }) => atMs + 1000 * periodSeconds)),
  ].map((endMs) => endMs - STORY_EPOCH_MS - sync.atMs);
  const periods = Math.ceil(Math.min(...leftMs.filter((ms) => ms > 0)) / AUTOSCALER_SYNC_PERIOD_MS);
  return sync.atMs + periods * AUTOSCALER_SYNC_PERIOD_MS;
}
