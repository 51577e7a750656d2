/** Measures how many Pods of an experiment run, and for how long some are missing. */
import type { RunMeasures } from '#src/lab/measurement/experiment.ts';
import { absentFor } from '#src/lab/measurement/phases.ts';
import type { SimWorld } from '#src/sim/clock.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import type { SimNode } from '#src/sim/node.ts';
import type { PodRange } from '#src/lab/story/pods-story.ts';

/** The nodes of a cluster, or of several. */
export interface PodMeterNodes {
  readonly world: SimWorld;
  readonly nodes: readonly SimNode[];
  /** Checks that run after every event. */
  readonly checks: { push(check: () => void): unknown };
  /** Returns true if no other node can reach this node. */
  isCutOff(node: SimNode): boolean;
  /** Returns true if the node's process works, and none of its links to the servers is cut. */
  isInTouch?(node: SimNode): boolean;
}

/** If a cluster has agents, only they run Pods. */
export const podHostsOfCluster = ({ world, nodes, agents, checks, network }: SimCluster): PodMeterNodes => ({
  world,
  nodes: agents.length > 0 ? agents : nodes,
  checks,
  isCutOff({ name }) {
    const isCut = (other: SimNode): boolean => other.name === name || network.fabric.isCut(other.name, name);
    return nodes.length + agents.length > 1 && nodes.every(isCut) && agents.every(isCut);
  },
  isInTouch: ({ name, process }) =>
    process?.clock.paused === false &&
    nodes.every((server) => !network.fabric.isCut(server.name, name) && !network.fabric.isCut(name, server.name)),
});

/** Counts running Pods. Pods on an isolated node are excluded, because nobody can reach them. */
export class RunningPodMeter {
  readonly #hosts: PodMeterNodes;
  readonly #wanted: number;
  readonly #allowed: (() => PodRange) | undefined;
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
  #endMs = Infinity;

  /** `allowed` is for a Deployment that the experiment changes. What such a change allows is no damage. */
  constructor(hosts: PodMeterNodes, wanted: number, allowed?: () => PodRange) {
    this.#allowed = allowed;
    this.#hosts = hosts;
    this.#wanted = wanted;
  }

  running(): number {
    return this.#countOn((node) => !this.#hosts.isCutOff(node));
  }

  #countOn(isCounted: (node: SimNode) => boolean): number {
    let count = 0;
    for (const node of this.#hosts.nodes)
      if (node.engine.running.size > 0 && isCounted(node)) count += node.engine.running.size;
    return count;
  }

  /**
   * During a change, a deleted Pod runs beside its successor until its node has heard of the deletion. So only the Pods
   * of nodes that cannot hear of it count then.
   */
  #countDoubled(): number {
    const surplus = this.#countOn(() => true) - (this.#allowed?.().most ?? this.#wanted);
    if (surplus <= 0 || this.#allowed === undefined) return surplus;
    return Math.min(
      surplus,
      this.#countOn((node) => this.#hosts.isInTouch?.(node) !== true),
    );
  }

  get freeNodes(): number {
    return this.#freeMs / Math.max(1, this.#endMs - this.#beganMs);
  }

  isSettled(): boolean {
    return this.#sinceMs === undefined;
  }

  /** Call it at the end of the drain. */
  measures(): RunMeasures & { gaps: [number, number][] } {
    this.#sample();
    this.#isOn = false;
    const isOpen = !this.isSettled();
    if (isOpen) this.#close();
    return {
      values: {
        lostPods: this.lost,
        mostLostPods: this.most,
        doubledPods: this.doubled,
        missingPodSeconds: this.missingMs / 1000,
      },
      samples: { replacedMs: this.replacedMs },
      ...(isOpen && { absent: absentFor('replacedMs missingPodSeconds', 'Pods were missing') }),
      gaps: this.gaps.map(([fromMs, toMs]) => [fromMs - this.#beganMs, toMs - this.#beganMs]),
    };
  }

  begin(): void {
    this.#isOn = true;
    this.#beganMs = this.#hosts.world.nowMs();
    this.#lastMs = this.#beganMs;
    this.#free = this.#countFree();
    this.#hosts.checks.push(() => this.#sample());
  }

  /** Ends the window. Pods that are missing now are timed until they run. */
  end(): void {
    this.#sample();
    this.#endMs = this.#lastMs;
    this.#isOn = !this.isSettled();
  }

  #sample(): void {
    if (!this.#isOn) return;
    const nowMs = this.#hosts.world.nowMs();
    this.missingMs += this.#missing * (nowMs - this.#lastMs);
    if (nowMs <= this.#endMs) this.#freeMs += this.#free * (nowMs - this.#lastMs);
    this.#free = this.#countFree();
    this.#lastMs = nowMs;
    this.#missing = Math.max(0, (this.#allowed?.().fewest ?? this.#wanted) - this.running());
    this.doubled = Math.max(this.doubled, this.#countDoubled());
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
    if (nowMs >= this.#endMs) this.#isOn = false;
  }

  #countFree(): number {
    return this.#hosts.nodes.filter((node) => node.engine.running.size === 0 && node.process?.stage === 'running')
      .length;
  }
}
