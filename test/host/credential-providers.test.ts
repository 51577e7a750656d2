/** Tests of registry credential provider plugins, which are called the way Kubernetes' kubelet calls them. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createCredentialProviders, parseCacheDurationMs } from '#src/host/credential-providers.ts';

test('only the credential provider that matches the image is called, and its response is cached until it expires', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'kt-logins-'));
  t.teardown(() => rmSync(data, { recursive: true }));
  const logins = createCredentialProviders(data);
  t.deepEqual(await logins('r.example.com/app'), [], 'nothing is set up');
  mkdirSync(join(data, 'credential-providers'));
  const apiVersion = 'credentialprovider.kubelet.k8s.io/v1';
  const providers = [
    {
      name: 'good',
      matchImages: ['*.example.com'],
      apiVersion,
      defaultCacheDuration: '1h',
      env: [{ name: 'WHO', value: 'me' }],
    },
    { name: 'bad', matchImages: ['bad.test'], apiVersion },
  ];
  writeFileSync(
    join(data, 'credential-providers.yaml'),
    JSON.stringify({ kind: 'CredentialProviderConfig', providers }),
  );
  const answer = `{"cacheKeyType":"Registry","auth":{"r.example.com":{"username":"'$WHO'","password":"p"}}}`;
  const program = (name: string, script: string): void =>
    writeFileSync(join(data, 'credential-providers', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  program('good', `cat >> ${data}/asked; echo '${answer}'`);
  program('bad', 'echo no key >&2; exit 3');
  const login = [{ registry: 'r.example.com', username: 'me', password: 'p' }];
  t.deepEqual(await logins('r.example.com/app:1'), login);
  t.deepEqual(await logins('r.example.com/other'), login);
  const asked = readFileSync(join(data, 'asked'), 'utf8');
  t.deepEqual(JSON.parse(asked), { kind: 'CredentialProviderRequest', apiVersion, image: 'r.example.com/app:1' });
  await t.throwsAsync(logins('bad.test/app'), {
    message: /provider bad returned no credentials for bad.test\/app: no key/,
  });
  t.deepEqual(await logins('nginx'), []);
});

test('a credential provider with tokenAttributes is called per ServiceAccount, and not without the account or its annotation', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'kt-logins-'));
  t.teardown(() => rmSync(data, { recursive: true }));
  mkdirSync(join(data, 'credential-providers'));
  const tokenAttributes = {
    serviceAccountTokenAudience: 'registry',
    cacheType: 'ServiceAccount',
    requireServiceAccount: true,
    requiredServiceAccountAnnotationKeys: ['example.com/role'],
  };
  const apiVersion = 'credentialprovider.kubelet.k8s.io/v1';
  const providers = [
    { name: 'exchange', matchImages: ['r.example.com'], apiVersion, defaultCacheDuration: '1h', tokenAttributes },
  ];
  writeFileSync(join(data, 'credential-providers.yaml'), JSON.stringify({ providers }));
  const answer = '{"auth":{"r.example.com":{"username":"u","password":"p"}}}';
  const script = `#!/bin/sh\ncat >> ${data}/asked; echo >> ${data}/asked; echo '${answer}'\n`;
  writeFileSync(join(data, 'credential-providers', 'exchange'), script, { mode: 0o755 });
  const logins = createCredentialProviders(data);
  const accountOf = (name: string, annotations: Record<string, string>) => () =>
    Promise.resolve({
      namespace: 'default',
      name,
      uid: `uid-${name}`,
      annotations: { ...annotations, other: 'x' },
      token: (audience: string) => Promise.resolve(`${name} to ${audience}`),
    });
  const image = 'r.example.com/app:1';
  const role = { 'example.com/role': 'reader' };
  const holder = { kind: 'ServiceAccount', namespace: 'default', name: 'a', uid: 'uid-a' } as const;
  for (let times = 0; times < 2; times += 1)
    t.deepEqual(await logins(image, accountOf('a', role)), [
      { registry: 'r.example.com', username: 'u', password: 'p', holder },
    ]);
  t.is((await logins(image, accountOf('b', role)))[0]?.holder?.name, 'b');
  t.deepEqual(await logins(image, accountOf('c', {})), [], 'without the annotation');
  t.deepEqual(await logins(image), [], 'without an account');
  const asked = readFileSync(join(data, 'asked'), 'utf8').trim().split('\n');
  t.deepEqual(
    asked.map((line) => JSON.parse(line) as unknown),
    ['a', 'b'].map((name) => ({
      kind: 'CredentialProviderRequest',
      apiVersion,
      image,
      serviceAccountToken: `${name} to registry`,
      serviceAccountAnnotations: role,
    })),
  );
});

test('durationMs parses Go duration strings', (t) => {
  t.is(parseCacheDurationMs('1h30m0s'), 5_400_000);
  t.is(parseCacheDurationMs('250ms'), 250);
  t.is(parseCacheDurationMs('0s'), 0);
});
