/**
 * Runs scheduled backups on the leader: it reads the settings, asks one node to write a backup when a backup is due,
 * and records the outcome. A failed backup is retried before the next scheduled time.
 * Read next: settings.ts, writer.ts (how a node writes a backup), backup.ts and volumes.ts (the formats), record.ts
 * (the status of the last backup), restores.ts (restoring a namespace).
 */
import { nextCronTime } from '#src/api/cron-times.ts';
import { parseCron } from '#src/api/cron.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Client } from '#src/client/client.ts';
import { readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import { createRepeatedReadClient } from '#src/client/rereading.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import { CLUSTER_RESTORE_RETRY_ADVICE, isRestoreRunning } from './cluster-restore-record.ts';
import type { BackupCoverage } from './coverage.ts';
import type { VolumeBackupSummary, WrittenBackup } from './write-and-prune.ts';
import { readBackupStatusRecord, writeBackupStatusRecord, type BackupStatusRecord } from './record.ts';
import { checkBackupSettings, type BackupSettings, readS3Credentials, BACKUP_NOW_RPC } from './settings.ts';
import { nextRehearsalNamespace, RESTORE_REHEARSAL_RPC, type RestoreRehearsalResult } from './rehearsals.ts';
import { BACKUP_WRITE_RPC, type BackupWriteRequest } from './writer.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { isPeriodicWorkDue, isInFuture } from '#src/base/stored-time.ts';

const NOT_PRUNED: ProblemKind = {
  part: 'backups',
  effect: 'Old backups or unused snapshots take more and more space.',
  afterMs: 0,
};

const NOT_WRITTEN: ProblemKind = {
  part: 'backups',
  effect: 'Changes since the last good backup would be lost with the cluster.',
  remedy: "After the repair, run 'kontiki backup now'.",
  afterMs: 0,
};

const NOT_SCHEDULED: ExpiringProblemKind = {
  part: 'backups',
  effect: 'Scheduled backups are not written.',
  afterMs: 30_000,
  expiresMs: 60_000,
  needsLeader: true,
};

const HELD: ProblemKind = {
  part: 'restore',
  effect: 'Volumes may lack their data, and no backup is written or pruned.',
  remedy: CLUSTER_RESTORE_RETRY_ADVICE,
  afterMs: 0,
};

const DATED_AHEAD: ProblemKind = {
  part: 'backups',
  effect: 'Its age is unknown.',
  remedy: "Correct the clocks of the nodes, then run 'kontiki backup now'.",
  afterMs: 0,
};

const POLL_MS = 15_000;
const RETRY_MS = 10 * 60_000;
/**
 * The timeout for writing a backup. A slow destination takes long, but a leader that waited forever would never retry.
 */
const WRITE_MS = 6 * 3_600_000;
/**
 * How long a backup waits for the link to its node. Links are down for a few seconds after a node restarts or a machine
 * wakes from sleep, which is also when an overdue backup starts.
 */
const LINK_WAIT_SECONDS = 20;
const ERROR_LENGTH_MAX = 1000;
const UNCOVERED_NAMES_MAX = 20;
/** The interval between rehearsals. It is a little less than a day, so that they stay near the same time of day. */
const REHEARSED_MS = 23 * 3_600_000;
const REHEARSAL_MS = 45 * 60_000;

export interface BackupSchedule {
  start(): void;
  stop(): void;
}

interface Wanted {
  text: string;
  sinceMs: number;
}

export function createBackupSchedule(options: {
  client: Client;
  clock: Clock;
  log: Log;
  membership: RaftMembership;
  wire: Peers;
  parse: (text: string) => unknown;
  coverage: () => Promise<BackupCoverage>;
  /**
   * Reports the time of the last successful backup or, if there is none yet, the time at which backups were first
   * configured.
   */
  reportLast: (atMs: number) => void;
  /** Reports when the next backup is due, or 0 after a failure. */
  reportNext: (atMs: number) => void;
}): BackupSchedule {
  const { client, clock, membership, wire, parse, reportLast, reportNext } = options;
  const log = options.log.scope('backups');
  let unsubscribe: (() => void) | undefined;
  let term: number | undefined;
  let record: BackupStatusRecord | undefined;
  let isRehearsing = false;
  /** The most recent write of the backup status. The next write is queued behind it. */
  let writing: Promise<unknown> = Promise.resolve();

  /**
   * Updates the stored backup status, after all earlier updates. Faults: CLUSTER_NO_LEADER, and those of
   * `writeBackupStatusRecord`.
   */
  async function amend(
    now: number | undefined,
    change: (known: BackupStatusRecord) => BackupStatusRecord,
  ): Promise<BackupStatusRecord> {
    const work = async (): Promise<BackupStatusRecord> => {
      if (now === undefined || term !== now)
        throw new Fault('CLUSTER_NO_LEADER', 'the leader has just changed; try again', 'later');
      const known = record ?? (await readBackupStatusRecord(client));
      const next = change(known);
      // Drop the cached backup status, because after a failed write it is unknown what is stored.
      record = undefined;
      if (!deepEqual(next, known)) await writeBackupStatusRecord(client, next, now);
      if (term === now) record = next;
      return next;
    };
    const done = writing.then(work);
    writing = done.catch(() => undefined);
    return await done;
  }

  wire.onRequest(BACKUP_NOW_RPC, async () => {
    await amend(term, (known) => ({ ...known, asked: String(Number(known.asked ?? 0) + 1) }));
    loop.soon();
    return { isRecorded: true };
  });

  const rereader = createRepeatedReadClient(client);

  async function wanted(): Promise<Wanted | undefined> {
    const found = await readClusterSettingsSection(rereader, 'backups');
    return found && { text: found.text, sinceMs: setMs(found.object) };
  }

  async function requestWhenLinked(member: string, request: BackupWriteRequest): Promise<WrittenBackup> {
    const leadingTerm = term;
    for (let seconds = 0; ; seconds += 1) {
      try {
        return (await wire.request(member, BACKUP_WRITE_RPC, request, { timeoutMs: WRITE_MS })) as WrittenBackup;
      } catch (error) {
        if (!isFault(error, 'WIRE_UNREACHABLE') || seconds === LINK_WAIT_SECONDS) throw error;
        await pause(clock, 1000);
        if (term !== leadingTerm) throw error;
      }
    }
  }

  async function write(
    settings: BackupSettings,
    known: Pick<BackupWriteRequest, 'wasApart' | 'unfinishedMs'>,
  ): Promise<WrittenBackup & { node: string }> {
    const { self } = membership.status();
    const member = settings.node === undefined ? self : findCurrentMember(membership.status(), settings.node);
    if (member === undefined) throw new Error(`'node' is '${settings.node}', which is not a server of this cluster`);
    const request: BackupWriteRequest = { settings, credentials: await readS3Credentials(client, settings), ...known };
    try {
      return { ...(await requestWhenLinked(member, request)), node: nodeNameOfMember(member) };
    } catch (error) {
      if (!isFault(error, 'WIRE_NO_METHOD')) throw error;
      throw new Error(`${member} runs an older release, or has no copy of the state: name another node`, {
        cause: error,
      });
    }
  }

  /**
   * Takes one backup. `isAsked` is true if a user requested a backup of the current state, rather than the completion
   * of an unfinished backup.
   */
  async function takeOne(
    text: string,
    known: BackupStatusRecord,
    { now, isAsked }: { now: number; isAsked: boolean },
  ): Promise<BackupStatusRecord> {
    const { triedAt: _tried, settings: _settings, error: _error, trouble: _trouble, next: _next, ...last } = known;
    const { place, disk } = known;
    const tried = { triedAt: timeOf(clock.wallMs()), settings: text };
    try {
      const settings = checkBackupSettings(parse(text) ?? {});
      const next = nextCronTime(parseCron(settings.schedule), clock.wallMs(), settings.timeZone);
      const planned = { ...tried, ...(next === undefined ? {} : { next: timeOf(next) }) };
      try {
        const { directory } = settings;
        const isSame = directory !== undefined && place?.startsWith(`${directory.replace(/\/$/, '')}/`) === true;
        const isUnfinished =
          !isAsked &&
          known.error === undefined &&
          known.missing !== undefined &&
          known.settings === text &&
          !isScheduled(settings, known, clock.wallMs());
        const kept = await write(settings, {
          wasApart: isSame && disk === 'other',
          ...(isUnfinished && { unfinishedMs: Date.parse(known.goodAt ?? '') }),
        });
        log.info('a backup was written', { place: kept.place, bytes: kept.bytes, term: now });
        if (kept.trouble !== undefined) log.warn('older backups were not removed', { error: kept.trouble });
        return {
          ...planned,
          goodAt: timeOf(kept.takenAtMs),
          place: kept.place,
          bytes: String(kept.bytes),
          ...(directory !== undefined && kept.isWithData !== undefined && { disk: kept.isWithData ? 'data' : 'other' }),
          ...(kept.trouble && { trouble: kept.trouble.slice(0, ERROR_LENGTH_MAX) }),
          node: kept.node,
          ...(kept.volumes && volumeFields(kept.volumes)),
        };
      } catch (error) {
        return { ...planned, ...last, ...failed(error) };
      }
    } catch (error) {
      return { ...tried, ...last, ...failed(error) };
    }
  }

  function failed(error: unknown): Pick<BackupStatusRecord, 'error'> {
    const message = errorMessageOf(error).slice(0, ERROR_LENGTH_MAX);
    log.warn('no backup was written', { error: message });
    return { error: message };
  }

  /** Runs a restore rehearsal (a test restore). It takes some minutes, during which scheduled backups continue. */
  async function runRehearsal(text: string, known: BackupStatusRecord, now: number): Promise<void> {
    isRehearsing = true;
    let found: BackupStatusRecord;
    try {
      const { rehearse = true } = checkBackupSettings(parse(text) ?? {});
      const backupMs = Date.parse(known.goodAt ?? '');
      // A creation time in the future comes from a wrong clock, and must not exclude a workload until then.
      const isNewerThanBackup = (createdMs: number): boolean => createdMs >= backupMs && createdMs <= clock.wallMs();
      const namespace =
        rehearse === false
          ? undefined
          : await nextRehearsalNamespace(client, rehearse, known.rehearsed, isNewerThanBackup);
      const member = findCurrentMember(membership.status(), known.node ?? '');
      found = namespace === undefined || member === undefined ? {} : await tried(namespace, member);
    } catch (error) {
      found = { rehearsalError: errorMessageOf(error).slice(0, ERROR_LENGTH_MAX) };
    }
    isRehearsing = false;
    const rehearsal = rehearsalOf({ rehearsedAt: timeOf(clock.wallMs()), ...found });
    await amend(now, (before) => ({ ...before, ...rehearsal })).catch((error: unknown) =>
      log.debug('failed to record the result of a rehearsal', { error: errorMessageOf(error) }),
    );
  }

  async function tried(namespace: string, member: string): Promise<BackupStatusRecord> {
    const answer = await wire.request(member, RESTORE_REHEARSAL_RPC, namespace, { timeoutMs: REHEARSAL_MS });
    const { isGood, ms, why = '' } = answer as RestoreRehearsalResult;
    log.info('a backup was rehearsed', { namespace, isGood, ms, why });
    if (isGood) return { rehearsed: namespace, rehearsalSeconds: String(Math.ceil(ms / 1000)) };
    return { rehearsed: namespace, rehearsalError: why.slice(0, ERROR_LENGTH_MAX) };
  }

  async function uncoveredBy(text: string): Promise<BackupStatusRecord> {
    const { directories, replicated, uncovered } = await options.coverage();
    const left = hasVolumes(text) ? [] : [...replicated, ...directories.map(({ claim }) => claim)];
    const all = [...uncovered, ...left].toSorted();
    const [count, names] = all.length === 0 ? [] : [String(all.length), all.slice(0, UNCOVERED_NAMES_MAX).join(', ')];
    return { uncovered: count, uncoveredClaims: names } as BackupStatusRecord;
  }

  function hasVolumes(text: string): boolean {
    try {
      return checkBackupSettings(parse(text) ?? {}).volumes !== false;
    } catch {
      return true; // The backup record already reports the invalid settings.
    }
  }

  /**
   * Returns true if a backup is due. New settings are tried at once, so that errors show while the user is still
   * watching.
   */
  function isDue(text: string, known: BackupStatusRecord): boolean {
    const { triedAt, settings, error, missing } = known;
    if (triedAt === undefined || settings !== text) return true;
    if ((error ?? missing) !== undefined && isPeriodicWorkDue(Date.parse(triedAt), RETRY_MS, clock.wallMs()))
      return true;
    try {
      return isScheduled(checkBackupSettings(parse(text) ?? {}), known, clock.wallMs());
    } catch {
      return false; // The backup record already reports the invalid settings.
    }
  }

  function reportProblems({ error, trouble, goodAt }: BackupStatusRecord): void {
    const isAhead = goodAt !== undefined && isInFuture(Date.parse(goodAt), clock.wallMs());
    reportOrClearProblem(
      log.problems,
      DATED_AHEAD,
      isAhead ? `the last backup is dated ${goodAt}, in the future` : undefined,
    );
    reportOrClearProblem(log.problems, NOT_WRITTEN, error);
    reportOrClearProblem(log.problems, NOT_PRUNED, trouble);
  }

  async function poll(now: number): Promise<void> {
    try {
      const isHeld = await isRestoreRunning(rereader);
      reportOrClearProblem(log.problems, HELD, isHeld ? 'the restore of the cluster has not finished' : undefined);
      if (isHeld) return;
      let known = await amend(now, (same) => same);
      const set = await wanted();
      if (set === undefined) {
        // Without a schedule there is no next backup to wait for.
        await amend(now, () => ({}));
        reportProblems({});
        reportNext(0);
        return;
      }
      const { asked, ...last } = known;
      if (asked !== undefined || isDue(set.text, known)) {
        const taken = await takeOne(set.text, last, { now, isAsked: asked !== undefined });
        if (term !== now) return;
        const uncovered = await uncoveredBy(set.text);
        // Meanwhile a rehearsal may have finished, or a user may have requested a newer backup.
        known = await amend(now, (meanwhile) => ({
          ...taken,
          ...uncovered,
          ...rehearsalOf(meanwhile),
          ...(meanwhile.asked !== asked && { asked: meanwhile.asked }),
        }));
        if (known.asked !== undefined) loop.soon();
      } else {
        const uncovered = await uncoveredBy(set.text);
        known = await amend(now, (before) => ({ ...before, ...uncovered }));
      }
      if (isRehearsalDue(known, clock.wallMs()) && !isRehearsing) void runRehearsal(set.text, known, now);
      if (term === now) reportProblems(known);
      reportLast(known.goodAt === undefined ? set.sinceMs : Date.parse(known.goodAt));
      reportNext(known.error === undefined ? Date.parse(known.next ?? '') || 0 : 0);
    } catch (error) {
      if (term === now)
        log.debug('failed to read the backup schedule', { error: errorMessageOf(error) }, NOT_SCHEDULED);
    }
  }

  const loop = createLoop({
    clock,
    pauseMs: POLL_MS,
    async run() {
      if (term !== undefined) await poll(term);
    },
  });
  return {
    start() {
      unsubscribe = membership.onLeadership((leading) => {
        loop.stop();
        term = leading;
        record = undefined;
        reportProblems({});
        log.problems.ended(HELD);
        reportNext(0);
        if (leading !== undefined) loop.start();
      });
    },
    stop() {
      unsubscribe?.();
      loop.stop();
      term = undefined;
    },
  };
}

/**
 * Returns the time at which the backup settings were set, from managedFields. The Settings object itself is as old as
 * the cluster.
 */
function setMs({ metadata }: KubeObject): number {
  const entries = (metadata?.managedFields ?? []).filter(({ fieldsV1 }) => {
    const { 'f:spec': spec } = (fieldsV1 ?? {}) as { 'f:spec'?: Record<string, object> };
    return spec?.['f:backups'] !== undefined;
  });
  const [first] = entries.flatMap(({ time }) => time ?? []).toSorted();
  return Date.parse(first ?? metadata?.creationTimestamp ?? '');
}

function volumeFields({ count, usedBytes, sentBytes, failed }: VolumeBackupSummary): Partial<BackupStatusRecord> {
  return {
    volumes: String(count),
    volumeBytes: String(usedBytes),
    newBytes: String(sentBytes),
    ...(failed.length > 0 && { missing: failed.join('; ').slice(0, ERROR_LENGTH_MAX) }),
  };
}

/**
 * Returns true if a scheduled time has passed since the last attempt. The field `next` of the backup status is only for
 * display.
 */
function isScheduled(
  { schedule, timeZone }: BackupSettings,
  { triedAt = '' }: BackupStatusRecord,
  nowMs: number,
): boolean {
  const triedMs = Date.parse(triedAt);
  if (Number.isNaN(triedMs) || isInFuture(triedMs, nowMs)) return true;
  return (nextCronTime(parseCron(schedule), triedMs, timeZone) ?? Infinity) <= nowMs;
}

const timeOf = (atMs: number): string => new Date(atMs).toISOString().replace(/\.\d+/, '');

const rehearsalOf = (record: BackupStatusRecord | undefined): BackupStatusRecord => {
  const { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError } = record ?? {};
  return { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError } as BackupStatusRecord;
};

const isRehearsalDue = ({ goodAt, error, missing, rehearsedAt }: BackupStatusRecord, nowMs: number): boolean =>
  goodAt !== undefined &&
  (error ?? missing) === undefined &&
  (rehearsedAt === undefined || isPeriodicWorkDue(Date.parse(rehearsedAt), REHEARSED_MS, nowMs));
