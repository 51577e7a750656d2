/**
 * The removal of a Service deletes the Endpoints of the same name in the same transaction. No controller could do that
 * reliably: Endpoints may be created before their Service, so a controller that missed the deletion cannot recognize
 * them as leftovers.
 */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import { controllerOf, formatTime } from '#src/api/object.ts';
import { ENDPOINTS } from '#src/api/resources.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { ApiWriteDraft } from '../admission/attributes.ts';
import type { RegistryCoreSubset } from '../core.ts';
import { releaseQuota } from '../admission/resource-quota.ts';
import { splitAroundRevision } from '../bytes.ts';
import { objectStoreKey } from '../keys.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';

const KIND = findKindByResource(ENDPOINTS) as ApiKind;

/**
 * Returns the transaction that deletes a Service's Endpoints. Endpoints with a finalizer are only marked for deletion,
 * and those that the Service controls are left to the garbage collector.
 */
export function deleteEndpointsOf(
  at: Pick<ApiWriteDraft<RegistryCoreSubset<'clock' | 'objectCache'>>, 'core' | 'view'>,
  { metadata: service }: NamedObject,
): Transaction {
  const key = objectStoreKey(KIND, service.namespace, service.name ?? '');
  const value = at.view.get(key);
  if (value === undefined) return { conditions: [{ type: 'absent', key }], operations: [] };
  const endpoints = decodeObjectAsKind(KIND, value);
  const { metadata } = endpoints;
  if (controllerOf(endpoints)?.uid === service.uid || metadata.deletionTimestamp !== undefined)
    return { conditions: [], operations: [] };
  const conditions: Transaction['conditions'] = [{ type: 'modRevision', key, revision: value.modRevision }];
  const nowMs = at.core.clock.wallMs();
  if ((metadata.finalizers ?? []).length === 0)
    return { conditions, operations: [{ type: 'delete', key }, ...releaseQuota(at, KIND, endpoints, nowMs)] };
  const marked = { ...metadata, deletionTimestamp: formatTime(nowMs), deletionGracePeriodSeconds: 0 };
  return { conditions, operations: [{ type: 'put', key, ...splitAroundRevision({ ...endpoints, metadata: marked }) }] };
}
