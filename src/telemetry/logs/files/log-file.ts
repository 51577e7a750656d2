/**
 * Reads the bytes of one container run's log without losing or duplicating lines, even across rotations and restarts.
 * When an engine rotates a log, it continues in a new file and keeps the previous one as NAME.1. This runs in the node
 * if telemetry is confined, so it looks at nothing but line feeds.
 */
import { closeSync, fstatSync, lstatSync, openSync, readlinkSync, readSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { LogFileChunk, LogFilePosition } from '#src/base/ports/machine-files.ts';
import { ROTATED } from '#src/base/rotate-log.js';

const CHUNK_BYTES = 256 * 1024;
/** The length of `LogFilePosition.tail`. */
const TAIL_BYTES = 64;
const LINE_FEED = 10;

export const allocateLogReadBuffer = (): Buffer => Buffer.allocUnsafe(CHUNK_BYTES);

export interface LogFileReader {
  /** Reads on; undefined if there is nothing new. The chunk's bytes are part of `buffer`. @throws those of reading files. */
  read(buffer: Buffer): LogFileChunk | undefined;
  close(): void;
}

export function openLogFile(path: string, from: LogFilePosition | undefined): LogFileReader {
  let position = from;
  let file: { descriptor: number; inode: number } | undefined;
  let offset = 0;
  let tail: Buffer = Buffer.alloc(0);
  let hasLost = false;

  function open(one: { path: string; inode: number }, start: number): void {
    if (file !== undefined) closeSync(file.descriptor);
    file = undefined;
    file = { descriptor: openSync(one.path, 'r'), inode: one.inode };
    offset = start;
    if (start === 0) tail = Buffer.alloc(0);
  }

  function begin(): boolean {
    const files = filesOf(path);
    const [oldest] = files;
    if (oldest === undefined) return false;
    const at = position;
    const same = at && files.find((one) => isAt(one, at));
    if (same !== undefined && at !== undefined) {
      open(same, at.offset);
      tail = Buffer.from(at.tail, 'base64');
    } else {
      hasLost ||= at !== undefined;
      open(oldest, 0);
    }
    position = undefined;
    return true;
  }

  /** At the end of a log file, moves to the next rotated file if there is one. */
  function advance(): 'next' | 'waits' | 'gone' {
    if (file === undefined) return 'gone';
    const newest = statSync(path, { throwIfNoEntry: false });
    if (newest === undefined) return lstatSync(path, { throwIfNoEntry: false }) === undefined ? 'gone' : 'waits';
    if (newest.ino === file.inode) {
      // The file was truncated in place.
      if (newest.size < offset) offset = 0;
      return 'waits';
    }
    const files = filesOf(path);
    const own = files.findIndex(({ inode }) => inode === file?.inode);
    const next = files[own + 1];
    if (next === undefined) return 'waits';
    if (own < 0 && !isSuccessor(next.path, file.descriptor)) hasLost = true;
    open(next, 0);
    return 'next';
  }

  function chunkOf(bytes: Uint8Array, isGone: boolean): LogFileChunk {
    const chunk = {
      bytes,
      position: { inode: file?.inode ?? 0, offset, tail: tail.toString('base64') },
      isGone,
      hasLost,
    };
    hasLost = false;
    return chunk;
  }

  return {
    read(buffer) {
      if (file === undefined && !begin()) return undefined;
      if (file === undefined) return undefined;
      const length = readSync(file.descriptor, buffer, 0, buffer.length, offset);
      const end = buffer.subarray(0, length).lastIndexOf(LINE_FEED) + 1;
      if (end === 0 && length < buffer.length) {
        const then = advance();
        return then === 'waits' ? undefined : chunkOf(new Uint8Array(), then === 'gone');
      }
      // Engines never write a line as long as the buffer, so a buffer without a line feed is skipped.
      const used = end === 0 ? length : end;
      offset += used;
      tail = Buffer.from(buffer.subarray(Math.max(0, used - TAIL_BYTES), used));
      return chunkOf(buffer.subarray(0, end), false);
    },
    close() {
      if (file !== undefined) closeSync(file.descriptor);
      file = undefined;
    },
  };
}

/**
 * The maximum time between the last write to a file and the creation of the next, when the log of a busy container is
 * rotated.
 */
const ROTATION_MS = 5;

/**
 * Whether the file at `path` directly follows the unlinked file `before`, judging by their creation and modification
 * times. This cannot be determined if the container paused its output.
 */
function isSuccessor(path: string, before: number): boolean {
  const { birthtimeMs = Infinity } = statSync(path, { throwIfNoEntry: false }) ?? {};
  return Math.abs(birthtimeMs - fstatSync(before).mtimeMs) <= ROTATION_MS;
}

/** Whether a file is the one that a saved position refers to. */
function isAt(one: { path: string; inode: number }, { inode, offset, tail }: LogFilePosition): boolean {
  if (one.inode !== inode) return false;
  const wanted = Buffer.from(tail, 'base64');
  const found = Buffer.alloc(wanted.length);
  const descriptor = openSync(one.path, 'r');
  try {
    readSync(descriptor, found, 0, found.length, offset - found.length);
  } finally {
    closeSync(descriptor);
  }
  return found.equals(wanted);
}

/** The files of a log, oldest first. */
function filesOf(path: string): { path: string; inode: number }[] {
  const isLink = lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
  const own = isLink ? resolve(dirname(path), readlinkSync(path)) : path;
  const files = [`${own}${ROTATED}`, own].flatMap((one) => {
    const inode = statSync(one, { throwIfNoEntry: false })?.ino;
    return inode === undefined ? [] : [{ path: one, inode }];
  });
  return files.filter(({ inode }, at) => files.findIndex((other) => other.inode === inode) === at);
}
