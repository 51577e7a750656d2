/**
 * Manages the API workers: helper processes that serve a server's API on other cores. They accept the connections,
 * which leaves the server's own thread for consensus, writes and controllers. While no worker is running, the server
 * handles requests itself.
 * Owns: the number of workers, which one gets a connection, and what a worker is sent.
 * Read next: feed.ts (the state), worker.ts (the other side).
 */
import { superviseChild, type SupervisedChild } from '#src/base/supervised-child.ts';
import { createLoop } from '#src/base/loop.ts';
import type { HttpHelperProcesses } from '#src/base/ports/http.ts';
import type { MetricSeriesDelta } from '#src/base/metrics.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { writeRelayedLogLine } from '#src/base/log-relay.ts';
import { type HelperProcessKeys, helperProcessKeysOf, registrySettingsOf } from './companion-registry.ts';
import type { NodeConfig } from '../settings/config.ts';
import type { ServerContext } from '../shared-parts.ts';
import type { HostInfo } from '../options.ts';
import { noLeaderReason } from '#src/health/status.ts';
import { versionInfo } from '../version.ts';
import { createWorkerStateFeed, type WorkerStateFeed } from './feed.ts';
import type { FromApiWorker, ToApiWorker } from './worker.ts';
import type { RelayedProblemMessage } from '#src/base/problem-relay.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { AuditLog } from '#src/server/apiserver/audit/log-file.ts';

const WORKER_HANGS: ExpiringProblemKind = {
  part: 'api-worker',
  effect: 'Requests that the worker had taken fail.',
  afterMs: 0,
  expiresMs: 300_000,
};

/** The subcommand that starts a worker, and the name of the folder in which the workers run. */
const COMMAND = 'api-worker';
const RETRY_MS = 1000;
const RETRY_MS_MAX = 60_000;
/** How long a stopping worker may take to finish its requests. */
const END_MS = 5000;
const POLL_MS = 1000;
/**
 * The number of consecutive checks without a message after which an API worker gets no new connections. After
 * `LOST_POLLS` such checks it is replaced. A healthy worker reports once between two checks.
 */
const QUIET_POLLS = 3;
const LOST_POLLS = 30;
/** The minimum number of cores for using workers. The server and its clients already keep one or two cores busy. */
const CORES_MIN = 3;
const CORES_PER_WORKER = 4;
const USUAL_MAX = 4;
/**
 * The minimum memory for using workers; smaller machines need the memory for other things. It is below 4 GB because the
 * kernel reserves a part.
 */
const MEMORY_BYTES_MIN = 3.5e9;

/**
 * Returns the default number of workers, used if the settings specify none. Nodes on the same machine divide its cores
 * among them.
 */
export function defaultApiWorkerCount(
  { cpuMillis, memoryBytes }: Pick<HostInfo, 'cpuMillis' | 'memoryBytes'>,
  { count }: NodeConfig['hostShare'],
): number {
  const cores = cpuMillis / 1000;
  if (cores < CORES_MIN || memoryBytes < MEMORY_BYTES_MIN || count > 1) return 0;
  return Math.min(Math.max(Math.floor(cores / CORES_PER_WORKER), 1), USUAL_MAX);
}

export interface ApiWorkers {
  /** The workers, as the API's HTTP server uses them; undefined if there are none. */
  helpers: HttpHelperProcesses | undefined;
  start(): void;
  stop(): void;
}

interface Worker {
  kept: SupervisedChild;
  feed: WorkerStateFeed | undefined;
  /** Whether the worker accepts connections. */
  isReady: boolean;
  /** The number of checks since the worker's last message. */
  quietLooks: number;
  /** The worker's contributions to each gauge, which are removed when it exits. */
  gauges: Map<string, MetricSeriesDelta>;
}

export function createApiWorkers(context: ServerContext, { auditLog }: { auditLog: AuditLog | undefined }): ApiWorkers {
  const { options, own, replica, wire, records, metrics } = context;
  const { ports, config } = options;
  const { clock, companions } = ports;
  const log = ports.log.scope('apiserver');
  const count = config.api.workers ?? defaultApiWorkerCount(options.host, config.hostShare);
  if (companions === undefined || count === 0)
    return { helpers: undefined, start: () => undefined, stop: () => undefined };

  const keysNow = (): HelperProcessKeys => helperProcessKeysOf(own.keys);
  const workers = Array.from({ length: count }, hire);
  let turn = 0;
  let sentKeys = '';

  function hire(): Worker {
    const worker: Worker = {
      kept: undefined as unknown as SupervisedChild,
      feed: undefined,
      isReady: false,
      quietLooks: 0,
      gauges: new Map(),
    };
    const send = (message: ToApiWorker): void => worker.kept.send(message);
    worker.kept = superviseChild({
      companions: companions!,
      clock,
      log,
      command: COMMAND,
      what: 'an API worker',
      needs: { folder: COMMAND, hasBytes: true, isBusy: true, endMsMax: END_MS },
      retryMs: RETRY_MS,
      retryMsMax: RETRY_MS_MAX,
      ended: () => forget(worker),
      first: () => [{ type: 'begin', settings: settingsOf(context), keys: keysNow() } satisfies ToApiWorker],
      message: (message) => take(worker, message as Exclude<FromApiWorker, RelayedProblemMessage>, send),
      problem: {
        part: 'api-worker',
        effect: 'This server answers fewer API requests per second.',
      },
    });
    return worker;
  }

  /** Resets the state of a worker whose process has exited. */
  function forget(worker: Worker): void {
    worker.feed?.stop();
    worker.feed = undefined;
    worker.isReady = false;
    metrics.add([...worker.gauges.values()].map((one) => ({ ...one, value: -one.value })));
    worker.gauges.clear();
  }

  function checkWorker(worker: Worker): void {
    if (!worker.isReady) return;
    worker.quietLooks += 1;
    if (worker.quietLooks < LOST_POLLS) return;
    log.warn(
      'an API worker hangs and is being replaced',
      { unresponsiveMs: worker.quietLooks * POLL_MS },
      WORKER_HANGS,
    );
    worker.kept.stop();
    forget(worker);
    worker.kept.start(RETRY_MS);
  }

  function take(
    worker: Worker,
    message: Exclude<FromApiWorker, RelayedProblemMessage>,
    send: (message: ToApiWorker) => void,
  ): void {
    worker.quietLooks = 0;
    switch (message.type) {
      case 'begun':
        worker.feed = createWorkerStateFeed({
          store: replica.store,
          reader: replica.reads,
          clock,
          send,
          outage: () => noLeaderReason(replica.members, wire),
          failed(why) {
            log.info('an API worker is reloading its copy of the cluster state', { reason: why });
            send({ type: 'end' });
          },
        });
        return;
      case 'ready':
        worker.isReady = true;
        log.info('an API worker is ready', { workers: count });
        return;
      case 'log':
        writeRelayedLogLine(log, message);
        return;
      case 'audit':
        auditLog?.write(message.line);
        return;
      case 'used':
        records.clientCertificates.used(message.fingerprint, message.client, clock.wallMs()).catch((error: unknown) => {
          log.debug('failed to save the last-used time of a kubeconfig', {
            name: message.client.name,
            error: errorMessageOf(error),
          });
        });
        return;
      case 'counted':
        metrics.add(message.counted);
        for (const one of message.counted) if (one.type === 'gauge') keepGauge(worker, one);
        return;
      default:
        worker.feed?.receive(message);
    }
  }

  const loop = createLoop({
    clock,
    pauseMs: POLL_MS,
    run() {
      const keys = keysNow();
      const text = JSON.stringify(keys);
      if (text !== sentKeys && sentKeys !== '') for (const { kept } of workers) kept.send({ type: 'keys', keys });
      sentKeys = text;
      workers.forEach(checkWorker);
    },
  });
  return {
    helpers: {
      folder: companions.folder(COMMAND),
      take(connection) {
        for (let tries = 0; tries < count; tries += 1) {
          turn = (turn + 1) % count;
          const { kept, isReady, quietLooks } = workers[turn]!;
          if (!isReady || quietLooks > QUIET_POLLS) continue;
          kept.send({ type: 'serve' }, connection);
          return true;
        }
        return false;
      },
    },
    start() {
      loop.start(0);
      for (const { kept } of workers) kept.start();
    },
    stop() {
      loop.stop();
      for (const worker of workers) {
        // The worker is marked as not ready, so the server handles requests itself until it exits.
        worker.isReady = false;
        worker.feed?.stop();
        worker.kept.stop();
      }
    },
  };
}

function keepGauge({ gauges }: Worker, one: MetricSeriesDelta): void {
  const key = `${one.name} ${JSON.stringify(one.labels)}`;
  gauges.set(key, { ...one, value: (gauges.get(key)?.value ?? 0) + one.value });
}

function settingsOf({ options, own, addresses }: ServerContext): Extract<ToApiWorker, { type: 'begin' }>['settings'] {
  const { audit } = options.config;
  const { config, identity } = registrySettingsOf(options.config, own.identity);
  return {
    config: { ...config, ...(audit === undefined ? {} : { audit }) },
    identity,
    version: versionInfo(options.host.commit, options.host.system?.architecture),
    serverAddress: addresses.server,
  };
}
