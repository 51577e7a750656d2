/** The hashes that are stored, or compared between nodes, are pinned to what earlier releases computed. Never update these values. */
import test from 'ava';
import { templateHash } from '#actors/deployment/template-hash.ts';
import { FNV_OFFSET_BASIS, fnvBytes, fnvBytes64, fnvStep, fnvText } from '#src/base/fnv1a.ts';
import { FullStateHash, mixNumberIntoHash, mixStringIntoHash, STATE_HASH_SEED } from '#src/consensus/store/hash.ts';
import { clusterTieBreaker } from '#src/federation/placement/division.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { chooseHostToAnnounceIp } from '#src/network/announcements.ts';
import { hash32 } from '#src/server/apiserver/fairness/configuration.ts';
import { documentHashOf } from '#src/server/apiserver/paths.ts';
import { hashLabelsWithoutName, seriesKeyOf } from '#src/telemetry/series/labels.ts';

for (const [text, bits32, bits64] of [
  ['', 0x811c9dc5, 0xcbf29ce484222325n],
  ['a', 0xe40c292c, 0xaf63dc4c8601ec8cn],
  ['foobar', 0xbf9cf968, 0x85944171f73967e8n],
] as const)
  test(`FNV-1a of '${text}' is the published test value`, (t) => {
    const bytes = Buffer.from(text);
    t.is(fnvText(text) >>> 0, bits32);
    t.is(fnvBytes(bytes) >>> 0, bits32);
    t.is(bytes.reduce(fnvStep, FNV_OFFSET_BASIS) >>> 0, bits32);
    t.is(fnvBytes64(bytes), bits64);
  });

test('an FNV-1a hash can be continued with more input', (t) => {
  t.is(fnvText('bar', fnvBytes(Buffer.from('foo'))), fnvText('foobar'));
  t.is(fnvBytes(Buffer.from('bar'), fnvText('foo')), fnvText('foobar'));
});

test('the hashes by which replicas compare their stores are the same as in earlier releases', (t) => {
  t.is(mixNumberIntoHash(mixStringIntoHash(STATE_HASH_SEED, '/pods/größe'), 2 ** 40 + 7), -751_903_193);
  const deep = new FullStateHash();
  deep.update(Buffer.from('kontiki'));
  t.is(deep.digest(), '3756664c9ffb918a');
});

test('the hash in the names of ReplicaSets and ControllerRevisions is unchanged', (t) => {
  const template = { metadata: { labels: { app: 'größe' } }, spec: { containers: [{ name: 'web', image: 'nginx' }] } };
  t.deepEqual([templateHash(template), templateHash(template, 1)], ['6d97d8869b', '64bb69f54d']);
});

test('the hash-based choice of the machine that announces an address is the same as in earlier releases', (t) => {
  t.is([1, 2, 3, 4, 5, 6].map((host) => chooseHostToAnnounceIp(`192.0.2.${host}`, ['a', 'b', 'c'])).join(''), 'bcbaac');
});

test("the hash-based order that breaks ties between a federation's clusters is the same as in earlier releases", (t) => {
  t.deepEqual(
    ['a', 'b', 'ö', 'uid-4'].map((uid) => clusterTieBreaker(uid)('x', 'y')),
    [-1, 1, -1, -1],
  );
});

test('the hashes in the uids of built-in FlowSchemas and in the ETags of API documents are unchanged', (t) => {
  t.is(hash32('FlowSchema/exempt', 1), 918_387_491);
  t.is(documentHashOf(Buffer.from('kontiki')), 'DA3AE51548474085');
});

test("the hash of a series' labels is the same as in earlier releases", (t) => {
  t.is(hashLabelsWithoutName(seriesKeyOf({ __name__: 'up', job: 'a' })), 4_377_886_051_796_266);
});

test("the hash of a simulation's trace is the same as in earlier releases", (t) => {
  const trace = createEventTraceHash();
  trace.text('größe');
  trace.number(1.5);
  trace.bytes(Uint8Array.of(1, 255));
  t.is(trace.digest(), 'b5851cf4');
});
