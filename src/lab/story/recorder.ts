/** Follows a cluster through its API while servers fail, and keeps every change for the checks. */
import { KontikiError } from '#src/base/errors.ts';
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import type { TestbedApiClient, TestbedClock, TestbedWatchEvent } from '#src/lab/controllers/stage.ts';
import type { ExperimentApi } from '#src/lab/simulated/experiment-api.ts';
import { ResourceDiscovery } from './discovery.ts';
import { ObservedCluster } from './observed.ts';
import type { ObservedObject } from './pretended-nodes.ts';

const RETRY_MS = 100;
const ANSWER_MS_MAX = 120_000;
const CHANGES_MAX = 100_000;
const WATCH_RENEWAL_MS = 5000;

export type StoryApi = Pick<ExperimentApi, 'call' | 'open'>;

export interface RecordedChange extends TestbedWatchEvent {
  readonly revision: number;
}

interface ObjectList {
  metadata: { resourceVersion: string };
  items: ObservedObject[];
}

/** What the recorders share that follow one cluster together, each on its own member. */
export interface RecorderTeam {
  /** Gets each change, in place of the recorder's own `changes` and `cluster`. */
  see(change: RecordedChange): void;
  /** By the path of a list, the newest revision that any of them has seen. A member that was away goes on from there. */
  readonly revisions: Map<string, number>;
  /** Set if faults are planned. A watch is then opened anew from time to time, since one to a machine without power never ends. */
  readonly renewsWatches: boolean;
}

export class StoryRecorder {
  /** The objects as they are known now. Its requests go to another server until one answers. */
  readonly cluster: ObservedCluster;
  readonly discovery = new ResourceDiscovery();
  /** In the order of arrival. Each kind has its own watch, so only their revisions give the order in the store. */
  readonly changes: RecordedChange[] = [];
  readonly #api: StoryApi;
  readonly #failed: (error: unknown) => void;
  /** The followed kinds, by the path of their list. */
  readonly #kinds = new Map<string, string>();
  /** Each with the function that ends its reading. */
  readonly #streams = new Map<HttpStreamingResponse, () => void>();
  readonly #team: RecorderTeam | undefined;
  #turn = 0;
  #isStopped = false;

  /** `failed` gets the errors of the watches: LAB_CLUSTER. */
  constructor(api: StoryApi, time: TestbedClock, failed: (error: unknown) => void, team?: RecorderTeam) {
    this.#team = team;
    this.#api = api;
    this.#failed = failed;
    this.cluster = new ObservedCluster({ time, api: { send: (...request) => this.#send(...request) } });
  }

  /** @throws LAB_STORY for an unknown kind, LAB_CLUSTER. */
  async follow(word: string, apiVersion?: string): Promise<void> {
    const { base, name, kind } = await this.discovery.find(this.cluster, word, apiVersion);
    const path = `${base}/${name}`;
    if (this.#kinds.values().some((one) => one === kind)) return;
    this.#kinds.set(path, kind);
    const { metadata, items } = await this.#list(path);
    for (const item of items)
      this.#see({ type: 'ADDED', object: { ...item, kind, apiVersion: base.replace(/^\/apis?\//, '') } });
    this.#watch(path, metadata.resourceVersion).catch(this.#failed);
  }

  /** True if the watches have delivered all that the store has. A watch that is merely late looks like rest. */
  async isCaughtUp(): Promise<boolean> {
    const seen = new Map(
      this.changes.map(({ type, object }) => [object.metadata?.uid, type === 'DELETED' ? undefined : object]),
    );
    for (const [path, kind] of this.#kinds) {
      const { items } = await this.#list(path);
      if (items.length !== [...seen.values()].filter((one) => one?.kind === kind).length) return false;
      if (items.some(({ metadata }) => seen.get(metadata.uid)?.metadata?.resourceVersion !== metadata.resourceVersion))
        return false;
    }
    return true;
  }

  /** For a team that `renewsWatches`: opens all watches anew, and returns a function that says whether they are open. */
  renewWatches(): () => boolean {
    for (const renew of this.#streams.values()) renew();
    this.#streams.clear();
    return () => this.#streams.size === this.#kinds.size;
  }

  stop(): void {
    this.#isStopped = true;
    this.cluster.listeners.clear();
    for (const stream of this.#streams.keys()) stream.cancel();
  }

  async #send(...request: Parameters<TestbedApiClient['send']>): ReturnType<TestbedApiClient['send']> {
    const { time } = this.cluster;
    const [method, path, sent, type] = request;
    const endMs = time.nowMs() + ANSWER_MS_MAX;
    for (let isRepeated = false; time.nowMs() < endMs && !this.#isStopped; isRepeated = true) {
      const turn = this.#turn;
      const { status, body } = await this.#api.call(turn, method, path, sent, type, { isOfUser: true });
      // The attempt whose answer was lost has deleted it.
      if (isRepeated && method === 'DELETE' && status === 404) return { code: 200, body };
      // A budget refuses with 429, and two budgets for one Pod with 500. The drain asks again by itself.
      if (path.endsWith('/eviction') && (status === 429 || status === 500)) return { code: status, body };
      if (status > 0 && status < 500 && status !== 429) return { code: status, body };
      this.#turn = turn + 1;
      await time.sleep(RETRY_MS);
    }
    throw accident(`no server has answered ${method} ${path} within ${ANSWER_MS_MAX / 1000} s`);
  }

  async #list(path: string): Promise<ObjectList> {
    const { code, body } = await this.#send('GET', path);
    if (code !== 200) throw accident(`the list of ${path} was answered with ${code}`);
    return body as ObjectList;
  }

  async #watch(path: string, from: string): Promise<void> {
    let revision = from;
    for (let turn = this.#turn; !this.#isStopped; turn += 1) {
      revision = String(Math.max(Number(revision), this.#team?.revisions.get(path) ?? 0));
      const query = `?watch=true&allowWatchBookmarks=true&resourceVersion=${revision}`;
      const openedMs = this.cluster.time.nowMs();
      for await (const line of this.#linesOf(turn, path + query)) {
        const { type, object } = JSON.parse(line) as {
          type: TestbedWatchEvent['type'] | 'BOOKMARK' | 'ERROR';
          object: ObservedObject & { code?: number };
        };
        if (type === 'ERROR' && object.code === 410) throw accident(`the watch of ${path} has missed changes`);
        if (type === 'ERROR') break;
        revision = object.metadata.resourceVersion ?? revision;
        this.#team?.revisions.set(path, Math.max(Number(revision), this.#team.revisions.get(path) ?? 0));
        if (type !== 'BOOKMARK') this.#see({ type, object: { ...object } });
      }
      if (this.cluster.time.nowMs() < openedMs + WATCH_RENEWAL_MS || !this.#team?.renewsWatches)
        await this.cluster.time.sleep(RETRY_MS);
    }
  }

  /** Ends without an error when the server fails. The next one continues from the same revision. */
  async *#linesOf(turn: number, path: string): AsyncGenerator<string> {
    const stream = await this.#api.open(turn, path).catch(() => undefined);
    if (stream === undefined) return;
    const { promise: renewed, resolve } = Promise.withResolvers<undefined>();
    const renew = (): void => resolve(undefined);
    this.#streams.set(stream, renew);
    const decoder = new TextDecoder();
    const renews = this.#team?.renewsWatches === true;
    if (renews) void this.cluster.time.sleep(WATCH_RENEWAL_MS).then(renew);
    try {
      for (let rest = ''; stream.status === 200 && !this.#isStopped;) {
        const read = stream.read().catch(() => undefined);
        const chunk = await (renews ? Promise.race([read, renewed]) : read);
        if (chunk === undefined) return;
        const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
        rest = lines.pop() ?? '';
        yield* lines;
      }
    } finally {
      this.#streams.delete(stream);
      stream.cancel();
    }
  }

  #see(change: TestbedWatchEvent): void {
    const recorded = { ...change, revision: Number(change.object.metadata?.resourceVersion) };
    if (this.#team !== undefined) return this.#team.see(recorded);
    if (this.changes.length >= CHANGES_MAX) throw accident(`the story has made more than ${CHANGES_MAX} changes`);
    this.changes.push(recorded);
    this.cluster.see(change);
  }
}

const accident = (message: string): KontikiError => new KontikiError('LAB_CLUSTER', message, 'later');
