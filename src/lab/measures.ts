/** The measures of an experiment. Smaller values are better unless a measure says otherwise. */

export interface MeasureDefinition {
  /** The name on the axis of a plot. */
  label: string;
  unit: string;
  meaning: string;
  better?: 'more';
}

export const EXPERIMENT_MEASURES: Readonly<Record<string, MeasureDefinition>> = {
  failoverMs: {
    label: 'Time to a new leader',
    unit: 'ms',
    meaning: 'from the moment a leader is lost through a fault to the next one, each time',
  },
  unseatedMs: {
    label: 'Time without a leader after an unseating',
    unit: 'ms',
    meaning: "from the moment another member's election ends a working leader's term to the next leader, each time",
  },
  leaderlessMs: { label: 'Time without a leader', unit: 'ms', meaning: 'time of a run in which nobody led a majority' },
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
  },
  writeMs: { label: 'Write latency', unit: 'ms', meaning: 'from a write to its acknowledgement, each' },
  readMs: { label: 'Read latency', unit: 'ms', meaning: 'from a read to its answer, each' },
  writes: { label: 'Acknowledged writes per run', unit: '', meaning: 'writes acknowledged', better: 'more' },
  reads: { label: 'Answered reads per run', unit: '', meaning: 'reads answered', better: 'more' },
  staleReads: {
    label: 'Stale reads per run',
    unit: '',
    meaning: 'reads answered with less than was acknowledged before they began',
  },
  refusedReads: { label: 'Refused reads per run', unit: '', meaning: 'reads that no member answered in 10 s' },
  refusedWrites: { label: 'Refused writes per run', unit: '', meaning: 'writes that no member took in 10 s' },
  unknownWrites: {
    label: 'Writes of unknown outcome per run',
    unit: '',
    meaning: 'writes whose client does not know what became of them',
  },
  messages: { label: 'Messages per run', unit: '', meaning: 'consensus messages that members sent' },
  messagesPerWrite: { label: 'Messages per write', unit: '', meaning: 'consensus messages for each write' },
  bytesPerWrite: { label: 'Traffic per write', unit: 'B', meaning: 'bytes of them, estimated from what they hold' },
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
  },
  lostPods: { label: 'Missing Pods per run', unit: '', meaning: 'Pods that were missing, all times together' },
  mostLostPods: {
    label: 'Most Pods missing at once',
    unit: '',
    meaning: 'the most Pods that were missing at one time',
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
    meaning: 'rollouts that had not finished at the end',
  },
  refusedCreates: {
    label: 'Refused creates per run',
    unit: '',
    meaning: 'creates of controllers that the API refused, as a quota does',
  },
  freeNodes: {
    label: 'Nodes without Pods',
    unit: '',
    meaning: 'nodes that run and have no Pod, on average over the time: they could be switched off',
    better: 'more',
  },
  gpuAllocated: { label: 'Allocated GPUs', unit: '%', meaning: 'GPUs that Pods have, of all', better: 'more' },
  gpuFragments: {
    label: 'Fragmented GPUs',
    unit: '%',
    meaning: 'GPUs that are free, and that a Pod of the workload could not use, of all',
  },
  cpuAllocated: { label: 'Allocated cores', unit: '%', meaning: 'cores that Pods have, of all', better: 'more' },
  memoryAllocated: { label: 'Allocated memory', unit: '%', meaning: 'memory that Pods have, of all', better: 'more' },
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
  'network.jitter': 'Network jitter (ms)',
  'network.loss': 'Message loss (fraction)',
  'disk.sync': 'Duration of a disk sync (ms)',
  'load.valueBytes': 'Size of a value (bytes)',
  'load.writesPerSecond': 'Writes per second',
  'load.readsPerSecond': 'Reads per second',
  'load.writers': 'Waiting writers',
  'load.readers': 'Waiting readers',
  'load.think': 'Pause of a client (ms)',
  'faults.by': 'Size of the fault (ms)',
  'faults.for': 'Duration of the fault (ms)',
  'faults.loss': 'Message loss of the fault (fraction)',
  'pods.cpu': 'Request of a Pod (millicores)',
  duration: 'Duration (ms)',
  warmup: 'Warm-up (ms)',
};

/** Returns the axis label for a measure, with its unit. */
export function measureAxisLabel(measure: string): string {
  const { label = measure, unit = '' } = EXPERIMENT_MEASURES[measure] ?? {};
  return unit === '' ? label : `${label} (${unit === 'B' ? 'bytes' : unit})`;
}

/** Returns the axis label for a varied setting or field. A name without a label is split into its words. */
export function factorAxisLabel(name: string): string {
  const words = name.replaceAll('.', ' ').replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return FACTOR_LABELS[name] ?? words.charAt(0).toUpperCase() + words.slice(1);
}
