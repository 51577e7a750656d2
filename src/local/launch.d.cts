/** The types of launch.cjs, and its messages: one line of JSON each, on the standard input and output of `kontiki test-cluster`. */
import type { Cluster } from '#src/index.cjs';

export type Request =
  /** `options` are not checked yet. */
  | ({ type: 'start'; options: unknown } & Belongings)
  /** The pid of the command that uses the cluster; absent when it has ended. */
  | { type: 'command'; pid?: number | undefined }
  /** Removes what a killed cluster's process has left. */
  | ({ type: 'remove' } & Belongings);

export interface Belongings {
  /** The cluster's process creates and removes it. */
  directory: string;
  /** The session in which the command runs; absent if there is no command, or the system does not tell. */
  session?: string | undefined;
}

export type Reply =
  | ({ type: 'ready' } & Pick<Cluster, 'kubeconfig' | 'server' | 'tls'>)
  | { type: 'failed'; message: string; code: string };

export interface LaunchedCluster extends Omit<Cluster, 'fault'> {
  /** The environment for a command whose processes end with the cluster. */
  readonly commandEnv: Record<string, string>;
  /** Resolves when the cluster's process has ended, for whatever reason. */
  readonly ended: Promise<void>;
  /** True from the moment at which that process exits; `ended` also waits until what it has left is removed. */
  hasExited(): boolean;
  send(request: Request): void;
}

/** `launcher` is the path of kontiki.js. Rejects with an Error that has the `code` of the fault. */
export function launchCluster(launcher: string, options: unknown, session?: string): Promise<LaunchedCluster>;

/** The variable that marks the processes of a command. Its value is the cluster's directory. */
export const MARK: string;
/** The name of a cluster's directory begins with this. */
export const DIRECTORY_PREFIX: string;
/** The folder in a cluster's directory that holds the data of real nodes. */
export const NODES_FOLDER: string;
