/**
 * Thousands of fake kubelets that run nothing and report every Pod as running. In a real cluster, a node's own API
 * server validates its writes, which reach the leader as finished transactions. These kubelets do the same, so the
 * measured process does only a leader's work for them.
 */
import { formatMicroTime, formatTime, type KubeObject } from '#src/api/object.ts';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { Pod, PodStatus } from '#src/api/objects/pod.ts';
import { LEASES, PODS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Proposer, StoreOperation, Transaction } from '#src/base/store/command.ts';
import { decodeStoredObject, splitAroundRevision } from '#src/server/registry/bytes.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import { assert } from '#src/base/errors.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';

/** The delay from a Pod's binding to its running container. */
const START_MS = 1_000;
const STOP_MS = 500;
const LEASE_MS = 10_000;
/** The interval in which one node's status writes are collected into a batch (a wave), as in the real status writer. */
const WAVE_MS = 20;
const PROPOSAL_MS = 10_000;
const POD = kindOf(PODS);
const LEASE = kindOf(LEASES);

/** Computes the write for an object, or returns undefined if the object has been replaced in the meantime. */
type Change = (object: KubeObject) => StoreOperation | undefined;

export class HollowKubelets {
  /** The number of Pods that are running and not being deleted. */
  running = 0;
  readonly #clock: Clock;
  readonly #proposer: Proposer;
  readonly #store: KeyValueStore;
  /** The changes that each node's next batch of status writes contains, keyed by node and then by object key. */
  readonly #waves = new Map<string, Map<string, Change>>();
  #addresses = 0;

  constructor({ clock, proposer, store }: { clock: Clock; proposer: Proposer; store: KeyValueStore }) {
    this.#clock = clock;
    this.#proposer = proposer;
    this.#store = store;
  }

  add(node: string, firstLeaseMs: number): void {
    this.#waves.set(node, new Map());
    const key = objectStoreKey(LEASE, 'kube-node-lease', node);
    const beat = (): void => {
      if (!this.#waves.has(node)) return;
      const renewTime = formatMicroTime(this.#clock.wallMs());
      this.#write(node, key, (lease) =>
        put(key, { ...lease, spec: { ...(lease as { spec?: object }).spec, renewTime } }),
      );
      this.#clock.after(LEASE_MS, beat);
    };
    this.#clock.after(firstLeaseMs, beat);
  }

  /** Makes these nodes stop responding. */
  fail(nodes: Iterable<string>): void {
    for (const node of nodes) this.#waves.delete(node);
  }

  close(): void {
    this.#waves.clear();
  }

  /** Handles a change of a Pod on any node. */
  take(type: string, pod: Pod, previous: Pod | undefined): void {
    const runs = type !== 'DELETED' && isRunning(pod);
    if (runs !== isRunning(previous)) this.running += runs ? 1 : -1;
    const { nodeName = '' } = pod.spec ?? {};
    if (type === 'DELETED' || !this.#waves.has(nodeName)) return;
    const { namespace, name = '', uid, deletionTimestamp } = pod.metadata;
    const key = objectStoreKey(POD, namespace, name);
    const after = (delayMs: number, change: Change): void => {
      const ofPod: Change = (object) => (object.metadata?.uid === uid ? change(object) : undefined);
      this.#clock.after(delayMs, () => this.#write(nodeName, key, ofPod));
    };
    if (deletionTimestamp !== undefined && previous?.metadata.deletionTimestamp === undefined)
      after(STOP_MS, () => ({ type: 'delete', key }));
    else if (deletionTimestamp === undefined && previous?.spec?.nodeName !== nodeName && !isRunning(pod))
      after(START_MS, (object) => put(key, { ...object, status: this.#statusOf(object as Pod) }));
  }

  #write(node: string, key: string, change: Change): void {
    const wave = this.#waves.get(node);
    if (wave === undefined) return;
    if (wave.size === 0) this.#clock.after(WAVE_MS, () => void this.#flush(node));
    wave.set(key, change);
  }

  async #flush(node: string): Promise<void> {
    const wave = [...(this.#waves.get(node) ?? [])];
    this.#waves.get(node)?.clear();
    const sent: [string, Change][] = [];
    const transactions: Transaction[] = [];
    for (const [key, change] of wave) {
      const value = this.#store.get(key);
      const operation = value && change(decodeStoredObject(value));
      if (operation === undefined) continue;
      const conditions = [{ type: 'modRevision' as const, key, revision: value?.modRevision ?? 0 }];
      transactions.push({ conditions, operations: [operation] });
      sent.push([key, change]);
    }
    if (transactions.length === 0) return;
    const results = await this.#proposer.propose(transactions, { deadlineMs: PROPOSAL_MS });
    // Retry the writes that lost a race, starting from the current object.
    results.forEach((result, at) => {
      const again = sent[at];
      if (!result.ok && again !== undefined) this.#write(node, ...again);
    });
  }

  #statusOf({ spec, status }: Pod): PodStatus {
    this.#addresses += 1;
    const now = formatTime(this.#clock.wallMs());
    const podIP = `10.${(this.#addresses >> 16) & 255}.${(this.#addresses >> 8) & 255}.${this.#addresses & 255}`;
    const types = ['PodReadyToStartContainers', 'Initialized', 'Ready', 'ContainersReady', 'PodScheduled'];
    const conditions = types.map((type) => ({ type, status: 'True', lastTransitionTime: now }));
    const containerStatuses = (spec?.containers ?? []).map(({ name, image = '' }) => ({
      name,
      image,
      imageID: image,
      ready: true,
      started: true,
      restartCount: 0,
      state: { running: { startedAt: now } },
    }));
    return {
      ...status,
      phase: 'Running',
      podIP,
      podIPs: [{ ip: podIP }],
      startTime: now,
      conditions,
      containerStatuses,
    };
  }
}

function isRunning(pod: Pod | undefined): boolean {
  return pod?.status?.phase === 'Running' && pod.metadata.deletionTimestamp === undefined;
}

function put(key: string, object: KubeObject & { spec?: object; status?: object }): StoreOperation {
  return { type: 'put', key, ...splitAroundRevision(object) };
}

function kindOf(resource: typeof PODS): ApiKind {
  const kind = findKindByResource(resource);
  assert(kind !== undefined, `${resource.resource} is no kind`);
  return kind;
}
