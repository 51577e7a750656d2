/** Validates the headers of streams to this node's containers. Faults: KUBELET_HEADER. */
import { Fault } from '#src/base/fault.ts';
import { isCount, isFlag, isListOf, isOneOf, isText, misfit, optional, type Shape } from '#src/base/shape.ts';

export interface LogHeader {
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

export interface ExecHeader {
  namespace: string;
  pod: string;
  container: string;
  attach: boolean;
  command: string[];
  stdin: boolean;
  tty: boolean;
}

export interface DialHeader {
  namespace: string;
  pod: string;
  /** The uid of the Pod; empty: any Pod of this name. */
  uid: string;
  port: number;
  /** If true, the kubelet connects to the server over TLS, and the stream carries the plaintext. */
  tls?: boolean;
}

interface Headers {
  logs: LogHeader;
  exec: ExecHeader;
  dial: DialHeader;
}

const NAME = isText(253);
const PLACE = { namespace: NAME, pod: NAME };
/** The maximum number of command arguments. A command line is already limited by the length of the request URL. */
const WORDS_MAX = 65_536;
const WORD_MAX = 1024 * 1024;
const SIDE_MAX = 65_535;

const SHAPES: Readonly<Record<keyof Headers, Shape>> = {
  logs: {
    ...PLACE,
    container: NAME,
    previous: optional(isFlag),
    follow: optional(isFlag),
    timestamps: optional(isFlag),
    tailLines: optional(isCount),
    sinceSeconds: optional(isCount),
    sinceTime: optional((time) => typeof time === 'string' && !Number.isNaN(Date.parse(time))),
    limitBytes: optional(isCount),
    stream: optional(isOneOf('stdout', 'stderr')),
  },
  exec: {
    ...PLACE,
    container: NAME,
    attach: isFlag,
    command: isListOf(isText(WORD_MAX), WORDS_MAX),
    stdin: isFlag,
    tty: isFlag,
  },
  dial: { ...PLACE, uid: NAME, port: (port) => typeof port === 'number', tls: optional(isFlag) },
};

export function checkedHeader<T extends keyof Headers>(method: T, header: unknown): Headers[T] {
  const field = misfit(header, SHAPES[method]);
  if (field === undefined) return header as Headers[T];
  const why = `a stream of ${method} begins with a header whose field '${field}' is missing or not what it must be`;
  throw new Fault('KUBELET_HEADER', why, 'never');
}

/** Returns true if the value is a terminal size in the format that kubectl sends. */
export function isSize(value: unknown): value is { Width?: number; Height?: number } {
  const side = optional((length) => isCount(length) && (length as number) <= SIDE_MAX);
  return misfit(value, { Width: side, Height: side }) === undefined;
}
