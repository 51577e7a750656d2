/**
 * How a writer starts: it completes a handshake with all in-sync copies, resyncs what the last writer may have left
 * different, and then serves.
 */
import type { Core, Peer } from './core.ts';
import { firstMark, type Welcome } from './messages.ts';
import { end, release } from './operations.ts';
import { beginMark } from './marks-and-resync.ts';
import { greet, beat, mayLackAll } from './copies.ts';
import { afterTakeover, expectedOf, isInStep, newestCopy } from './proof.ts';

/** The marks of this generation are in use already: the record is older than the copies, as after a restore of the cluster. */
const isNewer = (core: Core, { welcome }: Peer): boolean => {
  const first = firstMark(core.record.generation);
  return welcome!.even >= first || welcome!.marks.some((mark) => mark >= first);
};

export class Takeover {
  readonly #core: Core;
  /** Before this time another writer may still believe that it is the only one. */
  #serveMs = 0;
  /** Copies may have marks of this writer. */
  #hasResynced = false;

  constructor(core: Core) {
    this.#core = core;
  }

  welcomed(peer: Peer, welcome: Welcome, nowMs: number): void {
    const core = this.#core;
    peer.expected = expectedOf(welcome);
    if (core.state === 'greeting') {
      this.#serveMs = Math.max(this.#serveMs, nowMs + core.safe.waitMs(welcome.busyMs));
      beat(core, peer, nowMs);
      core.isDue = true;
    } else if (peer.isWhole) this.restart(nowMs);
  }

  /** A copy connected or disconnected during the takeover. New sessions are used, since writes in flight must finish first. */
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
    for (const peer of core.peers.values()) if (peer.isWhole) greet(core, peer, nowMs);
  }

  /** The next step, unless it has to wait. */
  step(nowMs: number): void {
    if (this.#core.state === 'greeting') this.#resync();
    if (this.#core.state === 'evening') this.#serve(nowMs);
  }

  /** When all in-sync copies have answered. */
  #resync(): void {
    const core = this.#core;
    const whole = [...core.peers.values()].filter(({ isWhole }) => isWhole);
    if (whole.length === 0 || whole.some(({ link }) => link !== 'here')) return;
    const empty = whole.filter((peer) => mayLackAll(core, peer));
    if (empty.length === whole.length) {
      end(core, 'empty');
      return;
    }
    if (empty.length > 0) {
      // They are marked as behind first, and filled while the volume is in use.
      for (const peer of empty) peer.trouble = 'lost';
      return;
    }
    if (!this.#hasResynced && whole.some((peer) => isNewer(core, peer))) {
      end(core, 'replaced');
      return;
    }
    const source = newestCopy(whole, core.node);
    const unproven = whole.filter(
      (peer) => peer !== source && !core.safe.isProven(isInStep(peer.welcome!, source.welcome!)),
    );
    for (const peer of unproven) {
      peer.trouble = 'lost';
      peer.isUnproven = true;
    }
    // The record must be corrected before the source gets a new mark, which would hide that it was rolled back.
    const isRecordRight = core.record.copies.every((copy) => afterTakeover(copy, source.welcome!) === copy);
    if (whole.some(({ trouble }) => trouble === 'lost') || !isRecordRight) return;
    this.#hasResynced = true;
    core.state = 'evening';
    core.isDue = true;
    // A record from an older backup may call a copy in sync that has missed writes since; these are newer than its `even`
    // mark.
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
    if (core.syncedMark < firstMark(core.record.generation)) beginMark(core, nowMs);
    else if (nowMs >= this.#serveMs) {
      core.state = 'serving';
      for (const peer of peers) if (!peer.isWhole) greet(core, peer, nowMs);
      release(core, nowMs);
    }
  }
}
