/** Checks liveness in the world `core`: when nothing fails any more, a leader is elected and every member learns all that it commits. */
import { membersOf } from '#src/consensus/raft/configuration.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { deliveryOf } from '../mail.ts';
import type { Broken } from '../world.ts';
import type { Group } from './group.ts';
import type { View } from './member.ts';

/** In a round one timer fires, or one tick of the common clock passes, and then all messages arrive. */
const ROUNDS_MAX = 400;
const DELIVERIES_MAX = 2000;

/** With a `hub` only the links to that member work, which the rule `completes` promises to survive. */
export function heal(group: Group, wanted: NodeId | undefined): Broken | undefined {
  const { views } = group;
  const hub = wanted !== undefined && mayBeHub(group, wanted) ? wanted : undefined;
  for (let round = 0; round < ROUNDS_MAX && group.broken === undefined; round += 1) {
    if (!settle(group, hub) && !repeatsProbes(group) && !repeatsBatches(group))
      return { rule: 'Liveness', message: `the members still talk after ${DELIVERIES_MAX} messages` };
    // Another leader would reach only the hub.
    for (const { id, role } of views)
      if (role === 'leader' && hub !== undefined && id !== hub) group.give(id, { do: 'step-down', on: id });
    const leaders = views.filter(({ role }) => role === 'leader');
    if (leaders.some((leader) => isLevel(leader, views))) return undefined;
    if (group.passTick()) for (const { id } of views) group.give(id, { do: 'tick', on: id });
    else if (leaders.length === 0) elect(group, hub ?? views[round % views.length]!.id);
    for (const { id: on } of leaders) {
      // Snapshots that got no answer are given up.
      for (const { id: to } of round % 4 === 3 ? views : []) group.give(on, { do: 'lose-link', on, to });
      if (views.find(({ id }) => id === on)?.role === 'leader') group.give(on, { do: 'tick', on });
    }
  }
  // A member that knows of lost entries votes only for a log that surely has them. There may be none (docs/repair.md).
  if (views.some(({ impaired }) => impaired) && !views.some(({ role }) => role === 'leader')) return undefined;
  return {
    rule: 'Liveness',
    message: `after ${ROUNDS_MAX} rounds no leader has brought all members to its commit index`,
  };
}

/** A leader of the last release repeats its probe of a member that has lost entries, without a pause, until its next heartbeat. */
function repeatsProbes({ views, setup }: Group): boolean {
  const isLedByOlder = views.some(({ id, role }) => role === 'leader' && setup.older.includes(id));
  return isLedByOlder && views.some(({ lost }) => lost.length > 0);
}

/** One member of the last release sends another the same missing entries again and again, until a leader is elected. */
function repeatsBatches({ mail: { pending }, setup: { older } }: Group): boolean {
  return pending.some(
    ({ from, to, type }) => (type === 'missing' || type === 'vote') && older.includes(from) && older.includes(to),
  );
}

/** The promise holds for a voter of a fixed group whose members are whole and still have all entries in their logs. */
function mayBeHub({ views, setup }: Group, hub: NodeId): boolean {
  const isPlain = ({ impaired, doubt, disk }: View): boolean => !impaired && doubt === undefined && !disk.snapshot;
  const { features } = setup;
  const isFixed = !features.includes('changes') && !features.includes('one clock');
  return features.includes('missing') && isFixed && views.every(isPlain) && views.some(({ id }) => id === hub);
}

function elect(group: Group, candidate: NodeId): void {
  for (const { id, hearsLeader } of group.views) if (hearsLeader) group.give(id, { do: 'lose-leader', on: id });
  group.give(candidate, { do: 'time-out', on: candidate });
}

/** Finishes all writes and delivers all messages, in order. False: they have no end. */
function settle(group: Group, hub: NodeId | undefined): boolean {
  const { views, mail } = group;
  for (let count = 0; count < DELIVERIES_MAX; count += 1) {
    const busy = views.find(({ writes, isInstalling }) => writes > 0 || isInstalling);
    const [letter] = mail.pending;
    if (group.broken !== undefined) return true;
    if (busy !== undefined) group.give(busy.id, { do: busy.writes > 0 ? 'sync-all' : 'install', on: busy.id });
    else if (letter === undefined) return true;
    else {
      mail.take(deliveryOf(letter));
      if (hub === undefined || letter.from === hub || letter.to === hub)
        group.give(letter.to, { do: 'receive', letter });
    }
  }
  return false;
}

function isLevel({ log, configuration }: View, views: readonly View[]): boolean {
  const members = membersOf(configuration);
  return views.every(({ id, commit }) => !members.includes(id) || commit === log.length);
}
