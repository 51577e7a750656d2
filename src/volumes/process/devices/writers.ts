/**
 * The writers of this node. It claims each volume in its record, connects its writer to the copies, and ends it.
 * Read next: served-volume.ts (a single writer), writer-devices.ts (its block device and file system).
 */
import { createLoop, pause, type PeriodicLoop } from '#src/base/loop.ts';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { PodFence } from '#src/volumes/fencing/pod-fence.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { VOLUME_WRITER_TICK_MS } from '#src/volumes/replication/messages.ts';
import type { VolumeLinks } from '../links/links.ts';
import type { NodeVolumeCopies } from '../copies/own-copies.ts';
import { ServedVolume } from './served-volume.ts';
import type { VolumeProcessServices } from '../services.ts';

/**
 * The timeout for a closing writer to notify the volume's copies. After that, the copies detect the writer's absence by
 * themselves.
 */
export const VOLUME_WRITER_CLOSE_TIMEOUT_MS = 5000;

export interface WrittenVolume {
  volume: ServedVolume;
  /** The loop device, or undefined while it is being set up. */
  device?: string;
  /** The size to which the device and its file system were grown. Unknown after a handover. */
  grownBytes?: number;
  /**
   * True if the volume was inherited and has not been probed yet. Requests may have failed under the previous process.
   */
  isUnprobed?: boolean;
}

export interface VolumeWritersHost extends Pick<
  VolumeProcessServices,
  'clock' | 'kernel' | 'node' | 'records' | 'log'
> {
  copies: Pick<NodeVolumeCopies, 'open'>;
  links: Pick<VolumeLinks, 'isOpen' | 'send'>;
  fence: Pick<PodFence, 'hasPods' | 'update'>;
  wantLinks(): void;
  /** Called when a writer has stopped without being closed. */
  failed(volume: ServedVolume, reason: string): void;
  /** Called when the state of a volume has changed. `busy` is called instead if writes caused the change. */
  changed(): void;
  busy(): void;
}

export class VolumeWriters {
  readonly served = new Map<string, WrittenVolume>();
  readonly #host: VolumeWritersHost;
  readonly #ticking: PeriodicLoop;
  #doing = '';

  constructor(host: VolumeWritersHost) {
    this.#host = host;
    this.#ticking = createLoop({ clock: host.clock, pauseMs: VOLUME_WRITER_TICK_MS, run: () => this.#tick() });
  }

  stopTimer(): void {
    this.#ticking.stop();
  }

  /** Whether the volume has a writer here that has not stopped. */
  isWriting(id: string): boolean {
    return this.served.get(id)?.volume.hasEnded === false;
  }

  /** Records this node as the volume's writer, under a new generation. */
  async claim(id: string, isUsed: boolean, isLent = false): Promise<VolumeRecord> {
    const record = await this.#host.records.change(id, ({ isLent: wasLent, ...now }) => {
      if (now.writer !== undefined && now.writer !== this.#host.node() && wasLent !== true && now.shared !== true)
        throw new KontikiError('VOLUME_IN_USE', `the volume ${id} is written by the node ${now.writer}`, 'later');
      if (now.source !== undefined && !isLent)
        throw new KontikiError('VOLUME_UNFILLED', `the volume ${id} does not have all of its content yet`, 'later');
      const claimed = { ...now, generation: now.generation + 1, writer: this.#host.node() };
      return { ...claimed, ...(isUsed && { formatted: true }), ...(isLent && { isLent }) };
    });
    // The response is the newest record, which may already include later changes.
    if (record.writer === this.#host.node()) return record;
    throw new KontikiError('VOLUME_IN_USE', `another node has just claimed the volume ${id}`, 'later');
  }

  whoIsSilent({ id, copies }: VolumeRecord): string {
    return copies
      .filter(
        ({ node, state }) => state === 'whole' && node !== this.#host.node() && !this.#host.links.isOpen(node, id),
      )
      .map(({ node }) => `no link to ${node}`)
      .join(', ');
  }

  /** Starts the writer of a volume that this node has claimed. `descriptor` is its mounted FUSE file. */
  begin(descriptor: number, record: VolumeRecord): ServedVolume {
    const { id } = record;
    assert(!this.served.has(id), 'invariant: a node has one writer of %', id);
    const newest = this.#host.records.get(id) ?? record;
    // Another node may have claimed the volume since this one did.
    const isReplaced = newest.writer !== record.writer || newest.generation !== record.generation;
    const volume = new ServedVolume(descriptor, {
      clock: this.#host.clock,
      kernel: this.#host.kernel,
      node: this.#host.node(),
      record: isReplaced ? record : newest,
      send: (to, message) => {
        if (to === this.#host.node())
          this.#host.copies.open.get(id)?.receive(to, message, (answer) => volume.receive(to, answer));
        else this.#host.links.send(to, id, message);
      },
      hurry: () => this.#host.copies.open.get(id)?.hurry(),
      hasPods: () => this.#host.fence.hasPods(id),
      change: (revision, to) => {
        // A copy that becomes in sync may have granted a shorter lease than the others, which the watchdog must know first.
        this.#host.fence.update();
        this.#host.records
          .ask({ change: { id, revision, to } })
          .catch((error: unknown) =>
            this.#host.log(
              `failed to save the replication state of volume ${id} in the cluster: ${errorMessageOf(error)}`,
            ),
          );
      },
      ended: (reason) => {
        this.#host.fence.update();
        if (reason !== 'closed') this.#host.failed(volume, reason);
      },
    });
    this.served.set(id, { volume });
    if (isReplaced) volume.learn(newest);
    this.#host.wantLinks();
    for (const { node } of record.copies)
      if (node === this.#host.node() ? this.#host.copies.open.has(id) : this.#host.links.isOpen(node, id))
        volume.linked(node);
    this.#ticking.start();
    return volume;
  }

  #tick(): void {
    let doing = '';
    for (const served of this.served.values()) {
      served.volume.tick();
      doing += served.volume.doing;
    }
    if (doing !== this.#doing) this.#host.busy();
    this.#doing = doing;
  }

  /** Closes a writer whose device is gone, and forgets it. */
  async end(volume: ServedVolume): Promise<void> {
    volume.closeWriter();
    const until = this.#host.clock.monotonicMs() + VOLUME_WRITER_CLOSE_TIMEOUT_MS;
    while (!volume.hasEnded && this.#host.clock.monotonicMs() < until) await pause(this.#host.clock, 10);
    volume.file.close();
    this.served.delete(volume.id);
    this.#host.changed();
    this.#host.wantLinks();
    if (this.served.size > 0) return;
    this.#ticking.stop();
  }
}
