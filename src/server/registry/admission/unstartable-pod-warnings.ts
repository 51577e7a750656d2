/**
 * UnstartablePodWarnings: tells a user who writes a Pod, a workload or a PersistentVolume that no kubelet will start its Pods,
 * or that they will run unconfined. It rejects nothing, since Kubernetes accepts these objects, and tools may store them without running them.
 */
import { findRefusedPodField } from '#src/api/effects/refused-fields.ts';
import { usesProcessRuntime } from '#src/api/isolation.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { AdmissionContext } from '../core.ts';
import { type AdmissionPlugin, isExternalWrite, isPodKind, requireBuiltInKind } from './attributes.ts';
import { hostProcessWarnings } from './host-process-warnings.ts';
import { podTemplateOf } from './pod-security.ts';

const NODES = requireBuiltInKind('', 'v1', 'nodes');
const VOLUMES = requireBuiltInKind('', 'v1', 'persistentvolumes');
/** The sources of a PersistentVolume that a kubelet mounts. */
const MOUNTED_SOURCES = ['hostPath', 'local', 'csi', 'nfs'] as const;

const NODES_READ_PER_WRITE = 8;
const lastRead = new WeakMap<AdmissionContext, { untilRevision: number; nodes: readonly Node[] }>();

/** One Node of each runtime. A large cluster's Nodes are read only every few writes, so that a Pod's cost does not grow with them. */
function recentNodes(core: AdmissionContext, view: StoreView): readonly Node[] {
  const known = lastRead.get(core);
  if (known !== undefined && view.revision < known.untilRevision) return known.nodes;
  const all = core.objectCache.all(view, NODES, undefined) as readonly Node[];
  const nodes = [...new Map(all.map((node) => [node.status?.nodeInfo?.containerRuntimeVersion, node])).values()];
  lastRead.set(core, { untilRevision: view.revision + Math.floor(all.length / NODES_READ_PER_WRITE), nodes });
  return nodes;
}

export const unstartablePodWarningsPlugin: AdmissionPlugin = {
  name: 'UnstartablePodWarnings',
  validate({ core, view, operation, subresource, kind, object, identity, warnings }) {
    if (operation === 'DELETE' || subresource !== '' || object === undefined || !isExternalWrite({ identity }))
      return undefined;
    if (kind === VOLUMES) {
      const { spec } = object as PersistentVolume;
      if (operation === 'CREATE' && MOUNTED_SOURCES.every((source) => spec?.[source] === undefined))
        warnings.push(
          `spec: only ${MOUNTED_SOURCES.join(', ')} volumes are mounted here, so Pods that use this one will never start`,
        );
      return undefined;
    }
    const isPod = isPodKind(kind);
    const spec = isPod ? operation === 'CREATE' && (object as Pod).spec : podTemplateOf(kind, object)?.spec;
    if (!spec) return undefined;
    const path = isPod
      ? 'spec'
      : kind.resource === 'podtemplates'
        ? 'template.spec'
        : `spec.${kind.resource === 'cronjobs' ? 'jobTemplate.spec.' : ''}template.spec`;
    warnings.push(...hostProcessWarnings(spec, recentNodes(core, view)));
    // Processes have all the limits of containers and more, so most Pods need only this one walk.
    const ofProcesses = findRefusedPodField(spec, 'process', path);
    if (ofProcesses === undefined) return undefined;
    const hasOnlyProcesses = (): boolean => {
      const nodes = core.objectCache.all(view, NODES, undefined) as readonly Node[];
      return nodes.length > 0 && nodes.every(usesProcessRuntime);
    };
    const refused = findRefusedPodField(spec, 'docker', path) ?? (hasOnlyProcesses() ? ofProcesses : undefined);
    if (refused !== undefined) warnings.push(`${refused}, so ${isPod ? 'the Pod' : 'its Pods'} will never start`);
    return undefined;
  },
};
