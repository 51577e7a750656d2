/**
 * Checks Raft's invariants: for one node after every step (also in production), and for a whole cluster (in the
 * simulator, which sees all nodes at once).
 */
import { assert } from '#src/base/errors.ts';
import { hasQuorum, isVoter } from './configuration.ts';
import type { RaftCoreState } from './core.ts';
import type { NodeId } from './types.ts';
import type { RaftView } from './view.ts';

/** Asserts the invariants of one node's state. It is cheap enough to run after every step. Throws AssertionFailure. */
export function checkRaftInvariants(raft: RaftCoreState): void {
  const { log, commitIndex, appliedIndex, handedIndex } = raft;
  assert(appliedIndex <= handedIndex, 'applied % is past what was handed out %', appliedIndex, handedIndex);
  assert(handedIndex <= commitIndex, 'handed out % is past commit %', handedIndex, commitIndex);
  assert(commitIndex <= log.lastIndex, 'commit % is past the log end %', commitIndex, log.lastIndex);
  assert(log.firstIndex <= appliedIndex + 1, 'the log begins at %, after the applied %', log.firstIndex, appliedIndex);
  assert(log.persistedIndex <= log.lastIndex, 'persisted % is past the log end %', log.persistedIndex, log.lastIndex);
  assert(
    log.lastTerm <= raft.currentTerm,
    'the last entry has term %, above the current %',
    log.lastTerm,
    raft.currentTerm,
  );
  assert(raft.role !== 'leader' || raft.leader === raft.id, 'leader % follows %', raft.id, raft.leader);
  assert(raft.role !== 'candidate' || raft.votedFor === raft.id, 'candidate % voted for %', raft.id, raft.votedFor);
  if (raft.role !== 'leader') return;
  for (const [id, progress] of raft.progress) {
    assert(
      progress.matchIndex < progress.nextIndex,
      'match % of % is not below next %',
      progress.matchIndex,
      id,
      progress.nextIndex,
    );
    assert(
      progress.matchIndex <= log.lastIndex,
      'match % of % is past the log end %',
      progress.matchIndex,
      id,
      log.lastIndex,
    );
  }
}

/** Records the states that nodes have shown over time, and detects violations of Raft's safety properties. */
export interface ClusterChecker {
  /** Checks the running nodes, and must be called after every event. Returns a sentence for each violation. */
  check(nodes: readonly RaftView[]): string[];
}

export function createClusterChecker(): ClusterChecker {
  const leaders = new Map<number, NodeId>();
  /**
   * The committed entries by index, each with the first node on which it was observed, and the term in which it was
   * committed (not written).
   */
  const committed = new Map<number, { term: number; data: Uint8Array; by: NodeId; committedInTerm: number }>();
  const checkedTo = new Map<NodeId, number>();

  function checkCommitted(node: RaftView, found: string[]): void {
    const from = Math.max(node.log.firstIndex, (checkedTo.get(node.id) ?? 0) + 1);
    for (let index = from; index <= node.commitIndex; index += 1) {
      const entry = node.log.entryAt(index);
      if (!entry) continue;
      const known = committed.get(index);
      if (!known)
        committed.set(index, { term: entry.term, data: entry.data, by: node.id, committedInTerm: node.currentTerm });
      else if (known.term !== entry.term || !sameBytes(known.data, entry.data)) {
        found.push(
          `State Machine Safety: entry ${index} is committed with term ${known.term} on ${known.by} and with term ${entry.term} on ${node.id}`,
        );
      }
    }
    checkedTo.set(node.id, Math.max(node.commitIndex, checkedTo.get(node.id) ?? 0));
  }

  function checkLeader(node: RaftView, found: string[]): void {
    const other = leaders.get(node.currentTerm);
    if (other !== undefined && other !== node.id)
      found.push(`Election Safety: ${other} and ${node.id} both led term ${node.currentTerm}`);
    if (other === node.id) return;
    leaders.set(node.currentTerm, node.id);
    for (const [index, entry] of committed) {
      // A paused candidate may win a term that is long over. It lacks the entries that later terms committed, which is
      // harmless.
      if (entry.committedInTerm >= node.currentTerm) continue;
      const own = node.log.termAt(index);
      if (own === undefined ? index > node.log.lastIndex : own !== entry.term) {
        found.push(
          `Leader Completeness: ${node.id} leads term ${node.currentTerm} without the committed entry ${index} of term ${entry.term}`,
        );
        return;
      }
    }
  }

  return {
    check(nodes) {
      const found: string[] = [];
      for (const node of nodes) {
        // A restarted node may have a lower commit index than it showed before.
        if ((checkedTo.get(node.id) ?? 0) > node.commitIndex) checkedTo.set(node.id, node.commitIndex);
        checkCommitted(node, found);
        if (node.role === 'leader') checkLeader(node, found);
      }
      return found;
    },
  };
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i += 1) if (a[i] !== b[i]) return false;
  return true;
}

/** Returns true if the acknowledged index is durable on a quorum (CommittedIsDurable). */
export function isDurableOnQuorum(
  nodes: readonly RaftView[],
  observer: RaftView,
  index: number,
  term: number,
): boolean {
  return hasQuorum(observer.configuration, (id) => {
    const node = nodes.find((candidate) => candidate.id === id);
    if (!node || !isVoter(observer.configuration, id)) return false;
    return node.log.persistedIndex >= index && (node.log.termAt(index) ?? term) === term;
  });
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { checkRaftInvariants as checkState };
