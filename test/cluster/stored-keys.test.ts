/** Checks that the keys and credentials still open that the first release with `member remove --stolen` stored. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { watchCompromises } from '#src/cluster/compromise.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { decryptTrustBundle } from '#src/cluster/own-key.ts';
import { toPublicTrustBundle } from '#src/cluster/pki.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import { createJoinTokenRegistry } from '#src/cluster/tokens.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { parseKubeconfigAdmin } from '#src/host/kubeconfig-file.ts';
import { readKubeconfigText } from '#src/host/locked-kubeconfig.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';

const pathOf = (name: string): string => join(import.meta.dirname, '../fixtures/keys', name);
const fixture = (name: string): unknown => JSON.parse(readFileSync(pathOf(name), 'utf8'));

test('a stored trust bundle keeps its count of compromises, so that only a further one closes connections', async (t) => {
  const keys = fixture('trust-with-compromises.json') as NodeKeys;
  const isCompromised = watchCompromises(keys);
  const trust = await decryptTrustBundle(createCrypto(), keys, keys.sealedTrust!);
  t.is(trust.compromises, 1);
  t.deepEqual(toPublicTrustBundle(trust), keys.trust);
  keys.trust = toPublicTrustBundle(trust);
  t.false(isCompromised());
  keys.trust = toPublicTrustBundle({ ...trust, compromises: 2 });
  t.true(isCompromised());
});

test('a stored join token that names a node works until that node is removed', async (t) => {
  const replica = memoryReplica();
  const records = Object.entries(fixture('join-tokens-with-node.json') as Record<string, { revision: number }>);
  const operations = records.map(([key, { revision: _assigned, ...record }]) => putClusterRecord(key, record));
  replica.apply([{ conditions: [], operations }]);
  const confirm = () => replica.reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  const tokens = createJoinTokenRegistry({ confirm, proposer: replica.proposer, clock: byHand().clock });
  t.true(await tokens.isGood('a'.repeat(64), 2000));
  t.deepEqual(await tokens.withdrawOfNode('n2'), []);
  t.deepEqual(await tokens.withdrawOfNode('n1'), [{ id: 'aaaaaaaa' }]);
  t.deepEqual(await tokens.list(), [{ id: 'bbbbbbbb', createdMs: 1000 }]);
});

test("a stored locked kubeconfig opens with the operator's key, and not without it", (t) => {
  const file = pathOf('locked-kubeconfig-1.bin');
  delete process.env['KONTIKI_KEY_FILE'];
  t.throws(() => readKubeconfigText(file), { code: 'KEY_FILE' });
  process.env['KONTIKI_KEY_FILE'] = pathOf('operator-key.txt');
  const text = readKubeconfigText(file);
  t.regex(text, /server: https:\/\/192\.0\.2\.1:6443\n/);
  t.regex(new X509Certificate(parseKubeconfigAdmin(text)!.certificatePem).subject, /O=system:masters/);
});
