import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type LookupFunction } from 'node:net';
import test from 'ava';
import { errorMessageOf } from '#src/base/errors.ts';

test('messageOf reports the error of each address when all addresses of a host refuse the connection', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  const addresses = ['127.0.0.1', '::1'].map((address) => ({ address, family: address === '::1' ? 6 : 4 }));
  const lookup: LookupFunction = (_host, _options, done) => done(null, addresses);
  const [error] = (await once(connect({ host: 'two.test', port, lookup }), 'error')) as [Error];
  t.regex(errorMessageOf(error), /^connect ECONNREFUSED 127\.0\.0\.1:\d+; connect E\w+ ::1:/);
});
