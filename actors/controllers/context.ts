/** The context that every control loop gets. */
import type { AnyStateMachine } from 'xstate';
import type { HostSafeguards } from '#actors/safeguards.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Client, Write } from '#src/client/client.ts';
import type { EventRecorder } from '#src/client/event-recorder.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Informers } from './informers.ts';
import type { LocalBalancerMode } from '#actors/service/local-balancers.ts';

/**
 * Signs a certificate request if the signer's rules allow it; returns undefined for an unknown signer. Input and output
 * are PEM.
 * @throws CERTIFICATE_INVALID.
 */
export type SignCertificateRequest = (of: {
  signerName: string;
  requestPem: string;
  usages: readonly string[];
  validityMs: number;
}) => Promise<string | undefined>;

/** Calls a `method` of the csi.v1.Controller service of a driver on a node. Throws the driver's error. */
export type CallCsiDriver = (call: {
  node: string;
  driver: string;
  method: string;
  request: object;
}) => Promise<object>;

/**
 * Sends a fully privileged request to an aggregated API server; `path` is relative to `/apis/GROUP/VERSION`. Returns
 * undefined if no server serves this group and version. Throws if there is no response.
 */
export type CallAggregatedApi = (call: {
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
  /** Writes an object. Concurrent writes for many keys are batched into one Raft proposal. */
  write: BatchedWriter;
  /** Returns the Event recorder of a component. It stops when the leader duties stop. */
  recorder(component: string): EventRecorder;
  /**
   * Probes the discovery of an aggregated API server and returns the error, if any. Absent if no such server can be
   * called.
   */
  checkApiService?: ((service: KubeObject) => Promise<string | undefined>) | undefined;
  /** Signs a certificate request. If it is absent or returns undefined, this cluster does not have the signer. */
  signRequest?: SignCertificateRequest | undefined;
  /** Calls the controller service of a CSI driver on a node that runs it. If absent, no driver is called. */
  callDriver?: CallCsiDriver | undefined;
  /**
   * Returns the nodes with an in-sync copy of a replicated volume; undefined for other volumes. Absent if this cluster
   * has no replicated volumes.
   */
  wholeCopies?: ((volume: PersistentVolume) => readonly string[] | undefined) | undefined;
  /** Reads a document from an aggregated API server. Returns undefined if no server serves this group and version. */
  readApi?: ((group: string, version: string, path: string) => Promise<unknown>) | undefined;
  /**
   * Calls an aggregated API server. If absent, that server's objects are not removed when their namespace is deleted.
   */
  askApi?: CallAggregatedApi | undefined;
  /** State machines, keyed by kind, that replace the built-in ones in experiments (actors/lifecycles.ts). */
  machines?: Readonly<Record<string, AnyStateMachine>> | undefined;
  /** For experiments: the safeguards that are on (actors/safeguards.ts). By default all are. */
  safeguards?: HostSafeguards | undefined;
}

/** Settings of the control loops; the defaults are Kubernetes' own. */
export interface ControllerConfig {
  /** A node whose Lease and status did not change for this long is Unknown (node-monitor-grace-period). */
  nodeMonitorGraceMs: number;
  /** Pods on an unresponsive node are deleted after this long, unless their tolerations specify another time. */
  podEvictionMs: number;
  /** Whether Pods may leave a machine before Kubernetes would evict them (actors/early-moves/early-moves.ts). */
  movesPodsEarly: boolean;
  /** Whether the nodes sync replicated volumes each second, which bounds what a fence discards. */
  writesVolumesBack: boolean;
  /** The maximum number of terminated Pods. Beyond it the oldest are deleted (terminated-pod-gc-threshold). */
  endedPodsMax: number;
  /** Events older than this are deleted. */
  eventTtlMs: number;
  /** The maximum number of stored Events, about 100 MB. Beyond it the oldest are deleted before they expire. */
  eventsMax: number;
  /** The interval of the sweeps for old Events and orphaned Pods. */
  sweepMs: number;
  /** PEM of the API's serving CA, published as kube-root-ca.crt; none is published while it is empty. */
  rootCa: string;
  /** Address ranges for Services of type LoadBalancer. If empty, another load balancer serves those Services. */
  balancerAddresses: readonly string[];
  /** Set in a local cluster, whose LoadBalancer Services get an address without a pool. */
  localBalancers?: LocalBalancerMode | undefined;
  /** Returns true if this node is in contact with the given one; if absent, all nodes count as reachable. */
  isHeard?: (node: string) => boolean | Promise<boolean>;
}

export const DEFAULT_CONTROLLER_CONFIG: ControllerConfig = {
  nodeMonitorGraceMs: 40_000,
  podEvictionMs: 300_000,
  movesPodsEarly: true,
  writesVolumesBack: true,
  endedPodsMax: 12_500,
  eventTtlMs: 3_600_000,
  eventsMax: 100_000,
  sweepMs: 60_000,
  rootCa: '',
  balancerAddresses: [],
};

/** The settings for a cluster on one machine, where a node that is unresponsive for ten seconds counts as down. */
export const LOCAL_CONTROLLER_CONFIG: ControllerConfig = {
  ...DEFAULT_CONTROLLER_CONFIG,
  nodeMonitorGraceMs: 10_000,
  podEvictionMs: 10_000,
};

/**
 * Performs a write fenced by a leader term. Callers wait for the result, so a queue's worker count bounds the number of
 * pending writes.
 */
export type BatchedWriter = (term: number, write: Write) => Promise<KubeObject>;
