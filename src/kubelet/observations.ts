/**
 * Observes a Pod of this node for `kontiki why`: whether it listens at some ports, how full its claims are, whether it keeps
 * data beside them, and the last lines of a container's log. Nothing is measured until a server asks.
 */
import { causeCodeOf, KontikiError } from '#src/base/errors.ts';
import { deepestMountOf } from '#src/base/mount-paths.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type { ListeningSocket, Runtime, StrayData } from '#src/base/ports/runtime.ts';
import type { DiskSpace } from '#src/base/ports/volumes.ts';
import {
  boundedListCheck,
  boundedStringCheck,
  findInvalidField,
  isBooleanValue,
  isNonNegativeInteger,
  objectShapeCheck,
  optionalCheck,
} from '#src/base/shape.ts';
import type { PodWorker } from './pod/pod-worker.ts';
import type { PodDiskUsageMeter } from './stats/disk-meter.ts';

export const OBSERVE_POD_RPC = 'kubelet.observe';

export const OBSERVED_PORTS_MAX = 32;
const SOCKETS_MAX = 256;
const CLAIMS_MAX = 256;
const CONNECT_MS_MAX = 400;
/** How long a search for stray data holds. It reads up to a thousand links for a container. */
const STRAY_FRESH_MS = 30_000;
const LOG_LINES = 30;
const LINE_CHARS_MAX = 300;
const LOG_BYTES_MAX = 256 * 1024;

export interface PodObservationRequest {
  /** The TCP ports to check. */
  ports?: number[];
  claims?: boolean;
  /** The container whose log is wanted; with `isEnded`, that of its last run that has ended. */
  log?: { container: string; isEnded: boolean; withinMs?: number };
}

/** Each part is absent if it was not asked for, or could not be observed. */
export interface PodObservation {
  /** The ports among those asked for that accept no connection at the Pod's address. */
  closedPorts?: number[];
  listeners?: ListeningSocket[];
  claims?: (DiskSpace & { claim: string })[];
  /** Comes with `claims`, if any was found. */
  strayData?: (StrayData & { container: string; claim: string })[];
  lines?: string[];
}

const NAME = boundedStringCheck(253);
const PORTS = optionalCheck(boundedListCheck(isNonNegativeInteger, OBSERVED_PORTS_MAX));
const REQUEST = {
  uid: NAME,
  ports: PORTS,
  claims: optionalCheck(isBooleanValue),
  log: optionalCheck(
    objectShapeCheck({ container: NAME, isEnded: isBooleanValue, withinMs: optionalCheck(isNonNegativeInteger) }),
  ),
};
const isAmount = (value: unknown): boolean => typeof value === 'number' && value >= 0;
const SPACE = { claim: NAME, bytes: isAmount, availableBytes: isAmount, inodes: isAmount, inodesFree: isAmount };
const STRAY = {
  container: NAME,
  claim: NAME,
  path: boundedStringCheck(LINE_CHARS_MAX),
  isCoveringClaim: isBooleanValue,
};
const OBSERVATION = {
  strayData: optionalCheck(boundedListCheck(objectShapeCheck(STRAY), CLAIMS_MAX)),
  closedPorts: PORTS,
  listeners: optionalCheck(
    boundedListCheck(objectShapeCheck({ port: isNonNegativeInteger, isLoopback: isBooleanValue }), SOCKETS_MAX),
  ),
  claims: optionalCheck(boundedListCheck(objectShapeCheck(SPACE), CLAIMS_MAX)),
  lines: optionalCheck(boundedListCheck(boundedStringCheck(LINE_CHARS_MAX), LOG_LINES)),
};

/** Checks the answer of another node, which may be an agent. */
export const isPodObservation = (value: unknown): value is PodObservation =>
  findInvalidField(value, OBSERVATION) === undefined;

interface ObservationSources {
  clock: Clock;
  runtime: Runtime;
  prober: Prober;
  disk: PodDiskUsageMeter;
}

export function servePodObservations(
  options: ObservationSources & { peers: Peers; workerOf: (uid: string) => PodWorker | undefined },
): void {
  const searches = new WeakMap<PodWorker, { atMs: number; found: Promise<PodObservation> }>();
  function recentStrayData(worker: PodWorker): Promise<PodObservation> {
    const atMs = options.clock.monotonicMs();
    const last = searches.get(worker);
    if (last !== undefined && atMs - last.atMs < STRAY_FRESH_MS) return last.found;
    const found = observeStrayData(worker, options);
    searches.set(worker, { atMs, found });
    return found;
  }

  options.peers.onRequest(OBSERVE_POD_RPC, async (_from, payload): Promise<PodObservation> => {
    const invalid = findInvalidField(payload, REQUEST);
    if (invalid !== undefined) throw new KontikiError('KUBELET_OBSERVE', `the field ${invalid} is not valid`, 'never');
    const { uid, ports, claims, log } = payload as PodObservationRequest & { uid: string };
    const worker = options.workerOf(uid);
    if (worker === undefined) return {};
    return {
      ...(ports !== undefined && (await observePorts(worker, ports, options))),
      ...(claims === true && (await observeClaims(worker, options))),
      ...(claims === true && options.runtime.strayData !== undefined && (await recentStrayData(worker))),
      ...(log !== undefined && (await observeLog(worker, log, options))),
    };
  });
}

/**
 * Reads the Pod's sockets first, because a connection would leave a line in the log of many databases. Only a port that
 * is missing there is tried: a sandboxed runtime hides its sockets, and a mesh redirects ports.
 */
async function observePorts(
  worker: PodWorker,
  ports: readonly number[],
  { runtime, prober }: ObservationSources,
): Promise<PodObservation> {
  // The ports of a Pod on the host's network are not observed, because they would show what else listens on the host.
  const host = worker.sandboxIp;
  const running = worker.containers.find(({ current }) => current?.state === 'running')?.current;
  if (host === undefined || running === undefined) return {};
  const listeners = running.pid === undefined ? undefined : await runtime.listeners?.(running.pid);
  const outcomes = await Promise.all(
    ports.map(async (port) => {
      if (listeners?.some((one) => one.port === port && !one.isLoopback) === true) return 'open';
      return await prober.probe({ type: 'tcp', host, port }, CONNECT_MS_MAX).then(
        () => 'open',
        (error: unknown) => (listeners !== undefined || isRefusedConnection(error) ? 'closed' : 'unknown'),
      );
    }),
  );
  if (outcomes.includes('unknown')) return {};
  const closedPorts = ports.filter((_, at) => outcomes[at] === 'closed');
  return { closedPorts, ...(listeners && { listeners: listeners.slice(0, SOCKETS_MAX) }) };
}

const isRefusedConnection = (error: unknown): boolean => causeCodeOf(error) === 'ECONNREFUSED';

async function observeClaims({ pod, volumePaths }: PodWorker, { disk }: ObservationSources): Promise<PodObservation> {
  const volumes = await disk.claims({ pod, volumePaths });
  return { claims: volumes.slice(0, CLAIMS_MAX).map(({ claim = '', space }) => ({ claim, ...space })) };
}

/** Only a container that may write to a claim is searched. Any other was never meant to keep its files. */
async function observeStrayData(worker: PodWorker, { runtime }: ObservationSources): Promise<PodObservation> {
  const { containers = [], volumes = [] } = worker.pod.spec ?? {};
  const strayData: NonNullable<PodObservation['strayData']> = [];
  for (const { name: container, volumeMounts = [] } of containers.slice(0, CLAIMS_MAX)) {
    const mounts = volumeMounts.flatMap(({ name, mountPath, readOnly }) => {
      const source = volumes.find((volume) => volume.name === name)?.persistentVolumeClaim;
      return source === undefined || source.readOnly || readOnly
        ? []
        : { claim: source.claimName, mountPath: mountPath.replace(/\/+$/, '') };
    });
    const { current } = worker.containerNamed(container) ?? {};
    if (mounts[0] === undefined || current?.state !== 'running') continue;
    const found = await runtime.strayData?.(
      current,
      mounts.map(({ mountPath }) => mountPath),
    );
    if (found === undefined) continue;
    const { claim } = deepestMountOf(mounts, found.path) ?? mounts[0];
    strayData.push({ ...found, path: found.path.slice(0, LINE_CHARS_MAX), container, claim });
  }
  return strayData.length === 0 ? {} : { strayData };
}

async function observeLog(
  worker: PodWorker,
  { container, isEnded, withinMs }: NonNullable<PodObservationRequest['log']>,
  { runtime, clock }: ObservationSources,
): Promise<PodObservation> {
  const { current, previous } = worker.containerNamed(container) ?? {};
  const wanted = isEnded && current?.state !== 'exited' ? previous : current;
  if (wanted === undefined) return {};
  const decoder = new TextDecoder();
  let text = '';
  try {
    const since = withinMs === undefined ? {} : { sinceMs: clock.wallMs() - withinMs };
    const options = { ...since, follow: false, timestamps: false, tailLines: LOG_LINES, limitBytes: LOG_BYTES_MAX };
    await (
      await runtime.logs(wanted.id, options)
    ).pump((chunk) => {
      text += decoder.decode(chunk, { stream: true });
    });
  } catch {
    return {}; // The container has just been removed, or the engine does not answer.
  }
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  return { lines: lines.slice(-LOG_LINES).map((line) => line.slice(0, LINE_CHARS_MAX)) };
}
