/**
 * Makes bytes take time on links, network cards and disks. A flow, such as a connection, sends its items in order through
 * some bottlenecks. Flows that meet in one share it equally, and what one cannot use goes to the others (max-min
 * fairness), as TCP connections do in the long run. There are no packets, so an item costs one event.
 */
import { assert } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { SimWorld } from './clock.ts';

/** An item is sent when no more of it is left, since rates times durations do not add up exactly. */
const BYTES_ROUNDING = 1e-3;
const LIFTED_BYTES_PER_MS = 1_250_000;

export interface Bottleneck {
  readonly bytesPerMs: number;
}

export interface ByteFlow {
  /** The bytes of the items that are not sent completely. */
  readonly queuedBytes: number;
  /** Calls `sent` when the last byte has left, behind all earlier items. The caller bounds the queue. */
  send(bytes: number, sent: () => void): void;
  /** A held flow keeps its items, and leaves its share to the others. */
  hold(isHeld: boolean): void;
  /** Drops all items. */
  clear(): void;
}

interface FlowState {
  readonly path: readonly Bottleneck[];
  readonly items: { bytes: number; leftBytes: number; sent: () => void }[];
  queuedBytes: number;
  bytesPerMs: number;
  isHeld: boolean;
}

export class SharedBandwidth {
  /** The sum over all flows. */
  queuedBytes = 0;
  readonly #world: SimWorld;
  readonly #sending = new Set<FlowState>();
  #sinceMs = 0;
  #isLifted = false;
  #timer: Timer | undefined;

  constructor(world: SimWorld) {
    this.#world = world;
  }

  open(path: readonly Bottleneck[]): ByteFlow {
    assert(path.length > 0, 'a flow without a bottleneck has no rate');
    const flow: FlowState = { path, items: [], queuedBytes: 0, bytesPerMs: 0, isHeld: false };
    return {
      get queuedBytes() {
        return flow.queuedBytes;
      },
      send: (bytes, sent) => {
        flow.items.push({ bytes, leftBytes: bytes, sent });
        this.#count(flow, bytes);
        this.#update(flow);
      },
      hold: (isHeld) => {
        flow.isHeld = isHeld;
        this.#update(flow);
      },
      clear: () => {
        this.#setSending(flow, false);
        flow.items.length = 0;
        this.#count(flow, -flow.queuedBytes);
      },
    };
  }

  /** From now on, every flow is as fast as a local network. */
  lift(): void {
    this.#advance();
    this.#isLifted = true;
    this.#plan();
  }

  #count(flow: FlowState, bytes: number): void {
    flow.queuedBytes += bytes;
    this.queuedBytes += bytes;
  }

  #update(flow: FlowState): void {
    this.#setSending(flow, flow.items.length > 0 && !flow.isHeld);
  }

  #setSending(flow: FlowState, isSending: boolean): void {
    if (isSending === this.#sending.has(flow)) return;
    this.#advance();
    if (isSending) this.#sending.add(flow);
    else this.#sending.delete(flow);
    this.#plan();
  }

  #advance(): void {
    const nowMs = this.#world.nowMs();
    for (const { items, bytesPerMs } of this.#sending) items[0]!.leftBytes -= (nowMs - this.#sinceMs) * bytesPerMs;
    this.#sinceMs = nowMs;
  }

  #plan(): void {
    this.#timer?.cancel();
    if (this.#sending.size === 0) return;
    if (this.#isLifted) for (const flow of this.#sending) flow.bytesPerMs = LIFTED_BYTES_PER_MS;
    else shareFairly([...this.#sending]);
    let firstMs = Infinity;
    for (const { items, bytesPerMs } of this.#sending) firstMs = Math.min(firstMs, items[0]!.leftBytes / bytesPerMs);
    this.#timer = this.#world.after(firstMs, () => this.#finishItems());
  }

  #finishItems(): void {
    this.#advance();
    const finished: (() => void)[] = [];
    for (const flow of this.#sending) {
      // The clock's own rounding grows with the rate.
      while ((flow.items[0]?.leftBytes ?? Infinity) <= BYTES_ROUNDING * Math.max(1, flow.bytesPerMs / 1000)) {
        const { bytes, sent } = flow.items.shift()!;
        this.#count(flow, -bytes);
        finished.push(sent);
      }
      if (flow.items.length === 0) this.#sending.delete(flow);
    }
    this.#plan();
    for (const sent of finished) sent();
  }
}

/** Gives the flows of the tightest bottleneck their equal shares, and goes on with the others and what is left. */
function shareFairly(flows: readonly FlowState[]): void {
  const spare = new Map<Bottleneck, { bytesPerMs: number; flows: number }>();
  for (const one of flows.flatMap(({ path }) => path))
    spare.getOrInsert(one, { bytesPerMs: one.bytesPerMs, flows: 0 }).flows += 1;
  const shareOf = (one: Bottleneck): number => spare.get(one)!.bytesPerMs / spare.get(one)!.flows;
  for (let open = flows; open.length > 0;) {
    const least = Math.min(...open.flatMap(({ path }) => path.map(shareOf)));
    const { tight = [], loose = [] } = Object.groupBy(open, ({ path }) =>
      path.some((one) => shareOf(one) === least) ? 'tight' : 'loose',
    );
    for (const flow of tight) flow.bytesPerMs = least;
    for (const left of tight.flatMap(({ path }) => path.map((one) => spare.get(one)!))) {
      left.bytesPerMs -= least;
      left.flows -= 1;
    }
    open = loose;
  }
}

/** Returns a new flow from one end to another; undefined if nothing limits it. */
export type FlowOpener = (from: string, to: string) => ByteFlow | undefined;
