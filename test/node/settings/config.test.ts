/** Tests of a node's settings: an invalid setting is rejected by name before it can do harm. */
import test from 'ava';
import { parseNodeConfig } from '#src/node/settings/config.ts';
import { flattenSettingRows } from '#src/node/settings/setting-row.ts';
import { NODE_SETTING_ROWS } from '#src/node/settings/setting-table.ts';

const base = { name: 'n1', api: { port: 6443 }, peer: { port: 7443 } };
const join = (server: string): object => ({ ...base, join: { server, token: 't' } });

const refusals: [title: string, settings: unknown, message: RegExp][] = [
  [
    'a file with a text, without showing the text',
    'kontiki1.secret',
    /^the document is not a mapping with name, role, /,
  ],
  ['an empty join section, which would start a new cluster', { ...base, join: null }, /^setting 'join' is null; /],
  [
    'a list for ingress.strictTransport',
    { ...base, ingress: { strictTransport: [] } },
    /is \[\]; it must be false, or a/,
  ],
  [
    'a time that conflicts with a default, by its own name',
    { ...base, times: { leaseRenewMs: 30_000 } },
    /^setting 'times\.leaseRenewMs' is 30000; it must be at most 20000, or nodeGraceMs longer/,
  ],
  [
    '0.0.0.0 as the advertised peer address',
    { ...base, peer: { host: '0.0.0.0', port: 7443 } },
    /^setting 'peer\.advertise' is "0\.0\.0\.0:7443"; it must be HOST:PORT at which the other nodes reach this one$/,
  ],
  [
    'an advertised address without a port',
    { ...base, peer: { port: 7443, advertise: 'a' } },
    /'peer\.advertise' is "a"/,
  ],
  ['an unknown role', { ...base, role: 'worker' }, /'role' is "worker"; it must be one of server, agent/],
  [
    'a client address inside the load balancer pool',
    { ...base, network: { clientAddress: '192.0.2.9', loadBalancer: ['192.0.2.1-192.0.2.20'] } },
    /'network\.clientAddress' is "192\.0\.2\.9"; it must be a free IPv4 address/,
  ],
  ...['127.0.0.1', '224.1.0.1', '2001:db8::1', '192.0.2.0/24'].map((siteAddress): [string, object, RegExp] => [
    `${siteAddress} as the sites' address`,
    { ...base, network: { siteAddress } },
    new RegExp(`'network.siteAddress' is "${siteAddress}"; it must be a free IPv4`),
  ]),
  [
    'one address for sites and clients',
    { ...base, network: { siteAddress: '192.0.2.9', clientAddress: '192.0.2.9' } },
    /other than network\.clientAddress/,
  ],
  [
    'a command in one string',
    { ...base, network: { siteAddressCommand: 'take-address 1' } },
    /begins with an absolute path/,
  ],
  [
    'an issuer without TLS',
    { ...base, authentication: { oidc: { issuerUrl: 'http://a', clientId: 'k' } } },
    /'authentication\.oidc\.issuerUrl' is "http:\/\/a"; it must be an https:\/\/ address/,
  ],
  [
    'a symmetric algorithm',
    { ...base, authentication: { oidc: { issuerUrl: 'https://a', clientId: 'k', signingAlgorithms: ['HS256'] } } },
    /'authentication\.oidc\.signingAlgorithms\[0\]' is "HS256"; it must be one of RS256/,
  ],
  [
    'a webhook without its file',
    { ...base, authorization: { webhook: {} } },
    /'authorization\.webhook\.kubeconfigFile' is missing; it must be a file/,
  ],
  [
    'an authorization cache time of 0',
    { ...base, authorization: { webhook: { server: { url: 'https://a' }, allowedCacheSeconds: 0 } } },
    /'authorization\.webhook\.allowedCacheSeconds' is 0; it must be a whole number from 5 to 3600/,
  ],
  [
    'a level of Pod Security that does not exist',
    { ...base, podSecurity: { defaults: { enforce: 'strict' } } },
    /'podSecurity\.defaults\.enforce' is "strict"; it must be one of privileged, baseline, restricted/,
  ],
  ['IPv6', { ...base, api: { host: '::1', port: 6443 } }, /'api\.host' is "::1"; it must be the name or IPv4 address/],
  ['a peer port above 65535', { ...base, peers: { n2: 'b:70000' } }, /'peers\.n2' is "b:70000"/],
  [
    'the same port for the API and for peers',
    { ...base, peer: { port: 6443 } },
    /'peer\.port' is 6443; it must be another port than that of/,
  ],
  [
    'a server without https',
    join('192.0.2.1:6443'),
    /'join\.server' is "192\.0\.2\.1:6443"; it must be https:\/\/HOST:PORT/,
  ],
  [
    'a label that the API would refuse',
    { ...base, labels: { 'a zone': 'b' } },
    /'labels\.a zone' is "b"; it must be a valid Kubernetes label/,
  ],
  [
    'a resolver given by host name',
    { ...base, dns: { upstream: ['ns.example'] } },
    /'dns\.upstream\[0\]' is "ns\.example"; it must be the address/,
  ],
  [
    'dns.upstream that is not a list',
    { ...base, dns: { upstream: '192.0.2.1' } },
    /'dns\.upstream' is "192\.0\.2\.1"; it must be a list/,
  ],
  [
    'an invalid stub domain',
    { ...base, dns: { stubDomains: { 'a b': ['192.0.2.1'] } } },
    /'dns\.stubDomains' is "a b"; it must be domains with a list/,
  ],
  [
    'a scheduling policy that is not a module',
    { ...base, scheduler: { policy: 'policy.yaml' } },
    /'scheduler\.policy' is "policy\.yaml"; it must be the path of a TypeScript or JavaScript module/,
  ],
  [
    'a boolean for controllers.process',
    { ...base, controllers: { process: true } },
    /'controllers\.process' is true; .*auto, always, never/,
  ],
  [
    'percentageOfNodesToScore above 100',
    { ...base, scheduler: { percentageOfNodesToScore: 150 } },
    /'scheduler\.percentageOfNodesToScore' is 150; it must be /,
  ],
  [
    'bin packing weights that are all 0',
    { ...base, scheduler: { binPackingWeights: { cpu: 0 } } },
    /'scheduler\.binPackingWeights' is \{"cpu":0\}; it must be resources with their weights/,
  ],
  [
    'an invalid label value',
    { ...base, labels: { zone: 'a b' } },
    /'labels\.zone' is "a b"; it must be a valid Kubernetes label/,
  ],
  [
    'a host name in ingress.proxyProtocolFrom',
    { ...base, ingress: { proxyProtocolFrom: ['192.0.2.1', 'lb.example'] } },
    /'ingress\.proxyProtocolFrom\[1\]' is "lb\.example"; it must be the address or range of a balancer/,
  ],
  [
    'a certificate without its namespace',
    { ...base, ingress: { defaultCertificate: 'wildcard' } },
    /'ingress\.defaultCertificate' is "wildcard"; it must be NAMESPACE\/NAME of a Secret/,
  ],
  [
    'a maxAgeSeconds that is not a number',
    { ...base, ingress: { strictTransport: { maxAgeSeconds: '1y' } } },
    /'ingress\.strictTransport\.maxAgeSeconds' is "1y"; it must be a whole number, 0 or more/,
  ],
  [
    'ingress.forwardedFrom that is not a list',
    { ...base, ingress: { forwardedFrom: 'all' } },
    /'ingress\.forwardedFrom' is "all"; it must be a list$/,
  ],
  [
    'a quota that no HTTP/2 request fits into',
    { ...base, ingress: { connectionsPerClient: 1 } },
    /'ingress\.connectionsPerClient' is 1; it must be a whole number, 2 or more/,
  ],
  [
    'a list of ciphers',
    { ...base, ingress: { legacyCiphers: 'AES128-SHA' } },
    /'ingress\.legacyCiphers' is "AES128-SHA"; it must be true or false/,
  ],
  [
    'a host name in ingress.addresses',
    { ...base, ingress: { addresses: ['2001:DB8:0::7', 'shop.example'] } },
    /'ingress\.addresses\[1\]' is "shop\.example"; it must be an address of this machine/,
  ],
  [
    'a wildcard in ingress.addresses',
    { ...base, ingress: { addresses: ['0::0'] } },
    /'ingress\.addresses\[0\]' is "0::0"; it must be one address/,
  ],
  [
    'a multicast address in ingress.addresses',
    { ...base, ingress: { addresses: ['127.0.0.1', '239.1.1.1'] } },
    /'ingress\.addresses\[1\]' is "239\.1\.1\.1"; it must be an address that visitors can connect to, .* multicast/,
  ],
  [
    'a link-local address in ingress.addresses',
    { ...base, ingress: { addresses: ['fe80::1'] } },
    /'ingress\.addresses\[0\]' is "fe80::1"; .* in the link-local range/,
  ],
  [
    'too few workers',
    { ...base, ingress: { workers: 0 } },
    /'ingress\.workers' is 0; it must be a whole number from 1 to 64/,
  ],
  ['a WireGuard port of 0', { ...base, network: { wireguardPort: 0 } }, /'network\.wireguardPort' is 0/],
  [
    'an unknown image verification policy',
    { ...base, images: { verification: 'Never' } },
    /'images\.verification' is "Never"; .* one of/,
  ],
  [
    'an allowed image with a tag',
    { ...base, images: { verification: 'NeverVerifyAllowlistedImages', allowlist: ['r.example.com/*', 'nginx:1'] } },
    /'images\.allowlist\[1\]' is "nginx:1"; it must be an image without a tag/,
  ],
  [
    'an image allowlist without images.verification',
    { ...base, images: { allowlist: ['nginx'] } },
    /'images\.allowlist' is \["nginx"\]; it must be used with images\.verification/,
  ],
  [
    'a processesMax below the minimum',
    { ...base, containers: { processesMax: 1 } },
    /'containers\.processesMax' is 1; it must be a whole number from 100 to/,
  ],
  [
    'a custom default seccomp profile',
    { ...base, containers: { seccompDefault: 'mine.json' } },
    /'containers\.seccompDefault' is "mine\.json"; it must be one of RuntimeDefault, Unconfined/,
  ],
  [
    'a typing mistake in hostShare',
    { ...base, hostShare: { index: 0, count: 1, cuont: 2 } },
    /'hostShare\.cuont' is not known \(count\?\); known are index, count$/,
  ],
  ['a number in quotes', { ...base, maxPods: '50' }, /'maxPods' is "50"; it must be .* to 250, without quotes$/],
  [
    'a time with its unit',
    { ...base, times: { nodeGraceMs: '40s' } },
    /'times\.nodeGraceMs' is "40s"; it must be .*, in milliseconds and without a unit$/,
  ],
  ['a mistyped address', { ...base, api: { host: '127.0.0.300', port: 6443 } }, /'api\.host' is "127\.0\.0\.300"/],
  ['more Pods than a node has addresses', { ...base, maxPods: 500 }, /'maxPods' is 500; it must be .* from 1 to 250/],
  ['a cloud provider by its name', { ...base, cloudProvider: 'aws' }, /'cloudProvider' is .*aws.*external/],
  ['memory without its unit', { ...base, reserved: { memory: 512 } }, /'reserved\.memory' is 512; .*such as 512Mi/],
  [
    'memory in a unit that Kubernetes does not have',
    { ...base, reserved: { memory: '1 GB' } },
    /'reserved\.memory' is "1 GB"/,
  ],
  [
    'a negative CPU reservation',
    { ...base, reserved: { cpu: -1 } },
    /'reserved\.cpu' is -1; it must be a number of cores/,
  ],
  [
    'an API name with a port',
    { ...base, api: { port: 1, names: ['a.example:6443'] } },
    /'api\.names\[0\]' .*without a port/,
  ],
  [
    'an invalid IP address in api.names',
    { ...base, api: { port: 1, names: ['192.0.2.300'] } },
    /'api\.names\[0\]' is "192/,
  ],
  ['api.names that is not a list', { ...base, api: { port: 1, names: 'a' } }, /'api\.names' is "a"; it must be a list/],
];
for (const [title, settings, message] of refusals)
  test(`parseNodeConfig rejects ${title}`, (t) => {
    t.throws(() => parseNodeConfig(settings), { code: 'CONFIG_INVALID', message });
  });

test('a join server URL may end with a slash, and a node may listen on 0.0.0.0 while advertising a specific address', (t) => {
  t.is(parseNodeConfig(join('https://192.0.2.1:6443/')).join?.server, 'https://192.0.2.1:6443');
  const everywhere = { ...base, peer: { host: '0.0.0.0', port: 7443, advertise: '192.0.2.1:7443' } };
  t.is(parseNodeConfig(everywhere).peer.advertise, '192.0.2.1:7443');
});

test('every default passes the check of its row', (t) => {
  for (const [path, row] of flattenSettingRows(NODE_SETTING_ROWS))
    if (row.default !== undefined) t.notThrows(() => row.check(row.default, path), path);
});

test('only sections and the contents of files are left out of the reference', (t) => {
  const rows = flattenSettingRows(NODE_SETTING_ROWS);
  t.deepEqual(
    rows.filter(([, { doc, check }]) => doc === undefined && check.rows === undefined).map(([path]) => path),
    [
      'authentication.oidc.authorityPem',
      'authentication.oidc.clientSecret',
      'authentication.webhook.server',
      'authorization.webhook.server',
      'audit.policy',
    ],
  );
});

test('a key without a value gets its default, and sections are converted for the parts that use them', (t) => {
  const config = parseNodeConfig({
    ...base,
    labels: null,
    peer: { port: 7443, advertise: null },
    telemetry: false,
    reserved: { cpu: '500m', memory: '1Gi' },
    store: { quota: '8Mi' },
    ingress: { strictTransport: { maxAgeSeconds: 60, preload: true }, forwardedFrom: ['192.0.2.1'] },
    podSecurity: { defaults: { warn: 'baseline', 'warn-version': 'v1.30' } },
  });
  t.like(config, {
    role: undefined,
    telemetry: undefined,
    maxPods: 110,
    peer: { advertise: '127.0.0.1:7443' },
    reserved: { cpuMillis: 500, memoryBytes: 2 ** 30 },
    store: { quotaBytes: 2 ** 23 },
    ingress: { strictTransport: 'max-age=60; includeSubDomains; preload', forwardedFrom: ['192.0.2.1/32'] },
    podSecurity: { defaults: { enforce: { level: 'privileged' }, warn: { level: 'baseline', version: 'v1.30' } } },
  });
  t.deepEqual(config.labels, {});
});
