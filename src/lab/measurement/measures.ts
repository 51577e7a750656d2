/**
 * The metrics ("measures") that an experiment can report, with their units and labels. Smaller values are better unless
 * a measure says otherwise.
 */
import { titleOfStep } from '#src/sim/story/steps.ts';
import type { ExperimentWorld, MeasuredStorySpec } from './experiment.ts';

export interface MeasureDefinition {
  /** The name on the axis of a plot. */
  label: string;
  unit: string;
  meaning: string;
  better?: 'more';
  /** For a measure of episodes, such as outages: the measure that sums them up. */
  total?: string;
}

const OVER_TIME = "as a mean over time; with 'order: random', at the end";

export const EXPERIMENT_MEASURES: Readonly<Record<string, MeasureDefinition>> = {
  failoverMs: {
    label: 'Time to a new leader',
    unit: 'ms',
    meaning: 'from the moment a leader is lost through a fault to the next one, each time',
    total: 'leaderlessMs',
  },
  unseatedMs: {
    label: 'Time without a leader after an unseating',
    unit: 'ms',
    meaning: "from the moment another member's election ends a working leader's term to the next leader, each time",
    total: 'leaderlessMs',
  },
  leaderlessMs: {
    label: 'Time without a leader',
    unit: 'ms',
    meaning: "time within 'duration' in which nobody led a quorum",
  },
  failovers: { label: 'Failovers per run', unit: '', meaning: 'times that the leader was lost through a fault' },
  unseatings: {
    label: 'Unseatings per run',
    unit: '',
    meaning: "times that another member's election ended a working leader's term",
  },
  elections: { label: 'Elections per run', unit: '', meaning: 'terms that were begun' },
  unansweredMs: {
    label: 'Time without an acknowledged write',
    unit: 'ms',
    meaning: 'time in which clients wrote and no write was acknowledged, each time',
    total: 'unavailableMs',
  },
  unavailableMs: {
    label: 'Total time without an acknowledged write',
    unit: 'ms',
    meaning: "the part of unansweredMs that lies within 'duration', summed",
  },
  writeMs: { label: 'Write latency', unit: 'ms', meaning: 'from a write to its acknowledgement, each' },
  readMs: { label: 'Read latency', unit: 'ms', meaning: 'from a read to its answer, each' },
  writesPerSecond: {
    label: 'Throughput of writes',
    unit: '1/s',
    meaning: 'writes acknowledged in a second',
    better: 'more',
  },
  readsPerSecond: { label: 'Throughput of reads', unit: '1/s', meaning: 'reads answered in a second', better: 'more' },
  writes: {
    label: 'Acknowledged writes per run',
    unit: '',
    meaning: "writes acknowledged within 'duration'",
    better: 'more',
  },
  reads: { label: 'Answered reads per run', unit: '', meaning: "reads answered within 'duration'", better: 'more' },
  goodput: {
    label: 'Goodput',
    unit: '1/s',
    meaning: 'writes and reads answered in a second, while their client still waited',
    better: 'more',
  },
  finalGoodput: {
    label: 'Goodput at the end',
    unit: '1/s',
    meaning: "goodput in the last fifth of 'duration'",
    better: 'more',
  },
  sentPerSecond: { label: 'Offered load', unit: '1/s', meaning: 'requests sent in a second, retries included' },
  recoveryMs: {
    label: 'Time until the clients have recovered',
    unit: 'ms',
    meaning: "from the end of the last fault or change of 'load' until no more requests wait than before the first",
  },
  waitingRequests: { label: 'Waiting requests', unit: '', meaning: 'requests whose client waits, as a mean over time' },
  queuedRequests: {
    label: 'Requests in the queues of members',
    unit: '',
    meaning: 'requests that wait for their work or get it, also abandoned ones, in all members, as a mean over time',
  },
  queuedLinkBytes: {
    label: 'Queued on links',
    unit: 'B',
    meaning: 'bytes of the messages that wait for a link or are being sent, in all machines, as a mean over time',
  },
  queuedDiskBytes: {
    label: 'Queued for disks',
    unit: 'B',
    meaning: 'bytes of the writes that have not reached the disk, in all machines, as a mean over time',
  },
  catchUpMs: {
    label: 'Time to catch up',
    unit: 'ms',
    meaning: "from a member's return until it has applied what the others had by then, each time",
  },
  staleReads: {
    label: 'Stale reads per run',
    unit: '',
    meaning: 'reads answered with less than was acknowledged before they began',
  },
  refusedReads: {
    label: 'Refused reads per run',
    unit: '',
    meaning: "reads that no member answered in 10 s, or within their 'timeout' and 'retries'",
  },
  refusedWrites: {
    label: 'Refused writes per run',
    unit: '',
    meaning: "writes that no member took in 10 s, or within their 'retries'",
  },
  unknownWrites: {
    label: 'Writes of unknown outcome per run',
    unit: '',
    meaning: 'writes whose client does not know what became of them',
  },
  messages: { label: 'Messages per run', unit: '', meaning: 'consensus messages that members sent' },
  messagesPerWrite: { label: 'Messages per write', unit: '', meaning: 'consensus messages for each write' },
  bytesPerWrite: { label: 'Traffic per write', unit: 'B', meaning: 'bytes of them, as links encode them' },
  workPerWriteMs: {
    label: 'Work per write',
    unit: 'ms',
    meaning: "processor time of the busiest member's thread for each write; its inverse is the ceiling of throughput",
  },
  leastWorkPerWriteMs: {
    label: 'Work per write at the least busy member',
    unit: 'ms',
    meaning: "processor time of the least busy member's thread for each write",
  },
  missedFaults: {
    label: 'Faults without a victim per run',
    unit: '',
    meaning: 'faults that found no victim, since nobody led',
  },
  idleFaults: {
    label: 'Faults without effect per run',
    unit: '',
    meaning: 'faults that changed nothing: their victim was down, or did nothing that they concern',
  },
  replacedMs: {
    label: 'Time until all Pods run again',
    unit: 'ms',
    meaning: 'from the moment at which Pods are missing until all run again, each time',
    total: 'missingPodSeconds',
  },
  lostPods: {
    label: 'Missing Pods per run',
    unit: '',
    meaning: "those of 'pods' that were missing, all times together",
  },
  mostLostPods: {
    label: 'Most Pods missing at once',
    unit: '',
    meaning: "the most of 'pods' that were missing at one time; a story has fewestReadyPods",
  },
  missingPodSeconds: {
    label: 'Total downtime of Pods',
    unit: 's',
    meaning: 'how long Pods were missing, summed over them',
  },
  rolloutMs: {
    label: 'Duration of a rollout',
    unit: 'ms',
    meaning: 'from a change of the template until all Pods are new and available, each time',
  },
  unfinishedRollouts: {
    label: 'Unfinished rollouts per run',
    unit: '',
    meaning: "rollouts that had not finished long after 'duration'",
  },
  podStartMs: {
    label: 'Start of a Pod',
    unit: 'ms',
    meaning:
      "from the request for one more Pod until the client sees it available; with 'burst', until it sees each Pod ready",
  },
  burstMs: {
    label: 'Duration of a burst',
    unit: 'ms',
    meaning: "from the request for the Pods of a 'burst' until the client sees all available, each time",
  },
  unfinishedStarts: {
    label: 'Unfinished starts per run',
    unit: '',
    meaning: "starts that had not finished long after 'duration'",
  },
  stepMs: {
    label: 'Duration of a step',
    unit: 'ms',
    meaning: "from a change in 'story' until all workloads have converged, each time; stepMs@3 is that of step 3",
  },
  podReadyMs: {
    label: 'Time until a new Pod is ready',
    unit: 'ms',
    meaning: "from a change in 'story' until the client sees a Pod ready that was created since, for each Pod",
  },
  fewestReadyPods: {
    label: 'Fewest ready Pods',
    unit: '',
    meaning: "the fewest Pods of 'story' and its 'setup' that the client saw ready at one time",
  },
  mostPods: {
    label: 'Most Pods at once',
    unit: '',
    meaning: "the most Pods of 'story' and its 'setup' at one time that were neither terminating nor finished",
  },
  unfinishedSteps: {
    label: 'Unfinished steps per run',
    unit: '',
    meaning: "steps of 'story' that had not finished long after 'duration'",
  },
  firstTrafficMs: {
    label: "Time to a Pod's first traffic",
    unit: 'ms',
    meaning: "from the user's write until the first node's rules lead the Service to the Pod, for each Pod",
  },
  storedMs: {
    label: 'Time in stored steps',
    unit: 'ms',
    meaning: 'the part of firstTrafficMs spent on commits, their way to the next actor, and reads, for each Pod',
  },
  storedShare: {
    label: 'Share of stored steps',
    unit: '%',
    meaning: 'storedMs as a part of firstTrafficMs, for each Pod',
  },
  trafficCommits: {
    label: "Commits in a row to a Pod's first traffic",
    unit: '',
    meaning: "commits that followed each other from the user's write to the first traffic, for each Pod",
  },
  rolloutCommits: {
    label: 'Commits in a row in a rollout',
    unit: '',
    meaning: "commits that followed each other from the user's write to the final status, for each rollout",
  },
  missingWaterfalls: {
    label: 'Missing waterfalls per run',
    unit: '',
    meaning: "new Pods without traffic, and Pods or finished rollouts whose way does not lead back to a user's write",
  },
  createdPods: { label: 'Created Pods per run', unit: '', meaning: 'Pods that controllers created' },
  excessPods: {
    label: 'Most Pods beyond the limit',
    unit: '',
    meaning: "the most stored Pods at one time beyond the replicas and the surge of 'pods'; a story has mostPods",
  },
  refusedCreates: {
    label: 'Refused creates per run',
    unit: '',
    meaning: 'creates of controllers that the API refused, as a quota does',
  },
  freeNodes: {
    label: 'Nodes without Pods, mean over time',
    unit: '',
    meaning: 'nodes that run and have no Pod, on average over the time: they could be switched off',
    better: 'more',
  },
  gpuAllocated: {
    label: 'Allocated GPUs, mean over time',
    unit: '%',
    meaning: `GPUs that Pods have, of all, ${OVER_TIME}`,
    better: 'more',
  },
  gpuFragments: {
    label: 'Fragmented GPUs, mean over time',
    unit: '%',
    meaning: `GPUs that are free, and that a Pod of the workload could not use, of all, ${OVER_TIME}`,
  },
  cpuAllocated: {
    label: 'Allocated cores, mean over time',
    unit: '%',
    meaning: `cores that Pods have, of all, ${OVER_TIME}`,
    better: 'more',
  },
  memoryAllocated: {
    label: 'Allocated memory, mean over time',
    unit: '%',
    meaning: `memory that Pods have, of all, ${OVER_TIME}`,
    better: 'more',
  },
  waitS: { label: 'Wait for a node', unit: 's', meaning: 'from the arrival of a Pod until it has a node, each' },
  unplacedPods: { label: 'Unplaced Pods per run', unit: '', meaning: 'Pods that found no node until the end' },
  busy: {
    label: 'Processor use',
    unit: '%',
    meaning: 'processor time of the machine that was in use, by all its processes; of real processes',
  },
  doubledPods: {
    label: 'Most surplus Pods at once',
    unit: '',
    meaning: 'the most Pods that ran beyond those asked for, on nodes that were cut off',
  },
};

/** `busyMs` has the processor time of each member. */
export const measureWork = (busyMs: readonly number[], writes: number): Record<string, number> =>
  writes === 0 || busyMs.length === 0
    ? {}
    : { workPerWriteMs: Math.max(...busyMs) / writes, leastWorkPerWriteMs: Math.min(...busyMs) / writes };

/** Each group of clients has its own latencies, such as `writeMs@europe`. */
export const measuresOfGroups = ({ groups = [] }: { groups?: readonly { name: string }[] }): string[] =>
  groups.flatMap(({ name }) => [`writeMs@${name}`, `readMs@${name}`]);

/** If a story has several changes, each has its own time, such as `stepMs@3`. A `load` is timed only with a `wait`. */
export function measuresOfSteps({ steps }: Pick<MeasuredStorySpec, 'steps'>): { name: string; at: number }[] {
  const timed = steps.flatMap((step, at) => {
    const isTimed = step.do === 'load' ? steps[at + 1]?.do === 'wait' : step.do !== 'sleep' && step.do !== 'wait';
    return isTimed ? { name: `stepMs@${at + 1}`, at } : [];
  });
  return timed.length > 1 ? timed : [];
}

/** `world` has the steps, and tells a workload that has no times, and so no mean over them. */
export function definitionOfMeasure(
  measure: string,
  world?: Pick<ExperimentWorld, 'workload' | 'story'>,
): MeasureDefinition | undefined {
  const [name = '', group] = measure.split('@');
  const found = EXPERIMENT_MEASURES[name];
  if (found && name === 'stepMs' && group !== undefined) {
    const step = world?.story?.steps[Number(group) - 1];
    return { ...found, label: `Duration of step ${group}${step === undefined ? '' : `, ${titleOfStep(step)}`}` };
  }
  if (found && world?.workload?.order === 'random')
    return { ...found, label: found.label.replace(', mean over time', ' at the end') };
  return found && group !== undefined ? { ...found, label: `${found.label} of ${group}` } : found;
}

const needing = (needs: string, measures: string): [string, string][] =>
  measures.split(' ').map((name) => [name, needs]);

/** What a run must be like in order to have a measure. A report says it of each listed measure that has no value. */
export const MEASURE_NEEDS: Readonly<Record<string, string>> = Object.fromEntries([
  ...needing("'tier: consensus' or 'tier: nodes'", 'leaderlessMs failovers unseatings missedFaults'),
  ...needing("a leader that is lost, in 'tier: consensus' or 'tier: nodes'", 'failoverMs unseatedMs'),
  ...needing("'tier: consensus' or 'tier: nodes'; a core must have a number 'term' in 'shown'", 'elections'),
  ...needing("a 'load' with writes", 'writeMs writes writesPerSecond refusedWrites unknownWrites unavailableMs'),
  ...needing("a 'load' whose writes wait for longer than ten trips", 'unansweredMs'),
  ...needing("a 'load'", 'goodput finalGoodput sentPerSecond waitingRequests'),
  ...needing("a 'load', and a fault or one of its 'changes', all of which end within 'duration'", 'recoveryMs'),
  ...needing("'work', in the simulator", 'queuedRequests'),
  ...needing("a 'bandwidth' in 'network'", 'queuedLinkBytes'),
  ...needing("a 'bandwidth' in 'disk'", 'queuedDiskBytes'),
  ...needing("a 'load' with reads", 'readMs reads readsPerSecond staleReads refusedReads'),
  ...needing("'tier: consensus' or 'tier: nodes', in the simulator", 'messages'),
  ...needing("a 'load' with writes, in the simulator", 'messagesPerWrite bytesPerWrite'),
  ...needing("a 'load' with writes, and either 'work' or real nodes on Linux", 'workPerWriteMs leastWorkPerWriteMs'),
  ...needing("a member that misses writes and returns within 'duration', in the simulator", 'catchUpMs'),
  ...needing('a tier with faults', 'idleFaults'),
  ...needing("one of 'pods' that is lost, in 'tier: nodes' or 'tier: federation' of the simulator", 'replacedMs'),
  ...needing(
    "'pods' in 'tier: nodes' or 'tier: federation', in the simulator",
    'lostPods mostLostPods missingPodSeconds doubledPods',
  ),
  ...needing("'pods' in 'tier: nodes', in the simulator", 'excessPods'),
  ...needing("'tier: scheduler', or 'pods' in 'tier: nodes' of the simulator", 'freeNodes'),
  ...needing("'pods' in 'tier: nodes' of the simulator, or a 'story'", 'createdPods'),
  ...needing("a 'story'", 'fewestReadyPods mostPods'),
  ...needing("'pods.rollouts' in 'tier: nodes'", 'rolloutMs unfinishedRollouts'),
  ...needing("'pods.starts' in 'tier: nodes'", 'podStartMs unfinishedStarts'),
  ...needing(
    "'pods.waterfall' in 'tier: nodes'",
    'firstTrafficMs storedMs storedShare trafficCommits missingWaterfalls',
  ),
  ...needing("'pods.waterfall' and 'pods.rollouts' in 'tier: nodes'", 'rolloutCommits'),
  ...needing("'pods.quota' in 'tier: nodes', in the simulator", 'refusedCreates'),
  ...needing("'tier: scheduler'", 'gpuAllocated gpuFragments cpuAllocated memoryAllocated unplacedPods'),
  ...needing("'tier: scheduler' with 'order: arrival'", 'waitS'),
  ...needing("a 'story' with a step that changes something", 'stepMs unfinishedSteps'),
  ...needing("a 'story' with a step that brings new Pods", 'podReadyMs'),
  ...needing("'pods.burst' in 'tier: nodes'", 'burstMs'),
  ...needing('--target local', 'busy'),
]);

export const whatMeasureNeeds = (measure: string): string =>
  MEASURE_NEEDS[measure.replace(/^stepMs@.*/, 'stepMs')] ?? 'answered requests of that kind in that group';

/** The names of settings and fields on the axis of a plot, if they are varied. */
const FACTOR_LABELS: Readonly<Record<string, string>> = {
  tickMs: 'Timer resolution (ms)',
  heartbeatMs: 'Heartbeat interval (ms)',
  electionMs: 'Election timeout (ms)',
  electionSpread: 'Random part of the election timeout (multiples of it)',
  timeoutStretchMax: 'Largest stretch of timeouts (factor)',
  diskHangMs: 'Time until a disk counts as hung (ms)',
  snapshotEntries: 'Entries between snapshots',
  trailingEntries: 'Entries kept behind a snapshot',
  appendBytesMax: 'Largest append message (bytes)',
  uncommittedBytesMax: 'Limit of uncommitted data (bytes)',
  leaseRenewMs: 'Interval of node heartbeats (ms)',
  nodeGraceMs: 'Time until a silent node is not ready (ms)',
  podEvictionMs: 'Time until Pods are evicted (ms)',
  clusterGraceMs: 'Time until a silent cluster is lost (ms)',
  percentageOfNodesToScore: 'Nodes that are scored (%)',
  'network.delay': 'One-way network delay (ms)',
  'network.betweenPlaces': 'One-way delay between places (ms)',
  cacheLagMs: 'Lag of the caches (ms)',
  controllerQps: 'Rate limit of controllers (1/s)',
  imageMegabytes: 'Size of an image (MB)',
  actorLeaseMs: 'Duration of the lease of the actors (ms)',
  'work.message': 'Work for a message (ms)',
  'work.kilobyte': 'Work for 1,000 bytes (ms)',
  'work.request': 'Work for a request (ms)',
  'work.read': 'Work for a read (ms)',
  'work.turn': 'Work for a turn of a process (ms)',
  'work.apply': 'Work for a write at another member (ms)',
  'work.queue': 'Most requests in the queue of a member',
  'network.bandwidth': 'Bandwidth of a machine (Mbit/s)',
  'disk.bandwidth': 'Bandwidth of a disk (MB/s)',
  'load.timeout': 'Timeout of a client (ms)',
  'load.retries': 'Retries of a client',
  'load.backoff': 'First pause before a retry (ms)',
  'network.jitter': 'Network jitter (ms)',
  'network.loss': 'Message loss (fraction)',
  'disk.sync': 'Duration of a disk sync (ms)',
  'load.valueBytes': 'Size of a value (bytes)',
  'load.writesPerSecond': 'Writes per second',
  'load.readsPerSecond': 'Reads per second',
  'load.skew': 'Skew of the keys (Zipf exponent)',
  'load.writers': 'Waiting writers',
  'load.readers': 'Waiting readers',
  'load.think': 'Pause of a client (ms)',
  'faults.by': 'Size of the fault (ms)',
  'faults.for': 'Duration of the fault (ms)',
  'faults.loss': 'Message loss of the fault (fraction)',
  'pods.cpu': 'Request of a Pod (millicores)',
  'pods.burst': 'Pods that start together',
  duration: 'Duration (ms)',
  warmup: 'Warm-up (ms)',
};

/** Returns the axis label for a measure, with its unit. */
export function measureAxisLabel(measure: string, world?: Pick<ExperimentWorld, 'workload' | 'story'>): string {
  const { label = measure, unit = '' } = definitionOfMeasure(measure, world) ?? {};
  return unit === '' ? label : `${label} (${unit === 'B' ? 'bytes' : unit})`;
}

/** Returns the axis label for a varied setting or field. A name without a label is split into its words. */
export function factorAxisLabel(name: string): string {
  const words = name.replaceAll('.', ' ').replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return FACTOR_LABELS[name] ?? words.charAt(0).toUpperCase() + words.slice(1);
}

/** Returns the name of a variant as a legend shows it: `network.betweenPlaces=2ms Paxos` is `between places 2 ms, Paxos`. */
export function legendOf(
  { name, factors }: { name: string; factors: Record<string, string> },
  without?: string,
): string {
  if (Object.keys(factors).length === 0) return name;
  const parts = Object.entries(factors).flatMap(([field, value]) => {
    if (field === without) return [];
    // The file has given this value a name.
    if (!name.includes(`${field}=`)) return value;
    const words = field
      .replace(/^(network|load|pods)\.|Ms$/, '')
      .replaceAll(/\.|(?=[A-Z])/g, ' ')
      .toLowerCase();
    return `${words} ${value.replace(/(?<=\d)(?=[um]?s$)/, ' ')}${field.endsWith('Ms') ? ' ms' : ''}`;
  });
  return parts.join(', ');
}
