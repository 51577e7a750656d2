/**
 * After a service has failed an experiment, runs the search for manifest changes that fix it (fix-search.ts) in the
 * same cluster, and saves them as a patch.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { ApplicationExperiment, ApplicationVariant } from '../experiment.ts';
import { counted, isFindingOfVisitors, listOpenFindings } from '../findings.ts';
import { playApplication } from '../run.ts';
import { scheduleApplicationFaults } from '../schedule.ts';
import type { ApplicationRun, ApplicationTestbed } from '../testbed.ts';
import { formatFaultProgress } from '../text.ts';
import { formatCostTable } from './cost-table.ts';
import { type FixReport, searchForFixes } from './fix-search.ts';
import { formatFixPatch, formatFixReports } from './fix-text.ts';

/** Only the visitors' goal may have been missed. After any other failure, the application is no longer as it was installed. */
export const areFixesWorthTrying = (experiment: ApplicationExperiment, run: ApplicationRun): boolean =>
  run.end === undefined &&
  experiment.client.count === 0 &&
  listOpenFindings(experiment, run).every((one) => isFindingOfVisitors(experiment, one));

/** For the estimate: a fix is proved by one to three plays of each fault that has failed. */
const PLAYS_OF_A_PROOF = 2;
/** The visitors count as served if this many requests in a row have succeeded. */
const SERVED_VISITS = 40;

function timeOfOpenFaultsMs(experiment: ApplicationExperiment, run: ApplicationRun): number {
  const open = new Set(listOpenFindings(experiment, run).map(({ fault }) => run.faults[fault]!));
  return (
    PLAYS_OF_A_PROOF * [...open].reduce((sum, { fromMs, toMs, recoveredMs = toMs }) => sum + recoveredMs - fromMs, 0)
  );
}

/** Says what is needed where the service stayed down after a fault. No fix can be tried then, since it is no longer as it was installed. */
export function adviseOnMissedRecovery(
  { visitors }: ApplicationExperiment,
  { end, faults, visits = [] }: ApplicationRun,
): string[] {
  const last = faults.at(-1);
  const latest = visits.findLast(({ isOk }) => !isOk) ?? visits.at(-1);
  if (visitors === undefined || end?.outcome !== 'failed' || last === undefined || latest === undefined) return [];
  if (last.recoveredMs !== undefined) return [];
  const { kind, target } = last.entry.request;
  const ifUnserved =
    latest.latencyMs >= visitors.goal.timeoutMs
      ? 'requests still hang: the programs need timeouts on their connections, and must drop requests whose clients have left'
      : `those that call ${target} must connect again after an error, and what it keeps must be on a claim, or be set up again by each new Pod`;
  // The visitors may be well while a member does not return, or while a share of them fails.
  const isServed = visits.slice(-SERVED_VISITS).every(({ isOk }) => isOk);
  const needs = isServed
    ? `requests succeed, but ${target} is not as before; if a Pod needs its earlier data to start, put that on a claim`
    : ifUnserved;
  return [`to recover from the ${kind}: ${needs}`, ''];
}

export async function tryFixes(
  setup: {
    seed: number;
    experiment: ApplicationExperiment;
    variant: ApplicationVariant;
    signal: AbortSignal;
    testbed: ApplicationTestbed;
    show: (line: string) => void;
    savePatch: (text: string) => Promise<string[]>;
  },
  run: ApplicationRun,
): Promise<{ reports: FixReport[]; lines: string[] }> {
  const { experiment, variant, testbed, signal, seed, show } = setup;
  // The trials take minutes, and the table need not wait for them.
  const minutes = Math.ceil(timeOfOpenFaultsMs(experiment, run) / 60_000);
  const lead = [
    '',
    ...formatCostTable(experiment, run),
    '',
    `looking for fixes, in a few rounds of up to about ${counted(minutes, 'minute')}; Ctrl-C ends that, and keeps the verdict`,
  ];
  const showTrial = (line: string): void => [...lead.splice(0), line].forEach((one) => show(one));
  // A fix is compared with the run at that run's rate.
  const visitors = { ...experiment.visitors!, rate: run.loweredRate ?? experiment.visitors!.rate, lowerRates: [] };
  const play = (faults: ApplicationExperiment['faults']): Promise<ApplicationRun> =>
    playApplication({ ...experiment, visitors, faults }, testbed, {
      plan: () => scheduleApplicationFaults({ ...experiment, faults }, seed),
      until: 'faults',
      signal,
      onWait: (line) => show(`  ${line}`),
      onFault: (soFar) => show(`  ${formatFaultProgress(experiment, soFar)}`),
    }).then((trial) => ({ ...trial, loweredRate: run.loweredRate }));
  const { reports, unfinished } = await searchForFixes(
    { experiment, testbed, basePatch: variant.patch, play, show: showTrial },
    run,
  );
  const saved = reports.some(({ patch }) => patch.length > 0)
    ? await setup
        .savePatch(formatFixPatch(reports, variant.patch))
        .catch((error: unknown) => [`the patch could not be saved: ${errorMessageOf(error)}`])
    : [];
  const lines = [
    ...formatFixReports(reports),
    ...(unfinished ? [`not all fixes were tried: ${unfinished}`] : []),
    ...saved,
  ];
  return { reports, lines: [...lines, ''] };
}
