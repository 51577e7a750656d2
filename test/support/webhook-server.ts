/** A real HTTPS server on the loopback that answers AdmissionReviews. */
import type { ExecutionContext } from 'ava';
import { createHttp } from '#src/drivers/http/http.ts';
import { servedAs } from './served-as.ts';

export interface Review {
  uid: string;
  name: string;
  operation: string;
  subResource?: string;
  kind: { kind: string };
  object: (Record<string, unknown> & { metadata?: { name?: string; labels?: Record<string, string> } }) | null;
}

export interface WebhookServer {
  http: ReturnType<typeof createHttp>;
  url: string;
  /** The CA certificate in base64, as webhook configurations hold it. */
  caBundle: string;
}

/**
 * Starts the server. If the handler returns `undefined`, it never responds; if the result has `delayMs`, it responds
 * that much later.
 */
export async function webhookServer(
  t: ExecutionContext,
  answer: (review: Review) => Record<string, unknown> | undefined,
): Promise<WebhookServer> {
  const http = createHttp();
  const { authorityPem, certificatePem, privateKeyPem } = await servedAs();
  const server = await http.serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem,
    privateKeyPem,
    clientAuthorityPem: authorityPem,
    handle: (request, response) => {
      void request.body({ bytesMax: 1e6, timeoutMs: 5000 }).then((body) => {
        const { request: review } = JSON.parse(new TextDecoder().decode(body)) as { request: Review };
        const { delayMs = 0, ...said } = answer(review) ?? { delayMs: Infinity };
        if (delayMs === Infinity) return;
        const whole = { apiVersion: 'admission.k8s.io/v1', kind: 'AdmissionReview' };
        setTimeout(() => {
          response.head(200, { 'content-type': 'application/json' });
          response.end(new TextEncoder().encode(JSON.stringify({ ...whole, response: { uid: review.uid, ...said } })));
        }, Number(delayMs));
      });
    },
  });
  t.teardown(async () => await server.close(0));
  const caBundle = Buffer.from(authorityPem).toString('base64');
  return { http, url: `https://127.0.0.1:${server.ports[0] ?? 0}/judge`, caBundle };
}

export const patchOf = (...operations: unknown[]): Record<string, unknown> => ({
  allowed: true,
  patchType: 'JSONPatch',
  patch: Buffer.from(JSON.stringify(operations)).toString('base64'),
});
