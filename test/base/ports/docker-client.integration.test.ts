/** Checks that the Docker client does not load the packages that it rarely needs. */
import { once } from 'node:events';
import { get, type Agent } from 'node:http';
import { createRequire } from 'node:module';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import test from 'ava';
import { createDockerClient } from '#src/drivers/docker/engine.ts';

const require = createRequire(import.meta.url);
const isLoaded = (name: string): boolean =>
  Object.keys(require.cache).some((path) => path.includes(`node_modules/${name}/`));

test('the Docker client loads ssh2 only when SSH is used, and does not load gRPC', async (t) => {
  t.is(typeof createDockerClient().version, 'function');
  t.deepEqual(['ssh2', 'protobufjs', '@grpc/grpc-js'].map(isLoaded), [false, false, false]);
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  const agentOver = require('docker-modem/lib/ssh.js') as (options: object) => Agent;
  const request = get({ agent: agentOver({ host: '127.0.0.1', port, username: 'somebody' }) });
  request.on('error', () => undefined); // This server only reads the SSH greeting.
  const [socket] = (await once(server, 'connection')) as [Socket];
  const [greeting] = (await once(socket, 'data')) as [Buffer];
  t.regex(greeting.toString('latin1'), /^SSH-2\.0-/);
  socket.destroy();
  t.deepEqual(['ssh2', 'protobufjs', '@grpc/grpc-js'].map(isLoaded), [true, false, false]);
});
