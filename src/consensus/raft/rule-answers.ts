/** Checks the rules of an experiment (docs/developers/laboratory.md): what each may answer. A wrong answer is reported with the name of the rule. */
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { shown } from '#src/base/shape.ts';
import type { Member, RaftRules } from './rules.ts';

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
 * The same rules with their answers checked. When a rule throws, or returns an invalid value, it throws a Fault RAFT_RULE with its name,
 * the member that asked and the value. `tell` is called, too: on its way up the fault may end as something else.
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
