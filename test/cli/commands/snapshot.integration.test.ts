/** Tests a backup that is interrupted before it finishes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { formatKubeconfigText } from '#src/cluster/kubeconfig.ts';
import { createTrustBundle, issueAdminCertificate } from '#src/cluster/pki.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { eventually, MAIN } from '#test/support/lab.ts';

test('interrupting a backup with Ctrl-C while the node does not respond leaves no file behind', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-save-'));
  const silent = createServer(() => undefined).listen(0, '127.0.0.1');
  t.teardown(() => {
    silent.close();
    rmSync(directory, { recursive: true });
  });
  await once(silent, 'listening');
  const apiPort = (silent.address() as AddressInfo).port;
  const crypto = createCrypto();
  const trust = await createTrustBundle(crypto);
  const admin = { ...(await issueAdminCertificate(crypto, trust)), authorityPem: trust.serving.certificatePem };
  const text = formatKubeconfigText({
    ...admin,
    clusterName: 'kontiki',
    defaultServer: 'https://127.0.0.1:1',
    nodes: [],
  });
  writeFileSync(join(directory, 'kubeconfig'), text);
  writeFileSync(join(directory, 'cluster.json'), JSON.stringify({ nodes: [{ name: 'n1', apiPort, peerPort: 1 }] }));

  const file = join(directory, 'backup');
  const child = spawn(process.execPath, [MAIN, 'snapshot', 'save', file, '--data', directory], { stdio: 'ignore' });
  const exited = once(child, 'exit');
  const [socket] = (await once(silent, 'connection')) as [{ destroy: () => void }];
  await eventually('it has begun', 10_000, async () => readdirSync(directory).some((name) => name.endsWith('.part')));
  child.kill('SIGINT');
  t.deepEqual(await exited, [130, null]);
  t.deepEqual(readdirSync(directory).toSorted(), ['cluster.json', 'kubeconfig']);
  socket.destroy();
});
