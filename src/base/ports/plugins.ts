/**
 * External programs that extend a node, each behind a socket of its own: drivers of volumes (CSI) and of devices. They are found
 * as Kubernetes' kubelet finds them, by sockets in the folder `plugins_registry`. Real: drivers/plugins/plugins.ts.
 * Faults of calls: PLUGIN_UNAVAILABLE (no answer within the time), PLUGIN_REFUSED (the plug-in's own words).
 */

export interface PluginInfo {
  /** `CSIPlugin`, `DRAPlugin`, … */
  type: string;
  name: string;
  /** Path of the socket that it works with. */
  endpoint: string;
  versions: string[];
}

export interface Plugins {
  /**
   * Watches for plug-ins until the returned function is called. `register` is called for each plug-in that appears or
   * reappears. A plug-in is refused when `register` throws, and is sent the error.
   */
  watch(handlers: { register: (plugin: PluginInfo) => Promise<void>; gone: (plugin: PluginInfo) => void }): () => void;
  /** `method`: `csi.v1.Node/NodeStageVolume`. */
  call(plugin: PluginInfo, method: string, request: object, timeoutMs: number): Promise<object>;
  /** A call that continues until it is ended by the returned function, or by the plug-in. Absent: no plug-in is listened to. */
  follow?(plugin: PluginInfo, method: string, followed: Followed): () => void;
  /**
   * Serves these methods at a socket of the folder until the returned function is called. Other sockets in its folder are
   * removed.
   */
  answer?(path: string, answers: PluginAnswers): () => void;
  readonly folder: PluginFolder;
}

export interface Followed {
  heard: (message: object) => void;
  /** Called when the other side has ended the call. */
  ended: (why: Error) => void;
}

/** Handlers by service, such as `v1beta1.Registration`, and method. */
export type PluginAnswers = Record<string, Record<string, (request: object) => Promise<object>>>;

/** The folder that a node shares with its plug-ins. Paths here are relative to it. */
export interface PluginFolder {
  /** The path on this host of a path in the folder, for mounts of containers. */
  hostPath(path: string): string;
  /** The real path for one that a Pod names: this folder replaces that of a Kubernetes kubelet. */
  ownPath(path: string): string;
  /** The path as this plug-in sees it: a plug-in in a Pod has the folder mounted where a Kubernetes kubelet has its own. */
  pathFor(plugin: PluginInfo, path: string): string;
  /** Make a folder with its parents. */
  make(path: string): Promise<void>;
  /** Removes a folder only if it is empty: a volume that is still mounted there is never touched. */
  removeEmpty(path: string): Promise<void>;
  /** Shows a directory of this host at a path of the folder. Absent: that cannot be done here. */
  mount?(hostPath: string, path: string): Promise<void>;
  /** Takes back what `mount` did. Idempotent. */
  unmount?(path: string): Promise<void>;
  /**
   * Names the file system that is mounted at a path, so that another one in its place has another name; undefined: none is. Absent: mounts
   * cannot be seen here.
   */
  fileSystemAt?(path: string): string | undefined;
  /** Gives all files of a folder to a group, unless the folder itself belongs to the group already. */
  giveToGroup(path: string, gid: number): Promise<void>;
  /** Saves a small note under a name. Notes outlive the process. */
  save(name: string, note: unknown): Promise<void>;
  forget(name: string): Promise<void>;
  notes(): Promise<unknown[]>;
}
