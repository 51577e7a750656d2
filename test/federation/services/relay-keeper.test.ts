/** Tests that a node's relay is announced to other clusters, even when the cluster has no leader at first. */
import test from 'ava';
import { RelaySupervisor } from '#src/federation/services/relay-keeper.ts';
import { objectsFixture } from '#test/support/objects-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

test('RelaySupervisor retries a failed relay announcement, and stops retrying once it is stopped', async (t) => {
  const { clock, log, world } = objectsFixture();
  const tries: number[] = [];
  let tell: (message: unknown) => void = () => undefined;
  const keeper = new RelaySupervisor({
    clock,
    log,
    host: '127.0.0.1',
    port: 8443,
    podSide: '127.0.0.1',
    datagramSide: '127.0.0.1',
    companions: {
      logFile: (name) => name,
      folder: (name) => name,
      start(_command, on) {
        tell = on.message;
        return { send: () => undefined, end: () => undefined };
      },
    },
    credentials: async () => await Promise.resolve({ certificatePem: '', privateKeyPem: '' }),
    announce: async (port) => {
      tries.push(port);
      if (tries.length !== 2) return await Promise.reject(new Error('no leader'));
    },
  });
  keeper.use({ peers: {}, outlets: [], exported: {} });
  await runFor(world, 100);
  tell({ type: 'listening', port: 8443 });
  await runFor(world, 10_000);
  t.deepEqual(tries, [8443, 8443]);
  tell({ type: 'listening', port: 8443 });
  await runFor(world, 100);
  keeper.stop();
  await runFor(world, 10_000);
  t.is(tries.length, 3);
});
