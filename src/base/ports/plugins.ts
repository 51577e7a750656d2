/**
 * Programs beside a node that extend it, each behind a socket of its own: drivers of volumes (CSI) and of devices. They are found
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
   * Watches for plug-ins until the returned function is called. `register` is called for each plug-in that comes, also when it
   * comes again. A plug-in is refused when `register` throws, and is told the error.
   */
  watch(handlers: { register: (plugin: PluginInfo) => Promise<void>; gone: (plugin: PluginInfo) => void }): () => void;
  /** `method`: `csi.v1.Node/NodeStageVolume`. */
  call(plugin: PluginInfo, method: string, request: object, timeoutMs: number): Promise<object>;
  /** A call that goes on until it is ended by the returned function, or by the plug-in. Absent: no plug-in is listened to. */
  follow?(plugin: PluginInfo, method: string, followed: Followed): () => void;
  /**
   * Serves these methods at a socket of the folder until the returned function is called. Other sockets beside it are removed.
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
  /** The real path for one that a Pod names: this folder stands for that of a Kubernetes kubelet. */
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

/**
 * Runs code of users apart from the node, so that it can be stopped. Real: `drivers/policies/policies.ts`, a thread for each
 * policy; the simulator uses a module that is at hand.
 */
export interface PolicyEngine {
  /** Takes and returns plain values. Throws what the policy throws. */
  answer(question: unknown): unknown;
}

export interface EngineModule {
  /** The URL of a module that exports `createEngine`. */
  readonly url: string;
  readonly createEngine: (policy: unknown) => PolicyEngine;
}

export interface PolicyRun {
  /**
   * Asks the policy; questions are answered one after another. Rejects when the policy cannot be loaded, throws or is stopped.
   */
  ask(question: unknown): Promise<unknown>;
  /** Stop the policy, also in the middle of an endless loop. Idempotent. */
  stop(): void;
}

export interface Policies {
  /** A text that changes when the file does. Rejects when there is no such file. */
  fingerprint(file: string): Promise<string>;
  /** Runs the file's default export in an engine of its own. */
  open(file: string, engine: EngineModule): PolicyRun;
}
