/**
 * The `log` world: the write-ahead log on its own, checked against a model. Its disk fails in every way that the port
 * declares, is corrupted at rest, and can lose power during any call, including recovery and repair.
 * Read next: model.ts, calls.ts (the workload), machine.ts, damage.ts.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { createSha256, toHex } from '#src/base/sha256.ts';
import type { SnapshotMeta } from '#src/consensus/raft/types.ts';
import { WAL_COVERAGE_MARKS } from '#src/consensus/wal/marks.ts';
import {
  isPartialSnapshotName,
  isSnapshotFileName,
  isSpareSegmentFileName,
  raftSnapshotFileName,
  walTemporaryFileSuffix,
  walSpaceReserveFile,
} from '#src/consensus/wal/names.ts';
import { UnrepairableWalError } from '#src/consensus/wal/repair.ts';
import { writeSnapshotFile } from '#src/consensus/wal/snapshot-file.ts';
import type { RecoveredRaftState, Wal, WalOptions } from '#src/consensus/wal/wal.ts';
import type { DiskFaults } from '#src/sim/disk.ts';
import type { SimHost } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import { SHIPPED_SHARE } from '#src/sim/shipped.ts';
import { integerRangeValidator, optionalValidator } from '#src/base/validators.ts';
import {
  assertEqualToModel,
  assertGuarantee,
  createModelBasedWorld,
  modelBasedCaseSchema,
  pickWithPrng,
} from '../../modelled.ts';
import type { ModelBasedTestSetup, ModelBasedTestStep, ModelTestedComponent } from '../../modelled.ts';
import type { SearchableSimWorld } from '../../world.ts';
import { generateEntryData, generateSnapshotChunks, isSameBytes, randomWalAppend, snapshotMetaAt } from './calls.ts';
import { checkWalSalvage, damageWalFile } from './damage.ts';
import { SIM_WAL_DIRECTORY, SimWalHost, type SimWalCallResult } from './machine.ts';
import {
  describeWalModel,
  EMPTY_WAL_MODEL,
  walModelAfterAppend,
  walModelAfterSnapshot,
  walModelLastIndex,
  type WalModelState,
} from './model.ts';

const WEIGHTS = {
  append: 40,
  snapshot: 6,
  'receive-snapshot': 3,
  compact: 2,
  'renew-files': 1,
  'note-loss': 1,
  'end-repair': 2,
  rest: 3,
  'disk-fault': 4,
  'crash-soon': 5,
  crash: 3,
  close: 2,
  damage: 4,
  'swap-snapshot': 1,
  'fill-disk': 1,
  'open-foreign': 1,
};
type Kind = keyof typeof WEIGHTS;

interface LogSizes {
  /** If absent, the log chooses the size for its disk, as in a release. */
  segmentBytes?: number;
  entryBytesMax: number;
}

/** Long enough for the log to record its end position and to preallocate its files. */
const REST_MS = 200;
const SPARES_MAX = 11;
const FILLER = 'filler';

export const WAL_SIM_CASE_SCHEMA = modelBasedCaseSchema(WEIGHTS, {
  segmentBytes: optionalValidator(integerRangeValidator(4096, 2 ** 18)),
  entryBytesMax: integerRangeValidator(0, 2 ** 14),
});

export const createWalSimWorld = (
  createHost: () => SimHost & { close(): void },
): SearchableSimWorld<ModelBasedTestSetup<LogSizes>, ModelBasedTestStep<Kind>> =>
  createModelBasedWorld<Kind, LogSizes>({
    name: 'log',
    marks: WAL_COVERAGE_MARKS,
    weights: WEIGHTS,
    stepsPerWalk: 60,
    drawSizes: (prng) => ({
      ...(!prng.chance(SHIPPED_SHARE) && { segmentBytes: pickWithPrng([4096, 8192, 8192, 32_768], prng) }),
      entryBytesMax: pickWithPrng([0, 40, 700, 700, 5000], prng),
    }),
    describe: ({ segmentBytes, entryBytesMax }) =>
      `segments of ${segmentBytes ?? "the log's own choice"}, entries of up to ${entryBytesMax} bytes`,
    open: (setup, mark) => new LogUser(setup, createHost(), mark),
  });

const drawFault = (prng: Prng): Partial<DiskFaults> =>
  pickWithPrng(
    [
      { failSyncs: 1 },
      { failWrites: 1 },
      { failOpens: 1 },
      { readOnly: true },
      { full: true },
      { spaceBytes: prng.below(20_000) },
    ],
    prng,
  );

const errorOf = (ending: SimWalCallResult<unknown>): unknown =>
  ending !== undefined && 'error' in ending ? ending.error : undefined;

const joined = (chunks: readonly Uint8Array[]): Uint8Array => Uint8Array.from(chunks.flatMap((chunk) => [...chunk]));

class LogUser implements ModelTestedComponent<Kind> {
  readonly #host: SimHost & { close(): void };
  readonly #machine: SimWalHost;
  readonly #sizes: LogSizes;
  /** The open log; undefined while no process is running. */
  #wal: Wal | undefined;
  /** The states that recovery may validly find. While the log is open there is only one, the acknowledged state. */
  #possible: WalModelState[] = [EMPTY_WAL_MODEL];
  /** The index up to which recovery must report a repair; 0 for no repair, or undefined if either is valid. */
  #repairTo: number | undefined = 0;
  /** The possibly torn write that recovery must report. */
  #doubt: RecoveredRaftState['doubt'];
  /** True if a fault was injected into this process's disk, so that calls may fail. */
  #isFaulty = false;
  #highestIndex = 0;

  constructor(setup: ModelBasedTestSetup<LogSizes>, host: SimHost & { close(): void }, mark: (name: string) => void) {
    this.#host = host;
    this.#sizes = setup;
    const { seed, segmentBytes } = setup;
    this.#machine = new SimWalHost(host, { seed, mark, ...(segmentBytes !== undefined && { segmentBytes }) });
    this.#machine.crash('process');
  }

  close(): void {
    this.#host.close();
  }

  get #state(): WalModelState {
    return this.#possible[0]!;
  }

  async perform(kind: Kind | 'heal', prng: Prng): Promise<string> {
    const machine = this.#machine;
    if (machine.medium !== undefined) await this.#start(prng);
    const wal = this.#wal!;
    const steps: Record<Kind | 'heal', () => Promise<unknown>> = {
      append: () => this.#write(wal, prng),
      snapshot: () => this.#write(wal, prng, this.#ownSnapshot(prng)),
      'receive-snapshot': () => this.#receiveSnapshot(wal, prng),
      compact: () => this.#maintain(wal, wal.compact(prng.below(walModelLastIndex(this.#state) + 2)), prng),
      'renew-files': () => this.#maintain(wal, wal.renewFiles(), prng),
      'note-loss': () => this.#noteLoss(wal, prng),
      'end-repair': () => this.#endRepair(wal, prng),
      rest: () => machine.rest(REST_MS),
      'disk-fault': async () => this.#inject(drawFault(prng)),
      'crash-soon': async () => this.#inject({ crashInCalls: 1 + prng.below(pickWithPrng([8, 60], prng)) }),
      crash: async () => machine.crash(prng.chance(0.6) ? 'power' : 'process'),
      close: () => this.#close(wal, prng),
      damage: () => this.#damage(prng),
      'swap-snapshot': () => this.#swapSnapshot(prng),
      'fill-disk': () => this.#snapshotOnFullDisk(prng),
      'open-foreign': () => this.#openForeign(prng),
      heal: () => this.#checkAtRest(prng),
    };
    await steps[kind]();
    return `${describeWalModel(this.#state)}${machine.medium === undefined ? '' : '; the process has ended'}`;
  }

  #inject(faults: Partial<DiskFaults>): void {
    Object.assign(this.#machine.disk.faults, faults);
    this.#isFaulty ||= faults.crashInCalls === undefined;
  }

  /**
   * Runs a call to the log, and returns whether it succeeded. As in a node, any failure but a full disk ends the
   * process.
   */
  async #call(call: Promise<unknown>, prng: Prng): Promise<boolean> {
    const ending = await this.#machine.finish(call);
    if (ending === undefined) return false;
    if ('value' in ending) return true;
    const { error } = ending;
    if (!isKontikiError(error)) throw error;
    assertGuarantee(this.#isFaulty, 'Liveness', `a call fails on a sound disk: ${error.message}`);
    if (error.code === 'WAL_FAILED') {
      const again = await this.#machine.finish(this.#wal!.append({ hardState: this.#state.hardState }));
      assertGuarantee(
        again === undefined || 'error' in again,
        'Durability',
        'a log that has failed takes another write',
      );
    }
    if (error.code !== 'DISK_FULL') this.#machine.crash(prng.chance(0.5) ? 'power' : 'process');
    return false;
  }

  /**
   * Runs a file maintenance call. After a failed sync the disk's content is unknown, so a maintenance failure must fail
   * the log too.
   */
  async #maintain(wal: Wal, call: Promise<unknown>, prng: Prng): Promise<void> {
    let hasFailed = false;
    call.catch(() => (hasFailed = true));
    await this.#call(call, prng);
    assertGuarantee(!hasFailed || wal.stats().failed, 'Durability', 'the log goes on after its upkeep has failed');
  }

  #ownSnapshot(prng: Prng): SnapshotMeta | undefined {
    const { entries, hardState } = this.#state;
    const committed = entries.filter(({ index }) => index <= hardState.commitIndex);
    return committed.length === 0 ? undefined : snapshotMetaAt(pickWithPrng(committed.slice(-3), prng));
  }

  /**
   * Makes up to three concurrent appends, possibly while a snapshot is saved. Recovery must find them in order, with or
   * without the snapshot.
   */
  async #write(wal: Wal, prng: Prng, meta?: SnapshotMeta): Promise<void> {
    const states = [this.#state];
    let acknowledged = 0;
    const calls = Array.from({ length: prng.below(3) + (meta === undefined ? 1 : 0) }, (_, at) => {
      const append = randomWalAppend(states.at(-1)!, this.#sizes.entryBytesMax, prng);
      states.push(walModelAfterAppend(states.at(-1)!, append));
      return wal.append(append).then(() => (acknowledged = at + 1));
    });
    this.#highestIndex = Math.max(this.#highestIndex, ...states.map(walModelLastIndex));
    const saving = meta && wal.saveSnapshot(meta, generateSnapshotChunks(meta));
    const all = Promise.allSettled([...calls, saving]).then(() => Promise.all([...calls, saving]));
    const isDone = await this.#call(all, prng);
    const isRunning = this.#machine.medium === undefined;
    const possible = states.slice(acknowledged, isRunning ? acknowledged + 1 : undefined);
    this.#possible = meta === undefined ? possible : this.#withSnapshot(possible, meta, isDone);
    if (isRunning) this.#checkEnd(wal);
  }

  #withSnapshot(states: WalModelState[], meta: SnapshotMeta, isSaved: boolean): WalModelState[] {
    const saved = states.map((state) => walModelAfterSnapshot(state, meta));
    if (this.#machine.medium !== undefined && !isSaved) return [...states, ...saved];
    return isSaved || this.#wal!.snapshotIndex === meta.index ? saved : states;
  }

  #checkEnd({ lastIndex, snapshotIndex }: Wal): void {
    assertEqualToModel('Durability', 'the last index and that of the snapshot', {
      found: [lastIndex, snapshotIndex],
      wanted: [walModelLastIndex(this.#state), this.#state.snapshot?.index ?? 0],
    });
  }

  /**
   * Receives a leader's snapshot. The first transfer may be interrupted or carry wrong bytes, and the second resumes
   * where it ended.
   */
  async #receiveSnapshot(wal: Wal, prng: Prng): Promise<void> {
    const machine = this.#machine;
    const before = this.#state;
    const meta = snapshotMetaAt({ index: this.#highestIndex + 1 + prng.below(3), term: before.hardState.currentTerm });
    const chunks = generateSnapshotChunks(meta);
    const whole = joined(chunks);
    const hash = this.#host.sha256?.() ?? createSha256();
    hash.update(whole);
    const offer = { bytes: whole.length, sha256: toHex(hash.digest()) };
    this.#highestIndex = meta.index;
    if (!this.#isFaulty && machine.disk.faults.crashInCalls === 0 && prng.chance(0.6)) {
      const sent = chunks.slice(0, prng.below(chunks.length));
      const isWrong = prng.chance(0.3);
      const first = function* (): Generator<Uint8Array, void, void> {
        yield* sent;
        if (!isWrong) throw new KontikiError('WIRE_LOST', 'the connection broke', 'later');
        yield new Uint8Array(whole.length - joined(sent).length).map((_, at) => ~whole.at(-1 - at)!).reverse();
      };
      const error = errorOf(await machine.finish(wal.saveSnapshot(meta, first(), offer)));
      const wanted = isWrong ? 'WAL_SNAPSHOT_MISMATCH' : 'WIRE_LOST';
      assertGuarantee(
        isKontikiError(error, wanted),
        'Snapshots',
        `a failed transfer ends with ${errorMessageOf(error)}, not ${wanted}`,
      );
      const partial = await machine.value(wal.partialSnapshot(offer));
      const kept = joined(await machine.value(Array.fromAsync(partial.read())));
      const isRight = partial.bytes === kept.length && isSameBytes(kept, joined(isWrong ? [] : sent));
      assertGuarantee(
        isRight,
        'Snapshots',
        `the ${kept.length} bytes that are kept of a failed transfer are not those sent`,
      );
    }
    const isSaved = await this.#call(wal.saveSnapshot(meta, chunks, offer), prng);
    this.#possible = this.#withSnapshot([before], meta, isSaved);
    if (!isSaved) return;
    this.#checkEnd(wal);
    assertGuarantee(
      wal.stats().segments === 1,
      'Space',
      `${wal.stats().segments} segments stay behind a snapshot of them all`,
    );
    await this.#call(wal.saveSnapshot({ ...meta, index: meta.index - prng.below(2) }, []), prng);
  }

  async #noteLoss(wal: Wal, prng: Prng): Promise<void> {
    const index = walModelLastIndex(this.#state) + 1 + prng.below(5);
    const isNoted = await this.#call(wal.beginRepair({ index, term: this.#state.hardState.currentTerm }), prng);
    const { full, spaceBytes } = this.#machine.disk.faults;
    if (isNoted && !full && spaceBytes === Infinity) this.#repairTo = Math.max(index, this.#repairTo ?? 0);
    else if (this.#repairTo === 0) this.#repairTo = undefined;
  }

  async #endRepair(wal: Wal, prng: Prng): Promise<void> {
    this.#doubt = undefined;
    const isEnded = await this.#call(Promise.all([wal.endRepair(), wal.endDoubt()]), prng);
    // A log that has failed skips this step. The next recovery then reports the repair or the possibly torn write
    // again, which is safe.
    this.#repairTo = isEnded && !wal.stats().failed ? 0 : undefined;
    // Recovery keeps seeing the torn write until another write has overwritten it.
    if (!isEnded || !(await this.#call(wal.append({ hardState: this.#state.hardState }), prng))) return;
    this.#machine.crash('power');
    const { doubt } = await this.#start(prng);
    assertGuarantee(doubt === undefined, 'Repair', 'a doubt that has ended comes back');
  }

  async #close(wal: Wal, prng: Prng): Promise<void> {
    if (await this.#call(wal.close(), prng)) {
      const error = errorOf(await this.#machine.finish(wal.append({ hardState: this.#state.hardState })));
      assertGuarantee(isKontikiError(error), 'Durability', 'a closed log takes a write');
    }
    this.#machine.crash(prng.chance(0.5) ? 'power' : 'process');
  }

  /** Opens the log. The first attempts may crash or hit a disk fault. */
  async #open(
    prng: Prng,
    options: Partial<WalOptions> = {},
  ): Promise<{ wal: Wal; recovered: RecoveredRaftState } | KontikiError> {
    const machine = this.#machine;
    for (;;) {
      machine.boot();
      this.#isFaulty = false;
      if (prng.chance(0.3)) this.#inject({ crashInCalls: 1 + prng.below(options.repair ? 400 : 60) });
      else if (options.repair === undefined && prng.chance(0.1)) this.#inject(drawFault(prng));
      const ending = await machine.open(options);
      machine.disk.faults.crashInCalls = 0;
      if (ending !== undefined && 'value' in ending && !this.#isFaulty && machine.medium === undefined)
        return ending.value;
      const error = errorOf(ending);
      if (error !== undefined && !isKontikiError(error)) throw error;
      machine.crash('process');
      if (error !== undefined && !this.#isFaulty) return error;
    }
  }

  async #start(prng: Prng): Promise<RecoveredRaftState> {
    const opened = await this.#open(prng);
    if (isKontikiError(opened))
      assertGuarantee(false, 'Recovery', `a log without damage does not open: ${opened.message}`);
    const { recovered } = opened;
    this.#checkFound(recovered);
    const { repairTo = 0, doubt } = recovered;
    const isRight = this.#repairTo === 0 ? repairTo === 0 : repairTo >= (this.#repairTo ?? 0);
    assertGuarantee(isRight, 'Repair', `a start reports a repair up to ${repairTo}, and ${this.#repairTo} was noted`);
    assertGuarantee(this.#doubt === undefined || doubt !== undefined, 'Repair', 'a start has forgotten a torn write');
    this.#doubt = doubt;
    assertGuarantee(await this.#adopt(opened), 'Snapshots', 'a snapshot without damage cannot be read');
    return recovered;
  }

  #checkFound(recovered: RecoveredRaftState): void {
    const found = describeWalModel(recovered);
    const possible = this.#possible.map(describeWalModel);
    assertGuarantee(
      possible.includes(found),
      'Durability',
      `a start finds ${found}\nand not ${possible.join('\nor ')}`,
    );
  }

  /** Adopts the recovered state and verifies its bytes. Returns false if the snapshot is reported as damaged. */
  async #adopt({ wal, recovered }: { wal: Wal; recovered: RecoveredRaftState }): Promise<boolean> {
    this.#wal = wal;
    this.#possible = [recovered];
    this.#repairTo = recovered.repairTo ?? 0;
    this.#checkEnd(wal);
    for (const entry of recovered.entries)
      assertGuarantee(
        isSameBytes(entry.data, generateEntryData(entry, entry.data.length)),
        'Durability',
        `entry ${entry.index} has changed`,
      );
    const reader = await this.#machine.value(wal.openSnapshot());
    if (reader === undefined) return recovered.snapshot === undefined;
    const ending = await this.#machine.finish(Array.fromAsync(reader.read()));
    if (isKontikiError(errorOf(ending), 'WAL_CORRUPT')) return false;
    const isRight =
      ending !== undefined &&
      'value' in ending &&
      isSameBytes(joined(ending.value), joined(generateSnapshotChunks(reader.meta)));
    assertGuarantee(isRight, 'Snapshots', `the snapshot at ${reader.meta.index} has changed`);
    return true;
  }

  /** Restarts on a disk without faults, and waits until the log has nothing left to do. */
  async #restartAndRest(prng: Prng): Promise<Wal> {
    const machine = this.#machine;
    if (this.#isFaulty || machine.disk.faults.crashInCalls > 0 || prng.chance(0.5)) {
      machine.crash('process');
      await this.#start(prng);
    }
    await machine.rest(REST_MS);
    return this.#wal!;
  }

  /**
   * Checks that damage is either harmless or reported, and that a repair preserves the term and vote and knows how far
   * the lost entries reached.
   */
  async #damage(prng: Prng): Promise<void> {
    const machine = this.#machine;
    await this.#restartAndRest(prng);
    const state = this.#state;
    const repairTo = this.#repairTo;
    const sound = machine.disk.afterPowerCut(prng);
    machine.crash('power');
    const done = prng.chance(0.9) ? damageWalFile(machine.medium!, state, prng) : undefined;
    const what = done === undefined ? 'no damage' : `${done.kind} at ${done.offset} of ${done.name}`;
    machine.boot();
    await machine.value(checkWalSalvage(machine, state, done));
    machine.crash('process');
    let opened = await this.#open(prng);
    if (!isKontikiError(opened)) this.#checkFound(opened.recovered);
    if (isKontikiError(opened) || !(await this.#adopt(opened))) {
      assertGuarantee(
        !isKontikiError(opened) || opened.code === 'WAL_CORRUPT',
        'Repair',
        `${what}: ${errorMessageOf(opened)}`,
      );
      machine.crash('process');
      opened = await this.#open(prng, { repair: { distrustSnapshots: !isKontikiError(opened) } });
    }
    if (isKontikiError(opened)) {
      const isJustified =
        opened instanceof UnrepairableWalError && opened.obstacle !== 'only-voter' && !isSnapshotFileName(done!.name);
      assertGuarantee(isJustified, 'Repair', `${what} is not repaired: ${opened.message}`);
      machine.medium = sound;
      return;
    }
    const { recovered } = opened;
    const voteOf = ({ hardState }: WalModelState): unknown[] => [hardState.currentTerm, hardState.votedFor];
    assertEqualToModel('Repair', `after ${what} the vote`, { found: voteOf(recovered), wanted: voteOf(state) });
    const isWhole = describeWalModel(recovered) === describeWalModel(state);
    assertGuarantee(isWhole || done?.isMendable !== true, 'Repair', `${what} is not put right`);
    const owed = Math.max(repairTo ?? 0, isWhole ? 0 : walModelLastIndex(state));
    assertGuarantee(
      (recovered.repairTo ?? 0) >= owed,
      'Repair',
      `after ${what} the repair ends at ${recovered.repairTo}, before ${owed}`,
    );
    assertGuarantee(await this.#adopt(opened), 'Repair', `after ${what} and its repair the snapshot cannot be read`);
    // Restore the undamaged disk, because harmless damage would fail a later write or add to the next damage.
    if (done?.kind === 'an unreadable sector' || isWhole) this.#returnTo(sound, { state, repairTo });
  }

  #returnTo(
    medium: SimWalHost['medium'],
    { state, repairTo }: { state: WalModelState; repairTo: number | undefined },
  ): void {
    this.#machine.crash('process');
    this.#machine.medium = medium;
    this.#possible = [state];
    this.#repairTo = repairTo;
  }

  /**
   * Checks that a well-formed file with different bytes, as from another member's backup, is not accepted as the
   * snapshot.
   */
  async #swapSnapshot(prng: Prng): Promise<void> {
    const machine = this.#machine;
    const wal = await this.#restartAndRest(prng);
    const { snapshot } = this.#state;
    if (snapshot === undefined) return;
    const sound = machine.disk.afterPowerCut(prng);
    const others = generateSnapshotChunks(snapshot).map((chunk) => chunk.map((byte) => ~byte));
    await machine.value(
      writeSnapshotFile(machine.disk, `${SIM_WAL_DIRECTORY}/${raftSnapshotFileName(snapshot)}`, others),
    );
    const reader = await machine.value(wal.openSnapshot());
    const error = errorOf(await machine.finish(Array.fromAsync(reader!.read())));
    assertGuarantee(
      isKontikiError(error, 'WAL_CORRUPT'),
      'Snapshots',
      'the file of another snapshot is read without a fault',
    );
    this.#returnTo(sound, { state: this.#state, repairTo: this.#repairTo });
  }

  /** Checks that on a full disk the reserved space is enough for the snapshot that frees the log. */
  async #snapshotOnFullDisk(prng: Prng): Promise<void> {
    const machine = this.#machine;
    const wal = await this.#restartAndRest(prng);
    const { disk } = machine;
    const meta = this.#ownSnapshot(prng);
    if (meta === undefined || !(await machine.value(disk.exists(`${SIM_WAL_DIRECTORY}/${walSpaceReserveFile}`))))
      return;
    const filler = await machine.value(disk.open(FILLER, { create: true }));
    await machine.value(disk.freeBytes().then((bytes) => filler.truncate(bytes)));
    const error = errorOf(await machine.finish(wal.saveSnapshot(meta, generateSnapshotChunks(meta))));
    assertGuarantee(
      error === undefined,
      'Space',
      `a full disk takes no snapshot, although there is a reserve: ${errorMessageOf(error)}`,
    );
    this.#possible = [walModelAfterSnapshot(this.#state, meta)];
    await machine.value(disk.remove(FILLER).then(() => disk.syncDirectory('')));
  }

  async #openForeign(prng: Prng): Promise<void> {
    this.#machine.crash('process');
    const opened = await this.#open(prng, prng.chance(0.5) ? { nodeId: 'n2' } : { clusterId: 'other' });
    assertGuarantee(isKontikiError(opened, 'WAL_FOREIGN'), 'Recovery', "another node's log is not refused");
  }

  /** Checks that everything acknowledged survives a power cut, and that recovery leaves no temporary files. */
  async #checkAtRest(prng: Prng): Promise<void> {
    const machine = this.#machine;
    machine.crash('power');
    await this.#start(prng);
    await machine.rest(REST_MS);
    const names = await machine.value(machine.disk.list(SIM_WAL_DIRECTORY));
    const count = (isOfKind: (name: string) => boolean): number => names.filter(isOfKind).length;
    const isTidy =
      count((name) => name.endsWith(walTemporaryFileSuffix)) === 0 &&
      count(isSnapshotFileName) <= 1 &&
      count(isPartialSnapshotName) <= 1 &&
      count(isSpareSegmentFileName) <= SPARES_MAX &&
      count((name) => name.startsWith('segment-')) === this.#wal!.stats().segments;
    assertGuarantee(isTidy, 'Space', `a start leaves ${names.join(', ')}`);
    assertGuarantee(
      names.includes(walSpaceReserveFile) && count(isSpareSegmentFileName) > 0,
      'Space',
      'a start prepares no reserve or no spare',
    );
  }
}
