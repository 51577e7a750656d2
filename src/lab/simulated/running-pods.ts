/** Measures how many Pods of an experiment run, and for how long some are missing. */
import type { SimWorld } from '#src/sim/clock.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import type { SimNode } from '#src/sim/node.ts';

/** The nodes of a cluster, or of several. */
export interface PodMeterNodes {
  readonly world: SimWorld;
  readonly nodes: readonly SimNode[];
  /** Checks that run after every event. */
  readonly checks: { push(check: () => void): unknown };
  /** Returns true if no other node can reach this node. */
  isCutOff(node: SimNode): boolean;
}

/** If a cluster has agents, only they run Pods. */
export const podHostsOfCluster = ({ world, nodes, agents, checks, network }: SimCluster): PodMeterNodes => ({
  world,
  nodes: agents.length > 0 ? agents : nodes,
  checks,
  isCutOff: ({ name }) =>
    nodes.length + agents.length > 1 &&
    [...nodes, ...agents].every((other) => other.name === name || network.fabric.isCut(other.name, name)),
});

/** Counts running Pods. Pods on an isolated node are excluded, because nobody can reach them. */
export class RunningPodMeter {
  readonly #hosts: PodMeterNodes;
  readonly #wanted: number;
  /** The duration of each episode in which Pods were missing. */
  readonly replacedMs: number[] = [];
  readonly gaps: [number, number][] = [];
  /** The number of missing Pods, summed over all episodes. */
  lost = 0;
  /** The largest number of Pods that were missing at one time. */
  most = 0;
  /** The largest number of surplus Pods: an isolated node keeps running Pods that were replaced elsewhere. */
  doubled = 0;
  missingMs = 0;
  /** The time in which nodes ran without a Pod, summed over all nodes. */
  #freeMs = 0;
  #free = 0;
  #beganMs = 0;
  #fewest = 0;
  #sinceMs: number | undefined;
  #lastMs = 0;
  #missing = 0;
  #isOn = false;

  constructor(hosts: PodMeterNodes, wanted: number) {
    this.#hosts = hosts;
    this.#wanted = wanted;
  }

  running(reachable = true): number {
    let count = 0;
    for (const node of this.#hosts.nodes) {
      if (reachable && this.#hosts.isCutOff(node)) continue;
      for (const { state } of node.engine.containers.values()) if (state.state === 'running') count += 1;
    }
    return count;
  }

  get freeNodes(): number {
    return this.#freeMs / Math.max(1, this.#lastMs - this.#beganMs);
  }

  values(): Record<string, number> {
    return {
      lostPods: this.lost,
      mostLostPods: this.most,
      doubledPods: this.doubled,
      missingPodSeconds: this.missingMs / 1000,
    };
  }

  begin(): void {
    this.#isOn = true;
    this.#beganMs = this.#hosts.world.nowMs();
    this.#lastMs = this.#beganMs;
    this.#free = this.#countFree();
    this.#hosts.checks.push(() => this.#sample());
  }

  end(): void {
    this.#sample();
    this.#isOn = false;
    if (this.#sinceMs !== undefined) this.#close();
  }

  #sample(): void {
    if (!this.#isOn) return;
    const nowMs = this.#hosts.world.nowMs();
    this.missingMs += this.#missing * (nowMs - this.#lastMs);
    this.#freeMs += this.#free * (nowMs - this.#lastMs);
    this.#free = this.#countFree();
    this.#lastMs = nowMs;
    this.#missing = Math.max(0, this.#wanted - this.running());
    this.doubled = Math.max(this.doubled, this.running(false) - this.#wanted);
    if (this.#missing > 0) {
      this.#sinceMs ??= nowMs;
      this.#fewest = Math.max(this.#fewest, this.#missing);
    } else if (this.#sinceMs !== undefined) this.#close();
  }

  #close(): void {
    const nowMs = this.#hosts.world.nowMs();
    const sinceMs = this.#sinceMs ?? nowMs;
    this.replacedMs.push(nowMs - sinceMs);
    this.gaps.push([sinceMs, nowMs]);
    this.lost += this.#fewest;
    this.most = Math.max(this.most, this.#fewest);
    this.#fewest = 0;
    this.#sinceMs = undefined;
  }

  #countFree(): number {
    const isFree = ({ process, engine }: SimNode): boolean =>
      process?.stage === 'running' && ![...engine.containers.values()].some(({ state }) => state.state === 'running');
    return this.#hosts.nodes.filter(isFree).length;
  }
}
