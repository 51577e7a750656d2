/** Makes individual calls to the members of a fault-free group, and reports every unexpected response. */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { Prng } from '../../random.ts';
import { encodeTextValue } from '../clients.ts';
import type { SimRaftGroup } from '../group.ts';

/** The time within which a fault-free group must respond, even with the slowest disks that a seed can draw. */
export const DRILL_RESPONSE_MS_MAX = 600;
export const drillDeadlineMs = 20_000;

export class ConsensusDrillDriver {
  readonly group: SimRaftGroup;
  readonly prng: Prng;
  readonly #name: string;
  #writes = 0;

  constructor(group: SimRaftGroup, seed: number) {
    this.group = group;
    this.#name = `drill${seed}`;
    this.prng = group.prng.fork(this.#name);
  }

  get leader(): NodeId {
    const leader = this.group.leader();
    if (leader === undefined) throw new Error('a group without faults has no leader');
    return leader.id;
  }

  get voters(): readonly NodeId[] {
    return this.replica(this.leader).raft.configuration.voters;
  }

  get members(): NodeId[] {
    return [...this.voters, ...this.replica(this.leader).raft.configuration.learners];
  }

  get followers(): NodeId[] {
    return this.voters.filter((id) => id !== this.leader);
  }

  replica(id: NodeId): Replica {
    const replica = this.group.nodes.get(id)?.process?.replica;
    if (replica === undefined) throw new Error(`${id} has ended without a fault`);
    return replica;
  }

  pick<T>(values: readonly T[]): T {
    return values[this.prng.below(values.length)]!;
  }

  expect(holds: boolean, message: string): void {
    if (!holds) this.group.report({ kind: 'answer', message });
  }

  /** Builds a put of a text that no other transaction writes. */
  put(key: string, padBytes = 0): Transaction {
    this.#writes += 1;
    return {
      conditions: [],
      operations: [{ type: 'put', key, ...encodeTextValue(`${this.#name}-${this.#writes}`, padBytes) }],
    };
  }

  /** Starts the call in an event-loop turn of the given member. */
  begin<T>(id: NodeId, call: (replica: Replica) => Promise<T>): Promise<T> {
    const replica = this.replica(id);
    const { clock } = this.group.nodes.get(id)!.process!;
    const begun = new Promise<T>((resolve) => void clock.after(0, () => resolve(call(replica))));
    begun.catch(() => undefined); // The caller awaits `begun` later and handles the error then.
    return begun;
  }

  /** Makes a call that must succeed within `withinMs`. */
  call<T>(
    id: NodeId,
    what: string,
    call: (replica: Replica) => Promise<T>,
    withinMs = DRILL_RESPONSE_MS_MAX,
  ): Promise<T> {
    return this.group.settled(`${what} at ${id}`, this.begin(id, call), withinMs);
  }

  /** Makes a call that must fail with `code` within the time limit. */
  async refused(
    id: NodeId,
    code: string,
    call: (replica: Replica) => Promise<unknown>,
    withinMs = DRILL_RESPONSE_MS_MAX,
  ): Promise<void> {
    const codeOf = (replica: Replica): Promise<string> =>
      call(replica).then(
        () => 'no fault',
        (error: unknown) => (isKontikiError(error) ? error.code : errorMessageOf(error)),
      );
    const found = await this.call(id, `a call that must fail with ${code}`, codeOf, withinMs);
    this.expect(found === code, `${id} answers with ${found}, not with ${code}`);
  }

  /** Writes a transaction and returns its revision. */
  async write(id: NodeId, transaction = this.put('drill/any'), withinMs = DRILL_RESPONSE_MS_MAX): Promise<number> {
    const [result] = await this.call(
      id,
      'a write',
      ({ writes }) => writes.propose([transaction], { deadlineMs: drillDeadlineMs }),
      withinMs,
    );
    this.expect(result?.ok === true, `a write at ${id} fails: ${JSON.stringify(result)}`);
    return result?.ok === true ? result.revisions[0]! : 0;
  }

  /** Waits until every member is running, follows the same leader, has caught up with it, and has no alarm. */
  level(withinMs: number): Promise<void> {
    const isLevel = (): boolean => {
      const leader = this.group.leader()?.process.replica.raft;
      const isAlong = (id: NodeId): boolean => {
        const replica = this.group.nodes.get(id)?.process?.replica;
        if (replica?.raft.appliedIndex !== leader!.log.lastIndex || replica.raft.leader !== leader!.id) return false;
        return replica.members.status().alarms.length === 0;
      };
      return leader !== undefined && this.members.every(isAlong);
    };
    return this.group.demand('the members of a group without faults are not level', withinMs, isLevel);
  }
}
