/**
 * Writes the audit log: lines are collected in bounded memory and appended to a file, which is rotated by size. When the disk
 * is slow or full, lines are dropped and counted, and requests are still served.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { rotateLog } from '#src/base/rotate-log.js';
import { expiryCutoffMs, watchClockJumps } from '#src/base/stored-time.ts';
import type { AuditSink } from './audit.ts';

const RECORDS_LOST: ExpiringProblemKind = {
  part: 'audit-log',
  effect: 'Requests are missing from the audit log.',
  remedy: 'Check the free space and the permissions of the data directory.',
  afterMs: 0,
  expiresMs: 60_000,
};

/** The maximum number of bytes waiting to be written to disk; further lines are dropped. */
export const AUDIT_BUFFER_BYTES_MAX = 16 * 1024 * 1024;
/** Lines that arrive within this time are written together. */
export const AUDIT_FLUSH_MS = 200;
const CURRENT = 'audit.log';
const ROTATED = /^audit-(\d{4}-\d{2}-\d{2}T\d{2}-\d{2}-\d{2}\.\d{3})\.log$/;
const DAY_MS = 86_400_000;
const MEGABYTE = 1024 * 1024;

export interface AuditLogSettings {
  /** The path below the data directory. */
  directory: string;
  /** The size at which a new file begins (--audit-log-maxsize; default 100). */
  maxSizeMb: number;
  /** The number of closed files that are kept (--audit-log-maxbackup); 0: no limit. */
  maxBackups: number;
  /** The age up to which closed files are kept (--audit-log-maxage); 0: no limit. */
  maxAgeDays: number;
}

export const AUDIT_LOG_DEFAULTS: AuditLogSettings = {
  directory: 'audit',
  maxSizeMb: 100,
  maxBackups: 10,
  maxAgeDays: 30,
};

export interface AuditLog extends AuditSink {
  /** Writes the waiting lines and closes the file. */
  close(): Promise<void>;
}

export function createAuditLog(setup: {
  disk: Disk;
  clock: Clock;
  log: Log;
  settings?: Partial<AuditLogSettings>;
}): AuditLog {
  const { disk, clock } = setup;
  const readClock = watchClockJumps(clock);
  const settings = { ...AUDIT_LOG_DEFAULTS, ...setup.settings };
  const log = setup.log.scope('audit');
  let waiting: Uint8Array[] = [];
  let waitingBytes = 0;
  let flushing: Promise<void> | undefined;
  let armed = false;
  let closed = false;
  let current: { file: DiskFile; size: number } | undefined;

  const path = (name: string): string => `${settings.directory}/${name}`;

  const open = async (): Promise<{ file: DiskFile; size: number }> => {
    await disk.makeDirectory(settings.directory);
    const file = await disk.open(path(CURRENT), { create: true });
    return { file, size: await file.size() };
  };

  const rotate = async (): Promise<{ file: DiskFile; size: number }> => {
    await current?.file.close();
    current = undefined;
    const stamp = new Date(clock.wallMs()).toISOString().replaceAll(':', '-').replace('Z', '');
    return await rotateLog(path(CURRENT), {
      to: path(`audit-${stamp}.log`),
      move: (from, to) => disk.rename(from, to),
      async reopen() {
        // Old files are removed first, which frees space for the new one.
        await removeOld().catch((error: unknown) =>
          log.warn('failed to remove old audit logs', { error: errorMessageOf(error) }),
        );
        return await open();
      },
    });
  };

  const removeOld = async (): Promise<void> => {
    const closedFiles = (await disk.list(settings.directory)).filter((name) => ROTATED.test(name)).toSorted();
    const surplus = settings.maxBackups === 0 ? 0 : Math.max(0, closedFiles.length - settings.maxBackups);
    const oldestMs = settings.maxAgeDays === 0 ? 0 : expiryCutoffMs(settings.maxAgeDays * DAY_MS, readClock());
    const old = closedFiles.filter((name, at) => at < surplus || closedAtMs(name) < oldestMs);
    for (const name of old) await disk.remove(path(name));
  };

  const append = async (): Promise<void> => {
    const lines = waiting;
    const bytes = waitingBytes;
    waiting = [];
    waitingBytes = 0;
    current ??= await open();
    if (current.size > 0 && current.size + bytes > settings.maxSizeMb * MEGABYTE) current = await rotate();
    await current.file.write(current.size, lines);
    current.size += bytes;
  };

  const flush = async (): Promise<void> => {
    try {
      while (waiting.length > 0) await append();
    } catch (error) {
      // A failed write makes the handle useless; the next write opens the file again.
      log.warn('audit records were lost', { error: errorMessageOf(error) }, RECORDS_LOST);
      const broken = current;
      current = undefined;
      await broken?.file
        .close()
        .catch((why: unknown) =>
          log.debug('failed to close the audit log after a write error', { error: errorMessageOf(why) }),
        );
    }
  };

  const arm = (): void => {
    if (armed || closed) return;
    armed = true;
    clock.after(AUDIT_FLUSH_MS, () => {
      flushing = flush().finally(() => {
        armed = false;
        if (waiting.length > 0) arm();
      });
    });
  };

  return {
    write(line) {
      if (closed || waitingBytes + line.length > AUDIT_BUFFER_BYTES_MAX) return false;
      waiting.push(line);
      waitingBytes += line.length;
      arm();
      return true;
    },
    async close() {
      closed = true;
      await flushing;
      await flush();
      await current?.file.close();
      current = undefined;
    },
  };
}

function closedAtMs(name: string): number {
  const [date = '', time = ''] = (ROTATED.exec(name)?.[1] ?? '').split('T');
  return Date.parse(`${date}T${time.replaceAll('-', ':')}Z`);
}
