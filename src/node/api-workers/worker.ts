/**
 * An API worker: a helper process that serves a server's API on another core. It handles TLS, authorization, GET, LIST
 * and watches from a copy of the server's state, and forwards every other request to the server unchanged.
 * Owns: which requests are served here.
 * Read next: feed.ts (the copy), workers.ts (the server side).
 */
import type { NodeKeys } from '#src/cluster/identity.ts';
import { createLoop } from '#src/base/loop.ts';
import type {
  AcceptedConnection,
  HelperRequestForwarder,
  HttpClientIdentity,
  HttpRequest,
  HttpServer,
} from '#src/base/ports/http.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { createMetrics, type MetricSeriesDelta } from '#src/base/metrics.ts';
import { createApiServer, type VersionInfo } from '#src/server/apiserver/apiserver.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import type { ServedKinds } from '#src/server/registry/served-kinds.ts';
import { createRevokedCertificateGuard } from '../credentials/access-guard.ts';
import type { NodeConfig } from '../settings/config.ts';
import {
  createHelperProcessRegistry,
  type HelperProcessKeys,
  type RegistrySettings,
  withEmptyPeerKey,
} from './companion-registry.ts';
import { type StateFeedFromWorker, type StateFeedToWorker, WorkerStoreReader } from './feed.ts';
import { createLogSender, type RelayedLogMessage } from '#src/base/log-relay.ts';
import type { RelayedProblemMessage } from '#src/base/problem-relay.ts';
import { isTokenRevoked } from '#src/server/registry/tokens/spent-tokens.ts';
import { watchCompromises } from '#src/cluster/compromise.ts';

export interface ApiWorkerSettings extends RegistrySettings {
  config: RegistrySettings['config'] & Pick<NodeConfig, 'audit'>;
  version: VersionInfo;
  serverAddress: string;
}

export type ToApiWorker =
  | StateFeedToWorker
  | { type: 'begin'; settings: ApiWorkerSettings; keys: HelperProcessKeys }
  | { type: 'keys'; keys: HelperProcessKeys }
  /** Hands a client connection to the worker; the connection is passed along with the message. */
  | { type: 'serve' }
  /** Stops a worker whose state no longer matches the server's, so that the next process gets a full copy. */
  | { type: 'end' };

export type FromApiWorker =
  | StateFeedFromWorker
  /** The worker has started and is waiting for the state. */
  | { type: 'begun' }
  /** The worker accepts connections from now on. */
  | { type: 'ready' }
  | RelayedLogMessage
  | RelayedProblemMessage
  | { type: 'audit'; line: Uint8Array }
  /** The worker's metrics. Sent every second, even when empty, as a heartbeat. */
  | { type: 'counted'; counted: MetricSeriesDelta[] }
  /** Reports that a client certificate was used. */
  | { type: 'used'; fingerprint: string; client: Pick<HttpClientIdentity, 'expiresMs'> & { name: string } };

/** How often the worker reports its metrics and checks for revoked certificates. workers.ts relies on this interval. */
const POLL_MS = 1000;

export interface ApiWorker {
  take(message: ToApiWorker, connection?: AcceptedConnection): void;
  /** Stops the worker, giving requests in progress a short time to finish. */
  stop(): Promise<void>;
}

export function createApiWorker(options: {
  ports: Pick<Ports, 'clock' | 'random' | 'crypto' | 'http' | 'jwtVerifier'>;
  passage: HelperRequestForwarder;
  send: (message: FromApiWorker) => void;
  failed: (error: unknown) => void;
}): ApiWorker {
  const { ports, send } = options;
  const reader = new WorkerStoreReader(ports.clock, send);
  let keys: NodeKeys | undefined;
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
        keys = withEmptyPeerKey(message.keys);
        const given = { ...options, ...message.settings, keys, reader };
        reader.ready
          .then(async () => {
            serving = await serve(given);
            send({ type: 'ready' });
          })
          .catch(options.failed);
      } else reader.receive(message);
    },
    stop: async () => await serving?.stop(),
  };
}

interface Serving {
  server: HttpServer;
  /** Reloads the keys after they have changed. */
  renew(): void;
  stop(): Promise<void>;
}

async function serve(
  given: Pick<Parameters<typeof createApiWorker>[0], 'ports' | 'passage' | 'send'> &
    ApiWorkerSettings & { keys: NodeKeys; reader: WorkerStoreReader },
): Promise<Serving> {
  const { config, identity, keys, reader, passage, send } = given;
  const log = createLogSender(send, { least: config.logLevel, subsystem: 'apiserver' });
  const ports = { ...given.ports, log };
  const { clock, random } = ports;
  const { registry, records, isConfidential } = createHelperProcessRegistry({ ports, config, identity, keys, reader });
  const access = createRevokedCertificateGuard({
    clock,
    log,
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
      isWithdrawn: (fingerprint) => records.clientCertificates.isWithdrawn(fingerprint),
      withdrawn: () => records.clientCertificates.withdrawn(),
      used: (fingerprint, { name, expiresMs }) => {
        send({ type: 'used', fingerprint, client: { name, ...(expiresMs === undefined ? {} : { expiresMs }) } });
        return Promise.resolve();
      },
    },
    isSignedOut: (person) => isTokenRevoked(reader.local(), person),
  });
  const metrics = createMetrics();
  const apiServer = createApiServer({
    http: access.http,
    clock,
    log,
    registry,
    metrics,
    config: { version: given.version, serverAddress: given.serverAddress },
    outage: () => reader.outage,
    ...(config.audit && {
      audit: {
        policy: config.audit.policy,
        random,
        isConfidential,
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
  const isCompromised = watchCompromises(keys);
  const server = await apiServer.start({ listen: [], ...certificates() });
  const loop = createLoop({
    clock,
    pauseMs: POLL_MS,
    run() {
      access.enforce();
      send({ type: 'counted', counted: metrics.seriesDeltas() });
    },
  });
  loop.start();
  return {
    server,
    renew() {
      access.renew(certificates());
      if (isCompromised()) access.cutAll();
    },
    async stop() {
      loop.stop();
      await apiServer.stop();
    },
  };
}

/**
 * Whether the worker serves a request itself. It only reads objects that are returned as stored; computed objects,
 * webhook conversions and writes go to the server.
 */
function isAnsweredHere({ method, url }: HttpRequest, kinds: ServedKinds): boolean {
  if (method !== 'GET' || !url.startsWith('/api')) return false;
  try {
    const { route } = parseRequestTarget(url);
    if (route.type !== 'resource' || route.subresource !== undefined) return false;
    const kind = kinds.find(route);
    return kind?.verbs.includes('watch') === true && kind.custom?.conversion === undefined;
  } catch {
    return false; // An unparsable request is forwarded to the server, which reports what is wrong with it.
  }
}
