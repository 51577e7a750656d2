/**
 * Asks the production scheduler's filters and scores where a Pod can go. Its queue and its cache are not part of this:
 * it sees the store itself, and tries a waiting Pod again after every change.
 */
import { formatFitError } from '#actors/scheduler/fit-error.ts';
import { buildNodeInfo } from '#actors/scheduler/node-info.ts';
import { findBestNode, prepareNodeFilters, rankFeasibleNodes } from '#actors/scheduler/place.ts';
import { dynamicResourcesPlugin } from '#actors/scheduler/plugins/dynamic-resources.ts';
import { podIsolationPlugin } from '#actors/scheduler/plugins/isolation.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import { profileOf } from '#actors/scheduler/profiles.ts';
import { SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';
import type { SchedulerStorageView } from '#actors/scheduler/volume-needs.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import { buildStoryNodes } from './nodes.ts';
import { CLAIM_LANE, NODE_LANE, type ObjectVersion, POD_LANE, remembered, VOLUME_LANE } from './objects.ts';
import { canPlacementMatter, hasPlacementRules } from './placement.ts';
import { type ActorsState, storedObjectsOf } from './state.ts';
import { type ActorStory, storyError } from './story.ts';
import type { StoryTally } from './tally.ts';
import { bindsClaims } from './volumes.ts';

/**
 * The scheduler gives a node up to this many points for the images that it has, which the search does not know. So each
 * node within this margin of the best score can win. A preference of the Pod, or a PreferNoSchedule taint, weighs more.
 */
const SCORE_MARGIN = 100;

/** These need devices and runtimes, which no node of a story has. They would keep the Pod pending for that reason alone. */
const UNUSED_FILTERS = [dynamicResourcesPlugin, podIsolationPlugin];

export interface PodPlacement {
  /** The nodes that the search tries. A calm run takes the first. */
  readonly nodes: readonly string[];
  /** Why there is none. */
  readonly why?: string;
}

interface SchedulerSetup {
  readonly story: ActorStory;
  readonly tally: StoryTally;
  readonly storesNodes: boolean;
}

export class StoryScheduler {
  readonly #story: ActorStory;
  readonly #tally: StoryTally;
  /** The nodes, unless the story loses or changes one. Then they are in the store. */
  readonly #fixedNodes: readonly Node[] | undefined;
  readonly #triesEveryNode: boolean;
  readonly #placements = new Map<string, PodPlacement>();

  constructor({ story, tally, storesNodes }: SchedulerSetup) {
    const nodes = buildStoryNodes(story);
    this.#story = story;
    this.#tally = tally;
    this.#fixedNodes = storesNodes ? undefined : nodes;
    this.#triesEveryNode =
      storesNodes || tally.nodeChoice.isRead || story.triesEveryNode === true || canPlacementMatter(story, nodes[0]!);
  }

  /** @throws SIM_STORY if the real scheduler might preempt for this Pod. */
  place(state: ActorsState, pod: ObjectVersion): PodPlacement {
    const { lanes } = state;
    const key = `${pod.id} ${lanes[POD_LANE]!.store.id} ${lanes[NODE_LANE]!.store.id} ${lanes[CLAIM_LANE]!.store.id} ${lanes[VOLUME_LANE]!.store.id}`;
    return remembered(this.#placements, key, () => this.#place(state, pod.object as Pod));
  }

  #place(state: ActorsState, pod: Pod): PodPlacement {
    const { schedulerName, schedulingGates = [] } = pod.spec ?? {};
    if (schedulingGates.length > 0) return { nodes: [], why: `it has the scheduling gate ${schedulingGates[0]!.name}` };
    const whole = profileOf(schedulerName);
    if (whole === undefined) return { nodes: [], why: `there is no scheduler ${schedulerName}` };
    const profile = { ...whole, filters: whole.filters.filter((plugin) => !UNUSED_FILTERS.includes(plugin)) };
    const pods = state.lanes[POD_LANE]!.store.versions.map(({ object }) => object as Pod);
    const placed = pods.filter((one) => one.spec?.nodeName !== undefined && !isPodTerminal(one));
    const snapshot = this.#snapshotOf(state, placed, pods);
    const info = buildPodInfo(withoutEphemeralVolumes(pod));
    const { diagnosis } = findBestNode(info, snapshot, profile);
    if (diagnosis !== undefined) {
      if (diagnosis.obstacle === undefined) this.#refusePreemption(pod, placed);
      return { nodes: [], why: formatFitError(diagnosis).replace(/\.$/, '') };
    }
    const filters = prepareNodeFilters(info, snapshot, profile);
    const fits = snapshot.nodes.filter((node) => (filters.only?.includes(node.name) ?? true) && !filters.refuse(node));
    // The story's text does not show the Pods that a user's reconciler creates.
    if (!this.#triesEveryNode && !pods.some(hasPlacementRules)) {
      // As long as all Pods fit on the first node together, they fit wherever the real scheduler puts them.
      if (fits[0] !== snapshot.nodes[0]) this.#tally.hasUntriedPlacements = true;
      if (fits.length > 1) this.#tally.nodeChoice.isSkipped = true;
      return { nodes: [fits[0]!.name] };
    }
    const { firstNode = '' } = this.#story;
    const inTurn = (a: string, b: string): number => Number(a < firstNode) - Number(b < firstNode);
    const ranked = rankFeasibleNodes(info, snapshot, profile, fits).toSorted(
      (a, b) => b.score - a.score || inTurn(a.node.name, b.node.name),
    );
    const nodes = ranked.filter(({ score }) => score >= ranked[0]!.score - SCORE_MARGIN).map(({ node }) => node);
    // The steps of cases that 0.7.0 has saved name no node, and mean the one with the fewest Pods.
    const countOn = (name: string): number => pods.filter(({ spec }) => spec?.nodeName === name).length;
    const isPlain = !hasPlacementRules(pod) && info.wants.length === 0;
    const names = nodes.map(({ name }) => name);
    return { nodes: isPlain ? names.sort().sort((a, b) => countOn(a) - countOn(b) || inTurn(a, b)) : names };
  }

  #snapshotOf(state: ActorsState, placed: readonly Pod[], all: readonly Pod[]): SchedulerSnapshot {
    const nodes = this.#fixedNodes ?? state.lanes[NODE_LANE]!.store.versions.map(({ object }) => object as Node);
    const podsOn = ({ metadata }: Node): Pod[] => placed.filter(({ spec }) => spec?.nodeName === metadata.name);
    const infos = nodes.map((node) => buildNodeInfo(node, podsOn(node)));
    const snapshot = SchedulerSnapshot.of(infos, {
      storage: bindsClaims(this.#story) ? storedStorageOf(state) : storageOf(state),
    });
    const namespaces = manifestsOfStory(this.#story).filter(({ kind }) => kind === 'Namespace');
    for (const name of new Set(all.map(({ metadata }) => metadata.namespace ?? ''))) {
      const labels = namespaces.find(({ metadata }) => metadata?.name === name)?.metadata?.labels;
      snapshot.setNamespace(name, { ...labels, 'kubernetes.io/metadata.name': name });
    }
    return snapshot;
  }

  /** To leave such a Pod pending would give a counterexample that the cluster does not have. */
  #refusePreemption({ metadata, spec }: Pod, placed: readonly Pod[]): void {
    if (spec?.preemptionPolicy === 'Never') return;
    if (!placed.some((other) => (other.spec?.priority ?? 0) < (spec?.priority ?? 0))) return;
    const why = `Pod/${metadata.name} fits on no node and may preempt others, which the search lacks`;
    throw storyError(this.#story, `${why}; --target simulator takes that`);
  }
}

/** No controller creates their claims here. */
function withoutEphemeralVolumes(pod: Pod): Pod {
  const volumes = (pod.spec?.volumes ?? []).filter(({ ephemeral }) => ephemeral === undefined);
  return { ...pod, spec: { ...pod.spec!, volumes } };
}

function storedStorageOf(state: ActorsState): SchedulerStorageView {
  const claims = storedObjectsOf<PersistentVolumeClaim>(state, 'PersistentVolumeClaim');
  const volumes = storedObjectsOf<PersistentVolume>(state, 'PersistentVolume');
  return {
    claim: (namespace, name) =>
      claims.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name),
    volume: (name) => volumes.find(({ metadata }) => metadata.name === name),
    volumes: () => volumes,
    storageClass: () => undefined,
  };
}

/** Each claim has a volume that every node reaches, as on whole simulated nodes. */
function storageOf({ lanes }: ActorsState): SchedulerStorageView {
  const claims = lanes[CLAIM_LANE]!.store.versions.map(({ object }) => object as PersistentVolumeClaim);
  return {
    claim(namespace, name) {
      const claim = claims.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name);
      if (claim === undefined) return undefined;
      const metadata = { ...claim.metadata, annotations: { 'pv.kubernetes.io/bind-completed': 'yes' } };
      return { ...claim, metadata, spec: { ...claim.spec, volumeName: name }, status: { phase: 'Bound' } };
    },
    volume: (name): PersistentVolume => ({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec: {} }),
    volumes: () => [],
    storageClass: () => undefined,
  };
}
