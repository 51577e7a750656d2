/** Tests of propagated Secrets: the clusters that run a Secret can decrypt it, and no other cluster can. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { SECRETS } from '#src/api/resources.ts';
import { OWNER_CLUSTER_CONFIRM_PATH } from '#src/federation/workloads/acceptance.ts';
import { grantFederationAccess } from '#src/federation/workloads/accepts.ts';
import {
  decodeKeyBytes,
  type SecretEncryptionKey,
  SecretRecordCipher,
} from '#src/federation/workloads/sealed-secrets.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import {
  clusters,
  createPolicy,
  createWeb,
  GRACE_MS,
  NAMESPACE,
  shareSigned,
  storedRecord,
  type Cluster,
  type Clusters,
} from './clusters.ts';

const namespace = NAMESPACE;
const LOGIN = 'Secret./default/login';
const POLICIES = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
const resourceSelectors = [{ apiVersion: 'v1', kind: 'Secret', name: 'login' }];
const base64 = (text: string): string => Buffer.from(text).toString('base64');
const only = (...clusterNames: string[]): object => ({ clusterAffinity: { clusterNames } });

/** Returns the password in the cluster's Secret, or undefined if the cluster has no such Secret. */
async function passwordIn({ run, admin }: Cluster): Promise<string | undefined> {
  const { items } = await run(admin.list<KubeObject & { data: { password: string } }>(SECRETS, { namespace }));
  return items[0] && Buffer.from(items[0].data.password, 'base64').toString();
}

async function change({ run, admin }: Cluster, password: string): Promise<void> {
  await run(admin.patch(SECRETS, 'login', { type: 'merge', body: { stringData: { password } } }, { namespace }));
}

async function createLogin({ run, admin }: Cluster, placement?: object): Promise<void> {
  const policy = { metadata: { name: 's', namespace }, spec: { resourceSelectors, placement } };
  if (placement !== undefined) await run(admin.create(POLICIES, policy as KubeObject));
  const secret = { metadata: { name: 'login', namespace }, data: { password: base64('first-password') } };
  await run(admin.create(SECRETS, secret as KubeObject));
}

async function place({ run, admin }: Cluster, placement: object): Promise<void> {
  await run(admin.patch(POLICIES, 's', { type: 'merge', body: { spec: { placement } } }, { namespace }));
}

/**
 * Returns whether a cluster can decrypt the Secret using its own key, the shared record and every response it can get
 * from the other clusters.
 */
async function canRead(c: Clusters, name: string, stored = storedRecord(c, LOGIN)): Promise<boolean> {
  const prng = createPrng(1);
  const ports = { crypto: createSimCrypto({ clock: { wallMs: () => 0 }, prng }), random: createSimRandom(prng) };
  const secrets = new SecretRecordCipher(ports, c.signaturesOf(name));
  const { home, access } = stored;
  const id = stored.sealed!.key;
  const entries = [access!.readers, ...Object.values(access!.standby)].flatMap((of) => Object.values(of));
  const keys: (SecretEncryptionKey | undefined)[] = entries.map((entry) => secrets.keyOfReader(home, id, entry));
  for (const other of Object.keys(c.by).filter((one) => one !== name)) {
    const asked = c.by[name]!.federation.ask(other, 'workloads.secret-key', { id });
    const { key, help } = (await asked.catch(() => ({}))) as { key?: string; help?: string };
    const bytes = decodeKeyBytes(key);
    keys.push(bytes && { id, bytes }, ...entries.map((entry) => secrets.keyOfStandby(home, id, { entry, help })));
  }
  return keys.some((key) => {
    try {
      return key !== undefined && secrets.open(LOGIN, stored, key).object.kind === 'Secret';
    } catch {
      return false;
    }
  });
}

test('a cluster that the policy does not name cannot decrypt a Secret, even when it leads the federation', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const third = c.by['c']!;
  const plaintext = [{ path: '/data/user', operator: 'add', value: base64('user-of-c') }];
  const overrides = { resourceSelectors, overrideRules: [{ overriders: { plaintext } }] };
  const override = { metadata: { name: 'o', namespace }, spec: overrides } as KubeObject;
  await b.run(b.admin.create({ ...POLICIES, resource: 'overridepolicies' }, override));
  await createLogin(b, only('b', 'c'));
  await c.pass(3_000);
  await change(third, 'second-password');
  b.loseWrites(true);
  await c.pass(1_000);
  for (const text of ['first-password', 'second-password', 'user-of-c']) t.false(c.shared().includes(base64(text)));
  b.loseWrites(false);
  await c.pass(3_000);
  t.deepEqual(await Promise.all([a, b, third].map(passwordIn)), [undefined, 'second-password', 'second-password']);
  t.like(await third.run(third.admin.get(SECRETS, 'login', { namespace })), { data: { user: base64('user-of-c') } });
  t.deepEqual([await canRead(c, 'a'), await canRead(c, 'c')], [false, true]);

  a.stop();
  const placement = { ...c.record(`placements/${LOGIN}`), revision: undefined };
  c.share(`placements/${LOGIN}`, { ...placement, shares: { a: { replicas: 0 }, c: { replicas: 0 } } });
  await c.pass(2_000);
  t.false(await canRead(c, 'a'), 'it places the Secret in itself');

  b.cut(true);
  const real = storedRecord(c, LOGIN);
  const readers = { ...real.access!.readers, [c.signaturesOf('a').authorOf('a')!]: '' };
  const widened = { ...real, access: { ...real.access!, readers } };
  c.share(`objects/${LOGIN}`, widened);
  t.false(await canRead(c, 'a', real), 'it adds itself to the readers');
  await shareSigned(c, 'a', { ...widened, home: 'a' });
  t.false(await canRead(c, 'a', real), 'it calls the Secret its own');
});

test("an unauthorized cluster cannot test guesses of a Secret's content through the owner cluster's confirm endpoint", async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  await createLogin(c.by['b']!, only('c'));
  await c.pass(3_000);
  const metadata = { name: 'login', namespace };
  const data = { password: base64('first-password') };
  const guess = { object: { apiVersion: 'v1', kind: 'Secret', metadata, data, type: 'Opaque' }, overrides: [] };
  t.like(await c.by['c']!.federation.ask('b', OWNER_CLUSTER_CONFIRM_PATH, guess), { isMine: true });
  t.like(await c.by['a']!.federation.ask('b', OWNER_CLUSTER_CONFIRM_PATH, guess), { isMine: false });
});

test('a fallback cluster cannot decrypt a Secret until it is placed there, and then gets it even if the owner cluster is down', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const third = c.by['c']!;
  const clusterAffinities = ['b', 'c'].map((name) => ({ affinityName: name, clusterNames: [name] }));
  await createPolicy(b, { clusterAffinities }, { propagateDeps: true });
  await createLogin(b);
  await createWeb(b, 1, { envFrom: [{ secretRef: { name: 'login' } }] });
  await c.pass(3_000);
  t.deepEqual([await canRead(c, 'a'), await canRead(c, 'c')], [false, false]);
  b.cut(true);
  await c.pass(GRACE_MS + 8_000);
  t.is((await c.pods())['c'], 1);
  t.deepEqual([await passwordIn(a), await passwordIn(third)], [undefined, 'first-password']);
  t.false(await canRead(c, 'a'), 'the helper has learnt nothing');
  third.leadAnew();
  await change(third, 'second-password');
  await c.pass(2_000);
  b.cut(false);
  await c.pass(4_000);
  t.is(await passwordIn(b), 'second-password');
});

test('a cluster dropped from the policy or from the federation cannot decrypt later versions of a Secret', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c', 'd']);
  const a = c.by['a']!;
  await createLogin(a, only('b', 'c', 'd'));
  await c.pass(3_000);
  t.deepEqual([await canRead(c, 'c'), await canRead(c, 'd')], [true, true]);
  // Stop cluster `c`, so that it keeps its copy and its report of the copy remains.
  c.by['c']!.stop();
  await place(a, only('b', 'd'));
  c.remove('d');
  await change(a, 'second-password');
  await c.pass(3_000);
  t.is(await passwordIn(c.by['b']!), 'second-password');
  t.deepEqual([await canRead(c, 'c'), await canRead(c, 'd')], [false, false]);
  await change(c.by['c']!, 'too-late');
  c.by['c']!.leadAnew();
  await c.pass(3_000);
  t.deepEqual([await passwordIn(a), await passwordIn(c.by['c']!)], ['second-password', undefined]);
});

test("a cluster that joins under a removed cluster's name cannot decrypt its Secrets until the owner cluster accepts it", async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const b = c.by['b']!;
  const third = c.by['c']!;
  await createLogin(b, only('c'));
  await c.pass(3_000);
  c.remove('c');
  await third.leave();
  await third.run(third.admin.delete(SECRETS, 'login', { namespace }));
  await c.renew('c');
  c.joinAgain('c');
  b.leadAnew();
  await c.pass(4_000);
  t.deepEqual([await canRead(c, 'c'), await passwordIn(third)], [false, undefined]);
  t.regex(JSON.stringify(c.record(`shares/c/${LOGIN}`)), /'kontiki federation accept --from c' in b/);
  await b.run(grantFederationAccess({ client: b.admin, term: 1 }, b.federation, { from: 'c' }));
  await c.pass(8_000);
  t.is(await passwordIn(third), 'first-password');
});

test('a cluster cannot force Secrets to be shared unencrypted, and a corrupted Secret record does not block delivery', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const b = c.by['b']!;
  // Make cluster `a` claim to be a member that cannot decrypt Secrets.
  c.by['a']!.stop();
  c.share('openers/a', { version: 0 });
  await createLogin(b, only('c'));
  await c.pass(1_000);
  t.false(c.shared().includes(base64('first-password')));
  const real = storedRecord(c, LOGIN);
  c.share(`objects/${LOGIN}`, { ...real, sealed: { ...real.sealed, text: 'AAAA' } });
  c.by['a']!.leadAnew();
  await c.pass(3_000);
  t.is(await passwordIn(c.by['c']!), 'first-password');
});
