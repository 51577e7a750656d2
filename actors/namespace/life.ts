/** The lifecycle of a Namespace. A deleted namespace is emptied and never used again. */
import type { LifecycleStateTable } from '../life.ts';

/** The object counts that the last sweep found, by resource, and the aggregated API servers that did not respond. */
export interface RemainingNamespaceContent {
  readonly remaining: Readonly<Record<string, number>>;
  readonly undiscovered: readonly string[];
}

export const NAMESPACE_STATES = {
  active: { isSettled: true, next: ['emptying'] },
  emptying: { waitsFor: 'its content to be deleted', next: ['waiting', 'finalizing'] },
  waiting: {
    waitsFor: (content) => `its content to be deleted: ${describeRemainingContent(content)}`,
    next: ['emptying', 'finalizing'],
  },
  finalizing: { waitsFor: 'its finalizer to be removed', next: ['emptying', 'finalized'] },
  finalized: { waitsFor: 'the finalizers that others have set on it', next: [] },
} satisfies LifecycleStateTable<RemainingNamespaceContent>;

export type NamespaceState = keyof typeof NAMESPACE_STATES;

function describeRemainingContent({ remaining, undiscovered }: RemainingNamespaceContent): string {
  return [
    ...Object.entries(remaining).map(([name, count]) => `${count} ${name}`),
    ...undiscovered.map((name) => `what the API server of ${name} has, which does not answer`),
  ].join(', ');
}
