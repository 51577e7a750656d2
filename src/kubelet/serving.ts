/**
 * Serves requests over the links between nodes: streams into this node's containers, measurements, and the pages of the
 * kubelet's HTTP server.
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import type { KubeletConfig } from './config.ts';
import type { KubeletDependencies } from './parts.ts';
import { createKubeletMetricsReporter, type KubeletMetricsReporter } from './metric-values.ts';
import { type KubeletGaugeSources, renderKubeletMetrics } from './metrics/node-text.ts';
import { servePodObservations } from './observations.ts';
import { createPodDiskUsageMeter } from './stats/disk-meter.ts';
import { createResourceUsageMeter, serveResourceUsage } from './stats/usage.ts';
import { createStatsHandler, type NodeStatsOptions } from './stats/stats.ts';
import type { PodWorkers } from './workers.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { findInvalidField, boundedStringCheck } from '#src/base/shape.ts';
import type { DialedConnection, Runtime, ExecSession } from '#src/base/ports/runtime.ts';
import type { PodWorker } from './pod/pod-worker.ts';
import {
  validateStreamHeader,
  type PodDialStreamHeader,
  isTerminalSize,
  type ExecStreamHeader,
  type LogStreamHeader,
} from './streams/headers.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { encodeLengthPrefixedFrame, LengthPrefixedFrameReader } from '#src/base/length-frames.ts';
import type { TrackedContainer } from './pod/tracked.ts';

export function serveKubelet(options: {
  kubelet: KubeletDependencies;
  peers: Peers;
  workers: PodWorkers;
  /** The port of the kubelet's own HTTP server, once it is known. */
  port: () => number | undefined;
}): KubeletMetricsReporter {
  const { kubelet, peers, workers, port } = options;
  const { runtime, volumes, clock, log, config, metrics } = kubelet;
  const workerOf = workers.named.bind(workers);
  serveContainerStreams({ peers, clock, runtime, workerOf });
  servePodDials({ peers, runtime, workerOf, refusalOfAgent: config.refusalOfDial });
  const meter = createResourceUsageMeter({ runtime, clock, log, own: config.ownUsage });
  serveResourceUsage({ peers, meter });
  const disk = createPodDiskUsageMeter({ runtime, volumes, clock });
  servePodObservations({ peers, clock, runtime, prober: kubelet.prober, disk, workerOf: (uid) => workers.get(uid) });
  const measured: NodeStatsOptions = {
    runtime,
    meter,
    disk,
    pods: () => workers.measured(),
    nodeName: config.nodeName,
    startedAtMs: clock.wallMs(),
    machine: config,
    measureFreeResources: config.measureFreeResources,
  };
  const present = async (): Promise<KubeletGaugeSources> => ({
    nodeName: config.nodeName,
    pods: workers.measured(),
    listing: await kubelet.runtimeView(),
    disk,
  });
  serveKubeletHttpPaths({
    peers,
    pods: () => workers.pods(),
    stats: createStatsHandler(measured),
    settings: () => toKubeletConfiguration(config, port()),
    texts: {
      '/metrics': async () => await renderKubeletMetrics({ ...(await present()), own: metrics.own }),
      '/metrics/probes': () => Promise.resolve(metrics.probes.text()),
    },
  });
  return createKubeletMetricsReporter({ metrics, present, measured });
}

const seconds = (ms: number): string => `${ms / 1000}s`;

/**
 * This kubelet's settings as a Kubernetes KubeletConfiguration (v1beta1), as far as they have an equivalent there.
 * Pure.
 */
export function toKubeletConfiguration(config: KubeletConfig, port: number | undefined): object {
  return {
    kind: 'KubeletConfiguration',
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    address: config.hostIp,
    ...(port === undefined ? {} : { port }),
    authentication: { anonymous: { enabled: false }, webhook: { enabled: true } },
    authorization: { mode: 'Webhook' },
    maxPods: config.podsMax,
    podCIDR: config.podCidr,
    nodeStatusUpdateFrequency: seconds(config.leaseRenewMs),
    nodeLeaseDurationSeconds: config.leaseDurationSeconds,
  };
}

interface NodePathAnswer {
  status: number;
  contentType: string;
  body: string;
}

/** The request schema, which limits the path to the usual length of a URL. */
const PATH = { path: boundedStringCheck(8192) };

const NODE_PATHS = [
  '/healthz',
  '/configz',
  '/pods',
  '/runningpods/',
  '/stats/summary',
  '/metrics',
  '/metrics/cadvisor',
  '/metrics/probes',
  '/metrics/resource',
];

/**
 * Serves the kubelet's HTTP pages over the links between nodes, for the kubelet's own HTTP server and for the API's
 * `nodes/NAME/proxy/…`. Both callers authorize the request themselves (apiserver/kubelet/kubelet-server.ts).
 */
export function serveKubeletHttpPaths(options: {
  peers: Peers;
  pods: () => Pod[];
  /** Serves the paths with measurements (stats/stats.ts). */
  stats?: (path: string) => Promise<{ type: string; body: string } | undefined>;
  /** The pages in Prometheus' text format, keyed by path. */
  texts?: Record<string, () => Promise<string>>;
  /** Returns the settings as a Kubernetes KubeletConfiguration. */
  settings?: () => object;
}): void {
  options.peers.onRequest('kubelet.path', async (_from, payload): Promise<NodePathAnswer> => {
    if (findInvalidField(payload, PATH) !== undefined)
      throw new KontikiError('KUBELET_PATH', 'a path is a string', 'never');
    const { path } = payload as { path: string };
    if (path === '/healthz' || path.startsWith('/healthz/')) return text(200, 'ok');
    if (path === '/pods' || path === '/pods/') return podList(options.pods());
    if (path === '/runningpods' || path === '/runningpods/')
      return podList(options.pods().filter((pod) => pod.status?.phase === 'Running'));
    if (path === '/configz' && options.settings) return json({ kubeletconfig: options.settings() });
    const [plain = ''] = path.split('?');
    const metrics = Object.hasOwn(options.texts ?? {}, plain) ? await options.texts?.[plain]?.() : undefined;
    if (metrics !== undefined)
      return { status: 200, contentType: 'text/plain; version=0.0.4; charset=utf-8', body: metrics };
    const stats = await options.stats?.(path);
    if (stats !== undefined) return { status: 200, contentType: stats.type, body: stats.body };
    return text(404, `404 page not found; this kubelet has ${NODE_PATHS.join(', ')}\n`);
  });
}

function text(status: number, body: string): NodePathAnswer {
  return { status, contentType: 'text/plain; charset=utf-8', body };
}

function podList(items: Pod[]): NodePathAnswer {
  return json({ kind: 'PodList', apiVersion: 'v1', metadata: {}, items });
}

function json(value: object): NodePathAnswer {
  return { status: 200, contentType: 'application/json', body: JSON.stringify(value) };
}

/** The maximum number of concurrent connections to all Pods. */
const CONNECTIONS_MAX = 4096;

/**
 * Serves `kubelet.dial`, a TCP connection into a Pod of this node, for port-forward and the API server's proxy. The
 * stream carries the connection's bytes and half-closes. If the Pod cannot be dialled, the call is rejected before the
 * stream opens.
 */
export function servePodDials(options: {
  peers: Peers;
  runtime: Runtime;
  workerOf: (namespace: string, name: string) => Pick<PodWorker, 'uid' | 'sandboxId'> | undefined;
  /** Authorizes connections from agents; if absent, agents get no connection. */
  refusalOfAgent?: KubeletDependencies['config']['refusalOfDial'];
}): void {
  let open = 0;

  async function dial(header: PodDialStreamHeader, stream: ByteStream): Promise<void> {
    const worker = options.workerOf(header.namespace, header.pod);
    const isOther = worker !== undefined && header.uid !== '' && worker.uid !== header.uid;
    if (worker?.sandboxId === undefined || isOther)
      throw new KontikiError('KUBELET_NO_POD', `pod "${header.pod}" is not running on this node`, 'never');
    if (!Number.isInteger(header.port) || header.port < 1 || header.port > 65_535)
      throw new KontikiError('KUBELET_PORT', `port ${header.port} is not between 1 and 65535`, 'never');
    if (open >= CONNECTIONS_MAX)
      throw new KontikiError('KUBELET_BUSY', `${CONNECTIONS_MAX} connections into pods are open on this node`, 'later');
    open += 1;
    try {
      const connection = await options.runtime.dial(worker.sandboxId, header.port, { tls: header.tls ?? false });
      const done = { heard: false };
      stream.onClose(() => {
        open -= 1;
        // A connection that both sides have ended is not cancelled: it closes by itself once its last bytes are
        // written.
        if (!done.heard) connection.output.cancel();
      });
      void copyIn(stream, connection);
      void copyOut(stream, connection, done);
    } catch (error) {
      open -= 1;
      throw error;
    }
  }

  options.peers.onStream(
    'kubelet.dial',
    async (_from, header, stream) => await dial(validateStreamHeader('dial', header), stream),
  );
  options.peers.onStream('kubelet.dial.for-agent', async (from, header, stream) => {
    const asked = validateStreamHeader('dial', header);
    const why = options.refusalOfAgent === undefined ? 'this node has no Services' : options.refusalOfAgent(asked);
    if (why !== undefined)
      throw new KontikiError(
        'KUBELET_RIGHTS',
        `agent ${from} may not connect to port ${asked.port} of pod "${asked.pod}": ${why}`,
        'never',
      );
    await dial(asked, stream);
  });
}

async function copyIn(stream: ByteStream, connection: DialedConnection): Promise<void> {
  try {
    for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
      await connection.write(chunk);
    connection.end();
  } catch {
    connection.output.cancel(); // The other end of the stream has disconnected.
  }
}

async function copyOut(stream: ByteStream, connection: DialedConnection, done: { heard: boolean }): Promise<void> {
  try {
    await connection.output.pump(async (chunk) => await stream.write(chunk));
    done.heard = true;
    stream.end();
  } catch (error) {
    stream.cancel(errorMessageOf(error));
  }
}

const MESSAGE_BYTES_MAX = 4 * 1024 * 1024;

/**
 * Serves the logs and exec requests of other nodes' API servers for this node's containers, over bulk streams. Logs are
 * raw bytes. exec uses the remote command protocol: length-prefixed frames of a channel byte and a payload (0 stdin, 1
 * stdout, 2 stderr, 3 the final Status, 4 resize, 255 close of a channel).
 */
export function serveContainerStreams(options: {
  peers: Peers;
  clock: Clock;
  runtime: Runtime;
  workerOf: (namespace: string, name: string) => PodWorker | undefined;
}): void {
  const { peers, clock, runtime } = options;

  function containerOf(header: { namespace: string; pod: string; container: string }): TrackedContainer {
    const worker = options.workerOf(header.namespace, header.pod);
    if (!worker)
      throw new KontikiError('KUBELET_NO_POD', `pod "${header.pod}" is not on this node (any more)`, 'never');
    const tracked = worker.containerNamed(header.container);
    if (!tracked)
      throw new KontikiError(
        'KUBELET_NO_CONTAINER',
        `container ${header.container} is not valid for pod ${header.pod}`,
        'never',
      );
    return tracked;
  }

  async function serveLogs(header: LogStreamHeader, stream: ByteStream): Promise<void> {
    const { current, previous, state } = containerOf(header);
    const wanted = header.previous
      ? state.value === 'backoff' || state.value === 'creating'
        ? (current ?? previous)
        : previous
      : (current ?? previous);
    if (!wanted) {
      const why = header.previous
        ? `${FIXED_TEXTS.noPreviousContainer} container "${header.container}" in pod "${header.pod}" not found`
        : `container "${header.container}" in pod "${header.pod}" is waiting to start: ${state.context.reason || 'ContainerCreating'}`;
      throw new KontikiError('KUBELET_NO_LOG', why, 'never');
    }
    const sinceMs =
      header.sinceTime !== undefined
        ? Date.parse(header.sinceTime)
        : header.sinceSeconds !== undefined
          ? clock.wallMs() - header.sinceSeconds * 1000
          : undefined;
    const source = await runtime.logs(wanted.id, {
      follow: header.follow ?? false,
      timestamps: header.timestamps ?? false,
      ...(header.tailLines === undefined ? {} : { tailLines: header.tailLines }),
      ...(header.limitBytes === undefined ? {} : { limitBytes: header.limitBytes }),
      ...(sinceMs === undefined ? {} : { sinceMs }),
      ...(header.stream === undefined ? {} : { stream: header.stream }),
    });
    stream.onClose(() => source.cancel());
    void pump(stream, () => source.pump((chunk) => stream.write(chunk)));
  }

  async function serveExec(header: ExecStreamHeader, stream: ByteStream): Promise<void> {
    const { current } = containerOf(header);
    if (current?.state !== 'running')
      throw new KontikiError(
        'KUBELET_NOT_RUNNING',
        `container ${header.container} of pod ${header.pod} is not running`,
        'never',
      );
    const terminal = { tty: header.tty, stdin: header.stdin };
    const session = header.attach
      ? await runtime.attach(current.id, terminal)
      : await runtime.exec(current.id, { ...terminal, command: header.command });
    // As in Kubernetes, a command such as a migration keeps running when its client disconnects. A command with a
    // terminal is ended instead.
    stream.onClose(() => (session.detach && !header.tty ? session.detach() : session.cancel()));
    void readInput(stream, session);
    void pump(stream, () => runSession(stream, session, header.attach));
  }

  peers.onStream(
    'kubelet.logs',
    async (_from, header, stream) => await serveLogs(validateStreamHeader('logs', header), stream),
  );
  peers.onStream(
    'kubelet.exec',
    async (_from, header, stream) => await serveExec(validateStreamHeader('exec', header), stream),
  );
}

/**
 * Runs the work for a stream and ends the stream. If the work fails, the stream is cancelled with the error message,
 * which the reader sees unless it has disconnected.
 */
async function pump(stream: ByteStream, work: () => Promise<void>): Promise<void> {
  try {
    await work();
    stream.end();
  } catch (error) {
    stream.cancel(errorMessageOf(error));
  }
}

function frame(channel: number, payload: Uint8Array): Uint8Array {
  const message = new Uint8Array(payload.length + 1);
  message[0] = channel;
  message.set(payload, 1);
  return encodeLengthPrefixedFrame(message);
}

async function runSession(stream: ByteStream, session: ExecSession, attach: boolean): Promise<void> {
  await session.output.pump((chunk, name) => stream.write(frame(name === 'stdout' ? 1 : 2, chunk)));
  let status: object;
  try {
    // An attach session always reports success; the Pod's status shows how the container exited.
    const exitCode = attach ? 0 : (await session.exited).exitCode;
    status =
      exitCode === 0
        ? { metadata: {}, status: 'Success' }
        : {
            metadata: {},
            status: 'Failure',
            message: `command terminated with non-zero exit code: error executing command, exit code ${exitCode}`,
            reason: 'NonZeroExitCode',
            details: { causes: [{ reason: 'ExitCode', message: String(exitCode) }] },
          };
  } catch (error) {
    status = {
      metadata: {},
      status: 'Failure',
      message: `error executing command in container: ${errorMessageOf(error)}`,
      reason: 'InternalError',
      code: 500,
    };
  }
  await stream.write(frame(3, new TextEncoder().encode(JSON.stringify(status))));
}

async function readInput(stream: ByteStream, session: ExecSession): Promise<void> {
  const reader = new LengthPrefixedFrameReader(MESSAGE_BYTES_MAX);
  try {
    for (let chunk = await stream.read(); chunk; chunk = await stream.read()) {
      for (const message of reader.push(chunk)) {
        const [channel] = message;
        const payload = message.subarray(1);
        if (channel === 0) await session.write(payload);
        else if (channel === 255 && payload[0] === 0) session.closeStdin();
        else if (channel === 4) {
          const size: unknown = JSON.parse(new TextDecoder().decode(payload));
          if (isTerminalSize(size)) session.resize(size.Width ?? 80, size.Height ?? 24);
        }
      }
    }
    session.closeStdin();
  } catch {
    // The client has disconnected, and the stream's `onClose` has ended the session.
    session.closeStdin();
  }
}
