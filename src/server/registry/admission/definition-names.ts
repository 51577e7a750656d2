/** DefinitionNames: makes simultaneous writes of the definitions of one group conflict. */
import { isDefinitionKind, type Definition } from '#src/api/custom/definition.ts';
import { deepEqual } from '#src/api/object.ts';
import { markerBytes } from '../bytes.ts';
import { definitionNamesKey } from '../keys.ts';
import type { AdmissionPlugin } from './attributes.ts';

/**
 * The names of a custom resource are accepted if no other definition of the group has them (../definitions.ts). Every write of a
 * definition also writes a key of its group. So two definitions that are written at the same time conflict, and the later one
 * is replanned.
 */
export const definitionNames: AdmissionPlugin = {
  name: 'DefinitionNames',
  validate({ kind, object, old, view }) {
    if (!isDefinitionKind(kind) || object === undefined) return undefined;
    const { spec } = object as unknown as Definition;
    if (old !== undefined && deepEqual((old as unknown as Definition).spec, spec)) return undefined;
    const key = definitionNamesKey(spec.group);
    const known = view.get(key);
    return {
      conditions: [
        known === undefined ? { type: 'absent', key } : { type: 'modRevision', key, revision: known.modRevision },
      ],
      operations: [{ type: 'put', key, ...markerBytes({ group: spec.group }) }],
    };
  },
};
