/**
 * `--results`, `--shard` and `--merge` for crash states. A run is one record of one variant and seed, with all its states.
 *
 * No smaller part would do. A record does not repeat, so every third state of three machines' records would be all states
 * of none. And a state may depend on the cluster that has recorded it, so no other machine can confirm a finding in it.
 * Read next: ../../spread/result-folders.ts, src/lab/application/crash-states/join-runs.ts.
 */
import { hash } from 'node:crypto';
import type { JournalCommits } from '#src/base/crash-states.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { joinCrashStatesRuns } from '#src/lab/application/crash-states/join-runs.ts';
import type { BlockStore } from '#src/lab/application/crash-states/record.ts';
import type { CrashFinding, CrashStatesRun, TestedState } from '#src/lab/application/crash-states/testbed.ts';
import type { ApplicationExperiment } from '#src/lab/application/experiment.ts';
import type { RunKey } from '#src/lab/spread/run-store.ts';
import { OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import { type ParsedFlags, UsageError } from '../../../usage.ts';
import { refuseIdleFlags } from '../../run-flags.ts';
import { SPREAD_FLAG_NAMES } from '../../spread/flags.ts';
import { ResultFolders } from '../../spread/result-folders.ts';
import { type PackedImage, packImages, unpackImage } from '#src/lab/real/application/crash-states/packed-images.ts';

/** For the bad states of a run together. A string can have twice as many. */
const PACKED_CHARACTERS_MAX = 256 * 1024 ** 2;

interface StoredRecord extends Omit<CrashStatesRun, 'findings' | 'end'> {
  variant: string;
  seed: number;
  /** A state that was too large has no images. */
  findings: (Omit<CrashFinding, 'state'> & { state: Omit<TestedState, 'images'> & { images: PackedImage[] } })[];
}

type RecordKey = RunKey & Pick<StoredRecord, 'variant' | 'seed'> & { commits: JournalCommits };

interface SpreadCommand {
  /** With all of the file's variants. */
  experiment: ApplicationExperiment;
  source: string;
  /** The names of the variants to play. */
  variants: readonly string[];
  seeds: { first: number; count: number };
}

export class StoredRecords {
  readonly folders: ResultFolders<StoredRecord>;
  readonly #keys: RecordKey[];
  readonly #included: Set<RecordKey>;
  readonly #ends: NonNullable<CrashStatesRun['end']>[] = [];
  #complete = 0;
  #failed = 0;

  /** Returns undefined if no flag names a folder. @throws UsageError, CLI_CANNOT_WRITE. */
  static open(flags: ParsedFlags, command: SpreadCommand): StoredRecords | undefined {
    const { experiment, source, seeds } = command;
    if (experiment.faults.length > 0)
      refuseIdleFlags(flags, SPREAD_FLAG_NAMES, "is for crash states; leave it out, or take 'faults' out of the file");
    for (const other of ['dry-run', 'state'].filter((name) => name in flags.values))
      refuseIdleFlags(flags, SPREAD_FLAG_NAMES, `does not go with --${other}; leave one out`);
    const folders = ResultFolders.open<StoredRecord>(flags, () => ({
      'experiment file': hash('sha256', source),
      manifest: hash('sha256', JSON.stringify(experiment.variants.map(({ manifests }) => manifests))),
      '--seed': String(seeds.first),
    }));
    return folders && new StoredRecords(folders, listRecordKeys(command));
  }

  private constructor(folders: ResultFolders<StoredRecord>, keys: RecordKey[]) {
    this.folders = folders;
    this.#keys = keys;
    this.#included = new Set(keys.filter((key) => folders.includes(key)));
  }

  /** Plays the records that the folder lacks, and returns all as one run. @throws UsageError, CLI_CANNOT_WRITE. */
  async collect(
    { variant, seed, store }: { variant: string; seed: number; store: BlockStore },
    play: (commits: JournalCommits) => Promise<CrashStatesRun>,
  ): Promise<CrashStatesRun> {
    const all = this.#keys.filter((key) => key.variant === variant && key.seed === seed);
    const included = all.filter((key) => this.#included.has(key));
    const runs: CrashStatesRun[] = [];
    for (const key of included) {
      const copies = this.#read(key, store);
      const run = copies[0] ?? (await play(key.commits));
      runs.push(run, ...copies.slice(1));
      if (run.end !== undefined) {
        // It is not stored, so the next start plays it again.
        this.#ends.push(run.end);
        break;
      }
      if (copies.length === 0) this.folders.write(key, { variant, seed, ...packRun(run, store) });
      this.#complete += 1;
      if (run.findings.length > 0) this.#failed += 1;
    }
    return joinCrashStatesRuns(runs, included.length < all.length ? this.folders.doubts() : []);
  }

  /** Says what the shard has done, and returns its exit code. */
  finishShard(): number {
    const doubts = [...new Set(this.#ends.map(({ reason }) => reason))];
    if (doubts.length === 0 && this.#complete < this.#included.size) doubts.push('it was interrupted');
    if (this.#included.size === 0)
      console.error(
        `! none of the ${this.#keys.length} recordings falls to this shard; use fewer shards, or more --seeds`,
      );
    const code = this.folders.finishShard({ failed: this.#failed, doubts });
    return this.#ends.some(({ isMistake }) => isMistake) ? OUTCOME_EXIT_CODES.mistake : code;
  }

  /** A job that was repeated has made another record, perhaps with other findings. So only equal copies count as one. */
  #read(key: RecordKey, store: BlockStore): CrashStatesRun[] {
    const copies = new Map(this.folders.read(key).map((one) => [hash('sha256', JSON.stringify(one)), one]));
    try {
      return [...copies.values()].map((one) => unpackRun(one, key, store));
    } catch (error) {
      throw new UsageError(`${key.name}.json is damaged: ${errorMessageOf(error)}; delete it, and play it again`);
    }
  }
}

/** `--variant` and a higher `--seeds` move no record to another shard. */
function listRecordKeys({ experiment, variants, seeds }: SpreadCommand): RecordKey[] {
  const keys: RecordKey[] = [];
  for (let seed = seeds.first; seed < seeds.first + seeds.count; seed += 1)
    for (const [at, { name: variant }] of experiment.variants.entries())
      for (const { commits } of experiment.crashStates?.records ?? [])
        keys.push({ name: `runs/${at + 1}-${seed}-${commits}`, position: keys.length, variant, seed, commits });
  return keys.filter(({ variant }) => variants.includes(variant));
}

function packRun(run: CrashStatesRun, store: BlockStore): Omit<StoredRecord, 'variant' | 'seed'> {
  const findings = run.findings.map((one) => {
    const images = packImages(one.state.images, store, PACKED_CHARACTERS_MAX / run.findings.length) ?? [];
    return { ...one, state: { ...one.state, images } };
  });
  return { ...run, findings };
}

function unpackRun({ variant, seed, ...run }: StoredRecord, key: RecordKey, store: BlockStore): CrashStatesRun {
  if (variant !== key.variant || seed !== key.seed || run.rounds[0]?.recorded?.commits !== key.commits)
    throw new Error('it holds another recording than its name says');
  const findings = run.findings.map((one) => ({
    ...one,
    state: { ...one.state, images: one.state.images.map((image) => unpackImage(image, store)) },
  }));
  // JSON has null for the unknown number of requests that could fail.
  return { ...run, findings, rounds: run.rounds.map((round) => ({ ...round, found: round.found ?? Infinity })) };
}
