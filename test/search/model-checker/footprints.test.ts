import test from 'ava';
import { StoryKinds } from '#src/search/model-checker/kinds.ts';
import { NODE_LANE, ObjectPool, POD_LANE } from '#src/search/model-checker/objects.ts';
import { type CacheReader, ReadFootprints } from '#src/search/model-checker/reduction/footprints.ts';

const pool = new ObjectPool(new StoryKinds());
const slot = pool.slot(POD_LANE, 'default', 'a');
const actor = pool.slot(NODE_LANE, undefined, 'n');
const versionOf = (object: object) => pool.version(slot, object, { entries: [], serial: 0 });
const from = versionOf({ spec: 1, status: 1 });
const ofStatus = { slot, from, to: versionOf({ spec: 1, status: 2 }) };
const ofSpec = { slot, from, to: versionOf({ spec: 2, status: 1 }) };

const read = (footprints: ReadFootprints, reader: CacheReader, isMatch = true) =>
  footprints.read([from.object], { reader, lane: POD_LANE, name: `${isMatch}`, matches: () => isMatch })[0];

test('a further reader refutes the search only if it reads a change that was relied on', (t) => {
  const footprints = new ReadFootprints();
  footprints.readersOf(ofStatus).isReliedOn = true;
  read(footprints, actor, false);
  t.false(footprints.isRefuted);
  read(footprints, actor);
  t.true(footprints.isRefuted);
  t.is(footprints.readersOf(ofStatus).readers[0], actor);
});

test('a handler is a reader of a status only once it has looked at one', (t) => {
  const footprints = new ReadFootprints();
  const object = read(footprints, NODE_LANE) as { status: number };
  t.deepEqual(footprints.readersOf(ofSpec).readers, [NODE_LANE]);
  t.deepEqual(footprints.readersOf(ofStatus).readers, []);
  t.is(object.status, 1);
  t.deepEqual(footprints.readersOf(ofStatus).readers, [NODE_LANE]);
});
