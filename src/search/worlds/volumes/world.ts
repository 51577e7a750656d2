/**
 * A replicated volume in a small simulated world: nodes with disks, links between them, and the volume record in a
 * cluster that some nodes may not reach. The replication cores are the real ones. Messages on a link keep their order,
 * wait while the link is cut, and may arrive late after the link has closed.
 */
import { VolumeCopyProtocol } from '#src/volumes/replication/copy.ts';
import {
  type MessageFromVolumeCopy,
  type MessageToVolumeCopy,
  VOLUME_COPY_UNRESPONSIVE_MS,
  VOLUME_REGION_BYTES,
  VOLUME_WRITER_TICK_MS,
} from '#src/volumes/replication/messages.ts';
import type { VolumeSafeguards } from '#src/volumes/replication/safeguards.ts';
import { VolumeWriter, type VolumeWriterResponse, type WriterVolumeRecord } from '#src/volumes/replication/writer.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from '#src/sim/clock.ts';
import { SimRunner } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import { SIM_VOLUME_CELL_BYTES, SimVolumeCopyDisk } from './disk.ts';

/** How long a link without traffic takes to close. `LINK_OPENS_MS` is how long a node takes to open the next. */
const LINK_ENDS_MS = 4000;
const LINK_OPENS_MS = 300;
/** How long messages that were in flight when a link closed may wait in the receiver's buffers. */
const LATE_MS = 8000;

export interface SimVolumeCopyProcess {
  clock: SimNodeClock;
  copy: VolumeCopyProtocol;
  writer: VolumeWriter | undefined;
  /** True if a sync has failed and no handshake has followed yet. */
  hasFailedSync?: boolean;
}

export interface SimVolumeNode {
  name: string;
  disk: SimVolumeCopyDisk;
  process: SimVolumeCopyProcess | undefined;
  /** False while the node cannot reach the cluster: its requests are delayed and its information is stale. */
  hasCluster: boolean;
  /** The newest volume record that the node has received. */
  record?: WriterVolumeRecord;
  /** The time at which the node's process last exited. */
  endedMs: number;
}

interface Link {
  from: SimVolumeCopyProcess;
  to: SimVolumeCopyProcess;
  names: [writer: string, copy: string];
  /** The messages in flight: [to the copy, to the writer]. */
  queues: [(() => void)[], (() => void)[]];
  isOpen: boolean;
}

export class SimVolume extends SimRunner {
  readonly world: SimWorld = createSimWorld(0);
  readonly nodes = new Map<string, SimVolumeNode>();
  readonly #links = new Set<Link>();
  /** Directions that are cut, as `from>to`. */
  readonly cuts = new Set<string>();
  record: WriterVolumeRecord;
  /** The changes to the volume record that writers have requested and that have not reached the cluster yet. */
  readonly #asked = new Set<WriterVolumeRecord>();
  /** True once a Pod has used the volume. The next change to the volume record stores this flag. */
  isUsed = false;
  log: (line: string) => void = () => undefined;
  answered: (node: SimVolumeNode, writer: VolumeWriter, answer: VolumeWriterResponse) => void = () => undefined;
  /** Called when the buffer of a write may be reused. That of an abandoned write never is. */
  freed: (writer: VolumeWriter, request: number) => void = () => undefined;
  closed: (writer: VolumeWriter) => void = () => undefined;
  /** Called just before this node's copy changes its data. */
  writing: (name: string) => void = () => undefined;
  /** Called when the volume record has changed. */
  changed: () => void = () => undefined;
  readonly #prng: Prng;
  readonly #safeguards: VolumeSafeguards;
  readonly #regions: number;

  constructor(options: {
    prng: Prng;
    record: WriterVolumeRecord;
    nodes: string[];
    regions: number;
    safeguards: VolumeSafeguards;
  }) {
    super();
    const { prng, record, nodes, regions, safeguards } = options;
    this.#prng = prng;
    this.record = record;
    this.#regions = regions;
    this.#safeguards = safeguards;
    for (const name of nodes) {
      const disk = new SimVolumeCopyDisk(regions, prng.fork(name), safeguards);
      this.nodes.set(name, { name, disk, process: undefined, hasCluster: true, endedMs: 0 });
      this.start(name);
    }
  }

  step(): boolean {
    return this.world.runNext();
  }

  protected async loop(turn: () => boolean): Promise<void> {
    while (turn());
    await Promise.resolve();
  }

  // ── nodes ───────────────────────────────────────────────────────────────────────────────────

  start(name: string): void {
    const node = this.nodes.get(name)!;
    if (node.process !== undefined) return;
    const clock = this.world.clock({ driftPpm: this.#prng.below(2000) - 1000 });
    const { stored, progress, bootId, origin } = node.disk;
    const copy = new VolumeCopyProtocol({
      ...(stored && { stored: { head: stored.head, marks: stored.marks.slice() } }),
      progress,
      regions: this.#regions,
      bootId: String(bootId),
      origin: String(origin),
      nowMs: clock.monotonicMs(),
      safeguards: this.#safeguards,
    });
    node.process = { clock, copy, writer: undefined };
  }

  stop(name: string, how: 'process' | 'power'): void {
    const node = this.nodes.get(name)!;
    if (how === 'power') node.disk.cutPower();
    else node.disk.stop();
    const { process } = node;
    if (process === undefined) return;
    process.clock.revoke();
    node.process = undefined;
    node.endedMs = this.world.nowMs();
    for (const link of this.#links) if (link.from === process || link.to === process) this.#endLink(link);
  }

  /**
   * Returns true if a copy's files can be removed without data loss: another copy has everything, and no writer still
   * counts on this one. Otherwise a second fault within seconds could legitimately lose the volume.
   */
  isSpare(name: string): boolean {
    const { process, endedMs } = this.nodes.get(name)!;
    if (process !== undefined || this.world.nowMs() - endedMs < VOLUME_COPY_UNRESPONSIVE_MS + 2 * VOLUME_WRITER_TICK_MS)
      return false;
    const hasOther = ({ copies }: WriterVolumeRecord): boolean =>
      copies.some(
        ({ node, state }) =>
          node !== name && state === 'whole' && (this.nodes.get(node)!.disk.stored?.head.syncedMark ?? 0) > 0,
      );
    return [this.record, ...this.#asked].every(hasOther);
  }

  /** Makes the node the writer of a new generation, if the volume record is unchanged. */
  takeOver(name: string): void {
    const { revision, ...record } = this.record;
    this.#withCluster(this.nodes.get(name)!, () => {
      const next = { ...record, generation: record.generation + 1, writer: name, formatted: this.isUsed };
      if (!this.#change(revision!, next)) return;
      const committed = this.record;
      const { process } = this.nodes.get(name)!;
      if (process === undefined) return;
      this.#withCluster(this.nodes.get(name)!, () => {
        if (this.nodes.get(name)!.process !== process) return;
        const nowMs = process.clock.monotonicMs();
        process.writer = new VolumeWriter({ node: name, record: committed, nowMs, safeguards: this.#safeguards });
        // As in the real volume process, a newer volume record may have arrived before the writer began.
        process.writer.learn(this.nodes.get(name)!.record ?? committed, nowMs);
        for (const to of this.nodes.keys()) this.#open(process, name, to);
        this.#tick(this.nodes.get(name)!, process, process.writer);
      });
    });
  }

  /** Passes an input to this process's writer and carries out the resulting work. */
  act(node: SimVolumeNode, process: SimVolumeCopyProcess, input: (writer: VolumeWriter, nowMs: number) => void): void {
    const { writer, clock } = process;
    if (writer === undefined) return;
    input(writer, clock.monotonicMs());
    const { messages, answers, freed, change } = writer.take();
    for (const { to, message } of messages) this.#send(process, to, message);
    for (const answer of answers) this.answered(node, writer, answer);
    for (const request of freed) this.freed(writer, request);
    if (writer.endReason === 'closed') this.closed(writer);
    if (change === undefined) return;
    this.#asked.add(change.to);
    this.#withCluster(node, () => {
      this.#asked.delete(change.to);
      this.#change(change.revision, change.to);
    });
  }

  #tick(node: SimVolumeNode, process: SimVolumeCopyProcess, writer: VolumeWriter): void {
    if (process.writer !== writer || writer.state === 'ended') return;
    this.act(node, process, (one, nowMs) => one.tick(nowMs));
    process.clock.after(VOLUME_WRITER_TICK_MS, () => this.#tick(node, process, writer));
  }

  /** Makes this node's copy report its damaged regions to the writer. */
  check(name: string): void {
    const { disk, process } = this.nodes.get(name)!;
    const link = [...this.#links].find((one) => one.to === process && one.isOpen);
    if (process === undefined || link === undefined) return;
    for (const cell of disk.damaged)
      process.copy.damaged(Math.floor((cell * SIM_VOLUME_CELL_BYTES) / VOLUME_REGION_BYTES));
    this.#serve(link);
  }

  // ── the record ──────────────────────────────────────────────────────────────────────────────

  /** Changes the volume record on behalf of a party other than the writer. */
  edit(fields: Partial<WriterVolumeRecord>): void {
    this.#change(this.record.revision!, { ...this.record, ...fields });
  }

  #change(revision: number, to: WriterVolumeRecord): boolean {
    if (this.record.revision !== revision) return false;
    this.log(`record ${revision + 1}: writer ${to.generation} on ${to.writer}, ${JSON.stringify(to.copies)}`);
    this.record = { ...to, revision: revision + 1 };
    this.changed();
    this.tellAll();
    return true;
  }

  tellAll(): void {
    const { record } = this;
    for (const node of this.nodes.values()) {
      this.#withCluster(node, () => {
        if (node.process === undefined) return;
        if (record.revision! >= (node.record?.revision ?? 0)) node.record = record;
        this.act(node, node.process, (writer, nowMs) => writer.learn(record, nowMs));
      });
    }
  }

  #withCluster(node: SimVolumeNode, fire: () => void): void {
    this.world.after(2 + this.#prng.below(30), () => {
      if (!node.hasCluster) this.#withCluster(node, fire);
      else if (node.process === undefined) fire();
      else node.process.clock.run(fire);
    });
  }

  // ── links ───────────────────────────────────────────────────────────────────────────────────

  #isCut = (from: string, to: string): boolean => from !== to && this.cuts.has(`${from}>${to}`);

  #open(from: SimVolumeCopyProcess, writer: string, copy: string): void {
    const opened = from.writer;
    const to = this.nodes.get(copy)!.process;
    if (opened === undefined || opened.state === 'ended' || from.clock.revoked) return;
    if (to === undefined || this.#isCut(writer, copy) || this.#isCut(copy, writer)) {
      this.world.after(LINK_OPENS_MS, () => from.writer === opened && this.#open(from, writer, copy));
      return;
    }
    for (const old of this.#links) if (old.from === from && old.to === to) this.#links.delete(old);
    this.#links.add({ from, to, names: [writer, copy], queues: [[], []], isOpen: true });
    from.clock.run(() => this.act(this.nodes.get(writer)!, from, (one, nowMs) => one.linked(copy, nowMs)));
  }

  #send(from: SimVolumeCopyProcess, copy: string, message: MessageToVolumeCopy): void {
    const link = [...this.#links].find((one) => one.from === from && one.names[1] === copy && one.isOpen);
    if (link === undefined) return;
    const { to, names } = link;
    this.#carry(link, 0, () => {
      to.clock.run(() => {
        to.copy.receive(names[0], message, to.clock.monotonicMs());
        this.#serve(link);
      });
    });
  }

  /** Sends a copy's responses, and submits its work to its disk. */
  #serve(link: Link): void {
    const { to, names } = link;
    const { disk } = this.nodes.get(names[1])!;
    const { messages, work, progress } = to.copy.take();
    if (progress !== undefined) disk.progress = { ...progress };
    for (const { to: writer, message } of messages) {
      if (to.hasFailedSync === true) this.#checkAfterFailedSync(link, message);
      // The damage of these disks passes by itself, so they have no lost blocks. The `process` setups cover those.
      this.#reply(to, writer, message.type === 'welcome' ? { ...message, storesLostBlocks: false } : message);
    }
    for (const one of work) {
      if (one.type === 'write' || one.type === 'zero') this.writing(names[1]);
      const { ms, end } = disk.begin(one);
      this.world.after(ms, () => {
        const syncedMark = disk.stored?.head.syncedMark;
        const result = end();
        if (result === undefined) return;
        const cell = disk.stored?.head.syncedMark === syncedMark ? -1 : disk.volatileCell();
        if (cell !== -1)
          this.report({
            kind: 'lost',
            message: `${names[1]} stores a new synced mark, but its cell ${cell} is not durable`,
          });
        to.clock.run(() => {
          if (one.type === 'sync' && result.error !== undefined) to.hasFailedSync = true;
          to.copy.finished(one.id, result, to.clock.monotonicMs());
          this.#serve(link);
        });
      });
    }
  }

  /**
   * Checks that after a failed sync the copy returns no data until a handshake has reported the loss, because the error
   * may never reach the writer.
   */
  #checkAfterFailedSync({ to, names }: Link, message: MessageFromVolumeCopy): void {
    if (message.type === 'welcome') to.hasFailedSync = false;
    const isRead = message.type === 'done' && message.data !== undefined && 'cells' in message.data;
    if (isRead || (message.type === 'welcome' && !message.lost))
      this.report({ kind: 'lost', message: `${names[1]} answers as if its sync had not failed` });
  }

  #reply(copy: SimVolumeCopyProcess, writer: string, message: MessageFromVolumeCopy): void {
    const link = [...this.#links].find((one) => one.to === copy && one.names[0] === writer && one.isOpen);
    if (link === undefined) return;
    const { from, names } = link;
    this.#carry(link, 1, () => {
      from.clock.run(() =>
        this.act(this.nodes.get(writer)!, from, (one, nowMs) => one.receive(names[1], message, nowMs)),
      );
    });
  }

  #carry(link: Link, way: 0 | 1, deliver: () => void): void {
    const queue = link.queues[way];
    queue.push(deliver);
    if (queue.length === 1) this.#next(link, way);
  }

  #next(link: Link, way: 0 | 1, sinceMs = this.world.nowMs()): void {
    const [writer, copy] = link.names;
    this.world.after(writer === copy ? 0 : 0.05 + this.#prng.below(10) / 50, () => {
      const queue = link.queues[way];
      if (queue.length === 0) return;
      if (!(way === 0 ? this.#isCut(writer, copy) : this.#isCut(copy, writer))) {
        // All queued messages arrive in one packet.
        for (const deliver of queue.splice(0)) deliver();
      } else if (this.world.nowMs() - sinceMs > LINK_ENDS_MS) this.#endLink(link);
      else this.world.after(50, () => this.#next(link, way, sinceMs));
    });
  }

  resetLinks(name: string): void {
    for (const link of this.#links) if (link.names.includes(name)) this.#endLink(link);
  }

  /** Closes a link. Some messages in flight still arrive, much later and in order; the rest are lost. */
  #endLink(link: Link): void {
    if (!link.isOpen) return;
    link.isOpen = false;
    this.#links.delete(link);
    for (const queue of link.queues) {
      const late = queue.splice(0).slice(0, this.#prng.below(10));
      if (late.length > 0) this.world.after(this.#prng.below(LATE_MS), () => late.forEach((deliver) => deliver()));
    }
    this.world.after(LINK_OPENS_MS, () => this.#open(link.from, ...link.names));
  }
}
