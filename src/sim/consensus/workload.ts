/** The clients of a run, which use registers, lists, a bank and watches, and the checks of their observations. */
import type { Transaction, TransactionResult } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { checkLinearizable, type HistoryOperation, type RegisterInput, registerModel } from '../linearizability.ts';
import {
  RaftGroupClient,
  decodeTextValue,
  encodeTextValue,
  type RaftGroupRequestResult,
  type RaftGroupClientContext,
} from './clients.ts';
import type { SimRaftGroup } from './group.ts';
import { checkListAppend, type ListTransaction } from '../list-append.ts';
import { BurstWriter, LockClients, readBurstCounter, RollbackClients } from './special-clients.ts';
import { CommittedEventHistory, RaftGroupWatchClient } from './watches.ts';

/** The number of registers in use at one time. They are replaced by new ones after some operations. */
const registersAtOnce = 3;
const operationsOfRegister = 120;
const listsAtOnce = 3;
const transactionsOfLists = 150;
const accounts = 4;
const openingBalance = 1000;
const balanceMax = accounts * openingBalance;
export const workloadKeyRange = { from: 'd/', to: 'd0' };

export interface RaftGroupWorkload {
  readonly counts: RaftGroupClientContext['counts'];
  start(): void;
  /** Stops sending new requests. */
  stop(): void;
  /** Returns true if every request has been answered. */
  isIdle(): boolean;
  /** Describes a request that has waited too long for a running process. */
  overdue(): string | undefined;
  /** Reports violations in the clients' histories to the group. */
  judge(): void;
  /** Writes a new value. `done` returns true when every watcher has seen it. */
  probe(): { done: () => boolean };
  /** Counters of locks that were taken, renewed and lost. */
  readonly locks: Pick<LockClients, 'counts'>;
  /** The number of checked histories. */
  readonly judged: { registers: number; lists: number; watches: number; events: number };
}

export function createRaftGroupWorkload(group: SimRaftGroup): RaftGroupWorkload {
  return new Workload(group);
}

class Workload implements RaftGroupWorkload {
  readonly counts = { acknowledged: 0, refused: 0, unknown: 0, reads: 0, events: 0 };
  readonly judged = { registers: 0, lists: 0, watches: 0, events: 0 };
  readonly #group: SimRaftGroup;
  readonly #world: RaftGroupClientContext;
  readonly #registers = new Map<string, HistoryOperation<RegisterInput>[]>();
  /** The number of the current set of registers. Registers of earlier sets are no longer written. */
  #epochNow = 0;
  readonly #lists: ListTransaction[] = [];
  readonly #watchers: RaftGroupWatchClient[] = [];
  readonly #truth: CommittedEventHistory;
  readonly locks: LockClients;
  readonly #undo: RollbackClients;
  readonly #hurry: BurstWriter;
  #tick = 0;
  #busy = 0;
  #running = false;
  #tokens = 0;

  constructor(group: SimRaftGroup) {
    this.#group = group;
    this.#world = { group, counts: this.counts, open: new Map(), tick: () => (this.#tick += 1) };
    this.#truth = new CommittedEventHistory(group);
    this.locks = new LockClients(group);
    this.#undo = new RollbackClients(group);
    this.#hurry = new BurstWriter(group);
  }

  start(): void {
    this.#running = true;
    const { clients } = this.#group.knobs;
    const each = (count: number, kind: string, begin: (client: RaftGroupClient) => void): void => {
      for (let i = 0; i < count; i += 1) begin(new RaftGroupClient(this.#world, `${kind}${i + 1}`));
    };
    each(clients.registers, 'register', (client) => this.#registerLoop(client, undefined));
    each(clients.lists, 'list', (client) => this.#listLoop(client));
    if (clients.bank > 0) this.#openBank(new RaftGroupClient(this.#world, 'teller'));
    each(clients.watchers, 'watcher', (client) => {
      const watcher = new RaftGroupWatchClient(client, workloadKeyRange);
      this.#watchers.push(watcher);
      watcher.start();
    });
    each(clients.locks, 'lock', (client) => this.locks.start(client));
    each(clients.undone ?? 0, 'undone', (client) => this.#undo.loop(client));
    each(clients.failing ?? 0, 'failing', (client) => this.#undo.loopWithCounter(client));
    if (clients.hurried === true) this.#hurry.start();
    this.#truth.start();
  }

  stop(): void {
    this.#running = false;
    this.locks.stop();
    this.#undo.stop();
    this.#hurry.stop();
  }

  isIdle(): boolean {
    return this.#busy === 0;
  }

  overdue(): string | undefined {
    const now = this.#group.world.nowMs();
    for (const [id, { process, sinceMs, what }] of this.#world.open) {
      if (process.dead) this.#world.open.delete(id);
      else if (now - sinceMs > answerWithinMs) return `a ${what} has had no answer for ${Math.round(now - sinceMs)} ms`;
    }
    return undefined;
  }

  probe(): { done: () => boolean } {
    const client = new RaftGroupClient(this.#world, `probe${this.#token()}`);
    let revision: number | undefined;
    const write = (): void =>
      client.propose(
        { conditions: [], operations: [{ type: 'put', key: 'd/probe', ...encodeTextValue(this.#token()) }] },
        (got) => {
          if (got.type === 'ok' && got.value.ok) revision = got.value.revisions[0];
          else this.#group.world.after(20, write);
        },
      );
    write();
    return {
      done: () => revision !== undefined && this.#watchers.every((watcher) => watcher.throughRevision >= revision!),
    };
  }

  // ── registers ───────────────────────────────────────────────────────────────────────────────

  #registerLoop(
    client: RaftGroupClient,
    known: { key: string; token: string | undefined; revision: number } | undefined,
  ): void {
    if (!this.#running) return;
    const key = `d/r${client.prng.below(this.#group.knobs.clients.hotKey === true ? 1 : registersAtOnce)}-${this.#epoch()}`;
    const again = (next?: typeof known): void => client.later(() => this.#registerLoop(client, next));
    const dice = client.prng.below(10);
    if (dice < 4) return this.#readRegister(client, key, again);
    const token = this.#token();
    const put = { type: 'put', key, ...encodeTextValue(token, this.#group.knobs.clients.padBytes) } as const;
    if (known !== undefined && known.key === key && known.token !== undefined && dice < 7)
      return this.#writeRegister(client, key, again, {
        input: { type: 'swap', expected: known.token, token, outcome: 'unknown' },
        transaction: { conditions: [{ type: 'modRevision', key, revision: known.revision }], operations: [put] },
      });
    if (dice < 7)
      return this.#writeRegister(client, key, again, {
        input: { type: 'put', token, outcome: 'unknown' },
        transaction: { conditions: [], operations: [put] },
      });
    if (dice < 9)
      return this.#writeRegister(client, key, again, {
        input: { type: 'create', token, outcome: 'unknown' },
        transaction: { conditions: [{ type: 'absent', key }], operations: [put] },
      });
    this.#writeRegister(client, key, again, {
      input: { type: 'delete', outcome: 'unknown' },
      transaction: { conditions: [], operations: [{ type: 'delete', key }] },
    });
  }

  #readRegister(
    client: RaftGroupClient,
    key: string,
    again: (known?: { key: string; token: string | undefined; revision: number }) => void,
  ): void {
    const invokedAt = this.#begin();
    client.read(
      (view) => {
        const value = view.get(key);
        return { token: decodeTextValue(value), revision: value?.modRevision ?? 0 };
      },
      (got) => {
        const completedAt = this.#end();
        if (got.type !== 'ok') return again();
        const { token, revision } = got.value;
        this.#note(key, { input: { type: 'read', token }, invokedAt, completedAt });
        again({ key, token, revision });
      },
      key,
    );
  }

  #writeRegister(
    client: RaftGroupClient,
    key: string,
    again: () => void,
    { input, transaction }: { input: Exclude<RegisterInput, { type: 'read' }>; transaction: Transaction },
  ): void {
    const operation: HistoryOperation<RegisterInput> = { input, invokedAt: this.#begin(), completedAt: undefined };
    client.propose(transaction, (got) => {
      const completedAt = this.#end();
      // A refused request is left out of the history, so that any effect of it becomes a violation.
      if (got.type !== 'refused') this.#note(key, operation);
      else if ('token' in input) this.#truth.refuse(key, input.token);
      if (got.type === 'ok') {
        input.outcome = got.value.ok ? 'ok' : 'refused';
        operation.completedAt = completedAt;
        this.#acknowledged(got, transaction);
      }
      again();
    });
  }

  #note(key: string, operation: HistoryOperation<RegisterInput>): void {
    const history = this.#registers.get(key);
    if (history) history.push(operation);
    else this.#registers.set(key, [operation]);
  }

  // ── lists ───────────────────────────────────────────────────────────────────────────────────

  #listLoop(client: RaftGroupClient): void {
    if (!this.#running) return;
    const epoch = Math.floor(this.#lists.length / transactionsOfLists);
    const keys = [0, 1, 2].map(() => `d/l${client.prng.below(listsAtOnce)}-${epoch}`);
    const wanted = [...new Set(keys.slice(0, 1 + client.prng.below(3)))];
    const writes = wanted.filter(() => client.prng.chance(0.6));
    const entry: ListTransaction = {
      id: `T${this.#token()}`,
      operations: [],
      outcome: 'unknown',
      invokedAt: this.#begin(),
      completedAt: undefined,
    };
    const finish = (outcome: ListTransaction['outcome']): void => {
      const completedAt = this.#end();
      entry.outcome = outcome;
      if (outcome === 'ok') entry.completedAt = completedAt;
      if (outcome !== 'refused' || writes.length > 0) this.#lists.push(entry);
      client.later(() => this.#listLoop(client));
    };
    client.read(
      (view) => wanted.map((key) => ({ key, value: view.get(key) })),
      (got) => {
        if (got.type !== 'ok') {
          entry.operations = [];
          return finish('refused');
        }
        const found = got.value.map(({ key, value }) => ({
          key,
          list: listOf(decodeTextValue(value)),
          revision: value?.modRevision ?? 0,
        }));
        entry.operations = found.map(({ key, list }) => ({ type: 'read', key, list }));
        if (writes.length === 0) return finish('ok');
        const transaction: Transaction = { conditions: [], operations: [] };
        for (const { key, list, revision } of found) {
          transaction.conditions.push(
            revision === 0 ? { type: 'absent', key } : { type: 'modRevision', key, revision },
          );
          if (!writes.includes(key)) continue;
          const element = this.#token();
          entry.operations.push({ type: 'append', key, element });
          transaction.operations.push({ type: 'put', key, ...encodeTextValue([...list, element].join(' ')) });
        }
        client.propose(transaction, (answer) => {
          if (answer.type === 'ok') this.#acknowledged(answer, transaction);
          finish(answer.type === 'ok' ? (answer.value.ok ? 'ok' : 'refused') : answer.type);
        });
      },
    );
  }

  // ── bank transfers: the total balance must stay constant ────────────────────────────────────

  #openBank(client: RaftGroupClient): void {
    if (!this.#running) return;
    const transaction: Transaction = {
      conditions: [{ type: 'absent', key: 'd/bank' }],
      operations: [
        { type: 'put', key: 'd/bank', ...encodeTextValue('open') },
        ...Array.from({ length: accounts }, (_, i) => ({
          type: 'addBounded' as const,
          key: `account${i}`,
          delta: openingBalance,
          max: balanceMax,
        })),
      ],
    };
    this.#begin();
    client.propose(transaction, (got) => {
      this.#end();
      // The condition fails if an earlier, unanswered attempt has already opened the bank.
      if (got.type === 'ok') this.#bankLoop(client);
      else client.later(() => this.#openBank(client));
    });
  }

  #bankLoop(client: RaftGroupClient): void {
    if (!this.#running) return;
    const next = (): void => {
      this.#end();
      client.later(() => this.#bankLoop(client));
    };
    this.#begin();
    if (client.prng.chance(0.4)) {
      client.read(balances, (got) => {
        if (got.type === 'ok') this.#checkSum(client.name, got.value);
        next();
      });
      return;
    }
    const from = client.prng.below(accounts);
    const to = (from + 1 + client.prng.below(accounts - 1)) % accounts;
    const delta = 1 + client.prng.below(openingBalance / 2);
    client.propose(
      {
        conditions: [{ type: 'exists', key: 'd/bank' }],
        operations: [
          { type: 'addBounded', key: `account${from}`, delta: -delta, max: balanceMax },
          { type: 'addBounded', key: `account${to}`, delta, max: balanceMax },
        ],
      },
      (got) => {
        if (got.type === 'ok' && !got.value.ok && got.value.failed.type === 'condition')
          this.#group.report({ kind: 'bank', message: `${client.name} is told that the bank does not exist` });
        next();
      },
    );
  }

  #checkSum(by: string, found: number[]): void {
    const sum = found.reduce((a, b) => a + b, 0);
    if (sum === accounts * openingBalance) return;
    this.#group.report({
      kind: 'bank',
      message: `${by} read balances of ${found.join(', ')}: ${sum} in all, not ${accounts * openingBalance}`,
    });
  }

  // ── history checks ──────────────────────────────────────────────────────────────────────────

  judge(): void {
    const group = this.#group;
    for (const [key, history] of this.#registers) {
      this.judged.registers += 1;
      const verdict = checkLinearizable(registerModel, history);
      if (verdict.linearizable !== false) continue;
      const { stuck, after } = verdict;
      group.report({
        kind: 'linearizability',
        message: `${key}: ${JSON.stringify(stuck)} fits nowhere; the longest order ends with ${JSON.stringify(after.slice(-4))}`,
      });
    }
    this.judged.lists += this.#lists.length;
    for (const { name, message } of checkListAppend(this.#lists))
      group.report({ kind: 'transactions', message: `${name}: ${message}` });
    for (const watcher of this.#watchers) {
      this.judged.watches += watcher.segments.length;
      for (const { events } of watcher.segments) this.judged.events += events.length;
      for (const message of this.#truth.judge(watcher)) group.report({ kind: 'watch', message });
    }
    this.locks.judge();
    for (const message of this.#truth.contradictions) group.report({ kind: 'lost', message });
    for (const node of group.running()) {
      const { store } = node.process.replica;
      this.#hurry.judge(node.id, readBurstCounter(store));
      if (store.get('d/bank') !== undefined) this.#checkSum(node.id, balances(store));
    }
  }

  #acknowledged(got: RaftGroupRequestResult<TransactionResult> & { type: 'ok' }, transaction: Transaction): void {
    if (!got.value.ok) return;
    const { revisions } = got.value;
    this.#truth.acknowledge(revisions, transaction);
  }

  #begin(): number {
    this.#busy += 1;
    return this.#world.tick();
  }

  #end(): number {
    this.#busy -= 1;
    return this.#world.tick();
  }

  #token(): string {
    this.#tokens += 1;
    return String(this.#tokens);
  }

  #epoch(): number {
    while ((this.#registers.get(`d/r0-${this.#epochNow}`)?.length ?? 0) >= operationsOfRegister) this.#epochNow += 1;
    return this.#epochNow;
  }
}

/** The time within which a fault-free node either responds or times out. */
export const answerWithinMs = 6000;

function listOf(text: string | undefined): string[] {
  return text === undefined || text === '' ? [] : text.split(' ');
}

function balances(view: StoreView): number[] {
  return Array.from({ length: accounts }, (_, i) => view.counter(`account${i}`));
}
