/**
 * Fake nodes. Each is a Node with a Lease that reports the status of its Pods through the API; no container runs. The
 * state of a Pod is 'ready', 'unready', 'nopull', 'restarts:N' or 'exit:N'. An image with such a name leads to that
 * state and any other image to 'ready', unless the scenario overrides the state.
 */
import { type ConditionLike, deepEqual, formatTime, type ObjectMeta } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isSamePodStatus } from '#src/kubelet/pod/status.ts';
import { restartsAfterExit } from '#src/kubelet/pod/tracked.ts';
import type { TestbedApiClient, TestbedClock } from '#src/lab/controllers/stage.ts';
import { isServerPod } from '#src/search/model-checker/kubelet.ts';
import {
  crashBackoffMs,
  type PretendedContainers,
  type PretendedState,
  pretendPod,
} from '#src/search/model-checker/pretended-pod-status.ts';

export const FAKE_POD_STATE = /^(ready|unready|nopull|restarts:\d+|exit:\d+)$/;
const NODES = '/api/v1/nodes';
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
const STRATEGIC = 'application/strategic-merge-patch+json';
const MERGE = 'application/merge-patch+json';
const POD_NETWORK = '10.77';
const NODE_NETWORK = '10.78';

/** An object of any kind, typed with the Pod fields that this module reads. */
export interface ObservedObject {
  kind: string;
  metadata: ObjectMeta & { name: string; uid: string };
  spec?: { nodeName?: string; containers?: { name: string; image: string }[] };
  status?: {
    phase?: string;
    podIP?: string;
    startTime?: string;
    conditions?: ConditionLike[];
    containerStatuses?: { restartCount?: number }[];
  };
}

export type ObservedObjectListener<T> = (object: T, isGone: boolean) => void;

/** A cluster with a live copy of its objects, by uid. */
export interface WatchedCluster<T extends ObservedObject> extends TestbedApiClient {
  readonly time: TestbedClock;
  readonly objects: ReadonlyMap<string, T>;
  readonly listeners: Set<ObservedObjectListener<T>>;
}

const ROOMY = { cpu: '64', memory: '256Gi' };
const RENEW_MS = 8_000;
/** The time that a container takes to start or to stop. */
const STEP_MS = 400;
const HEALTHY = { Ready: 'True', MemoryPressure: 'False', DiskPressure: 'False', PIDPressure: 'False' };

export const isObservedPodFinished = (pod: ObservedObject): boolean =>
  ['Succeeded', 'Failed'].includes(pod.status?.phase ?? '');
export const isDueToSucceed = (pod: ObservedObject): boolean =>
  (pod as Pod).spec?.restartPolicy !== 'Always' && pod.status?.phase === 'Running';
/** The rule of the search for the Pods of a user's reconciler. */
export const stateBesideReconciler = (pod: ObservedObject): string | undefined =>
  isDueToSucceed(pod) && !isServerPod(pod as Pod) ? 'exit:0' : undefined;
export const firstContainerImage = (pod: ObservedObject): string => pod.spec?.containers?.[0]?.image ?? '';

export interface FakeNodeBehavior<T> {
  /** The scenario's own rule for the state of a Pod. */
  rule: (pod: T) => string | undefined;
  /** While true, deleted Pods keep running. */
  holdsDeletions: boolean;
}

export interface FakeNodeSpec {
  labels?: Record<string, string | undefined> | undefined;
  capacity?: Record<string, string> | undefined;
  spec?: object;
}

interface KnownPod {
  ip: string;
  /** The restarts of an image that keeps exiting. The first comes without a back-off. */
  restarts: number;
  isBackingOff?: boolean;
  isRemoved?: boolean;
  /** The last report, with the Pod's resourceVersions before and after it. */
  written?: { state: PretendedState; containers: PretendedContainers; versions: (string | undefined)[] };
}

export class FakeNodes<T extends ObservedObject = ObservedObject> {
  static readonly models = ['kubelets', 'containers'];
  readonly behavior: FakeNodeBehavior<T> = { rule: () => undefined, holdsDeletions: false };
  /** State overrides for individual Pods, keyed by uid. */
  readonly states = new Map<string, string>();
  readonly #cluster: WatchedCluster<T>;
  /** The nodes that renew their Lease and report their Pods. */
  readonly #live = new Set<string>();
  readonly #pods = new Map<string, KnownPod>();
  readonly #hostIps = new Map<string, string>();
  readonly #busy = new Set<string>();
  readonly #failed: (error: unknown) => void;
  #addresses = 0;
  readonly #listener: ObservedObjectListener<T> = (object, isGone) => {
    if (isGone) this.#pods.delete(object.metadata.uid);
    else if (object.kind === 'Pod') this.#tend(object.metadata.uid).catch(this.#failed);
  };

  /** `failed` receives the errors of background work; by default they become unhandled rejections. */
  constructor(cluster: WatchedCluster<T>, failed = (error: unknown): void => void Promise.reject(error as Error)) {
    this.#cluster = cluster;
    this.#failed = failed;
    cluster.listeners.add(this.#listener);
    this.#keepRenewing().catch(failed);
  }

  async add(name: string, { labels, capacity, spec }: FakeNodeSpec): Promise<void> {
    const resources = { cpu: '4', memory: '8Gi', 'ephemeral-storage': '100Gi', pods: '250', ...capacity };
    const own = { 'kubernetes.io/hostname': name, 'kubernetes.io/os': 'linux', 'kubernetes.io/arch': 'amd64' };
    const annotations = { 'volumes.kubernetes.io/controller-managed-attach-detach': 'true' };
    const { code, body } = await this.#cluster.send('POST', NODES, {
      metadata: { name, labels: { ...own, ...labels }, annotations },
      spec,
      status: { capacity: resources, allocatable: resources, conditions: this.#conditions(HEALTHY) },
    });
    const { message, metadata } = body as ObservedObject & { message?: string };
    if (code !== 201) throw new KontikiError('LAB_STORY', `the node ${name} was refused: ${message}`, 'never');
    this.#live.add(name);
    // A Pod may have been bound to the node before the response arrived.
    this.tendAll();
    await this.#cluster.send('POST', LEASES, {
      metadata: { name, ownerReferences: [{ apiVersion: 'v1', kind: 'Node', name, uid: metadata.uid }] },
      spec: { holderIdentity: name, leaseDurationSeconds: 40, renewTime: this.#microTime() },
    });
  }

  /** Adds large nodes, and returns their names. */
  async addNumbered(count: number): Promise<string[]> {
    const names = Array.from({ length: count }, (_, at) => `pretended-${at + 1}`);
    for (const name of names) await this.add(name, { capacity: ROOMY });
    return names;
  }

  /** The `hostIP` of the node's Pods. `add` leaves it out of the Node, because real servers would route to it. */
  addressOf(name: string): string {
    return this.#hostIps.getOrInsertComputed(name, () => numberedAddress(NODE_NETWORK, this.#hostIps.size));
  }

  silence(name: string): void {
    this.#live.delete(name);
  }

  /** Makes the node report these conditions. If it had stopped reporting, it also reports all its Pods again. */
  async report(name: string, conditions: Record<string, string> = {}): Promise<void> {
    this.#live.add(name);
    await this.#renew(name);
    const status = { conditions: this.#conditions({ ...HEALTHY, ...conditions }) };
    await this.#cluster.send('PATCH', `${NODES}/${name}/status`, { status }, STRATEGIC);
    this.tendAll();
  }

  tendAll(): void {
    for (const object of this.#cluster.objects.values()) this.#listener(object, false);
  }

  stop(): void {
    this.#cluster.listeners.delete(this.#listener);
    this.#live.clear();
  }

  #isStopped(): boolean {
    return !this.#cluster.listeners.has(this.#listener);
  }

  async #keepRenewing(): Promise<void> {
    for (;;) {
      await this.#cluster.time.sleep(RENEW_MS);
      if (this.#isStopped()) return;
      for (const name of this.#live) this.#renew(name).catch(this.#failed);
    }
  }

  async #renew(name: string): Promise<void> {
    const spec = { renewTime: this.#microTime() };
    await this.#cluster.send('PATCH', `${LEASES}/${name}`, { spec }, MERGE);
  }

  async #tend(uid: string): Promise<void> {
    if (this.#busy.has(uid)) return;
    this.#busy.add(uid);
    try {
      while (this.#nextWrite(uid) !== undefined) {
        await this.#cluster.time.sleep(STEP_MS);
        await this.#nextWrite(uid)?.();
      }
    } finally {
      this.#busy.delete(uid);
    }
  }

  /** Returns the next write that the node has to make for the Pod, if any. Like a kubelet, it corrects those of others. */
  #nextWrite(uid: string): (() => Promise<void>) | undefined {
    const observed = this.#cluster.objects.get(uid);
    const node = observed?.spec?.nodeName ?? '';
    if (observed === undefined || this.#isStopped() || !this.#live.has(node)) return undefined;
    const pod = observed as Pod;
    const known = this.#pods.getOrInsertComputed(uid, () => ({
      ip: pod.status?.podIP ?? numberedAddress(POD_NETWORK, ++this.#addresses),
      restarts: 1,
    }));
    const { namespace, name, resourceVersion, deletionTimestamp } = pod.metadata;
    const path = `/api/v1/namespaces/${namespace}/pods/${name}`;
    const isStopping = deletionTimestamp !== undefined && !this.behavior.holdsDeletions;
    if (isObservedPodFinished(observed)) {
      if (!isStopping || known.isRemoved) return undefined;
      return async () => {
        const { code } = await this.#cluster.send('DELETE', path, { gracePeriodSeconds: 0, preconditions: { uid } });
        known.isRemoved = code === 200;
      };
    }
    const state: PretendedState = isStopping ? { is: 'stopped' } : this.#stateOf(observed, known);
    const { written } = known;
    // A server may store less than it was sent, so our own write is never corrected.
    if (written?.versions.includes(resourceVersion) && deepEqual(written.state, state)) return undefined;
    const facts = { state, podIp: known.ip, hostIp: this.addressOf(node), nowMs: this.#cluster.time.nowMs() };
    const { status, containers } = pretendPod(pod, { ...facts, containers: written?.containers });
    if (isSamePodStatus(pod.status, { ...pod.status, ...status })) return undefined;
    return async () => {
      // The patch replaces the list of conditions. The version protects one that has just been added.
      const patch = { metadata: { uid, resourceVersion }, status };
      const { code, body } = await this.#cluster.send('PATCH', `${path}/status`, patch, MERGE);
      if (code === 200)
        known.written = { state, containers, versions: [resourceVersion, (body as Pod).metadata.resourceVersion] };
    };
  }

  /** A scenario's `exit` ends any Pod, as an eviction does. An image's `exit` is subject to the restart policy. */
  #stateOf(pod: T, known: KnownPod): PretendedState {
    const told = this.states.get(pod.metadata.uid) ?? this.behavior.rule(pod);
    if (told !== undefined) return parseState(told);
    const state = parseState(/^(unready|nopull|restarts:\d+|exit:\d+)/.exec(firstContainerImage(pod))?.[0] ?? 'ready');
    if (state.is !== 'exited') return state;
    if (!pod.spec?.containers?.some((spec) => restartsAfterExit(pod as Pod, spec, state.exitCode))) return state;
    if (!known.isBackingOff) this.#restartLater(pod.metadata.uid, known).catch(this.#failed);
    return { is: 'crashing', exitCode: state.exitCode, restarts: known.restarts };
  }

  async #restartLater(uid: string, known: KnownPod): Promise<void> {
    known.isBackingOff = true;
    await this.#cluster.time.sleep(crashBackoffMs(known.restarts));
    known.isBackingOff = false;
    known.restarts += 1;
    await this.#tend(uid);
  }

  #microTime(): string {
    return new Date(this.#cluster.time.nowMs()).toISOString().replace('Z', '000Z');
  }

  #conditions(statuses: Record<string, string>): object[] {
    const now = formatTime(this.#cluster.time.nowMs());
    const rest = { reason: 'Told', message: 'told', lastHeartbeatTime: now, lastTransitionTime: now };
    return Object.entries(statuses).map(([type, status]) => ({ type, status, ...rest }));
  }
}

function parseState(text: string): PretendedState {
  const [is, number] = text.split(':');
  if (is === 'exit') return { is: 'exited', exitCode: Number(number) };
  if (is === 'restarts') return { is: 'crashing', exitCode: 1, restarts: Number(number) };
  return { is: is === 'unready' || is === 'nopull' ? is : 'ready' };
}

const numberedAddress = (network: string, number: number): string =>
  `${network}.${Math.floor(number / 250) % 250}.${(number % 250) + 1}`;
