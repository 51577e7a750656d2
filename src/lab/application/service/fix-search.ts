/**
 * Searches for manifest changes ("fixes") with which a service survives the faults that it has failed, in the cluster
 * of the failed run. In each round, every workload that still fails a fault gets one more fix, and those faults are
 * injected again. A fix stays only if it has helped.
 * Read next: src/lab/manifests/fixes.ts (what is tried), fix-text.ts.
 */
import { emptyPatchOf, mergePatches, type ObjectPatch } from '#src/lab/manifests/patches.ts';
import { namesPods } from '#src/base/fault-request.ts';
import type { ApplicationExperiment } from '../experiment.ts';
import type { ApplicationFaultEntry } from '../fault-entries.ts';
import {
  isFindingOfVisitors,
  labelOfFaultEntry,
  listApplicationFindings,
  listOpenFindings,
  whyFaultIsUnmeasured,
} from '../findings.ts';
import type { ApplicationRun, ApplicationTestbed } from '../testbed.ts';
import { whyFaultProvesNothing } from '../verdict.ts';
import { costOfPlays, hasAccidentGoal } from './costs.ts';
import {
  adviseOn,
  keepsOwnData,
  SECOND_REPLICA,
  SERVICE_FIXES,
  type ServiceFix,
  takesFixes,
} from '#src/lab/manifests/fixes.ts';
import { type ApplicationWorkload, labelOfWorkload } from '#src/lab/manifests/workloads.ts';

/** A fix that has not helped is tried again after another one has. */
const ROUNDS_MAX = SERVICE_FIXES.length + 1;

export interface FaultOutcome {
  /** `edge` has passed with failed requests that could have been too many. */
  state: 'failed' | 'edge' | 'passed';
  requests: number;
  failed: number;
}

export interface FixReport {
  workload: string;
  /** The sentences of those that have helped, and their parts of objects. */
  fixes: string[];
  patch: ObjectPatch[];
  faults: { fault: string; before: FaultOutcome; after?: FaultOutcome }[];
  /** What is needed against the faults that still fail. */
  advice?: string;
}

export interface FixSearchHost {
  experiment: ApplicationExperiment;
  testbed: ApplicationTestbed;
  /** The experiment's own patch, which stays in force. */
  basePatch: readonly ObjectPatch[];
  play(entries: ApplicationFaultEntry[]): Promise<ApplicationRun>;
  show(line: string): void;
}

interface FixSubject {
  workload: ApplicationWorkload;
  faults: Map<ApplicationFaultEntry, FixReport['faults'][number]>;
  kept: Map<ServiceFix, ObjectPatch[]>;
  useless: Set<ServiceFix>;
}

/** `unfinished` says why some fixes were not tried. It never rejects, since the verdict stands without fixes. */
export async function searchForFixes(
  host: FixSearchHost,
  run: ApplicationRun,
): Promise<{ reports: FixReport[]; unfinished?: string }> {
  const subjects: FixSubject[] = [];
  try {
    subjects.push(...(await findSubjects(host, run)));
    const touched: ObjectPatch[] = [];
    for (let round = 1; await playRound(host, subjects, touched); round += 1)
      if (round === ROUNDS_MAX) throw new Error(`${ROUNDS_MAX} rounds were not enough`);
    return { reports: subjects.map((one) => reportOf(one, { isComplete: true })) };
  } catch (error) {
    return {
      reports: subjects.map((one) => reportOf(one, { isComplete: false })),
      unfinished: (error as Error).message,
    };
  }
}

/** Returns undefined if no play of the fault was measured. */
function outcomeOf(
  experiment: ApplicationExperiment,
  run: ApplicationRun,
  entry: ApplicationFaultEntry,
): FaultOutcome | undefined {
  const { goal } = experiment.visitors!;
  const plays = run.faults.flatMap((fault, at) =>
    fault.entry === entry && fault.recoveredMs !== undefined && whyFaultIsUnmeasured(experiment, run, at) === undefined
      ? at
      : [],
  );
  if (plays.length === 0) return undefined;
  const { requests, failed, isAtEdge } = costOfPlays(goal, run, plays);
  if (listApplicationFindings(experiment, run).some(({ fault }) => plays.includes(fault)))
    return { state: 'failed', requests, failed };
  if (plays.every((at) => whyFaultProvesNothing(run.faults[at]!) !== undefined)) return undefined;
  const isEdge = isAtEdge && !hasAccidentGoal(goal, run.faults[plays[0]!]!);
  return { state: isEdge ? 'edge' : 'passed', requests, failed };
}

async function findSubjects({ experiment, testbed }: FixSearchHost, run: ApplicationRun): Promise<FixSubject[]> {
  const workloads = (await testbed.workloads()).filter(({ leftOut }) => leftOut === undefined);
  const subjects = workloads.map((workload): FixSubject => ({
    workload,
    faults: new Map(),
    kept: new Map(),
    useless: new Set(),
  }));
  const open = listOpenFindings(experiment, run).filter((one) => isFindingOfVisitors(experiment, one));
  for (const played of run.faults) {
    const { entry } = played;
    const before = outcomeOf(experiment, run, entry);
    const isOpen = open.some(({ fault }) => run.faults[fault]!.entry === entry);
    if (before === undefined || entry.request.aim === 'command' || !(isOpen || before.state === 'edge')) continue;
    const { target, namespace } = entry.request;
    const hit = (await testbed.podsOf(namesPods(entry.request) ? target : '', namespace)).map(({ name }) => name);
    for (const { workload, faults } of subjects)
      if (workload.pods?.some(({ metadata: { name = '' } }) => hit.includes(name)))
        faults.set(entry, { fault: labelOfFaultEntry(played), before });
  }
  return subjects.filter(({ faults }) => faults.size > 0);
}

const openEntriesOf = ({ faults }: FixSubject): ApplicationFaultEntry[] =>
  [...faults].flatMap(([entry, { before, after = before }]) => (after.state === 'passed' ? [] : entry));

function nextFixOf(subject: FixSubject): { fix: ServiceFix; patch: ObjectPatch[] } | undefined {
  const { kept, useless } = subject;
  const workload = { ...subject.workload, ...(kept.has(SECOND_REPLICA) && { replicas: 2 }) };
  // A rollout would run a second Pod beside the only one that has the data: on the same files, or with none.
  if (!takesFixes(workload) || (workload.replicas === 1 && keepsOwnData(workload))) return undefined;
  // With one replica, nothing but a second one helps against its loss.
  const kinds = openEntriesOf(subject).map(({ request }) => request.kind);
  return SERVICE_FIXES.filter((fix) => !kept.has(fix) && !useless.has(fix))
    .filter((fix) =>
      fix.against.some(
        (kind) => kinds.includes(kind) && (workload.replicas > 1 || kind === 'rollout' || fix === SECOND_REPLICA),
      ),
    )
    .map((fix) => ({ fix, patch: fix.patchOf(workload) }))
    .find(({ patch }) => patch.length > 0);
}

/** Returns false if nothing was left to try. `touched` has the objects of earlier rounds, without their fields. */
async function playRound(
  host: FixSearchHost,
  subjects: readonly FixSubject[],
  touched: ObjectPatch[],
): Promise<boolean> {
  const trials = subjects.flatMap((subject) => {
    const next = nextFixOf(subject);
    if (next === undefined) return [];
    return {
      subject,
      ...next,
      entries: openEntriesOf(subject).filter(({ request }) => next.fix.against.includes(request.kind)),
    };
  });
  if (trials.length === 0) return false;
  for (const { subject, fix } of trials)
    host.show(`trying on ${labelOfWorkload(subject.workload)}: ${fix.sentence.replace(/,.*/, '')}`);
  const parts = [...subjects.flatMap(({ kept }) => [...kept.values()].flat()), ...trials.flatMap(({ patch }) => patch)];
  touched.push(...parts.map(emptyPatchOf));
  await host.testbed.patch(mergePatches([...host.basePatch, ...touched, ...parts]));
  const run = await host.play([...new Set(trials.flatMap(({ entries }) => entries))]);
  const trouble = run.instrumentFailure ?? run.end?.reason;
  if (trouble !== undefined) throw new Error(trouble);
  for (const { subject, fix, patch, entries } of trials) {
    const results = entries.flatMap((entry) => {
      const row = subject.faults.get(entry)!;
      const now = outcomeOf(host.experiment, run, entry);
      return now === undefined ? [] : { row, now, was: row.after ?? row.before };
    });
    if (results.length === 0) throw new Error('this machine is too busy to measure them');
    if (!results.some(({ was, now }) => hasImproved(was, now))) {
      subject.useless.add(fix);
      continue;
    }
    subject.kept.set(fix, patch);
    subject.useless.clear();
    for (const { row, now } of results) row.after = now;
  }
  return true;
}

const hasImproved = (was: FaultOutcome, now: FaultOutcome): boolean =>
  now.state === 'passed' || now.failed / now.requests < was.failed / was.requests / 2;

function reportOf(subject: FixSubject, { isComplete }: { isComplete: boolean }): FixReport {
  const { workload, faults, kept } = subject;
  const kinds = [...faults].flatMap(([{ request }, { before, after = before }]) =>
    after.state === 'failed' ? request.kind : [],
  );
  const replicas = kept.has(SECOND_REPLICA) ? 2 : workload.replicas;
  return {
    workload: labelOfWorkload(workload),
    fixes: [...kept.keys()].map(({ sentence }) => sentence),
    patch: mergePatches([...kept.values()].flat()),
    faults: [...faults.values()],
    ...(kinds.length > 0 &&
      (isComplete || nextFixOf(subject) === undefined) && { advice: adviseOn({ ...workload, replicas }, kinds) }),
  };
}
