/**
 * Runs a workload through the scheduler's own node search, without real nodes or clocks: a Pod arrives, is assigned a
 * node or waits, and finishes. GPUs can be shared, which no kubelet supports, so the usage of each GPU is tracked here.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ExperimentRun, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { createEventTraceHash, type EventTraceHash } from '#src/sim/state-checks.ts';
import type { SchedulerPlugin, SchedulerProfile } from '#actors/scheduler/framework.ts';
import type { NodeInfo } from '#actors/scheduler/node-info.ts';
import { FeasibleNodeSearchState } from '#actors/scheduler/node-result-cache.ts';
import { findBestNode } from '#actors/scheduler/place.ts';
import { buildPodInfo, type PodInfo } from '#actors/scheduler/pod-info.ts';
import { compilePolicy, type PolicyNode, type PolicyPod, type SchedulingPolicy } from '#actors/scheduler/policy.ts';
import { profileOf, profilesWith } from '#actors/scheduler/profiles.ts';
import { SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';
import {
  GpuFragmentationMeter,
  GPU_SHARE_UNITS,
  type GpuRequest,
  type SchedulerWorkload,
  type SchedulerWorkloadNode,
  type SchedulerWorkloadPod,
} from './workload.ts';

/**
 * The node as a policy sees it: a PolicyNode with its GPUs. `requests.gpu` and `allocatable.gpu` are in thousandths of
 * a GPU.
 */
export interface GpuNode extends PolicyNode {
  /** The free capacity of each GPU, in thousandths. */
  readonly gpus: readonly number[];
}
export interface GpuPod extends PolicyPod {
  readonly gpus: GpuRequest;
}

/** A scheduling policy for workload experiments, which can also choose the GPU that a Pod shares on its node. */
export interface GpuSchedulingPolicy extends SchedulingPolicy {
  /** Called before the first Pod. */
  begin?: (workload: {
    /** Free thousandths of a node's GPUs that an average Pod of the workload could not use. */
    fragments: (freeCpu: number, freeGpus: readonly number[]) => number;
  }) => void;
  /** Returns the index of the GPU to use. Without this function, the fullest GPU with enough free capacity is used. */
  gpu?: (pod: GpuPod, node: GpuNode) => number;
}

/** The number of distinct Pod shapes that the scheduler's node search caches. A workload has a few hundred. */
const KINDS_MAX = 1000;
const MODEL_LABEL = 'gpu-model';

interface Waiting {
  info: PodInfo & GpuPod;
  pod: SchedulerWorkloadPod;
}

/** Wraps calls to a policy's functions, so that their random numbers follow the seed. */
type Own = <T>(act: () => T) => T;

export function runSchedulerWorkload(
  run: ExperimentRun,
  workload: SchedulerWorkload,
  exported: unknown,
  own: Own,
): ExperimentRunOutcome {
  const { world, variant, seed } = run;
  const { order = 'arrival', ask = 1 } = world.workload ?? {};
  const values: Record<string, number> = {};
  const waitS: number[] = [];
  let why: string[] = [];
  let endS = 0;
  const trace = createEventTraceHash();
  try {
    const cluster = own(() => new Cluster(workload, exported, variant.settings, trace));
    if (order === 'random') own(() => fill(cluster, workload, { ask, prng: createPrng(seed, 'lab/workload') }));
    else endS = own(() => replay(cluster, workload, waitS));
    Object.assign(values, cluster.measures(endS));
  } catch (error) {
    if (exported === undefined) throw error;
    why = [errorMessageOf(error)];
  }
  return {
    variant: variant.name,
    seed,
    ending: why.length === 0 ? 'measured' : 'broken-rule',
    why,
    values,
    models: ['nodes', 'GPUs', "the scheduler's queue"],
    samples: waitS.length === 0 ? {} : { waitS },
    virtualMs: endS * 1000,
    worldHash: '',
    traceHash: trace.digest(),
  };
}

/**
 * Submits never-ending Pods in random order, until the requests total `ask` times the cluster's GPUs (or its cores, if
 * it has no GPUs).
 */
function fill(cluster: Cluster, { pods }: SchedulerWorkload, { ask, prng }: { ask: number; prng: Prng }): void {
  const { cpu, gpu } = cluster.offered;
  const sizeOf = (pod: SchedulerWorkloadPod): number => (gpu > 0 ? pod.gpus.count * pod.gpus.share : pod.cpu);
  const wanted = ask * (gpu > 0 ? gpu : cpu);
  if (pods.every((pod) => sizeOf(pod) === 0)) return;
  let asked = 0;
  for (let round = 0; ; round += 1) {
    const left = [...pods];
    while (left.length > 0) {
      const at = prng.below(left.length);
      const pod = left[at]!;
      left[at] = left.at(-1)!;
      left.pop();
      asked += sizeOf(pod);
      if (asked > wanted) return;
      if (!cluster.place(cluster.infoOf(pod, `${round}`))) cluster.unplaced += 1;
    }
  }
}

/**
 * Submits Pods at their recorded times. Pods that do not fit wait, and are retried in arrival order when others finish.
 */
function replay(cluster: Cluster, { pods }: SchedulerWorkload, waitS: number[]): number {
  const arrivals = pods.toSorted((a, b) => a.arrivesS - b.arrivesS);
  const ends = new Ends();
  let waiting: Waiting[] = [];
  let nowS = arrivals[0]?.arrivesS ?? 0;
  const began = nowS;
  const start = ({ info, pod }: Waiting): boolean => {
    if (!cluster.place(info)) return false;
    waitS.push(nowS - pod.arrivesS);
    // A Pod that had to wait still runs for as long as it did in the trace.
    if (pod.endsS < Infinity) ends.add(nowS + pod.endsS - pod.arrivesS, info);
    return true;
  };
  let next = 0;
  const lastS = arrivals.at(-1)?.arrivesS ?? 0;
  while (next < arrivals.length || ends.nextS < Infinity) {
    const arrival = arrivals[next];
    const atS = Math.min(arrival?.arrivesS ?? Infinity, ends.nextS);
    // After the last arrival the cluster only empties: that time is not measured.
    cluster.pass(Math.min(atS, lastS) - Math.min(nowS, lastS));
    nowS = atS;
    if (ends.nextS <= atS) {
      while (ends.nextS <= atS) cluster.end(ends.take());
      const refused = new Set<string>();
      waiting = waiting.filter((one) => {
        const kind = `${one.pod.cpu} ${one.pod.memoryMib} ${one.pod.gpus.count} ${one.pod.gpus.share} ${one.pod.models.join()}`;
        if (refused.has(kind)) return true;
        const isPlaced = start(one);
        if (!isPlaced) refused.add(kind);
        return !isPlaced;
      });
      continue;
    }
    next += 1;
    const one = { info: cluster.infoOf(arrival!, ''), pod: arrival! };
    if (!start(one)) waiting.push(one);
  }
  cluster.unplaced = waiting.length;
  return lastS - began;
}

/** A binary heap of the upcoming Pod completions, earliest first. */
class Ends {
  readonly #heap: { atS: number; info: PodInfo & GpuPod }[] = [];

  get nextS(): number {
    return this.#heap[0]?.atS ?? Infinity;
  }

  add(atS: number, info: PodInfo & GpuPod): void {
    const heap = this.#heap;
    let at = heap.push({ atS, info }) - 1;
    for (let up = (at - 1) >> 1; at > 0 && heap[up]!.atS > atS; up = (at - 1) >> 1) {
      [heap[at], heap[up]] = [heap[up]!, heap[at]!];
      at = up;
    }
  }

  take(): PodInfo & GpuPod {
    const heap = this.#heap;
    const first = heap[0]!;
    const last = heap.pop()!;
    if (heap.length > 0) heap[0] = last;
    for (let at = 0; ;) {
      const left = 2 * at + 1;
      const right = 2 * at + 2;
      let least = at;
      if (left < heap.length && heap[left]!.atS < heap[least]!.atS) least = left;
      if (right < heap.length && heap[right]!.atS < heap[least]!.atS) least = right;
      if (least === at) return first.info;
      [heap[at], heap[least]] = [heap[least]!, heap[at]!];
      at = least;
    }
  }
}

const RESOURCES = ['cpu', 'memory', 'gpu'] as const;

class Cluster {
  readonly offered = { cpu: 0, memory: 0, gpu: 0 };
  unplaced = 0;
  readonly #snapshot = new SchedulerSnapshot();
  readonly #profile: SchedulerProfile;
  readonly #search: FeasibleNodeSearchState;
  readonly #policy: GpuSchedulingPolicy | undefined;
  readonly #fragments: GpuFragmentationMeter;
  readonly #used = { cpu: 0, memory: 0, gpu: 0 };
  /** The node of each Pod, and which of the node's GPUs it uses. */
  readonly #places = new Map<PodInfo, { node: GpuNode & NodeInfo; gpus: readonly number[] }>();
  readonly #nodes: (GpuNode & NodeInfo)[] = [];
  /** The used resources, the fragmentation and the nodes without Pods, each integrated over time. */
  readonly #over = { cpu: 0, memory: 0, gpu: 0, fragments: 0, freeNodes: 0, seconds: 0 };

  readonly #trace: EventTraceHash;

  constructor(
    { nodes, pods }: SchedulerWorkload,
    exported: unknown,
    settings: ExperimentRun['variant']['settings'],
    trace: EventTraceHash,
  ) {
    this.#trace = trace;
    this.#fragments = new GpuFragmentationMeter(pods);
    const { schedulerName, percentageOfNodesToScore = 0 } = settings;
    const { cpuWeight: cpu = 1, memoryWeight: memory = 1, gpuWeight: gpu = 0 } = settings;
    const profiles = profilesWith({ cpu: Number(cpu), memory: Number(memory), gpu: Number(gpu) });
    const name = typeof schedulerName === 'string' ? schedulerName : undefined;
    let profile = profileOf(name, profiles);
    if (exported !== undefined) {
      const { begin, gpu: choice, ...policy } = exported as GpuSchedulingPolicy;
      profile = compilePolicy(policy);
      this.#policy = { ...policy, ...(choice === undefined ? {} : { gpu: choice }) };
      begin?.({ fragments: (freeCpu, freeGpus) => this.#fragments.of(freeCpu, freeGpus) });
    }
    if (profile === undefined) throw new Error(`there is no profile ${name}`);
    this.#profile = { ...profile, filters: [...profile.filters, sharedGpus] };
    this.#search = new FeasibleNodeSearchState({
      percentageOfNodesToScore: Number(percentageOfNodesToScore),
      kindsMax: KINDS_MAX,
    });
    for (const node of nodes) {
      this.#snapshot.setNode(nodeOf(node));
      const info = this.#snapshot.node(node.name);
      if (info === undefined) continue;
      this.#nodes.push(Object.assign(info, { gpus: Array<number>(node.gpus).fill(GPU_SHARE_UNITS) }));
      for (const resource of RESOURCES) this.offered[resource] += info.allocatable[resource] ?? 0;
    }
  }

  infoOf(pod: SchedulerWorkloadPod, round: string): PodInfo & GpuPod {
    return Object.assign(buildPodInfo(podOf(pod, round)), { gpus: pod.gpus });
  }

  /** Places a Pod. Returns false if no node can take it now. */
  place(info: PodInfo & GpuPod): boolean {
    const found = findBestNode(info, this.#snapshot, this.#profile, this.#search).node as
      | (GpuNode & NodeInfo)
      | undefined;
    if (found === undefined) return false;
    const gpus = this.#gpusFor(info, found);
    for (const at of gpus) (found.gpus as number[])[at]! -= info.gpus.share;
    this.#places.set(info, { node: found, gpus });
    this.#snapshot.place(info, found.name);
    this.#trace.text(`${info.key} ${found.name} ${gpus.join()}`);
    for (const resource of RESOURCES) this.#used[resource] += info.requests[resource] ?? 0;
    return true;
  }

  end(info: PodInfo & GpuPod): void {
    const place = this.#places.get(info);
    if (place === undefined) return;
    this.#places.delete(info);
    for (const at of place.gpus) (place.node.gpus as number[])[at]! += info.gpus.share;
    this.#snapshot.removePod(info.key);
    for (const resource of RESOURCES) this.#used[resource] -= info.requests[resource] ?? 0;
  }

  /** Accumulates the current state for a duration of `seconds`. */
  pass(seconds: number): void {
    if (seconds <= 0) return;
    for (const resource of RESOURCES) this.#over[resource] += seconds * this.#used[resource];
    this.#over.fragments += seconds * this.#inFragments();
    this.#over.freeNodes += seconds * this.#nodes.reduce((free, { pods }) => free + Number(pods.length === 0), 0);
    this.#over.seconds += seconds;
  }

  /** Returns the measures averaged over the elapsed time, or for the current state if no time has elapsed. */
  measures(overS: number): Record<string, number> {
    if (overS === 0 || this.#over.seconds === 0) this.pass(1);
    const part = (amount: number, offered: number): number => (100 * amount) / this.#over.seconds / offered;
    const { cpu, memory, gpu } = this.offered;
    return {
      ...(gpu > 0 ? { gpuAllocated: part(this.#over.gpu, gpu), gpuFragments: part(this.#over.fragments, gpu) } : {}),
      cpuAllocated: part(this.#over.cpu, cpu),
      memoryAllocated: part(this.#over.memory, memory),
      unplacedPods: this.unplaced,
      freeNodes: this.#over.freeNodes / this.#over.seconds,
    };
  }

  #inFragments(): number {
    return this.#nodes.reduce(
      (sum, { gpus, allocatable, used }) =>
        gpus.length === 0 ? sum : sum + this.#fragments.of((allocatable['cpu'] ?? 0) - (used['cpu'] ?? 0), gpus),
      0,
    );
  }

  #gpusFor(pod: PodInfo & GpuPod, node: GpuNode & NodeInfo): readonly number[] {
    const { count, share } = pod.gpus;
    if (count === 0) return [];
    const able = [...node.gpus.keys()].filter((at) => node.gpus[at]! >= share);
    if (share < GPU_SHARE_UNITS && this.#policy?.gpu !== undefined) {
      const chosen = this.#policy.gpu(pod, node);
      if (!able.includes(chosen))
        throw new Error(
          `the policy's 'gpu(…)' is ${String(chosen)}; it must be one of ${able.join(', ')}, which have enough`,
        );
      return [chosen];
    }
    return able.sort((a, b) => node.gpus[a]! - node.gpus[b]! || a - b).slice(0, count);
  }
}

/** A filter for shared GPUs: a node may have enough free capacity in total, but not on any single GPU. */
const sharedGpus: SchedulerPlugin = {
  name: 'SharedGpus',
  remembered: ['filter'],
  filter: (pod) => {
    const { count, share } = (pod as PodInfo & GpuPod).gpus;
    if (count === 0) return undefined;
    const refusal = { reasons: ['Insufficient gpu'], unresolvable: false };
    return {
      refuse(node) {
        let able = 0;
        for (const free of (node as GpuNode & NodeInfo).gpus) if (free >= share) able += 1;
        return able >= count ? undefined : refusal;
      },
    };
  },
};

function nodeOf({ name, cpu, memoryMib, gpus, model }: SchedulerWorkloadNode): Node {
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name, labels: model === '' ? {} : { [MODEL_LABEL]: model } },
    status: {
      allocatable: {
        cpu: `${cpu}m`,
        memory: `${memoryMib}Mi`,
        ...(gpus > 0 ? { gpu: `${gpus * GPU_SHARE_UNITS}` } : {}),
      },
    },
  } as Node;
}

function podOf({ name, cpu, memoryMib, gpus, models }: SchedulerWorkloadPod, round: string): Pod {
  const requests = {
    cpu: `${cpu}m`,
    memory: `${memoryMib}Mi`,
    ...(gpus.count > 0 ? { gpu: `${gpus.count * gpus.share}` } : {}),
  };
  const terms = [{ matchExpressions: [{ key: MODEL_LABEL, operator: 'In', values: [...models] }] }];
  const nodeAffinity = { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: terms } };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: `${name}${round === '' ? '' : `-${round}`}`, namespace: 'default' },
    spec: {
      containers: [{ name: 'main', image: '', resources: { requests } }],
      ...(models.length === 0 ? {} : { affinity: { nodeAffinity } }),
    },
  } as unknown as Pod;
}
