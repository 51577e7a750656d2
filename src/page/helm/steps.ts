/** The objects of a release, and the way from one revision to another, as Helm goes it. */
import { readDocuments } from '#src/base/kubernetes-yaml.ts';
import { kindNamed, kindOf } from '../cluster/kinds.ts';
import type { KubeObject } from '../cluster/object.ts';
import type { Step } from '../edit/steps.ts';
import { recordOf, type Release } from './release.ts';

/** Helm's own field manager. With another one, its next server-side apply would conflict with the page's. */
const HELM = 'helm';
const KEPT = 'helm.sh/resource-policy';
/** Whether programs of the chart have to run, which only Helm itself does. */
export const hasHooks = ({ hooks }: Release, act: 'rollback' | 'upgrade'): boolean =>
  (hooks ?? []).some(({ events = [] }) => events.some((event) => [`pre-${act}`, `post-${act}`].includes(event)));

/** The objects of a release in the order in which Helm makes them. Those of kinds that the cluster does not have are named. */
export function objectsOf({ manifest = '', namespace }: Release): { objects: KubeObject[]; unknown: string[] } {
  const unknown: string[] = [];
  const objects = readDocuments(manifest).flatMap((document): KubeObject[] => {
    const object = structuredClone(document) as KubeObject | null;
    if (object?.kind === undefined || object.metadata === undefined) return [];
    const kind = kindNamed(object.kind, object.apiVersion);
    if (kind === undefined) {
      unknown.push(`${object.kind} ${object.metadata.name}`);
      return [];
    }
    const place = kind.isNamespaced ? { namespace: object.metadata.namespace || namespace } : {};
    return [{ ...object, metadata: { ...object.metadata, ...place } }];
  });
  return { objects, unknown };
}

const keyOf = ({ apiVersion = '', kind, metadata }: KubeObject): string =>
  `${apiVersion.split('/').slice(0, -1).join()}/${kind}/${metadata.namespace}/${metadata.name}`;

/** Helm marks what belongs to a release; objects without the marks it leaves to others. */
const marked = (object: KubeObject, { name, namespace }: Release): KubeObject => ({
  ...object,
  metadata: {
    ...object.metadata,
    labels: { ...object.metadata.labels, 'app.kubernetes.io/managed-by': 'Helm' },
    annotations: {
      ...object.metadata.annotations,
      'meta.helm.sh/release-name': name,
      'meta.helm.sh/release-namespace': namespace,
    },
  },
});

/**
 * Makes `next` of a release: its objects, and then Helm's records. `deployed`: what Helm takes for running; after a failed upgrade that is not
 * the newest revision.
 */
export async function releaseSteps(
  { now, next, deployed }: { now: Release; next: Release; deployed: readonly Release[] },
  nowMs: number,
): Promise<Step[]> {
  const secrets = kindOf('', 'secrets');
  if (secrets === undefined) return [];
  const after = objectsOf(next).objects;
  // After a failed upgrade, objects of both revisions exist.
  const old = new Map(
    [now, ...deployed].flatMap((one) => objectsOf(one).objects).map((object) => [keyOf(object), object]),
  );
  const wanted = new Set(after.map(keyOf));
  const placeOf = (object: KubeObject) => ({
    kind: kindNamed(object.kind ?? '', object.apiVersion)!,
    namespace: object.metadata.namespace,
    name: object.metadata.name,
    manager: HELM,
  });
  const info = { ...next.info, status: 'deployed', last_deployed: new Date(nowMs).toISOString(), deleted: '' };
  const record = await recordOf({ ...next, version: now.version + 1, info }, nowMs);
  const superseded = await Promise.all(
    deployed.map(async (one) => {
      const { metadata, data } = await recordOf({ ...one, info: { ...one.info, status: 'superseded' } }, nowMs);
      return { name: metadata.name, patch: { metadata: { labels: { status: 'superseded' } }, data } };
    }),
  );
  const place = { kind: secrets, namespace: now.namespace, manager: HELM };
  return [
    ...after.map((object): Step => {
      const since = old.get(keyOf(object));
      const wants = marked(object, now);
      return {
        ...placeOf(object),
        check: (live) => live === undefined || since !== undefined || isOwned(live, now) || notOwned(live, now),
        // Each release is written the way that Helm wrote it. Both ways keep the fields that others have added.
        does:
          next.apply_method === 'ssa'
            ? { by: 'apply', object: wants }
            : { by: 'back', before: wants, after: since ?? emptied(object), isMade: true },
      };
    }),
    ...[...old.values()]
      .filter((object) => !wanted.has(keyOf(object)))
      .map((object): Step => ({
        ...placeOf(object),
        check: (live) => live !== undefined && live.metadata.annotations?.[KEPT] !== 'keep',
        does: { by: 'delete', uid: undefined },
      })),
    { ...place, name: record.metadata.name, does: { by: 'create', object: record } },
    ...superseded.map(({ name, patch }): Step => ({ ...place, name, does: { by: 'merge', patch } })),
  ];
}

const isOwned = ({ metadata: { annotations } }: KubeObject, { name, namespace }: Release): boolean =>
  annotations?.['meta.helm.sh/release-name'] === name && annotations['meta.helm.sh/release-namespace'] === namespace;

const notOwned = ({ kind, metadata }: KubeObject, { name }: Release): string =>
  `${kind} ${metadata.name} already exists and does not belong to the release ${name}. Delete or rename it, or use helm upgrade --take-ownership.`;

const emptied = ({ metadata: { name } }: KubeObject): KubeObject => ({ metadata: { name } });

export const rolledBack = (target: Release): Release => ({
  ...target,
  info: { ...target.info, description: `Rollback to ${target.version}` },
});

export interface ReleaseChange {
  steps: Step[];
  /** For Undo: a rollback to the revision that runs now. Empty if that needs hooks, or if none runs. */
  release: { key: string; revision: number; back: Step[] };
}

export async function changeOf(
  of: { now: Release; next: Release; deployed: readonly Release[] },
  nowMs: number,
): Promise<ReleaseChange> {
  const { now, next } = of;
  const then = {
    ...next,
    version: now.version + 1,
    info: { ...next.info, last_deployed: new Date(nowMs).toISOString() },
  };
  const canUndo = now.info.status === 'deployed' && !hasHooks(now, 'rollback');
  const back = canUndo ? await releaseSteps({ now: then, next: rolledBack(now), deployed: [then] }, nowMs) : [];
  return {
    steps: await releaseSteps(of, nowMs),
    release: { key: `${now.namespace}/${now.name}`, revision: then.version, back },
  };
}
