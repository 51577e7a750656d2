/** Sketches the state of the world `core` for the guided search, and says how near to harm it is. No verdict rests on this. */
import type { Situation } from '../world.ts';
import type { Group } from './group.ts';
import type { View } from './member.ts';

const shapes = new WeakMap<readonly string[], string>();

/** The terms of a log, and where it has configurations of which size. */
function shapeOf(log: readonly string[]): string {
  let shape = shapes.get(log);
  if (shape !== undefined) return shape;
  shape = '';
  for (let at = 1; at < log.length; at += 1) {
    const name = log[at]!;
    shape += name[0]! + (name.includes('&') ? 'j' : name.includes('{') ? `c${name.search(/[+}]/)}` : '');
  }
  shapes.set(log, shape);
  return shape;
}

const isActive = ({ role }: View): boolean => role === 'leader' || role === 'candidate';
const isHurt = ({ impaired, doubt, lost }: View): boolean => impaired || doubt !== undefined || lost.length > 0;

/** One sketch for all would have too many situations to try any twice, so a setup with a lost write has its own. */
export function situationOf(group: Group): Situation {
  const { views, history, setup } = group;
  const { name, worth = 1 } = setup.features.includes('a lost write') ? ofLogs(group) : ofElections(group);
  const termsLeft = Math.max(0, Math.min(2, setup.termMax - history.termMax));
  // Harm needs a term in which it can happen.
  const isDecided = history.leaders[setup.termMax] !== undefined && views.filter(isActive).length < 2;
  return { name: `${name} ${termsLeft} ${worth}`, worth: worth * (isDecided ? 0.1 : 5 ** termsLeft) };
}

/** Who stands, leads or is hurt, with which log, and what is committed. */
function ofElections({ views, history: { committed, leaders, reads } }: Group): Situation {
  const parts: string[] = [];
  let [rivals, longest, isNearMiss] = [0, views[0]!, false];
  for (const view of views) if (view.log.length > longest.log.length) longest = view;
  for (const view of views) {
    if (isActive(view) || isHurt(view)) rivals += 1;
    else if (!view.isInstalling) continue;
    const { id, role, term, log, writes, isHandingOver, isInstalling } = view;
    const backers = role === 'candidate' ? views.filter((one) => one.votedFor === id && one.term === term) : [];
    const deciding = backers.filter((one) => longest.configuration.voters.includes(one.id)).length;
    const office = isActive(view) ? `${role[0]}${term}${writes > 0 ? 'w' : ''}${isHandingOver ? 'h' : ''}` : '';
    parts.push(
      `${office} ${backers.length}${deciding} ${isHurt(view) ? 'd' : ''}${isInstalling ? 's' : ''} ${shapeOf(log)}`,
    );
    // The term has a leader, and by the newest voters this candidate has a majority, too.
    isNearMiss ||= leaders[term] !== undefined && 2 * deciding > longest.configuration.voters.length;
  }
  const reading = reads.some(({ least }) => least === committed.length) ? 'r' : '';
  return {
    name: `${parts.sort().join('|')} ${shapeOf(committed)} ${leaders.length}${reading}`,
    // Harm needs rivals, and something to lose.
    worth: 2 ** Math.min(2, rivals) * 1.5 ** Math.min(8, committed.length + longest.log.length) * (isNearMiss ? 16 : 1),
  };
}

/** How long the logs are in memory and on disk, what the last batch has, and how far a doubt has come. */
function ofLogs({ views, history: { committed } }: Group): Situation {
  const parts = new Set<string>();
  const leader = views.find(({ role }) => role === 'leader');
  let worth = 1;
  for (const { role, log, disk, batchEntries, doubt, lost, configuration, writes } of views) {
    const durable = disk.prefix.length + disk.entries.length;
    const loss =
      lost.length === 0 ? '' : `${configuration.voters.length}-${lost.length} ${doubt?.index}.${doubt?.answers}`;
    // Of a member that merely follows, only the end of its log is of interest.
    const batch = role === 'leader' ? `l${durable}` : batchEntries > 1 ? 'b' : writes > 1 ? 'w' : '';
    parts.add(`${log.length}${batch} ${loss}`);
    // The leader is behind this member on its own disk.
    const isAhead = leader !== undefined && leader.writes > 0 && log.length === leader.log.length && role !== 'leader';
    if (lost.length === 0) worth = Math.max(worth, (batch === 'b' || batch === 'w' ? 3 : 1) * (isAhead ? 2 : 1));
    else worth = Math.max(worth, worthOfLoss({ log, lost, doubt }, views, committed));
  }
  return { name: `${[...parts].sort().join('|')} ${committed.length}`, worth };
}

/** A lost entry matters if few members have it, and it is committed or its leader still counts on it. */
function worthOfLoss(
  { log, lost, doubt }: Pick<View, 'log' | 'lost' | 'doubt'>,
  views: readonly View[],
  committed: readonly string[],
): number {
  const has = (names: readonly string[]): boolean => lost.includes(`${log.length + 1} ${names[log.length]}`);
  const isCounted = has(committed) || views.some((one) => one.role === 'leader' && has(one.log));
  if (!isCounted || 2 * views.filter((one) => has(one.log)).length >= views.length) return 1;
  return doubt === undefined ? 200 : 8 + 8 * doubt.answers;
}
