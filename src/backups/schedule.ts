/**
 * Runs scheduled backups on the leader: it reads the settings, asks one node to write a backup when one is due, records
 * the outcome, and keeps checking that the last good backup is still there.
 * Read next: settings.ts, due.ts (when), schedule-writers.ts (which node), write/writer.ts (how it writes a backup), format/ (the
 * formats), record.ts (the status), restore/restores.ts (restores).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { Client } from '#src/client/client.ts';
import { readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import { createRepeatedReadClient } from '#src/client/rereading.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { isRestoreRunning } from './restore/cluster-restore-record.ts';
import { createUnusedVolumeCheck, RESTORE_VOLUMES_LEFT } from './restore/unused-volumes.ts';
import type { BackupCoverage } from './coverage.ts';
import { type DueBackup, dueBackup, isRehearsalDue, nextBackupMs, type StoredBackupSettings } from './due.ts';
import { formerPlacesAfter, otherWritersAfter } from './place-history.ts';
import {
  type BackupStatusRecord,
  BackupStatusWriter,
  formatRecordTime,
  isNewPlaceConfirmed,
  isPlaceOf,
  recordedContentOf,
  lacksContent,
  readBackPositionOf,
  recordedList,
  recordedText,
  rehearsalFields,
  uncoveredFields,
  writtenBackupFields,
} from './record.ts';
import { nextRehearsalNamespace, RESTORE_REHEARSAL_RPC, type RestoreRehearsalResult } from './check/rehearsals.ts';
import { BACKUPS_HELD, BACKUPS_NOT_SCHEDULED, reportBackupProblems, SNAPSHOTS_LEFT } from './schedule-problems.ts';
import {
  BACKUP_NOW_RPC,
  type BackupNowRequest,
  type BackupSettings,
  checkBackupSettings,
  readS3Credentials,
} from './settings.ts';
import { describeRetention } from './prune/retention.ts';
import { backupServerOf, requestScheduledBackup } from './schedule-writers.ts';
import {
  updateVolumeStates,
  type VolumeBackupDeadline,
  volumeBackupDeadlines,
  type VolumeBackupStatus,
  volumeStatesOf,
} from './volume-status.ts';
import { BACKUP_CHECK_RPC, type BackupCheckRequest, type BackupCheckResult } from './write/writer.ts';

const POLL_MS = 15_000;
const REHEARSAL_MS = 45 * 60_000;
const CHECK_TIMEOUT_MS = 10 * 60_000;
/** How often the last backup is looked for. Requests to a bucket cost money, and its content takes many requests. */
const CHECK_EVERY_MS = { directory: 0, bucket: 60_000, content: 3_600_000 };
const CLEANUP_EVERY_MS = 3_600_000;

const DAILY: BackupSettings = { schedule: '@daily', timeZone: 'UTC' };

type BackgroundWork = 'rehearsal' | 'check' | 'cleanup';

interface BackupAttempt {
  outcome?: BackupStatusRecord;
  /** Returns what the backup has found out about the last good state of these claims. */
  found?: (claims: readonly string[]) => VolumeBackupStatus[];
}

export interface BackupSchedule {
  start(): void;
  stop(): void;
}

export interface BackupScheduleOptions {
  client: Client;
  clock: Clock;
  log: Log;
  membership: RaftMembership;
  wire: Peers;
  parse: (text: string) => unknown;
  coverage: () => Promise<BackupCoverage>;
  /** Returns the cached PersistentVolumes. */
  volumes?: () => readonly PersistentVolume[];
  /** Removes the snapshots that backups have left, while there is no schedule. Returns the first failure. */
  removeSnapshots?: () => Promise<string | undefined>;
  /**
   * Reports the time of the last successful backup or, if there is none yet, the time at which backups were first
   * configured.
   */
  reportLast: (atMs: number) => void;
  /** Reports when the next backup is due, or 0 after a failure. */
  reportNext: (atMs: number) => void;
  /** Reports each claim's last good backup, and the number of backups with damage. Only the leader reports any. */
  reportVolumes: (volumes: readonly VolumeBackupDeadline[], damagedBackups: number) => void;
}

export function createBackupSchedule(given: BackupScheduleOptions): BackupSchedule {
  const options = { ...given, log: given.log.scope('backups') };
  const { clock, log, membership, wire, reportNext, reportVolumes } = options;
  let unsubscribe: (() => void) | undefined;
  /** Undefined while this node does not lead. */
  let leader: LeaderSchedule | undefined;
  const loop = createLoop({
    clock,
    pauseMs: POLL_MS,
    async run() {
      if ((await leader?.poll()) === 'again') loop.soon();
    },
  });
  const stepDown = (): void => {
    loop.stop();
    leader?.end();
    leader = undefined;
  };
  wire.onRequest(BACKUP_NOW_RPC, async (_from, payload) => {
    if (leader === undefined)
      throw new KontikiError('CLUSTER_NO_LEADER', 'the leader has just changed; try again', 'later');
    await leader.recordRequest(payload as BackupNowRequest);
    loop.soon();
    return { isRecorded: true };
  });
  return {
    start() {
      unsubscribe = membership.onLeadership((term) => {
        stepDown();
        reportBackupProblems(log.problems, {}, clock.wallMs());
        log.problems.ended(BACKUPS_HELD);
        log.problems.ended(SNAPSHOTS_LEFT);
        log.problems.ended(RESTORE_VOLUMES_LEFT);
        reportNext(0);
        reportVolumes([], 0);
        if (term === undefined) return;
        leader = new LeaderSchedule(options, term);
        loop.start();
      });
    },
    stop() {
      unsubscribe?.();
      stepDown();
    },
  };
}

/** The schedule during one term of leadership. A new leader starts from the stored status alone. */
class LeaderSchedule {
  readonly #options: BackupScheduleOptions;
  readonly #status: BackupStatusWriter;
  readonly #rereader: Client;
  readonly #checkUnusedVolumes: ReturnType<typeof createUnusedVolumeCheck>;
  /** The work that runs beside the polls, because it can take minutes. */
  readonly #running = new Set<BackgroundWork>();
  /** When the snapshots of backups were last removed, on the monotonic clock. */
  #cleanedMs = -Infinity;
  /** When the last backup's file, and its content, were last looked for, on the monotonic clock. */
  readonly #checkedMs = { file: -Infinity, content: -Infinity };

  constructor(options: BackupScheduleOptions, term: number) {
    this.#options = options;
    this.#status = new BackupStatusWriter(options.client, term);
    this.#rereader = createRepeatedReadClient(options.client);
    this.#checkUnusedVolumes = createUnusedVolumeCheck(this.#rereader, options.log.problems);
  }

  end(): void {
    this.#status.close();
  }

  /** Stores a user's request for a backup, so that a new leader still carries it out. */
  async recordRequest(request: BackupNowRequest): Promise<void> {
    await this.#status.amend((known) => ({
      ...known,
      asked: String(Number(known.asked ?? 0) + 1),
      askedNewPlace: request?.isNewPlace === true || isNewPlaceConfirmed(known) ? 'true' : undefined,
    }));
  }

  /** Returns `again` if a user has requested another backup meanwhile. */
  async poll(): Promise<'again' | 'later'> {
    const { log } = this.#options;
    try {
      const isHeld = await isRestoreRunning(this.#rereader);
      const why = isHeld ? 'the restore of the cluster has not finished' : undefined;
      reportOrClearProblem(log.problems, BACKUPS_HELD, why);
      await this.#checkUnusedVolumes(this.#options.volumes?.() ?? []);
      return isHeld || (await this.#reconcile()).asked === undefined ? 'later' : 'again';
    } catch (error) {
      if (this.#status.isOpen)
        log.debug('failed to read the backup schedule', { error: errorMessageOf(error) }, BACKUPS_NOT_SCHEDULED);
      return 'later';
    }
  }

  async #reconcile(): Promise<BackupStatusRecord> {
    const { clock, log, coverage, reportNext, reportVolumes } = this.#options;
    const before = await this.#status.amend((same) => same);
    const section = await readClusterSettingsSection(this.#rereader, 'backups');
    if (section === undefined) {
      // Without a schedule there is no next backup to wait for.
      reportBackupProblems(log.problems, {}, clock.wallMs());
      reportNext(0);
      reportVolumes([], 0);
      this.#startOnce('cleanup', () => this.#removeSnapshots());
      return await this.#status.amend((now) => ({ formerPlaces: formerPlacesAfter(now, undefined) }));
    }
    this.#cleanedMs = -Infinity;
    log.problems.ended(SNAPSHOTS_LEFT);
    const stored = this.#checkSettings(section.text);
    const due = dueBackup(before, stored, clock.wallMs());
    const { settings } = stored;
    const report = (record: BackupStatusRecord): void => this.#report(record, settings, configuredAtMs(section.object));
    // A backup may take hours, and volumes become overdue meanwhile.
    const reports = createLoop({ clock, pauseMs: POLL_MS, run: () => report(before) });
    if (due !== 'none') reports.start();
    const { outcome, found } =
      due === 'none' ? {} : await this.#attempt(stored, before, due).finally(() => reports.stop());
    const covered = await coverage();
    const claims =
      settings?.volumes === false ? [] : [...covered.replicated, ...covered.directories.map(({ claim }) => claim)];
    const volumeStates = updateVolumeStates(before, { claims, found: found?.(claims), nowMs: clock.wallMs() });
    // Meanwhile a rehearsal may have finished, or a user may have requested a newer backup.
    const known = await this.#status.amend((now) => ({
      ...(outcome === undefined ? now : { ...outcome, ...requestSince(before, now) }),
      ...uncoveredFields(covered, settings),
      volumeStates,
      overdue: this.#overdueAmong(this.#deadlinesOf({ volumeStates }, settings)),
      retention: settings && describeRetention(settings),
      ...rehearsalFields(now),
    }));
    if (settings !== undefined && isRehearsalDue(known, clock.wallMs()))
      this.#startOnce('rehearsal', () => this.#rehearse(settings, known));
    if (settings !== undefined && due === 'none')
      this.#startOnce('check', () => this.#checkLastBackup(settings, known));
    report(known);
    return this.#status.isOpen ? known : {};
  }

  #report(record: BackupStatusRecord, settings: BackupSettings | undefined, configuredMs: number): void {
    const { clock, log, reportLast, reportNext, reportVolumes } = this.#options;
    if (!this.#status.isOpen) return;
    const deadlines = this.#deadlinesOf(record, settings);
    reportBackupProblems(log.problems, { ...record, overdue: this.#overdueAmong(deadlines) }, clock.wallMs());
    reportLast(record.goodAt === undefined ? configuredMs : Date.parse(record.goodAt));
    const isGood = (record.error ?? record.gone) === undefined && !lacksContent(record);
    reportNext(isGood ? Date.parse(record.next ?? '') || 0 : 0);
    reportVolumes(deadlines, Number(record.affectedCount ?? 0));
  }

  /** With invalid settings no backup is written at all, and volumes are overdue as with a daily schedule. */
  #deadlinesOf(record: BackupStatusRecord, settings: BackupSettings = DAILY): VolumeBackupDeadline[] {
    return volumeBackupDeadlines(volumeStatesOf(record), settings);
  }

  #overdueAmong(deadlines: readonly VolumeBackupDeadline[]): string | undefined {
    const overdue = deadlines.filter(({ deadlineMs }) => deadlineMs < this.#options.clock.wallMs());
    return recordedList(
      overdue.map(({ claim }) => claim),
      ', ',
    );
  }

  #checkSettings(text: string): StoredBackupSettings {
    try {
      return { text, settings: checkBackupSettings(this.#options.parse(text) ?? {}) };
    } catch (error) {
      return { text, invalid: errorMessageOf(error) };
    }
  }

  /** Tries one backup, and returns the new status. After a failure it still describes the last backup. */
  async #attempt(stored: StoredBackupSettings, known: BackupStatusRecord, due: DueBackup): Promise<BackupAttempt> {
    const { clock, log } = this.#options;
    const { text, settings } = stored;
    const nextMs = settings && nextBackupMs(settings, clock.wallMs());
    const next = nextMs === undefined ? undefined : formatRecordTime(nextMs);
    const tried = { triedAt: formatRecordTime(clock.wallMs()), settings: text, next };
    try {
      if (settings === undefined) throw new Error(stored.invalid);
      const links = { ...this.#options, isLeading: () => this.#status.isOpen };
      const { node, written } = await requestScheduledBackup(links, known, {
        settings,
        credentials: await readS3Credentials(this.#options.client, settings),
        ...(due === 'finish' && { unfinishedMs: Date.parse(known.writtenAt ?? '') }),
        readBack: readBackPositionOf(known),
        ...(nextMs !== undefined && { nextInMs: nextMs - clock.wallMs() }),
      });
      log.info('a backup was written', { location: written.place, bytes: written.bytes });
      if (written.trouble !== undefined) log.warn('failed to remove old backups', { error: written.trouble });
      this.#checkedMs.content = clock.monotonicMs();
      const fields = writtenBackupFields(
        written,
        settings,
        isPlaceOf(known, settings) && !isNewPlaceConfirmed(known) ? known.goodAt : undefined,
      );
      // A node of an earlier release says only whether all volumes were saved.
      const alike = (claims: readonly string[]): VolumeBackupStatus[] =>
        lacksContent(fields) ? [] : claims.map((claim) => ({ claim, goodAt: fields.writtenAt! }));
      const outcome = {
        ...tried,
        ...fields,
        node,
        otherWriters: otherWritersAfter(known, settings, node),
        formerPlaces: formerPlacesAfter(known, settings),
      };
      return { outcome, found: (claims) => written.kept?.volumes ?? alike(claims) };
    } catch (error) {
      const message = recordedText(errorMessageOf(error));
      log.warn('failed to write a backup', { error: message });
      return { outcome: { ...known, ...tried, error: message, trouble: undefined } };
    }
  }

  #startOnce(name: BackgroundWork, work: () => Promise<void>): void {
    if (this.#running.has(name)) return;
    this.#running.add(name);
    void work()
      .catch((error: unknown) =>
        this.#options.log.debug(`failed to save the result of a backup ${name}`, { error: errorMessageOf(error) }),
      )
      .finally(() => this.#running.delete(name));
  }

  /** With a schedule, each attempt does this. */
  async #removeSnapshots(): Promise<void> {
    const { clock, log, removeSnapshots } = this.#options;
    if (clock.monotonicMs() - this.#cleanedMs < CLEANUP_EVERY_MS) return;
    this.#cleanedMs = clock.monotonicMs();
    const error = await removeSnapshots?.().catch(errorMessageOf);
    if (this.#status.isOpen) reportOrClearProblem(log.problems, SNAPSHOTS_LEFT, error);
  }

  /** Records whether the last backup is still there. Without an answer, an earlier finding stands. */
  async #checkLastBackup(settings: BackupSettings, known: BackupStatusRecord): Promise<void> {
    const { clock, client, wire } = this.#options;
    const { writtenAt } = known;
    const nowMs = clock.monotonicMs();
    const everyMs = CHECK_EVERY_MS[settings.s3 === undefined ? 'directory' : 'bucket'];
    if (writtenAt === undefined || !isPlaceOf(known, settings) || nowMs - this.#checkedMs.file < everyMs) return;
    this.#checkedMs.file = nowMs;
    const isDeep = known.gone !== undefined || nowMs - this.#checkedMs.content >= CHECK_EVERY_MS.content;
    let found: BackupStatusRecord;
    try {
      const request: BackupCheckRequest = {
        settings,
        credentials: await readS3Credentials(client, settings),
        takenAtMs: Date.parse(writtenAt),
        ...(isDeep && { content: recordedContentOf(known) }),
      };
      const isLeadersBucket = settings.s3 !== undefined && settings.node === undefined;
      const member = backupServerOf(this.#options.membership, isLeadersBucket ? undefined : known.node);
      const answer = await wire.request(member, BACKUP_CHECK_RPC, request, { timeoutMs: CHECK_TIMEOUT_MS });
      const { gone } = answer as BackupCheckResult;
      if (isDeep) this.#checkedMs.content = nowMs;
      const goneAt = gone && (known.goneAt ?? formatRecordTime(clock.wallMs()));
      found = { gone: gone && recordedText(gone), goneAt, unchecked: undefined };
    } catch (error) {
      found = { unchecked: recordedText(errorMessageOf(error)) };
    }
    await this.#status.amend((now) => (now.writtenAt === writtenAt ? { ...now, ...found } : now));
  }

  /** Runs a restore rehearsal (a test restore), and records its result. */
  async #rehearse(settings: BackupSettings, known: BackupStatusRecord): Promise<void> {
    const found = await this.#rehearseNextNamespace(settings, known).catch((error: unknown) => ({
      rehearsalError: recordedText(errorMessageOf(error)),
    }));
    const rehearsedAt = formatRecordTime(this.#options.clock.wallMs());
    await this.#status.amend((now) => ({ ...now, ...rehearsalFields({ rehearsedAt, ...found }) }));
  }

  async #rehearseNextNamespace(
    { rehearse = true }: BackupSettings,
    known: BackupStatusRecord,
  ): Promise<BackupStatusRecord> {
    const { client, clock, log, membership, wire } = this.#options;
    if (rehearse === false) return {};
    const backupMs = Date.parse(known.writtenAt ?? '');
    // A creation time in the future comes from a wrong clock, and must not exclude a workload until then.
    const isNewerThanBackup = (createdMs: number): boolean => createdMs >= backupMs && createdMs <= clock.wallMs();
    const namespace = await nextRehearsalNamespace(client, rehearse, known.rehearsed, isNewerThanBackup);
    const member = findCurrentMember(membership.status(), known.node ?? '');
    if (namespace === undefined || member === undefined) return {};
    const answer = await wire.request(member, RESTORE_REHEARSAL_RPC, namespace, { timeoutMs: REHEARSAL_MS });
    const { isGood, ms, why = '' } = answer as RestoreRehearsalResult;
    log.info('finished a test restore of a backup', { namespace, passed: isGood, tookMs: ms, reason: why });
    if (isGood) return { rehearsed: namespace, rehearsalSeconds: String(Math.ceil(ms / 1000)) };
    return { rehearsed: namespace, rehearsalError: recordedText(why) };
  }
}

/** Returns the user's request if it came after the status `before`. The attempt has served an earlier one. */
function requestSince(before: BackupStatusRecord, now: BackupStatusRecord): BackupStatusRecord {
  const { asked, askedNewPlace }: BackupStatusRecord = now.asked === before.asked ? {} : now;
  return { asked, askedNewPlace };
}

/**
 * Returns the time at which the backup settings were set, from managedFields. The Settings object itself is as old as
 * the cluster.
 */
function configuredAtMs({ metadata }: KubeObject): number {
  const entries = (metadata?.managedFields ?? []).filter(({ fieldsV1 }) => {
    const { 'f:spec': spec } = (fieldsV1 ?? {}) as { 'f:spec'?: Record<string, object> };
    return spec?.['f:backups'] !== undefined;
  });
  const [first] = entries.flatMap(({ time }) => time ?? []).toSorted();
  return Date.parse(first ?? metadata?.creationTimestamp ?? '');
}
