/**
 * A node's client for its volume process. It starts the process once the cluster has replicated volumes, sends it the
 * records, and forwards its requests to the cluster. The process outlives the node.
 */
import { Backoff } from '#src/base/backoff.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import type { VolumeProcess, VolumeProcessLink } from '#src/base/ports/volume-process.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import {
  NO_VOLUMES_STATE_MARKER,
  type VolumeProcessEndpoint,
  type VolumeCopyReport,
  type NodeVolumeUpdate,
  type VolumeClusterRequest,
  type NodeStorageReport,
  type VolumeClusterClient,
} from './messages.ts';
import { applyVolumeProblemReport, type VolumeProblemReport } from './process-problems.ts';
import { unwrittenCopyBytes } from './space.ts';
import type { ProblemKind, ExpiringProblemKind } from '#src/base/ports/problems.ts';

const PROCESS_DIES: ExpiringProblemKind = {
  part: 'replicated-volumes',
  effect: 'Pods on this node lose their replicated volumes each time.',
  expiresMs: 120_000,
};

const NO_PROCESS: ProblemKind = {
  part: 'replicated-volumes',
  effect: 'This node holds no copies of replicated volumes, and its Pods cannot mount them.',
  remedy: "'kontiki doctor' names what this machine lacks.",
};

const PROCESS_HANGS: ProblemKind = {
  part: 'replicated-volumes',
  effect: 'Reads and writes of replicated volumes on this node wait, and its copies fall behind.',
  remedy:
    "Check the disk of the data directory. If it works, kill the process 'kontiki volumes': the node starts a new one.",
  afterMs: 0,
};

const PING_MS = 5000;
/**
 * The number of unanswered pings after which the process counts as hung. Pings are counted rather than timed, because a
 * node that was itself paused has not read the responses.
 */
const UNANSWERED_MAX = 3;
/** The interval at which the cluster's change token for volumes (`mark`) is polled. Reading it is very cheap. */
const POLL_MS = 500;
/**
 * The polling interval while the cluster has no volumes. Most nodes wake up every second anyway, and polling twice as
 * often would raise an idle node's CPU use.
 */
const UNUSED_POLL_MS = 1000;
/**
 * The delay before starting the process is retried, because FUSE may become available later. Each attempt starts a
 * process, so retries back off.
 */
const RETRY_MS = 15_000;
const RETRY_MS_MAX = 900_000;
/**
 * How long to wait for the process to listen on its configured port, which may be in use, before any port is accepted.
 */
const PORT_MS = 3000;
/** The process exits when the cluster has had no volumes for this long, and no removed copy is kept here. */
const UNUSED_MS = 5 * 60_000;
/** The interval at which the records are sent again while the process uses a volume that is not among them. */
const RESEND_MS = 10_000;

export interface VolumeProcessSupervisor {
  start(): void;
  stop(): void;
  room(): NodeStorageReport;
}

interface ProcessMessage {
  ask?: number;
  port?: number;
  program?: string;
  state?: Record<string, VolumeCopyReport>;
  log?: string;
  problems?: VolumeProblemReport;
}

export function createVolumeProcessSupervisor(options: {
  process: VolumeProcess;
  cluster: VolumeClusterClient;
  clock: Clock;
  log: Log;
  nodeName: string;
  /** The incarnation of the node's data directory. */
  incarnation?: string;
  /** The address at which other nodes reach this machine. `port` is the port of the volume process, or 0 for any. */
  host: string;
  port: number;
  /** Returns the PEM certificates for the links between nodes. */
  certificates: () => { ca: string; cert: string; key: string };
}): VolumeProcessSupervisor {
  const { cluster, clock, nodeName } = options;
  const log = options.log.scope('volumes');
  let link: VolumeProcessLink | undefined;
  let retryMs = 0;
  const backoff = new Backoff({ firstMs: RETRY_MS, maxMs: RETRY_MS_MAX });
  /** The change token (`mark`) and the certificate that were last sent to the volume process. */
  let lastSent: { mark?: string | undefined; certificate?: string } = {};
  let portTimer: Timer | undefined;
  /**
   * The program versions whose volume process was asked to hand over. If such a process is still running, its handover
   * failed.
   */
  const replaced = new Set<string | undefined>();
  let isGivingWay = false;
  /** Whether the process runs this release. A process of an earlier release does not report the files of its copies. */
  let isOwnRelease = true;
  let place = '';
  let records: readonly VolumeRecord[] = [];
  /** The last reported state of each volume, or undefined until the process has reported. */
  let states: Record<string, VolumeCopyReport> | undefined;
  let resendCheckMs = 0;
  let hadUnlistedVolume = false;
  let unusedSinceMs: number | undefined;
  let isResting = false;
  let pingTimer: Timer | undefined;
  let unanswered = 0;
  let report: VolumeProblemReport = {};

  const isHanging = (): boolean => unanswered > UNANSWERED_MAX;

  function takeReport(now: VolumeProblemReport): void {
    applyVolumeProblemReport(log.problems, { before: report, now });
    report = now;
    unanswered = 0;
    log.problems.ended(PROCESS_HANGS);
  }

  /** Pings the process periodically while it is connected. A process of an earlier release does not support pings. */
  function ping(): void {
    pingTimer = undefined;
    if (link === undefined || !isOwnRelease) takeReport({});
    if (link === undefined) return;
    pingTimer = clock.after(PING_MS, ping);
    unanswered += 1;
    if (isHanging())
      log.problems.failed(
        PROCESS_HANGS,
        `the volume process has not answered for ${((unanswered - 1) * PING_MS) / 1000} s`,
      );
    // A hung volume process gets no more pings, because it has enough unanswered ones already.
    else link.send({ ping: true });
  }

  async function setPlace(next: VolumeProcessEndpoint): Promise<void> {
    const text = JSON.stringify(next);
    if (text === place) return;
    await cluster.ask({ place: next });
    place = text;
  }

  function hello(port: number): void {
    const tls = options.certificates();
    link?.send({ hello: { node: nodeName, incarnation: options.incarnation, tls, listen: port } });
    lastSent = { ...lastSent, certificate: tls.cert };
  }

  async function answer(question: VolumeClusterRequest & { ask: number }): Promise<void> {
    const { ask, ...asked } = question;
    try {
      const value = await cluster.ask(asked as VolumeClusterRequest);
      link?.send({ answer: ask, value: value ?? null });
    } catch (error) {
      link?.send({ answer: ask, error: errorMessageOf(error) });
    }
  }

  function handleProcessMessage(message: ProcessMessage): void {
    if (message.ask !== undefined) void answer(message as VolumeClusterRequest & { ask: number });
    if (message.state !== undefined) states = message.state;
    if (message.problems !== undefined) takeReport(message.problems);
    if (message.log !== undefined) log.warn(message.log);
    if (message.port === undefined) return;
    portTimer?.cancel();
    requestHandover(message.program);
    setPlace({ address: `${options.host}:${message.port}` }).catch((error: unknown) => {
      log.debug('the others do not know the process yet', { error: errorMessageOf(error) });
      link?.close();
      link = undefined; // After reconnecting, the node sends all of its state to the volume process again.
    });
  }

  /**
   * Requests a handover if the process runs a different release than this upgraded node. Its volumes keep working
   * during the handover.
   */
  function requestHandover(running: string | undefined): void {
    const { id, command } = options.process.program;
    isOwnRelease = running === id;
    if (running === id || replaced.has(running)) return;
    replaced.add(running);
    log.info('the process for volumes is replaced by the one of this release');
    isGivingWay = true;
    link?.send({ succeed: { program: command } });
  }

  async function connect(): Promise<void> {
    if (clock.monotonicMs() < retryMs) return;
    try {
      link = await options.process.connect({
        message: (message) => handleProcessMessage(message as ProcessMessage),
        closed() {
          link = undefined;
          states = undefined;
          // After a handover, reconnect at once. The successor has all volumes, and Pods wait until it has received the
          // records.
          if (isGivingWay) loop.soon(0);
          else log.warn('the volume process has ended', {}, PROCESS_DIES);
          isGivingWay = false;
        },
      });
      log.problems.ended(NO_PROCESS);
      lastSent = {};
      place = '';
      backoff.reset();
      takeReport({});
      pingTimer ??= clock.after(PING_MS, ping);
      hello(options.port);
      if (options.port !== 0) portTimer = clock.after(PORT_MS, () => hello(0));
    } catch (error) {
      retryMs = clock.monotonicMs() + backoff.fail();
      const missing = errorMessageOf(error);
      log.problems.failed(NO_PROCESS, missing);
      if (!place.includes(JSON.stringify(missing)))
        log.warn('this node cannot host replicated volumes', { error: missing });
      await setPlace({ missing });
    }
  }

  /** Stops the process once the cluster has had no volumes for a while. Returns true if this node needs no process. */
  async function rest(): Promise<boolean> {
    unusedSinceMs ??= clock.monotonicMs();
    if (link === undefined && !isResting) {
      // A process from an earlier run of the node may still be running.
      const { peers } = (await cluster.ask({ look: true })) as NodeVolumeUpdate;
      isResting = peers[nodeName] === undefined;
      if (isResting) log.problems.ended(NO_PROCESS);
    }
    const isEmpty = states !== undefined && Object.keys(states).length === 0;
    if (isResting || !isEmpty || clock.monotonicMs() - unusedSinceMs < UNUSED_MS) return isResting;
    await setPlace({});
    link?.send({ end: true });
    link?.close();
    link = undefined;
    states = undefined;
    isResting = true;
    return true;
  }

  /**
   * Whether the process needs the records again although they have not changed. It drops a cached record only when it
   * gets a list without it, and keeps the record of a volume that it is serving. A late response can also bring a record
   * back. Without another list, the copy of a deleted volume would stay until some other volume changes.
   */
  function isResendDue(): boolean {
    if (clock.monotonicMs() < resendCheckMs) return false;
    resendCheckMs = clock.monotonicMs() + RESEND_MS;
    const listed = new Set(records.map(({ id }) => id));
    const hadBefore = hadUnlistedVolume;
    hadUnlistedVolume = Object.entries(states ?? {}).some(
      ([id, { revision, state }]) => !listed.has(id) && (revision !== undefined || state !== undefined),
    );
    // Resend once more after the last unlisted volume has left the report. A volume without a local copy leaves the
    // report as soon as its writer ends, while its record is still cached.
    return hadUnlistedVolume || hadBefore;
  }

  async function syncProcess(): Promise<number | void> {
    const mark = cluster.mark();
    const restMs = clock.shared?.(UNUSED_POLL_MS) ?? UNUSED_POLL_MS;
    if (mark === undefined) return restMs;
    if (mark !== NO_VOLUMES_STATE_MARKER) {
      unusedSinceMs = undefined;
      isResting = false;
    } else if (await rest()) return restMs;
    if (link === undefined) await connect();
    if (link === undefined) return;
    if (lastSent.certificate !== options.certificates().cert) hello(options.port);
    if (lastSent.mark === mark && !isResendDue()) return;
    const asking = link;
    const news = (await cluster.ask({ look: true })) as NodeVolumeUpdate;
    // The process has exited meanwhile.
    if (link !== asking) return;
    records = news.records;
    link.send({ peers: news.peers });
    link.send({ records: news.records, cluster: news.cluster });
    lastSent = { ...lastSent, mark };
  }

  const loop = createLoop({
    clock,
    run: syncProcess,
    pauseMs: POLL_MS,
    failed: (error) => log.debug('failed to list the volumes', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'replicated-volumes',
      effect: 'This node does not learn of changes to replicated volumes.',
      needsLeader: true,
    },
  });
  return {
    start: () => loop.start(0),
    stop() {
      loop.stop();
      pingTimer?.cancel();
      pingTimer = undefined;
      portTimer?.cancel();
      link?.close();
      link = undefined;
    },
    room() {
      let diskFreeBytes = options.process.freeBytes();
      for (const { removed = 0 } of Object.values(states ?? {})) diskFreeBytes += removed;
      const freeBytes = diskFreeBytes - unwrittenCopyBytes(nodeName, records, states ?? {});
      // Confirm that the files still exist. The process checks them only every few seconds, and another copy may be
      // removed because of this report. A hung process confirms nothing, so that another node may take over its shared
      // volumes.
      const confirmed = Object.entries(isHanging() ? {} : (states ?? {})).map(
        ([id, { copy, ...rest }]): [string, VolumeCopyReport] => [
          id,
          copy === undefined || (copy.even > 0 && !options.process.hasCopy(id)) ? rest : { ...rest, copy },
        ],
      );
      return { diskFreeBytes, freeBytes, states: Object.fromEntries(confirmed), reportsCopies: isOwnRelease };
    },
  };
}
