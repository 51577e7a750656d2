/**
 * Turns a run of an application experiment into the evidence for its verdict. Pure.
 *
 * "Failed" requires that Kontiki itself worked during the run, and "passed" requires evidence that every fault of the
 * file has reached the application. Otherwise the outcome is "not judged".
 */
import type { CheckCount } from '#src/sim/check.ts';
import { formatPodFaultEffect } from '#src/base/pod-faults.ts';
import { formatTimelineSeconds } from '../timeline.ts';
import { wrapList } from '../verdict/text.ts';
import { decideVerdict, type LabEvidence, type LabVerdict } from '../verdict/verdict.ts';
import { findDuplicates, findLostWrites, findReordered, findStaleReads, type ReadAnomaly } from './anomalies.ts';
import { type ApplicationExperiment, causeInVariant } from './experiment.ts';
import { type ApplicationFaultEntry, withOverlappingFaults } from './fault-entries.ts';
import {
  type ApplicationFinding,
  countAcknowledged,
  countAudited,
  countAuditedReads,
  counted,
  countReads,
  describeMoment,
  listApplicationFindings,
  whyFaultIsUnmeasured,
  causeOfApplicationFinding,
  faultKindsOf,
  labelOfPlayedFault,
} from './findings.ts';
import { checkRegisterHistory } from './register.ts';
import type { ApplicationRun, InjectedFault } from './testbed.ts';
import { outagesOf } from './outages.ts';
import { costOfFault, formatVisitLatency } from './service/costs.ts';

/**
 * The findings that count although no fault has acted. The run has first seen that `read` prints what `write` stores, so
 * a read that is behind is the application's doing. Numbers that are twice there, or out of order, may as well come
 * from the way in which the command prints them.
 */
const FINDINGS_WITHOUT_FAULT: readonly ApplicationFinding['kind'][] = ['stale', 'not-linearizable'];

export const judgeApplicationRun = (
  experiment: ApplicationExperiment,
  run: ApplicationRun,
  { isDryRun = false } = {},
): LabVerdict => decideVerdict(applicationEvidenceOf(experiment, run, { isDryRun }), experiment.accept);

export function judgeReplayedRun(experiment: ApplicationExperiment, run: ApplicationRun): LabVerdict {
  const { doubts = [], ...evidence } = applicationEvidenceOf(experiment, run);
  const doubt = 'the finding did not show, but real programs do not repeat exactly';
  return decideVerdict({ ...evidence, doubts: [...doubts, doubt] }, experiment.accept);
}

function applicationEvidenceOf(
  experiment: ApplicationExperiment,
  run: ApplicationRun,
  { isDryRun = false } = {},
): LabEvidence {
  const { end, instrumentFailure } = run;
  const found = listFindings(experiment, run);
  const isSound = instrumentFailure === undefined && end?.outcome !== 'mistake';
  const isExplained = injectedFaultsOf(run).some(hasActed) || found.some(({ needsFault }) => !needsFault);
  const findings = isSound && isExplained ? found : [];
  const listDoubts = (): string[] => {
    if (instrumentFailure !== undefined) return [`a part of Kontiki has failed: ${instrumentFailure}`];
    if (found.length > findings.length)
      return ['no fault acted, so none explains what went wrong', ...found.map(({ finding }) => finding.message)];
    if (end !== undefined)
      return [end.outcome === 'failed' ? `the run cannot go on after this finding: ${end.reason}` : end.reason];
    return isDryRun ? [] : listLackingEvidence(experiment, run);
  };
  const hasCuts = injectedFaultsOf(run).some(({ entry }) => entry.request.kind === 'power');
  return {
    title: experiment.name,
    tookMs: run.durationMs,
    summary: isDryRun
      ? `dry run: ${experiment.visitors ? 'the service meets its goal' : 'the commands work'}, and the targets exist; no fault was injected`
      : summarizePass(experiment, run) +
        describeSparedStorage(run) +
        describeLimitsOfPass(experiment, run) +
        (injectedFaultsOf(run).some(didWithoutDns) ? '; no lookup was made while DNS was down' : ''),
    checks: isDryRun ? countDryChecks(run) : isSound ? countChecks(experiment, run) : [],
    models: hasCuts ? ['the disk in a power cut'] : [],
    findings: findings.map(({ finding }) => finding),
    mistakes: instrumentFailure === undefined && end?.outcome === 'mistake' ? [end.reason] : [],
    doubts: listDoubts(),
    notes: [...(experiment.idleNotes ?? []), ...formatUntested(experiment, run)],
    cases: run.faults.map((fault, at) => {
      const objection = whyFaultProvesNothing(fault);
      return {
        name: `fault ${at + 1}: ${labelOfPlayedFault(fault)}`,
        finding: findings.find((one) => one.fault === at)?.finding,
        skipped:
          instrumentFailure ??
          (at === run.faults.length - 1 ? end?.reason : undefined) ??
          whyFaultIsUnmeasured(experiment, run, at) ??
          (objection && `it ${objection}`),
      };
    }),
  };
}

function listFindings(experiment: ApplicationExperiment, run: ApplicationRun) {
  const found = listApplicationFindings(experiment, run).map((one) => ({
    fault: one.fault,
    needsFault: !FINDINGS_WITHOUT_FAULT.includes(one.kind),
    finding: {
      cause: causeOfApplicationFinding(experiment, run, one),
      message: one.reason,
      ...((one.kind === 'errors' || one.kind === 'latency') && { isInTable: true }),
    },
  }));
  if (run.end?.outcome !== 'failed') return found;
  const fault = run.faults.length - 1;
  const symptom = run.end.isReplicaBehind ? 'a replica left behind' : 'no recovery';
  const cause = causeInVariant(experiment, `${symptom} after ${faultKindsOf(run.faults[fault]!)}`);
  return [
    { fault, needsFault: true, finding: { cause, message: `${describeMoment(run, fault)}, ${run.end.reason}` } },
    ...found,
  ];
}

function listLackingEvidence(experiment: ApplicationExperiment, run: ApplicationRun): string[] {
  const isUndecided = experiment.client.model === 'register' && checkRegisterHistory(run).linearizable === undefined;
  return [
    ...withOverlappingFaults(experiment.faults).flatMap((entry) => whyNoEvidence(entry, run) ?? []),
    ...listUnmeasuredEntries(experiment, run),
    ...listSilentReaders(experiment, run),
    ...(isUndecided ? ['the search for an order of the operations has reached its limit; use fewer clients'] : []),
  ];
}

/** A play that Kontiki's delays have spoiled is repeated, so one that was measured is enough. */
function listUnmeasuredEntries(experiment: ApplicationExperiment, run: ApplicationRun): string[] {
  return [...Map.groupBy(run.faults.keys(), (at) => run.faults[at]!.entry)].flatMap(([{ request }, plays]) => {
    const reasons = plays.map((at) => whyFaultIsUnmeasured(experiment, run, at));
    return reasons.includes(undefined)
      ? []
      : `in ${request.kind} of ${request.target}, ${reasons[0]}; run it on a machine that is less busy`;
  });
}

const countDryChecks = (run: ApplicationRun): CheckCount[] =>
  [
    { name: 'the commands', unit: 'write', applied: countAcknowledged(run) },
    { name: 'the probe', unit: 'time', applied: run.probes.length },
    { name: 'the baseline', unit: 'request', applied: run.visits?.length ?? 0 },
  ].filter(({ applied }) => applied > 0);

/** Returns the indexes of the faults that have acted, and were measured. */
const listMeasuredFaults = (experiment: ApplicationExperiment, run: ApplicationRun): number[] =>
  run.faults.flatMap((fault, at) =>
    (hasActed(fault) || didWithoutDns(fault)) &&
    !fault.hadNoTraffic &&
    whyFaultIsUnmeasured(experiment, run, at) === undefined
      ? at
      : [],
  );

/** Counts what the checkers of anomalies.ts look at: writes and reads after the last audit are not judged. */
function countChecks(experiment: ApplicationExperiment, run: ApplicationRun): CheckCount[] {
  const { client, expect, visitors } = experiment;
  const hasSet = client.model === 'set' && client.count > 0;
  const measured = listMeasuredFaults(experiment, run).length;
  const rows: [isAsked: boolean, name: string, unit: string, applied: number][] = [
    [visitors !== undefined, 'success', 'fault', measured],
    [visitors !== undefined && visitors.goal.latencies.length > 0, 'latency', 'fault', measured],
    [hasSet, 'lostWrites', 'write', countAudited(run)],
    [client.model === 'register', 'linearizability', 'read', countReads(run)],
    [expect.staleReads !== undefined, 'staleReads', 'read', countAuditedReads(run)],
    [expect.duplicates !== undefined, 'duplicates', 'read', countReads(run)],
    [expect.reordered !== undefined, 'reordered', 'read', run.reads.filter(({ order }) => order !== undefined).length],
    [expect.outageMs !== undefined, 'outage', 'fault', measured],
    [true, 'recovery', 'fault', run.applied.recovery],
    [hasSet, 'convergence', 'time', run.applied.convergence],
    [client.check !== undefined, 'check', 'time', run.applied.check],
  ];
  return rows.flatMap(([isRequired, name, unit, applied]) => (isRequired ? { name, unit, applied, isRequired } : []));
}

export const injectedFaultsOf = ({ faults }: Pick<ApplicationRun, 'faults'>): InjectedFault[] =>
  faults.flatMap((fault) => [fault, ...fault.overlapping]);

const hasActed = ({ effects }: InjectedFault): boolean => effects.some(({ acted }) => acted);

/**
 * Other faults that meet nothing may have been aimed at the wrong port or peer. A fault of all lookups cannot be, so it has
 * shown that the Pods get through such a time without DNS. It explains no failure, though.
 */
export const didWithoutDns = ({ effects }: InjectedFault): boolean =>
  effects.length > 0 && effects.every(({ madeNoLookup }) => madeNoLookup);

const describeIdleFault = ({ effects: [first] }: InjectedFault): string =>
  `did not act${first === undefined ? '' : ` (${formatPodFaultEffect(first)[0]})`}`;

/** Says why surviving this fault proves nothing. */
export function whyFaultProvesNothing(fault: InjectedFault): string | undefined {
  if (!hasActed(fault) && !didWithoutDns(fault)) return describeIdleFault(fault);
  if (fault.hadNoTraffic) return 'met no request: its Pods get no more traffic with these visitors than without';
  if (fault.overlap === 'late') return 'began only when the fault around it had ended';
  // A Pod without any files, such as a proxy beside the database, is no evidence either way.
  if (fault.effects.some(({ data }) => data === 'reached')) return undefined;
  const unknown = fault.effects.find(({ data }) => data === 'unknown');
  if (unknown !== undefined)
    return `may have missed the application's data: a volume of ${unknown.pod} cannot be read, or has too many files`;
  const missed = fault.effects.filter(({ data }) => data === 'missed');
  if (missed.length === 0) return undefined;
  const storage = [...new Set(missed.flatMap(({ notReached }) => notReached))].join(', ');
  return storage === ''
    ? "reached none of the application's data, because its claims are empty; check where they are mounted"
    : `reached none of the application's data, which is in ${storage}; put it on a claim without a class`;
}

/** One of an entry's plays is enough: the others may have hit a replica that was idle. */
function whyNoEvidence(entry: ApplicationFaultEntry, run: ApplicationRun): string | undefined {
  const objections = injectedFaultsOf(run)
    .filter((fault) => fault.entry === entry)
    .map(whyFaultProvesNothing);
  if (objections.includes(undefined)) return undefined;
  return `${entry.request.kind} of ${entry.request.target} ${objections[0] ?? 'was not played'}`;
}

/** A client whose reads all fail cannot see a stale one. Its server is often the very one that would be behind. */
function listSilentReaders({ client, expect }: ApplicationExperiment, { reads }: ApplicationRun): string[] {
  if (client.model === 'set' && expect.staleReads === undefined) return [];
  return Array.from({ length: client.count }, (_, at) => at + 1).flatMap((reader) => {
    const own = reads.filter((read) => read.client === reader);
    return own.some(({ isOk }) => isOk)
      ? []
      : `no read of client ${reader} has succeeded: ${own.at(-1)?.summary ?? 'no answer'}`;
  });
}

/** Nothing tells which files hold the data, so a busy log on a claim can hide that they are elsewhere. */
function describeSparedStorage(run: ApplicationRun): string {
  const spared = new Set(injectedFaultsOf(run).flatMap(({ effects }) => effects.flatMap((one) => one.notReached)));
  return spared.size === 0 ? '' : `; data in ${[...spared].join(', ')} was not tested`;
}

function describeLimitsOfPass({ visitors }: ApplicationExperiment, run: ApplicationRun): string {
  const { unreached = [], leftOut = [] } = run.untested ?? {};
  const count = unreached.length + leftOut.length;
  const isAtEdge = visitors && run.faults.some((_, at) => costOfFault(visitors.goal, run, at).isAtEdge);
  return (
    (count === 0 ? '' : `; ${counted(count, 'workload')} not tested`) +
    (isAtEdge ? '; at the edge of the goal, so another run may fail' : '')
  );
}

const formatUntested = ({ visitors }: ApplicationExperiment, { untested }: ApplicationRun): string[] => [
  ...wrapList(`not tested, since ${visitors?.url} did as well while they were frozen:`, untested?.unreached ?? []),
  ...wrapList('left out:', untested?.leftOut ?? []),
];

function summarizePass(experiment: ApplicationExperiment, run: ApplicationRun): string {
  const { visitors, client } = experiment;
  if (visitors === undefined) return summarizeCommands(experiment, run);
  const costs = listMeasuredFaults(experiment, run).map((at) => costOfFault(visitors.goal, run, at));
  const sum = (name: 'failed' | 'requests'): number => costs.reduce((all, cost) => all + cost[name], 0);
  const worstMs = Math.ceil(Math.max(0, ...costs.map(({ latencyMs }) => latencyMs['p99']!)));
  const own = `${sum('failed')} of ${sum('requests')} requests failed in ${counted(costs.length, 'fault')}; worst p99 ${formatVisitLatency(visitors.goal, worstMs)}`;
  return client.count === 0 ? own : `${own}; ${summarizeCommands(experiment, run)}`;
}

function summarizeCommands({ client, expect }: ApplicationExperiment, run: ApplicationRun): string {
  const faults = counted(
    injectedFaultsOf(run).filter((fault) => whyFaultProvesNothing(fault) === undefined).length,
    'fault',
  );
  const outage = `longest outage ${formatTimelineSeconds(Math.max(...outagesOf(run)))}`;
  if (client.count === 0) return `recovered from ${faults}; ${outage}`;
  const writes = `${(client.model === 'set' ? countAudited : countAcknowledged)(run)} acknowledged writes`;
  if (client.model === 'register')
    return `${writes} and ${countReads(run)} reads are ${checkRegisterHistory(run).linearizable ? '' : 'not '}linearizable in ${faults}; ${outage}`;
  const countNumbers = (found: readonly ReadAnomaly[]): number => found.flatMap(({ numbers }) => numbers).length;
  return [
    `${[...findLostWrites(run).values()].flat().length} of ${writes} lost in ${faults}`,
    ...(expect.staleReads === undefined
      ? []
      : [`${findStaleReads(run).length} of ${countAuditedReads(run)} reads stale`]),
    ...(expect.duplicates === undefined ? [] : [`${countNumbers(findDuplicates(run))} duplicated`]),
    ...(expect.reordered === undefined ? [] : [`${countNumbers(findReordered(run))} reordered`]),
    outage,
  ].join('; ');
}
