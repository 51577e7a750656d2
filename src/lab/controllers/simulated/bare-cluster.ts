/** The real store and API server in virtual time, without consensus, disks or nodes: a run costs milliseconds. */
import { KUBERNETES_MINOR_VERSION, KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import type { KubeObject } from '#src/api/object.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Http, HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import type { TestbedApiClient, TestbedWatchEvent } from '#src/lab/controllers/stage.ts';
import { API_ONLY_CLUSTER_ADMIN } from '#src/sim/admin.ts';
import { CommittedLog, type CommittedLogEntry } from '#src/search/worlds/federation/log.ts';
import { createApiServer } from '#src/server/apiserver/apiserver.ts';
import { decodeStoredObject } from '#src/server/registry/bytes.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry, type Registry, type RegistryPorts } from '#src/server/registry/registry.ts';

/**
 * The latency of a request. Without it, a scenario's next request would arrive before any controller had seen the
 * previous one.
 */
const LATENCY_MS = 5;
const OBJECTS = { from: '/registry/', to: '/registry0' };
const WATCH_BYTES_MAX = 64 * 1024 * 1024;
const VERSION = {
  major: '1',
  minor: String(KUBERNETES_MINOR_VERSION),
  gitVersion: `v${KUBERNETES_VERSION}.0+kontiki.simulated`,
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '',
  goVersion: '',
  compiler: 'node',
  platform: 'simulator',
};

export type ApiOnlyClusterPorts = { clock: Clock; log: Log; random: Random } & Pick<
  RegistryPorts,
  'tokens' | 'isFederated' | 'measureNode'
>;

export class ApiOnlyCluster implements TestbedApiClient {
  /** The committed log, whose term serves as the leader's term. */
  readonly log: CommittedLog;
  readonly registry: Registry;
  readonly #clock: Clock;
  readonly #handle: (request: HttpRequest, response: HttpResponse) => void;

  /** Creates the cluster. If `entries` is given, the cluster continues from that log of another cluster. */
  constructor(ports: ApiOnlyClusterPorts, entries?: readonly CommittedLogEntry[]) {
    const { clock, log } = ports;
    this.log = new CommittedLog(entries);
    const { store } = this.log;
    this.#clock = clock;
    this.registry = createRegistry({
      ...ports,
      proposer: { propose: (transactions) => Promise.resolve(this.log.commit(transactions)) },
      reader: { ageMs: () => 0, local: () => store, confirm: () => Promise.resolve(store) },
      config: { serviceCidr: '10.96.0.0/16' },
    });
    const config = { serverAddress: '10.0.0.1:6443', version: VERSION };
    // No Http port is needed, because only `start` uses it.
    this.#handle = createApiServer({
      http: undefined as unknown as Http,
      clock,
      log,
      registry: this.registry,
      config,
    }).handle;
  }

  async createNamespaces(): Promise<void> {
    await createMissingObjects(this.registry.clientFor(API_ONLY_CLUSTER_ADMIN), defaultNamespaceObjects(), {
      isChecked: true,
    });
  }

  async send(
    method: string,
    url: string,
    body?: unknown,
    contentType = 'application/json',
  ): ReturnType<TestbedApiClient['send']> {
    await pause(this.#clock, LATENCY_MS);
    const bytes = new TextEncoder().encode(body === undefined ? '' : JSON.stringify(body));
    const { response, answer } = collected();
    this.#handle(
      {
        method,
        url,
        headers: { 'content-type': contentType },
        httpVersion: '2',
        remoteAddress: '127.0.0.1:1',
        client: { commonName: API_ONLY_CLUSTER_ADMIN.user, organizations: ['system:masters'] },
        body: () => Promise.resolve(bytes),
      },
      response,
    );
    return await answer;
  }

  /** Reports all object changes from a single store watch, in log order. Event objects are omitted. */
  follow(listener: (change: TestbedWatchEvent) => void): void {
    const { store } = this.log;
    const report = (type: TestbedWatchEvent['type'], key: string, value: StoredValue): void => {
      if (!key.startsWith('/registry/core/events/'))
        listener({ type, object: decodeStoredObject(value, true) as KubeObject });
    };
    for (const { key, value } of store.range({ ...OBJECTS, ...UNLIMITED_RANGE_READ }).items)
      report('ADDED', key, value);
    const watch = store.watch({ ...OBJECTS, afterRevision: store.revision, queueBytesMax: WATCH_BYTES_MAX });
    void (async () => {
      for (let events = await watch.next(); events !== undefined; events = await watch.next())
        for (const { type, key, value, previous } of events)
          report(type === 'delete' ? 'DELETED' : previous === undefined ? 'ADDED' : 'MODIFIED', key, value);
    })();
  }
}

function collected(): { response: HttpResponse; answer: ReturnType<TestbedApiClient['send']> } {
  const { promise, resolve, reject } = Promise.withResolvers<{ code: number; text: string }>();
  const decoder = new TextDecoder();
  const closers: (() => void)[] = [];
  let code = 0;
  let text = '';
  const response = {
    closed: false,
    head: (status: number) => void (code = status),
    write(chunk: Uint8Array) {
      text += decoder.decode(chunk, { stream: true });
      return true;
    },
    drained: () => Promise.resolve(),
    bufferedBytes: () => 0,
    end(chunk?: Uint8Array) {
      if (chunk !== undefined) response.write(chunk);
      response.closed = true;
      resolve({ code, text });
      for (const close of closers) close();
    },
    abort: (reason: string) => reject(new Error(`the API server cut its answer: ${reason}`)),
    onClose: (close: () => void) => void closers.push(close),
  };
  return { response, answer: promise.then((whole) => ({ code: whole.code, body: JSON.parse(whole.text) as unknown })) };
}
