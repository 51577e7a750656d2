/** Tests of the scrape targets of ScrapeConfigs and Probes, written as charts write them. */
import test from 'ava';
import { parse } from 'yaml';
import type { DiscoveredScrapeTargets } from '#src/telemetry/cluster/found-targets.ts';
import { readScrapeTargetFiles } from '#src/telemetry/cluster/target-files.ts';
import { discoverScrapeTargets, type TargetDiscoveryInputs } from '#src/telemetry/cluster/targets.ts';

const pod = {
  metadata: { name: 'web-1', namespace: 'shop', labels: { app: 'web' } },
  spec: { nodeName: 'n1', containers: [{ name: 'c', ports: [{ name: 'http', containerPort: 80 }] }, { name: 'log' }] },
  status: { phase: 'Running', podIP: '10.1.0.5' },
};
const node = {
  metadata: { name: 'n1', labels: { zone: 'a' } },
  status: {
    addresses: [{ type: 'InternalIP', address: '192.0.2.1' }],
    daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } },
  },
};
const service = { metadata: { name: 'web', namespace: 'shop' }, spec: { ports: [{ name: 'http', port: 80 }] } };
const slice = {
  metadata: { name: 'web-x', namespace: 'shop' },
  endpoints: [
    { addresses: ['10.1.0.5'], targetRef: { kind: 'Pod', namespace: 'shop', name: 'web-1' } },
    { addresses: ['10.1.7.7'], targetRef: { kind: 'Pod', namespace: 'shop', name: 'of-another-node' } },
    { addresses: ['192.0.2.9'] },
  ],
  ports: [{ name: 'http', port: 80 }],
};
const ingress = {
  metadata: { name: 'shop', namespace: 'shop', labels: { public: 'yes' } },
  spec: {
    tls: [{ hosts: ['shop.example'] }],
    rules: [{ host: 'shop.example', http: { paths: [{ path: '/a' }, {}] } }, { host: 'old.example' }],
  },
};
const files: Record<string, string> = {
  'a.yaml': '[{ targets: ["192.0.2.3:1"], labels: { team: a } }]',
  'b.json': '{}',
};

async function find(kind: 'scrapeConfigs' | 'probes', spec: string, isBeyond = true): Promise<DiscoveredScrapeTargets> {
  const object = { metadata: { name: 'x', namespace: 'shop' }, spec: parse(spec) as object };
  const read = ({ name }: { name: string }) =>
    Promise.resolve(name === 'list' ? new Map(Object.entries(files)) : undefined);
  const readTargets = await readScrapeTargetFiles(
    kind === 'scrapeConfigs' ? [object] : [],
    read,
    (text) => parse(text) as unknown,
  );
  return discoverScrapeTargets({
    pods: [pod],
    services: [service],
    slices: () => [slice],
    nodes: [node],
    serviceMonitors: [],
    podMonitors: [],
    scrapeConfigs: [],
    probes: [],
    readTargets,
    [kind]: [object],
    beyond: isBeyond ? { ingresses: [ingress] } : undefined,
  } as unknown as TargetDiscoveryInputs);
}

const urls = ({ targets }: DiscoveredScrapeTargets): string[] => targets.map(({ url }) => url);

for (const [role, here, beyond] of [
  ['Pod', ['http://10.1.0.5:80/metrics', 'http://10.1.0.5/metrics'], []],
  ['Endpoints', ['http://10.1.0.5:80/metrics'], ['http://192.0.2.9:80/metrics']],
  ['EndpointSlice', ['http://10.1.0.5:80/metrics'], ['http://192.0.2.9:80/metrics']],
  ['Service', [], ['http://web.shop.svc:80/metrics']],
  ['Node', [], ['http://192.0.2.1:10250/metrics']],
  ['Ingress', [], ['http://shop.example/metrics', 'http://shop.example/metrics', 'http://old.example/metrics']],
] as const)
  test(`kubernetesSDConfigs with the role ${role} gives each node its own Pods, and all other targets to one node`, async (t) => {
    const spec = `kubernetesSDConfigs: [{ role: ${role} }]`;
    t.deepEqual(urls(await find('scrapeConfigs', spec, false)), [...here]);
    t.deepEqual(urls(await find('scrapeConfigs', spec)), [...here, ...beyond]);
    const elsewhere = `kubernetesSDConfigs: [{ role: ${role}, namespaces: { names: [other] }, selectors: [{ role: ${role}, label: a=b }] }]`;
    t.deepEqual(urls(await find('scrapeConfigs', elsewhere)), []);
  });

test("a ScrapeConfig's static and file targets get Prometheus' labels", async (t) => {
  const { targets, dropped } = await find(
    'scrapeConfigs',
    `
jobName: db
scheme: HTTPS
metricsPath: /federate
params: { 'match[]': ['{job="a"}', '{job="b"}'] }
scrapeInterval: 1m
staticConfigs: [{ targets: ['db.example:9187'], labels: { team: a } }]
fileSDConfigs: [{ files: [/etc/prometheus/configmaps/list/*.yaml] }]
`,
  );
  t.deepEqual(dropped, []);
  t.like(targets[0], {
    pool: 'scrapeConfig/shop/x',
    intervalMs: 60_000,
    outside: {},
    url: 'https://db.example:9187/federate?match%5B%5D=%7Bjob%3D%22a%22%7D&match%5B%5D=%7Bjob%3D%22b%22%7D',
  });
  t.deepEqual(targets[0]?.labels, { job: 'db', instance: 'db.example:9187', team: 'a' });
  t.like(targets[1], { labels: { instance: '192.0.2.3:1', team: 'a' } });
});

test("a ScrapeConfig's HTTP and DNS discoveries are passed to the telemetry process with their credentials", async (t) => {
  const { discoveries } = await find(
    'scrapeConfigs',
    `
httpSDConfigs: [{ url: 'http://list.shop.svc/targets', refreshInterval: 10s, basicAuth: { password: { name: s, key: k } } }]
dnsSDConfigs: [{ names: [db.example], type: A, port: 9187 }]
authorization: { credentials: { name: s, key: token } }
`,
  );
  t.like(discoveries[0], { type: 'http', url: 'http://list.shop.svc/targets', refreshMs: 10_000 });
  t.like(discoveries[0]?.wants?.credentials, { type: 'Basic' });
  t.like(discoveries[0]?.targetsWant?.credentials, { type: 'Bearer' });
  t.like(discoveries[1], { type: 'dns', names: ['db.example'], record: 'A', port: 9187 });
});

for (const [spec, want] of [
  ['consulSDConfigs: [{ server: a }]', /^consulSDConfigs is not supported; use staticConfigs/],
  ['kubernetesSDConfigs: [{ role: Pods }]', /^kubernetesSDConfigs\[0\]: role is 'Pods'; it must be Pod,/],
  ['kubernetesSDConfigs: [{ role: Pod, apiServer: a }]', /^kubernetesSDConfigs\[0\]: apiServer names another cluster/],
  ['dnsSDConfigs: [{ names: [a], type: A }]', /^dnsSDConfigs\[0\]: port is missing/],
  ['httpSDConfigs: [{ url: "ftp://a" }]', /^httpSDConfigs\[0\]: url must be an address/],
  [
    'fileSDConfigs: [{ files: [/etc/passwd.json] }]',
    /^fileSDConfigs\[0\]: files has '\/etc\/passwd.json'; it must be a key/,
  ],
  ['fileSDConfigs: [{ files: [/etc/prometheus/configmaps/no/a.json] }]', /no ConfigMap shop\/no with the key 'a.json'/],
  ['fileSDConfigs: [{ files: [/etc/prometheus/configmaps/list/b.json] }]', /'b.json' of ConfigMap .* must be a list/],
  ['staticConfigs: [{ targets: ["a:1", "b:1"] }]\ntargetLimit: 1', /2 targets, more than targetLimit 1/],
  ['staticConfigs: [{ targets: ["http://a:1/metrics"] }]', /is no address; it must be HOST:PORT, without http/],
  ['relabelings: [{ regex: "(", targetLabel: a }]', /^relabelings\[0\]\.regex is '\(': missing/],
  ['metricRelabelings: [{ regex: "a" }]', /^metricRelabelings\[0\]\.targetLabel is missing; the action replace/],
  ['metricRelabelings: [{ action: HashMod, targetLabel: a }]', /^metricRelabelings\[0\]\.modulus is missing/],
] as const)
  test(`an invalid ScrapeConfig yields no targets and reports why: ${spec}`, async (t) => {
    const { targets, dropped } = await find('scrapeConfigs', spec);
    t.deepEqual(targets, []);
    t.regex(dropped[0]?.why ?? '', want);
    t.is(dropped[0]?.mistake, 'endpoint');
  });

test('a Probe with static targets scrapes its prober for each target', async (t) => {
  const { targets } = await find(
    'probes',
    `
jobName: web
module: http_2xx
prober: { url: 'blackbox.monitoring.svc:9115' }
targets:
  staticConfig:
    static: ['https://shop.example/x?y=1']
    labels: { team: a }
    relabelingConfigs: [{ sourceLabels: [__param_target], regex: 'https://([^/]+).*', targetLabel: host }]
`,
  );
  t.is(
    targets[0]?.url,
    'http://blackbox.monitoring.svc:9115/probe?module=http_2xx&target=https%3A%2F%2Fshop.example%2Fx%3Fy%3D1',
  );
  const labels = {
    job: 'web',
    instance: 'https://shop.example/x?y=1',
    namespace: 'shop',
    team: 'a',
    host: 'shop.example',
  };
  t.deepEqual(targets[0]?.labels, labels);
});

test('a Probe with an Ingress selector scrapes its prober for each Ingress URL, from one node only', async (t) => {
  const spec = 'prober: { url: "b:1" }\ntargets: { ingress: { selector: { matchLabels: { public: "yes" } } } }';
  const { targets } = await find('probes', spec);
  t.deepEqual(
    targets.map(({ labels }) => labels['instance']),
    ['https://shop.example/a', 'https://shop.example/', 'http://old.example/'],
  );
  t.like(targets[0]?.labels, { ingress: 'shop', namespace: 'shop', job: 'probe/shop/x' });
  t.deepEqual((await find('probes', spec.replace('yes', 'no'))).targets, []);
  t.deepEqual((await find('probes', spec, false)).targets, [], 'one node asks for all');
});

for (const [spec, want] of [
  ['prober: { url: "http://b:1" }\ntargets: { ingress: {} }', /^prober.url is 'http:\/\/b:1'; it must be HOST:PORT/],
  ['prober: { url: "b:1" }', /^targets is empty; it needs staticConfig or ingress/],
] as const)
  test(`an invalid Probe is dropped with the reason: ${spec}`, async (t) => {
    t.regex((await find('probes', spec)).dropped[0]?.why ?? '', want);
  });
