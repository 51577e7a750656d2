/**
 * The network port of the volume process: its connections to its own node and to the volume processes of other nodes.
 * Real driver: `drivers/volume-network.ts`; simulated: `search/worlds/volumes/process/network.ts`.
 *
 * A connection delivers bytes in order, in chunks of any size, until it closes. It may also stop delivering without
 * closing.
 */
import type { VolumeExtent } from './volume-process.ts';

/** The CA certificate, certificate and private key of a volume process, in PEM format. */
export interface VolumeTlsCredentials {
  ca: string;
  cert: string;
  key: string;
}

/** Handles one request for volume content: it consumes and yields extents of data, and returns the result. */
export type VolumeContentHandler = (
  asked: object,
  given: AsyncGenerator<VolumeExtent, unknown, void>,
) => AsyncGenerator<VolumeExtent, unknown, void>;

export interface VolumeConnection {
  readonly isClosed: boolean;
  /** Sends the buffers, which the caller must not modify afterwards. Does nothing on a closed connection. */
  write(parts: readonly Uint8Array[]): void;
  /** Closes the connection and discards unsent data. `onClose` is called in a later event-loop turn. */
  close(): void;
  /** If `take` returns `copied`, it keeps no view of the chunk, whose memory may then be freed at once. */
  onData(take: (chunk: Buffer) => 'copied' | void): void;
  onClose(handle: () => void): void;
}

/** The node at the other end of a connection, as its certificate names it. */
export interface VolumePeerIdentity {
  node: string;
  isAgent: boolean;
}

export interface VolumePeerHandler {
  /**
   * Called when another node's volume process connects. `isCompatible` is true if the peer uses this release's message
   * format; otherwise the listener must close the connection.
   */
  linked(caller: VolumePeerIdentity, connection: VolumeConnection, isCompatible: boolean): void;
  contentHandlerFor(caller: VolumePeerIdentity): VolumeContentHandler;
}

export interface VolumeServerHandle {
  readonly port: number;
  /** The number of open connections from other nodes. */
  readonly connections: number;
  renew(certificates: VolumeTlsCredentials): void;
  /** Stops listening and closes the open connections. */
  close(): void;
}

export interface VolumePeerAddress {
  node: string;
  /** The address as HOST:PORT. The server at this address must present the certificate of `node`. */
  address: string;
  certificates: VolumeTlsCredentials;
}

export interface VolumeNetwork {
  /** Accepts connections from the volume processes of other nodes. Port 0 selects any free port. */
  listen(certificates: VolumeTlsCredentials, port: number, listener: VolumePeerHandler): Promise<VolumeServerHandle>;
  /**
   * Connects to another node's volume process. If that process cannot be reached, the connection closes without a call
   * of `opened`.
   */
  connect(to: VolumePeerAddress, opened: (isCompatible: boolean) => void): VolumeConnection;
  /**
   * Sends one request for volume content on a dedicated connection.
   * @throws VOLUME_LINK, and any fault that the peer returns.
   */
  askContent(to: VolumePeerAddress, asked: object): AsyncGenerator<VolumeExtent, unknown, void>;
  /** Accepts connections at a path that only this user can open. Returns a function that stops accepting. */
  listenLocally(path: string, accept: (connection: VolumeConnection) => void): Promise<() => void>;
  /** Like `listenLocally`, but serves requests for volume content. */
  answerLocally(path: string, answerer: () => VolumeContentHandler): Promise<() => void>;
}

/** The size of the largest extent of volume data that the receiver accepts. */
export const VOLUME_EXTENT_BYTES_MAX = 16 * 1024 * 1024;
