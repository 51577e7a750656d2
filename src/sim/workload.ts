/**
 * The clients of a simulated cluster: writers that create objects and update them conditionally on a revision, readers,
 * and watchers that resume on another node. Their observations form a history (history.ts).
 * Owns: the history of a run.
 */
import { configMapRevisionOf, configMapsPath, SimApiClient, type WorkloadConfigMap } from './api-client.ts';
import type { SimHttpStream } from './http.ts';
import type { SimCluster } from './cluster.ts';
import { RecurringAction } from './engine.ts';
import type { ClientHistory, WatchHistory, WriteOperation } from './history.ts';

export interface ClusterWorkloadOptions {
  writers: number;
  readers: number;
  watchers: number;
  /** The longest pause of a client between two operations. */
  thinkMs: number;
}

/** The number of newest keys that updates go to, so that writers conflict. */
const hotKeys = 6;
/** A watch without events for this time is restarted, because a node without power does not close it. */
const watchSilenceMs = 1500;
const resumeMs = 50;

export interface ClusterWorkload {
  readonly history: Omit<ClientHistory, 'finals'>;
  readonly acknowledged: number;
  readonly unknown: number;
  start(): void;
  /** Stops new writes and reads. Watches continue. */
  stop(): void;
  /** Returns true if no request waits for an answer. */
  isIdle(): boolean;
  /** Makes a final write, retried until it is acknowledged, which gives every watch a last event to reach. */
  mark(): void;
  /** Returns true if every watcher has reached the revision of the final write made by `mark`. */
  isMarked(): boolean;
  close(): void;
  /** Describes which clients wait for what, for a failure's message. */
  describe(): string;
}

export function createClusterWorkload(cluster: SimCluster, options: ClusterWorkloadOptions): ClusterWorkload {
  return new Clients(cluster, options);
}

class Clients implements ClusterWorkload {
  readonly history: Omit<ClientHistory, 'finals'> = { writes: [], reads: [], watches: [] };
  readonly #cluster: SimCluster;
  readonly #options: ClusterWorkloadOptions;
  readonly #watchers: Watcher[] = [];
  /** Newest revision of a key that some client has seen. */
  readonly #known = new Map<string, number>();
  readonly #rounds: RecurringAction[] = [];
  #tokens = 0;
  #acknowledged = 0;
  #markRevision: number | undefined;

  constructor(cluster: SimCluster, options: ClusterWorkloadOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** The number of acknowledged writes. It is read after every event, so it must be cheap. */
  get acknowledged(): number {
    return this.#acknowledged;
  }

  get unknown(): number {
    return this.history.writes.filter((write) => write.outcome === 'unknown').length;
  }

  start(): void {
    const { writers, readers, watchers } = this.#options;
    for (let i = 0; i < writers; i += 1) this.#work(`writer${i}`, (client) => this.#write(client));
    for (let i = 0; i < readers; i += 1) this.#work(`reader${i}`, (client) => this.#read(client));
    for (let i = 0; i < watchers; i += 1) {
      const watcher = new Watcher(this.#cluster, new SimApiClient(this.#cluster, `watcher${i}`), this.history);
      this.#watchers.push(watcher);
      watcher.start();
    }
  }

  stop(): void {
    for (const rounds of this.#rounds) rounds.stop();
  }

  isIdle(): boolean {
    return this.#rounds.every(({ isBusy }) => !isBusy);
  }

  mark(): void {
    const client = new SimApiClient(this.#cluster, 'marker');
    const tryOnce = async (): Promise<void> => {
      const write = await this.#create(client, `mark${this.#tokens}`);
      if (write.outcome === 'ok') this.#markRevision = write.revision;
      else this.#cluster.world.after(100, () => void tryOnce());
    };
    void tryOnce();
  }

  isMarked(): boolean {
    const mark = this.#markRevision;
    return mark !== undefined && this.#watchers.every((watcher) => watcher.lastRevision >= mark);
  }

  close(): void {
    for (const watcher of this.#watchers) watcher.close();
  }

  describe(): string {
    const watchers = this.#watchers.map((watcher) => `${watcher.name} at ${watcher.lastRevision}`).join(', ');
    const open = this.#rounds.filter(({ isBusy }) => isBusy).length;
    return `${open} requests open, mark at ${this.#markRevision}, ${watchers}`;
  }

  #work(name: string, act: (client: SimApiClient) => Promise<void>): void {
    const client = new SimApiClient(this.#cluster, name);
    const waitMs = (): number => 1 + client.prng.below(this.#options.thinkMs);
    const rounds = new RecurringAction(this.#cluster.world, waitMs, () => act(client));
    this.#rounds.push(rounds);
    rounds.start();
  }

  async #write(client: SimApiClient): Promise<void> {
    const keys = [...this.#known.keys()].slice(-hotKeys);
    const key = keys.length < hotKeys || client.prng.chance(0.4) ? undefined : keys[client.prng.below(keys.length)];
    if (key === undefined) await this.#create(client, `k${this.#tokens}`);
    else await this.#update(client, key);
  }

  async #create(client: SimApiClient, key: string): Promise<WriteOperation> {
    const write = this.#begin(client, key, undefined);
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: key }, data: { token: write.token } };
    return await this.#finish(write, client.send('POST', configMapsPath, object));
  }

  async #update(client: SimApiClient, key: string): Promise<void> {
    const revision = this.#known.get(key) ?? 0;
    const write = this.#begin(client, key, revision);
    const metadata = { name: key, resourceVersion: String(revision) };
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { token: write.token } };
    await this.#finish(write, client.send('PUT', `${configMapsPath}/${key}`, object));
    // After a rejection or no response, the client reads the key before it tries again.
    if (write.outcome !== 'ok') await this.#readKey(client, key);
  }

  #begin(client: SimApiClient, key: string, expectedRevision: number | undefined): WriteOperation {
    this.#tokens += 1;
    const write: WriteOperation = {
      type: 'write',
      client: client.name,
      key,
      token: `t${this.#tokens}`,
      invokedMs: this.#cluster.world.nowMs(),
      completedMs: undefined,
      outcome: 'unknown',
      revision: undefined,
      expectedRevision,
    };
    this.history.writes.push(write);
    return write;
  }

  async #finish(write: WriteOperation, sent: ReturnType<SimApiClient['send']>): Promise<WriteOperation> {
    const { outcome, body } = await sent;
    write.outcome = outcome;
    if (outcome === 'unknown') return write;
    write.completedMs = this.#cluster.world.nowMs();
    if (outcome === 'ok') {
      this.#acknowledged += 1;
      write.revision = configMapRevisionOf(body);
      this.#learn(write.key, write.revision);
    }
    return write;
  }

  async #read(client: SimApiClient): Promise<void> {
    const keys = [...this.#known.keys()];
    const recent = keys.slice(-2 * hotKeys);
    const from = client.prng.chance(0.8) ? recent : keys;
    const key = from.length > 0 ? from[client.prng.below(from.length)] : undefined;
    if (key !== undefined) await this.#readKey(client, key);
  }

  async #readKey(client: SimApiClient, key: string): Promise<void> {
    const invokedMs = this.#cluster.world.nowMs();
    const { outcome, status, body } = await client.send('GET', `${configMapsPath}/${key}`);
    if (outcome !== 'ok' && status !== 404) return;
    const found = outcome === 'ok' ? (body as WorkloadConfigMap) : undefined;
    const revision = found ? configMapRevisionOf(found) : 0;
    const completedMs = this.#cluster.world.nowMs();
    this.history.reads.push({
      type: 'read',
      client: client.name,
      key,
      invokedMs,
      completedMs,
      revision,
      token: found?.data?.token,
    });
    if (found) this.#learn(key, revision);
  }

  #learn(key: string, revision: number): void {
    this.#known.set(key, Math.max(revision, this.#known.get(key) ?? 0));
  }
}

/** A client that lists and then watches. Whenever its watch ends, it resumes from the last revision on another node. */
class Watcher {
  readonly name: string;
  readonly #cluster: SimCluster;
  readonly #client: SimApiClient;
  readonly #history: Omit<ClientHistory, 'finals'>;
  #watch: WatchHistory | undefined;
  #stream: SimHttpStream | undefined;
  #silence: { cancel(): void } | undefined;
  #closed = false;

  constructor(cluster: SimCluster, client: SimApiClient, history: Omit<ClientHistory, 'finals'>) {
    this.name = client.name;
    this.#cluster = cluster;
    this.#client = client;
    this.#history = history;
  }

  get lastRevision(): number {
    return this.#watch?.throughRevision ?? 0;
  }

  start(): void {
    void this.#list();
  }

  close(): void {
    this.#closed = true;
    this.#silence?.cancel();
    this.#stream?.cancel();
  }

  async #list(): Promise<void> {
    const invokedMs = this.#cluster.world.nowMs();
    const { outcome, body } = await this.#client.send('GET', configMapsPath);
    if (this.#closed) return;
    if (outcome !== 'ok') {
      this.#cluster.world.after(resumeMs, () => void this.#list());
      return;
    }
    const completedMs = this.#cluster.world.nowMs();
    const seen = new Map((body as { items: WorkloadConfigMap[] }).items.map((item) => [item.metadata.name, item]));
    // A list counts as a read of every key: keys that it contains were read as present, and the others as absent.
    const keys = new Set([
      ...this.#history.writes.filter(({ completedMs: done }) => (done ?? Infinity) < invokedMs).map(({ key }) => key),
      ...seen.keys(),
    ]);
    for (const key of keys) {
      const item = seen.get(key);
      const revision = item ? configMapRevisionOf(item) : 0;
      this.#history.reads.push({
        type: 'read',
        client: this.name,
        key,
        invokedMs,
        completedMs,
        revision,
        token: item?.data?.token,
      });
    }
    const revision = configMapRevisionOf(body);
    this.#watch = { client: this.name, fromRevision: revision, events: [], throughRevision: revision };
    this.#history.watches.push(this.#watch);
    this.#follow(this.#watch);
  }

  #follow(watch: WatchHistory): void {
    if (this.#closed) return;
    const stream = this.#client.watch(configMapsPath, watch.throughRevision, {
      onEvent: (type, object) => {
        if (this.#stream !== stream) return;
        this.#waitForSilence(watch);
        const revision = configMapRevisionOf(object);
        const token = object.data?.token;
        if (type !== 'BOOKMARK' && token !== undefined) {
          watch.events.push({ key: object.metadata.name, revision, token });
          this.#cluster.trace.text(`${this.name} ${token} ${revision}`);
        }
        watch.throughRevision = Math.max(watch.throughRevision, revision);
      },
      onEnd: (gone) => {
        if (this.#stream !== stream) return;
        this.#silence?.cancel();
        this.#cluster.world.after(resumeMs, () => (gone ? void this.#list() : this.#follow(watch)));
      },
    });
    this.#stream = stream;
    this.#waitForSilence(watch);
  }

  #waitForSilence(watch: WatchHistory): void {
    this.#silence?.cancel();
    this.#silence = this.#cluster.world.after(watchSilenceMs, () => {
      this.#stream?.cancel();
      this.#stream = undefined;
      this.#client.moveOn();
      this.#follow(watch);
    });
  }
}
