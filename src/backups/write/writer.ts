/**
 * The part of scheduled backups that runs on every server: it writes a backup when the leader requests one, checks that a
 * backup is still there, and reads old files back.
 * Read next: write-and-prune.ts (the order of a backup), backup-content.ts, ../check/read-back.ts.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { type ClockReading, watchClockJumps } from '#src/base/stored-time.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import {
  BackupContent,
  type BackupContentSources,
  type BackupContentSummary,
  canCompleteBackup,
} from './backup-content.ts';
import { backupName, formatBackupTimestamp } from '../format/backup-names.ts';
import { summarizeKeptBackups, type WrittenBackup } from './backup-outcome.ts';
import { markedAsDamaged } from '../format/damage.ts';
import { type BackupPlaceOpener, findBackupAgain } from '../places/locate.ts';
import { type BackupManifest, findManifest, manifestFolderOf, snapshotsAwaitedBy } from '../format/manifest.ts';
import type { RecordedBackup } from '../check/missing-roots.ts';
import { listNeededFiles } from '../check/needed-files.ts';
import { type BackupPlaceIdentity, guardBackupPlace, type GuardedBackupTarget } from '../places/identity.ts';
import { backupAddressOf } from '../places/place.ts';
import { outcomeOf } from './outcome.ts';
import { PlaceTurns } from './place-turns.ts';
import { BackupPruner, type BackupPrunerOptions } from '../prune/prune.ts';
import {
  readBackAllFiles,
  type ReadBackContext,
  readBackDueFiles,
  type ReadBackPosition,
  type ReadBackProgress,
} from '../check/read-back.ts';
import type { S3Credentials } from '../places/s3-signature.ts';
import { backupPlaceOf, type BackupSettings, readBackBytesPerDay } from '../settings.ts';
import { type BackupTarget, LockRenewals } from '../places/target.ts';
import type { VolumeBackupService } from '../volume-backups.ts';
import { writeAndPruneBackups } from './write-and-prune.ts';

export const BACKUP_WRITE_RPC = 'backups.write';
export const BACKUP_CHECK_RPC = 'backups.check';
export const BACKUP_VERIFY_RPC = 'backups.verify';

const HOUR_MS = 3_600_000;

export interface BackupWriteRequest {
  settings: BackupSettings;
  credentials: S3Credentials | undefined;
  /** True if the last successful backup in this directory was on another disk than the data. */
  wasApart?: boolean;
  /** Absent for a new place, and from a leader of an earlier release. */
  identity?: BackupPlaceIdentity | undefined;
  /** True if the user has confirmed that the place has changed. */
  isNewPlace?: boolean;
  /** The timestamp, in ms, of an earlier backup that is complete except for some volumes or images. */
  unfinishedMs?: number;
  readBack?: ReadBackPosition | undefined;
  /** The time until the schedule's next backup. */
  nextInMs?: number;
}

/** With `identity` it asks only whether the server has that place. An earlier release then looks for the backup's file. */
export type BackupCheckRequest = Pick<BackupWriteRequest, 'settings' | 'credentials' | 'identity'> & RecordedBackup;

export interface BackupCheckResult {
  /** What is missing; absent if the backup is there. */
  gone?: string;
}

/** With a place, it starts to read all files there, unless that is under way. The answer is the progress. */
export type BackupVerifyRequest = Partial<BackupCheckRequest>;

export interface BackupVerifyProgress extends ReadBackProgress {
  /** The node that reads. */
  node: string;
  isDone?: true;
  error?: string;
}

export interface BackupWriterOptions extends BackupContentSources {
  wire: Peers;
  clock: Clock;
  clusterId: string;
  openPlace: BackupPlaceOpener;
  /** Reports whether a path is on the data disk, and any mount point above it at which nothing is mounted. */
  placeOf: ((path: string) => Promise<{ isOnDataDisk: boolean; unmounted?: string }>) | undefined;
  /** Streams a new backup that includes all writes acknowledged before the call. */
  chunks: () => AsyncIterable<Uint8Array>;
  /** The cluster's key, and its id. */
  ownKey: () => { clusterKey: string; keyId: string };
  /** All keys of the cluster that this node has, in hex. */
  keys: () => string[];
  crypto: Crypto;
  compression: ReadBackContext['compression'];
  otherServers?: () => string[];
  /** Plans the restore of a complete backup, and returns what stands in the way (../check/restorable.ts). */
  findObstacles?: (target: BackupTarget, name: string, settings: BackupSettings) => Promise<string[]>;
  fewFiles?: BackupPrunerOptions['fewFiles'];
  volumes: BackupContentSources['volumes'] &
    Pick<VolumeBackupService, 'snapshotsOf' | 'reconcileSnapshots' | 'endAttempt'>;
}

export function serveBackupWriteRequests(options: BackupWriterOptions): void {
  const writer = new BackupWriter(options);
  options.wire.onRequest(BACKUP_WRITE_RPC, async (_from, payload) => await writer.write(payload as BackupWriteRequest));
  options.wire.onRequest(BACKUP_CHECK_RPC, async (_from, payload) => await writer.check(payload as BackupCheckRequest));
  options.wire.onRequest(BACKUP_VERIFY_RPC, async (_from, payload) => writer.verify(payload as BackupVerifyRequest));
}

class BackupWriter {
  readonly #options: BackupWriterOptions;
  readonly #readClock: () => ClockReading;
  readonly #lockRenewals = new LockRenewals();
  readonly #pruner: BackupPruner;
  /** The backup in progress. A new leader may request one while that of the previous leader is still being written. */
  #running: { settings: string; written: Promise<WrittenBackup> } | undefined;
  #lastTakenMs = -Infinity;
  /** When the files of a backup were last looked for, on the monotonic clock. */
  #checkedMs = -Infinity;
  /** The leader learns this only from a backup that succeeds. */
  #readBack: ReadBackPosition | undefined;
  #verifying: BackupVerifyProgress | undefined;
  readonly #turns: PlaceTurns;

  constructor(options: BackupWriterOptions) {
    const { clock, clusterId } = options;
    this.#options = options;
    this.#readClock = watchClockJumps(clock);
    this.#turns = new PlaceTurns(options);
    this.#pruner = new BackupPruner({
      clock,
      clusterId,
      fewFiles: options.fewFiles,
      snapshotsOf: (id) => options.volumes.snapshotsOf(id),
      askOthers: (target) => this.#turns.beginPruning(target.place),
    });
  }

  async write(request: BackupWriteRequest): Promise<WrittenBackup> {
    const settings = JSON.stringify(request.settings);
    // A backup by other settings is no answer to this request.
    while (this.#running !== undefined && this.#running.settings !== settings)
      await this.#running.written.catch(() => undefined);
    this.#running ??= {
      settings,
      written: this.#attempt(request).finally(() => {
        this.#running = undefined;
        this.#turns.end();
      }),
    };
    return await this.#running.written;
  }

  /** @throws BACKUP_VERIFY_UNKNOWN. */
  verify({ settings, credentials, identity, ...recorded }: BackupVerifyRequest): BackupVerifyProgress {
    const { wire, clock, clusterId, openPlace } = this.#options;
    const last = this.#verifying;
    if (last !== undefined && (settings === undefined || last.isDone === undefined)) return last;
    const node = nodeNameOfMember(wire.self);
    if (settings === undefined)
      throw new KontikiError(
        'BACKUP_VERIFY_UNKNOWN',
        `${node} has restarted while it read; repeat the command`,
        'never',
      );
    const progress: BackupVerifyProgress = {
      node,
      doneBytes: 0,
      totalBytes: 0,
      fileCount: 0,
      skippedCount: 0,
      damaged: [],
    };
    const target = openPlace(backupPlaceOf(settings, credentials));
    // The files of a share that is not mounted are unread, not damaged.
    void guardBackupPlace(target, { clusterId, clock, node, identity, checksEachFile: false })
      .requireSamePlace()
      .then(() => readBackAllFiles(this.#readBackContext(target), progress, { ...recorded, nowMs: clock.wallMs() }))
      .catch((error: unknown) => (progress.error = errorMessageOf(error)))
      .finally(() => {
        progress.isDone = true;
        this.#pruner.collectSoon();
      });
    return (this.#verifying = progress);
  }

  /** An error means that it is unknown whether the backup is there. */
  async check(request: BackupCheckRequest): Promise<BackupCheckResult> {
    const result = await this.#check(request);
    if (result.gone !== undefined) this.#pruner.collectSoon();
    return result;
  }

  async #check({
    settings,
    credentials,
    identity,
    takenAtMs,
    content,
  }: BackupCheckRequest): Promise<BackupCheckResult> {
    const { clusterId, openPlace, clock, wire } = this.#options;
    try {
      const target = openPlace(backupPlaceOf(settings, credentials));
      if (identity !== undefined) {
        const node = nodeNameOfMember(wire.self);
        await guardBackupPlace(target, { clusterId, clock, node, identity, checksEachFile: false }).requireSamePlace();
        return {};
      }
      const name = backupName(clusterId, takenAtMs);
      await target.open(name);
      if (content === undefined) return {};
      const marked = markedAsDamaged(await target.names(manifestFolderOf({ place: target, clusterId }).folder));
      if (marked.has(name)) return { gone: `${name} is damaged` };
      // With many files the leader's hourly question is too frequent.
      if (this.#pruner.pauseMs > HOUR_MS && clock.monotonicMs() - this.#checkedMs < this.#pruner.pauseMs) return {};
      const found = await listNeededFiles(target, { clusterId, time: formatBackupTimestamp(takenAtMs) });
      this.#checkedMs = clock.monotonicMs();
      const [first] = found.absent;
      if (first !== undefined)
        return { gone: `${found.absent.length} of its files are missing or damaged, such as ${first}` };
      if (found.volumeCount < content.volumeCount)
        return { gone: `only ${found.volumeCount} of its ${content.volumeCount} volumes are left` };
      return content.hasImages && found.imageCount === 0 ? { gone: 'its images are missing' } : {};
    } catch (error) {
      const isGone = ['BACKUP_ABSENT', 'BACKUP_BROKEN', 'BACKUP_NO_PLACE'].some((code) => isKontikiError(error, code));
      if (!isGone) throw error;
      return { gone: errorMessageOf(error) };
    }
  }

  /** Writes a backup. Unless the place has changed, no snapshot without an owner is left before or after it. */
  async #attempt(request: BackupWriteRequest): Promise<WrittenBackup> {
    const { volumes, openPlace, clusterId, clock, wire } = this.#options;
    const isWithData = await this.#isOnDataDisk(request);
    const target = guardBackupPlace(openPlace(backupPlaceOf(request.settings, request.credentials)), {
      clusterId,
      clock,
      node: nodeNameOfMember(wire.self),
      identity: request.identity,
      checksEachFile: request.settings.s3 === undefined,
    });
    const [outcome] = await Promise.allSettled([this.#write(target, request)]);
    volumes.endAttempt();
    // Another place knows no snapshot's owner, so the bases of the next uploads would be dropped. Further attempts take none.
    if (outcome.status === 'rejected' && isKontikiError(outcome.reason, 'BACKUP_PLACE_CHANGED')) throw outcome.reason;
    const left = await this.#reconcileSnapshots(
      target,
      outcome.status === 'fulfilled' ? outcome.value.manifest : undefined,
    );
    if (outcome.status === 'rejected') throw outcome.reason;
    const { manifest: _stored, trouble = left, ...written } = outcome.value;
    const planned = await this.#planRestore(target, written, request.settings);
    return { ...written, ...planned, isWithData, ...(trouble !== undefined && { trouble }) };
  }

  /** What an incomplete backup lacks is reported already, and its retry is planned instead. */
  async #planRestore(
    target: BackupTarget,
    { isComplete, takenAtMs }: WrittenBackup,
    settings: BackupSettings,
  ): Promise<Pick<WrittenBackup, 'obstacles' | 'unplanned'>> {
    const { clusterId, findObstacles } = this.#options;
    if (findObstacles === undefined || isComplete !== true) return {};
    const outcome = await outcomeOf(findObstacles(target, backupName(clusterId, takenAtMs), settings));
    return outcome.state === 'done' ? { obstacles: outcome.value } : { unplanned: outcome.failure };
  }

  /** Returns the first failure. `last` is the manifest of the backup that a retry would complete. */
  async #reconcileSnapshots(target: BackupTarget, last: BackupManifest | undefined): Promise<string | undefined> {
    return await this.#options.volumes.reconcileSnapshots(target, snapshotsAwaitedBy(last)).catch(errorMessageOf);
  }

  async #write(
    target: GuardedBackupTarget,
    request: BackupWriteRequest,
  ): Promise<WrittenBackup & { manifest: BackupManifest | undefined }> {
    const options = this.#options;
    const { clock, clusterId, openPlace } = options;
    const { settings, credentials } = request;
    const place = backupPlaceOf(settings, credentials);
    // What the pruner remembers may be of another place at this path.
    if (request.isNewPlace === true) this.#pruner.collectSoon();
    await target.requireSamePlace();
    // Read first, so that this backup already replaces what is damaged.
    const reading = await outcomeOf(this.#readBackDueFiles(target, request));
    const mayBePruned = await this.#turns.beginWriting(target.place);
    const unfinished = await this.#findUnfinished(target, request);
    await this.#reconcileSnapshots(target, unfinished);
    // Backup names have a resolution of one second.
    if (Math.floor(clock.wallMs() / 1000) === Math.floor(this.#lastTakenMs / 1000)) await pause(clock, 1000);
    const nextDueMs = clock.monotonicMs() + (request.nextInMs ?? Infinity);
    const content = new BackupContent(options, settings, unfinished);
    await content.capture();
    let summary: BackupContentSummary | undefined;
    const { pruned, ...written } = await writeAndPruneBackups({
      target,
      settings,
      clusterId,
      now: this.#readClock(),
      chunks: content.observe(options.chunks()),
      unfinishedMs: unfinished && request.unfinishedMs,
      pruner: this.#pruner,
      confirm: (name) => findBackupAgain(openPlace, place, name),
      addContent: async (time, earlierNames) => {
        const bucket = settings.s3 && credentials && { s3: settings.s3, credentials };
        summary = await content.store(
          { place: target, clusterId, time, ...options.ownKey() },
          { bucket, nextDueMs, trustsFiles: this.#pruner.vouchesFor(target.place), mayBePruned, earlierNames },
        );
        await target.requireSamePlace();
      },
    });
    this.#lastTakenMs = written.takenAtMs;
    const { warnings = [], notes } = await this.#reviewPlace(target, written);
    const time = formatBackupTimestamp(written.takenAtMs);
    return {
      ...written,
      ...summary,
      manifest: content.manifest,
      warnings: [
        ...content.warnings,
        ...warnings,
        ...(reading.state === 'failed' ? [`older files were not read back: ${reading.failure}`] : []),
      ],
      address: backupAddressOf(place),
      ...(notes && { notes }),
      ...(pruned && { kept: summarizeKeptBackups(pruned, { clusterId, time, nowMs: clock.wallMs() }) }),
      ...(this.#readBack && { readBack: this.#readBack }),
    };
  }

  /** Returns the manifest of the backup that the request is to complete; undefined if a new one is written instead. */
  async #findUnfinished(
    target: BackupTarget,
    { unfinishedMs }: BackupWriteRequest,
  ): Promise<BackupManifest | undefined> {
    const { clusterId } = this.#options;
    if (unfinishedMs === undefined || !(await target.list()).includes(backupName(clusterId, unfinishedMs)))
      return undefined;
    const backup = { place: target, clusterId, time: formatBackupTimestamp(unfinishedMs) };
    const manifest = await findManifest(backup);
    // If the volumes or images cannot be listed, the new backup reports that.
    return manifest && (await canCompleteBackup(this.#options, backup, manifest).catch(() => false))
      ? manifest
      : undefined;
  }

  #readBackContext(target: BackupTarget): ReadBackContext {
    const { clusterId, crypto, compression, keys } = this.#options;
    return { target, clusterId, crypto, compression, keys: keys() };
  }

  async #readBackDueFiles(target: BackupTarget, { settings, readBack }: BackupWriteRequest): Promise<void> {
    const bytesPerDay = readBackBytesPerDay(settings);
    const own = this.#readBack;
    const last = own !== undefined && own.atMs > (readBack?.atMs ?? 0) ? own : readBack;
    this.#readBack = bytesPerDay === 0 ? undefined : last;
    if (bytesPerDay === 0) return;
    const { clock } = this.#options;
    const { position, hasFound } = await readBackDueFiles(this.#readBackContext(target), {
      clock,
      last,
      bytesPerDay,
      pauseMs: this.#pruner.pauseMs,
    });
    this.#readBack = position;
    if (hasFound) this.#pruner.collectSoon();
  }

  /** Renews the locks that the backup needs, and returns what the user should know about the place. */
  async #reviewPlace(target: BackupTarget, written: WrittenBackup): Promise<Pick<WrittenBackup, 'warnings' | 'notes'>> {
    const { clusterId } = this.#options;
    const time = formatBackupTimestamp(written.takenAtMs);
    const needed = async (): Promise<string[]> => (await listNeededFiles(target, { clusterId, time })).all;
    try {
      await target.renewLocks?.(backupName(clusterId, written.takenAtMs), needed, this.#lockRenewals);
      const { warnings = [], notes = [] } = (await target.findings?.()) ?? {};
      return { warnings, notes: [...(written.notes ?? []), ...notes] };
    } catch (error) {
      return { warnings: [`the locks and rules of the bucket were not checked: ${errorMessageOf(error)}`] };
    }
  }

  /** @throws BACKUP_NOT_MOUNTED, before anything is written to the wrong disk. */
  async #isOnDataDisk({ settings: { directory }, wasApart }: BackupWriteRequest): Promise<boolean> {
    const { placeOf, wire } = this.#options;
    if (directory === undefined || placeOf === undefined) return false;
    const { isOnDataDisk, unmounted } = await placeOf(directory);
    const missing = unmounted ?? (isOnDataDisk && wasApart === true ? directory : undefined);
    if (missing === undefined) return isOnDataDisk;
    const message = `nothing is mounted at ${missing} on ${nodeNameOfMember(wire.self)}: the backup would be on the same disk as the data`;
    const remedy = `mount it ('mount ${missing}'), or ${unmounted === undefined ? "run 'kontiki backup now --new-place'" : 'name another directory'}`;
    throw new KontikiError('BACKUP_NOT_MOUNTED', `${message}; ${remedy}`, 'later');
  }
}
