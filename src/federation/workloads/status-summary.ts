/** Aggregates the statuses of an object's copies, by the rules of its kind. */

type Status = Record<string, unknown>;

/** The status of an object's copy in one cluster. */
interface CopyStatus {
  cluster: string;
  status: Status;
  /** True if the cluster has acted on the newest version of the object. */
  isObserved: boolean;
}

type Summary = (copies: CopyStatus[]) => Status;

/** Sums the given counters over all copies. Counters that are 0 are omitted, as the controllers do. */
function sums(copies: CopyStatus[], fields: string[]): Status {
  const added = fields.map((field): [string, number] => [
    field,
    copies.reduce((sum, { status }) => sum + (typeof status[field] === 'number' ? status[field] : 0), 0),
  ]);
  return Object.fromEntries(added.filter(([, sum]) => sum > 0));
}

const counted =
  (...fields: string[]): Summary =>
  (copies) =>
    sums(copies, fields);

const REPLICAS = ['replicas', 'readyReplicas', 'availableReplicas'];

interface Condition {
  type: string;
  status: string;
}

const conditionsOf = ({ status }: CopyStatus): Condition[] => (status['conditions'] as Condition[] | undefined) ?? [];
const isTrue = (copy: CopyStatus, type: string): boolean =>
  conditionsOf(copy).some((one) => one.type === type && one.status === 'True');

const times = (copies: CopyStatus[], field: string): string[] =>
  copies.flatMap(({ status }) => (typeof status[field] === 'string' ? [status[field]] : [])).toSorted();

function ofJob(copies: CopyStatus[]): Status {
  const failed = copies.find((one) => isTrue(one, 'Failed'));
  const isComplete = copies.length > 0 && copies.every((one) => isTrue(one, 'Complete'));
  // A Job's final condition is copied together with the interim condition that precedes it, because in Kubernetes a Job
  // never has the final condition alone.
  const endOf = (copy: CopyStatus | undefined, ...types: string[]): Condition[] =>
    copy === undefined ? [] : conditionsOf(copy).filter(({ type }) => types.includes(type));
  const complete = endOf(isComplete ? copies[0] : undefined, 'SuccessCriteriaMet', 'Complete');
  const starts = times(copies, 'startTime');
  const ends = times(copies, 'completionTime');
  return {
    ...sums(copies, ['active', 'succeeded', 'failed']),
    conditions: failed === undefined ? complete : endOf(failed, 'FailureTarget', 'Failed'),
    ...(starts.length === copies.length && starts[0] !== undefined ? { startTime: starts[0] } : {}),
    ...(ends.length === copies.length && isComplete ? { completionTime: ends.at(-1) } : {}),
  };
}

function addresses(copies: CopyStatus[]): Status {
  const all = copies.flatMap(
    ({ status }) => (status['loadBalancer'] as { ingress?: object[] } | undefined)?.ingress ?? [],
  );
  const texts = [...new Set(all.map((one) => JSON.stringify(one)))].toSorted();
  return { loadBalancer: texts.length === 0 ? {} : { ingress: texts.map((text): unknown => JSON.parse(text)) } };
}

/**
 * Aggregates phases: the result is the first phase in `order` that any copy is in. The parameter `silent` is the phase
 * assumed for a copy that reports none.
 */
const phase =
  (order: string[], silent: string): Summary =>
  (copies) => {
    const has = new Set(copies.map(({ status }) => (status['phase'] as string | undefined) ?? silent));
    return { phase: order.find((one) => has.has(one)) ?? silent };
  };

const SUMMARIES: Record<string, Summary> = {
  Deployment: counted(...REPLICAS, 'updatedReplicas', 'unavailableReplicas'),
  ReplicaSet: counted(...REPLICAS, 'fullyLabeledReplicas'),
  StatefulSet: counted(...REPLICAS, 'currentReplicas', 'updatedReplicas'),
  DaemonSet: counted(
    'currentNumberScheduled',
    'desiredNumberScheduled',
    'numberAvailable',
    'numberMisscheduled',
    'numberReady',
    'numberUnavailable',
    'updatedNumberScheduled',
  ),
  Job: ofJob,
  CronJob: (copies) => ({
    active: copies.flatMap(({ status }) => (status['active'] as unknown[] | undefined) ?? []),
    ...last(copies, 'lastScheduleTime'),
    ...last(copies, 'lastSuccessfulTime'),
  }),
  Pod: phase(['Failed', 'Pending', 'Running', 'Succeeded'], 'Pending'),
  Service: addresses,
  Ingress: addresses,
  PersistentVolumeClaim: phase(['Lost', 'Pending', 'Bound'], 'Pending'),
  PodDisruptionBudget: counted('currentHealthy', 'desiredHealthy', 'disruptionsAllowed', 'expectedPods'),
};

function last(copies: CopyStatus[], field: string): Status {
  const latest = times(copies, field).at(-1);
  return latest === undefined ? {} : { [field]: latest };
}

/** The aggregated status of an object's copies; undefined for kinds whose status has no meaning across clusters. */
export function aggregateCopyStatuses(kind: string, copies: CopyStatus[], generation: number): Status | undefined {
  const summary = SUMMARIES[kind];
  if (summary === undefined) return undefined;
  const observed = copies.length > 0 && copies.every((one) => one.isObserved) ? { observedGeneration: generation } : {};
  return { ...observed, ...summary(copies) };
}
