/**
 * Enforces the size quota of the whole store. Every server holds the state in memory, so unlimited growth would get all
 * servers killed at once, and again after each restart.
 *
 * A write is checked before it is proposed, never when it is applied, because replicas would otherwise have to agree on
 * the quota. In-flight writes on other servers are therefore not counted, and the state may exceed a limit by their
 * size.
 *
 * A full store still lets the cluster run and lets users free space. Deletions and writes that do not grow the state
 * always pass. Small writes may use a reserve above the quota. The more important a class of writes is, the more of the
 * reserve it may use, so that a flood in one class cannot starve the next.
 * Read next: store-usage.ts (what uses the space), cluster/store-limit.ts (where the quota comes from).
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { storedValueByteLength, storeEntrySizeBytes } from '#src/base/store/command.ts';
import type { StoreReader, StoreView } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import type { ApiWritePlan } from './writes/plan.ts';
import { qualifiedResourceName } from './refusals.ts';
import { formatWholeMebibytes } from './store-usage.ts';

export interface StoreLimit {
  quotaBytes: number;
  /**
   * The size at which the reserve starts: the quota, or the size of the state if it was already larger when the quota
   * was set.
   */
  reserveFromBytes: number;
  /** The server with the lowest limit. */
  server: string;
}

/** The fraction of the quota at which the cluster starts to report a problem. */
export const STORE_WARNING_FRACTION = 0.7;
/** The size of the reserve, as a fraction of the quota. */
export const STORE_RESERVE_FRACTION = 1 / 4;
/**
 * The fraction of the quota that Events may use once the store is above the warning level. A flood of Events must not
 * block all other writes.
 */
const EVENTS_PART = 1 / 4;
const EVENTS = { from: '/registry/core/events/', to: '/registry/core/events0' };
/**
 * The largest growth that counts as a small write by a cluster component, such as a Pod with sidecars or a full
 * EndpointSlice.
 */
const OWN_SMALL_BYTES = 64 * 1024;
/** The largest growth that counts as a small change by a user, such as a new image or replica count. */
const USER_SMALL_BYTES = 4 * 1024;
/**
 * How long the limit is cached. It is derived from the records of all nodes, and changes only when a server starts or
 * leaves.
 */
const LIMIT_KEPT_MS = 1000;

interface QuotaPorts {
  clock: Clock;
  reader: StoreReader;
  storeLimit?: (view: StoreView) => StoreLimit | undefined;
}

interface Writer {
  identity?: Identity;
  isRestored?: boolean;
}

export interface StoreSpaceReservation {
  /** The errors of the rejected plans, keyed by the index of the plan, in ascending order. */
  refusals: ReadonlyMap<number, ApiError>;
  /** Releases the reserved space. Call it once the accepted plans have been applied or have failed. */
  release(): void;
}

const NO_REFUSALS: StoreSpaceReservation['refusals'] = new Map();

export class StoreQuota {
  readonly #ports: QuotaPorts;
  #known: { limit: StoreLimit | undefined; untilMs: number } = { limit: undefined, untilMs: -Infinity };
  /** The number of bytes that in-flight writes on this server may add. */
  #pendingBytes = 0;

  constructor(ports: QuotaPorts) {
    this.#ports = ports;
  }

  /** Reserves space for the plans that fit, and rejects the others. */
  reserve(plans: readonly ApiWritePlan[], writer: Writer): StoreSpaceReservation {
    const view = this.#ports.reader.local();
    const limit = this.#limit(view);
    const usedBytes = view.storedBytes + this.#pendingBytes;
    let bytes = plans.reduce((sum, plan) => sum + writtenBy(plan), 0);
    let refusals = NO_REFUSALS;
    // Well below the quota, there is no need to look up the size of the values that the writes replace.
    if (limit !== undefined && usedBytes + bytes > limit.quotaBytes * STORE_WARNING_FRACTION) {
      const refused = new Map<number, ApiError>();
      bytes = 0;
      for (const [at, plan] of plans.entries()) {
        const growth = Math.max(0, growthOf(plan, view));
        const excessBytes =
          growth === 0 ? 0 : usedBytes + bytes + growth - ceilingOf({ plan, growth, writer, view }, limit);
        if (excessBytes <= 0) bytes += growth;
        else refused.set(at, refusalOf(plan, { usedBytes: usedBytes + bytes, excessBytes }, limit));
      }
      refusals = refused;
    }
    this.#pendingBytes += bytes;
    return { refusals, release: () => void (this.#pendingBytes -= bytes) };
  }

  /** Throws the error with which `reserve` would reject the plan, and reserves nothing. Dry runs use it. */
  check(plan: ApiWritePlan, writer: Writer): void {
    const reservation = this.reserve([plan], writer);
    reservation.release();
    const refusal = reservation.refusals.get(0);
    if (refusal !== undefined) throw refusal;
  }

  #limit(view: StoreView): StoreLimit | undefined {
    const { clock, storeLimit } = this.#ports;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#known.untilMs) this.#known = { limit: storeLimit?.(view), untilMs: nowMs + LIMIT_KEPT_MS };
    return this.#known.limit;
  }
}

function writtenBy({ operations }: ApiWritePlan): number {
  let bytes = 0;
  for (const one of operations)
    if (one.type === 'put') bytes += storeEntrySizeBytes(one.key, one.head.length + one.tail.length);
  return bytes;
}

/**
 * Returns the number of bytes by which a plan grows the state. Revision digits are not counted, so a Lease does not
 * grow when its revision gains a digit.
 */
function growthOf(plan: ApiWritePlan, view: StoreView): number {
  if (plan.outcome === 'removed') return 0;
  let bytes = writtenBy(plan);
  for (const one of plan.operations) {
    const before = one.type === 'put' ? view.get(one.key) : undefined;
    if (one.type === 'put' && before !== undefined)
      bytes -= storeEntrySizeBytes(one.key, storedValueByteLength(before) - before.revisionLength);
  }
  return bytes;
}

/** Returns the maximum state size that this write may reach. */
function ceilingOf(
  { plan, growth, writer, view }: { plan: ApiWritePlan; growth: number; writer: Writer; view: StoreView },
  { quotaBytes, reserveFromBytes }: StoreLimit,
): number {
  if (plan.isDeletion === true) return Infinity;
  const withReserve = (part: number): number => reserveFromBytes + part * STORE_RESERVE_FRACTION * quotaBytes;
  const isOwn = isClusterItself(writer) && growth <= OWN_SMALL_BYTES;
  const isSmall = growth <= USER_SMALL_BYTES;
  const isNew = plan.outcome === 'created';
  if (isEvent(plan)) {
    if (view.storedBytesIn(EVENTS) > EVENTS_PART * quotaBytes) return STORE_WARNING_FRACTION * quotaBytes;
    return isOwn ? withReserve(1 / 4) : quotaBytes;
  }
  // Heartbeats, leader elections and status updates may use the whole reserve.
  if (isLease(plan) ? isOwn || (isSmall && !isNew) : isOwn && !isNew) return withReserve(1);
  // Other small writes by cluster components, such as replacement Pods and their supporting objects, may use three
  // quarters of the reserve.
  if (isOwn) return withReserve(3 / 4);
  // A workload that deletes its Lease when it stops must be able to elect a leader again.
  if (isLease(plan) && isSmall) return withReserve(1 / 4);
  return isSmall && !isNew ? withReserve(1 / 2) : quotaBytes;
}

const isLease = ({ resource }: ApiWritePlan): boolean =>
  resource.resource === 'leases' && resource.group === 'coordination.k8s.io';

const isEvent = ({ resource }: ApiWritePlan): boolean =>
  resource.resource === 'events' && (resource.group === '' || resource.group === 'events.k8s.io');

/**
 * Whether the writer is a controller, the scheduler, a kubelet or a server component. A restore is treated as a user's
 * write.
 */
function isClusterItself({ identity, isRestored }: Writer): boolean {
  const user = identity?.user ?? '';
  const isOthers = user.startsWith('system:serviceaccount:') || user === 'system:anonymous';
  return user.startsWith('system:') && !isOthers && isRestored !== true;
}

function refusalOf(
  plan: ApiWritePlan,
  { usedBytes, excessBytes }: { usedBytes: number; excessBytes: number },
  { quotaBytes }: StoreLimit,
): ApiError {
  const message =
    `${qualifiedResourceName(plan.resource)} "${plan.name}" was not written: the cluster's store has no room for it ` +
    `(${formatWholeMebibytes(usedBytes)} of its quota of ${formatWholeMebibytes(quotaBytes)} are used). ` +
    `Delete at least ${Math.ceil(excessBytes / 1024)} KiB of objects, or raise the quota; ` +
    "'kontiki status' shows how, and what takes the most room";
  const details = { name: plan.name, group: plan.resource.group, kind: plan.resource.resource };
  return new ApiError(507, 'InsufficientStorage', message, { details });
}
