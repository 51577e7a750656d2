/**
 * Coverage marks: rare situations in the Raft core that the simulator's search must reach. Each is reported where it
 * happens.
 */

export const RAFT_MARKS = [
  // Coverage marks for elections.
  'raft: vote refused under a live leader',
  'raft: vote refused to a shorter log',
  'raft: no vote of a damaged member',
  'raft: vote of a damaged member for a log that has what it lost',
  'raft: no vote while a lease may be held',
  'raft: vote of a member that is no voter by its own log',
  'raft: stood though no voter by its newest configuration',
  'raft: election lost',
  'raft: elected in a joint configuration',
  'raft: leader of an older term refused',
  'raft: leader stepped down without a quorum',
  'raft: leader rests',
  // Coverage marks for membership changes.
  'raft: several voters changed at once',
  'raft: change refused while another is under way',
  'raft: change refused before an entry of the term is committed',
  'raft: configuration rolled back with the log',
  'raft: leader removed itself',
  // Coverage marks for log replication.
  'raft: entries cut by another leader',
  'raft: late append cut nothing',
  'raft: write overtaken by a cut',
  'raft: entry of an older term committed through a newer one',
  'raft: commit withheld from an entry of an older term',
  'raft: committed before the own disk had it',
  // Coverage marks for flow control.
  'raft: append paused by a full window',
  'raft: probe after a loss',
  'raft: append refused, and probed further back',
  'raft: proposal refused above the uncommitted bytes',
  // Coverage marks for snapshots.
  'raft: snapshot wanted by a member',
  'raft: snapshot transfer failed',
  'raft: snapshot offered but superseded',
  'raft: log replaced by an installed snapshot',
  // Coverage marks for linearizable reads.
  'raft: read waited for an entry of the term',
  'raft: read answered under a lease',
  'raft: read dropped with the leadership',
  'raft: answer to a read of an earlier life ignored',
  // Coverage marks for leadership transfer.
  'raft: transfer waited for the heir',
  'raft: transfer timed out',
  // Coverage marks for damaged disks.
  'raft: damaged member refilled',
  'raft: member learned that its disk had lost entries',
  'raft: leader forgot what a damaged member had',
  'raft: no vote for a log that ends before a write that was cut off',
  'raft: doubt about the last write lowered to the longest log',
  'raft: doubt about the last write settled by the others',
  'raft: doubt about the last write given up, since a voter stays away',
] as const;

/** Coverage marks for situations that occur only with the rule `completes`. */
export const COMPLETES_MARKS = [
  'raft: candidate was sent the entries that it lacked',
  'raft: candidate cut entries for those of a voter',
  'raft: candidate learned from a voter that its term has a leader',
] as const;

export type RaftMark = (typeof RAFT_MARKS | typeof COMPLETES_MARKS)[number];
