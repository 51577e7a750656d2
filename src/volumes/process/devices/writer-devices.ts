/**
 * The block devices and file systems of the volumes that this node writes: sets them up on a new writer, grows, syncs and
 * repairs them, and takes them down.
 * Read next: device.ts (the system's programs that do this), ../mounts/staging.ts (the kubelet's calls).
 */
import { join } from 'node:path';
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { FileSystemRepairResult } from '#src/volumes/records/messages.ts';
import type { SharedVolumeManager } from '#src/volumes/shared/shares.ts';
import type { DivertedDisks } from '../crash-states/diverted-disks.ts';
import { isFormatInterrupted } from './formats.ts';
import type { InheritedVolume } from '../handover.ts';
import { type StagedVolume, StagedVolumeList } from '../mounts/mounts.ts';
import type { PodMountPaths } from '../mounts/pod-paths.ts';
import type { ServedVolume } from './served-volume.ts';
import type { VolumeProcessServices } from '../services.ts';
import type { VolumeWriteBack } from './write-back.ts';
import type { VolumeWriters, WrittenVolume } from './writers.ts';

/**
 * The timeout for serving a volume. The kubelet waits 120 s for a call, and should get the reason for a failure before
 * that.
 */
export const VOLUME_SERVE_TIMEOUT_MS = 90_000;
/**
 * The maximum number of times that one call raises the writer generation to get above the generation that the copies
 * have seen. If that is not enough, the kubelet retries the call.
 */
const GENERATIONS_MAX = 50;
/** A file system's superblock lies within these first bytes. */
const FIRST_BYTES = 4096;
/** A placeholder file system type for a volume that only this process reads and writes. */
const LENT = 'lent';

const emptyError = ({ id, copies }: VolumeRecord): KontikiError => {
  const nodes = copies.flatMap(({ node, state }) => (state === 'whole' ? [node] : [])).join(' and ');
  return new KontikiError(
    'VOLUME_EMPTY',
    `the volume ${id} had data, and its files on ${nodes} are gone: put volumes/copies/${id} back into the data directory of one of ` +
      'these nodes, or delete the claim and restore the data from a backup',
    'elsewhere',
  );
};

const needsRepairError = (id: string, cause: KontikiError): KontikiError =>
  new KontikiError(
    cause.code,
    `the file system is damaged: 'kontiki volume repair ${id}' takes a snapshot and repairs it. e2fsck found: ${cause.message}`,
    'later',
    cause,
  );

export interface VolumeDevicesHost extends Omit<VolumeProcessServices, 'problems' | 'warn'> {
  podPaths: Pick<PodMountPaths, 'seal'>;
  shares: Pick<SharedVolumeManager, 'diskEnded'>;
  diverted: Pick<DivertedDisks, 'divert'>;
  writeBack: Pick<VolumeWriteBack, 'start' | 'stop'>;
}

export class VolumeDevices {
  mounts!: StagedVolumeList;
  readonly #writers: VolumeWriters;
  readonly #host: VolumeDevicesHost;
  /**
   * The devices of the previous process that have no writer yet. They wait for the first list of records, which a node
   * that is cut off gets late, and the kubelet's calls may come first. Such a call must resume or withdraw the device.
   */
  readonly #inherited = new Map<string, InheritedVolume>();

  constructor(writers: VolumeWriters, host: VolumeDevicesHost) {
    this.#writers = writers;
    this.#host = host;
  }

  async open(inherited: readonly InheritedVolume[] = []): Promise<void> {
    for (const volume of inherited) if (volume.device !== '') this.#inherited.set(volume.id, volume);
    this.mounts = await StagedVolumeList.open(join(this.#host.folder, 'mounts.json'), this.#host.disk);
  }

  /**
   * Claims a volume, starts its writer, and sets up its device and file system. `isUsed` means that a Pod has used the
   * volume, even if an older record says otherwise. `signal` ends the wait for the copies.
   */
  async serve(
    wanted: Omit<StagedVolume, 'published'>,
    { isUsed, signal }: { isUsed: boolean; signal?: AbortSignal | undefined },
    attempt = 1,
  ): Promise<void> {
    const { id, path, type, flags } = wanted;
    assert(!this.#inherited.has(id), 'invariant: % gets no device beside an inherited one', id);
    const record = await this.#writers.claim(id, isUsed, type === LENT);
    const folder = this.#fileFolder(id);
    const descriptor = this.#host.kernel.openFuse();
    await this.#host.kernel.mountFuse(descriptor, folder);
    const volume = this.#writers.begin(descriptor, record);
    const served: WrittenVolume = { volume };
    try {
      await volume.file.serve();
      const reading = volume.read(0, FIRST_BYTES).catch((error: unknown) => {
        // Only a file system needs this block. Any other volume must be served, so that a lost block can be overwritten.
        if (volume.hasEnded || (type !== LENT && type !== '')) throw error;
        return new Uint8Array(0);
      });
      const first = await this.#awaitCopies(record, reading, signal);
      if (type === LENT) return;
      const diverted = this.#host.diverted.divert(volume);
      const loop = await this.#host.kernel.attach(folder);
      if (diverted !== undefined)
        await diverted.formatIfBlank(record.bytes, async () => {
          if (type !== '') await this.#host.kernel.format(loop, type);
        });
      else if (type !== '') {
        const isBlank = first.every((byte) => byte === 0);
        if (isBlank && record.formatted === true) throw emptyError(record);
        if (isBlank || (record.formatted !== true && isFormatInterrupted(first, type)))
          await this.#host.kernel.format(loop, type);
        else await this.#host.kernel.growUnmounted(loop, type, Buffer.from(first), record.bytes);
      }
      // Record the volume as used before any Pod gets it. A volume whose first block is blank is normally formatted. If
      // all copies later lose their files, the volume is blank again, and only this flag distinguishes data loss from a
      // new volume. Without it, the volume would be formatted silently and the Pod would start on an empty file system.
      // With it, mounting fails with an error that reports the loss.
      const used = await this.#host.records.change(id, (now) =>
        now.formatted === true ? undefined : { ...now, formatted: true },
      );
      assert(used.formatted === true, 'invariant: % is recorded as used before a Pod gets it', id);
      if (type !== '') {
        await this.#host.kernel.mountDevice(loop, type, path, [...flags, ...(diverted?.mountFlagsOf(type) ?? [])]);
        diverted?.noteMount(path);
      }
      // A disk in memory belongs to an experiment, which decides itself when Linux writes back.
      if (diverted === undefined) this.#host.writeBack.start(wanted, loop);
      served.device = loop;
      served.grownBytes = record.bytes;
      this.#writers.served.set(id, served);
    } catch (error) {
      const { state } = volume;
      await this.withdraw(id, true);
      // e2fsck also complains if it cannot read the volume, and then the file system is not at fault.
      if (isKontikiError(error, 'VOLUME_NEEDS_REPAIR') && state === 'serving') throw needsRepairError(id, error);
      // The cached record may not show the other writer yet, and two nodes would then take the volume from each other.
      const now = state === 'replaced' ? await this.#host.records.newest(id).catch(() => undefined) : undefined;
      const isOurs = now?.writer === this.#host.node() && now.generation === record.generation;
      // If the copies report a newer generation although no other writer claimed the volume, the record comes from a
      // restored cluster and is older than the copies. Retry with a higher generation.
      if (!isOurs || attempt === GENERATIONS_MAX) throw state === 'empty' ? emptyError(record) : error;
      await this.serve(wanted, { isUsed, signal }, attempt + 1);
    }
  }

  /** @throws VOLUME_LATE, after the timeout or once the caller has given up. */
  async #awaitCopies<T>(record: VolumeRecord, answer: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    const late = Promise.withResolvers<never>();
    const giveUp = (): void => {
      const silent = this.#writers.whoIsSilent(record);
      late.reject(new KontikiError('VOLUME_LATE', `the replicas of ${record.id} do not answer: ${silent}`, 'later'));
    };
    const timer = this.#host.clock.after(signal?.aborted === true ? 0 : VOLUME_SERVE_TIMEOUT_MS, giveUp);
    signal?.addEventListener('abort', giveUp);
    try {
      return await Promise.race([answer, late.promise]);
    } finally {
      timer.cancel();
      signal?.removeEventListener('abort', giveUp);
    }
  }

  /**
   * Stops writing a volume on this node. With `isForced`, it does so even if the volume is still in use, and its users
   * then get errors.
   */
  async withdraw(id: string, isForced: boolean): Promise<void> {
    const served = this.#writers.served.get(id);
    const staged = this.mounts.of(id);
    const folder = this.#fileFolder(id);
    const inherited = this.#inherited.get(id);
    this.#inherited.delete(id);
    if (inherited !== undefined) this.#host.kernel.closeFuse(inherited.descriptor);
    // A writer that has stopped cannot flush.
    const isDead = served === undefined || served.volume.hasEnded;
    if (isDead) served?.volume.file.close();
    // Sync explicitly, because an unmount writes nothing while other mounts of the file system remain (device.ts).
    const isClean = !isForced && !isDead && (await this.#syncUnlessReadOnly(id));
    // A sync in progress would make a clean unmount fail. In the other case it may hang until the device is gone.
    const writeBackEnded = this.#host.writeBack.stop(id);
    if (isClean) await writeBackEnded;
    if (!isClean) for (const { path } of staged?.published ?? []) await this.#host.podPaths.seal(id, path);
    if (staged !== undefined) await this.#host.kernel.unmount(staged.path, ...(isClean ? [] : ['-l']));
    if (!isClean) await this.#host.kernel.cleanUp(folder);
    else await this.#host.kernel.detach(folder);
    await this.#host.disk.removeEmptyFolder(folder).catch(() => undefined);
    if (served !== undefined) await this.#writers.end(served.volume);
  }

  /** Returns false if the file system refuses writes. Its sync then fails for ever, and only a new mount repairs it. */
  async #syncUnlessReadOnly(id: string): Promise<boolean> {
    try {
      await this.syncFiles(id);
      return true;
    } catch (error) {
      const staged = this.mounts.of(id);
      if (staged === undefined || staged.type === '' || (await this.#host.kernel.takesWrites(staged.path))) throw error;
      this.#host.log(`volume ${id} is unmounted without a sync: ${errorMessageOf(error)}`);
      return false;
    }
  }

  /**
   * Unmounts a volume that no longer works. The kubelet notices that, stops the containers, and asks for the volume again if it is still
   * attached to this node (src/kubelet/pod/mount-watch.ts).
   */
  unmountFailed(volume: ServedVolume, why: string): void {
    const { id } = volume;
    this.#host.log(`volume ${id} is no longer writable on this node: ${why}`);
    this.#host.shares.diskEnded(id);
    if (this.#host.records.get(id)?.shared === true) return;
    this.#host.calls
      .run(id, async () => {
        if (this.#writers.served.get(id)?.volume === volume) await this.withdraw(id, true);
      })
      .catch((error: unknown) => this.#host.log(`failed to unmount volume ${id}: ${errorMessageOf(error)}`));
  }

  /** Takes over the volumes inherited from the previous process. Requests made meanwhile wait in the kernel. */
  async goOn(): Promise<void> {
    await Promise.all([...this.#inherited.keys()].map((id) => this.#host.calls.run(id, () => this.resume(id))));
  }

  awaitsWriter(id: string): boolean {
    return this.#inherited.has(id);
  }

  /** Starts the writer of an inherited device, if there is one. The caller must be running inside the volume's call queue. */
  async resume(id: string): Promise<void> {
    const inherited = this.#inherited.get(id);
    if (inherited === undefined) return;
    try {
      const record = await this.#writers.claim(id, true).catch(async (error: unknown) => {
        // Pending requests fail. The dead mounts must be removed, or they would be mistaken for the new ones.
        await this.withdraw(id, true);
        throw error;
      });
      const volume = this.#writers.begin(inherited.descriptor, record);
      this.#inherited.delete(id);
      this.#writers.served.set(id, { volume, device: inherited.device, isUnprobed: true });
      await volume.file.serve();
      const staged = this.mounts.of(id);
      if (staged !== undefined) this.#host.writeBack.start(staged, inherited.device);
    } catch (error) {
      this.#host.log(
        `failed to resume serving volume ${id} after the replication process was replaced: ${errorMessageOf(error)}`,
      );
      // The volume is then mounted again (../mounts/staging.ts).
      this.#writers.served.get(id)?.volume.abandon();
    }
  }

  /**
   * Returns the size in the volume record, if the volume is mounted here and may not have been grown to that size yet.
   */
  missingSize(id: string): number | undefined {
    const [served, bytes = 0] = [this.#writers.served.get(id), this.#host.records.get(id)?.bytes];
    const isMountedHere = served?.device !== undefined && !served.volume.hasEnded && this.mounts.of(id) !== undefined;
    return isMountedHere && (served.grownBytes ?? 0) < bytes ? bytes : undefined;
  }

  /** Grows a volume that is mounted here. The caller must be running inside the call queue for the volume. */
  async grow(id: string, bytes: number): Promise<void> {
    const staged = this.mounts.of(id);
    const served = this.#writers.served.get(id);
    if (staged === undefined || served?.device === undefined) return;
    await this.#host.kernel.grow(this.#fileFolder(id), served.device, bytes, staged.type === '' ? undefined : staged);
    served.grownBytes = bytes;
  }

  /** Flushes the unsynced writes of this node's Pods to the copies. */
  async syncFiles(id: string): Promise<void> {
    const staged = this.mounts.of(id);
    const served = this.#writers.served.get(id);
    if (staged === undefined || served?.device === undefined) return;
    await this.#host.kernel.syncDevice(staged.type === '' ? { device: served.device } : { path: staged.path });
  }

  /**
   * Runs `work` on a volume that is written here or has no writer. In the latter case, this process becomes the writer
   * temporarily.
   */
  async lend<T>(id: string, work: (volume: ServedVolume) => Promise<T>): Promise<T> {
    return await this.#host.calls.run(id, async () => {
      await this.resume(id);
      const known = this.#writers.served.get(id);
      if (known?.device !== undefined && !known.volume.hasEnded) return await work(known.volume);
      if (known !== undefined) await this.withdraw(id, true);
      await this.serve({ id, path: '', type: LENT, flags: [] }, { isUsed: false });
      try {
        return await work(this.#writers.served.get(id)!.volume);
      } finally {
        await this.withdraw(id, false);
        await this.#host.records.release(id, this.#host.node());
      }
    });
  }

  /** @throws VOLUME_MOUNTED if this node has a working device of the volume. */
  requireUnmounted(id: string): void {
    const served = this.#writers.served.get(id);
    if (served?.device !== undefined && !served.volume.hasEnded)
      throw new KontikiError(
        'VOLUME_MOUNTED',
        `${id} is mounted on ${this.#host.node()}: stop its Pods first`,
        'never',
      );
  }

  /** Runs e2fsck on a volume that is not mounted. A Pod on this node waits meanwhile. @throws VOLUME_MOUNTED. */
  async repairFileSystem(id: string): Promise<FileSystemRepairResult> {
    return await this.lend(id, async (volume) => {
      this.requireUnmounted(id);
      const result = await this.#host.kernel.repairExt4(await this.#host.kernel.attach(this.#fileFolder(id)));
      await volume.flush();
      return result;
    });
  }

  #fileFolder(id: string): string {
    return join(this.#host.folder, 'files', id);
  }
}
