/**
 * Lets a running node inject faults into itself. It uses the faulty links and disk of measurements (../experiment/),
 * but has its conditions in memory, so nothing polls. Without a fault, each call costs one look at an empty map.
 * Read next: keepers.ts (faults of the process), shared-port.ts.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { NodeFaultCondition, SideLinks } from '#src/base/ports/node-fault-tools.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Transport, TransportLink } from '#src/base/ports/transport.ts';
import { withFaultyDisk } from '../experiment/faulty-disk.ts';
import type { FaultConditions } from '../experiment/leases.ts';
import { withFaultyLinks } from '../experiment/links.ts';
import { createNodeProcessFaults } from './keepers.ts';
import { withSharedPortSwitch } from './shared-port.ts';

type FaultyPorts = Pick<Ports, 'disk' | 'transport' | 'http' | 'datagrams'>;

/** `clusterDirectory` is that of a local cluster. */
export function withNodeFaults(
  ports: FaultyPorts & Pick<Ports, 'log'>,
  clusterDirectory: string | undefined,
): FaultyPorts & Pick<Ports, 'nodeFaults'> {
  const counts = new Map<NodeFaultCondition, number>();
  const conditions: FaultConditions = {
    isEmpty: () => counts.size === 0,
    inForce: () => [...counts.keys()],
    noteEffect(condition) {
      for (const [one, count] of counts) if (one === condition) counts.set(one, count + 1);
    },
  };
  const { transport, sideLinks } = withSideLinks(ports.transport);
  const { leaveSharedPort, ...sharing } = withSharedPortSwitch(ports);
  return {
    ...sharing,
    disk: withFaultyDisk(ports.disk, conditions),
    transport: withFaultyLinks(transport, conditions),
    nodeFaults: {
      sideLinks,
      leaveSharedPort,
      processes: clusterDirectory === undefined ? undefined : createNodeProcessFaults(clusterDirectory),
      impose(imposed) {
        for (const one of imposed) counts.set(one, 0);
        return () => {
          const count = imposed.reduce((sum, one) => sum + (counts.get(one) ?? 0), 0);
          for (const one of imposed) counts.delete(one);
          return count;
        };
      },
    },
  };
}

/** Side links use the port and the certificates of the node's one listener. */
function withSideLinks(plain: Transport): { transport: Transport; sideLinks: SideLinks } {
  let own: Pick<Parameters<Transport['listen']>[0], 'identity' | 'frameBytesMax'> | undefined;
  let accept = (link: TransportLink): void => link.close('this node is starting');
  return {
    transport: {
      ...plain,
      async listen(options) {
        const { frameBytesMax } = options;
        const listener = await plain.listen({ ...options, acceptSide: (link) => accept(link) });
        own = { identity: options.identity, frameBytesMax };
        return {
          ...listener,
          renew(identity) {
            own = { identity, frameBytesMax };
            listener.renew(identity);
          },
        };
      },
    },
    sideLinks: {
      onAccept: (handle) => void (accept = handle),
      async connect({ address, member, timeoutMs }) {
        if (own === undefined) throw new KontikiError('NETWORK_UNREACHABLE', 'this node is starting', 'later');
        return await plain.connect({
          ...own,
          address,
          kind: 'peer',
          isSide: true,
          expectedCommonName: member,
          timeoutMs,
        });
      },
    },
  };
}
