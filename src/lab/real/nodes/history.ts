/**
 * Records what clients of real nodes see through the Kubernetes API, for the external linearizability checker, the
 * "judge" (cluster-config/experiments/judge). Nothing is judged here. No request is repeated, and every written value
 * is unique.
 *
 * The clients work on a group of three ConfigMaps, and move on to a new group now and then. The judge checks each group
 * by itself, which keeps its search small. One watcher for each node follows all groups.
 */
import { mkdir } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { UsageError } from '#src/local/usage-error.ts';
import { HistoryConnection, type HistoryCredentials, type HistoryNode, NOT_SENT } from './history-connection.ts';

type Verb = 'create' | 'update' | 'delete' | 'get' | 'list';

interface HistoryItem {
  key: string;
  value: string;
  rv: number;
}

/** One line of a history (docs/reference/experiments.md). Times are microseconds of the recorder's monotonic clock. */
interface HistoryLine {
  client: number;
  node: string;
  op: Verb | 'event' | 'watch';
  group?: string;
  key?: string;
  value?: string;
  /** The resourceVersion that an update or delete demands. */
  expect?: number;
  call: number;
  ret: number;
  code: number;
  /** The type of a watch event. */
  type?: string;
  items?: HistoryItem[];
  /** The resourceVersion of a list. */
  rv?: number;
}

interface ConfigMap {
  metadata: { name: string; resourceVersion: string; labels: { group: string } };
  data: { value: string };
}
type ConfigMapList = { items: ConfigMap[]; metadata: { resourceVersion: string; continue?: string } };

export interface HistoryOptions {
  nodes: readonly HistoryNode[];
  credentials: HistoryCredentials;
  seed: number;
  /** If true, reads ask for resourceVersion=0 and may be stale, so the judge must reject the history. */
  readsStale?: boolean;
}

const PATH = '/api/v1/namespaces/default/configmaps';
const KEYS = ['a', 'b', 'c'];
const WRITER: readonly Verb[] = ['create', 'create', 'update', 'update', 'update', 'update', 'delete', 'get', 'list'];
const READER: readonly Verb[] = ['get', 'list'];
/** The work in one group. A failed request counts several times, since it may take effect at any later time. */
const GROUP_WORK = 300;
const FAILURE_WORK = 8;
const THINK_MS_MAX = 100;
const RETRY_MS = 200;
/** A connection that was opened before a node's API workers were ready never reaches one, so clients open new ones. */
const RECONNECT_CHANCE = 0.02;
/** How long the nodes may take to answer before the first request and after the last fault. */
const SETTLE_MS_MAX = 120_000;
/** The most lines of a history, which is held in memory. */
const LINES_MAX = 2_000_000;
/** The group of the last write, which tells the watchers that they have seen everything. */
const LAST_GROUP = 'last';

const nowMicros = (): number => Math.round(performance.now() * 1000);
const isAnswered = (code: number): boolean => [200, 201, 404, 409].includes(code);
const itemOf = ({ metadata, data }: ConfigMap): HistoryItem => ({
  key: metadata.name.slice(-1),
  value: data.value,
  rv: Number(metadata.resourceVersion),
});

/** Makes the folder of `--history`. Returns undefined if the flag is not given. */
export async function prepareHistoryFolder(folder: string): Promise<string | undefined> {
  if (folder === '') return undefined;
  await mkdir(folder, { recursive: true }).catch((error: unknown) => {
    throw new UsageError(`--history ${folder} cannot be made: ${errorMessageOf(error)}`);
  });
  return folder;
}

/** Starts the clients. @throws LAB_HISTORY if no node answers. */
export async function recordHistory(options: HistoryOptions): Promise<HistoryRecorder> {
  const recorder = new HistoryRecorder(options);
  await recorder.start();
  return recorder;
}

export class HistoryRecorder {
  readonly #options: HistoryOptions;
  readonly #prng: Prng;
  /** The label of this history's objects, since a cluster may still have those of earlier runs. */
  readonly #run: string;
  readonly #lines: HistoryLine[] = [];
  readonly #connections: HistoryConnection[] = [];
  /** The connections for the later pages of lists. */
  readonly #pagers: HistoryConnection[];
  /** The newest resourceVersion that any client has seen, by the object's name. */
  readonly #seen = new Map<string, number>();
  #clients: Promise<void>[] = [];
  #watchers: Promise<void>[] = [];
  #work = 0;
  #values = 0;
  #isOver = false;
  #deadlineMs = Infinity;
  /** The number of operations with an answer so far. */
  answered = 0;

  constructor(options: HistoryOptions) {
    this.#options = options;
    this.#prng = createPrng(options.seed, 'history');
    this.#pagers = options.nodes.map((node) => this.#connect(node).connection);
    this.#run = `h${Date.now().toString(36)}`;
  }

  async start(): Promise<void> {
    const { nodes } = this.#options;
    const { rv = 0 } = await this.#untilAnswered('list', LAST_GROUP);
    this.#watchers = nodes.map((_, at) => this.#watch(at, rv));
    this.#clients = nodes.flatMap((node) => [WRITER, WRITER, READER].map((verbs) => this.#play(node, verbs)));
  }

  /** Stops the clients, reads every group once more, and writes the history. Call it when all faults have ended. */
  async finish(path: string): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#clients);
    const isCut = this.#lines.length >= LINES_MAX;
    try {
      for (const group of new Set(this.#lines.flatMap((line) => line.group ?? [])))
        await this.#untilAnswered('list', group);
      await this.#untilAnswered('create', LAST_GROUP);
      this.#deadlineMs = performance.now() + SETTLE_MS_MAX;
    } finally {
      if (this.#deadlineMs === Infinity) this.#deadlineMs = 0;
      await Promise.all(this.#watchers);
      for (const connection of this.#connections) connection.close();
      await (await prepareOutputFile(path)).write(this.#lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
    }
    if (isCut)
      throw new KontikiError(
        'LAB_HISTORY',
        `${path} ends after ${LINES_MAX} lines; give the experiment a shorter 'duration'`,
        'never',
      );
  }

  #connect(node: HistoryNode): { client: number; connection: HistoryConnection } {
    const connection = new HistoryConnection(node, this.#options.credentials);
    return { client: this.#connections.push(connection) - 1, connection };
  }

  #pick<T>(values: readonly T[]): T {
    return values[this.#prng.below(values.length)]!;
  }

  async #play(node: HistoryNode, verbs: readonly Verb[]): Promise<void> {
    const { client, connection } = this.#connect(node);
    while (!this.#isOver && this.#lines.length < LINES_MAX) {
      const { code } = await this.#operate(client, this.#pick(verbs), `g${Math.floor(this.#work / GROUP_WORK)}`);
      if (code !== NOT_SENT) this.#work += isAnswered(code) ? 1 : FAILURE_WORK;
      if (this.#prng.chance(RECONNECT_CHANCE)) connection.close();
      await sleep(isAnswered(code) ? this.#prng.below(THINK_MS_MAX) : RETRY_MS);
    }
  }

  async #untilAnswered(verb: Verb, group: string): Promise<HistoryLine> {
    const endMs = performance.now() + SETTLE_MS_MAX;
    do {
      const { client, connection } = this.#connect(this.#pick(this.#options.nodes));
      const line = await this.#operate(client, verb, group);
      connection.close();
      if (isAnswered(line.code)) return line;
      await sleep(RETRY_MS);
    } while (performance.now() < endMs);
    throw new KontikiError(
      'LAB_HISTORY',
      `no node answered the history's clients for ${SETTLE_MS_MAX / 1000} s`,
      'later',
    );
  }

  async #operate(client: number, wanted: Verb, group: string): Promise<HistoryLine> {
    const connection = this.#connections[client]!;
    const key = this.#pick(KEYS);
    const name = `${this.#run}-${group}-${key}`;
    const seen = this.#seen.get(name);
    const op = wanted === 'update' && seen === undefined ? 'create' : wanted;
    const expect = op === 'update' || (op === 'delete' && this.#prng.chance(0.5)) ? seen : undefined;
    const condition = expect === undefined ? {} : { resourceVersion: `${expect}` };
    const value = `v${(this.#values += 1)}`;
    const object = { metadata: { name, labels: { history: this.#run, group }, ...condition }, data: { value } };
    const stale = this.#options.readsStale === true ? 'resourceVersion=0' : '';
    const list = `${PATH}?labelSelector=${encodeURIComponent(`history=${this.#run},group=${group}`)}`;
    const requests: Record<Verb, Parameters<HistoryConnection['call']>> = {
      create: ['POST', PATH, object],
      update: ['PUT', `${PATH}/${name}`, object],
      delete: ['DELETE', `${PATH}/${name}`, { preconditions: condition }],
      get: ['GET', `${PATH}/${name}?${stale}`],
      list: ['GET', `${list}&${stale || (this.#prng.chance(0.3) ? 'limit=2' : '')}`],
    };
    const call = nowMicros();
    const { code, body } = await connection.call(...requests[op]);
    const line: HistoryLine = { client, node: connection.node.name, op, group, key, call, ret: nowMicros(), code };
    if (op === 'create' || op === 'update') line.value = value;
    if (expect !== undefined) line.expect = expect;
    if (code === 200 && op === 'list') Object.assign(line, await this.#readPages(list, body as ConfigMapList));
    else if ((code === 200 || code === 201) && op !== 'delete') line.items = [itemOf(body as ConfigMap)];
    for (const item of line.items ?? []) this.#seen.set(`${this.#run}-${group}-${item.key}`, item.rv);
    if (code !== NOT_SENT) this.#lines.push(line);
    if (isAnswered(code)) this.answered += 1;
    return line;
  }

  /** Reads the later pages of a list, from any node. They must show the instant of the first page. */
  async #readPages(path: string, first: ConfigMapList): Promise<Pick<HistoryLine, 'code' | 'items' | 'rv'>> {
    const items = first.items.map(itemOf);
    if (!first.metadata.continue) return { code: 200, items, rv: Number(first.metadata.resourceVersion) };
    const next = `${path}&continue=${encodeURIComponent(first.metadata.continue)}`;
    const { code, body } = await this.#pick(this.#pagers).call('GET', next);
    if (code !== 200) return { code: Math.max(0, code) };
    items.push(...(body as ConfigMapList).items.map(itemOf));
    return { code, items, rv: Number(first.metadata.resourceVersion) };
  }

  /** Follows all groups from a resourceVersion, and resumes at the next node whenever the watch ends. */
  async #watch(firstNode: number, fromRv: number): Promise<void> {
    const { nodes } = this.#options;
    const links = nodes.map((node) => this.#connect(node));
    const { client } = links[0]!;
    const call = nowMicros();
    const end = (node: string, code: number): void =>
      void this.#lines.push({ client, node, op: 'watch', call, ret: nowMicros(), code });
    let rv = fromRv;
    for (let turn = firstNode; performance.now() < this.#deadlineMs; turn += 1) {
      const { connection } = links[turn % links.length]!;
      const node = connection.node.name;
      const path = `${PATH}?watch=1&allowWatchBookmarks=true&labelSelector=history%3D${this.#run}&resourceVersion=${rv}`;
      for await (const event of connection.watch(path)) {
        const { type, object } = event as { type: string; object: ConfigMap & { code?: number } };
        if (type === 'ERROR' && object.code === 410) return end(node, 410);
        if (type === 'ERROR') break;
        rv = Number(object.metadata.resourceVersion);
        if (type === 'BOOKMARK') continue;
        const { group } = object.metadata.labels;
        this.#lines.push({
          client,
          node,
          op: 'event',
          type,
          group,
          call,
          ret: nowMicros(),
          code: 200,
          items: [itemOf(object)],
        });
        if (group === LAST_GROUP) return end(node, 200);
      }
      await sleep(RETRY_MS);
    }
    end('', 0);
  }
}
