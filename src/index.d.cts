/** The types of `import { startCluster } from 'kontiki'`. See docs/test-clusters.md. */

export interface ClusterOptions {
  /** Applied before the cluster is returned: paths of files or folders with manifests, or objects. */
  apply?: string | object | readonly (string | object)[] | undefined;
  /** The number of nodes. Default: 1. */
  nodes?: number | undefined;
  /** `pretended` (default): Pods become ready and nothing runs. `real`: their containers run. */
  pods?: 'pretended' | 'real' | undefined;
  /** With real Pods: allows `fault`, and puts claims that name no class on replicated volumes. */
  faults?: boolean | undefined;
  /** The controllers that do not run, such as `['deployment']`, or `'all'`. */
  without?: string | readonly string[] | undefined;
  /** The only controllers that run, such as `['garbage-collector', 'namespace']`. */
  only?: string | readonly string[] | undefined;
  /** A file to which the cluster's log is appended. */
  log?: string | undefined;
}

/** `delay` is the former name of `slow-link`. */
export type FaultKind =
  | 'power'
  | 'kill'
  | 'pause'
  | 'isolate'
  | 'slow-link'
  | 'delay'
  | 'slow-disk'
  | 'full-disk'
  | 'disk-errors';

/** The flags of `kontiki fault`. See docs/fault-experiments.md. */
export interface FaultOptions {
  /** How long the fault lasts. Default: `'10s'`. Not for `power` and `kill`. */
  for?: string | undefined;
  /** The delay of `slow-link` and `slow-disk`. Default: `'100ms'`. */
  by?: string | undefined;
  /** `isolate` only from these Pods, written like a target. */
  from?: string | undefined;
  /** The packets that `isolate` drops. Default: `'both'`. */
  direction?: 'both' | 'in' | 'out' | undefined;
  /** Decides which blocks in flight `power` keeps. */
  seed?: number | undefined;
  namespace?: string | undefined;
}

export interface InjectedFault {
  /** The Pods that the fault hits, as `NAMESPACE/NAME`. */
  pods: string[];
  /** Resolves when the fault has ended. `acted` is false if it met no packet or request of that Pod. */
  ended: Promise<{ pod: string; acted: boolean; did: string; notReached: string[] }[]>;
}

export interface Cluster {
  /** The path of an administrator's kubeconfig. */
  readonly kubeconfig: string;
  /** `https://127.0.0.1:PORT`. */
  readonly server: string;
  /** The same credentials in PEM, named as the options of `https.request` are. */
  readonly tls: { ca: string; cert: string; key: string };
  /** The environment for a program that uses the cluster: this process's, with `KUBECONFIG` and `USE_EXISTING_CLUSTER`. */
  readonly env: Record<string, string>;
  /**
   * Injects a fault into `pod/NAME`, the Pods of a label selector, or those of `node/NAME`. Resolves once it is in force,
   * and rejects with the reason if it cannot act. Needs the option `faults`.
   */
  fault(kind: FaultKind, target: string, options?: FaultOptions): Promise<InjectedFault>;
  /** Ends the cluster and removes its files. Rejects if the cluster has failed. It also ends when this process does. */
  stop(): Promise<void>;
}

/** `Symbol.asyncDispose`, where the project's libraries declare it. */
type AsyncDisposeKey = SymbolConstructor extends { asyncDispose: infer Key extends symbol } ? Key : never;

/** Starts a throw-away cluster in a process of its own. Many can run at once. `await using` stops it at the end of the block. */
export function startCluster(options?: ClusterOptions): Promise<Cluster & Record<AsyncDisposeKey, () => Promise<void>>>;
