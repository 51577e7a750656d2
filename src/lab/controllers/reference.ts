/** What the runs without faults have in common, and how another run differs from that. */
import { Names } from './names.ts';
import type { Snapshot } from './observed.ts';
import type { Difference, Trace } from './trace.ts';
import { COUNTS, emptyEntry, type State, stateOf } from './state.ts';

const ABSENT = '(absent)';
const NOTHING = emptyEntry();

export class Reference {
  readonly traces: readonly Trace[];
  readonly names: Names;
  /** By object: the paths that differ between the runs, after any step. */
  readonly varying = new Map<string, Set<string>>();
  /** For each step, the state of each run. */
  readonly #steps: State[][];

  /** All traces have the same steps. */
  constructor(traces: readonly Trace[]) {
    this.traces = traces;
    this.names = new Names(traces.flatMap(({ steps }) => steps.at(-1)?.snapshot ?? []));
    this.#steps = traces[0]!.steps.map((_, at) => traces.map(({ steps }) => stateOf(steps[at]!.snapshot, this.names)));
    for (const states of this.#steps) for (const key of keysOf(states)) this.#learn(key, states);
  }

  #learn(key: string, states: readonly State[]): void {
    const entries = states.map((state) => state.get(key) ?? NOTHING);
    for (const [first, ...others] of Map.groupBy(entries, ({ count }) => count).values())
      for (const { fields } of others)
        for (const { field } of differentFields(first!.fields, fields))
          this.varying.getOrInsertComputed(key, () => new Set()).add(field);
  }

  /** A count may be anywhere between those of the runs. Fields are compared with a run that has as many objects of that name. */
  compare(step: number, snapshot: Snapshot): Difference[] {
    const states = this.#steps[step];
    if (states === undefined) return [{ object: 'story', field: 'steps', expected: `${step}`, found: 'more' }];
    const state = stateOf(snapshot, this.names);
    const differences: Difference[] = [];
    for (const object of keysOf([state, ...states])) {
      const entry = state.get(object) ?? NOTHING;
      const expected = states.map((one) => one.get(object) ?? NOTHING);
      for (const field of COUNTS) {
        const counts = expected.map((one) => one[field]);
        const [least, most] = [Math.min(...counts), Math.max(...counts)];
        if (entry[field] >= least && entry[field] <= most) continue;
        differences.push({
          object,
          field,
          expected: least === most ? `${least}` : `${least} to ${most}`,
          found: `${entry[field]}`,
        });
      }
      const alike = expected.filter(({ count }) => count === entry.count);
      for (const difference of differentFields(alike[0]?.fields ?? entry.fields, entry.fields)) {
        const { field } = difference;
        // A generated password has another value in each run, but it must have one.
        const isMissing = !entry.fields.has(field) && alike.every(({ fields }) => fields.has(field));
        if (isMissing || this.varying.get(object)?.has(field) !== true) differences.push({ object, ...difference });
      }
    }
    return differences;
  }
}

const keysOf = (states: readonly State[]): Set<string> => new Set(states.flatMap((state) => [...state.keys()]));

function* differentFields(
  expected: ReadonlyMap<string, string[]>,
  found: ReadonlyMap<string, string[]>,
): Generator<Omit<Difference, 'object'>> {
  for (const [field, values] of expected) {
    const others = found.get(field);
    if (others?.length !== values.length || values.some((value, at) => value !== others[at]))
      yield { field, expected: values.join(', '), found: others?.join(', ') ?? ABSENT };
  }
  for (const [field, values] of found)
    if (!expected.has(field)) yield { field, expected: ABSENT, found: values.join(', ') };
}
