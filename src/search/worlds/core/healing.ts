/**
 * Checks liveness in the `core` world: once the faults end, a leader must be elected, and every member must learn
 * everything that it commits.
 */
import { configurationMembers, hasQuorum, isVoter } from '#src/consensus/raft/configuration.ts';
import { logEndsBefore } from '#src/consensus/raft/doubt.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { deliveryStepFor, type SimMessageEnvelope } from '../../mail.ts';
import type { GuaranteeViolation } from '../../world.ts';
import { raftSimConfigOf } from './blueprints.ts';
import type { RaftCoreSimGroup } from './group.ts';
import type { RaftSimMemberView } from './member.ts';
import type { RaftSimHealStep, RaftSimSetup } from './setup.ts';
import { voterSetsOfEntryName } from './disk.ts';

/**
 * The maximum number of iterations of the liveness check, besides the wait after a torn write. In each, one timer fires
 * or a heartbeat interval of the common clock passes, and then all messages are delivered.
 */
const ROUNDS_MAX = 400;
const DELIVERIES_MAX = 2000;
/** How long a member is alone at first, as a multiple of its wait after a torn write. */
const EARLY_WAITS = 1.25;

/** The conditions that held at the end of a liveness check, and the violation that it found, if any. */
export interface RaftSimLivenessResult {
  hub: NodeId | undefined;
  down: readonly NodeId[];
  broken: GuaranteeViolation | undefined;
}

/**
 * Ends all faults and checks that the Raft group recovers. If `hub` names a member, only the links to that member work,
 * which the Raft rule `completes` must tolerate.
 */
export function healAndCheckRaftLiveness(group: RaftCoreSimGroup, wanted: RaftSimHealStep): RaftSimLivenessResult {
  const hub = wanted.hub !== undefined && mayBeHub(group, wanted.hub) ? wanted.hub : undefined;
  let down = wanted.down !== undefined && mayStayDown(group, wanted.down) ? wanted.down : [];
  const ended = (message?: string): RaftSimLivenessResult => ({
    hub,
    down,
    broken: message === undefined ? undefined : { rule: 'Liveness', message },
  });
  const { heartbeatTicks, doubtTicks = 0 } = raftSimConfigOf(group.setup);
  const hasClock = group.passTicks(0);
  const doubtRounds = doubtTicks / heartbeatTicks;
  // The wait is bounded (docs/reference/failures.md), and the steps before may have used it up by never letting the holder campaign.
  const late = group.views.filter(({ doubt }) => doubt?.isNearlyOver).map(({ id }) => id);
  // The wait also runs while a member is alone, if it is the only voter.
  const sole = group.views.filter(
    ({ id, configuration }) => id === wanted.early && hasQuorum(configuration, (one) => one === id),
  );
  const excused = [...group.setup.older, ...late, ...sole.map(({ id }) => id)];
  if (wanted.early !== undefined) leaveAlone(group, wanted.early, doubtRounds);
  if (wanted.dropsMail === true) group.mail.pending.length = 0;
  // Without a common clock, the members take turns to time out.
  const waitRounds = group.views.some(({ doubt }) => doubt) ? doubtRounds * (hasClock ? 1 : group.views.length) : 0;
  const roundsMax = ROUNDS_MAX + waitRounds;
  const running = (): RaftSimMemberView[] => group.views.filter(({ id }) => !down.includes(id));
  const passes = ({ from, to }: SimMessageEnvelope): boolean =>
    hub === undefined ? !down.includes(from) && !down.includes(to) : from === hub || to === hub;
  let mayGiveUp = false;
  for (let round = 0; round < roundsMax && group.broken === undefined; round += 1) {
    // Members that were left down may be needed after all, because a message in flight may have brought a configuration
    // that has no majority without them.
    if (round === ROUNDS_MAX / 2 && down.length > 0 && !mayStayDown(group, down)) {
      // Those that return may have a write that the others have given up meanwhile.
      if (group.history.gaveUp.length > 0) return ended();
      down = [];
    }
    mayGiveUp ||= down.length > 0 || group.views.some(({ impaired }) => impaired) || waitsOutDoubt(group);
    const [gaveUp] = group.history.gaveUp.filter((id) => !excused.includes(id));
    if (gaveUp !== undefined && !mayGiveUp)
      return ended(`${gaveUp} gives up its torn write although all voters answer`);
    if (!settle(group, passes) && !repeatsProbes(group) && !repeatsBatches(group))
      return ended(`the members still talk after ${DELIVERIES_MAX} messages`);
    // Make any other leader step down, because it could reach only the hub.
    for (const { id, role } of running())
      if (role === 'leader' && hub !== undefined && id !== hub) group.give(id, { do: 'step-down', on: id });
    const views = running();
    const leaders = views.filter(({ role }) => role === 'leader');
    if (leaders.some((leader) => isLevel(leader, views))) return ended();
    if (group.passTicks(heartbeatTicks)) for (const { id } of views) group.give(id, { do: 'tick', on: id });
    // Each member campaigns twice, as random timeouts would eventually allow, because in its first attempt a candidate
    // may only learn that its term is behind.
    else if (leaders.length === 0) elect(group, hub ?? views[(round >> 1) % views.length]!.id);
    for (const { id: on } of leaders) {
      // Abandon the snapshot transfers that got no response.
      for (const { id: to } of round % 4 === 3 ? views : []) group.give(on, { do: 'lose-link', on, to });
      if (group.views.find(({ id }) => id === on)?.role === 'leader') group.give(on, { do: 'tick', on });
    }
  }
  const views = running();
  // A member that knows it has lost entries votes only for a log that certainly has them, and there may be no such log
  // (docs/reference/failures.md).
  if (views.some(({ impaired }) => impaired) && !views.some(({ role }) => role === 'leader')) return ended();
  return ended(`after ${roundsMax} rounds no leader has brought all members to its commit index`);
}

/** Lets a member time out again and again while its messages are lost, as if the other machines were still off. */
function leaveAlone(group: RaftCoreSimGroup, on: NodeId, doubtRounds: number): void {
  const inFlight = [...group.mail.pending];
  const { heartbeatTicks } = raftSimConfigOf(group.setup);
  for (let round = 0; round < EARLY_WAITS * doubtRounds; round += 1) {
    if (group.views.find(({ id }) => id === on)?.doubt === undefined) break;
    group.passTicks(heartbeatTicks);
    group.give(on, { do: 'time-out', on });
    group.mail.pending.length = 0;
  }
  group.mail.pending.push(...inFlight);
}

/**
 * Returns true if a member may have lost a write, and only removed members have that write's last entry. They never
 * campaign and never report a shorter log, so the member stays uncertain about the write until its wait is over
 * (docs/reference/failures.md).
 */
function waitsOutDoubt({ views, setup }: RaftCoreSimGroup): boolean {
  return views.some(({ doubt }) => {
    if (doubt === undefined) return false;
    const holders = views.filter(
      ({ log }) =>
        !logEndsBefore(doubt, { lastLogIndex: log.length, lastLogTerm: Number.parseInt(log.at(-1) ?? '0', 10) }),
    );
    return holders.length > 0 && !holders.some((holder) => campaignsIfNeeded(holder, setup));
  });
}

/**
 * Detects a known loop: a leader of an older release keeps probing a member that has lost entries, without a pause,
 * until its next heartbeat.
 */
function repeatsProbes({ views, setup }: RaftCoreSimGroup): boolean {
  const isLedByOlder = views.some(({ id, role }) => role === 'leader' && setup.older.includes(id));
  return isLedByOlder && views.some(({ lost }) => lost.length > 0);
}

/**
 * Detects a known loop: one member of an older release keeps sending another the same missing entries until a
 * leader is elected.
 */
function repeatsBatches({ mail: { pending }, setup: { older } }: RaftCoreSimGroup): boolean {
  return pending.some(
    ({ from, to, type }) => (type === 'missing' || type === 'vote') && older.includes(from) && older.includes(to),
  );
}

/**
 * Returns true if the group must make progress when connected only through the member `hub`: it is a voter in a fixed
 * group whose members are undamaged and still have all entries in their logs.
 */
function mayBeHub({ views, setup }: RaftCoreSimGroup, hub: NodeId): boolean {
  const isPlain = ({ impaired, doubt, disk }: RaftSimMemberView): boolean =>
    !impaired && doubt === undefined && !disk.snapshot;
  return setupAllowsHubTopology(setup) && views.every(isPlain) && views.some(({ id }) => id === hub);
}

export function setupAllowsHubTopology({ features }: RaftSimSetup): boolean {
  return features.includes('missing') && !features.includes('changes') && !features.includes('one clock');
}

/**
 * Returns true if these members may stay down during the liveness check: no log is damaged, and the other members are a
 * majority of every voter set in any log.
 */
function mayStayDown({ views, setup, history }: RaftCoreSimGroup, down: readonly NodeId[]): boolean {
  // A leader of an older release may leave a learner with an entry of a term in which nothing was committed
  // (docs/reference/failures.md).
  const isAhead = ({ id, log, configuration }: RaftSimMemberView): boolean => {
    const term = Number.parseInt(log.at(-1) ?? '0', 10);
    return (
      configuration.learners.includes(id) &&
      setup.older.includes(history.leaders[term] ?? '') &&
      term > (history.committedIn.at(-1) ?? 0)
    );
  };
  if (views.some(isAhead)) return false;
  // A damaged member votes only for a log with all that it may have lost, which may be down (docs/reference/failures.md).
  if (setup.features.includes('damage') && views.some(({ lost }) => lost.length > 0)) return false;
  if (needsAbsentHolder(views, setup, down)) return false;
  const sets = views.flatMap(({ log }) => log.flatMap(voterSetsOfEntryName));
  return sets.every((voters) => 2 * voters.filter((id) => !down.includes(id)).length > voters.length);
}

/**
 * Returns true if a member has lost a change of voters, and of the running members only removed ones have it. They do
 * not campaign, and refuse the shorter logs of the others, which still need their votes (docs/reference/failures.md).
 */
function needsAbsentHolder(views: readonly RaftSimMemberView[], setup: RaftSimSetup, down: readonly NodeId[]): boolean {
  const lostChanges = views.flatMap(({ lost }) => lost.filter((entry) => entry.includes('{')));
  return lostChanges.some((entry) => {
    const holders = views.filter(
      ({ id, log }) => !down.includes(id) && log.some((name, at) => entry === `${at + 1} ${name}`),
    );
    return holders.length > 0 && !holders.some((holder) => campaignsIfNeeded(holder, setup));
  });
}

/** Voters campaign, and so do learners whose vote is needed, unless they run an older release. */
function campaignsIfNeeded({ id, configuration }: RaftSimMemberView, { older }: RaftSimSetup): boolean {
  return isVoter(configuration, id) || (configuration.learners.includes(id) && !older.includes(id));
}

function elect(group: RaftCoreSimGroup, candidate: NodeId): void {
  for (const { id, hearsLeader } of group.views) if (hearsLeader) group.give(id, { do: 'lose-leader', on: id });
  group.give(candidate, { do: 'time-out', on: candidate });
}

/**
 * Completes all writes and delivers all messages, in order. Returns false if the members never stop sending messages.
 */
function settle(group: RaftCoreSimGroup, passes: (letter: SimMessageEnvelope) => boolean): boolean {
  const { views, mail } = group;
  for (let count = 0; count < DELIVERIES_MAX; count += 1) {
    const busy = views.find(({ writes, isInstalling }) => writes > 0 || isInstalling);
    const [letter] = mail.pending;
    if (group.broken !== undefined) return true;
    if (busy !== undefined) group.give(busy.id, { do: busy.writes > 0 ? 'sync-all' : 'install', on: busy.id });
    else if (letter === undefined) return true;
    else {
      mail.take(deliveryStepFor(letter));
      if (passes(letter)) group.give(letter.to, { do: 'receive', letter });
    }
  }
  return false;
}

function isLevel({ log, configuration }: RaftSimMemberView, views: readonly RaftSimMemberView[]): boolean {
  const members = configurationMembers(configuration);
  // A member whose committed entry was given up and replaced is rebuilt by its replica, which this world lacks.
  return views.every(
    ({ id, commit, isOverwritten }) => !members.includes(id) || isOverwritten || commit === log.length,
  );
}
