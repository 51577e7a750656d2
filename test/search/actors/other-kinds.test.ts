/** Visits every state of the small stories about Services, StatefulSets, Jobs and Nodes. */
import test from 'ava';
import { assertHolds, SMALL_STORIES } from './support.ts';

for (const story of SMALL_STORIES.slice(3))
  test.serial(`every guarantee holds in all states of ${story.name}`, (t) => assertHolds(t, story));
