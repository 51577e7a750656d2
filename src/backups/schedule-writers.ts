/**
 * Has one server write a backup: the one that the settings name, or else the leader. If the named one is lost, or the leader
 * lacks the place, another that has the place stands in. Each backup tries the usual writer first.
 * Read next: places/identity.ts (what it means to have the place), prune/other-writers.ts (if the lost one still writes).
 */
import { fanOut } from '#src/base/fan-out.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { expectedPlaceIdentity, findPlaceRecord, standInPlaceIdentity } from './place-history.ts';
import { type BackupStatusRecord, isNewPlaceConfirmed } from './record.ts';
import type { WrittenBackup } from './write/backup-outcome.ts';
import {
  BACKUP_CHECK_RPC,
  BACKUP_WRITE_RPC,
  type BackupCheckRequest,
  type BackupCheckResult,
  type BackupWriteRequest,
} from './write/writer.ts';

/**
 * How long the leader waits for a backup before it reports a failure. The node goes on writing, and the next attempt
 * waits for the same backup.
 */
const WRITE_MS = 6 * 3_600_000;
/**
 * How long a backup waits for the link to its node. Links are down for a few seconds after a node restarts or a machine
 * wakes from sleep, which is also when an overdue backup starts.
 */
const LINK_WAIT_SECONDS = 20;
/** How long a server may look for the place. */
const LOOK_MS = 30_000;
/** The faults after which another server may write. The usual one has not got the request, or has given it up. */
const STAND_IN_AFTER = {
  named: ['WIRE_UNREACHABLE', 'BACKUP_NO_SERVER'],
  leader: ['BACKUP_PLACE_CHANGED', 'BACKUP_NOT_MOUNTED'],
};

interface LeaderLinks {
  clock: Clock;
  membership: RaftMembership;
  wire: Peers;
  isLeading: () => boolean;
}

/** Returns the member that runs a node; by default this one. @throws BACKUP_NO_SERVER. */
export function backupServerOf(membership: RaftMembership, node: string | undefined): string {
  const status = membership.status();
  const member = node === undefined ? status.self : findCurrentMember(status, node);
  if (member !== undefined) return member;
  throw new KontikiError('BACKUP_NO_SERVER', `'node' is '${node}', which is not a server of this cluster`, 'never');
}

/** Returns the backup, and the node that has written it. */
export async function requestScheduledBackup(
  links: LeaderLinks,
  known: BackupStatusRecord,
  request: BackupWriteRequest,
): Promise<{ node: string; written: WrittenBackup }> {
  const { settings, credentials } = request;
  const usual = settings.node ?? nodeNameOfMember(links.wire.self);
  const expected = isNewPlaceConfirmed(known)
    ? { isNewPlace: true }
    : {
        wasApart: findPlaceRecord(known, settings)?.disk === 'other',
        identity: expectedPlaceIdentity(known, settings, usual),
      };
  try {
    const member = backupServerOf(links.membership, settings.node);
    return { node: usual, written: await requestWhenLinked(links, member, { ...request, ...expected }) };
  } catch (error) {
    const identity = standInPlaceIdentity(known, settings);
    const codes = STAND_IN_AFTER[settings.node === undefined ? 'leader' : 'named'];
    if (identity === undefined || !codes.some((code) => isKontikiError(error, code))) throw error;
    const takenAtMs = Date.parse(known.writtenAt ?? '');
    const able = await findServersWithPlace(links, usual, { settings, credentials, identity, takenAtMs });
    // The last writer remembers the place, and may still have an upload running.
    const member = able.find((one) => nodeNameOfMember(one) === known.node) ?? able[0];
    if (member === undefined && settings.node !== undefined)
      throw new Error(`${errorMessageOf(error)}, and no other server finds ${known.place}`, { cause: error });
    if (member === undefined || !links.isLeading()) throw error;
    const node = nodeNameOfMember(member);
    const written = await requestWhenLinked(links, member, { ...request, identity });
    const why = settings.node === undefined ? 'does not find the earlier backups' : 'cannot be reached';
    const notes = [...(written.notes ?? []), `${node} has written it, because ${usual} ${why}`];
    // The usual writer may export the share from its data disk. Were that recorded as another disk, it would be refused later.
    return { node, written: { ...written, notes, ...(known.disk === 'data' && { isWithData: true }) } };
  }
}

async function findServersWithPlace(
  { membership, wire }: LeaderLinks,
  except: string,
  request: BackupCheckRequest,
): Promise<string[]> {
  const { voters, learners } = membership.status();
  const others = [...voters, ...learners].filter((member) => nodeNameOfMember(member) !== except);
  const { answers } = await fanOut(others, (member) =>
    wire.request(member, BACKUP_CHECK_RPC, request, { timeoutMs: LOOK_MS }),
  );
  return answers.flatMap(({ node, answer }) => ((answer as BackupCheckResult).gone === undefined ? node : []));
}

async function requestWhenLinked(
  { wire, clock, isLeading }: LeaderLinks,
  member: string,
  request: BackupWriteRequest,
): Promise<WrittenBackup> {
  for (let seconds = 0; ; seconds += 1) {
    try {
      return (await wire.request(member, BACKUP_WRITE_RPC, request, { timeoutMs: WRITE_MS })) as WrittenBackup;
    } catch (error) {
      if (isKontikiError(error, 'WIRE_NO_METHOD')) {
        const message = `${member} runs an older release, or has no copy of the state: name another node`;
        throw new Error(message, { cause: error });
      }
      if (!isKontikiError(error, 'WIRE_UNREACHABLE') || seconds === LINK_WAIT_SECONDS) throw error;
      await pause(clock, 1000);
      if (!isLeading()) throw error;
    }
  }
}
