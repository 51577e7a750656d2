/** The options of a core, and its answer to a proposal. */
import { encodeConfiguration } from './configuration.ts';
import type { RaftRules, Member } from './rules.ts';
import type { Configuration, Entry, HardState, NodeId } from './types.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { shown } from '#src/base/shape.ts';

export type Proposal =
  | { accepted: true; firstIndex: number; term: number }
  | {
      accepted: false;
      reason: 'notLeader' | 'transferring' | 'overloaded' | 'changeInFlight' | 'termNotCommitted';
      leader: NodeId | undefined;
    };

/** The state that the first node of a cluster writes before its first start: one committed entry with the configuration. */
export function bootstrapState(configuration: Configuration): { hardState: HardState; entries: Entry[] } {
  return {
    hardState: { currentTerm: 1, votedFor: undefined, commitIndex: 1 },
    entries: [{ index: 1, term: 1, type: 'configuration', data: encodeConfiguration(configuration) }],
  };
}

// Checks the rules of an experiment (docs/developers/laboratory.md): what each may answer. A wrong answer is reported with the name of the rule.

interface Wanted {
  isRight: (given: unknown) => boolean;
  /** The wanted answer, as the end of the sentence "it must give …". */
  words: string;
}

const isTicks = (given: unknown): boolean => typeof given === 'number' && Number.isFinite(given) && given >= 0;
const ticks: Wanted = { isRight: isTicks, words: 'a number of ticks, 0 or more' };
const decision: Wanted = { isRight: (given) => typeof given === 'boolean', words: 'true or false' };

const WANTED: Readonly<Record<keyof RaftRules, Wanted>> = {
  electionWait: ticks,
  lostLinkWait: {
    isRight: (given) => given === undefined || isTicks(given),
    words: 'a number of ticks, 0 or more, or undefined',
  },
  stands: decision,
  asksFirst: decision,
  favours: decision,
  completes: decision,
  rests: decision,
  reads: {
    isRight: (given) => given === 'confirm' || given === 'wait' || given === 'trust',
    words: "'confirm', 'wait' or 'trust'",
  },
  sends: decision,
};

type AnyRule = (member: Member, ...more: unknown[]) => unknown;

/**
 * The same rules with their answers checked. When a rule throws, or gives what it may not give, it throws a Fault RAFT_RULE with its name,
 * the member that asked and the value. `tell` is told, too: on its way up the fault may end as something else.
 */
export function checkedRules(
  rules: Partial<RaftRules> | undefined,
  tell: (fault: Fault) => void = () => undefined,
): Partial<RaftRules> {
  const given = Object.entries(rules ?? {}).filter(([, rule]) => rule !== undefined);
  return Object.fromEntries(
    given.map(([name, rule]) => [name, checked(name as keyof RaftRules, (rule as AnyRule).bind(rules), tell)]),
  ) as Partial<RaftRules>;
}

function checked(name: keyof RaftRules, rule: AnyRule, tell: (fault: Fault) => void): AnyRule {
  const { isRight, words } = WANTED[name];
  const refuse = ({ id }: Member, what: string, cause?: unknown): never => {
    const fault = new Fault('RAFT_RULE', `${id}: the rule ${name} ${what}`, 'never', cause);
    tell(fault);
    throw fault;
  };
  return (member, ...more) => {
    let given: unknown;
    try {
      given = rule(member, ...more);
    } catch (error) {
      // The rule was checked before, nearer to its source.
      if (isFault(error, 'RAFT_RULE')) throw error;
      return refuse(member, `threw: ${messageOf(error)}`, error);
    }
    if (isRight(given)) return given;
    // The outcome of the promise no longer matters.
    if (given instanceof Promise) given.catch(() => undefined);
    return refuse(member, `gave ${shown(given)}; it must give ${words}`);
  };
}

/** Rare situations of the core that a search of the simulator has to meet. Each is reported where it happens. */
export const RAFT_MARKS = [
  // elections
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
  // members
  'raft: several voters changed at once',
  'raft: change refused while another is under way',
  'raft: change refused before an entry of the term is committed',
  'raft: configuration rolled back with the log',
  'raft: leader removed itself',
  // log
  'raft: entries cut by another leader',
  'raft: late append cut nothing',
  'raft: write overtaken by a cut',
  'raft: entry of an older term committed through a newer one',
  'raft: commit withheld from an entry of an older term',
  'raft: committed before the own disk had it',
  // flow
  'raft: append paused by a full window',
  'raft: probe after a loss',
  'raft: append refused, and probed further back',
  'raft: proposal refused above the uncommitted bytes',
  // snapshots
  'raft: snapshot wanted by a member',
  'raft: snapshot transfer failed',
  'raft: snapshot offered but superseded',
  'raft: log replaced by an installed snapshot',
  // reads
  'raft: read waited for an entry of the term',
  'raft: read answered under a lease',
  'raft: read dropped with the leadership',
  'raft: answer to a read of an earlier life ignored',
  // transfer
  'raft: transfer waited for the heir',
  'raft: transfer timed out',
  // damaged disks
  'raft: damaged member refilled',
  'raft: member learned that its disk had lost entries',
  'raft: leader forgot what a damaged member had',
  'raft: no vote for a log that ends before a write that was cut off',
  'raft: doubt about the last write lowered to the longest log',
  'raft: doubt about the last write settled by the others',
  'raft: doubt about the last write given up, since a voter stays away',
] as const;

/** Situations that come up only with the rule `completes`. */
export const COMPLETES_MARKS = [
  'raft: candidate was sent the entries that it lacked',
  'raft: candidate cut entries for those of a voter',
  'raft: candidate learned from a voter that its term has a leader',
] as const;

export type RaftMark = (typeof RAFT_MARKS | typeof COMPLETES_MARKS)[number];
