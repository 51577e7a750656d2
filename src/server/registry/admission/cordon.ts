/**
 * CordonWarnings: warns a user who cordons a node, which `kubectl drain` does first, about data that only this node
 * has. It rejects nothing.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { requireBuiltInKind, type AdmissionPlugin } from './attributes.ts';

const NODES = requireBuiltInKind('', 'v1', 'nodes');
const VOLUMES = requireBuiltInKind('', 'v1', 'persistentvolumes');

export const cordonWarningsPlugin: AdmissionPlugin = {
  name: 'CordonWarnings',
  validate({ core, view, kind, name, object, old, warnings }) {
    if (kind.group !== '' || kind.resource !== 'nodes' || old === undefined) return undefined;
    const isCordoned = (node: unknown): boolean => (node as Node | undefined)?.spec?.unschedulable === true;
    if (core.cordonWarnings === undefined || !isCordoned(object) || isCordoned(old)) return undefined;
    const nodes = core.objectCache.all(view, NODES, undefined) as readonly Node[];
    const volumes = core.objectCache.all(view, VOLUMES, undefined) as readonly PersistentVolume[];
    warnings.push(...core.cordonWarnings(view, name, { nodes, volumes }));
    return undefined;
  },
};
