/** Tests of the cluster state that a node sends to its telemetry process. The API is real; the process is a fake. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import { parseYamlBody } from '#src/server/apiserver/body.ts';
import { createServerCache } from '#src/client/cache.ts';
import { CLUSTER_SETTINGS_RESOURCE } from '#src/client/cluster-settings.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { followClusterForTelemetry } from '#src/telemetry/cluster/follow.ts';
import type { TelemetryClusterView } from '#src/telemetry/cluster/watch.ts';
import type { KubeStateObjectChange } from '#src/telemetry/kube-state/kube-state.ts';
import { OBJECTS } from '../../../.build/generators/settings-kind.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const core = (resource: string) => ({ group: '', version: 'v1', resource });

async function lab() {
  const plane = await controlPlane();
  const { admin, clock, log, registry, run } = plane;
  plane.replica.setTerm(1);
  const random = createSimRandom(createPrng(3));
  const views: TelemetryClusterView[] = [];
  const objects = new Map<string, KubeObject>();
  const process = { isBusy: false, wantsAll: false, changes: 0 };
  let handle: (term: number | undefined) => void = () => undefined;
  const follower = followClusterForTelemetry({
    clock,
    log,
    random,
    nodeName: 'n1',
    cache: createServerCache({ client: admin, clock, log, random }),
    client: registry.clientFor({ user: 'system:telemetry', groups: ['system:authenticated'] }),
    onLeadership(given) {
      handle = given;
      return () => undefined;
    },
    readSettings: (text) => parseYamlBody(new TextEncoder().encode(text)).value,
    ask(question, body) {
      if (process.isBusy) return Promise.reject(new KontikiError('TELEMETRY_BUSY', 'too many questions wait', 'later'));
      if (question === 'metrics.use') views.push(body as TelemetryClusterView);
      else {
        const { isFirst, changes } = body as { isFirst: boolean; changes: KubeStateObjectChange[] };
        if (isFirst) objects.clear();
        process.changes += changes.length;
        for (const { resource, key, object } of changes)
          if (object === undefined) objects.delete(`${resource}/${key}`);
          else objects.set(`${resource}/${key}`, object);
      }
      const wantsAll = question === 'metrics.state' && process.wantsAll;
      if (wantsAll) process.wantsAll = false;
      return Promise.resolve({ wantsAll });
    },
  });
  follower.start();
  await plane.pass(500);
  const settings = (text: string) =>
    run(
      admin.create<KubeObject>(core('configmaps'), {
        apiVersion: 'v1',
        kind: 'ConfigMap',
        metadata: { name: 'telemetry', namespace: 'kube-system' },
        data: { 'telemetry.yaml': text },
      } as KubeObject),
    );
  return { ...plane, views, objects, process, follower, lead: (term: number | undefined) => handle(term), settings };
}

test("only the leader's telemetry process receives all objects, followed by their changes", async (t) => {
  const c = await lab();
  const create = (name: string) =>
    c.run(
      c.admin.create<KubeObject>(core('pods'), {
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, namespace: 'default', annotations: { long: 'text' } },
        spec: { containers: [{ name: 'c', image: 'i' }] },
      } as KubeObject),
    );
  await create('a');
  const login = { metadata: { name: 'login' }, type: 'Opaque', stringData: { key: 'geheim' } };
  await c.run(c.admin.create(core('secrets'), login as never, { namespace: 'default' }));
  await c.pass(3000);
  t.is(c.objects.size, 0);
  c.lead(1);
  await c.pass(3000);
  t.true(c.objects.has('pods/default/a'));
  t.true(c.objects.has('namespaces/default'));
  t.is(c.objects.get('pods/default/a')?.metadata?.annotations, undefined);
  const secret = c.objects.get('secrets/default/login');
  t.deepEqual(
    [Object.keys(secret ?? {}), secret?.metadata?.name],
    [['metadata', 'type'], 'login'],
    'without its values',
  );
  t.is(typeof secret?.metadata?.creationTimestamp, 'string');
  await create('b');
  await c.run(c.admin.delete(core('pods'), 'a', { namespace: 'default', gracePeriodSeconds: 0 }));
  await c.pass(3000);
  t.deepEqual(
    [...c.objects.keys()].filter((key) => key.startsWith('pods/')),
    ['pods/default/b'],
  );
  c.objects.clear();
  c.follower.again();
  await c.pass(3000);
  t.true(c.objects.has('pods/default/b'), 'a process that starts again is told all');
});

test('objects that a busy telemetry process rejects are sent again later in their current state', async (t) => {
  const c = await lab();
  const of = (name: string, color: string): KubeObject =>
    ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels: { color } } }) as KubeObject;
  c.process.isBusy = true;
  c.lead(1);
  const created = await c.run(c.admin.create<KubeObject>(core('namespaces'), of('a', 'red')));
  await c.run(c.admin.create<KubeObject>(core('namespaces'), of('b', 'red')));
  await c.pass(5000);
  t.is(c.objects.size, 0);
  await c.run(c.admin.update(core('namespaces'), { ...created, metadata: { ...created.metadata, labels: {} } }));
  c.process.isBusy = false;
  await c.pass(3000);
  t.deepEqual(c.objects.get('namespaces/a')?.metadata?.labels?.['color'], undefined);
  t.is(c.objects.get('namespaces/b')?.metadata?.labels?.['color'], 'red');
  t.true(c.objects.has('namespaces/default'), 'the first message counts as the first when it comes later');
  c.process.isBusy = true;
  await c.run(c.admin.create<KubeObject>(core('namespaces'), of('c', 'blue')));
  await c.pass(5000);
  c.process.isBusy = false;
  await c.pass(3000);
  t.is(c.objects.get('namespaces/c')?.metadata?.labels?.['color'], 'blue');
  t.true(c.objects.has('namespaces/b'), 'nothing is forgotten');
});

test('while many objects keep changing, the telemetry process gets few of their states, and always the last', async (t) => {
  const c = await lab();
  const names = Array.from({ length: 250 }, (_, at) => `m${at}`);
  const place = { resource: core('configmaps'), namespace: 'default' };
  const writeAll = (verb: 'create' | 'update', round: number) =>
    c.run(
      c.admin.batch(
        names.map((name) => ({ verb, ...place, name, object: { metadata: { name, finalizers: [`a.b/r${round}`] } } })),
      ),
    );
  c.lead(1);
  await writeAll('create', 0);
  for (let round = 1; round <= 10; round += 1) {
    await c.pass(1100);
    await writeAll('update', round);
  }
  c.process.wantsAll = true;
  await c.pass(6000);
  t.true(c.process.changes < 5 * names.length, `${c.process.changes} changes were sent`);
  for (const name of names) t.deepEqual(c.objects.get(`configmaps/default/${name}`)?.metadata?.finalizers, ['a.b/r10']);

  c.objects.clear();
  c.process.wantsAll = true;
  await c.pass(8000);
  t.true(c.objects.size > names.length, 'a request for all objects is followed once the changes have ended');
});

test("telemetry settings reach the process with Secret values resolved, and rules reach only the leader's process", async (t) => {
  const c = await lab();
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'mail', namespace: 'kube-system' } };
  await c.run(c.admin.create<KubeObject>(core('secrets'), { ...secret, stringData: { key: 'geheim' } } as KubeObject));
  await c.pass(11_000);
  t.deepEqual(c.views.at(-1), { targets: [], dropped: [], settings: {} });
  await c.settings(`
alerts:
  - { mail: [a@example.org], from: b@example.org, server: 'smtp://mail.example.org', password: { secret: mail, key: key } }
  - { webhook: 'http://hooks.default:8080/x' }
  - { alertmanager: 'http://alertmanager-operated.default:9093' }
  - { alertmanager: 'http://alertmanager.default.svc/am', match: { a: b } }
  - { alertmanager: 'http://starting.default:9093' }
`);
  const headless = {
    metadata: { name: 'alertmanager-operated' },
    spec: { clusterIP: 'None', ports: [{ port: 9093 }] },
  };
  await c.run(c.admin.create<KubeObject>(core('services'), headless as KubeObject, { namespace: 'default' }));
  const slice = {
    metadata: { name: 'x', labels: { 'kubernetes.io/service-name': 'alertmanager-operated' } },
    addressType: 'IPv4',
    endpoints: ['10.1.0.9', '10.1.0.8'].map((ip) => ({ addresses: [ip] })),
    ports: [],
  };
  const slices = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };
  await c.run(c.admin.create<KubeObject>(slices, slice as unknown as KubeObject, { namespace: 'default' }));
  for (const [name, clusterIP, isReady] of [
    ['alertmanager', '10.96.7.8', true],
    ['starting', '10.96.7.9', false],
  ] as const) {
    const ports = [{ name: 'web', port: name === 'starting' ? 9093 : 80 }];
    await c.run(
      c.admin.create<KubeObject>(core('services'), { metadata: { name }, spec: { clusterIP, ports } } as KubeObject, {
        namespace: 'default',
      }),
    );
    const endpoints = [
      { addresses: ['10.1.0.7'], conditions: { ready: isReady } },
      { addresses: ['10.1.0.6'], conditions: { ready: false } },
      { addresses: ['10.1.0.5'], conditions: { ready: isReady } },
    ];
    const behind = {
      metadata: { name, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      endpoints,
      ports: [
        { name: 'cluster', port: 9094 },
        { name: 'web', port: 9093 },
      ],
    };
    await c.run(c.admin.create<KubeObject>(slices, behind as unknown as KubeObject, { namespace: 'default' }));
  }
  const service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'hooks', namespace: 'default' },
    spec: { clusterIP: '10.96.7.7', ports: [{ port: 8080 }] },
  };
  await c.run(c.admin.create<KubeObject>(core('services'), service as KubeObject));
  c.lead(1);
  await c.pass(11_000);
  const { settings, rules } = c.views.at(-1) ?? {};
  t.like(settings?.alerts?.[0], { password: 'geheim' });
  t.like(settings?.alerts?.[1], { webhook: 'http://10.96.7.7:8080/x' });
  // Alerts go to each ready Alertmanager endpoint, or to the Service while none is ready.
  t.deepEqual(settings?.alerts?.slice(2), [
    { alertmanager: 'http://10.1.0.8:9093/' },
    { alertmanager: 'http://10.1.0.9:9093/' },
    { alertmanager: 'http://10.1.0.5:9093/am', match: { a: 'b' } },
    { alertmanager: 'http://10.1.0.7:9093/am', match: { a: 'b' } },
    { alertmanager: 'http://10.96.7.9:9093/' },
  ]);
  t.deepEqual(rules, []);
});

const GROUP = 'monitoring.coreos.com';
const PODMONITORS = { group: GROUP, version: 'v1', resource: 'podmonitors' };

async function definePodMonitors(c: Awaited<ReturnType<typeof lab>>): Promise<void> {
  const names = { plural: 'podmonitors', singular: 'podmonitor', kind: 'PodMonitor', listKind: 'PodMonitorList' };
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  const definition = {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `podmonitors.${GROUP}` },
    spec: { group: GROUP, names, scope: 'Namespaced', versions: [{ name: 'v1', served: true, storage: true, schema }] },
  };
  const definitions = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
  await c.run(c.admin.create<KubeObject>(definitions, definition as KubeObject));
  await c.pass(1000);
}

test("an agent receives its own Pods' scrape targets and the remote write and log settings, but no alert receivers", async (t) => {
  const c = await lab();
  const pod = (name: string, nodeName: string): KubeObject =>
    ({
      metadata: { name, annotations: { 'prometheus.io/scrape': 'true', 'prometheus.io/port': '80' } },
      spec: { nodeName, containers: [{ name: 'c', image: 'i' }] },
    }) as KubeObject;
  for (const [name, node] of [
    ['near', 'a1'],
    ['far', 'n1'],
  ] as const)
    await c.run(c.admin.create<KubeObject>(core('pods'), pod(name, node), { namespace: 'default' }));
  for (const name of ['store', 'mail', 'other'])
    await c.run(
      c.admin.create<KubeObject>(core('secrets'), { metadata: { name }, stringData: { key: `${name}!` } } as never, {
        namespace: 'kube-system',
      }),
    );
  const object = await c.settings(`
alerts: [{ webhook: 'http://x', headers: { a: { secret: mail, key: key } } }]
remoteWrite: [{ url: 'http://y', headers: { a: { secret: store, key: key } } }]
`);
  const lines = "send: [{ loki: 'http://z', headers: { a: { secret: store, key: key } } }]";
  const data = { ...(object as { data?: object }).data, 'logs.yaml': lines };
  await c.run(c.admin.update(core('configmaps'), { ...object, data } as KubeObject));
  await c.pass(2000);
  const view = (await c.run(c.follower.answerAgent('a1', 'metrics.view'))) as TelemetryClusterView;
  t.deepEqual(
    view.targets.map(({ labels }) => labels['pod']),
    ['near'],
  );
  t.deepEqual(view.settings, { remoteWrite: [{ url: 'http://y', headers: { a: 'store!' } }] });
  t.deepEqual(await c.run(c.follower.answerAgent('a1', 'logs.settings')), {
    text: lines,
    secrets: { store: { key: 'store!' } },
  });
  await t.throwsAsync(c.run(c.follower.answerAgent('a1', 'metrics.api')), { code: 'TELEMETRY_QUESTION' });
});

test("an agent cannot obtain a monitor's credentials through a mirror Pod that the monitor selects", async (t) => {
  const c = await lab();
  await definePodMonitors(c);
  const create = (resource: typeof PODMONITORS, object: object) =>
    c.run(c.admin.create<KubeObject>(resource, object, { namespace: 'default' }));
  await create(core('secrets'), { metadata: { name: 'scrape' }, stringData: { key: 'the password' } });
  const podMetricsEndpoints = [{ port: 'm', bearerTokenSecret: { name: 'scrape', key: 'key' } }];
  await create(PODMONITORS, { metadata: { name: 'all' }, spec: { selector: {}, podMetricsEndpoints } });
  const toldWith = async (metadata: { name: string; annotations?: object }, podIP: string): Promise<string> => {
    const containers = [{ name: 'c', image: 'i', ports: [{ name: 'm', containerPort: 80 }] }];
    await create(core('pods'), { metadata, spec: { nodeName: 'a1', containers } });
    const body = { status: { phase: 'Running', podIP, podIPs: [{ ip: podIP }] } };
    await c.run(
      c.admin.patch(
        core('pods'),
        metadata.name,
        { type: 'merge', body },
        { namespace: 'default', subresource: 'status' },
      ),
    );
    await c.pass(2000);
    return JSON.stringify(await c.run(c.follower.answerAgent('a1', 'metrics.view')));
  };
  const ofMirror = await toldWith({ name: 'static', annotations: { 'kubernetes.io/config.mirror': 'x' } }, '10.0.0.5');
  t.notRegex(ofMirror, /the password/);
  t.regex(ofMirror, /no credentials for its static Pods/);
  t.regex(await toldWith({ name: 'real' }, '10.0.0.6'), /the password/);
});

test('an invalid monitor endpoint is reported in an Event on its monitor, without revealing passwords', async (t) => {
  const c = await lab();
  await definePodMonitors(c);
  const endpoints = [
    { port: 'a', oauth2: { tokenUrl: 'http://x' } },
    { port: 'b', proxyUrl: 'http://bob:geheim@127.0.0.1:1' },
    { port: 'c' },
  ];
  const monitor = { metadata: { name: 'web' }, spec: { selector: {}, podMetricsEndpoints: endpoints } };
  await c.run(c.admin.create<KubeObject>(PODMONITORS, monitor as never, { namespace: 'default' }));
  const events = async (): Promise<object[]> => {
    const { items } = await c.run(
      c.admin.list<KubeObject & { message: string; count: number; involvedObject: { name: string } }>(core('events'), {
        namespace: 'default',
      }),
    );
    return items.map(({ message, count, involvedObject }) => ({ message, count, of: involvedObject.name }));
  };
  await c.pass(11_000);
  t.deepEqual(await events(), [], 'only the leader tells');
  c.lead(1);
  await c.pass(11_000);
  const told = ['endpoint 0 is not scraped: oauth2.clientId', 'endpoint 1 is not scraped: proxyUrl'];
  const found = await events();
  t.is(found.length, 2, JSON.stringify(found));
  for (const text of told) t.true(JSON.stringify(found).includes(text), text);
  t.false(JSON.stringify(found).includes('geheim'));
});

test("the telemetry process receives the Secrets of its targets' monitors, and no other Secrets", async (t) => {
  const c = await lab();
  await definePodMonitors(c);
  const place = { namespace: 'default' };
  for (const [name, token] of [
    ['metrics', 'geheim\n'],
    ['other', 'fremd'],
  ])
    await c.run(
      c.admin.create(core('secrets'), { metadata: { name }, stringData: { token } } as unknown as KubeObject, place),
    );
  const pod = { metadata: { name: 'web' }, spec: { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }] } };
  // The test's control plane assigns the Pod an IP address.
  await c.run(c.admin.create<KubeObject>(core('pods'), pod as KubeObject, place));
  const monitor = (name: string, secret: string, labels: Record<string, string>): Promise<unknown> =>
    c.run(
      c.admin.create<KubeObject>(
        PODMONITORS,
        {
          apiVersion: `${GROUP}/v1`,
          kind: 'PodMonitor',
          metadata: { name },
          spec: {
            selector: { matchLabels: labels },
            podMetricsEndpoints: [
              { portNumber: 80, authorization: { credentials: { name: secret, key: 'token' } } },
              { portNumber: 81, bearerTokenSecret: { name: 'none', key: 'token' } },
            ],
          },
        } as unknown as KubeObject,
        place,
      ),
    );
  await monitor('a', 'metrics', {});
  await monitor('b', 'other', { app: 'elsewhere' });
  await c.pass(11_000);
  const view = c.views.at(-1);
  t.deepEqual(
    view?.targets.map(({ url, access }) => [new URL(url).pathname, access?.authorization]),
    [['/metrics', 'Bearer geheim']],
  );
  t.deepEqual(view?.dropped, [
    { pool: 'podMonitor/default/a/1', why: "there is no Secret default/none with the key 'token'" },
  ]);
  t.false(JSON.stringify(view).includes('fremd'));
});

test('invalid new telemetry settings leave the previous settings in force', async (t) => {
  const c = await lab();
  const object = await c.settings('remoteWrite: [{ url: "http://x" }]');
  await c.pass(11_000);
  t.like(c.views.at(-1)?.settings, { remoteWrite: [{ url: 'http://x' }] });
  const wrong = { ...object, data: { 'telemetry.yaml': 'remoteWrite: [{ uri: "http://x" }]' } } as KubeObject;
  await c.run(c.admin.update(core('configmaps'), wrong));
  c.lead(1);
  await c.pass(11_000);
  t.like(c.views.at(-1), { rules: [], settings: { remoteWrite: [{ url: 'http://x' }] } });
});

test('telemetry settings in the cluster Settings object override the ConfigMap, and errors in them are Events on that object', async (t) => {
  const c = await lab();
  for (const one of OBJECTS) await c.run(createMissingObjects(c.admin, [one]));
  await c.settings('remoteWrite: [{ url: "http://old" }]');
  c.lead(1);
  await c.pass(11_000);
  t.like(c.views.at(-1)?.settings, { remoteWrite: [{ url: 'http://old' }] });
  const set = (url: string, more = {}): Promise<unknown> => {
    const body = { spec: { telemetry: { remoteWrite: [{ url, ...more }] } } };
    return c.run(c.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', { type: 'merge', body }));
  };
  await set('http://new');
  await c.pass(11_000);
  t.like(c.views.at(-1)?.settings, { remoteWrite: [{ url: 'http://new' }] });
  await set('http://next', { ca: { secret: 'none', key: 'k' } });
  await c.pass(12_000);
  t.like(c.views.at(-1)?.settings, { remoteWrite: [{ url: 'http://new' }] });
  const { items } = await c.run(c.admin.list<Event>(core('events')));
  t.deepEqual(
    items.map(({ reason, involvedObject: { kind, name } }) => [reason, kind, name]),
    [['InvalidSettings', 'Settings', 'cluster']],
  );
});

test('a telemetry ConfigMap with only log settings is valid', async (t) => {
  const c = await lab();
  await c.settings('');
  c.lead(1);
  await c.pass(12_000);
  t.deepEqual(c.views.at(-1)?.settings, {});
  t.deepEqual((await c.run(c.admin.list(core('events'), { namespace: 'kube-system' }))).items, []);
});

for (const [text, want] of [
  ['alerts: [{ webhook: ftp://x }]', /'alerts\[0\]\.webhook' is "ftp:\/\/x"/],
  ['alerts: [{ pager: x }]', /'alerts\[0\]' is .*; it must be a mapping with one of webhook, alertmanager, mail/],
  ['receivers: []', /'receivers' is not known; known are externalLabels/],
  ['remoteWrite: [{ url: "http://x", Keep: a }]', /'remoteWrite\[0\]\.Keep'/],
  ['alerts: [{ webhook: "https://x", headers: { a: { secret: none, key: k } } }]', /no Secret 'none' with the key 'k'/],
  ['a: [', /YAML/],
] as const)
  test(`invalid telemetry settings are ignored and reported in an Event: ${text}`, async (t) => {
    const c = await lab();
    await c.settings(text);
    c.lead(1);
    await c.pass(12_000);
    t.true(c.views.length > 0);
    t.is(c.views.at(-1)?.settings, undefined, 'the process must not take them for empty ones');
    const { items } = await c.run(
      c.admin.list<KubeObject & { message: string }>(core('events'), { namespace: 'kube-system' }),
    );
    t.regex(items.map(({ message }) => message).join(), want);
  });

test('a telemetry process that requests all objects again receives them', async (t) => {
  const c = await lab();
  c.lead(1);
  await c.pass(3000);
  t.true(c.objects.delete('namespaces/default'));
  c.process.wantsAll = true;
  await c.settings('');
  await c.pass(5000);
  t.true(c.objects.has('namespaces/default'));
});
