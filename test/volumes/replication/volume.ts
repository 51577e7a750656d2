/** Test fixture: the writer of a volume and its copies, run step by step on fake disks that respond immediately. */
import { blockComparisonHashes, blockCrcs } from '#src/volumes/process/block-sums.ts';
import {
  type VolumeCopyDiskOperation,
  type VolumeCopyHeader,
  type VolumeCopyProgress,
  VolumeCopyProtocol,
} from '#src/volumes/replication/copy.ts';
import {
  type DiskError,
  type MessageToVolumeCopy,
  VOLUME_REGION_BYTES,
  VOLUME_WRITER_LEASE_MS,
  VOLUME_WRITER_TICK_MS,
} from '#src/volumes/replication/messages.ts';
import { VolumeWriter, type VolumeWriterResponse, type WriterVolumeRecord } from '#src/volumes/replication/writer.ts';

export const REGIONS = 8;

/** The files that a volume copy has on its disk. */
export interface Files {
  data: Uint8Array;
  head?: VolumeCopyHeader;
  marks: Float64Array;
  progress?: VolumeCopyProgress;
}

export class Disk implements Files {
  data: Uint8Array = new Uint8Array(REGIONS * VOLUME_REGION_BYTES);
  head?: VolumeCopyHeader;
  marks: Float64Array = new Float64Array(REGIONS);
  progress?: VolumeCopyProgress;
  /**
   * `refuse` returns the error with which the disk fails an operation, if any. `work` lists the operations that were
   * requested.
   */
  refuse: (work: VolumeCopyDiskOperation) => DiskError | undefined = () => undefined;
  work: VolumeCopyDiskOperation[] = [];

  do(work: VolumeCopyDiskOperation): { data?: Uint8Array; error?: DiskError } {
    this.work.push(work);
    const error = this.refuse(work);
    if (error !== undefined) return { error };
    if (work.type === 'write') this.data.set(work.data, work.at);
    if (work.type === 'zero') this.data.fill(0, work.at, work.at + work.length);
    if (work.type === 'note') {
      this.head = work.head;
      for (const [region, mark] of work.marks) this.marks[region] = mark;
    }
    if (work.type === 'checksums')
      return {
        data: (work.isQuick ? blockCrcs : blockComparisonHashes)(this.data.subarray(work.at, work.at + work.length)),
      };
    return work.type === 'read' ? { data: this.data.slice(work.at, work.at + work.length) } : {};
  }

  image(): Files {
    const { data, head, marks, progress } = this;
    return structuredClone({ data, marks, ...(head && { head }), ...(progress && { progress }) });
  }

  /** The total number of bytes in all write requests to this disk. */
  get writtenBytes(): number {
    return this.work.reduce((sum, work) => sum + (work.type === 'write' ? work.data.length : 0), 0);
  }
}

/** Drives the writer and its copies, and delivers their messages. Messages to nodes that are down are lost. */
export class Volume {
  nowMs = 0;
  record: WriterVolumeRecord;
  writer!: VolumeWriter;
  readonly disks = new Map<string, Disk>();
  readonly copies = new Map<string, VolumeCopyProtocol>();
  readonly down = new Set<string>();
  /** Nodes that are never asked for a proof, as if they ran an earlier release. */
  readonly earlier = new Set<string>();
  readonly answers = new Map<number, VolumeWriterResponse>();
  beforeAnswer: () => void = () => undefined;
  changes = 0;
  #next = 1;

  constructor(...nodes: string[]) {
    const copies = nodes.map((node) => ({ node, state: 'whole' as const }));
    this.record = { bytes: REGIONS * VOLUME_REGION_BYTES, generation: 0, copies, revision: 1 };
    for (const node of nodes) this.add(node);
  }

  add(node: string): void {
    this.disks.set(node, new Disk());
    this.copies.set(node, new VolumeCopyProtocol({ regions: REGIONS, life: '1', origin: 'first', nowMs: this.nowMs }));
  }

  /**
   * Restarts the node's process, with the given files or with its own. A different `life` means that the machine has
   * rebooted.
   */
  restart(
    node: string,
    { files, life = '1', origin = 'first' }: { files?: Files; life?: string; origin?: string },
  ): void {
    const disk = Object.assign(new Disk(), structuredClone(files ?? this.disks.get(node)!.image()));
    const { head, marks, progress } = disk;
    const stored = head && { stored: { head, marks } };
    this.disks.set(node, disk);
    this.copies.set(
      node,
      new VolumeCopyProtocol({ ...stored, progress, regions: REGIONS, life, origin, nowMs: this.nowMs }),
    );
  }

  /** Makes the node reachable again, over a new link. */
  reconnect(node: string): void {
    this.down.delete(node);
    this.writer.linked(node, this.nowMs);
    this.pump();
  }

  /** Starts a writer on the node, and returns the milliseconds until it serves requests. */
  open(node: string): number {
    const { revision, generation } = this.record;
    this.record = { ...this.record, generation: generation + 1, writer: node, revision: revision! + 1 };
    this.writer = new VolumeWriter({ node, record: this.record, nowMs: this.nowMs });
    for (const one of this.copies.keys()) this.writer.linked(one, this.nowMs);
    this.pump();
    const beganMs = this.nowMs;
    this.pass(2 * VOLUME_WRITER_LEASE_MS, () => this.writer.state === 'serving');
    return this.nowMs - beganMs;
  }

  /** Changes the volume record, as the cluster would. */
  edit(fields: Partial<WriterVolumeRecord>): void {
    this.record = { ...this.record, ...fields, revision: this.record.revision! + 1 };
    this.writer.learn(this.record, this.nowMs);
    this.pump();
  }

  pass(ms: number, isEnough = (): boolean => false): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs && !isEnough();) {
      this.nowMs += VOLUME_WRITER_TICK_MS;
      this.writer.tick(this.nowMs);
      this.pump();
    }
  }

  ask(type: 'write' | 'read' | 'flush', at = 0, bytes: number | number[] = []): VolumeWriterResponse | undefined {
    const request = this.#next++;
    if (type === 'write') this.writer.write(request, at, Uint8Array.from(bytes as number[]), this.nowMs);
    else if (type === 'read') this.writer.read(request, at, bytes as number, this.nowMs);
    else this.writer.flush(request, this.nowMs);
    this.pump();
    return this.answers.get(request);
  }

  states(): string {
    return this.record.copies.map(({ node, state }) => `${node} ${state}`).join(', ');
  }

  areEqual(a: string, b: string): boolean {
    return Buffer.compare(this.disks.get(a)!.data, this.disks.get(b)!.data) === 0;
  }

  pump(): void {
    for (;;) {
      const { messages, answers, change } = this.writer.take();
      if (answers.length > 0) this.beforeAnswer();
      for (const answer of answers) this.answers.set(answer.request, answer);
      if (messages.length === 0 && change === undefined) return;
      for (const { to, message } of messages) if (this.copies.has(to) && !this.down.has(to)) this.#deliver(to, message);
      if (change?.revision === this.record.revision) {
        this.changes += 1;
        this.record = { ...change!.to, revision: change!.revision + 1 };
        this.writer.learn(this.record, this.nowMs);
      }
    }
  }

  #deliver(to: string, message: MessageToVolumeCopy): void {
    const copy = this.copies.get(to)!;
    const disk = this.disks.get(to)!;
    const isPlain = message.type === 'hello' && this.earlier.has(to);
    copy.receive(this.record.writer!, isPlain ? { ...message, wantsProof: false } : message, this.nowMs);
    for (let out = copy.take(); out.messages.length + out.work.length > 0; out = copy.take()) {
      if (out.progress !== undefined) disk.progress = { ...out.progress };
      for (const work of out.work) copy.finished(work.id, disk.do(work), this.nowMs);
      for (const { message: answer } of out.messages) this.writer.receive(to, answer, this.nowMs);
    }
  }
}
