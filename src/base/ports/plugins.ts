/**
 * The port for external programs that extend a node, each behind its own socket: CSI drivers and device drivers. As
 * with Kubernetes' kubelet, they are discovered by their sockets in the folder `plugins_registry`. Real:
 * drivers/plugins/plugins.ts.
 * The calls throw PLUGIN_UNAVAILABLE (no response in time), PLUGIN_REFUSED (with the plug-in's own message).
 */

export interface PluginInfo {
  /** The plug-in's type, such as `CSIPlugin` or `DRAPlugin`. */
  type: string;
  name: string;
  /** The path of the socket on which the plug-in serves requests. */
  endpoint: string;
  versions: string[];
}

export interface Plugins {
  /**
   * Watches for plug-ins until the returned function is called. `register` is called for each plug-in that appears or
   * reappears. A plug-in is refused when `register` throws, and is sent the error.
   */
  watch(handlers: { register: (plugin: PluginInfo) => Promise<void>; gone: (plugin: PluginInfo) => void }): () => void;
  /** Calls a gRPC method of a plug-in, such as `csi.v1.Node/NodeStageVolume`. `signal` cancels the call. */
  call(plugin: PluginInfo, method: string, request: object, timeoutMs: number, signal?: AbortSignal): Promise<object>;
  /**
   * Starts a streaming call, which continues until the returned function or the plug-in ends it. Absent if streaming
   * calls are not supported.
   */
  follow?(plugin: PluginInfo, method: string, followed: PluginStreamHandlers): () => void;
  /**
   * Serves these gRPC methods on a socket in the plug-in folder until the returned function is called. Other sockets in
   * the socket's directory are removed.
   */
  answer?(path: string, answers: PluginMethodHandlers): () => void;
  readonly folder: PluginFolder;
}

export interface PluginStreamHandlers {
  heard: (message: object) => void;
  /** Called when the other side has ended the call. */
  ended: (why: Error) => void;
}

/** Handlers by service, such as `v1beta1.Registration`, and method. `signal` aborts when the caller has given up. */
export type PluginMethodHandlers = Record<
  string,
  Record<string, (request: object, signal?: AbortSignal) => Promise<object>>
>;

/** The folder that a node shares with its plug-ins. Paths here are relative to it. */
export interface PluginFolder {
  /** Returns the host path for a path in the folder, for container mounts. */
  hostPath(path: string): string;
  /**
   * Translates a host path that a Pod specifies. A path in the standard kubelet directory is mapped into this node's
   * plug-in folder.
   */
  ownPath(path: string): string;
  /**
   * Returns the path as this plug-in sees it. For a plug-in in a Pod, the plug-in folder is mounted at the standard
   * kubelet directory.
   */
  pathFor(plugin: PluginInfo, path: string): string;
  /** Creates a folder with its parents. */
  make(path: string): Promise<void>;
  /** Removes a folder only if it is empty: a volume that is still mounted there is never touched. */
  removeEmpty(path: string): Promise<void>;
  /** Makes a host directory appear at a path in the folder. Absent if this node cannot mount. */
  mount?(hostPath: string, path: string): Promise<void>;
  /** Undoes `mount`. Idempotent. */
  unmount?(path: string): Promise<void>;
  /**
   * Returns an identifier of the file system mounted at a path, which changes if another file system is mounted in its
   * place; undefined if nothing is mounted. Absent if this node cannot inspect mounts.
   */
  fileSystemAt?(path: string): string | undefined;
  /** Changes the group of all files in a folder, unless the folder itself already has that group. */
  giveToGroup(path: string, gid: number): Promise<void>;
  /** Saves a small record under a name. The records survive a restart of the process. */
  save(name: string, note: unknown): Promise<void>;
  forget(name: string): Promise<void>;
  notes(): Promise<unknown[]>;
}
