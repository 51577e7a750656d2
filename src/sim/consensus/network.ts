/**
 * A simulated message network between replicas, without TLS, frames or links: it implements Peers for many nodes in one
 * world. Unlike a byte stream, it may reorder and duplicate messages and deliver very old ones, which the consensus
 * core must tolerate.
 * Owns: messages in flight, and cuts between nodes.
 * Imports: base, wire's interfaces.
 * Read next: plain-stream.ts (snapshots travel in order), group.ts (the nodes).
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { ByteStream, Peers, PeerState } from '#src/base/ports/peers.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { PING_INTERVAL_MS } from '#src/consensus/wire/heartbeat.ts';
import { SEND_BUFFER_BYTES_MAX } from '#src/consensus/wire/peer-link.ts';
import type { ByteFlow, FlowOpener } from '../bandwidth.ts';
import type { SimNodeClock, SimWorld } from '../clock.ts';
import { peerMessageBytes } from '../message-bytes.ts';
import type { ProcessWork } from '../process-work.ts';
import type { Prng } from '../random.ts';
import type { EventTraceHash } from '../state-checks.ts';
import { createStreamPair } from './plain-stream.ts';

/** The delays and failure rates of the network between simulated replicas. All probabilities are in [0, 1). */
export interface PeerNetworkQuality {
  minMs: number;
  jitterMs: number;
  /**
   * The probability that a delay is multiplied by four. It is applied repeatedly, at most `tailMax` times, which gives
   * heavy-tailed delays.
   */
  tailChance: number;
  tailMax: number;
  dropChance: number;
  duplicateChance: number;
  /** The chance that a very old message is delivered again. */
  replayChance: number;
  /** The chance that a request is delivered again much later, after many newer ones. */
  lateRequestChance?: number;
  /**
   * The probability that a link breaks while a request is in flight. If it is set, any link that closes fails its
   * pending requests with WIRE_LOST, as the real wire does. If it is absent, they time out, as in simulator runs saved
   * by earlier releases.
   */
  breakChance?: number;
  /** The probability that the wire rejects a request or a stream because too many are in flight. */
  overloadChance?: number;
  /** True: messages may overtake each other; false: they arrive in the order in which they were sent. */
  reorder: boolean;
  /** The transfer time of each snapshot chunk. */
  chunkMs: number;
}

export const calmPeerNetworkQuality: PeerNetworkQuality = {
  minMs: 0.1,
  jitterMs: 0.3,
  tailChance: 0,
  tailMax: 1,
  dropChance: 0,
  duplicateChance: 0,
  replayChance: 0,
  reorder: false,
  chunkMs: 0.05,
};

/** Delays and losses that depend on the time alone, not on earlier messages (src/lab/measurement/chance.ts). */
export interface PeerLinkConditions {
  delayMs(from: number, to: number, nowMs: number): number;
  isLost(from: number, to: number, nowMs: number): boolean;
}

/** A message with its sender and receiver. */
export interface PeerMessageDelivery {
  from: NodeId;
  to: NodeId;
  channel: string;
  message: unknown;
}

/** A sent message with its arrival time, which is undefined if the message is lost. */
export interface TimedPeerMessage extends PeerMessageDelivery {
  arrivesMs: number | undefined;
}

/** The limit for the number of nodes in a run. */
const placesMax = 64;
/** The number of messages retained for replay. `replayAfterMs` is the longest delay of a replay. */
const rememberedMax = 256;
const replayAfterMs = 5000;
/** The longest delay of a request that is delivered again. */
const lateRequestMs = 12_000;
/** The longest time until the other side notices a power cut or a cut link. */
const silenceMs = 1000;
/** The usual time until a broken link reconnects. `redialMsMax` is the longest. */
const redialMs = 100;
const redialMsMax = 4000;

interface Passage {
  delayMs: number;
  /** The size of the message, if work or links take time for it. */
  bytes?: number;
}

interface NetworkNode {
  readonly id: NodeId;
  readonly at: number;
  /** The Peers of the node's running process. */
  peers: PlainPeers | undefined;
}

export class SimPeerNetwork {
  quality = calmPeerNetworkQuality;
  /** Link conditions that, if set, replace the delays and losses of `quality`. */
  conditions: PeerLinkConditions | undefined;
  /** If set, sending and receiving take time. It needs `conditions`. */
  work: ProcessWork | undefined;
  /** If set, links have a bandwidth. It needs `conditions`, which keep messages in order. */
  openFlow: FlowOpener | undefined;
  /** Called for each sent message, with its arrival or loss. */
  witness: ((passage: TimedPeerMessage) => void) | undefined;
  /** The number of delivered messages, requests, answers and chunks. */
  delivered = 0;
  /** A counter that increases with every cut and every `heal`. */
  changes = 0;
  readonly lost = { cut: 0, drop: 0, filter: 0, gone: 0 };
  readonly extra = { duplicate: 0, replay: 0 };
  /** Messages for which this returns true are lost. */
  filter: ((delivery: PeerMessageDelivery) => boolean) | undefined;
  /** Called for each message that a running node sends. */
  observe: ((delivery: PeerMessageDelivery) => void) | undefined;
  /** Called for each message just before the node receives it. */
  arriving: ((delivery: PeerMessageDelivery) => void) | undefined;
  readonly world: SimWorld;
  readonly prng: Prng;
  /** A separate random stream for the newer kinds of network failure, so that older seeds still give the same runs. */
  readonly latecomers: Prng;
  readonly #trace: EventTraceHash;
  /** Every node that has ever been in the run, keyed by name. */
  readonly #places = new Map<NodeId, NetworkNode>();
  /**
   * The number of active cuts in each direction, at index from * placesMax + to. `#lastDueMs` has the arrival time of
   * each direction's last ordered message.
   */
  readonly #cuts = new Int32Array(placesMax * placesMax);
  readonly #lastDueMs = new Float64Array(placesMax * placesMax);
  /** The smoothed message delay in each direction. `#measuredMs` has the time of its last measurement. */
  readonly #usualMs = new Float64Array(placesMax * placesMax);
  readonly #measuredMs = new Float64Array(placesMax * placesMax).fill(-Infinity);
  readonly #remembered: { delivery: PeerMessageDelivery; from: NetworkNode; to: NetworkNode }[] = [];
  /** By sender, receiver and kind. Real nodes too have one connection for messages, and one for streams. */
  readonly #flows = new Map<string, ByteFlow | undefined>();
  readonly #noStreams = new Set<NodeId>();
  /** The number of calls of `healAll`. */
  #healings = 0;

  constructor({ world, prng, trace }: { world: SimWorld; prng: Prng; trace: EventTraceHash }) {
    this.world = world;
    this.prng = prng;
    this.latecomers = prng.fork('latecomers');
    this.#trace = trace;
  }

  /** Adds a new process of this node. */
  enter(id: NodeId, clock: SimNodeClock): Peers {
    const place = this.place(id);
    const peers = new PlainPeers(this, place, clock);
    place.peers = peers;
    // The restarted machine has lost its old links.
    for (const other of this.#places.values()) if (other !== place) this.#notify(other, id, 'the connection broke');
    return peers;
  }

  /** Removes a node's process from the network. After a power cut (`power`), its peers are not notified. */
  leave(id: NodeId, kind: 'power' | 'process'): void {
    const place = this.place(id);
    const { peers } = place;
    place.peers = undefined;
    if (peers) peers.alive = false;
    peers?.breakStreams();
    for (const [key, flow] of this.#flows) if (key.split(' ').includes(id)) flow?.clear();
    if (kind === 'power') return;
    for (const other of this.#places.values()) if (other !== place) this.#notify(other, id, 'the connection was reset');
  }

  /** Cuts one direction. Cuts are counted, and each `heal` removes one. */
  cut(from: NodeId, to: NodeId): void {
    this.changes += 1;
    this.#cuts[this.way(this.place(from), this.place(to))]! += 1;
  }

  heal(from: NodeId, to: NodeId): void {
    const way = this.way(this.place(from), this.place(to));
    this.changes += 1;
    this.#cuts[way] = Math.max(0, this.#cuts[way]! - 1);
  }

  healAll(): void {
    this.changes += 1;
    this.#healings += 1;
    this.#cuts.fill(0);
    this.#noStreams.clear();
    this.filter = undefined;
  }

  isCut(from: NodeId, to: NodeId): boolean {
    return this.#cuts[this.way(this.place(from), this.place(to))] !== 0;
  }

  /** Breaks the link between two nodes, and both notice. Messages under way still arrive. */
  breakLink(a: NodeId, b: NodeId): void {
    this.#notify(this.place(a), b, 'the connection broke');
    this.#notify(this.place(b), a, 'the connection broke');
  }

  /**
   * Breaks a link within one round trip, either before or after a request arrives. The link stays down until it is
   * redialed.
   */
  breakSoon(a: NodeId, b: NodeId): void {
    const { latecomers, world, quality } = this;
    const downMs = latecomers.below(latecomers.chance(0.5) ? redialMs : redialMsMax);
    world.after(((quality.minMs + quality.jitterMs) * latecomers.below(200)) / 100, () => {
      // A changed `quality` means that the fault phase has ended.
      if (this.quality !== quality) return;
      this.breakLink(a, b);
      this.cut(a, b);
      this.cut(b, a);
      const healings = this.#healings;
      world.after(downMs, () => {
        // `healAll` has ended this cut. A cut that exists now is a later one, such as that of a drill.
        if (this.#healings !== healings) return;
        this.heal(a, b);
        this.heal(b, a);
      });
    });
  }

  /** Makes this node reject new streams, and aborts its open ones. */
  refuseStreams(id: NodeId, refused: boolean): void {
    if (refused) this.#noStreams.add(id);
    else this.#noStreams.delete(id);
    if (refused) this.place(id).peers?.breakStreams();
  }

  /** Returns true with the given probability, using `latecomers`. An absent probability consumes no random number. */
  happens(chance = 0): boolean {
    return chance > 0 && this.latecomers.chance(chance);
  }

  takesStreams(id: NodeId): boolean {
    return !this.#noStreams.has(id);
  }

  place(id: NodeId): NetworkNode {
    let place = this.#places.get(id);
    if (place === undefined) {
      if (this.#places.size >= placesMax)
        throw new KontikiError('SIM_PLACES', `more than ${placesMax} nodes in one run`, 'never');
      place = { id, at: this.#places.size, peers: undefined };
      this.#places.set(id, place);
    }
    return place;
  }

  way(from: NetworkNode, to: NetworkNode): number {
    return from.at * placesMax + to.at;
  }

  isOpen(from: NetworkNode, to: NetworkNode): boolean {
    return this.#cuts[from.at * placesMax + to.at] === 0;
  }

  /** Sends a consensus message, which may be lost, delayed, duplicated, or delivered again much later. */
  send(from: NetworkNode, to: NetworkNode, delivery: PeerMessageDelivery): void {
    this.observe?.(delivery);
    const { quality, prng, conditions } = this;
    const isLost =
      conditions === undefined
        ? quality.dropChance > 0 && prng.chance(quality.dropChance)
        : conditions.isLost(from.at, to.at, this.world.nowMs());
    const flow = this.flowOf(from, to, 'messages');
    if (isLost || (flow?.queuedBytes ?? 0) > SEND_BUFFER_BYTES_MAX) {
      this.lost.drop += 1;
      this.witness?.({ ...delivery, arrivesMs: undefined });
      return;
    }
    const bytes = this.bytesOf(delivery.message);
    const sentMs = this.world.nowMs();
    const passage: TimedPeerMessage | undefined = this.witness && { ...delivery, arrivesMs: undefined };
    const leave = (): void => {
      const delayMs = this.delayMs(from, to, bytes);
      if (passage && this.isOpen(from, to) && to.peers !== undefined && this.filter?.(delivery) !== true)
        passage.arrivesMs = this.world.nowMs() + delayMs;
      this.#measure(this.way(from, to), this.world.nowMs() - sentMs + delayMs);
      this.#carry(from, to, delivery, { delayMs, bytes });
    };
    if (flow === undefined) leave();
    else flow.send(bytes, leave);
    if (passage) this.witness?.(passage);
    if (quality.duplicateChance > 0 && prng.chance(quality.duplicateChance)) {
      this.extra.duplicate += 1;
      this.#carry(from, to, delivery, { delayMs: this.delayMs(from, to) });
    }
    if (quality.replayChance > 0) this.#remember(from, to, delivery);
  }

  /** Real links measure their round trip once a second, and smooth it in the same way (src/consensus/wire/peer-link.ts). */
  #measure(way: number, delayMs: number): void {
    const now = this.world.nowMs();
    if (now - this.#measuredMs[way]! < PING_INTERVAL_MS) return;
    const isFirst = this.#measuredMs[way] === -Infinity;
    this.#usualMs[way] = isFirst ? delayMs : this.#usualMs[way]! * 0.8 + delayMs * 0.2;
    this.#measuredMs[way] = now;
  }

  /**
   * Returns the round-trip time between two nodes; undefined until it has been measured. Members use it to decide how
   * long to wait before an election.
   */
  rttMs(one: NetworkNode, other: NetworkNode): number | undefined {
    const there = this.#usualMs[this.way(one, other)]!;
    const back = this.#usualMs[this.way(other, one)]!;
    return there > 0 && back > 0 ? there + back : undefined;
  }

  /** Returns the size of a message if work or links take time for it, and otherwise 0 without encoding it. */
  bytesOf(message: unknown): number {
    return this.work === undefined && this.openFlow === undefined ? 0 : peerMessageBytes(message);
  }

  /** Returns undefined also if nothing can arrive, since such a connection would send nothing. */
  flowOf(from: NetworkNode, to: NetworkNode, kind: 'messages' | 'streams'): ByteFlow | undefined {
    const { openFlow } = this;
    if (openFlow === undefined || to.peers === undefined || !this.isOpen(from, to)) return undefined;
    return this.#flows.getOrInsertComputed(`${from.id} ${to.id} ${kind}`, () => openFlow(from.id, to.id));
  }

  /** Passes a request or an answer, behind the messages that wait for the link. */
  passInTurn(
    from: NetworkNode,
    to: NetworkNode,
    { payload, isWork }: { payload: unknown; isWork: boolean },
    act: (peers: PlainPeers) => void,
  ): void {
    const flow = this.flowOf(from, to, 'messages');
    const bytes = isWork ? this.bytesOf(payload) : 0;
    const leave = (): void => this.pass(from, to, { delayMs: this.delayMs(from, to, bytes), bytes }, act);
    if (flow === undefined) leave();
    else flow.send(bytes || this.bytesOf(payload), leave);
  }

  /** The delay of a message, which includes the work of its sender. */
  delayMs(from: NetworkNode, to: NetworkNode, bytes = 0): number {
    const now = this.world.nowMs();
    if (this.conditions !== undefined) {
      const workMs = this.work?.covers(from.id, to.id) === true ? this.work.send(from.id, bytes) : 0;
      return this.#inOrder(from, to, workMs + this.conditions.delayMs(from.at, to.at, now));
    }
    const { minMs, jitterMs, tailChance, tailMax, reorder } = this.quality;
    let delay = minMs + (this.prng.below(1000) / 1000) * jitterMs;
    if (tailChance > 0) for (let times = 4; times <= tailMax && this.prng.chance(tailChance); times *= 4) delay *= 4;
    return reorder ? delay : this.#inOrder(from, to, delay);
  }

  #inOrder(from: NetworkNode, to: NetworkNode, delay: number): number {
    const way = this.way(from, to);
    const now = this.world.nowMs();
    const due = Math.max(now + delay, this.#lastDueMs[way]!);
    this.#lastDueMs[way] = due;
    return due - now;
  }

  /** Runs `act` in the receiving node after the delay, unless the link is cut by then. */
  pass(from: NetworkNode, to: NetworkNode, { delayMs, bytes = 0 }: Passage, act: (peers: PlainPeers) => void): void {
    this.world.after(delayMs, () => {
      const { peers } = to;
      if (peers === undefined) this.lost.gone += 1;
      else if (from !== to && !this.isOpen(from, to)) this.lost.cut += 1;
      else {
        this.delivered += 1;
        this.#trace.number(from.at * placesMax + to.at);
        const deliver = (): void => peers.clock.run(() => act(peers));
        if (this.work?.covers(from.id, to.id) === true) this.work.receive(to.id, bytes, deliver);
        else deliver();
      }
    });
  }

  #carry(from: NetworkNode, to: NetworkNode, delivery: PeerMessageDelivery, passage: Passage): void {
    if (this.filter?.(delivery) === true) {
      this.lost.filter += 1;
      return;
    }
    this.pass(from, to, passage, (peers) => {
      this.arriving?.(delivery);
      peers.receive(delivery);
    });
  }

  #remember(from: NetworkNode, to: NetworkNode, delivery: PeerMessageDelivery): void {
    const { prng } = this;
    if (this.#remembered.length < rememberedMax) this.#remembered.push({ delivery, from, to });
    else if (prng.chance(0.1)) this.#remembered[prng.below(rememberedMax)] = { delivery, from, to };
    if (!prng.chance(this.quality.replayChance)) return;
    const old = this.#remembered[prng.below(this.#remembered.length)]!;
    this.extra.replay += 1;
    this.#carry(old.from, old.to, old.delivery, { delayMs: prng.below(replayAfterMs) });
  }

  #notify(place: NetworkNode, about: NodeId, reason: string): void {
    const { peers } = place;
    if (peers === undefined) return;
    this.world.after(this.quality.minMs, () => {
      if (peers.alive) peers.clock.run(() => peers.disconnected(about, reason));
    });
  }
}

type MessageHandler = (from: NodeId, message: unknown) => void;
type RequestHandler = (from: NodeId, payload: unknown) => Promise<unknown>;
type StreamHandler = (from: NodeId, header: unknown, stream: ByteStream) => Promise<void>;

/** The Peers of one process. */
class PlainPeers implements Peers {
  readonly self: NodeId;
  readonly clock: SimNodeClock;
  alive = true;
  readonly #network: SimPeerNetwork;
  readonly #place: NetworkNode;
  readonly #messages = new Map<string, MessageHandler>();
  readonly #requests = new Map<string, RequestHandler>();
  readonly #streams = new Map<string, StreamHandler>();
  readonly #disconnects: ((name: NodeId, reason: string) => void)[] = [];
  readonly #addresses = new Map<NodeId, string>();
  /** Functions that end the streams of this process when it dies. */
  readonly #open = new Set<() => void>();
  /** The pending requests: maps the function that fails each request to its target node. */
  readonly #waiting = new Map<(fault: KontikiError) => void, NodeId>();

  constructor(network: SimPeerNetwork, place: NetworkNode, clock: SimNodeClock) {
    this.#network = network;
    this.#place = place;
    this.self = place.id;
    this.clock = clock;
  }

  send(to: NodeId, channel: string, message: unknown): void {
    if (!this.alive) return;
    const network = this.#network;
    network.send(this.#place, network.place(to), { from: this.self, to, channel, message });
  }

  receive({ from, channel, message }: PeerMessageDelivery): void {
    this.#messages.get(channel)?.(from, message);
  }

  disconnected(name: NodeId, reason: string): void {
    if (this.#network.quality.breakChance !== undefined)
      for (const [fail, to] of this.#waiting) if (to === name) fail(lost(name, reason));
    for (const handle of this.#disconnects) handle(name, reason);
  }

  onMessage(channel: string, handle: MessageHandler): void {
    this.#messages.set(channel, handle);
  }

  request(to: NodeId, method: string, payload: unknown, { timeoutMs }: { timeoutMs: number }): Promise<unknown> {
    const network = this.#network;
    const from = this.#place;
    const there = network.place(to);
    if (!this.alive || there.peers === undefined || !network.isOpen(from, there))
      return Promise.reject(unreachable(to));
    if (network.happens(network.quality.overloadChance)) return Promise.reject(overloaded(to));
    if (to !== this.self && network.happens(network.quality.breakChance)) network.breakSoon(this.self, to);
    return new Promise((resolve, reject) => {
      const fail = (fault: KontikiError): void => settle(() => reject(fault));
      const timer = this.clock.after(timeoutMs, () =>
        fail(new KontikiError('WIRE_TIMEOUT', `${to} did not answer`, 'later')),
      );
      const settle = (end: () => void): void => {
        timer.cancel();
        this.#waiting.delete(fail);
        end();
      };
      this.#waiting.set(fail, to);
      const deliverRequest = (peers: PlainPeers): void => {
        const answered = (end: () => void, value?: unknown): void => {
          if (peers.alive)
            network.passInTurn(
              there,
              from,
              { payload: value, isWork: false },
              (asker) => asker === this && settle(end),
            );
        };
        const handler = peers.#requests.get(method);
        if (handler === undefined)
          return answered(() => reject(new KontikiError('WIRE_NO_METHOD', `${to} has no method '${method}'`, 'never')));
        handler(this.self, payload).then(
          (value) => {
            answered(() => resolve(value), value);
            again(handler);
          },
          (error: unknown) => {
            const fault = isKontikiError(error)
              ? error
              : new KontikiError('WIRE_HANDLER', `${method} failed: ${errorMessageOf(error)}`, 'never');
            answered(() => reject(fault));
          },
        );
      };
      network.passInTurn(from, there, { payload, isWork: true }, deliverRequest);
      // An accepted request may be delivered again, which must do no harm. A rejected request is not repeated, because
      // a rejection is final: a link delivers each request once.
      const again = (handler: RequestHandler): void => {
        const { duplicateChance, lateRequestChance = 0 } = network.quality;
        const comeAgain = (afterMs: number, handlerOf: (peers: PlainPeers) => RequestHandler | undefined): void =>
          network.pass(
            from,
            there,
            { delayMs: afterMs },
            (peers) => void handlerOf(peers)?.(this.self, payload).catch(() => undefined), // Nothing waits for the response to a duplicate.
          );
        if (duplicateChance > 0 && network.prng.chance(duplicateChance))
          comeAgain(network.delayMs(from, there), () => handler);
        // By the time the late duplicate arrives, the node may be running a new process.
        if (lateRequestChance > 0 && network.latecomers.chance(lateRequestChance))
          comeAgain(network.latecomers.below(lateRequestMs), (peers) => peers.#requests.get(method));
      };
    });
  }

  onRequest(method: string, handle: RequestHandler): void {
    this.#requests.set(method, handle);
  }

  openStream(to: NodeId, method: string, header: unknown): Promise<ByteStream> {
    const network = this.#network;
    const here = this.#place;
    const there = network.place(to);
    const far = there.peers;
    // All chunks have the same delay, so that they keep their order.
    const { chunkMs } = network.quality;
    if (!this.alive || far === undefined || !network.isOpen(here, there) || !network.takesStreams(to))
      return Promise.reject(unreachable(to));
    if (network.happens(network.quality.overloadChance)) return Promise.reject(overloaded(to));
    if (network.happens(network.quality.breakChance)) return Promise.reject(lost(to, 'the connection broke'));
    // A process that is still reading its disk has not registered any handler yet.
    if (network.quality.breakChance !== undefined && !far.#streams.has(method))
      return Promise.reject(
        new KontikiError('WIRE_REFUSED', `${FIXED_TEXTS.unknownStreamMethod} '${method}'`, 'later'),
      );
    const carry = (
      from: NetworkNode,
      target: NetworkNode,
      receiver: PlainPeers,
      act: () => void,
      { lost, bytes }: { lost: () => void; bytes: number },
    ): void => {
      const arrive = (): void => {
        if (target.peers !== receiver || !network.isOpen(from, target) || !network.isOpen(target, from)) lost();
        else {
          network.delivered += 1;
          receiver.clock.run(act);
        }
      };
      const leave = (): void => void network.world.after(calmPeerNetworkQuality.minMs + chunkMs, arrive);
      const flow = network.flowOf(from, target, 'streams');
      if (flow === undefined) leave();
      else flow.send(bytes, leave);
    };
    const pair = createStreamPair({
      toFar: (act, lost, bytes) => carry(here, there, far, act, { lost, bytes }),
      toNear: (act, lost, bytes) => carry(there, here, this, act, { lost, bytes }),
      notice: (side, act) => {
        const peers = side === 'near' ? this : far;
        network.world.after(network.prng.below(silenceMs), () => peers.clock.run(act));
      },
    });
    for (const peers of [this, far]) peers.#hold(pair.breakOff, pair.onOver);
    carry(
      here,
      there,
      far,
      () => {
        const handler = far.#streams.get(method);
        if (handler === undefined) pair.far.cancel(`${to} knows no ${method}`);
        else
          handler(this.self, header, pair.far).catch((error: unknown) =>
            pair.far.cancel(error instanceof Error ? error.message : String(error)),
          );
      },
      { lost: pair.breakOff, bytes: 0 },
    );
    return Promise.resolve(pair.near);
  }

  onStream(method: string, handle: StreamHandler): void {
    this.#streams.set(method, handle);
  }

  setAddress(name: NodeId, address: string | undefined): void {
    // This network reaches nodes by name. Addresses are kept only for `states`.
    if (address === undefined) this.#addresses.delete(name);
    else this.#addresses.set(name, address);
  }

  states(): PeerState[] {
    return [...this.#addresses].map(([name, address]) => {
      const there = this.#network.place(name);
      const rttMs = this.#network.rttMs(this.#place, there);
      return { name, address, connected: there.peers !== undefined, ...(rttMs === undefined ? {} : { rttMs }) };
    });
  }

  onDisconnect(handle: (name: NodeId, reason: string) => void): void {
    this.#disconnects.push(handle);
  }

  breakStreams(): void {
    for (const end of [...this.#open]) end();
    this.#open.clear();
  }

  #hold(breakOff: () => void, onOver: (forget: () => void) => void): void {
    this.#open.add(breakOff);
    onOver(() => this.#open.delete(breakOff));
  }
}

function unreachable(to: NodeId): KontikiError {
  return new KontikiError('WIRE_UNREACHABLE', `there is no link to ${to}`, 'later');
}

function lost(to: NodeId, reason: string): KontikiError {
  return new KontikiError('WIRE_LOST', `the link to ${to} was lost (${reason}); the outcome is unknown`, 'later');
}

function overloaded(to: NodeId): KontikiError {
  return new KontikiError('WIRE_OVERLOADED', `too many requests or streams to ${to} are under way`, 'later');
}
