import test from 'ava';
import { changesOfCounts, countWork, readKeptCounts } from './counts.ts';

test('a create, a GET and the life of a Pod cost each server the work in counts.json', (t) => {
  t.deepEqual(
    changesOfCounts(readKeptCounts(), countWork()),
    [],
    "'npm run bench -- counts --sites' shows who parses, copies and serializes; '--keep' accepts the new counts",
  );
});
