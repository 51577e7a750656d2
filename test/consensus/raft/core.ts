/** A harness for a single Raft core, in which the test acts as the disk and as all other members. */
import { Raft, RAFT_DEFAULTS } from '#src/consensus/raft/raft.ts';
import { plantedMutations } from './plant.ts';
import type { RaftConfig } from '#src/consensus/raft/raft.ts';
import type {
  HardState,
  NodeId,
  RaftConfiguration,
  RaftEntry,
  RaftMessage,
  RaftReady,
  SnapshotMeta,
} from '#src/consensus/raft/types.ts';

export type Sent = { to: NodeId; message: RaftMessage };
export type Of<T extends RaftMessage['type']> = RaftMessage & { type: T };

export interface CoreOptions {
  id?: NodeId;
  voters?: NodeId[];
  learners?: NodeId[];
  term?: number;
  votedFor?: NodeId;
  /** The terms of the log entries 1, 2, 3 and so on. */
  logTerms?: number[];
  commitIndex?: number;
  repairTo?: number;
  repairTerm?: number;
  /** The index and term that an interrupted last write would have reached. */
  doubt?: { index: number; term: number };
  config?: Partial<RaftConfig>;
  snapshot?: SnapshotMeta;
  entries?: RaftEntry[];
  /** The random source for the election timeout. A result of 0 gives the shortest timeout. */
  randomBelow?: (bound: number) => number;
}

export class Core {
  readonly raft: Raft;
  /** The Ready batches that are not yet synced, for tests that delay the disk. */
  held: RaftReady[] = [];
  /** When false, Ready batches are queued in `held` until `sync` is called. */
  syncs = true;
  committed: RaftEntry[] = [];
  reads: RaftReady['reads'] = [];
  snapshotsFor: NodeId[] = [];

  constructor(options: CoreOptions = {}) {
    const { id = 'n1', voters = ['n1', 'n2', 'n3'], learners = [], logTerms = [] } = options;
    const entries = options.entries ?? logTerms.map((term, i) => entry(i + 1, term));
    const term = options.term ?? Math.max(0, ...entries.map((one) => one.term));
    this.raft = new Raft({
      id,
      config: { ...RAFT_DEFAULTS, mutations: new Set(plantedMutations()), ...options.config },
      randomBelow: options.randomBelow ?? (() => 0),
      recovered: {
        hardState: { currentTerm: term, votedFor: options.votedFor, commitIndex: options.commitIndex ?? 0 },
        snapshot: options.snapshot ?? {
          index: 0,
          term: 0,
          configuration: configurationOf(voters, learners),
          configurationIndex: 0,
        },
        entries,
        repairTo: options.repairTo,
        repairTerm: options.repairTerm,
        ...(options.doubt === undefined ? {} : { doubt: options.doubt }),
      },
    });
    this.take();
  }

  /** Processes all pending Ready batches and returns the messages that were sent. */
  take(): Sent[] {
    const sent: Sent[] = [];
    for (let ready = this.raft.ready(); ready; ready = this.raft.ready()) {
      sent.push(...ready.messages);
      this.committed.push(...ready.committed);
      this.reads.push(...ready.reads);
      this.snapshotsFor.push(...ready.snapshotsFor);
      this.held.push(ready);
      if (this.syncs) sent.push(...this.#syncAll());
      const last = ready.committed.at(-1);
      if (last) this.raft.applied(last.index);
    }
    return sent;
  }

  /** Makes the oldest `count` held Ready batches durable. */
  sync(count = Infinity): Sent[] {
    return [...this.#syncAll(count), ...this.take()];
  }

  do(act: (raft: Raft) => void): Sent[] {
    act(this.raft);
    return this.take();
  }

  deliver(from: NodeId, ...messages: RaftMessage[]): Sent[] {
    return this.do((raft) => {
      for (const message of messages) raft.receive(from, message);
    });
  }

  tick(count = 1): Sent[] {
    const sent: Sent[] = [];
    for (let i = 0; i < count; i += 1) sent.push(...this.do((raft) => raft.tick()));
    return sent;
  }

  /** Advances to the election timeout, so that this node requests pre-votes. */
  timeOut(): Sent[] {
    return this.tick(this.raft.config.electionTimeoutTicks);
  }

  /** Times out and receives pre-votes from `granting`. Returns the real vote requests. */
  campaign(...granting: NodeId[]): Sent[] {
    this.timeOut();
    const term = this.raft.currentTerm + 1;
    return granting.flatMap((from) => this.deliver(from, { type: 'voteReply', term, preVote: true, granted: true }));
  }

  /** Wins an election with the votes of `granting`. Returns the messages that the new leader sends. */
  lead(...granting: NodeId[]): Sent[] {
    this.campaign(...granting);
    return granting.flatMap((from) => this.deliver(from, this.vote(true)));
  }

  propose(...texts: string[]): Sent[] {
    return this.do((raft) => void raft.propose(texts.map((text) => new TextEncoder().encode(text))));
  }

  /** Builds a member's vote reply in the current term. */
  vote(granted: boolean): RaftMessage {
    return { type: 'voteReply', term: this.raft.currentTerm, preVote: false, granted };
  }

  accept(index: number): RaftMessage {
    return { type: 'appendReply', term: this.raft.currentTerm, rejected: false, index, hintIndex: 0, hintTerm: 0 };
  }

  refuse(index: number, hintIndex: number, hintTerm: number): RaftMessage {
    return { type: 'appendReply', term: this.raft.currentTerm, rejected: true, index, hintIndex, hintTerm };
  }

  /** The terms of the whole log. */
  get logTerms(): number[] {
    const { log } = this.raft;
    return Array.from({ length: log.lastIndex }, (_, i) => log.termAt(i + 1) ?? 0);
  }

  #syncAll(count = Infinity): Sent[] {
    return this.held.splice(0, count).flatMap(({ id, hardState, messagesAfterPersist }) => {
      if (hardState) this.raft.persisted(id);
      return messagesAfterPersist;
    });
  }
}

export function core(options?: CoreOptions): Core {
  return new Core(options);
}

/** Creates a leader whose no-op entry is committed, because `n2` has acknowledged it. */
export function leader(options?: CoreOptions): Core {
  const one = core(options);
  const granting = (options?.voters ?? ['n1', 'n2', 'n3']).filter((id) => id !== one.raft.id);
  one.lead(...granting);
  for (const id of granting) one.deliver(id, one.accept(one.raft.log.lastIndex));
  return one;
}

export function configurationOf(
  voters: NodeId[],
  learners: NodeId[] = [],
  votersOutgoing: NodeId[] = [],
): RaftConfiguration {
  const ids = [...voters, ...votersOutgoing, ...learners];
  return { voters, votersOutgoing, learners, addresses: Object.fromEntries(ids.map((id) => [id, id])) };
}

export function entry(index: number, term: number, text = `${index}`): RaftEntry {
  return { index, term, type: 'command', data: new TextEncoder().encode(text) };
}

export function vote(fields: Partial<Of<'vote'>> = {}): RaftMessage {
  return { type: 'vote', term: 1, preVote: false, lastLogIndex: 0, lastLogTerm: 0, transfer: false, ...fields };
}

export function append(fields: Partial<Of<'append'>> = {}): RaftMessage {
  return { type: 'append', term: 1, prevIndex: 0, prevTerm: 0, entries: [], commitIndex: 0, ...fields };
}

export function heartbeat(fields: Partial<Of<'heartbeat'>> = {}): RaftMessage {
  return { type: 'heartbeat', term: 1, commitIndex: 0, context: 0, ...fields };
}

/** Filters the sent messages by type, and adds the recipient to each. */
export function only<T extends RaftMessage['type']>(sent: Sent[], type: T): (Of<T> & { to: NodeId })[] {
  return sent.flatMap(({ to, message }) => (message.type === type ? [{ ...(message as Of<T>), to }] : []));
}

export function hardStateOf(ready: RaftReady | undefined): HardState | undefined {
  return ready?.hardState;
}
