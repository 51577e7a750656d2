/**
 * A controller in one piece: which objects it manages, what wakes them, what they need, and how that is done. The rest is
 * common: the queue, the fence of the term, waiting for its own writes, back-off, the status, Events, `kontiki actors`.
 * Writes of many objects that are wanted at the same time become one proposal.
 * Read next: actors/plan.ts (the plan), actors/life.ts (the states), docs/CONTRIBUTING.md.
 */
import type { AnyStateMachine } from 'xstate';
import { lifeOf, type StateTable } from '#actors/life.ts';
import type { Intent, Note, WatchedNow, Plan } from '#actors/plan.ts';
import { asHere } from '#src/api/local-share.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { objectKey } from '#src/client/object-copy.ts';
import { watchClock } from '#src/base/stored-time.ts';
import { type ActorHost, type ActorKind, createActorHost, type WriteStatusIntent } from './actor-host.ts';
import { type Act, actOf, type Identity, recordNote, statusWrite } from './acts.ts';
import type { ControllerContext } from './context.ts';
import type { Informers } from './informers.ts';
import { LOT_WRITES_MAX } from './lots.ts';
import type { Wake } from './wakes.ts';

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
  plan(facts: Facts, now: WatchedNow): P;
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
      const readClock = watchClock(clock);
      const host = createActorHost<I>({
        kind: {
          kind: definition.kind,
          ...lives,
          object: find,
          plan(key, { failure }) {
            const object = find(key);
            if (object === undefined) return undefined;
            return definition.plan(definition.observe(object, informers), { ...readClock(), failure });
          },
          planned: (key, plan) => notes.record(key, find(key), plan?.notes),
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
          // The notes also are dropped when another node leads, and no actor reconciles the object any more.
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

/** Records the notes of a plan as Events, but not again while the plans of an object keep producing the same ones. */
function createNotes(context: ControllerContext, identity: Identity) {
  const reported = new Map<string, string>();
  return {
    record(key: string, object: KubeObject | undefined, notes: readonly Note[] = []): void {
      const text = notes.length === 0 ? undefined : JSON.stringify(notes);
      if (text === reported.get(key)) return;
      if (text === undefined) reported.delete(key);
      else reported.set(key, text);
      if (object !== undefined) for (const note of notes) recordNote(context, identity, object, note);
    },
    forget: (key: string) => void reported.delete(key),
  };
}
