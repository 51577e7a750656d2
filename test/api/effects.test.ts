/** The tables of what each field does: complete, free of what is no field, and the source of their page. */
import test from 'ava';
import { TABLES, type Effect } from '#src/api/effects/effects.ts';
import { fieldsPart } from '#src/api/effects/page.ts';
import { findType } from '#src/api/facts/facts.ts';
import { partOf } from '#test/support/page-part.ts';

const CORE = 'io.k8s.api.core.v1.';

for (const { title, root, types } of TABLES) {
  /** The types that a field leads to which does something here. */
  const reached = new Set([root]);
  for (const type of reached) {
    for (const field of findType(`${CORE}${type}`)?.fields ?? []) {
      const row = types[type]?.[field.name];
      const effects: Effect[] = row === undefined ? [] : 'is' in row ? [row] : [row.docker, row.process];
      if (field.type.startsWith(CORE) && effects.some(({ is }) => is === 'works'))
        reached.add(field.type.slice(CORE.length));
    }
  }

  test(`${title}: every field of ${root}, and of what it is made of, has a row`, (t) => {
    for (const type of reached) {
      const fields = findType(`${CORE}${type}`)?.fields.map(({ name }) => name) ?? [];
      t.deepEqual(Object.keys(types[type] ?? {}).toSorted(), fields.toSorted(), type);
    }
  });

  test(`${title}: no type is described that no field leads to`, (t) => {
    t.deepEqual(
      Object.keys(types).filter((type) => !reached.has(type)),
      [],
    );
  });
}

test('docs/reference/fields.md says of fields what the tables say (node test/scripts/fields.ts)', (t) => {
  t.is(partOf('fields.ts'), fieldsPart());
});
