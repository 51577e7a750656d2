/** Tests of the credentials and certificates of a monitor's endpoint. */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import type { Client } from '#src/client/client.ts';
import { parseScrapeAccessRefs, type ScrapeAuthFields } from '#src/telemetry/cluster/access-fields.ts';
import { resolveTargetCredentials } from '#src/telemetry/cluster/access.ts';
import type { DiscoveredScrapeTargets } from '#src/telemetry/cluster/found-targets.ts';
import { createSecretOrConfigMapReader, type ReadSecretOrConfigMap } from '#src/telemetry/cluster/secret-texts.ts';

const OBJECTS: Record<string, Record<string, string>> = {
  'Secret/shop/login': { user: 'ann', password: 'pass:word\n' },
  'Secret/shop/tls': { 'tls.crt': 'CERT', 'tls.key': 'KEY' },
  'ConfigMap/shop/ca': { 'ca.crt': 'CA' },
};

async function accessOf(endpoint: ScrapeAuthFields) {
  const wants = parseScrapeAccessRefs(endpoint, 'shop');
  const target = { pool: 'p', ...(wants && { wants }) } as DiscoveredScrapeTargets['targets'][number];
  const read = ({ kind, namespace, name }: Parameters<ReadSecretOrConfigMap>[0]): ReturnType<ReadSecretOrConfigMap> => {
    const found = OBJECTS[`${kind}/${namespace}/${name}`];
    return Promise.resolve(found && new Map(Object.entries(found)));
  };
  const { targets, dropped } = await resolveTargetCredentials(
    { targets: [target], discoveries: [], dropped: [] },
    read,
    (namespace, name) => (`${namespace}/${name}` === 'auth/login' ? '10.96.0.7' : undefined),
  );
  return targets[0] === undefined ? dropped[0]?.why : targets[0].access;
}

const user = { name: 'login', key: 'user' };
const password = { name: 'login', key: 'password' };
const ca = { configMap: { name: 'ca', key: 'ca.crt' } };
const pair = { cert: { secret: { name: 'tls', key: 'tls.crt' } }, keySecret: { name: 'tls', key: 'tls.key' } };
const basic = `Basic ${Buffer.from('ann:pass:word').toString('base64')}`;

for (const [title, endpoint, want] of [
  ['nothing', { tlsConfig: { insecureSkipVerify: false }, bearerTokenSecret: { key: '' } }, undefined],
  ['insecureSkipVerify enabled', { tlsConfig: { insecureSkipVerify: true } }, { isVerified: false }],
  ['a name and a password', { basicAuth: { username: user, password } }, { authorization: basic, isVerified: true }],
  ['a token', { authorization: { credentials: user } }, { authorization: 'Bearer ann', isVerified: true }],
  [
    'a custom authorization type',
    { authorization: { type: 'Key', credentials: user } },
    { authorization: 'Key ann', isVerified: true },
  ],
  ['the deprecated bearerTokenSecret', { bearerTokenSecret: user }, { authorization: 'Bearer ann', isVerified: true }],
  [
    'a token and insecureSkipVerify',
    { bearerTokenSecret: user, tlsConfig: { insecureSkipVerify: true } },
    { authorization: 'Bearer ann', isVerified: false },
  ],
  [
    'certificates',
    { tlsConfig: { ca, ...pair, minVersion: 'TLS13' } },
    { ca: 'CA', cert: 'CERT', key: 'KEY', isVerified: true, minVersion: 'TLSv1.3' },
  ],
  [
    'a token of another server and a proxy',
    {
      oauth2: {
        clientId: { secret: user },
        clientSecret: password,
        tokenUrl: 'http://login.auth.svc/t',
        scopes: ['a'],
      },
      proxyUrl: 'socks5://proxy.example:1080',
      noProxy: '10.0.0.1',
      proxyConnectHeader: { 'x-key': [user] },
    },
    {
      isVerified: true,
      oauth2: {
        tokenUrl: 'http://login.auth.svc/t',
        address: '10.96.0.7',
        clientId: 'ann',
        clientSecret: 'pass:word',
        scopes: ['a'],
        params: {},
        tls: { isVerified: true },
      },
      proxy: {
        url: 'socks5://proxy.example:1080',
        noProxy: '10.0.0.1',
        isVerified: true,
        connectHeaders: { 'x-key': ['ann'] },
      },
    },
  ],
  [
    'an optional key',
    { bearerTokenSecret: { name: 'no', key: 'k', optional: true } },
    { authorization: 'Bearer ', isVerified: true },
  ],
  [
    'a missing key',
    { bearerTokenSecret: { name: 'login', key: 'k' } },
    "there is no Secret shop/login with the key 'k'",
  ],
] as const)
  test(`scrape credentials are resolved for an endpoint with ${title}`, async (t) =>
    t.deepEqual(await accessOf(endpoint), want));

for (const [endpoint, message] of [
  [{ basicAuth: { username: user }, authorization: { credentials: user } }, /basicAuth and authorization exclude/],
  [{ authorization: { type: 'basic', credentials: user } }, /use basicAuth/],
  [{ authorization: {} }, /no credentials/],
  [{ tlsConfig: { cert: pair.cert } }, /both cert and keySecret/],
  [{ oauth2: { clientSecret: password, tokenUrl: 'http://a' } }, /^oauth2.clientId names no key/],
  [{ oauth2: { clientId: { secret: user }, tokenUrl: 'http://a' } }, /^oauth2.clientSecret names no key/],
  [
    { oauth2: { clientId: { secret: user }, clientSecret: password } },
    /^oauth2.tokenUrl must be an address that begins/,
  ],
  [{ oauth2: { clientId: { secret: user } }, basicAuth: { username: user } }, /basicAuth and oauth2 exclude/],
  [{ proxyUrl: 'ftp://bob:geheim@a' }, /^proxyUrl must be an address that begins with http:..(?!.*geheim)/],
  [{ proxyUrl: 'http://127.0.0.1:1' }, /^proxyUrl leads to the node itself/],
  [{ proxyUrl: 'http://[::ffff:127.0.0.1]:1' }, /^proxyUrl leads to the node itself/],
  [{ proxyUrl: 'http://a', proxyFromEnvironment: true }, /^proxyFromEnvironment excludes/],
  [{ noProxy: 'a' }, /^noProxy needs proxyUrl/],
  [{ proxyConnectHeader: { a: [user] } }, /^proxyConnectHeader needs/],
] as const)
  test(`parseScrapeAccessRefs rejects the endpoint ${JSON.stringify(endpoint)}`, (t) =>
    t.throws(() => parseScrapeAccessRefs(endpoint, 'shop'), { message }));

test('an undecryptable Secret drops only its own scrape target, while a temporary read error fails the lookup for a retry', async (t) => {
  const wants = parseScrapeAccessRefs({ bearerTokenSecret: user }, 'shop');
  const targets = [
    { pool: 'with', ...(wants && { wants }) },
    { pool: 'without' },
  ] as DiscoveredScrapeTargets['targets'];
  const withError = (error: ApiError): ReturnType<typeof resolveTargetCredentials> =>
    resolveTargetCredentials(
      { targets, discoveries: [], dropped: [] },
      createSecretOrConfigMapReader({ get: () => Promise.reject(error) } as unknown as Client),
    );
  const found = await withError(new ApiError(500, 'InternalError', 'it is encrypted and cannot be read'));
  t.deepEqual(
    found.targets.map(({ pool }) => pool),
    ['without'],
  );
  t.deepEqual(found.dropped, [{ pool: 'with', why: 'it is encrypted and cannot be read', mistake: 'value' }]);
  await t.throwsAsync(withError(new ApiError(503, 'ServiceUnavailable', 'no leader')), { message: 'no leader' });
});
