/**
 * Parses log lines as container engines write them: Docker as JSON, containerd and the process runtime in the CRI
 * format.
 *
 *   {"log":"hello\n","stream":"stdout","time":"2026-12-21T07:58:29.123456789Z"}
 *   2026-12-21T07:58:29.123456789Z stdout F hello
 *
 * A long line is split into parts. A part has no trailing line feed (Docker), or has P in place of F (CRI).
 */
import {
  truncationMarker,
  LOG_LINE_CHARS_MAX,
  type ContainerLogLine,
  type EpochMicros,
  type LogStreamName,
} from '../line.ts';

export interface RawLogLine {
  atUs: EpochMicros;
  stream: LogStreamName;
  isPart: boolean;
  text: string;
}

/** Creates a timestamp parser for one file. It caches the last second, which most consecutive timestamps share. */
export function createLogTimeParser(): (text: string) => EpochMicros {
  let second = '';
  let secondMs = 0;
  return (text) => {
    const begin = text.slice(0, 19);
    if (begin !== second) {
      const ms = Date.parse(text);
      if (Number.isNaN(ms)) return NaN;
      second = begin;
      secondMs = Math.floor(ms / 1000) * 1000;
    }
    const digits = /^\.(\d{1,6})/.exec(text.slice(19))?.[1] ?? '';
    return secondMs * 1000 + Number(digits.padEnd(6, '0'));
  };
}

const BRACE = 123;

/** Parses one line. Returns undefined if it is malformed, as after a crash in the middle of a line. */
export function parseRawLogLine(bytes: Buffer, timeOf: (text: string) => EpochMicros): RawLogLine | undefined {
  const line = bytes[0] === BRACE ? ofDocker(bytes.toString('utf8'), timeOf) : ofCri(bytes, timeOf);
  return line === undefined || Number.isNaN(line.atUs) ? undefined : line;
}

function ofDocker(json: string, timeOf: (text: string) => EpochMicros): RawLogLine | undefined {
  let value: { log?: unknown; stream?: unknown; time?: unknown };
  try {
    value = JSON.parse(json) as typeof value;
  } catch {
    return undefined;
  }
  const { log, stream, time } = value;
  if (typeof log !== 'string' || typeof time !== 'string') return undefined;
  const isPart = !log.endsWith('\n');
  return {
    atUs: timeOf(time),
    stream: stream === 'stderr' ? 'stderr' : 'stdout',
    isPart,
    text: isPart ? log : log.slice(0, -1),
  };
}

/** The size at which Docker splits a long line. */
const DOCKER_PART_BYTES = 16 * 1024;

/**
 * Whether a part without a line feed is a container's final output. Docker buffers shorter parts until more output
 * arrives or the container exits.
 */
export const isFinalDockerFragment = (row: Buffer, { isPart, text }: RawLogLine): boolean =>
  isPart && row[0] === BRACE && Buffer.byteLength(text) < DOCKER_PART_BYTES;

function ofCri(bytes: Buffer, timeOf: (text: string) => EpochMicros): RawLogLine | undefined {
  const first = bytes.indexOf(32);
  const second = bytes.indexOf(32, first + 1);
  if (first < 0 || second < 0) return undefined;
  const third = bytes.indexOf(32, second + 1);
  return {
    atUs: timeOf(bytes.toString('latin1', 0, first)),
    stream: bytes.toString('latin1', first + 1, second) === 'stderr' ? 'stderr' : 'stdout',
    isPart: bytes[second + 1] === 80,
    text: third < 0 ? '' : bytes.toString('utf8', third + 1),
  };
}

/** The start of a line whose remaining parts have not arrived yet. */
interface Begun {
  atUs: EpochMicros;
  text: string;
  leftOut: number;
}
export type PartialLogLines = Partial<Record<LogStreamName, Begun>>;

/** Joins the parts of long lines. `parts` holds the incomplete lines, and is saved together with the file position. */
export function createLogLineJoiner(parts: PartialLogLines = {}): {
  parts: PartialLogLines;
  take(raw: RawLogLine): ContainerLogLine | undefined;
  /** Returns the incomplete lines. Call it when no more parts will arrive. */
  rest(): ContainerLogLine[];
} {
  function take({ atUs, stream, isPart, text }: RawLogLine): ContainerLogLine | undefined {
    const begun = parts[stream];
    if (begun === undefined && !isPart && text.length <= LOG_LINE_CHARS_MAX) return { atUs, stream, text };
    const all = begun ?? { atUs, text: '', leftOut: 0 };
    const room = LOG_LINE_CHARS_MAX - all.text.length;
    all.text += text.slice(0, room);
    all.leftOut += Buffer.byteLength(text.slice(room));
    if (isPart) {
      parts[stream] = all;
      return undefined;
    }
    delete parts[stream];
    return lineOf(stream, all);
  }
  return {
    parts,
    take,
    rest() {
      const rest = (['stdout', 'stderr'] as const).flatMap((stream) => {
        const begun = parts[stream];
        delete parts[stream];
        return begun === undefined ? [] : [lineOf(stream, begun)];
      });
      return rest;
    },
  };
}

const lineOf = (stream: LogStreamName, { atUs, text, leftOut }: Begun): ContainerLogLine => ({
  atUs,
  stream,
  text: leftOut === 0 ? text : text + truncationMarker(leftOut),
});
