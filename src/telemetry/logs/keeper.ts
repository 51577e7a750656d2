/**
 * Polls container output into the log history. A failure loses only log lines: on a full disk space is freed, and a
 * damaged history is started afresh.
 */
import { statfsSync } from 'node:fs';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ContainerLogGap, ContainerLogReader } from './files/containers.ts';
import type { LogHistory } from './store/history.ts';
import { classifySqliteError } from './store/segment.ts';

const POLL_MS = 1000;
/** How long new lines are buffered in memory. After a crash they are read again. */
const WRITE_MS = 5000;
const TIDY_MS = 60_000;
/** The pause after a failure, as when the disk is full. */
const PAUSE_MS = 15_000;
/**
 * The minimum free fraction of the disk. The node evicts Pods when less than a tenth is free (kubelet/eviction), so the
 * history shrinks before that.
 */
const FREE_PART_MIN = 0.12;

interface KeeperOptions {
  directory: string;
  clock: Clock;
  log: Log;
  /** Opens the history and the reader that fills it. @throws SQLite errors. */
  open: () => { history: LogHistory; containers: ContainerLogReader };
  /** Called each time the history has been opened or reopened. */
  opened: (history: LogHistory) => void;
  /** Whether the rules for excluding lines are known. Nothing is read until they are. */
  isReady: () => boolean;
}

export class LogCollector {
  readonly #options: KeeperOptions;
  /** The open history and its reader. Undefined before the first poll, and after damage that the next poll repairs. */
  #open: { history: LogHistory; containers: ContainerLogReader } | undefined;
  readonly #loop: PeriodicLoop;
  #writtenMs: number;
  #tidiedMs = -Infinity;
  #hasReported = false;

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.#writtenMs = options.clock.monotonicMs();
    this.#loop = createLoop({
      clock: options.clock,
      pauseMs: POLL_MS,
      retryMs: PAUSE_MS,
      run: () => this.#runRound(),
      failed: (error) => this.#failed(error),
      log: options.log,
      problem: {
        part: 'log-history',
        effect: 'The output of containers is not stored.',
        remedy: 'Check the free space and the permissions of the data directory.',
      },
    });
  }

  /** Starts polling immediately. */
  start(): void {
    this.#loop.start(0);
  }

  /** The open log history. @throws LOGS_CLOSED while it cannot be opened. */
  get history(): LogHistory {
    if (this.#open !== undefined) return this.#open.history;
    const why = 'the history of logs cannot be opened at the moment; the log of the node says why';
    throw new KontikiError('LOGS_CLOSED', why, 'later');
  }

  get gaps(): readonly ContainerLogGap[] {
    return this.#open?.containers.gaps() ?? [];
  }

  get isOpen(): boolean {
    return this.#open !== undefined;
  }

  async #runRound(): Promise<number | void> {
    const hasMore = await this.#work();
    if (this.#hasReported) this.#options.log.info('resumed storing container logs');
    this.#hasReported = false;
    // A container that writes continuously is read without a pause.
    if (hasMore) return 0;
  }

  #failed(error: unknown): void {
    const why = errorMessageOf(error);
    if (!this.#hasReported) this.#options.log.warn('cannot store container logs at the moment', { reason: why });
    this.#hasReported = true;
    this.#recover(error);
  }

  /** Runs one poll, and returns whether there is more to read. */
  async #work(): Promise<boolean> {
    const { clock, directory, isReady } = this.#options;
    const { history, containers } = this.#opened();
    const now = clock.monotonicMs();
    if (now - this.#tidiedMs >= TIDY_MS || history.isFileFull()) {
      await history.tidy();
      if (this.#open === undefined) return false;
      this.#tidiedMs = now;
    }
    if (!hasRoom(directory)) {
      history.makeRoom();
      throw new Error('the disk is nearly full');
    }
    if (!isReady()) return false;
    const hasMore = await containers.readNewLines();
    if (now - this.#writtenMs < WRITE_MS) return hasMore;
    history.flush();
    this.#writtenMs = now;
    return hasMore;
  }

  #opened(): { history: LogHistory; containers: ContainerLogReader } {
    if (this.#open !== undefined) return this.#open;
    this.#open = this.#options.open();
    this.#options.opened(this.#open.history);
    return this.#open;
  }

  #recover(error: unknown): void {
    const trouble = classifySqliteError(error);
    if (this.#open === undefined || trouble === 'other') return;
    const { history, containers } = this.#open;
    try {
      if (trouble === 'full') history.makeRoom();
      else {
        this.#open = undefined;
        containers.close();
        history.abandon();
      }
    } catch (again) {
      this.#options.log.error('failed to repair the container log store', { error: errorMessageOf(again) });
    }
  }

  /** Stops polling and writes the buffered lines. */
  close(): void {
    this.#loop.stop();
    this.#open?.containers.close();
    this.#open?.history.close();
    this.#open = undefined;
  }
}

function hasRoom(directory: string): boolean {
  const { bavail, blocks } = statfsSync(directory);
  return blocks === 0 || bavail / blocks >= FREE_PART_MIN;
}
