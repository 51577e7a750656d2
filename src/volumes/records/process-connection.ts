/**
 * One connection from a node to its volume process, with all that the node has sent and heard on it. It encodes the
 * control messages (../process/control.ts), whose field names are shared with processes of other releases.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import type { VolumeTlsCredentials } from '#src/base/ports/volume-network.ts';
import type { VolumeProcess, VolumeProcessLink } from '#src/base/ports/volume-process.ts';
import type { NodeVolumeUpdate, VolumeClusterClient, VolumeClusterRequest, VolumeCopyReport } from './messages.ts';
import { applyVolumeProblemReport, type VolumeProblemReport } from './process-problems.ts';

const PROCESS_HANGS: ProblemKind = {
  part: 'replicated-volumes',
  effect: 'Reads and writes of replicated volumes on this node wait, and its replicas fall behind.',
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
/**
 * How long to wait for the process to listen on its configured port, which may be in use, before any port is accepted.
 */
const PORT_MS = 3000;
/** The interval at which the records are sent again while the process uses a volume that is not among them. */
const RESEND_MS = 10_000;

interface ProcessMessage {
  ask?: number;
  port?: number;
  program?: string;
  state?: Record<string, VolumeCopyReport>;
  log?: string;
  problems?: VolumeProblemReport;
}

export interface VolumeProcessConnectionOptions {
  process: VolumeProcess;
  cluster: VolumeClusterClient;
  clock: Clock;
  log: Log;
  nodeName: string;
  /** The incarnation of the node's data directory. */
  incarnation?: string;
  /** The port of the volume process, or 0 for any. */
  port: number;
  /** Whether the process syncs its volumes each second (../process/devices/write-back.ts). */
  writesBack?: boolean;
  /** Returns the PEM certificates for the links between nodes. */
  certificates: () => VolumeTlsCredentials;
}

export interface VolumeProcessConnectionEvents {
  /** The process listens for other nodes. `release` is the id of its program. */
  listening(port: number, release: string | undefined): void;
  /** The process has closed the connection. */
  closed(): void;
}

export class VolumeProcessConnection {
  readonly #options: VolumeProcessConnectionOptions;
  readonly #events: VolumeProcessConnectionEvents;
  #link: VolumeProcessLink | undefined;
  #pingTimer: Timer | undefined;
  #portTimer: Timer | undefined;
  #unansweredPings = 0;
  #problems: VolumeProblemReport = {};
  #sentCertificates: VolumeTlsCredentials | undefined;
  #sentRecords: { changeToken: string; ids: ReadonlySet<string> } | undefined;
  /** When the process's volumes were last compared with the records that it was sent, and whether some were missing. */
  #lastComparison = { atMs: -Infinity, hadUnlisted: false };
  /** The release of the process. A process of an earlier release answers no pings, and does not report its files. */
  release: 'unknown' | 'own' | 'other' = 'unknown';
  /** The last reported state of each volume, or undefined until the process has reported. */
  reports: Record<string, VolumeCopyReport> | undefined;

  constructor(options: VolumeProcessConnectionOptions, events: VolumeProcessConnectionEvents) {
    this.#options = options;
    this.#events = events;
  }

  get isHung(): boolean {
    return this.#unansweredPings > UNANSWERED_MAX;
  }

  /** Connects to the process, and starts it if it is not running. @throws VOLUME_PROCESS. */
  async open(): Promise<void> {
    const { process, clock, port } = this.#options;
    this.#link = await process.connect({
      message: (message) => this.#receive(message as ProcessMessage),
      closed: () => this.#events.closed(),
    });
    this.#pingTimer = clock.after(PING_MS, () => this.#ping());
    if (port !== 0) this.#portTimer = clock.after(PORT_MS, () => this.#sendHello(0));
    this.#sendHello(port);
  }

  /** Closes the connection, and withdraws the problems that were reported on it. The process keeps running. */
  close(): void {
    this.#pingTimer?.cancel();
    this.#portTimer?.cancel();
    this.#link?.close();
    this.#link = undefined;
    this.#takeProblems({});
  }

  /** Asks the process to hand its volumes over to a process of this release. They keep working meanwhile. */
  requestHandover(): void {
    this.#link?.send({ succeed: { program: this.#options.process.program.command } });
  }

  requestExit(): void {
    this.#link?.send({ end: true });
  }

  sendRenewedCertificate(): void {
    const { cert, ca } = this.#options.certificates();
    // The roots also change without the certificate, when the former root is distrusted.
    if (this.#sentCertificates?.cert !== cert || this.#sentCertificates.ca !== ca) this.#sendHello(this.#options.port);
  }

  sendRecords(changeToken: string, { peers, records, cluster }: NodeVolumeUpdate): void {
    this.#link?.send({ peers });
    this.#link?.send({ records, cluster });
    this.#sentRecords = { changeToken, ids: new Set(records.map(({ id }) => id)) };
  }

  /**
   * Whether the process needs the records, which it may although they have not changed. It drops a cached record only
   * when it gets a list without it, and keeps the record of a volume that it is serving. A late response can also bring
   * a record back. Without another list, the copy of a deleted volume would stay until some other volume changes.
   */
  needsRecords(changeToken: string): boolean {
    const sent = this.#sentRecords;
    if (sent?.changeToken !== changeToken) return true;
    const nowMs = this.#options.clock.monotonicMs();
    const before = this.#lastComparison;
    if (nowMs < before.atMs + RESEND_MS) return false;
    const hadUnlisted = Object.entries(this.reports ?? {}).some(
      ([id, { revision, state }]) => !sent.ids.has(id) && (revision !== undefined || state !== undefined),
    );
    this.#lastComparison = { atMs: nowMs, hadUnlisted };
    // Resend once more after the last unlisted volume has left the report. A volume without a local copy leaves the
    // report as soon as its writer ends, while its record is still cached.
    return hadUnlisted || before.hadUnlisted;
  }

  #sendHello(port: number): void {
    const { nodeName, incarnation, certificates, writesBack } = this.#options;
    const tls = certificates();
    this.#sentCertificates = tls;
    this.#link?.send({ hello: { node: nodeName, incarnation, tls, listen: port, writesBack } });
  }

  #receive(message: ProcessMessage): void {
    if (message.ask !== undefined) void this.#forward(message as VolumeClusterRequest & { ask: number });
    if (message.state !== undefined) this.reports = message.state;
    if (message.problems !== undefined) this.#takeProblems(message.problems);
    if (message.log !== undefined) this.#options.log.warn(message.log);
    if (message.port === undefined) return;
    this.#portTimer?.cancel();
    this.release = message.program === this.#options.process.program.id ? 'own' : 'other';
    this.#events.listening(message.port, message.program);
  }

  /** The response goes out on this connection only. The next process numbers its requests from the start again. */
  async #forward({ ask: id, ...request }: VolumeClusterRequest & { ask: number }): Promise<void> {
    try {
      const value = await this.#options.cluster.ask(request as VolumeClusterRequest);
      this.#link?.send({ answer: id, value: value ?? null });
    } catch (error) {
      this.#link?.send({ answer: id, error: errorMessageOf(error) });
    }
  }

  /** The process answers a ping with the list of its problems. */
  #takeProblems(now: VolumeProblemReport): void {
    const { problems } = this.#options.log;
    applyVolumeProblemReport(problems, { before: this.#problems, now });
    this.#problems = now;
    this.#unansweredPings = 0;
    problems.ended(PROCESS_HANGS);
  }

  #ping(): void {
    const { clock, log } = this.#options;
    this.#pingTimer = clock.after(PING_MS, () => this.#ping());
    if (this.release === 'other') this.#takeProblems({});
    this.#unansweredPings += 1;
    const silentSeconds = ((this.#unansweredPings - 1) * PING_MS) / 1000;
    // A hung process gets no more pings, because it has enough unanswered ones already.
    if (this.isHung) log.problems.failed(PROCESS_HANGS, `the volume process has not answered for ${silentSeconds} s`);
    else this.#link?.send({ ping: true });
  }
}
