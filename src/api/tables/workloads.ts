/** Tables of apps, batch and core's workloads. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { formatHumanDuration, formatObjectAge } from '../human-duration.ts';
import { controllerOf, isConditionTrue } from '../object.ts';
import type { CronJob, Job } from '../objects/jobs.ts';
import type {
  ControllerRevision,
  DaemonSet,
  Deployment,
  PodTemplate,
  ReplicaSet,
  ReplicationController,
  StatefulSet,
} from '../objects/workloads.ts';
import { formatLabels } from '../selectors.ts';
import {
  AGE_COLUMN,
  ageCell,
  CONTAINERS_COLUMN,
  containerTableCells,
  defineColumn,
  defineTablePrinter,
  IMAGES_COLUMN,
  NAME_COLUMN,
  nameCell,
  podTemplateTableCells,
  SELECTOR_COLUMN,
  selectorCell,
} from './printer.ts';

export const deploymentPrinter = defineTablePrinter<Deployment>(
  [
    NAME_COLUMN,
    defineColumn('Ready', 'Pods that are ready, of those wanted.'),
    defineColumn('Up-to-date', 'Pods that are of the current template.'),
    defineColumn('Available', 'Pods that have been ready for minReadySeconds.'),
    AGE_COLUMN,
    CONTAINERS_COLUMN,
    IMAGES_COLUMN,
    SELECTOR_COLUMN,
  ],
  (deployment, nowMs) => {
    const status = deployment.status ?? {};
    return [
      nameCell(deployment),
      `${status.readyReplicas ?? 0}/${deployment.spec?.replicas ?? 0}`,
      status.updatedReplicas ?? 0,
      status.availableReplicas ?? 0,
      ageCell(deployment, nowMs),
      ...podTemplateTableCells(deployment.spec?.template, deployment.spec?.selector),
    ];
  },
);

const REPLICA_COLUMNS = [
  NAME_COLUMN,
  defineColumn('Desired', 'Pods that are wanted.', 'integer'),
  defineColumn('Current', 'Pods that exist.', 'integer'),
  defineColumn('Ready', 'Pods that are ready.', 'integer'),
  AGE_COLUMN,
  CONTAINERS_COLUMN,
  IMAGES_COLUMN,
  SELECTOR_COLUMN,
];

export const replicaSetPrinter = defineTablePrinter<ReplicaSet>(REPLICA_COLUMNS, (replicaSet, nowMs) => {
  return [
    nameCell(replicaSet),
    replicaSet.spec?.replicas ?? 0,
    replicaSet.status?.replicas ?? 0,
    replicaSet.status?.readyReplicas ?? 0,
    ageCell(replicaSet, nowMs),
    ...podTemplateTableCells(replicaSet.spec?.template, replicaSet.spec?.selector),
  ];
});

export const podTemplatePrinter = defineTablePrinter<PodTemplate>(
  [
    NAME_COLUMN,
    defineColumn('Containers', 'Names of the containers in the template.'),
    defineColumn('Images', 'Images of the containers in the template.'),
    defineColumn('Pod Labels', 'Labels of the Pods made from it.'),
  ],
  (object) => [
    nameCell(object),
    ...containerTableCells(object.template),
    formatLabels(object.template?.metadata?.labels) || '<none>',
  ],
);

export const replicationControllerPrinter = defineTablePrinter<ReplicationController>(
  REPLICA_COLUMNS,
  (object, nowMs) => [
    nameCell(object),
    object.spec?.replicas ?? 0,
    object.status?.replicas ?? 0,
    object.status?.readyReplicas ?? 0,
    ageCell(object, nowMs),
    ...podTemplateTableCells(object.spec?.template, { matchLabels: object.spec?.selector ?? {} }),
  ],
);

export const statefulSetPrinter = defineTablePrinter<StatefulSet>(
  [
    NAME_COLUMN,
    defineColumn('Ready', 'Pods that are ready, of those wanted.'),
    AGE_COLUMN,
    CONTAINERS_COLUMN,
    IMAGES_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    `${object.status?.readyReplicas ?? 0}/${object.spec?.replicas ?? 0}`,
    ageCell(object, nowMs),
    ...containerTableCells(object.spec?.template),
  ],
);

export const daemonSetPrinter = defineTablePrinter<DaemonSet>(
  [
    NAME_COLUMN,
    defineColumn('Desired', 'Nodes that are to run its Pod.', 'integer'),
    defineColumn('Current', 'Nodes that run its Pod and are to.', 'integer'),
    defineColumn('Ready', 'Nodes whose Pod is ready.', 'integer'),
    defineColumn('Up-to-date', 'Nodes whose Pod is of the current template.', 'integer'),
    defineColumn('Available', 'Nodes whose Pod has been ready for minReadySeconds.', 'integer'),
    defineColumn('Node Selector', 'Labels of the nodes it is for.'),
    AGE_COLUMN,
    CONTAINERS_COLUMN,
    IMAGES_COLUMN,
    SELECTOR_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    object.status?.desiredNumberScheduled ?? 0,
    object.status?.currentNumberScheduled ?? 0,
    object.status?.numberReady ?? 0,
    object.status?.updatedNumberScheduled ?? 0,
    object.status?.numberAvailable ?? 0,
    formatLabels(object.spec?.template?.spec?.nodeSelector) || '<none>',
    ageCell(object, nowMs),
    ...podTemplateTableCells(object.spec?.template, object.spec?.selector),
  ],
);

export const controllerRevisionPrinter = defineTablePrinter<ControllerRevision>(
  [
    NAME_COLUMN,
    defineColumn('Controller', 'Whose revision it is.'),
    defineColumn('Revision', 'Its number.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const owner = controllerOf(object);
    const group = owner?.apiVersion.includes('/') === true ? `.${owner.apiVersion.split('/')[0]}` : '';
    const controller = owner === undefined ? '<none>' : `${owner.kind}${group}`.toLowerCase() + `/${owner.name}`;
    return [nameCell(object), controller, object.revision ?? 0, ageCell(object, nowMs)];
  },
);

export const jobPrinter = defineTablePrinter<Job>(
  [
    NAME_COLUMN,
    defineColumn('Status', 'Where the Job is in its life.'),
    defineColumn('Completions', 'Pods that succeeded, of those wanted.'),
    defineColumn('Duration', 'How long it ran, or has run.'),
    AGE_COLUMN,
    CONTAINERS_COLUMN,
    IMAGES_COLUMN,
    SELECTOR_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    jobStatus(object),
    jobCompletions(object),
    jobDuration(object, nowMs),
    ageCell(object, nowMs),
    ...podTemplateTableCells(object.spec?.template, object.spec?.selector),
  ],
);

function jobStatus(object: Job): string {
  const conditions = object.status?.conditions;
  if (isConditionTrue(conditions, 'Complete')) return 'Complete';
  if (isConditionTrue(conditions, 'Failed')) return 'Failed';
  if (object.metadata?.deletionTimestamp !== undefined) return 'Terminating';
  const others = ['Suspended', 'FailureTarget', 'SuccessCriteriaMet'];
  return others.find((type) => isConditionTrue(conditions, type)) ?? 'Running';
}

function jobCompletions(object: Job): string {
  const succeeded = object.status?.succeeded ?? 0;
  const { completions, parallelism = 0 } = object.spec ?? {};
  if (completions !== undefined) return `${succeeded}/${completions}`;
  return parallelism > 1 ? `${succeeded}/1 of ${parallelism}` : `${succeeded}/1`;
}

function jobDuration(object: Job, nowMs: number): string {
  const { startTime, completionTime } = object.status ?? {};
  if (startTime === undefined) return '';
  return formatHumanDuration(
    (completionTime === undefined ? nowMs : Date.parse(completionTime)) - Date.parse(startTime),
  );
}

export const cronJobPrinter = defineTablePrinter<CronJob>(
  [
    NAME_COLUMN,
    defineColumn('Schedule', 'When it runs, in cron form.'),
    defineColumn('Timezone', 'Of the schedule.'),
    defineColumn('Suspend', 'Whether no further Jobs are made.', 'boolean'),
    defineColumn('Active', 'Jobs that are running.', 'integer'),
    defineColumn('Last Schedule', 'Time since a Job was made last.'),
    AGE_COLUMN,
    CONTAINERS_COLUMN,
    IMAGES_COLUMN,
    SELECTOR_COLUMN,
  ],
  (object, nowMs) => {
    const spec = object.spec;
    const last = object.status?.lastScheduleTime;
    const template = spec?.jobTemplate?.spec;
    return [
      nameCell(object),
      spec?.schedule ?? '',
      spec?.timeZone ?? '<none>',
      spec?.suspend === undefined ? '<unset>' : spec.suspend ? 'True' : 'False',
      object.status?.active?.length ?? 0,
      last === undefined ? '<none>' : formatObjectAge(last, nowMs),
      ageCell(object, nowMs),
      ...containerTableCells(template?.template),
      selectorCell(template?.selector),
    ];
  },
);
