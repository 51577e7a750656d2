/**
 * The Raft messages that are on their way between simulated nodes, read from the frames of their links. One can be dropped:
 * it is then taken out of its frame, and the rest of the frame arrives. Watching adds no event and changes no frame.
 */
import type { RaftMessage } from '#src/consensus/raft/types.ts';
import { RAFT_CHANNEL } from '#src/consensus/replica/consensus/outgoing.ts';
import { decodePeerFrame, encodeWireFrame, type PeerMessage } from '#src/consensus/wire/frames.ts';
import type { SimTcpNetwork, SimTcpSocket } from './connection.ts';
import type { SimFrameTap } from './transport.ts';

/** Frames pile up behind a cut and before a frozen process. Beyond this number the oldest are no longer listed. */
const FRAMES_MAX = 256;

export interface RaftMessageId {
  from: string;
  to: string;
  /** Counts the Raft messages from `from` to `to`, from 1, since the watch began. */
  serial: number;
}

export interface RaftMessageInFlight extends RaftMessageId {
  message: RaftMessage;
  /** In the world's time. */
  sentMs: number;
  /** When it arrives, unless the link is cut or the receiver is frozen. */
  dueMs: number;
  isDropped: boolean;
}

interface WatchedFrame {
  sender: SimTcpSocket;
  dueMs: number;
  /** In their order in the frame. */
  messages: RaftMessageInFlight[];
}

export class RaftMessageWatch implements SimFrameTap {
  readonly #fabric: SimTcpNetwork;
  readonly #listed = new Map<Uint8Array, WatchedFrame>();
  /** Apart from the list, so that a drop also holds for a frame that is no longer listed. */
  readonly #withDrops = new WeakMap<Uint8Array, WatchedFrame>();
  readonly #serials = new Map<string, number>();
  readonly #lastDueMs = new WeakMap<SimTcpSocket, number>();

  /** The fabric's `conditions` must give the latency of each link, since asking for a random one would change the run. */
  constructor(fabric: SimTcpNetwork) {
    this.#fabric = fabric;
  }

  /** Oldest first. A dropped message is listed until the rest of its frame arrives. */
  get inFlight(): RaftMessageInFlight[] {
    return [...this.#listed.values()].flatMap((watched) => (this.#isLost(watched) ? [] : watched.messages));
  }

  /** Returns undefined if the message has arrived, is lost or was never sent. */
  find({ from, to, serial }: RaftMessageId): RaftMessageInFlight | undefined {
    return this.inFlight.find((one) => one.from === from && one.to === to && one.serial === serial);
  }

  /** Takes a message that `find` has returned. */
  drop(message: RaftMessageInFlight): void {
    message.isDropped = true;
    for (const [frame, watched] of this.#listed)
      if (watched.messages.includes(message)) this.#withDrops.set(frame, watched);
  }

  sent(frame: Uint8Array, sender: SimTcpSocket): void {
    const from = sender.place.name;
    const to = sender.remote.name;
    const sentMs = this.#fabric.world.nowMs();
    // A connection keeps its order, so a frame waits for a slower one before it.
    const dueMs = Math.max(sentMs + (this.#fabric.conditions?.(from, to) ?? 0), this.#lastDueMs.get(sender) ?? 0);
    this.#lastDueMs.set(sender, dueMs);
    const messages = decodePeerFrame(frame)
      .filter(isRaftMessage)
      .map(([, , message]) => {
        const serial = (this.#serials.get(`${from}>${to}`) ?? 0) + 1;
        this.#serials.set(`${from}>${to}`, serial);
        return { from, to, serial, message: message as RaftMessage, sentMs, dueMs, isDropped: false };
      });
    if (messages.length === 0) return;
    this.#listed.set(frame, { sender, dueMs, messages });
    for (const [old, watched] of this.#listed)
      if (this.#listed.size > FRAMES_MAX || this.#isLost(watched)) this.#listed.delete(old);
  }

  arriving(frame: Uint8Array): Uint8Array {
    this.#listed.delete(frame);
    const fates = this.#withDrops.get(frame)?.messages.values();
    if (fates === undefined) return frame;
    const kept = decodePeerFrame(frame).filter((one) => !isRaftMessage(one) || !fates.next().value!.isDropped);
    return new Uint8Array(encodeWireFrame(kept));
  }

  /** True for an overdue frame whose receiver has closed the connection, or one of whose processes has died. */
  #isLost({ sender, dueMs }: WatchedFrame): boolean {
    if (this.#fabric.world.nowMs() <= dueMs) return false;
    return sender.place.state !== 'up' || !sender.remote.ends.has(sender.other);
  }
}

const isRaftMessage = (message: PeerMessage): boolean => message[0] === 'm' && message[1] === RAFT_CHANNEL;
