/**
 * The rules that one member of the world `core` can break in one step. They are the lemmas of the safety argument, so a mistake shows here
 * many steps before it costs an entry.
 */
import type { Broken } from '../world.ts';
import { nameAt } from './disk.ts';
import { isRestart, type Effect, type Input, type View } from './member.ts';

/** `isOlder`: the member runs the last release, whose lost writes the manual excuses (docs/repair.md). */
export function brokenMemberRule(input: Input, before: View, effect: Effect, isOlder: boolean): Broken | undefined {
  const { view } = effect;
  return (
    soundDisk(view) ??
    durableVote(view) ??
    durableAnswers(effect) ??
    truePersistedIndex(before, view) ??
    risingCommit(input, before, view) ??
    justifiedCut(input, before, view) ??
    (isOlder ? undefined : allVotersHeard(input, before, view))
  );
}

function soundDisk({ id, impaired, lost }: View): Broken | undefined {
  if (!impaired || lost.length > 0) return undefined;
  const message = `${id} lacks an entry that it had acknowledged, although its disk has lost nothing`;
  return { rule: 'Kept promises', message };
}

/** After a power cut, a leader whose own vote was not on disk could vote again in its term. */
function durableVote({ id, role, term, disk: { hardState } }: View): Broken | undefined {
  if (role !== 'leader' || (hardState?.currentTerm === term && hardState.votedFor === id)) return undefined;
  return { rule: 'One vote', message: `${id} leads term ${term}, and its own vote is not on its disk` };
}

/** A vote leaves when it is on disk, or a newer term is. */
function durableAnswers({ view: { id, disk }, sent }: Effect): Broken | undefined {
  const { currentTerm = 0, votedFor } = disk.hardState ?? {};
  for (const { to, message } of sent) {
    if (message.type !== 'voteReply' || message.preVote || !message.granted) continue;
    if (currentTerm > message.term || (currentTerm === message.term && votedFor === to)) continue;
    return {
      rule: 'One vote',
      message: `${id} votes for ${to} in term ${message.term}, and the vote is not on its disk`,
    };
  }
  return undefined;
}

/** A leader counts itself for the entries up to `persisted`, and any member applies them. */
function truePersistedIndex(before: View, { id, log, disk, persisted }: View): Broken | undefined {
  if (persisted === before.persisted && log === before.log && disk === before.disk) return undefined;
  // By Log Matching the entries before it are the same, too.
  const name = log[persisted - 1];
  const stored = nameAt(disk, persisted);
  if (name === stored) return undefined;
  const message = `${id} takes entry ${persisted} (${name}) for durable, and its disk has ${stored ?? 'nothing'} there`;
  return { rule: 'Durability', message };
}

/** A process whose commit index fell would serve an older state than it has served. Only a restart may lower it. */
function risingCommit(input: Input, before: View, { id, commit }: View): Broken | undefined {
  if (commit >= before.commit || isRestart(input)) return undefined;
  return { rule: 'State Machine Safety', message: `${id} lowers its commit index from ${before.commit} to ${commit}` };
}

/** The two conditions under which the entries of a voter may replace those of a candidate (docs/developers/raft-traps.md). */
function justifiedCut(input: Input, before: View, { id, log, term, votedFor }: View): Broken | undefined {
  if (input.do !== 'receive' || input.letter.message.type !== 'missing') return undefined;
  if (before.log.every((name, at) => name === log[at])) return undefined;
  const { from, message } = input.letter;
  const lead =
    message.lastLogTerm - Number.parseInt(before.log.at(-1)!, 10) || message.lastLogIndex - before.log.length;
  if (lead <= 0)
    return {
      rule: 'Cut entries',
      message: `${id} cuts entries for those of ${from}, whose log is not more up to date`,
    };
  if (term > before.term || votedFor === id) return undefined;
  return { rule: 'Cut entries', message: `${id} cuts entries on which a leader of its term ${term} may count` };
}

/** A committed entry of a lost write is whole on one other voter, which may be one that only the others know of. */
function allVotersHeard(input: Input, { doubt: was, log }: View, { id, doubt }: View): Broken | undefined {
  if (was === undefined || input.do !== 'receive' || log.length >= was.index) return undefined;
  const { from, message } = input.letter;
  if (message.type !== 'voteReply' || (doubt?.index === was.index && doubt.term === was.term)) return undefined;
  const unheard = message.voters?.find((voter) => voter !== id && voter !== from && !was.answered.includes(voter));
  if (unheard === undefined) return undefined;
  return {
    rule: 'Doubt',
    message: `${id} takes entry ${was.index} for uncommitted without an answer of ${unheard}, whom ${from} names as a voter`,
  };
}
