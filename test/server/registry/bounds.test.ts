/** Tests that the registry's caches are bounded: the oldest entry is evicted, and is recomputed when needed. */
import test from 'ava';
import { estimateCompiledCelBytes } from '#src/api/cel/cel.ts';
import {
  CONVERSION_CACHE_ENTRIES_MAX,
  CrdConversionNeeded,
  WebhookConversionCache,
} from '#src/api/custom/conversion.ts';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import { DECODED_CACHE_BYTES_MAX, DecodedObjectCache } from '#src/server/registry/reads/raw.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { CEL_PROGRAMS_BYTES_MAX, CelProgramCache } from '#src/server/registry/extensions/programs.ts';

test('the cache of compiled CEL expressions is bounded in bytes, however long each expression is', (t) => {
  const programs = new CelProgramCache();
  const first = programs.compiled('object.a == 1', 'bool');
  t.is(programs.compiled('object.a == 1', 'bool'), first);
  const literal = 'x'.repeat(90_000);
  const count = Math.ceil(CEL_PROGRAMS_BYTES_MAX / estimateCompiledCelBytes(literal));
  const last = (): unknown => programs.compiled(`"${literal}${count - 1}" == object.a`, 'bool');
  for (let i = 0; i < count; i += 1) programs.compiled(`"${literal}${i}" == object.a`, 'bool');
  t.not(programs.compiled('object.a == 1', 'bool'), first, 'the oldest went');
  t.is(last(), last(), 'the newest stays');
});

test('the cache of decoded objects is bounded in bytes', (t) => {
  const kind = findKindByResource({ group: '', version: 'v1', resource: 'configmaps' }) as ApiKind;
  const value = (name: string, bytes: number): StoredValue => {
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data: { a: 'x'.repeat(bytes) } };
    return {
      bytes: new TextEncoder().encode(JSON.stringify(object)),
      modRevision: 1,
      createRevision: 1,
    } as StoredValue;
  };
  const cache = new DecodedObjectCache();
  const small = value('small', 1);
  const first = cache.peek(kind, small);
  t.is(cache.peek(kind, small), first);
  for (let i = 0; i < 9; i += 1) cache.peek(kind, value(`large-${i}`, DECODED_CACHE_BYTES_MAX / 8));
  const again = cache.peek(kind, small);
  t.not(again, first, 'the oldest went');
  t.deepEqual(again, first);
});

test('the cache of converted objects is bounded in number', (t) => {
  const conversion = new WebhookConversionCache({
    webhook: {} as ConstructorParameters<typeof WebhookConversionCache>[0]['webhook'],
    apiVersion: 'example.com/v2',
    storedVersion: 'example.com/v1',
  });
  const stored = (i: number) => ({
    apiVersion: 'example.com/v1',
    kind: 'Widget',
    metadata: { uid: `u${i}`, resourceVersion: '1' },
  });
  for (let i = 0; i <= CONVERSION_CACHE_ENTRIES_MAX; i += 1)
    conversion.note(stored(i), { ...stored(i), apiVersion: 'example.com/v2' });
  t.is(conversion.of(stored(CONVERSION_CACHE_ENTRIES_MAX / 2)).apiVersion, 'example.com/v2');
  t.throws(() => conversion.of(stored(0)), { instanceOf: CrdConversionNeeded });
});
