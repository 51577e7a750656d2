/**
 * Empties a terminating namespace, kind by kind. Pods are deleted first, and other objects remain until the last Pod is
 * gone: without its NetworkPolicies, a slowly terminating Pod would have unrestricted network access. After
 * kubernetes/pkg/controller/namespace/deletion, 1.36.
 */
import { isWriteFencedError } from '#actors/controllers/actor-host.ts';
import { uniqueKindsByStorage } from '#actors/controllers/custom-informers.ts';
import { BATCH_WRITES_MAX } from '#actors/controllers/write-batches.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject, ObjectList } from '#src/api/object.ts';
import { groupQualifiedResourceName } from '#src/api/resources.ts';
import type { Client, Write } from '#src/client/client.ts';

/** The result of this leader's last sweep of a namespace. */
export interface NamespaceSweep {
  /** The number of objects by resource (`pods`), including those that were just deleted. */
  readonly remaining: Readonly<Record<string, number>>;
  /** The number of remaining objects that have each finalizer. */
  readonly finalizers: Readonly<Record<string, number>>;
  /** The error messages of the deletions that failed. */
  readonly failures: readonly string[];
  /** `GROUP/VERSION` of the aggregated API servers that did not respond, and whose content is therefore unknown. */
  readonly undiscovered: readonly string[];
  /** The time since the sweep, on the monotonic clock. */
  readonly ageMs: number;
}

export type NamespaceSweepResult = Omit<NamespaceSweep, 'ageMs'>;

/** The number of objects that are listed and deleted in one batch. */
export const NAMESPACE_SWEEP_PAGE_SIZE = BATCH_WRITES_MAX;
/**
 * The finalizers that implement a deletion propagation policy. A later deletion with a different policy removes them.
 */
const OF_POLICIES: ReadonlySet<string> = new Set(['orphan', 'foregroundDeletion']);

/** The maximum number of errors listed in a Namespace condition. */
const FAILURES_MAX = 20;

interface Sweeping {
  client: Client;
  namespace: string;
  write: (writes: readonly Write[]) => Promise<unknown>;
}

/** `isHeld` is true if Pods may remain, so that the other kinds were not deleted yet. */
type KindSwept = Omit<NamespaceSweep, 'ageMs'> & { isHeld: boolean };

/**
 * Deletes the namespace's locally stored content kind by kind, and reports what is left and why. Pods are deleted
 * first, and other objects remain until the last Pod is gone: without its NetworkPolicies, a slowly terminating Pod
 * would have unrestricted network access.
 */
export async function deleteNamespaceContent(sweeping: Sweeping): Promise<KindSwept> {
  const { client, namespace } = sweeping;
  const remaining: Record<string, number> = {};
  const finalizers: Record<string, number> = {};
  const failures: string[] = [];
  for (const kind of contentKinds(client.kinds())) {
    try {
      await deleteAll(kind, { ...sweeping, finalizers });
    } catch (error) {
      // A kind that cannot be deleted must not block the other kinds. The Namespace's condition reports the error.
      if (isWriteFencedError(error) || !isApiError(error)) throw error;
      // An expired list is not a failure: the next sweep deletes the rest.
      if (failures.length < FAILURES_MAX && error.reason !== 'Expired') failures.push(error.message);
    }
    // Objects without finalizers are gone now. Count those that remain.
    const left = await client.list(kind, { namespace, limit: 1, metadataOnly: {} }).catch((error: unknown) => {
      if (!isApiError(error)) throw error;
      if (failures.length < FAILURES_MAX && !failures.includes(error.message)) failures.push(error.message);
    });
    if (left?.items.length === 0) continue;
    if (left !== undefined)
      remaining[groupQualifiedResourceName(kind)] = left.items.length + (left.metadata.remainingItemCount ?? 0);
    if (isPods(kind)) return { remaining, finalizers, failures, undiscovered: [], isHeld: true };
  }
  return { remaining, finalizers, failures, undiscovered: [], isHeld: false };
}

/**
 * Deletes all objects of a kind page by page, so that memory use and proposals stay small. Counts the finalizers that
 * will delay a deletion.
 */
async function deleteAll(
  kind: ApiKind,
  { client, namespace, write, finalizers }: Sweeping & { finalizers: Record<string, number> },
): Promise<void> {
  let refusal: unknown;
  let next: string | undefined;
  do {
    const page = await listPage(kind, { client, namespace, next });
    for (const finalizer of page.items.flatMap(({ metadata }) => metadata?.finalizers ?? [])) {
      if (!OF_POLICIES.has(finalizer)) finalizers[finalizer] = (finalizers[finalizer] ?? 0) + 1;
    }
    const writes = page.items
      // Skip objects that are already being deleted. A Pod needs only one delete request; its kubelet then stops it
      // within its grace period.
      .filter(({ metadata }) => metadata?.deletionTimestamp === undefined)
      .map(({ metadata }): Write => {
        const options = { propagationPolicy: 'Background' as const, preconditions: { uid: metadata?.uid ?? '' } };
        return { verb: 'delete', resource: kind, namespace, name: metadata?.name ?? '', options };
      });
    try {
      if (writes.length > 0) await write(writes);
    } catch (error) {
      if (isWriteFencedError(error) || !isApiError(error)) throw error;
      refusal ??= error;
    }
    next = page.metadata.continue === '' ? undefined : page.metadata.continue;
  } while (next !== undefined);
  if (refusal !== undefined) throw refusal;
}

/**
 * Lists one page. Deleting large objects pushes the list's revision out of the history; the list then continues from the
 * newest state, which misses nothing, because a terminating namespace accepts no new objects.
 */
async function listPage(
  kind: ApiKind,
  { client, namespace, next }: Pick<Sweeping, 'client' | 'namespace'> & { next: string | undefined },
): Promise<ObjectList<KubeObject>> {
  const options = { namespace, limit: NAMESPACE_SWEEP_PAGE_SIZE, metadataOnly: {} };
  try {
    return await client.list(kind, next === undefined ? options : { ...options, continue: next });
  } catch (error) {
    const rest = isApiError(error, 'Expired') ? error.listMeta?.continue : undefined;
    if (rest === undefined) throw error;
    return await client.list(kind, { ...options, continue: rest });
  }
}

const isPods = ({ group, resource }: ApiKind): boolean => group === '' && resource === 'pods';

/**
 * Returns the namespaced kinds, one per storage prefix. Pods come first, and Events last, since they describe the other
 * objects.
 */
function contentKinds(kinds: readonly ApiKind[]): ApiKind[] {
  const stored = kinds.filter(
    (kind) => kind.namespaced && kind.verbs.includes('list') && kind.verbs.includes('delete'),
  );
  const rank = (kind: ApiKind): number => (isPods(kind) ? 0 : kind.resource === 'events' ? 2 : 1);
  return uniqueKindsByStorage(stored).toSorted((a, b) => rank(a) - rank(b));
}
