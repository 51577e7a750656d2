/**
 * The simulated links between volume processes. A link preserves the order of its frames, and holds them back while it
 * is cut. Its two ends notice its loss at different times, so an old link may close after the first frames of its
 * successor have arrived.
 */
import { NewestFileLinks } from '#src/volumes/shared/newest-links.ts';
import type { SimNodeClock, SimWorld } from '#src/sim/clock.ts';
import type { Prng } from '#src/sim/random.ts';
import { pickRandomValue } from './workload.ts';

/** The possible times that an end takes to notice that its peer is unresponsive. */
const SILENT_MS = [3000, 8000, 30_000];
const RETRY_MS = 500;

/** A volume process, as links see it. */
export interface SimLinkEndpoint {
  readonly name: string;
  readonly clock: SimNodeClock;
  wants(node: string): boolean;
  linked(node: string): void;
  unlinked(node: string): void;
  /** Called when a link from this node has closed. */
  left(node: string): void;
  received(from: string, bytes: Buffer, answer: (frame: Buffer) => void): void;
  answered(node: string, bytes: Buffer): void;
}

interface Direction {
  readonly to: SimLinkEndpoint;
  readonly queue: (() => void)[];
  isMoving: boolean;
  /** True while the receiving end is still open. */
  isOpen: boolean;
}

interface Link {
  readonly out: Direction;
  readonly back: Direction;
  /** The timers after which each end closes the link while it is cut. */
  giveUp: { cancel(): void }[];
  isNewest: () => boolean;
}

export interface SimSharedVolumeLinksOptions {
  world: SimWorld;
  prng: Prng;
  latencyMs: number;
  endpointOf(node: string): SimLinkEndpoint | undefined;
  reaches(from: string, to: string): boolean;
  /** Called when the closing of an old link has disturbed this node's newer link. */
  disturbed(node: string): void;
}

export class SimSharedVolumeLinks {
  readonly #options: SimSharedVolumeLinksOptions;
  readonly #links = new Set<Link>();
  readonly #outgoing = new Map<SimLinkEndpoint, Map<string, Link | 'opening'>>();
  readonly #incoming = new WeakMap<SimLinkEndpoint, NewestFileLinks>();

  constructor(options: SimSharedVolumeLinksOptions) {
    this.#options = options;
  }

  #linkOf(from: SimLinkEndpoint, node: string): Link | undefined {
    const link = this.#outgoing.get(from)?.get(node);
    return link === 'opening' ? undefined : link;
  }

  isOpen(from: SimLinkEndpoint, node: string): boolean {
    return this.#linkOf(from, node) !== undefined;
  }

  /** Opens links to the nodes that this process needs, and closes its other links. */
  update(from: SimLinkEndpoint, nodes: readonly string[]): void {
    const outgoing = this.#outgoing.get(from) ?? new Map<string, Link | 'opening'>();
    this.#outgoing.set(from, outgoing);
    for (const node of nodes) {
      const link = this.#linkOf(from, node);
      if (from.wants(node) && !outgoing.has(node)) this.#open(from, node, 4 * this.#options.latencyMs);
      else if (!from.wants(node) && link !== undefined) this.#close(link, link.back);
    }
  }

  #open(from: SimLinkEndpoint, node: string, afterMs: number): void {
    const outgoing = this.#outgoing.get(from)!;
    outgoing.set(node, 'opening');
    from.clock.after(afterMs, () => {
      const to = this.#options.endpointOf(node);
      if (!from.wants(node)) return void outgoing.delete(node);
      if (to === undefined || to.clock.paused || !this.#options.reaches(from.name, node))
        return this.#open(from, node, RETRY_MS);
      const direction = (end: SimLinkEndpoint): Direction => ({ to: end, queue: [], isMoving: false, isOpen: true });
      const incoming = this.#incoming.getOrInsertComputed(to, () => new NewestFileLinks());
      const isNewest = incoming.add(from.name, () => this.#close(link, link.out));
      const link: Link = { out: direction(to), back: direction(from), giveUp: [], isNewest };
      this.#links.add(link);
      outgoing.set(node, link);
      from.linked(node);
    });
  }

  send(from: SimLinkEndpoint, node: string, bytes: Uint8Array): void {
    const link = this.#linkOf(from, node);
    if (link === undefined) return;
    // A machine that has restarted resets the connections that it does not know.
    if (link.out.to.clock.revoked && this.#options.endpointOf(node) !== undefined && !this.#isCut(link))
      this.#push(link, link.back, () => this.#close(link, link.back));
    const answer = (frame: Buffer): void => {
      const copy = Buffer.from(frame);
      if (link.out.isOpen) this.#push(link, link.back, () => from.answered(node, copy));
    };
    const copy = Buffer.from(bytes);
    this.#push(link, link.out, () => {
      if (link.isNewest()) link.out.to.received(from.name, copy, answer);
    });
  }

  #push(link: Link, direction: Direction, deliver: () => void): void {
    direction.queue.push(deliver);
    this.#move(link, direction);
  }

  #isCut({ out, back }: Link): boolean {
    return !this.#options.reaches(back.to.name, out.to.name);
  }

  #move(link: Link, direction: Direction): void {
    if (direction.isMoving || direction.queue.length === 0) return;
    const { prng, latencyMs } = this.#options;
    direction.isMoving = true;
    direction.to.clock.after(latencyMs * (0.5 + prng.below(100) / 100) * (prng.chance(0.03) ? 8 : 1), () => {
      direction.isMoving = false;
      if (this.#isCut(link)) return;
      for (const deliver of direction.queue.splice(0, 1 + prng.below(8))) if (direction.isOpen) deliver();
      this.#move(link, direction);
    });
  }

  /** Closes the link at the end that receives `direction`. The other end learns of it after the frames in flight. */
  #close(link: Link, direction: Direction): void {
    if (!direction.isOpen) return;
    direction.isOpen = false;
    const { out, back } = link;
    const other = direction === out ? back : out;
    if (other.isOpen) this.#push(link, other, () => this.#close(link, other));
    else this.#links.delete(link);
    if (direction.to.clock.revoked) return;
    if (direction === out) {
      const sender = this.#options.endpointOf(back.to.name);
      if (sender !== undefined && this.isOpen(sender, out.to.name)) this.#options.disturbed(sender.name);
      out.to.left(back.to.name);
      return;
    }
    const wasWanted = back.to.wants(out.to.name);
    this.#open(back.to, out.to.name, RETRY_MS);
    if (wasWanted) this.#options.disturbed(back.to.name);
    back.to.unlinked(out.to.name);
  }

  #touching(node: string): Link[] {
    return [...this.#links].filter(({ out, back }) => out.to.name === node || back.to.name === node);
  }

  #giveUpLater(link: Link, delays: readonly number[]): void {
    for (const direction of [link.out, link.back])
      link.giveUp.push(
        direction.to.clock.after(pickRandomValue(this.#options.prng, delays), () => this.#close(link, direction)),
      );
  }

  /** Called when the connectivity between nodes (`reaches`) has changed. */
  rerouted(): void {
    for (const link of this.#links) {
      if (this.#isCut(link)) {
        if (link.giveUp.length === 0) this.#giveUpLater(link, SILENT_MS);
        continue;
      }
      for (const timer of link.giveUp.splice(0)) timer.cancel();
      this.#move(link, link.out);
      this.#move(link, link.back);
    }
  }

  /** Resets this node's links. Frames in flight may be lost. */
  reset(node: string): void {
    for (const link of this.#touching(node)) {
      for (const direction of [link.out, link.back]) {
        direction.queue.splice(this.#options.prng.below(direction.queue.length + 1));
        this.#push(link, direction, () => this.#close(link, direction));
      }
    }
  }

  /** Handles the exit of a process. If its machine lost power (`isSilent`), the peers are not notified. */
  ended(end: SimLinkEndpoint, { isSilent }: { isSilent: boolean }): void {
    this.#outgoing.delete(end);
    for (const link of this.#touching(end.name)) {
      const own = [link.out, link.back].find(({ to }) => to === end);
      if (own === undefined) continue;
      if (!isSilent) {
        this.#close(link, own);
        continue;
      }
      own.isOpen = false;
      const other = own === link.out ? link.back : link.out;
      other.to.clock.after(pickRandomValue(this.#options.prng, SILENT_MS), () => this.#close(link, other));
    }
  }
}
