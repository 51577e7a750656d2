/**
 * The rules that one member of the world `core` can break in one step. They are the lemmas of the safety argument, so a mistake shows here
 * many steps before it costs an entry.
 */
import type { Broken } from '../world.ts';
import { nameAt } from './disk.ts';
import type { Input, View } from './member.ts';

export function brokenMemberRule(input: Input, before: View, view: View): Broken | undefined {
  return soundDisk(view) ?? durableVote(view) ?? truePersistedIndex(before, view) ?? justifiedCut(input, before, view);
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

/** A leader counts itself for the entries up to `persisted`, and any member applies them. */
function truePersistedIndex(before: View, { id, log, disk, persisted }: View): Broken | undefined {
  if (persisted === before.persisted && log === before.log && disk === before.disk) return undefined;
  // By Log Matching the entries before it are the same, too.
  const [name, stored] = [log[persisted - 1], nameAt(disk, persisted)];
  if (name === stored) return undefined;
  const message = `${id} takes entry ${persisted} (${name}) for durable, and its disk has ${stored ?? 'nothing'} there`;
  return { rule: 'Durability', message };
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
