/** The transitions of the controllers' model checker, as they are saved for a replay and as the search takes them. */
import { OPERATOR_FAULTS } from '#src/sim/story/operator-faults.ts';
import { LANE_COUNT, type ObjectSlot } from './objects.ts';
import type { StateDraft } from './state.ts';

export const ACTOR_STEP_NAMES = [
  // The leader (leader.ts).
  'reconcile',
  'arrive',
  'retry',
  'see',
  'refuse',
  'lose-answer',
  'lose-request',
  'change-leader',
  'arrive-late',
  'pass-time',
  // Nodes, scheduler and garbage collector (surroundings.ts).
  'bind',
  'start',
  'finish',
  'stop',
  'remove',
  'crash',
  'lose-pod',
  'lose-node',
  'collect',
  'provision',
  'control-loop',
  // A user's reconciler, and its faults (reconciler/reconciler.ts).
  'reconciler-acts',
  'reconciler-sees',
  'former-acts',
  'former-write-arrives',
  'restart-stale',
  ...OPERATOR_FAULTS,
  // The user (user.ts, drain.ts).
  'user',
  'evict',
  // The two ends of a run (run.ts).
  'heal',
  'repeat',
] as const;

export interface ActorStep {
  readonly do: (typeof ACTOR_STEP_NAMES)[number];
  /** The object, as `Kind/name`, or the kind of a cache. */
  readonly of?: string;
  /** The index of a write in its proposal, of a late proposal, or of a Pod's node among several if it is not 0. */
  readonly nth?: number;
}

export const isSameActorStep = (a: ActorStep, b: ActorStep): boolean =>
  a.do === b.do && a.of === b.of && a.nth === b.nth;

export interface PossibleStep {
  /** It is possible only when no process has a step without this mark. */
  readonly waitsForOthers?: true;
  readonly step: ActorStep;
  /** See `SimGraphEdge.process`. Faults and the user's steps have none: a run must end well without them too. */
  readonly process: number | undefined;
  /** True for a further outcome of the process's step, which a calm run does not take. */
  readonly isAlternative?: boolean;
  /** The actor that reconciles, or whose proposal arrives or is lost. */
  readonly actor?: ObjectSlot;
  readonly take: (draft: StateDraft) => void;
}

/** The processes of fairness are time, the cache of each lane (by the lane's number), and three for each object. */
export const TIME_PROCESS = LANE_COUNT;
const ROLES = { actor: 1, retryTimer: 2, surroundings: 3 };
export const processOf = ({ id }: ObjectSlot, role: keyof typeof ROLES): number => TIME_PROCESS + 3 * id + ROLES[role];
/** Those of a user's reconciler lie above the others: one for each kind's cache, and one for each object. */
export const RECONCILER_PROCESSES = {
  time: 2 ** 24,
  former: 2 ** 24 + 1,
  firstCache: 2 ** 24 + 2,
  firstObject: 2 ** 25,
  firstLoop: 2 ** 26,
};

export function removeWaitingSteps(steps: PossibleStep[]): void {
  if (!steps.some(({ waitsForOthers }) => waitsForOthers)) return;
  const others = steps.filter(({ waitsForOthers }) => waitsForOthers === undefined);
  if (others.some(({ process }) => process !== undefined)) steps.splice(0, steps.length, ...others);
}
