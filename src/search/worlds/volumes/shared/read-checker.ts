/**
 * Checks what programs read from a shared volume: it must match what the file system held at some sufficiently recent
 * time. After an open or a lock, that means no earlier than that call; otherwise it may be up to a second old. Without
 * faults, leases make names and attributes exact.
 */
import { isWriteSyscall, firstMissingSyscallEffect, type SharedVolumeCallChecker } from './call-checker.ts';
import {
  describeSyscall,
  type RecordedSyscall,
  type SharedMountClient,
  type ReportSharedVolumeViolation,
} from './calls.ts';
import { type Ext4Inode, type Ext4Mount, type Ext4Volume, SIM_EXT4_BLOCK_BYTES } from './ext4.ts';
import { REQUEST_LOG_FOLDER } from '#src/volumes/shared/request-log.ts';
import type { SimFolderEntry, SimFuseAttributes } from './kernel.ts';
import { simBlockLabel, simFileLabel } from './system-calls.ts';
import type { FaultTimeline } from './trouble.ts';

/** How long a kernel caches, plus a little for the transit of the response. */
const CACHED_MS = 1020;
/** How long a node may rely on a file server's leases: five seconds, plus the kernel's cache time. */
const LEASED_MS = 5000 + CACHED_MS;

export class SharedVolumeReadChecker {
  readonly #volume: Ext4Volume;
  readonly #trouble: FaultTimeline;
  readonly #calls: SharedVolumeCallChecker;
  readonly #report: ReportSharedVolumeViolation;
  /** The recent writes to each file. */
  readonly #writes = new Map<bigint, { call: RecordedSyscall; first: number }[]>();

  constructor(parts: {
    volume: Ext4Volume;
    trouble: FaultTimeline;
    calls: SharedVolumeCallChecker;
    report: ReportSharedVolumeViolation;
  }) {
    this.#volume = parts.volume;
    this.#trouble = parts.trouble;
    this.#calls = parts.calls;
    this.#report = parts.report;
  }

  writes(call: RecordedSyscall, node: bigint, first: number): void {
    const recent = (this.#writes.get(node) ?? []).filter(
      (write) =>
        write.call.effects.length === 0 || write.call.effects.at(-1)!.change.atMs > call.sinceMs - 2 * CACHED_MS,
    );
    this.#writes.set(node, [...recent, { call, first }]);
  }

  // ── what a node may see ─────────────────────────────────────────────────────────────────────

  /**
   * Returns true if a node may still see this mount's state. A node that has not learned of the new file server keeps
   * using the replaced server if it is still running, or its own cache.
   */
  #maySee(client: SharedMountClient, mount: Ext4Mount, node: bigint, sinceMs: number): boolean {
    if (mount.replacedMs >= sinceMs) return true;
    if (client.hadLeft(mount, sinceMs - CACHED_MS) || sinceMs > mount.unmountedMs + LEASED_MS) return false;
    if (mount.unmountedMs > mount.replacedMs || this.#trouble.wasSilenced(client.node, sinceMs)) return true;
    return this.#volume.mounts.every(
      (later) => later.mountedMs <= mount.mountedMs || later.firstChangedMs(node) >= sinceMs,
    );
  }

  #states({ client }: RecordedSyscall, node: bigint, sinceMs: number): (Ext4Inode | undefined)[] {
    return this.#volume.mounts.flatMap((mount) =>
      this.#maySee(client, mount, node, sinceMs) ? mount.statesSince(node, sinceMs) : [],
    );
  }

  #exactSince(call: RecordedSyscall, isExact = true): number {
    return call.sinceMs - (isExact && call.sinceMs > this.#trouble.settledMs ? 0 : CACHED_MS);
  }

  /**
   * Returns the earliest time whose state a read may return. The read must include writes that other nodes acknowledged
   * before `sinceMs`, even if the file server received them later.
   */
  #withOthersWrites(read: RecordedSyscall, node: bigint, sinceMs: number): number {
    let floorMs = sinceMs;
    for (const { call } of this.#writes.get(node) ?? []) {
      if (call.client === read.client || call.errno !== 0 || call.endMs >= sinceMs) continue;
      if (call.refusals.length > 0 || this.#trouble.wasSilenced(call.client.node, call.startMs)) continue;
      const [first] = call.effects;
      // A node that is cut off trusts its leases for a while, even if their file server has exited.
      if (first === undefined && !this.#trouble.wasSilenced(read.client.node, sinceMs))
        this.#report(
          'coherence',
          `${describeSyscall(read)} has returned before the earlier ${describeSyscall(call)} was applied`,
        );
      else if (first !== undefined && first.change.mount.replacedMs === Infinity)
        floorMs = Math.max(floorMs, first.change.atMs);
    }
    return this.#trouble.wasSilenced(read.client.node, sinceMs) ? sinceMs : floorMs;
  }

  /** Checks that `holds` was true of the file at some sufficiently recent time. */
  saw(call: RecordedSyscall, node: bigint, what: string, holds: (inode: Ext4Inode) => boolean): void {
    this.#expect(call, node, this.#exactSince(call), what, holds);
  }

  /** Checks a size returned by a request that always reaches the file server. */
  sawSize(call: RecordedSyscall, node: bigint, holds: (size: number) => boolean): void {
    const sinceMs = this.#withOthersWrites(call, node, this.#exactSince(call));
    this.#expect(call, node, sinceMs, 'a size', ({ data }) => holds(data.length));
  }

  #expect(
    call: RecordedSyscall,
    node: bigint,
    sinceMs: number,
    what: string,
    holds: (inode: Ext4Inode) => boolean,
  ): void {
    if (!this.#states(call, node, sinceMs).some((inode) => inode !== undefined && holds(inode)))
      this.#report(
        'coherence',
        `${describeSyscall(call)} has seen ${what}, which ${simFileLabel(node)} has not had since ${sinceMs.toFixed(2)} ms`,
      );
  }

  // ── names and attributes ────────────────────────────────────────────────────────────────────

  lookedUp(call: RecordedSyscall, folder: bigint, name: string, node: bigint | undefined): void {
    const sinceMs = this.#exactSince(call, call.client.kernel.hasEpochs);
    if (node === undefined && this.#states(call, folder, sinceMs).includes(undefined)) return;
    const what = node === undefined ? `no ${name}` : `${name} as ${simFileLabel(node)}`;
    this.#expect(call, folder, sinceMs, what, ({ names }) => names.get(name)?.node === node);
  }

  statted(call: RecordedSyscall, node: bigint, seen: SimFuseAttributes): void {
    const sinceMs = this.#withOthersWrites(call, node, this.#exactSince(call));
    const isSame = (inode: Ext4Inode): boolean =>
      seen.inode === Number(node & 0xffffffffn) &&
      seen.size === inode.data.length &&
      seen.blocks === Math.ceil(seen.size / 512) &&
      (['mode', 'links', 'uid', 'gid', 'accessedNs', 'modifiedNs', 'changedNs'] as const).every(
        (field) => seen[field] === inode[field],
      );
    // A deleted file is not checked: a node that has it open keeps showing its attributes from before the deletion,
    // apart from the removed link.
    if (this.#states(call, node, sinceMs).includes(undefined)) return;
    this.#expect(call, node, sinceMs, JSON.stringify(seen), isSame);
  }

  /** Checks a listing. A name that does not move during the listing must appear exactly once. */
  listed(call: RecordedSyscall, folder: bigint, listing: readonly SimFolderEntry[]): void {
    const listed = listing.filter(({ name }) => name !== '.' && name !== '..');
    for (const { name, inode } of listed)
      this.saw(
        call,
        folder,
        `${name} in its listing`,
        ({ names }) => Number((names.get(name)?.node ?? 0n) & 0xffffffffn) === inode,
      );
    const [last, ...others] = this.#states(call, folder, this.#exactSince(call));
    for (const [name, { place }] of last?.names ?? []) {
      const count = listed.filter((one) => one.name === name).length;
      const expected = name === REQUEST_LOG_FOLDER ? 0 : 1;
      if (count !== expected && others.every((state) => state?.names.get(name)?.place === place))
        this.#report('coherence', `${describeSyscall(call)} has listed ${name} ${count} times`);
    }
  }

  // ── content ─────────────────────────────────────────────────────────────────────────────────

  /** Checks a read. `freshMs` is the time at which the file was opened or last locked. */
  read(
    call: RecordedSyscall,
    { node, freshMs, openedMs }: { node: bigint; freshMs: number; openedMs: number },
    range: { first: number; count: number },
    blocks: readonly Buffer[],
  ): void {
    const sinceMs = this.#withOthersWrites(
      call,
      node,
      Math.min(call.sinceMs, Math.max(freshMs, call.sinceMs - CACHED_MS)),
    );
    const own = (this.#writes.get(node) ?? []).filter((write) => write.call.client === call.client);
    const states = this.#states(call, node, sinceMs);
    // The file was lost with its file server, and only the kernel's cached pages remain.
    if (states.includes(undefined)) return;
    // The kernel keeps pages of lost writes until the next open, if the size and the time of the file have survived.
    const lost = this.#volume.mounts.flatMap((mount) =>
      mount.replacedMs < Infinity && !call.client.hadLeft(mount, openedMs) ? mount.statesSince(node, 0) : [],
    );
    for (const [index, block] of blocks.entries()) {
      const at = range.first + index;
      if (this.#isOwnAndUnapplied(call, block, sinceMs)) continue;
      const last = own.findLast(
        ({ call: write, first }) =>
          write.errno === 0 && write.endMs < call.startMs && at >= first && at < first + write.must.length,
      );
      const what = `${simBlockLabel(block, 0)} in block ${at}`;
      const isThere = ({ data }: Ext4Inode): boolean =>
        data.length > at * SIM_EXT4_BLOCK_BYTES &&
        block.compare(data, at * SIM_EXT4_BLOCK_BYTES, (at + 1) * SIM_EXT4_BLOCK_BYTES) === 0;
      if (lost.some((inode) => inode !== undefined && isThere(inode))) continue;
      const ownMs = last?.call.effects[0]?.change.atMs ?? 0;
      if (ownMs > sinceMs && last!.call.effects[0]!.change.mount.replacedMs === Infinity)
        this.#expect(call, node, ownMs, what, isThere);
      else if (!states.some((inode) => isThere(inode!))) this.#expect(call, node, sinceMs, what, isThere);
    }
    const end = (range.first + blocks.length) * SIM_EXT4_BLOCK_BYTES;
    if (blocks.length < range.count)
      this.#expect(call, node, sinceMs, `the end of the file at ${end}`, ({ data }) => data.length <= end);
  }

  /** Returns true for a program's own write that the kernel shows before the file server has received it. */
  #isOwnAndUnapplied(read: RecordedSyscall, block: Buffer, sinceMs: number): boolean {
    const write = this.#calls.calls.get(block.readUInt32LE(0));
    if (write?.client !== read.client || !isWriteSyscall(write)) return false;
    return write.endMs >= sinceMs || firstMissingSyscallEffect(write, () => true) !== undefined;
  }
}
