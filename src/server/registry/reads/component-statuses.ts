/**
 * ComponentStatus: the state of the control plane, computed for each request and never stored. A successful quorum read
 * proves that there is a leader. That one result is reported for the scheduler and the controllers, which run on the
 * leader, and for etcd.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { ListOptions } from '#src/client/client.ts';
import { awaitFreshStoreView, type RegistryCore } from '../core.ts';
import { computedRawObject, type RawObject } from './raw.ts';
import { parseObjectSelection, type RawList } from './read.ts';
import { notFoundError } from '../refusals.ts';

const COMPONENTS = ['controller-manager', 'etcd-0', 'scheduler'];

export function isComponentStatus({ group, resource }: ApiKind): boolean {
  return group === '' && resource === 'componentstatuses';
}

export async function getComponentStatus(core: RegistryCore, kind: ApiKind, name: string): Promise<RawObject> {
  if (!COMPONENTS.includes(name)) throw notFoundError(kind, name);
  return statusOf(kind, name, await problemOf(core));
}

export async function listComponentStatuses(core: RegistryCore, kind: ApiKind, options: ListOptions): Promise<RawList> {
  const selection = parseObjectSelection(kind, options);
  const problem = await problemOf(core);
  const items = COMPONENTS.map((name) => statusOf(kind, name, problem)).filter(
    (item) => selection.everything || selection.matches(item.object()),
  );
  return { revision: core.reader.local().revision, continue: undefined, remainingItemCount: undefined, items };
}

/** Returns why no quorum confirms the state; undefined if one does. */
async function problemOf(core: RegistryCore): Promise<string | undefined> {
  try {
    await awaitFreshStoreView(core, { type: 'linearizable' });
    return undefined;
  } catch (error) {
    if (isApiError(error) || isKontikiError(error)) return errorMessageOf(error);
    throw error;
  }
}

function statusOf(kind: ApiKind, name: string, problem: string | undefined): RawObject {
  const condition =
    problem === undefined
      ? { type: 'Healthy', status: 'True', message: 'ok' }
      : { type: 'Healthy', status: 'False', message: problem };
  const object = { kind: kind.kind, apiVersion: kind.apiVersion, metadata: { name }, conditions: [condition] };
  return computedRawObject(kind, object);
}
