/**
 * Drills: scripted client and operator actions against a Raft group whose faults have ended. During faults any call may
 * fail, so a replica that rejects or delays too much violates no guarantee. In a drill, each call has exactly one
 * correct response and a time limit.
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

/**
 * The wait for the group to converge. It is long enough for timeouts that faults have increased to have no more effect.
 */
const LEVEL_MS = 30_000;
const SETTLE_MS = 300;

/** Runs one drill as part of a scenario. Members and sizes are drawn from `seed`. */
export async function drill(group: SimGroup, name: Drill, seed: number): Promise<void> {
  const operator = new Operator(group, seed);
  group.boundEvents(false);
  await operator.level(LEVEL_MS);
  await group.pass(SETTLE_MS);
  await DRILLS[name](operator);
  await group.pass(0);
}
