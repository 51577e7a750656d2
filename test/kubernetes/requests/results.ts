/**
 * Turns the responses of both servers into results, omits the differences listed in accepted.json, and prints the rest.
 */
import { readFileSync } from 'node:fs';
import type { Case, Step } from './case.ts';
import { CLASSES, describe, differences, short, type Class, type Difference } from './differences.ts';
import { plain } from './normalise.ts';
import type { Played } from './play.ts';

export interface Result {
  case: string;
  step: number;
  request: string;
  body: unknown;
  found: Difference[];
}

const ACCEPTED = (
  JSON.parse(readFileSync(new URL('accepted.json', import.meta.url), 'utf8')) as {
    difference: string;
    case?: string;
    reason: string;
  }[]
).map((rule) => ({ ...rule, difference: new RegExp(rule.difference, 's'), case: new RegExp(rule.case ?? '') }));

const entryFor = (name: string, difference: Difference) =>
  ACCEPTED.find((rule) => rule.case.test(name) && rule.difference.test(describe(difference)));

export const isAccepted = (name: string, difference: Difference): boolean => entryFor(name, difference) !== undefined;

/** Prints the differences that each entry of accepted.json covers, so that its reason can be checked. */
export function printAccepted(results: readonly Result[]): void {
  const all = results.flatMap(({ case: name, found }) =>
    found.filter((one) => one.class !== 'wording').map((one) => ({ name, one, entry: entryFor(name, one) })),
  );
  for (const entry of ACCEPTED) {
    const own = all.filter((found) => found.entry === entry);
    console.log(`=== ${own.length} differences: ${entry.reason}`);
    for (const [text, [first, ...more]] of Map.groupBy(own, ({ one }) => describe(one)))
      console.log(`${text}\n    case: ${first?.name}${more.length > 0 ? ` and ${more.length} more` : ''}`);
  }
}

export function resultsOf(example: Case & { steps: Step[] }, { real, ours }: { real: Played; ours: Played }): Result[] {
  const steps: Step[] = example.steps;
  // Compare managedFields only in cases about field managers. Elsewhere they would drown out all other differences.
  const hasManagers = /fieldManager|managed ?fields/i.test(
    [example.name, ...steps.map(({ request }) => request)].join(),
  );
  const ignore = [...(example.ignore ?? []), ...(hasManagers ? [] : ['managedFields'])];
  const results = steps.map((step, index) => {
    const answerOf = ({ answers, namespace }: Played) => plain(answers[index]!, namespace, step.only);
    const found = differences(answerOf(real), answerOf(ours), [...ignore, ...(step.ignore ?? [])]);
    const request = step.request ?? `kubectl ${step.kubectl}`;
    return { case: [example.name, step.name].join(' ').trim(), step: index + 1, request, body: step.body, found };
  });
  if (!example.variations) return results;
  // A difference that the unmodified object already shows is reported once, in the comparison of defaults, and not
  // again for each variation.
  const known = new Set(results[0]?.found.map(describe));
  return results
    .slice(1)
    .map((result) => ({ ...result, found: result.found.filter((one) => !known.has(describe(one))) }));
}

const NAMES = Object.keys(CLASSES) as Class[];
const worst = ({ found }: Result): Class | undefined => NAMES.find((name) => found.some((one) => one.class === name));

export interface Summary {
  /**
   * The number of responses in each category; each response counts once. `wording` is not a failure, because Kontiki
   * may phrase messages differently.
   */
  counts: Record<'answers' | 'equal' | 'wording' | 'accepted' | Class, number>;
  /** The number of accepted responses, by the class that they would otherwise have. */
  accepted: Record<Exclude<Class, 'wording'>, number>;
  different: number;
  groups: { class: Class; text: string; examples: Omit<Result, 'found'>[] }[];
}

export function summaryOf(results: readonly Result[]): Summary {
  const counts = {
    answers: results.length,
    equal: 0,
    wording: 0,
    accepted: 0,
    refuses: 0,
    accepts: 0,
    value: 0,
    cause: 0,
  };
  const accepted = { refuses: 0, accepts: 0, value: 0, cause: 0 };
  const groups = new Map<string, Summary['groups'][number]>();
  for (const result of results) {
    const { found, ...example } = result;
    const left = found.filter((one) => !isAccepted(result.case, one));
    const [before = 'equal', after = 'wording'] = [worst(result), worst({ ...result, found: left })];
    counts[before === 'equal' || before === 'wording' ? before : after === 'wording' ? 'accepted' : after] += 1;
    if (before !== 'equal' && before !== 'wording' && after === 'wording') accepted[before] += 1;
    for (const difference of left) {
      const text = describe(difference);
      const group = groups.get(difference.class + text) ?? { class: difference.class, text, examples: [] };
      group.examples.push(example);
      groups.set(difference.class + text, group);
    }
  }
  const different = counts.refuses + counts.accepts + counts.value + counts.cause;
  return { counts, accepted, different, groups: [...groups.values()].sort((a, b) => a.text.localeCompare(b.text)) };
}

export function print(
  { counts, accepted, different, groups }: Summary,
  { show, withBodies }: { show: string[]; withBodies: boolean },
): void {
  for (const name of NAMES.filter((one) => show.includes(one) && groups.some((group) => group.class === one))) {
    console.log(`=== ${name}: ${CLASSES[name]} ===\n`);
    for (const { text, examples } of groups.filter((group) => group.class === name)) {
      const first = examples[0]!;
      const more = examples.length > 1 ? ` and ${examples.length - 1} more` : '';
      console.log(`${text}\n    case: ${first.case} (step ${first.step}: ${short(first.request)})${more}`);
      console.log(withBodies && first.body !== undefined ? `    sent: ${JSON.stringify(first.body)}\n` : '');
    }
  }
  console.log(
    `accepted: ${Object.entries(accepted)
      .map((pair) => pair.join(' '))
      .join(', ')}`,
  );
  console.log(
    `${counts.answers} answers: ${counts.equal} equal, ${counts.wording} in other words, ${counts.accepted} differ as accepted.json says, ` +
      `${different} differ: refuses ${counts.refuses}, accepts ${counts.accepts}, value ${counts.value}, cause ${counts.cause}`,
  );
}
