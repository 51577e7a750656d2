/** The result of sending log lines, shared by all protocols, and the HTTP request helper. */
import type { LookupFunction } from 'node:net';
import { gzipSync } from 'node:zlib';
import { errorMessageOf } from '#src/base/errors.ts';
import { createEgressAgents, sendEgressRequest } from '#src/drivers/egress/egress.ts';
import { tlsTrustOptions } from '#src/drivers/trust.ts';
import type { OutgoingLogLine } from './sent-line.ts';

/** The lines that the receiver has rejected permanently. */
interface Refused {
  count: number;
  why: string;
}

export type LogSendOutcome =
  | { state: 'done'; refused?: Refused }
  /** Some or all lines must be sent again. */
  | { state: 'again'; lines: readonly OutgoingLogLine[]; why: string; afterMs?: number; refused?: Refused }
  /** The request was too large: send fewer lines at once. */
  | { state: 'less' };

/** A log destination. `send` makes one attempt and never rejects. */
export interface LogDestination {
  send(lines: readonly OutgoingLogLine[]): Promise<LogSendOutcome>;
  close(): void;
}

export interface LogHttpTarget {
  url: string;
  headers: Record<string, string>;
  /** Resolves host names, including the names of the cluster's Services. */
  lookup: LookupFunction;
  ca?: string | undefined;
}

const ANSWER_MS_MAX = 60_000;
const ANSWER_BYTES_MAX = 32 * 1024 * 1024;
/**
 * The HTTP statuses after which a request is retried later. Requests with other statuses from 400 up would be rejected
 * again.
 */
const LATER = [408, 425, 429, 500, 502, 503, 504];
/**
 * The HTTP statuses caused by wrong settings or a wrong receiver. The lines stay queued until someone corrects the
 * problem.
 */
const TO_MEND = [401, 403, 404, 405, 407];

/** Whether lines that got this HTTP status are retried later rather than dropped. */
export const isRetriableLogStatus = (status: number): boolean => LATER.includes(status) || TO_MEND.includes(status);

export interface LogPostResponse {
  status: number;
  body: string;
  /** The response body as raw bytes. */
  bytes: Buffer;
  retryAfterMs?: number;
}

/** Batches follow each other closely, so their connections stay open for a while. */
const agents = createEgressAgents({ keepAlive: true, timeout: 5000 });

/** Sends a POST request. @throws Error if there is no response. */
export function postLogBatch(
  { url, headers, lookup, ca }: LogHttpTarget,
  path: string,
  given: { type: string; body: string | Uint8Array },
): Promise<LogPostResponse> {
  return new Promise((resolve, reject) => {
    const body = gzipSync(given.body);
    const request = sendEgressRequest(
      new URL(url.replace(/\/$/, '') + path),
      {
        method: 'POST',
        agent: url.startsWith('https:') ? agents.secure : agents.plain,
        signal: AbortSignal.timeout(ANSWER_MS_MAX),
        ...(url.startsWith('https:') && tlsTrustOptions({ authorityPem: ca })),
        headers: {
          'content-type': given.type,
          'content-encoding': 'gzip',
          'content-length': body.length,
          ...headers,
        },
      },
      { lookup },
    );
    request.once('response', (answer) => {
      const parts: Buffer[] = [];
      let bytes = 0;
      answer.on('data', (part: Buffer) => {
        bytes += part.length;
        if (bytes <= ANSWER_BYTES_MAX) parts.push(part);
      });
      answer.once('error', reject);
      answer.once('end', () => {
        const seconds = Number(answer.headers['retry-after']);
        const whole = Buffer.concat(parts);
        resolve({
          status: answer.statusCode ?? 0,
          body: whole.toString('utf8'),
          bytes: whole,
          ...(seconds > 0 ? { retryAfterMs: seconds * 1000 } : {}),
        });
      });
    });
    request.once('error', reject);
    request.end(body);
  });
}

/** Runs a request and maps its HTTP status to an outcome for all of its lines. */
export async function runLogPostAndClassify(
  lines: readonly OutgoingLogLine[],
  act: () => Promise<LogPostResponse>,
  /** Called for a status of 2xx. */
  judge: (answer: LogPostResponse) => LogSendOutcome = () => ({ state: 'done' }),
): Promise<LogSendOutcome> {
  let answer: LogPostResponse;
  try {
    answer = await act();
  } catch (error) {
    return { state: 'again', lines, why: errorMessageOf(error) };
  }
  const { status, body, retryAfterMs } = answer;
  const why = `status ${status}: ${body.slice(0, 300).trim()}`;
  if (status >= 200 && status < 300) return judge(answer);
  if (status === 413 && lines.length > 1) return { state: 'less' };
  if (isRetriableLogStatus(status) || status < 400)
    return { state: 'again', lines, why, ...(retryAfterMs === undefined ? {} : { afterMs: retryAfterMs }) };
  return { state: 'done', refused: { count: lines.length, why } };
}
