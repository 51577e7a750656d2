/**
 * Elects the member that runs the controllers and the scheduler (the "actors") by a lease in the store, as Kubernetes
 * elects its controller manager. The holder renews the lease, and gives up if it cannot. Any other member takes a lease
 * that it has seen unchanged for its whole duration, by its own clock.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import { FENCE_KEYS, storedTermOf, touchOf } from './fences.ts';

/** Renewals have a key of their own, because the revision of the holder's key is the fence of its writes. */
const RENEWAL_KEY = `${FENCE_KEYS.actors}/renewal`;
/** As in Kubernetes: of a lease of 15 s, a renewal every 2 s, and 10 s until a holder without one gives up. */
const RENEW_SHARE = 2 / 15;
const GIVE_UP_SHARE = 10 / 15;
const POLL_MS = 50;

interface ActorLeaseOptions {
  replica: Replica;
  clock: Clock;
  leaseMs: number;
  /** Returns true if this member is to take a lease that nobody has held yet. */
  isFirstHolder: () => boolean;
  /** Called with the term of the actors' writes when this process gets the lease, and with undefined when it gives up. */
  onChange: (term: number | undefined) => void;
}

export class ActorLease {
  readonly #options: ActorLeaseOptions;
  #held: { revision: number; renewedMs: number } | undefined;
  /** The last renewal that this process has seen, and when it first saw it. */
  #seen: { revision: number | undefined; sinceMs: number } = { revision: undefined, sinceMs: 0 };
  #isWriting = false;

  constructor(options: ActorLeaseOptions) {
    this.#options = options;
  }

  /** Runs until the process ends. */
  start(): void {
    this.#step();
    this.#options.clock.after(POLL_MS, () => this.start());
  }

  #step(): void {
    const { replica, clock, leaseMs } = this.#options;
    const nowMs = clock.monotonicMs();
    const revision = replica.store.get(RENEWAL_KEY)?.modRevision;
    if (revision !== this.#seen.revision) this.#seen = { revision, sinceMs: nowMs };
    const held = this.#held;
    if (held === undefined) {
      const isFree = revision === undefined ? this.#options.isFirstHolder() : nowMs - this.#seen.sinceMs >= leaseMs;
      if (isFree && !this.#isWriting) void this.#acquire(revision);
    } else if (nowMs - held.renewedMs > GIVE_UP_SHARE * leaseMs) {
      this.#held = undefined;
      this.#options.onChange(undefined);
    } else if (nowMs - held.renewedMs >= RENEW_SHARE * leaseMs && !this.#isWriting) void this.#renew(held);
  }

  /** The answer comes when this member has applied the write, so its store then has all writes of earlier holders. */
  async #acquire(seen: number | undefined): Promise<void> {
    const renewedMs = this.#options.clock.monotonicMs();
    const revision = await this.#write({
      conditions: [
        seen === undefined
          ? { type: 'absent', key: RENEWAL_KEY }
          : { type: 'modRevision', key: RENEWAL_KEY, revision: seen },
      ],
      operations: [touchOf(FENCE_KEYS.actors), touchOf(RENEWAL_KEY)],
    });
    if (revision === undefined) return;
    this.#held = { revision, renewedMs };
    this.#options.onChange(storedTermOf(FENCE_KEYS.actors, revision));
  }

  async #renew(held: { revision: number; renewedMs: number }): Promise<void> {
    const sentMs = this.#options.clock.monotonicMs();
    const renewed = await this.#write({
      conditions: [{ type: 'modRevision', key: FENCE_KEYS.actors, revision: held.revision }],
      operations: [touchOf(RENEWAL_KEY)],
    });
    if (renewed !== undefined) held.renewedMs = sentMs;
  }

  /** Returns the revision of the first operation, or undefined if the write failed or got no answer. */
  async #write(transaction: Transaction): Promise<number | undefined> {
    const { replica, leaseMs } = this.#options;
    this.#isWriting = true;
    // The next step tries again.
    const [result] = await replica.writes
      .propose([transaction], { deadlineMs: GIVE_UP_SHARE * leaseMs })
      .catch(() => []);
    this.#isWriting = false;
    return result?.ok === true ? result.revisions[0] : undefined;
  }
}
