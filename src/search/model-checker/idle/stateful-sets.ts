/** Checks of a StatefulSet's counts, Pod identities, claims and revisions, once its controller has caught up. */
import type { KubeObject } from '#src/api/object.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { countDisturbedPods, recentVersionsOf, hasUserWritten } from '../excuses.ts';
import {
  DISTURBED,
  type Guarantee,
  isCurrent,
  isLive,
  isServingPod,
  podsOf,
  replicasOf,
  type StoryView,
} from '../guarantees.ts';
import {
  availablePodCounts,
  compareFields,
  type FieldComparison,
  idleGuarantee,
  isNeverEdited,
  statusCounts,
} from './guarantee.ts';
import { checkControllerRevisionLimit, checkControllerRevisions, checkOwnership, isPodOfRevision } from './owners.ts';

const hasOrdinalName = ({ metadata }: KubeObject, name: string): boolean =>
  /^(.*)-\d+$/.exec(name)?.[1] === metadata?.name;

export const IDLE_STATEFUL_SET_GUARANTEES: readonly Guarantee[] = [
  idleGuarantee('counts', 'StatefulSet', checkCounts),
  idleGuarantee('identity', 'StatefulSet', checkIdentities),
  idleGuarantee('claims', 'StatefulSet', checkClaims),
  idleGuarantee('onDelete', 'StatefulSet', checkOnDelete),
  idleGuarantee('revisions', 'StatefulSet', checkControllerRevisions),
  idleGuarantee('revisionHistoryLimit', 'StatefulSet', checkControllerRevisionLimit),
  idleGuarantee('selector', 'StatefulSet', checkOwnership('Pod', hasOrdinalName)),
];

function checkCounts(set: StatefulSet, view: StoryView): CheckAnswer | undefined {
  const { metadata, spec, status: { currentRevision, updateRevision } = {} } = set;
  const pods = podsOf(set, view);
  // The reference does not say in which counts a terminating Pod is.
  if (!pods.every(isLive)) return undefined;
  const updated = pods.filter((pod) => isPodOfRevision(pod, updateRevision));
  const isRolledOut =
    spec?.updateStrategy?.type !== 'OnDelete' &&
    [pods, updated.filter(isServingPod)].every(({ length }) => length === replicasOf(set));
  return compareFields([
    ...statusCounts(set, {
      observedGeneration: metadata.generation ?? 0,
      replicas: pods.length,
      readyReplicas: pods.filter(isServingPod).length,
      availableReplicas: availablePodCounts(pods, spec?.minReadySeconds ?? 0, view),
      currentReplicas: pods.filter((pod) => isPodOfRevision(pod, currentRevision)).length,
      updatedReplicas: updated.length,
    }),
    ['status.currentRevision', currentRevision, isRolledOut ? updateRevision : currentRevision],
  ]);
}

function checkIdentities(set: StatefulSet, view: StoryView): CheckAnswer | undefined {
  const pods = podsOf(set, view).filter(isLive);
  if (pods.length === 0 || hasUserWritten(set, 'Pod', view)) return undefined;
  const first = set.spec?.ordinals?.start ?? 0;
  const ordinals = Array.from({ length: replicasOf(set) }, (_, at) => String(first + at));
  const isDone = view.isQuiet && pods.length === replicasOf(set) && podsOf(set, view).every(isServingPod);
  return compareFields(
    pods.flatMap(({ metadata: { name = '', labels = {} }, spec }): FieldComparison[] => {
      const ordinal = name.split('-').at(-1);
      const volumes = (set.spec?.volumeClaimTemplates ?? []).map(({ metadata }): FieldComparison => {
        const volume = spec?.volumes?.find((one) => one.name === metadata?.name);
        return [`the claim of ${name}`, volume?.persistentVolumeClaim?.claimName, `${metadata?.name}-${name}`];
      });
      return [
        [`the ordinal of ${name}`, ordinal, ...(isDone ? ordinals : [ordinal])],
        [`the host name of ${name}`, spec?.hostname, name],
        [`the subdomain of ${name}`, spec?.subdomain ?? '', set.spec?.serviceName ?? ''],
        [`the label pod-name of ${name}`, labels['statefulset.kubernetes.io/pod-name'], name],
        [`the label pod-index of ${name}`, labels['apps.kubernetes.io/pod-index'], ordinal],
        ...volumes,
      ];
    }),
  );
}

/** The retention policy works through owner references, so these say what a deletion would take with it. */
function checkClaims(set: StatefulSet, view: StoryView): CheckAnswer | undefined {
  const { volumeClaimTemplates = [], persistentVolumeClaimRetentionPolicy: policy } = set.spec ?? {};
  const pods = podsOf(set, view);
  if (volumeClaimTemplates.length === 0 || !view.isQuiet || !pods.every(isServingPod)) return undefined;
  if (hasUserWritten(set, 'Pod', view) || hasUserWritten(set, 'PersistentVolumeClaim', view)) return undefined;
  if (view.asked(set).includes(undefined)) return undefined;
  const names = pods.flatMap((pod) => volumeClaimTemplates.map((one) => `${one.metadata?.name}-${pod.metadata.name}`));
  return compareFields(
    view
      .all('PersistentVolumeClaim')
      .map(({ metadata }) => metadata!)
      .filter(({ name = '', namespace }) => namespace === set.metadata.namespace && names.includes(name))
      .filter(({ deletionTimestamp }) => deletionTimestamp === undefined)
      .map(({ name, ownerReferences = [] }) => [
        `the list of owners of ${name}`,
        ownerReferences.map(({ kind }) => kind).filter((kind) => kind === 'Pod' || kind === 'StatefulSet'),
        policy?.whenDeleted === 'Delete' ? ['StatefulSet'] : [],
      ]),
  );
}

function checkOnDelete(set: StatefulSet, view: StoryView): CheckAnswer | undefined {
  const [first, second] = view.asked(set);
  if (set.spec?.updateStrategy?.type !== 'OnDelete' || first === undefined || second === undefined) return undefined;
  if (!isNeverEdited(set, view, ({ spec }) => [spec?.updateStrategy, spec?.replicas, spec?.ordinals])) return undefined;
  if (!view.isEstablished(set) || hasUserWritten(set, 'Pod', view)) return undefined;
  if (countDisturbedPods(set, view) > 0) return DISTURBED;
  // A Pod that was lost before the set last recovered has got the template of that time.
  const earlier = view.asked(set).slice(0, view.asked(set).length - recentVersionsOf(set, view).length + 1);
  const replaced = podsOf(set, view).find((pod) => !earlier.some((one) => one !== undefined && isCurrent(pod, one)));
  return replaced === undefined ? HOLDS : broken(`has replaced ${replaced.metadata.name}, which nobody has deleted`);
}
