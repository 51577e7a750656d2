/** Runs the proxy's tests a second time, one after another, with every client behind a slow line. */
import { together } from '#test/runner/together.ts';
import { putClientsBehind } from '#test/support/ingress-proxy.ts';

// The line applies to the whole process.
putClientsBehind({ delayMs: 5, bufferBytes: 131_072, stallMs: 30, stallEveryBytes: 2_000_000 });
await together([
  'test/network/ingress/process/proxy.integration.test.ts',
  'test/network/ingress/process/http2.integration.test.ts',
  'test/network/ingress/proxy-errors.integration.test.ts',
  'test/network/ingress/proxy-grpc.integration.test.ts',
]);
