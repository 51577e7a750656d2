/**
 * The peer network ("wire") as the rest of the node sees it: messages and byte streams to nodes by name. A message to
 * the node itself is delivered in a later event-loop turn, without a link.
 */

/** One duplex byte stream inside a bulk link, with credit-based flow control (window 256 KiB). */
export interface ByteStream {
  /** Resolves when the flow-control window has accepted the chunk; rejects with WIRE_LOST if the stream has broken. */
  write(chunk: Uint8Array): Promise<void>;
  /** Ends this side's direction of the stream. */
  end(): void;
  /** Aborts both directions. The other side's reads reject with WIRE_CANCELLED and this reason. */
  cancel(reason: string): void;
  /** The next chunk, or undefined after the other side's end. Only one read may wait at a time. */
  read(): Promise<Uint8Array | undefined>;
  /** Registers a handler that is called once, when the stream has ended in both directions or has broken. */
  onClose(handle: () => void): void;
}

export type NodeName = string;

export interface PeerState {
  name: NodeName;
  address: string;
  connected: boolean;
  /** True if the peer is an agent, which is trusted less than a server. */
  isAgent?: true;
  /** The peer's program version, while it is connected. */
  version?: string;
  /**
   * The milliseconds since the peer's last frame, if there was one. A peer whose machine has failed appears connected
   * for some seconds.
   */
  heardAgoMs?: number;
  /** The smoothed round-trip time in ms; undefined before the first measurement. */
  rttMs?: number;
  /**
   * `answers` is the number of recent responses to the once-a-second ping, and `late` the number of those that were
   * late, as when packets are lost.
   */
  answers?: number;
  late?: number;
  /**
   * How far the peer's wall clock is ahead of this node's, in ms, accurate to half a round trip; undefined before the
   * first measurement.
   */
  clockAheadMs?: number;
}

/**
 * Messaging between nodes. Consensus messages on the `raft` channel are fire-and-forget; everything else is request and
 * response.
 */
export interface Peers {
  readonly self: NodeName;
  /**
   * Sends a fire-and-forget message. Messages are batched into one frame per event-loop turn, and dropped if there is
   * no link or its buffer is full.
   */
  send(to: NodeName, channel: string, message: unknown): void;
  onMessage(channel: string, handle: (from: NodeName, message: unknown) => void): void;
  /**
   * Sends a request and waits for the response.
   * @throws WIRE_UNREACHABLE, WIRE_OVERLOADED and WIRE_NO_METHOD (never
   * executed), WIRE_TIMEOUT and WIRE_LOST (outcome unknown), the KontikiError that the handler threw, with its code and retry,
   * or WIRE_HANDLER if it threw something else.
   */
  request(to: NodeName, method: string, payload: unknown, options: { timeoutMs: number }): Promise<unknown>;
  onRequest(method: string, handle: (from: NodeName, payload: unknown) => Promise<unknown>): void;
  /** Open a flow-controlled byte stream over the bulk link. @throws WIRE_UNREACHABLE, WIRE_REFUSED, WIRE_OVERLOADED, WIRE_LOST. */
  openStream(to: NodeName, method: string, header: unknown): Promise<ByteStream>;
  /**
   * Registers a stream handler, which then owns the stream. A KontikiError that it throws rejects the stream and is passed to
   * the opener.
   */
  onStream(method: string, handle: (from: NodeName, header: unknown, stream: ByteStream) => Promise<void>): void;
  /** Sets or changes a node's address. Undefined removes the node and closes its links. */
  setAddress(name: NodeName, address: string | undefined): void;
  states(): PeerState[];
  /** Registers a handler for closed links. This is only a hint; an unresponsive node is detected by timeouts. */
  onDisconnect(handle: (name: NodeName, reason: string) => void): void;
}
