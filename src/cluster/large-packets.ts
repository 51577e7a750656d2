/**
 * Notices a link that carries small packets and drops large ones, as a switch port with a wrong MTU does. Pings, connection
 * attempts and short log entries all pass it, so whatever must notice it sends padding.
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';

/** This fills a packet on every link, also one with jumbo frames. */
export const FULL_PACKET_BYTES = 10_000;
export const PACKET_PADDING = new Uint8Array(FULL_PACKET_BYTES);

/** A server answers this at once, and ignores the payload. */
export const HEARD_PEERS_RPC = 'cluster.hears';
const ANSWER_MS = 2000;

/** Whether large packets get to another voter, if there is one. A link that drops them is stuck from then on, and falls silent. */
export function reachesVoterWithLargePackets(
  membership: Pick<RaftMembership, 'status'>,
  wire: Pick<Peers, 'request'>,
): Promise<boolean> {
  const { self, voters } = membership.status();
  const others = voters.filter((voter) => voter !== self);
  if (others.length === 0) return Promise.resolve(true);
  // The refusal of an earlier release shows just as well that the packets have arrived.
  const ask = (voter: string): Promise<unknown> =>
    wire
      .request(voter, HEARD_PEERS_RPC, PACKET_PADDING, { timeoutMs: ANSWER_MS })
      .catch((error: unknown) => isKontikiError(error, 'WIRE_NO_METHOD') || Promise.reject(error as Error));
  return Promise.any(others.map(ask)).then(
    () => true,
    () => false,
  );
}
