/**
 * A controller in one piece: which objects it looks after, what wakes them, what they need, and how that is done. The rest is
 * common: the queue, the fence of the term, waiting for its own writes, back-off, the status, Events, `kontiki actors`.
 * Writes of many objects that are wanted at the same time become one proposal.
 * Read next: actors/plan.ts (the plan), actors/life.ts (the states), docs/CONTRIBUTING.md.
 */
import type { Note, Now, Plan, Intent } from '#actors/plan.ts';
import { lifeOf, type StateTable } from '#actors/life.ts';
import type { AnyStateMachine } from 'xstate';
import { asHere, isAsHere } from '#src/api/local-share.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import {
  createActorHost,
  type ActorHost,
  type ActorKind,
  type WriteStatusIntent,
  type ReconcileContext,
} from './actor-host.ts';
import type { ControllerContext, WriteInLots } from './context.ts';
import { NAMESPACE, type Informers } from './informers.ts';
import { STATUS_HERE_ANNOTATION } from '#src/api/well-known.ts';
import type { Write, Client } from '#src/client/client.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { storedSelectorMatcher, type LabelMatcher } from '#src/api/selectors.ts';
import type { Change } from './transitions.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { objectKey } from '#src/client/object-copy.ts';

export interface ControllerDefinition<
  T extends KubeObject,
  Facts,
  P extends Plan<I>,
  I extends Intent,
> extends Identity {
  readonly resource: ResourceRef;
  /** The other resources that `observe` reads whole. */
  readonly reads?: readonly ResourceRef[];
  readonly wakes: readonly Wake[];
  /** Synchronous, from the node's copies, which are never changed. */
  observe(object: T, informers: Informers): Facts;
  /** Pure. */
  plan(facts: Facts, now: Now): P;
  /** The machine of its objects' lives, or the table of a duty without one. It has each state that a plan names. */
  readonly life: AnyStateMachine | StateTable;
  /** The machine of the lives of the parts that a plan names. */
  readonly partLife?: AnyStateMachine;
  readonly perform: { [K in I['kind']]: (intent: Extract<I, { kind: K }>, act: Act<T>) => Promise<void> };
}

export interface Controller {
  /** Resources that have to be held whole. */
  readonly reads: readonly ResourceRef[];
  host(context: ControllerContext): { host: ActorHost; keys: () => string[] };
}

export function defineController<T extends KubeObject, Facts, P extends Plan<I>, I extends Intent>(
  definition: ControllerDefinition<T, Facts, P, I>,
): Controller {
  const { resource, wakes, reads = [] } = definition;
  const lives = {
    life: lifeOf(definition.life),
    partLife: definition.partLife === undefined ? undefined : lifeOf(definition.partLife),
  };
  return {
    reads: [resource, ...reads],
    host(context) {
      const { informers, clock, log, metrics } = context;
      const informer = informers.whole<T>(resource);
      const find = (key: string): T | undefined => {
        const slash = key.indexOf('/');
        const object =
          slash < 0 ? informer.get(undefined, key) : informer.get(key.slice(0, slash), key.slice(slash + 1));
        return object && asHere(object);
      };
      const notes = createNotes(context, definition);
      const host = createActorHost<I>({
        kind: {
          kind: definition.kind,
          ...lives,
          object: find,
          plan(key, { failure }) {
            const object = find(key);
            if (object === undefined) return undefined;
            return definition.plan(definition.observe(object, informers), { nowMs: clock.wallMs(), failure });
          },
          planned: (key, plan) => notes.tell(key, find(key), plan?.notes),
          perform: performerOf(definition, { context, find, lookAgain: (key) => host.changed(key) }),
        },
        clock,
        log,
        informerFor: informers.metadata,
        metrics,
        // The workers wait for the same proposal.
        workers: LOT_WRITES_MAX,
      });
      informer.onChange((type, object, previous) => {
        const key = objectKey(object);
        if (type === 'DELETED') {
          // The notes also go where another node leads, and no actor looks at the object any more.
          notes.forget(key);
          host.ended(key);
        }
        host.changed(key, { resource, type, object, previous });
      });
      for (const wake of wakes) wake(informers, (key, change) => host.changed(key, change), definition);
      return { host, keys: () => informer.list().map(objectKey) };
    },
  };
}

function performerOf<T extends KubeObject, Facts, P extends Plan<I>, I extends Intent>(
  definition: ControllerDefinition<T, Facts, P, I>,
  with_: { context: ControllerContext; find: (key: string) => T | undefined; lookAgain: (key: string) => void },
): ActorKind<I>['perform'] {
  const { context, find, lookAgain } = with_;
  const { resource } = definition;
  const performers = definition.perform as unknown as Record<string, (intent: Intent, act: Act<T>) => Promise<void>>;
  return async (intent, key, reconcile) => {
    const object = find(key);
    if (object === undefined) return;
    const act = actOf({ identity: definition, context, object, reconcile, lookAgain: () => lookAgain(key) });
    if (intent.kind === 'writeStatus') {
      await act.write([statusWrite(resource, object, (intent as WriteStatusIntent).status)]);
      return;
    }
    await performers[intent.kind]?.(intent, act);
  };
}

/** Records the notes of a plan as Events, but not again while the plans of an object go on to say the same. */
function createNotes(context: ControllerContext, identity: Identity) {
  const told = new Map<string, string>();
  return {
    tell(key: string, object: KubeObject | undefined, notes: readonly Note[] = []): void {
      const text = notes.length === 0 ? undefined : JSON.stringify(notes);
      if (text === told.get(key)) return;
      if (text === undefined) told.delete(key);
      else told.set(key, text);
      if (object !== undefined) for (const note of notes) recordNote(context, identity, object, note);
    },
    forget: (key: string) => void told.delete(key),
  };
}

/** Where controllers write the status of an object: of one that a federation spreads, into an annotation. */

/** Writes the status of an object that `asHere` has returned. */
function statusWrite(resource: ResourceRef, object: KubeObject, status: object): Write {
  if (!isAsHere(object)) {
    return { verb: 'update', resource, subresource: 'status', object: { ...object, status } as KubeObject };
  }
  const { namespace, name = '', uid } = object.metadata ?? {};
  const body = { metadata: { uid, annotations: { [STATUS_HERE_ANNOTATION]: JSON.stringify(status) } } };
  return {
    verb: 'patch',
    resource,
    ...(namespace === undefined ? {} : { namespace }),
    name,
    patch: { type: 'merge', body },
  };
}

/** The argument of each function that performs an intent. */
export interface Act<T> {
  readonly context: ControllerContext;
  readonly object: T;
  /** Attempts that failed since the last success. */
  readonly failures: number;
  /**
   * Returns the written objects. Throws the first refusal after all writes were tried; a deleted object that is already gone is
   * no refusal. Creates in a namespace that is being deleted are left out.
   */
  write: (writes: readonly Write[]) => Promise<KubeObject[]>;
  /** Records an Event of the object. */
  note: (note: Note) => void;
  /** Plans the object again at once, for steps that change nothing that would wake its actor. */
  lookAgain: () => void;
}

/** The kind of the objects, and the source of their Events as Kubernetes names it. */
interface Identity {
  readonly apiVersion: string;
  readonly kind: string;
  readonly component: string;
}

/** The means to carry out a controller's plan: writes under the leader's term, and Events of the object. */
function actOf<T extends KubeObject>(with_: {
  identity: Identity;
  context: ControllerContext;
  object: T;
  reconcile: ReconcileContext;
  lookAgain: () => void;
}): Act<T> {
  const { identity, context, object, reconcile, lookAgain } = with_;
  return {
    context,
    lookAgain,
    object,
    failures: reconcile.failures,
    write: (writes) => writeAll(context, reconcile, writes),
    note: (note) => recordNote(context, identity, object, note),
  };
}

async function writeAll(
  context: ControllerContext,
  { term, expectations }: ReconcileContext,
  asked: readonly Write[],
): Promise<KubeObject[]> {
  const writes = asked.filter((write) => !isTooLate(write, context.informers));
  const results = await Promise.allSettled(writes.map((write) => context.write(term, write)));
  const written: KubeObject[] = [];
  let refusal: unknown;
  results.forEach((result, at) => {
    const write = writes[at]!;
    if (result.status === 'fulfilled') {
      written.push(result.value);
      expectations.effectOf(write, result.value);
    } else if (write.verb !== 'delete' || !isApiError(result.reason, 'NotFound')) refusal ??= result.reason;
  });
  if (refusal !== undefined) throw refusal;
  return written;
}

/**
 * Returns true for a create in a namespace that is being deleted: there Pods go first, and their controllers would make new
 * ones.
 */
function isTooLate(write: Write, { namespaces }: Informers): boolean {
  if (write.verb !== 'create' || write.namespace === undefined) return false;
  return namespaces.get(undefined, write.namespace)?.metadata.deletionTimestamp !== undefined;
}

function recordNote(
  context: ControllerContext,
  { apiVersion, kind, component }: Identity,
  object: KubeObject,
  note: Note,
): void {
  context.recorder(component).record({ ...object, apiVersion, kind }, note);
}

// Finds the objects that a change of another object concerns.

/** Calls `wake` with the keys of the objects that a change concerns; with the change, people are told what it was. */
export type Wake = (
  informers: Informers,
  wake: (key: string, change?: Change) => void,
  kind: { kind: string; resource: ResourceRef },
) => void;

/**
 * Wakes the owner of a changed object of this resource. An object without an owner wakes those that select it and may adopt it.
 */
export function owned(resource: ResourceRef): Wake {
  return (informers, wake, { kind, resource: own }) => {
    informers.whole(resource).onChange((type, object, previous) => {
      const change: Change = { resource, type, object, previous };
      const namespace = object.metadata?.namespace ?? '';
      for (const version of [object, previous]) {
        for (const owner of version?.metadata?.ownerReferences ?? [])
          if (owner.kind === kind) wake(`${namespace}/${owner.name}`, change);
      }
      if ((object.metadata?.ownerReferences ?? []).length > 0) return;
      // Its labels decide which object may adopt it; only its status changes often.
      const { ownerReferences, labels } = previous?.metadata ?? {};
      const isKnown = previous !== undefined && (ownerReferences ?? []).length === 0;
      if (isKnown && deepEqual(labels ?? {}, object.metadata?.labels ?? {})) return;
      for (const other of informers.whole<Selecting>(own).byIndex(NAMESPACE, namespace))
        if (selectorOf(other, kind).matches(object.metadata?.labels)) wake(objectKey(other), change);
    });
  };
}

type Selecting = KubeObject & { spec?: { selector?: LabelSelector | Record<string, string> } };

/** The selector of a ReplicationController is a map of labels. */
function selectorOf({ spec }: Selecting, kind: string): LabelMatcher {
  if (kind !== 'ReplicationController') return storedSelectorMatcher(spec?.selector);
  return storedSelectorMatcher({ matchLabels: spec?.selector as Record<string, string> });
}

/** A change of these wakes the object that has their key, or the key that `keyOf` answers. */
export function named(resource: ResourceRef, keyOf: (object: KubeObject) => string | undefined = objectKey): Wake {
  return (informers, wake) => {
    informers.whole(resource).onChange((type, object, previous) => {
      for (const version of [object, previous]) {
        const key = version === undefined ? undefined : keyOf(version);
        if (key !== undefined) wake(key, { resource, type, object, previous });
      }
    });
  };
}

// Writes that many keys ask for at the same time become one proposal, with an answer for each.

/** Writes in one proposal: to apply them and to tell all watches takes a few milliseconds of one turn. */
export const LOT_WRITES_MAX = 128;

interface Waiting {
  write: Write;
  resolve: (object: KubeObject) => void;
  reject: (error: Error) => void;
}

export function writeInLots({ client, clock }: { client: Client; clock: Clock }): WriteInLots {
  const waiting = new Map<number, Waiting[]>();

  const send = async (term: number, lot: Waiting[]): Promise<void> => {
    try {
      const results = await client.batch(
        lot.map(({ write }) => write),
        { term },
      );
      lot.forEach(({ resolve, reject }, at) => {
        const result = results[at];
        if (result?.ok === true) resolve(result.object);
        else reject(result?.error ?? new Error('a write of a lot had no answer'));
      });
    } catch (error) {
      for (const { reject } of lot) reject(error as Error);
    }
  };

  const flush = async (term: number): Promise<void> => {
    const all = waiting.get(term) ?? [];
    waiting.delete(term);
    for (let at = 0; at < all.length; at += LOT_WRITES_MAX) await send(term, all.slice(at, at + LOT_WRITES_MAX));
  };

  return (term, write) =>
    new Promise((resolve, reject) => {
      const lot = waiting.get(term);
      if (lot !== undefined) {
        lot.push({ write, resolve, reject });
        return;
      }
      waiting.set(term, [{ write, resolve, reject }]);
      clock.soon(() => void flush(term));
    });
}
