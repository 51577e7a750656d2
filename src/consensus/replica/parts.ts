/**
 * The context that all components of one replica share. Each component receives it in one record together with the
 * other components, and declares at its top which of them it uses.
 * Imports go one way: consensus/ ← state/ ← writes/ and reads/ ← members/ ← replica.ts.
 * A constructor may only store the record, because the components created after it do not exist yet.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { Wal } from '#src/consensus/wal/wal.ts';
import type { ReplicaSettings } from './settings.ts';

export interface ReplicaContext {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly log: Log;
  /** The directory that holds the log and its snapshots. */
  readonly directory: string;
  readonly peers: Peers;
  readonly settings: ReplicaSettings;
  readonly mark: (mark: ReplicaCoverageMark) => void;

  /** The Raft core. Every component may read it, but only `consensus.drive` changes it. */
  readonly raft: Raft;
  readonly wal: Wal;
  readonly store: KeyValueStore;

  /** True from `start` until the replica stops. */
  readonly isRunning: boolean;
  /** Stops the replica after a fatal error, and notifies the process. */
  fail(error: unknown): void;
}

/**
 * Coverage marks: rare situations in a replica that the simulator's search must reach. Each is reported where it
 * happens.
 */
export const REPLICA_COVERAGE_MARKS = [
  'replica: leadership given up over a hung disk',
  'replica: command version proposed',
  'replica: node kept the cluster at an older command version',
  'replica: proposal of too high a command version refused',
  'replica: lease revoke proposed',
  'replica: pause of the leader not counted against leases',
  'replica: states compared',
  'replica: states differ',
  'replica: state found rotten by its checksums',
  'replica: states differ without a majority',
  'replica: diverged leader hands over',
  'replica: diverged state refilled',
  'replica: lease read refused after a pause',
  'replica: election timeout adapted',
  'replica: waiting write overtaken',
  'replica: snapshot taken for a member',
  'replica: snapshot goes on where it was cut off',
  'replica: snapshot of an older leader given up for a newer one',
  'replica: outcomes of a session that was left forgotten',
] as const;
export type ReplicaCoverageMark = (typeof REPLICA_COVERAGE_MARKS)[number];
