/**
 * Records the origin of experiment results so that others can reproduce them. `kontiki lab pack` puts the experiment,
 * all its files and its results into an archive; `kontiki lab verify` reruns it and compares the results.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { arch, availableParallelism, cpus, release, tmpdir, totalmem, type } from 'node:os';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { extract } from 'tar-stream';
import { errorMessageOf } from '#src/base/errors.ts';
import { buildTarArchive, type TarEntry } from '#src/drivers/engines/tar.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import type { ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import type { ExperimentProvenance, ExperimentResults } from '#src/lab/measurement/results.ts';
import { OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { readIntegerFlag, quoteShellWord, readFlags, readTextFlag, UsageError } from '../usage.ts';
import { loadExperimentFile } from '#src/lab/real/file.ts';
import { runCampaignOnWorkers } from '#src/lab/real/simulation/workers.ts';
import { readTextFile } from '#src/host/user-files.ts';
import { withImportedModules } from '#src/lab/real/imported-modules.ts';

const ARCHIVE_BYTES_MAX = 1024 ** 3;
const DIFFERENCES_TOLD = 10;
const RESULTS = 'results.json';
/** The archive's folder for the experiment's files, which keep their relative paths. */
const FILES = 'files';

/** All files that the experiment uses, itself included, and the modules that its modules import. */
async function filesOf(path: string): Promise<string[]> {
  const found = new Set([resolve(path)]);
  await loadExperimentFile(path, (used) => found.add(used));
  return withImportedModules(found);
}

const hashOf = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

export async function recordExperimentProvenance(
  path: string,
  target: ExperimentProvenance['target'],
): Promise<ExperimentProvenance> {
  const files = await filesOf(path);
  const home = dirname(resolve(path));
  return {
    commit: findProgramCommit(),
    target,
    file: resolve(path),
    source: readTextFile(path),
    hashes: Object.fromEntries(files.map((file) => [relative(home, file), hashOf(readFileSync(file))])),
    machine: {
      system: `${type()} ${release()} ${arch()}`,
      processor: cpus()[0]?.model.trim() ?? 'unknown processor',
      cores: availableParallelism(),
      memoryGib: Math.round(totalmem() / 1024 ** 3),
      node: process.version,
    },
  };
}

export const LAB_PACK_FLAGS = {
  output: {
    type: 'string',
    value: 'FILE',
    meaning: 'the archive (default: the name of the experiment’s file, with .tar.gz)',
  },
} as const;
export const LAB_VERIFY_FLAGS = {
  workers: { type: 'string', value: 'COUNT', meaning: 'number of worker processes (default: one per core)' },
} as const;

/** `kontiki lab pack RESULTS`: builds the archive. RESULTS is the file that `lab run --json` wrote. */
export async function labPackCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LAB_PACK_FLAGS, 1);
  const [path = ''] = flags.positionals;
  const results = resultsIn(await readFile(path).catch((error: unknown) => cannotRead(path, error)), path);
  const { origin, experiment } = results;
  if (origin === undefined)
    throw new UsageError(`${path} does not list its input files; write it again with lab run FILE --json ${path}`);
  if (origin.target === 'local')
    throw new UsageError(
      `${path} was measured on real processes, which never repeat exactly; pack results of the simulator`,
    );
  const home = dirname(origin.file);
  const files = Object.keys(origin.hashes).map((file) => resolve(home, file));
  for (const [file, hash] of Object.entries(origin.hashes)) {
    const here = resolve(home, file);
    if (!existsSync(here) || hashOf(readFileSync(here)) !== hash)
      throw new UsageError(`${here} has changed since ${path} was written; run the experiment again, then pack it`);
  }
  const root = files.map(dirname).reduce(commonFolder);
  const inside = (file: string): string => join(FILES, relative(root, file));
  const name = basename(origin.file).replace(/\.ya?ml$/, '');
  // Rewrite absolute paths, which exist only on this machine, as relative paths.
  const source = files.reduce(
    (text, file) => text.replaceAll(file, `./${relative(home, file)}`),
    readTextFile(origin.file),
  );
  const readme = `${experiment.name}\n${experiment.question}\n\nPlay it again and compare:\n  kontiki lab verify ${name}.tar.gz\n`;
  const text = (path: string, content: string): TarEntry => ({
    path: `${name}/${path}`,
    type: 'file',
    content: Buffer.from(content),
    mode: 0o644,
  });
  const entries: TarEntry[] = [
    text('README.txt', readme),
    text(RESULTS, JSON.stringify({ ...results, origin: { ...origin, file: inside(origin.file) } })),
    text(inside(origin.file), source),
    ...files
      .filter((file) => file !== origin.file)
      .map((file): TarEntry => ({ path: `${name}/${inside(file)}`, type: 'copy', source: file, mode: 0o644 })),
  ];
  const output = readTextFlag(flags, 'output', `${name}.tar.gz`);
  await (await prepareOutputFile(output)).write(gzipSync(await buildTarArchive(entries)));
  console.log(
    `${output} has ${files.length} files and ${results.outcomes.length} runs; elsewhere: ${KONTIKI_INVOCATION} lab verify ${quoteShellWord(basename(output))}`,
  );
  return 0;
}

function commonFolder(a: string, b: string): string {
  let folder = a;
  while (folder !== b && !b.startsWith(folder === '/' ? '/' : `${folder}/`)) folder = dirname(folder);
  return folder;
}

function cannotRead(path: string, error: unknown): never {
  throw new UsageError(`${path} cannot be read: ${errorMessageOf(error)}`);
}

function resultsIn(bytes: Uint8Array, path: string): ExperimentResults {
  try {
    const found = JSON.parse(new TextDecoder().decode(bytes)) as Partial<ExperimentResults>;
    if (Array.isArray(found.outcomes) && found.experiment !== undefined) return found as ExperimentResults;
  } catch (error) {
    return cannotRead(path, error);
  }
  throw new UsageError(`${path} holds no results; they are written by lab run FILE --json ${path}`);
}

/**
 * `kontiki lab verify ARCHIVE`: reruns the experiment, and exits with code 1 if a run differs from the recorded one.
 */
export async function labVerifyCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LAB_VERIFY_FLAGS, 1);
  const [path = ''] = flags.positionals;
  const count = readIntegerFlag(flags, 'workers', 0, { min: 0, max: 256 });
  const directory = await mkdtemp(join(tmpdir(), 'kontiki-verify-'));
  try {
    const files = await unpacked(path);
    for (const [name, content] of files) {
      await mkdir(dirname(join(directory, name)), { recursive: true });
      await writePrivateFileAtomically(join(directory, name), content);
    }
    const recorded = [...files].find(([name]) => name.split('/').length === 2 && name.endsWith(`/${RESULTS}`));
    if (recorded === undefined) throw new UsageError(`${path} has no ${RESULTS}; archives are written by lab pack`);
    const results = resultsIn(recorded[1], `${path}: ${RESULTS}`);
    const { origin } = results;
    const experiment = await loadExperimentFile(join(directory, dirname(recorded[0]), origin?.file ?? ''));
    const { seeds, safety } = results.experiment;
    const campaign = new ExperimentCampaign({ ...experiment, seeds, safety });
    await runCampaignOnWorkers(campaign, count === 0 ? {} : { count });
    const lost = campaign.sorted().find(({ ending }) => ending === 'not-started');
    if (lost !== undefined) {
      console.log(`? not judged: ${lost.variant}, seed ${lost.seed} could not be played: ${lost.why.join('; ')}`);
      return OUTCOME_EXIT_CODES['not-judged'];
    }
    return reportDifferences(results, campaign.sorted()) ? 0 : 1;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/**
 * Unpacks an archive into a map from path to content.
 * @throws UsageError if the file is not an archive, is too large, or has entries outside its folder.
 */
async function unpacked(path: string): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>();
  const archive = extract();
  try {
    const packed = await readFile(path);
    archive.end(gunzipSync(packed, { maxOutputLength: ARCHIVE_BYTES_MAX }));
    for await (const entry of archive) {
      const { name, type: kind } = entry.header;
      if (name.startsWith('/') || name.split('/').includes('..'))
        throw new Error(`it has a file outside of its folder: ${name}`);
      const content = Buffer.concat(await Array.fromAsync(entry as AsyncIterable<Buffer>));
      if (kind === 'file') files.set(name, content);
    }
  } catch (error) {
    cannotRead(path, error);
  }
  return files;
}

/** Prints how the reruns differ from the recorded runs. Returns true if every run matches, down to the last event. */
function reportDifferences(
  { outcomes, origin, version }: ExperimentResults,
  played: readonly ExperimentRunOutcome[],
): boolean {
  const here = findProgramCommit();
  if (origin?.commit !== undefined && here !== undefined && origin.commit !== here)
    console.log(`! recorded with Kontiki ${version}, commit ${origin.commit}; this is commit ${here}`);
  const keyOf = ({ variant, seed, isHunt }: ExperimentRunOutcome): string =>
    `${variant}, seed ${seed}${isHunt === true ? ' of the random faults' : ''}`;
  const found = new Map(played.map((one) => [keyOf(one), one]));
  const differences = outcomes.flatMap((before) => {
    const now = found.get(keyOf(before));
    const why = now === undefined ? 'was not played' : differenceOf(before, now);
    return why === undefined ? [] : [`✘ ${keyOf(before)}: ${why}`];
  });
  for (const line of differences.slice(0, DIFFERENCES_TOLD)) console.log(line);
  if (differences.length > DIFFERENCES_TOLD) console.log(`  and ${differences.length - DIFFERENCES_TOLD} more`);
  const equal = outcomes.length - differences.length;
  console.log(
    `${differences.length === 0 ? '✔' : '✘'} ${equal} of ${outcomes.length} runs are equal to the last event`,
  );
  return differences.length === 0;
}

function differenceOf(before: ExperimentRunOutcome, now: ExperimentRunOutcome): string | undefined {
  if (before.ending !== now.ending) return `ended as ${now.ending}, was ${before.ending}`;
  for (const [name, value] of Object.entries(before.values))
    if (now.values[name] !== value) return `${name} is ${now.values[name]}, was ${value}`;
  for (const [name, values] of Object.entries(before.samples))
    if (JSON.stringify(now.samples[name]) !== JSON.stringify(values)) return `${name} differs`;
  return before.traceHash === now.traceHash ? undefined : 'its events differ';
}
