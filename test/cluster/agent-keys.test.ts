import test from 'ava';
import { renewedKeys, viewOfKeys } from '#src/cluster/agent-keys.ts';
import type { Keys } from '#src/cluster/identity.ts';
import { hex } from '#src/cluster/join.ts';
import { createTrust, issueAgent, issuePeer, publicTrust, sealTrust } from '#src/cluster/pki.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';

const YEAR_MS = 365 * 86_400_000;

test("an agent's certificate is renewed late in its lifetime, and when the cluster's trust roots change", async (t) => {
  const crypto = createCrypto();
  const clusterKey = new Uint8Array(32).fill(7);
  const trust = await createTrust(crypto);
  const [peer, sealed] = await Promise.all([issuePeer(crypto, trust, 's1'), sealTrust(crypto, clusterKey, trust)]);
  const keys: Keys = { peer, serving: peer, trust: publicTrust(trust), clusterKey: hex(clusterKey) };
  const records = { sealedTrust: () => Promise.resolve(hex(sealed)) };
  const own = { peer: await issueAgent(crypto, trust, 'a1'), trust: publicTrust(trust) };
  const nowMs = Date.now();
  const renewed = (atMs: number, view = viewOfKeys(crypto, own)): ReturnType<typeof renewedKeys> =>
    renewedKeys({ crypto, keys, records, nowMs: atMs }, 'a1', view);
  t.is(await renewed(nowMs), undefined);
  t.is(await renewed(nowMs + 8 * YEAR_MS), undefined, 'another one would end with the root at the same time');
  const view = { ...viewOfKeys(crypto, own), endsMs: nowMs + 4 * YEAR_MS };
  t.is(await renewed(nowMs, view), undefined);
  const next = await renewed(nowMs + YEAR_MS, view);
  t.like(crypto.describeCertificate(next!.peer.certificatePem), {
    commonName: 'a1',
    organizations: ['kontiki:agents'],
  });
  const other = publicTrust(await createTrust(crypto));
  t.deepEqual((await renewed(nowMs, viewOfKeys(crypto, { ...own, trust: other })))?.trust, keys.trust);
});
