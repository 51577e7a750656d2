/** Explains what a Pod waits for: a node, its volumes, or one of its containers. */
import { deviceClaimsOf } from '#src/api/device-claims.ts';
import { evictionCauseOf, isEvicted } from '#src/api/evictions.ts';
import { isConditionTrue, findCondition } from '#src/api/object.ts';
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { ContainerStatus, Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isClaimBound, SELECTED_NODE_ANNOTATION, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { explainClaimUsedByOtherPod } from './held-claims.ts';
import type { ActorReport, ExplanationSources, ObjectDiagnosis } from './finding.ts';
import type { ExplainerObjectReader, SchedulingExplanation } from './read-objects.ts';
import {
  containerStartRemedy,
  imagePullRemedy,
  isContainerStartError,
  pullMayNeedLogin,
} from './container-remedies.ts';

const DEFAULT_SCHEDULER = 'default-scheduler';
const WITHOUT_IMAGE = new Set(['ImagePullBackOff', 'ErrImagePull']);

/** Reasons that only mean "in progress". */
const UNDER_WAY = new Set(['ContainerCreating', 'PodInitializing']);

/** Explains a Pod. `said` is the report of the kubelet on the Pod's node. */
export async function explainPodState(
  pod: Pod,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
  sources: ExplanationSources,
): Promise<ObjectDiagnosis> {
  const { metadata, spec, status } = pod;
  const { phase = 'Pending' } = status ?? {};
  if (metadata.deletionTimestamp !== undefined) return await explainEnd(pod, look, said);
  if (phase === 'Succeeded') return { state: phase };
  if (isEvicted(pod)) return explainEviction(pod);
  if (phase === 'Failed') return await withHookFailure(explainFailure(pod), pod, look);
  if (!spec?.nodeName) return await explainPlace(pod, look, sources);
  if (isConditionTrue(status?.conditions, 'Ready')) return { state: 'ready' };
  const silent = await silentNode(spec.nodeName, look);
  if (silent !== undefined) return { state: phase, waitsFor: `node ${spec.nodeName}`, next: silent };
  const held = await explainClaimUsedByOtherPod(pod, look);
  if (held !== undefined) return { state: phase, ...held };
  const trouble = troubleOf(pod);
  if (trouble !== undefined) {
    const finding = { state: phase, ...trouble, ...(await pullSecretTrouble(pod, trouble, look)) };
    return await withHookFailure(finding, pod, look);
  }
  const containers = said?.waitsFor ? `its containers on ${spec.nodeName} (${said.waitsFor})` : undefined;
  return { state: phase, waitsFor: containers ?? gateOf(pod) ?? `the kubelet of ${spec.nodeName}` };
}

async function explainEnd(
  { metadata, spec }: Pod,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const state = 'terminating';
  const node = spec?.nodeName;
  const silent = node ? await silentNode(node, look) : undefined;
  if (silent !== undefined) {
    const waitsFor = `node ${node} to confirm that its containers have stopped`;
    return { state, waitsFor, next: silent };
  }
  const finalizers = metadata.finalizers ?? [];
  if (said === undefined && finalizers.length > 0)
    return { state, waitsFor: `the removal of the finalizers ${finalizers.join(', ')}` };
  if (said?.state.startsWith('cleaning') === true)
    return {
      state,
      waitsFor: `node ${node} to remove its sandbox and unmount its volumes; its containers have stopped`,
    };
  const grace = metadata.deletionGracePeriodSeconds ?? 0;
  return { state, waitsFor: `its containers to stop, for ${grace} s at most` };
}

/** Explains an evicted Pod. Its containers and their logs have been removed, and their exit codes are meaningless. */
function explainEviction(pod: Pod): ObjectDiagnosis {
  const { remedy } = evictionCauseOf(pod);
  const from = `Evicted from node ${pod.spec?.nodeName ?? '?'}`;
  return {
    state: `${from}: ${pod.status?.message?.trim() ?? 'no reason was given'}`,
    remedy: `${remedy}. This Pod does not run again${pod.metadata.ownerReferences?.length ? '; its controller creates a replacement' : ': delete it and create it again'}`,
  };
}

/** A failed postStart hook kills its container, but shows neither in the container's status nor in its logs: only in an Event. */
async function withHookFailure(
  finding: ObjectDiagnosis,
  pod: Pod,
  look: ExplainerObjectReader,
): Promise<ObjectDiagnosis> {
  const containers = [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])];
  if (!containers.some(({ lifecycle }) => lifecycle?.postStart !== undefined)) return finding;
  const failure = await look.warning(pod, 'FailedPostStartHook');
  if (failure === undefined) return finding;
  const remedy = `check \`lifecycle.postStart\`, since a failed hook kills its container (${failure})`;
  return { ...finding, remedy: finding.remedy === undefined ? remedy : `${remedy}; ${finding.remedy}` };
}

function explainFailure({ metadata, spec, status }: Pod): ObjectDiagnosis {
  const ended = (status?.containerStatuses ?? []).find(({ state }) => (state?.terminated?.exitCode ?? 0) !== 0);
  const { exitCode, reason } = ended?.state?.terminated ?? {};
  const why = status?.message ?? status?.reason;
  const last =
    ended === undefined
      ? ''
      : `container ${ended.name} ${FIXED_TEXTS.containerExited} ${exitCode} (${reason ?? 'Error'})`;
  const state = `Failed: ${why ?? (last || 'no reason was given')}`;
  if (ended === undefined) return { state };
  const place = placeOf(metadata, ended.name);
  const { terminated } = ended.state ?? {};
  if (!isContainerStartError(terminated)) return { state, remedy: `\`kubectl logs ${place}\` shows its logs` };
  // A container that never ran has no logs.
  return {
    state: `${state}: ${terminated?.message ?? ''}`,
    remedy: containerStartRemedy(ended, { node: spec?.nodeName ?? '', place }),
  };
}

async function explainPlace(
  pod: Pod,
  look: ExplainerObjectReader,
  sources: ExplanationSources,
): Promise<ObjectDiagnosis> {
  const { metadata, spec, status } = pod;
  const { namespace = '', name = '' } = metadata;
  const state = 'Pending';
  const gates = (spec?.schedulingGates ?? []).map((gate) => gate.name);
  if (gates.length > 0)
    return {
      state,
      waitsFor: `its scheduling gates ${gates.join(', ')}`,
      remedy: 'the controller that set them must remove them',
    };
  const placement = await sources.placement({ namespace, name });
  const said = findCondition(status?.conditions, 'PodScheduled')?.message;
  const hasPlace = (placement?.fits.length ?? 0) > 0;
  for (const claimName of volumeClaimNamesOf(pod)) {
    const claim = await look.find('persistentvolumeclaims', claimName, namespace);
    const what = `claim ${claimName}`;
    // The claim's volume is provisioned on the Pod's node, so only after a node has been selected.
    if (hasPlace && claim?.object.metadata?.annotations?.[SELECTED_NODE_ANNOTATION] === undefined) continue;
    if (claim === undefined) return { state, waitsFor: `${what}, which does not exist`, remedy: `create ${what}` };
    if (!isClaimBound(claim.object as PersistentVolumeClaim)) return { state, waitsFor: what, next: claim };
  }
  const device = hasPlace ? undefined : await missingClaim(pod, look);
  if (device !== undefined) return { state, ...device };
  const scheduler = spec?.schedulerName ?? DEFAULT_SCHEDULER;
  if (scheduler !== DEFAULT_SCHEDULER && said === undefined)
    return {
      state,
      waitsFor: `a scheduler named ${scheduler}, which has not picked it up`,
      remedy: `start that scheduler, or recreate the Pod with \`schedulerName: ${DEFAULT_SCHEDULER}\``,
    };
  const shown = placement === undefined ? undefined : await visible(placement, look);
  return {
    state,
    // The scheduler's last condition is omitted when the per-node reasons are shown, since it only summarizes them.
    waitsFor: hasPlace ? 'the scheduler to bind it' : `a node${said && !shown ? `: ${said}` : ''}`,
    remedy: hasPlace ? undefined : placement?.refused.find(({ remedy }) => remedy !== undefined)?.remedy,
    placement: shown,
  };
}

/**
 * Finds a missing ResourceClaim or ResourceClaimTemplate of a Pod. If no node has the devices, the scheduler reports
 * that itself.
 */
async function missingClaim(
  pod: Pod,
  look: ExplainerObjectReader,
): Promise<Omit<ObjectDiagnosis, 'state'> | undefined> {
  const { namespace = '' } = pod.metadata;
  const templates = new Map(
    (pod.spec?.resourceClaims ?? []).map((one) => [one.name, one.resourceClaimTemplateName ?? '']),
  );
  for (const { name, claim: key } of deviceClaimsOf(pod)) {
    const [type, wanted] =
      key === undefined
        ? ['resourceclaimtemplates', templates.get(name) ?? '']
        : ['resourceclaims', key.slice(key.indexOf('/') + 1)];
    const found = await look.find(type, wanted, namespace);
    if (found === undefined) {
      const what = `${key === undefined ? 'ResourceClaimTemplate' : 'ResourceClaim'} ${wanted}`;
      return { waitsFor: `${what}, which does not exist`, remedy: `create ${what}` };
    }
    const { spec } = found.object as ResourceClaim;
    for (const { exactly, firstAvailable = [] } of (key === undefined ? undefined : spec.devices?.requests) ?? [])
      for (const { deviceClassName } of exactly === undefined ? firstAvailable : [exactly])
        if ((await look.find('deviceclasses', deviceClassName, '')) === undefined)
          return {
            waitsFor: `DeviceClass ${deviceClassName}, which claim ${wanted} asks for and which does not exist`,
            remedy:
              'install the device driver, which creates its classes; `kubectl get deviceclasses` lists the existing ones',
          };
  }
  return undefined;
}

/** Hides node names from a user who may not list Nodes; such a user sees only their number. */
async function visible(placement: SchedulingExplanation, look: ExplainerObjectReader): Promise<SchedulingExplanation> {
  try {
    await look.list('nodes', '');
    return placement;
  } catch {
    const count = ({ length }: readonly string[]) => [length === 1 ? 'one node' : `${length} nodes`];
    return {
      fits: placement.fits.map((fit) => ({ ...fit, node: 'a node' })),
      refused: placement.refused.map((group) => ({ ...group, nodes: count(group.nodes) })),
    };
  }
}

/**
 * Returns the Pod's Node if it is not ready, which explains why the Pod makes no progress. A user who may not read
 * Nodes gets an explanation of the Pod alone.
 */
async function silentNode(name: string, look: ExplainerObjectReader) {
  const node = await look.find('nodes', name, '').catch(() => undefined);
  const conditions = (node?.object as { status?: { conditions?: [] } } | undefined)?.status?.conditions;
  return node === undefined || isConditionTrue(conditions, 'Ready') ? undefined : node;
}

/** Explains the first container that is not running properly, checking init containers first. */
function troubleOf({ metadata, spec, status }: Pod): Omit<ObjectDiagnosis, 'state'> | undefined {
  const inits = (status?.initContainerStatuses ?? []).filter(
    ({ state, ready }) => !ready && state?.running === undefined,
  );
  const running = (status?.initContainerStatuses ?? []).find(({ state, ready }) => !ready && state?.running);
  for (const container of [...inits, ...(status?.containerStatuses ?? [])]) {
    const { waiting } = container.state ?? {};
    if (waiting?.reason === undefined || UNDER_WAY.has(waiting.reason)) continue;
    const last = container.lastState?.terminated;
    const startError = isContainerStartError(last) && last?.message ? `: ${last.message}` : '';
    const ended =
      last === undefined ? '' : `; exited with code ${last.exitCode} (${last.reason ?? 'Error'})${startError}`;
    const node = spec?.nodeName ?? '';
    const message = waiting.message ? `: ${waiting.message}` : '';
    return {
      waitsFor: `container ${container.name}: ${waiting.reason}${message}${ended}`,
      remedy: WITHOUT_IMAGE.has(waiting.reason)
        ? imagePullRemedy(waiting.message ?? '', { image: container.image, node })
        : containerStartRemedy(container, { node, place: placeOf(metadata, container.name) }),
    };
  }
  if (running !== undefined) return { waitsFor: `init container ${running.name} to finish` };
  const unready = (status?.containerStatuses ?? []).find(({ state, ready }) => state?.running && !ready);
  return unready === undefined ? undefined : explainUnready(unready);
}

/** Explains an image pull that fails while one of the Pod's pull Secrets is missing or holds no credentials. */
async function pullSecretTrouble(
  pod: Pod,
  { waitsFor }: Omit<ObjectDiagnosis, 'state'>,
  look: ExplainerObjectReader,
): Promise<Partial<ObjectDiagnosis>> {
  const { metadata, spec, status } = pod;
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  const failed = containers.find(({ state }) => WITHOUT_IMAGE.has(state?.waiting?.reason ?? ''));
  if (failed === undefined) return {};
  const namespace = metadata.namespace ?? '';
  for (const name of (spec?.imagePullSecrets ?? []).flatMap((one) => one.name || [])) {
    if (!(await look.mayGet({ group: '', resource: 'secrets', namespace, name }))) {
      const warning = await look.warning(pod, 'FailedToRetrieveImagePullSecret');
      return warning === undefined ? {} : { waitsFor: `${waitsFor}; ${warning}` };
    }
    const secret = (await look.find('secrets', name, namespace))?.object as Secret | undefined;
    if ((secret?.data?.['.dockerconfigjson'] ?? secret?.data?.['.dockercfg']) !== undefined) continue;
    const create = `\`kubectl create secret docker-registry ${name} -n ${namespace} --docker-server=… --docker-username=… --docker-password=…\``;
    const [flaw, fix] =
      secret === undefined
        ? [
            `does not exist in the namespace ${namespace}`,
            `correct the name in \`imagePullSecrets\`, or create it: ${create}`,
          ]
        : ['has no key .dockerconfigjson', `delete it, and create it with ${create}`];
    return {
      waitsFor: `${waitsFor}; its pull Secret ${name} ${flaw}`,
      ...(pullMayNeedLogin(failed.state?.waiting?.message ?? '', failed.image) ? { remedy: fix } : {}),
    };
  }
  return {};
}

function explainUnready({ name, started }: ContainerStatus): Omit<ObjectDiagnosis, 'state'> {
  const probe = started === false ? 'startup' : 'readiness';
  return {
    waitsFor: `container ${name} to pass its ${probe} probe`,
    remedy: `check its \`${probe}Probe\` and the logs of the container`,
  };
}

function gateOf({ spec, status }: Pod): string | undefined {
  const gate = (spec?.readinessGates ?? []).find((one) => !isConditionTrue(status?.conditions, one.conditionType));
  return gate === undefined ? undefined : `its readiness gate ${gate.conditionType}`;
}

function placeOf({ name = '', namespace = '' }: Pod['metadata'], container: string): string {
  return `${name} -n ${namespace} -c ${container}`;
}
