/**
 * The simulated clients of a Raft group. They propose raw transactions at some node, read and watch, switch nodes when
 * one fails, and record their observations for the checkers. A request without a response stays open, because it may
 * take effect at any later time.
 * Read next: workload.ts (the kinds of client, and the checkers), watches.ts, special-clients.ts.
 */
import type { StoreView } from '#src/base/store/view.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import { isKontikiError, type KontikiError } from '#src/base/errors.ts';
import type { Transaction, TransactionResult } from '#src/base/store/command.ts';
import type { Prng } from '../random.ts';
import type { RaftGroupProcess } from './group-state.ts';
import { keyedReadOptions } from '../cores/host.ts';
import type { SimRaftGroup } from './group.ts';

const deadlineMs = 1500;
/** How much longer a client waits than the deadline that it gave the node. */
const graceMs = 1000;
const retryMs = 40;

/** The fault codes that guarantee that nothing was proposed. */
const refusals = [
  'REPLICA_NO_LEADER',
  'REPLICA_OVERLOADED',
  'REPLICA_TOO_LARGE',
  'REPLICA_NOT_READY',
  'REPLICA_VERSION',
];

export type RaftGroupRequestResult<T> = { type: 'ok'; value: T } | { type: 'refused' } | { type: 'unknown' };

/** The state that all clients of a run share. */
export interface RaftGroupClientContext {
  readonly group: SimRaftGroup;
  /** Returns the next logical timestamp, which orders the starts and ends of all requests. */
  readonly tick: () => number;
  readonly counts: { acknowledged: number; refused: number; unknown: number; reads: number; events: number };
  /** The unanswered requests, each with the process to which it was sent. */
  readonly open: Map<number, { process: RaftGroupProcess; sinceMs: number; what: string }>;
}

export class RaftGroupClient {
  readonly name: string;
  readonly prng: Prng;
  readonly world: RaftGroupClientContext;
  #process: (RaftGroupProcess & { replica: Replica }) | undefined;

  constructor(world: RaftGroupClientContext, name: string) {
    this.world = world;
    this.name = name;
    this.prng = world.group.prng.fork(`client/${name}`);
  }

  /** Calls `next` after a think time drawn from the seed. */
  later(next: () => void): void {
    const { knobs, world } = this.world.group;
    const { thinkMs, idleMs = 0 } = knobs.clients;
    const phaseMs = idleMs === 0 ? 0 : world.nowMs() % (2 * idleMs);
    const restMs = phaseMs > idleMs ? 2 * idleMs - phaseMs : 0;
    world.after(restMs + 1 + this.prng.below(thinkMs * 2), next);
  }

  /** Proposes a transaction. `answer` is called once, at the latest when the client times out. */
  propose(transaction: Transaction, answer: (answer: RaftGroupRequestResult<TransactionResult>) => void): void {
    const { counts } = this.world;
    this.#ask(
      'proposal',
      async (replica) => {
        const [result] = await replica.writes.propose([transaction], { deadlineMs });
        return result!;
      },
      (got) => {
        if (got.type === 'unknown') counts.unknown += 1;
        else if (got.type === 'refused') counts.refused += 1;
        else counts.acknowledged += 1;
        answer(got);
      },
    );
  }

  /** Reads the newest state. `look` runs in the turn in which the read was confirmed. */
  read<T>(look: (view: StoreView) => T, answer: (answer: RaftGroupRequestResult<T>) => void, key?: string): void {
    this.#ask(
      'read',
      async (replica) => look(await replica.reads.confirm({ type: 'linearizable' }, keyedReadOptions(deadlineMs, key))),
      (got) => {
        if (got.type === 'ok') this.world.counts.reads += 1;
        answer(got);
      },
    );
  }

  /**
   * Returns the process to which this client sends requests. The client switches nodes when its node is down, and
   * occasionally at random.
   */
  process(): (RaftGroupProcess & { replica: Replica }) | undefined {
    if (this.#process !== undefined && !this.#process.dead && !this.prng.chance(0.05)) return this.#process;
    const running = [...this.world.group.running()];
    this.#process = running[this.prng.below(Math.max(1, running.length))]?.process;
    return this.#process;
  }

  leave(): void {
    this.#process = undefined;
  }

  #ask<T>(
    what: string,
    ask: (replica: Replica) => Promise<T>,
    answer: (answer: RaftGroupRequestResult<T>) => void,
  ): void {
    const { group, open } = this.world;
    const process = this.process();
    if (process === undefined) {
      group.world.after(retryMs, () => answer({ type: 'refused' }));
      return;
    }
    const id = this.world.tick();
    let answered = false;
    const end = (got: RaftGroupRequestResult<T>): void => {
      if (answered) return;
      answered = true;
      timer.cancel();
      if (got.type !== 'ok') this.leave();
      answer(got);
    };
    const timer = group.world.after(deadlineMs + graceMs, () => end({ type: 'unknown' }));
    open.set(id, { process, sinceMs: group.world.nowMs(), what: `${what} of ${this.name}` });
    process.clock.run(() => {
      ask(process.replica).then(
        (value) => {
          open.delete(id);
          end({ type: 'ok', value });
        },
        (error: KontikiError) => {
          open.delete(id);
          if (!isKontikiError(error)) group.report({ kind: 'answer', message: `${this.name} got ${String(error)}` });
          end({ type: what === 'read' || refusals.includes(error.code) ? 'refused' : 'unknown' });
        },
      );
    });
  }
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const nothing = new Uint8Array(0);

/** Builds the value of a put: a text, after which the store inserts the revision, and `padBytes` of padding. */
export function encodeTextValue(text: string, padBytes = 0): { head: Uint8Array; tail: Uint8Array } {
  return { head: encoder.encode(`${text}|`), tail: padBytes > 0 ? new Uint8Array(padBytes).fill(120) : nothing };
}

export function decodeTextValue(value: { bytes: Uint8Array; revisionAt: number } | undefined): string | undefined {
  return value === undefined ? undefined : decoder.decode(value.bytes.subarray(0, value.revisionAt - 1));
}
