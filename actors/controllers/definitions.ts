/**
 * Deletes all objects of a terminating CustomResourceDefinition, then removes its cleanup finalizer.
 * After kubernetes/staging/src/k8s.io/apiextensions-apiserver/pkg/controller/finalizer, 1.36.
 */
import { type ConditionLike, formatTime, type KubeObject, withCondition } from '#src/api/object.ts';
import { CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';
import { createKindDependentsCheck } from './kind-dependents.ts';

export const CRD_CLEANUP_FINALIZER = 'customresourcecleanup.apiextensions.k8s.io';
/** The number of objects that are listed and deleted in one batch. */
export const CRD_CLEANUP_BATCH_OBJECTS = 500;
/** The maximum number of batches per reconcile. The next reconcile continues with the rest. */
const CLEANUP_BATCHES_MAX = 20;
/** The delay before rechecking objects that finalizers still hold. */
export const CRD_CLEANUP_RECHECK_MS = 5_000;
/**
 * The longest time that a CustomResourceDefinition with no objects left waits for the garbage collector, whose
 * deletions may be rejected. The next constant is the shortest recheck interval.
 */
export const CRD_DEPENDENTS_WAIT_MS = 30_000;
const DEPENDENTS_AGAIN_MS = 250;

interface Definition extends KubeObject {
  spec?: { group?: string; names?: { plural?: string } };
  status?: { conditions?: (ConditionLike & { reason?: string; message?: string })[] };
}

export function createCrdCleanupController(context: ControllerContext): ControlLoop {
  const { client, clock, informers } = context;
  const definitions = informers.whole<Definition>(CUSTOM_RESOURCE_DEFINITIONS);
  /**
   * The continue token at which each definition's next reconcile resumes, so that objects held by finalizers do not
   * hide those listed after them.
   */
  const places = new Map<string, string>();
  const hasDependents = createKindDependentsCheck(informers);
  /** The time at which each definition was first found empty, keyed by name. */
  const emptySinceMs = new Map<string, number>();
  const handle = async (name: string, term: number): Promise<void> => {
    const definition = definitions.get(undefined, name);
    const { deletionTimestamp, finalizers = [] } = definition?.metadata ?? {};
    if (definition === undefined || deletionTimestamp === undefined || !finalizers.includes(CRD_CLEANUP_FINALIZER))
      return;
    const left = await empty(definition, term);
    if (left > 0) {
      await writeStatus(definition, left, term);
      loop.enqueueAfter(name, CRD_CLEANUP_RECHECK_MS);
      return;
    }
    places.delete(name);
    // Wait for the garbage collector to handle the dependents first. Once the kind stops being served, the collector
    // cannot detect that an owner of that kind was deleted.
    const waitedMs = clock.monotonicMs() - emptySinceMs.getOrInsert(name, clock.monotonicMs());
    if (waitedMs < CRD_DEPENDENTS_WAIT_MS && hasDependents(kindsOf(definition))) {
      loop.enqueueAfter(name, Math.max(DEPENDENTS_AGAIN_MS, waitedMs / 2));
      return;
    }
    const rest = finalizers.filter((finalizer) => finalizer !== CRD_CLEANUP_FINALIZER);
    const metadata = { ...definition.metadata, finalizers: rest };
    await client.update(CUSTOM_RESOURCE_DEFINITIONS, { ...definition, metadata }, { term });
  };

  const kindsOf = ({ spec }: Definition) =>
    client.kinds().filter((one) => one.group === spec?.group && one.resource === spec.names?.plural);

  /** Deletes the objects of a definition, and returns how many remain. */
  const empty = async (definition: Definition, term: number): Promise<number> => {
    const [kind] = kindsOf(definition);
    // A kind that was never served has no objects.
    if (kind?.custom === undefined) return 0;
    const name = definition.metadata?.name ?? '';
    let next = places.get(name);
    // If the continue token has expired, the next reconcile starts over.
    places.delete(name);
    let lots = 0;
    do {
      const options = {
        limit: CRD_CLEANUP_BATCH_OBJECTS,
        isLean: true,
        ...(next === undefined ? {} : { continue: next }),
      };
      const { items, metadata } = await client.list(kind, options);
      const writes = items
        .filter((object) => object.metadata?.deletionTimestamp === undefined)
        .map((object): Write => {
          const { namespace, name = '', uid = '' } = object.metadata ?? {};
          const how = { propagationPolicy: 'Background' as const, preconditions: { uid } };
          const place = namespace === undefined ? {} : { namespace };
          return { verb: 'delete', resource: kind, name, options: how, ...place };
        });
      if (writes.length > 0) await client.batch(writes, { term });
      next = metadata.continue === '' ? undefined : metadata.continue;
      lots += 1;
    } while (next !== undefined && lots < CLEANUP_BATCHES_MAX);
    if (next !== undefined) places.set(name, next);
    const left = await client.list(kind, { limit: 1 });
    return left.items.length + (left.metadata.remainingItemCount ?? 0);
  };

  const writeStatus = async (definition: Definition, left: number, term: number): Promise<void> => {
    const condition = {
      type: 'Terminating',
      status: 'True',
      reason: 'InstanceDeletionInProgress',
      message: `CustomResource deletion is in progress: ${left} objects are held by finalizers`,
    };
    const conditions = withCondition(definition.status?.conditions, condition, formatTime(clock.wallMs()));
    const status = { ...definition.status, conditions };
    const updated: Definition = { ...definition, status };
    await client.update(CUSTOM_RESOURCE_DEFINITIONS, updated, { term, subresource: 'status' });
  };

  const loop = createKeyedLoop(context, {
    name: 'definitions',
    keys: () => definitions.list().map(({ metadata }) => metadata?.name ?? ''),
    handle,
  });
  definitions.onChange((type, { metadata }) => {
    if (type === 'DELETED') emptySinceMs.delete(metadata?.name ?? '');
    else if (metadata?.deletionTimestamp !== undefined) loop.enqueue(metadata.name ?? '');
  });
  return loop;
}
