/**
 * The findings of an experiment on an application: the anomalies and outages that exceed the file's `expect`. This file
 * lists and describes them. Pure.
 */
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { formatTimelineSeconds } from '../timeline.ts';
import {
  findDuplicates,
  findLostWrites,
  findReordered,
  findStaleReads,
  type ReadAnomaly,
  stalenessMsOf,
} from './anomalies.ts';
import { type ApplicationExperiment, causeInVariant } from './experiment.ts';
import { describeFaultTarget, withOverlappingFaults } from './fault-entries.ts';
import { type ClientRead, endOfAttempt, wasAcknowledgedBefore } from './history.ts';
import { formatNumberRanges } from './number-ranges.ts';
import { checkRegisterHistory } from './register.ts';
import type { ApplicationRun, InjectedFault, PlayedApplicationFault } from './testbed.ts';
import { outagesOf } from './outages.ts';
import { costOfFault } from './service/costs.ts';
import type { ServiceGoal } from './service/service.ts';

export interface ApplicationFinding {
  kind:
    | 'lost'
    | 'invented'
    | 'stale'
    | 'duplicated'
    | 'reordered'
    | 'not-linearizable'
    | 'outage'
    | 'errors'
    | 'latency';
  /** The index of the fault before it; -1 before the first. */
  fault: number;
  reason: string;
  /** When a read showed it. */
  atMs?: number;
}

/** Lists what the run did against its expectations. */
export function listApplicationFindings(
  { client, expect, visitors }: Pick<ApplicationExperiment, 'client' | 'expect' | 'visitors'>,
  run: ApplicationRun,
): ApplicationFinding[] {
  return [
    ...(client.model === 'register' ? registerFindings(run) : setFindings(expect, run)),
    ...inventedFindings(run),
    ...outageFindings(expect.outageMs, run),
    ...(visitors === undefined ? [] : goalFindings(visitors.goal, run)),
  ];
}

/** Losses and outages are found for each fault. Of the others a run names only the first, so their causes have no fault. */
export function causeOfApplicationFinding(
  experiment: ApplicationExperiment,
  run: ApplicationRun,
  { kind, fault }: ApplicationFinding,
): string {
  if (kind === 'errors' || kind === 'latency')
    return causeInVariant(experiment, `${CAUSES[kind]} after ${labelOfFaultEntry(run.faults[fault]!)}`);
  const after = kind === 'lost' || kind === 'outage' ? ` after ${faultKindsOf(run.faults[fault]!)}` : '';
  return causeInVariant(experiment, CAUSES[kind] + after);
}

const CAUSES: Record<ApplicationFinding['kind'], string> = {
  lost: 'lost writes',
  invented: 'invented numbers',
  stale: 'stale reads',
  duplicated: 'duplicates',
  reordered: 'reordered writes',
  'not-linearizable': 'not linearizable',
  outage: 'a long outage',
  errors: 'failed requests',
  latency: 'slow requests',
};

export const faultKindsOf = ({ entry }: PlayedApplicationFault): string =>
  [...new Set(withOverlappingFaults([entry]).map(({ request }) => request.kind))].join(' and ');

/** For example `delete deployment/web`: as the file has it, without the generated name of a Pod. */
export const labelOfFaultEntry = (fault: PlayedApplicationFault): string => {
  const { request, distinctions = [] } = fault.entry;
  return [faultKindsOf(fault), describeFaultTarget(request), ...distinctions].join(' ');
};

/** Lists the findings that the file does not accept. The first of them ends a run. */
export const listOpenFindings = (experiment: ApplicationExperiment, run: ApplicationRun): ApplicationFinding[] =>
  listApplicationFindings(experiment, run).filter(
    (one) => !matchesAnyWildcard(experiment.accept, causeOfApplicationFinding(experiment, run, one)),
  );

function setFindings(expect: ApplicationExperiment['expect'], run: ApplicationRun): ApplicationFinding[] {
  const lost = run.faults.map((_, fault) => fault).map(lostByFault(run));
  const findings = (lost.flat().length > expect.lostWrites ? lost : []).flatMap(
    (numbers, fault): ApplicationFinding[] => {
      const count = `${numbers.length} of ${countAudited(run)} acknowledged writes lost`;
      return numbers.length === 0
        ? []
        : [{ kind: 'lost', fault, reason: `${count} ${describeMoment(run, fault)}: ${formatNumberRanges(numbers)}` }];
    },
  );
  const add = (kind: ApplicationFinding['kind'], { read }: ReadAnomaly, what: string, detail: string): void => {
    const fault = faultBefore(run, read);
    findings.push({ kind, fault, atMs: read.atMs, reason: `${what}, first ${describeMoment(run, fault)}: ${detail}` });
  };
  const stale = expect.staleReads === undefined ? [] : findStaleReads(run);
  if (stale.length > (expect.staleReads ?? 0)) {
    const first = stale[0]!;
    const age = `${Math.round(stalenessMsOf(run, first))} ms`;
    const detail = `${describeRead(first.read)} lacks ${formatNumberRanges(first.numbers)}, acknowledged up to ${age} before it`;
    add('stale', first, `${stale.length} of ${countAuditedReads(run)} reads stale`, detail);
  }
  for (const [kind, allowed, find] of [
    ['duplicated', expect.duplicates, findDuplicates],
    ['reordered', expect.reordered, findReordered],
  ] as const) {
    const found = allowed === undefined ? [] : find(run);
    const numbers = found.flatMap((one) => one.numbers).sort((a, b) => a - b);
    if (numbers.length > (allowed ?? 0))
      add(kind, found[0]!, `${counted(numbers.length, 'write')} ${kind}`, formatNumberRanges(numbers));
  }
  return findings;
}

/** Before the first fault, such a read shows a mistake in the command. */
function inventedFindings(run: ApplicationRun): ApplicationFinding[] {
  const read = run.reads.find((one) => one.invented !== undefined && faultBefore(run, one) >= 0);
  if (read === undefined) return [];
  const fault = faultBefore(run, read);
  const reason = `a wrong answer ${describeMoment(run, fault)}: ${describeRead(read)} printed ${read.invented}, which nobody has written`;
  return [{ kind: 'invented', fault, atMs: read.atMs, reason }];
}

function registerFindings(run: ApplicationRun): ApplicationFinding[] {
  const verdict = checkRegisterHistory(run);
  if (verdict.linearizable !== false) return [];
  const { read } = verdict;
  const fault = faultBefore(run, read);
  const own = run.writes[read.value! - 1];
  const isNewer = (atMs: number): boolean => own === undefined || wasAcknowledgedBefore(own, atMs);
  const newer = run.writes.findLastIndex((write) => wasAcknowledgedBefore(write, read.atMs) && isNewer(write.atMs)) + 1;
  const why =
    newer > 0 ? `although the later write ${newer} was acknowledged before it` : 'which contradicts earlier reads';
  const reason = `not linearizable ${describeMoment(run, fault)}: ${describeRead(read)} gave ${read.value || 'nothing'}, ${why}`;
  return [{ kind: 'not-linearizable', fault, atMs: read.atMs, reason }];
}

function outageFindings(allowedMs: number | undefined, run: ApplicationRun): ApplicationFinding[] {
  return outagesOf(run).flatMap((outageMs, fault): ApplicationFinding[] => {
    if (allowedMs === undefined || outageMs <= allowedMs) return [];
    const outage = `${formatTimelineSeconds(outageMs)} ${describeMoment(run, fault)}${describeRestartTime(run.faults[fault]!)}`;
    return [
      { kind: 'outage', fault, reason: `an outage of ${outage}; expected at most ${formatTimelineSeconds(allowedMs)}` },
    ];
  });
}

function goalFindings(goal: ServiceGoal, run: ApplicationRun): ApplicationFinding[] {
  return run.faults.flatMap((played, fault) => {
    // A run that was cut short has only a part of this fault's requests.
    if (played.recoveredMs === undefined) return [];
    const { misses } = costOfFault(goal, run, fault);
    return misses.map(({ kind, text }) => ({
      kind,
      fault,
      reason: `in fault ${fault + 1} (${labelOfFaultEntry(played)}), ${text}`,
    }));
  });
}

export const isFindingOfVisitors = ({ visitors }: ApplicationExperiment, { kind }: ApplicationFinding): boolean =>
  visitors !== undefined && (kind === 'errors' || kind === 'latency' || kind === 'outage');

/** Says why it is open whether a fault was within the expectations: they hold only if Kontiki's delays have hidden nothing. */
export function whyFaultIsUnmeasured(
  { visitors, expect }: ApplicationExperiment,
  run: ApplicationRun,
  at: number,
): string | undefined {
  if (visitors !== undefined && !costOfFault(visitors.goal, run, at).isJudged)
    return 'Kontiki itself was late for too many requests';
  if (expect.outageMs === undefined) return undefined;
  const leastMs = outagesOf(run)[at]!;
  const mostMs = outagesOf(run, { withStalls: true })[at]!;
  if (leastMs > expect.outageMs || mostMs <= expect.outageMs) return undefined;
  return `Kontiki itself held up the clients for ${formatTimelineSeconds(mostMs - leastMs)}`;
}

/** Returns the function that gives the numbers lost after a fault, by its index. */
export function lostByFault(run: ApplicationRun): (fault: number) => number[] {
  const lost = findLostWrites(run);
  return (fault) => lost.get(fault + 1) ?? [];
}

/**
 * An outage after a kill or a power cut includes the time that Kontiki takes, which is not the application's.
 * The restart is seen in the Pod's status, so it may seem to end a moment after the outage.
 */
export const describeRestartTime = ({ entry, fromMs, toMs, restartedMs }: InjectedFault): string =>
  restartedMs === undefined
    ? ''
    : ` (Kontiki's restart: ${formatTimelineSeconds(restartedMs - (entry.request.forMs > 0 ? toMs : fromMs))})`;

export const countAcknowledged = ({ writes }: ApplicationRun): number => writes.filter(({ isOk }) => isOk).length;
/** The writes that were looked for. The clients go on writing during and after the last audit. */
export const countAudited = ({ writes, audits }: ApplicationRun): number =>
  writes.filter((one) => wasAcknowledgedBefore(one, audits.at(-1)?.sinceMs ?? -Infinity)).length;
/** Only an audit tells a stale read from a lost write. */
export const countAuditedReads = ({ reads, audits }: ApplicationRun): number =>
  reads.slice(0, audits.at(-1)?.read ?? 0).filter(({ isOk }) => isOk).length;
export const countReads = ({ reads }: ApplicationRun): number => reads.filter(({ isOk }) => isOk).length;
export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

/** For example `power redis-0`. */
export const labelOfInjectedFault = ({ entry, pods, nodes }: InjectedFault): string =>
  `${entry.request.kind} ${nodes?.join() ?? (pods.length === 1 ? pods[0]!.replace(/^default\//, '') : entry.request.target)}`;

const OVERLAP_WORDS = { meanwhile: 'meanwhile', inRecovery: 'in its recovery', late: 'afterwards' };

/** For example `isolate redis-2, meanwhile power redis-0`. */
export const labelOfPlayedFault = (fault: PlayedApplicationFault): string =>
  [
    labelOfInjectedFault(fault),
    ...fault.overlapping.map((one) => `${OVERLAP_WORDS[one.overlap!]} ${labelOfInjectedFault(one)}`),
  ].join(', ');

export const describeMoment = ({ faults }: ApplicationRun, fault: number): string =>
  fault < 0 ? 'without any fault' : `after fault ${fault + 1} (${labelOfPlayedFault(faults[fault]!)})`;

const faultBefore = ({ faults }: ApplicationRun, read: ClientRead): number =>
  faults.findLastIndex(({ fromMs }) => fromMs < endOfAttempt(read));

const describeRead = ({ client, atMs }: ClientRead): string =>
  `the read ${client === 0 ? '' : `of client ${client} `}at ${formatTimelineSeconds(atMs)}`;
