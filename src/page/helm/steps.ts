/** The objects of a Helm release, and the steps from one revision to another, performed as Helm does. */
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { discoveredKindNamed, discoveredKindOf } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/object.ts';
import type { ApiWriteStep } from '../edit/steps.ts';
import { encodeHelmReleaseSecret, type HelmRelease } from './release.ts';

/**
 * Helm's own field manager. If the dashboard used a different manager, Helm's next server-side apply would conflict
 * with it.
 */
const HELM = 'helm';
const KEPT = 'helm.sh/resource-policy';
/** Whether the chart has hooks for this action, which only Helm itself can run. */
export const hasHelmHooks = ({ hooks }: HelmRelease, act: 'rollback' | 'upgrade'): boolean =>
  (hooks ?? []).some(({ events = [] }) => events.some((event) => [`pre-${act}`, `post-${act}`].includes(event)));

/**
 * Returns the objects of a release in the order in which Helm creates them. Objects of kinds that the cluster lacks are
 * listed in `unknown`.
 */
export function helmReleaseObjects({ manifest = '', namespace }: HelmRelease): {
  objects: DashboardKubeObject[];
  unknown: string[];
} {
  const unknown: string[] = [];
  const objects = readYamlDocuments(manifest).flatMap((document): DashboardKubeObject[] => {
    const object = structuredClone(document) as DashboardKubeObject | null;
    if (object?.kind === undefined || object.metadata === undefined) return [];
    const kind = discoveredKindNamed(object.kind, object.apiVersion);
    if (kind === undefined) {
      unknown.push(`${object.kind} ${object.metadata.name}`);
      return [];
    }
    const place = kind.isNamespaced ? { namespace: object.metadata.namespace || namespace } : {};
    return [{ ...object, metadata: { ...object.metadata, ...place } }];
  });
  return { objects, unknown };
}

const keyOf = ({ apiVersion = '', kind, metadata }: DashboardKubeObject): string =>
  `${apiVersion.split('/').slice(0, -1).join()}/${kind}/${metadata.namespace}/${metadata.name}`;

/** Adds the marks by which Helm recognizes a release's objects. Helm does not touch objects without them. */
const marked = (object: DashboardKubeObject, { name, namespace }: HelmRelease): DashboardKubeObject => ({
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
 * Returns the steps that turn a release into `next`: first its objects, then Helm's release Secrets. `deployed` are the
 * revisions that Helm considers running, which after a failed upgrade excludes the newest revision.
 */
export async function helmReleaseWriteSteps(
  { now, next, deployed }: { now: HelmRelease; next: HelmRelease; deployed: readonly HelmRelease[] },
  nowMs: number,
): Promise<ApiWriteStep[]> {
  const secrets = discoveredKindOf('', 'secrets');
  if (secrets === undefined) return [];
  const after = helmReleaseObjects(next).objects;
  // After a failed upgrade, objects of both revisions exist.
  const old = new Map(
    [now, ...deployed].flatMap((one) => helmReleaseObjects(one).objects).map((object) => [keyOf(object), object]),
  );
  const wanted = new Set(after.map(keyOf));
  const placeOf = (object: DashboardKubeObject) => ({
    kind: discoveredKindNamed(object.kind ?? '', object.apiVersion)!,
    namespace: object.metadata.namespace,
    name: object.metadata.name,
    manager: HELM,
  });
  const info = { ...next.info, status: 'deployed', last_deployed: new Date(nowMs).toISOString(), deleted: '' };
  const record = await encodeHelmReleaseSecret({ ...next, version: now.version + 1, info }, nowMs);
  const superseded = await Promise.all(
    deployed.map(async (one) => {
      const { metadata, data } = await encodeHelmReleaseSecret(
        { ...one, info: { ...one.info, status: 'superseded' } },
        nowMs,
      );
      return { name: metadata.name, patch: { metadata: { labels: { status: 'superseded' } }, data } };
    }),
  );
  const place = { kind: secrets, namespace: now.namespace, manager: HELM };
  return [
    ...after.map((object): ApiWriteStep => {
      const since = old.get(keyOf(object));
      const wants = marked(object, now);
      return {
        ...placeOf(object),
        check: (live) => live === undefined || since !== undefined || isOwned(live, now) || notOwned(live, now),
        // Each release is applied with the method that Helm used for it. Both methods keep fields that others have
        // added.
        does:
          next.apply_method === 'ssa'
            ? { by: 'apply', object: wants }
            : { by: 'back', before: wants, after: since ?? emptied(object), isMade: true },
      };
    }),
    ...[...old.values()]
      .filter((object) => !wanted.has(keyOf(object)))
      .map((object): ApiWriteStep => ({
        ...placeOf(object),
        check: (live) => live !== undefined && live.metadata.annotations?.[KEPT] !== 'keep',
        does: { by: 'delete', uid: undefined },
      })),
    { ...place, name: record.metadata.name, does: { by: 'create', object: record } },
    ...superseded.map(({ name, patch }): ApiWriteStep => ({ ...place, name, does: { by: 'merge', patch } })),
  ];
}

const isOwned = ({ metadata: { annotations } }: DashboardKubeObject, { name, namespace }: HelmRelease): boolean =>
  annotations?.['meta.helm.sh/release-name'] === name && annotations['meta.helm.sh/release-namespace'] === namespace;

const notOwned = ({ kind, metadata }: DashboardKubeObject, { name }: HelmRelease): string =>
  `${kind} ${metadata.name} already exists and does not belong to the release ${name}. Delete or rename it, or use helm upgrade --take-ownership.`;

const emptied = ({ metadata: { name } }: DashboardKubeObject): DashboardKubeObject => ({ metadata: { name } });

export const asRollbackRelease = (target: HelmRelease): HelmRelease => ({
  ...target,
  info: { ...target.info, description: `Rollback to ${target.version}` },
});

export interface HelmReleaseChange {
  steps: ApiWriteStep[];
  /**
   * For Undo: a rollback to the currently running revision. `back` is empty if that needs hooks, or if no revision is
   * running.
   */
  release: { key: string; revision: number; back: ApiWriteStep[] };
}

export async function planHelmReleaseChange(
  of: { now: HelmRelease; next: HelmRelease; deployed: readonly HelmRelease[] },
  nowMs: number,
): Promise<HelmReleaseChange> {
  const { now, next } = of;
  const then = {
    ...next,
    version: now.version + 1,
    info: { ...next.info, last_deployed: new Date(nowMs).toISOString() },
  };
  const canUndo = now.info.status === 'deployed' && !hasHelmHooks(now, 'rollback');
  const back = canUndo
    ? await helmReleaseWriteSteps({ now: then, next: asRollbackRelease(now), deployed: [then] }, nowMs)
    : [];
  return {
    steps: await helmReleaseWriteSteps(of, nowMs),
    release: { key: `${now.namespace}/${now.name}`, revision: then.version, back },
  };
}
