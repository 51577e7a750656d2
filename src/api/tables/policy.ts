/** Tables of limits, budgets, classes and flow control. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { formatObjectAge } from '../human-duration.ts';
import type { DeviceTaintRule, ResourceClaim, ResourceSlice } from '../objects/devices.ts';
import type { FlowSchema, PriorityLevelConfiguration } from '../objects/flowcontrol.ts';
import type { PodDisruptionBudget, PodGroup, PriorityClass, ResourceQuota, RuntimeClass } from '../objects/policy.ts';
import { AGE_COLUMN, ageCell, defineColumn, defineTablePrinter, NAME_COLUMN, nameCell } from './printer.ts';

export const resourceQuotaPrinter = defineTablePrinter<ResourceQuota>(
  [
    NAME_COLUMN,
    defineColumn('Request', 'What is used, of what may be.'),
    defineColumn('Limit', 'Limits used, of those allowed.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const { hard = {}, used = {} } = object.status ?? {};
    const texts = (limits: boolean): string =>
      Object.keys(hard)
        .sort()
        .filter((name) => name.startsWith('limits.') === limits)
        .map((name) => `${name}: ${used[name] ?? '0'}/${hard[name]}`)
        .join(', ');
    return [nameCell(object), texts(false), texts(true), ageCell(object, nowMs)];
  },
);

export const disruptionBudgetPrinter = defineTablePrinter<PodDisruptionBudget>(
  [
    NAME_COLUMN,
    defineColumn('Min Available', 'Pods that must stay.'),
    defineColumn('Max Unavailable', 'Pods that may go.'),
    defineColumn('Allowed Disruptions', 'Pods that may go now.', 'integer'),
    AGE_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    String(object.spec?.minAvailable ?? 'N/A'),
    String(object.spec?.maxUnavailable ?? 'N/A'),
    object.status?.disruptionsAllowed ?? 0,
    ageCell(object, nowMs),
  ],
);

export const priorityClassPrinter = defineTablePrinter<PriorityClass>(
  [
    NAME_COLUMN,
    defineColumn('Value', 'Priority of its Pods.', 'integer'),
    defineColumn('Global-Default', 'Whether Pods without a class are of it.', 'boolean'),
    AGE_COLUMN,
    defineColumn('PreemptionPolicy', 'Whether its Pods push others out.'),
  ],
  (object, nowMs) => [
    nameCell(object),
    object.value ?? 0,
    object.globalDefault ?? false,
    ageCell(object, nowMs),
    object.preemptionPolicy ?? '',
  ],
);

export const podGroupPrinter = defineTablePrinter<PodGroup>(
  [
    NAME_COLUMN,
    defineColumn('Policy', 'Basic, or Gang: all or nothing.'),
    defineColumn('MinCount', 'Pods of a gang that start together.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const gang = object.spec?.schedulingPolicy?.gang;
    return [nameCell(object), gang ? 'Gang' : 'Basic', gang?.minCount ?? '<none>', ageCell(object, nowMs)];
  },
);

export const runtimeClassPrinter = defineTablePrinter<RuntimeClass>(
  [NAME_COLUMN, defineColumn('Handler', 'How the node runs its Pods.'), AGE_COLUMN],
  (object, nowMs) => [nameCell(object), object.handler ?? '', ageCell(object, nowMs)],
);

export const flowSchemaPrinter = defineTablePrinter<FlowSchema>(
  [
    NAME_COLUMN,
    defineColumn('PriorityLevel', 'Where its requests go.'),
    defineColumn('MatchingPrecedence', 'Lower is looked at first.'),
    defineColumn('DistinguisherMethod', 'What tells its flows apart.'),
    AGE_COLUMN,
    defineColumn('MissingPL', 'Whether its priority level is missing.'),
  ],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.priorityLevelConfiguration?.name ?? '',
    object.spec?.matchingPrecedence ?? 0,
    object.spec?.distinguisherMethod?.type ?? '<none>',
    ageCell(object, nowMs),
    object.status?.conditions?.find(({ type }) => type === 'Dangling')?.status ?? '?',
  ],
);

export const priorityLevelPrinter = defineTablePrinter<PriorityLevelConfiguration>(
  [
    NAME_COLUMN,
    defineColumn('Type', 'Exempt or Limited.'),
    defineColumn('NominalConcurrencyShares', 'Its share of the requests at once.'),
    defineColumn('Queues', 'Number of its queues.'),
    defineColumn('HandSize', 'Queues that one flow is dealt.'),
    defineColumn('QueueLengthLimit', 'Requests that wait in one queue at most.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const limited = object.spec?.limited;
    const queuing = limited?.limitResponse?.queuing;
    return [
      nameCell(object),
      object.spec?.type ?? '',
      limited?.nominalConcurrencyShares ?? '<none>',
      queuing?.queues ?? '<none>',
      queuing?.handSize ?? '<none>',
      queuing?.queueLengthLimit ?? '<none>',
      ageCell(object, nowMs),
    ];
  },
);

export const resourceClaimPrinter = defineTablePrinter<ResourceClaim>(
  [NAME_COLUMN, defineColumn('State', 'Where it is in its life.'), AGE_COLUMN],
  (object, nowMs) => {
    const deleted = object.metadata?.deletionTimestamp !== undefined;
    const states = deleted ? ['deleted'] : [];
    if (object.status?.allocation === undefined) states.push(...(deleted ? [] : ['pending']));
    else states.push('allocated', (object.status.reservedFor?.length ?? 0) > 0 ? 'reserved' : '');
    return [nameCell(object), states.filter((state) => state !== '').join(','), ageCell(object, nowMs)];
  },
);

export const resourceSlicePrinter = defineTablePrinter<ResourceSlice>(
  [
    NAME_COLUMN,
    defineColumn('Node', 'Node the devices are at.'),
    defineColumn('Driver', 'Driver of the devices.'),
    defineColumn('Pool', 'Pool they belong to.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.nodeName ?? '<unset>',
    object.spec?.driver ?? '',
    object.spec?.pool?.name ?? '',
    ageCell(object, nowMs),
  ],
);

export const deviceTaintRulePrinter = defineTablePrinter<DeviceTaintRule>(
  [
    NAME_COLUMN,
    defineColumn('Key', 'Key of the taint.'),
    defineColumn('Value', 'Value of the taint.'),
    defineColumn('Effect', 'None, NoSchedule or NoExecute.'),
    defineColumn('TimeAdded', 'Time since the taint was added.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const { key = '', value = '', effect = '', timeAdded } = object.spec?.taint ?? {};
    return [nameCell(object), key, value, effect, formatObjectAge(timeAdded, nowMs), ageCell(object, nowMs)];
  },
);
