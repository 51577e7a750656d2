/**
 * Decides which members are voters: 1 → 3 → 5 as nodes join, an odd number, spread over zones. A standby (Raft learner)
 * replaces a lost voter. The rule is pure. A loop on the leader applies it one change at a time, and records each
 * decision with its reason in the change's log entry, in the decisions record, and in `status`.
 *
 * A change is made only while a majority of the current voters and a majority of the next voters respond. It can then
 * neither lose acknowledged writes nor leave the cluster stuck halfway (Raft §6).
 */
import { formatHumanDuration } from '#src/api/human-duration.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';

const VOTERS_STAY: ExpiringProblemKind = {
  part: 'membership',
  effect: 'The cluster survives fewer failures than it could.',
  afterMs: 60_000,
  expiresMs: 30_000,
  needsLeader: true,
};

export const DESIRED_VOTERS_MAX = 5;
/** A member that has responded within this time counts as alive. */
export const MEMBER_LIVENESS_MS = 2000;
const CHECK_MS = 250;
/** The check interval while no decision is pending. */
const CALM_CHECK_MS = 1000;
/** Being without a leader for longer than this is an outage rather than an election. */
const OUTAGE_MS = 5000;
const HOUR_MS = 3_600_000;
/** The time after which an unresponsive member is reported as absent. It is longer than a restart or a repair takes. */
const ABSENT_MS = HOUR_MS;

/** The cluster state from which `decideVoters` decides. */
export interface VoterDecisionInput {
  leader: string;
  voters: readonly string[];
  standbys: readonly string[];
  /** The progress of every member except the leader. */
  progress: Readonly<ReplicaStatus['progress']>;
  /** Zones by member. Members without a zone share the zone ''. */
  zones: Readonly<Record<string, string>>;
  /** The members that the operator keeps as learners (standbys). */
  held: ReadonlySet<string>;
  /** A voter that is unresponsive for longer than this counts as lost. */
  replaceAfterMs: number;
  /** For experiments: all members vote, up to this number. */
  votersMax?: number | undefined;
}

export type VoterDecision =
  | { type: 'change'; voters: string[]; reason: string }
  /**
   * A change is needed but cannot be made now. `obstacle` is stable, whereas the durations in `reason` keep growing.
   */
  | { type: 'wait'; reason: string; obstacle: string }
  | { type: 'none' };

/**
 * Returns the desired number of voters for a number of members. With two members both vote: losing a single voter would
 * lose all data, whereas losing one of two only stops writes.
 */
export function desiredVoterCount(members: number): number {
  if (members <= 3) return members;
  return Math.min(DESIRED_VOTERS_MAX, members % 2 === 0 ? members - 1 : members);
}

/** Describes how many failures a cluster with this many voters tolerates. */
export function describeFaultTolerance(voters: number): string {
  return `${voters} voter${voters === 1 ? '' : 's'}: ${describeVoterLoss(voters)}`;
}

/** Says what the loss of a voter means for a group of this many healthy voters. */
export function describeVoterLoss(voters: number): string {
  if (voters === 1) return 'if it fails, the cluster is down; add two nodes';
  if (voters === 2) return 'the loss of either stops writes until it is back, and loses nothing; add a third node';
  return `${FIXED_TEXTS.faultTolerant} ${Math.max(0, Math.ceil(voters / 2) - 1)}`;
}

/**
 * Describes the members that have been unresponsive long enough that an operator should know. They are not removed
 * automatically: a machine that was switched off over the weekend returns by itself, but a removed member never can
 * (docs/reference/nodes.md).
 */
export function describeAbsentMembers({ progress }: Pick<ReplicaStatus, 'progress'>): string[] {
  return Object.entries(progress)
    .filter(([, { lastContactMs }]) => lastContactMs >= ABSENT_MS)
    .map(([id, { lastContactMs }]) => {
      const hours = Math.floor(lastContactMs / HOUR_MS);
      const since = hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
      return `${id} has been silent for ${since}; started again, it catches up by itself. If it is gone for good: kontiki member remove ${id}`;
    });
}

export function decideVoters(view: VoterDecisionInput): VoterDecision {
  const { leader, voters, standbys, progress } = view;
  const silentMs = (id: string): number => (id === leader ? 0 : (progress[id]?.lastContactMs ?? Infinity));
  const isLive = (id: string): boolean => silentMs(id) <= MEMBER_LIVENESS_MS;
  const isLost = (id: string): boolean => silentMs(id) >= view.replaceAfterMs;
  const isFit = (id: string): boolean => isLive(id) && !view.held.has(id) && progress[id]?.caughtUp === true;
  const lost = voters.filter(isLost);
  const kept = voters.filter((id) => !isLost(id));
  const fit = standbys.filter(isFit);

  function propose(next: readonly string[], reason: string): VoterDecision {
    for (const [name, group] of [
      ['current', voters],
      ['proposed', next],
    ] as const) {
      const live = group.filter(isLive);
      if (live.length * 2 <= group.length)
        return {
          type: 'wait',
          obstacle: `no-majority ${name} ${live.join()}`,
          reason: `${reason}, but only ${live.length} of the ${group.length} ${name} voters can be reached`,
        };
    }
    return { type: 'change', voters: [...next], reason };
  }

  if (lost.length > 0) {
    const replacements = chosen(fit, kept, lost.length, view);
    const shortestMs = Math.min(...lost.map(silentMs));
    const duration = Number.isFinite(shortestMs) ? ` for ${formatHumanDuration(shortestMs)}` : '';
    const who = `${formatMemberList(lost)} ${lost.length === 1 ? 'has' : 'have'} been unreachable${duration}`;
    if (replacements.length === lost.length)
      return propose([...kept, ...replacements], `${who}; promoting ${formatMemberList(replacements)}`);
    // Shrink to three voters: three live voters out of five tolerate no further failure, whereas three out of three
    // tolerate one.
    if (kept.length === 3 && voters.length > 3 && replacements.length === 0)
      return propose(kept, `${who}; ${formatMemberList(kept)} remain voters`);
    return {
      type: 'wait',
      obstacle: `no-standby ${lost.join()}`,
      reason: `${who}; no non-voting member is ready to replace ${lost.length === 1 ? 'it' : 'them'}`,
    };
  }
  const eligible = voters.length + standbys.filter((id) => !view.held.has(id) && !isLost(id)).length;
  const wanted = view.votersMax === undefined ? desiredVoterCount(eligible) : Math.min(eligible, view.votersMax);
  if (voters.length < wanted) return grow(view, fit, wanted, propose);
  if (voters.length > wanted) {
    const out = leastNeeded(view, voters.length - wanted, silentMs);
    return propose(
      voters.filter((id) => !out.includes(id)),
      `${wanted} voters are enough for ${voters.length + standbys.length} members; ${formatMemberList(out)} stands by`,
    );
  }
  return spread(view, fit, propose);
}

type Propose = (next: readonly string[], reason: string) => VoterDecision;

/**
 * Promotes learners in one step, up to the desired number of voters or the largest possible odd number. In a cluster of
 * two members, both vote.
 */
function grow(view: VoterDecisionInput, fit: readonly string[], wanted: number, propose: Propose): VoterDecision {
  const { voters } = view;
  const replacements = chosen(fit, voters, wanted - voters.length, view);
  let next = [...voters, ...replacements];
  if (next.length % 2 === 0 && next.length !== wanted) next = next.slice(0, -1);
  if (next.length <= voters.length) return { type: 'none' };
  return propose(next, `${formatMemberList(next.slice(voters.length))} caught up; ${next.length} voters`);
}

/** Replaces one of two voters in the same zone by a learner in a zone without a voter. */
function spread(view: VoterDecisionInput, fit: readonly string[], propose: Propose): VoterDecision {
  const { voters, leader } = view;
  const zoneOf = (id: string): string => view.zones[id] ?? '';
  const used = new Set(voters.map(zoneOf));
  const replacement = fit.find((id) => zoneOf(id) !== '' && !used.has(zoneOf(id)));
  if (replacement === undefined) return { type: 'none' };
  const crowded = voters.find(
    (id) => id !== leader && voters.some((other) => other !== id && zoneOf(other) === zoneOf(id)),
  );
  if (crowded === undefined) return { type: 'none' };
  return propose(
    [...voters.filter((id) => id !== crowded), replacement],
    `${replacement} votes instead of ${crowded}: its zone '${zoneOf(replacement)}' had no voter`,
  );
}

/**
 * Chooses learners to promote, preferring learners in zones without a voter, and then learners with the longest log.
 */
function chosen(fit: readonly string[], beside: readonly string[], count: number, view: VoterDecisionInput): string[] {
  const zoneOf = (id: string): string => view.zones[id] ?? '';
  const zones = new Map<string, number>();
  for (const id of beside) zones.set(zoneOf(id), (zones.get(zoneOf(id)) ?? 0) + 1);
  const result: string[] = [];
  const rest = [...fit];
  while (result.length < count && rest.length > 0) {
    rest.sort(
      (a, b) =>
        (zones.get(zoneOf(a)) ?? 0) - (zones.get(zoneOf(b)) ?? 0) ||
        (view.progress[b]?.matchIndex ?? 0) - (view.progress[a]?.matchIndex ?? 0),
    );
    const next = rest.shift() ?? '';
    result.push(next);
    zones.set(zoneOf(next), (zones.get(zoneOf(next)) ?? 0) + 1);
  }
  return result;
}

/**
 * Chooses voters to demote: first those unresponsive for longest, then those that share a zone. The leader is never
 * chosen.
 */
function leastNeeded(view: VoterDecisionInput, count: number, silentMs: (id: string) => number): string[] {
  const crowd = (id: string): number => view.voters.filter((other) => view.zones[other] === view.zones[id]).length;
  return view.voters
    .filter((id) => id !== view.leader)
    .toSorted(
      (a, b) =>
        Number(silentMs(b) > MEMBER_LIVENESS_MS) - Number(silentMs(a) > MEMBER_LIVENESS_MS) || crowd(b) - crowd(a),
    )
    .slice(0, count);
}

export function formatMemberList(ids: readonly string[]): string {
  return ids.length <= 1 ? (ids[0] ?? '') : `${ids.slice(0, -1).join(', ')} and ${ids.at(-1)}`;
}

/** The members' zones, and the members that the operator keeps as learners, from the cluster's records in the store. */
export interface VoterPlacementConstraints {
  zones: Record<string, string>;
  held: Set<string>;
}

export interface VoterManager {
  start(): void;
  stop(): void;
  /**
   * Returns why a needed voter change is not being made, or undefined if none is needed or this node is not the leader.
   */
  waiting(): string | undefined;
}

/** Creates the loop that manages the voters. It runs on every node, but acts only on the leader. */
export function createVoterManager(options: {
  membership: RaftMembership;
  clock: Clock;
  log: Log;
  /**
   * Reads the members' zones, and which members must stay learners, from the local state. That state is fresh enough
   * because the Raft configuration already contains these members.
   */
  facts: () => VoterPlacementConstraints & Pick<VoterDecisionInput, 'votersMax'>;
  /** Records a decision that was carried out, for operators. */
  note: (reason: string) => Promise<void>;
  replaceAfterMs: number;
  /** Returns why this node sees no leader. */
  outage?: () => string | undefined;
}): VoterManager {
  const { membership, clock } = options;
  const log = options.log.scope('voters');
  let loggedObstacle: string | undefined;
  let waiting: string | undefined;
  let leaderlessSinceMs: number | undefined;
  let isOutageReported = false;

  /** Logs once when there is no leader for longer than an election takes. */
  function noteOutage({ leader }: ReplicaStatus): void {
    const now = clock.monotonicMs();
    if (leader !== undefined) {
      if (isOutageReported) log.info('there is a leader again', { leader });
      leaderlessSinceMs = undefined;
      isOutageReported = false;
      return;
    }
    leaderlessSinceMs ??= now;
    if (isOutageReported || now - leaderlessSinceMs < OUTAGE_MS) return;
    isOutageReported = true;
    log.warn(options.outage?.() ?? 'no leader is known');
  }

  function viewOf(status: ReplicaStatus): VoterDecisionInput {
    return {
      leader: status.self,
      voters: status.voters,
      standbys: status.learners,
      progress: status.progress,
      ...options.facts(),
      replaceAfterMs: options.replaceAfterMs,
    };
  }

  /** Runs one check. Returns the delay until the next check if a decision may be pending. */
  async function check(): Promise<number | void> {
    const status = membership.status();
    noteOutage(status);
    // A single member has nothing to decide, so skip reading the member records from the store.
    const isAlone = status.voters.length + status.learners.length === 1;
    const decision: VoterDecision =
      status.role === 'leader' && !isAlone ? decideVoters(viewOf(status)) : { type: 'none' };
    const wait = decision.type === 'wait' ? decision : undefined;
    if (wait !== undefined && wait.obstacle !== loggedObstacle)
      log.warn(`cannot change the voting members: ${wait.reason}`);
    loggedObstacle = wait?.obstacle;
    waiting = wait?.reason;
    if (decision.type === 'change') {
      try {
        await membership.setVoters(decision.voters, decision.reason);
        log.info('changed the voting members', { voters: decision.voters.join(','), reason: decision.reason });
        await options.note(decision.reason);
      } catch (error) {
        log.info('failed to change the voting members', { error: errorMessageOf(error) }, VOTERS_STAY);
      }
    }
    const isWaited = status.voters.length < 3 || status.learners.some((id) => status.progress[id]?.caughtUp === false);
    if (!isAlone && (isWaited || decision.type !== 'none')) return CHECK_MS;
  }

  const loop = createLoop({ clock, run: check, pauseMs: CALM_CHECK_MS });
  return {
    start: () => loop.start(CHECK_MS),
    stop: () => loop.stop(),
    waiting: () => waiting,
  };
}

const POLL_MS = 50;
/**
 * The assumed transit time of a response. One that arrives sooner after a liveness check starts may have been sent
 * before the check.
 */
const UNDER_WAY_MS = 200;

/**
 * Checks whether a member is responding to this leader right now, waiting up to MEMBER_LIVENESS_MS for its next response. A recent
 * response is not enough: a node that lost its disk may restart within seconds, and its old process must not be taken
 * for another running node with the same name. Returns false if this node is not the leader.
 */
export async function isMemberRespondingNow(
  clock: Clock,
  membership: Pick<RaftMembership, 'status'>,
  id: string,
): Promise<boolean> {
  const askedMs = clock.monotonicMs();
  for (;;) {
    const { self, role, progress } = membership.status();
    if (role !== 'leader') return false;
    if (id === self) return true;
    const waitedMs = clock.monotonicMs() - askedMs;
    if ((progress[id]?.lastContactMs ?? Infinity) + UNDER_WAY_MS <= waitedMs) return true;
    if (waitedMs >= MEMBER_LIVENESS_MS) return false;
    await pause(clock, POLL_MS);
  }
}
