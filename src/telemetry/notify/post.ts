/** Sends a request to an address that an administrator has set. A redirect is an error, since it would lead elsewhere. */
import { sendEgressRequest } from '#src/drivers/egress/egress.ts';
import { tlsTrustOptions } from '#src/drivers/trust.ts';
import { resolvedSettingText, type ServerTlsVerification } from '#src/telemetry/settings-object.ts';

/** The maximum number of bytes of a response body that are kept for the error message. */
const SAID_BYTES_MAX = 1000;

export interface AlertReceiverResponse {
  status: number;
  /** The start of the response body. */
  said: string;
  retryAfterMs?: number;
}

export class ReceiverRefusal extends Error {
  /** How long the receiver asks us to wait. */
  readonly retryAfterMs: number | undefined;

  constructor(message: string, retryAfterMs?: number) {
    super(message);
    this.retryAfterMs = retryAfterMs;
  }
}

/** Sends a request, by default a POST. @throws Error if there is no response. */
export function postToAlertReceiver(
  url: string,
  {
    method = 'POST',
    headers,
    body,
    timeoutMs,
    trust: { ca, serverName } = {},
  }: {
    method?: 'GET' | 'POST';
    headers: Record<string, string>;
    body: Uint8Array | string;
    timeoutMs: number;
    trust?: ServerTlsVerification;
  },
): Promise<AlertReceiverResponse> {
  return new Promise((resolve, reject) => {
    const bytes = Buffer.from(body);
    const asked = sendEgressRequest(new URL(url), {
      method,
      signal: AbortSignal.timeout(timeoutMs),
      ...(url.startsWith('https:') && tlsTrustOptions({ authorityPem: ca && resolvedSettingText(ca), serverName })),
      headers: { 'content-length': String(bytes.length), ...headers },
    });
    asked.once('response', (answer) => {
      let said = '';
      answer.setEncoding('utf8');
      answer.on('data', (text: string) => {
        if (said.length < SAID_BYTES_MAX) said = (said + text).slice(0, SAID_BYTES_MAX);
      });
      answer.once('error', reject);
      answer.once('end', () => {
        const seconds = Number(answer.headers['retry-after']);
        const wait = Number.isFinite(seconds) && seconds > 0 ? { retryAfterMs: seconds * 1000 } : {};
        resolve({ status: answer.statusCode ?? 0, said, ...wait });
      });
    });
    asked.once('error', (error) =>
      reject(
        error.name === 'TimeoutError' || error.name === 'AbortError'
          ? new Error(`no answer within ${timeoutMs / 1000} s`)
          : error,
      ),
    );
    asked.end(bytes);
  });
}
