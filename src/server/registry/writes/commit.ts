/**
 * Turns a plan into an applied write. A plan is made from one state of the store and carries conditions on it. If they no
 * longer hold when the log entry is applied, a new plan is made from the newer state.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import type { StoreKey, Transaction, TransactionCondition, TransactionResult } from '#src/base/store/command.ts';
import type { Identity, WriteOptions } from '#src/client/client.ts';
import { convertPlanToStorageVersion, planWithWebhookConversions } from '../extensions/conversion.ts';
import { awaitFreshStoreView, REGISTRY_WRITE_DEADLINE_MS, type RegistryCore, withConfirmedRejection } from '../core.ts';
import { LARGE_OBJECT_BYTES, yieldIfLargeWrite } from './large-writes.ts';
import type { ApiWritePlan, ApiWritePlanner, RegistryWriteResult } from './plan.ts';
import { isServedAsStored } from '../reads/raw.ts';
import { fencedWriteError, qualifiedResourceName } from '../refusals.ts';
import { yieldBeforeResuming } from './resumed-writes.ts';

/** How long, and how many times, a write that loses races is replanned. Its client may wait for a minute. */
export const WRITE_CONTENTION_MS_MAX = 30_000;
export const WRITE_ATTEMPTS_MAX = 1000;
/**
 * The number of deletions planned concurrently, since each may have to wait for webhooks. Other writes are planned one
 * at a time, because they may be large and pause between their stages.
 */
export const CONCURRENT_DELETIONS_MAX = 16;
/** The number of writes in a batch that are planned before yielding to other work. */
const PLAN_SLICE_WRITES = 64;
/**
 * A batch is planned and proposed in parts of about this many bytes, written or removed, because every server applies a
 * proposal in a single event-loop turn. A typical batch of Pods is one part.
 */
export const WRITE_BATCH_BYTES_MAX = 1024 * 1024;

export interface CommitWriteOptions extends WriteOptions {
  /** The writer's identity, for the store's quota. If absent, the writer counts as an ordinary user. */
  identity?: Identity;
}

export async function commitWrite(
  core: RegistryCore,
  planner: ApiWritePlanner,
  options: CommitWriteOptions,
): Promise<RegistryWriteResult> {
  const [committed] = await commitWrites(core, [planner], options);
  if (committed === undefined) throw new ApiError(500, 'InternalError', 'a write had no answer');
  if (!committed.ok) throw committed.error;
  return committed;
}

export type CommitWriteResult = ({ ok: true } & RegistryWriteResult) | { ok: false; error: Error };

/**
 * Commits independent writes as one proposal, or several if they are large. Writes that lose a race are replanned and
 * proposed again together. A write that was rejected before planning is passed in as its error. When one of several
 * writes removes a large object, only its metadata is returned.
 */
export async function commitWrites(
  core: RegistryCore,
  planners: readonly (ApiWritePlanner | ApiError)[],
  options: CommitWriteOptions,
  plansAtOnce = 1,
): Promise<CommitWriteResult[]> {
  const done = planners.map((one): CommitWriteResult | undefined =>
    one instanceof ApiError ? { ok: false, error: one } : undefined,
  );
  let waiting = planners.flatMap((_, i) => (done[i] === undefined ? [i] : []));
  const endMs = core.clock.monotonicMs() + WRITE_CONTENTION_MS_MAX;
  /** The last plan of each write that has lost a race. */
  const lost = new Map<number, ApiWritePlan>();
  let endTurn: (() => void) | undefined;
  try {
    for (let attempt = 0; attempt < WRITE_ATTEMPTS_MAX && waiting.length > 0; attempt += 1) {
      if (attempt > 0 && core.clock.monotonicMs() >= endMs) break;
      const turn = attempt > 0 ? yieldBeforeResuming(core.clock, options.identity?.user ?? '') : undefined;
      if (turn !== undefined) await turn;
      lost.clear();
      const batch: Batch = { planners, waiting, plansAtOnce, options, done, next: 0, planned: [] };
      while (hasMoreParts(batch)) {
        const busyBeforeMs = planners.length > 1 ? core.clock.busyMs?.() : undefined;
        const part = await planPart(core, batch);
        const { transactions, results } = await proposePart(core, part, batch);
        part.forEach(([i, plan], at) => {
          done[i] = interpretResult(planners.length > 1 ? withoutRemoved(plan) : plan, results[at], options);
          if (done[i] === undefined) lost.set(i, plan);
        });
        const key = planners.length === 1 && endTurn === undefined ? lostKey(transactions[0], results[0]) : undefined;
        if (key !== undefined && lost.size > 0) endTurn = await core.contention.turn(key);
        if (busyBeforeMs !== undefined && hasMoreParts(batch)) await pauseAfterLargeRemovals(core, part, busyBeforeMs);
      }
      waiting = [...lost.keys()];
    }
  } finally {
    endTurn?.();
  }
  return done.map((committed, i) => committed ?? lostRace(lost.get(i)));
}

const hasMoreParts = ({ next, waiting, planned }: Batch): boolean => next < waiting.length || planned.length > 0;

const REMOVAL_PAUSE_MS_MAX = 100;

/**
 * Waits as long as the thread has worked since `busyBeforeMs`, if the part removed large objects. A removal is short in
 * the log, so no limit on proposals slows it down, but every server copies and checks the whole value.
 */
function pauseAfterLargeRemovals({ clock }: RegistryCore, part: Part, busyBeforeMs: number): Promise<void> | undefined {
  if (!part.some(([, { removedBytes = 0 }]) => removedBytes >= LARGE_OBJECT_BYTES)) return undefined;
  const workedMs = (clock.busyMs?.() ?? 0) - busyBeforeMs;
  return workedMs > 0 ? pause(clock, Math.min(workedMs, REMOVAL_PAUSE_MS_MAX)) : undefined;
}

/** Returns the key whose condition failed. */
function lostKey(transaction: Transaction | undefined, result: TransactionResult | undefined): StoreKey | undefined {
  if (result?.ok !== false || result.failed.type !== 'condition') return undefined;
  const condition = transaction?.conditions[result.failed.index];
  return condition !== undefined && 'key' in condition ? condition.key : undefined;
}

/** One attempt to commit those writes of a batch that have no outcome yet. */
interface Batch {
  planners: readonly (ApiWritePlanner | ApiError)[];
  /** The indexes of the planners that have no outcome yet. */
  waiting: readonly number[];
  plansAtOnce: number;
  options: CommitWriteOptions;
  done: (CommitWriteResult | undefined)[];
  /** The first position in `waiting` that has not been planned yet. */
  next: number;
  /** The write plans that have not been assigned to a proposal yet, in the order in which the writes were given. */
  planned: Part;
}

/** The write plans of one proposal, each with the index of its write. */
type Part = [number, ApiWritePlan][];

/** Plans writes until there are enough for one proposal, and returns them. */
async function planPart(core: RegistryCore, batch: Batch): Promise<Part> {
  const { planners, waiting, plansAtOnce, options, done, planned } = batch;
  const slices = new TimeSlicer(core.clock, PLAN_SLICE_WRITES);
  let bytes = planned.reduce((sum, [, plan]) => sum + bytesMovedBy(plan), 0);
  while (batch.next < waiting.length && bytes < WRITE_BATCH_BYTES_MAX) {
    const some = waiting.slice(batch.next, batch.next + plansAtOnce);
    batch.next += some.length;
    const begun = some.map((i) => planAtOnce(core, planners[i] as ApiWritePlanner, options));
    const isReady = !begun.some((one) => one instanceof Promise);
    const ended = isReady ? (begun as Planned[]) : await Promise.all(begun.map(async (one) => await one));
    for (const [at, one] of ended.entries()) {
      if ('committed' in one) done[some[at]!] = one.committed;
      else {
        planned.push([some[at]!, one.plan]);
        bytes += bytesMovedBy(one.plan);
      }
    }
    if (slices.isOver(some.length) && batch.next < waiting.length) await slices.next();
  }
  let count = 0;
  for (bytes = 0; count < planned.length && bytes < WRITE_BATCH_BYTES_MAX; count++)
    bytes += bytesMovedBy(planned[count]![1]);
  return planned.splice(0, count);
}

function putBytes({ operations: [first] }: ApiWritePlan): number {
  return first?.type === 'put' ? first.tail.length : 0;
}

const bytesMovedBy = (plan: ApiWritePlan): number => plan.removedBytes ?? putBytes(plan);

function withoutRemoved(plan: ApiWritePlan): ApiWritePlan {
  if ((plan.removedBytes ?? 0) < LARGE_OBJECT_BYTES) return plan;
  const { apiVersion = '', kind = '', metadata } = plan.object;
  return { ...plan, object: { apiVersion, kind, metadata } };
}

/** Proposes the plans that fit into the store's quota. The others are rejected and removed from `part`. */
async function proposePart(
  core: RegistryCore,
  part: Part,
  { options, done }: Batch,
): Promise<{ transactions: Transaction[]; results: TransactionResult[] }> {
  if (part.length === 0) return { transactions: [], results: [] };
  // Yield first, because encoding a large proposal for the log and the peers is a stage of its own.
  await yieldIfLargeWrite(core.clock, Math.max(...part.map(([, plan]) => putBytes(plan))));
  const plans = part.map(([, plan]) => plan);
  let room = core.storeQuota.reserve(plans, options);
  if (room.refusals.size > 0) {
    // The store's quota is checked again, because the local state may lack a deletion that another server has
    // acknowledged.
    room.release();
    await awaitFreshStoreView(core, { type: 'linearizable' });
    room = core.storeQuota.reserve(plans, options);
    for (const [at, error] of [...room.refusals].toReversed()) done[part.splice(at, 1)[0]![0]] = { ok: false, error };
  }
  try {
    const transactions = part.map(([, plan]) => transactionOf(plan, options));
    return { transactions, results: part.length === 0 ? [] : await propose(core, transactions) };
  } finally {
    room.release();
  }
}

/** Proposes everything at once, or in as few parts as the byte limit of a log entry allows: the writes are independent. */
async function propose(core: RegistryCore, transactions: Transaction[]): Promise<TransactionResult[]> {
  try {
    return await core.proposer.propose(transactions, { deadlineMs: REGISTRY_WRITE_DEADLINE_MS });
  } catch (error) {
    if (!isKontikiError(error, 'REPLICA_TOO_LARGE') || transactions.length === 1) throw error;
    const half = Math.ceil(transactions.length / 2);
    const first = await propose(core, transactions.slice(0, half));
    return [...first, ...(await propose(core, transactions.slice(half)))];
  }
}

type Planned = { plan: ApiWritePlan } | { committed: CommitWriteResult };

/**
 * Plans a write, synchronously if it waits for nothing and is not rejected, which is true of most writes. That saves
 * one promise per write, which is noticeable in a large batch.
 */
function planAtOnce(core: RegistryCore, planner: ApiWritePlanner, options: WriteOptions): Planned | Promise<Planned> {
  /** The first result, from the local state, is reused below, so that no webhook is called twice. */
  let first: (() => ApiWritePlan | Promise<ApiWritePlan>) | undefined;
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
  const next: ApiWritePlanner = (view) => {
    const known = first;
    first = undefined;
    return known === undefined ? planner(view) : known();
  };
  return planWithWebhookConversions(core, async () => await planOne(core, next, options)).catch(refusalOf);
}

/** Whether the plan writes something and needs no conversion to the stored version. */
function isReady({ operations, resource }: ApiWritePlan): boolean {
  return operations.length > 0 && (resource as Partial<ApiKind>).custom?.conversion === undefined;
}

async function planOne(core: RegistryCore, planner: ApiWritePlanner, options: WriteOptions): Promise<Planned> {
  try {
    if (options.dryRun !== true) {
      const plan = await withConfirmedRejection(core, planner);
      if (plan.operations.length > 0) return { plan: await convertPlanToStorageVersion(core, plan) };
    }
    // This plan writes nothing, so no condition will be checked when the log is applied; the state behind it must be
    // confirmed by a quorum now.
    const confirmed = await planner(await awaitFreshStoreView(core, { type: 'linearizable' }));
    if (confirmed.operations.length > 0 && options.dryRun !== true)
      return { plan: await convertPlanToStorageVersion(core, confirmed) };
    if (confirmed.operations.length > 0) core.storeQuota.check(confirmed, options);
    const { object, outcome, warnings } = confirmed;
    return { committed: { ok: true, object, outcome, warnings } };
  } catch (error) {
    if (error instanceof ApiError) return { committed: { ok: false, error } };
    throw error;
  }
}

/**
 * Turns an error into the result of one write, even if it is a bug, so that the other writes proceed. Errors of the
 * replica affect all writes and are rethrown.
 */
function refusalOf(error: unknown): { committed: CommitWriteResult } {
  if (error instanceof ApiError || (error instanceof Error && !isKontikiError(error)))
    return { committed: { ok: false, error } };
  throw error;
}

function transactionOf(plan: ApiWritePlan, options: WriteOptions): Transaction {
  const fence: TransactionCondition[] = options.term === undefined ? [] : [{ type: 'entryTerm', term: options.term }];
  return { conditions: [...fence, ...plan.conditions], operations: plan.operations };
}

/**
 * Converts a transaction's result to the write's result. Returns undefined if a condition failed and the write must be
 * replanned.
 */
function interpretResult(
  plan: ApiWritePlan,
  result: TransactionResult | undefined,
  options: WriteOptions,
): CommitWriteResult | undefined {
  if (result === undefined) return undefined;
  if (!result.ok) {
    const isFence = options.term !== undefined && result.failed.type === 'condition' && result.failed.index === 0;
    return isFence ? { ok: false, error: fencedWriteError(plan.resource, plan.name, options.term ?? 0) } : undefined;
  }
  const resourceVersion = String(result.revisions[0] ?? 0);
  const { outcome, warnings } = plan;
  let object: RegistryWriteResult['object'] | undefined;
  return {
    ok: true,
    outcome,
    warnings,
    /** The object is built on first use, since many callers do not read it. */
    get object() {
      object ??= { ...plan.object, metadata: { ...plan.object.metadata, resourceVersion } };
      return object;
    },
    // The bytes are built on demand, since only an HTTP response needs them.
    get bytes() {
      return bytesOf(plan, resourceVersion);
    },
  };
}

/** Builds the stored bytes of a written object with its new resourceVersion, as the store does (store/version.ts). */
function bytesOf({ resource, outcome, operations }: ApiWritePlan, resourceVersion: string): Uint8Array | undefined {
  const [put] = operations;
  if (put?.type !== 'put' || outcome === 'removed' || !('storedAs' in resource)) return undefined;
  const kind = resource as ApiKind;
  if (!isServedAsStored(kind) || kind.custom?.conversion !== undefined) return undefined;
  const { head, tail } = put;
  const bytes = new Uint8Array(head.length + resourceVersion.length + tail.length);
  bytes.set(head);
  for (let i = 0; i < resourceVersion.length; i += 1) bytes[head.length + i] = resourceVersion.charCodeAt(i);
  bytes.set(tail, head.length + resourceVersion.length);
  return bytes;
}

/**
 * Returns 429 for a write that kept losing races. It is not a 409, because no condition set by the client failed, and
 * clients retry a 429 by themselves.
 */
function lostRace(plan: ApiWritePlan | undefined): CommitWriteResult {
  if (plan === undefined) return { ok: false, error: new ApiError(500, 'InternalError', 'a write was never planned') };
  const text = `${qualifiedResourceName(plan.resource)} "${plan.name}" was not written, because too many other writes compete with it; try again`;
  return { ok: false, error: new ApiError(429, 'TooManyRequests', text, { details: { retryAfterSeconds: 1 } }) };
}
