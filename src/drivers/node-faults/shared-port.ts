/**
 * The nodes of a local cluster share the ports of the API and of DNS, and the kernel deals their traffic out blindly. A
 * node that is cut off or frozen leaves those ports, as a load balancer would drop it. Otherwise every third `kubectl`
 * would hang, and so would every third lookup of the other nodes' Pods.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { DatagramServer } from '#src/base/ports/datagrams.ts';
import type { Ports } from '#src/base/ports/ports.ts';

const NOT_BACK = {
  part: 'faults',
  effect: 'This node leaves a shared port to the others until it restarts.',
  expiresMs: 3_600_000,
};

type SharingPorts = Pick<Ports, 'http' | 'datagrams'>;

export function withSharedPortSwitch({
  http,
  datagrams,
  log,
}: SharingPorts & Pick<Ports, 'log'>): SharingPorts & { leaveSharedPort: () => () => void } {
  const switches = new Set<(isOn: boolean) => Promise<void>>();
  const reasons = new Set<object>();
  let lastChange: Promise<unknown> = Promise.resolve();
  const update = (): void => {
    lastChange = lastChange
      .then(() => Promise.all([...switches].map((share) => share(reasons.size === 0))))
      .catch((error: unknown) =>
        log.error('failed to listen on a shared port again', { error: errorMessageOf(error) }, NOT_BACK),
      );
  };
  return {
    http: {
      ...http,
      async serve(options) {
        const server = await http.serve(options);
        if (options.listen.some(({ shared }) => shared)) switches.add(async (isOn) => await server.share?.(isOn));
        return server;
      },
    },
    datagrams: {
      ...datagrams,
      async serve(options) {
        let server: DatagramServer | undefined = await datagrams.serve(options);
        if (!options.shared) return server;
        const share = async (isOn: boolean): Promise<void> => {
          if (!isOn) await server?.close();
          server = isOn ? (server ?? (await datagrams.serve(options))) : undefined;
        };
        switches.add(share);
        return {
          port: server.port,
          async close() {
            switches.delete(share);
            await lastChange;
            await share(false);
          },
        };
      },
    },
    leaveSharedPort() {
      const reason = {};
      reasons.add(reason);
      update();
      return () => void (reasons.delete(reason) && update());
    },
  };
}
