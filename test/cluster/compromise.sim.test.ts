/** Tests that servers and agents go on after stolen roots are distrusted, which closes all their links. */
import test from 'ava';
import { TRUST_BUNDLE_ENTRY_NAMES } from '#src/cluster/pki.ts';
import type { CertificatesView } from '#src/cluster/rotator.ts';
import { Stage } from './stage.ts';

const PATH = '/cluster/v1/certificates';

test('after stolen roots are distrusted, a node that was off is named until it has dropped them, and agents connect again', async (t) => {
  const stage = new Stage({ seed: 1, nodes: 3, agents: 1 });
  const { cluster } = stage;
  await cluster.up();
  await stage.until('three voters', () => stage.members === 'n1 n2 n3');
  const view = async (): Promise<CertificatesView> => (await stage.call('n1', 'GET', PATH)).body as CertificatesView;
  await stage.call('n1', 'POST', PATH, { action: 'rotate', roots: TRUST_BUNDLE_ENTRY_NAMES });
  await stage.pass(30_000);
  const { body } = await stage.call('n1', 'POST', '/cluster/v1/access', { name: 'operator' });
  stage.credentials = body as Stage['credentials'];
  cluster.crash('n3', 'process');
  await stage.pass(2000);
  const finish = { action: 'finish', roots: TRUST_BUNDLE_ENTRY_NAMES, stolen: true };
  t.is((await stage.call('n1', 'POST', PATH, finish)).status, 200);
  await stage.pass(15_000);
  t.deepEqual((await view()).outdated, ['n3']);
  cluster.start('n3');
  await stage.pass(15_000);
  t.deepEqual((await view()).outdated, []);
  t.regex((await stage.ask('n1', 'remove', 'a1')).message, /^a1 runs and answers/);
  t.deepEqual((await view()).absent, []);
  await stage.call('n1', 'POST', '/cluster/v1/members', { action: 'remove', name: 'a1', force: true });
  t.deepEqual((await view()).absent, ['a1'], 'a removed agent can still be named as stolen');
  t.deepEqual(cluster.violations, []);
});
