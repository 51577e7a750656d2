/**
 * Tests how trust roots age and what their rotation waits for. test/node/credentials/certificates.sim.test.ts tests rotation in whole
 * clusters.
 */
import test from 'ava';
import { createCertificateRegistry } from '#src/cluster/access.ts';
import { encodeHex } from '#src/cluster/join.ts';
import { createClusterKeyRotation } from '#src/cluster/own-key-rotation.ts';
import {
  createTrustBundle,
  encryptTrustWithKey,
  toPublicTrustBundle,
  type TrustBundleEntryName,
} from '#src/cluster/pki.ts';
import { putClusterRecord, TRUST_RECORD_KEY } from '#src/cluster/record-data.ts';
import { createClusterRecords } from '#src/cluster/records.ts';
import { createTrustRotator, type TrustRootStatus } from '#src/cluster/rotator.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { drained } from '#test/support/virtual.ts';

const DAY_MS = 86_400_000;
const YEAR_MS = 365 * DAY_MS;

/** Creates a one-node cluster whose node's reports the test controls. */
async function lab() {
  const hand = byHand();
  const { clock } = hand;
  const crypto = createSimCrypto({ clock, prng: createPrng(1) });
  const replica = memoryReplica();
  const clusterKey = new Uint8Array(32).fill(7);
  const trust = await createTrustBundle(crypto);
  const sealed = encodeHex(await encryptTrustWithKey(crypto, clusterKey, trust));
  replica.apply([{ conditions: [], operations: [putClusterRecord(TRUST_RECORD_KEY, { sealed })] }]);
  const records = createClusterRecords({ ...replica, clock });
  const leaf = { certificatePem: '', privateKeyPem: '' };
  const keys = { peer: leaf, serving: leaf, trust: toPublicTrustBundle(trust), clusterKey: encodeHex(clusterKey) };
  const status = () =>
    ({ role: 'leader', voters: ['a'], learners: [] }) as unknown as ReturnType<RaftMembership['status']>;
  let pods: string[] = [];
  const shared = { crypto, clock, log: memoryLog(), keys, records, membership: { status } };
  const ownKey = createClusterKeyRotation({
    ...shared,
    ...replica,
    random: createSimRandom(createPrng(2)),
    places: [],
  });
  const rotator = createTrustRotator({
    ...shared,
    ownKey,
    podsBefore: () => Promise.resolve(pods),
  });
  rotator.start();
  const rootOf = async (name: TrustBundleEntryName): Promise<TrustRootStatus> =>
    (await rotator.view()).roots.find((one) => one.name === name)!;
  return {
    clock,
    records,
    rotator,
    rootOf,
    setPods: (next: string[]) => (pods = next),
    /** Reports that the node trusts all current roots and has no certificate from a former authority. */
    async report() {
      const { roots } = await rotator.view();
      await records.report('a', {
        trusts: roots.flatMap(({ subject, others }) => [subject, ...others]),
        certificates: [],
      });
    },
    async pass(ms: number, steps = 5) {
      for (let i = 0; i < steps; i += 1) {
        hand.move(ms / steps);
        for (let turn = 0; turn < 20; turn += 1) await drained();
      }
    },
  };
}

test('a trust root is rotated automatically when a third of its lifetime is left, and the rotation waits for the nodes', async (t) => {
  const c = await lab();
  await c.pass(6 * YEAR_MS);
  t.like(await c.rootOf('peer'), { subject: 'kontiki-peer-ca', state: 'stable' });
  await c.pass(YEAR_MS);
  t.like(await c.rootOf('peer'), { subject: 'kontiki-peer-ca', state: 'spreading', others: ['kontiki-peer-ca-2'] });
  t.deepEqual((await c.rootOf('peer')).waitsFor, ['node a, which is off or has an earlier release']);
  await c.report();
  await c.pass(DAY_MS, 50);
  const replaced = await c.rootOf('peer');
  t.like(replaced, { subject: 'kontiki-peer-ca-2', state: 'stable', others: [] });
  t.true((replaced.notAfterMs ?? 0) > 16 * YEAR_MS);
  t.is((await c.rootOf('serviceAccount')).state, 'stable', 'this key has no end');
});

test('a former authority stays trusted while kubeconfigs and Pods need it, but not forever', async (t) => {
  const c = await lab();
  const register = (fingerprint: string, name: string, node?: string) =>
    c.records.clientCertificates.register(fingerprint, { name, ...(node && { node }), madeMs: 0 }, c.clock.wallMs());
  await register('aaaaaaaa1', 'kubernetes-admin', 'a');
  await register('bbbbbbbb1', 'berta');
  c.setPods(['Pod default/old']);
  await c.rotator.rotate(['client', 'serving', 'serviceAccount']);
  await t.throwsAsync(c.rotator.rotate(['serving']), {
    code: 'CLUSTER_ROTATING',
    message: /serving is already being rotated/,
  });
  await t.throwsAsync(c.rotator.finish(['serving']), {
    code: 'CLUSTER_ROTATING',
    message: /nothing of serving is left/,
  });
  await c.report();
  await c.pass(60_000, 60);
  t.deepEqual((await c.rootOf('client')).waitsFor, [
    'kubeconfig aaaaaaaa (kubernetes-admin on a)',
    'kubeconfig bbbbbbbb (berta)',
  ]);
  t.is((await c.rootOf('serving')).waitsFor.at(-1), 'Pod default/old');
  const account = await c.rootOf('serviceAccount');
  t.is(account.others.length, 1, 'tokens of the former key are accepted until they expire');

  // The node gets a new kubeconfig, but copies of the old one may still be in use.
  const next = { authority: 'kontiki-client-ca-2', servers: ['kontiki-serving-ca-2'] };
  await c.records.clientCertificates.register(
    'cccccccc1',
    { name: 'kubernetes-admin', node: 'a', ...next },
    c.clock.wallMs(),
  );
  await c.records.clientCertificates.withdraw('berta', c.clock.wallMs());
  await c.pass(60_000);
  t.deepEqual((await c.rootOf('client')).waitsFor, ['kubeconfig aaaaaaaa (kubernetes-admin, copies from a)']);
  await c.pass(31 * DAY_MS, 50);
  t.like(await c.rootOf('client'), { state: 'stable', others: [] }, 'nobody has used a copy for a month');
  t.is((await c.rootOf('serving')).state, 'signing', 'the Pod runs on');
  t.deepEqual(
    (await c.records.clientCertificates.list()).map(({ id }) => id),
    ['cccccccc'],
    'those of an authority that has ended are forgotten',
  );
  c.setPods([]);
  await c.pass(DAY_MS);
  t.is((await c.rootOf('serving')).state, 'stable');
  await c.rotator.finish(['serviceAccount']);
  t.deepEqual((await c.rootOf('serviceAccount')).others, []);
});

test('access is revoked by id or name, and a kubeconfig from an earlier release is registered on first use', async (t) => {
  const replica = memoryReplica();
  const { proposer, reader } = replica;
  const confirm = () => reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  const hand = byHand();
  const access = createCertificateRegistry({ confirm, proposer, reader, clock: hand.clock });
  hand.move(DAY_MS);
  await access.used('0123456789', { name: 'kubernetes-admin', expiresMs: 10 * YEAR_MS }, 1000);
  const proposed = () => replica.counts.proposed;
  const before = proposed();
  await access.used('0123456789', { name: 'kubernetes-admin' }, 2000);
  t.is(proposed(), before, 'a use is noted once a day');
  await access.used('0123456789', { name: 'kubernetes-admin' }, DAY_MS + 1000);
  t.deepEqual(await access.list(), [
    { id: '01234567', name: 'kubernetes-admin', expiresMs: 10 * YEAR_MS, usedMs: DAY_MS + 1000 },
  ]);
  t.false(access.isWithdrawn('0123456789'));
  await t.throwsAsync(access.withdraw('0123', 0), { code: 'CLUSTER_ACCESS_UNKNOWN', message: /'kontiki access list'/ });
  await access.withdraw('01234567', 5);
  t.true(access.isWithdrawn('0123456789'));
  t.deepEqual(access.withdrawn(), ['0123456789']);
  await t.throwsAsync(access.withdraw('01234567', 6), { code: 'CLUSTER_ACCESS_UNKNOWN' });
  await access.register('ffffffff01', { name: 'anna', expiresMs: 11 * YEAR_MS }, 10 * YEAR_MS);
  t.deepEqual(access.withdrawn(), [], 'what has expired is forgotten');
});
