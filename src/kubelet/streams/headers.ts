/** Validates the headers of streams to this node's containers. @throws KUBELET_HEADER. */
import { KontikiError } from '#src/base/errors.ts';
import {
  type FieldChecks,
  findInvalidField,
  isBooleanValue,
  boundedListCheck,
  isNonNegativeInteger,
  boundedStringCheck,
  oneOfCheck,
  optionalCheck,
} from '#src/base/shape.ts';

export interface LogStreamHeader {
  namespace: string;
  pod: string;
  container: string;
  previous?: boolean;
  follow?: boolean;
  timestamps?: boolean;
  tailLines?: number;
  sinceSeconds?: number;
  /** The time from which to return logs, in RFC 3339 format. */
  sinceTime?: string;
  limitBytes?: number;
  stream?: 'stdout' | 'stderr';
}

export interface ExecStreamHeader {
  namespace: string;
  pod: string;
  container: string;
  attach: boolean;
  command: string[];
  stdin: boolean;
  tty: boolean;
}

export interface PodDialStreamHeader {
  namespace: string;
  pod: string;
  /** The uid of the Pod; empty: any Pod of this name. */
  uid: string;
  port: number;
  /** If true, the kubelet connects to the server over TLS, and the stream carries the plaintext. */
  tls?: boolean;
}

interface Headers {
  logs: LogStreamHeader;
  exec: ExecStreamHeader;
  dial: PodDialStreamHeader;
}

const NAME = boundedStringCheck(253);
const PLACE = { namespace: NAME, pod: NAME };
/** The maximum number of command arguments. A command line is already limited by the length of the request URL. */
const WORDS_MAX = 65_536;
const WORD_MAX = 1024 * 1024;
const SIDE_MAX = 65_535;

const SHAPES: Readonly<Record<keyof Headers, FieldChecks>> = {
  logs: {
    ...PLACE,
    container: NAME,
    previous: optionalCheck(isBooleanValue),
    follow: optionalCheck(isBooleanValue),
    timestamps: optionalCheck(isBooleanValue),
    tailLines: optionalCheck(isNonNegativeInteger),
    sinceSeconds: optionalCheck(isNonNegativeInteger),
    sinceTime: optionalCheck((time) => typeof time === 'string' && !Number.isNaN(Date.parse(time))),
    limitBytes: optionalCheck(isNonNegativeInteger),
    stream: optionalCheck(oneOfCheck('stdout', 'stderr')),
  },
  exec: {
    ...PLACE,
    container: NAME,
    attach: isBooleanValue,
    command: boundedListCheck(boundedStringCheck(WORD_MAX), WORDS_MAX),
    stdin: isBooleanValue,
    tty: isBooleanValue,
  },
  dial: { ...PLACE, uid: NAME, port: (port) => typeof port === 'number', tls: optionalCheck(isBooleanValue) },
};

export function validateStreamHeader<T extends keyof Headers>(method: T, header: unknown): Headers[T] {
  const field = findInvalidField(header, SHAPES[method]);
  if (field === undefined) return header as Headers[T];
  const why = `a stream of ${method} begins with a header whose field '${field}' is missing or not what it must be`;
  throw new KontikiError('KUBELET_HEADER', why, 'never');
}

/** Returns true if the value is a terminal size in the format that kubectl sends. */
export function isTerminalSize(value: unknown): value is { Width?: number; Height?: number } {
  const side = optionalCheck((length) => isNonNegativeInteger(length) && (length as number) <= SIDE_MAX);
  return findInvalidField(value, { Width: side, Height: side }) === undefined;
}
