/** Formats the verdicts of controller experiments as text. */
import { DIFFERENT_VALUE_CHARACTERS_MAX, shortenDifferentValues } from '#src/sim/story/different-values.ts';
import { assertUnreachable } from '#src/base/errors.ts';
import type { PlannedControllerFault } from './faults.ts';
import { type RunDifference, isWaitInVain } from './trace.ts';
import {
  type ControllerFinding,
  type ControllerVerdict,
  type InconclusiveReason,
  inconclusiveReasonsOf,
} from './verdict.ts';

/** The number of differences to print. The file saved for the failure has all of them in full. */
const DIFFERENCES_SHOWN = 5;
const COUNTED: Record<string, string> = { count: 'existing', created: 'created', deleted: 'deleted' };

const placeText = ({ what, nth }: PlannedControllerFault): string => `'${what}'${nth > 1 ? ` (number ${nth})` : ''}`;

export function describeControllerFault(fault: PlannedControllerFault): string {
  const place = placeText(fault);
  switch (fault.kind) {
    case 'kill':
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
      return assertUnreachable(fault);
  }
}

export function describeDifference({ object, field, expected, found }: RunDifference): string {
  const short = shortenDifferentValues({ expected, found });
  if (isWaitInVain({ object, field })) return `${field}: ${found}`;
  if (object === 'invariant' && (field === 'leaks' || field === 'finalizers')) return `${field}: ${found}`;
  if (expected === '' && !object.includes('/')) return `${object} ${field}: ${found}`;
  if (Object.hasOwn(COUNTED, field)) return `${object}: ${found} ${COUNTED[field]}, without faults ${expected}`;
  return `${object} ${field}: ${short.found}, without faults ${short.expected}`;
}

export function formatControllerFinding(
  { fault, faultStep, step, differences: all }: ControllerFinding,
  steps: readonly string[],
): string[] {
  const differences = all.filter((one) => !repeatsCount(one, all));
  const stepText = (at: number): string => stepTitle(at, steps);
  const more = differences.length - DIFFERENCES_SHOWN;
  return [
    fault === undefined ? 'without any fault' : `${fault.kind}: ${describeControllerFault(fault)}`,
    `  ${faultStep === undefined || faultStep === step ? `in ${stepText(step)}` : `the place is in ${stepText(faultStep)}; in ${stepText(step)}`}:`,
    ...differences.slice(0, DIFFERENCES_SHOWN).map((difference) => `    ${describeDifference(difference)}`),
    ...(more > 0 ? [`    and ${more} more`] : []),
  ];
}

const stepTitle = (at: number, steps: readonly string[]): string =>
  `step ${at}${steps[at] === undefined ? '' : ` (${steps[at]})`}`;

/**
 * Returns true if a `created` or `deleted` difference merely repeats a missing or extra object, and so needs no line of
 * its own.
 */
function repeatsCount(difference: RunDifference, all: readonly RunDifference[]): boolean {
  const { object, field } = difference;
  if (field !== 'created' && field !== 'deleted') return false;
  const excess = ({ found, expected }: RunDifference): number => Number(found) - Number(expected);
  const sign = field === 'created' ? 1 : -1;
  return all.some((one) => one.object === object && one.field === 'count' && excess(one) === sign * excess(difference));
}

/** Formats the measured wait times, using the field names of an experiment's file. */
export function formatMeasuredTiming({ timing }: ControllerVerdict): string[] {
  const { pauseMs, retryMs, quietMs, patienceMs } = timing;
  const measured = [
    ...(pauseMs === undefined ? [] : [`the longest pause is ${seconds(pauseMs)}`]),
    ...(retryMs === undefined ? [] : [`a retry came after ${seconds(retryMs)}`]),
  ];
  if (measured.length === 0) return [];
  return [
    `${measured.join(', and ')}; so 'quiet: ${seconds(quietMs)}' and 'patience: ${seconds(patienceMs)}' were used`,
  ];
}

const seconds = (ms: number): string => `${Math.round(ms / 100) / 10}s`;
export const countPlaces = ({ length }: readonly unknown[]): string => (length === 1 ? '1 place' : `${length} places`);

/** For each reason that makes a verdict inconclusive: a short summary, then what was observed and what to change. */
const DOUBTS: Record<InconclusiveReason, (verdict: ControllerVerdict) => { summary: string; lines: string[] }> = {
  interrupted: ({ played, notPlayed }) => ({
    summary: 'it was interrupted',
    lines: [`${countPlaces(played)} played, ${notPlayed.length} left`],
  }),
  'nothing-played': ({ writes }) => ({
    summary: 'no fault was played',
    lines: [
      writes === 0
        ? "the controller wrote nothing; let the story create an object that it handles, and add a 'wait' step for the result"
        : "the story has no place for the chosen faults; name more kinds in 'faults', or leave that field out",
    ],
  }),
  disagreement: ({ disagreements, steps, timing }) => ({
    summary: 'the runs without faults disagree',
    lines: [
      ...disagreements.slice(0, DIFFERENCES_SHOWN).map(({ object, example, field, step, values }) => {
        const shown = values
          .map((value) => value.slice(0, DIFFERENT_VALUE_CHARACTERS_MAX / 4).replaceAll('\n', '\\n'))
          .join(' | ');
        return `${object}${object.includes('*') ? ` (such as ${example})` : ''} ${field} after ${stepTitle(step, steps)}: ${shown}`;
      }),
      ...(disagreements.length > DIFFERENCES_SHOWN
        ? [`and ${disagreements.length - DIFFERENCES_SHOWN} more (see --json)`]
        : []),
      timing.pauseMs === undefined
        ? `if the controller pauses, raise 'quiet' above ${seconds(timing.quietMs)}, remove it to have it measured, or add a 'wait' step`
        : "if the controller pauses, add a 'wait' step for its result; otherwise the controller has a race",
      `if this may vary, add 'ignore: [{ object: "${disagreements[0]?.object}", field: "${disagreements[0]?.field}" }]'`,
    ],
  }),
  'not-reached': ({ notReached, unconfirmed }) => ({
    summary: `${countPlaces(notReached)} not reached`,
    lines: [
      ...notReached
        .slice(0, DIFFERENCES_SHOWN)
        .map((fault) => `${fault.kind}: ${placeText(fault)} did not happen again`),
      `if the controller is slow, raise 'quiet' or add a 'wait' step; if it makes these writes only sometimes, set 'unjudgedMax: ${notReached.length + unconfirmed.length}'`,
    ],
  }),
  unconfirmed: ({ unconfirmed, notReached, steps }) => ({
    summary: `${countPlaces(unconfirmed)} with a difference in only one of three runs`,
    lines: [
      ...formatControllerFinding(unconfirmed[0]!, steps),
      `look for a race in the controller, raise 'patience', or set 'unjudgedMax: ${notReached.length + unconfirmed.length}'`,
    ],
  }),
  'not-played': ({ notPlayed }) => ({
    summary: `${countPlaces(notPlayed)} not played in time`,
    lines: ["raise --minutes or --workers, or name fewer 'faults'"],
  }),
};

/** Returns each reason for an inconclusive result, with what was observed and what to change. */
export const describeInconclusiveReasons = (verdict: ControllerVerdict, unjudgedMax: number) =>
  inconclusiveReasonsOf(verdict, unjudgedMax).map((doubt) => DOUBTS[doubt](verdict));

/** Lists the differences from the fault-free runs that the verdicts ignored. */
export function formatIgnoredDifferences(verdicts: readonly ControllerVerdict[]): string[] {
  const listed = (items: readonly string[]): string => {
    const all = [...new Set(items)];
    const more = all.length - DIFFERENCES_SHOWN;
    return `${all.slice(0, DIFFERENCES_SHOWN).join(', ')}${more > 0 ? ` and ${more} more (see --json)` : ''}`;
  };
  const leftOut = verdicts.flatMap(({ leftOut: all, disagreements }) =>
    all.filter((one) => !disagreements.some(({ object, field }) => one === `${object} ${field}`)),
  );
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
