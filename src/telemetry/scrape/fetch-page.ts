/** Fetches one page of metrics. Redirects are not followed, since they could lead to any address. */
import type { IncomingMessage } from 'node:http';
import type { LookupFunction } from 'node:net';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import { createScrapeRequester, scrapeTimeoutError } from './request.ts';
import type { ScrapeTarget } from './target.ts';
import { createOAuth2TokenCache } from './tokens.ts';

/**
 * The Accept header that Prometheus 3 sends. Without `escaping`, client libraries replace special characters in names
 * with underscores.
 */
const ACCEPT = [
  'application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6',
  'text/plain;version=1.0.0;escaping=allow-utf-8;q=0.5,text/plain;version=0.0.4;q=0.4,*/*;q=0.1',
].join(',');
const unpack = promisify(gunzip);

export interface MetricsPage {
  text: string;
  isOpenMetrics: boolean;
}

type FetchedTarget = Pick<ScrapeTarget, 'url' | 'outside' | 'serverName' | 'access' | 'timeoutMs' | 'limits'> & {
  /** The Accept header. By default, the metrics formats are requested. */
  accept?: string;
};

export interface MetricsPageFetcher {
  /** Fetches a page. @throws Error with a user-facing reason. */
  fetch(target: FetchedTarget): Promise<MetricsPage>;
  close(): void;
}

/**
 * Creates the fetcher. `isForbidden` identifies the addresses that a monitor must not reach, by default the node's own.
 */
export function createMetricsPageFetcher({
  nowMs = () => performance.now(),
  isForbidden,
  lookup,
}: { nowMs?: () => number; isForbidden?: (ip: string) => boolean; lookup?: LookupFunction } = {}): MetricsPageFetcher {
  const requester = createScrapeRequester({ isForbidden, lookup });
  const tokens = createOAuth2TokenCache({ send: (asked) => requester.send(asked), bodyOf, nowMs });

  async function fetch(target: FetchedTarget): Promise<MetricsPage> {
    const { url, outside, serverName, access, timeoutMs, limits, accept = ACCEPT } = target;
    const { oauth2, proxy } = access ?? {};
    const authorization = oauth2 ? await tokens.authorizationFor(oauth2, timeoutMs) : access?.authorization;
    const answer = await requester.send({
      url,
      serverName,
      tls: access,
      proxy,
      server: outside ?? 'pod',
      timeoutMs,
      headers: {
        accept,
        'accept-encoding': 'gzip',
        'user-agent': 'Kontiki',
        'x-prometheus-scrape-timeout-seconds': String(timeoutMs / 1000),
        ...(authorization !== undefined && { authorization }),
      },
    });
    if (answer.statusCode !== 200) {
      answer.resume();
      // The server may have revoked the token before its expiry.
      if (answer.statusCode === 401 && oauth2 !== undefined) tokens.forget(oauth2);
      throw new Error(`it answered ${answer.statusCode} ${answer.statusMessage ?? ''}`.trim());
    }
    const bytes = await bodyOf(answer, limits.bodyBytesMax, timeoutMs);
    return {
      text: bytes.toString('utf8'),
      isOpenMetrics: (answer.headers['content-type'] ?? '').startsWith('application/openmetrics-text'),
    };
  }

  return { fetch, close: () => requester.close() };
}

async function bodyOf(answer: IncomingMessage, bytesMax: number, timeoutMs: number): Promise<Buffer> {
  const tooLong = (): Error => new Error(`the page has more than ${bytesMax} bytes (bodySizeLimit)`);
  const chunks: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of answer as AsyncIterable<Buffer>) {
      length += chunk.length;
      if (length > bytesMax) throw tooLong();
      chunks.push(chunk);
    }
  } catch (error) {
    answer.destroy();
    const { name } = error as Error;
    throw name === 'AbortError' || name === 'TimeoutError' ? scrapeTimeoutError(timeoutMs) : error;
  }
  const whole = Buffer.concat(chunks);
  if (answer.headers['content-encoding'] !== 'gzip') return whole;
  try {
    return await unpack(whole, { maxOutputLength: bytesMax });
  } catch (error) {
    throw (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE' ? tooLong() : error;
  }
}
