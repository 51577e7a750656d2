/** Test fixture: the writer of a volume and its copies, run step by step on fake disks that respond immediately. */
import { hashSimBlock } from '#src/search/worlds/volumes/process/files.ts';
import {
  BLOCK_STATE,
  createBlockChecksums,
  decodeBlockChecksums,
  encodeBlockChecksums,
} from '#src/volumes/replication/block-checksums.ts';
import {
  type VolumeCopyDiskOperation,
  type VolumeCopyHeader,
  type VolumeCopyProgress,
  VolumeCopyProtocol,
} from '#src/volumes/replication/copy.ts';
import {
  type DiskError,
  type MessageToVolumeCopy,
  VOLUME_BLOCK_BYTES,
  VOLUME_REGION_BYTES,
  type VolumeDiskResult,
  VOLUME_WRITER_LEASE_MS,
  VOLUME_WRITER_TICK_MS,
} from '#src/volumes/replication/messages.ts';
import { VolumeWriter, type VolumeWriterResponse, type WriterVolumeRecord } from '#src/volumes/replication/writer.ts';

export const REGIONS = 8;

const blocksOf = (at: number, length: number): number[] => {
  const first = Math.floor(at / VOLUME_BLOCK_BYTES);
  return Array.from({ length: Math.ceil((at + length) / VOLUME_BLOCK_BYTES) - first }, (_, index) => first + index);
};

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
  /** While it is set, syncs wait in it until `Volume.finishSyncs`. */
  heldSyncs: VolumeCopyDiskOperation[] | undefined;

  /** The blocks that have no checksum, and those that fail theirs, with the hash that they should have. */
  readonly unverified = new Set<number>();
  readonly damaged = new Map<number, bigint>();
  readonly lost = new Set<number>();

  do(work: VolumeCopyDiskOperation): VolumeDiskResult {
    this.work.push(work);
    const error = this.refuse(work);
    if (error !== undefined) return { error };
    if (work.type === 'write' || work.type === 'zero') {
      const data = work.type === 'write' ? work.data : new Uint8Array(work.length);
      this.data.set(data, work.at);
      for (const block of data.length < VOLUME_BLOCK_BYTES ? [] : blocksOf(work.at, data.length)) {
        for (const blocks of [this.unverified, this.damaged, this.lost]) blocks.delete(block);
        if (work.type === 'zero' && work.isLost === true) this.lost.add(block);
      }
    } else if (work.type === 'writeMarks') {
      this.head = work.head;
      for (const [region, mark] of work.marks) this.marks[region] = mark;
    } else if (work.type === 'adopt') {
      for (const [index, state] of decodeBlockChecksums(work.data).states.entries())
        if (state === BLOCK_STATE.verified) this.unverified.delete(work.at / VOLUME_BLOCK_BYTES + index);
    } else if (work.type === 'checksums') return { data: this.#checksums(work) };
    if (work.type !== 'read') return {};
    const blocks = blocksOf(work.at, work.length);
    if (blocks.some((block) => this.damaged.has(block) || this.lost.has(block))) return { error: 'damaged' };
    const isUnverified = blocks.some((block) => this.unverified.has(block));
    return { data: this.data.slice(work.at, work.at + work.length), isUnverified };
  }

  /** Changes a byte, so that its block fails its checksum. */
  rot(at: number): void {
    const block = Math.floor(at / VOLUME_BLOCK_BYTES);
    this.damaged.set(block, this.#hashOf(block));
    this.data[at]! ^= 0xff;
  }

  #hashOf(block: number): bigint {
    return hashSimBlock(this.data.subarray(block * VOLUME_BLOCK_BYTES, (block + 1) * VOLUME_BLOCK_BYTES));
  }

  #checksums({ at, length, isQuick }: { at: number; length: number; isQuick: boolean }): Uint8Array {
    const blocks = blocksOf(at, length);
    const checksums = createBlockChecksums(blocks.length);
    for (const [index, block] of blocks.entries()) {
      checksums.hashes[index] = this.damaged.get(block) ?? this.#hashOf(block);
      if (this.damaged.has(block) && !isQuick) checksums.states[index] = BLOCK_STATE.damaged;
      if (this.unverified.has(block)) checksums.states[index] = BLOCK_STATE.unverified;
      if (this.lost.has(block)) checksums.states[index] = BLOCK_STATE.lost;
    }
    return encodeBlockChecksums(checksums);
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
  readonly abandoned: number[] = [];
  changes = 0;
  /** While true, changes of the record get no answer. */
  isClusterAway = false;
  #next = 1;

  constructor(...nodes: string[]) {
    const copies = nodes.map((node) => ({ node, state: 'whole' as const }));
    this.record = { bytes: REGIONS * VOLUME_REGION_BYTES, generation: 0, copies, revision: 1 };
    for (const node of nodes) this.add(node);
  }

  add(node: string): void {
    this.disks.set(node, new Disk());
    this.copies.set(
      node,
      new VolumeCopyProtocol({ regions: REGIONS, bootId: '1', origin: 'first', nowMs: this.nowMs }),
    );
  }

  /**
   * Restarts the node's process, with the given files or with its own. A different `bootId` means that the machine has
   * rebooted.
   */
  restart(
    node: string,
    { files, bootId = '1', origin = 'first' }: { files?: Files; bootId?: string; origin?: string },
  ): void {
    const disk = Object.assign(new Disk(), structuredClone(files ?? this.disks.get(node)!.image()));
    const { head, marks, progress } = disk;
    const stored = head && { stored: { head, marks } };
    this.disks.set(node, disk);
    this.copies.set(
      node,
      new VolumeCopyProtocol({ ...stored, progress, regions: REGIONS, bootId, origin, nowMs: this.nowMs }),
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
      const { messages, answers, abandoned, change } = this.writer.take();
      this.abandoned.push(...abandoned);
      if (answers.length > 0) this.beforeAnswer();
      for (const answer of answers) this.answers.set(answer.request, answer);
      if (messages.length === 0 && change === undefined) return;
      for (const { to, message } of messages) if (this.copies.has(to) && !this.down.has(to)) this.#deliver(to, message);
      if (change?.revision === this.record.revision && !this.isClusterAway) {
        this.changes += 1;
        this.record = { ...change!.to, revision: change!.revision + 1 };
        this.writer.learn(this.record, this.nowMs);
      }
    }
  }

  #deliver(to: string, message: MessageToVolumeCopy): void {
    const copy = this.copies.get(to)!;
    const isPlain = message.type === 'hello' && this.earlier.has(to);
    copy.receive(this.record.writer!, isPlain ? { ...message, wantsProof: false } : message, this.nowMs);
    this.#runCopy(to);
  }

  /** Lets the node's disk finish the syncs that it holds. It holds the next ones too. */
  finishSyncs(node: string): void {
    const disk = this.disks.get(node)!;
    for (const work of disk.heldSyncs!.splice(0)) this.copies.get(node)!.finished(work.id, disk.do(work), this.nowMs);
    this.#runCopy(node);
    this.pump();
  }

  #runCopy(to: string): void {
    const copy = this.copies.get(to)!;
    const disk = this.disks.get(to)!;
    for (let out = copy.take(); out.messages.length + out.work.length > 0; out = copy.take()) {
      if (out.progress !== undefined) disk.progress = { ...out.progress };
      for (const work of out.work)
        if (work.type === 'sync' && disk.heldSyncs !== undefined) disk.heldSyncs.push(work);
        else copy.finished(work.id, disk.do(work), this.nowMs);
      for (const { message: answer } of out.messages) this.writer.receive(to, answer, this.nowMs);
    }
  }
}
