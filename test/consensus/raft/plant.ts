/** Declares trap tests, which run twice: once normally, and once with a planted bug that must make them fail. */
import test, { type ExecutionContext } from 'ava';
import type { RaftMutation } from '#src/consensus/raft/raft.ts';

let planted: RaftMutation | undefined;

/** Returns the planted bugs with which the current test creates its Raft cores. */
export function plantedMutations(): RaftMutation[] {
  return planted === undefined ? [] : [planted];
}

/** The mutations for which a trap test has been declared. */
export const trapped = new Set<RaftMutation>();

export function trap(name: string, mutation: RaftMutation, body: (t: ExecutionContext) => void): void {
  trapped.add(mutation);
  test(name, body);
  test(`${name} [fails with the planted bug ${mutation}]`, async (t) => {
    const attempt = await t.try((inner) => {
      planted = mutation;
      try {
        body(inner);
      } finally {
        planted = undefined;
      }
    });
    const { passed } = attempt;
    attempt.discard();
    t.false(passed, `the test does not notice ${mutation}`);
  });
}
