/** Runs the proxy's tests a second time, one after another, with every client behind a slow line. */
import { together } from '#test/support/together.ts';

// The line applies to the whole process. A file that awaits at its top shares its process with no other (ava.config.js).
const { putClientsBehind } = await import('#test/support/ingress-proxy.ts');

putClientsBehind({ delayMs: 5, bufferBytes: 131_072, stallMs: 30, stallEveryBytes: 2_000_000 });
together(
  ['process/proxy', 'process/http2', 'proxy-errors', 'proxy-grpc'].map((name) => `network/ingress/${name}.test.ts`),
);
