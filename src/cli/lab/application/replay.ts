/** `kontiki lab replay` for the folder of an application's finding: plays its schedule of faults, or its crash state. */
import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { type ParsedFlags, UsageError } from '../../usage.ts';
import { readRunFinding } from '../saved-finding.ts';
import { APPLICATION_FINDING_FILE, loadApplicationExperiment, playApplicationFile } from './command.ts';
import { APPLICATION_RUN_FLAGS } from './flags.ts';
import { injectsFaults } from '#src/lab/application/experiment.ts';

/** Returns the exit code, or undefined if `path` is no such finding. @throws UsageError, LAB_FILE. */
export async function replayApplicationFinding(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number | undefined> {
  const folder = basename(path) === APPLICATION_FINDING_FILE ? dirname(path) : path;
  const saved = readRunFinding(join(folder, APPLICATION_FINDING_FILE));
  for (const [file, flag] of [
    ['state.json', `--state ${path}`],
    ['history.json', '--seed N'],
  ] as const)
    if (saved === undefined && existsSync(join(folder, file)))
      throw new UsageError(
        `${path} does not name its experiment, like all findings of 0.7.0; play it with lab run FILE ${flag}`,
      );
  if (saved?.engine !== 'application' && saved?.engine !== 'crash-states') return undefined;
  const { engine, variant, seed, times, cause } = saved;
  const whole = loadApplicationExperiment(saved.experiment);
  if (engine === 'application' && !injectsFaults(whole))
    throw new UsageError(`${saved.experiment} no longer has the 'faults' of this finding; run the experiment again`);
  const values = {
    ...(variant !== '' && { variant }),
    ...(engine === 'crash-states'
      ? { state: folder }
      : { seed: `${seed}`, ...(times !== undefined && { times: `${times}` }) }),
    ...flags.values,
  };
  // The other accepted findings may lie on the way to this one.
  const accept = whole.accept.filter((pattern) => !matchesAnyWildcard([pattern], cause));
  return await playApplicationFile(
    { ...whole, accept, ...(engine === 'application' && { crashStates: undefined }) },
    { path: saved.experiment, flags: { ...flags, values, table: APPLICATION_RUN_FLAGS }, signal, isReplay: true },
  );
}
