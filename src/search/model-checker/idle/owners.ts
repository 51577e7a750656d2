/**
 * The checks common to Deployments, StatefulSets and DaemonSets: which objects they adopt and release, and which
 * revisions they keep. They apply when the cluster is idle: all caches are current, and only a timer can still act.
 */
import { controllerOf, deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ControllerRevision, DaemonSet, Deployment, StatefulSet } from '#src/api/objects/workloads.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { containsFields } from '#src/sim/story/steps.ts';
import { hasUserWritten } from '../excuses.ts';
import { type Guarantee, isLive, ownedBy, podsOf, type StoryView } from '../guarantees.ts';
import { idleGuarantee, storyWritesKind } from './guarantee.ts';

type Owner = DaemonSet | Deployment | StatefulSet;

/** Returns the check that an owner has adopted what it selects, and released the rest. */
export const checkOwnership =
  (kind: 'Pod' | 'ReplicaSet', isMember: (owner: KubeObject, name: string) => boolean = () => true) =>
  (owner: Owner, view: StoryView): CheckAnswer | undefined => {
    if (!storyWritesKind(view, kind)) return undefined;
    const selector = labelSelectorMatcher(owner.spec?.selector);
    for (const object of view.all<Pod>(kind).filter(isLive)) {
      const { name = '', namespace, labels } = object.metadata;
      const isSelected = namespace === owner.metadata.namespace && selector.matches(labels) && isMember(owner, name);
      if (isSelected && controllerOf(object) === undefined) return broken(`has not adopted ${name}`);
      if (!isSelected && controllerOf(object)?.uid === owner.metadata.uid)
        return broken(`keeps ${name}, which it does not select`);
    }
    return HOLDS;
  };

export const IDLE_DAEMON_SET_GUARANTEES: readonly Guarantee[] = [
  idleGuarantee('revisions', 'DaemonSet', checkControllerRevisions),
  idleGuarantee('revisionHistoryLimit', 'DaemonSet', checkControllerRevisionLimit),
  idleGuarantee('selector', 'DaemonSet', checkOwnership('Pod')),
];

/** `kept` is the number of old revisions after a complete rollout, and `revision` the number of the newest. */
export function compareHistory(
  owner: Owner,
  view: StoryView,
  { kept, revision }: { kept: number; revision: number },
): CheckAnswer {
  const limitOf = (one: Owner | undefined): number => one?.spec?.revisionHistoryLimit ?? 0;
  const asked = view.asked(owner);
  const templates = asked.map((one) => one?.spec?.template).filter((one, at, all) => !deepEqual(one, all[at - 1]));
  // A template that returns gives its old revision a new number, so the numbers no longer count the revisions.
  const hasReturned = templates.some((one, at) => templates.slice(0, at).some((other) => deepEqual(one, other)));
  const fewest = Math.min(hasReturned ? 1 : Infinity, revision - 1, templates.length - 1, ...asked.map(limitOf));
  if (kept >= fewest && kept <= limitOf(owner)) return HOLDS;
  return broken(
    `keeps ${kept} old revisions at revision ${revision}, with a revisionHistoryLimit of ${limitOf(owner)}`,
  );
}

/** Newest first. */
const controllerRevisionsOf = (owner: Owner, view: StoryView): ControllerRevision[] =>
  ownedBy(owner, view.all<ControllerRevision>('ControllerRevision')).sort(
    (a, b) => Number(b.revision) - Number(a.revision),
  );

/** A StatefulSet labels its Pods with the revision's name, and a DaemonSet with the hash at its end. */
export const isPodOfRevision = ({ metadata }: Pod, name: string | undefined): boolean =>
  name?.endsWith(metadata.labels?.['controller-revision-hash'] ?? ' ') === true;

export function checkControllerRevisions(owner: Owner, view: StoryView): CheckAnswer | undefined {
  if (hasUserWritten(owner, 'ControllerRevision', view)) return undefined;
  const revisions = controllerRevisionsOf(owner, view);
  const newest = revisions.filter(({ revision }) => revision === revisions[0]?.revision);
  if (!newest.some(({ data }) => containsFields(data, { spec: { template: owner.spec?.template } })))
    return broken('does not have its template in its newest ControllerRevision');
  if (revisions.some((one, at) => revisions.slice(0, at).some(({ data }) => deepEqual(data, one.data))))
    return broken('has two ControllerRevisions of one template');
  return HOLDS;
}

export function checkControllerRevisionLimit(owner: Owner, view: StoryView): CheckAnswer | undefined {
  const [newest, ...old] = controllerRevisionsOf(owner, view);
  if (newest === undefined || Number(newest.revision) < 2 || hasUserWritten(owner, 'ControllerRevision', view))
    return undefined;
  const { name } = newest.metadata;
  // Revisions that are in use are kept beyond the limit.
  const { currentRevision = name } = (owner as StatefulSet).status ?? {};
  if (currentRevision !== name || !podsOf(owner, view).every((pod) => isPodOfRevision(pod, name))) return undefined;
  return compareHistory(owner, view, { kept: old.length, revision: Number(newest.revision) });
}
