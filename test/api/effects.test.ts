/**
 * Checks that the tables of field effects list every field and only real fields, and that their documentation page is
 * up to date.
 */
import test from 'ava';
import { FIELD_SUPPORT_TABLES, type FieldSupport } from '#src/api/effects/effects.ts';
import { renderFieldSupportDocs } from '#test/support/fields-page.ts';
import { findTypeSchema } from '#src/api/facts/facts.ts';
import { partOf } from '#test/support/page-part.ts';

const CORE = 'io.k8s.api.core.v1.';

for (const { title, root, types } of FIELD_SUPPORT_TABLES) {
  /** The types that are reachable from the root through fields that have an effect in Kontiki. */
  const reached = new Set([root]);
  for (const type of reached) {
    for (const field of findTypeSchema(`${CORE}${type}`)?.fields ?? []) {
      const row = types[type]?.[field.name];
      const effects: FieldSupport[] = row === undefined ? [] : 'is' in row ? [row] : [row.docker, row.process];
      if (field.type.startsWith(CORE) && effects.some(({ is }) => is === 'works'))
        reached.add(field.type.slice(CORE.length));
    }
  }

  test(`${title}: the effects table has a row for every field of ${root} and of its nested types`, (t) => {
    for (const type of reached) {
      const fields = findTypeSchema(`${CORE}${type}`)?.fields.map(({ name }) => name) ?? [];
      t.deepEqual(Object.keys(types[type] ?? {}).toSorted(), fields.toSorted(), type);
    }
  });

  test(`${title}: the effects table describes no type that is unreachable from its root`, (t) => {
    t.deepEqual(
      Object.keys(types).filter((type) => !reached.has(type)),
      [],
    );
  });
}

test('docs/reference/fields.md matches the effects tables (regenerate with npm run generate)', (t) => {
  t.is(partOf('fields.ts'), renderFieldSupportDocs());
});
