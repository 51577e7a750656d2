/** Rejects nodes on which a requested host port is in use. 0.0.0.0 conflicts with every address. */
import { isHostPortTaken } from '#src/api/host-ports.ts';
import type { SchedulerPlugin } from '../framework.ts';

const TAKEN = { reasons: ["node(s) didn't have free ports for the requested pod ports"], unresolvable: false };

export const nodePortsPlugin: SchedulerPlugin = {
  name: 'NodePorts',
  remembered: ['filter'],
  filter({ hostPorts }) {
    if (hostPorts.length === 0) return undefined;
    return {
      refuse: (node) =>
        node.hostPorts.size > 0 && hostPorts.some((port) => isHostPortTaken(port, node.hostPorts)) ? TAKEN : undefined,
    };
  },
  mayHelp: (_pod, change) => change.type === 'node' || (change.type === 'podGone' && change.pod.hostPorts.length > 0),
  remedy: ({ hostPorts }) =>
    `use other host ports than ${hostPorts.map((port) => port.split('/')[2]).join(', ')}, or a Service`,
};
