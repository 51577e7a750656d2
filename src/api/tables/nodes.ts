/** The table of Nodes. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { Node } from '../objects/node.ts';
import {
  ageCell,
  AGE_COLUMN,
  defineColumn,
  NAME_COLUMN,
  defineWideColumn,
  nameCell,
  defineTablePrinter,
} from './printer.ts';

const ROLE_LABEL = 'node-role.kubernetes.io/';

export const nodePrinter = defineTablePrinter<Node>(
  [
    NAME_COLUMN,
    defineColumn('Status', 'Whether it is ready, and whether it takes new Pods.'),
    defineColumn('Roles', 'Roles from its labels.'),
    AGE_COLUMN,
    defineColumn('Version', 'Version of its kubelet.'),
    defineWideColumn('Internal-IP', 'Its address inside the cluster.'),
    defineWideColumn('External-IP', 'Its address outside the cluster.'),
    defineWideColumn('OS-Image', 'Its operating system.'),
    defineWideColumn('Kernel-Version', 'Version of its kernel.'),
    defineWideColumn('Container-Runtime', 'What runs its containers.'),
  ],
  (node, nowMs) => {
    const info = node.status?.nodeInfo;
    const address = (type: string) =>
      node.status?.addresses?.find((candidate) => candidate.type === type)?.address ?? '<none>';
    return [
      nameCell(node),
      nodeStatus(node),
      nodeRoles(node),
      ageCell(node, nowMs),
      info?.kubeletVersion ?? '',
      address('InternalIP'),
      address('ExternalIP'),
      info?.osImage || '<unknown>',
      info?.kernelVersion || '<unknown>',
      info?.containerRuntimeVersion || '<unknown>',
    ];
  },
);

function nodeStatus(node: Node): string {
  const ready = node.status?.conditions?.find(({ type }) => type === 'Ready');
  const words = [ready === undefined ? 'Unknown' : ready.status === 'True' ? 'Ready' : 'NotReady'];
  if (node.spec?.unschedulable === true) words.push('SchedulingDisabled');
  return words.join(',');
}

function nodeRoles(node: Node): string {
  const labels = node.metadata?.labels ?? {};
  const roles = new Set<string>();
  for (const [key, value] of Object.entries(labels)) {
    if (key.startsWith(ROLE_LABEL) && key.length > ROLE_LABEL.length) roles.add(key.slice(ROLE_LABEL.length));
    else if (key === 'kubernetes.io/role' && value !== '') roles.add(value);
  }
  return roles.size === 0 ? '<none>' : [...roles].sort().join(',');
}
