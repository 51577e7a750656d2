/**
 * Plans the deletion of a Namespace. Pure. Its content is deleted in bounded sweeps, and the result of the last sweep
 * is an input of the plan. Once nothing is left, the registry may remove the Namespace.
 */
import { deepEqual, formatTime } from '#src/api/object.ts';
import type { Namespace, NamespaceCondition } from '#src/api/objects/namespace.ts';
import type { ReconcilePlan, ReconcilePlanContext } from '../plan.ts';
import type { NamespaceState, RemainingNamespaceContent } from './life.ts';
import type { NamespaceSweep } from './namespace-content.ts';

/** The interval between sweeps of a namespace that still has content. */
export const NAMESPACE_SWEEP_INTERVAL_MS = 5_000;

export interface NamespaceInput {
  readonly namespace: Namespace;
  readonly sweep: NamespaceSweep | undefined;
}

export type NamespaceIntent = { readonly kind: 'deleteContent' } | { readonly kind: 'finalize' };

export type NamespacePlan = ReconcilePlan<NamespaceIntent, NamespaceState> & RemainingNamespaceContent;

export function planNamespace(
  { namespace, sweep }: NamespaceInput,
  { nowMs }: Pick<ReconcilePlanContext, 'nowMs'>,
): NamespacePlan {
  const left = { remaining: sweep?.remaining ?? {}, undiscovered: sweep?.undiscovered ?? [] };
  const { metadata, spec, status } = namespace;
  if (metadata.deletionTimestamp === undefined) return { state: 'active', ...left, intents: [] };
  if (spec?.finalizers?.includes('kubernetes') !== true) return { state: 'finalized', ...left, intents: [] };
  if (sweep !== undefined && isEmpty(sweep)) return { state: 'finalizing', ...left, intents: [{ kind: 'finalize' }] };
  if (sweep === undefined || sweep.ageMs >= NAMESPACE_SWEEP_INTERVAL_MS)
    return { state: 'emptying', ...left, intents: [{ kind: 'deleteContent' }] };
  const conditions = namespaceConditions(namespace, sweep, nowMs);
  return {
    state: 'waiting',
    ...left,
    intents: [],
    wakeAfterMs: NAMESPACE_SWEEP_INTERVAL_MS - sweep.ageMs,
    ...(conditions === undefined ? {} : { status: { ...status, phase: 'Terminating', conditions } }),
  };
}

/**
 * Returns the conditions of a terminating Namespace, with Kubernetes' reasons and messages; undefined if the stored
 * ones are the same.
 */
export function namespaceConditions(
  namespace: Namespace,
  sweep: NamespaceSweep,
  nowMs: number,
): NamespaceCondition[] | undefined {
  const resources = Object.entries(sweep.remaining).filter(([, count]) => count > 0);
  const finalizers = Object.entries(sweep.finalizers).filter(([, count]) => count > 0);
  const buildCondition = (type: string, status: boolean, reason: string, message: string): NamespaceCondition => {
    const before = namespace.status?.conditions?.find((condition) => condition.type === type);
    const value = status ? 'True' : 'False';
    const lastTransitionTime = before?.status === value ? before.lastTransitionTime : undefined;
    return { type, status: value, lastTransitionTime: lastTransitionTime ?? formatTime(nowMs), reason, message };
  };
  const conditions = [
    sweep.undiscovered.length === 0
      ? buildCondition(
          'NamespaceDeletionDiscoveryFailure',
          false,
          'ResourcesDiscovered',
          'All resources successfully discovered',
        )
      : buildCondition(
          'NamespaceDeletionDiscoveryFailure',
          true,
          'DiscoveryFailed',
          `Discovery failed for some groups, ${sweep.undiscovered.length} failing: unable to retrieve the complete list of server APIs: ${sweep.undiscovered.map((name) => `${name}: stale GroupVersion discovery: ${name}`).join(', ')}`,
        ),
    buildCondition(
      'NamespaceDeletionGroupVersionParsingFailure',
      false,
      'ParsedGroupVersions',
      'All legacy kube types successfully parsed',
    ),
    sweep.failures.length === 0
      ? buildCondition(
          'NamespaceDeletionContentFailure',
          false,
          'ContentDeleted',
          'All content successfully deleted, may be waiting on finalization',
        )
      : buildCondition(
          'NamespaceDeletionContentFailure',
          true,
          'ContentDeletionFailed',
          `Failed to delete all resource types, ${sweep.failures.length} remaining: ${sweep.failures.join(', ')}`,
        ),
    resources.length === 0
      ? buildCondition('NamespaceContentRemaining', false, 'ContentRemoved', 'All content successfully removed')
      : buildCondition(
          'NamespaceContentRemaining',
          true,
          'SomeResourcesRemain',
          `Some resources are remaining: ${resources.map(([name, count]) => `${dotted(name)} has ${count} resource instances`).join(', ')}`,
        ),
    finalizers.length === 0
      ? buildCondition(
          'NamespaceFinalizersRemaining',
          false,
          'ContentHasNoFinalizers',
          'All content-preserving finalizers finished',
        )
      : buildCondition(
          'NamespaceFinalizersRemaining',
          true,
          'SomeFinalizersRemain',
          `Some content in the namespace has finalizers remaining: ${finalizers.map(([name, count]) => `${name} in ${count} resource instances`).join(', ')}`,
        ),
  ];
  return deepEqual(namespace.status?.conditions ?? [], conditions) ? undefined : conditions;
}

/** Formats a resource name as `resource.group`. Kubernetes writes the dot even if the group is empty. */
function dotted(name: string): string {
  return name.includes('.') ? name : `${name}.`;
}

/** Returns true if every API server responded and no content was found. */
function isEmpty({ remaining, failures, undiscovered }: NamespaceSweep): boolean {
  return total(remaining) === 0 && failures.length === 0 && undiscovered.length === 0;
}

function total(counts: Readonly<Record<string, number>>): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0);
}
