/**
 * Finds and reads container logs in this node's log directory (drivers/container-logs.ts), which has a symlink for each
 * container run. This runs in the node if telemetry is confined, and otherwise in the telemetry process.
 */
import { readdirSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { ListedContainerLog, LogFilePosition, NodeMachineFiles } from '#src/base/ports/machine-files.ts';
import { readFilesystemUsage } from '#src/telemetry/own/machine-files.ts';
import { allocateLogReadBuffer, type LogFileReader, openLogFile } from './log-file.ts';

/** Two changes of the directory within this interval may have the same modification time. */
const STAMP_MS = 50;
/** How long a removed log stays open for its last lines, unless they are read earlier. */
const REMOVED_MS_MAX = 120_000;
/**
 * The interval at which removed logs are closed while nobody lists them, as when the disk is nearly full or the telemetry
 * process is down. An open log keeps its disk space.
 */
const SWEEP_MS = 30_000;
const LINK = /^\.\.\/pods\/([^_/]+)_([^_/]+)_([^_/]+)\/([^/]+)\/(\d+)\.log$/;

interface KnownLog extends Omit<ListedContainerLog, 'file'> {
  path: string;
  removedMs?: number | undefined;
  /** The open log, and the position that the caller was last given. */
  reading?: { reader: LogFileReader; at: string } | undefined;
}

/** `directory` contains the `containers` directory. */
export function createMachineFiles(directory: string, clock: Pick<Clock, 'after' | 'monotonicMs'>): NodeMachineFiles {
  const folder = join(directory, 'containers');
  const known = new Map<string, KnownLog>();
  let lookedAtMs = 0;
  let buffer: Buffer | undefined;
  let sweep: Timer | undefined;

  /** Reads the directory if it has changed. */
  function discover(): void {
    const changedMs = statSync(folder, { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (changedMs + STAMP_MS < lookedAtMs) return;
    lookedAtMs = Date.now();
    if (changedMs === 0) return;
    const names = new Set(readdirSync(folder));
    for (const [name, log] of known)
      log.removedMs = names.has(name) ? undefined : (log.removedMs ?? clock.monotonicMs());
    for (const name of names) {
      const found = known.has(name) ? undefined : logOf(directory, name);
      if (found !== undefined) known.set(name, found);
    }
  }

  function forget(log: KnownLog): void {
    log.reading?.reader.close();
    known.delete(log.name);
    lookedAtMs = 0;
  }

  /** Notices new and removed logs. It repeats by itself unless it is called again in time. */
  function refresh(): void {
    sweep?.cancel();
    sweep = clock.after(SWEEP_MS, () => {
      try {
        refresh();
      } catch {
        // The directory cannot be read. The next `listLogs` reports that.
      }
    });
    discover();
    for (const log of known.values())
      if (clock.monotonicMs() - (log.removedMs ?? Infinity) >= REMOVED_MS_MAX) forget(log);
  }

  return {
    async listLogs() {
      refresh();
      const listed: ListedContainerLog[] = [];
      for (const { name, id, run, path, removedMs } of known.values())
        if (removedMs === undefined) listed.push({ name, id, run, file: fileAt(path) });
      return listed;
    },
    async readLog(name, from) {
      const log = known.get(name);
      if (log === undefined) return undefined;
      if (log.reading?.at !== keyOf(from)) {
        log.reading?.reader.close();
        log.reading = { reader: openLogFile(log.path, from), at: keyOf(from) };
      }
      const chunk = log.reading.reader.read((buffer ??= allocateLogReadBuffer()));
      if (chunk === undefined) return undefined;
      log.reading.at = keyOf(chunk.position);
      if (chunk.isGone) forget(log);
      return { ...chunk, bytes: new Uint8Array(chunk.bytes) };
    },
    filesystems: async () => readFilesystemUsage(),
    hasContainer: (id) => known.values().some((log) => log.id === id),
    close() {
      sweep?.cancel();
      for (const log of known.values()) forget(log);
    },
  };
}

const keyOf = (at: LogFilePosition | undefined): string =>
  at === undefined ? '' : `${at.inode} ${at.offset} ${at.tail}`;

function logOf(directory: string, name: string): KnownLog | undefined {
  const [, namespace, pod, podUid, container, attempt] = LINK.exec(linkOf(join(directory, 'containers', name))) ?? [];
  if (!namespace || !pod || !podUid || !container) return undefined;
  return {
    name,
    run: { namespace, pod, podUid, container, attempt: Number(attempt) },
    path: join(directory, 'pods', `${namespace}_${pod}_${podUid}`, container, `${attempt}.log`),
    id: name.slice(`${pod}_${namespace}_${container}-`.length, -'.log'.length),
  };
}

function fileAt(path: string): ListedContainerLog['file'] {
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    return found && { inode: found.ino, size: found.size, birthMs: found.birthtimeMs };
  } catch {
    return undefined; // This user may not see the engine's files.
  }
}

/** Returns the target of a symlink, or '' if the link has been removed meanwhile. */
function linkOf(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return '';
  }
}
