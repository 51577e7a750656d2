/**
 * Checks whether a history of operations is linearizable (Herlihy and Wing 1990), using the search of Wing and Gong
 * with Lowe's memoization ("Testing for linearizability", 2017). Pure. Histories of different keys are independent, so
 * check each key separately.
 */

/** One operation. Its times are unique positions in a total order of all invocations and completions. */
export interface HistoryOperation<I> {
  input: I;
  invokedAt: number;
  /** Undefined if there was no response: the operation may take effect at any later time, or never. */
  completedAt: number | undefined;
}

export interface SequentialModel<S, I> {
  initial: S;
  /** Returns the state after the operation; undefined if the operation's result is impossible in this state. */
  step(state: S, input: I): S | undefined;
  /** Returns a key that is equal for equal states. */
  keyOf(state: S): string;
}

export type LinearizabilityResult<I> =
  | { linearizable: true }
  /** `after` is the longest valid order found; `stuck` is the operation whose result fits nowhere after it. */
  | { linearizable: false; stuck: HistoryOperation<I>; after: HistoryOperation<I>[] }
  /** The linearizability search hit its step limit, so the result is unknown. */
  | { linearizable: undefined };

/** The step limit of the linearizability search, so that it also ends for intractable histories. */
const stepsMax = 2_000_000;

/** The beginning or end of an operation, in a list from which the search removes entries and restores them. */
interface Entry<I> {
  operation: HistoryOperation<I>;
  /** The index of the operation. */
  id: number;
  /** On an operation's invocation entry, the matching completion entry, if there is one. */
  end: Entry<I> | undefined;
  isEnd: boolean;
  previous: Entry<I> | undefined;
  next: Entry<I> | undefined;
}

export function checkLinearizable<S, I>(
  model: SequentialModel<S, I>,
  operations: readonly HistoryOperation<I>[],
): LinearizabilityResult<I> {
  const head = listOf(operations);
  const tried = new Set<string>();
  const done = new Uint32Array(Math.ceil(operations.length / 32) || 1);
  const chosen: { entry: Entry<I>; state: S }[] = [];
  let state = model.initial;
  let entry = head.next;
  let longest: HistoryOperation<I>[] = [];
  let stuck: HistoryOperation<I> | undefined;
  for (let steps = 0; steps < stepsMax; steps += 1) {
    if (entry === undefined) return { linearizable: true };
    if (!entry.isEnd) {
      const next = model.step(state, entry.operation.input);
      if (next !== undefined && isNew(tried, done, entry.id, model.keyOf(next))) {
        chosen.push({ entry, state });
        state = next;
        flip(done, entry.id);
        lift(entry);
        entry = head.next;
      } else entry = entry.next;
      continue;
    }
    // The search reached the completion of an operation that is not yet linearized, so an earlier choice was wrong.
    if (stuck === undefined || chosen.length > longest.length) {
      stuck = entry.operation;
      longest = chosen.map((one) => one.entry.operation);
    }
    const last = chosen.pop();
    if (last === undefined) return { linearizable: false, stuck, after: longest };
    state = last.state;
    flip(done, last.entry.id);
    unlift(last.entry);
    entry = last.entry.next;
  }
  return { linearizable: undefined };
}

function listOf<I>(operations: readonly HistoryOperation<I>[]): Entry<I> {
  const entries: { at: number; entry: Entry<I> }[] = [];
  for (const [id, operation] of operations.entries()) {
    const blank = { operation, id, end: undefined, previous: undefined, next: undefined };
    const end: Entry<I> | undefined = operation.completedAt === undefined ? undefined : { ...blank, isEnd: true };
    entries.push({ at: operation.invokedAt, entry: { ...blank, end, isEnd: false } });
    if (end !== undefined && operation.completedAt !== undefined)
      entries.push({ at: operation.completedAt, entry: end });
  }
  entries.sort((a, b) => a.at - b.at);
  const head = { isEnd: false, next: undefined } as unknown as Entry<I>;
  let last = head;
  for (const { entry } of entries) {
    last.next = entry;
    entry.previous = last;
    last = entry;
  }
  return head;
}

/** Returns true if the linearizability search has not yet visited this set of operations with this state. */
function isNew(tried: Set<string>, done: Uint32Array, id: number, state: string): boolean {
  flip(done, id);
  const key = `${done.join()}|${state}`;
  flip(done, id);
  if (tried.has(key)) return false;
  tried.add(key);
  return true;
}

function flip(bits: Uint32Array, at: number): void {
  bits[at >>> 5]! ^= 1 << (at & 31);
}

function lift<I>(entry: Entry<I>): void {
  unlink(entry);
  if (entry.end) unlink(entry.end);
}

/** Restores an entry. The last removed entry must be restored first. */
function unlift<I>(entry: Entry<I>): void {
  if (entry.end) relink(entry.end);
  relink(entry);
}

function unlink<I>(entry: Entry<I>): void {
  if (entry.previous) entry.previous.next = entry.next;
  if (entry.next) entry.next.previous = entry.previous;
}

function relink<I>(entry: Entry<I>): void {
  if (entry.previous) entry.previous.next = entry;
  if (entry.next) entry.next.previous = entry;
}

// ── a register: put, create, compare-and-set, delete, read ──────────────────────────────────────

/** A client's request for one key, with its result. Every written token is unique. */
export type RegisterInput =
  | { type: 'read'; token: string | undefined }
  | { type: 'put'; token: string; outcome: RegisterOutcome }
  /** Succeeds only if the key is absent. */
  | { type: 'create'; token: string; outcome: RegisterOutcome }
  /** Succeeds only if the key still holds the `expected` token. */
  | { type: 'swap'; expected: string; token: string; outcome: RegisterOutcome }
  /** Succeeds only if the key exists. */
  | { type: 'delete'; outcome: RegisterOutcome };
export type RegisterOutcome = 'ok' | 'refused' | 'unknown';

/** The token; undefined when the key is absent. */
type Register = { token: string | undefined };

export const registerModel: SequentialModel<Register, RegisterInput> = {
  initial: { token: undefined },
  keyOf: ({ token }) => token ?? '',
  step(state, input) {
    if (input.type === 'read') return input.token === state.token ? state : undefined;
    const may =
      input.type === 'put' ||
      (input.type === 'create' && state.token === undefined) ||
      (input.type === 'swap' && state.token === input.expected) ||
      (input.type === 'delete' && state.token !== undefined);
    const effect = { token: input.type === 'delete' ? undefined : input.token };
    if (input.outcome === 'ok') return may ? effect : undefined;
    if (input.outcome === 'refused') return may ? undefined : state;
    // An unanswered operation can be left out anyway, so including it without an effect would only lengthen the search.
    return may ? effect : undefined;
  },
};
