/**
 * Draws the steps of a random walk in the `core` world. Most steps deliver a message. The set of working members and
 * links changes a few times per walk.
 */
import { configurationMembers } from '#src/consensus/raft/configuration.ts';
import type { ConfigurationChange, NodeId } from '#src/consensus/raft/types.ts';
import type { Prng } from '#src/sim/random.ts';
import { RandomWalkNetworkConditions } from '../../mail.ts';
import { isRaftSimActionPossible, RAFT_SIM_ACTION_KINDS, type RaftSimActionKind } from './actions.ts';
import type { RaftCoreSimGroup } from './group.ts';
import { setupAllowsHubTopology } from './healing.ts';
import { isReplacedLeader } from './late-reads.ts';
import type { RaftSimMemberView } from './member.ts';
import type { RaftSimHealStep, RaftSimMemberAction, RaftSimStep } from './setup.ts';
import { logsDisagreeOnConfiguration } from './sketch.ts';

const HEAL_CHANCE = 0.08;
/**
 * The probability of a liveness check in which only the links to one member (the hub) work. It is higher than
 * `HEAL_CHANCE` because each member is a different possible hub.
 */
const HUB_CHANCE = 0.25;
/** The probability that a walk ends with the liveness check as soon as a disk has lost a write. */
const HEAL_AFTER_LOSS_CHANCE = 0.15;
/** The probability that a member with a torn write is alone at first. */
const EARLY_CHANCE = 0.2;
/**
 * Sets of message types that a walk may delay, so that an election or inquiry proceeds while an earlier leader's
 * messages are still in flight, and vice versa.
 */
const HOLDABLE = [
  ['append'],
  ['append'],
  ['append', 'appendReply', 'heartbeat'],
  ['appendReply'],
  ['vote', 'voteReply', 'missing'],
];

const pick = <T>(values: readonly T[], prng: Prng): T => values[prng.below(values.length)]!;

export function* generateRandomRaftSimSteps(group: RaftCoreSimGroup, prng: Prng): Generator<RaftSimStep, void, void> {
  const ids = group.views.map(({ id }) => id);
  const actChance = pick([0.03, 0.1, 0.25], prng);
  // Most random walks leave out some kinds of action, so that the remaining kinds have time to take effect.
  const kinds = group.kinds.filter((kind) => RAFT_SIM_ACTION_KINDS[kind].weight > 0 && prng.chance(0.65));
  // Some walks end immediately if the logs disagree on a configuration entry, or a member has a torn write. Those
  // states last only a few messages, and liveness is checked only at the end of a walk.
  const isBrief =
    (logsDisagreeOnConfiguration(group.views) && prng.chance(0.3)) ||
    (group.views.some(({ doubt }) => doubt !== undefined) && prng.chance(0.1));
  for (let spells = isBrief ? 0 : 1 + prng.below(4); spells > 0; spells -= 1) {
    const weather = new RandomWalkNetworkConditions(ids, prng, HOLDABLE);
    // A leader may commit before its own disk has the entry.
    const busyDisks = group.views
      .filter(({ id, role }) => weather.awake.includes(id) && prng.chance(role === 'leader' ? 0.5 : 0.85))
      .map(({ id }) => id);
    for (let steps = 1 + prng.below(6 * ids.length); steps > 0; steps -= 1) {
      const next = prng.chance(actChance)
        ? undefined
        : ((prng.chance(0.6) ? diskStep(group, busyDisks, prng) : undefined) ??
          group.mail.draw(weather, prng) ??
          diskStep(group, busyDisks, prng));
      const { hasLostWrite } = group.history;
      if (next !== undefined) yield next;
      else yield* act(group, kinds, weather.awake, prng);
      // The next messages repair the loss, so the end of the walk would seldom see it.
      if (!hasLostWrite && group.history.hasLostWrite && prng.chance(HEAL_AFTER_LOSS_CHANCE))
        return yield* healing(group, 1, prng);
    }
  }
  yield* healing(group, isBrief ? 1 : HEAL_CHANCE, prng);
  for (const view of group.views) if (isReplacedLeader(view, group.history)) yield { do: 'read-late', on: view.id };
}

function healing({ setup, views }: RaftCoreSimGroup, chance: number, prng: Prng): RaftSimHealStep[] {
  const ids = views.map(({ id }) => id);
  if (setupAllowsHubTopology(setup) && prng.chance(HUB_CHANCE)) return [{ do: 'heal', hub: pick(ids, prng) }];
  if (!prng.chance(chance)) return [];
  const early = views.find(({ doubt }) => doubt !== undefined)?.id;
  const step: RaftSimHealStep = {
    do: 'heal',
    ...(prng.chance(0.3) && { dropsMail: true }),
    ...(early !== undefined && prng.chance(EARLY_CHANCE) && { early }),
  };
  if (prng.chance(0.35)) return [step];
  // Some members stay down during the liveness check. If the leader is among them, it is replaced without knowing it;
  // otherwise it has to commit with fewer followers.
  // Those that still have a lost entry are missed most.
  const leaders = views.filter(({ role }) => role === 'leader');
  const lost = new Set(views.flatMap((view) => view.lost));
  const holders = views.filter(({ log }) => lost.size > 0 && log.some((name, at) => lost.has(`${at + 1} ${name}`)));
  const missed = holders.length > 0 ? holders : leaders;
  const first = pick(missed.length > 0 && prng.chance(0.5) ? missed : views, prng).id;
  return [{ ...step, down: [...new Set(prng.chance(0.5) ? [first] : [first, pick(ids, prng)])] }];
}

function diskStep(
  { views }: RaftCoreSimGroup,
  working: readonly NodeId[],
  prng: Prng,
): RaftSimMemberAction | undefined {
  const waiting = views.filter(({ id, writes, isInstalling }) => (writes > 0 || isInstalling) && working.includes(id));
  if (waiting.length === 0) return undefined;
  const { id: on, writes } = pick(waiting, prng);
  return { do: writes === 0 ? 'install' : writes > 1 && prng.chance(0.5) ? 'sync-all' : 'sync', on };
}

function* act(
  { views, setup, history }: RaftCoreSimGroup,
  kinds: readonly RaftSimActionKind[],
  awake: readonly NodeId[],
  prng: Prng,
): Generator<RaftSimMemberAction, void, void> {
  const present = views.filter(({ id }) => awake.includes(id));
  const isLed = present.some(({ role }) => role === 'leader');
  let chosen: { kind: RaftSimActionKind; view: RaftSimMemberView } | undefined;
  let sum = 0;
  for (const view of present)
    for (const kind of kinds) {
      if (!isRaftSimActionPossible(kind, view, setup, history)) continue;
      // Timeouts are rarer while there is a leader, so that it can make progress. They are more frequent for a member
      // that may have lost a write, so that it soon asks the others about it.
      const weight =
        RAFT_SIM_ACTION_KINDS[kind].weight *
        (kind !== 'time-out' ? 1 : view.doubt?.answers === 0 ? 8 : isLed ? 0.3 : 1);
      if (prng.chance(weight / (sum += weight))) chosen = { kind, view };
    }
  if (chosen === undefined) return;
  const { kind, view } = chosen;
  yield actionOf(kind, view, views, prng);
  // Members with a live leader ignore candidates, so usually make them lose their leader too.
  if (kind !== 'time-out' || !prng.chance(0.7)) return;
  for (const { id, hearsLeader, role } of present)
    if (hearsLeader && role !== 'leader' && id !== view.id) yield { do: 'lose-leader', on: id };
}

function actionOf(
  kind: RaftSimActionKind,
  view: RaftSimMemberView,
  views: readonly RaftSimMemberView[],
  prng: Prng,
): RaftSimMemberAction {
  const { id: on } = view;
  const others = views.map(({ id }) => id).filter((id) => id !== on);
  if (kind === 'transfer' || kind === 'lose-link') return { do: kind, on, to: pick(others, prng) };
  if (kind === 'damage') return { do: kind, on, entries: 1 + prng.below(view.disk.entries.length - 1) };
  if (kind === 'change') return { do: kind, on, change: changeOf(view, others, prng) };
  return { do: kind, on };
}

function changeOf({ configuration }: RaftSimMemberView, others: readonly NodeId[], prng: Prng): ConfigurationChange {
  const members = configurationMembers(configuration);
  const joiner = others.find((id) => !members.includes(id));
  if (joiner !== undefined && prng.chance(0.5)) return { type: 'addLearner', id: joiner, address: joiner };
  if (prng.chance(0.1)) return { type: 'remove', id: pick(members, prng) };
  const voters = members.toSorted();
  const count = pick([1, 2, 3, 3, 3, 3, 4, 5], prng);
  while (voters.length > count) voters.splice(prng.below(voters.length), 1);
  return { type: 'setVoters', voters };
}
