/** Tests how the dashboard reads a refusal after its session has ended. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';

interface RequestModule {
  sessionToken: { set(token: string | undefined): void };
  fetchFromCluster: (path: string, asked: { isHome: boolean }) => Promise<unknown>;
}

/** The path is in a constant, since a plain import would bring the browser's types into the check of all other files. */
const MODULE = '#src/page/cluster/request.ts';
Object.assign(globalThis, { location: new URL('https://localhost/ui/'), addEventListener: () => undefined });
const { fetchFromCluster, sessionToken } = (await import(MODULE)) as RequestModule;

test('a request that is refused after the session has ended fails with 401, so that its view resumes at the next sign-in', async (t) => {
  const server = createServer((_request, response) => response.writeHead(403).end('{}')).listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const statusWith = async (token: string | undefined): Promise<number> => {
    sessionToken.set(token);
    return ((await t.throwsAsync(fetchFromCluster(url, { isHome: true }))) as Error & { status: number }).status;
  };
  t.is(await statusWith(undefined), 403, 'a browser with a client certificate has no token');
  t.is(await statusWith('token'), 403);
  t.is(await statusWith(undefined), 401);
});
