/**
 * The volume of world.ts with the cluster around it: nodes compare their copies with the record and report, the leader
 * corrects the record, and the record may be rolled back. All decisions are made by the real code
 * (src/volumes/records); moving files is simulated here.
 * Read next: operator.ts (the operator's actions), histories.ts (the invariants).
 */
import type { VolumeRecord, VolumeView } from '#src/volumes/record.ts';
import { correctVolumeRecord } from '#src/volumes/records/audit.ts';
import {
  auditVolumeRecord,
  isVolumeFromBeforeRestore,
  isCopyWithinLineage,
  type VolumeCopyMetadata,
} from '#src/volumes/records/lineage.ts';
import type { NodeStorageReport } from '#src/volumes/records/messages.ts';
import { replaceLostVolumeCopies, type VolumeCopyCandidateNode } from '#src/volumes/records/placement.ts';
import { reportedCopyMetadata, buildVolumeView, type NodeStorageReports } from '#src/volumes/records/reports.ts';
import type { VolumeSafeguards } from '#src/volumes/replication/safeguards.ts';
import type { Prng } from '../random.ts';
import type { SimVolumeCopyDisk } from './disk.ts';
import { SimVolume } from './world.ts';

export const OPERATOR_SIM_VOLUME_ID = 'pvc-1';
const NODE_MS = 400;
const LEADER_MS = 2000;
/**
 * The time after which a volume copy that no volume record lists is forgotten. It is shorter than in a real node, and
 * omits the day for which a removed copy is retained.
 */
const FORGOTTEN_MS = 5000;

/** The folder of a volume copy. */
export interface SimVolumeCopyFolder {
  disk: SimVolumeCopyDisk;
  bytes: number;
  label?: Pick<VolumeCopyMetadata, 'cluster' | 'lineage'>;
}

interface Holder {
  own: SimVolumeCopyFolder;
  setAside: Map<string, SimVolumeCopyFolder>;
  /** The node's cached volume record. This field and those below are in the memory of its process. */
  record?: VolumeRecord | undefined;
  /** The epoch in which writers may use the copy; undefined if no writer may use it. */
  admitted?: string | undefined;
  hasDropped?: boolean;
  unnamedMs?: number | undefined;
  room?: NodeStorageReport | undefined;
}

export class OperatorSimVolume extends SimVolume {
  declare record: VolumeRecord;
  cluster = 'cluster-0';
  readonly holders = new Map<string, Holder>();
  /** Nodes that were removed from the cluster. */
  readonly gone = new Set<string>();
  readonly #safe: VolumeSafeguards;
  readonly #prng: Prng;
  #names = 0;

  constructor(options: {
    prng: Prng;
    record: VolumeRecord;
    nodes: string[];
    regions: number;
    safeguards: VolumeSafeguards;
  }) {
    super(options);
    this.#safe = options.safeguards;
    this.#prng = options.prng.fork('operated');
    for (const [name, { disk }] of this.nodes) {
      this.holders.set(name, { own: { disk, bytes: 0 }, setAside: new Map() });
      this.#every(NODE_MS, () => this.#compare(name));
    }
    this.#every(LEADER_MS, () => this.#lead());
  }

  #every(ms: number, work: () => void): void {
    this.world.after(ms / 2 + this.#prng.below(ms), () => {
      work();
      this.#every(ms, work);
    });
  }

  override stop(name: string, how: 'process' | 'power'): void {
    super.stop(name, how);
    const { own, setAside } = this.holders.get(name)!;
    this.holders.set(name, { own, setAside });
  }

  // ── a node (src/volumes/process/own-copies.ts) ──────────────────────────────────────────────

  protected override admits(name: string, generation: number): boolean {
    const holder = this.holders.get(name)!;
    const { record, admitted } = holder;
    const isAdmitted =
      admitted !== undefined && generation <= record!.generation && generation > (record!.lineage?.generation ?? -1);
    holder.hasDropped ||= !isAdmitted;
    return isAdmitted;
  }

  protected override isAbandoned(record: VolumeRecord): boolean {
    return isVolumeFromBeforeRestore(record, this.cluster);
  }

  #compare(name: string): void {
    const node = this.nodes.get(name)!;
    if (node.process === undefined || !node.hasCluster) return;
    const { record } = this;
    const holder = this.holders.get(name)!;
    const copy = record.copies.find((one) => one.node === name);
    const epoch = record.lineage?.epoch ?? '';
    holder.record = record;
    if (this.isAbandoned(record) || holder.admitted !== epoch) holder.admitted = undefined;
    for (const one of record.discarded ?? []) if (one.node === name) holder.setAside.delete(one.name);
    const isSafe = (): boolean => isCopyWithinLineage(this.#factsOf(name), record, name, this.#safe);
    if (copy !== undefined) holder.unnamedMs = undefined;
    if (this.isAbandoned(record)) this.#report(name, record);
    else if (copy === undefined) {
      holder.unnamedMs ??= this.world.nowMs();
      const isOver = this.world.nowMs() - holder.unnamedMs >= FORGOTTEN_MS && holder.own.disk.stored !== undefined;
      if (isOver) this.replace(name, { isSetAside: !isSafe() });
      else this.#report(name, record);
    } else if (holder.setAside.has(copy.from ?? '')) this.replace(name, { isSetAside: true, from: copy.from! });
    else if (holder.admitted === undefined && !isSafe()) this.replace(name, { isSetAside: true });
    else {
      holder.own.label = { cluster: record.cluster, lineage: record.lineage };
      holder.own.bytes = Math.max(holder.own.bytes, record.bytes);
      holder.admitted = epoch;
      // Reset the links, so that the writer repeats its handshake.
      if (holder.hasDropped === true) this.resetLinks(name);
      holder.hasDropped = false;
      this.#report(name, record);
    }
  }

  /** Replaces the node's files for the volume, with new files or with those set aside under the name `from`. */
  replace(name: string, { isSetAside, from }: { isSetAside: boolean; from?: string }): void {
    const node = this.nodes.get(name)!;
    const wasRunning = node.process !== undefined;
    this.stop(name, 'process');
    const holder = this.holders.get(name)!;
    this.log(`the copy on ${name} is ${isSetAside ? 'set aside' : 'deleted'}`);
    if (isSetAside && (holder.own.disk.stored?.head.even ?? 0) > 0)
      holder.setAside.set(`copy-${this.#names++}`, holder.own);
    holder.own = holder.setAside.get(from ?? '') ?? { disk: this.newDisk(name), bytes: 0 };
    holder.setAside.delete(from ?? '');
    node.disk = holder.own.disk;
    if (wasRunning) this.start(name);
  }

  #factsOf(name: string): VolumeCopyMetadata {
    const { generation, even } = this.nodes.get(name)!.process!.copy.head;
    return { ...factsIn(this.holders.get(name)!.own), generation, even };
  }

  #report(name: string, record: VolumeRecord): void {
    const holder = this.holders.get(name)!;
    const setAside = [...holder.setAside].map(([key, stored]) => ({
      name: key,
      writtenAt: key,
      usedBytes: 0,
      facts: factsIn(stored),
    }));
    const isNamed = record.copies.some(({ node }) => node === name);
    const state = { copy: this.#factsOf(name), setAside, ...(isNamed && { revision: record.revision! }) };
    holder.room = { freeBytes: Infinity, reportsCopies: true, states: { [OPERATOR_SIM_VOLUME_ID]: state } };
  }

  // ── the leader (src/volumes/records/audit.ts, keeper.ts) ────────────────────────────────────

  get rooms(): NodeStorageReports {
    const answering = [...this.nodes.values()].filter(({ process, hasCluster }) => process !== undefined && hasCluster);
    const unreported: NodeStorageReport = { freeBytes: Infinity, reportsCopies: true, states: {} };
    return new Map(answering.map(({ name }) => [name, this.holders.get(name)!.room ?? unreported]));
  }

  get places(): VolumeCopyCandidateNode[] {
    return [...this.rooms.keys()].map((node) => ({ node, freeBytes: 2 ** 40 }));
  }

  /** The view that `kontiki volume` shows. */
  get view(): VolumeView {
    return buildVolumeView(this.record, this.rooms, this.cluster, this.#safe);
  }

  /** Stores the new volume record if it differs from the current record. */
  put(to: VolumeRecord | undefined): void {
    if (to !== undefined && JSON.stringify(to) !== JSON.stringify(this.record)) this.change(this.record.revision!, to);
  }

  correct(): void {
    this.put(correctVolumeRecord(this.record, this.rooms, this.cluster, this.#safe));
  }

  #lead(): void {
    const { rooms } = this;
    const isAwaited = this.record.copies.some(({ node }) => !rooms.has(node) && !this.gone.has(node));
    if (!isAwaited || !this.isAbandoned(this.record)) this.correct();
    if (this.isAbandoned(this.record)) return;
    const record = auditVolumeRecord(this.record, reportedCopyMetadata(this.record, rooms), this.#safe);
    const awayMs = (node: string): number => (this.gone.has(node) ? Infinity : rooms.has(node) ? 0 : 1);
    const copies = replaceLostVolumeCopies(record, { awayMs, places: this.places });
    if (copies !== undefined) this.put({ ...record, copies });
  }

  /** Simulates `kontiki recover` or `kontiki snapshot restore`: a new cluster starts from this record. */
  restore(record: VolumeRecord): void {
    this.cluster = `cluster-${this.record.revision}`;
    this.log(`the cluster goes back to the record ${record.revision}`);
    this.change(this.record.revision!, record);
  }
}

function factsIn({ disk, bytes, label }: SimVolumeCopyFolder): VolumeCopyMetadata {
  const { generation = 0, even = 0 } = disk.stored?.head ?? {};
  return { ...label, bytes, generation, even, cuts: disk.cutNames };
}
