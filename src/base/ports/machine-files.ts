/**
 * The port for the files that telemetry needs and only root can read. The telemetry process is confined, so its node
 * reads them for it. No method takes a path.
 */

export interface ListedContainerLog {
  /** The name of the log's link in the node's log directory. */
  name: string;
  /** The engine's id of the container. */
  id: string;
  run: { namespace: string; pod: string; podUid: string; container: string; attempt: number };
  /** The file that the container writes to now. Absent if there is none yet, or if it is not visible. */
  file?: { inode: number; size: number; birthMs: number } | undefined;
}

export interface LogFilePosition {
  inode: number;
  offset: number;
  /** The last bytes before the offset, in base64. They identify the file, because inode numbers are reused. */
  tail: string;
}

export interface LogFileChunk {
  /** Complete lines, as the engine wrote them. */
  bytes: Uint8Array;
  /** Where reading continues. */
  position: LogFilePosition;
  /** True if the log has been deleted and was read completely. */
  isGone: boolean;
  /** True if files were rotated away before they were read, so that output is missing before `bytes`. */
  hasLost: boolean;
}

export interface HostFilesystemUsage {
  device: string;
  mountpoint: string;
  fstype: string;
  isReadOnly: boolean;
  bytes: number;
  freeBytes: number;
  availableBytes: number;
  inodes: number;
  inodesFree: number;
}

export interface MachineFiles {
  /** Lists the logs of this node's containers. */
  listLogs(): Promise<ListedContainerLog[]>;
  /**
   * Reads on in a log that is listed, or was a moment ago; undefined if there is nothing new. A call can be repeated if
   * its result was lost.
   * @throws those of reading files.
   */
  readLog(name: string, from: LogFilePosition | undefined): Promise<LogFileChunk | undefined>;
  filesystems(): Promise<HostFilesystemUsage[]>;
  /** Closes the open logs. */
  close(): void;
}

/** The node's own side, which also decides whose output telemetry may request from the engine. */
export interface NodeMachineFiles extends MachineFiles {
  /** Whether a container's log is listed, or was a moment ago. */
  hasContainer(id: string): boolean;
}
