/** Carries out the ControllerRevision intents of actors/revisions.ts, for every kind that has a revision history. */
import type { ControllerRevisionIntent, ControllerRevisionsInput } from '#actors/revisions.ts';
import { controllerReference, type KubeObject } from '#src/api/object.ts';
import type { ControllerRevision } from '#src/api/objects/workloads.ts';
import type { IntentContext } from './intent-context.ts';
import { BY_CONTROLLER_INDEX, type Informers } from './informers.ts';
import { CONTROLLER_REVISIONS } from '#src/api/resources.ts';

/**
 * Reads an object's ControllerRevisions for `observe`. The controller must list `CONTROLLER_REVISIONS` in its `reads`
 * and be woken by them.
 */
export function observeControllerRevisions(
  { metadata }: KubeObject,
  informers: Informers,
): Pick<ControllerRevisionsInput, 'revisions' | 'isTaken'> {
  const all = informers.whole<ControllerRevision>(CONTROLLER_REVISIONS);
  const namespace = metadata?.namespace ?? '';
  return {
    revisions: [
      ...all.byIndex(BY_CONTROLLER_INDEX, metadata?.uid ?? ''),
      ...all.byIndex(BY_CONTROLLER_INDEX, `orphan/${namespace}`),
    ],
    isTaken: (name) => all.get(namespace, name) !== undefined,
  };
}

type Performers<T extends KubeObject> = {
  [K in ControllerRevisionIntent['kind']]: (
    intent: Extract<ControllerRevisionIntent, { kind: K }>,
    act: IntentContext<T>,
  ) => Promise<void>;
};

/** Returns the handlers of the revision intents, for a controller's `perform` table. */
export function revisionIntentHandlers<T extends KubeObject>(owner: {
  apiVersion: string;
  kind: string;
}): Performers<T> {
  const resource = CONTROLLER_REVISIONS;
  return {
    async createRevision({ revision }, act) {
      const namespace = revision.metadata.namespace ?? '';
      await act.write([{ verb: 'create', resource, namespace, object: revision }]);
    },
    async renumberRevision({ revision, to }, act) {
      await act.write([{ verb: 'update', resource, object: { ...revision, revision: to } as KubeObject }]);
    },
    async adoptRevisions({ revisions }, act) {
      const ownerReferences = [controllerReference({ ...act.object, ...owner })];
      const writes = revisions.map(({ metadata }) => {
        const { namespace = '', name = '', uid = '' } = metadata;
        const patch = { type: 'strategic' as const, body: { metadata: { uid, ownerReferences } } };
        return { verb: 'patch' as const, resource, namespace, name, patch };
      });
      await act.write(writes);
    },
    async deleteRevisions({ revisions }, act) {
      const writes = revisions.map(({ metadata }) => {
        const { namespace = '', name = '', uid = '' } = metadata;
        return { verb: 'delete' as const, resource, namespace, name, options: { preconditions: { uid } } };
      });
      await act.write(writes);
    },
  };
}
