/**
 * The port that provides Pod volumes as host directories, which the container engine can mount. Real drivers:
 * drivers/volumes, and a `volumes.ts` next to each engine's driver; simulated: sim/runtime.ts.
 * @throws RUNTIME_VOLUME, RUNTIME_PERMISSION, RUNTIME_UNSUPPORTED.
 */
export interface VolumeFile {
  content: Uint8Array;
  mode: number;
  /**
   * The uid of the only user that may read the file, apart from the volume's fsGroup. The default is the node's user.
   * On a node that does not run as root, all users may read the file.
   */
  owner?: number;
  /** The uid that the file is given to in the end, without a change of its mode. It needs a node that runs as root. */
  user?: number;
}

/** The size of a file system, and its free part. */
export interface DiskSpace {
  bytes: number;
  availableBytes: number;
  /** The total number of inodes, or 0 if the file system does not count inodes. */
  inodes: number;
  inodesFree: number;
}

export interface VolumeName {
  podUid: string;
  name: string;
}

export interface NfsVolume extends VolumeName {
  server: string;
  path: string;
  /** The options of mount.nfs, such as `ro` or `nfsvers=4.2`. */
  options: readonly string[];
}

export interface ExistingVolume {
  hostPath: string;
  /** The content of a file; undefined if there is none. */
  read(path: string): Uint8Array | undefined;
}

interface OwnedVolume extends VolumeName {
  /** The group that owns the volume and the files that are made in it. */
  fsGroup?: number;
  /** True if the Pod's sandbox has a user namespace. The root user of that namespace then owns the volume. */
  userNamespace?: boolean;
}

export interface Volumes {
  /** The folder that has one folder for each owner of volumes; absent if they are not on a real disk. */
  readonly root?: string;
  /**
   * Creates the Pod's directory, which backup agents expect in `/var/lib/kubelet/pods` for every running Pod. For a
   * static Pod they look under the hash of its manifest, which is its uid without dashes. Idempotent; `remove` deletes
   * the directory.
   */
  makePodFolder(pod: { podUid: string; isStatic: boolean }): Promise<void>;
  /**
   * Stores a text next to a Pod's volumes for the node to read after a restart, replacing any earlier text. Does
   * nothing if the Pod's directory does not exist.
   */
  saveNote(podUid: string, text: string): Promise<void>;
  /** Returns the texts stored by `saveNote`, keyed by Pod uid. Never rejects: an unreadable text is omitted. */
  readNotes(): Promise<Map<string, string>>;
  /**
   * Writes files and returns the directory to mount. The files of an earlier call are replaced atomically, by switching
   * the `..data` link.
   */
  write(
    volume: OwnedVolume & {
      files: Record<string, VolumeFile>;
      /** The files should not reach a disk: they are kept in memory where the machine allows it. */
      isSecret?: boolean;
    },
  ): Promise<{ hostPath: string }>;
  /**
   * Finds a volume that `write` created, possibly before the node restarted; returns undefined if there is none.
   * Drivers that cannot look this up omit the method.
   */
  left?(volume: VolumeName): Promise<ExistingVolume | undefined>;
  makeEmptyDir(
    volume: OwnedVolume & {
      medium: '' | 'Memory';
      sizeBytes?: number;
      /** The volume was in use before, so it is not recreated if it is missing. @throws RUNTIME_VOLUME_LOST, with its path. */
      mustExist?: boolean;
    },
  ): Promise<{ hostPath: string }>;
  /** Provides the files of a locally present image as a directory to mount read-only. @throws RUNTIME_UNSUPPORTED. */
  mountImage(volume: VolumeName & { image: string }): Promise<{ hostPath: string }>;
  /** Mounts a folder of an NFS server for one Pod. Idempotent, and `remove` unmounts it. It ends even if the server hangs. */
  mountNfs(volume: NfsVolume): Promise<{ hostPath: string }>;
  /** Bytes on disk that an emptyDir takes. */
  emptyDirBytes(volume: VolumeName): Promise<number>;
  /** Checks that a path of the host has the given type, and makes it if the type allows that. @throws RUNTIME_VOLUME. */
  openHostPath(volume: { path: string; type: string }): Promise<void>;
  /**
   * Changes the group of a `local` volume's files to a Pod's fsGroup. With `unlessRootHas`, nothing changes if the
   * volume's root directory already has that group. A node that does not run as root leaves the files unchanged.
   */
  giveToGroup(volume: { path: string; fsGroup: number; unlessRootHas: boolean }): Promise<void>;
  /**
   * A file that a container has written into the volume at `hostPath`; undefined if there is none. Links are never followed out of
   * the volume.
   * @throws RUNTIME_VOLUME, also for a file of more than `bytesMax`.
   */
  readFile(file: { hostPath: string; path: string; bytesMax: number }): Promise<Uint8Array | undefined>;
  /** Remove all volumes of a Pod; idempotent. */
  remove(podUid: string): Promise<void>;
  /** Returns the uids of the Pods that have volumes on this node. Drivers that do not track this omit the method. */
  owners?(): Promise<string[]>;
  /** Measures the file system with this path. Absent if it cannot be measured. */
  diskSpace?(hostPath: string): Promise<DiskSpace>;
}

/**
 * The port that packs a host directory into a tar archive and unpacks it again. Real driver: drivers/archives.ts.
 * @throws RUNTIME_VOLUME.
 */
export interface Archives {
  /**
   * Streams a directory as a tar archive. A file that changes during packing is archived in the state in which it is
   * read.
   */
  pack(path: string): AsyncIterable<Uint8Array>;
  /** Resolves when the files are on the disk. */
  unpack(path: string, archive: AsyncIterable<Uint8Array>): Promise<void>;
}

/**
 * The name prefix of replicated volumes whose copies are not retained after deletion, such as the volumes of `kontiki
 * check`.
 */
export const SCRATCH_VOLUME_PREFIX = 'pvc-scratch-';
