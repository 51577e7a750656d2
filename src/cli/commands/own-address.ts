/** The address of this machine as another one sees it, and its name. */
import { createSocket } from 'node:dgram';
import { hostname } from 'node:os';

/** The address that the kernel takes as the source of packets to that host; nothing is sent. Undefined when no route leads there. */
export async function addressTowards(host: string): Promise<string | undefined> {
  return await new Promise((resolve) => {
    const socket = createSocket('udp4');
    const end = (address?: string): void => {
      socket.close();
      resolve(address);
    };
    socket.once('error', () => end());
    // Any port will do.
    socket.connect(9, host, () => end(socket.address().address));
  });
}

/** The first label of the host's name, as a name for its node. */
export function ownName(name = hostname()): string {
  const label = (name.split('.')[0] ?? '').toLowerCase().replaceAll(/[^a-z0-9-]/g, '-');
  return label.slice(0, 63).replaceAll(/^-+|-+$/g, '');
}
