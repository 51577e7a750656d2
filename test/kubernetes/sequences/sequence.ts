/** Generates a sequence of writes to one object, and the smaller sequences to try when it shows a difference. */
import type { Fields, Json, Step } from '../requests/case.ts';
import { listOf, mapOf, oneOf, pick, record, word, type Dice } from './shapes.ts';
import type { Subject } from './subjects.ts';

const STEPS_MAX = 10;
const VERBS = [
  'apply',
  'apply',
  'apply',
  'force',
  'force',
  'merge',
  'strategic',
  'strategic',
  'json',
  'update',
  'create',
  'delete',
] as const;

export interface Write {
  verb: (typeof VERBS)[number];
  manager: string;
  /** The request body without kind and name, or the operations of a JSON patch. */
  body: Json;
}

const metadata = record(
  {},
  { labels: mapOf(word), annotations: mapOf(word), finalizers: listOf(oneOf('a.example/x', 'a.example/y')) },
);

export function generate(dice: Dice, subject: Subject): Write[] {
  const object = (): Fields => ({ metadata: metadata(dice), ...(subject.fields(dice) as Fields) });
  // Custom kinds have no strategic merge, and no update without a resourceVersion.
  const verbs = VERBS.filter((verb) => subject.definition === undefined || !['strategic', 'update'].includes(verb));
  const bodyOf = (verb: Write['verb']): Json => {
    if (verb === 'delete') return {};
    if (verb === 'apply' || verb === 'force') return inShortestForm(object());
    if (verb === 'json') return operationsOn(dice, object());
    return verb === 'merge' || verb === 'strategic' ? patchOf(dice, object(), verb === 'strategic') : object();
  };
  return Array.from({ length: 2 + dice(STEPS_MAX - 1) }, (_, at) => {
    const verb = pick(dice, at === 0 ? (['create', 'apply'] as const) : verbs);
    return { verb, manager: pick(dice, ['ann', 'bob', 'cy']), body: bodyOf(verb) };
  });
}

const SHORTEST: Record<string, string> = { '0.5': '500m', 1: '1', '1024Mi': '1Gi' };

/**
 * Rewrites quantities in canonical form. Kubernetes treats another spelling of a stored quantity as a change, which
 * affects all field managers: see accepted.json.
 */
const inShortestForm = (object: Fields): Json =>
  JSON.parse(JSON.stringify(object), (key, value: string) =>
    key === 'cpu' || key === 'memory' ? (SHORTEST[value] ?? value) : value,
  );

/** Turns a value into a patch that removes some fields and, in a strategic merge patch, some list items. */
function patchOf(dice: Dice, value: Json, isStrategic: boolean, key = ''): Json {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) {
    // Avoid null inside a list: after that accepted difference, all later responses would differ too.
    if (!isStrategic) return JSON.parse(JSON.stringify(value, (_, part: unknown) => part ?? undefined));
    // Put patch directives only into a list that always exists: see accepted.json.
    if (key !== 'containers') return value;
    const items = value.map((item) =>
      dice(5) === 0 ? { name: item.name, $patch: 'delete' } : { ...patchOf(dice, item, true), name: item.name },
    );
    return dice(8) === 0 ? [...value, { $patch: 'replace' }] : items;
  }
  const entries = Object.entries(value).map(([name, part]) => [
    name,
    !['metadata', 'spec', 'clusterIP'].includes(name) && dice(8) === 0 ? null : patchOf(dice, part, isStrategic, name),
  ]);
  return Object.fromEntries(entries);
}

function placesIn(value: Json, path = ''): { path: string; value: Json }[] {
  const inside = typeof value === 'object' && value !== null ? Object.entries(value) : [];
  return inside.flatMap(([key, part]) => [
    { path: `${path}/${key}`, value: part },
    ...placesIn(part, `${path}/${key}`),
  ]);
}

function operationsOn(dice: Dice, object: Fields): Json[] {
  const places = placesIn(object).filter(({ path }) => !['/metadata', '/spec/clusterIP'].includes(path));
  if (places.length === 0) return [];
  const { path, value } = pick(dice, places);
  const op = pick(dice, ['add', 'add', 'replace', 'remove']);
  return [op === 'remove' ? { op, path } : { op, path, value }];
}

export function stepOf({ apiVersion, kind, plural }: Subject, name: string, { verb, manager, body }: Write): Step {
  const all = `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}/namespaces/$ns/${plural}`;
  const query = `?fieldManager=${manager}`;
  const whole = { apiVersion, kind, ...body, metadata: { ...body.metadata, name } };
  if (verb === 'create') return { request: `POST ${all}${query}`, body: whole };
  if (verb === 'update') return { request: `PUT ${all}/${name}${query}`, body: whole };
  if (verb === 'delete') return { request: `DELETE ${all}/${name}` };
  if (verb !== 'apply' && verb !== 'force') return { request: `PATCH ${all}/${name}${query}`, type: verb, body };
  return { request: `PATCH ${all}/${name}${query}&force=${verb === 'force'}`, type: 'apply', body: whole };
}

/** Removes steps, and then parts of their bodies, for as long as the sequence still fails. It makes at most `triesMax` attempts. */
export async function shrink(
  writes: Write[],
  fails: (writes: Write[]) => Promise<boolean>,
  triesMax = 150,
): Promise<Write[]> {
  let smallest = writes;
  for (let at = 0, tries = 0; tries < triesMax; tries += 1) {
    const candidate = smaller(smallest).drop(at).next().value;
    if (candidate === undefined) break;
    // After a successful shrink, the next candidate sequence is at the same index.
    if (await fails(candidate)) smallest = candidate;
    else at += 1;
  }
  return smallest;
}

function* smaller(writes: Write[]): Generator<Write[], undefined> {
  for (const at of writes.keys()) yield writes.toSpliced(at, 1);
  for (const [at, write] of writes.entries())
    if (write.verb !== 'json') for (const body of withoutOnePart(write.body)) yield writes.with(at, { ...write, body });
}

function* withoutOnePart(value: Json): Generator<Json> {
  if (typeof value !== 'object' || value === null) return;
  const entries = Object.entries(value);
  const rebuilt = (some: [string, unknown][]) =>
    Array.isArray(value) ? some.map(([, part]) => part) : Object.fromEntries(some);
  for (const [at, [key, part]] of entries.entries()) {
    yield rebuilt(entries.toSpliced(at, 1));
    for (const less of withoutOnePart(part)) yield rebuilt(entries.with(at, [key, less]));
  }
}
