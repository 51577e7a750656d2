/**
 * Determines which actions the simulator's search may try for a Raft member in its current state, under a given setup.
 */
import type { RaftSimHistory } from './history.ts';
import type { RaftSimMemberView } from './member.ts';
import type { RaftSimFeature, RaftSimMemberAction, RaftSimSetup } from './setup.ts';

export type RaftSimActionKind = RaftSimMemberAction['do'];

/**
 * For each kind of action: the feature that it needs, and its weight in a random walk. Disk and snapshot steps advance
 * like messages, so they have no weight.
 */
export const RAFT_SIM_ACTION_KINDS: Readonly<Record<RaftSimActionKind, { needs?: RaftSimFeature; weight: number }>> = {
  'time-out': { weight: 1 },
  tick: { needs: 'heartbeats', weight: 2 },
  'lose-leader': { weight: 0.3 },
  'lose-link': { needs: 'heartbeats', weight: 0.3 },
  'step-down': { weight: 0.2 },
  propose: { needs: 'proposals', weight: 4 },
  read: { needs: 'reads', weight: 1 },
  snapshot: { needs: 'snapshots', weight: 1 },
  transfer: { needs: 'transfers', weight: 1.5 },
  change: { needs: 'changes', weight: 6 },
  crash: { needs: 'crashes', weight: 0.4 },
  'tear-write': { needs: 'torn writes', weight: 2 },
  'lose-write': { needs: 'a lost write', weight: 1.5 },
  damage: { needs: 'damage', weight: 0.3 },
  sync: { weight: 0 },
  'sync-all': { weight: 0 },
  install: { weight: 0 },
};

export function enabledRaftSimActions({ features }: RaftSimSetup): RaftSimActionKind[] {
  const has = ({ needs }: { needs?: RaftSimFeature }): boolean =>
    needs === undefined || features.includes(needs) || (needs === 'heartbeats' && features.includes('one clock'));
  return (Object.keys(RAFT_SIM_ACTION_KINDS) as RaftSimActionKind[]).filter((kind) => has(RAFT_SIM_ACTION_KINDS[kind]));
}

export function isRaftSimActionPossible(
  kind: RaftSimActionKind,
  view: RaftSimMemberView,
  setup: RaftSimSetup,
  history: RaftSimHistory,
): boolean {
  const leads = view.role === 'leader';
  const mayCrash = history.crashes < setup.crashesMax;
  switch (kind) {
    case 'time-out':
      return !leads && (view.term < setup.termMax || view.doubt !== undefined);
    case 'lose-leader':
      return !leads && view.hearsLeader;
    case 'propose':
    case 'change':
      return leads && view.log.length < setup.entriesMax;
    case 'read':
      return view.hearsLeader && view.reads < READS_MAX;
    case 'snapshot':
      return !view.isInstalling && view.commit > Math.max(1, view.disk.prefix.length);
    case 'transfer':
      return leads && view.term < setup.termMax;
    case 'sync':
    case 'sync-all':
      return view.writes > 0;
    case 'install':
      return view.isInstalling;
    case 'crash':
      return mayCrash;
    case 'tear-write':
      return mayCrash && view.writes > 0;
    case 'lose-write':
      return view.batchEntries > 0 && mayLoseWrite(view, setup, history);
    case 'damage':
      return mayCrash && view.disk.entries.length > 1;
    default:
      return leads;
  }
}

/** The maximum number of reads per process. */
const READS_MAX = 2;

/**
 * Returns true if the member may lose its last write. The losses that the manual documents as unprotected are excluded
 * (docs/developers/raft-traps.md): a second loss, a loss by the only voter, and a loss on the older release.
 */
function mayLoseWrite({ id, log }: RaftSimMemberView, { older }: RaftSimSetup, history: RaftSimHistory): boolean {
  return !history.hasLostWrite && !older.includes(id) && !log.some((name) => ONE_VOTER.test(name));
}

/** Matches the entry name of a configuration with a single voter. */
const ONE_VOTER = /\{\d[+}]/;
