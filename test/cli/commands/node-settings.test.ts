/** Tests the flags of `kontiki server`, and the checks of its machine before it joins a cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { NODE_INLINE_FLAGS, readNodeSettings } from '#src/cli/commands/node/node-settings.ts';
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

test('a flag gives the setting of its row, and has the limits of that row', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-flags-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'token'), 'secret\n');
  writeFileSync(join(folder, 'audit'), '{ apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{ level: None }] }');
  const flags = {
    host: '192.0.2.1',
    port: 7000,
    'shared-port': 6999,
    runtime: 'process',
    'join-server': 'https://b:1',
    'join-token-file': join(folder, 'token'),
    'audit-policy-file': join(folder, 'audit'),
    'audit-log-maxsize': 7,
    'audit-log-maxbackup': 0,
    'audit-log-maxage': -1,
  };
  t.like(configOf(...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)), {
    name: 'a',
    api: { host: '192.0.2.1', port: 7000, sharedPort: 6999 },
    peer: { advertise: '192.0.2.1:8000' },
    runtime: 'process',
    join: { server: 'https://b:1', token: 'secret' },
    audit: { maxSizeMb: 7, maxBackups: 0, maxAgeDays: 30 },
  });
  t.is(configOf('--audit-log-maxsize', '7').audit, undefined, 'without a policy nothing is recorded');
  t.throws(() => configOf('--shared-port', '70000'), {
    instanceOf: UsageError,
    message: "--shared-port is '70000'; it must be a whole number from 0 to 65535",
  });
  t.throws(() => configOf('--runtime', 'rkt'), { instanceOf: UsageError, message: /one of auto, docker/ });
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
