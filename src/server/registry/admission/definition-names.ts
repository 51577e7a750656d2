/** DefinitionNames: makes concurrent writes of CustomResourceDefinitions in the same group conflict. */
import { isCrdKind, type CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { StoreOperation, TransactionCondition } from '#src/base/store/command.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { encodeMarkerKeyValue } from '../bytes.ts';
import { crdGroupNamesKey, objectKeyRange } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import type { AdmissionPlugin } from './attributes.ts';

/**
 * The names of a custom resource are accepted if no other CRD in the group has them (../extensions/definitions.ts). Every write of
 * a CRD also writes a key for its group, so two CRDs that are written concurrently conflict, and the later write is
 * replanned.
 */
export const crdNamesPlugin: AdmissionPlugin = {
  name: 'DefinitionNames',
  validate({ kind, object, old, view }) {
    if (!isCrdKind(kind) || object === undefined) return undefined;
    const { spec } = object as unknown as CustomResourceDefinition;
    if (old !== undefined && deepEqual((old as unknown as CustomResourceDefinition).spec, spec)) return undefined;
    return writeGroupKey(view, spec.group, 'put');
  },
};

/** Returns the group key write for the removal of a CRD. The key is deleted with the group's last CRD. */
export function releaseCrdGroupKey(view: StoreView, kind: ApiKind, removed: NamedObject): GroupKeyWrite {
  const { group } = (removed as unknown as CustomResourceDefinition).spec;
  const { items } = view.range({ ...objectKeyRange(kind, undefined), ...UNLIMITED_RANGE_READ });
  // A definition is named PLURAL.GROUP.
  const ofGroup = items.filter(({ key }) => key.slice(key.indexOf('.', key.lastIndexOf('/')) + 1) === group);
  return writeGroupKey(view, group, ofGroup.length > 1 ? 'put' : 'delete');
}

interface GroupKeyWrite {
  conditions: TransactionCondition[];
  operations: StoreOperation[];
}

function writeGroupKey(view: StoreView, group: string, type: 'put' | 'delete'): GroupKeyWrite {
  const key = crdGroupNamesKey(group);
  const known = view.get(key);
  return {
    conditions: [
      known === undefined ? { type: 'absent', key } : { type: 'modRevision', key, revision: known.modRevision },
    ],
    operations: [type === 'put' ? { type, key, ...encodeMarkerKeyValue({ group }) } : { type, key }],
  };
}
