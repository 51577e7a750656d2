/**
 * Drills: scripted client and operator actions against a Raft group whose faults have ended. During faults any call may
 * fail, so a replica that rejects or delays too much violates no guarantee. In a drill, each call has exactly one
 * correct response and a time limit.
 * Read next: operator.ts; calls.ts, members.ts and upkeep.ts (the drills).
 */
import type { SimRaftGroup } from '../group.ts';
import { drillBadInput, drillConcurrentCalls, drillIsolatedMember, drillLeaseExpiry, drillOverload } from './calls.ts';
import {
  drillCommandVersionChange,
  drillGracefulStop,
  drillLeadershipTransfer,
  drillMembershipChange,
} from './members.ts';
import { ConsensusDrillDriver } from './operator.ts';
import {
  drillCompaction,
  drillDiskFailure,
  drillFullDisk,
  drillIdleGroup,
  drillLostEntries,
  drillMemoryCorruption,
  drillPurge,
} from './upkeep.ts';

const DRILLS = {
  serve: drillConcurrentCalls,
  'expire-lease': drillLeaseExpiry,
  'bad-input': drillBadInput,
  'cut-off': drillIsolatedMember,
  overload: drillOverload,
  transfer: drillLeadershipTransfer,
  stop: drillGracefulStop,
  'change-members': drillMembershipChange,
  'change-version': drillCommandVersionChange,
  rest: drillIdleGroup,
  compact: drillCompaction,
  purge: drillPurge,
  'full-disk': drillFullDisk,
  'failing-disk': drillDiskFailure,
  'lost-entries': drillLostEntries,
  rot: drillMemoryCorruption,
};

export type ConsensusDrillName = keyof typeof DRILLS;
export const CONSENSUS_DRILL_NAMES = Object.keys(DRILLS) as readonly ConsensusDrillName[];

/**
 * How long to wait for the Raft group to converge. It is long enough for timeouts that grew during the faults to have
 * expired.
 */
const LEVEL_MS = 30_000;
const SETTLE_MS = 300;

/** Runs one drill as part of a scenario. Members and sizes are drawn from `seed`. */
export async function runConsensusDrill(group: SimRaftGroup, name: ConsensusDrillName, seed: number): Promise<void> {
  const operator = new ConsensusDrillDriver(group, seed);
  group.boundEvents(false);
  await operator.level(LEVEL_MS);
  await group.pass(SETTLE_MS);
  await DRILLS[name](operator);
  await group.pass(0);
}
