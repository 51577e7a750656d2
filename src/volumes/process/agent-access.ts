/**
 * Authorizes agents to open volumes on this node: those that an agent writes or has a copy of, and those attached to it. The
 * local records answer the first two; for the last the cluster is asked, and the agent's messages are queued meanwhile.
 */
import { messageOf } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { hostsVolume, type VolumeRecord } from '#src/volumes/record.ts';
import type { ProcessProblems } from '#src/volumes/records/process-problems.ts';

/** A permission is rechecked after this time. It holds until the cluster denies it, so Pods keep running without a leader. */
const FRESH_MS = 30_000;
const RETRY_MS = 1000;
/** Queued messages are refused if the cluster has not answered after this time. Their senders retry. */
const DECIDE_MS = 60_000;
/**
 * Per agent: the limit of pending volumes, and of queued messages for each. A sender says hello and then waits, so an honest
 * one has few.
 */
const VOLUMES_MAX = 256;
const MESSAGES_MAX = 16;

export interface Message {
  deliver(): void;
  refuse(): void;
}

interface Agent {
  /** When each volume was last asked about. */
  allowed: Map<string, number>;
  waiting: Map<string, Message[]>;
}

export class AgentAccess {
  readonly #agents = new Map<string, Agent>();
  readonly #recordOf: (id: string) => VolumeRecord | undefined;
  readonly #ask: (node: string, id: string) => Promise<boolean>;
  readonly #clock: Clock;
  readonly #problems: ProcessProblems;

  constructor(of: {
    clock: Clock;
    problems: ProcessProblems;
    recordOf: (id: string) => VolumeRecord | undefined;
    ask: (node: string, id: string) => Promise<boolean>;
  }) {
    this.#recordOf = of.recordOf;
    this.#ask = of.ask;
    this.#clock = of.clock;
    this.#problems = of.problems;
  }

  /** Messages for one volume keep their order. */
  take(node: string, id: string, message: Message): void {
    let agent = this.#agents.get(node);
    if (agent === undefined) this.#agents.set(node, (agent = { allowed: new Map(), waiting: new Map() }));
    const waiting = agent.waiting.get(id);
    const record = this.#recordOf(id);
    if (waiting !== undefined) {
      // The newest ones are those of the newest link.
      if (waiting.push(message) > MESSAGES_MAX) waiting.shift()!.refuse();
    } else if ((record !== undefined && hostsVolume(record, node)) || this.#isAllowed(node, id, agent))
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
      () => undefined, // The permission holds until the cluster answers.
    );
    return true;
  }

  async #decide(node: string, id: string, agent: Agent): Promise<void> {
    const key = `${id} for ${node}`;
    let isAllowed: boolean | undefined;
    for (const untilMs = this.#clock.monotonicMs() + DECIDE_MS; ; await pause(this.#clock, RETRY_MS)) {
      const answer = await this.#ask(node, id).catch((error: unknown) =>
        this.#problems.failed('agents', key, `the cluster does not say whether this is allowed: ${messageOf(error)}`),
      );
      const record = this.#recordOf(id);
      isAllowed = record !== undefined && hostsVolume(record, node) ? true : (answer ?? undefined);
      if (isAllowed !== undefined || this.#clock.monotonicMs() >= untilMs) break;
    }
    this.#problems.ended('agents', key);
    const waiting = agent.waiting.get(id) ?? [];
    agent.waiting.delete(id);
    if (isAllowed === true) agent.allowed.set(id, this.#clock.monotonicMs());
    for (const message of waiting) message[isAllowed === true ? 'deliver' : 'refuse']();
  }
}
