/**
 * Caches the filter and score results of each node for equivalent Pods, until the node changes. Between two Pods
 * usually only one node has changed, and only that node is re-evaluated. Only plugins that allow it are cached
 * (Plugin.remembered).
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { NodeFilter, NodeFilterFailure, NodeScore, SchedulerProfile } from './framework.ts';
import type { NodeInfo, NodeVersionTable } from './node-info.ts';
import { podEquivalenceKey, type PodInfo } from './pod-info.ts';
import type { SchedulerSnapshot } from './snapshot.ts';

/**
 * A node on which preemption would make room: the victims, and the number of them that violate a PodDisruptionBudget.
 */
export interface PreemptionCandidate {
  readonly node: NodeInfo;
  readonly victims: readonly PodInfo[];
  readonly violations: number;
  /** The highest priority among the victims. */
  readonly highest: number;
  readonly sum: number;
  /** The earliest start time among the highest-priority victims. */
  readonly oldest: string;
}

export interface SchedulerPluginRejection {
  readonly failure: NodeFilterFailure;
  /** The plugin that rejected the node. */
  readonly by: string;
}

interface Asked<T> {
  name: string;
  weight: number;
  rule: T;
}

/** The default number of Pod equivalence classes that are cached. The least recently used is evicted first. */
const KINDS_MAX = 16;
/** The memory that one equivalence class uses per node. */
const NODE_BYTES = 64;
/** The maximum number of distinct rejections (such as combinations of missing resources) per equivalence class. */
const ANSWERS_MAX = 4_096;

export class NodeResultCache {
  /** The names of the only nodes that can run a Pod of this equivalence class. */
  readonly only: readonly string[] | undefined;
  readonly #filters: Asked<NodeFilter>[] = [];
  readonly #scores: Asked<NodeScore>[] = [];
  readonly #board: NodeVersionTable;
  /** The version of each node, by slot, for which the cached results are valid. */
  #askedAt = new Float64Array(0);
  /** The filter result of each node, by slot: 0 if the Pod fits, otherwise an index into `#answers`. */
  #codes = new Uint16Array(0);
  #points = new Float64Array(0);
  /**
   * The scores by node slot for a Pod that is restricted to named nodes, as DaemonSet Pods are. For such a Pod, a table
   * of all nodes would cost more than it saves.
   */
  readonly #pointsOfFew = new Map<number, number>();
  readonly #answers: (SchedulerPluginRejection | undefined)[] = [undefined];
  readonly #candidates: (PreemptionCandidate | undefined)[] = [];
  /** The version of each node, by slot, for which its preemption candidate is valid. */
  #triedAt = new Float64Array(0);

  constructor(pod: PodInfo, snapshot: SchedulerSnapshot, profile: SchedulerProfile) {
    this.#board = snapshot.board;
    for (const plugin of profile.filters) {
      const rule = plugin.remembered?.includes('filter') === true ? plugin.filter?.(pod, snapshot) : undefined;
      if (rule === undefined) continue;
      this.#filters.push({ name: plugin.name, weight: 0, rule });
      this.only ??= rule.only;
    }
    for (const { plugin, weight } of profile.scores) {
      const rule = plugin.remembered?.includes('score') === true ? plugin.score?.(pod, snapshot, []) : undefined;
      if (rule !== undefined) this.#scores.push({ name: plugin.name, weight, rule });
    }
  }

  /** Runs the filters without reading or writing the cache, for trials on a temporarily modified node. */
  ask(node: NodeInfo): SchedulerPluginRejection | undefined {
    for (const { name, rule } of this.#filters) {
      const failure = rule.refuse?.(node);
      if (failure !== undefined) return { failure, by: name };
    }
    return undefined;
  }

  /**
   * Iterates over all nodes from index `from` and calls `use` for each feasible one, until it returns false. For the
   * other nodes it reads only numeric tables. `counts` has the number of nodes for each result code.
   */
  scan(
    { nodes, slots }: Pick<SchedulerSnapshot, 'nodes' | 'slots'>,
    from: number,
    use: (node: NodeInfo) => boolean,
  ): { asked: number; counts: number[] } {
    const { versions } = this.#board;
    const counts: number[] = [0];
    let askedAt = this.#askedAt;
    let codes = this.#codes;
    let asked = 0;
    for (let at = from; asked < slots.length; at += 1) {
      if (at === slots.length) at = 0;
      asked += 1;
      const slot = slots[at] as number;
      if (askedAt[slot] !== versions[slot]) {
        this.#learn(nodes[at] as NodeInfo);
        [askedAt, codes] = [this.#askedAt, this.#codes];
      }
      const code = codes[slot] as number;
      if (code !== 0) counts[code] = (counts[code] ?? 0) + 1;
      else if (!use(nodes[at] as NodeInfo)) break;
    }
    return { asked, counts };
  }

  answerOf(code: number): SchedulerPluginRejection | undefined {
    return this.#answers[code];
  }

  /** Returns the cached rejection of the node in this slot. */
  refusalAt(slot: number): NodeFilterFailure | undefined {
    return this.#answers[this.#codes[slot] ?? 0]?.failure;
  }

  /** Returns a node's filter result, and re-evaluates the node only if it has changed. */
  of(node: NodeInfo): SchedulerPluginRejection | undefined {
    const { slot } = node;
    if (this.only !== undefined) {
      const answer = this.ask(node);
      if (answer === undefined) this.#pointsOfFew.set(slot, this.#score(node));
      return answer;
    }
    if (this.#askedAt[slot] !== this.#board.versions[slot]) this.#learn(node);
    return this.#answers[this.#codes[slot] ?? 0];
  }

  /** Returns the weighted score of a node that has just passed the filters in the method `of`. */
  pointsOf(slot: number): number {
    return (this.only === undefined ? this.#points[slot] : this.#pointsOfFew.get(slot)) ?? 0;
  }

  /**
   * Returns true if the cached result of `candidateAt` is valid, because the node has not changed since preemption was
   * tried on it.
   */
  isTried(slot: number): boolean {
    return this.#triedAt[slot] === this.#board.versions[slot];
  }

  candidateAt(slot: number): PreemptionCandidate | undefined {
    return this.#candidates[slot];
  }

  setCandidate(slot: number, candidate: PreemptionCandidate | undefined): void {
    if (slot >= this.#triedAt.length) this.#triedAt = grown(this.#triedAt, new Float64Array(Math.max(64, 2 * slot)));
    while (this.#candidates.length <= slot) this.#candidates.push(undefined);
    this.#candidates[slot] = candidate;
    this.#triedAt[slot] = this.#board.versions[slot] ?? 0;
  }

  #learn(node: NodeInfo): void {
    const { slot } = node;
    if (slot >= this.#askedAt.length) {
      const length = Math.max(64, 2 * slot);
      this.#askedAt = grown(this.#askedAt, new Float64Array(length));
      this.#points = grown(this.#points, new Float64Array(length));
      this.#codes = grown(this.#codes, new Uint16Array(length));
    }
    const answer = this.ask(node);
    this.#codes[slot] = answer === undefined ? 0 : this.#codeOf(answer);
    this.#points[slot] = answer === undefined ? this.#score(node) : 0;
    this.#askedAt[slot] = node.version;
  }

  #score(node: NodeInfo): number {
    let points = 0;
    for (const { weight, rule } of this.#scores) points += weight * rule.score(node);
    return points;
  }

  #codeOf(answer: SchedulerPluginRejection): number {
    const known = this.#answers.findIndex((one) => one?.failure === answer.failure && one.by === answer.by);
    if (known >= 0) return known;
    if (this.#answers.length >= ANSWERS_MAX)
      throw new Error(`the rule ${answer.by} has more than ${ANSWERS_MAX} reasons`);
    return this.#answers.push(answer) - 1;
  }
}

function grown<T extends Float64Array | Uint16Array>(from: T, to: T): T {
  to.set(from);
  return to;
}

/** The state of a search through the nodes, from which the next search resumes. */
export class FeasibleNodeSearchState {
  /**
   * The node index at which the last search for feasible nodes ended. The next search begins there, so that all nodes
   * are considered over time.
   */
  next = 0;
  /** The number of nodes checked so far, as a measure of the work done. */
  asked = 0;
  readonly percentageOfNodesToScore: number;
  readonly #kinds: BoundedCache<string, NodeResultCache>;

  /** Raise `kindsMax` for workloads with many different Pod shapes. Each cached shape costs a few numbers per node. */
  constructor({ percentageOfNodesToScore = 0, kindsMax = KINDS_MAX } = {}) {
    this.percentageOfNodesToScore = percentageOfNodesToScore;
    this.#kinds = new BoundedCache({ bytesMax: 256 * MIB, entriesMax: 2 * kindsMax });
  }

  answersFor(pod: PodInfo, snapshot: SchedulerSnapshot, profile: SchedulerProfile): NodeResultCache {
    const key = `${profile.name} ${podEquivalenceKey(pod)}`;
    const known = this.#kinds.get(key);
    if (known !== undefined) return known;
    const made = new NodeResultCache(pod, snapshot, profile);
    if (made.only === undefined) this.#kinds.set(key, made, snapshot.nodes.length * NODE_BYTES);
    return made;
  }
}
