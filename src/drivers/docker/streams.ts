/** The engine's byte streams: multiplexed output (8-byte headers), raw output, and lines of JSON. */
import type { Duplex } from 'node:stream';
import type { OutputStream } from '#src/base/ports/runtime.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createOutputFrameParser, type FrameHandler, type OutputHandler } from '../engines/output-frames.ts';
import { withoutReplayedRecords } from './replayed-logs.ts';

/**
 * Frames are `stream (1 = stdout, 2 = stderr), 0, 0, 0, length (32 bits, big-endian), payload`.
 * A payload is handed on as it arrives, so that memory does not grow with a frame's length.
 */
const FRAMES = { headBytes: 8, stderr: 2, lengthAt: 4 };
const NEWLINE = 10;
const SPACE = 32;
const JSON_LINE_BYTES_MAX = 1024 * 1024;

/** Wraps an engine stream as an OutputStream with back-pressure: nothing more is read while a handler is busy. */
export function dockerOutputStream(
  source: NodeJS.ReadableStream,
  options: {
    raw: boolean;
    /** True if each frame begins with a timestamp. The timestamps of the later parts of a long line are removed. */
    hasTimes?: boolean;
    /** True for a followed log. Its frames must begin with a timestamp, which is passed on only with `hasTimes`. */
    mayReplay?: boolean;
    limitBytes?: number;
    onCancel?: () => void;
  },
): OutputStream {
  let cancelled = false;
  const readable = source as Duplex;
  readable.on('error', () => undefined); // The error reaches the caller of `pump`.
  const cancel = (): void => {
    if (cancelled) return;
    cancelled = true;
    readable.destroy();
    options.onCancel?.();
  };
  return {
    async pump(handle) {
      const parse = createOutputFrameParser(FRAMES);
      let left = options.limitBytes ?? Infinity;
      const limited: OutputHandler = async (chunk, stream) => {
        if (left <= 0 || cancelled) return;
        const part = chunk.subarray(0, left);
        left -= part.length;
        await handle(part, stream);
      };
      const lines = options.hasTimes ? withOneTimeALine(limited) : limited;
      const take = options.mayReplay ? withoutReplayedRecords(lines, options.hasTimes === true) : lines;
      try {
        for await (const chunk of readable as AsyncIterable<Buffer>) {
          if (options.raw) await limited(chunk, 'stdout');
          else await parse(chunk, take);
          if (left <= 0) break;
        }
      } catch (error) {
        if (cancelled) return;
        throw new KontikiError('RUNTIME_UNAVAILABLE', 'the engine cut a stream off', 'later', error);
      }
    },
    cancel,
  };
}

/**
 * Keeps one timestamp per log line. A line of more than 16 KiB arrives in parts, of which only the last ends with a
 * newline.
 */
function withOneTimeALine(handle: OutputHandler): FrameHandler {
  const unfinished = new Set<string>();
  let isInTime = false;
  return async (part, stream, isFirst) => {
    if (isFirst) isInTime = unfinished.has(stream);
    const end = isInTime ? part.indexOf(SPACE) : -1;
    if (end >= 0) isInTime = false;
    const text = isInTime ? part.subarray(part.length) : part.subarray(end + 1);
    if (text.length === 0) return;
    if (text.at(-1) === NEWLINE) unfinished.delete(stream);
    else unfinished.add(stream);
    await handle(text, stream);
  };
}

/** Parses a stream that has one JSON value per line. */
export async function* parseJsonLines(source: AsyncIterable<Buffer>): AsyncGenerator<unknown> {
  const decoder = new TextDecoder();
  let rest = '';
  for await (const chunk of source) {
    rest += decoder.decode(chunk, { stream: true });
    if (rest.length > JSON_LINE_BYTES_MAX)
      throw new KontikiError(
        'RUNTIME_UNAVAILABLE',
        `the engine sent a line of more than ${JSON_LINE_BYTES_MAX} bytes`,
        'later',
      );
    const lines = rest.split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) if (line.trim() !== '') yield JSON.parse(line) as unknown;
  }
  if (rest.trim() !== '') yield JSON.parse(rest) as unknown;
}
