/** Counts the traffic of the network interfaces that a process sees. */
import { readFileSync, readlinkSync } from 'node:fs';
import type { InterfaceTraffic } from '#src/base/ports/runtime.ts';

/** The column indexes in /proc/net/dev, unchanged since Linux 2.2. The first eight columns are for received traffic. */
const IN = { bytes: 0, packets: 1, errors: 2, dropped: 3 };
const OUT = { bytes: 8, packets: 9, errors: 10, dropped: 11 };

/**
 * The traffic counters of a process's network namespace; undefined if the process has exited or has no namespace of its
 * own. `self` selects this process.
 */
export function readNetworkTraffic(pid: number | 'self'): InterfaceTraffic[] | undefined {
  try {
    const isOwn = pid === 'self' || readlinkSync(`/proc/${pid}/ns/net`) !== readlinkSync('/proc/self/ns/net');
    return isOwn ? parseProcNetDev(readFileSync(`/proc/${pid}/net/dev`, 'utf8')) : undefined;
  } catch {
    return undefined;
  }
}

/** Parses the content of /proc/net/dev. Pure. */
export function parseProcNetDev(text: string): InterfaceTraffic[] {
  return text.split('\n').flatMap((line) => {
    const [, name = '', rest = ''] = /^\s*([^:\s]+):\s*(.*)$/.exec(line) ?? [];
    // The host ends of Pod links are skipped, because their traffic is reported with the Pods.
    if (/^(?:$|lo$|veth|docker|kt[0-9a-f]{4})/.test(name)) return [];
    const columns = rest.trim().split(/\s+/).map(Number);
    const of = (places: typeof IN): InterfaceTraffic['received'] => ({
      bytes: columns[places.bytes] ?? 0,
      packets: columns[places.packets] ?? 0,
      errors: columns[places.errors] ?? 0,
      dropped: columns[places.dropped] ?? 0,
    });
    return [{ name, received: of(IN), sent: of(OUT) }];
  });
}
