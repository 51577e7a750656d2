/**
 * Empties a namespace that is being deleted, kind by kind. Pods go first, and the rest stays until the last of them has gone:
 * without its NetworkPolicies a Pod that takes its time to end would reach whatever it likes. After
 * kubernetes/pkg/controller/namespace/deletion, 1.36.
 */
import { isFenced } from '#actors/controllers/actor-host.ts';
import { oncePerStorage } from '#actors/controllers/custom-informers.ts';
import { LOT_WRITES_MAX } from '#actors/controllers/lots.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Kind } from '#src/api/kinds.ts';
import { resourceName } from '#src/api/resources.ts';
import type { Client, Write } from '#src/client/client.ts';

/** The result of this leader's last sweep; undefined before the first. */
export interface Sweep {
  /** The number of objects by resource (`pods`), including those that were just deleted. */
  readonly remaining: Readonly<Record<string, number>>;
  /** Finalizers of what remains. */
  readonly finalizers: Readonly<Record<string, number>>;
  /** The reasons why content could not be deleted, in the words of the refusals. */
  readonly failures: readonly string[];
  /** `GROUP/VERSION` of other API servers that did not answer: what they hold is not known. */
  readonly undiscovered: readonly string[];
  /** Monotonic age. */
  readonly ageMs: number;
}

export type Swept = Omit<Sweep, 'ageMs'>;

/** Objects listed and deleted at a time. */
export const SWEEP_PAGE_OBJECTS = LOT_WRITES_MAX;
/** The finalizers that belong to a deletion policy: a deletion with another policy removes them. */
const OF_POLICIES: ReadonlySet<string> = new Set(['orphan', 'foregroundDeletion']);

/** The most errors listed in a condition. */
const FAILURES_MAX = 20;

interface Sweeping {
  client: Client;
  namespace: string;
  write: (writes: readonly Write[]) => Promise<unknown>;
}

/** `isHeld`: there may still be Pods, and what serves them was let be. */
type KindSwept = Omit<Sweep, 'ageMs'> & { isHeld: boolean };

/**
 * The content stored here is deleted kind by kind. Pods go first, and the rest stays until the last of them has gone: without its
 * NetworkPolicies a Pod that takes its time to end would reach whatever it likes.
 * Deletes what can be deleted, and reports what is left and why.
 */
export async function sweepContent(sweeping: Sweeping): Promise<KindSwept> {
  const { client, namespace } = sweeping;
  const remaining: Record<string, number> = {};
  const finalizers: Record<string, number> = {};
  const failures: string[] = [];
  for (const kind of contentKinds(client.kinds())) {
    try {
      await deleteAll(kind, { ...sweeping, finalizers });
    } catch (error) {
      // A kind that cannot be deleted must not keep the others; the condition names it.
      if (isFenced(error) || !isApiError(error)) throw error;
      // The next sweep deletes the rest of a list that took too long.
      if (failures.length < FAILURES_MAX && error.reason !== 'Expired') failures.push(error.message);
    }
    // Objects without finalizers are gone now; the rest is counted.
    const left = await client.list(kind, { namespace, limit: 1 }).catch((error: unknown) => {
      if (!isApiError(error)) throw error;
      if (failures.length < FAILURES_MAX && !failures.includes(error.message)) failures.push(error.message);
    });
    if (left?.items.length === 0) continue;
    if (left !== undefined) remaining[resourceName(kind)] = left.items.length + (left.metadata.remainingItemCount ?? 0);
    if (isPods(kind)) return { remaining, finalizers, failures, undiscovered: [], isHeld: true };
  }
  return { remaining, finalizers, failures, undiscovered: [], isHeld: false };
}

/** Page by page, so that memory and proposals stay small. Notes the finalizers that will hold something. */
async function deleteAll(
  kind: Kind,
  { client, namespace, write, finalizers }: Sweeping & { finalizers: Record<string, number> },
): Promise<void> {
  let refusal: unknown;
  let next: string | undefined;
  do {
    const page = await client.list(kind, {
      namespace,
      limit: SWEEP_PAGE_OBJECTS,
      ...(next === undefined ? {} : { continue: next }),
    });
    for (const finalizer of page.items.flatMap(({ metadata }) => metadata?.finalizers ?? [])) {
      if (!OF_POLICIES.has(finalizer)) finalizers[finalizer] = (finalizers[finalizer] ?? 0) + 1;
    }
    const writes = page.items
      // Pods are deleted once; their kubelet stops them within their grace period.
      .filter(({ metadata }) => metadata?.deletionTimestamp === undefined)
      .map(({ metadata }): Write => {
        const options = { propagationPolicy: 'Background' as const, preconditions: { uid: metadata?.uid ?? '' } };
        return { verb: 'delete', resource: kind, namespace, name: metadata?.name ?? '', options };
      });
    try {
      if (writes.length > 0) await write(writes);
    } catch (error) {
      if (isFenced(error) || !isApiError(error)) throw error;
      refusal ??= error;
    }
    next = page.metadata.continue === '' ? undefined : page.metadata.continue;
  } while (next !== undefined);
  if (refusal !== undefined) throw refusal;
}

const isPods = ({ group, resource }: Kind): boolean => group === '' && resource === 'pods';

/**
 * The kinds of all objects in a namespace, once per storage: Pods come first, and Events last, since they describe the others.
 */
function contentKinds(kinds: readonly Kind[]): Kind[] {
  const stored = kinds.filter(
    (kind) => kind.namespaced && kind.verbs.includes('list') && kind.verbs.includes('delete'),
  );
  const rank = (kind: Kind): number => (isPods(kind) ? 0 : kind.resource === 'events' ? 2 : 1);
  return oncePerStorage(stored).toSorted((a, b) => rank(a) - rank(b));
}
