import test from 'ava';
import { endComparerOf } from '#src/lab/exhaustive/reconciler.ts';
import {
  withoutIdleConditions,
  withoutWordsOfConditions,
} from '#src/search/model-checker/reconciler/end-comparison.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';

const thingWith = (...conditions: object[]) => [
  {
    apiVersion: 'example.com/v1',
    kind: 'Thing',
    metadata: { name: 'a' },
    status: { conditions: [{ type: 'Made', status: 'True' }, ...conditions] },
  },
];

test('a condition that is false is the same as none, unless it says whether the object is ready', (t) => {
  const differs = (type: string, status: string): boolean[] => {
    const sides = [thingWith(), thingWith({ type, status, reason: 'Done' })];
    return [sides, sides.toReversed()].map(
      ([calm, other]) => withoutIdleConditions(endComparerOf({} as ActorStory)([calm!])(other!, undefined)).length > 0,
    );
  };
  t.deepEqual(differs('Progressing', 'False'), [false, false]);
  t.deepEqual(differs('Degraded', 'True'), [true, true]);
  t.deepEqual(differs('Ready', 'False'), [true, true]);
});

test('the words of a condition are not compared, except the reason why it does not hold', (t) => {
  const [thing] = thingWith(
    { type: 'A', status: 'True', reason: 'Created', message: 'a' },
    { type: 'B', status: 'False', reason: 'Stuck', message: 'b' },
  );
  t.deepEqual(withoutWordsOfConditions(thing!).status.conditions.slice(1), [
    { type: 'A', status: 'True' },
    { type: 'B', status: 'False', reason: 'Stuck' },
  ]);
});
