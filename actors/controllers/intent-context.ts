/**
 * Helpers with which a controller carries out its plan and writes an object's status. For an object that a federation
 * propagates, the status is written to an annotation.
 */
import type { PlannedEvent } from '#actors/plan.ts';
import { isApiError } from '#src/api/api-error.ts';
import { isLocalClusterView } from '#src/api/local-share.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { FEDERATION_LOCAL_STATUS_ANNOTATION } from '#src/api/well-known.ts';
import type { Write } from '#src/client/client.ts';
import type { ReconcileContext } from './actor-host.ts';
import type { ControllerContext } from './context.ts';
import type { Informers } from './informers.ts';

/** Builds the status write for an object that `localClusterView` has returned. */
export function buildStatusWrite(resource: ResourceRef, object: KubeObject, status: object): Write {
  if (!isLocalClusterView(object)) {
    return { verb: 'update', resource, subresource: 'status', object: { ...object, status } as KubeObject };
  }
  const { namespace, name = '', uid } = object.metadata ?? {};
  const body = { metadata: { uid, annotations: { [FEDERATION_LOCAL_STATUS_ANNOTATION]: JSON.stringify(status) } } };
  return {
    verb: 'patch',
    resource,
    ...(namespace === undefined ? {} : { namespace }),
    name,
    patch: { type: 'merge', body },
  };
}

/** The context passed to each function that performs an intent. */
export interface IntentContext<T> {
  readonly context: ControllerContext;
  readonly object: T;
  /** The number of failed attempts since the last success. */
  readonly failures: number;
  /**
   * Performs the writes and returns the written objects. After trying all of them it throws the first error; deleting
   * an object that no longer exists is not an error. Creates in a terminating namespace are skipped.
   */
  write: (writes: readonly Write[]) => Promise<KubeObject[]>;
  /** Records an Event for the object. */
  note: (note: PlannedEvent) => void;
  /** Reconciles the object again at once. It is for steps that change nothing that would wake the actor. */
  requeue: () => void;
}

/** The kind that a controller manages, and the component name that Kubernetes uses as the source of its Events. */
export interface ControllerIdentity {
  readonly apiVersion: string;
  readonly kind: string;
  readonly component: string;
}

/**
 * Creates the context for carrying out a controller's plan: writes under the leader's term, and Events for the object.
 */
export function createIntentContext<T extends KubeObject>(with_: {
  identity: ControllerIdentity;
  context: ControllerContext;
  object: T;
  reconcile: ReconcileContext;
  requeue: () => void;
}): IntentContext<T> {
  const { identity, context, object, reconcile, requeue: lookAgain } = with_;
  return {
    context,
    requeue: lookAgain,
    object,
    failures: reconcile.failures,
    write: (writes) => writeAll(context, reconcile, writes),
    note: (note) => recordControllerEvent(context, identity, object, note),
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
 * Returns true for a create request in a terminating namespace. The namespace's Pods are deleted first, and their
 * controllers would otherwise recreate them.
 */
function isTooLate(write: Write, { namespaces }: Informers): boolean {
  if (write.verb !== 'create' || write.namespace === undefined) return false;
  return namespaces.get(undefined, write.namespace)?.metadata.deletionTimestamp !== undefined;
}

export function recordControllerEvent(
  context: ControllerContext,
  { apiVersion, kind, component }: ControllerIdentity,
  object: KubeObject,
  note: PlannedEvent,
): void {
  context.recorder(component).record({ ...object, apiVersion, kind }, note);
}
