/**
 * Registers this node's Node object, and keeps its status and Lease up to date.
 * Read next: node-shape.ts (the content of the Node).
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import type { Runtime, RuntimeInfo } from '#src/base/ports/runtime.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { Client } from '#src/client/client.ts';
import { retryOnConflict } from '#src/client/conflicts.ts';
import { createRepeatedReadClient } from '#src/client/rereading.ts';
import type { KubeletConfig } from './config.ts';
import type { DevicePluginResources } from './device-plugins/device-plugins.ts';
import type { Evictor } from './eviction/evictor.ts';
import type { NodeImageList } from './node-images.ts';
import { createNodeLeaseRenewalLoop } from './node-lease.ts';
import {
  buildKubeletNode,
  isNodeReady,
  isNodeStatusOverwritten,
  isSameNodeExceptStatus,
  nodeChangeFingerprint,
  type ObservedNodeState,
} from './node-shape.ts';

const PRESSURE: ProblemKind = {
  part: 'pressure',
  effect: 'Pods are evicted from this node, and few or none are placed there.',
  remedy: 'Free memory, disk space or process ids. The node takes Pods again 5 minutes after the shortage has ended.',
  afterMs: 0,
};

const RUNTIME_DOWN: ProblemKind = {
  part: 'container-runtime',
  effect: 'No container starts or stops on this node, and it is not ready.',
  remedy: 'Start or restart the container engine.',
  afterMs: 0,
  coversPart: true,
};

const RETRY_MS = 300;
const PING_TIMEOUT_MS = 5000;
/** The status is written when it changed, and at least this often (Kubernetes: nodeStatusReportFrequency). */
const REPORT_MS = 300_000;
/**
 * The number of write attempts after conflicts. Other programs may write the Node at any time, and their changes must
 * be kept.
 */
const ATTEMPTS_MAX = 5;

export interface NodeObjectUpdater {
  start(): void;
  /** Returns true if the Node object in the API is Ready. */
  isReady(): boolean;
  /** Writes the Node's status now, because part of it has changed. */
  requestUpdate(): void;
  /**
   * Resolves when the API has a status that was computed after this call. Never resolves if the keeper stops before
   * that.
   */
  update(): Promise<void>;
  /** Renews the node's Lease with the full grace period before this process stops (see `NodeLeaseRenewalLoop.extend`). */
  extendLease(): Promise<void>;
  stop(): void;
}

export interface NodeObjectUpdaterOptions {
  client: Client;
  clock: Clock;
  log: Log;
  runtime: Runtime;
  config: KubeletConfig;
  pressures: Evictor['pressures'];
  isGoingDown: () => boolean;
  /** The CSI volumes for `status.volumesInUse`; undefined if not known yet. */
  volumesInUse: () => string[] | undefined;
  hasReplicatedVolumes: () => boolean;
  /** Called after each check of the container engine. */
  engineChecked: (isUp: boolean) => void;
  images: NodeImageList;
  /** The port of the kubelet's own HTTP server; undefined if it has none. */
  port: () => number | undefined;
  /** The resources of device plug-ins; undefined if none can register here. */
  pluginResources: () => DevicePluginResources | undefined;
}

export function createNodeObjectUpdater(options: NodeObjectUpdaterOptions): NodeObjectUpdater {
  const { clock, log, config } = options;
  const report = createReport(options);
  let ready = false;
  let isWriting = false;
  // The status is checked after each Lease renewal, so that an idle node wakes only once for both.
  const lease = createNodeLeaseRenewalLoop({ ...options, renewed: () => loop.soon() });
  let isStopped = true;
  /** The callers that are waiting in `update`. */
  const waiting: (() => void)[] = [];
  const loop = createLoop({
    clock,
    pauseMs: 2 * config.leaseRenewMs,
    retryMs: RETRY_MS,
    async run() {
      isWriting = true;
      const served = waiting.length;
      try {
        ready = await report();
      } finally {
        isWriting = false;
      }
      for (const resolve of waiting.splice(0, served)) resolve();
      // The Lease is started only now, so that a node whose status was never accepted sends no heartbeats.
      if (!isStopped) lease.start(0);
    },
    failed: (error) => log.debug('failed to update the node status; retrying', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'node-status',
      effect: 'The Node object is out of date. A node that has just started will count as not ready.',
      needsLeader: true,
    },
  });
  return {
    start() {
      isStopped = false;
      loop.start(0);
    },
    isReady: () => ready,
    requestUpdate: () => loop.soon(isWriting ? RETRY_MS : 0),
    update: () =>
      new Promise((resolve) => {
        waiting.push(resolve);
        loop.soon();
      }),
    extendLease: () => lease.extend(),
    stop() {
      isStopped = true;
      loop.stop();
      lease.stop();
    },
  };
}

/** Returns a function that writes the Node if that is due, and returns whether the Node in the API is Ready. */
function createReport(options: NodeObjectUpdaterOptions): () => Promise<boolean> {
  const { client, clock, config } = options;
  let reportedMs = -Infinity;
  let reported = '';
  let isReady = false;
  const rereader = createRepeatedReadClient(client);
  const engine: EngineFacts = { images: [] };

  async function writeIfDue(reader: Pick<Client, 'get'>): Promise<void> {
    const before = await reader.get<Node>(NODES, config.nodeName).catch((error: unknown) => {
      if (isApiError(error, 'NotFound')) return undefined;
      throw error;
    });
    const node = buildKubeletNode(config, await findFacts(options, engine), before);
    const shape = nodeChangeFingerprint(node, before);
    const isDue =
      clock.monotonicMs() - reportedMs > REPORT_MS || shape !== reported || isNodeStatusOverwritten(before, node);
    let stored = before;
    if (!stored) stored = await client.create<Node>(NODES, node);
    else if (!isDue) return;
    else if (!isSameNodeExceptStatus(stored, node)) {
      const spec = node.spec ? { spec: node.spec } : {};
      stored = await client.update<Node>(NODES, { ...stored, metadata: node.metadata, ...spec });
    }
    await client.update<Node>(NODES, { ...node, metadata: stored.metadata }, { subresource: 'status' });
    isReady = isNodeReady(node);
    reported = shape;
    reportedMs = clock.monotonicMs();
  }

  return async () => {
    // After a conflict the Node is read from the leader, to see what others have written.
    await retryOnConflict((attempt) => writeIfDue(attempt === 1 ? rereader : client), ATTEMPTS_MAX);
    return isReady;
  };
}

/** Each mount and unmount of a volume updates the Node, and Docker starts other programs to tell its version. */
const ENGINE_INFO_FRESH_MS = 10_000;

/**
 * The container engine's last response. It is reused while the engine hangs, because further requests would delay the
 * Node's status.
 */
interface EngineFacts {
  info?: RuntimeInfo;
  /** Until this monotonic time, `info` is not requested again. */
  infoFreshUntilMs?: number;
  images: ObservedNodeState['images'];
}

async function findFacts(options: NodeObjectUpdaterOptions, engine: EngineFacts): Promise<ObservedNodeState> {
  const { runtime, config, clock, log } = options;
  let notReady = await runtime.ping(PING_TIMEOUT_MS).then(
    () => undefined,
    (error: unknown) => `${FIXED_TEXTS.containerRuntimeDown}: ${errorMessageOf(error)}`,
  );
  reportOrClearProblem(log.problems, RUNTIME_DOWN, notReady);
  options.engineChecked(notReady === undefined);
  const pressures = options.pressures();
  reportOrClearProblem(log.problems, PRESSURE, pressures.map(({ message }) => message).join('; ') || undefined);
  const isInfoDue = notReady === undefined && clock.monotonicMs() >= (engine.infoFreshUntilMs ?? 0);
  if (isInfoDue || engine.info === undefined) {
    engine.info = await runtime.info();
    engine.infoFreshUntilMs = clock.monotonicMs() + ENGINE_INFO_FRESH_MS;
  }
  // An engine that comes back may have been upgraded.
  if (notReady !== undefined) engine.infoFreshUntilMs = 0;
  if (notReady === undefined) engine.images = await options.images.list();
  if (options.isGoingDown()) notReady = FIXED_TEXTS.nodeShuttingDown;
  const { version, limits } = engine.info;
  return {
    health: {
      limits: [...limits, ...(await config.limits())],
      // The node's problems are listed after its limitations, because checking the limitations may find new problems.
      problems: log.problems.list(),
      pressures,
      notReady,
      wallMs: clock.wallMs(),
    },
    runtimeVersion: version,
    annotations: (await config.annotations?.()) ?? {},
    images: engine.images,
    volumesInUse: options.volumesInUse(),
    port: options.port(),
    plugged: options.pluginResources(),
  };
}
