/** Determines this machine's address as another machine sees it, and its default node name. */
import { createSocket } from 'node:dgram';
import { hostname } from 'node:os';

/**
 * Returns the source address that the kernel would use for packets to `host`, or undefined if there is no route. No
 * packet is sent.
 */
export async function localAddressTowards(host: string): Promise<string | undefined> {
  return await new Promise((resolve) => {
    const socket = createSocket('udp4');
    const end = (address?: string): void => {
      socket.close();
      resolve(address);
    };
    socket.once('error', () => end());
    // The port number is irrelevant, since no packet is sent.
    socket.connect(9, host, () => end(socket.address().address));
  });
}

/** Derives a node name from the first label of the host name. */
export function defaultNodeName(name = hostname()): string {
  const label = (name.split('.')[0] ?? '').toLowerCase().replaceAll(/[^a-z0-9-]/g, '-');
  return label.slice(0, 63).replaceAll(/^-+|-+$/g, '');
}
