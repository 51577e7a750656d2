/**
 * Fake nodes. Each is a Node with a Lease that reports the status of its Pods through the API; no container runs. The
 * state of a Pod is 'ready', 'unready', 'nopull', 'restarts:N' or 'exit:N'. An image with such a name leads to that
 * state and any other image to 'ready', unless the scenario overrides the state.
 */
import { type ConditionLike, formatTime, type ObjectMeta } from '#src/api/object.ts';
import { Fault } from '#src/base/fault.ts';
import type { TestbedApiClient, TestbedClock } from '#src/lab/controllers/stage.ts';

export const FAKE_POD_STATE = /^(ready|unready|nopull|restarts:\d+|exit:\d+)$/;
const NODES = '/api/v1/nodes';
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
const STRATEGIC = 'application/strategic-merge-patch+json';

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

export class FakeNodes<T extends ObservedObject = ObservedObject> {
  static readonly models = ['kubelets', 'containers'];
  readonly behavior: FakeNodeBehavior<T> = { rule: () => undefined, holdsDeletions: false };
  /** State overrides for individual Pods, keyed by uid. */
  readonly states = new Map<string, string>();
  readonly #cluster: WatchedCluster<T>;
  /** The nodes that renew their Lease and report their Pods. */
  readonly #live = new Set<string>();
  readonly #written = new Map<string, string>();
  readonly #busy = new Set<string>();
  readonly #failed: (error: unknown) => void;
  #addresses = 0;
  readonly #listener: ObservedObjectListener<T> = (object, isGone) => {
    if (isGone) this.#written.delete(object.metadata.uid);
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
    if (code !== 201) throw new Fault('LAB_STORY', `the node ${name} was refused: ${message}`, 'never');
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

  silence(name: string): void {
    this.#live.delete(name);
  }

  /** Makes the node report these conditions. If it had stopped reporting, it also reports all its Pods again. */
  async report(name: string, conditions: Record<string, string> = {}): Promise<void> {
    if (!this.#live.has(name)) this.#written.clear();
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
    await this.#cluster.send('PATCH', `${LEASES}/${name}`, { spec }, 'application/merge-patch+json');
  }

  async #tend(uid: string): Promise<void> {
    if (this.#busy.has(uid)) return;
    this.#busy.add(uid);
    while (this.#nextState(uid) !== undefined) {
      await this.#cluster.time.sleep(STEP_MS);
      const pod = this.#cluster.objects.get(uid);
      const state = this.#nextState(uid);
      if (pod !== undefined && state !== undefined) await this.#enter(pod, state);
    }
    this.#busy.delete(uid);
  }

  /** Returns the next state that the node has to report for the Pod, if any. */
  #nextState(uid: string): string | undefined {
    const pod = this.#cluster.objects.get(uid);
    if (pod === undefined || this.#isStopped() || !this.#live.has(pod.spec?.nodeName ?? '')) return undefined;
    const written = this.#written.get(uid);
    const isOver = isObservedPodFinished(pod) || written?.startsWith('exit');
    const isStopping = pod.metadata.deletionTimestamp !== undefined && !this.behavior.holdsDeletions;
    if (written === 'gone' || (isOver && !isStopping)) return undefined;
    if (isStopping) return isOver ? 'gone' : 'exit:143';
    const byImage = /^(unready|nopull|restarts:\d+|exit:\d+)/.exec(firstContainerImage(pod))?.[0];
    const state = this.states.get(uid) ?? this.behavior.rule(pod) ?? byImage ?? 'ready';
    return state === written ? undefined : state;
  }

  async #enter(pod: ObservedObject, state: string): Promise<void> {
    const { uid, namespace, name } = pod.metadata;
    const path = `/api/v1/namespaces/${namespace}/pods/${name}`;
    const ip = pod.status?.podIP ?? this.#nextAddress();
    const removal = { gracePeriodSeconds: 0, preconditions: { uid } };
    const report = {
      metadata: { uid },
      status: statusOf(pod, { state, ip, now: formatTime(this.#cluster.time.nowMs()) }),
    };
    const { code } = await (state === 'gone'
      ? this.#cluster.send('DELETE', path, removal)
      : this.#cluster.send('PATCH', `${path}/status`, report, STRATEGIC));
    if (code === 200 && this.#cluster.objects.has(uid)) this.#written.set(uid, state);
  }

  #nextAddress(): string {
    this.#addresses += 1;
    return `10.77.${Math.floor(this.#addresses / 250) % 250}.${(this.#addresses % 250) + 1}`;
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

function statusOf(pod: ObservedObject, { state, ip, now }: { state: string; ip: string; now: string }): object {
  const [what = '', number = '0'] = state.split(':');
  const ready = what === 'ready';
  const reason = number === '0' ? 'Completed' : 'Error';
  const container = {
    nopull: { waiting: { reason: 'ImagePullBackOff' } },
    restarts: { waiting: { reason: 'CrashLoopBackOff' } },
    exit: { terminated: { exitCode: Number(number), reason, startedAt: now, finishedAt: now } },
  }[what] ?? { running: { startedAt: now } };
  const condition = (type: string, isSo: boolean) => {
    const status = isSo ? 'True' : 'False';
    const before = pod.status?.conditions?.find((one) => one.type === type && one.status === status);
    return { type, status, lastTransitionTime: before?.lastTransitionTime ?? now };
  };
  const restartCount = what === 'restarts' ? Number(number) : (pod.status?.containerStatuses?.[0]?.restartCount ?? 0);
  return {
    phase: { nopull: 'Pending', exit: number === '0' ? 'Succeeded' : 'Failed' }[what] ?? 'Running',
    podIP: ip,
    podIPs: [{ ip }],
    startTime: pod.status?.startTime ?? now,
    conditions: [condition('Initialized', true), condition('ContainersReady', ready), condition('Ready', ready)],
    containerStatuses: pod.spec?.containers?.map(({ name, image }) => {
      return { name, image, imageID: '', ready, restartCount, state: container };
    }),
  };
}
