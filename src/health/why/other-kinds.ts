/** Explains claims, volumes, Nodes and Namespaces, and any other kind from its conditions and finalizers. */
import {
  brokenPathPeerOf,
  describeBrokenPath,
  MACHINE_DEGRADATIONS,
  type MachineDegradation,
  MACHINE_DEGRADED_CONDITION,
  MACHINE_LOSSES,
  machineDegradationOf,
  machineLossOf,
} from '#src/api/machine-conditions.ts';
import { NEUTRAL_CONDITIONS } from '#src/base/state-texts.ts';
import { deviceClaimsOf } from '#src/api/device-claims.ts';
import { nodePressuresOf } from '#src/api/evictions.ts';
import { NETWORK_UNAVAILABLE_REASONS } from '#src/api/node-problems.ts';
import { findCondition, type ConditionLike, type KubeObject } from '#src/api/object.ts';
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import {
  isClaimBound,
  REPLICATED_VOLUME_DRIVER,
  SELECTED_NODE_ANNOTATION,
  storageClassNameOf,
  volumeClaimNamesOf,
  volumeMismatchReason,
  volumeRefersToClaim,
  waitsForFirstConsumer,
} from '#src/api/volume-binding.ts';
import { UNSCHEDULABLE_TAINT } from '#src/api/well-known.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { explainAutoscaler } from './autoscalers.ts';
import { explainDataBesideClaim } from './data-beside-claim.ts';
import { explainDataProtection } from './data-protection.ts';
import type { ActorReport, ExplanationSources, ObjectDiagnosis, ObjectExplainer } from './finding.ts';
import { explainIngress } from './ingresses.ts';
import { ageMsOf, failure, SETTLE_MS, START_MS, timeOrCreationMs, warning } from './problem.ts';
import { type ExplainerObjectReader, unlessForbidden } from './read-objects.ts';
import { explainClaimDataSource, isQuantityLess } from './snapshots.ts';
import { explainVolumeSpace } from './volume-space.ts';
import { foreignText, ownText, words } from './wording.ts';

export const OTHER_KIND_EXPLAINERS: Readonly<Record<string, ObjectExplainer>> = {
  PersistentVolumeClaim: explainClaim,
  PersistentVolume: explainVolume,
  ResourceClaim: explainDeviceClaim,
  Ingress: explainIngress,
  HorizontalPodAutoscaler: explainAutoscaler,
  Node: explainNode,
  Namespace: explainNamespace,
};

/** Explains a replicated volume. If copies are missing, the state says which, and what data could be lost. */
function explainCopies(volume: PersistentVolume, state: string, sources: ExplanationSources): ObjectDiagnosis {
  const found = sources.copies?.(volume);
  if (found === undefined) return { state };
  const { copies, wanted, loss } = found;
  const whole = copies.filter((copy) => copy.state === 'whole' && copy.isThere);
  if (whole.length >= wanted)
    return { state: `${state}, with replicas on ${whole.map(({ node }) => node).join(' and ')}` };
  const away = copies.filter(({ isThere }) => !isThere).map(({ node }) => node);
  const behind = copies.filter((copy) => copy.state === 'behind' && copy.isThere).map(({ node }) => node);
  const missing = [
    ...(away.length > 0 ? [`${away.join(' and ')} to come back`] : []),
    ...(behind.length > 0 ? [`the replica on ${behind.join(' and ')} to resync`] : []),
    ...(copies.length < wanted ? ['another node with free space'] : []),
  ];
  return {
    state: `${state}; ${loss}`,
    waitsFor: `${missing.join(', ')}: it has ${whole.length} of ${wanted} replicas`,
    remedy:
      away.length > 0
        ? `start ${away.join(' and ')} again; after ${wanted < 3 ? 'two' : '10'} minutes another node gets the replica`
        : undefined,
    // A new copy is filled without anybody's help.
    problem:
      away.length > 0 || copies.length < wanted
        ? warning('MissingCopies', words`it has ${whole.length} of ${wanted} replicas; ${ownText(loss)}`, {
            isAgeUnknown: true,
          })
        : undefined,
  };
}

async function explainClaim(
  claim: PersistentVolumeClaim,
  look: ExplainerObjectReader,
  ...[said, sources]: [ActorReport | undefined, ExplanationSources]
): Promise<ObjectDiagnosis> {
  const { metadata } = claim;
  const namespace = metadata.namespace ?? '';
  const users = async (): Promise<Pod[]> =>
    (await look.list<Pod>('pods', namespace)).filter((pod) => volumeClaimNamesOf(pod).includes(metadata.name ?? ''));
  if (metadata.deletionTimestamp !== undefined) {
    const [user] = await users();
    if (user === undefined) return await explainAnyKind(claim, look, said);
    const waitsFor = `Pod ${user.metadata.name ?? ''}, which uses it, to be deleted`;
    const problem = warning(
      'Terminating',
      words`it has been deleted, and its data goes with Pod ${user.metadata.name ?? ''}`,
    );
    return { state: 'terminating', waitsFor, remedy: 'copy or back up its data before that Pod ends', problem };
  }
  if (isClaimBound(claim)) {
    const bound = await look.find('persistentvolumes', claim.spec?.volumeName ?? '', '').catch(() => undefined);
    const found =
      bound === undefined ? { state: 'Bound' } : explainCopies(bound.object as PersistentVolume, 'Bound', sources);
    const pods = (await unlessForbidden(users())) ?? [];
    const space = await explainVolumeSpace(claim, pods, sources);
    if (space?.problem?.severity === 'bad') return { ...found, ...space, ...remedyWhileGrowing(claim, pods, look) };
    if (found.waitsFor !== undefined) return found;
    const beside = await explainDataBesideClaim(claim, pods, sources);
    if (beside !== undefined) return { ...found, ...beside };
    const risk = space?.problem === undefined ? await explainRisk(claim, look, sources) : undefined;
    return { ...found, ...risk, ...space, ...explainGrowth(claim, pods, look) };
  }
  const finding = await explainUnboundClaim(claim, { look, system: sources.system ?? look, said, users });
  if (finding.waitsFor === FIRST_CONSUMER || ageMsOf(claim, sources.nowMs) < SETTLE_MS) return finding;
  if (finding.problem !== undefined) return finding;
  const event = await look.warning(claim);
  if (event !== undefined) {
    const remedy = 'recreate it with `accessModes`, a size and a `storageClassName` that fit each other';
    return {
      ...finding,
      remedy: finding.remedy ?? remedy,
      problem: failure('Pending', foreignText(event, words`its volume cannot be provisioned`)),
    };
  }
  // While its Pod waits for a node, that is the cause.
  const isDue =
    storageClassNameOf(claim) === '' ||
    (claim.spec?.volumeName ?? '') !== '' ||
    metadata.annotations?.[SELECTED_NODE_ANNOTATION] !== undefined;
  const isLate = isDue && ageMsOf(claim, sources.nowMs) > START_MS;
  return { ...finding, problem: isLate ? failure('Pending', ownText(`it waits for ${finding.waitsFor}`)) : undefined };
}

/** Unprotected data breaks no Pod, so it is said only of the claim itself. Its user may not be allowed to read volumes. */
async function explainRisk(claim: PersistentVolumeClaim, look: ExplainerObjectReader, sources: ExplanationSources) {
  if (sources.focus?.isMounted || sources.protection === undefined) return undefined;
  const bound = await unlessForbidden(
    (sources.system ?? look).find('persistentvolumes', claim.spec?.volumeName ?? '', ''),
  );
  return bound && (await explainDataProtection(claim, bound.object as PersistentVolume, sources));
}

const FIRST_CONSUMER = 'the first Pod that uses it';

async function explainUnboundClaim(
  claim: PersistentVolumeClaim,
  {
    look,
    system,
    said,
    users,
  }: {
    look: ExplainerObjectReader;
    system: ExplainerObjectReader;
    said: ActorReport | undefined;
    users: () => Promise<Pod[]>;
  },
): Promise<ObjectDiagnosis> {
  const { status } = claim;
  const state = status?.phase ?? 'Pending';
  if ((claim.spec?.volumeName ?? '') !== '') return { state, ...(await explainNamedVolume(claim, system)) };
  const name = storageClassNameOf(claim);
  if (name === '')
    return {
      state,
      waitsFor: 'a matching PersistentVolume',
      remedy: 'create one, or set a StorageClass that provisions volumes',
    };
  const storageClass = await system.find('storageclasses', name, '');
  if (storageClass === undefined) {
    const names = (await unlessForbidden(look.list('storageclasses', '')))?.map(({ metadata }) => metadata?.name);
    const known = names?.length
      ? `the classes are ${names.join(', ')}`
      : '`kubectl get storageclass` lists the existing ones';
    const remedy = `recreate it with another \`storageClassName\`, or with none for the default class; ${known}`;
    const problem = failure('Pending', words`its StorageClass ${name} does not exist`);
    return { state, waitsFor: `StorageClass ${name}, which does not exist`, remedy, problem };
  }
  if (waitsForFirstConsumer(storageClass.object as StorageClass) && (await users()).length === 0)
    return {
      state,
      waitsFor: FIRST_CONSUMER,
      remedy: 'create that Pod: the volume is provisioned on its node',
    };
  const source = await explainClaimDataSource(claim, look);
  if (source !== undefined) return source;
  const { provisioner } = storageClass.object as StorageClass;
  if (provisioner === REPLICATED_VOLUME_DRIVER) {
    const remedy = '`kontiki volume` shows why a node cannot hold replicas';
    return { state, waitsFor: 'a node with space for a replicated volume', remedy };
  }
  return { state, waitsFor: (said && inWords(said)) ?? `a volume from ${provisioner}` };
}

/** A claim that names its volume binds to no other and gets no new one, whatever its class and its Pods. */
async function explainNamedVolume(
  claim: PersistentVolumeClaim,
  system: ExplainerObjectReader,
): Promise<Partial<ObjectDiagnosis>> {
  const { namespace, name } = claim.metadata;
  const volumeName = claim.spec?.volumeName ?? '';
  const waitsFor = `PersistentVolume ${volumeName}`;
  const found = await unlessForbidden(system.find('persistentvolumes', volumeName, '').then((one) => ({ one })));
  if (found === undefined) return { waitsFor };
  const volume = found.one?.object as PersistentVolume | undefined;
  if (volume === undefined)
    return {
      waitsFor: `${waitsFor}, which does not exist`,
      remedy: 'create that volume, or recreate the claim without `volumeName`',
    };
  if (volumeRefersToClaim(volume, claim)) return { waitsFor };
  if (volume.spec?.claimRef !== undefined)
    return {
      waitsFor: `${waitsFor}, which belongs to another claim`,
      remedy: "if that claim is gone, remove the volume's `spec.claimRef`",
    };
  const mismatch = volumeMismatchReason(claim, volume);
  if (mismatch === undefined) return { waitsFor };
  return {
    waitsFor: `${waitsFor}, which does not fit: ${mismatch}`,
    remedy: `recreate the claim to fit, or set the volume's \`spec.claimRef\` to {namespace: ${namespace}, name: ${name}}`,
  };
}

/**
 * Explains a claim that is being expanded. It reaches the requested size once the file system on the volume has grown.
 */
function explainGrowth(
  { spec, status }: PersistentVolumeClaim,
  users: Pod[],
  look: ExplainerObjectReader,
): Partial<ObjectDiagnosis> {
  const asked = spec?.resources?.requests?.['storage'];
  const there = status?.capacity?.['storage'];
  if (asked === undefined || there === undefined || !isQuantityLess(there, asked)) return {};
  const waitsFor = `volume expansion from ${there} to ${asked}`;
  const [user] = users;
  if (user === undefined)
    return { waitsFor, remedy: 'start a Pod that uses it: the file system grows when it is mounted' };
  const remedy = `\`kubectl describe pod -n ${user.metadata.namespace} ${user.metadata.name}\` shows what blocks it`;
  return { waitsFor, remedy, next: look.named('pods', user) };
}

/** A full claim that has been raised already needs to know what its growth waits for. */
function remedyWhileGrowing(
  claim: PersistentVolumeClaim,
  users: Pod[],
  look: ExplainerObjectReader,
): Partial<ObjectDiagnosis> {
  const { waitsFor, remedy } = explainGrowth(claim, users, look);
  if (waitsFor === undefined) return {};
  return {
    waitsFor,
    remedy: `it has not grown yet: if that lasts, restart its Pod, since some machines grow a file system only when it is mounted; ${remedy}`,
  };
}

async function explainVolume(
  volume: PersistentVolume,
  look: ExplainerObjectReader,
  ...[said, sources]: [ActorReport | undefined, ExplanationSources]
): Promise<ObjectDiagnosis> {
  const { metadata, spec, status } = volume;
  if (metadata.deletionTimestamp !== undefined) return await explainAnyKind(volume, look, said);
  const state = status?.phase ?? 'Pending';
  if (state === 'Bound') return explainCopies(volume, state, sources);
  if (state === 'Available') return { state, waitsFor: 'a matching claim' };
  const { name, namespace } = spec?.claimRef ?? {};
  if (state !== 'Released') return { state, waitsFor: status?.message ?? (said && inWords(said)) };
  return {
    state,
    waitsFor: `an administrator to reclaim the data that claim ${namespace}/${name} left`,
    remedy: 'delete the volume, or remove its `spec.claimRef` to give it to another claim',
  };
}

async function explainDeviceClaim(
  claim: ResourceClaim,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const { allocation, reservedFor = [] } = claim.status ?? {};
  const users = reservedFor.map(({ name }) => name).join(', ');
  if (claim.metadata.deletionTimestamp !== undefined && users !== '')
    return { state: 'terminating', waitsFor: `Pod ${users}, which uses its devices, to terminate` };
  if (claim.metadata.deletionTimestamp !== undefined) return await explainAnyKind(claim, look, said);
  if (allocation !== undefined) return { state: users === '' ? 'allocated' : 'allocated, in use' };
  const key = `${claim.metadata.namespace ?? ''}/${claim.metadata.name ?? ''}`;
  const pods = await look.list<Pod>('pods', claim.metadata.namespace ?? '');
  const next = pods.find((pod) => deviceClaimsOf(pod).some((one) => one.claim === key));
  if (next === undefined)
    return { state: 'pending', waitsFor: 'the first Pod that uses it', remedy: 'create that Pod' };
  return {
    state: 'pending',
    waitsFor: `Pod ${next.metadata.name ?? ''} to be scheduled`,
    next: look.named('pods', next),
  };
}

async function explainNode(
  node: Node,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const ready = findCondition(node.status?.conditions, 'Ready');
  const name = node.metadata.name ?? '';
  if (node.metadata.deletionTimestamp !== undefined) return await explainAnyKind(node, look, said);
  const start = `start node ${name} again, or repair its network or disk: \`kontiki status\` on its machine may name the cause. If it is permanently gone, \`kubectl delete node ${name}\` reschedules its Pods`;
  // Missing heartbeats are reported directly, because the Node's Ready condition changes only after the grace period.
  if (ready?.status === 'True' && said?.silentMs !== undefined)
    return {
      state: 'not responding',
      waitsFor: `a heartbeat, missing for ${Math.round(said.silentMs / 1000)} s`,
      remedy: start,
      problem: failure('Silent', words`the leader has not heard from it for ${Math.round(said.silentMs / 1000)} s`),
    };
  const [short] = nodePressuresOf(node);
  const pressure = node.status?.conditions?.find(({ type, status }) => type.endsWith('Pressure') && status === 'True');
  const shortage = ownText(`it is short of ${short?.resource}`);
  if (ready?.status === 'True' && short !== undefined)
    return {
      state: `short of ${short.resource}: it evicts Pods and refuses new ones`,
      waitsFor: 'five minutes without the shortage',
      remedy: short.remedy,
      problem: failure(pressure?.type ?? '', foreignText(pressure?.message || shortage.full, shortage), {
        sinceMs: timeOrCreationMs(pressure?.lastTransitionTime, node),
      }),
    };
  const isCordoned = node.spec?.unschedulable === true;
  if (ready?.status === 'True' && isCordoned)
    return {
      state: 'ready, cordoned',
      waitsFor: 'an administrator to uncordon it',
      remedy: `\`kubectl uncordon ${name}\``,
      problem: warning('Cordoned', words`no new Pods are scheduled until it is uncordoned`, {
        sinceMs: timeOrCreationMs(node.spec?.taints?.find(({ key }) => key === UNSCHEDULABLE_TAINT)?.timeAdded, node),
      }),
    };
  // Kontiki's own condition repeats one of the node's problems, but a network plug-in may set it too.
  const network = findCondition(node.status?.conditions, 'NetworkUnavailable');
  if (ready?.status === 'True' && network?.status === 'True' && network.reason !== NETWORK_UNAVAILABLE_REASONS.True)
    return {
      state: 'ready, without a Pod network',
      problem: failure(network.type, foreignText(network.message ?? '', words`its Pods have no network`)),
    };
  const sickness = machineDegradationOf(node);
  if (ready?.status === 'True' && sickness !== undefined) {
    const since = findCondition(node.status?.conditions, MACHINE_DEGRADED_CONDITION)?.lastTransitionTime;
    const peer = brokenPathPeerOf(node);
    const evidence = peer === undefined ? MACHINE_DEGRADATIONS[sickness] : describeBrokenPath(peer);
    const cause = ownText(`${evidence}; its work moves to them where it can`);
    return {
      state: 'ready, degraded',
      remedy: remedyForDegraded(name, sickness, peer),
      problem: failure(sickness, cause, { sinceMs: timeOrCreationMs(since, node) }),
    };
  }
  if (ready?.status === 'True') return { state: 'ready' };
  const isSilent = ready?.status !== 'False';
  const isEngineDown = !isSilent && ready.message?.includes(FIXED_TEXTS.containerRuntimeDown) === true;
  const unable = isEngineDown
    ? words`its container engine does not answer, so it cannot run Pods`
    : words`it cannot run Pods`;
  const plain = isSilent ? words`it does not answer: the machine is off, or cut off from the others` : unable;
  const engineRemedy = isEngineDown ? `start or restart Docker or containerd on ${name}` : undefined;
  const known = isSilent ? explainAnsweringMachine(node) : undefined;
  const cause =
    known?.cause ?? (ready?.message ? foreignText(ready.message, plain) : words`the kubelet has not reported yet`);
  return {
    state: isSilent ? 'unreachable' : 'not ready',
    waitsFor: `${(said && inWords(said)) ?? 'its kubelet'}${ready?.message ? `: ${ready.message}` : ''}`,
    remedy: isSilent ? (known?.remedy ?? start) : engineRemedy,
    problem: failure(isSilent ? 'Silent' : 'NotReady', cause, {
      sinceMs: timeOrCreationMs(ready?.lastTransitionTime, node),
      ...(isCordoned && { isPlanned: true }),
    }),
  };
}

/** Explains the silence of a node whose machine is known to run. */
function explainAnsweringMachine(node: Node): { cause: ReturnType<typeof ownText>; remedy?: string } | undefined {
  const loss = machineLossOf(node);
  if (loss === 'NoAnswer')
    return { cause: words`its node and its volume process have ended, as they do when their disk fails` };
  if (loss !== 'LargePacketsLost') return undefined;
  const remedy = `give the switch port of ${node.metadata.name} the MTU of its network card, or lower that; \`kontiki doctor\` there measures it`;
  return { cause: ownText(MACHINE_LOSSES[loss]), remedy };
}

function remedyForDegraded(name: string, sickness: MachineDegradation, peer: string | undefined): string {
  if (peer !== undefined) return `check the switches, routes and firewalls between ${name} and ${peer}`;
  if (sickness === 'NoPodNetwork')
    return `check the firewall of ${name}; \`kontiki status\` names a rule that is in the way`;
  const suspect = sickness === 'SlowDisk' ? 'disk' : 'cable, network card and switch port';
  return `check or replace the ${suspect} of ${name}; \`kontiki doctor\` there measures it`;
}

const NAMESPACE_REMEDIES: Readonly<Record<string, string>> = {
  NamespaceFinalizersRemaining: 'start the controller that set these finalizers, or remove them from those objects',
  NamespaceDeletionDiscoveryFailure: 'start the API server that does not answer, or delete its APIService',
};

async function explainNamespace(
  namespace: Namespace,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  if (namespace.metadata.deletionTimestamp === undefined) return { state: 'active' };
  const conditions = (namespace.status?.conditions ?? []).filter(({ status }) => status === 'True');
  const why = conditions.map(({ message }) => message).filter((message) => message !== undefined);
  if (why.length === 0) return await explainAnyKind(namespace, look, said);
  const remedies = conditions.flatMap(({ type }) => NAMESPACE_REMEDIES[type ?? ''] ?? []);
  return {
    state: 'terminating',
    waitsFor: why.join('; '),
    remedy: remedies.length === 0 ? undefined : remedies.join('; '),
  };
}

/**
 * Explains an object of any kind: what blocks its deletion, else its first failing condition, else its controller's
 * report.
 */
export async function explainAnyKind(
  object: KubeObject,
  _look: ExplainerObjectReader,
  said: ActorReport | undefined,
): Promise<ObjectDiagnosis> {
  const { deletionTimestamp, finalizers = [] } = object.metadata ?? {};
  if (deletionTimestamp !== undefined)
    return {
      state: 'terminating',
      waitsFor:
        finalizers.length === 0 ? 'the garbage collector' : `the removal of the finalizers ${finalizers.join(', ')}`,
    };
  const { status: stored } = object as { status?: { conditions?: ConditionLike[] } };
  const conditions = Array.isArray(stored?.conditions) ? stored.conditions : [];
  const trouble = conditions.find(
    ({ type, status, message }) => status === 'False' && message && !NEUTRAL_CONDITIONS.has(type),
  );
  if (trouble !== undefined)
    return { state: said?.state ?? `not ${trouble.type}`, waitsFor: `${trouble.type}: ${trouble.message}` };
  const waitsFor = said && inWords(said);
  return { state: said?.state ?? 'OK', waitsFor };
}

/** Returns what an actor waits for, as text; undefined if it waits for nothing in particular. */
function inWords({ waitsFor }: ActorReport): string | undefined {
  return waitsFor === '' || waitsFor === 'a change' ? undefined : waitsFor;
}
