/**
 * The takeover with which a writer starts. It completes a handshake with all in-sync copies, resyncs what the last
 * writer may have left different, and then serves.
 *
 * Two things must hold before the first request is served. First, all in-sync copies are equal. Writes that were in
 * flight when the last writer stopped may have reached only some copies, so every region marked since the lowest `even`
 * mark is copied from the newest copy. Otherwise reads would depend on which copy responds. Second, every lease of an
 * earlier writer has expired. Otherwise that writer could still return old data while this one accepts new writes.
 */
import type { VolumeCopyPeer, VolumeWriterCore } from './core.ts';
import { firstSyncMarkOfGeneration, type VolumeCopyHandshake } from './messages.ts';
import { startUnblockedVolumeOperations, stopVolumeWriter } from './operations.ts';
import { beginVolumeSyncMark } from './marks-and-resync.ts';
import { sendHelloToCopy, sendCopyHeartbeat, volumeCopyMayHaveLostData } from './copies.ts';
import {
  copyEntryAfterTakeover,
  expectedCopyStateFromHandshake,
  isCopyInStepWithSource,
  newestVolumeCopy,
} from './proof.ts';

/**
 * Whether a copy already has marks of this writer's generation. If so, the volume record is older than the copies, as
 * after a restore of the cluster.
 */
const isNewer = (core: VolumeWriterCore, { welcome }: VolumeCopyPeer): boolean => {
  const first = firstSyncMarkOfGeneration(core.record.generation);
  return welcome!.even >= first || welcome!.marks.some((mark) => mark >= first);
};

export class VolumeWriterTakeover {
  readonly #core: VolumeWriterCore;
  /**
   * The earliest time at which this writer may serve requests. Until then, an earlier writer may still believe that it
   * is the only writer.
   */
  #serveMs = 0;
  /** Whether a resync has begun, so that copies may already have marks of this writer. */
  #hasResynced = false;

  constructor(core: VolumeWriterCore) {
    this.#core = core;
  }

  welcomed(peer: VolumeCopyPeer, welcome: VolumeCopyHandshake, nowMs: number): void {
    const core = this.#core;
    peer.expected = expectedCopyStateFromHandshake(welcome);
    if (core.state === 'greeting') {
      this.#serveMs = Math.max(this.#serveMs, nowMs + core.safe.waitMs(welcome.busyMs));
      sendCopyHeartbeat(core, peer, nowMs);
      core.isDue = true;
    } else if (peer.isWhole) this.restart(nowMs);
  }

  /**
   * Restarts the takeover after a copy connected or disconnected. New sessions are used, because writes in flight must
   * finish first.
   */
  restart(nowMs: number): void {
    const core = this.#core;
    core.state = 'greeting';
    core.operations.clear();
    core.behindWrites = [];
    core.held = core.held.filter(({ type }) => type !== 'fill');
    core.filling.clear();
    core.markPhase = undefined;
    if (core.pendingSnapshot !== undefined)
      core.pendingSnapshot = { ...core.pendingSnapshot, nodes: [], hasBegun: false };
    for (const peer of core.peers.values()) if (peer.isWhole) sendHelloToCopy(core, peer, nowMs);
  }

  /** Advances the takeover by one step, unless it still has to wait. */
  step(nowMs: number): void {
    if (this.#core.state === 'greeting') this.#resync();
    if (this.#core.state === 'evening') this.#serve(nowMs);
  }

  /** Chooses the source copy and starts the resync, once all in-sync copies have responded. */
  #resync(): void {
    const core = this.#core;
    const whole = [...core.peers.values()].filter(({ isWhole }) => isWhole);
    if (whole.length === 0 || whole.some(({ link }) => link !== 'here')) return;
    const empty = whole.filter((peer) => volumeCopyMayHaveLostData(core, peer));
    if (empty.length === whole.length) {
      stopVolumeWriter(core, 'empty');
      return;
    }
    if (empty.length > 0) {
      // Empty copies are marked as behind first, and resynced while the volume is in use.
      for (const peer of empty) peer.trouble = 'lost';
      return;
    }
    if (!this.#hasResynced && whole.some((peer) => isNewer(core, peer))) {
      stopVolumeWriter(core, 'replaced');
      return;
    }
    const source = newestVolumeCopy(whole, core.node);
    const unproven = whole.filter(
      (peer) => peer !== source && !core.safe.isProven(isCopyInStepWithSource(peer.welcome!, source.welcome!)),
    );
    for (const peer of unproven) {
      peer.trouble = 'lost';
      peer.isUnproven = true;
    }
    // The volume record must be corrected before the source copy gets a new mark, which would hide that the source was
    // rolled back.
    const isRecordRight = core.record.copies.every((copy) => copyEntryAfterTakeover(copy, source.welcome!) === copy);
    if (whole.some(({ trouble }) => trouble === 'lost') || !isRecordRight) return;
    this.#hasResynced = true;
    core.state = 'evening';
    core.isDue = true;
    // Resync from the lowest in-sync watermark (`even`). A volume record from an older backup may list a copy as in
    // sync although it has missed writes since, and those writes are newer than that copy's watermark.
    core.syncedMark = Math.min(...whole.map(({ welcome }) => welcome!.even));
    core.durableMark = core.syncedMark;
    const regions: number[] = [];
    for (let region = 0; region < core.marks.length; region += 1) {
      for (const { welcome } of whole) core.marks[region] = Math.max(core.marks[region]!, welcome!.marks[region] ?? 0);
      if (core.marks[region]! >= core.syncedMark && core.marks[region]! > 0) regions.push(region);
    }
    for (const peer of whole) peer.todo = new Set(peer === source ? [] : core.safe.toResync(regions));
  }

  #serve(nowMs: number): void {
    const core = this.#core;
    if (core.markPhase !== undefined) return;
    const peers = [...core.peers.values()];
    if (peers.some(({ isWhole, todo }) => isWhole && todo!.size > 0)) return;
    if (core.syncedMark < firstSyncMarkOfGeneration(core.record.generation)) beginVolumeSyncMark(core, nowMs);
    else if (nowMs >= this.#serveMs) {
      core.state = 'serving';
      for (const peer of peers) if (!peer.isWhole) sendHelloToCopy(core, peer, nowMs);
      startUnblockedVolumeOperations(core, nowMs);
    }
  }
}
