/** The bandwidths of a run's network cards, links and disks, as its file gives them. */
import type { ExperimentWorld } from '#src/lab/measurement/experiment.ts';
import { type Bottleneck, type ByteFlow, SharedBandwidth } from '#src/sim/bandwidth.ts';
import type { SimWorld } from '#src/sim/clock.ts';

/** What a client's request or its answer has on a link beside its body: about its head in HTTP/2. */
export const CLIENT_HEAD_BYTES = 100;

export const BANDWIDTH_MODEL = 'the sharing of bandwidth';

const bottleneckOf = (bytesPerSecond: number): Bottleneck => ({ bytesPerMs: bytesPerSecond / 1000 });

export class ExperimentBandwidths {
  readonly links: SharedBandwidth;
  readonly disks: SharedBandwidth;
  readonly #cards: ReadonlyMap<string, { sends: Bottleneck; receives: Bottleneck }>;
  readonly #lines: readonly { from: readonly string[]; to: readonly string[]; bottleneck: Bottleneck }[];
  readonly #diskBytesPerSecond: number | undefined;
  readonly #diskOf = new Map<string, Bottleneck>();
  readonly #clientFlows = new Map<string, ByteFlow | undefined>();

  /** Returns undefined if the file limits nothing. */
  static of(sim: SimWorld, world: ExperimentWorld): ExperimentBandwidths | undefined {
    const isLimited = world.network.bandwidth !== undefined || world.disk.bytesPerSecond !== undefined;
    return isLimited ? new ExperimentBandwidths(sim, world) : undefined;
  }

  private constructor(sim: SimWorld, { network, disk }: ExperimentWorld) {
    const { cards = {}, lines = [] } = network.bandwidth ?? {};
    this.links = new SharedBandwidth(sim);
    this.disks = new SharedBandwidth(sim);
    this.#cards = new Map(
      Object.entries(cards).map(([name, rate]) => [name, { sends: bottleneckOf(rate), receives: bottleneckOf(rate) }]),
    );
    this.#lines = lines.map(({ from, to, bytesPerSecond }) => ({ from, to, bottleneck: bottleneckOf(bytesPerSecond) }));
    this.#diskBytesPerSecond = disk.bytesPerSecond;
  }

  /** Returns the flow of a new connection in one direction; undefined if nothing limits it. */
  readonly openLink = (from: string, to: string): ByteFlow | undefined => {
    const lines = this.#lines.filter((line) => line.from.includes(from) && line.to.includes(to));
    const path = [this.#cards.get(from)?.sends, this.#cards.get(to)?.receives, ...lines.map((one) => one.bottleneck)];
    const limits = path.filter((one) => one !== undefined);
    return from === to || limits.length === 0 ? undefined : this.links.open(limits);
  };

  /** The clients of one place share one connection to each member, as they would with HTTP/2. */
  clientFlow({ member, end }: { member: string; end: string }, way: 'request' | 'answer'): ByteFlow | undefined {
    const [from, to] = way === 'request' ? [end, member] : [member, end];
    return this.#clientFlows.getOrInsertComputed(`${from} ${to}`, () => this.openLink(from, to));
  }

  /** Ends the limits, so that the checks after a run need not wait for its backlog. */
  lift(): void {
    this.links.lift();
    this.disks.lift();
  }

  /** Returns what opens the flow of one file to a machine's disk; undefined if disks have no limit. */
  readonly diskOf = (name: string): (() => ByteFlow) | undefined => {
    const rate = this.#diskBytesPerSecond;
    if (rate === undefined) return undefined;
    const disk = this.#diskOf.getOrInsert(name, bottleneckOf(rate));
    return () => this.disks.open([disk]);
  };
}
