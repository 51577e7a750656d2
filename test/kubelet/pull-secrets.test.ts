/** Tests of registry credentials in the many forms that pull Secrets use. */
import test from 'ava';
import type { Secret } from '#src/api/objects/namespace.ts';
import { matchesRegistryKey, pullCredentialsForImage } from '#src/kubelet/pull-secrets.ts';

const HUB = [
  'docker.io',
  'https://index.docker.io/v1/',
  'index.docker.io',
  'registry-1.docker.io',
  'docker.io/library',
];

for (const [key, image, isFor] of [
  ...HUB.flatMap((key) =>
    ['nginx', 'docker.io/nginx:1', 'index.docker.io/library/nginx'].map((one) => [key, one, true]),
  ),
  ['docker.io/team', 'nginx', false],
  ['docker.io', 'registry.example.com/nginx', false],
  ['registry.example.com', 'registry.example.com/team/app:1', true],
  ['https://registry.example.com/v2/', 'registry.example.com/team/app@sha256:abc', true],
  ['registry.example.com/v1/team', 'registry.example.com/team/app', true],
  ['registry.example.com/team', 'registry.example.com/other/app', false],
  ['registry.example.com:5000', 'registry.example.com/app', false],
  ['*.example.com', 'registry.example.com/app', true],
  ['r*y.example.com', 'registry.example.com/app', true],
  ['*.com', 'registry.example.com/app', false],
  ['r.example.com', 'rxexample.com/app', false],
  ['(', '(/app', false],
] as [string, string, boolean][])
  test(`a pull secret entry for ${key} is ${isFor ? '' : 'not '}used for the image ${image}`, (t) =>
    t.is(matchesRegistryKey(key, image), isFor));

const base64 = (text: string): string => Buffer.from(text).toString('base64');

for (const [title, login, want] of [
  [
    'auth takes precedence over username and password',
    { auth: base64('a:b:c'), username: 'x', password: 'y' },
    ['a', 'b:c'],
  ],
  ['an invalid auth falls back to username and password', { auth: '%%%', username: 'x', password: 'y' }, ['x', 'y']],
  ['an auth without a password gives no credentials', { auth: base64('token') }, undefined],
  ['an empty auth falls back to username and password', { auth: '', username: 'x', password: 'y:z' }, ['x', 'y:z']],
  ['a null entry gives no credentials', null, undefined],
  ['numbers as username and password give no credentials', { username: 1, password: 2 }, undefined],
] as const)
  test(`parsing a pull secret's credentials: ${title}`, (t) => {
    const secretOf = (key: string, content: unknown): Secret => ({
      metadata: { name: 's' },
      data: { [key]: base64(JSON.stringify(content)) },
    });
    for (const secret of [
      secretOf('.dockerconfigjson', { auths: { 'r.example.com': login } }),
      secretOf('.dockercfg', { 'r.example.com': login }),
    ]) {
      const [found] = pullCredentialsForImage('r.example.com/app', [secret]);
      t.deepEqual(found && [found.username, found.password], want as string[] | undefined);
    }
  });

test('pull secret: content that is not a Docker config yields no credentials', (t) => {
  for (const content of ['junk', 'null', '[]', '{"auths":null}', '{"auths":7}'])
    for (const key of ['.dockerconfigjson', '.dockercfg'])
      t.deepEqual(
        pullCredentialsForImage('r.example.com/app', [{ metadata: {}, data: { [key]: base64(content) } }]),
        [],
      );
});
