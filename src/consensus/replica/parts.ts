/**
 * What all parts of one replica share. Each part is given it as a record with the other parts, and names at its top what it uses of them.
 * Imports go one way: consensus/ ← state/ ← writes/ and reads/ ← members/ ← replica.ts.
 * A constructor only keeps the record: the parts that are made after it do not exist yet.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Store } from '#src/consensus/store/store.ts';
import type { Wal } from '#src/consensus/wal/wal.ts';
import type { ReplicaSettings } from './settings.ts';

export interface Shared {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly log: Log;
  /** The bytes that the log and its snapshots take on the disk. */
  readonly directory: string;
  readonly peers: Peers;
  readonly settings: ReplicaSettings;
  readonly mark: (mark: ReplicaMark) => void;

  /** The consensus core. Only `consensus.drive` changes it; every part may read it. */
  readonly raft: Raft;
  readonly wal: Wal;
  readonly store: Store;

  /** Between `start` and the end. */
  readonly isRunning: boolean;
  /** This replica cannot continue: it stops, and notifies the process. */
  fail(error: unknown): void;
}

/** Rare situations of a replica that a search of the simulator has to meet. Each is reported where it happens. */
export const REPLICA_MARKS = [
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
export type ReplicaMark = (typeof REPLICA_MARKS)[number];
