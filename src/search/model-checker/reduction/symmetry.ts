/**
 * Symmetry reduction: gives states one key if they differ only in the generated names of ReplicaSets' Pods. Real names
 * are random, so nothing depends on them, except that a controller breaks ties by them. That is harmless while it
 * chooses among Pods that are interchangeable. When it first chooses among others, fewer Pods count as anonymous, and
 * the search begins again.
 */
import { controllerOf } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodBeingDeleted } from '#src/api/pod-state.ts';
import { type Mentions, type ObjectSlot, type ObjectTable, type ObjectVersion, POD_LANE } from '../objects.ts';
import type { ActorsState, Flight, StateDraft } from '../state.ts';
import type { ActorStory } from '../story.ts';

/** The kinds that store no name of a ReplicaSet's Pod, as EndpointSlices do. */
const NAMELESS_KINDS = new Set(
  'Deployment ReplicaSet StatefulSet DaemonSet Job Pod Node PersistentVolumeClaim'.split(' '),
);

export const allowsPodSymmetry = ({ steps }: ActorStory, kinds: ReadonlySet<string>): boolean =>
  kinds.has('ReplicaSet') &&
  kinds.isSubsetOf(NAMELESS_KINDS) &&
  !steps.some((step) => 'target' in step && step.target.startsWith('Pod/'));

export class PodSymmetry {
  isRefuted = false;
  readonly #anonymous: 'all' | 'terminating';
  /** A shape is a version without what follows from its name. 0 stands for no version. */
  readonly #shapes = new Map<string, number>([['', 0]]);
  /** By the number of a version, and of a table. */
  readonly #shapeOfVersion: number[] = [];
  readonly #shapeOfTable = new Map<ObjectTable, number>();
  readonly #slotOfUid = new Map<string | undefined, ObjectSlot>();
  readonly #mentioned = new Map<Mentions, ObjectSlot[]>();

  constructor(anonymous: 'all' | 'terminating' = 'all') {
    this.#anonymous = anonymous;
  }

  /** Returns the symmetry to try after this one was refuted. */
  weaken(): PodSymmetry | undefined {
    return this.#anonymous === 'all' ? new PodSymmetry('terminating') : undefined;
  }

  /** Tests the decision that an actor has just made. */
  observeDecision(state: StateDraft, actor: ObjectSlot): void {
    const flight = state.actor(actor)?.flight;
    if (flight === undefined) return;
    const { cache, unseen } = state.lanes[POD_LANE]!;
    const isTouched = (slot: ObjectSlot): boolean =>
      unseen.some((change) => change.slot === slot) || this.#listNamed(state, flight).includes(slot);
    for (const slot of [...this.#podsIn(flight.decision.mentions), ...this.#podsIn(flight.pending.mentions)]) {
      const chosen = cache.get(slot);
      if (chosen === undefined || !this.#isAnonymous(chosen)) continue;
      const rivals = cache.versions.filter((one) => areRivals(one.object as Pod, chosen.object as Pod));
      const isDistinct = (one: ObjectVersion): boolean =>
        this.#shapeOf(one) !== this.#shapeOf(chosen) || isTouched(one.slot);
      if (rivals.length > 1 && rivals.some(isDistinct)) this.isRefuted = true;
    }
  }

  /**
   * Describes the lane of the Pods for a key. A Pod is known by its cached shape and its first unseen change. The rest of the
   * key still has the names that flights and the history mention, so those Pods are identified here too.
   */
  readonly addPodsToKey = (state: ActorsState, add: (value: number) => void): void => {
    const { cache, unseen } = state.lanes[POD_LANE]!;
    const identify = (slot: ObjectSlot): void => {
      add(this.#shapeOf(cache.get(slot)));
      add(1 + unseen.findIndex((change) => change.slot === slot));
    };
    add(this.#shapeOfTable.getOrInsertComputed(cache, this.#computeShapeOfTable));
    add(unseen.length);
    for (const { slot, to } of unseen) {
      identify(slot);
      add(this.#shapeOf(to));
    }
    const named = this.#listNamed(state);
    add(named.length);
    for (const slot of named) identify(slot);
  };

  #listNamed({ actors, openNames, history }: ActorsState, except?: Flight): ObjectSlot[] {
    const named = [...this.#podsIn(history.mentions)];
    for (const { slot } of openNames) named.push(slot);
    for (const { flight } of actors)
      if (flight !== undefined && flight !== except)
        named.push(...this.#podsIn(flight.decision.mentions), ...this.#podsIn(flight.pending.mentions));
    return named;
  }

  /** A uid can only be mentioned after its Pod was stored, and by then a key has described that Pod. */
  #podsIn(mentions: Mentions): ObjectSlot[] {
    let pods = this.#mentioned.get(mentions);
    if (pods === undefined) {
      const slots = [...mentions].flatMap((one) => (typeof one === 'string' ? (this.#slotOfUid.get(one) ?? []) : one));
      this.#mentioned.set(mentions, (pods = [...new Set(slots)].filter(({ lane }) => lane === POD_LANE)));
    }
    return pods;
  }

  readonly #computeShapeOfTable = ({ versions }: ObjectTable): number => {
    const shapes = versions.map((version) => this.#shapeOf(version)).sort((a, b) => a - b);
    return this.#shapes.getOrInsert(`table ${shapes.join()}`, this.#shapes.size);
  };

  #shapeOf(version: ObjectVersion | undefined): number {
    return version === undefined ? 0 : (this.#shapeOfVersion[version.id] ??= this.#computeShape(version));
  }

  #computeShape(version: ObjectVersion): number {
    const { metadata, spec, status } = version.object as Pod;
    this.#slotOfUid.set(metadata.uid, version.slot);
    const nameless = [
      { ...metadata, name: '', uid: '', resourceVersion: '' },
      spec,
      { ...status, podIP: '', podIPs: [] },
    ];
    return this.#shapes.getOrInsert(
      JSON.stringify(this.#isAnonymous(version) ? nameless : version.id),
      this.#shapes.size,
    );
  }

  #isAnonymous({ object }: ObjectVersion): boolean {
    const pod = object as Pod;
    if (pod.metadata.generateName === undefined || controllerOf(pod)?.kind !== 'ReplicaSet') return false;
    // The claim of an ephemeral volume is named after its Pod.
    if (pod.spec?.volumes?.some(({ ephemeral }) => ephemeral !== undefined)) return false;
    return this.#anonymous === 'all' || isPodBeingDeleted(pod);
  }
}

/** Returns true if a controller might tell these Pods apart by name alone. */
const areRivals = (a: Pod, b: Pod): boolean =>
  controllerOf(a)?.uid === controllerOf(b)?.uid && isPodBeingDeleted(a) === isPodBeingDeleted(b);
