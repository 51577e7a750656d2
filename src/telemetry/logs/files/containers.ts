/**
 * Reads the logs of this node's containers into the log history.
 * Owns: one follower for each container run, until its log is deleted.
 * Read next: folder.ts (which logs exist), follower.ts (reading one file).
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { MachineFiles } from '#src/base/ports/machine-files.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ContainerOutputResponse, PodLogIdentity, TelemetryPodInfo } from '#src/telemetry/pod-facts.ts';
import { createRealTimeSlicer } from '#src/telemetry/series/time-slices.ts';
import type { ContainerRun } from '../line.ts';
import type { LogHistory } from '../store/history.ts';
import { createRuntimeApiLogFollower } from './engine-follower.ts';
import { type FollowedLog, updateFollowedLogs } from './followed-logs.ts';
import { createFileLogFollower, type LogReadResult } from './follower.ts';
import { createLoggedPodCache, type LoggedPodCache } from './known-pods.ts';
import { compileLogLineFilter } from './leave-out.ts';

const UNREADABLE: ExpiringProblemKind = {
  part: 'log-history',
  effect: 'The output of a container is not stored.',
  expiresMs: 60_000,
};

const ROTATED_AWAY: ExpiringProblemKind = {
  part: 'log-history',
  effect: 'Some output of containers is missing from the history.',
  afterMs: 0,
  expiresMs: 600_000,
};

/** How long a log may have no file before it is read through the container engine instead. */
const ABSENT_MS = 3000;
/** How long to read before yielding to other work. */
const SLICE_MS = 15;

/**
 * The maximum duration of one poll, even if there is more to read, so that the history's limits can be enforced in
 * between.
 */
const POLL_MS_MAX = 5000;

export interface ContainerLogReader {
  /** Reads new lines, and returns whether there are more. @throws errors of SQLite. */
  readNewLines(): Promise<boolean>;
  /** Returns the containers whose output was rotated away before it was read, with the number of such gaps. */
  gaps(): readonly ContainerLogGap[];
  close(): void;
}

export interface ContainerLogGap {
  run: ContainerRun;
  count: number;
}

export interface ContainerLogReaderOptions {
  files: MachineFiles;
  history: LogHistory;
  /** Requests information about Pods from the node. Pods that the node does not have are omitted from the response. */
  factsOf: (pods: readonly PodLogIdentity[]) => Promise<TelemetryPodInfo[]>;
  /** Requests a container's output from the container engine, for a log file that cannot be read. */
  outputOf: (id: string, since: string | undefined) => Promise<ContainerOutputResponse>;
  /** Returns the regular expressions for lines that are excluded from the logs of all Pods. */
  leaveOut: () => string;
  nowMs: () => number;
  log: Log;
}

export function createContainerLogReader(options: ContainerLogReaderOptions): ContainerLogReader {
  const all = new Map<string, FollowedLog>();
  const pods = createLoggedPodCache({ ...options, changed: (facts) => options.history.describe(facts) });
  const reader = new Reader(options, pods);

  /** Reads all logs round-robin, so that one busy log does not starve the others. @throws SQLite errors. */
  async function readAll(): Promise<boolean> {
    const beganMs = performance.now();
    const slices = createRealTimeSlicer(SLICE_MS);
    let left = [...all];
    while (left.length > 0) {
      const more: typeof left = [];
      for (const one of left) {
        const reading = reader.read(one[1]);
        // Most logs have nothing new, and an `await` would cost more than the check itself.
        const state = reading instanceof Promise ? await reading : reading;
        if (state === 'over') all.delete(one[0]);
        else if (state === 'more') more.push(one);
        if (slices.isOver(1)) await slices.next();
      }
      left = more;
      if (performance.now() - beganMs > POLL_MS_MAX) break;
    }
    return left.length > 0;
  }

  return {
    async readNewLines() {
      updateFollowedLogs(all, await options.files.listLogs(), options.nowMs());
      await pods.learn(all.values());
      return await readAll();
    },
    gaps: () => reader.gaps.filter(({ run }) => pods.get(run.podUid) !== undefined),
    close: () => options.files.close(),
  };
}

/** The line that replaces output that could not be read. */
const GAP = '… (output may be missing here: the log was rotated faster than it was read)';
/** The maximum number of containers whose gaps are counted. */
const GAPS_MAX = 1000;

/** `more`: more lines are available. `read`: all lines have been read for now. `over`: no more lines will arrive. */
type State = 'more' | 'read' | 'over';

/** Reads individual container logs into the history. */
class Reader {
  gaps: ContainerLogGap[] = [];
  readonly #options: ContainerLogReaderOptions;
  readonly #pods: LoggedPodCache;

  constructor(options: ContainerLogReaderOptions, pods: LoggedPodCache) {
    this.#options = options;
    this.#pods = pods;
  }

  /** Reads some lines. @throws errors of SQLite. */
  read(followed: FollowedLog): State | Promise<State> {
    const isUnexplained = followed.noteUntilMs > this.#options.nowMs();
    if ((followed.follower === undefined || isUnexplained) && !this.#open(followed) && !followed.isOver) return 'read';
    if (followed.file !== undefined) followed.hadFile = true;
    if (!followed.isAsked && !followed.isOver && this.#isMissing(followed)) this.#askEngine(followed);
    const taken = this.#take(followed);
    return taken instanceof Promise ? taken.then((lines) => this.#keep(followed, lines)) : this.#keep(followed, taken);
  }

  #keep(followed: FollowedLog, read: LogReadResult | undefined): State {
    const { history, nowMs } = this.#options;
    const { source, run } = followed;
    const taken = read ?? this.#lastWords(followed);
    if (source === undefined || taken === undefined) return followed.isOver ? end(followed) : 'read';
    followed.hasRead = true;
    const sieve = this.#pods.get(run.podUid)?.sieve ?? compileLogLineFilter('');
    const kept = sieve.keep(taken.lines);
    if (taken.hasLost) this.#countGap(run);
    const mark = taken.hasLost
      ? [{ ...(taken.lines[0] ?? { atUs: nowMs() * 1000, stream: 'stdout' }), text: GAP }]
      : [];
    history.append(source, [...mark, ...kept], taken.position);
    if (taken.isGone) return end(followed);
    return taken.hasMore ? 'more' : 'read';
  }

  /**
   * Returns a container's unterminated last line once the container has exited. Docker's log format shows that such a
   * line is final, but the CRI format does not.
   */
  #lastWords({ run, follower, isOver }: FollowedLog): LogReadResult | undefined {
    if (follower?.isWithinLine !== true) return undefined;
    const restarts = this.#pods.get(run.podUid)?.facts.restarts ?? [];
    const hasEnded = restarts.some(({ container, attempt }) => container === run.container && attempt > run.attempt);
    return hasEnded || isOver === true ? follower.finish?.() : undefined;
  }

  #countGap(run: ContainerRun): void {
    const { pod, container } = run;
    const known = this.gaps.find((one) => one.run.podUid === run.podUid && one.run.container === container);
    if (known !== undefined) known.count += 1;
    else {
      this.#options.log.warn(
        'container log lines were lost: the file was rotated before they were read',
        { pod, container },
        ROTATED_AWAY,
      );
      this.gaps = [...this.gaps, { run, count: 1 }].slice(-GAPS_MAX);
    }
  }

  /** Opens the log for reading. Returns false if there is no information about its Pod yet. */
  #open(followed: FollowedLog): boolean {
    const { history, files } = this.#options;
    const { run, name, file } = followed;
    const pod = this.#pods.get(run.podUid);
    if (pod === undefined) return false;
    const source = history.sourceOf(run, pod.facts, file?.birthMs);
    const restart = pod.facts.restarts.find(
      ({ container, attempt }) => container === run.container && attempt === run.attempt,
    );
    if (restart !== undefined && followed.noteUntilMs > 0) {
      history.note(source, restart.why);
      followed.noteUntilMs = 0;
    }
    followed.source = source;
    followed.follower ??= createFileLogFollower((from) => files.readLog(name, from), source.position);
    return true;
  }

  /** Whether a log still has no file after the grace period. A container that has just started has none yet. */
  #isMissing({ foundMs, hasRead, hadFile }: FollowedLog): boolean {
    return !hasRead && !hadFile && this.#options.nowMs() - foundMs > ABSENT_MS;
  }

  /** Switches to reading through the container engine, because this process cannot see the file or may not read it. */
  #askEngine(followed: FollowedLog): void {
    const { outputOf, nowMs } = this.#options;
    const ask = (since: string | undefined): Promise<ContainerOutputResponse> => outputOf(followed.id, since);
    followed.follower = createRuntimeApiLogFollower({ ask, known: followed.source?.position, nowMs });
    followed.isAsked = true;
  }

  #take(followed: FollowedLog): LogReadResult | undefined | Promise<LogReadResult | undefined> {
    const failed = (error: unknown): undefined => this.#failed(followed, error);
    try {
      const taken = followed.follower?.read(followed.file);
      return taken instanceof Promise ? taken.catch(failed) : taken;
    } catch (error) {
      return failed(error);
    }
  }

  #failed(followed: FollowedLog, error: unknown): undefined {
    const { run } = followed;
    // The container was removed between two polls, which is normal.
    if (isKontikiError(error, 'RUNTIME_NOT_FOUND')) return undefined;
    if (!followed.isAsked && (error as NodeJS.ErrnoException).code === 'EACCES') {
      this.#askEngine(followed);
      return undefined;
    }
    if (!followed.hasFailed)
      this.#options.log.warn('failed to read a container log', {
        pod: run.pod,
        container: run.container,
        error: errorMessageOf(error),
      });
    followed.hasFailed = true;
    this.#options.log.problems.failed(UNREADABLE, errorMessageOf(error), `${run.pod}/${run.container}`);
    return undefined;
  }
}

function end({ source }: FollowedLog): 'over' {
  if (source !== undefined) source.isGone = true;
  return 'over';
}
