/** Lists for one answer, each with the rights of the user who asks. What the user may not list is left out, and named. */
import { isApiError } from '#src/api/api-error.ts';
import { consulting } from '#src/server/apiserver/consult.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client, Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';

export interface Lists {
  /** Objects in the namespace of these lists, or in all. Empty for a kind that this cluster does not have. */
  read<T extends KubeObject>(resource: ResourceRef): Promise<T[]>;
  /** The resources that were refused. */
  hidden: string[];
}

export function listsFor(registry: Registry, identity: Identity, namespace: string): Lists {
  const client: Client = registry.clientFor(identity);
  const hidden: string[] = [];
  return {
    hidden,
    async read<T extends KubeObject>(resource: ResourceRef) {
      const kind = registry.kinds
        .all()
        .find((one) => one.group === resource.group && one.resource === resource.resource);
      if (kind === undefined) return [];
      const place = kind.namespaced && namespace !== '' ? { namespace } : {};
      try {
        // The local state is as new as a watch would be.
        const list = () => client.list<T>(kind, { ...place, resourceVersion: '0', isLean: true });
        return (await consulting(registry, list)).items;
      } catch (error) {
        if (!isApiError(error) || error.status !== 403) throw error;
        hidden.push(kind.resource);
        return [];
      }
    },
  };
}

/** For answers that name only what their user was found to be allowed to see. */
export const OWN_IDENTITY: Identity = {
  user: 'system:apiserver',
  groups: ['system:masters', 'system:authenticated'],
};

export const ownLists = (registry: Registry): Lists => listsFor(registry, OWN_IDENTITY, '');

/** The rows of each list in one response. With more, users choose a namespace. */
const ROWS_MAX = 500;

/** Cuts the lists of an answer; `cut` has the whole length of those that were longer. */
export function cutTo<T extends Record<string, readonly unknown[]>>(lists: T): T & { cut: Record<string, number> } {
  const all = Object.entries(lists);
  const cut = Object.fromEntries(all.flatMap(([name, { length }]) => (length > ROWS_MAX ? [[name, length]] : [])));
  return { ...(Object.fromEntries(all.map(([name, rows]) => [name, rows.slice(0, ROWS_MAX)])) as unknown as T), cut };
}
