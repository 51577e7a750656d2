/**
 * The simulation of bare Raft state machines ("cores") in the form that the exhaustive search needs. A Raft core cannot
 * be copied, so each member state gets a fingerprint, and its reaction to an input is computed once, by replaying the
 * member's inputs. A group state is then just a combination of state numbers. A message stays in flight forever and may
 * arrive at any time, repeatedly or never. There is no clock: any timer may fire at any moment.
 */
import type { RaftCoreState } from '#src/consensus/raft/core.ts';
import type { RaftEntry } from '#src/consensus/raft/types.ts';
import { deliveryStepFor } from '../../mail.ts';
import type { CopyableSimState, GuaranteeViolation } from '../../world.ts';
import { isRaftSimActionPossible, enabledRaftSimActions, type RaftSimActionKind } from './actions.ts';
import { raftEntryShortName } from './disk.ts';
import { RaftSimHistory } from './history.ts';
import type { RaftSimEnvelope } from './letters.ts';
import {
  RaftSimMember,
  type RaftSimMemberBlueprint,
  type RaftSimStepEffect,
  type RaftSimMemberInput,
  type RaftSimMemberView,
} from './member.ts';
import { raftSimMemberIds, type RaftSimMemberAction, type RaftSimSetup, type RaftSimStep } from './setup.ts';

/**
 * Per-member bounds in addition to those of the setup: pending writes, times that a leader restarts replication to a
 * member, and inquiry rounds about a possibly lost write.
 */
const WRITES_MAX = 2;
const GENERATION_MAX = 2;
const INQUIRIES_MAX = 2;

/** An action, or the arrival of a message. */
interface Event {
  readonly step: RaftSimStep;
  readonly input: RaftSimMemberInput;
  /** The index of the member. */
  readonly at: number;
  /** For a message, its bit in `options`. */
  readonly bit: bigint;
}

/** A state of one member. */
interface Local {
  readonly number: number;
  readonly view: RaftSimMemberView;
  readonly inputs: readonly RaftSimMemberInput[];
  readonly isOutside: boolean;
  readonly moves: Map<Event, { to: Local; effect: RaftSimStepEffect; sent: Event[] }>;
}

const shown = (value: unknown): string =>
  JSON.stringify(value, (key, one: unknown) => {
    if (key === 'entries') return (one as RaftEntry[]).map((entry) => `${entry.index} ${raftEntryShortName(entry)}`);
    return one instanceof Map || one instanceof Set ? [...one].map(shown).sort() : one;
  });

/** All member states and events that the simulator's exhaustive search has encountered. */
class Tables {
  readonly setup: RaftSimSetup;
  readonly actions: Event[];
  readonly events = new Map<RaftSimStep, Event>();
  readonly #blueprints: readonly RaftSimMemberBlueprint[];
  readonly #locals = new Map<string, Local>();
  readonly #letters = new Map<string, Event>();

  constructor(setup: RaftSimSetup, blueprints: readonly RaftSimMemberBlueprint[]) {
    this.setup = setup;
    this.#blueprints = blueprints;
    const ids = raftSimMemberIds(setup);
    this.actions = ids.flatMap((id, at) =>
      enabledRaftSimActions(setup)
        .flatMap((kind) => actionsOf(kind, id, ids))
        .map((step) => ({ step, input: step, at, bit: 0n })),
    );
    for (const event of this.actions) this.events.set(event.step, event);
  }

  first(): Local[] {
    return this.#blueprints.map((blueprint) => this.#localOf(new RaftSimMember(blueprint), []));
  }

  move(from: Local, event: Event): { to: Local; effect: RaftSimStepEffect; sent: Event[] } {
    let move = from.moves.get(event);
    if (move !== undefined) return move;
    const member = new RaftSimMember(this.#blueprints[event.at]!);
    for (const input of from.inputs) member.take(input);
    const effect = member.take(event.input);
    const to = this.#localOf(member, [...from.inputs, event.input]);
    move = { to, effect: { ...effect, view: to.view }, sent: effect.sent.map((letter) => this.#eventOf(letter)) };
    from.moves.set(event, move);
    return move;
  }

  #eventOf(letter: RaftSimEnvelope): Event {
    const key = shown(letter);
    let event = this.#letters.get(key);
    if (event !== undefined) return event;
    const at = this.#blueprints.findIndex(({ id }) => id === letter.to);
    event = {
      step: deliveryStepFor(letter),
      input: { do: 'receive', letter },
      at,
      bit: 1n << BigInt(this.#letters.size),
    };
    this.#letters.set(key, event);
    this.events.set(event.step, event);
    return event;
  }

  #localOf(member: RaftSimMember, inputs: readonly RaftSimMemberInput[]): Local {
    const { view } = member;
    const { raft, rest } = member.innards;
    const { core } = raft as unknown as { core: RaftCoreState };
    const { features, termMax, entriesMax } = this.setup;
    const losable = features.includes('a lost write') ? member.lastBatch : undefined;
    const key = shown([view.id, view.log, view.hearsLeader, fingerprintOf(core), rest, losable]);
    let local = this.#locals.get(key);
    if (local !== undefined) return local;
    const isOutside =
      view.term > termMax ||
      view.log.length > entriesMax ||
      view.writes > WRITES_MAX ||
      (core.doubt?.inquiry ?? 0) % 1000 > INQUIRIES_MAX ||
      [...core.progress.values()].some(({ generation }) => generation > GENERATION_MAX);
    local = { number: this.#locals.size, view, inputs, isOutside, moves: new Map() };
    this.#locals.set(key, local);
    return local;
  }
}

/**
 * Returns all of a Raft core's state except its clocks. Its private lists of reads are also omitted, which is why no
 * exhaustively searched setup includes reads.
 */
function fingerprintOf(core: RaftCoreState): unknown[] {
  const { role, currentTerm, votedFor, leader, commitIndex, appliedIndex, transferee, log, tick } = core;
  const election = role === 'candidate' || role === 'preCandidate' ? [core.votes, core.campaignTransfer] : undefined;
  const progress = [...core.progress].map(([id, { sinceTick, askedTick, contactTick: _, ...rest }]) => [
    ...[id, rest, sinceTick === tick, askedTick === tick],
  ]);
  // No exhaustive search is long enough for the wait after a torn write to expire.
  const doubt = core.doubt && { ...core.doubt, ticksLeft: 0, expiredTick: 0, heard: [], newerVoters: [] };
  return [
    ...[role, currentTerm, votedFor, leader, commitIndex, appliedIndex, transferee, election, progress],
    ...[log.firstIndex, log.persistedIndex, doubt, core.impaired && [core.repairTo, `${core.repairTerm}`]],
  ];
}

function actionsOf(kind: RaftSimActionKind, on: string, ids: readonly string[]): RaftSimMemberAction[] {
  const others = ids.filter((id) => id !== on);
  if (kind === 'transfer' || kind === 'lose-link') return others.map((to) => ({ do: kind, on, to }));
  if (kind === 'damage') return [{ do: kind, on, entries: 1 }];
  if (kind !== 'change') return [{ do: kind, on }];
  const sets = ids.reduce<string[][]>((all, id) => all.flatMap((set) => [set, [...set, id]]), [[]]);
  return sets
    .filter(({ length }) => length > 1)
    .map((voters) => ({ do: kind, on, change: { type: 'setVoters', voters } }));
}

/**
 * Returns true for a reply from an older term, which can no longer have any effect: even after a crash, a member has at
 * least the term on its disk.
 */
function isIgnored({ input, at }: Event, views: readonly RaftSimMemberView[]): boolean {
  if (input.do !== 'receive' || !input.letter.type.endsWith('Reply')) return false;
  return input.letter.message.term < (views[at]!.disk.hardState?.currentTerm ?? 0);
}

class GroupState implements CopyableSimState<RaftSimStep> {
  broken: GuaranteeViolation | undefined;
  readonly options: bigint;
  readonly #tables: Tables;
  readonly #locals: readonly Local[];
  readonly #letters: readonly Event[];
  readonly #history: RaftSimHistory;
  #key: string | undefined;

  constructor(
    tables: Tables,
    locals: readonly Local[],
    history: RaftSimHistory,
    mail: { letters: readonly Event[]; bits: bigint },
  ) {
    this.#tables = tables;
    this.#locals = locals;
    this.#history = history;
    this.#letters = mail.letters;
    this.options = mail.bits;
  }

  get key(): string {
    const { leaders, committed, committedIn, crashes, hasLostWrite } = this.#history;
    const numbers = this.#locals.map(({ number }) => number);
    return (this.#key ??= `${numbers.join()} ${leaders.join()} ${committed.join()} ${committedIn.join()} ${crashes} ${hasLostWrite}`);
  }

  steps(): RaftSimStep[] {
    const { actions, setup } = this.#tables;
    const possible = actions.filter(({ input, at }) =>
      isRaftSimActionPossible(input.do as RaftSimActionKind, this.#locals[at]!.view, setup, this.#history),
    );
    return [...possible, ...this.#letters].map(({ step }) => step);
  }

  after(step: RaftSimStep): GroupState | undefined {
    const event = this.#tables.events.get(step)!;
    const from = this.#locals[event.at]!;
    const { to, effect, sent } = this.#tables.move(from, event);
    const fresh = sent.filter(({ bit }) => (this.options & bit) === 0n);
    if (to === from && fresh.length === 0 && effect.broken === undefined) return undefined;
    const locals = this.#locals.with(event.at, to);
    const history = this.#history.copy();
    const views = locals.map(({ view }) => view);
    const broken = history.judge(event.input, from.view, effect, views);
    // A step that exceeds the search bounds is still checked for violations, because the step that elects a second
    // leader also appends an entry, and so may exceed them.
    if (to.isOutside && broken === undefined) return undefined;
    const letters = [...this.#letters, ...new Set(fresh)].filter((letter) => !isIgnored(letter, views));
    const bits = letters.reduce((all, { bit }) => all | bit, 0n);
    if (to === from && bits === this.options && broken === undefined) return undefined;
    return Object.assign(new GroupState(this.#tables, locals, history, { letters, bits }), { broken });
  }
}

export function initialRaftSimState(
  setup: RaftSimSetup,
  blueprints: readonly RaftSimMemberBlueprint[],
): CopyableSimState<RaftSimStep> {
  const tables = new Tables(setup, blueprints);
  return new GroupState(tables, tables.first(), new RaftSimHistory(setup), { letters: [], bits: 0n });
}
