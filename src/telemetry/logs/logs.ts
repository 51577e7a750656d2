/**
 * The output of this node's containers, kept on disk beyond their Pods, searched from any node, and sent on.
 * Owns: the folder of the history; the receivers and senders that the settings name.
 * Imports: std, the telemetry process, Node.
 * Never: the API, the engines; the node tells what is known of its Pods.
 * Read next: files/containers.ts (reading), store/state.ts (keeping).
 */
import { join } from 'node:path';
import { Fault, messageOf } from '#src/base/fault.ts';
import {
  runFilter,
  type FollowQuestion,
  type SearchQuestion,
  type Cursor,
  type LogAnswer,
  type LoggedRun,
} from '#src/telemetry/log-questions.ts';
import type { LogRecord } from '#src/telemetry/otlp/records.ts';
import type { AskedOutput, PodFacts } from '#src/telemetry/pods.ts';
import type { ReceiverState } from '#src/telemetry/receiver-state.ts';
import { createForwardServer } from './forward/server.ts';
import { type ReceivedEvent, type FoundLine, type Line, LINE_CHARS_MAX, cutMark } from './line.ts';
import { createSenders } from './send/destinations.ts';
import { PORT_DEFAULT } from './send/fluentd.ts';
import type { Sender } from './send/sender.ts';
import { revealed, watchSettings, type LogSettings, type Secrets, createListener, createPodAt } from './settings.ts';
import { createContainers, type Gap, type Containers } from './files/containers.ts';
import { openHistory, type History, type Run } from './store/history.ts';
import { matchOf, searchHistory } from './store/search.ts';
import { linesFrom } from './store/ranges.ts';
import { statfsSync } from 'node:fs';
import { createLoop, type Loop } from '#src/base/loop.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import { troubleOf } from './store/segment.ts';
import type { Part, PartOptions } from '#src/telemetry/telemetry.ts';
import { sieveOf } from './files/leave-out.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

const NO_SHARED_KEY: ProblemKind = {
  part: 'log-receiver',
  effect: 'Logs sent by the forward protocol are not received.',
  remedy: "Correct them with 'kubectl edit settings cluster'.",
  afterMs: 0,
};

const ASK_MS_MAX = 5000;

export interface LogFigures {
  receivers: ReceiverState[];
  gaps: readonly Gap[];
}

export function createLogs(options: PartOptions & { /** The containers' log folder. */ logs?: string }): Part {
  const { directory, settings, clock, log, askNode } = options;
  const limits = { bytesMax: settings.maxSizeMb * 1024 * 1024, ageMsMax: settings.maxAgeHours * 3_600_000 };
  const nowMs = (): number => clock.wallMs();
  /** The settings. Without them nothing is read, since it is not known which lines must be left out. */
  let set: { settings: LogSettings; secrets: Secrets } | undefined;
  let senders = new Map<string, Sender>();
  const podAt = createPodAt(options, 'logs.sender');
  const receiver = createListener<{ port: number; sharedKey?: string }>({
    ...{ clock, log, what: 'lines of the forward protocol' },
    listen: (wanted) =>
      createForwardServer({
        ...{ ...wanted, log, nodeName: options.nodeName },
        isKnown: async (address) => (await podAt(address)) !== undefined,
        async take(events, address) {
          keep(events, 'forward', (await podAt(address)) ?? strangerAt(address));
        },
      }),
  });
  const keeper = new Keeper({
    ...{ directory, clock, log, isReady: () => set !== undefined, opened: () => send() },
    open() {
      const history = openHistory({ directory, limits, nowMs, log });
      const containers = createContainers({
        // The logs are beside the folder of this process: both are in the node's data directory.
        directory: options.logs ?? join(directory, '..', '..', 'logs'),
        ...{ history, nowMs, log, leaveOut },
        outputOf: async (id, since) =>
          (await askNode('logs.output', { id, since }, { timeoutMs: ASK_MS_MAX })) as AskedOutput,
        factsOf: async (pods) => (await askNode('logs.pods', pods, { timeoutMs: ASK_MS_MAX })) as PodFacts[],
      });
      return { history, containers };
    },
  });

  /** The expressions for lines that are left out of the logs of all Pods. */
  const leaveOut = (): string => (set?.settings.leaveOut ?? []).join('\n');

  function keep(events: readonly ReceivedEvent[], protocol: Received['protocol'], pod: PodFacts): void {
    if (set === undefined)
      throw new Fault('LOGS_CLOSED', 'it is not known yet which lines are left out; try again later', 'later');
    const patterns = `${leaveOut()}\n${pod.leaveOut ?? ''}`;
    keepReceived(keeper.history, events, { protocol, pod, leaveOut: patterns, nowMs: nowMs() });
  }

  function send(): void {
    for (const sender of senders.values()) sender.stop();
    senders = new Map();
    if (set === undefined || !keeper.isOpen) return;
    senders = createSenders(set.settings.send ?? [], set.secrets, {
      ...{ history: keeper.history, nodeName: options.nodeName, clock, log },
      addressOf: async (service) =>
        ((await askNode('logs.service', service, { timeoutMs: ASK_MS_MAX })) as string | null) ?? undefined,
    });
  }

  function receive({ settings: { receive: wanted }, secrets }: NonNullable<typeof set>): void {
    const { port = PORT_DEFAULT, sharedKey } = wanted?.forward ?? {};
    try {
      const key = sharedKey === undefined ? {} : { sharedKey: revealed(sharedKey, secrets) };
      receiver.use(wanted?.forward && { port, ...key });
      log.problems.ended(NO_SHARED_KEY);
    } catch (error) {
      receiver.use(undefined);
      log.problems.failed(NO_SHARED_KEY, messageOf(error));
      log.warn('the forward protocol is not received', { port, why: messageOf(error) });
    }
  }

  keeper.start();
  const watch = watchSettings({
    ...{ askNode, clock, log },
    changed(settings, secrets) {
      set = { settings, secrets };
      send();
      receive(set);
    },
  });
  return {
    questions: {
      'logs.search': (body) => answerSearch(keeper.history, body as SearchQuestion),
      'logs.follow': (body) => answerFollow(keeper.history, options.nodeName, body as FollowQuestion),
      /** Keeps records that another part of this process has received. */
      'logs.keep'(body) {
        const { records, pod } = body as { records: LogRecord[]; pod: PodFacts };
        keep(records.map(eventOf), 'otlp', pod);
      },
      /** What metrics tell of the receivers and of lines that nobody could read. */
      'logs.figures': (): LogFigures => ({
        receivers: [...senders.values()].map((sender) => sender.state()),
        gaps: keeper.gaps,
      }),
      'logs.sender': (body) => askNode('logs.sender', body, { timeoutMs: ASK_MS_MAX }),
    },
    close() {
      watch.stop();
      receiver.use(undefined);
      for (const sender of senders.values()) sender.stop();
      keeper.close();
    },
  };
}

/** Stands for a machine outside of the cluster: its lines are for users who may read the logs of kube-system. */
const strangerAt = (address: string): PodFacts => ({
  ...{ uid: `address-${address}`, namespace: 'kube-system', name: address, labels: {}, ips: [address], restarts: [] },
});

/** Answers questions about the history: a search, and the lines that came after it. */

/** The most lines in one answer to a client that follows the logs; it asks again at once. */
const FOLLOWED_MAX = 5000;

/** Answers a search. Faults: LOGS_PATTERN, errors of SQLite. */
async function answerSearch(history: History, question: SearchQuestion): Promise<LogAnswer> {
  const cursor: Cursor = {};
  for (const { id, next } of history.sources.values()) cursor[id] = next;
  const found = await searchHistory(history, { ...question, isSought: runFilter(question) });
  // Lines that came during the search are left out, since the cursor brings them again.
  const lines = found.lines.filter(({ source, number }) => number < (cursor[source] ?? Infinity));
  return { ...answerOf(lines, found.runs), isCut: found.isCut, cursor };
}

/** Answers with the lines after a cursor. Faults: those of answerSearch. */
function answerFollow(history: History, nodeName: string, question: FollowQuestion): LogAnswer {
  const before = question.cursors[nodeName];
  const isSought = runFilter(question);
  const match = matchOf(question, history.grams);
  const cursor: Cursor = {};
  const lines: (FoundLine & { run: Run })[] = [];
  const runs: Run[] = [];
  for (const source of history.sources.values()) {
    const from = before === undefined ? source.next : (before[source.id] ?? 0);
    cursor[source.id] = Math.max(from, source.next);
    if (from >= source.next) continue;
    if (!isSought(source)) continue;
    if (lines.length >= FOLLOWED_MAX) {
      cursor[source.id] = from;
      continue;
    }
    const next = linesFrom(history, source, from, FOLLOWED_MAX);
    cursor[source.id] = (next.at(-1)?.number ?? source.next - 1) + 1;
    const places = match.find?.(next.map(({ text }) => text).join('\n'));
    const matching = places === undefined ? next : next.filter((_, at) => places.includes(at));
    // The start of a run is told only once, with its first lines.
    runs.push(from === 0 ? source : { ...source, begunUs: undefined });
    for (const line of matching) lines.push({ ...line, run: runs.at(-1) ?? source });
  }
  lines.sort((a, b) => a.atUs - b.atUs || a.source - b.source || a.number - b.number);
  return { ...answerOf(lines, runs), isCut: lines.length >= FOLLOWED_MAX, cursor };
}

function answerOf(
  lines: readonly (FoundLine & { run: Run })[],
  runs: readonly Run[],
): Pick<LogAnswer, 'runs' | 'lines'> {
  const places = new Map(runs.map((run, at) => [run, at]));
  return {
    runs: runs.map(({ namespace, pod, podUid, container, attempt, begunUs, note }): LoggedRun => ({
      ...{ namespace, pod, podUid, container, attempt },
      ...(begunUs === undefined || attempt === 0 ? {} : { begunUs }),
      ...(note === undefined ? {} : { why: note }),
    })),
    lines: lines.map(({ run, atUs, stream, text }) => ({
      ...{ run: places.get(run) ?? 0, atUs },
      ...(stream === 'stderr' ? { isError: true as const } : {}),
      text,
    })),
  };
}

const LOOK_MS = 1000;
/** The time that new lines wait in memory. After a crash they are read again. */
const WRITE_MS = 5000;
const TIDY_MS = 60_000;
/** The pause after a failure, as when the disk is full. */
const PAUSE_MS = 15_000;
/** The least free part of the disk. The node evicts Pods below a tenth (kubelet/eviction); the history makes room before that. */
const FREE_PART_MIN = 0.12;

interface KeeperOptions {
  directory: string;
  clock: Clock;
  log: Log;
  /** Opens the history and what reads into it. Faults: errors of SQLite. */
  open: () => { history: History; containers: Containers };
  /** Called when the history has been opened, also again. */
  opened: (history: History) => void;
  /** Tells whether it is known which lines are left out; nothing is read before. */
  isReady: () => boolean;
}

/**
 * Reads the output of containers into the history, one look after the other. A failure costs lines of the history, and nothing else: a full
 * disk is given room, and a damaged history is begun anew.
 */
class Keeper {
  readonly #options: KeeperOptions;
  /** Undefined before the first look, and after damage that the next look repairs. */
  #open: { history: History; containers: Containers } | undefined;
  readonly #loop: Loop;
  #writtenMs: number;
  #tidiedMs = -Infinity;
  #hasTold = false;

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.#writtenMs = options.clock.monotonicMs();
    this.#loop = createLoop({
      ...{ clock: options.clock, pauseMs: LOOK_MS, retryMs: PAUSE_MS },
      look: () => this.#look(),
      failed: (error) => this.#failed(error),
      log: options.log,
      problem: {
        part: 'log-history',
        effect: 'The output of containers is not stored.',
        remedy: 'Check the free space and the permissions of the data directory.',
      },
    });
  }

  /** Begins to look, at once. */
  start(): void {
    this.#loop.start(0);
  }

  /** Faults: LOGS_CLOSED while the history cannot be opened. */
  get history(): History {
    if (this.#open !== undefined) return this.#open.history;
    const why = 'the history of logs cannot be opened at the moment; the log of the node says why';
    throw new Fault('LOGS_CLOSED', why, 'later');
  }

  get gaps(): readonly Gap[] {
    return this.#open?.containers.gaps() ?? [];
  }

  get isOpen(): boolean {
    return this.#open !== undefined;
  }

  async #look(): Promise<number | void> {
    const hasMore = await this.#work();
    if (this.#hasTold) this.#options.log.info('the output of containers is kept again');
    this.#hasTold = false;
    // A container that writes without a pause is read without one.
    if (hasMore) return 0;
  }

  #failed(error: unknown): void {
    const why = messageOf(error);
    if (!this.#hasTold) this.#options.log.warn('the output of containers is not kept at the moment', { why });
    this.#hasTold = true;
    this.#recover(error);
  }

  /** Returns whether there is more to read. */
  async #work(): Promise<boolean> {
    const { clock, directory, isReady } = this.#options;
    const { history, containers } = this.#opened();
    const now = clock.monotonicMs();
    if (now - this.#tidiedMs >= TIDY_MS) {
      history.tidy();
      this.#tidiedMs = now;
    }
    if (!hasRoom(directory)) {
      history.makeRoom();
      throw new Error('the disk is nearly full');
    }
    if (!isReady()) return false;
    const hasMore = await containers.look();
    if (now - this.#writtenMs < WRITE_MS) return hasMore;
    history.flush();
    this.#writtenMs = now;
    return hasMore;
  }

  #opened(): { history: History; containers: Containers } {
    if (this.#open !== undefined) return this.#open;
    this.#open = this.#options.open();
    this.#options.opened(this.#open.history);
    return this.#open;
  }

  #recover(error: unknown): void {
    const trouble = troubleOf(error);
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
      this.#options.log.error('the history of logs cannot be repaired', { why: messageOf(again) });
    }
  }

  /** Writes the waiting lines. */
  close(): void {
    this.#loop.stop();
    this.#open?.containers.close();
    this.#open?.history.close();
  }
}

function hasRoom(directory: string): boolean {
  const { bavail, blocks } = statfsSync(directory);
  return blocks === 0 || bavail / blocks >= FREE_PART_MIN;
}

// Turns events from elsewhere into lines of the history, as if a container of that Pod had written them.

const TEXT_FIELDS = ['message', 'log', 'msg', 'MESSAGE'];

/** The most characters of a sender's name; the rest is cut. */
const TAG_CHARS_MAX = 200;

/** The clocks of senders may differ by this. */
const AHEAD_MS_MAX = 86_400_000;

export interface Received {
  /** The protocol by which the events came. */
  protocol: 'forward' | 'otlp';
  pod: PodFacts;
  leaveOut: string;
  nowMs: number;
}

/** Keeps the events. Faults: errors of SQLite; then the sender tries again. */
export function keepReceived(
  history: History,
  events: readonly ReceivedEvent[],
  { protocol, pod, leaveOut, nowMs }: Received,
): void {
  // What a full disk did not take waits in memory: the same events, which the sender repeats, must not be added again and again.
  history.flush();
  const sieve = sieveOf(leaveOut);
  for (const [tag, own] of Map.groupBy(events, (event) => event.tag.slice(0, TAG_CHARS_MAX))) {
    // No container has such a name, so the name shows where the lines come from.
    const place = { namespace: pod.namespace, pod: pod.name, podUid: pod.uid };
    const run = { ...place, container: `${protocol}:${tag}`, attempt: 0 };
    const lines = own.map(({ atMs, record, isError = false }): Line => ({
      // A time in a wrong unit, or none at all, is no time. The history could not even read some of them again.
      atUs: Math.round((atMs > 0 && atMs <= nowMs + AHEAD_MS_MAX ? atMs : nowMs) * 1000),
      stream: isError ? 'stderr' : 'stdout',
      text: textOf(record),
    }));
    const source = history.sourceOf(run, pod);
    history.append(source, sieve.keep(lines).map(cut), '');
    source.isGone = true;
  }
  history.flush();
}

/** Turns a record of OpenTelemetry into an event of its service. */
export function eventOf({ service, atUs, severity, isError, body, attributes }: LogRecord): ReceivedEvent {
  const message = typeof body === 'string' ? body : JSON.stringify(body);
  const others = { ...(severity !== '' && { severity }), ...attributes };
  return { tag: service, atMs: atUs / 1000, isError, record: body === null ? others : { ...others, message } };
}

function cut(line: Line): Line {
  const rest = line.text.slice(LINE_CHARS_MAX);
  return rest === '' ? line : { ...line, text: line.text.slice(0, LINE_CHARS_MAX) + cutMark(Buffer.byteLength(rest)) };
}

/** The text of a line: the message, and the other fields as JSON behind it. */
function textOf(record: Record<string, unknown>): string {
  const field = TEXT_FIELDS.find((name) => typeof record[name] === 'string');
  const { [field ?? '']: message, ...rest } = record;
  const others = Object.keys(rest).length === 0 ? '' : JSON.stringify(rest);
  const text = field === undefined ? others : `${String(message).trimEnd()}${others === '' ? '' : ` ${others}`}`;
  // The history keeps one line for each event, so line feeds become separators that are shown as line breaks.
  return text.replaceAll(/\r?\n/g, '\u2028');
}
