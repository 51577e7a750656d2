/**
 * The scheduler's model of the cluster, updated in place as nodes and Pods change. A trial (for preemption or a group)
 * removes or adds Pods, evaluates the plugins, and restores everything before any other code reads the snapshot.
 * Owns: the NodeInfos, the counts by domain, the affinity terms of placed Pods.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { deepEqual } from '#src/api/object.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { DeviceTracker } from './devices/devices.ts';
import { TopologyDomainCounts, type TopologyDomainQuery, topologyDomainQueryKey } from './domain-counts.ts';
import { NodeInfo, NodeVersionTable } from './node-info.ts';
import { buildPodInfo, type PodInfo, podRequests } from './pod-info.ts';
import type { LabelValues, NamespaceLabels } from './selection.ts';
import { AffinityTermIndex, type PlacedAffinityTerm } from './term-index.ts';
import type { SchedulerStorageView } from './volume-needs.ts';

export { buildNodeInfo, nodeInfoWithPod, NodeInfo } from './node-info.ts';

const NO_STORAGE: SchedulerStorageView = {
  claim: () => undefined,
  volume: () => undefined,
  volumes: () => [],
  storageClass: () => undefined,
};

/**
 * Collects the names of the objects that have changed in the scheduler's snapshot. Temporary what-if changes are not
 * recorded.
 */
export interface SchedulerChangeTracker {
  nodes: Set<string>;
  pods: Set<string>;
  namespaces: Set<string>;
}

interface Order {
  nodes: readonly NodeInfo[];
  slots: Int32Array;
}

interface Placed {
  info: PodInfo;
  node: string;
}

export class SchedulerSnapshot {
  readonly storage: SchedulerStorageView;
  /** The device tracker; absent if this snapshot allocates no devices. */
  readonly devices: DeviceTracker | undefined;
  readonly followers = new Set<SchedulerChangeTracker>();
  readonly board = new NodeVersionTable();
  readonly #nodes = new Map<string, NodeInfo>();
  /** The placed Pods by key, including those whose node is not known (yet). */
  readonly #pods = new Map<string, Placed>();
  readonly #homeless = new Map<string, Set<string>>();
  readonly #repelling = new AffinityTermIndex();
  readonly #preferring = new AffinityTermIndex();
  readonly #counts = new KeptCounts();
  readonly #siblings = new Siblings();
  readonly #claims = new Map<string, { users: number; active: number }>();
  readonly #images = new Map<string, number>();
  readonly #namespaces = new Map<string, LabelValues>();
  readonly #nominated = new Map<string, Map<string, PodInfo>>();
  readonly #freeSlots: number[] = [];
  #order: Order | undefined;
  #hasBlemishes: boolean | undefined;
  #zones: number | undefined;

  constructor({ storage = NO_STORAGE, devices }: { storage?: SchedulerStorageView; devices?: DeviceTracker } = {}) {
    this.storage = storage;
    this.devices = devices;
  }

  static of(nodes: readonly NodeInfo[], options: { storage?: SchedulerStorageView } = {}): SchedulerSnapshot {
    const snapshot = new SchedulerSnapshot(options);
    for (const { node, name, pods } of nodes) {
      snapshot.setNode(node);
      for (const pod of pods) snapshot.place(pod, name);
    }
    return snapshot;
  }

  /**
   * The nodes in name order, interleaved by zone, so that a search for feasible nodes that ends early has still seen
   * all zones.
   */
  get nodes(): readonly NodeInfo[] {
    return this.#ordered().nodes;
  }

  /** The slots of `nodes`, in the same order. */
  get slots(): Int32Array {
    return this.#ordered().slots;
  }

  #ordered(): Order {
    if (this.#order === undefined) {
      const nodes = interleaved([...this.#nodes.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1)));
      this.#order = { nodes, slots: Int32Array.from(nodes, ({ slot }) => slot) };
    }
    return this.#order;
  }

  /** Returns true if some node has a taint with PreferNoSchedule. */
  get hasBlemishes(): boolean {
    this.#hasBlemishes ??= this.nodes.some(({ blemishes }) => blemishes.length > 0);
    return this.#hasBlemishes;
  }

  node(name: string): NodeInfo | undefined {
    return this.#nodes.get(name);
  }

  setNode(node: Node): void {
    const name = node.metadata.name ?? '';
    for (const { nodes } of this.followers) nodes.add(name);
    const before = this.#nodes.get(name);
    if (before === undefined) {
      const info = new NodeInfo(node, this.board, this.#freeSlots.pop() ?? this.#nodes.size);
      this.#nodes.set(name, info);
      this.#countImages(node, 1);
      this.#shapeChanged();
      for (const key of this.#homeless.get(name) ?? []) this.#attach(info, this.#pods.get(key)?.info);
      this.#homeless.delete(name);
      return;
    }
    const isSameShape =
      deepEqual(before.node.metadata.labels, node.metadata.labels) &&
      deepEqual(before.node.spec?.taints, node.spec?.taints);
    this.#countImages(before.node, -1);
    this.#countImages(node, 1);
    if (isSameShape) {
      before.update(node);
      return;
    }
    const pods = [...before.pods];
    for (const pod of pods) this.#detach(before, pod);
    before.update(node);
    this.#shapeChanged();
    for (const pod of pods) this.#attach(before, pod);
  }

  removeNode(name: string): void {
    const info = this.#nodes.get(name);
    if (info === undefined) return;
    for (const { nodes } of this.followers) nodes.add(name);
    for (const pod of [...info.pods]) {
      this.#detach(info, pod);
      this.#leaveHomeless(name, pod.key);
    }
    this.#countImages(info.node, -1);
    this.#nodes.delete(name);
    this.#freeSlots.push(info.slot);
    this.#shapeChanged();
  }

  /** Puts a Pod on the node to which it is bound or assumed to be. It replaces an earlier version of the Pod. */
  setPod(pod: Pod, node: string): PodInfo {
    const key = `${pod.metadata.namespace ?? ''}/${pod.metadata.name ?? ''}`;
    const there = this.#pods.get(key);
    if (there !== undefined && there.node === node && isSamePlacement(there.info, pod)) {
      (there.info as { pod: Pod }).pod = pod;
      return there.info;
    }
    const info = buildPodInfo(pod);
    this.place(info, node);
    return info;
  }

  place(pod: PodInfo, node: string): void {
    this.#leave(pod.key);
    for (const { pods } of this.followers) pods.add(pod.key);
    this.#pods.set(pod.key, { info: pod, node });
    const info = this.#nodes.get(node);
    if (info === undefined) this.#leaveHomeless(node, pod.key);
    else this.#attach(info, pod);
    const isWaiting = (pod.pod.spec?.nodeName ?? '') === '';
    if (isWaiting && pod.devices.length > 0 && info !== undefined) this.devices?.plan(pod, info.node);
  }

  removePod(key: string): void {
    const there = this.#leave(key);
    if (there !== undefined && there.info.devices.length > 0) this.devices?.drop(there.info.uid);
  }

  #leave(key: string): Placed | undefined {
    const there = this.#pods.get(key);
    if (there === undefined) return undefined;
    for (const { pods } of this.followers) pods.add(key);
    this.#pods.delete(key);
    const info = this.#nodes.get(there.node);
    if (info !== undefined) {
      this.#detach(info, there.info);
      return there;
    }
    const others = this.#homeless.get(there.node);
    others?.delete(key);
    if (others?.size === 0) this.#homeless.delete(there.node);
    return there;
  }

  /**
   * Temporarily removes the Pod from the node for a what-if evaluation. The caller must restore the Pod, and the node's
   * `version`, in the same event-loop turn.
   */
  withdraw(node: NodeInfo, pod: PodInfo): void {
    this.#detach(node, pod);
  }

  restore(node: NodeInfo, pod: PodInfo): void {
    this.#attach(node, pod);
  }

  /**
   * Registers a change tracker, which records all further changes to the snapshot. Initially the tracker lists all
   * existing objects as changed.
   */
  follow(): SchedulerChangeTracker {
    const nodes = new Set(this.#nodes.keys());
    const follower = { nodes, pods: new Set(this.#pods.keys()), namespaces: new Set(this.#namespaces.keys()) };
    this.followers.add(follower);
    return follower;
  }

  podAt(key: string): { info: PodInfo; node: string } | undefined {
    return this.#pods.get(key);
  }

  nodeOf(podKey: string): string | undefined {
    return this.#pods.get(podKey)?.node;
  }

  setNamespace(name: string, labels: LabelValues | undefined): void {
    const before = this.#namespaces.get(name);
    for (const { namespaces } of this.followers) namespaces.add(name);
    if (labels === undefined) this.#namespaces.delete(name);
    else this.#namespaces.set(name, labels);
    // Only a relabelled namespace invalidates the counts, since a new namespace has no Pods yet.
    if (before !== undefined && !deepEqual(before, labels)) this.#counts.clear();
  }

  readonly namespaceLabels: NamespaceLabels = (name) => this.#namespaces.get(name);

  /** Returns the counts of a selection by domain. They are live, so read them when a node is evaluated, not earlier. */
  counts(counted: TopologyDomainQuery): TopologyDomainCounts {
    return this.#counts.get(counted, this.#nodes.values(), this.namespaceLabels);
  }

  /** Returns the number of this controller's Pods per host and zone; undefined if it has none. */
  siblings(ownerUid: string): Spread | undefined {
    return this.#siblings.of(ownerUid);
  }

  /** The number of distinct zones among the nodes. */
  get zones(): number {
    this.#zones ??= new Set(this.nodes.flatMap(({ zoneKey }) => zoneKey ?? [])).size;
    return this.#zones;
  }

  /** Returns the required anti-affinity terms of placed Pods that select this Pod. */
  repelling(pod: PodInfo): PlacedAffinityTerm[] {
    return this.#repelling.about(pod, this.namespaceLabels);
  }

  /** The preferred affinity and anti-affinity terms of placed Pods that select this Pod; required affinity has weight 1. */
  preferring(pod: PodInfo): PlacedAffinityTerm[] {
    return this.#preferring.about(pod, this.namespaceLabels);
  }

  /** Returns the number of Pods that use the claim `namespace/name`. */
  usersOfClaim(claim: string): number {
    return this.#claims.get(claim)?.users ?? 0;
  }

  /** Like `usersOfClaim`, without terminating Pods. */
  activeUsersOfClaim(claim: string): number {
    return this.#claims.get(claim)?.active ?? 0;
  }

  /** Returns the number of nodes that have the image. */
  nodesWithImage(name: string): number {
    return this.#images.get(name) ?? 0;
  }

  /**
   * Reserves a node for a Pod that preempted others there or has its volumes there. Pods of equal or lower priority
   * cannot use that capacity.
   */
  nominate(pod: PodInfo, node: string): void {
    this.denominate(pod.key);
    const pods = this.#nominated.get(node) ?? new Map<string, PodInfo>();
    this.#nominated.set(node, pods.set(pod.key, pod));
    // Invalidate the cached preemption cost of this node.
    this.#nodes.get(node)?.changed();
  }

  /** Ends the Pod's nomination, and returns the node that was reserved for it. */
  denominate(podKey: string): string | undefined {
    let kept: string | undefined;
    for (const [node, pods] of this.#nominated) {
      if (!pods.delete(podKey)) continue;
      kept = node;
      this.#nodes.get(node)?.changed();
      if (pods.size === 0) this.#nominated.delete(node);
    }
    return kept;
  }

  /** The nominated Pods, each with its nominated node. */
  get nominations(): { pod: PodInfo; node: string }[] {
    return [...this.#nominated].flatMap(([node, pods]) => [...pods.values()].map((pod) => ({ pod, node })));
  }

  get hasNominated(): boolean {
    return this.#nominated.size > 0;
  }

  nominationOf(podKey: string): string | undefined {
    for (const [node, pods] of this.#nominated) if (pods.has(podKey)) return node;
    return undefined;
  }

  isNominated(node: string): boolean {
    return this.#nominated.has(node);
  }

  nominatedOn(node: string): readonly PodInfo[] {
    return [...(this.#nominated.get(node)?.values() ?? [])];
  }

  #attach(node: NodeInfo, pod: PodInfo | undefined): void {
    if (pod === undefined) return;
    node.add(pod);
    this.#podChanged(node, pod, 1);
  }

  #detach(node: NodeInfo, pod: PodInfo): void {
    node.remove(pod);
    this.#podChanged(node, pod, -1);
  }

  #podChanged(node: NodeInfo, pod: PodInfo, by: 1 | -1): void {
    this.#counts.podChanged(node, pod, by);
    this.#siblings.podChanged(node, pod, by);
    for (const term of pod.antiAffinityTerms) this.#repelling.changed(node, term, 1, by);
    for (const term of pod.affinityTerms) this.#preferring.changed(node, term, 1, by);
    for (const { term, weight } of pod.preferred) this.#preferring.changed(node, term, weight, by);
    for (const claim of pod.claims) {
      const users = this.usersOfClaim(claim) + by;
      const active = this.activeUsersOfClaim(claim) + (pod.isEnding ? 0 : by);
      if (users > 0) this.#claims.set(claim, { users, active });
      else this.#claims.delete(claim);
    }
  }

  #countImages(node: Node, by: 1 | -1): void {
    for (const { names } of node.status?.images ?? []) {
      for (const name of names ?? []) {
        const nodes = (this.#images.get(name) ?? 0) + by;
        if (nodes > 0) this.#images.set(name, nodes);
        else this.#images.delete(name);
      }
    }
  }

  #leaveHomeless(node: string, key: string): void {
    const keys = this.#homeless.get(node) ?? new Set();
    this.#homeless.set(node, keys.add(key));
  }

  /** Handles a change of the domains or their nodes: the counts are recomputed when next read. */
  #shapeChanged(): void {
    this.#order = undefined;
    this.#hasBlemishes = undefined;
    this.#zones = undefined;
    this.#counts.clear();
  }
}

/**
 * Returns true if a Pod update does not matter for placement. The only status change that matters is the completion of
 * a resize.
 */
function isSamePlacement({ pod, requests }: PodInfo, now: Pod): boolean {
  const before = pod.metadata;
  const after = now.metadata;
  return (
    before.uid === after.uid &&
    before.generation === after.generation &&
    before.deletionTimestamp === after.deletionTimestamp &&
    deepEqual(before.labels, after.labels) &&
    deepEqual(requests, podRequests(now))
  );
}

function interleaved(nodes: readonly NodeInfo[]): readonly NodeInfo[] {
  const zones = new Map<string, NodeInfo[]>();
  for (const node of nodes) {
    const zone = node.labels[ZONE_LABEL] ?? '';
    const members = zones.get(zone);
    if (members === undefined) zones.set(zone, [node]);
    else members.push(node);
  }
  if (zones.size < 2) return nodes;
  const order: NodeInfo[] = [];
  for (let turn = 0; order.length < nodes.length; turn += 1) {
    for (const members of zones.values()) {
      const node = members[turn];
      if (node !== undefined) order.push(node);
    }
  }
  return order;
}

/** The number of Pods of one controller, keyed by the `host` and by the `zoneKey` of their nodes. */
type Spread = ReadonlyMap<string, number>;

/**
 * Counts the Pods of each controller on each host and in each zone. A cluster may have many controllers (one per
 * Deployment or Job), so only non-zero counts are stored, and no Pod is processed twice.
 */
class Siblings {
  readonly #owners = new Map<string, Map<string, number>>();

  /** Returns the number of a controller's Pods per host and zone; undefined if none is on a node. */
  of(ownerUid: string): Spread | undefined {
    return this.#owners.get(ownerUid);
  }

  podChanged({ host, zoneKey }: NodeInfo, { ownerUid, isEnding }: PodInfo, by: 1 | -1): void {
    if (ownerUid === undefined || isEnding) return;
    const spread = this.#owners.get(ownerUid) ?? new Map<string, number>();
    this.#owners.set(ownerUid, spread);
    for (const domain of [host, zoneKey]) {
      if (domain === undefined) continue;
      const count = (spread.get(domain) ?? 0) + by;
      if (count > 0) spread.set(domain, count);
      else spread.delete(domain);
    }
    if (spread.size === 0) this.#owners.delete(ownerUid);
  }
}

/** The maximum number of domain counts that are kept up to date. Each costs time whenever a Pod changes. */
const COUNTS_MAX = 1024;
const DOMAIN_BYTES = 64;

/** A cache of the domain counts that were recently requested. */
class KeptCounts {
  readonly #kept = new BoundedCache<string, TopologyDomainCounts>({ bytesMax: 256 * MIB, entriesMax: COUNTS_MAX });

  get(counted: TopologyDomainQuery, nodes: Iterable<NodeInfo>, namespaces: NamespaceLabels): TopologyDomainCounts {
    const key = topologyDomainQueryKey(counted);
    const known = this.#kept.get(key);
    if (known !== undefined) return known;
    const counts = new TopologyDomainCounts(counted, nodes, namespaces);
    this.#kept.set(key, counts, counts.domains * DOMAIN_BYTES);
    return counts;
  }

  podChanged(node: NodeInfo, pod: PodInfo, by: 1 | -1): void {
    this.#kept.visit((counts) => counts.podChanged(node, pod, by));
  }

  clear(): void {
    this.#kept.clear();
  }
}
