/**
 * Turns a plan into an applied write. A plan is made from one state of the store and carries conditions on it. If they no
 * longer hold when the log entry is applied, a new plan is made from the newer state.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Kind } from '#src/api/kinds.ts';
import { isFault } from '#src/base/fault.ts';
import { Slices } from '#src/base/slices.ts';
import type { Condition, Key, Transaction, TransactionResult } from '#src/base/store/command.ts';
import type { WriteOptions } from '#src/client/client.ts';
import { inStoredVersion, withConversions } from './conversion.ts';
import { judged, type RegistryCore, viewOf, WRITE_DEADLINE_MS } from './core.ts';
import { betweenStages } from './large-writes.ts';
import type { Plan, Planner, WriteAnswer } from './plan.ts';
import { isStoredForm } from './raw.ts';
import { fenced, qualified } from './refusals.ts';

/** A write that loses races against others is planned again for this long, and this often. Its client may wait for a minute. */
export const CONTENTION_MS_MAX = 30_000;
export const WRITE_ATTEMPTS_MAX = 1000;
/**
 * Deletions that are planned at the same time, since each may have to wait for webhooks. Other writes are planned one after the
 * other: they may be large, and pause between their stages.
 */
export const DELETIONS_AT_ONCE = 16;
/** Writes of a batch that are planned before other work may run. */
const PLAN_SLICE_WRITES = 64;

export async function commit(core: RegistryCore, planner: Planner, options: WriteOptions): Promise<WriteAnswer> {
  const [committed] = await commitAll(core, [planner], options);
  if (committed === undefined) throw new ApiError(500, 'InternalError', 'a write had no answer');
  if (!committed.ok) throw committed.error;
  return committed;
}

export type Committed = ({ ok: true } & WriteAnswer) | { ok: false; error: Error };

/**
 * Independent writes as one proposal; those that lost a race are planned and proposed again together. A write that was refused
 * before it could be planned is included with its refusal.
 */
export async function commitAll(
  core: RegistryCore,
  planners: readonly (Planner | ApiError)[],
  options: WriteOptions,
  plansAtOnce = 1,
): Promise<Committed[]> {
  const done = planners.map((one): Committed | undefined =>
    one instanceof ApiError ? { ok: false, error: one } : undefined,
  );
  let waiting = planners.flatMap((_, i) => (done[i] === undefined ? [i] : []));
  const endMs = core.clock.monotonicMs() + CONTENTION_MS_MAX;
  let plans = new Map<number, Plan>();
  let endTurn: (() => void) | undefined;
  try {
    for (let attempt = 0; attempt < WRITE_ATTEMPTS_MAX && waiting.length > 0; attempt += 1) {
      if (attempt > 0 && core.clock.monotonicMs() >= endMs) break;
      plans = new Map();
      const note = (i: number, planned: Planned): void => {
        if ('plan' in planned) plans.set(i, planned.plan);
        else done[i] = planned.committed;
      };
      await planAll(core, { planners, waiting, plansAtOnce, options }, note);
      if (plans.size === 0) break;
      // The Map has the order in which planning ended; the log gets the order in which the writes were given.
      const proposed = waiting.flatMap((i): [number, Plan][] => (plans.has(i) ? [[i, plans.get(i)!]] : []));
      // Encoding a large proposal for log and peers is a stage of its own.
      await betweenStages(core.clock, Math.max(...proposed.map(([, plan]) => putBytes(plan))));
      const transactions = proposed.map(([, plan]) => transactionOf(plan, options));
      const results = await propose(core, transactions);
      waiting = [];
      proposed.forEach(([i, plan], at) => {
        const committed = interpretResult(plan, results[at], options);
        if (committed === undefined) waiting.push(i);
        else done[i] = committed;
      });
      const key = planners.length === 1 && endTurn === undefined ? lostKey(transactions[0], results[0]) : undefined;
      if (key !== undefined && waiting.length > 0) endTurn = await core.contention.turn(key);
    }
  } finally {
    endTurn?.();
  }
  return done.map((committed, i) => committed ?? lostRace(plans.get(i)));
}

/** The key whose condition has failed. */
function lostKey(transaction: Transaction | undefined, result: TransactionResult | undefined): Key | undefined {
  if (result?.ok !== false || result.failed.type !== 'condition') return undefined;
  const condition = transaction?.conditions[result.failed.index];
  return condition !== undefined && 'key' in condition ? condition.key : undefined;
}

interface Waiting {
  planners: readonly (Planner | ApiError)[];
  /** Which of the planners have no outcome yet. */
  waiting: readonly number[];
  plansAtOnce: number;
  options: WriteOptions;
}

async function planAll(
  core: RegistryCore,
  { planners, waiting, plansAtOnce, options }: Waiting,
  note: (i: number, planned: Planned) => void,
): Promise<void> {
  const slices = new Slices(core.clock, PLAN_SLICE_WRITES);
  for (let at = 0; at < waiting.length; at += plansAtOnce) {
    const some = waiting.slice(at, at + plansAtOnce);
    const later: Promise<void>[] = [];
    for (const i of some) {
      const planned = planAtOnce(core, planners[i] as Planner, options);
      if (planned instanceof Promise) later.push(planned.then((one) => note(i, one)));
      else note(i, planned);
    }
    if (later.length > 0) await Promise.all(later);
    if (slices.isOver(some.length) && at + some.length < waiting.length) await slices.next();
  }
}

function putBytes({ operations: [first] }: Plan): number {
  return first?.type === 'put' ? first.tail.length : 0;
}

/** Proposes everything at once, or in as few parts as the byte limit of a log entry allows: the writes are independent. */
async function propose(core: RegistryCore, transactions: Transaction[]): Promise<TransactionResult[]> {
  try {
    return await core.proposer.propose(transactions, { deadlineMs: WRITE_DEADLINE_MS });
  } catch (error) {
    if (!isFault(error, 'REPLICA_TOO_LARGE') || transactions.length === 1) throw error;
    const half = Math.ceil(transactions.length / 2);
    const first = await propose(core, transactions.slice(0, half));
    return [...first, ...(await propose(core, transactions.slice(half)))];
  }
}

type Planned = { plan: Plan } | { committed: Committed };

/**
 * Most writes wait for nothing and are not refused. Planning them synchronously saves a promise for each, which is noticeable
 * in a large batch.
 */
function planAtOnce(core: RegistryCore, planner: Planner, options: WriteOptions): Planned | Promise<Planned> {
  /** The first result, from the local state, is reused below, so that no webhook is called twice. */
  let first: (() => Plan | Promise<Plan>) | undefined;
  if (options.dryRun !== true) {
    try {
      const plan = planner(core.reader.local());
      if (!(plan instanceof Promise) && isReady(plan)) return { plan };
      first = () => plan;
    } catch (error) {
      first = () => {
        throw error;
      };
    }
  }
  const next: Planner = (view) => {
    const known = first;
    first = undefined;
    return known === undefined ? planner(view) : known();
  };
  return withConversions(core, async () => await planOne(core, next, options)).catch(refusalOf);
}

/** The plan writes something, and needs no conversion to the stored version. */
function isReady({ operations, resource }: Plan): boolean {
  return operations.length > 0 && (resource as Partial<Kind>).custom?.conversion === undefined;
}

async function planOne(core: RegistryCore, planner: Planner, options: WriteOptions): Promise<Planned> {
  try {
    if (options.dryRun !== true) {
      const plan = await judged(core, planner);
      if (plan.operations.length > 0) return { plan: await inStoredVersion(core, plan) };
    }
    // No condition will be checked at apply, so that the state behind this plan must be confirmed now.
    const confirmed = await planner(await viewOf(core, { type: 'linearizable' }));
    if (confirmed.operations.length > 0 && options.dryRun !== true)
      return { plan: await inStoredVersion(core, confirmed) };
    const { object, outcome, warnings } = confirmed;
    return { committed: { ok: true, object, outcome, warnings } };
  } catch (error) {
    if (error instanceof ApiError) return { committed: { ok: false, error } };
    throw error;
  }
}

/**
 * The error belongs to one write of several, even if it is a bug: the other writes proceed. Faults of the replica
 * concern all writes.
 */
function refusalOf(error: unknown): { committed: Committed } {
  if (error instanceof ApiError || (error instanceof Error && !isFault(error)))
    return { committed: { ok: false, error } };
  throw error;
}

function transactionOf(plan: Plan, options: WriteOptions): Transaction {
  const fence: Condition[] = options.term === undefined ? [] : [{ type: 'entryTerm', term: options.term }];
  return { conditions: [...fence, ...plan.conditions], operations: plan.operations };
}

/** Undefined: a condition failed, so that the write must be planned again. */
function interpretResult(
  plan: Plan,
  result: TransactionResult | undefined,
  options: WriteOptions,
): Committed | undefined {
  if (result === undefined) return undefined;
  if (!result.ok) {
    const isFence = options.term !== undefined && result.failed.type === 'condition' && result.failed.index === 0;
    return isFence ? { ok: false, error: fenced(plan.resource, plan.name, options.term ?? 0) } : undefined;
  }
  const resourceVersion = String(result.revisions[0] ?? 0);
  const { outcome, warnings } = plan;
  let object: WriteAnswer['object'] | undefined;
  return {
    ...{ ok: true, outcome, warnings },
    /** Built at first use, since many callers do not read it. */
    get object() {
      object ??= { ...plan.object, metadata: { ...plan.object.metadata, resourceVersion } };
      return object;
    },
    // Only an answer over HTTP needs the bytes.
    get bytes() {
      return bytesOf(plan, resourceVersion);
    },
  };
}

/** Joins the bytes as the store does (store/version.ts). */
function bytesOf({ resource, outcome, operations }: Plan, resourceVersion: string): Uint8Array | undefined {
  const [put] = operations;
  if (put?.type !== 'put' || outcome === 'removed' || !('storedAs' in resource)) return undefined;
  const kind = resource as Kind;
  if (!isStoredForm(kind) || kind.custom?.conversion !== undefined) return undefined;
  const { head, tail } = put;
  const bytes = new Uint8Array(head.length + resourceVersion.length + tail.length);
  bytes.set(head);
  for (let i = 0; i < resourceVersion.length; i += 1) bytes[head.length + i] = resourceVersion.charCodeAt(i);
  bytes.set(tail, head.length + resourceVersion.length);
  return bytes;
}

/** The client has set no condition that failed, so this is no conflict: clients repeat a request after a 429 by themselves. */
function lostRace(plan: Plan | undefined): Committed {
  if (plan === undefined) return { ok: false, error: new ApiError(500, 'InternalError', 'a write was never planned') };
  const text = `${qualified(plan.resource)} "${plan.name}" was not written, because too many other writes compete with it; try again`;
  return { ok: false, error: new ApiError(429, 'TooManyRequests', text, { details: { retryAfterSeconds: 1 } }) };
}
