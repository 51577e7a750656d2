/**
 * The quota of the whole store. Every server holds the state in memory, so a state that grows without a limit ends with all of them
 * killed at once, and again after each restart.
 *
 * A write is checked before it is proposed, never when it is applied: replicas would otherwise have to agree on the quota. So the
 * writes that other servers have under way are not counted, and the state may pass a limit by those.
 *
 * A full store still lets the cluster run and be emptied. Deletions and writes that do not grow the state always pass. Small writes
 * may use a reserve, the more of it the more depends on them, so that no flood of one class takes the room of the next.
 * Read next: store-usage.ts (who takes the room), cluster/store-limit.ts (where the quota comes from).
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { byteLengthOf, storedBytesOf } from '#src/base/store/command.ts';
import type { Reader, StoreView } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import type { Plan } from './plan.ts';
import { qualified } from './refusals.ts';
import { mebibytes } from './store-usage.ts';

export interface StoreLimit {
  quotaBytes: number;
  /** The reserve lies above this: the quota, or the size of a state that was larger when it got its quota. */
  reserveFromBytes: number;
  /** The server that allows least. */
  server: string;
}

/** From this part of the quota on, the cluster reports a problem. */
export const WARNING_PART = 0.7;
/** The reserve, as a part of the quota. */
export const RESERVE_PART = 1 / 4;
/** Above the warning level, Events may take this part of the quota: a flood of them must not stop all other writes. */
const EVENTS_PART = 1 / 4;
const EVENTS = { from: '/registry/core/events/', to: '/registry/core/events0' };
/** The growth of a small write of the cluster's own, such as a Pod with sidecars or a full EndpointSlice. */
const OWN_SMALL_BYTES = 64 * 1024;
/** The growth of a user's small change, such as another image or number of replicas. */
const USER_SMALL_BYTES = 4 * 1024;
/** The limit is derived from the records of all nodes, and changes only when a server starts or leaves. */
const LIMIT_KEPT_MS = 1000;

interface QuotaPorts {
  clock: Clock;
  reader: Reader;
  storeLimit?: (view: StoreView) => StoreLimit | undefined;
}

interface Writer {
  identity?: Identity;
  isRestored?: boolean;
}

export interface Reservation {
  /** By the place of the plan, in ascending order. */
  refusals: ReadonlyMap<number, ApiError>;
  /** The other plans have been applied, or have failed. */
  release(): void;
}

const NO_REFUSALS: Reservation['refusals'] = new Map();

export class StoreQuota {
  readonly #ports: QuotaPorts;
  #known: { limit: StoreLimit | undefined; untilMs: number } = { limit: undefined, untilMs: -Infinity };
  /** What the writes under way on this server may add. */
  #pendingBytes = 0;

  constructor(ports: QuotaPorts) {
    this.#ports = ports;
  }

  /** Reserves room for the plans that fit, and refuses the others. */
  reserve(plans: readonly Plan[], writer: Writer): Reservation {
    const view = this.#ports.reader.local();
    const limit = this.#limit(view);
    const usedBytes = view.storedBytes + this.#pendingBytes;
    let bytes = plans.reduce((sum, plan) => sum + writtenBy(plan), 0);
    let refusals = NO_REFUSALS;
    // Far from the quota, nobody has to look up what the writes replace.
    if (limit !== undefined && usedBytes + bytes > limit.quotaBytes * WARNING_PART) {
      const refused = new Map<number, ApiError>();
      bytes = 0;
      for (const [at, plan] of plans.entries()) {
        const growth = Math.max(0, growthOf(plan, view));
        const fits = growth === 0 || usedBytes + bytes + growth <= ceilingOf({ plan, growth, writer, view }, limit);
        if (fits) bytes += growth;
        else refused.set(at, refusalOf(plan, usedBytes + bytes, limit));
      }
      refusals = refused;
    }
    this.#pendingBytes += bytes;
    return { refusals, release: () => void (this.#pendingBytes -= bytes) };
  }

  #limit(view: StoreView): StoreLimit | undefined {
    const { clock, storeLimit } = this.#ports;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#known.untilMs) this.#known = { limit: storeLimit?.(view), untilMs: nowMs + LIMIT_KEPT_MS };
    return this.#known.limit;
  }
}

function writtenBy({ operations }: Plan): number {
  let bytes = 0;
  for (const one of operations)
    if (one.type === 'put') bytes += storedBytesOf(one.key, one.head.length + one.tail.length);
  return bytes;
}

/** The digits of revisions are left out: a Lease does not grow when its revision gets another one. */
function growthOf(plan: Plan, view: StoreView): number {
  if (plan.outcome === 'removed') return 0;
  let bytes = writtenBy(plan);
  for (const one of plan.operations) {
    const before = one.type === 'put' ? view.get(one.key) : undefined;
    if (one.type === 'put' && before !== undefined)
      bytes -= storedBytesOf(one.key, byteLengthOf(before) - before.revisionLength);
  }
  return bytes;
}

/** The size up to which this write may take the state. */
function ceilingOf(
  { plan, growth, writer, view }: { plan: Plan; growth: number; writer: Writer; view: StoreView },
  { quotaBytes, reserveFromBytes }: StoreLimit,
): number {
  if (plan.isDeletion === true) return Infinity;
  const withReserve = (part: number): number => reserveFromBytes + part * RESERVE_PART * quotaBytes;
  const isOwn = isClusterItself(writer) && growth <= OWN_SMALL_BYTES;
  const isSmall = growth <= USER_SMALL_BYTES;
  const isNew = plan.outcome === 'created';
  if (isEvent(plan)) {
    if (view.storedBytesIn(EVENTS) > EVENTS_PART * quotaBytes) return WARNING_PART * quotaBytes;
    return isOwn ? withReserve(1 / 4) : quotaBytes;
  }
  // Heartbeats, leader elections and statuses.
  if (isLease(plan) ? isOwn || (isSmall && !isNew) : isOwn && !isNew) return withReserve(1);
  // Pods that replace others, and what serves them.
  if (isOwn) return withReserve(3 / 4);
  return isSmall && !isNew ? withReserve(1 / 2) : quotaBytes;
}

const isLease = ({ resource }: Plan): boolean =>
  resource.resource === 'leases' && resource.group === 'coordination.k8s.io';

const isEvent = ({ resource }: Plan): boolean =>
  resource.resource === 'events' && (resource.group === '' || resource.group === 'events.k8s.io');

/** Controllers, scheduler, kubelets and the servers' own parts. A restore writes for a user. */
function isClusterItself({ identity, isRestored }: Writer): boolean {
  const user = identity?.user ?? '';
  const isOthers = user.startsWith('system:serviceaccount:') || user === 'system:anonymous';
  return user.startsWith('system:') && !isOthers && isRestored !== true;
}

function refusalOf(plan: Plan, usedBytes: number, { quotaBytes }: StoreLimit): ApiError {
  const message =
    `${qualified(plan.resource)} "${plan.name}" was not written: the cluster's store has no room for it ` +
    `(${mebibytes(usedBytes)} of its quota of ${mebibytes(quotaBytes)} are used). Delete objects, or raise the quota; ` +
    "'kontiki status' shows how, and what takes the most room";
  const details = { name: plan.name, group: plan.resource.group, kind: plan.resource.resource };
  return new ApiError(507, 'InsufficientStorage', message, { details });
}
