/** A confined process's end of a shared log (shared-log.ts): it gets the file from its node, and again after each rotation. */
import { closeSync, fstatSync, lstatSync, realpathSync, statSync, writeSync } from 'node:fs';
import { socketHandover } from '../socket-handover.ts';
import { COMPANION_USER_IDS } from './confinement.ts';
import { SHARED_LOG_FILES } from './shared-log.ts';

/** The most that is kept while the node has not yet sent the file. Further lines are lost. */
const EARLY_BYTES_MAX = 4 * 1024 * 1024;

export interface SharedLogClient {
  /** Ignores errors, because a full disk should lose log lines and not requests. */
  write(bytes: Uint8Array): void;
  /** Asks for the file if the node offers another. */
  check(): void;
  /** The file, and the one before its last rotation. Each rotation makes a new list. */
  files(): readonly number[];
}

/**
 * Whether `path` leads to the node's socket, or will once the node has been able to make it. In a confined process it is
 * a symbolic link in a folder of root's, to a file if the node runs release 0.5.0.
 */
export function isSharedLog(path: string): boolean {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found !== undefined) return found.isSocket();
  const isConfined = Object.values(COMPANION_USER_IDS).includes(process.geteuid?.() ?? 0);
  return isConfined && lstatSync(path, { throwIfNoEntry: false }) !== undefined;
}

export function openSharedLog(path: string): SharedLogClient {
  let files: readonly number[] = [];
  let early: Uint8Array[] = [];
  let earlyBytes = 0;
  /** Identifies the socket that sent the file. An inode's number alone may be used again. */
  let answered = '';
  let isAsking = false;

  function write(bytes: Uint8Array): void {
    if (files[0] === undefined) {
      earlyBytes += bytes.length;
      if (earlyBytes <= EARLY_BYTES_MAX) early.push(Uint8Array.from(bytes));
      return;
    }
    try {
      writeSync(files[0], bytes);
    } catch {
      // The node itself reports that the disk is full.
    }
  }

  async function ask(): Promise<void> {
    const { ino, ctimeMs } = statSync(path);
    const socket = `${ino} ${ctimeMs}`;
    if (socket === answered) return;
    const offered = await socketHandover.take(realpathSync(path));
    const next = offered.get(SHARED_LOG_FILES.current);
    if (next === undefined) return;
    answered = socket;
    const [last] = files;
    const all = [...files, ...offered.values()];
    // The last file stays open for searches, whatever name logrotate has given it.
    const before = last ?? offered.get(SHARED_LOG_FILES.rotated);
    if (last === undefined || fstatSync(last).ino !== fstatSync(next).ino)
      files = before === undefined ? [next] : [next, before];
    for (const file of all) if (!files.includes(file)) closeSync(file);
    for (const bytes of early) write(bytes);
    early = [];
  }

  function check(): void {
    if (isAsking) return;
    isAsking = true;
    void ask()
      .catch(() => undefined) // There is no socket, which the node reports. The next check asks again.
      .finally(() => (isAsking = false));
  }

  check();
  return { write, check, files: () => files };
}
