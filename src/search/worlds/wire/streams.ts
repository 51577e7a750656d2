/**
 * The byte streams in the simulation of peer links: both sides write and read at their own pace, and may refuse or
 * cancel.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import { STREAM_WINDOW_BYTES } from '#src/consensus/wire/byte-stream.ts';
import type { Prng } from '#src/sim/random.ts';
import { pickWithPrng } from '../../modelled.ts';
import type { SimWireNodes, SimWireProcess } from './nodes.ts';
import type { PendingWireExchanges } from './traffic.ts';

export const WIRE_SIM_STREAM_METHOD = 'snapshot';
/**
 * The expected ending of each side, keyed by the handler's behaviour. A handler that rejects the stream has no side of
 * its own.
 */
const ENDINGS = {
  completes: 'done',
  'is slow to begin': 'done',
  'is cancelled by the caller': 'WIRE_CANCELLED',
  cancels: 'WIRE_CANCELLED',
  'fails after its first byte': 'SIM_REFUSED|WIRE_CANCELLED',
  refuses: 'SIM_REFUSED',
  'is unknown': 'WIRE_REFUSED',
};
const LENGTHS = [0, 1, 5000, 5000, STREAM_WINDOW_BYTES, 2 * STREAM_WINDOW_BYTES + 1];
/** A pause longer than a link may stay idle, so that only its pings keep it open. */
const LONG_PAUSE_MS = 7000;
const PATTERN = Uint8Array.from({ length: 3 * STREAM_WINDOW_BYTES }, (_, at) => at % 251);

/** One direction of a stream. */
interface Flow {
  readonly length: number;
  readonly chunkBytes: number;
  readonly pauseMs: number;
  written: number;
  read: number;
}

interface Plan {
  readonly behaviour: keyof typeof ENDINGS;
  readonly up: Flow;
  readonly down: Flow;
  /** Returns true if a fault has disturbed the caller's exchange. */
  readonly isDisturbed: () => boolean;
}

export class WireStreamWorkload {
  readonly #nodes: SimWireNodes;
  readonly #exchanges: PendingWireExchanges;
  readonly #plans: Plan[] = [];

  constructor(nodes: SimWireNodes, exchanges: PendingWireExchanges) {
    this.#nodes = nodes;
    this.#exchanges = exchanges;
  }

  serve(process: SimWireProcess): void {
    process.wire.onStream(WIRE_SIM_STREAM_METHOD, async (_from, header, stream) => {
      const plan = this.#plans[header as number]!;
      const { behaviour, up, down } = plan;
      if (behaviour === 'refuses') throw new KontikiError('SIM_REFUSED', 'refused', 'later');
      if (behaviour === 'is slow to begin') await pause(process.clock, LONG_PAUSE_MS);
      if (behaviour === 'cancels' || behaviour === 'fails after its first byte') {
        await stream.write(PATTERN.subarray(0, 1)).catch(() => undefined); // A failed write is checked on the caller's side.
        if (behaviour === 'cancels') return stream.cancel('enough');
        throw new KontikiError('SIM_REFUSED', 'failed', 'later');
      }
      await this.#judge(process, plan, () => this.#talk(process, stream, { out: down, into: up }));
    });
  }

  open(caller: SimWireProcess, to: string, prng: Prng): void {
    const behaviour = prng.chance(0.5) ? 'completes' : pickWithPrng(Object.keys(ENDINGS) as Plan['behaviour'][], prng);
    const flowOf = (length: number): Flow => {
      const chunkBytes = pickWithPrng([3000, 100_000, length + 1], prng);
      return { length, chunkBytes, pauseMs: pickWithPrng([0, 0, 5], prng), written: 0, read: 0 };
    };
    const exchange = this.#exchanges.begin(`the opening of a stream to ${to}`, caller);
    const plan: Plan = {
      behaviour,
      up: flowOf(pickWithPrng(LENGTHS, prng)),
      down: flowOf(pickWithPrng(LENGTHS, prng)),
      isDisturbed: () => exchange.isDisturbed,
    };
    const header = this.#plans.push(plan) - 1;
    void this.#judge(caller, plan, async () => {
      try {
        const stream = await caller.wire.openStream(
          to,
          behaviour === 'is unknown' ? 'unknown' : WIRE_SIM_STREAM_METHOD,
          header,
        );
        if (behaviour === 'is cancelled by the caller') stream.cancel('enough');
        await this.#talk(caller, stream, { out: plan.up, into: plan.down });
      } finally {
        this.#exchanges.delete(exchange);
      }
    });
  }

  async #judge(process: SimWireProcess, { behaviour, isDisturbed }: Plan, side: () => Promise<void>): Promise<void> {
    const exchange = this.#exchanges.begin(`a stream that ${behaviour}`, process);
    const ending = await side().then(
      () => 'done',
      (error: unknown) => (isKontikiError(error) ? error.code : errorMessageOf(error)),
    );
    this.#exchanges.delete(exchange);
    const isExcused = (exchange.isDisturbed || isDisturbed()) && ['WIRE_LOST', 'WIRE_UNREACHABLE'].includes(ending);
    // A stream to oneself reports every failure after the first byte as a cancellation.
    const isRight = ENDINGS[behaviour].split('|').includes(ending);
    this.#nodes.expect(isRight || isExcused, `${exchange.what} ends with ${ending}`);
  }

  async #talk({ clock }: SimWireProcess, stream: ByteStream, { out, into }: { out: Flow; into: Flow }): Promise<void> {
    const nodes = this.#nodes;
    const closed = new Promise<void>((resolve) => stream.onClose(resolve));
    const write = async (): Promise<void> => {
      while (out.written < out.length) {
        const end = Math.min(out.length, out.written + out.chunkBytes);
        await stream.write(PATTERN.subarray(out.written, end));
        out.written = end;
        nodes.expect(
          end - out.read <= STREAM_WINDOW_BYTES,
          `a stream takes ${end - out.read} bytes that nobody has read`,
        );
      }
      stream.end();
    };
    const read = async (): Promise<void> => {
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read()) {
        const isIntact = chunk[0] === PATTERN[into.read] && chunk.at(-1) === PATTERN[into.read + chunk.length - 1];
        nodes.expect(isIntact, `the bytes of a stream have changed after ${into.read}`);
        into.read += chunk.length;
        if (into.pauseMs > 0) await pause(clock, into.pauseMs);
      }
      nodes.expect(into.read === into.length, `a stream of ${into.length} bytes ends after ${into.read}`);
    };
    const sides = [write(), read()];
    await Promise.allSettled([...sides, closed]);
    await Promise.all(sides);
  }
}
