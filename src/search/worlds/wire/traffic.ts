/** The messages and requests of the `wire` world, and checks of the guarantees that the Peers port gives for them. */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { WIRE_FRAME_MESSAGES_MAX } from '#src/consensus/wire/frames.ts';
import type { Prng } from '#src/sim/random.ts';
import { pickWithPrng } from '../../modelled.ts';
import type { SimWireNodes, SimWireProcess } from './nodes.ts';

export const WIRE_SIM_CHANNEL = 'raft';
export const WIRE_SIM_RPC = 'ask';
/** Longer than any exchange takes on a network without faults. */
export const ROUND_TRIP_MS_MAX = 1500;

/** A message, request or stream that a process has started and that must complete. */
export interface PendingWireExchange {
  readonly what: string;
  readonly caller: SimWireProcess;
  /** True if a fault has occurred since shortly before the exchange began, so that the exchange is allowed to fail. */
  isDisturbed: boolean;
}

export class PendingWireExchanges extends Set<PendingWireExchange> {
  /** True if no fault has occurred since all links were last seen working. */
  isCalm = false;

  begin(what: string, caller: SimWireProcess): PendingWireExchange {
    const exchange = { what, caller, isDisturbed: !this.isCalm };
    this.add(exchange);
    return exchange;
  }

  disturb(): void {
    this.isCalm = false;
    for (const exchange of this) exchange.isDisturbed = true;
  }
}

const BEHAVIOURS = ['answers', 'answers', 'is slow', 'refuses', 'refuses at once', 'has a bug', 'is silent'] as const;
const RETRIES = ['never', 'later', 'elsewhere'] as const;

type Letter = { number: number; from: string; bytes: Uint8Array };
type Question = {
  number: number;
  behaviour: (typeof BEHAVIOURS)[number];
  retry: KontikiError['retry'];
  bytes: Uint8Array;
};

const bytesOf = (number: number, length: number): Uint8Array => new Uint8Array(length).fill(number);
const isIntact = ({ number, bytes }: Letter | Question): boolean => bytes.length === 0 || bytes.at(-1) === number % 256;

export class WireTrafficWorkload {
  readonly #nodes: SimWireNodes;
  readonly #exchanges: PendingWireExchanges;
  /** The messages that were sent while no fault was active and so must arrive, keyed by number. */
  readonly #owed = new Map<number, PendingWireExchange>();
  readonly #executed = new Set<number>();
  /** The requests whose error said that they were never sent. */
  readonly #unsent = new Set<number>();
  #count = 0;

  constructor(nodes: SimWireNodes, exchanges: PendingWireExchanges) {
    this.#nodes = nodes;
    this.#exchanges = exchanges;
  }

  serve({ wire, clock }: SimWireProcess): void {
    const nodes = this.#nodes;
    const newest = new Map<string, number>();
    wire.onMessage(WIRE_SIM_CHANNEL, (from, message) => {
      const letter = message as Letter;
      nodes.expect(letter.from === from && isIntact(letter), `a message from ${from} has changed`);
      nodes.expect(letter.number > (newest.get(from) ?? 0), `a message from ${from} comes twice or out of order`);
      newest.set(from, letter.number);
      this.#exchanges.delete(this.#owed.get(letter.number)!);
      this.#owed.delete(letter.number);
    });
    wire.onRequest(WIRE_SIM_RPC, (from, payload) => {
      const question = payload as Question;
      const { number, behaviour, retry } = question;
      nodes.expect(isIntact(question), `request ${number} has changed`);
      nodes.expect(!this.#executed.has(number), `request ${number} is executed twice`);
      nodes.expect(!this.#unsent.has(number), `request ${number} failed as never sent, and is executed`);
      this.#executed.add(number);
      const answer = `${number} of ${from}`;
      if (behaviour === 'refuses at once') throw new KontikiError('SIM_REFUSED', answer, retry);
      if (behaviour === 'refuses') return Promise.reject(new KontikiError('SIM_REFUSED', answer, retry));
      if (behaviour === 'has a bug') return Promise.reject(new TypeError(answer));
      if (behaviour === 'is silent') return new Promise(() => undefined);
      return pause(clock, behaviour === 'is slow' ? 300 : 0).then(() => answer);
    });
  }

  send(caller: SimWireProcess, to: string, prng: Prng): void {
    const count = prng.chance(0.01) ? WIRE_FRAME_MESSAGES_MAX + 10 : 1 + prng.below(5);
    for (let left = count; left > 0; left -= 1) {
      const number = (this.#count += 1);
      const bytes = bytesOf(number, count > 5 ? 0 : pickWithPrng([0, 10, 10, 2000, 150_000], prng));
      if (this.#exchanges.isCalm) this.#owed.set(number, this.#exchanges.begin(`message ${number} to ${to}`, caller));
      caller.wire.send(to, WIRE_SIM_CHANNEL, { number, from: caller.wire.self, bytes } satisfies Letter);
    }
  }

  /** Stops expecting the pending messages, because a fault may lose them. */
  forgiveMessages(): void {
    for (const exchange of this.#owed.values()) this.#exchanges.delete(exchange);
    this.#owed.clear();
  }

  request(caller: SimWireProcess, to: string, prng: Prng): void {
    const nodes = this.#nodes;
    const { wire, clock } = caller;
    const number = (this.#count += 1);
    // A request to oneself is a plain call, without a timeout or a translation of errors.
    const behaviour = pickWithPrng(to === wire.self ? BEHAVIOURS.slice(0, 4) : BEHAVIOURS, prng);
    const question: Question = {
      number,
      behaviour,
      retry: pickWithPrng(RETRIES, prng),
      bytes: bytesOf(number, pickWithPrng([0, 3000], prng)),
    };
    const method = prng.chance(0.05) ? 'unknown' : WIRE_SIM_RPC;
    const timeoutMs = ROUND_TRIP_MS_MAX + prng.below(6000);
    const answer = `${number} of ${wire.self}`;
    const wanted = {
      answers: answer,
      'is slow': answer,
      refuses: `SIM_REFUSED ${question.retry} ${answer}`,
      'refuses at once': `SIM_REFUSED ${question.retry} ${answer}`,
      'has a bug': 'WIRE_HANDLER',
      'is silent': 'WIRE_TIMEOUT',
    }[behaviour];
    const exchange = this.#exchanges.begin(`request ${number} to ${to}, whose handler ${behaviour}`, caller);
    const dueMs = clock.monotonicMs() + timeoutMs;
    const late = clock.after(timeoutMs + 1, () => nodes.expect(false, `${exchange.what} outlasts its timeout`));
    const end = (got: unknown): void => {
      late.cancel();
      this.#exchanges.delete(exchange);
      const isExcused = exchange.isDisturbed && ['WIRE_UNREACHABLE', 'WIRE_LOST', 'WIRE_TIMEOUT'].includes(String(got));
      const isRight = got === (method === WIRE_SIM_RPC ? wanted : 'WIRE_NO_METHOD');
      nodes.expect(isRight || isExcused, `${exchange.what} ends with ${String(got)}`);
      nodes.expect(got !== 'WIRE_TIMEOUT' || clock.monotonicMs() > dueMs - 1, `${exchange.what} times out early`);
      const isConnected = wire.states().some(({ name, connected }) => name === to && connected);
      nodes.expect(got !== 'WIRE_TIMEOUT' || isConnected, `${exchange.what} has waited on a link that had ended`);
      if (got !== 'WIRE_UNREACHABLE') return;
      nodes.expect(!this.#executed.has(number), `${exchange.what} was executed, and fails as never sent`);
      this.#unsent.add(number);
    };
    wire.request(to, method, question, { timeoutMs }).then(end, (error: unknown) => {
      if (isKontikiError(error, 'SIM_REFUSED')) end(`${error.code} ${error.retry} ${error.message}`);
      else end(isKontikiError(error) ? error.code : errorMessageOf(error));
    });
  }
}
