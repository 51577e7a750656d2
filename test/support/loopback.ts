/** A loopback HTTPS server for tests, which responds in JSON. */
import type { ExecutionContext } from 'ava';
import { createHttp } from '#src/drivers/http/http.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { servedAs } from './served-as.ts';

export interface Loopback {
  http: ReturnType<typeof createHttp>;
  url: string;
  authorityPem: string;
  /** Stops the server, so that nothing responds at its address. */
  stop(): Promise<void>;
}

/** Starts the server. A handler result of `undefined` becomes a 404, and a promise is awaited before responding. */
export async function loopback<Body = unknown>(
  t: ExecutionContext,
  answer: (request: HttpRequest, body: Body) => object | undefined | Promise<object>,
): Promise<Loopback> {
  const http = createHttp();
  const { authorityPem, certificatePem, privateKeyPem } = await servedAs();
  const server = await http.serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem,
    privateKeyPem,
    clientAuthorityPem: authorityPem,
    handle: (request, response) => {
      void request.body({ bytesMax: 1e6, timeoutMs: 5000 }).then(async (bytes) => {
        const text = new TextDecoder().decode(bytes);
        const said = await answer(request, (text === '' ? undefined : JSON.parse(text)) as Body);
        response.head(said === undefined ? 404 : 200, { 'content-type': 'application/json' });
        response.end(new TextEncoder().encode(JSON.stringify(said ?? {})));
      });
    },
  });
  const stop = async (): Promise<void> => await server.close(0);
  t.teardown(stop);
  return { http, url: `https://127.0.0.1:${server.ports[0] ?? 0}`, authorityPem, stop };
}
