/**
 * Every fault that Kontiki can inject: what it can hit, what it does there, its options, and the evidence that it has
 * acted. The command, `startCluster`, the readers of experiments, their schema and the manual take their lists from here.
 * docs/CONTRIBUTING.md has the steps for a new one. Pure.
 * Read next: fault-request.ts (as users write one), src/node/faults/faults.ts (on a cluster), src/sim/fault-injector.ts.
 */

/** The options of a fault on a running cluster. Each is a field in a file, and a flag of `kontiki fault`. */
export const FAULT_OPTIONS = {
  for: { value: 'TIME', meaning: 'how long the fault lasts, at most 1h; 10s for most kinds' },
  pods: {
    value: 'COUNT',
    default: 'all',
    meaning: "how many of the target's Pods: one, 2, 50%, minority, majority or all",
  },
  by: { value: 'TIME', default: '100ms', meaning: 'the delay, at most 10s' },
  jitter: { value: 'TIME', meaning: 'each delay is up to this much shorter or longer' },
  loss: { value: 'SHARE', default: '50%', meaning: 'the share that is lost, as 25% or 0.25' },
  from: { value: 'TARGET', meaning: 'only the traffic with these Pods, or with these nodes' },
  'from-pods': {
    value: 'COUNT',
    meaning: 'how many of the Pods that `from` names, as for `pods`; by default all',
  },
  'from-namespace': {
    value: 'NAMES',
    meaning: 'the namespaces of the Pods that `from` names, as db,cache; by default the same',
  },
  hosts: { value: 'HOSTS', meaning: 'only the traffic with these, as 192.0.2.7,198.51.100.0/24,example.com:443' },
  direction: {
    value: 'WAY',
    default: 'both',
    meaning: 'the packets that are dropped: both, in (to the target) or out',
  },
  port: { value: 'PORT', meaning: 'only TCP and UDP to or from this port; for HTTP, one of the container' },
  rate: {
    value: 'RATE',
    default: '1mbit',
    meaning: 'the bandwidth: kbit, mbit or gbit; as in tc, kbps and mbps are bytes',
  },
  share: { value: 'SHARE', default: '100%', meaning: 'the share of the requests or packets that is hit' },
  status: { value: 'N', default: '500', meaning: 'the HTTP status of the answer' },
  body: { value: 'TEXT', meaning: 'the body of the answer' },
  path: { value: 'PATH', meaning: 'only requests for this path; a star matches any text' },
  method: { value: 'METHOD', meaning: 'only requests with this method' },
  names: { value: 'NAMES', meaning: 'only lookups of these names, as db,example.com; a star matches any text' },
  container: { value: 'NAME', meaning: 'only this container; by default all, or for pressure the first' },
  grace: { value: 'TIME', meaning: "replaces the Pod's grace period; 0s deletes it by force" },
  workers: { value: 'N', default: '1', meaning: 'the number of busy processes, at most 16' },
  load: { value: 'SHARE', default: '100%', meaning: 'the share of the time in which each worker is busy' },
  size: { value: 'BYTES', default: '256Mi', meaning: 'the memory to take' },
  undo: { value: 'COMMAND', meaning: 'runs when the fault ends, also after an interruption' },
  seed: { value: 'N', meaning: 'chooses the victims, and the blocks in flight that a power cut keeps' },
  namespace: { value: 'NAME', default: 'default', meaning: 'the namespace of the Pods' },
} as const;
export type FaultOption = keyof typeof FAULT_OPTIONS;

/** What a fault does to one kind of victim on a running cluster. */
export interface FaultUse {
  does: string;
  /** Beside those that choose the victims: `pods`, `seed` and `namespace`. */
  options: readonly FaultOption[];
  /** What its report counts. If there is none of that, the fault has not acted. */
  evidence: string;
  /** The default of `for`, unless it is 10 s. */
  forMs?: number;
  /** The target may also name Pods, and then means their nodes. */
  viaPods?: true;
}

export type MeasuredFaultOption = 'for' | 'by' | 'loss' | 'restart';

export type MeasuredPlace = 'nodes' | 'local';

/** A row has a column for each place where the fault exists. */
export interface FaultRow {
  pods?: FaultUse;
  nodes?: FaultUse;
  command?: FaultUse;
  /** Its meaning for a simulated node, and in a measurement. */
  simulated?: string;
  /** Its options in a measurement. */
  measured?: readonly MeasuredFaultOption[];
  /** Where a measurement lacks its primitives, and refuses it: on whole simulated nodes, or on real ones. */
  notMeasuredOn?: readonly MeasuredPlace[];
  /** It does something even if it lasts no time, as a crash is then a quick restart. */
  actsAtOnce?: true;
  /** Its victim still helps to make a majority. */
  keepsVote?: true;
  /** Its meaning in a story on Kontiki's own controllers, and in one on a user's operator. */
  story?: string;
  operator?: string;
}

const PEERS = ['from', 'from-pods', 'from-namespace'] as const;

const ROWS = {
  kill: {
    pods: {
      does: 'SIGKILL for all processes; with `for`, the containers stay down',
      options: ['for', 'container'],
      evidence: 'processes killed',
      forMs: 0,
    },
    nodes: {
      does: "SIGKILL for the node's process; its Pods keep running",
      options: ['for'],
      evidence: 'the process killed',
    },
    measured: ['for'],
    actsAtOnce: true,
    operator: 'the operator is killed after a write',
    simulated: 'the process dies at once; its links close',
  },
  power: {
    pods: {
      does: 'unsynced writes are lost, and the Pod starts over; with `for`, it stays down and silent',
      options: ['for', 'seed'],
      evidence: 'processes killed, blocks lost',
      forMs: 0,
    },
    nodes: { does: 'the same as `lose`', options: ['for'], evidence: 'processes killed', forMs: 60_000 },
    measured: ['for'],
    actsAtOnce: true,
    simulated: 'the power goes: what was not synced is lost, and nobody is told',
  },
  pause: {
    pods: { does: 'all processes are frozen', options: ['for', 'container'], evidence: 'processes frozen' },
    nodes: { does: "the node's process is frozen", options: ['for'], evidence: 'the process frozen' },
    measured: ['for'],
    simulated: 'the process stands still, as after SIGSTOP',
  },
  delete: {
    pods: {
      does: 'as `kubectl delete pod`; ends when the Pod is gone',
      options: ['grace'],
      evidence: 'the Pod is gone',
    },
  },
  rollout: {
    pods: {
      does: 'as `kubectl rollout restart`; ends when all Pods are replaced',
      options: [],
      evidence: 'Pods replaced',
    },
  },
  drain: {
    nodes: {
      does: 'as `kubectl drain`; the node then stays empty, and is uncordoned',
      options: ['for'],
      evidence: 'Pods evicted',
      viaPods: true,
    },
  },
  lose: {
    nodes: {
      does: 'the node dies with its Pods and its volumes, and nobody is told',
      options: ['for'],
      evidence: 'processes killed',
      forMs: 60_000,
      viaPods: true,
    },
  },
  isolate: {
    pods: {
      does: 'no packet passes, also in open connections',
      options: ['for', ...PEERS, 'hosts', 'direction', 'port'],
      evidence: 'packets dropped',
    },
    nodes: {
      does: 'no message passes between it and other nodes',
      options: ['for', 'from'],
      evidence: 'messages held back',
    },
    measured: ['for'],
    simulated: 'nothing comes to it or from it',
  },
  deaf: {
    nodes: {
      does: 'it gets no message; what it sends arrives',
      options: ['for', 'from'],
      evidence: 'messages held back',
    },
    measured: ['for'],
    simulated: 'nothing comes to it; what it sends arrives',
  },
  mute: {
    nodes: {
      does: 'what it sends is lost; it still gets messages',
      options: ['for', 'from'],
      evidence: 'messages held back',
    },
    measured: ['for'],
    simulated: 'nothing comes from it; what is sent to it arrives',
  },
  cut: {
    nodes: { does: 'the targets cannot reach each other', options: ['for'], evidence: 'messages held back' },
    measured: ['for'],
    simulated: 'two members cannot reach each other',
  },
  split: {
    nodes: {
      does: 'the targets reach each other, and no other node',
      options: ['for'],
      evidence: 'messages held back',
    },
    measured: ['for'],
    simulated: 'the members are divided into two groups that cannot reach each other',
  },
  bridge: { measured: ['for'], simulated: 'the members are divided into two groups, and one member reaches both' },
  'slow-link': {
    pods: {
      does: 'packets to the Pod arrive later',
      options: ['for', 'by', 'jitter', ...PEERS, 'hosts'],
      evidence: 'packets delayed',
    },
    nodes: {
      does: 'messages to and from it arrive later',
      options: ['for', 'by', 'jitter', 'from'],
      evidence: 'messages delayed',
    },
    measured: ['for', 'by'],
    keepsVote: true,
    simulated: 'what it sends and gets is late, by `by`',
  },
  'lossy-link': {
    pods: {
      does: 'a share of the packets is lost',
      options: ['for', 'loss', ...PEERS, 'hosts', 'direction', 'port'],
      evidence: 'packets dropped',
    },
    nodes: {
      does: 'a share of the messages is lost, and repeated as by TCP',
      options: ['for', 'loss', 'from'],
      evidence: 'messages lost',
    },
    measured: ['for', 'loss'],
    simulated: 'of what it sends and gets the part `loss` is lost',
  },
  'narrow-link': {
    pods: {
      does: 'packets beyond a rate are dropped, so TCP slows down',
      options: ['for', 'rate', ...PEERS, 'hosts', 'direction', 'port'],
      evidence: 'packets metered',
    },
  },
  'corrupt-link': {
    pods: {
      does: 'packets to the Pod are damaged, and fail their checksum',
      options: ['for', 'share', ...PEERS, 'hosts'],
      evidence: 'packets corrupted',
    },
  },
  'duplicate-link': {
    pods: {
      does: 'packets to the Pod arrive twice',
      options: ['for', 'share', ...PEERS, 'hosts'],
      evidence: 'packets duplicated',
    },
  },
  'http-status': {
    pods: {
      does: 'HTTP requests to the Pod get this answer instead of its own',
      options: ['for', 'status', 'body', 'port', 'path', 'method', 'share', ...PEERS],
      evidence: 'requests answered',
    },
  },
  'http-delay': {
    pods: {
      does: 'HTTP requests to the Pod arrive later',
      options: ['for', 'by', 'jitter', 'port', 'path', 'method', 'share', ...PEERS],
      evidence: 'requests delayed',
    },
  },
  'http-abort': {
    pods: {
      does: 'HTTP requests to the Pod get a connection reset',
      options: ['for', 'port', 'path', 'method', 'share', ...PEERS],
      evidence: 'requests aborted',
    },
  },
  'dns-error': {
    pods: {
      does: 'its DNS lookups fail at once, with SERVFAIL',
      options: ['for', 'names'],
      evidence: 'lookups failed',
    },
  },
  'slow-disk': {
    pods: {
      does: 'each request to its claims takes longer',
      options: ['for', 'by', 'share'],
      evidence: 'requests delayed',
    },
    nodes: { does: 'each sync of its Raft log takes longer', options: ['for', 'by'], evidence: 'syncs delayed' },
    measured: ['for', 'by'],
    keepsVote: true,
    simulated: 'each sync takes `by` longer',
  },
  'hung-disk': {
    nodes: { does: 'no sync returns', options: ['for'], evidence: 'syncs held back' },
    measured: ['for', 'restart'],
    actsAtOnce: true,
    simulated: 'the disk does not answer',
  },
  'full-disk': {
    pods: { does: 'its claims have no free space', options: ['for'], evidence: 'bytes taken' },
    nodes: { does: 'each write fails for lack of space', options: ['for'], evidence: 'writes failed' },
    measured: ['for'],
    simulated: 'the disk takes nothing',
  },
  'disk-errors': {
    pods: { does: 'each request to its claims fails', options: ['for', 'share'], evidence: 'requests failed' },
    nodes: {
      does: 'each write fails with an I/O error',
      options: ['for'],
      evidence: "writes failed, or the node's exit",
    },
  },
  'cpu-pressure': {
    pods: {
      does: 'busy processes run in the container, within its limits',
      options: ['for', 'workers', 'load', 'container'],
      evidence: 'processor time used',
    },
  },
  'memory-pressure': {
    pods: {
      does: 'a process takes memory in the container, within its limits',
      options: ['for', 'size', 'container'],
      evidence: 'bytes taken',
    },
  },
  command: {
    command: {
      does: 'your shell command runs on your machine, with `KUBECONFIG`',
      options: ['for', 'undo'],
      evidence: 'exit code 0',
      forMs: 0,
    },
  },
  'clock-jump': {
    measured: ['by'],
    notMeasuredOn: ['local'],
    actsAtOnce: true,
    keepsVote: true,
    simulated: 'the wall clock jumps by `by`',
  },
  transfer: {
    measured: [],
    notMeasuredOn: ['local'],
    actsAtOnce: true,
    keepsVote: true,
    simulated: 'leadership is handed over',
  },
  remove: {
    measured: [],
    notMeasuredOn: ['nodes', 'local'],
    actsAtOnce: true,
    simulated: 'the member is removed from the group',
  },
  'last-heartbeat': {
    measured: ['for'],
    notMeasuredOn: ['nodes', 'local'],
    actsAtOnce: true,
    simulated:
      'the followers get different parts of the last entries, then all a heartbeat, and before the next one the power goes',
  },

  // Faults of stories.
  'leader-change': {
    story: 'other controllers take over',
    operator: 'a new instance takes over, and a write of the old one comes late',
  },
  'refused-write': { story: "a controller's write is refused" },
  'lost-answer': {
    story: 'a controller does not learn the outcome of a write',
    operator: 'a write is applied, and the answer is 504',
  },
  'early-timer': { story: 'time passes while work is pending' },
  'container-crash': { story: 'a container exits with 1' },
  'lost-pod': { story: 'a Pod is deleted' },
  'lost-node': { story: 'a node is switched off' },
  'stale-state': { operator: 'after a restart, the first lists show an older state' },
  'missed-state': { operator: 'a watch skips a brief state and expires' },
  'second-instance': { operator: 'two instances run for a moment' },

  // Only the simulator draws these.
  stop: { simulated: 'the process is told to end, as by SIGTERM: a leader hands over first' },
  'crash-in-call': { simulated: 'the process dies in the middle of a call to its disk' },
  stall: {
    simulated:
      'the process stands still in the middle of a turn: what it found out before may be outdated when it goes on',
  },
  loaded: {
    simulated:
      'the process has other work before every turn: timers, messages and answers of the disk come late, and in order',
  },
  'old-program': { simulated: 'the node runs the release before this one for a while' },
  'power-all': { simulated: 'the power goes on all machines at once' },
  'late-power': {
    simulated: 'the disk is slow, and then the power goes: a promise that was made before its sync is lost',
  },
  'one-way': { simulated: 'deaf or mute, as the seed draws' },
  flapping: { simulated: 'the links of a node are cut and healed again and again' },
  swizzle: { simulated: 'nodes are cut off one after the other, and come back in another order' },
  filter: { simulated: 'messages of one type are lost' },
  'broken-link': { simulated: 'the connection between two nodes breaks, and both notice' },
  'no-snapshots': { simulated: 'no snapshot reaches the node, while small messages pass' },
  'cut-client': { simulated: 'some clients cannot reach a node' },
  'half-open': { simulated: 'one side has lost the connection, and the other is not told' },
  'refused-connects': { simulated: 'the node refuses new connections' },
  unread: { simulated: 'the process does not read what some or all others send' },
  'corrupt-bytes': { simulated: 'bytes change on their way' },
  'no-frame': { simulated: 'a peer sends bytes that are no frame' },
  drift: { simulated: 'the clock runs too fast or too slow' },
  freeze: { simulated: 'the clock stands still, and the process goes on' },
  'freeze-alone': {
    simulated:
      'the node is isolated and its clock stands still: a leader does not learn that it was replaced, and clients still reach it',
  },
  'little-space': { simulated: 'the disk is full after some more bytes' },
  'broken-sync': { simulated: 'a sync fails' },
  'failed-write': { simulated: 'a write fails' },
  'lying-sync': {
    simulated:
      'the disk acknowledges syncs and writes nothing; then the power goes, if a majority has all without this disk',
  },
  'lost-write': {
    simulated: 'one process or all are killed, and one disk has lost a part of the last write that it had acknowledged',
  },
  'bit-flip': { simulated: 'the power goes, and a bit on the disk has changed' },
  misdirected: { simulated: 'the power goes, and a block of the disk holds what belongs elsewhere' },
  'rot-memory': { simulated: 'a byte of the state changes after it was counted into the checksum' },
  'wrong-value': {
    simulated:
      'a byte of the state changes before it is counted into the checksum: only a comparison with another state shows it',
  },
  join: { simulated: 'a new node joins' },
  promote: { simulated: 'a learner becomes a voter' },
  'remove-while-down': { simulated: 'a member whose machine has no power is removed' },
  return: { simulated: 'a member is removed, and asks to join again under its old id' },
  'set-address': { simulated: 'a member gets another address' },
  'set-voters': { simulated: 'several voters change at once, by a joint configuration' },
  'set-version': { simulated: 'the version of commands is set, as before a return to an older program' },
} as const satisfies Record<string, FaultRow>;

export type FaultKind = keyof typeof ROWS;
export const FAULT_TABLE: Readonly<Record<FaultKind, FaultRow>> = ROWS;

export type FaultKindWith<Column extends keyof FaultRow> = {
  [Kind in FaultKind]: Column extends keyof (typeof ROWS)[Kind] ? Kind : never;
}[FaultKind];

/** Lists the kinds that have any of these columns, in the table's order. */
export const faultKindsWith = <Column extends keyof FaultRow>(...columns: Column[]): FaultKindWith<Column>[] =>
  Object.entries(ROWS).flatMap(([kind, row]) =>
    columns.some((column) => column in row) ? [kind as FaultKindWith<Column>] : [],
  );

export type MeasuredFaultKind = FaultKindWith<'measured'>;

export const faultKindsMeasuredOn = (place: MeasuredPlace): MeasuredFaultKind[] =>
  faultKindsWith('measured').filter((kind) => FAULT_TABLE[kind].notMeasuredOn?.includes(place) !== true);
