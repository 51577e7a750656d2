/**
 * Generates the JSON schema of experiments from their readers. A reader names every field and choice that it knows, also
 * those that a file leaves out, so it is enough to record its calls while it reads files that have each kind of list.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { EXPERIMENT_KINDS, experimentKindOf } from '#src/lab/lab.ts';
import { YamlField } from '#src/lab/fields.ts';
import { namesOfAnyEngine, STORY_ENGINES, STORY_TARGETS } from '#src/lab/story/engines.ts';
import { listExperimentFiles, readAnyExperiment } from './experiment-files.ts';

export interface Schema {
  title?: string;
  description?: string;
  required?: string[];
  properties?: Record<string, Schema>;
  additionalProperties?: false;
  type?: string[];
  items?: Schema;
  enum?: unknown[];
  /** For the choices that depend on the rest of the file. */
  examples?: unknown[];
}

/** These take the names of a file's own variants, members and sites. */
const OWN_NAMES = /^expect.*\.(variant|lessThan|moreThan)$|^network\.links/;

/** The choices of these are the same in every file, and none of them can be a list. */
const CLOSED =
  /^(?:tier|safety\.\w+|load\.reads|workload\.order|(?:variants\[\d+\]\.)?settings\.\w+|exhaustive\.\w+|expect\[\d+\]\.of|faults\[\d+\]\.draw\[\d+\]|story\[\d+\]\.cascade)$/;

const A_NUMBER = 'a number';

const NOTES = {
  fields(schema: Schema, known: string[]) {
    for (const name of known) (schema.properties ??= {})[name] ??= {};
  },
  // A choice such as `writeMs@europe` has a name from one example.
  choice: (schema: Schema, choices: string[]) =>
    (schema.examples = [...new Set([...(schema.examples ?? []), ...choices.filter((one) => !one.includes('@'))])]),
  flag: (schema: Schema) => (schema.examples = [true, false]),
  number: (schema: Schema) => (schema.description = A_NUMBER),
  duration: (schema: Schema) => (schema.description = 'a time with its unit, as 500ms or 2s'),
};

export function generateExperimentSchema(): { $schema: string; anyOf: Schema[] } {
  const roots = Object.fromEntries(
    Object.entries(EXPERIMENT_KINDS).map(([kind, title]): [string, Schema] => [kind, { title }]),
  );
  const spies = Object.entries(NOTES).map(([method, note]) => ({
    note,
    spy: mock.method(YamlField.prototype, method as 'fields').mock,
  }));
  try {
    for (const path of ['cluster-config/experiments', 'test/lab/story'].flatMap((folder) =>
      listExperimentFiles(join(PROGRAM_ROOT, folder)),
    )) {
      readAnyExperiment(path);
      const root = roots[experimentKindOf(readFileSync(path, 'utf8'))]!;
      for (const { note, spy } of spies) {
        for (const call of spy.calls) {
          const { name } = call.this as YamlField;
          const schema = note === NOTES.choice && OWN_NAMES.test(name) ? undefined : schemaAt(root, name);
          const known = call.arguments[0] as string[];
          // A field that is null counts as absent.
          if (schema !== undefined && note === NOTES.choice && CLOSED.test(name)) schema.enum = [...known, null];
          else if (schema !== undefined) note(schema, known);
        }
        spy.resetCalls();
      }
    }
  } finally {
    mock.restoreAll();
  }
  const { story, controller, application, measurement } = roots as Record<keyof typeof EXPERIMENT_KINDS, Schema>;
  // Only the stories without a controller show the fields of `load`.
  const step = controller.properties!['story']!.items!;
  step.properties = { ...story.properties!['story']!.items!.properties, ...step.properties };
  closeSteps(step);
  // All kinds share the reader of steps.
  for (const other of [story, measurement])
    if (other.properties?.['story']) other.properties['story'] = controller.properties!['story']!;
  const ofStory = withFields(
    story,
    STORY_TARGETS.flatMap((target) => STORY_ENGINES[target].fields),
  );
  // The reader moves these former fields away before it names the known ones.
  Object.assign(ofStory.properties!, { lag: {}, maxPods: {} });
  // With `variants`, each may have the `controller`, so that field is not required.
  const kinds = [
    measurement,
    ofStory,
    withFields(controller, STORY_ENGINES.controller.fields),
    { ...application, required: ['application'] },
  ];
  // Deeper down, the known fields and the types depend on the rest of the file, so the examples do not show them for certain.
  return {
    $schema: 'http://json-schema.org/draft-07/schema#',
    anyOf: kinds.map((kind) => ({ ...kind, additionalProperties: false })),
  };
}

/** A step's fields are the same in every file. A field that is null counts as absent. */
function closeSteps(step: Schema): void {
  const fields = step.properties!;
  for (const name of namesOfAnyEngine('steps')) fields[name] ??= {};
  for (const field of Object.values(fields)) {
    if (field.description === A_NUMBER) field.type = ['number', 'null'];
    if (field.examples?.includes(true)) field.type = ['boolean', 'null'];
  }
  step.additionalProperties = false;
}

const withFields = (schema: Schema, names: readonly string[]): Schema => ({
  ...schema,
  properties: Object.fromEntries(Object.entries(schema.properties!).filter(([name]) => names.includes(name))),
});

/** Returns undefined below a name that the file has chosen, such as a variant's. */
function schemaAt(root: Schema, name: string): Schema | undefined {
  const keys = name.split(/\.|(?=\[)/).filter((key) => key !== '');
  return keys.reduce<Schema | undefined>(
    (schema, key) => (schema && key.startsWith('[') ? (schema.items ??= {}) : schema?.properties?.[key]),
    root,
  );
}
