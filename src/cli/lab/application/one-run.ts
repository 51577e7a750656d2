/** Plays and judges one variant with one seed. After a failure it saves the evidence, and may shrink the schedule. */
import { join } from 'node:path';
import { errorMessageOf, isFault } from '#src/base/fault.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { withOverlappingFaults } from '#src/lab/application/fault-entries.ts';
import { counted } from '#src/lab/application/findings.ts';
import { applicationResultAsJson } from '#src/lab/application/result-json.ts';
import { RUN_END_CODES } from '#src/lab/application/run-control.ts';
import { type ApplicationRunOptions, playApplication } from '#src/lab/application/run.ts';
import { formatScheduleAsYaml, scheduleApplicationFaults, type ScheduledFault } from '#src/lab/application/schedule.ts';
import { formatShrunkSchedule, shrinkApplicationSchedule } from '#src/lab/application/shrink.ts';
import { type ApplicationRun, unplayedApplicationRun } from '#src/lab/application/testbed.ts';
import { type ApplicationResult, formatFaultProgress } from '#src/lab/application/text.ts';
import { injectedFaultsOf, judgeApplicationRun } from '#src/lab/application/verdict.ts';
import type { LabApiConnection } from '../real-controller/api-connection.ts';
import { saveClaimFiles } from './saved-claims.ts';
import { type ApplicationSetup, withApplicationTestbed } from './testbed.ts';

const HISTORY_FILE = 'history.json';

export interface VariantRunOptions {
  title: string;
  seed: number;
  isDryRun: boolean;
  /** How often each smaller schedule is tried; 0 for no shrinking. */
  shrinkRuns: number;
  /** Where the evidence of a failure goes; undefined in a replay, which leaves that of the first run as it is. */
  evidence: { folder: string; saveFinding: (cause: string) => Promise<string> } | undefined;
  progress: (line: string) => void;
}

export async function playAndJudgeVariant(
  setup: ApplicationSetup,
  options: VariantRunOptions,
): Promise<ApplicationResult> {
  const { experiment, variant, signal } = setup;
  const { title, seed, isDryRun, shrinkRuns, evidence, progress } = options;
  const startedMs = performance.now();
  const schedule = scheduleApplicationFaults(experiment, seed);
  const afterwards: string[] = [];
  let again: string | undefined;
  const show = (line: string): void => progress(`  ${line}`);
  progress(`${title}: starting a cluster`);
  const run = await playInNewCluster(
    { ...setup, onWait: show },
    {
      schedule: isDryRun ? [] : schedule,
      signal,
      onWait: show,
      onFault: (soFar) => show(formatFaultProgress(experiment, soFar)),
    },
    async (played, api) => {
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
        afterwards.push(...(await saveEvidence({ api, run: played, history, folder })));
      } catch (error) {
        afterwards.push(`not all could be saved in ${folder}: ${errorMessageOf(error)}`);
      }
    },
  );
  const verdict = judgeApplicationRun(experiment, run, { isDryRun });
  const tookMs = performance.now() - startedMs;
  if (isDryRun && verdict.outcome === 'passed')
    afterwards.push('a run would play:', ...formatScheduleAsYaml(schedule).map((line) => `  ${line}`));
  if (verdict.outcome === 'failed' && shrinkRuns > 0 && run.faults.length > 0) {
    show(`${verdict.reasons[0]}; shrinking the schedule`);
    const play = async (smaller: readonly ScheduledFault[]): Promise<ApplicationRun> => {
      const tried = await playInNewCluster(setup, { schedule: smaller, signal });
      const { outcome, reasons } = judgeApplicationRun(experiment, tried);
      const how = outcome === 'failed' || tried.end !== undefined ? reasons[0] : 'no failure';
      show(`tried ${counted(withOverlappingFaults(smaller).length, 'fault')}: ${how}`);
      return tried;
    };
    const shrunk = await shrinkApplicationSchedule(experiment, { schedule, run }, { runs: shrinkRuns, play, signal });
    afterwards.push(...formatShrunkSchedule(shrunk));
  }
  return { title, variant: variant.name, seed, run, verdict, tookMs, afterwards, again };
}

/** A cluster or an application that cannot be set up gives a run that is not judged. */
async function playInNewCluster(
  setup: ApplicationSetup,
  options: ApplicationRunOptions,
  beforeRemoval?: (run: ApplicationRun, api: LabApiConnection) => Promise<void>,
): Promise<ApplicationRun> {
  let played: ApplicationRun | undefined;
  try {
    return await withApplicationTestbed(setup, async (testbed, { api }) => {
      played = await playApplication(setup.experiment, testbed, options);
      await beforeRemoval?.(played, api);
      return played;
    });
  } catch (error) {
    const reason = errorMessageOf(error);
    if (played === undefined) {
      const run = unplayedApplicationRun({
        outcome: isFault(error, RUN_END_CODES.experiment) ? 'mistake' : 'not-judged',
        reason,
      });
      return isFault(error, RUN_END_CODES.instrument) ? { ...run, instrumentFailure: reason } : run;
    }
    // The verdict stands if only the removal of the cluster has failed.
    console.error(`! ${reason}`);
    return played;
  }
}

/** Returns the lines that say what was saved. */
async function saveEvidence(of: {
  api: LabApiConnection;
  run: ApplicationRun;
  history: object;
  folder: string;
}): Promise<string[]> {
  const { api, run, history, folder } = of;
    await writePrivateFileAtomically(join(folder, HISTORY_FILE), `${JSON.stringify(history)}\n`);
    const pods = new Set(injectedFaultsOf(run).flatMap((fault) => fault.pods));
    const { files, failures } = await saveClaimFiles(api, { pods, folder });
    return [`saved in ${folder}: ${[HISTORY_FILE, ...files].join(', ')}`, ...failures];
}
