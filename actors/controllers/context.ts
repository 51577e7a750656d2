/** The context that every control loop gets. */
import type { AnyStateMachine } from 'xstate';
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Client, Write } from '#src/client/client.ts';
import type { EventRecorder } from '#src/client/event-recorder.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Informers } from './informers.ts';

/** Signs what its signer's rules let pass; undefined when it is not that signer. PEM in, PEM out. Faults: CERTIFICATE_INVALID. */
export type SignRequest = (of: {
  signerName: string;
  requestPem: string;
  usages: readonly string[];
  validityMs: number;
}) => Promise<string | undefined>;

/** `method`: of csi.v1.Controller. Throws what the driver says. */
export type CallDriver = (call: { node: string; driver: string; method: string; request: object }) => Promise<object>;

/**
 * Asks another API server, as one whom it lets do everything; `path` is below `/apis/GROUP/VERSION`. Undefined from it: none
 * serves this group and version. Throws when there is no answer.
 */
export type AskApi = (call: {
  group: string;
  version: string;
  method: 'GET' | 'DELETE';
  path: string;
  body?: object;
}) => Promise<{ status: number; body: unknown } | undefined>;

export interface ControllerContext {
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  metrics?: Metrics | undefined;
  config: ControllerConfig;
  informers: Informers;
  /** Writes for many keys at the same time become one proposal. */
  write: WriteInLots;
  /** The Event recorder of a component. It is stopped with the duties. */
  recorder(component: string): EventRecorder;
  /** Says what is wrong with the discovery of another API server; absent where none can be asked. */
  checkApiService?: ((service: KubeObject) => Promise<string | undefined>) | undefined;
  /** Signs a certificate request. If it is absent or returns undefined, this cluster does not have the signer. */
  signRequest?: SignRequest | undefined;
  /** Calls the controller's part of a CSI driver on a node that has it; absent: no driver is called. */
  callDriver?: CallDriver | undefined;
  /** The nodes with a whole copy of a replicated volume; undefined if it is none. Absent if this cluster has no such volumes. */
  wholeCopies?: ((volume: PersistentVolume) => readonly string[] | undefined) | undefined;
  /** A document of another API server; undefined: none serves this group and version. */
  readApi?: ((group: string, version: string, path: string) => Promise<unknown>) | undefined;
  /** Calls another API server; absent: its objects in a deleted namespace stay there. */
  askApi?: AskApi | undefined;
  /** For experiments: the machines that decide in place of the built-in ones, by kind (actors/lifecycles.ts). */
  machines?: Readonly<Record<string, AnyStateMachine>> | undefined;
}

/** Settings of the control loops; the defaults are Kubernetes' own. */
export interface ControllerConfig {
  /** A node whose Lease and status did not change for this long is Unknown (node-monitor-grace-period). */
  nodeMonitorGraceMs: number;
  /** Pods of such a node are deleted after this long when their tolerations do not say otherwise. */
  podEvictionMs: number;
  /** The most ended Pods that are kept. Beyond it the oldest are deleted (terminated-pod-gc-threshold). */
  endedPodsMax: number;
  /** Events older than this are deleted. */
  eventTtlMs: number;
  /** The most Events that are kept, about 100 MB. Beyond it the oldest are deleted before their time. */
  eventsMax: number;
  /** The interval of the sweeps for old Events and orphaned Pods. */
  sweepMs: number;
  /** PEM of the API's serving CA, published as kube-root-ca.crt; none is published while it is empty. */
  rootCa: string;
  /** Address ranges for Services of type LoadBalancer; none: another load balancer serves them. */
  balancerAddresses: readonly string[];
  /** Returns true if this node is in contact with the given one; if absent, all nodes count as reachable. */
  isHeard?: (node: string) => boolean | Promise<boolean>;
}

export const DEFAULT_CONFIG: ControllerConfig = {
  nodeMonitorGraceMs: 40_000,
  podEvictionMs: 300_000,
  endedPodsMax: 12_500,
  eventTtlMs: 3_600_000,
  eventsMax: 100_000,
  sweepMs: 60_000,
  rootCa: '',
  balancerAddresses: [],
};

/** The settings for a cluster on one machine, where a node that is silent for ten seconds is gone. */
export const LOCAL_CONFIG: ControllerConfig = { ...DEFAULT_CONFIG, nodeMonitorGraceMs: 10_000, podEvictionMs: 10_000 };

/**
 * Writes under the fence of a term. Callers wait for the result, so the number of a queue's workers bounds the waiting writes.
 */
export type WriteInLots = (term: number, write: Write) => Promise<KubeObject>;
