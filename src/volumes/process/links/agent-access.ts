/**
 * Authorizes agents to open volumes on this node. An agent may open a volume that it writes, that it has a copy of, or
 * that is attached to it. The local volume records decide the first two cases. For an attached volume, the cluster is
 * queried, and the agent's messages are queued meanwhile.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { nodeWritesOrStoresVolume, type VolumeRecord } from '#src/volumes/record.ts';
import type { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';

/**
 * The interval at which a permission is rechecked. It stays valid until the cluster denies it, so Pods keep running
 * without a leader.
 */
const FRESH_MS = 30_000;
const RETRY_MS = 1000;
/** How long to wait for the cluster's decision before queued messages are rejected. Their senders retry. */
const DECIDE_MS = 60_000;
/**
 * The per-agent limits on the volumes that await authorization, and on the queued messages for each volume. A
 * well-behaved agent sends `hello` and then waits, so it queues few messages.
 */
const VOLUMES_MAX = 256;
const MESSAGES_MAX = 16;

export interface AgentVolumeMessage {
  deliver(): void;
  refuse(): void;
}

interface Agent {
  /** The allowed volumes, each with the time of its last permission check. */
  allowed: Map<string, number>;
  waiting: Map<string, AgentVolumeMessage[]>;
}

export class AgentVolumeAccess {
  readonly #agents = new Map<string, Agent>();
  readonly #recordOf: (id: string) => VolumeRecord | undefined;
  readonly #ask: (node: string, id: string) => Promise<boolean>;
  readonly #clock: Clock;
  readonly #problems: VolumeProcessProblems;

  constructor(of: {
    clock: Clock;
    problems: VolumeProcessProblems;
    recordOf: (id: string) => VolumeRecord | undefined;
    ask: (node: string, id: string) => Promise<boolean>;
  }) {
    this.#recordOf = of.recordOf;
    this.#ask = of.ask;
    this.#clock = of.clock;
    this.#problems = of.problems;
  }

  /** Delivers, queues or rejects a message from an agent. Messages for one volume keep their order. */
  take(node: string, id: string, message: AgentVolumeMessage): void {
    let agent = this.#agents.get(node);
    if (agent === undefined) this.#agents.set(node, (agent = { allowed: new Map(), waiting: new Map() }));
    const waiting = agent.waiting.get(id);
    const record = this.#recordOf(id);
    if (waiting !== undefined) {
      // The oldest message is dropped, because the newest ones belong to the newest link.
      if (waiting.push(message) > MESSAGES_MAX) waiting.shift()!.refuse();
    } else if ((record !== undefined && nodeWritesOrStoresVolume(record, node)) || this.#isAllowed(node, id, agent))
      message.deliver();
    else if (agent.waiting.size >= VOLUMES_MAX) message.refuse();
    else {
      agent.waiting.set(id, [message]);
      void this.#decide(node, id, agent);
    }
  }

  /** Called when a link of this agent closes. Queued messages stay, since they may have come on a newer link. */
  left(node: string): void {
    this.#agents.get(node)?.allowed.clear();
  }

  #isAllowed(node: string, id: string, { allowed }: Agent): boolean {
    const askedMs = allowed.get(id);
    if (askedMs === undefined) return false;
    if (this.#clock.monotonicMs() - askedMs < FRESH_MS) return true;
    allowed.set(id, this.#clock.monotonicMs());
    this.#ask(node, id).then(
      (isAllowed) => isAllowed || allowed.delete(id),
      () => undefined, // The permission stays valid until the cluster responds.
    );
    return true;
  }

  async #decide(node: string, id: string, agent: Agent): Promise<void> {
    const key = `${id} for ${node}`;
    let isAllowed: boolean | undefined;
    for (const untilMs = this.#clock.monotonicMs() + DECIDE_MS; ; await pause(this.#clock, RETRY_MS)) {
      const answer = await this.#ask(node, id).catch((error: unknown) =>
        this.#problems.failed(
          'agents',
          key,
          `the cluster does not say whether this is allowed: ${errorMessageOf(error)}`,
        ),
      );
      const record = this.#recordOf(id);
      isAllowed = record !== undefined && nodeWritesOrStoresVolume(record, node) ? true : (answer ?? undefined);
      if (isAllowed !== undefined || this.#clock.monotonicMs() >= untilMs) break;
    }
    this.#problems.ended('agents', key);
    const waiting = agent.waiting.get(id) ?? [];
    agent.waiting.delete(id);
    if (isAllowed === true) agent.allowed.set(id, this.#clock.monotonicMs());
    for (const message of waiting) message[isAllowed === true ? 'deliver' : 'refuse']();
  }
}
