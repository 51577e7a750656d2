/**
 * The folders of `--results` and `--merge`: a manifest, a file for each run, and in `shards` an empty file for each shard
 * that has begun. Many machines may write to one folder at once, and none takes a lock.
 */
import { randomUUID } from 'node:crypto';
// oxlint-disable-next-line kontiki/whole-files -- `writeWhole` syncs a draft and renames it; the usual helper takes one writer only
import { existsSync, globSync, linkSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { RunKey, RunStore } from '#src/lab/spread/run-store.ts';
import { describeMissingRuns, parseShard, type Shard, shardNumberOf, SHARDS_MAX } from '#src/lab/spread/shard.ts';
import { OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import { type ParsedFlags, quoteShellWord, readRepeatedFlag, readTextFlag, UsageError } from '../../usage.ts';
import { refuseIdleFlags } from '../run-flags.ts';
import {
  describeOtherProgram,
  listOtherInputs,
  manifestOfCommand,
  readResultsManifest,
  RESULTS_MANIFEST_FILE,
  type ResultsManifest,
} from './manifest.ts';

/** The flags that need all runs. */
const FLAGS_OF_WHOLE = ['json', 'junit', 'html', 'csv', 'samples', 'figures', 'precision', 'coverage'];

export class ResultFolders<Run extends object> implements RunStore<Run> {
  readonly isMerge: boolean;
  readonly shard: Shard | undefined;
  /** The program that has played the runs. Only in a merge can it be another than this one. */
  readonly program: ResultsManifest['program'];
  readonly notes: string[] = [];
  readonly #folders: readonly string[];
  readonly #missing: number[] = [];
  readonly #damaged = new Set<string>();
  #included = 0;
  #written = 0;

  /** Returns undefined if no flag names a folder. @throws UsageError, CLI_CANNOT_WRITE. */
  static open<Run extends object>(
    flags: ParsedFlags,
    inputsOf: () => ResultsManifest['inputs'],
  ): ResultFolders<Run> | undefined {
    const merged = readRepeatedFlag(flags, 'merge');
    if (merged !== undefined) {
      refuseIdleFlags(flags, ['results', 'shard'], 'is for playing, and --merge plays nothing; leave one out');
      return new ResultFolders(merged.flatMap(findResultFolders), {
        own: manifestOfCommand(inputsOf()),
        isMerge: true,
      });
    }
    const folder = flags.values['results'];
    if (typeof folder !== 'string') {
      refuseIdleFlags(flags, ['shard'], 'needs a folder for its runs; add --results DIR');
      return undefined;
    }
    const shard = readShardFlag(flags);
    const own = manifestOfCommand(inputsOf());
    const path = join(folder, RESULTS_MANIFEST_FILE);
    // Runs are looked for first: a shard that begins at the same moment writes its manifest before them.
    if (existsSync(join(folder, 'runs')) && !existsSync(path))
      throw new UsageError(
        `${folder} has runs but no ${RESULTS_MANIFEST_FILE}, so their origin is unknown; name another folder`,
      );
    if (!existsSync(path)) writeWhole(path, `${JSON.stringify(own, undefined, 2)}\n`, moveUnlessThere);
    const opened = new ResultFolders<Run>([folder], { own, isMerge: false, shard });
    if (shard !== undefined) writeWhole(join(folder, 'shards', `${shard.number}-of-${shard.count}`), '');
    return opened;
  }

  private constructor(
    folders: readonly string[],
    { own, isMerge, shard }: { own: ResultsManifest; isMerge: boolean; shard?: Shard | undefined },
  ) {
    this.#folders = folders;
    this.isMerge = isMerge;
    this.shard = shard;
    const manifests = folders.map(readResultsManifest);
    const reference = isMerge ? (manifests.find(({ program }) => program.sources !== undefined) ?? manifests[0]!) : own;
    for (const [at, manifest] of manifests.entries()) {
      const inputs = listOtherInputs(manifest, own);
      if (inputs.length > 0)
        throw new UsageError(
          `the runs in ${folders[at]} were played with another ${inputs.join(', ')}; restore that, or name another folder`,
        );
      const program = describeOtherProgram(manifest, reference);
      if (program !== undefined)
        throw new UsageError(
          `the runs in ${folders[at]} were played by ${program}; runs of two programs do not mix, so play them again in a new folder`,
        );
    }
    this.program = reference.program;
    const other = describeOtherProgram(reference, own);
    if (other !== undefined) this.notes.push(`! the runs were played by ${other}`);
  }

  includes(key: RunKey): boolean {
    const { shard } = this;
    if (shard !== undefined && shardNumberOf(key.position, shard.count) !== shard.number) return false;
    const isMissing = this.isMerge && this.read(key).length === 0;
    if (isMissing) this.#missing.push(key.position);
    else this.#included += 1;
    return !isMissing;
  }

  read({ name }: RunKey): Run[] {
    return this.#folders.flatMap((folder) => {
      const path = join(folder, `${name}.json`);
      if (!existsSync(path)) return [];
      try {
        const run: unknown = JSON.parse(readFileSync(path, 'utf8'));
        if (!isRecord(run) || !('seed' in run)) throw new Error('it holds no run');
        return [run as Run];
      } catch (error) {
        // A copy between machines may have been cut short.
        if (!this.#damaged.has(path)) console.error(`! ${path} counts as missing: ${errorMessageOf(error)}`);
        this.#damaged.add(path);
        return [];
      }
    });
  }

  /** @throws CLI_CANNOT_WRITE. */
  write({ name }: RunKey, run: Run): void {
    assert(!this.isMerge, 'a merge plays nothing');
    writeWhole(join(this.#folders[0]!, `${name}.json`), `${JSON.stringify(run)}\n`);
    this.#written += 1;
  }

  /** Names the shards whose runs a merge has lacked. */
  doubts(): string[] {
    if (this.#missing.length === 0) return [];
    const begun = this.#folders.flatMap((cwd) => globSync('shards/*', { cwd }));
    const counts = new Set(begun.flatMap((name) => /-of-(\d+)$/.exec(name)?.[1] ?? []).map(Number));
    return [describeMissingRuns(this.#missing, [...counts])];
  }

  /**
   * Says what the shard has done, and returns its exit code. An engine repeats a job that fails, so the code tells only
   * whether that could help: a finding is a result like any other.
   */
  finishShard({ failed, doubts }: { failed: number; doubts: readonly string[] }): number {
    assert(this.shard !== undefined, 'the command plays a shard');
    const title = `shard ${this.shard.number}/${this.shard.count}`;
    if (doubts.length > 0) {
      console.log(`? ${title} is not complete: ${doubts.join('; ')}`);
      return OUTCOME_EXIT_CODES['not-judged'];
    }
    const folder = quoteShellWord(this.#folders[0]!);
    console.log(
      `${title} is complete: ${this.#included} ${this.#included === 1 ? 'run' : 'runs'}, ${this.#written} of them new, ${failed} failed; for the verdict, --merge ${folder} and the folders of the other shards`,
    );
    return 0;
  }
}

function readShardFlag(flags: ParsedFlags): Shard | undefined {
  const text = readTextFlag(flags, 'shard', '');
  if (text === '') return undefined;
  const shard = parseShard(text);
  if (shard === undefined)
    throw new UsageError(`--shard is '${text}'; it must be as 3/100, counted from 1, of at most ${SHARDS_MAX}`);
  refuseIdleFlags(flags, FLAGS_OF_WHOLE, 'needs the runs of all shards; give it with --merge');
  return shard;
}

function findResultFolders(given: string): string[] {
  const found = globSync([RESULTS_MANIFEST_FILE, `*/${RESULTS_MANIFEST_FILE}`], { cwd: given });
  if (found.length === 0)
    throw new UsageError(
      `--merge is '${given}', and neither it nor a folder in it has a ${RESULTS_MANIFEST_FILE}; name what --results has written`,
    );
  return found.sort().map((path) => join(given, dirname(path)));
}

/** A reader sees all of the file or none of it. The draft's name is random, since processes on two machines can have one pid. */
function writeWhole(path: string, text: string, move: (from: string, to: string) => void = renameSync): void {
  const draft = `${path}.${randomUUID()}.part`;
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(draft, text, { flush: true });
    move(draft, path);
  } catch (error) {
    const message = `${path} cannot be written: ${errorMessageOf(error)}; once it can, the same command goes on`;
    throw new KontikiError('CLI_CANNOT_WRITE', message, 'later', error);
  } finally {
    if (existsSync(draft)) rmSync(draft);
  }
}

/** Of two shards with different inputs that begin at once, one must lose. A rename would let each see its own manifest. */
function moveUnlessThere(draft: string, path: string): void {
  try {
    linkSync(draft, path);
  } catch {
    // The file is there, or this file system has no hard links.
    if (!existsSync(path)) renameSync(draft, path);
  }
}
