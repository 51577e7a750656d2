/**
 * Detects another cluster's DNS server on the same host. The nodes of one cluster on a host share their DNS port. The
 * kernel would also share that port between clusters, giving each some of the other's queries. So a node first queries
 * which cluster answers there.
 */
import { decode, encode } from 'dns-packet';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Datagrams, DatagramTarget } from '#src/base/ports/datagrams.ts';
import { clusterIdRecordName } from './answer.ts';

/**
 * The number of probe queries. The kernel picks a socket by the query's source port, so one of this many nearly always
 * reaches another cluster's server.
 */
const QUESTIONS = 8;
const PATIENCE_MS = 300;

async function clusterAt(datagrams: Datagrams, target: DatagramTarget, zone: string): Promise<string | undefined> {
  const message = encode({ type: 'query', id: 1, questions: [{ type: 'TXT', name: clusterIdRecordName(zone) }] });
  try {
    const transport = 'udp';
    const reply = await datagrams.ask({ target, transport, message, accept: () => true, timeoutMs: PATIENCE_MS });
    const [answer] = decode(Buffer.from(reply)).answers ?? [];
    return answer?.type === 'TXT' ? [answer.data].flat().join('') : undefined;
  } catch (error) {
    if (isKontikiError(error) || error instanceof RangeError) return undefined; // No server answers there, or the server is not Kontiki's.
    throw error;
  }
}

/** Returns true if nodes of this cluster answer at the target. @throws DNS_OTHER_CLUSTER if another cluster answers. */
export async function probeDnsServerOwnership(
  datagrams: Datagrams,
  target: DatagramTarget,
  { zone, clusterId }: { zone: string; clusterId?: string },
): Promise<boolean> {
  if (clusterId === undefined) return false;
  const found = await Promise.all(Array.from({ length: QUESTIONS }, () => clusterAt(datagrams, target, zone)));
  const other = found.find((id) => id !== undefined && id !== clusterId);
  if (other !== undefined)
    throw new KontikiError(
      'DNS_OTHER_CLUSTER',
      `${target.host}:${target.port} belongs to another cluster on this host (${other}); create one of them with a different ranges.services`,
      'later',
    );
  return found.includes(clusterId);
}
