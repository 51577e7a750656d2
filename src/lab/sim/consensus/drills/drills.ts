/**
 * Drills: what callers and operators do to a group whose faults have ended. During faults any call may fail, so a replica that refuses
 * or delays too much breaks no guarantee. Here each call has one right answer, and a time for it.
 * Read next: operator.ts; calls.ts, members.ts and upkeep.ts (the drills).
 */
import type { SimGroup } from '../group.ts';
import { expiresLease, isCutOff, isOverloaded, refusesBadInput, serves } from './calls.ts';
import { changesMembers, changesVersion, stops, transfers } from './members.ts';
import { Operator } from './operator.ts';
import {
  compacts,
  endsWithItsDisk,
  fillsDisk,
  purges,
  repeatsLostEntries,
  replacesRottenState,
  rests,
} from './upkeep.ts';

const DRILLS = {
  serve: serves,
  'expire-lease': expiresLease,
  'bad-input': refusesBadInput,
  'cut-off': isCutOff,
  overload: isOverloaded,
  transfer: transfers,
  stop: stops,
  'change-members': changesMembers,
  'change-version': changesVersion,
  rest: rests,
  compact: compacts,
  purge: purges,
  'full-disk': fillsDisk,
  'failing-disk': endsWithItsDisk,
  'lost-entries': repeatsLostEntries,
  rot: replacesRottenState,
};

export type Drill = keyof typeof DRILLS;
export const DRILL_NAMES = Object.keys(DRILLS) as readonly Drill[];

/** Long enough for the timeouts that faults have stretched to matter no more. */
const LEVEL_MS = 30_000;
const SETTLE_MS = 300;

/** Part of a story. `seed` draws the members and sizes. */
export async function drill(group: SimGroup, name: Drill, seed: number): Promise<void> {
  const operator = new Operator(group, seed);
  group.boundEvents(false);
  await operator.level(LEVEL_MS);
  await group.pass(SETTLE_MS);
  await DRILLS[name](operator);
  await group.pass(0);
}
