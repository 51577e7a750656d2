/**
 * Plain descriptions of the states and events of the state machines, for `kontiki why`, `kontiki actors` and the dashboard. JSON keeps
 * the machines' own names. test/base/state-texts.test.ts fails for a state that is missing here. It also runs in browsers.
 */

type Texts = Readonly<Record<string, string>>;

/** Descriptions of states that several kinds share. A kind's own description takes precedence. */
const COMMON: Texts = {
  catchingUp: 'applying changes',
  backingOff: 'retrying a failed write',
  claiming: 'adopting or releasing Pods',
  recording: 'creating a revision',
  settled: 'up to date',
  deleting: 'terminating',
  ending: 'terminating',
};

const REPLICA_SET: Texts = {
  scalingUp: 'creating Pods',
  rampingUp: 'creating Pods in batches',
  scalingDown: 'deleting Pods',
  settled: 'all Pods created',
};
const ENDPOINTS: Texts = { writing: 'updating endpoints' };

/** Descriptions of states by kind. The dashboard's state charts fit about 27 characters. */
const STATES: Readonly<Record<string, Texts>> = {
  Pod: {
    new: 'accepted',
    preparing: 'setting up',
    retrying: 'setup failed',
    initializing: 'initializing',
    running: 'running',
    lost: 'sandbox lost',
    finished: 'finished',
    expiring: 'timing out',
    expired: 'timed out',
    terminating: 'terminating',
    cleaning: 'cleaning up',
    cleaningLater: 'cleanup failed',
    gone: 'deleted',
  },
  Container: {
    waiting: 'waiting',
    creating: 'starting',
    running: 'running',
    failing: 'failed to start',
    backoff: 'waiting to restart',
    killing: 'stopping as unhealthy',
    replacing: 'stopping for an update',
    stopping: 'stopping',
    done: 'terminated',
  },
  CertificateSigningRequest: {
    pending: 'pending',
    reviewing: 'checking for approval',
    signing: 'signing',
    answered: 'decided',
    removing: 'expired',
  },
  CronJob: { acting: 'updating Jobs', running: 'running', waiting: 'scheduled', idle: 'not scheduled' },
  DaemonSet: {
    placing: 'creating or deleting Pods',
    rolling: 'rolling update',
    waiting: 'waiting for Pods',
    idle: 'all Pods available',
  },
  Deployment: {
    claiming: 'adopting ReplicaSets',
    annotating: 'recording the revision',
    creating: 'creating a ReplicaSet',
    renaming: 'resolving a name collision',
    scaling: 'scaling ReplicaSets',
    pruning: 'deleting old ReplicaSets',
    paused: 'paused',
    draining: 'terminating old Pods',
    stalled: 'progress deadline exceeded',
    waiting: 'waiting for Pods',
    complete: 'complete',
  },
  Endpoints: ENDPOINTS,
  HorizontalPodAutoscaler: { looking: 'reading metrics', waiting: 'between metrics checks' },
  Job: {
    counting: 'counting finished Pods',
    scaling: 'creating or deleting Pods',
    waiting: 'back-off after a failure',
    running: 'running',
    suspended: 'suspended',
    ending: 'terminating Pods',
    expiring: 'finished, with a TTL',
    idle: 'finished',
  },
  Namespace: {
    active: 'active',
    emptying: 'deleting content',
    waiting: 'content remaining',
    finalizing: 'removing finalizer',
    finalized: 'finalizers remaining',
  },
  Node: {
    healthy: 'healthy',
    recovering: 'recovering',
    marking: 'setting Ready to Unknown',
    silent: 'silent',
    tainting: 'updating taints',
    markingPods: 'marking Pods not ready',
    evicting: 'evicting Pods',
    removingPods: 'force-deleting Pods',
    suspended: 'evictions suspended',
    held: 'evictions rate-limited',
    notReady: 'not ready',
    shuttingDown: 'shutting down',
    unreachable: 'unreachable',
    tainted: 'unreachable and tainted',
    removed: 'removed or out of service',
  },
  PersistentVolume: { available: 'available', bound: 'bound', released: 'released' },
  PersistentVolumeClaim: {
    pending: 'pending',
    waitingForPod: 'waiting for a Pod',
    binding: 'binding',
    bound: 'bound',
    growing: 'resizing',
    lost: 'lost',
  },
  ReplicaSet: REPLICA_SET,
  ReplicationController: REPLICA_SET,
  ResourceClaim: { pending: 'pending', allocated: 'allocated', releasing: 'deallocating' },
  Service: {
    ...ENDPOINTS,
    serving: 'serving',
    noEndpoints: 'no ready endpoints',
    onlyTerminating: 'only terminating endpoints',
    external: 'alias of an external name',
    awaitingAddress: 'waiting for an address',
    releasingLoadBalancer: 'releasing its address',
    'without Pods': 'no matching Pods',
    'without ready Pods': 'no ready endpoints',
  },
  StatefulSet: {
    scaling: 'creating or deleting Pods',
    updating: 'rolling update',
    waiting: 'waiting for Pods',
    idle: 'all Pods available',
  },
  VolumeAttachment: {
    waiting: 'waiting for the driver',
    attaching: 'attaching',
    settled: 'attached',
    detaching: 'detaching',
    detached: 'detached',
  },
};

/**
 * Descriptions of events whose names are not self-explanatory. A controller's ordinary reconciliation has an empty
 * description.
 */
const EVENTS: Texts = {
  OBSERVED: '',
  derive: 'seen by the kubelet',
  'TIMER.due': 'scheduled check',
  'TIMER.retry': 'next attempt',
  'TIMER.backoff': 'back-off ended',
  'INTENT.FAILED': 'a write failed',
  ALL_DONE: 'all containers terminated',
  CHANGED: 'spec changed',
  DELETE: 'deletion requested',
  START: 'start requested',
  STOP: 'stop requested',
  DONE: 'writes done',
  REFUSED: 'a write failed',
};

/** States that `kontiki why` assigns to an object itself, without querying its controller. */
const STATES_OF_WHY = new Set(['settled', 'without Pods', 'without ready Pods']);

/** Splits a camel-case name into words: `scalingUp` becomes `scaling up`. */
const spaced = (name: string): string => name.replaceAll(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

/**
 * Returns the description of a state, or undefined if the tables have none. A kubelet reports the kind Pod as `pod`.
 */
export const findLifecycleStateText = (kind: string, state: string): string | undefined =>
  STATES[kind === 'pod' ? 'Pod' : kind]?.[state] ?? COMMON[state];

/**
 * Returns the description of a state. An unknown state, reported by a node of another release, is shown by its name.
 */
export const describeLifecycleState = (kind: string, state: string): string =>
  findLifecycleStateText(kind, state) ?? spaced(state);

export const describeStateMachineEvent = (event: string): string =>
  EVENTS[event] ?? event.replaceAll(/[._]/g, ' ').toLowerCase().replace(/\bpod/, 'Pod');

/**
 * Formats the guards that were true in a state machine's last decision, and the resulting actions, using their names in
 * the state chart. Returns '' if there are none.
 */
export function describeStateMachineDecision({
  guards = [],
  actions = [],
}: {
  guards?: string[];
  actions?: string[];
}): string {
  if (guards.length + actions.length === 0) return '';
  return `${guards.length === 0 ? 'no guard held' : guards.join(', ')} → ${actions.join(', ') || 'nothing to do'}`;
}

/**
 * Formats the state of one object in the chain of causes that `kontiki why` prints. The text is already readable,
 * except that a leading state name is replaced by its description.
 */
export function describeCauseChainLinkState(link: {
  kind: string;
  state: string;
  actor?: { state: string } | undefined;
}): string {
  return link.state.replace(/^[^;,]+/, (first) =>
    first === link.actor?.state || STATES_OF_WHY.has(first) ? describeLifecycleState(link.kind, first) : first,
  );
}

/**
 * Formats a state transition of an object of `kind`. A Pod's transitions include those of its containers, with events
 * such as `web.STARTED`.
 */
export function describeLifecycleTransition(
  kind: string,
  transition: {
    event: string;
    from: string;
    to: string;
    lifecycleFrom?: string;
    lifecycleTo?: string;
    cause?: string | undefined;
  },
): string {
  const { event, cause, lifecycleFrom: from = transition.from, lifecycleTo: to = transition.to } = transition;
  const [, container, own = event] = /^([a-z\d-]+)\.(.+)$/.exec(event) ?? [];
  const states = [from, to].filter((state) => state !== '');
  const change = states
    .map((state) => describeLifecycleState(container === undefined ? kind : 'Container', state))
    .join(' → ');
  // Omit the reason if the result would be redundant, as in "failed to start (failed)".
  const reason = cause ?? (own === 'FAILED' && change.includes('failed') ? '' : describeStateMachineEvent(own));
  return `${container === undefined ? '' : `container ${container}: `}${change}${reason === '' ? '' : `  (${reason})`}`;
}

/** The conditions of Kubernetes that tell a fact: neither True nor False is trouble. */
export const NEUTRAL_CONDITIONS: ReadonlySet<string> = new Set(['Unused', 'ScaledToZero', 'EvictionInProgress']);
