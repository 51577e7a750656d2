/**
 * The guarantees of single fields, written from Kubernetes' documentation of each. Like those of guarantees.ts they judge
 * one state of the store. A state does not show what a lagging controller knew, so each applies only to the histories in
 * which a correct controller cannot break it.
 */
import { controllerOf, deepEqual, findCondition, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { Deployment, ReplicaSet, StatefulSet } from '#src/api/objects/workloads.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { broken, type CheckAnswer, excused, HOLDS, notApplicable } from '#src/sim/check.ts';
import { listUserVersions, manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';
import { countDisturbedPods, excusesOf, listAdoptable, recentVersionsOf, settledStepOf } from './excuses.ts';
import {
  countPods,
  DISTURBED,
  fewestPodsOfDeployment,
  fewestPodsOfStatefulSet,
  guarantee,
  type Guarantee,
  isCurrent,
  isLive,
  isServingPod,
  mayActBlindly,
  NOT_AT_REST,
  podsOf,
  replicasOf,
  type StoryView,
} from './guarantees.ts';

export const FIELD_GUARANTEES: readonly Guarantee[] = [
  guarantee('terminating', 'Service', checkTerminatingEndpoints),
  guarantee('claims', 'PersistentVolumeClaim', checkClaimRetention),
  guarantee('partition', 'StatefulSet', checkPartition),
  guarantee('order', 'StatefulSet', checkOrder),
  guarantee('minReadySeconds', 'Deployment', checkMinReady),
  guarantee('minReadySeconds', 'StatefulSet', checkMinReady),
  guarantee('backoffLimit', 'Job', checkBackoffLimit),
  guarantee('selector', 'ReplicaSet', checkSelector),
];

const NOT_OF_SETUP = notApplicable('it was not rolled out in the setup');
/** Timestamps have whole seconds, and on whole nodes they come from different clocks. */
const CLOCK_SLACK_MS = 1000;

const ordinalOf = ({ metadata }: KubeObject): number => Number(metadata?.name?.split('-').at(-1));
const firstOrdinalOf = (set: StatefulSet | undefined): number => set?.spec?.ordinals?.start ?? 0;
const hasOwnPods = ({ story }: StoryView): boolean => manifestsOfStory(story).some(({ kind }) => kind === 'Pod');

/** Returns true if the first version that the user asked for was rolled out before any step. */
function beganAtRest(owner: KubeObject, view: StoryView): boolean {
  const isOfSetup = view.story.setup.some(
    ({ kind, metadata }) => kind === owner.kind && metadata?.name === owner.metadata?.name,
  );
  return view.isEstablished(owner) || (isOfSetup && view.facts.rolledOut.includes(owner.metadata?.uid ?? ''));
}

/** The same for the first of its recent versions. */
const hasRested = (owner: KubeObject, view: StoryView): boolean =>
  settledStepOf(owner, view) !== undefined || beganAtRest(owner, view);

function checkTerminatingEndpoints(service: Service, view: StoryView): CheckAnswer | undefined {
  const { namespace, name } = service.metadata;
  const ending = view
    .all<EndpointSlice>('EndpointSlice')
    .filter(({ metadata }) => metadata.namespace === namespace && metadata.labels?.[SERVICE_NAME_LABEL] === name)
    .flatMap(({ endpoints }) => (endpoints ?? []).filter(({ conditions }) => conditions?.terminating === true));
  if (ending.length === 0) return undefined;
  // A Service has no generation, so whole nodes do not record its earlier versions. The story has them.
  const { setup, steps } = view.story;
  const versions = listUserVersions(service, [{ do: 'apply', objects: setup }, ...steps.slice(0, view.facts.told)]);
  if (versions.some(({ spec }) => spec?.publishNotReadyAddresses === true))
    return notApplicable('it publishes all addresses');
  const ready = ending.find(({ conditions }) => conditions?.ready !== false);
  return ready === undefined ? HOLDS : broken(`has the terminating Pod ${ready.targetRef?.name} as a ready endpoint`);
}

/** The protection finalizer makes every deleted claim visible in some state. */
function checkClaimRetention(claim: PersistentVolumeClaim, view: StoryView): CheckAnswer | undefined {
  const { name, namespace, deletionTimestamp, ownerReferences = [] } = claim.metadata;
  const ordinal = ordinalOf(claim);
  const set = (manifestsOfStory(view.story) as StatefulSet[]).find(
    ({ kind, metadata, spec }) =>
      kind === 'StatefulSet' &&
      (metadata.namespace ?? 'default') === namespace &&
      spec?.volumeClaimTemplates?.some((one) => name === `${one.metadata?.name}-${metadata.name}-${ordinal}`),
  );
  if (set === undefined) return undefined;
  const targets = ['PersistentVolumeClaim', titleOfObject(claim), 'Namespace', `Namespace/${namespace}`];
  const taken = view.story.steps.slice(0, view.facts.told);
  if (taken.some((step) => 'target' in step && step.do !== 'wait' && targets.includes(step.target)))
    return excused('the user has changed it');
  if (ownerReferences.some(({ kind }) => kind !== 'Pod' && kind !== 'StatefulSet'))
    return notApplicable('it has another owner');
  if (deletionTimestamp === undefined) return HOLDS;
  const asked = view.asked<StatefulSet>({ ...set, metadata: { ...set.metadata, namespace: namespace ?? '' } });
  const deletes = (when: 'whenDeleted' | 'whenScaled'): boolean =>
    asked.some((one) => one?.spec?.persistentVolumeClaimRetentionPolicy?.[when] === 'Delete');
  const lacksOrdinal = (one: StatefulSet | undefined): boolean =>
    one !== undefined && (ordinal < firstOrdinalOf(one) || ordinal >= firstOrdinalOf(one) + replicasOf(one));
  if (deletes('whenDeleted') && asked.includes(undefined)) return HOLDS;
  if (deletes('whenScaled') && asked.some(lacksOrdinal)) return HOLDS;
  return broken(`is deleted, which the retention policy of StatefulSet/${set.metadata.name} does not allow`);
}

function checkPartition(set: StatefulSet, view: StoryView): CheckAnswer | undefined {
  const partitionOf = (one: StatefulSet | undefined): number =>
    one?.spec?.updateStrategy?.rollingUpdate?.partition ?? 0;
  // At rest with a partition, or with OnDelete, Pods may have kept an earlier template. Then all its versions count.
  const recent = recentVersionsOf(set, view);
  const wasUpdated = partitionOf(recent[0]) === 0 && recent[0]?.spec?.updateStrategy?.type !== 'OnDelete';
  const asked = wasUpdated ? recent : view.asked(set);
  if (asked.every((one) => partitionOf(one) === 0)) return undefined;
  const [first] = asked;
  if (first === undefined || !(wasUpdated ? hasRested : beganAtRest)(set, view)) return NOT_OF_SETUP;
  // Without a Pod of the first template the rollout is complete, and the newer one applies below the partition too.
  if (asked.some((one) => replicasOf(one) === 0 || firstOrdinalOf(one) !== firstOrdinalOf(first)))
    return notApplicable('it was without its Pods');
  const newer = asked.filter((one) => !deepEqual(one?.spec?.template, first.spec?.template));
  const partition = Math.min(...newer.map(partitionOf));
  if (newer.length === 0 || partition === 0) return notApplicable('no rollout had a partition');
  const early = podsOf(set, view).find(
    (pod) => ordinalOf(pod) < firstOrdinalOf(set) + partition && !isCurrent(pod, first),
  );
  return early === undefined
    ? HOLDS
    : broken(`has updated ${early.metadata.name}, below its partition of ${partition}`);
}

function checkOrder(set: StatefulSet, view: StoryView): CheckAnswer | undefined {
  const asked = recentVersionsOf(set, view);
  const sizes = asked.map(replicasOf);
  if (set.spec?.podManagementPolicy === 'Parallel' || Math.max(...sizes) < 2) return undefined;
  const isSame = (one: StatefulSet | undefined): boolean =>
    deepEqual(one?.spec?.template, set.spec?.template) &&
    // A lower partition continues an earlier rollout.
    deepEqual(one?.spec?.updateStrategy, set.spec?.updateStrategy) &&
    firstOrdinalOf(one) === firstOrdinalOf(set);
  const grows = sizes.every((size, at) => size >= (sizes[at - 1] ?? 0));
  const shrinks = sizes.every((size, at) => size <= (sizes[at - 1] ?? Infinity)) && hasRested(set, view);
  if (
    !asked.every(isSame) ||
    !(grows || shrinks) ||
    listAdoptable(set, 'Pod', view).length > 0 ||
    mayActBlindly(set, view)
  )
    return notApplicable('it did more than grow, or shrink');
  if (countDisturbedPods(set, view) > 0) return DISTURBED;
  const pods = podsOf(set, view);
  const last = pods.toSorted((a, b) => ordinalOf(a) - ordinalOf(b)).at(-1);
  if (last === undefined || ordinalOf(last) === firstOrdinalOf(set)) return notApplicable('it had one Pod at most');
  // A set that grows has created its last Pod after the others were ready, and one that shrinks deletes that Pod first.
  // In both, only a fault takes a lower Pod away.
  for (let ordinal = firstOrdinalOf(set); ordinal < ordinalOf(last); ordinal += 1)
    if (!pods.some((pod) => ordinalOf(pod) === ordinal && isServingPod(pod)))
      return broken(
        `has ${last.metadata.name} while ${set.metadata.name}-${ordinal} is not ready, although it is OrderedReady`,
      );
  return HOLDS;
}

/**
 * Only a deletion lowers the number of available Pods, so this judges the states with a terminating Pod. With a second
 * edit or another size, a ReplicaSet can have Pods of different ages, and does not always delete the youngest.
 */
function checkMinReady(owner: Deployment | StatefulSet, view: StoryView): CheckAnswer | undefined {
  const asked = recentVersionsOf(owner, view);
  const seconds = Math.min(...asked.map((one) => one?.spec?.minReadySeconds ?? 0));
  if (seconds === 0) return undefined;
  if (!hasRested(owner, view)) return NOT_OF_SETUP;
  if (countDisturbedPods(owner, view) > 0) return DISTURBED;
  if (asked.length > 2 || asked.some((one) => replicasOf(one) !== replicasOf(owner)) || mayActBlindly(owner, view))
    return notApplicable('it was scaled, or edited twice');
  if ((owner as StatefulSet).spec?.podManagementPolicy === 'Parallel') return notApplicable('it is Parallel');
  const pods = podsOf(owner, view);
  if (pods.every(({ metadata }) => metadata.deletionTimestamp === undefined)) return notApplicable('it deleted no Pod');
  const fewest =
    owner.kind === 'Deployment'
      ? fewestPodsOfDeployment(owner as Deployment, view)
      : fewestPodsOfStatefulSet(owner as StatefulSet, view);
  const readyAtMs = ({ status }: Pod): number =>
    Date.parse(findCondition(status?.conditions, 'Ready')?.lastTransitionTime ?? '');
  const { length } = pods.filter(
    (pod) => isServingPod(pod) && readyAtMs(pod) + 1000 * seconds <= view.facts.nowMs + CLOCK_SLACK_MS,
  );
  if (length >= fewest) return HOLDS;
  return broken(`has ${countPods(length)} ready for ${seconds} s, and a rollout must leave ${fewest}`);
}

function checkBackoffLimit(job: Job, view: StoryView): CheckAnswer | undefined {
  const { spec, status = {} } = job;
  if (spec?.template.spec?.restartPolicy !== 'Never' || spec.backoffLimitPerIndex !== undefined) return undefined;
  const { failed = 0, uncountedTerminatedPods, conditions } = status;
  const uncounted = uncountedTerminatedPods?.failed ?? [];
  // A Pod keeps its finalizer until the status has it.
  const unseen = podsOf(job, view).filter(
    (pod) =>
      !isLive(pod) &&
      pod.status?.phase !== 'Succeeded' &&
      (pod.metadata.finalizers ?? []).length > 0 &&
      !uncounted.includes(pod.metadata.uid ?? ''),
  );
  const failures = failed + uncounted.length + unseen.length;
  const givesUp = conditions?.some(({ reason }) => reason === 'BackoffLimitExceeded') === true;
  if (failures === 0 && !givesUp) return undefined;
  if (view.asked(job).length > 1) return notApplicable('it was edited');
  const limit = spec.backoffLimit ?? 0;
  // A terminating Pod may be taken for failed and then succeed, so the count can fall after the Job has given up.
  if (givesUp && failures <= limit && excusesOf(job, view).takenPods === 0)
    return broken(`gives up after ${countPods(failures, 'failed ')}, and backoffLimit allows ${limit} retries`);
  const goesOn =
    view.isQuiet &&
    spec.successPolicy === undefined &&
    !['FailureTarget', 'Failed'].some((type) => isConditionTrue(conditions, type));
  return goesOn && failed > limit
    ? broken(`has not failed after ${countPods(failed, 'failed ')}, and backoffLimit is ${limit}`)
    : HOLDS;
}

function checkSelector(set: ReplicaSet, view: StoryView): CheckAnswer | undefined {
  if (!hasOwnPods(view) && !view.story.steps.some((step) => step.do === 'patch' && /^Pod\b/.test(step.target)))
    return undefined;
  if (!view.isQuiet || set.metadata.deletionTimestamp !== undefined) return NOT_AT_REST;
  const selector = labelSelectorMatcher(set.spec?.selector);
  for (const pod of view.all<Pod>('Pod').filter(isLive)) {
    const { name, namespace, labels } = pod.metadata;
    const isSelected = namespace === set.metadata.namespace && selector.matches(labels);
    const owner = controllerOf(pod);
    if (isSelected && owner === undefined) return broken(`has not adopted ${name}, and nothing more happens`);
    if (!isSelected && owner?.uid === set.metadata.uid) return broken(`keeps ${name}, which it does not select`);
  }
  return HOLDS;
}
