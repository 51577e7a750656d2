/**
 * Applies the model checker's checks to the recorded history of a simulated or real cluster. It walks through the
 * recorded changes in the order of their revisions, so each state that it judges is one that the store has had. Pure.
 */
import { COMPLETION_INDEX_KEY } from '#actors/job/pods.ts';
import { controllerOf, deepEqual, findCondition, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { OUT_OF_SERVICE_TAINT } from '#src/api/well-known.ts';
import { factsAfterAutoscaler } from '#src/search/model-checker/autoscaler-guarantees.ts';
import { factsAfterEviction } from '#src/search/model-checker/budget-guarantees.ts';
import { CONVERGES, type StoryChecks, withWaitingPods } from '#src/search/model-checker/checks.ts';
import { listNewlyRolledOutDaemonSets } from '#src/search/model-checker/daemon-set-guarantees.ts';
import { factsAfterExcuse, selfAndChildren } from '#src/search/model-checker/excuses.ts';
import {
  countContainerCrashes,
  isServingPod,
  listNewlyRolledOut,
  type StoryView,
} from '#src/search/model-checker/guarantees.ts';
import { FIRST_STORY_FACTS, type StoryFacts, type WorkloadExcuses } from '#src/search/model-checker/history.ts';
import { keyOfStoryObject } from '#src/search/model-checker/kind-facts.ts';
import { LANE_KINDS } from '#src/search/model-checker/objects.ts';
import { listServing, measureServices } from '#src/search/model-checker/ready-pods.ts';
import { factsAfterRecovery } from '#src/search/model-checker/recovery.ts';
import type { ActorFaultCounts, ActorStory } from '#src/search/model-checker/story.ts';
import type { StoryAnswer } from '#src/search/model-checker/tally.ts';
import { broken } from '#src/sim/check.ts';
import { isSameObject, manifestsOfStory, type StoryStep, titleOfObject } from '#src/sim/story/steps.ts';
import type { RecordedChange } from './recorder.ts';
import { whyRecordedPodWaits } from './waiting-pods.ts';

/** Something that the run did after it had seen `revision`. Its effects have later revisions. */
export interface StoryMark {
  readonly revision: number;
  readonly what: 'rest' | 'step' | keyof ActorFaultCounts;
  readonly text: string;
  /** For a rest: a time at which nothing was left to do. */
  readonly restedMs?: number;
  /** The Pods that it takes away, and the ReplicaSets that it changes. */
  readonly disturbs?: readonly KubeObject[];
  /** The node that it switches off, and the earliest time of that node's last heartbeat. */
  readonly lost?: { node: string; silentSinceMs: number };
}

export type StoryHistoryEntry = RecordedChange | StoryMark;

/** Returns the marks, and the changes of the story's own objects, in order. */
export function orderHistory(
  story: ActorStory,
  changes: readonly RecordedChange[],
  marks: readonly StoryMark[],
): StoryHistoryEntry[] {
  const manifests = manifestsOfStory(story);
  const namespaces = new Set(manifests.map(({ metadata }) => metadata?.namespace ?? 'default'));
  const isOwn = ({ object }: RecordedChange): boolean => {
    const { kind = '', metadata: { name = '', namespace = '' } = {} } = object;
    if (kind === 'Node') return story.pods === 'real' || name.startsWith('node-');
    if (manifests.some((one) => isSameObject(one, object))) return true;
    return (LANE_KINDS as string[]).includes(kind) && namespaces.has(namespace) && name !== 'kubernetes';
  };
  return [...changes.filter(isOwn), ...marks].sort((a, b) => a.revision - b.revision);
}

/** No rollout is to blame for the Pods that the user takes away or orphans, or that go with their ReplicaSet, node or namespace. */
export function listDisturbed(step: StoryStep, target: KubeObject, objects: readonly KubeObject[]): KubeObject[] {
  const { kind, metadata: { name } = {} } = target;
  const pods = objects.filter((one) => one.kind === 'Pod') as Pod[];
  if (step.do === 'load') return [];
  if (kind === 'Pod') return [target];
  if (kind === 'ReplicaSet') return [target, ...selfAndChildren(target, pods)];
  if (step.do !== 'delete') return [];
  if (kind === 'Node') return pods.filter(({ spec }) => spec?.nodeName === name);
  if (kind === 'Namespace') return pods.filter(({ metadata }) => metadata.namespace === name);
  return step.cascade === 'orphan'
    ? [...new Set(selfAndChildren(target, objects).flatMap((one) => selfAndChildren(one, pods)))]
    : [];
}

const wasEvicted = ({ status }: Pod): boolean =>
  findCondition(status?.conditions, 'DisruptionTarget')?.reason === 'EvictionByEvictionAPI';

/** The store at one point of a history, with what the guarantees need to know of its past. */
export class StoryWalk {
  facts: StoryFacts = FIRST_STORY_FACTS;
  readonly objects = new Map<string, KubeObject>();
  readonly #story: ActorStory;
  readonly #asked = new Map<string, (KubeObject | undefined)[]>();
  /** By the number of steps and an object's key, the index of the version that it had at that rest. */
  readonly #restedVersions = new Map<string, number>();
  /** By uid: how often the user has changed a Pod's containers in place, which restarts them. */
  readonly #podEdits = new Map<string | undefined, number>();
  #isEstablished = false;

  constructor(story: ActorStory) {
    this.#story = story;
  }

  pass(entry: StoryHistoryEntry): void {
    if ('what' in entry) return this.#passMark(entry);
    const key = keyOfStoryObject(entry.object);
    const before = this.objects.get(key);
    const after = entry.type === 'DELETED' ? undefined : entry.object;
    if (before?.kind === 'Pod' && wasEvicted(entry.object as Pod))
      this.#note(factsAfterEviction(this.facts, before as Pod, [...this.objects.values()]));
    if (after?.kind === 'HorizontalPodAutoscaler')
      this.#note(factsAfterAutoscaler(this.facts, after as HorizontalPodAutoscaler) ?? {});
    if (after === undefined) this.objects.delete(key);
    else this.objects.set(key, after);
    if (entry.object.kind === 'Pod') this.#passPod(before as Pod | undefined, after as Pod | undefined);
    else if (before?.metadata?.generation !== after?.metadata?.generation)
      this.#asked.getOrInsert(key, []).push(after?.metadata?.deletionTimestamp === undefined ? after : undefined);
  }

  /** @throws LAB_INVARIANT. */
  ask(checks: StoryChecks, { isQuiet }: { isQuiet: boolean }): StoryAnswer[] {
    const view = this.#view(isQuiet);
    const own = this.#isEstablished ? checks.askInvariants(view, () => [...this.objects.values()]) : [];
    return [...checks.askGuarantees(view), ...own];
  }

  /** No wait undoes an outage, so this is apart from `ask`. */
  askOfServices(checks: StoryChecks, { isQuiet }: { isQuiet: boolean }): StoryAnswer[] {
    return checks.askOfServices(measureServices(this.#view(isQuiet), this.facts.serving));
  }

  explain(answers: readonly StoryAnswer[], { isQuiet }: { isQuiet: boolean }): StoryAnswer[] {
    return withWaitingPods(answers, this.#view(isQuiet), (pod) => whyRecordedPodWaits(pod, this.objects));
  }

  /**
   * Returns a broken `converges` for each Pod with a crash that no fault or step explains. A real container that keeps
   * crashing is ready between its crashes, for long enough to look like rest. Pretended ones crash only by a fault.
   */
  listUnprovokedCrashes(): StoryAnswer[] {
    if (this.#story.pods !== 'real') return [];
    const named = new Set(manifestsOfStory(this.#story).map(titleOfObject));
    return this.#view(true)
      .all<Pod>('Pod')
      .flatMap((pod) => {
        const { metadata, status } = pod;
        if (metadata.deletionTimestamp !== undefined || isConditionTrue(status?.conditions, 'DisruptionTarget'))
          return [];
        const crashes = countContainerCrashes(pod);
        // Real Pods run on the servers, so each kill of a leader may cost a container its life.
        if (crashes <= this.facts.faults.leaderChanges + (this.#podEdits.get(metadata.uid) ?? 0)) return [];
        const title = titleOfObject(this.#workloadOf(pod));
        const times = crashes === 1 ? 'once' : `${crashes} times`;
        const why = `a container of ${titleOfObject(pod)} has crashed or was restarted ${times}, which no fault explains`;
        return { rule: CONVERGES, subject: named.has(title) ? title : undefined, answer: broken(why) };
      });
  }

  #workloadOf(object: KubeObject): KubeObject {
    const { kind = '', name = '' } = controllerOf(object) ?? {};
    const owner = this.objects.get(keyOfStoryObject({ kind, metadata: { ...object.metadata, name } }));
    if (owner === undefined) return object;
    // No built-in workload is more than two steps above its Pods.
    return object.kind === 'Pod' ? this.#workloadOf(owner) : owner;
  }

  #view(isQuiet: boolean): StoryView {
    const story = this.#story;
    const byKind = Map.groupBy(this.objects.values(), ({ kind }) => kind);
    const isEdited = (node: KubeObject, sinceStep = 0): boolean =>
      story.steps
        .slice(sinceStep, this.facts.told)
        .some(
          (step) => (step.do === 'patch' || step.do === 'drain') && ['Node', titleOfObject(node)].includes(step.target),
        );
    return {
      story,
      isQuiet,
      facts: this.facts,
      all: <T>(kind: string) => (byKind.get(kind) ?? []) as T[],
      asked: <T extends KubeObject>(object: T, sinceStep?: number) =>
        (object.kind === 'Node'
          ? [object, ...(isEdited(object, sinceStep) ? [object] : [])]
          : this.#versionsOf(object, sinceStep)) as T[],
      // Here the workloads of `setup` count as rolled out like any others: when they are seen to be.
      isEstablished: () => false,
    };
  }

  #versionsOf(object: KubeObject, sinceStep: number | undefined): (KubeObject | undefined)[] {
    const key = keyOfStoryObject(object);
    return this.#asked.get(key)?.slice(this.#restedVersions.get(`${sinceStep} ${key}`) ?? 0) ?? [object];
  }

  #excuse(why: keyof WorkloadExcuses, hit: readonly KubeObject[]): void {
    this.#note(factsAfterExcuse(this.facts, why, { hit, store: [...this.objects.values()] }));
  }

  #passMark({ what, disturbs = [], lost, restedMs }: StoryMark): void {
    const { told, faults, lostNodes, rolledOut, serving } = this.facts;
    this.#isEstablished = true;
    this.#excuse(
      'takenPods',
      disturbs.filter(({ kind }) => kind === 'Pod'),
    );
    this.#excuse(
      'editedSets',
      disturbs.filter(({ kind }) => kind === 'ReplicaSet'),
    );
    if (what === 'rest') {
      const view = this.#view(true);
      for (const [key, { length }] of this.#asked) this.#restedVersions.getOrInsert(`${told} ${key}`, length - 1);
      this.#note({ ...factsAfterRecovery(view), serving: [...new Set([...serving, ...listServing(view)])] });
    }
    this.#note({
      rolledOut: [
        ...rolledOut,
        ...listNewlyRolledOut(this.#view(false)),
        ...listNewlyRolledOutDaemonSets(this.#view(false)),
      ],
      ...(restedMs !== undefined && { restedMs }),
      ...(lost && { lostNodes: { [lost.node]: lost.silentSinceMs, ...lostNodes } }),
    });
    if (what === 'step') this.#note({ told: told + 1 });
    else if (what !== 'rest') this.#note({ faults: { ...faults, [what]: faults[what] + 1 } });
  }

  #passPod(before: Pod | undefined, after: Pod | undefined): void {
    if (before === undefined) return;
    const { lostNodes, abandoned } = this.facts;
    const { metadata, spec, status } = after ?? before;
    if (!deepEqual(before.spec?.containers, spec?.containers))
      this.#podEdits.set(metadata.uid, (this.#podEdits.get(metadata.uid) ?? 0) + 1);
    const nodeName = spec?.nodeName ?? '';
    const isDeleted = after === undefined || metadata.deletionTimestamp !== undefined;
    const isTakenAway = isDeleted
      ? nodeName in lostNodes || isConditionTrue(status?.conditions, 'DisruptionTarget')
      : spec?.restartPolicy === 'Always';
    if (isServingPod(before) && (isDeleted || !isServingPod(after)) && isTakenAway) this.#excuse('takenPods', [before]);
    if (before.metadata.deletionTimestamp === undefined && after?.metadata.deletionTimestamp !== undefined) {
      const { deletionTimestamp, deletionGracePeriodSeconds = 0 } = after.metadata;
      // Only `minReadySeconds` reads the time here, and needs that of the last deletion.
      this.#note({ nowMs: Date.parse(deletionTimestamp) - 1000 * Number(deletionGracePeriodSeconds) });
    }
    if (after?.status?.phase === 'Succeeded' && before.status?.phase !== 'Succeeded') this.#passSuccess(after);
    const node = this.objects.get(keyOfStoryObject({ kind: 'Node', metadata: { name: nodeName } })) as Node | undefined;
    const isVouchedOff =
      node === undefined || node.spec?.taints?.some(({ key }) => key === OUT_OF_SERVICE_TAINT) === true;
    if (after === undefined && !isVouchedOff && status?.containerStatuses?.[0]?.state?.running !== undefined)
      this.#note({ abandoned: [...abandoned, `${metadata.namespace}/${metadata.name}`] });
  }

  #passSuccess(pod: Pod): void {
    const { kind, name = '', uid = '' } = controllerOf(pod) ?? {};
    if (kind !== 'Job') return;
    const { completions } = this.facts;
    const index = pod.metadata.annotations?.[COMPLETION_INDEX_KEY] ?? '';
    this.#note({ completions: { ...completions, [uid]: [...(completions[uid] ?? []), index] } });
    // A Job may or may not count a Pod that succeeds while it is being deleted. The guarantee allows both after an edit.
    const asked = this.#asked.get(keyOfStoryObject({ kind, metadata: { ...pod.metadata, name } }));
    if (pod.metadata.deletionTimestamp !== undefined) asked?.push(asked.at(-1));
  }

  #note(changed: Partial<StoryFacts>): void {
    this.facts = { ...this.facts, ...changed };
  }
}

/** Tells the steps, the faults and each change in the number of Pods. */
export function tellHistory(story: ActorStory, history: readonly StoryHistoryEntry[]): string[] {
  const walk = new StoryWalk(story);
  let told = '';
  const lines = history.map((entry) => {
    walk.pass(entry);
    const pods = [...walk.objects.values()].filter(
      ({ kind, metadata }) => kind === 'Pod' && !metadata?.deletionTimestamp,
    ) as Pod[];
    const before = told;
    told = `[${pods.length} ${pods.length === 1 ? 'Pod' : 'Pods'}, ${pods.filter(isServingPod).length} ready]`;
    if ('what' in entry) return `${entry.text} ${told}`;
    const verb =
      entry.type === 'ADDED'
        ? 'is created'
        : entry.type === 'DELETED' || entry.object.metadata?.deletionTimestamp
          ? 'is deleted'
          : 'changes';
    return told !== before || entry === history.at(-1) ? `${titleOfObject(entry.object)} ${verb} ${told}` : '';
  });
  return lines
    .slice(
      Math.max(
        0,
        history.findIndex((entry) => 'what' in entry),
      ),
    )
    .filter((line) => line !== '')
    .map((line, at) => `${String(at + 1).padStart(4)}. ${line}`);
}
