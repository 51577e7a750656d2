/** Visits every state of the small stories about Deployments. Those of other kinds are in other-kinds.test.ts. */
import test from 'ava';
import { assertHolds, SMALL_STORIES } from './support.ts';

for (const story of SMALL_STORIES.slice(0, 3))
  test.serial(`every guarantee holds in all states of ${story.name}`, (t) => assertHolds(t, story));
