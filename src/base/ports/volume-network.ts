/**
 * The sockets of the volume process: to its node, and to the processes of other nodes. Real: `drivers/volume-network.ts`; simulated:
 * `lab/sim/volumes/process/network.ts`.
 *
 * A connection delivers bytes in order, in chunks of any size, or it ends. It may also fall silent without ending.
 */
import type { Piece } from './volume-process.ts';

/** PEM. */
export interface Certificates {
  ca: string;
  cert: string;
  key: string;
}

/** Answers one request about the content of volumes: takes and yields pieces, and returns the result. */
export type Answerer = (
  asked: object,
  given: AsyncGenerator<Piece, unknown, void>,
) => AsyncGenerator<Piece, unknown, void>;

export interface Connection {
  readonly isClosed: boolean;
  /** The parts must not change afterwards. Does nothing on a closed connection. */
  write(parts: readonly Uint8Array[]): void;
  /** Drops what is not sent yet. `onClose` follows in a later turn. */
  close(): void;
  onData(take: (chunk: Buffer) => void): void;
  onClose(handle: () => void): void;
}

/** The node at the other end of a connection, as its certificate names it. */
export interface Caller {
  node: string;
  isAgent: boolean;
}

export interface NodeListener {
  /** `isCompatible`: it speaks this release's format of messages. Otherwise the connection is to be closed. */
  linked(caller: Caller, connection: Connection, isCompatible: boolean): void;
  answererFor(caller: Caller): Answerer;
}

export interface Listening {
  readonly port: number;
  /** The number of open connections from other nodes. */
  readonly connections: number;
  renew(certificates: Certificates): void;
  /** Ends those connections too. */
  close(): void;
}

export interface Destination {
  node: string;
  /** HOST:PORT. Whoever answers there must have the certificate of `node`. */
  address: string;
  certificates: Certificates;
}

export interface VolumeNetwork {
  /** Accepts the processes of other nodes. Port 0: any. */
  listen(certificates: Certificates, port: number, listener: NodeListener): Promise<Listening>;
  /** If the other process cannot be reached, the connection closes without a call of `opened`. */
  connect(to: Destination, opened: (isCompatible: boolean) => void): Connection;
  /** Sends one request about content, on a connection of its own. Faults: VOLUME_LINK, and those of the other side. */
  askContent(to: Destination, asked: object): AsyncGenerator<Piece, unknown, void>;
  /** Accepts connections at a path that only this user can open. Returns a function that stops accepting. */
  listenLocally(path: string, accept: (connection: Connection) => void): Promise<() => void>;
  /** The same for requests about content. */
  answerLocally(path: string, answerer: () => Answerer): Promise<() => void>;
}

/** The largest piece that the receiver accepts. */
export const PIECE_BYTES_MAX = 16 * 1024 * 1024;

/** What the real driver can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds driver and simulator to it. */
export const VOLUME_NETWORK_FAILURES = [
  'listen EADDRINUSE',
  'askContent VOLUME_LINK',
  'askContent VOLUME_FAILED',
  'askContent VOLUME_FRAME',
] as const;
