/** Plays and judges one variant with one seed. After a failure it saves the evidence, and may shrink the schedule. */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { ApplicationExperiment, ApplicationVariant } from './experiment.ts';
import { withOverlappingFaults } from './fault-entries.ts';
import { counted } from './findings.ts';
import { applicationResultAsJson } from './result-json.ts';
import { RUN_END_CODES } from './run-control.ts';
import { type ApplicationRunOptions, playApplication } from './run.ts';
import { formatScheduleAsYaml, scheduleApplicationFaults, type ScheduledFault } from './schedule.ts';
import { formatShrunkSchedule, shrinkApplicationSchedule } from './shrink.ts';
import { type ApplicationRun, unplayedApplicationRun, type ApplicationTestbed } from './testbed.ts';
import { type ApplicationResult, formatFaultProgress } from './text.ts';
import { judgeApplicationRun } from './verdict.ts';
import { adviseOnMissedRecovery, areFixesWorthTrying, tryFixes } from './service/fix-run.ts';
import type { FixReport } from './service/fix-search.ts';
import { wrapList } from '../verdict/text.ts';

export interface VariantRunPorts {
  nowMs(): number;
  warn(line: string): void;
  /** Runs `work` in a new cluster that has the application, and removes that. */
  withTestbed(
    onWait: ApplicationRunOptions['onWait'],
    work: (testbed: ApplicationTestbed, save: SaveEvidence) => Promise<ApplicationRun>,
  ): Promise<ApplicationRun>;
}

/** Returns the lines that say what was saved. */
type SaveEvidence = (of: { run: ApplicationRun; history: object; folder: string }) => Promise<string[]>;

export interface VariantRunOptions {
  title: string;
  seed: number;
  isDryRun: boolean;
  /** How often each smaller schedule is tried; 0 for no shrinking. */
  shrinkRuns: number;
  /** Where the evidence of a failure goes; undefined in a replay, which leaves that of the first run as it is. */
  evidence: { folder: string; saveFinding: (cause: string, folder?: string) => Promise<string> } | undefined;
  /** Writes the fixes that have helped, and returns the lines that say how to use them. Without it, none are tried. */
  savePatch?: ((text: string) => Promise<string[]>) | undefined;
  progress: (line: string) => void;
}

export async function playApplicationVariant(
  setup: {
    experiment: ApplicationExperiment;
    variant: ApplicationVariant;
    signal: AbortSignal;
    ports: VariantRunPorts;
  },
  options: VariantRunOptions,
): Promise<ApplicationResult> {
  const { experiment, variant, signal, ports } = setup;
  const { title, seed, isDryRun, shrinkRuns, evidence, progress } = options;
  const startedMs = ports.nowMs();
  let schedule: ScheduledFault[] = [];
  const afterwards: string[] = [];
  let again: string | undefined;
  let fixes: FixReport[] | undefined;
  const show = (line: string): void => progress(`  ${line}`);
  progress(`${title}: starting a cluster`);
  const run = await playInNewCluster(
    setup,
    {
      plan: (faults) => (schedule = scheduleApplicationFaults({ ...experiment, faults }, seed)),
      until: isDryRun ? 'targets' : undefined,
      signal,
      onWait: show,
      onFault: (soFar) => show(formatFaultProgress(experiment, soFar)),
    },
    async (played, save, testbed) => {
      const verdict = judgeApplicationRun(experiment, played, { isDryRun });
      if (verdict.outcome !== 'failed' || evidence === undefined) return;
      const history = applicationResultAsJson(experiment, {
        variant: variant.name,
        seed,
        run: played,
        verdict,
        afterwards,
      });
      const { folder, saveFinding } = evidence;
      try {
        again = await saveFinding(verdict.findings.find(({ isAccepted }) => !isAccepted)!.cause);
        afterwards.push(...(await save({ run: played, history, folder })));
      } catch (error) {
        afterwards.push(`not all could be saved in ${folder}: ${errorMessageOf(error)}`);
      }
      afterwards.unshift(...adviseOnMissedRecovery(experiment, played));
      if (options.savePatch === undefined || !areFixesWorthTrying(experiment, played)) return;
      const tried = await tryFixes({ ...setup, testbed, seed, show, savePatch: options.savePatch }, played);
      fixes = tried.reports;
      afterwards.unshift(...tried.lines);
    },
  );
  const verdict = judgeApplicationRun(experiment, run, { isDryRun });
  const tookMs = ports.nowMs() - startedMs;
  const untried = schedule.filter(({ entry }) => !run.faults.some((played) => played.entry === entry));
  if (experiment.visitors !== undefined && run.faults.length > 0 && untried.length > 0)
    afterwards.push(
      ...wrapList(
        'not tried:',
        untried.map(({ entry: { request } }) => `${request.kind} ${request.target}`),
      ),
      // A failed verdict gives only its findings as reasons.
      ...(verdict.outcome === 'failed' && run.end !== undefined && run.end.outcome !== 'failed'
        ? [`the run has ended early: ${run.end.reason}`]
        : []),
    );
  if (isDryRun && verdict.outcome === 'passed')
    afterwards.push('a run would play:', ...formatScheduleAsYaml(schedule).map((line) => `  ${line}`));
  if (verdict.outcome === 'failed' && shrinkRuns > 0 && run.faults.length > 0) {
    show(`${verdict.reasons[0]}; shrinking the schedule`);
    const play = async (smaller: readonly ScheduledFault[]): Promise<ApplicationRun> => {
      const tried = await playInNewCluster(setup, { plan: () => smaller, signal });
      const { outcome, reasons } = judgeApplicationRun(experiment, tried);
      const how = outcome === 'failed' || tried.end !== undefined ? reasons[0] : 'no failure';
      show(`tried ${counted(withOverlappingFaults(smaller).length, 'fault')}: ${how}`);
      return tried;
    };
    const shrunk = await shrinkApplicationSchedule(experiment, { schedule, run }, { runs: shrinkRuns, play, signal });
    afterwards.push(...formatShrunkSchedule(shrunk));
  }
  return { title, variant: variant.name, seed, run, verdict, tookMs, afterwards, again, fixes };
}

/** A cluster or an application that cannot be set up gives a run that is not judged. */
async function playInNewCluster(
  { experiment, ports }: { experiment: ApplicationExperiment; ports: VariantRunPorts },
  options: ApplicationRunOptions,
  beforeRemoval?: (run: ApplicationRun, save: SaveEvidence, testbed: ApplicationTestbed) => Promise<void>,
): Promise<ApplicationRun> {
  let played: ApplicationRun | undefined;
  try {
    return await ports.withTestbed(options.onWait, async (testbed, save) => {
      played = await playApplication(experiment, testbed, options);
      await beforeRemoval?.(played, save, testbed);
      return played;
    });
  } catch (error) {
    const reason = errorMessageOf(error);
    if (played === undefined) {
      const run = unplayedApplicationRun({
        outcome: isKontikiError(error, RUN_END_CODES.experiment) ? 'mistake' : 'not-judged',
        reason,
      });
      return isKontikiError(error, RUN_END_CODES.instrument) ? { ...run, instrumentFailure: reason } : run;
    }
    // The verdict stands if only the removal of the cluster has failed.
    ports.warn(`! ${reason}`);
    return played;
  }
}
