/**
 * A started process registers with its cluster: it tells how often its directory was started and where it is
 * reached, and learns if it may not be here: removed, or an older copy of a disk (docs/developers/raft-traps.md A3.12).
 */
import type { Records } from '#src/cluster/records.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Membership } from '#src/consensus/replica/replica.ts';
import { isFault, messageOf, Fault } from '#src/base/fault.ts';
import { COPY, type Wire, type Caller, type Relative } from '#src/consensus/wire/wire.ts';
import { followsOn, markCopy } from '#src/cluster/identity.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

const MOVED: ProblemKind = {
  part: 'registration',
  effect: 'This node takes no part in its cluster.',
  afterMs: 0,
};

const RETRY_MS = 500;
/** Turns without a leader after which this node dials all peers itself. */
const LONELY_TURNS = 6;
/** Turns after which an operator has to help: more than a start of all machines takes. */
const LOST_TURNS = 20;
const ADDRESS_TIMEOUT_MS = 5000;

export interface Registration {
  start(): void;
  stop(): void;
}

interface RegistrationOptions {
  membership: Membership;
  records: Records;
  wire: Wire;
  clock: Clock;
  log: Log;
  name: string;
  /** The name of this node among the members. */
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
  onFatal: (fault: Fault) => void;
}

export function createRegistration(options: RegistrationOptions): Registration {
  const { membership, records, wire, clock, name, member } = options;
  const log = options.log.scope('registration');
  let stopped = false;
  let registered = false;
  let lonelyTurns = 0;

  /** The leader may have moved, too: then neither node finds the other, but a third may have a link to both. */
  async function tellAnybody(): Promise<void> {
    for (const peer of wire.states()) {
      if (!peer.connected || stopped) continue;
      try {
        await wire.request(peer.name, 'cluster.address', options.start.peerAddress, { timeoutMs: ADDRESS_TIMEOUT_MS });
        log.info('the leader was told the new address of this node', { through: peer.name });
        return;
      } catch (error) {
        log.debug('the new address was not passed on', { through: peer.name, why: messageOf(error) });
      }
    }
  }

  /** Registers the node's address. Returns true when nothing is left to do. */
  async function register(): Promise<boolean> {
    const { leader, self, addresses, voters, learners, removed, leaving } = membership.status();
    if (removed.includes(member) && !leaving.includes(member)) {
      log.error("this node was removed from its cluster; 'kontiki join --anew' takes it in again, with its volumes", {
        node: name,
      });
      return true;
    }
    const known = addresses[member];
    const isMember = voters.includes(member) || learners.includes(member);
    const moved = isMember && known !== undefined && known !== options.start.peerAddress;
    lonelyTurns = leader === undefined ? lonelyTurns + 1 : 0;
    // Until the log has the new address, the others look for this node at its old one, or do not look for it at all.
    wire.reachOut(moved || lonelyTurns >= LONELY_TURNS);
    if (leader === undefined && moved) await tellAnybody();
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
      log.info('the cluster knows the new address of this node', { address: options.start.peerAddress });
      return false;
    }
    if (!registered) await records.registerStart(name, options.start);
    registered = true;
    return true;
  }

  const loop = createLoop({
    ...{ clock, pauseMs: RETRY_MS },
    async look() {
      if (await register()) loop.stop();
    },
    failed(error) {
      if (isFault(error, 'CLUSTER_OLD_COPY') || isFault(error, 'CLUSTER_NAME_TAKEN')) {
        loop.stop();
        options.onFatal(error);
      } else log.debug('not registered yet', { why: messageOf(error) });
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

/** No other node was found. If all machines have moved, only the administrator knows their addresses. */
function lostMessage(wire: Wire, before: string, now: string): string {
  const places = wire.states().map((peer) => `${peer.name}=${peer.address}`);
  return (
    `this node moved from ${before} to ${now}, and finds no other where it was (${places.join(', ')}); ` +
    "if those have moved too, start each node once with their new addresses: --peers NAME=HOST:PORT,… or the setting 'peers'"
  );
}

/** Part of the refusal that tells a process that it must not go on. */
const OLDER_COPY = 'an older copy, which may lack what the node has promised,';
/** The refusal itself is cut off at the length that a close of a WebSocket has room for. */
const OLD_COPY_ADVICE =
  "the data directory is an older copy, or its file 'boots' is damaged, and may lack what this node has promised; " +
  "bring back the newest one, or remove this member and join anew ('kontiki join --anew')";
export interface MemberGuard {
  /** The reason why a process must not come in, as far as this node knows. */
  refusalOf(name: string, process: Caller): string | undefined;
  /** Whether a process of another cluster may come in: an agent of the one from which this cluster was restored. */
  isKin(relative: Relative): boolean;
  /** Members that belong to another cluster now, which was restored from this one, or this one from it. */
  estranged(): string[];
  admitted(name: string, process: Caller): void;
  /** Whether the certificate of a client with this fingerprint was withdrawn, as far as this node knows. */
  isWithdrawn(fingerprint: string): boolean;
  /** Ends this node when another says that it is the copy. */
  watch(wire: Wire): void;
}

/**
 * Processes that must not take part: of a removed member, or started from a copy of a data directory that may lack what the
 * member has promised (docs/developers/raft-traps.md A3.12). Others are refused here, and this node ends when it is refused so.
 */
export function createMemberGuard(options: {
  disk: Disk;
  /** The cluster's members and records; undefined until this node knows its cluster. */
  known: () => { replica: Membership; records: Records } | undefined;
  onFatal: (fault: Fault) => void;
}): MemberGuard {
  const { disk, known, onFatal } = options;
  /** The newest process of each peer that has come in here; as many as there are members. */
  const meetings = new Map<string, { boots: number; run: string | undefined }>();

  /** Bounded by the names that certificates of this cluster's authority have. */
  const estranged = new Set<string>();

  /** Noted first: the process that it is a copy of may be gone when it is started again. */
  async function endAsCopy(why: string): Promise<void> {
    try {
      await markCopy(disk, why);
    } finally {
      onFatal(new Fault('CLUSTER_COPY', `this data directory is a copy of one in use, and ends: ${why}`, 'never'));
    }
  }

  function refusalOf(name: string, process: Caller): string | undefined {
    const cluster = known();
    if (cluster === undefined) return undefined;
    const { replica, records } = cluster;
    const { removed, leaving } = replica.status();
    if (removed.includes(name) && !leaving.includes(name))
      return `${name} was removed from this cluster; its node may join anew ('kontiki join --anew' keeps its volumes)`;
    // A process may have been met and have ended before it could register.
    const recorded = records.localBoots(name);
    if (recorded.isPast)
      return `${name} was removed from this cluster; its node may join anew ('kontiki join --anew' keeps its volumes)`;
    const met = meetings.get(name);
    const seen = met !== undefined && met.boots > recorded.boots ? met : recorded;
    const isSame = process.boots === seen.boots && process.incarnation === seen.run;
    if (isSame || followsOn(process, seen)) return undefined;
    return `${name} comes with a data directory of its start ${process.boots}, ${OLDER_COPY} of the one that was seen at start ${seen.boots}`;
  }

  return {
    refusalOf,
    estranged: () => [...estranged],
    isKin({ name, clusterId, isAgent }) {
      const records = known()?.records;
      if (!isAgent) estranged.add(name);
      if (!isAgent || records?.localFormer().includes(clusterId) !== true) return false;
      return records.localAgents().some(({ member }) => member === name);
    },
    isWithdrawn: (fingerprint) => known()?.records.access.isWithdrawn(fingerprint) === true,
    admitted: (name, { boots, incarnation }) => void meetings.set(name, { boots, run: incarnation }),
    watch(wire) {
      // The state of a removed node may never reach the record that would tell it.
      wire.onDisconnect((name, reason) => {
        if (reason.includes(OLDER_COPY))
          onFatal(new Fault('CLUSTER_OLD_COPY', `${name} refuses this node: ${OLD_COPY_ADVICE}`, 'never'));
        if (reason.includes(COPY)) void endAsCopy(`${name} says: ${reason}`);
      });
    },
  };
}
