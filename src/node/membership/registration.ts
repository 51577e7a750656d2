/**
 * A starting process registers with its cluster: it reports its directory's start counter and its address, and learns if it
 * must exit because it was removed or is an older copy of a disk (docs/developers/raft-traps.md A3.12).
 */
import { errorMessageOf, type KontikiError, isKontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';

const MOVED: ProblemKind = {
  part: 'registration',
  effect: 'This node takes no part in its cluster.',
  afterMs: 0,
};

const RETRY_MS = 500;
/** The number of registration attempts without a leader after which this node dials all peers itself. */
const LONELY_TURNS = 6;
/**
 * The number of registration attempts after which the node asks for an operator's help. That many attempts take longer
 * than it takes all machines to start.
 */
const LOST_TURNS = 20;
const ADDRESS_TIMEOUT_MS = 5000;

export interface NodeRegistration {
  start(): void;
  stop(): void;
}

interface RegistrationOptions {
  membership: RaftMembership;
  records: ClusterRecords;
  wire: Wire;
  clock: Clock;
  log: Log;
  name: string;
  /** This node's Raft member name. */
  member: string;
  start: {
    incarnation: string;
    peerAddress: string;
    apiAddress: string;
    zone: string;
    boots: number;
    runs: string[];
    run: string;
  };
  /** The maximum size of the store on this server. */
  storeQuotaBytes?: number;
  onFatal: (fault: KontikiError) => void;
}

export function createNodeRegistration(options: RegistrationOptions): NodeRegistration {
  const { membership, records, wire, clock, name, member } = options;
  const log = options.log.scope('registration');
  let stopped = false;
  let registered = false;
  let lonelyTurns = 0;

  /**
   * Sends this node's new address to the leader through any connected member. If the leader's address has changed too,
   * the two cannot dial each other, but a third member may have a link to both.
   */
  async function askAnyMember(): Promise<void> {
    for (const peer of wire.states()) {
      if (!peer.connected || stopped) continue;
      try {
        await wire.request(peer.name, 'cluster.address', options.start.peerAddress, { timeoutMs: ADDRESS_TIMEOUT_MS });
        log.info('sent the new address of this node to the leader', { via: peer.name });
        return;
      } catch (error) {
        log.debug('failed to send the new address of this node to the leader', {
          via: peer.name,
          error: errorMessageOf(error),
        });
      }
    }
  }

  /** Registers the node's address. Returns true when nothing is left to do. */
  async function register(): Promise<boolean> {
    const { leader, self, addresses, voters, learners, removed, leaving } = membership.status();
    if (removed.includes(member) && !leaving.includes(member)) {
      log.error("this node was removed from its cluster; 'kontiki join --anew' rejoins it with its volumes", {
        node: name,
      });
      return true;
    }
    const known = addresses[member];
    const isMember = voters.includes(member) || learners.includes(member);
    const moved = isMember && known !== undefined && known !== options.start.peerAddress;
    lonelyTurns = leader === undefined ? lonelyTurns + 1 : 0;
    // Until the log has the new address, the other nodes dial this node's old address or do not dial it at all, so it
    // dials them.
    wire.reachOut(moved || lonelyTurns >= LONELY_TURNS);
    if (leader === undefined && moved) await askAnyMember();
    if (moved && lonelyTurns === LOST_TURNS && !wire.states().some(({ connected }) => connected)) {
      const message = lostMessage(wire, known, options.start.peerAddress);
      log.warn(message);
      log.problems.failed(MOVED, message);
    }
    if (leader !== undefined) log.problems.ended(MOVED);
    if (leader === undefined || !isMember) return false;
    if (moved) {
      if (leader === self) await membership.setAddress(member, options.start.peerAddress);
      else await wire.request(leader, 'cluster.address', options.start.peerAddress, { timeoutMs: ADDRESS_TIMEOUT_MS });
      log.info('registered the new address of this node', { address: options.start.peerAddress });
      return false;
    }
    if (!registered) await records.registerStart(name, options.start, options.storeQuotaBytes);
    registered = true;
    return true;
  }

  const loop = createLoop({
    clock,
    pauseMs: RETRY_MS,
    async run() {
      if (await register()) loop.stop();
    },
    failed(error) {
      if (isKontikiError(error, 'CLUSTER_OLD_COPY') || isKontikiError(error, 'CLUSTER_NAME_TAKEN')) {
        loop.stop();
        options.onFatal(error);
      } else log.debug('failed to register this node with the cluster; retrying', { error: errorMessageOf(error) });
    },
    log,
    problem: {
      part: 'registration',
      effect: 'The cluster does not know the current address of this node.',
      needsLeader: true,
    },
  });
  return {
    start: () => loop.start(0),
    stop() {
      stopped = true;
      loop.stop();
    },
  };
}

/**
 * Returns the message for a node that has moved and finds no other node. If all machines have moved, only the
 * administrator knows their addresses.
 */
function lostMessage(wire: Wire, before: string, now: string): string {
  const places = wire.states().map((peer) => `${peer.name}=${peer.address}`);
  return (
    `this node moved from ${before} to ${now}, and reaches no peer at its known address (${places.join(', ')}); ` +
    "if those have moved too, start each node once with their new addresses: --peers NAME=HOST:PORT,… or the setting 'peers'"
  );
}
