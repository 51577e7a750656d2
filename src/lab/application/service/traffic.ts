/**
 * Detects which Pods serve an experiment's HTTP load, directly or as the backend of another Pod. It compares the
 * packets that a Pod receives with what its workload receives without that load, since probes and replication go on all
 * the time.
 * Read next: src/node/faults/traffic.ts (the counters).
 */
import type { FaultRequest } from '#src/base/fault-request.ts';
import type { RunControl } from '../run-control.ts';
import { type ApplicationTestbed, fullNameOfPod } from '../testbed.ts';

const SAMPLE_MS = 1000;
const IDLE_MS = 2000;
/** The time before a fault that is looked at. A recovery has been proved for that long, and it has enough requests. */
const WINDOW = { ms: 3000, requests: 20 };
/** A request brings at least one packet. A Pod serves if it has got this part of its even share of them. */
const SERVING_SHARE = 0.25;

type Target = Pick<FaultRequest, 'target' | 'namespace'>;
interface Sample {
  atMs: number;
  packets: Record<string, number>;
}

const keyOf = ({ target, namespace }: Target): string => `${namespace} ${target}`;

export class VisitorTraffic {
  readonly #testbed: ApplicationTestbed;
  readonly #control: RunControl;
  readonly #rate: () => number;
  /** By target, since its Pods get replaced: the packets a second of each. */
  readonly #idleRates = new Map<string, number>();
  /** The first is the newest of those that are older than the window. */
  readonly #samples: Sample[] = [];

  constructor(testbed: ApplicationTestbed, control: RunControl, rate: () => number) {
    this.#testbed = testbed;
    this.#control = control;
    this.#rate = rate;
  }

  /** Call it while there are no visitors. */
  async measureIdle(targets: readonly Target[]): Promise<void> {
    const before = await this.#sample();
    await this.#control.sleep(IDLE_MS);
    const after = await this.#sample();
    for (const one of new Map(targets.map((target) => [keyOf(target), target])).values()) {
      const rates = [...(await this.#ratesOf(one, before, after)).values()];
      this.#idleRates.set(keyOf(one), rates.reduce((sum, rate) => sum + rate, 0) / Math.max(1, rates.length));
    }
  }

  async watch(): Promise<never> {
    for (; ; await this.#control.sleep(SAMPLE_MS)) {
      const now = await this.#sample();
      this.#samples.push(now);
      const windowMs = Math.max(WINDOW.ms, (1000 * WINDOW.requests) / this.#rate());
      while (now.atMs - (this.#samples[1]?.atMs ?? Infinity) >= windowMs) this.#samples.shift();
    }
  }

  /** Returns those Pods of a target that are known not to serve the visitors, as `NAMESPACE/NAME`. */
  async listIdlePods(target: Target): Promise<Set<string>> {
    const [before] = this.#samples;
    if (before === undefined) return new Set();
    const rates = await this.#ratesOf(target, before, await this.#sample());
    const least = (this.#idleRates.get(keyOf(target)) ?? 0) + (SERVING_SHARE * this.#rate()) / rates.size;
    return new Set(rates.keys().filter((name) => rates.get(name)! < least));
  }

  async #sample(): Promise<Sample> {
    const packets = await this.#testbed.countPackets();
    return { atMs: this.#testbed.nowMs(), packets };
  }

  async #ratesOf({ target, namespace }: Target, before: Sample, after: Sample): Promise<Map<string, number>> {
    const names = (await this.#testbed.podsOf(target, namespace)).map(fullNameOfPod);
    return new Map(
      names.flatMap((name) => {
        const [earlier = 0, later] = [before.packets[name], after.packets[name]];
        if (later === undefined) return [];
        // A Pod that has lost power has a new link, which counts from 0.
        return [[name, (1000 * (later < earlier ? later : later - earlier)) / (after.atMs - before.atMs)] as const];
      }),
    );
  }
}
