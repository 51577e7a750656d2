/**
 * A shared volume as a file system on this machine. It forwards the kernel's requests (kernel.ts) to the volume's file
 * server, and returns the responses. It keeps what is needed to continue with the next file server: unanswered
 * requests, open files and locks (open-state.ts), and the files with unsynced changes (unsynced.ts). shares.ts finds
 * the file server and connects to it.
 *
 * The kernel caches names, attributes and data for a second. Opening a file or taking a lock always reaches this
 * process, so that a program sees everything that was written before the file was closed elsewhere. Many requests are
 * answered locally. local-answers.ts holds the responses that have not been recalled, and a machine with a write
 * delegation need not wait for its writes (leases.ts).
 *
 * This file has the session: hello, welcome, and the state for a successor process.
 * Read next, in mount/: requests.ts, forwarder.ts and responses.ts (a request's path); leases.ts; link.ts.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import { SharedFuseKernel } from './kernel.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from './limits.ts';
import { LocalFuseResponder } from './local-answers.ts';
import { FIRST_OWN_REQUEST, RequestForwarder } from './mount/forwarder.ts';
import { MountLeases } from './mount/leases.ts';
import { FileServerLink } from './mount/link.ts';
import { KernelRequestHandler } from './mount/requests.ts';
import { FileServerResponseHandler } from './mount/responses.ts';
import { OpenFilesAndLocks } from './open-state.ts';
import { PendingFuseRequests } from './pending-requests.ts';
import type { FuseConnection } from './ports.ts';
import {
  SHARED_VOLUME_ERRNO,
  SHARED_VOLUME_FRAME,
  encodeSharedVolumeFrame,
  splitFrameBatch,
  decodeInodeNumbers,
  FUSE_OP,
  type SharedMountHello,
  type FileServerWelcome,
} from './protocol.ts';
import { UnsyncedFileTracker } from './unsynced.ts';

export interface SharedVolumeMountState {
  session: string;
  /** The unanswered requests, as the kernel wrote them. */
  pending: string[];
  hello: SharedMountHello;
  mounted?: string | undefined;
  unsynced: string[];
  /** The files with lost changes that no sync has reported yet, each with its errno. */
  lost?: [string, number][];
  reportedByClose?: string[];
}

export interface SharedVolumeMountOptions {
  connection: FuseConnection;
  clock: Clock;
  random: Random;
  limits?: SharedVolumeLimits;
  /** Called when the volume was unmounted. */
  ended: () => void;
  /** The state handed over by the previous process. */
  before?: SharedVolumeMountState | undefined;
}

export class SharedVolumeMount {
  readonly #kernel: SharedFuseKernel;
  readonly #session: string;
  readonly #pending = new PendingFuseRequests();
  readonly #openFiles: OpenFilesAndLocks;
  readonly #unsynced: UnsyncedFileTracker;
  readonly #local: LocalFuseResponder;
  readonly #link: FileServerLink;
  readonly #leases: MountLeases;
  readonly #forwarder: RequestForwarder;
  readonly #requests: KernelRequestHandler;
  readonly #responses: FileServerResponseHandler;
  /** The other machines that use the volume, which the next file server must wait for. */
  #others: readonly string[] = [];
  #mounted: string | undefined;
  #isHandedOver = false;
  #hellos = 0;
  /** Each hello ends the leases at the file server, so none counts before the last one has been answered. */
  #isLastHelloAnswered = false;

  constructor({ connection, clock, random, limits = SHARED_VOLUME_LIMITS, ended, before }: SharedVolumeMountOptions) {
    this.#session = before?.session ?? random.uuid();
    this.#kernel = new SharedFuseKernel(connection, {
      take: (request, bytes) => this.#requests.handle(request, bytes),
      ended,
    });
    this.#openFiles = new OpenFilesAndLocks(before?.hello);
    this.#unsynced = new UnsyncedFileTracker(
      before?.unsynced.map(BigInt),
      before?.lost?.map(([node, errno]) => [BigInt(node), errno]),
      limits.unsyncedFiles,
    );
    this.#local = new LocalFuseResponder({
      held: this.#openFiles,
      limits,
      bring: (folder, files) => this.#forwarder.sendOwnRequest(FUSE_OP.BRING, folder, files),
    });
    this.#link = new FileServerLink(clock);
    const parts = {
      clock,
      limits,
      kernel: this.#kernel,
      pending: this.#pending,
      openFiles: this.#openFiles,
      unsynced: this.#unsynced,
      local: this.#local,
      link: this.#link,
    };
    this.#leases = new MountLeases(parts, { isInherited: before !== undefined });
    this.#forwarder = new RequestForwarder({ ...parts, leases: this.#leases }, random);
    this.#requests = new KernelRequestHandler({ ...parts, leases: this.#leases, forwarder: this.#forwarder });
    this.#responses = new FileServerResponseHandler({ ...parts, leases: this.#leases, forwarder: this.#forwarder });
    if (before === undefined) return;
    for (const node of before.reportedByClose ?? []) this.#unsynced.reportedByClose.add(BigInt(node));
    this.#mounted = before.mounted;
    this.#others = before.hello.others ?? [];
    for (const text of before.pending) this.#forwarder.track(Buffer.from(text, 'base64'));
  }

  get descriptor(): number {
    return this.#kernel.descriptor;
  }

  get hadHome(): boolean {
    return this.#mounted !== undefined;
  }

  get hasHome(): boolean {
    return this.#link.isWelcome;
  }

  async serve(): Promise<void> {
    await this.#kernel.serve();
  }

  /** Whether a request is pending, other than one that waits for a lock. */
  get isBusy(): boolean {
    return this.#pending.all.size > this.#pending.lockWaits;
  }

  /** Stops reading requests from the kernel. */
  pause(): void {
    this.#forwarder.pause();
  }

  /** Continues after `pause` or `handOver`. After the latter, the caller must connect anew. */
  resume(): void {
    this.#isHandedOver = false;
    this.#forwarder.resume();
  }

  /**
   * Returns the state for a successor process. The mount then ignores frames, links and time, because the successor
   * repeats the pending requests and answers them itself.
   */
  handOver(): SharedVolumeMountState {
    this.#isHandedOver = true;
    return this.state;
  }

  /** The state from which a successor process continues, together with the descriptor. */
  get state(): SharedVolumeMountState {
    return {
      session: this.#session,
      // This process's own requests are left out. A successor makes its own, because a response to this process would
      // say nothing about later changes.
      pending: [...this.#pending.all].flatMap(([unique, { bytes }]) =>
        unique < FIRST_OWN_REQUEST ? bytes.toString('base64') : [],
      ),
      hello: this.#hello(),
      mounted: this.#mounted,
      unsynced: this.#unsynced.all.map(String),
      lost: [...this.#unsynced.lost].map(([node, errno]) => [String(node), errno]),
      reportedByClose: [...this.#unsynced.reportedByClose].map(String),
    };
  }

  close(): void {
    // Sync now, because after the unmount nobody is left to request it.
    if (this.#link.isWelcome && this.#unsynced.all.length > 0) this.#forwarder.syncAll();
    this.#link.send(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.BYE));
    this.#kernel.close();
  }

  /** Called when a link to the file server opens, or is replaced. */
  connect(send: (frame: Buffer) => void): void {
    if (this.#isHandedOver) return;
    this.#leaveHome();
    this.#link.open(send);
    this.#sendHello();
  }

  #sendHello(): void {
    this.#link.needsHello = false;
    const hello = { ...this.#hello(), number: (this.#hellos += 1) };
    this.#openFiles.takeQuiet();
    this.#link.send(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.HELLO, hello));
  }

  disconnect(nowMs: number): void {
    if (this.#isHandedOver) return;
    this.#leaveHome();
    this.#link.close(nowMs);
  }

  #leaveHome(): void {
    this.#leases.dropAll();
    this.#link.forgetWelcome();
    // The kernel sends each interrupt once, and it may be lost with the link.
    for (const [unique, { isInterrupted }] of this.#pending.all)
      if (isInterrupted) this.#forwarder.fail(unique, SHARED_VOLUME_ERRNO.EINTR);
  }

  receive(bytes: Buffer, nowMs: number): void {
    if (this.#isHandedOver) return;
    this.#unsynced.nowMs = nowMs;
    const content = bytes.subarray(1);
    switch (bytes[0]) {
      case SHARED_VOLUME_FRAME.WELCOME:
        // The welcome frame may respond to a hello that was sent before the link was abandoned. It is then ignored,
        // because nothing could be sent to this file server.
        if (this.#link.isOpen) this.#welcome(JSON.parse(content.toString()) as FileServerWelcome);
        return;
      case SHARED_VOLUME_FRAME.MANY:
        for (const one of splitFrameBatch(content)) this.receive(one, nowMs);
        return;
      case SHARED_VOLUME_FRAME.ANSWER:
      case SHARED_VOLUME_FRAME.KNOWN:
        // A new mount may receive responses to requests of the previous mount, which used the same request numbers.
        if (this.hadHome)
          this.#responses.handle(content, bytes[0] === SHARED_VOLUME_FRAME.KNOWN && this.#leases.areValid);
        return;
      case SHARED_VOLUME_FRAME.RECALL:
        this.#responses.releaseWrites(decodeInodeNumbers(content));
        this.#leases.recall(decodeInodeNumbers(content));
        return;
      case SHARED_VOLUME_FRAME.TRUST:
        // This frame responds to a lease renewal from before the last hello. That hello has ended those leases, so the
        // frame is ignored.
        if (!this.#link.isWelcome) return;
        if (this.#isLastHelloAnswered) this.#leases.renewed(content);
        if (this.#link.needsHello && this.#link.isOpen) {
          this.#leaveHome();
          this.#sendHello();
        }
        return;
      case SHARED_VOLUME_FRAME.OTHERS:
        this.#others = JSON.parse(content.toString()) as string[];
        return;
      case SHARED_VOLUME_FRAME.WAIT:
        this.#link.restartTimeout(nowMs);
        for (const pending of this.#pending.all.values()) pending.sinceMs = nowMs;
        return;
      default:
    }
  }

  /** Runs the mount's timers. Called every second. */
  tick(nowMs: number): void {
    if (this.#isHandedOver) return;
    this.#unsynced.nowMs = nowMs;
    if (!this.#leases.areValid) this.#leases.dropAll();
    // Report the files that were opened locally while the cache was trusted.
    if (!this.#leases.areValid && this.#link.isWelcome) this.#leases.announceOpenFiles();
    if (this.#link.isWelcome) this.#leases.renew();
    if (this.#link.isWelcome && this.#unsynced.isDue) this.#forwarder.syncAll();
    this.#forwarder.failOverdue(nowMs);
  }

  #hello(): SharedMountHello {
    const closing = [...this.#pending.all.values()].flatMap(({ operation, node }) =>
      operation === FUSE_OP.RELEASE ? { node: String(node), count: 1 } : [],
    );
    const pending = [...this.#pending.all.keys()].map(String);
    return { session: this.#session, remembers: true, others: this.#others, closing, pending, ...this.#openFiles.all };
  }

  #welcome(welcome: FileServerWelcome): void {
    const { mounted, lost, hello = this.#hellos } = welcome;
    this.#isLastHelloAnswered = hello === this.#hellos;
    if (this.#mounted !== undefined && this.#mounted !== mounted) {
      this.#unsynced.loseAll();
      this.#local.forgetVersions();
    }
    this.#mounted = mounted;
    this.#link.welcomed();
    this.#responses.welcomed(welcome);
    for (const node of lost) this.#openFiles.lose(BigInt(node));
    this.#forwarder.resendAll();
    // The renewal is sent after the repeated requests, so that the file server knows that it has them all.
    this.#leases.renew();
  }
}
