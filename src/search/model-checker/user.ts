/** The model of the user: turns a story's objects and steps into API writes, as kubectl would send them. */
import { findKindByName } from '#src/api/kinds.ts';
import { type KubeObject, deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { computeApplyPatch } from '#src/api/patch/apply-patch.ts';
import * as resources from '#src/api/resources.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Patch, Write } from '#src/client/client.ts';
import {
  CASCADES,
  isSameObject,
  manifestsOfStory,
  patchOfStep,
  type StepOf,
  type StepTarget,
  type TargetedStep,
  titleOfObject,
  whatWaitLacks,
  manifestWithNulls,
  withoutServerFields,
} from '#src/sim/story/steps.ts';
import { StoryDrain } from './drain.ts';
import { keyOfNodeTaint } from './history.ts';
import { DEFAULT_NAMESPACES } from '#src/server/registry/first-objects.ts';
import { listFieldValues } from '#src/sim/story/field-values.ts';
import { noteExcuse, selfAndChildren } from './excuses.ts';
import { buildStoryNodes } from './nodes.ts';
import {
  type LaneKind,
  NODE_LANE,
  type ObjectPool,
  type ObjectSlot,
  type ObjectVersion,
  type PooledWrite,
  remembered,
} from './objects.ts';
import { type StateDraft, storedObjectsOf } from './state.ts';
import { CLASS_READERS, type StoryStore } from './store.ts';
import { type ActorStory, describeUserStep, storyError } from './story.ts';
import type { StorySurroundings } from './surroundings.ts';
import { listLateFixedObjects, STORED_ONLY_KINDS } from './understood.ts';
import { bindsClaims, refuseLateBinding } from './volumes.ts';

/** The kinds that a story may bring, each with the kinds that its controller adds. */
const STORY_KINDS: Readonly<Record<string, readonly LaneKind[]>> = {
  Deployment: ['Deployment', 'ReplicaSet'],
  ReplicaSet: ['ReplicaSet'],
  StatefulSet: ['StatefulSet'],
  Job: ['Job'],
  Service: ['Service'],
  PersistentVolumeClaim: ['PersistentVolumeClaim'],
  Pod: [],
  ConfigMap: [],
  Secret: [],
  DaemonSet: ['DaemonSet', 'Node'],
  PodDisruptionBudget: ['PodDisruptionBudget'],
  PersistentVolume: [],
  CronJob: ['CronJob', 'Job'],
  HorizontalPodAutoscaler: ['HorizontalPodAutoscaler'],
};
/** The kinds that admission reads. The registry sees one object at a time, with these, so they never change. */
const FIXED_KINDS: Readonly<Record<string, ResourceRef>> = {
  Namespace: resources.NAMESPACES,
  CustomResourceDefinition: resources.CUSTOM_RESOURCE_DEFINITIONS,
  ServiceAccount: resources.SERVICE_ACCOUNTS,
  PriorityClass: { group: 'scheduling.k8s.io', version: 'v1', resource: 'priorityclasses' },
};

const definitionsOf = (story: ActorStory): { group: string; scope: string; names: { kind: string } }[] =>
  manifestsOfStory(story).flatMap((one) =>
    one.kind === 'CustomResourceDefinition' ? [(one as { spec: ReturnType<typeof definitionsOf>[number] }).spec] : [],
  );

const definitionOf = ({ apiVersion = '', kind }: KubeObject, story: ActorStory) =>
  definitionsOf(story).find((spec) => spec?.names?.kind === kind && apiVersion.startsWith(`${spec.group}/`));

function namespaceOf(object: KubeObject, story: ActorStory): string | undefined {
  const isNamespaced =
    findKindByName(object.apiVersion ?? '', object.kind ?? '')?.namespaced ??
    definitionOf(object, story)?.scope !== 'Cluster';
  return isNamespaced ? (object.metadata?.namespace ?? 'default') : undefined;
}

/** Returns the kinds whose controllers a story needs. @throws SIM_STORY for a kind that this world lacks. */
export function controlledKindsOf(story: ActorStory): Set<LaneKind> {
  // What a reconciler will create is not known, and its setup may have its roles and the like, which nothing here reads.
  if (story.reconciler !== undefined)
    return new Set([
      ...Object.values(STORY_KINDS)
        .flat()
        .filter((kind) => kind !== 'Node'),
      'PersistentVolume',
    ]);
  const kinds = manifestsOfStory(story).flatMap((object) => {
    const { kind = '', metadata } = object;
    if (Object.hasOwn(FIXED_KINDS, kind) || definitionOf(object, story) !== undefined) return [];
    if (kind === 'StatefulSet' && (object as StatefulSet).spec?.volumeClaimTemplates !== undefined)
      return ['StatefulSet', 'PersistentVolumeClaim'] as const;
    if (Object.hasOwn(STORY_KINDS, kind)) return STORY_KINDS[kind]!;
    if (STORED_ONLY_KINDS.has(kind)) return [];
    const known = [...Object.keys({ ...STORY_KINDS, ...FIXED_KINDS }), ...STORED_ONLY_KINDS].join(', ');
    throw storyError(story, `${kind}/${metadata?.name} is of a kind that this world lacks; it has ${known}`);
  });
  refuseWaitsForUnwritten(story);
  refuseLateBinding(story);
  if (bindsClaims(story)) kinds.push('PersistentVolume', 'PersistentVolumeClaim');
  const concernsNodes = story.steps.some((step) => 'target' in step && step.target.startsWith('Node/'));
  return new Set([...kinds, ...(story.faults.lostNodes > 0 || concernsNodes ? ['Node' as const] : [])]);
}

const UNWRITTEN_CONDITIONS = new Set<unknown>(['Unschedulable', 'ContainersReady', 'Initialized']);

/** Such a wait would never end here, and would look like a counterexample. */
function refuseWaitsForUnwritten(story: ActorStory): void {
  for (const step of story.steps) {
    if (step.do !== 'wait') continue;
    const { status } = JSON.parse(step.until) as { status?: { loadBalancer?: object } };
    const isUnwritten = step.target.startsWith('Ingress/')
      ? status !== undefined
      : status?.loadBalancer !== undefined ||
        listFieldValues(status, 'type', 'reason').some((one) => UNWRITTEN_CONDITIONS.has(one));
    if (isUnwritten)
      throw storyError(
        story,
        `the search does not write the status that the wait for ${step.target} needs; --target simulator takes that`,
      );
  }
}

interface UserSetup {
  readonly story: ActorStory;
  readonly pool: ObjectPool;
  readonly store: StoryStore;
  readonly surroundings: StorySurroundings;
}

export class StoryUser {
  readonly drain: StoryDrain;
  readonly #setup: UserSetup;
  readonly #manifests: readonly KubeObject[];
  readonly #writes = new Map<string, PooledWrite>();
  readonly #targets = new Map<StepTarget, ObjectSlot>();
  /**
   * By the number of steps taken, the versions of each object that the user has asked for so far; undefined stands for a
   * deletion. They do not depend on the interleaving, so the first run of the story records them.
   */
  readonly asked: Map<ObjectSlot, readonly (KubeObject | undefined)[]>[] = [];

  /** The stored versions of `fixed` and of the default objects, if a reconciler may read them. */
  #readable: ObjectVersion[] = [];
  #defaults: readonly KubeObject[] = [];
  /** The objects that never change, as their manifests have them. */
  readonly fixed: KubeObject[] = [];

  constructor(setup: UserSetup) {
    this.#setup = setup;
    this.drain = new StoryDrain(setup.store);
    this.#manifests = manifestsOfStory(setup.story);
  }

  /** `defaults` are the objects that every cluster has. */
  async createFixedObjects(defaults: readonly KubeObject[] = []): Promise<void> {
    const { story, store } = this.#setup;
    const namespaces = new Map<string, string | undefined>();
    for (const object of this.#manifests) {
      const title = titleOfObject(object);
      // The guarantees of Kontiki's own controllers know an object by its title alone.
      const key = story.reconciler === undefined ? title : `${title} ${namespaceOf(object, story)}`;
      if (remembered(namespaces, key, () => namespaceOf(object, story)) !== namespaceOf(object, story))
        throw storyError(story, `${title} is in two namespaces; give one of them another name`);
    }
    const fixed = this.#manifests.flatMap((object) => {
      const resource = FIXED_KINDS[object.kind ?? ''];
      return resource === undefined ? [] : [{ resource, object: withNamespace(object, story) }];
    });
    for (const { object } of fixed) {
      const earlier = this.fixed.find((one) => isSameObject(one, object));
      if (earlier === undefined) this.fixed.push(object);
      else if (!deepEqual(earlier, object))
        throw storyError(story, `${titleOfObject(object)} cannot change in the search; --target simulator takes that`);
    }
    // A wait for something that needs such an object would end here, and never in a cluster.
    for (const { title, step } of listLateFixedObjects(story))
      if (story.steps.slice(0, step).some((one) => one.do === 'wait'))
        throw storyError(
          story,
          `${title} is needed before step ${step} creates it; apply it earlier, or use --target simulator`,
        );
    const given = story.reconciler === undefined ? ['default'] : DEFAULT_NAMESPACES;
    const names = new Set([...given, ...namespaces.values().filter((name) => name !== undefined)]);
    this.#defaults = defaults;
    // Admission gets a copy of each class. The story may still change the class that the reconciler reads.
    const classes = (story.reconciler === undefined ? [] : [...defaults, ...this.#manifests]).flatMap((object) => {
      const resource = findKindByName(object.apiVersion ?? '', object.kind ?? '');
      return resource !== undefined && (resource.kind in CLASS_READERS || resource.kind === 'PriorityClass')
        ? { resource, object }
        : [];
    });
    await store.createFixed(names, [...fixed, ...classes]).catch((error: unknown) => {
      throw storyError(story, errorMessageOf(error));
    });
    if (story.reconciler !== undefined) this.#readable = await store.listFixed(Object.values(FIXED_KINDS));
  }

  /** Creates the nodes, if the story needs any, and the objects of `setup`. */
  createSetup(draft: StateDraft, hasNodes: boolean): void {
    const { story } = this.#setup;
    for (const version of this.#readable) draft.commit(version.slot, version);
    this.#apply(draft, { objects: [...this.#defaults] }, 'the default objects');
    const nodes = hasNodes || story.reconciler !== undefined ? buildStoryNodes(story) : [];
    this.asked[0] = new Map(
      this.#apply(draft, { objects: [...nodes, ...story.setup] }, 'setup').map((slot) => [
        slot,
        [draft.stored(slot)?.object],
      ]),
    );
  }

  /** Returns true if the user has another step, and its object exists. */
  canTakeStep(state: StateDraft): boolean {
    const step = this.#setup.story.steps[state.history.facts.told];
    if (step === undefined || step.do === 'wait' || state.history.facts.draining !== undefined) return false;
    if (!('target' in step)) return true;
    const slot = this.#slotOf(step);
    if (state.stored(slot) === undefined) return false;
    const { lostNodes } = state.history.facts;
    const others = state.lanes[NODE_LANE]!.store.versions.filter((node) => node.slot !== slot);
    return step.do !== 'lose' || others.some((node) => !(node.slot.name in lostNodes));
  }

  /** Returns the drain under way, or the next step if it is a `wait`, with what it still lacks. */
  waitOf(state: StateDraft): { lack: string | undefined } | undefined {
    const lack = this.drain.lackOf(state);
    if (lack !== undefined) return { lack };
    const step = this.#setup.story.steps[state.history.facts.told];
    if (step?.do !== 'wait') return undefined;
    const stored = state.stored(this.#slotOf(step));
    return { lack: whatWaitLacks(step, stored === undefined ? [] : [stored.object]) };
  }

  has(state: StateDraft, target: StepTarget): boolean {
    return state.stored(this.#slotOf(target)) !== undefined;
  }

  /** A `wait` ends in the first state that fits, as with a watch. Otherwise each passing state could be missed. */
  endWaits(draft: StateDraft): void {
    for (let wait = this.waitOf(draft); wait !== undefined && wait.lack === undefined; wait = this.waitOf(draft))
      this.takeStep(draft);
  }

  takeStep(draft: StateDraft): void {
    const { told } = draft.history.facts;
    const step = this.#setup.story.steps[told]!;
    const place = `step ${told + 1} (${describeUserStep(step)})`;
    if (step.do === 'sleep' || step.do === 'pods') throw storyError(this.#setup.story, `${place}: the search lacks it`);
    const slots = step.do === 'apply' ? this.#apply(draft, step, place) : this.#change(draft, step, place);
    draft.history = draft.history.after('tell', () => ({ told: told + 1 }));
    if (this.asked[told + 1] !== undefined) return;
    const asked = new Map(this.asked[told]);
    for (const slot of slots)
      asked.set(slot, [...(asked.get(slot) ?? []), step.do === 'delete' ? undefined : draft.stored(slot)?.object]);
    this.asked[told + 1] = asked;
  }

  /** Creates each object, or applies it to the one that exists. */
  #apply(draft: StateDraft, step: Omit<StepOf<'apply'>, 'do'>, place: string): ObjectSlot[] {
    const { pool, story } = this.#setup;
    return step.objects.flatMap((object, at) => {
      const resource = pool.kinds.named(object.kind ?? '', object.apiVersion);
      if (Object.hasOwn(FIXED_KINDS, object.kind ?? '') && resource?.custom === undefined) return [];
      // The registry converts between the versions of a built-in kind, such as those of an autoscaler.
      const sent = findKindByName(object.apiVersion ?? '', object.kind ?? '') ?? resource;
      if (resource === undefined || sent === undefined || !pool.kinds.isServedAs(sent, object.apiVersion))
        throw storyError(story, `${place}: the search has ${titleOfObject(object)} only as ${resource?.apiVersion}`);
      const slot = pool.slotOf(resource, namespaceOf(object, story), object.metadata?.name ?? '');
      const exists = draft.stored(slot) !== undefined;
      this.#write(draft, `${place}, ${slot.title}`, `${at} ${exists}`, () => {
        const { apiVersion } = sent;
        const manifest = { ...manifestWithNulls(story.steps, object), apiVersion };
        const where = { ...slot, resource: sent };
        if (step.isServerSide)
          return pool.write(patchOf(where, { type: 'apply', body: withoutServerFields(manifest) }), STORY_MANAGER);
        return this.#poolWrite(
          exists
            ? patchOf(where, computeApplyPatch(this.#appliedBefore(object), manifest))
            : {
                verb: 'create',
                resource: sent,
                namespace: slot.namespace,
                object: { ...withNamespace(object, story), apiVersion },
              },
        );
      });
      return [slot];
    });
  }

  /** A reconciler and its webhooks tell the user's writes from the cluster's by their manager. */
  #poolWrite(write: Write): PooledWrite {
    const { pool, story } = this.#setup;
    return pool.write(write, story.reconciler && { fieldManager: STORY_MANAGER.fieldManager });
  }

  #appliedBefore(manifest: KubeObject): KubeObject | undefined {
    return this.#manifests.slice(0, this.#manifests.indexOf(manifest)).findLast((one) => isSameObject(one, manifest));
  }

  #change(draft: StateDraft, step: Exclude<TargetedStep, StepOf<'pods'>>, place: string): ObjectSlot[] {
    const { story, pool, surroundings } = this.#setup;
    const slot = this.#slotOf(step);
    if (step.do === 'wait' || step.do === 'load') return [];
    if (step.do === 'lose') {
      if (slot.kind !== 'Node') throw storyError(story, `${place}: only a Node can be lost, such as Node/node-1`);
      surroundings.loseNode(draft, slot);
      return [];
    }
    const { object } = draft.stored(slot)!;
    if (slot.kind === 'Pod' || slot.kind === 'ReplicaSet')
      noteExcuse(draft, 'takenPods', selfAndChildren(object, storedObjectsOf(draft, 'Pod')));
    if (slot.kind === 'ReplicaSet') noteExcuse(draft, 'editedSets', [object]);
    const taintsBefore = evictingTaintsOf(draft.stored(slot));
    this.#write(draft, place, '', () => {
      if (step.do === 'delete')
        return pool.write({
          verb: 'delete',
          ...whereOf(slot),
          options: { propagationPolicy: CASCADES[step.cascade ?? 'background'] },
        });
      const asked = this.asked[draft.history.facts.told]!.get(slot) ?? [];
      try {
        if (story.reconciler !== undefined && slot.resource.hasStatus && patchesOnlyStatus(step))
          throw new Error("the API ignores a status in a patch of the object; add 'subresource: status' to the step");
        const write = patchOf(slot, patchOfStep(step, [...asked, draft.stored(slot)!.object]));
        const subresource = step.do === 'patch' ? step.subresource : undefined;
        return this.#poolWrite(subresource === undefined ? write : ({ ...write, subresource } as Write));
      } catch (error) {
        throw storyError(story, `${place}: ${errorMessageOf(error)}`);
      }
    });
    for (const key of evictingTaintsOf(draft.stored(slot)).filter((one) => !taintsBefore.includes(one)))
      draft.history = draft.history.after(`taint ${key}`, ({ taintedAtMs, nowMs }) => ({
        taintedAtMs: { ...taintedAtMs, [key]: nowMs },
      }));
    if (step.do === 'drain') this.drain.begin(draft, slot.name);
    return [slot];
  }

  #write(draft: StateDraft, place: string, variant: string, build: () => PooledWrite): void {
    const { story, store } = this.#setup;
    const answer = store.write(draft, remembered(this.#writes, `${place} ${variant}`, build));
    // The refusal of a patch quotes the whole object before it names the field.
    if (answer instanceof Error) throw storyError(story, `${place}: ${answer.message.replace(/"\{.{200,}\}": /, '')}`);
  }

  /** The steps of cases that 0.7.0 has saved have no namespace; it follows from the manifests. */
  #slotOf(step: StepTarget): ObjectSlot {
    return remembered(this.#targets, step, () => {
      const { story, pool } = this.#setup;
      const [kind = '', name = ''] = step.target.split('/');
      const named = this.#manifests.find((one) => one.kind === kind && one.metadata?.name === name);
      const resource = pool.kinds.named(kind, named?.apiVersion);
      if (resource === undefined)
        throw storyError(story, `${step.target} is of no kind that the API has; check its spelling`);
      const mayChange = story.reconciler !== undefined && (kind === 'Namespace' || kind === 'ServiceAccount');
      if (Object.hasOwn(FIXED_KINDS, kind) && resource.custom === undefined && !mayChange)
        throw storyError(story, `${step.target} cannot change in the search; --target simulator takes that`);
      const manifest = named ?? this.#manifests.find((one) => namespaceOf(one, story) !== undefined);
      const namespace = step.namespace ?? (manifest && namespaceOf(manifest, story));
      return pool.slotOf(resource, resource.namespaced ? namespace : undefined, name);
    });
  }
}

const patchesOnlyStatus = (step: TargetedStep): boolean =>
  step.do === 'patch' &&
  step.subresource === undefined &&
  Object.keys(JSON.parse(step.patch) as object).join() === 'status';

function evictingTaintsOf(version: ObjectVersion | undefined): string[] {
  if (version?.slot.lane !== NODE_LANE) return [];
  const taints = (version.object as Node).spec?.taints ?? [];
  return taints.filter(({ effect }) => effect === 'NoExecute').map((one) => keyOfNodeTaint(version.slot.name, one));
}

/** The manager of a server-side apply, as on whole nodes. */
const STORY_MANAGER = { fieldManager: 'story', force: true };

const whereOf = ({ resource, namespace, name }: ObjectSlot) => ({ resource, namespace, name });

const patchOf = (slot: ObjectSlot, { type, body }: Pick<Patch, 'type' | 'body'>): Write => ({
  verb: 'patch',
  ...whereOf(slot),
  patch: { type, body, fieldValidation: 'Strict' },
});

function withNamespace(object: KubeObject, story: ActorStory): KubeObject {
  const namespace = namespaceOf(object, story);
  return namespace === undefined ? object : { ...object, metadata: { ...object.metadata, namespace } };
}
