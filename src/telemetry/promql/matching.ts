/** Operators between two vectors. They pair up matching elements, and report ambiguous matches. */
import { binaryOperatorFunction, dropsMetricName } from './operators.ts';
import { PromqlQueryError } from './problems.ts';
import {
  ABSENT_SAMPLE_VALUE,
  absentSampleRow,
  areAllSamplesAbsent,
  duplicateLabelsetError,
  formatSeriesLabels,
  labelKeyWith,
  labelKeyWithout,
  mergeRowsByLabels,
  METRIC_NAME_LABEL,
  omitSeriesLabels,
  pickSeriesLabels,
  type PromqlRow,
  withLabel,
} from './rows.ts';
import { seriesKeyOf } from '../series/labels.ts';
import type { ArithmeticOperator, ComparisonOperator, SetOperator, VectorMatching } from './tree.ts';

const EQUAL: VectorMatching = { on: false, labels: [], many: undefined, include: [] };

/** Returns the function that computes a row's matching key. Elements match when their keys are equal. */
function signature(matching: VectorMatching): (row: PromqlRow) => string {
  if (matching.on) return ({ labels }) => labelKeyWith(labels, matching.labels);
  const ignored = new Set([...matching.labels, METRIC_NAME_LABEL]);
  return ({ labels }) => labelKeyWithout(labels, ignored);
}

function bySignature(rows: readonly PromqlRow[], matching: VectorMatching): Map<string, PromqlRow[]> {
  const sign = signature(matching);
  const groups = new Map<string, PromqlRow[]>();
  for (const row of rows) {
    const key = sign(row);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [row]);
    else group.push(row);
  }
  return groups;
}

/** Marks the steps at which one of the rows has a value. */
function presence(rows: readonly PromqlRow[], steps: number): Uint8Array {
  const present = new Uint8Array(steps);
  for (const { values } of rows)
    for (let step = 0; step < steps; step++) if (values[step] !== ABSENT_SAMPLE_VALUE) present[step] = 1;
  return present;
}

export function applyPromqlSetOperator(
  { operator, matching = EQUAL, steps }: { operator: SetOperator; matching: VectorMatching | undefined; steps: number },
  left: readonly PromqlRow[],
  right: readonly PromqlRow[],
): PromqlRow[] {
  const keep = (rows: readonly PromqlRow[], others: readonly PromqlRow[], wanted: 0 | 1): PromqlRow[] => {
    const groups = bySignature(others, matching);
    const presences = new Map(Array.from(groups, ([key, group]) => [key, presence(group, steps)]));
    const sign = signature(matching);
    return rows.flatMap((row) => {
      const present = presences.get(sign(row));
      if (present === undefined) return wanted === 0 ? [row] : [];
      const values = row.values.map((value, step) => (present[step] === wanted ? value : ABSENT_SAMPLE_VALUE));
      return areAllSamplesAbsent(values) ? [] : [{ labels: row.labels, values }];
    });
  };
  if (operator === 'and') return keep(left, right, 1);
  if (operator === 'unless') return keep(left, right, 0);
  return mergeRowsByLabels([...left, ...keep(right, left, 0)]);
}

export interface VectorOperation {
  readonly operator: ArithmeticOperator | ComparisonOperator;
  readonly bool: boolean;
  readonly matching: VectorMatching | undefined;
  readonly steps: number;
}

/** Combines the matching elements of two vectors. @throws PromqlQueryError if an element has several matches */
export function applyPromqlVectorOperator(
  operation: VectorOperation,
  left: readonly PromqlRow[],
  right: readonly PromqlRow[],
): PromqlRow[] {
  const { matching = EQUAL, steps } = operation;
  if (left.length === 0 || right.length === 0) return [];
  const swapped = matching.many === 'right';
  const [many, one] = swapped ? [right, left] : [left, right];
  // If one vector is empty at a step, the result is empty too, and duplicates in the other vector are not an error.
  const inMany = presence(many, steps);
  const inOne = presence(one, steps);
  const both = inMany.map((present, step) => present & (inOne[step] ?? 0));
  const ones = bySignature(one, matching);
  for (const group of ones.values()) refuseTwins(group, both, matching);
  const sign = signature(matching);
  const results = new Results(operation, matching);
  for (const row of many) {
    const key = sign(row);
    for (const partner of ones.get(key) ?? []) results.add(key, row, partner);
  }
  return results.rows();
}

/** Rejects duplicates: the "one" side of the match may have at most one element for each signature and step. */
function refuseTwins(group: readonly PromqlRow[], both: Uint8Array, matching: VectorMatching): void {
  if (group.length < 2) return;
  const seen: (PromqlRow | undefined)[] = [];
  for (const row of group)
    for (const [step, value] of row.values.entries()) {
      if (value === ABSENT_SAMPLE_VALUE || both[step] === 0) continue;
      const other = seen[step];
      if (other === undefined) {
        seen[step] = row;
        continue;
      }
      const labels = matching.on
        ? pickSeriesLabels(row.labels, matching.labels)
        : omitSeriesLabels(row.labels, new Set([...matching.labels, METRIC_NAME_LABEL]));
      const side = matching.many === 'right' ? 'left' : 'right';
      throw new PromqlQueryError(
        'execution',
        `found duplicate series for the match group ${formatSeriesLabels(labels)} on the ${side} hand-side of the operation: ` +
          `[${formatSeriesLabels(row.labels)}, ${formatSeriesLabels(other.labels)}];many-to-many matching not allowed: matching labels must be unique on one side`,
      );
    }
}

class Results {
  readonly #operation: VectorOperation;
  readonly #matching: VectorMatching;
  readonly #compute: (left: number, right: number) => number;
  readonly #byKey = new Map<string, PromqlRow & { signatures: string[] }>();
  /**
   * For one-to-one matching, the steps at which a left element has already been matched, keyed by the element's
   * matching key.
   */
  readonly #met = new Map<string, Uint8Array>();

  constructor(operation: VectorOperation, matching: VectorMatching) {
    this.#operation = operation;
    this.#matching = matching;
    this.#compute = binaryOperatorFunction(operation.operator, operation.bool);
  }

  add(signature: string, many: PromqlRow, one: PromqlRow): void {
    const { steps } = this.#operation;
    const swapped = this.#matching.many === 'right';
    const met = this.#matching.many === undefined ? this.#metAt(signature) : undefined;
    const labels = this.#labels(many, one);
    const key = seriesKeyOf(labels);
    const result = this.#byKey.get(key) ?? { labels, values: absentSampleRow(steps), signatures: [] };
    for (let step = 0; step < steps; step++) {
      const from = many.values[step] ?? ABSENT_SAMPLE_VALUE;
      const to = one.values[step] ?? ABSENT_SAMPLE_VALUE;
      if (from === ABSENT_SAMPLE_VALUE || to === ABSENT_SAMPLE_VALUE) continue;
      if (met !== undefined) {
        if (met[step] === 1) throw multiple('many-to-one matching must be explicit (group_left/group_right)');
        met[step] = 1;
      }
      const value = swapped ? this.#compute(to, from) : this.#compute(from, to);
      if (value === ABSENT_SAMPLE_VALUE) continue;
      if (result.values[step] !== ABSENT_SAMPLE_VALUE)
        throw result.signatures.includes(signature)
          ? multiple('grouping labels must ensure unique matches')
          : duplicateLabelsetError();
      result.values[step] = value;
    }
    result.signatures.push(signature);
    this.#byKey.set(key, result);
  }

  rows(): PromqlRow[] {
    return [...this.#byKey.values()].filter(({ values }) => !areAllSamplesAbsent(values));
  }

  #metAt(signature: string): Uint8Array {
    const met = this.#met.get(signature) ?? new Uint8Array(this.#operation.steps);
    this.#met.set(signature, met);
    return met;
  }

  #labels(many: PromqlRow, one: PromqlRow): PromqlRow['labels'] {
    const { on, labels: names, many: side, include } = this.#matching;
    let labels = many.labels;
    if (dropsMetricName(this.#operation.operator, this.#operation.bool))
      labels = omitSeriesLabels(labels, new Set([METRIC_NAME_LABEL]));
    if (side === undefined) labels = on ? pickSeriesLabels(labels, names) : omitSeriesLabels(labels, new Set(names));
    for (const name of include) labels = withLabel(labels, name, one.labels[name] ?? '');
    return labels;
  }
}

function multiple(reason: string): PromqlQueryError {
  return new PromqlQueryError('execution', `multiple matches for labels: ${reason}`);
}
