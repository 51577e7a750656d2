/**
 * The port to the helper process that handles the data of replicated volumes (src/volumes/process). That process keeps
 * running when the node process exits.
 */

export interface VolumeProcessLink {
  send(message: object): void;
  /** Closes the link. The volume process keeps running. */
  close(): void;
}

/** A contiguous range of a volume's data. Offset and length are multiples of 4096. */
export interface VolumeExtent {
  offset: number;
  bytes: Uint8Array;
  /** Set if no copy has these blocks intact. `bytes` are then zeros. */
  isLost?: true;
  /** Set if `bytes` is a whole buffer that only the reader has, so that it may call `freeBuffer`. */
  isFreeable?: true;
  /** A reader may call this once it no longer needs this extent or any before it, so that their memory is used again. */
  release?: () => void;
}

/** The options of a read of a snapshot. A volume process of an earlier release ignores them. */
export interface SnapshotReadOptions {
  /** Yields blocks that no copy has intact as pieces with `isLost`, instead of failing with VOLUME_DAMAGED. */
  reportsLost?: true;
  /** With `reportsLost`: the read still fails while a disk or a node that may have the blocks does not answer. */
  awaitsHolders?: true;
  /** Fails on blocks without a trusted checksum while a node that could confirm them does not answer. */
  requiresComparison?: true;
  /** The numbers of the MiB that the caller needs. Others may be left out. */
  regions?: number[];
}

export interface VolumeProcess {
  /**
   * The id that a volume process started by this program reports, and the command that starts such a process. After an
   * upgrade, a process started with this command takes over from the old volume process.
   */
  readonly program: { id: string; command: readonly string[] };
  /**
   * Connects to this node's volume process, starting it if it is not running. `closed` is called once, when the process
   * exits.
   * @throws VOLUME_PROCESS, whose message says what this machine lacks.
   */
  connect(on: { message: (message: unknown) => void; closed: () => void }): Promise<VolumeProcessLink>;
  /**
   * Sends a request that reads or writes volume content (src/volumes/process/content.ts). It streams extents in both
   * directions and returns the result. A slow reader applies backpressure.
   * @throws those of the requested operation; VOLUME_PROCESS if the process is not running or exits during the request.
   */
  exchange(asked: object, given?: AsyncIterable<VolumeExtent>): AsyncGenerator<VolumeExtent, unknown, void>;
  /** Returns the free bytes on the disk that stores the volume copies. */
  freeBytes(): number;
  /** Returns true if the data file of this node's copy of the volume is on the disk right now. */
  hasCopy(id: string): boolean;
}
