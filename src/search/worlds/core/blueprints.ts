/**
 * Builds the Raft members for a setup of the simulator's search: their initial disks, and the configuration of their
 * cores.
 */
import { bootstrapState, Raft, RAFT_DEFAULTS } from '#src/consensus/raft/raft.ts';
import type { RaftConfig, RaftMutation, RaftOptions, RaftRules } from '#src/consensus/raft/raft.ts';
import type { RaftMessage } from '#src/consensus/raft/types.ts';
import { raftConfigFromSettings } from '#src/consensus/replica/recovery.ts';
import { createPrng } from '#src/sim/random.ts';
import { SHIPPED_REPLICA_SETTINGS } from '#src/sim/shipped.ts';
import type { RaftSimMemberBlueprint } from './member.ts';
import { raftSimMemberIds, type RaftSimSetup } from './setup.ts';

/** The code under test. */
export interface RaftCodeUnderTest {
  mutations?: readonly RaftMutation[];
  rules?: Partial<RaftRules> | undefined;
  /** The core of an older release. Default: this core, with the behaviour of release 0.2.0+6e15595. */
  OlderRaft?: (new (options: RaftOptions) => Raft) | undefined;
  /** True if that core must pass the same checks as this one. */
  isOlderCheckedInFull?: boolean;
}

/**
 * The mutations that make the current Raft core behave like release 0.2.0+6e15595, which differs most. It also sends a candidate
 * its missing entries (the rule `completes`), and its replies to an inquiry about a lost write name no voters.
 */
const RELEASE_0_2_0: readonly RaftMutation[] = [
  'cut-raises-term',
  'candidate-takes-own-term',
  'missing-repeats-batch',
  'doubt-ends-with-last-entry',
  'doubt-ends-in-one-round',
  'doubt-ends-without-a-voter',
  'doubt-asks-former-voters',
  'learner-ahead-of-voters',
];

const ELECTION_TICKS = 6;
/** The number of shortest election timeouts for which a member with a torn write waits for a silent voter. */
const DOUBT_TIMEOUTS = 20;
/**
 * A timeout that never expires by itself. Without a common clock, a leader counts as live until a step says otherwise,
 * and each timer fires after one tick.
 */
const NEVER_TICKS = 1_000_000;
/**
 * A Raft core's request for a random number up to this bound is treated as drawing a wait in ticks. A core requests
 * larger random numbers only to distinguish its processes.
 */
const WAIT_TICKS_MAX = 100_000;

export function buildRaftSimMemberBlueprints(
  setup: RaftSimSetup,
  code: RaftCodeUnderTest,
  mark: (name: string) => void,
): RaftSimMemberBlueprint[] {
  const ids = raftSimMemberIds(setup);
  const founders = setup.voters + setup.learners;
  const voters = ids.slice(0, setup.voters);
  const learners = ids.slice(setup.voters, founders);
  const first = bootstrapState({ voters, votersOutgoing: [], learners, addresses: {} });
  const hasClock = setup.features.includes('one clock');
  return ids.map((id, at) => {
    const isOlder = setup.older.includes(id);
    const isModelled = isOlder && code.OlderRaft === undefined;
    const config = configOf(setup, code, { isOlder, isModelled });
    const Core = (isOlder ? code.OlderRaft : undefined) ?? Raft;
    return {
      id,
      disk: { snapshot: undefined, prefix: [], ...(at < founders ? first : { hardState: undefined, entries: [] }) },
      hasSlowDisk: setup.features.includes('slow disks'),
      sends: isModelled ? withoutVoters : undefined,
      start(recovered, life) {
        const prng = hasClock ? createPrng(life, id) : undefined;
        const randomBelow = (bound: number): number =>
          bound > WAIT_TICKS_MAX ? (life * 1000) % bound : (prng?.below(bound) ?? 0);
        return new Core({ id, config, randomBelow, recovered, mark });
      },
    };
  });
}

function configOf(
  setup: RaftSimSetup,
  code: RaftCodeUnderTest,
  { isOlder, isModelled }: { isOlder: boolean; isModelled: boolean },
): RaftConfig {
  const { features } = setup;
  const hasClock = features.includes('one clock');
  const rules: Partial<RaftRules> = {
    ...(features.includes('no pre-vote') ? { asksFirst: () => false } : {}),
    ...(features.includes('missing') || isModelled ? { completes: () => true } : {}),
    ...code.rules,
    ...(hasClock ? {} : { electionWait: () => 1 }),
  };
  return {
    ...raftSimConfigOf(setup),
    rules,
    mutations: new Set(isModelled ? RELEASE_0_2_0 : isOlder ? [] : code.mutations),
  };
}

/** Returns the timeouts and limits of a setup's cores. */
export function raftSimConfigOf({ features, shipped }: RaftSimSetup): RaftConfig {
  if (shipped === true) return raftConfigFromSettings(SHIPPED_REPLICA_SETTINGS);
  const hasClock = features.includes('one clock');
  return {
    ...RAFT_DEFAULTS,
    electionTimeoutTicks: hasClock ? ELECTION_TICKS : NEVER_TICKS,
    doubtTicks: DOUBT_TIMEOUTS * (hasClock ? ELECTION_TICKS : 1),
    ...(hasClock ? { restingHeartbeatTicks: 2 } : {}),
    ...(features.includes('leases') && hasClock ? { readMode: 'lease', leaseMs: ELECTION_TICKS - 1 } : {}),
    // A negative byte limit means that a message never has room for a second entry, even an empty one.
    ...(features.includes('small messages') ? { appendBytesMax: -1, inflightMessagesMax: 2 } : {}),
  };
}

function withoutVoters(message: RaftMessage): RaftMessage {
  if (message.type !== 'voteReply') return message;
  const { voters: _voters, ...rest } = message;
  return rest;
}
