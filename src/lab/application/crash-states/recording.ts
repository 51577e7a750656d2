/**
 * Records an application's disk writes and flushes while a client writes to it: from its first start on blank disks, or
 * with one injected I/O error.
 */
import { type DiskHolds, HELD_FLUSHES_MAX, type JournalCommits, type TakenDiskEvents } from '#src/base/crash-states.ts';
import { assert } from '#src/base/errors.ts';
import { CommandMistakes } from '../command-mistakes.ts';
import type { ApplicationExperiment } from '../experiment.ts';
import { asProgress, describeCommandFailure, runEndError } from '../run-control.ts';
import type { ClientCommandResult } from '../testbed.ts';
import { type ClientEvent, CrashRecord, type DiskImage, firstOfTurn } from './record.ts';
import type { RecoveryJudge } from './recovery.ts';
import type { CrashTestbed } from './testbed.ts';
import { chooseLogLines } from './wording.ts';

/** How long the client may go without an acknowledged write. */
const FIRST_START_MS = 120_000;
/** With the back-off between them, these take half a minute. That leaves time for a container that needs another. */
const FIRST_START_EXITS_MAX = 4;
/** A held flush waits this much longer than a whole write usually takes. No further write is held after `budgetMs`. */
const HOLD = { times: 1.5, moreMs: 100, msMax: 5000, budgetMs: 4000 };
/** With one file, the older changes stay in the page cache, and a later one can overtake them too. */
const OVERTAKING_FILES = [8, 1];
/** What a write gets beyond its timeout, where the recorder makes the disk slow. */
const SLOW_DISK_MS = 30_000;

export interface RecordPlan {
  diskCount: number;
  namespace: string;
  writes: number;
  commits: JournalCommits;
  /** Whether flushes wait for the client's answer. One record of a run is enough for that. */
  holdsFlushes: boolean;
  /** Whether all files become durable with the first acknowledged write. */
  syncsFirstStart: boolean;
}

export class CrashRecorder {
  readonly #client: ApplicationExperiment['client'];
  readonly #testbed: CrashTestbed;
  readonly #judge: RecoveryJudge;
  readonly #mistakes: CommandMistakes;
  #lastTake: Promise<unknown> = Promise.resolve();

  constructor(client: ApplicationExperiment['client'], testbed: CrashTestbed, judge: RecoveryJudge) {
    this.#client = client;
    this.#testbed = testbed;
    this.#judge = judge;
    this.#mistakes = new CommandMistakes(testbed);
  }

  /**
   * The first write is made by one client, and nothing is held up until it is acknowledged. It shows how long a write takes,
   * and a first start can have thousands of syncs.
   * @throws those of RUN_END_CODES, and of the testbed.
   */
  async recordFirstStart(
    plan: RecordPlan,
    onWait: (why: string) => void,
  ): Promise<{ record: CrashRecord; heldWrites: number; writers: number[] }> {
    const { diskCount, writes, commits, namespace } = plan;
    const record = new CrashRecord({ diskCount });
    const pace: Pace = { usualMs: 0, turns: 0, heldMs: 0, heldWrites: 0, writers: new Set() };
    await this.#judge.start({ images: record.base.map((): DiskImage => new Map()) }, commits);
    for (let sinceMs = this.#testbed.nowMs(); record.acknowledged.length < writes;) {
      const { isReady, exits } = await this.#testbed.progress();
      const result = isReady ? await this.#writeInTurn(record, plan, pace) : undefined;
      if (result?.isOk) {
        sinceMs = this.#testbed.nowMs();
        continue;
      }
      const why = result === undefined ? 'the Pod is not ready' : describeCommandFailure('write', result.summary);
      await this.#mistakes.judgeStart([namespace]);
      const keepsExiting = exits >= FIRST_START_EXITS_MAX;
      if (keepsExiting || this.#testbed.nowMs() - sinceMs > FIRST_START_MS) {
        const logs = chooseLogLines(await this.#testbed.firstLogLines()).map((line) => `\n    ${line}`);
        if (keepsExiting)
          throw runEndError(
            'nobody',
            `on new claims, the application does not start: it has exited ${exits} times${logs.join('')}`,
          );
        throw runEndError(
          'nobody',
          `on new claims, the application took no write for ${FIRST_START_MS / 1000} s with ${commits} commits: ${why}${logs.join('')}`,
        );
      }
      onWait(`waiting for the application to start: ${asProgress(why)}`);
      await this.take(record);
      await this.#judge.pause(sinceMs);
    }
    if (record.diskBytes.includes(undefined)) throw runEndError('nobody', 'a claim of the target was never mounted');
    await this.#testbed.writeBack();
    record.unsynced = (await this.#testbed.take()).events.filter((event) => event.type === 'write');
    return { record, heldWrites: pace.heldWrites, writers: [...pace.writers] };
  }

  /**
   * Lets each client write once, and returns a success if there is one. The next turn begins only after all answers: its
   * flush could otherwise come before an acknowledgement in the record, and hide a sync that this turn has left out.
   *
   * We learn of an answer only when the client's command has ended, and a sync that the application began after its answer
   * is over by then. So each flush is held for longer than a command takes. An answer that comes meanwhile was given before
   * that flush had completed. An application that waits for its sync only sees a slow disk.
   */
  async #writeInTurn(
    record: CrashRecord,
    { commits, holdsFlushes, syncsFirstStart }: RecordPlan,
    pace: Pace,
  ): Promise<ClientCommandResult> {
    const isFirst = record.acknowledged.length === 0;
    const holds: DiskHolds = {};
    if (!isFirst && commits === 'reordered')
      holds.overtakingFiles = OVERTAKING_FILES[pace.turns++ % OVERTAKING_FILES.length]!;
    else if (!isFirst && holdsFlushes && pace.heldMs < HOLD.budgetMs)
      holds.flushMs = Math.min(HOLD.msMax, HOLD.times * pace.usualMs + HOLD.moreMs);
    const isSlow = commits === 'eager' || holds.overtakingFiles !== undefined;
    const moreMs = (isSlow ? SLOW_DISK_MS : 0) + HELD_FLUSHES_MAX * (holds.flushMs ?? 0);
    await this.#testbed.hold(holds);
    const beganMs = this.#testbed.nowMs();
    const next = this.#judge.lastNumber + 1;
    assert(firstOfTurn(next, record.acknowledged, this.#client.count) === next, 'invariant: % begins a turn', next);
    const results = await Promise.all(
      Array.from({ length: isFirst ? 1 : this.#client.count }, (_, at) =>
        this.write(record, { client: at + 1, moreMs, syncs: isFirst && syncsFirstStart }),
      ),
    );
    const stored = results.filter(({ isOk }) => isOk);
    for (const [at, { isOk }] of results.entries()) if (isOk) pace.writers.add(at + 1);
    if (isFirst) pace.usualMs = results[0]!.tookMs;
    if (holds.flushMs !== undefined) {
      pace.heldMs += this.#testbed.nowMs() - beganMs;
      pace.heldWrites += stored.length;
    }
    // Without this, the pages of an application that never syncs would never be in flight together.
    if (commits === 'reordered' && stored.length > 0) await this.#testbed.writeBack();
    await this.#testbed.hold({});
    await this.take(record);
    return stored[0] ?? results[0]!;
  }

  /**
   * Runs one write, and adds it to the record. With `syncs`, all files are durable before its acknowledgement, and so in
   * each later state. A sync before the write would not do: nothing but a stored number shows that a start is over, and a
   * start script could still change a file after that sync.
   */
  async write(
    record: CrashRecord,
    { client = 1, moreMs = 0, syncs = false } = {},
  ): Promise<ClientCommandResult & { tookMs: number }> {
    const n = this.#judge.takeNumber();
    await this.take(record, { type: 'attempt', n });
    const beganMs = this.#testbed.nowMs();
    const result = await this.#testbed.run('write', { n, client, timeoutMs: this.#client.timeoutMs + moreMs });
    const tookMs = this.#testbed.nowMs() - beganMs;
    this.#mistakes.judgeResult('write', result);
    if (syncs && result.isOk) await this.#testbed.writeBack();
    await this.take(record, { type: result.isOk ? 'acknowledged' : 'failed', n });
    return { ...result, tookMs };
  }

  /**
   * Adds the disks' latest events to the record, and then `next`. Returns the request that has been made to fail, if any.
   * The clients take turns, or an acknowledgement could be added before a flush that another client is still fetching.
   */
  take(record: CrashRecord, next?: ClientEvent): Promise<TakenDiskEvents['failed']> {
    const taken = this.#lastTake.then(async () => {
      const { events, failed } = await this.#testbed.take();
      for (const event of events) record.add(event);
      if (next !== undefined) record.add(next);
      return failed;
    });
    this.#lastTake = taken;
    return taken;
  }
}

interface Pace {
  /** How long the first write took. */
  usualMs: number;
  turns: number;
  heldMs: number;
  heldWrites: number;
  writers: Set<number>;
}
