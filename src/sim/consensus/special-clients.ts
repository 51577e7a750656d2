/**
 * Special-purpose clients: they share a lock under leases, send transactions that must have no effect, or write in fast
 * bursts.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Prng } from '../random.ts';
import { decodeTextValue, encodeTextValue, type RaftGroupClient } from './clients.ts';
import type { RaftGroupProcess } from './group-state.ts';
import type { SimRaftGroup } from './group.ts';

const lockKey = 'lock/one';
/** The fraction of a lease's TTL that is guaranteed even if the leader's clock runs up to 10% fast. */
const trusted = 0.85;
const ttlsMs = [1000, 1500, 3000] as const;

/** One period during which a client holds the lock. */
interface Holding {
  by: string;
  lease: string;
  ttlMs: number;
  /** The revision of the lock's key. */
  revision: number;
  takenMs: number;
  /** When the newest acknowledged renewal was requested. */
  renewedMs: number;
  /**
   * True if the lock was released, or a release was requested and is unanswered. The client no longer relies on the
   * lock.
   */
  released: boolean;
}

/**
 * Clients that share a lock under TTL leases. A client holds the lock until its lease expires or is revoked. The check
 * is that, in world time, no other client gets the lock and no lease expires before the holder's time is over.
 */
export class LockClients {
  readonly #group: SimRaftGroup;
  readonly #holdings: Holding[] = [];
  readonly counts = { taken: 0, renewed: 0, lost: 0 };
  #running = true;
  #leases = 0;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  start(client: RaftGroupClient): void {
    this.#take(client);
  }

  stop(): void {
    this.#running = false;
  }

  #take(client: RaftGroupClient): void {
    if (!this.#running) return;
    const { world } = this.#group;
    this.#leases += 1;
    const lease = `${client.name}-${this.#leases}`;
    const ttlMs = ttlsMs[client.prng.below(ttlsMs.length)] as number;
    const renewedMs = world.nowMs();
    const put = { type: 'put', key: lockKey, lease, ...encodeTextValue(lease) } as const;
    const operations = [{ type: 'grantLease', lease, ttlMs } as const, put];
    client.propose({ conditions: [{ type: 'absent', key: lockKey }], operations }, (got) => {
      if (got.type !== 'ok' || !got.value.ok) return client.later(() => this.#take(client));
      const [, revision = 0] = got.value.revisions;
      const holding = { by: client.name, lease, ttlMs, revision, takenMs: world.nowMs(), renewedMs, released: false };
      this.#holdings.push(holding);
      this.counts.taken += 1;
      client.later(() => this.#hold(client, holding));
    });
  }

  #hold(client: RaftGroupClient, holding: Holding): void {
    if (!this.#running) return;
    const dice = client.prng.below(10);
    if (dice === 0) {
      // The client abandons the lock, as a crashed process would.
      this.#group.world.after(holding.ttlMs, () => this.#take(client));
      return;
    }
    if (dice === 3) {
      // Renews the lease late, when the leader may be about to revoke it.
      const { world } = this.#group;
      const dueMs = holding.renewedMs + holding.ttlMs * (0.95 + client.prng.below(25) / 100);
      world.after(Math.max(0, dueMs - world.nowMs()), () => this.#renew(client, holding));
      return;
    }
    if (dice <= 2) {
      holding.released = true;
      const operations = [{ type: 'revokeLease', lease: holding.lease } as const];
      client.propose({ conditions: [], operations }, () => client.later(() => this.#take(client)));
      return;
    }
    this.#renew(client, holding);
  }

  #renew(client: RaftGroupClient, holding: Holding): void {
    if (!this.#running) return;
    const askedMs = this.#group.world.nowMs();
    client.propose({ conditions: [], operations: [{ type: 'keepAlive', lease: holding.lease }] }, (got) => {
      const gone = got.type === 'ok' && !got.value.ok;
      if (gone) {
        this.counts.lost += 1;
        this.#expectOver(holding, 'its lease was gone');
        return client.later(() => this.#take(client));
      }
      if (got.type === 'ok') {
        this.counts.renewed += 1;
        holding.renewedMs = askedMs;
      }
      client.later(() => this.#hold(client, holding));
    });
  }

  /** Checks, in revision order, that each holder acquires the lock after the previous holder's time has ended. */
  judge(): void {
    const holdings = this.#holdings.toSorted((a, b) => a.revision - b.revision);
    for (const [at, holding] of holdings.entries()) {
      const next = holdings[at + 1];
      if (next !== undefined) this.#expectOver(holding, `${next.by} had the lock`, next.takenMs);
    }
  }

  #expectOver(
    { by, lease, ttlMs, renewedMs, released }: Holding,
    what: string,
    nowMs = this.#group.world.nowMs(),
  ): void {
    const lastedMs = nowMs - renewedMs;
    if (released || lastedMs >= ttlMs * trusted) return;
    this.#group.report({
      kind: 'lease',
      message: `${by} held the lock under ${lease} for ${ttlMs} ms, and ${what} ${lastedMs.toFixed(1)} ms after its last renewal`,
    });
  }
}

/** The id of a lease that is never granted. */
const noLease = 'undo/never-granted';
const neverWritten = 'undo/never-written';

/** Sends transactions whose second part fails. No effect of their first part may ever be visible. */
export class RollbackClients {
  readonly #group: SimRaftGroup;
  #running = true;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  stop(): void {
    this.#running = false;
  }

  loop(client: RaftGroupClient): void {
    if (!this.#running) return;
    const key = `undo/${client.name}`;
    const operations = [
      { type: 'put', key, ...encodeTextValue('never') } as const,
      { type: 'keepAlive', lease: noLease } as const,
    ];
    client.propose({ conditions: [], operations }, (got) => {
      if (got.type === 'ok' && (got.value.ok || got.value.failed.type !== 'operation' || got.value.failed.index !== 1))
        this.#report(`${client.name} kept a lease alive that was never granted: ${JSON.stringify(got.value)}`);
      client.read(
        (view) => decodeTextValue(view.get(key)),
        (read) => {
          if (read.type === 'ok' && read.value !== undefined)
            this.#report(`${client.name} reads ${read.value}, which was undone with the rest of its transaction`);
          client.later(() => this.loop(client));
        },
      );
    });
  }

  /** Like `loop`, but with a counter and without leases, so that it runs at every command version. */
  loopWithCounter(client: RaftGroupClient): void {
    if (!this.#running) return;
    const key = `undo/${client.name}`;
    const operations = [
      { type: 'addBounded', key, delta: 1, max: 1 } as const,
      { type: 'put', key, ...encodeTextValue('never') } as const,
      { type: 'delete', key: neverWritten } as const,
    ];
    client.propose({ conditions: [], operations }, () =>
      client.read(
        (view) => view.counter(key) > 0 || view.get(key) !== undefined,
        (read) => {
          if (read.type === 'ok' && read.value)
            this.#report(`${client.name} reads a part of a transaction that failed`);
          client.later(() => this.loopWithCounter(client));
        },
      ),
    );
  }

  #report(message: string): void {
    this.#group.report({ kind: 'transactions', message });
  }
}

const everyMs = 6000;
const stepMs = 0.5;
/** The number of writes in a burst, which is more than a session remembers (store/sessions.ts). */
const writes = 1300;
const deadlineMs = 2000;
const counterKey = 'hurry/count';
const counterMax = 2 ** 40;

/**
 * Sends many writes from one proposer so fast that its session forgets requests that are still in flight. Such a
 * request must be answered `unknown` and never executed. Each write adds one to a counter.
 */
export class BurstWriter {
  readonly #group: SimRaftGroup;
  readonly #prng: Prng;
  #running = false;
  #asked = 0;
  #acknowledged = 0;

  constructor(group: SimRaftGroup) {
    this.#group = group;
    this.#prng = group.prng.fork('hurry');
  }

  start(): void {
    this.#running = true;
    this.#next();
  }

  stop(): void {
    this.#running = false;
  }

  /** Checks that each acknowledged write was counted once, and none twice. */
  judge(id: NodeId, counted: number): void {
    if (counted >= this.#acknowledged && counted <= this.#asked) return;
    const message = `${id} counts ${counted}: ${this.#acknowledged} were acknowledged, and ${this.#asked} asked for`;
    this.#group.report({ kind: counted > this.#asked ? 'doubled' : 'lost', message });
  }

  #next(): void {
    this.#group.world.after(this.#prng.below(everyMs), () => {
      if (!this.#running) return;
      // Pick a member other than the leader, because the leader's own writes do not cross the network.
      const leader = this.#group.leader()?.id;
      const others = [...this.#group.running()].filter(({ id }) => id !== leader);
      const one = others[this.#prng.below(Math.max(1, others.length))];
      if (one === undefined) this.#next();
      else this.#write(one.process, writes);
    });
  }

  /** Sends one write per event-loop turn, so that each has its own sequence number. */
  #write(process: RaftGroupProcess, left: number): void {
    if (left === 0 || process.dead || !this.#running) {
      this.#next();
      return;
    }
    const add = { type: 'addBounded', key: counterKey, delta: 1, max: counterMax } as const;
    this.#asked += 1;
    process.replica?.writes.propose([{ conditions: [], operations: [add] }], { deadlineMs }).then(
      ([result]) => {
        if (result?.ok === true) this.#acknowledged += 1;
      },
      () => undefined, // The write was rejected because too many are queued, or its outcome is unknown.
    );
    this.#group.world.after(stepMs, () => this.#write(process, left - 1));
  }
}

export const readBurstCounter = (store: { counter(key: string): number }): number => store.counter(counterKey);
