/**
 * The volumes of Pods as directories of this machine, where the container engine finds them. Real: drivers/volumes, and a file
 * `volumes.ts` next to the driver of each engine; simulated: sim/runtime.ts.
 * Faults: RUNTIME_VOLUME, RUNTIME_PERMISSION, RUNTIME_UNSUPPORTED.
 */
export interface VolumeFile {
  content: Uint8Array;
  mode: number;
  /**
   * The only user that may read the file, apart from the volume's fsGroup; absent: the node's. On a node without root all
   * users may.
   */
  owner?: number;
}

/** The size of a file system, and its free part. */
export interface DiskSpace {
  bytes: number;
  availableBytes: number;
  /** 0: the file system does not count them. */
  inodes: number;
  inodesFree: number;
}

export interface VolumeName {
  podUid: string;
  name: string;
}

export interface LeftVolume {
  hostPath: string;
  /** The content of a file; undefined if there is none. */
  read(path: string): Uint8Array | undefined;
}

interface OwnedVolume extends VolumeName {
  /** The group that owns the volume and the files that are made in it. */
  fsGroup?: number;
  /** The Pod's sandbox has a user namespace, so its root owns the volume. */
  userNamespace?: boolean;
}

export interface Volumes {
  /**
   * Makes the folder of a Pod, which backup agents expect in `/var/lib/kubelet/pods` for every running Pod. They look for that
   * of a static Pod under the hash of its file, which is its uid without dashes. Idempotent; `remove` removes it.
   */
  makePodFolder(pod: { podUid: string; isStatic: boolean }): Promise<void>;
  /** Replaces the text that is kept with a Pod's volumes for a later process of this node. Does nothing without the Pod's folder. */
  saveNote(podUid: string, text: string): Promise<void>;
  /** The notes of all Pods, by uid. Never rejects: a note that cannot be read is left out. */
  readNotes(): Promise<Map<string, string>>;
  /** Write files and return the directory to mount. Files of an earlier call are replaced all at once (`..data` link). */
  write(
    volume: OwnedVolume & {
      files: Record<string, VolumeFile>;
      /** The files should not reach a disk: they are kept in memory where the machine allows it. */
      isSecret?: boolean;
    },
  ): Promise<{ hostPath: string }>;
  /**
   * A volume that `write` has made, maybe in an earlier process of this node; undefined if there is none. Absent if the
   * driver cannot find that out.
   */
  left?(volume: VolumeName): Promise<LeftVolume | undefined>;
  makeEmptyDir(
    volume: OwnedVolume & {
      medium: '' | 'Memory';
      sizeBytes?: number;
      /** The volume was in use before, so it is not recreated if it is missing. Faults: RUNTIME_VOLUME_LOST, with its path. */
      mustExist?: boolean;
    },
  ): Promise<{ hostPath: string }>;
  /** The files of an image that is present, to be mounted read-only. Faults: RUNTIME_UNSUPPORTED. */
  mountImage(volume: VolumeName & { image: string }): Promise<{ hostPath: string }>;
  /** Bytes on disk that an emptyDir takes. */
  emptyDirBytes(volume: VolumeName): Promise<number>;
  /** Checks that a path of the host has the given type, and makes it if the type allows that. Faults: RUNTIME_VOLUME. */
  openHostPath(volume: { path: string; type: string }): Promise<void>;
  /**
   * Gives the files of a `local` volume to a Pod's fsGroup. `unlessRootHas`: not if its top folder has that group already. A node
   * without root leaves them as they are.
   */
  giveToGroup(volume: { path: string; fsGroup: number; unlessRootHas: boolean }): Promise<void>;
  /**
   * A file that a container has written into the volume at `hostPath`; undefined if there is none. Links are never followed out of
   * the volume. Faults: RUNTIME_VOLUME, also for a file of more than `bytesMax`.
   */
  readFile(file: { hostPath: string; path: string; bytesMax: number }): Promise<Uint8Array | undefined>;
  /** Remove all volumes of a Pod; idempotent. */
  remove(podUid: string): Promise<void>;
  /** Uids of the Pods that have volumes here. Absent: the driver does not know. */
  owners?(): Promise<string[]>;
  /** Measures the file system with this path. Absent if it cannot be measured. */
  diskSpace?(hostPath: string): Promise<DiskSpace>;
}

/** The files of a directory of this machine as a tar archive. Real: drivers/archives.ts. Faults: RUNTIME_VOLUME. */
export interface Archives {
  /** Files that change meanwhile are taken as they are met. */
  pack(path: string): AsyncIterable<Uint8Array>;
  /** Resolves when the files are on the disk. */
  unpack(path: string, archive: AsyncIterable<Uint8Array>): Promise<void>;
}

/** Begins the name of a replicated volume whose copies are not kept after its deletion, as those of `kontiki check`. */
export const SCRATCH_VOLUME = 'pvc-scratch-';
