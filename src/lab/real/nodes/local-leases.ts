/**
 * Sends faults to an experiment's real nodes as leases, which expire by themselves, and renews them. A lease is short,
 * so that no fault outlives this process for long. A fault therefore ends early if its renewals fail or come late, and
 * what is measured afterwards is not what the experiment's file says. `lapse` reports that.
 * Read next: src/drivers/experiment/leases.ts (a node's side).
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { FAULT_LEASE_MS_MAX, type InjectedFaultLease } from '#src/drivers/experiment/leases.ts';

/** A lease survives two failed renewals in a row. */
const RENEWAL_MS = FAULT_LEASE_MS_MAX / 4;

interface LeaseWriterPorts {
  clock: Pick<Clock, 'after' | 'wallMs'>;
  /** Replaces all leases of a node. */
  write(node: string, leases: InjectedFaultLease[]): Promise<void>;
}

interface NodeLeases {
  /** Each with the time until which it is to last. */
  wanted: InjectedFaultLease[];
  /** When the node ends a fault too early, unless it gets a renewal. */
  lapsesAtMs: number;
  writeError?: string | undefined;
}

export class FaultLeaseWriter {
  readonly #ports: LeaseWriterPorts;
  readonly #nodes = new Map<string, NodeLeases>();
  /** Writes take turns, because a renewal that overtook the write of a new fault would take that fault back. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  #renewal: Timer | undefined;
  #isStopped = false;
  #lapse: string | undefined;

  constructor(ports: LeaseWriterPorts) {
    this.#ports = ports;
  }

  /** Takes effect with the next `write`. `untilMs` may be any time, or Infinity. */
  add(node: string, lease: InjectedFaultLease): void {
    if (!this.#nodes.has(node)) this.#nodes.set(node, { wanted: [], lapsesAtMs: Infinity });
    this.#nodes.get(node)!.wanted.push(lease);
  }

  /** Takes effect with the next `write`. */
  remove(isOver: (lease: InjectedFaultLease, node: string) => boolean): void {
    for (const [node, leases] of this.#nodes) leases.wanted = leases.wanted.filter((lease) => !isOver(lease, node));
  }

  /** Rejects if a node has not got its leases. */
  async write(): Promise<void> {
    if (this.#isStopped) return;
    this.#renewal?.cancel();
    // A failed renewal does no harm until a lease runs out. `lapse` then reports its error.
    this.#renewal = this.#ports.clock.after(RENEWAL_MS, () => void this.write().catch(() => undefined));
    const written = this.#lastWrite.then(() =>
      Promise.allSettled([...this.#nodes].map(([node, leases]) => this.#writeNode(node, leases))),
    );
    this.#lastWrite = written;
    for (const outcome of await written) if (outcome.status === 'rejected') throw outcome.reason;
  }

  /** Describes the first lease that has run out before its fault was to end, if any has. */
  lapse(): string | undefined {
    this.#noteLapse();
    return this.#lapse;
  }

  stop(): void {
    this.#isStopped = true;
    this.#renewal?.cancel();
  }

  async #writeNode(node: string, leases: NodeLeases): Promise<void> {
    const nowMs = this.#ports.clock.wallMs();
    const latestMs = nowMs + FAULT_LEASE_MS_MAX;
    leases.wanted = leases.wanted.filter(({ untilMs }) => untilMs > nowMs);
    const needsRenewal = leases.wanted.some(({ untilMs }) => untilMs > latestMs);
    const granted = leases.wanted.map((lease) => ({ ...lease, untilMs: Math.min(lease.untilMs, latestMs) }));
    try {
      await this.#ports.write(node, granted);
    } catch (error) {
      leases.writeError = errorMessageOf(error);
      throw error;
    }
    // This write may have come too late.
    this.#noteLapse();
    leases.lapsesAtMs = needsRenewal ? latestMs : Infinity;
    leases.writeError = undefined;
  }

  #noteLapse(): void {
    for (const [node, { lapsesAtMs, writeError = 'this process or its disk stood still' }] of this.#nodes)
      if (this.#ports.clock.wallMs() > lapsesAtMs)
        this.#lapse ??= `the faults and delays of ${node} ended early, because they were not renewed within ${FAULT_LEASE_MS_MAX / 1000} s: ${writeError}`;
  }
}
