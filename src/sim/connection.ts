/**
 * Connections between simulated hosts, and the fabric that creates them. Models ordered delivery, delays, buffers,
 * timeouts, resets and partitions.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { ByteFlow, FlowOpener } from './bandwidth.ts';
import type { SimNodeClock, SimWorld } from './clock.ts';
import type { ProcessWork } from './process-work.ts';
import type { Prng } from './random.ts';

/** How long a sender waits on a cut link or an unreachable host before its connection breaks. */
const sendTimeoutMs = 20_000;
/**
 * The send timeout for a half-open connection, which the peer has forgotten. Linux's tcp_retries2 takes about this
 * long.
 */
const halfOpenTimeoutMs = 924_000;
/** The bandwidth of a connection that has no flow: 1 Gbit/s. */
const bytesPerMs = 125_000;
/** The size of the kernel's send buffer in bytes. */
const kernelBytes = 256 * 1024;
const ignore = (): void => undefined;

/**
 * Opens a simulated connection and returns the socket of host `from`. `stalled` collects the pipes whose data waits for
 * a partition to heal.
 */
function connectHosts(
  fabric: SimTcpNetwork,
  from: SimNetworkHost,
  { to, stalled }: { to: SimNetworkHost; stalled: Set<Pipe> },
): SimTcpSocket {
  const there = new Pipe(fabric, from, to, stalled);
  const back = new Pipe(fabric, to, from, stalled);
  const near = new ConnectionEnd(from, to, there);
  const far = new ConnectionEnd(to, from, back);
  near.other = far;
  far.other = near;
  there.target = far;
  back.target = near;
  from.ends.add(near);
  to.ends.add(far);
  return near;
}

interface Item {
  item: unknown;
  /** The reason why the connection closed; set only on the last item. */
  end: string | undefined;
  bytes: number;
  /** Infinity until its flow has sent it. */
  dueMs: number;
}

/** One direction of one connection. */
class Pipe {
  readonly from: SimNetworkHost;
  readonly to: SimNetworkHost;
  readonly #fabric: SimTcpNetwork;
  readonly #stalled: Set<Pipe>;
  readonly #flow: ByteFlow | undefined;
  target: ConnectionEnd | undefined;
  readonly #items: Item[] = [];
  #lastDueMs = 0;
  #wireFreeMs = 0;
  buffered = 0;
  /** True if the peer has forgotten the connection, so that items are lost silently. */
  isLost = false;
  #moving = false;
  #timeout: Timer | undefined;
  taken: () => void = () => undefined;

  constructor(fabric: SimTcpNetwork, from: SimNetworkHost, to: SimNetworkHost, stalled: Set<Pipe>) {
    this.#fabric = fabric;
    this.from = from;
    this.to = to;
    this.#stalled = stalled;
    this.#flow = fabric.openFlow?.(from.name, to.name);
  }

  push(item: unknown, bytes: number, end?: string): void {
    const { world } = this.#fabric;
    this.#fabric.observe({ from: this.from.name, to: this.to.name, bytes });
    const workMs = this.#work?.send(this.from.name, bytes) ?? 0;
    const waiting = { item, end, bytes, dueMs: Infinity };
    this.buffered += bytes;
    this.#fabric.mostBuffered = Math.max(this.#fabric.mostBuffered, this.buffered);
    this.#items.push(waiting);
    const flow = this.#flow;
    if (flow === undefined) {
      this.#wireFreeMs = Math.max(world.nowMs() + workMs, this.#wireFreeMs) + bytes / bytesPerMs;
      return this.#leave(waiting, this.#wireFreeMs);
    }
    // The flow overlaps with the sender's work, and the item leaves when both are done.
    const workedMs = world.nowMs() + workMs;
    flow.send(bytes, () => this.#leave(waiting, Math.max(workedMs, world.nowMs())));
  }

  #leave(item: Item, atMs: number): void {
    item.dueMs = Math.max(this.#lastDueMs, atMs + this.#fabric.latencyMs(this.from.name, this.to.name));
    this.#lastDueMs = item.dueMs;
    if (!this.#moving) this.#move();
  }

  get #work(): ProcessWork | undefined {
    const { work } = this.#fabric;
    return work?.covers(this.from.name, this.to.name) === true ? work : undefined;
  }

  /** Sends waiting items again, in order, after a cut has healed. */
  resume(): void {
    if (this.isLost && this.to.state === 'up') return;
    this.#stalled.delete(this);
    this.#timeout?.cancel();
    this.#timeout = undefined;
    const { world } = this.#fabric;
    let dueMs = world.nowMs() + this.#fabric.latencyMs(this.from.name, this.to.name);
    this.#flow?.hold(false);
    for (const item of this.#items) {
      if (item.dueMs === Infinity) break;
      dueMs = Math.max(dueMs, item.dueMs);
      item.dueMs = dueMs;
    }
    this.#lastDueMs = Math.max(this.#lastDueMs, dueMs);
    this.#move();
  }

  dropUnsent(): void {
    this.#flow?.clear();
    while (this.#items.at(-1)?.dueMs === Infinity) this.buffered -= this.#items.pop()!.bytes;
  }

  drop(): void {
    this.#items.length = 0;
    this.#flow?.clear();
    this.#flow?.hold(false);
    this.buffered = 0;
    this.#stalled.delete(this);
    this.#timeout?.cancel();
    this.#timeout = undefined;
  }

  #move(): void {
    const next = this.#items[0];
    this.#moving = next !== undefined && next.dueMs < Infinity;
    if (!next || !this.#moving) return;
    const { world } = this.#fabric;
    world.after(next.dueMs - world.nowMs(), () => this.#arrive());
  }

  #arrive(): void {
    const next = this.#items[0];
    if (!next || next.dueMs === Infinity) {
      this.#moving = false;
      return;
    }
    const { from, to } = this;
    if (this.#fabric.isCut(from.name, to.name) || to.state === 'silent') {
      this.#stall(sendTimeoutMs);
      return;
    }
    if (to.state === 'up' && (this.isLost || this.#fabric.isUnread(from.name, to.name))) {
      this.#stall(this.isLost ? halfOpenTimeoutMs : undefined);
      return;
    }
    this.#items.shift();
    this.buffered -= next.bytes;
    const target = this.target;
    const deliver = (): void =>
      to.clock.run(() => (next.end === undefined ? target?.receive(next.item) : target?.ended(next.end)));
    const work = this.#work;
    if (to.state === 'gone') this.#reset();
    else if (work === undefined) deliver();
    else work.receive(to.name, next.bytes, deliver);
    this.from.clock.run(this.taken);
    this.#move();
  }

  #stall(forMs: number | undefined): void {
    this.#stalled.add(this);
    this.#flow?.hold(true);
    if (forMs === undefined) return;
    const { world } = this.#fabric;
    this.#timeout ??= world.after(forMs, () => {
      // The send timeout drops the waiting items and resets the connection. This also ends a connection to a host that
      // lost power, which no longer has the connection after its restart.
      this.drop();
      this.#reset();
    });
  }

  #reset(): void {
    const sender = this.target?.other;
    this.drop();
    this.#moving = false;
    this.from.clock.run(() => sender?.ended('the connection broke'));
  }
}

class ConnectionEnd implements SimTcpSocket {
  readonly place: SimNetworkHost;
  readonly remote: SimNetworkHost;
  readonly #out: Pipe;
  other!: ConnectionEnd;
  #handleItem: ((item: unknown) => void) | undefined;
  #handleClose: ((reason: string) => void) | undefined;
  #early: unknown[] = [];
  #closing = false;
  #closedWith: string | undefined;

  constructor(place: SimNetworkHost, remote: SimNetworkHost, out: Pipe) {
    this.place = place;
    this.remote = remote;
    this.#out = out;
  }

  send(item: unknown, bytes: number): void {
    if (this.#closing || this.place.state !== 'up') return;
    this.#out.push(item, bytes);
  }

  bufferedBytes(): number {
    return Math.max(0, this.#out.buffered - kernelBytes);
  }

  onItem(handle: (item: unknown) => void): void {
    this.#handleItem = handle;
    for (const item of this.#early.splice(0)) handle(item);
  }

  onClose(handle: (reason: string) => void): void {
    this.#handleClose = handle;
    if (this.#closedWith !== undefined) handle(this.#closedWith);
  }

  onTaken(handle: () => void): void {
    this.#out.taken = handle;
  }

  close(reason: string): void {
    if (this.#closing) return;
    this.#closing = true;
    this.#out.push(undefined, 0, reason);
    this.place.clock.soon(() => this.ended(reason));
  }

  forget(): void {
    if (this.#closedWith !== undefined) return;
    this.#out.drop();
    this.#out.isLost = true;
    this.other.#out.isLost = true;
    this.place.clock.run(() => this.ended('the connection broke'));
  }

  spoil(): void {
    for (const end of [this, this.other]) {
      end.#out.drop();
      end.place.clock.run(() => end.ended('the connection broke: bad record mac'));
    }
  }

  dropUnsent(): void {
    this.#out.dropUnsent();
  }

  release(): void {
    this.#handleItem = this.#handleClose = undefined;
    this.#out.taken = ignore;
  }

  receive(item: unknown): void {
    if (this.#closing) return;
    if (this.#handleItem) this.#handleItem(item);
    else this.#early.push(item);
  }

  ended(reason: string): void {
    if (this.#closedWith !== undefined) return;
    this.#closing = true;
    this.#closedWith = reason;
    this.place.ends.delete(this);
    this.#handleClose?.(reason);
    // The dead peer still points to this end, which a later crash of this host no longer finds.
    if (this.remote.clock.revoked) this.release();
  }
}

/** The latency of a link in one direction: `minMs`, some jitter, and occasionally much more. */
export interface LinkLatency {
  minMs: number;
  jitterMs: number;
  /** Probability that one item takes up to `slowMs` longer. */
  slowChance: number;
  slowMs: number;
}

export const lanLatency: LinkLatency = { minMs: 0.1, jitterMs: 0.3, slowChance: 0, slowMs: 0 };

const firstEphemeralPort = 32_768;

/** One incarnation of a node or of an outside client on the network. */
export interface SimNetworkHost {
  readonly name: string;
  readonly clock: SimNodeClock;
  /**
   * `silent`: the host has lost power and peers are not notified. `gone`: the process has exited and the kernel refuses
   * connections.
   */
  state: 'up' | 'gone' | 'silent';
  readonly ends: Set<SimTcpSocket>;
}

export type BindError = 'no such address' | 'no permission';

/** The listener's response to a caller: either an answer or the fault with which the caller is rejected. */
export type SimAcceptResult = { answer: unknown } | { refused: KontikiError };

export interface SimTcpListener {
  readonly place: SimNetworkHost;
  readonly port: number;
  /**
   * Accepts or rejects a caller based on its hello message. Returning an answer opens the connection; returning a
   * refusal closes it.
   */
  accept: (end: SimTcpSocket, hello: unknown) => SimAcceptResult | { later: Promise<SimAcceptResult> };
  close(): void;
}

/** One end of a connection. Items are delivered in an event-loop turn of the receiving host. */
export interface SimTcpSocket {
  readonly place: SimNetworkHost;
  readonly remote: SimNetworkHost;
  send(item: unknown, bytes: number): void;
  /** Returns the bytes that were sent but not yet accepted by the kernel. */
  bufferedBytes(): number;
  /** Sets the only item handler. Items that arrive earlier are queued until it is set. */
  onItem(handle: (item: unknown) => void): void;
  onClose(handle: (reason: string) => void): void;
  /** Called after an item has left the buffer. */
  onTaken(handle: () => void): void;
  /** Closes the connection. Items that were already sent still arrive before the peer sees the close. */
  close(reason: string): void;
  /** The other end of the connection. */
  readonly other: SimTcpSocket;
  /** Drops the connection on this side without notifying the peer, whose items are then lost. */
  forget(): void;
  /** Simulates a corrupted byte: TLS closes the connection on both sides, and items in flight are lost. */
  spoil(): void;
  /** Drops what waits for its bandwidth, as a power cut does. */
  dropUnsent(): void;
  /** Drops the handlers of a crashed process. Through them, each dead process would keep its peers' in memory. */
  release(): void;
}

/**
 * The network between simulated hosts, with exactly the guarantees of TCP. Bytes arrive in order or the connection
 * breaks; a cut holds them back until it heals or the connection times out.
 * Owns: hosts, listeners, latency, partitions.
 * Imports: ports, base.
 */
export class SimTcpNetwork {
  readonly world: SimWorld;
  readonly #prng: Prng;
  readonly #cut = new Set<string>();
  readonly #unread = new Set<string>();
  readonly #refusing = new Set<string>();
  readonly #qualities = new Map<string, LinkLatency>();
  readonly #places = new Map<string, SimNetworkHost>();
  readonly #listeners = new Map<string, SimTcpListener[]>();
  readonly #stalled = new Set<Pipe>();
  /**
   * The host that owns each address. A host without a listener refuses connections, and a host without power does not
   * respond.
   */
  readonly #homes = new Map<string, SimNetworkHost>();
  #nextPort = firstEphemeralPort;
  quality: LinkLatency = lanLatency;
  /** An experiment's latency of a link. Where it returns undefined, `quality` holds. */
  conditions: ((from: string, to: string) => number | undefined) | undefined;
  /** Whether a single packet is lost. Only probes notice that, since connections repeat it. */
  isPacketLost: (from: string, to: string) => boolean = () => false;
  /** If set, sending and receiving take time. */
  work: ProcessWork | undefined;
  /** If set, connections that are opened from now on share the bandwidth of their flows. */
  openFlow: FlowOpener | undefined;
  /** A counter that increases with every cut and every `heal`. */
  changes = 0;
  /** Addresses that cannot be listened on, because the machine lacks the address or the process lacks the privilege. */
  readonly unbindable = new Map<string, BindError>();
  /** Called for every item that is sent. */
  observe: (sent: { from: string; to: string; bytes: number }) => void = () => undefined;
  /** The largest number of bytes that ever waited on one connection. */
  mostBuffered = 0;

  constructor(world: SimWorld, prng: Prng) {
    this.world = world;
    this.#prng = prng;
  }

  /**
   * Registers a new incarnation of a host. The connections and listeners of the previous incarnation respond with a
   * reset.
   */
  enter(name: string, clock: SimNodeClock, host?: string): SimNetworkHost {
    const before = this.#places.get(name);
    const place: SimNetworkHost = { name, clock, state: 'up', ends: new Set() };
    this.#places.set(name, place);
    if (host !== undefined) this.#homes.set(host, place);
    if (before) {
      before.state = 'gone';
      for (const pipe of this.#stalled) if (pipe.to === before) pipe.resume();
    }
    return place;
  }

  place(name: string): SimNetworkHost | undefined {
    return this.#places.get(name);
  }

  /**
   * Crashes a host. With `process`, the kernel closes the process's sockets. With `power`, the host just stops
   * responding.
   */
  crash(name: string, kind: 'power' | 'process'): void {
    const place = this.#places.get(name);
    if (!place || place.state !== 'up') return;
    if (place.clock.revoked) for (const end of place.ends) end.release();
    place.state = kind === 'power' ? 'silent' : 'gone';
    for (const [key, all] of this.#listeners) {
      const left = all.filter((listener) => listener.place !== place);
      if (left.length === 0) this.#listeners.delete(key);
      else this.#listeners.set(key, left);
    }
    for (const end of place.ends)
      if (kind === 'process') end.close('the connection broke');
      else end.dropUnsent();
    place.ends.clear();
    // Items held back by a cut were in this machine's memory, so a power cut loses them.
    if (kind === 'power') for (const pipe of this.#stalled) if (pipe.from === place) pipe.drop();
  }

  /** Cuts one direction. Its items wait until `heal`, or until the sender's timeout ends the connection. */
  cut(from: string, to: string): void {
    this.changes += 1;
    this.#cut.add(`${from}>${to}`);
  }

  heal(from: string, to: string): void {
    if (!this.#cut.delete(`${from}>${to}`)) return;
    this.changes += 1;
    for (const pipe of this.#stalled) if (pipe.from.name === from && pipe.to.name === to) pipe.resume();
  }

  healAll(): void {
    for (const way of this.#cut) {
      const [from = '', to = ''] = way.split('>');
      this.heal(from, to);
    }
  }

  /** The process at `to` does not read what comes from `from`. The data waits in buffers, without a timeout. */
  setUnread(from: string, to: string, unread: boolean): void {
    const way = `${from}>${to}`;
    if (unread) this.#unread.add(way);
    else if (this.#unread.delete(way))
      for (const pipe of this.#stalled) if (pipe.from.name === from && pipe.to.name === to) pipe.resume();
  }

  isUnread(from: string, to: string): boolean {
    return this.#unread.size > 0 && this.#unread.has(`${from}>${to}`);
  }

  /** Returns this host's open connections to other hosts. */
  endsOf(name: string): SimTcpSocket[] {
    return [...(this.#places.get(name)?.ends ?? [])].filter((end) => end.remote !== end.place);
  }

  /** Makes the host refuse new connections from other hosts. Open connections are unaffected. */
  setRefusing(name: string, refusing: boolean): void {
    if (refusing) this.#refusing.add(name);
    else this.#refusing.delete(name);
  }

  names(): string[] {
    return [...this.#places.keys()];
  }

  isCut(from: string, to: string): boolean {
    return this.#cut.size > 0 && this.#cut.has(`${from}>${to}`);
  }

  /** Sets the latency in both directions between two hosts; undefined restores the default. */
  setQuality(a: string, b: string, quality: LinkLatency | undefined): void {
    for (const way of [`${a}>${b}`, `${b}>${a}`]) {
      if (quality) this.#qualities.set(way, quality);
      else this.#qualities.delete(way);
    }
  }

  latencyMs(from: string, to: string): number {
    const given = this.conditions?.(from, to);
    if (given !== undefined) return given;
    const own = this.#qualities.size === 0 ? undefined : this.#qualities.get(`${from}>${to}`);
    const { minMs, jitterMs, slowChance, slowMs } = own ?? this.quality;
    const draw = this.#prng.uint32() / 2 ** 32;
    const slow = slowChance > 0 && this.#prng.chance(slowChance) ? (this.#prng.uint32() / 2 ** 32) * slowMs : 0;
    return minMs + draw * jitterMs + slow;
  }

  /** Starts listening, or returns undefined if the address is in use. Each host has its own loopback addresses. */
  listen(
    place: SimNetworkHost,
    options: { host: string; port: number; shared?: boolean; accept: SimTcpListener['accept'] },
  ): SimTcpListener | undefined {
    const port = options.port === 0 ? this.#nextPort++ : options.port;
    const key = addressKey(place, options.host, port);
    const present = this.#listeners.get(key) ?? [];
    if (present.length > 0 && options.shared !== true) return undefined;
    const listener: SimTcpListener = {
      place,
      port,
      accept: options.accept,
      close: () => {
        const left = (this.#listeners.get(key) ?? []).filter((one) => one !== listener);
        if (left.length === 0) this.#listeners.delete(key);
        else this.#listeners.set(key, left);
      },
    };
    this.#listeners.set(key, [...present, listener]);
    return listener;
  }

  /**
   * Opens a connection. The listener receives `hello`, and its answer is returned.
   * @throws FABRIC_REFUSED, FABRIC_TIMEOUT, and the fault with which the listener rejects the caller.
   */
  connect(from: SimNetworkHost, call: SimConnectRequest): Promise<{ end: SimTcpSocket; answer: unknown }> {
    const { host, port, timeoutMs } = call;
    const key = addressKey(from, host, port);
    const candidates = this.#listeners.get(key) ?? [];
    const listener = candidates[candidates.length > 1 ? this.#prng.below(candidates.length) : 0];
    const to = listener?.place ?? (isLoopback(host) ? from : this.#homes.get(host));
    return new Promise((resolve, reject) => {
      let over = false;
      const finish = (act: () => void): void => {
        if (over) return;
        over = true;
        timer.cancel();
        act();
      };
      const timer = this.world.after(timeoutMs, () =>
        from.clock.run(() =>
          finish(() =>
            reject(
              new KontikiError('FABRIC_TIMEOUT', `${host}:${port} did not answer within ${timeoutMs} ms`, 'later'),
            ),
          ),
        ),
      );
      const answer = (act: () => void): void => {
        const name = to?.name ?? from.name;
        if (this.isCut(name, from.name)) return;
        this.world.after(this.latencyMs(name, from.name), () => from.clock.run(act));
      };
      const refuse = (fault: KontikiError): void => answer(() => finish(() => reject(fault)));
      if (to && (this.isCut(from.name, to.name) || to.state === 'silent')) return;
      this.world.after(to ? this.latencyMs(from.name, to.name) : 0, () => {
        if (to?.state === 'silent') return;
        const isRefusing = to !== undefined && to !== from && this.#refusing.has(to.name);
        if (isRefusing || !listener || !(this.#listeners.get(key) ?? []).includes(listener)) {
          refuse(new KontikiError('FABRIC_REFUSED', `connection refused by ${host}:${port}`, 'later'));
          return;
        }
        listener.place.clock.run(() => {
          const near = connectHosts(this, from, { to: listener.place, stalled: this.#stalled });
          const judge = (verdict: SimAcceptResult): void => {
            if ('refused' in verdict) {
              near.other.close(verdict.refused.message);
              refuse(verdict.refused);
              return;
            }
            answer(() => {
              if (over) near.close('given up');
              else finish(() => resolve({ end: near, answer: verdict.answer }));
            });
          };
          const verdict = listener.accept(near.other, call.hello);
          if ('later' in verdict) void verdict.later.then(judge);
          else judge(verdict);
        });
      });
    });
  }

  /** Returns what a machine's kernel does with a connection attempt, or undefined if no other machine has this address. */
  probe(from: string, { host, port }: { host: string; port: number }): SimProbeOutcome | undefined {
    const to = this.#homes.get(host);
    if (to === undefined || to.name === from) return undefined;
    if (to.state === 'silent' || this.isCut(from, to.name) || this.isCut(to.name, from)) return 'unanswered';
    if (this.isPacketLost(from, to.name) || this.isPacketLost(to.name, from)) return 'unanswered';
    const isListening = (this.#listeners.get(`${host}:${port}`) ?? []).length > 0;
    return isListening && !this.#refusing.has(to.name) ? 'accepted' : 'refused';
  }
}

export type SimProbeOutcome = 'accepted' | 'refused' | 'unanswered';

export interface SimConnectRequest {
  host: string;
  port: number;
  hello: unknown;
  timeoutMs: number;
}

function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '0.0.0.0' || host === '::' || host === '::1' || host.startsWith('127.0.0.');
}

function addressKey(place: SimNetworkHost, host: string, port: number): string {
  return isLoopback(host) ? `${place.name}/${port}` : `${host}:${port}`;
}
