/** Asks the voters which nodes they hear, so that the leader does not take a fault of its own links for a lost node. */
import { fanOut } from '#src/base/fan-out.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { HEARD_PEERS_RPC } from '#src/cluster/large-packets.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { reachablePeers } from '../membership/peer-liveness.ts';

const ANSWER_MS = 400;

/** Returns those of the peers that a majority of the voters cannot reach. A voter that does not respond is not counted. */
export type VoterPoll = (suspects: readonly string[]) => Promise<string[]>;

export const isMajorityOf = (count: number, voters: readonly string[]): boolean => 2 * count > voters.length;

/** Creates the poll, and lets this server answer the polls of others. */
export function createVoterPoll(membership: Pick<RaftMembership, 'status'>, wire: Peers): VoterPoll {
  wire.onRequest(HEARD_PEERS_RPC, () => Promise.resolve([...reachablePeers(wire)]));
  return async (suspects) => {
    const { self, voters } = membership.status();
    const asked = voters.filter((id) => id !== self && !suspects.includes(id));
    const { answers } = await fanOut(asked, (id) => wire.request(id, HEARD_PEERS_RPC, null, { timeoutMs: ANSWER_MS }));
    const views = answers.flatMap(({ answer }) => (Array.isArray(answer) ? [new Set<unknown>(answer)] : []));
    if (voters.includes(self)) views.push(reachablePeers(wire));
    return suspects.filter((id) => isMajorityOf(views.filter((view) => !view.has(id)).length, voters));
  };
}
