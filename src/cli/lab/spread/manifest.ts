/** The file that says of which program and which inputs the runs in a folder are. */
import { createHash } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { KONTIKI_VERSION } from '#src/node/version.ts';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { UsageError } from '../../usage.ts';

export const RESULTS_MANIFEST_FILE = 'manifest.json';
const FORMAT = 1;

export interface ResultsManifest {
  format: typeof FORMAT;
  /** Only a checkout has `sources`: there the code can change while the commit stays. */
  program: { version: string; commit?: string | undefined; sources?: string | undefined };
  /** The flags that decide the runs, and the SHA-256 of each file. No path of a machine is among them. */
  inputs: Record<string, string>;
}

let program: ResultsManifest['program'] | undefined;

export function manifestOfCommand(inputs: ResultsManifest['inputs']): ResultsManifest {
  program ??= { version: KONTIKI_VERSION, commit: findProgramCommit(), sources: hashCheckout() };
  return { format: FORMAT, program, inputs };
}

function hashCheckout(): string | undefined {
  if (!existsSync(join(PROGRAM_ROOT, '.git'))) return undefined;
  const hash = createHash('sha256');
  for (const path of globSync('{src,actors}/**/*.ts', { cwd: PROGRAM_ROOT }).sort())
    hash.update(readFileSync(join(PROGRAM_ROOT, path)));
  return hash.digest('hex');
}

/** @throws UsageError. */
export function readResultsManifest(folder: string): ResultsManifest {
  const path = join(folder, RESULTS_MANIFEST_FILE);
  let found: Partial<ResultsManifest> | null;
  try {
    found = JSON.parse(readFileSync(path, 'utf8')) as typeof found;
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${errorMessageOf(error)}`);
  }
  if (found?.format !== FORMAT || !isRecord(found.program) || !isRecord(found.inputs))
    throw new UsageError(`${path} is no manifest of results, or is of a later release; name another folder`);
  return found as ResultsManifest;
}

/** Says how the program of `its` differs from that of `other`; undefined if it does not. */
export function describeOtherProgram(
  { program: its }: ResultsManifest,
  { program: other }: ResultsManifest,
): string | undefined {
  const nameOf = ({ version, commit = 'unknown' }: typeof its): string => `Kontiki ${version}, commit ${commit}`;
  if (nameOf(its) !== nameOf(other)) return `${nameOf(its)}, and not by ${nameOf(other)}`;
  const isEdited = its.sources !== undefined && other.sources !== undefined && its.sources !== other.sources;
  return isEdited ? `${nameOf(its)} with other uncommitted changes` : undefined;
}

export const listOtherInputs = ({ inputs: its }: ResultsManifest, { inputs: other }: ResultsManifest): string[] =>
  Object.keys({ ...its, ...other }).filter((name) => its[name] !== other[name]);
