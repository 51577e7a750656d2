/**
 * A process beside a server that serves its API on another core: TLS, permissions, GET, LIST and watches, from a copy of the server's
 * state. Every other request is forwarded to the server unchanged.
 * Owns: which requests are answered here. Read next: feed.ts (the copy), workers.ts (the side of the server).
 */
import type { Identity, Keys } from '#src/cluster/identity.ts';
import { allKeys, keysAt } from '#src/cluster/own-key.ts';
import { createRecords } from '#src/cluster/records.ts';
import { unhex } from '#src/cluster/join.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log, LogFields, LogLevel } from '#src/base/ports/log.ts';
import type { Connection, HttpClientIdentity, HttpRequest, HttpServer, Passage } from '#src/base/ports/http.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { Fault } from '#src/base/fault.ts';
import { createMetrics, type Counted } from '#src/base/metrics.ts';
import { createApiServer, type VersionInfo } from '#src/server/apiserver/apiserver.ts';
import { parseTarget } from '#src/server/apiserver/request-path.ts';
import { createSealing } from '#src/server/registry/encryption/encryption.ts';
import type { ServedKinds } from '#src/server/registry/served-kinds.ts';
import { createAccessGuard } from '../access-guard.ts';
import type { NodeConfig } from '../config.ts';
import { registryOf } from '../shared-parts.ts';
import { FedReader, type FromFed, type ToFed } from './feed.ts';
import { logOf } from '#src/base/log.ts';
import { createProblemSender, type ProblemMessage } from '#src/base/problem-relay.ts';
import { isSpent } from '#src/server/registry/tokens/spent-tokens.ts';

/** The keys that serve the API and read the state. */
export type WorkerKeys = Omit<Keys, 'peer' | 'sealedTrust'>;

export interface WorkerSettings {
  config: Pick<NodeConfig, 'access' | 'network' | 'podSecurity' | 'times' | 'audit' | 'logLevel'>;
  identity: Pick<Identity, 'clusterId' | 'ranges'>;
  version: VersionInfo;
  serverAddress: string;
}

export type ToWorker =
  | ToFed
  | { type: 'begin'; settings: WorkerSettings; keys: WorkerKeys }
  | { type: 'keys'; keys: WorkerKeys }
  /** The connection comes with the message. */
  | { type: 'serve' }
  /** Its state no longer matches the server's, so the next process gets a full copy. */
  | { type: 'end' };

export type FromWorker =
  | FromFed
  /** It waits for the state. */
  | { type: 'begun' }
  /** It takes connections from now on. */
  | { type: 'ready' }
  | { type: 'log'; level: LogLevel; subsystem: string; message: string; fields: LogFields | undefined }
  | ProblemMessage
  | { type: 'audit'; line: Uint8Array }
  /** Comes every second, also with nothing, as a sign of life. */
  | { type: 'counted'; counted: Counted[] }
  /** A client certificate was used. */
  | { type: 'used'; fingerprint: string; client: Pick<HttpClientIdentity, 'expiresMs'> & { name: string } };

/** How often it reports its metrics, and checks for withdrawn certificates (workers.ts relies on that). */
const LOOK_MS = 1000;

export interface ApiWorker {
  take(message: ToWorker, connection?: Connection): void;
  /** Lets requests under way end, for a short time. */
  stop(): Promise<void>;
}

export function createApiWorker(options: {
  ports: Pick<Ports, 'clock' | 'random' | 'crypto' | 'http' | 'webKeys'>;
  passage: Passage;
  send: (message: FromWorker) => void;
  failed: (error: unknown) => void;
}): ApiWorker {
  const { ports, send } = options;
  const reader = new FedReader(ports.clock, send);
  let keys: Keys | undefined;
  let serving: Serving | undefined;
  return {
    take(message, connection) {
      if (message.type === 'serve') serving?.server.take?.(connection!);
      else if (message.type === 'keys') {
        Object.assign(keys!, message.keys);
        serving?.renew();
      } else if (message.type === 'end') options.failed(new Error('its state had to be reloaded'));
      else if (message.type === 'begin') {
        send({ type: 'begun' });
        keys = { ...message.keys, peer: { certificatePem: '', privateKeyPem: '' } };
        const given = { ...options, ...message.settings, keys, reader };
        reader.ready
          .then(async () => {
            serving = await serve(given);
            send({ type: 'ready' });
          })
          .catch(options.failed);
      } else reader.take(message);
    },
    stop: async () => await serving?.stop(),
  };
}

interface Serving {
  server: HttpServer;
  /** The keys have changed. */
  renew(): void;
  stop(): Promise<void>;
}

async function serve(
  given: Pick<Parameters<typeof createApiWorker>[0], 'ports' | 'passage' | 'send'> &
    WorkerSettings & { keys: Keys; reader: FedReader },
): Promise<Serving> {
  const { config, identity, keys, reader, passage, send } = given;
  const ports = { ...given.ports, log: forwardingLog(send, config.logLevel) };
  const { clock, random, crypto, log } = ports;
  const records = createRecords({ proposer: NO_WRITES, reader });
  const sealing = createSealing({
    ...{ clock, random, crypto, log, reader, proposer: NO_WRITES, isNew: false },
    clusterKeys: (view) => allKeys(keysAt(keys, view)).map(unhex),
    // What the leader's part asks for, which never runs here.
    ...{ commandVersion: () => 0, appliedIndex: () => 0, forgetHistory: () => undefined },
  });
  const registry = registryOf({ ports, config, identity, keys, records, sealing });
  const access = createAccessGuard({
    ...{ clock, log },
    http: {
      ...ports.http,
      serve: async ({ handle, upgrade: _passed, ...rest }) =>
        await ports.http.serve({
          ...rest,
          handle: (request, response) =>
            isAnsweredHere(request, registry.kinds) ? handle(request, response) : passage.request(request, response),
          upgrade: (upgrade) => passage.upgrade(upgrade),
        }),
    },
    access: {
      isWithdrawn: (fingerprint) => records.access.isWithdrawn(fingerprint),
      withdrawn: () => records.access.withdrawn(),
      used: (fingerprint, { name, expiresMs }) => {
        send({ type: 'used', fingerprint, client: { name, ...(expiresMs === undefined ? {} : { expiresMs }) } });
        return Promise.resolve();
      },
    },
    isSignedOut: (person) => isSpent(reader.local(), person),
  });
  const metrics = createMetrics();
  const apiServer = createApiServer({
    ...{ http: access.http, clock, log, registry, metrics },
    config: { version: given.version, serverAddress: given.serverAddress },
    outage: () => reader.outage,
    ...(config.audit && {
      audit: {
        ...{ policy: config.audit.policy, random, isConfidential: sealing.isWanted },
        sink: {
          write(line) {
            send({ type: 'audit', line });
            return true;
          },
        },
      },
    }),
  });
  const certificates = () => ({ ...keys.serving, clientAuthorityPem: keys.trust.client });
  const server = await apiServer.start({ listen: [], ...certificates() });
  const loop = createLoop({
    ...{ clock, pauseMs: LOOK_MS },
    look() {
      access.look();
      send({ type: 'counted', counted: metrics.counted() });
    },
  });
  loop.start();
  return {
    server,
    renew: () => access.renew(certificates()),
    async stop() {
      loop.stop();
      await apiServer.stop();
    },
  };
}

/** Objects that are stored as they are shown. What is computed, converted by a webhook or written is the server's. */
function isAnsweredHere({ method, url }: HttpRequest, kinds: ServedKinds): boolean {
  if (method !== 'GET' || !url.startsWith('/api')) return false;
  try {
    const { route } = parseTarget(url);
    if (route.type !== 'resource' || route.subresource !== undefined) return false;
    const kind = kinds.find(route);
    return kind?.verbs.includes('watch') === true && kind.custom?.conversion === undefined;
  } catch {
    return false; // The server says what is wrong.
  }
}

const NO_WRITES: Proposer = {
  propose: () => Promise.reject(new Fault('API_WORKER', 'this process writes nothing', 'elsewhere')),
};

const RANKS: Record<LogLevel, number> = { debug: 0, info: 1, warn: 2, error: 3 };

/** The lines stand in the server's log. */
function forwardingLog(send: (message: FromWorker) => void, least: LogLevel): Log {
  const problems = createProblemSender(send);
  const scope = (subsystem: string): Log =>
    logOf({
      ...{ scope, problems },
      write(level, message, fields) {
        if (RANKS[level] >= RANKS[least]) send({ type: 'log', level, subsystem, message, fields });
      },
    });
  return scope('apiserver');
}
