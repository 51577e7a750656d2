/**
 * Property tests of what informers rely on: a list followed by a watch from its revision gives the same state as
 * listing again.
 */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { ListOptions, ObjectWatch } from '#src/client/client.ts';
import { objectsFixture, type ObjectsFixture } from '#test/support/objects-fixture.ts';

const CONFIGMAPS: ResourceRef = { group: '', version: 'v1', resource: 'configmaps' };
const RUNS = 25;

type Op = { name: string; verb: 'put' | 'delete'; on: boolean; namespace: string };

const op = fc.record<Op>({
  name: fc.constantFrom('a', 'b', 'c'),
  verb: fc.constantFrom('put', 'put', 'delete'),
  on: fc.boolean(),
  namespace: fc.constantFrom('default', 'kube-system'),
});

const selections: ListOptions[] = [
  {},
  { namespace: 'default' },
  { labelSelector: 'on=true' },
  { namespace: 'default', fieldSelector: 'metadata.name=a' },
  { fieldSelector: 'metadata.name!=a', labelSelector: 'on!=true' },
];

async function perform(f: ObjectsFixture, { name, verb, on, namespace }: Op): Promise<void> {
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, namespace, labels: { on: String(on) } } };
  const [found] = (await f.admin.list(CONFIGMAPS, { namespace, fieldSelector: `metadata.name=${name}` })).items;
  if (verb === 'delete') {
    if (found !== undefined) await f.admin.delete(CONFIGMAPS, name, { namespace });
  } else if (found === undefined) await f.admin.create(CONFIGMAPS, object);
  else await f.admin.update(CONFIGMAPS, object);
}

function keyOf(object: KubeObject): string {
  return `${object.metadata?.namespace}/${object.metadata?.name}`;
}

function index(objects: KubeObject[]): Record<string, KubeObject> {
  return Object.fromEntries(
    objects.map((object): [string, KubeObject] => [keyOf(object), object]).sort(([a], [b]) => (a < b ? -1 : 1)),
  );
}

/** Applies watch events until the watch ends, checking that each event type fits the known state. */
async function replay(known: Record<string, KubeObject>, watch: ObjectWatch): Promise<KubeObject[]> {
  const state = new Map(Object.entries(known));
  for (;;) {
    const event = await watch.next();
    if (event === undefined) return [...state.values()];
    if (event.type === 'BOOKMARK') continue;
    const key = keyOf(event.object);
    if (state.has(key) === (event.type === 'ADDED'))
      throw new Error(`${event.type} of ${key} does not fit what was known`);
    if (event.type === 'DELETED') state.delete(key);
    else state.set(key, event.object);
  }
}

test('a list plus a watch from its revision equals a later list, for every selector', async (t) => {
  await fc.assert(
    fc.property(fc.array(op, { maxLength: 8 }), fc.array(op, { maxLength: 12 }), async (before, after) => {
      const f = objectsFixture();
      for (const one of before) await f.run(perform(f, one));
      const started = await f.run(
        Promise.all(
          selections.map(async (selection) => {
            const list = await f.admin.list(CONFIGMAPS, selection);
            const resourceVersion = list.metadata.resourceVersion ?? '';
            const watch = await f.admin.watch(CONFIGMAPS, {
              ...selection,
              resourceVersion,
              timeoutSeconds: 10,
              allowBookmarks: true,
            });
            return { selection, known: index(list.items), watch };
          }),
        ),
      );
      for (const one of after) await f.run(perform(f, one));
      // Read all watches concurrently. They all time out together, so a watch that is read later would yield nothing.
      const replayed = await f.run(Promise.all(started.map(async ({ known, watch }) => await replay(known, watch))));
      for (const [at, { selection }] of started.entries()) {
        const now = await f.run(f.admin.list(CONFIGMAPS, selection));
        t.deepEqual(index(replayed[at] ?? []), index(now.items));
      }
    }),
    { numRuns: RUNS },
  );
});

test('pages of any size, read during concurrent writes, add up to the list at their first revision', async (t) => {
  await fc.assert(
    fc.property(
      fc.array(op, { maxLength: 10 }),
      fc.array(op, { maxLength: 6 }),
      fc.integer({ min: 1, max: 4 }),
      async (before, during, limit) => {
        const f = objectsFixture();
        for (const one of before) await f.run(perform(f, one));
        for (const selection of selections) {
          const whole = await f.run(f.admin.list(CONFIGMAPS, selection));
          const paged: KubeObject[] = [];
          let token: string | undefined;
          do {
            const page = await f.run(
              f.admin.list(CONFIGMAPS, { ...selection, limit, ...(token === undefined ? {} : { continue: token }) }),
            );
            t.true(page.items.length <= limit);
            t.is(page.metadata.resourceVersion, whole.metadata.resourceVersion);
            paged.push(...page.items);
            token = page.metadata.continue;
            const next = during.shift();
            if (next !== undefined) await f.run(perform(f, next));
          } while (token !== undefined);
          t.deepEqual(paged, whole.items);
        }
      },
    ),
    { numRuns: RUNS },
  );
});
