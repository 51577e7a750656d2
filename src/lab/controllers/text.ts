/** Verdicts on controllers as text. */
import { unreachable } from '#src/base/fault.ts';
import type { Finding, Verdict } from './controllers.ts';
import { FAULT_KINDS, type FaultKind, type Variant } from './experiment.ts';
import type { PlannedFault } from './faults.ts';
import type { Difference } from './trace.ts';

/** The finding's file has all differences, in full. */
const DIFFERENCES_SHOWN = 5;
const VALUE_CHARACTERS_MAX = 120;
const COUNTED: Record<string, string> = { count: 'existing', created: 'created', deleted: 'deleted' };

export function faultText(fault: PlannedFault): string {
  const place = `'${fault.what}'${fault.nth > 1 ? ` (number ${fault.nth})` : ''}`;
  switch (fault.kind) {
    case 'crash':
      return `the controller is killed after the write ${place}`;
    case 'lost-answer':
      return `the write ${place} is applied, and its answer is lost`;
    case 'stale-state':
      return `restarted after step ${fault.afterStep}, the controller sees the state before the write ${place}`;
    case 'missed-state':
      return `the controller misses the event ${place}, and lists again${fault.throughNextStep ? ' after the next step' : ''}`;
    case 'leader-change':
      return `a new instance takes over, and the write ${place} of the old one arrives late`;
    case 'second-instance':
      return `a second instance starts before the write ${place}`;
    default:
      return unreachable(fault);
  }
}

export function differenceText({ object, field, expected, found }: Difference): string {
  // Long values that begin alike are shown from shortly before their first difference.
  let same = 0;
  while (same < found.length && found[same] === expected[same]) same += 1;
  const from = same < VALUE_CHARACTERS_MAX ? 0 : same - VALUE_CHARACTERS_MAX / 4;
  const to = from + VALUE_CHARACTERS_MAX;
  const short = (text: string): string =>
    `${from > 0 ? '…' : ''}${text.slice(from, to)}${text.length > to ? '…' : ''}`.replaceAll('\n', '\\n');
  if (expected === '' && !object.includes('/')) return `${object} ${field}: ${found}`;
  if (Object.hasOwn(COUNTED, field)) return `${object}: ${found} ${COUNTED[field]}, without faults ${expected}`;
  return `${object} ${field}: ${short(found)}, without faults ${short(expected)}`;
}

export function findingLines(
  { fault, faultStep, step, differences: all }: Finding,
  steps: readonly string[],
): string[] {
  const differences = all.filter((one) => !repeatsCount(one, all));
  const stepText = (at: number): string => `step ${at}${steps[at] === undefined ? '' : ` (${steps[at]})`}`;
  const more = differences.length - DIFFERENCES_SHOWN;
  return [
    fault === undefined ? 'without any fault' : `${fault.kind}: ${faultText(fault)}`,
    `  ${faultStep === undefined || faultStep === step ? `in ${stepText(step)}` : `the place is in ${stepText(faultStep)}; in ${stepText(step)}`}:`,
    ...differences.slice(0, DIFFERENCES_SHOWN).map((difference) => `    ${differenceText(difference)}`),
    ...(more > 0 ? [`    and ${more} more`] : []),
  ];
}

/** An object that is missing or extra was also created or deleted less or more often. That needs no line of its own. */
function repeatsCount(difference: Difference, all: readonly Difference[]): boolean {
  const { object, field } = difference;
  if (field !== 'created' && field !== 'deleted') return false;
  const excess = ({ found, expected }: Difference): number => Number(found) - Number(expected);
  const sign = field === 'created' ? 1 : -1;
  return all.some((one) => one.object === object && one.field === 'count' && excess(one) === sign * excess(difference));
}

/** One row for each kind of fault, over all seeds. */
export function faultRows({ faults }: Variant, verdicts: readonly Verdict[]): string[][] {
  const count = (kind: FaultKind, of: (verdict: Verdict) => (PlannedFault | undefined)[]): string =>
    String(verdicts.flatMap(of).filter((fault) => fault?.kind === kind).length);
  return [
    ['FAULT', 'RUNS', 'FINDINGS', 'UNCONFIRMED', 'NOT REACHED'],
    ...FAULT_KINDS.filter((kind) => faults.includes(kind)).map((kind) => [
      kind,
      count(kind, ({ played, notReached }) => [...played, ...notReached]),
      count(kind, ({ findings }) => findings.map(({ fault }) => fault)),
      count(kind, ({ unconfirmed }) => unconfirmed.map(({ fault }) => fault)),
      count(kind, ({ notReached }) => notReached),
    ]),
  ];
}

/** The runs that neither passed nor gave a finding. */
export function doubtLines(verdicts: readonly Verdict[]): string[] {
  const unconfirmed = verdicts.flatMap(({ unconfirmed: all, steps }) => all.map((one) => findingLines(one, steps)));
  const [unreached] = verdicts.flatMap(({ notReached }) => notReached);
  const [first = '', ...rest] = unconfirmed[0] ?? [];
  return [
    ...(first === '' ? [] : [`unconfirmed, since a second run did not show it; the first is ${first}`, ...rest]),
    ...(unreached === undefined
      ? []
      : [`not reached, since the write or event did not happen again; the first is '${unreached.what}'`]),
  ];
}

/** What the verdict did not count against the controller. */
export function allowanceLines(verdicts: readonly Verdict[]): string[] {
  const listed = (items: readonly string[]): string => {
    const all = [...new Set(items)];
    const more = all.length - DIFFERENCES_SHOWN;
    return `${all.slice(0, DIFFERENCES_SHOWN).join(', ')}${more > 0 ? ` and ${more} more (see --json)` : ''}`;
  };
  const leftOut = verdicts.flatMap((verdict) => verdict.leftOut);
  const excused = Map.groupBy(
    verdicts.flatMap((verdict) => verdict.excused),
    ({ reason }) => reason,
  );
  return [
    ...(leftOut.length > 0 ? [`left out, since it differs without faults: ${listed(leftOut)}`] : []),
    ...[...excused].map(
      ([reason, all]) => `excused, since ${reason}: ${listed(all.map(({ object, field }) => `${object} ${field}`))}`,
    ),
  ];
}

/** Says how a verdict differs from what the variant expects; undefined if it does not. */
export function surpriseOf({ expect, faults }: Variant, { findings, played }: Verdict): string | undefined {
  if (findings.some(({ fault }) => fault === undefined)) return 'it fails without any fault';
  if (faults.length > 0 && played.length === 0)
    return 'no fault was played: the controller wrote nothing in this story';
  if (expect.length === 0)
    return findings.length === 0 ? undefined : `${findings.length} of ${played.length} runs with a fault differ`;
  const missing = expect.filter((kind) => !findings.some(({ fault }) => fault?.kind === kind));
  return missing.length === 0 ? undefined : `expected a finding with ${missing.join(', ')}, and there is none`;
}
