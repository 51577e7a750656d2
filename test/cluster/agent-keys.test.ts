import test from 'ava';
import { describeAgentKeys, renewAgentKeysIfNeeded } from '#src/cluster/agent-keys.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { encodeHex } from '#src/cluster/join.ts';
import {
  createTrustBundle,
  encryptTrustWithKey,
  issueAgentCertificate,
  issuePeerCertificate,
  toPublicTrustBundle,
} from '#src/cluster/pki.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';

const YEAR_MS = 365 * 86_400_000;

test("an agent's certificate is renewed late in its lifetime, and when the cluster's trust roots change", async (t) => {
  const crypto = createCrypto();
  const clusterKey = new Uint8Array(32).fill(7);
  const trust = await createTrustBundle(crypto);
  const [peer, sealed] = await Promise.all([
    issuePeerCertificate(crypto, trust, 's1'),
    encryptTrustWithKey(crypto, clusterKey, trust),
  ]);
  const keys: NodeKeys = { peer, serving: peer, trust: toPublicTrustBundle(trust), clusterKey: encodeHex(clusterKey) };
  const records = { sealedTrust: () => Promise.resolve(encodeHex(sealed)) };
  const own = { peer: await issueAgentCertificate(crypto, trust, 'a1'), trust: toPublicTrustBundle(trust) };
  const nowMs = Date.now();
  const renewed = (atMs: number, view = describeAgentKeys(crypto, own)): ReturnType<typeof renewAgentKeysIfNeeded> =>
    renewAgentKeysIfNeeded({ crypto, keys, records, nowMs: atMs }, 'a1', view);
  t.is(await renewed(nowMs), undefined);
  t.is(await renewed(nowMs + 8 * YEAR_MS), undefined, 'another one would end with the root at the same time');
  const view = { ...describeAgentKeys(crypto, own), endsMs: nowMs + 4 * YEAR_MS };
  t.is(await renewed(nowMs, view), undefined);
  const next = await renewed(nowMs + YEAR_MS, view);
  t.like(crypto.describeCertificate(next!.peer.certificatePem), {
    commonName: 'a1',
    organizations: ['kontiki:agents'],
  });
  const other = toPublicTrustBundle(await createTrustBundle(crypto));
  t.deepEqual((await renewed(nowMs, describeAgentKeys(crypto, { ...own, trust: other })))?.trust, keys.trust);
});
