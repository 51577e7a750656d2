/** Tests the flags of `kontiki server`, and the checks of its machine before it joins a cluster. */
import { createServer, type AddressInfo } from 'node:net';
import test from 'ava';
import { NODE_INLINE_FLAGS, readNodeSettings } from '#src/cli/commands/node-settings.ts';
import { readFlags, UsageError } from '#src/cli/usage.ts';
import { requireListenableAddresses } from '#src/host/own-addresses.ts';
import { parseNodeConfig } from '#src/node/settings/config.ts';

const configOf = (...args: string[]) =>
  parseNodeConfig(readNodeSettings(readFlags(['--name', 'a', ...args], NODE_INLINE_FLAGS), 'data'));

test("--peers sets the other nodes' addresses, and rejects entries that are not NAME=HOST:PORT", (t) => {
  t.deepEqual(configOf().peers, {});
  t.deepEqual(configOf('--peers', 'b=192.0.2.12:7443,c=host:7444').peers, { b: '192.0.2.12:7443', c: 'host:7444' });
  t.throws(() => configOf('--peers', 'b:7443'), {
    instanceOf: UsageError,
    message: /'b:7443'; it must be NAME=HOST:PORT/,
  });
  t.throws(() => configOf('--peers', 'b=192.0.2.12'), { code: 'CONFIG_INVALID', message: /'peers\.b'/ });
});

test('requireListenableAddresses rejects a port in use and an address that the machine does not have', async (t) => {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  const place = (host: string, at: number) => [{ host, port: at, use: 'its API', flag: '--port' }];
  await t.throwsAsync(requireListenableAddresses(place('127.0.0.1', port)), {
    code: 'CLI_PORT_TAKEN',
    message: /--port$/,
  });
  await t.throwsAsync(requireListenableAddresses(place('192.0.2.77', 0)), {
    code: 'CLI_ADDRESS',
    message: /ip address/,
  });
  await t.notThrowsAsync(requireListenableAddresses(place('127.0.0.1', 0)));
});
