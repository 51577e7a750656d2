/** Test fixture: the API server over an in-memory replica, called without a network. */
import { createApiServer, type ApiServer, type ApiServerOptions } from '#src/server/apiserver/apiserver.ts';
import type { Http } from '#src/base/ports/http.ts';
import { apiFixture, type ApiFixture } from './api-fixture.ts';
import { send, type FakeAnswer, type FakeRequest } from './fake-exchange.ts';

export interface ServerFixture extends ApiFixture {
  server: ApiServer;
  /** Sends a request and advances virtual time until the response is complete. */
  ask(request: FakeRequest): Promise<FakeAnswer>;
  /** Sends a request and returns at once, leaving the response open. */
  open(request: FakeRequest): FakeAnswer;
}

export const TEST_VERSION = {
  major: '1',
  minor: '36',
  gitVersion: 'v1.36.0+kontiki.0.2.0.abc1234',
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '',
  goVersion: '',
  compiler: 'node',
  platform: 'linux/amd64',
};

export async function serverFixture(
  extra: (fixture: ApiFixture) => Partial<ApiServerOptions> = () => ({}),
  ports: Parameters<typeof apiFixture>[0] = {},
  registry: Parameters<typeof apiFixture>[1] = {},
): Promise<ServerFixture> {
  const f = await apiFixture(ports, registry);
  const server = createApiServer({
    http: undefined as unknown as Http, // Only `start` uses the HTTP port, and this fixture never calls it.
    clock: f.clock,
    log: f.log,
    registry: f.registry,
    config: { serverAddress: '10.0.0.1:6443', version: TEST_VERSION },
    ...extra(f),
  });
  const open = (request: FakeRequest): FakeAnswer => send(server.handle, request);
  const ask = async (request: FakeRequest): Promise<FakeAnswer> => {
    const answer = open(request);
    await f.run(answer.done);
    return answer;
  };
  return { ...f, server, ask, open };
}
