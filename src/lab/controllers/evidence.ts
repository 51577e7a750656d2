/**
 * Converts the observations of a fault-injection experiment on a controller into the verdict format of all experiments.
 * Pure.
 */
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { decideVerdict, type ExaminedCase, type LabFinding, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import type { ControllerVariant } from './experiment.ts';
import type { PlannedControllerFault } from './faults.ts';
import {
  countPlaces,
  describeControllerFault,
  describeDifference,
  describeInconclusiveReasons,
  formatControllerFinding,
  formatIgnoredDifferences,
  formatMeasuredTiming,
} from './text.ts';
import { causeOfDifference } from './trace.ts';
import type { ControllerFinding, ControllerVerdict } from './verdict.ts';

export interface ControllerJudging {
  variant: ControllerVariant;
  title?: string;
  tookMs?: number;
  unjudgedMax?: number;
  accept?: readonly string[];
  doubts?: readonly string[];
  /** The command that replays each finding. */
  again?: ReadonlyMap<ControllerFinding, string>;
}

export function judgeControllerTrial(seen: ControllerVerdict, judging: ControllerJudging): LabVerdict {
  const { variant, title = variant.name, tookMs = 0, unjudgedMax = 0, accept = [] } = judging;
  const { expect, faults, namesFaults = false } = variant;
  const found = new Map(seen.findings.map((one) => [one.fault, findingOf(one, seen, judging)]));
  const kinds = seen.findings.map(({ fault }) => fault?.kind);
  // A variant with a planted mistake passes by being caught, whatever else that mistake causes.
  const isPlanted = expect.length > 0 && !kinds.includes(undefined);
  const missing = isPlanted ? expect.filter((kind) => !kinds.includes(kind)) : [];
  const isCaught = isPlanted && missing.length === 0 && !seen.isInterrupted;
  // Without any fault to play, as in the replay of a finding that needed none, the invariants alone decide.
  const inconclusive =
    isCaught || (faults.length === 0 && !seen.isInterrupted) ? [] : describeInconclusiveReasons(seen, unjudgedMax);
  const unmet = inconclusive.length > 0 ? [] : missing;
  const ended = [...found.values()].filter(({ cause }) => matchesAnyWildcard(accept, cause));
  const unjudged = [...seen.notReached, ...seen.unconfirmed];
  const allowed = unjudged.length === 0 ? '' : `; ${countPlaces(unjudged)} not judged, as 'unjudgedMax' allows`;
  const evidence = {
    title,
    tookMs,
    summary: isPlanted
      ? `findings as expected, with ${expect.join(', ')}`
      : `no ${seen.accepted.length > 0 ? 'new ' : ''}finding${allowed}`,
    findings: [
      ...found.values(),
      ...seen.accepted.map((cause) => ({ cause, message: cause })),
      ...unmet.map((kind) => ({
        cause: `no finding with ${kind}`,
        message: `expected a finding with ${kind}, and there is none`,
      })),
    ],
    doubts: [
      ...(judging.doubts ?? []),
      ...inconclusive.map(({ summary }) => summary),
      ...ended.map(({ cause }) => `a run cannot go on after '${cause}', so its later steps are unknown`),
    ],
    checks: [
      ...faults.map((kind) => ({
        name: `same objects after ${kind}`,
        unit: 'run',
        applied: seen.played.filter((fault) => fault.kind === kind).length,
        whyNot: 'no place for that fault was reached',
        isRequired: namesFaults && !isCaught,
      })),
      ...seen.checks,
    ],
    models: seen.models,
    notes: [
      ...inconclusive.flatMap(({ lines }) => lines),
      `${seen.writes} writes; ${seen.references} runs without faults; ${seen.findings.filter(({ fault }) => fault !== undefined).length} of ${seen.played.length} runs with a fault differ; ${(tookMs / 1000).toFixed(1)} s`,
      ...formatMeasuredTiming(seen),
      ...formatIgnoredDifferences([seen]),
    ],
    cases: casesOf(seen, found),
  };
  return decideVerdict(evidence, [...accept, ...(isPlanted ? [...found.values()].map(({ cause }) => cause) : [])]);
}

function findingOf(finding: ControllerFinding, { steps }: ControllerVerdict, { again }: ControllerJudging): LabFinding {
  const [cause = '', ...others] = new Set(finding.differences.map((one) => causeOfDifference(one, finding.fault)));
  const also = others.length === 0 ? [] : [`further causes: ${others.map((one) => JSON.stringify(one)).join(', ')}`];
  return {
    cause,
    message: describeDifference(finding.differences[0]!),
    lines: [...formatControllerFinding(finding, steps), ...also],
    ...(again?.has(finding) && { again: again.get(finding)! }),
  };
}

function casesOf(seen: ControllerVerdict, found: ReadonlyMap<unknown, LabFinding>): ExaminedCase[] {
  const caseOf = (fault: PlannedControllerFault, skipped?: string): ExaminedCase => ({
    name: `${fault.kind}: ${describeControllerFault(fault)}`,
    finding: found.get(fault),
    skipped,
  });
  const unconfirmed = new Set(seen.unconfirmed.map(({ fault }) => fault));
  return [
    ...seen.played.map((fault) =>
      caseOf(fault, unconfirmed.has(fault) ? 'a difference showed in only one of three runs' : undefined),
    ),
    ...seen.notReached.map((fault) => caseOf(fault, 'the place was not reached')),
    ...seen.notPlayed.map((fault) => caseOf(fault, 'the place was not played')),
  ];
}
