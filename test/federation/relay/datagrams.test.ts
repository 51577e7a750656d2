/**
 * Tests of the node's local relay port (outlet) for UDP Services of other clusters, using real sockets on this machine.
 */
import { once } from 'node:events';
import { createSocket } from 'node:dgram';
import { connect, createServer, type AddressInfo } from 'node:net';
import test from 'ava';
import { type RelayConnection, RelayUdpListener } from '#src/federation/relay/datagrams.ts';

const HOST = '127.0.0.1';

test('a RelayUdpListener that is closed while it dials another cluster destroys the late connection', async (t) => {
  const asked = Promise.withResolvers<void>();
  const dialled = Promise.withResolvers<RelayConnection | undefined>();
  const outlet = new RelayUdpListener({
    clusters: () => ['b'],
    reach: async () => {
      asked.resolve();
      return await dialled.promise;
    },
  });
  const free = createSocket('udp4');
  free.bind(0, HOST);
  await once(free, 'listening');
  const { port } = free.address();
  await new Promise<void>((resolve) => void free.close(resolve));
  t.true(await outlet.bind(port, HOST));
  const client = createSocket('udp4');
  client.send('question', port, HOST);
  await asked.promise;
  outlet.close();
  client.close();

  const other = createServer().listen(0, HOST);
  await once(other, 'listening');
  const socket = connect((other.address() as AddressInfo).port, HOST);
  await once(socket, 'connect');
  dialled.resolve({ socket, cluster: 'b' });
  await once(socket, 'close');
  t.true(socket.destroyed);
  other.close();
});
