/** The life of a Namespace: a deleted namespace is emptied and never used again. */
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

/** The objects that the last sweep found, by resource, and the other API servers that did not answer. */
export interface Content {
  readonly remaining: Readonly<Record<string, number>>;
  readonly undiscovered: readonly string[];
}

export const namespaceMachine = setup({ types: { meta: {} as AboutState<Content> } }).createMachine({
  id: 'namespace',
  initial: 'active',
  states: {
    active: { meta: { isSettled: true }, on: { DELETED: 'emptying' } },
    emptying: {
      meta: { waitsFor: 'its content to be deleted' },
      on: { CONTENT_REMAINS: 'waiting', EMPTY: 'finalizing' },
    },
    waiting: {
      meta: { waitsFor: (content) => `its content to be deleted: ${wordsOf(content)}` },
      on: { TIME_TO_LOOK_AGAIN: 'emptying', EMPTY: 'finalizing' },
    },
    finalizing: {
      meta: { waitsFor: 'its finalizer to be removed' },
      on: { CONTENT_FOUND: 'emptying', FINALIZED: 'finalized' },
    },
    finalized: { meta: { waitsFor: 'the finalizers that others have set on it' } },
  },
});

export type NamespaceState = StateOf<typeof namespaceMachine>;

function wordsOf({ remaining, undiscovered }: Content): string {
  return [
    ...Object.entries(remaining).map(([name, count]) => `${count} ${name}`),
    ...undiscovered.map((name) => `what the API server of ${name} has, which does not answer`),
  ].join(', ');
}
