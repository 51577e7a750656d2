/** Sketches the state of the world `core` for the guided search: who stands, leads or is hurt, with which log, and what is committed. */
import { isVoter } from '#src/consensus/raft/configuration.ts';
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

export function situationOf({ views, history }: Group): Situation {
  const { committed, leaders, reads } = history;
  const parts: string[] = [];
  let [rivals, longest] = [0, views[0]!];
  for (const view of views) {
    if (view.log.length > longest.log.length) longest = view;
    if (isActive(view) || isHurt(view)) rivals += 1;
    else if (!view.isInstalling) continue;
    parts.push(sketchOf(view, views));
  }
  // A change of voters is dangerous where the new voters have voted for somebody else.
  const backers = views.map((one) => (one.role === 'candidate' ? `${backersOf(one, longest, views)}` : '')).sort();
  const stale = reads.some(({ least }) => least === committed.length) ? 'r' : '';
  return {
    name: `${parts.sort().join('|')} ${backers.join('')} ${shapeOf(committed)} ${leaders.length}${stale}`,
    // Harm needs rivals, and something to lose.
    worth: 3 ** Math.min(2, rivals) * 2 ** Math.min(8, committed.length + longest.log.length),
  };
}

function sketchOf(view: View, views: readonly View[]): string {
  const { role, term, log, doubt, impaired, lost, writes, isInstalling, isHandingOver } = view;
  const office = isActive(view) ? `${role[0]}${term}${writes > 0 ? 'w' : ''}${isHandingOver ? 'h' : ''}` : '';
  const votes = role === 'candidate' ? views.filter((one) => one.votedFor === view.id && one.term === term).length : '';
  const hurt = `${impaired ? 'i' : ''}${doubt === undefined ? '' : `d${doubt.index}`}${lost.length > 0 ? 'l' : ''}`;
  return `${office} ${votes} ${hurt}${isInstalling ? 's' : ''} ${shapeOf(log)}`;
}

function backersOf({ id, term }: View, { configuration }: View, views: readonly View[]): number {
  return views.filter((one) => one.votedFor === id && one.term === term && isVoter(configuration, one.id)).length;
}
