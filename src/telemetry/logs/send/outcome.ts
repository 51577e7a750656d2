/** The outcome of sending lines, for all protocols, and the request over HTTP. */
import type { LookupFunction } from 'node:net';
import { gzipSync } from 'node:zlib';
import { messageOf } from '#src/base/fault.ts';
import { createAgents, sendRequest } from '#src/drivers/egress/egress.ts';
import { trustIn } from '#src/drivers/trust.ts';
import type { SentLine } from './sent-line.ts';

/** The lines that the receiver will never take. */
interface Refused {
  count: number;
  why: string;
}

export type Outcome =
  | { state: 'done'; refused?: Refused }
  /** Some or all lines must be sent again. */
  | { state: 'again'; lines: readonly SentLine[]; why: string; afterMs?: number; refused?: Refused }
  /** The request was too large: send fewer lines at once. */
  | { state: 'less' };

/** Sends lines once. It never rejects. */
export interface Destination {
  send(lines: readonly SentLine[]): Promise<Outcome>;
  close(): void;
}

export interface Target {
  url: string;
  headers: Record<string, string>;
  /** Resolves names, those of the cluster's Services among them. */
  lookup: LookupFunction;
  ca?: string | undefined;
}

const ANSWER_MS_MAX = 60_000;
const ANSWER_BYTES_MAX = 32 * 1024 * 1024;
/** The statuses after which a request is repeated later. Requests with other statuses from 400 on would be refused again. */
const LATER = [408, 425, 429, 500, 502, 503, 504];
/** The statuses that come from wrong settings or a wrong receiver: the lines wait until someone has corrected it. */
const TO_MEND = [401, 403, 404, 405, 407];

/** Whether lines with this status come again later, and are not lost. */
export const comesAgain = (status: number): boolean => LATER.includes(status) || TO_MEND.includes(status);

export interface Posted {
  status: number;
  body: string;
  /** The same, as it came. */
  bytes: Buffer;
  retryAfterMs?: number;
}

/** Batches follow each other closely, so their connections stay open for a while. */
const agents = createAgents({ keepAlive: true, timeout: 5000 });

/** Sends a POST request. @throws Error when there is no answer. */
export function post(
  { url, headers, lookup, ca }: Target,
  path: string,
  given: { type: string; body: string | Uint8Array },
): Promise<Posted> {
  return new Promise((resolve, reject) => {
    const body = gzipSync(given.body);
    const request = sendRequest(
      new URL(url.replace(/\/$/, '') + path),
      {
        method: 'POST',
        agent: url.startsWith('https:') ? agents.secure : agents.plain,
        signal: AbortSignal.timeout(ANSWER_MS_MAX),
        ...(url.startsWith('https:') && trustIn({ authorityPem: ca })),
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

/** What an HTTP status means for all lines of a request. */
export async function outcomeOf(
  lines: readonly SentLine[],
  act: () => Promise<Posted>,
  /** Called for a status of 2xx. */
  judge: (answer: Posted) => Outcome = () => ({ state: 'done' }),
): Promise<Outcome> {
  let answer: Posted;
  try {
    answer = await act();
  } catch (error) {
    return { state: 'again', lines, why: messageOf(error) };
  }
  const { status, body, retryAfterMs } = answer;
  const why = `status ${status}: ${body.slice(0, 300).trim()}`;
  if (status >= 200 && status < 300) return judge(answer);
  if (status === 413 && lines.length > 1) return { state: 'less' };
  if (comesAgain(status) || status < 400)
    return { state: 'again', lines, why, ...(retryAfterMs === undefined ? {} : { afterMs: retryAfterMs }) };
  return { state: 'done', refused: { count: lines.length, why } };
}
