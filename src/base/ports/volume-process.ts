/** The companion process that carries the bytes of replicated volumes (src/volumes/process). It outlives the node. */

export interface VolumeProcessLink {
  send(message: object): void;
  /** The process continues. */
  close(): void;
}

/** Some content of a volume. Offset and length are multiples of 4096. */
export interface Piece {
  offset: number;
  bytes: Uint8Array;
}

export interface VolumeProcess {
  /** The id that a process started by this program reports, and the command that starts one: after an upgrade it takes over. */
  readonly program: { id: string; command: readonly string[] };
  /**
   * Connects to the process of this node, and starts it if there is none. `closed` is called once, when the process is gone. Faults:
   * VOLUME_PROCESS, with what this machine lacks.
   */
  connect(on: { message: (message: unknown) => void; closed: () => void }): Promise<VolumeProcessLink>;
  /**
   * Asks for work with the content of volumes (src/volumes/process/content.ts): takes and gives pieces, and returns the
   * result. A slow reader applies backpressure. Faults: those of the work; VOLUME_PROCESS when the process is not running, or
   * exits meanwhile.
   */
  exchange(asked: object, given?: AsyncIterable<Piece>): AsyncGenerator<Piece, unknown, void>;
  /** Free bytes of the disk with the copies. */
  freeBytes(): number;
  /** Whether the data file of this node's copy is on the disk right now. */
  hasCopy(id: string): boolean;
}
