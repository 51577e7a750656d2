/**
 * Finds the rules of admission that a restore itself changes, so that its dry runs prove nothing about them: a webhook that the
 * restored namespace serves, and a policy whose parameters are in it.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type {
  ValidatingAdmissionPolicy,
  ValidatingAdmissionPolicyBinding,
  ValidatingWebhook,
  ValidatingWebhookConfiguration,
} from '#src/api/objects/admission.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import type { Service } from '#src/api/objects/service.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { Client } from '#src/client/client.ts';
import { type AdmissionOperation, requireBuiltInKind } from '#src/server/registry/admission/attributes.ts';
import { matchesAdmissionRule } from '#src/server/registry/admission/match.ts';
import { formatStoredObjectTitle, type ObjectWithKind } from './namespace.ts';
import type { AdmissionRefusal } from './restore-admission.ts';
import type { RestoreStep } from './restore-steps.ts';
import { activePodsByWorkload, stoppedTitlesOf } from './workloads.ts';

const POD = requireBuiltInKind('', 'v1', 'pods');
const VOLUME = requireBuiltInKind('', 'v1', 'persistentvolumes');

interface RestoredNamespace {
  client: Client;
  namespace: string;
  live: readonly ObjectWithKind[];
}

interface PlannedWrite {
  operation: AdmissionOperation;
  kind: ApiKind;
  title: string;
  object: KubeObject | undefined;
}

/** Returns a refusal for each webhook that loses all its Pods or its Service, and that a write of the restore needs. */
export async function findStoppedWebhooks(
  steps: readonly RestoreStep[],
  { client, namespace, live }: RestoredNamespace,
): Promise<AdmissionRefusal[]> {
  const webhooks = (await listRules<ValidatingWebhookConfiguration>(client, 'webhookconfigurations'))
    .flatMap((one) => one.webhooks ?? [])
    .filter(
      ({ failurePolicy, clientConfig }) => failurePolicy !== 'Ignore' && clientConfig.service?.namespace === namespace,
    );
  if (webhooks.length === 0) return [];
  const stopped = new Set(steps.flatMap(stoppedTitlesOf));
  const pods = [...activePodsByWorkload(live)].flatMap(([workload, some]) => some.map((pod) => ({ workload, pod })));
  const podWrites = pods
    .filter(({ workload }) => stopped.has(workload))
    .flatMap(({ workload, pod }) =>
      (['DELETE', 'CREATE'] as const).map((operation) => ({
        operation,
        kind: POD,
        title: `the Pods of ${workload}`,
        object: pod,
      })),
    );
  const writes = [...writesOf(steps, live), ...podWrites];
  const own = await client.get(NAMESPACES, namespace);
  return webhooks.flatMap((webhook) => {
    const title = `Service ${webhook.clientConfig.service?.name}`;
    const service = live.find((one) => formatStoredObjectTitle(one) === title)?.object as Service | undefined;
    const matchLabels = service?.spec?.selector;
    const servers = pods
      .filter(({ pod }) => matchLabels && selects({ matchLabels }, pod))
      .map(({ workload }) => workload);
    const lost = [[title], servers].find((some) => some.every((one) => stopped.has(one)))?.[0];
    const write = writes.find((one) => isCalledFor(webhook, one, own));
    if (lost === undefined || write === undefined) return [];
    // The conditions are not evaluated here, and may well exempt this write.
    const isCertain = (webhook.matchConditions ?? []).length === 0;
    const remedy = isCertain
      ? 'set its failurePolicy to Ignore, or exclude this namespace'
      : 'its matchConditions may prevent that, and were not tried';
    const message = `the webhook ${webhook.name} needs ${lost}, which the restore stops; ${remedy}`;
    return { action: `writing ${write.title}`, message, stopsRestore: isCertain };
  });
}

/** Returns a note for each policy with a parameter that the restore writes or deletes. */
export async function describeChangedPolicies(
  steps: readonly RestoreStep[],
  { client, namespace, live }: RestoredNamespace,
): Promise<string[]> {
  const policies = await listRules<ValidatingAdmissionPolicy>(client, 'admissionpolicies');
  if (!policies.some(({ spec }) => spec?.paramKind !== undefined)) return [];
  const bindings = await listRules<ValidatingAdmissionPolicyBinding>(client, 'admissionpolicybindings');
  const writes = writesOf(steps, live);
  return bindings.flatMap(({ spec: { policyName, paramRef } = {} }) => {
    const paramKind = policies.find(({ metadata }) => metadata.name === policyName)?.spec?.paramKind;
    if (paramRef === undefined || (paramRef.namespace ?? namespace) !== namespace) return [];
    const isNamed = (object: KubeObject | undefined): boolean =>
      paramRef.name === undefined ? selects(paramRef.selector, object) : paramRef.name === object?.metadata?.name;
    const write = writes.find(({ kind, object }) => kind.kind === paramKind?.kind && isNamed(object));
    return write === undefined
      ? []
      : `the restore changes ${write.title}, which the policy ${policyName} reads; whether that policy admits the objects and Pods afterwards was not tried`;
  });
}

/** Lists the validating and the mutating kind. They agree in the fields that are read here. */
async function listRules<T extends KubeObject>(client: Client, suffix: string): Promise<T[]> {
  const rules: T[] = [];
  for (const resource of [`validating${suffix}`, `mutating${suffix}`])
    rules.push(...(await client.list<T>({ group: 'admissionregistration.k8s.io', version: 'v1', resource })).items);
  return rules;
}

/** Returns the writes from the first stop of a workload on. */
function writesOf(steps: readonly RestoreStep[], live: readonly ObjectWithKind[]): PlannedWrite[] {
  const objects = new Map(live.map(({ object }) => [object.metadata?.uid, object]));
  return steps.flatMap((step): PlannedWrite[] => {
    if ('item' in step) return [{ ...step.item, operation: step.type === 'create' ? 'CREATE' : 'UPDATE' }];
    if ('target' in step)
      return [
        {
          ...step.target,
          operation: step.type === 'delete' ? 'DELETE' : 'UPDATE',
          object: objects.get(step.target.uid),
        },
      ];
    const isOfVolume = step.type === 'reserve' || step.type === 'park';
    return isOfVolume
      ? [{ operation: 'UPDATE', kind: VOLUME, title: `the volume of ${step.claim}`, object: undefined }]
      : [];
  });
}

const selects = (selector: LabelSelector | undefined, object: KubeObject | undefined): boolean =>
  labelSelectorMatcher(selector ?? {}).matches(object?.metadata?.labels ?? {});

const isCalledFor = (
  webhook: ValidatingWebhook,
  { operation, kind, object }: PlannedWrite,
  namespace: KubeObject,
): boolean =>
  (webhook.rules ?? []).some((rule) => matchesAdmissionRule(rule, kind, { operation, subresource: '' })) &&
  (!kind.namespaced || selects(webhook.namespaceSelector, namespace)) &&
  selects(webhook.objectSelector, object);
