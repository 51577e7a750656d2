/**
 * Validates the return values of an experiment's Raft rules (docs/own-protocol.md). An invalid value is
 * reported with the rule's name.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { formatUserValue } from '#src/base/shape.ts';
import type { Member, RaftRules } from './rules.ts';

interface Wanted {
  isRight: (given: unknown) => boolean;
  /** A description of the valid values, which completes the sentence "it must give …". */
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
 * Wraps the Raft rules so that their return values are validated. If a rule throws or returns an invalid value, the
 * wrapper throws a KontikiError RAFT_RULE with the rule's name, the calling member and the value. The callback `tell` also
 * receives the fault, because it may be turned into another error as it propagates.
 */
export function checkedRules(
  rules: Partial<RaftRules> | undefined,
  tell: (fault: KontikiError) => void = () => undefined,
): Partial<RaftRules> {
  const given = Object.entries(rules ?? {}).filter(([, rule]) => rule !== undefined);
  return Object.fromEntries(
    given.map(([name, rule]) => [name, checked(name as keyof RaftRules, (rule as AnyRule).bind(rules), tell)]),
  ) as Partial<RaftRules>;
}

function checked(name: keyof RaftRules, rule: AnyRule, tell: (fault: KontikiError) => void): AnyRule {
  const { isRight, words } = WANTED[name];
  const refuse = ({ id }: Member, what: string, cause?: unknown): never => {
    const fault = new KontikiError('RAFT_RULE', `${id}: ${FIXED_TEXTS.raftRuleFailed} ${name} ${what}`, 'never', cause);
    tell(fault);
    throw fault;
  };
  return (member, ...more) => {
    let given: unknown;
    try {
      given = rule(member, ...more);
    } catch (error) {
      // An inner wrapper has already reported this rule's error.
      if (isKontikiError(error, 'RAFT_RULE')) throw error;
      return refuse(member, `threw: ${errorMessageOf(error)}`, error);
    }
    if (isRight(given)) return given;
    // Avoid an unhandled rejection; the promise's outcome no longer matters.
    if (given instanceof Promise) given.catch(() => undefined);
    return refuse(member, `gave ${formatUserValue(given)}; it must give ${words}`);
  };
}
