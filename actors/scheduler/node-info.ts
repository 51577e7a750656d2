/** The scheduler's view of a node: its capacity, and the Pods that are on it or assumed to be. */
import { isMachineDegraded } from '#src/api/machine-conditions.ts';
import type { Node, Taint } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { HOSTNAME_LABEL, ZONE_LABEL } from '#src/api/well-known.ts';
import {
  addResourceAmounts,
  buildPodInfo,
  nodeAllocatable,
  type PodInfo,
  type ResourceAmounts,
  subtractResourceAmounts,
} from './pod-info.ts';
import type { LabelValues } from './selection.ts';

/**
 * Stores the versions and Pod counts of all nodes of a snapshot in contiguous arrays. Otherwise a scan of thousands of
 * nodes for the one that changed would incur a CPU cache miss for each.
 */
export class NodeVersionTable {
  #changes = 0;
  /** The version of each node, by slot. */
  versions = new Float64Array(1);
  podCounts = new Int32Array(1);

  /** Gives a node a new version, unique among all versions of all nodes in this table, and updates its Pod count. */
  touch(slot: number, pods: number): void {
    this.#changes += 1;
    this.versions[slot] = this.#changes;
    this.podCounts[slot] = pods;
  }

  /** Grows the arrays to hold the slots below `length`. */
  grow(length: number): void {
    if (length <= this.versions.length) return;
    const versionsBefore = this.versions;
    const countsBefore = this.podCounts;
    this.versions = new Float64Array(2 * length);
    this.versions.set(versionsBefore);
    this.podCounts = new Int32Array(2 * length);
    this.podCounts.set(countsBefore);
  }
}

export class NodeInfo {
  readonly name: string;
  /** The node's index in the snapshot's per-node arrays. */
  readonly slot: number;
  readonly #board: NodeVersionTable;
  node: Node;
  labels: LabelValues = {};
  /** The node's topology domain for the hostname label (`HOSTNAME_LABEL`). */
  host = '';
  /** The node's zone as `zone/NAME`, which cannot collide with a host name; undefined if it has no zone. */
  zoneKey: string | undefined;
  /** The taints that prevent Pods without a toleration from being scheduled on the node. */
  barriers: readonly Taint[] = [];
  /** The taints that only lower the node's score. */
  blemishes: readonly Taint[] = [];
  isDegraded = false;
  allocatable: ResourceAmounts = {};
  readonly pods: PodInfo[] = [];
  /** The sum of the requests of the node's Pods. An offered resource is at least 0, so that a policy can compute with it. */
  readonly used: ResourceAmounts = {};
  /** The sum of the requests as used for scoring, with defaults for containers that have none. */
  readonly scored = { cpu: 0, memory: 0 };
  /** The host ports in use, such as `TCP/0.0.0.0/80`, each with its number of users. */
  readonly hostPorts = new Map<string, number>();

  constructor(node: Node, board = new NodeVersionTable(), slot = 0) {
    board.grow(slot + 1);
    board.podCounts[slot] = 0;
    this.#board = board;
    this.slot = slot;
    this.name = node.metadata.name ?? '';
    this.node = node;
    this.update(node);
  }

  /** A number that changes whenever anything in this NodeInfo changes. */
  get version(): number {
    return this.#board.versions[this.slot] ?? 0;
  }

  /** Restores the version after a trial change has been undone. */
  set version(version: number) {
    this.#board.versions[this.slot] = version;
  }

  changed(): void {
    this.#board.touch(this.slot, this.pods.length);
  }

  update(node: Node): void {
    this.changed();
    const taints = node.spec?.taints ?? [];
    this.node = node;
    this.labels = node.metadata.labels ?? {};
    this.host = this.domain(HOSTNAME_LABEL) ?? '';
    const zone = this.labels[ZONE_LABEL];
    this.zoneKey = zone === undefined ? undefined : `zone/${zone}`;
    this.barriers = taints.filter(({ effect }) => effect === 'NoSchedule' || effect === 'NoExecute');
    this.blemishes = taints.filter(({ effect }) => effect === 'PreferNoSchedule');
    this.isDegraded = isMachineDegraded(node);
    this.allocatable = nodeAllocatable(node);
    for (const resource in this.allocatable) this.used[resource] ??= 0;
  }

  add(pod: PodInfo): void {
    this.pods.push(pod);
    this.changed();
    addResourceAmounts(this.used, pod.requests);
    this.scored.cpu += pod.scored.cpu;
    this.scored.memory += pod.scored.memory;
    for (const port of pod.hostPorts) this.hostPorts.set(port, (this.hostPorts.get(port) ?? 0) + 1);
  }

  remove(pod: PodInfo): void {
    const index = this.pods.indexOf(pod);
    if (index < 0) return;
    this.pods.splice(index, 1);
    this.changed();
    subtractResourceAmounts(this.used, pod.requests);
    this.scored.cpu -= pod.scored.cpu;
    this.scored.memory -= pod.scored.memory;
    for (const port of pod.hostPorts) {
      const left = (this.hostPorts.get(port) ?? 0) - 1;
      if (left > 0) this.hostPorts.set(port, left);
      else this.hostPorts.delete(port);
    }
  }

  /** Returns the value of a topology label. The hostname label defaults to the node's name. */
  domain(key: string): string | undefined {
    return this.labels[key] ?? (key === HOSTNAME_LABEL ? this.name : undefined);
  }
}

export function buildNodeInfo(node: Node, pods: readonly Pod[]): NodeInfo {
  const info = new NodeInfo(node);
  for (const pod of pods) info.add(buildPodInfo(pod));
  return info;
}

/** Returns a copy of the node with one more Pod. */
export function nodeInfoWithPod(info: NodeInfo, pod: Pod): NodeInfo {
  const copy = new NodeInfo(info.node);
  for (const there of info.pods) copy.add(there);
  copy.add(buildPodInfo(pod));
  return copy;
}
