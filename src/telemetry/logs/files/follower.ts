/**
 * Turns the bytes of one container run's log into lines, and keeps the position that the history stores with them.
 * Read next: log-file.ts (reading the bytes).
 */
import type { ListedContainerLog, LogFileChunk, LogFilePosition } from '#src/base/ports/machine-files.ts';
import type { ContainerLogLine } from '../line.ts';
import {
  createLogLineJoiner,
  createLogTimeParser,
  isFinalDockerFragment,
  parseRawLogLine,
  type PartialLogLines,
} from './raw-lines.ts';

const LINE_FEED = 10;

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
  /**
   * Reads some new lines; the result is undefined when there are none. `file` is the log as it was last listed.
   * @throws those of reading files.
   */
  read(file?: ListedContainerLog['file']): LogReadResult | undefined | Promise<LogReadResult | undefined>;
  /** True while the last line that was read is incomplete. */
  readonly isWithinLine?: boolean;
  /** Returns the incomplete lines. Call it when the container has exited and there is nothing more to read. */
  finish?(): LogReadResult;
}

/** `known` is the `position` of an earlier result. */
export function createFileLogFollower(
  readChunk: (from: LogFilePosition | undefined) => Promise<LogFileChunk | undefined>,
  known: string | undefined,
): Required<LogFollower> {
  const stored = known === undefined ? undefined : (JSON.parse(known) as LogFilePosition & { parts: PartialLogLines });
  let position: LogFilePosition | undefined = stored && {
    inode: stored.inode,
    offset: stored.offset,
    tail: stored.tail,
  };
  const joiner = createLogLineJoiner(stored?.parts);
  const timeOf = createLogTimeParser();
  let hasRead = false;
  let hasLost = false;

  const resultOf = (lines: ContainerLogLine[], isGone: boolean, hasMore: boolean): LogReadResult => {
    const at = JSON.stringify({ inode: 0, offset: 0, tail: '', ...position, parts: joiner.parts });
    // A gap is reported together with the next line, because its marker goes before that line.
    const isReported = lines.length > 0 || isGone;
    const taken = { lines, position: at, hasMore, isGone, hasLost: hasLost && isReported };
    if (isReported) hasLost = false;
    return taken;
  };

  function take(chunk: LogFileChunk | undefined): LogReadResult | undefined {
    hasRead = true;
    if (chunk === undefined) return undefined;
    ({ position } = chunk);
    hasLost ||= chunk.hasLost;
    if (chunk.isGone) return resultOf(joiner.rest(), true, false);
    const bytes = Buffer.from(chunk.bytes.buffer, chunk.bytes.byteOffset, chunk.bytes.length);
    const lines: ContainerLogLine[] = [];
    for (let from = 0; from < bytes.length;) {
      const to = bytes.indexOf(LINE_FEED, from);
      const row = bytes.subarray(from, to);
      const raw = parseRawLogLine(row, timeOf);
      const line = raw && joiner.take(isFinalDockerFragment(row, raw) ? { ...raw, isPart: false } : raw);
      if (line !== undefined) lines.push(line);
      from = to + 1;
    }
    return resultOf(lines, false, true);
  }

  return {
    read(file) {
      // Most containers are idle most of the time, and then cost no request.
      const { inode, offset } = position ?? { inode: file?.inode, offset: 0 };
      if (hasRead && file !== undefined && file.inode === inode && file.size === offset) return undefined;
      return readChunk(position).then(take);
    },
    get isWithinLine() {
      return Object.keys(joiner.parts).length > 0;
    },
    finish: () => resultOf(joiner.rest(), false, false),
  };
}
