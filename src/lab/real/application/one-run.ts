/** Runs one variant of an application experiment on real clusters, and saves the evidence of a failure. */
import { join } from 'node:path';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { ApplicationRun } from '#src/lab/application/testbed.ts';
import type { ApplicationResult } from '#src/lab/application/text.ts';
import {
  playApplicationVariant,
  type VariantRunOptions,
  type VariantRunPorts,
} from '#src/lab/application/variant-run.ts';
import { injectedFaultsOf } from '#src/lab/application/verdict.ts';
import type { LabApiConnection } from '../api-connection.ts';
import { saveClaimFiles } from './saved-claims.ts';
import { type ApplicationSetup, withApplicationTestbed } from './testbed.ts';

const HISTORY_FILE = 'history.json';

export function playAndJudgeVariant(setup: ApplicationSetup, options: VariantRunOptions): Promise<ApplicationResult> {
  const ports: VariantRunPorts = {
    nowMs: () => performance.now(),
    warn: console.error,
    withTestbed: (onWait, work) =>
      withApplicationTestbed({ ...setup, ...(onWait && { onWait }) }, (testbed, { api }) =>
        work(testbed, (of) => saveEvidence({ ...of, api })),
      ),
  };
  return playApplicationVariant({ ...setup, ports }, options);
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
  // Without a client that writes, no finding is about the data.
  const pods = new Set(run.writes.length === 0 ? [] : injectedFaultsOf(run).flatMap((fault) => fault.pods));
  const { files, failures } = await saveClaimFiles(api, { pods, folder });
  return [`saved in ${folder}: ${[HISTORY_FILE, ...files].join(', ')}`, ...failures];
}
