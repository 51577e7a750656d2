/** The network between simulated volume processes and their nodes, behind the VolumeNetwork port. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import {
  VOLUME_EXTENT_BYTES_MAX,
  type VolumeContentHandler,
  type VolumeConnection,
  type VolumePeerHandler,
  type VolumeNetwork,
} from '#src/base/ports/volume-network.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { SimNodeClock, SimWorld } from '#src/sim/clock.ts';
import type { Prng } from '#src/sim/random.ts';

/** The connection timeouts, the same as in the real driver. */
const CONNECT_MS = 5000;
const SILENT_MS = 30_000;
const RETRANSMIT_MS = 400;
const FIRST_PORT = 7000;
/** On a link with a rate, the connections of a node take turns in sending this many bytes. */
const SEGMENT_BYTES = 32 * 1024;

/** One incarnation of a process, from its start to its exit. */
export class SimProcessIncarnation {
  readonly node: string;
  readonly clock: SimNodeClock;
  /** Callbacks for the exit. `isSilent` is true if the machine lost power, so that it closes no connection. */
  readonly onEnd = new Set<(isSilent: boolean) => void>();

  constructor(node: string, clock: SimNodeClock) {
    this.node = node;
    this.clock = clock;
  }

  get isOver(): boolean {
    return this.clock.revoked;
  }

  end(isSilent = false): void {
    if (this.isOver) return;
    this.clock.revoke();
    for (const handle of [...this.onEnd]) handle(isSilent);
  }
}

interface Server {
  life: SimProcessIncarnation;
  listener: VolumePeerHandler;
  accepted: Set<End>;
}

export class SimVolumeNetwork {
  /** Returns true if packets from one node to the other are lost. */
  isCut: (from: string, to: string) => boolean = () => false;
  /** The rate at which each node sends to the others. */
  bytesPerMs = Infinity;
  /** The bytes that have passed between nodes on links. */
  sentBytes = 0;
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly #isAgent: (node: string) => boolean;
  /** The listening servers, keyed by address. */
  readonly #servers = new Map<string, Server>();
  /** The local sockets, keyed by node and path. */
  readonly #local = new Map<
    string,
    { life: SimProcessIncarnation; accept?: (end: End) => void; answerer?: () => VolumeContentHandler }
  >();
  readonly #links = new Set<End>();
  /** For each node, the time until which it is busy sending. */
  readonly #busyUntilMs = new Map<string, number>();
  #nextPort = FIRST_PORT;

  constructor(world: SimWorld, prng: Prng, isAgent: (node: string) => boolean) {
    this.world = world;
    this.prng = prng;
    this.#isAgent = isAgent;
  }

  delayMs(): number {
    return 0.1 + this.prng.below(100) / (this.prng.chance(0.02) ? 5 : 100);
  }

  /** Queues bytes at a node's network interface, and returns the time until they have left. */
  transmit(node: string, bytes: number): number {
    const nowMs = this.world.nowMs();
    const untilMs = Math.max(nowMs, this.#busyUntilMs.get(node) ?? 0) + bytes / this.bytesPerMs;
    this.#busyUntilMs.set(node, untilMs);
    this.sentBytes += bytes;
    return untilMs - nowMs;
  }

  /** The open links from this node to others. */
  linksOf(node: string): End[] {
    for (const end of this.#links) if (end.isClosed) this.#links.delete(end);
    return [...this.#links].filter(({ life }) => life.node === node);
  }

  portFor(life: SimProcessIncarnation): VolumeNetwork {
    const caller = { node: life.node, isAgent: this.#isAgent(life.node) };
    // The real driver refuses a server whose certificate names another node.
    const serverAt = (address: string, node: string): Server | undefined => {
      const server = this.#servers.get(address);
      return server?.life.isOver === false && server.life.node === node ? server : undefined;
    };
    const listenAt = (path: string, how: object): Promise<() => void> => {
      const key = life.node + path;
      const entry = { life, ...how };
      this.#local.set(key, entry);
      return Promise.resolve(() => void (this.#local.get(key) === entry && this.#local.delete(key)));
    };
    return {
      listen: (_certificates, wanted, listener) => {
        const port = wanted || (this.#nextPort += 1);
        const address = `${life.node}:${port}`;
        if (serverAt(address, life.node) !== undefined)
          return Promise.reject(Object.assign(new Error(`EADDRINUSE: ${address}`), { code: 'EADDRINUSE' }));
        const accepted = new Set<End>();
        this.#servers.set(address, { life, listener, accepted });
        return Promise.resolve({
          port,
          get connections() {
            return accepted.size;
          },
          renew: () => undefined,
          close: () => {
            this.#servers.delete(address);
            for (const end of accepted) end.close();
          },
        });
      },
      connect: ({ node, address }, opened) => {
        const end = new End(this, life);
        this.#links.add(end);
        life.clock.outside(this.delayMs(), () => {
          const server = serverAt(address, node);
          if (this.isCut(life.node, node) || this.isCut(node, life.node))
            return void life.clock.after(CONNECT_MS, () => end.close());
          if (server === undefined || end.isClosed) return end.close();
          const other = end.pairWith(server.life);
          server.accepted.add(other);
          other.onClose(() => server.accepted.delete(other));
          server.listener.linked(caller, other, true);
          opened(true);
        });
        return end;
      },
      askContent: ({ node, address }, asked) => {
        const server = serverAt(address, node);
        return this.#exchange(life, server?.life, () => server!.listener.contentHandlerFor(caller), asked);
      },
      listenLocally: (path, accept) => listenAt(path, { accept }),
      answerLocally: (path, answerer) => listenAt(path, { answerer }),
    };
  }

  /** Connects to a local socket. Returns undefined if nothing listens at this path on the caller's machine. */
  dial(life: SimProcessIncarnation, path: string): VolumeConnection | undefined {
    const entry = this.#local.get(life.node + path);
    if (entry?.accept === undefined || entry.life.isOver) return undefined;
    const end = new End(this, life);
    entry.accept(end.pairWith(entry.life));
    return end;
  }

  askLocally(
    life: SimProcessIncarnation,
    path: string,
    asked: object,
    given?: AsyncIterable<VolumeExtent>,
  ): ReturnType<VolumeContentHandler> {
    const entry = this.#local.get(life.node + path);
    return this.#exchange(life, entry?.life, () => entry!.answerer!(), asked, given);
  }

  /** Runs work in another process. @throws VOLUME_LINK if that process ends or cannot be reached, and those of the work. */
  call<T>(from: SimProcessIncarnation, to: SimProcessIncarnation | undefined, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const lose = (isSilent: boolean): void =>
        from.clock.outside(isSilent ? CONNECT_MS : this.delayMs(), () =>
          reject(new KontikiError('VOLUME_LINK', 'the connection has ended', 'later')),
        );
      if (to === undefined || to.isOver) return lose(false);
      if (this.isCut(from.node, to.node)) return lose(true);
      to.onEnd.add(lose);
      const reply = (settle: () => void): void => {
        to.onEnd.delete(lose);
        if (this.isCut(to.node, from.node)) lose(true);
        else from.clock.outside(this.delayMs(), settle);
      };
      to.clock.outside(this.delayMs(), () => {
        work().then(
          (value) => reply(() => resolve(value)),
          (error: unknown) => reply(() => reject(error as Error)),
        );
      });
    });
  }

  async *#exchange(
    from: SimProcessIncarnation,
    to: SimProcessIncarnation | undefined,
    answerer: () => VolumeContentHandler,
    asked: object,
    given?: AsyncIterable<VolumeExtent>,
  ): ReturnType<VolumeContentHandler> {
    const source = given?.[Symbol.asyncIterator]();
    const pull = (): Promise<IteratorResult<VolumeExtent>> => this.call(to!, from, () => source!.next());
    async function* received(): AsyncGenerator<VolumeExtent, void, void> {
      if (source !== undefined) for (let next = await pull(); next.done !== true; next = await pull()) yield next.value;
    }
    let pieces: ReturnType<VolumeContentHandler> | undefined;
    const step = async (): Promise<IteratorResult<VolumeExtent, unknown>> => {
      pieces ??= answerer()(cloneViaJson(asked), received());
      return await pieces.next().catch((error: unknown) => {
        throw error instanceof KontikiError ? error : new KontikiError('VOLUME_FAILED', errorMessageOf(error), 'later');
      });
    };
    try {
      for (;;) {
        const next = await this.call(from, to, step);
        if (next.done === true) return cloneViaJson(next.value);
        const { length } = next.value.bytes;
        if (length > VOLUME_EXTENT_BYTES_MAX)
          throw new KontikiError('VOLUME_FRAME', `a piece has ${length} bytes`, 'never');
        if (to?.node !== from.node) await pause(from.clock, this.transmit(to!.node, length));
        yield { ...next.value, bytes: Buffer.from(next.value.bytes) };
      }
    } finally {
      to?.clock.soon(() => void pieces?.return(undefined).catch(() => undefined));
    }
  }
}

export const bytesPerMsOf = (mbitPerSecond: number): number => (mbitPerSecond * 1000) / 8;

export const cloneViaJson = <T>(value: T): T =>
  value === undefined ? value : (JSON.parse(JSON.stringify(value)) as T);

/** One end of a connection. */
class End implements VolumeConnection {
  readonly life: SimProcessIncarnation;
  isClosed = false;
  readonly #network: SimVolumeNetwork;
  #other: End | undefined;
  #unsent: Uint8Array[] = [];
  #isSending = false;
  #take: ((chunk: Buffer) => void) | undefined;
  readonly #handlers: (() => void)[] = [];
  readonly #ended = (isSilent: boolean): void => this.#end(isSilent);

  constructor(network: SimVolumeNetwork, life: SimProcessIncarnation) {
    this.#network = network;
    this.life = life;
    life.onEnd.add(this.#ended);
  }

  pairWith(life: SimProcessIncarnation): End {
    const other = new End(this.#network, life);
    other.#other = this;
    this.#other = other;
    return other;
  }

  write(parts: readonly Uint8Array[]): void {
    if (this.isClosed) return;
    // The bytes are read only when they are sent, as a socket with a full buffer does.
    this.#unsent.push(...parts);
    if (!this.#isSending) this.#sendLater(this.#network.delayMs(), 0);
  }

  #sendLater(delayMs: number, waitedMs: number): void {
    const network = this.#network;
    this.#isSending = true;
    network.world.after(delayMs, () => {
      const other = this.#other;
      if (other !== undefined && network.isCut(this.life.node, other.life.node)) {
        if (waitedMs < SILENT_MS) this.#sendLater(RETRANSMIT_MS, waitedMs + RETRANSMIT_MS);
        else this.close();
        return;
      }
      const isRemote = other !== undefined && other.life.node !== this.life.node;
      const chunk = this.#takeUnsent(isRemote && network.bytesPerMs < Infinity ? SEGMENT_BYTES : Infinity);
      const transmitMs = isRemote ? network.transmit(this.life.node, chunk.length) : 0;
      const deliver = (): void => {
        this.#isSending = false;
        if (this.#unsent.length > 0) this.#sendLater(transmitMs > 0 ? 0 : network.delayMs(), 0);
        if (chunk.length > 0) other?.life.clock.run(() => other.isClosed || other.#take?.(chunk));
      };
      if (transmitMs > 0) network.world.after(transmitMs, deliver);
      else deliver();
    });
  }

  /** Takes the next bytes to send. A chunk may end anywhere. */
  #takeUnsent(bytesMax: number): Buffer {
    const { prng } = this.#network;
    const most = Math.min(
      bytesMax,
      this.#unsent.reduce((sum, { length }) => sum + length, 0),
    );
    const parts: Uint8Array[] = [];
    for (let left = most > 0 && prng.chance(0.1) ? 1 + prng.below(most) : most; this.#unsent.length > 0;) {
      const part = this.#unsent[0]!;
      parts.push(part.subarray(0, left));
      if (part.length > left) {
        this.#unsent[0] = part.subarray(left);
        break;
      }
      this.#unsent.shift();
      left -= part.length;
    }
    return Buffer.concat(parts);
  }

  close(): void {
    this.#end(false);
  }

  #end(isSilent: boolean): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.life.onEnd.delete(this.#ended);
    this.life.clock.soon(() => this.#handlers.forEach((handle) => handle()));
    const network = this.#network;
    const other = this.#other;
    if (other === undefined) return;
    const isUnnoticed = isSilent || network.isCut(this.life.node, other.life.node);
    const delayMs = isUnnoticed ? network.prng.below(SILENT_MS) : network.delayMs();
    // Between processes on one machine, data that was already written is never lost.
    other.life.clock.outside(other.life.node === this.life.node ? delayMs + 50 : delayMs, () => other.close());
  }

  onData(take: (chunk: Buffer) => void): void {
    this.#take = take;
  }

  onClose(handle: () => void): void {
    this.#handlers.push(handle);
  }
}
