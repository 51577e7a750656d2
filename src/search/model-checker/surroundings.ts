/**
 * The models around the controllers: the scheduler's loop, the kubelets and the garbage collector. They read the store
 * itself, and write through the real registry. Production code gives a Pod its node (scheduler.ts) and status (kubelet.ts).
 * test/search/model-checker/conformance.sim.test.ts checks that whole simulated nodes do nothing that is missing here.
 */
import { COMPLETION_INDEX_KEY } from '#actors/job/pods.ts';
import { controllerOf, isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodBeingDeleted, isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { OUT_OF_SERVICE_TAINT } from '#src/api/well-known.ts';
import type { Write } from '#src/client/client.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import { buildStoryVolume } from '#src/sim/story/volumes.ts';
import { collectionOf } from './collector.ts';
import { noteExcuse } from './excuses.ts';
import {
  areReadinessGatesOpen,
  hasChangedImage,
  hasPortOrProbe,
  isServerPod,
  type KubeletEvent,
  type KubeletMachines,
  podStatusAfter,
} from './kubelet.ts';
import {
  CLAIM_LANE,
  LANE_RESOURCES,
  NODE_LANE,
  type ObjectPool,
  type ObjectSlot,
  type ObjectVersion,
  POD_LANE,
  type PooledWrite,
  remembered,
} from './objects.ts';
import { findMissingPodSource } from './pod-sources.ts';
import type { StoryScheduler } from './scheduler.ts';
import type { ActorsState, StateDraft } from './state.ts';
import { type ActorStep, type PossibleStep, processOf } from './steps.ts';
import type { StoryStore } from './store.ts';
import { type ActorStory, neverBecomesReady, storyNodeName } from './story.ts';
import { bindsClaims } from './volumes.ts';

type PodAction = 'bind' | KubeletEvent | 'remove';

export class StorySurroundings {
  readonly models = [
    'the scheduler around its filters and scores',
    'kubelets around their machines',
    'the garbage collector',
  ];
  readonly #pool: ObjectPool;
  readonly #store: StoryStore;
  readonly #story: ActorStory;
  readonly #machines: KubeletMachines;
  readonly #scheduler: StoryScheduler;
  readonly #provisions: boolean;
  readonly #nodeNames: ReadonlySet<string>;
  readonly #wake: (draft: StateDraft, slot: ObjectSlot) => void;
  readonly #writes = new Map<ObjectVersion, Map<string, PooledWrite>>();

  constructor(setup: {
    pool: ObjectPool;
    store: StoryStore;
    story: ActorStory;
    machines: KubeletMachines;
    scheduler: StoryScheduler;
    wake: (draft: StateDraft, slot: ObjectSlot) => void;
  }) {
    this.#pool = setup.pool;
    this.#store = setup.store;
    this.#story = setup.story;
    this.#machines = setup.machines;
    this.#scheduler = setup.scheduler;
    this.#nodeNames = new Set(Array.from({ length: setup.story.nodes }, (_, index) => storyNodeName(index)));
    this.#wake = setup.wake;
    this.#provisions = bindsClaims(setup.story);
    if (this.#provisions) this.models.push('the provisioner');
  }

  addSteps(state: StateDraft, steps: PossibleStep[]): void {
    const { faults, lostNodes } = state.history.facts;
    for (const version of state.lanes[POD_LANE]!.store.versions) this.#addPodSteps(state, version, steps);
    for (const { store } of state.lanes)
      for (const version of store.versions) this.#addCollection(state, version, steps);
    if (this.#provisions)
      for (const version of state.lanes[CLAIM_LANE]!.store.versions) this.#addProvisioning(state, version, steps);
    if (faults.lostNodes >= this.#story.faults.lostNodes) return;
    const live = state.lanes[NODE_LANE]!.store.versions.filter(({ slot }) => !(slot.name in lostNodes));
    for (const { slot } of live.length > 1 ? live : []) {
      const take = (to: StateDraft): void => {
        to.history = to.history.afterFault('lostNodes');
        this.loseNode(to, slot);
      };
      steps.push({ step: { do: 'lose-node', of: slot.title }, process: undefined, take });
    }
  }

  loseNode(draft: StateDraft, node: ObjectSlot): void {
    noteExcuse(
      draft,
      'takenPods',
      podsOn(draft, node.name).map(({ object }) => object),
    );
    draft.history = draft.history.after(`lose ${node.name}`, ({ lostNodes, nowMs }) => ({
      lostNodes: { [node.name]: nowMs, ...lostNodes },
    }));
    // This starts the timer of the grace period, which the model does not keep for a live node.
    this.#wake(draft, node);
  }

  #addPodSteps(state: StateDraft, version: ObjectVersion, steps: PossibleStep[]): void {
    const { slot } = version;
    const pod = version.object as Pod;
    const { faults, lostNodes } = state.history.facts;
    const isStepwise = this.#story.pods === 'stepwise';
    const add = (name: ActorStep['do'], actions: PodAction[], fault?: 'crashes' | 'lostPods'): void => {
      const take = (to: StateDraft): void => {
        if (fault !== undefined) to.history = to.history.afterFault(fault);
        if (fault !== undefined) noteExcuse(to, fault === 'crashes' ? fault : 'takenPods', [pod]);
        this.#act(to, version, actions);
      };
      const process = fault === undefined ? processOf(slot, 'surroundings') : undefined;
      steps.push({ step: { do: name, of: slot.title }, process, take });
    };
    const node = pod.spec?.nodeName;
    if (node === undefined) return isPodBeingDeleted(pod) ? undefined : this.#addBindings(state, version, steps);
    if (node in lostNodes) return;
    if (isPodBeingDeleted(pod)) {
      if (!isPodTerminal(pod)) add('stop', isStepwise ? ['stop'] : ['stop', 'remove']);
      else if (pod.metadata.deletionGracePeriodSeconds !== 0) add('remove', ['remove']);
      return;
    }
    if (isPodTerminal(pod) || !this.#nodeNames.has(node)) return;
    const container = pod.status?.containerStatuses?.[0];
    if (container?.state?.running === undefined)
      return findMissingPodSource(state, pod) === undefined ? add('start', ['start']) : undefined;
    const hasReconciler = this.#story.reconciler !== undefined;
    if (hasReconciler && hasChangedImage(pod)) return add('start', ['start']);
    if (!container.ready) return;
    if (isPodReady(pod) !== areReadinessGatesOpen(pod)) return add('start', ['start']);
    if (pod.spec?.restartPolicy !== 'Always' && !(hasReconciler && isServerPod(pod))) {
      add('finish', ['finish']);
      // A Job's Pod that listens may wait for a word from its operator, and so ends no sooner than that has seen it run.
      if (hasReconciler && hasPortOrProbe(pod)) steps.push({ ...steps.pop()!, waitsForOthers: true });
    }
    if (faults.crashes < this.#story.faults.crashes) add('crash', ['crash'], 'crashes');
    if (faults.lostPods < this.#story.faults.lostPods) add('lose-pod', ['stop', 'remove'], 'lostPods');
  }

  #addBindings(state: StateDraft, version: ObjectVersion, steps: PossibleStep[]): void {
    const { slot } = version;
    const canStart =
      this.#story.pods !== 'stepwise' && findMissingPodSource(state, version.object as Pod) === undefined;
    this.#scheduler.place(state, version).nodes.forEach((node, nth) => {
      const starts = canStart && !(node in state.history.facts.lostNodes);
      steps.push({
        step: { do: starts ? 'start' : 'bind', of: slot.title, ...(nth > 0 && { nth }) },
        process: processOf(slot, 'surroundings'),
        isAlternative: nth > 0,
        take: (to) => this.#act(to, version, starts ? ['bind', 'start'] : ['bind'], node),
      });
    });
  }

  #addProvisioning(state: StateDraft, claim: ObjectVersion, steps: PossibleStep[]): void {
    const object = buildStoryVolume(claim.object as PersistentVolumeClaim, manifestsOfStory(this.#story));
    if (object === undefined || claim.object.metadata?.deletionTimestamp !== undefined) return;
    const write = this.#writeOf(claim, 'provision', () => ({
      verb: 'create',
      resource: LANE_RESOURCES.PersistentVolume,
      object,
    }));
    if (state.stored(write.slot!) !== undefined) return;
    const take = (to: StateDraft): void => {
      const answer = this.#store.write(to, write);
      if (answer instanceof Error) throw answer;
    };
    steps.push({
      step: { do: 'provision', of: claim.slot.title },
      process: processOf(claim.slot, 'surroundings'),
      take,
    });
  }

  /** Says why a stored Pod cannot run; undefined if it can. */
  whyPodWaits(state: ActorsState, pod: Pod): string | undefined {
    if (isPodBeingDeleted(pod) || isPodTerminal(pod)) return undefined;
    const version = state.lanes[POD_LANE]!.store.versions.find(({ object }) => object === pod)!;
    const node = pod.spec?.nodeName;
    if (node === undefined) return this.#scheduler.place(state, version).why;
    if (!this.#nodeNames.has(node)) return `there is no node ${node}`;
    if (pod.status?.containerStatuses?.[0]?.state?.running === undefined) return findMissingPodSource(state, pod);
    return areReadinessGatesOpen(pod) ? undefined : 'nothing sets the condition of its readiness gate';
  }

  /** Applies the writes of one step as one change, so that no cache sees the versions between them. */
  #act(draft: StateDraft, version: ObjectVersion, actions: readonly PodAction[], chosen = ''): void {
    const { slot, object } = version;
    const { nowMs } = draft.history.facts;
    let from: ObjectVersion | undefined = version;
    for (const action of actions) {
      const pod = from!.object as Pod;
      if (action === 'remove' && !isPodTerminal(pod)) break;
      if (action === 'remove') notePodRemoval(draft, from!);
      const node = action === 'bind' ? chosen : '';
      const isReady = !neverBecomesReady(this.#story, pod.spec);
      const write = this.#writeOf(from!, `${action} ${node} ${nowMs}`, () =>
        podWrite(action, pod, {
          node,
          nowMs,
          isReady,
          machines: this.#machines,
          isWhole: this.#story.reconciler !== undefined,
        }),
      );
      const { to, answer } = this.#store.outcomeOf(draft, write, { slot, from });
      if (answer instanceof Error) throw answer;
      from = to;
    }
    draft.commit(slot, from);
    if (chosen in draft.history.facts.lostNodes) noteExcuse(draft, 'takenPods', [object]);
    const job = actions[0] === 'finish' ? controllerOf(object) : undefined;
    if (job?.kind !== 'Job') return;
    const index = object.metadata?.annotations?.[COMPLETION_INDEX_KEY] ?? '';
    draft.history = draft.history.after(`complete ${job.uid} ${index}`, ({ completions }) => ({
      completions: { ...completions, [job.uid]: [...(completions[job.uid] ?? []), index].sort() },
    }));
  }

  /** The garbage collector, and the loop that releases the Pods of a deleted Job. */
  #addCollection(state: StateDraft, version: ObjectVersion, steps: PossibleStep[]): void {
    const { slot } = version;
    const change = collectionOf(state, version, this.#pool);
    if (change === undefined) return;
    const take = (to: StateDraft): void => {
      const where = { resource: slot.resource, namespace: slot.namespace, name: slot.name };
      const write = this.#writeOf(version, `collect ${JSON.stringify(change)}`, () =>
        typeof change === 'string'
          ? { verb: 'delete', ...where, options: { propagationPolicy: change } }
          : { verb: 'patch', ...where, patch: { type: 'merge', body: { metadata: change } } },
      );
      const answer = this.#store.write(to, write);
      if (answer instanceof Error) throw answer;
    };
    steps.push({ step: { do: 'collect', of: slot.title }, process: processOf(slot, 'surroundings'), take });
  }

  #writeOf(version: ObjectVersion, label: string, build: () => Write): PooledWrite {
    const writes = remembered(this.#writes, version, () => new Map<string, PooledWrite>());
    return remembered(writes, label, () => this.#pool.write(build()));
  }
}

const podsOn = ({ lanes }: ActorsState, node: string): ObjectVersion[] =>
  lanes[POD_LANE]!.store.versions.filter(({ object }) => (object as Pod).spec?.nodeName === node);

/** Returns true unless a kubelet has reported the Pod's end, or an administrator has vouched that its node is off. */
function mayStillRun({ lanes }: ActorsState, pod: Pod): boolean {
  const name = pod.spec?.nodeName;
  const node = lanes[NODE_LANE]!.store.versions.find(({ slot }) => slot.name === name)?.object as Node | undefined;
  if (name === undefined || node?.spec?.taints?.some(({ key }) => key === OUT_OF_SERVICE_TAINT) === true) return false;
  // The phase proves nothing, since a controller sets it to Failed before it removes a Pod.
  return pod.status?.containerStatuses?.[0]?.state?.terminated === undefined;
}

/** Records that a Pod has left the store, if its containers may still run. */
export function notePodRemoval(draft: StateDraft, { slot, object }: ObjectVersion): void {
  if (!mayStillRun(draft, object as Pod)) return;
  draft.history = draft.history.after(`abandon ${slot.key}`, ({ abandoned }) => ({
    abandoned: [...new Set([...abandoned, slot.key])].sort(),
  }));
}

/** A taint that evicts a Pod is the user's wish, so no rollout is to blame. The Pods of a lost node are counted already. */
export function noteEviction(draft: StateDraft, before: ObjectVersion): void {
  const pod = before.object as Pod;
  const after = draft.stored(before.slot)?.object as Pod | undefined;
  if (isPodBeingDeleted(pod) || (after !== undefined && !isPodBeingDeleted(after))) return;
  if ((pod.spec?.nodeName ?? '') in draft.history.facts.lostNodes) return;
  if (isConditionTrue(pod.status?.conditions, 'DisruptionTarget')) noteExcuse(draft, 'takenPods', [pod]);
}

function podWrite(action: PodAction, pod: Pod, at: Parameters<typeof podStatusAfter>[2] & { node: string }): Write {
  const { namespace, name = '', uid = '' } = pod.metadata;
  if (action === 'bind') return { verb: 'bind', namespace, name, uid, node: at.node };
  const where = { resource: LANE_RESOURCES.Pod, namespace, name };
  if (action === 'remove') return { verb: 'delete', ...where, options: { gracePeriodSeconds: 0 } };
  const body = { status: podStatusAfter(pod, action, at) };
  return { verb: 'patch', ...where, subresource: 'status', patch: { type: 'strategic', body } };
}
