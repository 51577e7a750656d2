/**
 * The interface of the wire for the rest of the node: messages and byte streams to nodes by name. A message to oneself
 * is delivered in a later turn, without a link.
 */

/** One duplex byte stream inside a bulk link, with credit-based flow control (window 256 KiB). */
export interface ByteStream {
  /** Resolves when the window takes it; rejects with WIRE_LOST when the stream has died. */
  write(chunk: Uint8Array): Promise<void>;
  /** No more from this side. */
  end(): void;
  /** Give up both directions; the other side's reads reject with WIRE_CANCELLED and this reason. */
  cancel(reason: string): void;
  /** The next chunk, or undefined after the other side's end. Only one read may wait at a time. */
  read(): Promise<Uint8Array | undefined>;
  /** Called once when the stream is over in both directions or has died. */
  onClose(handle: () => void): void;
}

export type NodeName = string;

export interface PeerState {
  name: NodeName;
  address: string;
  connected: boolean;
  /** It is an agent, which is trusted less than a server. */
  isAgent?: true;
  /** Of its program, while connected. */
  version?: string;
  /** Milliseconds since its last frame, if there was one. A peer whose machine has gone stays connected for some seconds. */
  heardAgoMs?: number;
  /** Smoothed round trip, ms; undefined before the first. */
  rttMs?: number;
  /** How many of the last `answers` to a ping each second were `late`, as when packets are lost. */
  answers?: number;
  late?: number;
  /** How far its wall clock is ahead of ours, ms, give or take half a round trip; undefined before the first measurement. */
  clockAheadMs?: number;
}

/** `raft`: consensus messages, fire and forget. Everything else is request and reply. */
export interface Peers {
  readonly self: NodeName;
  /** Fire and forget: batched into one frame per turn; dropped when there is no link or its buffer is over its bound. */
  send(to: NodeName, channel: string, message: unknown): void;
  onMessage(channel: string, handle: (from: NodeName, message: unknown) => void): void;
  /**
   * Ask and wait. Faults: WIRE_UNREACHABLE, WIRE_OVERLOADED and WIRE_NO_METHOD (never executed), WIRE_TIMEOUT and WIRE_LOST (outcome
   * unknown), the Fault that the handler threw, with its code and retry, or WIRE_HANDLER if it threw something else.
   */
  request(to: NodeName, method: string, payload: unknown, options: { timeoutMs: number }): Promise<unknown>;
  onRequest(method: string, handle: (from: NodeName, payload: unknown) => Promise<unknown>): void;
  /** Open a flow-controlled byte stream over the bulk link. Faults: WIRE_UNREACHABLE, WIRE_REFUSED, WIRE_OVERLOADED, WIRE_LOST. */
  openStream(to: NodeName, method: string, header: unknown): Promise<ByteStream>;
  /** The handler owns the stream; throwing a Fault refuses it and reaches the opener. */
  onStream(method: string, handle: (from: NodeName, header: unknown, stream: ByteStream) => Promise<void>): void;
  /** Learn or change where a node is; undefined forgets it and closes its links. */
  setAddress(name: NodeName, address: string | undefined): void;
  states(): PeerState[];
  /** A hint that a link to this node closed; an unresponsive node is detected by timeouts, not by this. */
  onDisconnect(handle: (name: NodeName, reason: string) => void): void;
}

/** What the wire can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds driver and simulator to it. */
export const PEER_FAILURES = [
  'request WIRE_UNREACHABLE',
  'request WIRE_TIMEOUT',
  'request WIRE_LOST',
  'request WIRE_OVERLOADED',
  'request WIRE_NO_METHOD',
  'request WIRE_HANDLER',
  'openStream WIRE_UNREACHABLE',
  'openStream WIRE_REFUSED',
  'openStream WIRE_OVERLOADED',
  'openStream WIRE_LOST',
  'read WIRE_LOST',
  'read WIRE_CANCELLED',
  'write WIRE_LOST',
] as const;
