/**
 * Reads the log of one container run without losing or duplicating lines, even across rotations and restarts. When an
 * engine rotates a log, it continues in a new file and keeps the previous one as NAME.1.
 */
import { closeSync, fstatSync, lstatSync, openSync, readlinkSync, readSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { ROTATED } from '#src/base/rotate-log.js';
import type { ContainerLogLine } from '../line.ts';
import {
  createLogLineJoiner,
  createLogTimeParser,
  isFinalDockerFragment,
  parseRawLogLine,
  type PartialLogLines,
} from './raw-lines.ts';

const CHUNK_BYTES = 256 * 1024;
/**
 * The number of bytes before the read position that are saved to recognize the file later, because inode numbers are
 * reused.
 */
const TAIL_BYTES = 64;
const LINE_FEED = 10;

interface Position {
  inode: number;
  offset: number;
  /** The last bytes before the read position, in base64. */
  tail: string;
  parts: PartialLogLines;
}

export interface LogReadResult {
  lines: ContainerLogLine[];
  /** The position where reading continues. */
  position: string;
  /** True when more can be read at once. */
  hasMore: boolean;
  /** True if the log has been deleted and was read completely. */
  isGone: boolean;
  /** True if files were rotated away before they were read, so that output is missing before the first of `lines`. */
  hasLost: boolean;
}

export interface LogFollower {
  /** Reads some new lines; the result is undefined when there are none. Faults: those of reading files. */
  read(buffer: Buffer): LogReadResult | undefined | Promise<LogReadResult | undefined>;
  /** True while the last line that was read is incomplete. */
  readonly isWithinLine?: boolean;
  /** Returns the incomplete lines. Call it when the container has exited and there is nothing more to read. */
  finish?(): LogReadResult;
  close(): void;
}

export const allocateLogReadBuffer = (): Buffer => Buffer.allocUnsafe(CHUNK_BYTES);

/** A follower that reads from a file, synchronously. */
export interface FileLogFollower extends LogFollower {
  read(buffer: Buffer): LogReadResult | undefined;
  readonly isWithinLine: boolean;
  finish(): LogReadResult;
}

export function createFileLogFollower(path: string, known: string | undefined): FileLogFollower {
  let position = known === undefined ? undefined : (JSON.parse(known) as Position);
  const joiner = createLogLineJoiner(position?.parts);
  const timeOf = createLogTimeParser();
  let file: { descriptor: number; inode: number } | undefined;
  let offset = 0;
  let tail: Buffer = Buffer.alloc(0);
  let hasLost = false;

  function open(one: { path: string; inode: number }, from: number): void {
    if (file !== undefined) closeSync(file.descriptor);
    file = undefined;
    file = { descriptor: openSync(one.path, 'r'), inode: one.inode };
    offset = from;
    if (from === 0) tail = Buffer.alloc(0);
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

  const resultOf = (lines: ContainerLogLine[], isGone: boolean, hasMore: boolean): LogReadResult => {
    const at: Position = { inode: file?.inode ?? 0, offset, tail: tail.toString('base64'), parts: joiner.parts };
    // A gap is reported together with the next line, because its marker goes before that line.
    const isReported = lines.length > 0 || isGone;
    const taken = { lines, position: JSON.stringify(at), hasMore, isGone, hasLost: hasLost && isReported };
    if (isReported) hasLost = false;
    return taken;
  };

  /** Whether the file is unchanged. Most containers are idle most of the time, and then cost only one stat call. */
  function isAsBefore(): boolean {
    const newest = statSync(path, { throwIfNoEntry: false });
    return newest !== undefined && newest.ino === file?.inode && newest.size === offset;
  }

  return {
    read(buffer) {
      if (file !== undefined && isAsBefore()) return undefined;
      if (file === undefined && !begin()) return undefined;
      if (file === undefined) return undefined;
      const length = readSync(file.descriptor, buffer, 0, buffer.length, offset);
      const end = buffer.subarray(0, length).lastIndexOf(LINE_FEED) + 1;
      if (end === 0 && length < buffer.length) {
        const then = advance();
        if (then === 'next') return resultOf([], false, true);
        return then === 'gone' ? resultOf(joiner.rest(), true, false) : undefined;
      }
      const lines: ContainerLogLine[] = [];
      // Engines never write a line as long as the buffer, so a buffer without a line feed is skipped.
      const used = end === 0 ? length : end;
      for (let from = 0; from < end;) {
        const to = buffer.indexOf(LINE_FEED, from);
        const row = buffer.subarray(from, to);
        const raw = parseRawLogLine(row, timeOf);
        const line = raw && joiner.take(isFinalDockerFragment(row, raw) ? { ...raw, isPart: false } : raw);
        if (line !== undefined) lines.push(line);
        from = to + 1;
      }
      offset += used;
      tail = Buffer.from(buffer.subarray(Math.max(0, used - TAIL_BYTES), used));
      return resultOf(lines, false, true);
    },
    get isWithinLine() {
      return Object.keys(joiner.parts).length > 0;
    },
    finish: () => resultOf(joiner.rest(), false, false),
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
function isAt(one: { path: string; inode: number }, { inode, offset, tail }: Position): boolean {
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
