/**
 * Fences a stale process of a cluster's member. Two processes can run for a moment, while the cluster's old leader does
 * not yet know of the new one. The old process can no longer write to the disk, so its votes and acknowledgements are
 * harmless, like delayed messages.
 *
 * Heartbeat responses need no write, however. Such a response asserts that the sender knows of no newer term *now*, and
 * linearizable reads depend on that. If the new process has voted in a newer term, the old process could help a deposed
 * federation leader confirm a stale read. So heartbeat responses for reads, and a leader's read index responses, are
 * sent only after a linearizable read in the cluster has confirmed that no other process has taken over.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { RaftMessage } from '#src/consensus/raft/types.ts';
import { RAFT_CHANNEL } from '#src/consensus/replica/consensus/outgoing.ts';

/**
 * The maximum number of responses that wait for confirmation. Further ones are dropped, as a network might drop them.
 */
const WAITING_MAX = 256;

export function fencedPeers(peers: Peers, isHeld: () => Promise<boolean>, log: Log): Peers {
  let waiting = 0;
  /**
   * For each member, the newest ReadIndex heartbeat round that this process has answered. Only a response to a newer
   * round needs the ownership check.
   */
  const confirmed = new Map<string, { term: number; context: number }>();

  function needsProof(to: string, message: RaftMessage): boolean {
    if (message.type === 'readIndexReply') return true;
    if (message.type !== 'heartbeatReply' || message.context === 0) return false;
    const last = confirmed.get(to);
    return last === undefined || last.term !== message.term || last.context < message.context;
  }

  async function prove(to: string, message: RaftMessage): Promise<void> {
    waiting += 1;
    try {
      if (!(await isHeld())) return;
      if (message.type === 'heartbeatReply') confirmed.set(to, { term: message.term, context: message.context });
      peers.send(to, RAFT_CHANNEL, message);
    } catch (error) {
      log.debug('failed to send a federation Raft response to another cluster', { to, error: errorMessageOf(error) });
    } finally {
      waiting -= 1;
    }
  }

  return {
    ...bindPeerMethods(peers),
    send(to, channel, message) {
      if (channel !== RAFT_CHANNEL || !needsProof(to, message as RaftMessage)) peers.send(to, channel, message);
      else if (waiting < WAITING_MAX) void prove(to, message as RaftMessage);
    },
  };
}

/** Copies a `Peers` object with bound methods, so that it can be spread even if it is a class instance. */
export function bindPeerMethods(peers: Peers): Peers {
  return {
    self: peers.self,
    send: (...given) => peers.send(...given),
    onMessage: (...given) => peers.onMessage(...given),
    request: (...given) => peers.request(...given),
    onRequest: (...given) => peers.onRequest(...given),
    openStream: (...given) => peers.openStream(...given),
    onStream: (...given) => peers.onStream(...given),
    setAddress: (...given) => peers.setAddress(...given),
    states: () => peers.states(),
    onDisconnect: (...given) => peers.onDisconnect(...given),
  };
}
