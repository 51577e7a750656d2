/**
 * Tests of the object history: the cluster's state at any moment of the last day, and the differences between two
 * moments.
 */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import { formatClusterChanges } from '#src/cli/commands/diagnosis/changes.ts';
import type { HistoryDiffResponse } from '#src/dashboard/answers.ts';
import { createDashboard } from '#src/dashboard/dashboard.ts';
import { diffObjectFields, createObjectHistory } from '#src/dashboard/past/past.ts';
import { createHistoryRecorder } from '#src/dashboard/past/recorder.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createObjectHistorySubsystem, openObjectHistory } from '#src/telemetry/objects/objects.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import type { TelemetrySubsystem } from '#src/telemetry/telemetry.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** Creates an API server with the real components between its store and the history file. */
async function fixture(t: ExecutionContext) {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-past-'));
  let part: TelemetrySubsystem | undefined;
  let record = (): Promise<void> => Promise.resolve();
  let open = (): void => undefined;
  const f = await serverFixture(({ registry, clock, log, replica: { reader } }) => {
    open = () => {
      part = createObjectHistorySubsystem({
        directory,
        nodeName: 'n1',
        version: 'v1',
        settings: { maxSizeMb: 16, maxAgeHours: 24 },
        clock,
        log,
        askNode: async () => await record(),
        askPart: () => Promise.reject(new Error('no other part is asked')),
        askOthers: () => Promise.resolve({ answers: [], away: [] }),
      }) as TelemetrySubsystem;
    };
    open();
    const ask = async (question: string, body: unknown): Promise<unknown> =>
      JSON.parse(JSON.stringify((await part?.questions[question]?.(body)) ?? null)) as unknown;
    const view = () => reader.local();
    const recorder = createHistoryRecorder({ clock, log, ask, view, moments: () => [] });
    record = () => recorder.record();
    return {
      extraRoutes: createDashboard({
        registry,
        random: createSimRandom(createPrng(2)),
        files: undefined,
        past: createObjectHistory({
          registry,
          clock,
          view,
          nodeName: 'n1',
          servers: () => ['n1'],
          askAll: (question, body) =>
            ask(question, body).then(
              (answer) => ({ answers: [{ node: 'n1', answer }], away: [] }),
              (error: unknown) => ({ answers: [], away: [{ why: String(error) }] }),
            ),
        }),
        sessions: undefined as never,
        objects: undefined as never,
        network: undefined as never,
        storage: undefined as never,
        moments: undefined as never,
        diagnose: undefined as never,
        doors: undefined as never,
        find: undefined as never,
        namespaces: undefined as never,
        members: undefined as never,
      }),
    };
  });
  t.teardown(async () => {
    await part?.close();
    rmSync(directory, { recursive: true });
  });
  const changed = async (query: Record<string, string>, client?: object): Promise<HistoryDiffResponse> => {
    const url = `/ui/api/changed?${new URLSearchParams(query).toString()}`;
    return (await f.ask({ url, ...(client !== undefined && { client: client as never }) })).json as HistoryDiffResponse;
  };
  return {
    ...f,
    changed,
    size: () => statSync(join(directory, 'objects.db-wal')).size,
    record: async () => await f.run(record()),
    pass: async (ms: number) => await f.run(new Promise<void>((resolve) => f.clock.after(ms, resolve))),
    at: () => new Date(f.clock.wallMs()).toISOString(),
    was: async (query: Record<string, string>) =>
      await f.ask({ url: `/ui/api/then?${new URLSearchParams(query).toString()}` }),
    async restart() {
      await part?.close();
      open();
    },
  };
}

const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };
const SECRETS = { group: '', version: 'v1', resource: 'secrets' };
const place = { namespace: 'default' };
const map = (name: string, data: Record<string, string>) => ({ metadata: { name, ...place }, data });

const shortly = ({ changed }: HistoryDiffResponse): string[] =>
  changed.map(({ kind, name, what, fields }) =>
    [kind, name, what, ...fields.map(({ path, from, to }) => `${path}: ${from} → ${to}`)].join(' '),
  );

test('the object history returns the objects at any moment, also after a restart, and the changes between two moments', async (t) => {
  const f = await fixture(t);
  await f.record();
  await f.run(f.admin.create(CONFIG_MAPS, map('stays', { a: '1' }), {}));
  await f.run(f.admin.create(CONFIG_MAPS, map('colours', { sky: 'blue' }), {}));
  await f.run(f.admin.create(CONFIG_MAPS, map('goes', {}), {}));
  await f.record();
  await f.pass(HOUR_MS);
  const first = f.at();
  await f.pass(MINUTE_MS);
  const patch = (sky: string) =>
    f.run(f.admin.patch(CONFIG_MAPS, 'colours', { type: 'merge', body: { data: { sky } } } as never, place as never));
  await patch('red');
  await f.run(f.admin.delete(CONFIG_MAPS, 'goes', place));
  await f.record();
  await f.pass(HOUR_MS);
  const second = f.at();
  await f.restart();
  await f.pass(MINUTE_MS);
  await patch('green');
  await f.run(f.admin.create(CONFIG_MAPS, map('comes', {}), {}));
  // The history also includes a write made just now.
  t.deepEqual(shortly(await f.changed({ since: second })), [
    'ConfigMap comes made',
    'ConfigMap colours changed data.sky: red → green',
  ]);
  t.deepEqual(shortly(await f.changed({ since: first, until: second })), [
    'ConfigMap goes deleted',
    'ConfigMap colours changed data.sky: blue → red',
  ]);
  t.deepEqual(shortly(await f.changed({ since: first })), [
    'ConfigMap comes made',
    'ConfigMap colours changed data.sky: blue → green',
    'ConfigMap goes deleted',
  ]);
  const names = async (at: string): Promise<string[]> => {
    const table = (await f.was({ at, ...CONFIG_MAPS, ...place })).json as { rows: { cells: unknown[] }[] };
    return table.rows.map(({ cells }) => String(cells[0])).filter((name) => !name.startsWith('kube-'));
  };
  t.deepEqual(await names(first), ['colours', 'goes', 'stays']);
  t.deepEqual(await names(second), ['colours', 'stays']);
  const one = await f.was({ at: first, ...CONFIG_MAPS, ...place, name: 'colours' });
  t.like(one.json, { kind: 'ConfigMap', data: { sky: 'blue' } });
  t.is((await f.was({ at: second, ...CONFIG_MAPS, ...place, name: 'goes' })).status, 404);
});

test('the object history stores no Secret values, only which keys changed', async (t) => {
  const f = await fixture(t);
  await f.record();
  const data = { user: btoa('ann'), password: btoa('first-word') };
  await f.run(f.admin.create(SECRETS, { metadata: { name: 'db', ...place }, data } as never, {}));
  await f.record();
  await f.pass(MINUTE_MS);
  const since = f.at();
  await f.pass(MINUTE_MS);
  const body = { data: { password: btoa('other-word') } };
  await f.run(f.admin.patch(SECRETS, 'db', { type: 'merge', body } as never, place as never));
  const answer = await f.changed({ since });
  t.deepEqual(shortly(answer), ['Secret db changed data.password: undefined → undefined']);
  const { text } = await f.was({ at: since, ...SECRETS, ...place, name: 'db' });
  t.true(text.includes('password'));
  for (const word of ['first-word', 'other-word']) t.false((JSON.stringify(answer) + text).includes(btoa(word)));
});

test('users see the history only of objects that they may list now, and invalid queries are rejected with a reason', async (t) => {
  const f = await fixture(t);
  await f.record();
  const since = f.at();
  await f.pass(MINUTE_MS);
  await f.run(f.admin.create(CONFIG_MAPS, map('notes', {}), {}));
  const ann = { commonName: 'ann', organizations: [] };
  t.deepEqual(shortly(await f.changed({ since }, ann)), []);
  t.is(shortly(await f.changed({ since })).length, 1);
  const query = new URLSearchParams({ at: since, ...CONFIG_MAPS }).toString();
  t.is((await f.ask({ url: `/ui/api/then?${query}`, client: ann })).status, 403);
  const wrong = await f.ask({ url: '/ui/api/changed?since=yesterday' });
  t.is(wrong.status, 400);
  t.regex(wrong.text, /since is 'yesterday'; it must be a duration such as/);
  // States from before the start of the history are unavailable. Changes are reported from the start of the history on.
  const early = await f.ask({ url: '/ui/api/changed?since=2001-01-01T00:00:00Z&until=2001-01-02T00:00:00Z' });
  t.is(early.status, 410);
  t.regex(early.text, /history starts at/);
  const whole = await f.changed({ since: '2001-01-01T00:00:00Z' });
  t.like(whole, { isShort: true, fromMs: whole.sinceMs });
  t.regex(
    formatClusterChanges(whole, true),
    /ConfigMap default\/notes is new\n(.*\n)*since .*: the history starts there$/,
  );
  t.notRegex(formatClusterChanges(await f.changed({ since }), true), /the history starts there/);
});

test('heartbeats, Leases and Events do not count as changes, so an idle cluster writes nothing to the object history', async (t) => {
  const f = await fixture(t);
  const nodes = { group: '', version: 'v1', resource: 'nodes' };
  const beat = (lastHeartbeatTime: string) => ({
    status: { conditions: [{ type: 'Ready', status: 'True', lastHeartbeatTime }] },
  });
  await f.run(f.admin.create(nodes, { metadata: { name: 'n1' }, ...beat('2026-01-01T00:00:00Z') } as never, {}));
  await f.record();
  const size = f.size();
  const leases = { group: 'coordination.k8s.io', version: 'v1', resource: 'leases' };
  for (let round = 1; round < 10; round += 1) {
    await f.run(f.admin.create(leases, { metadata: { name: `l${round}`, ...place }, spec: {} } as never, {}));
    const body = beat(`2026-01-01T00:0${round}:00Z`);
    await f.run(f.admin.patch(nodes, 'n1', { type: 'merge', body } as never, { subresource: 'status' } as never));
    await f.record();
  }
  t.is(f.size(), size);
});

test('the object history file stays within its size and age limits, and reports from when it is complete', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-past-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  let nowMs = 1_000_000;
  const limits = { bytesMax: 400_000, ageMsMax: HOUR_MS, now: () => steadyAt(nowMs) };
  const history = openObjectHistory(join(directory, 'objects.db'), limits);
  t.teardown(() => history.close());
  history.begin({ sinceMs: nowMs, revision: 0 });
  const random = createSimRandom(createPrng(4));
  const all = { from: '/', to: '0' };
  for (let revision = 1; revision <= 2_000; revision += 1) {
    nowMs += 1_000;
    const text = JSON.stringify({ noise: random.bytes(250).toHex() });
    const changes = [{ revision, atMs: nowMs, key: `/${revision % 50}`, was: { text } }];
    history.add({ changes, through: { revision, atMs: nowMs } });
    if (revision % 50 === 0) history.tidy();
  }
  const sinceMs = history.reach()?.sinceMs ?? 0;
  t.true(sinceMs > 1_000_000 && sinceMs < nowMs - 100_000, String(sinceMs));
  t.throws(() => history.at({ atMs: sinceMs - 1, ...all }), { message: /not kept here/ });
  t.is(history.at({ atMs: sinceMs, ...all }).changed.length, 50);
  nowMs += 2 * HOUR_MS;
  history.tidy();
  t.is(history.at({ atMs: nowMs, ...all }).changed.length, 0);
  t.is(history.reach()?.sinceMs, nowMs - HOUR_MS);
});

test('diffObjectFields names changed fields by their YAML path, and list items by their name', (t) => {
  const pod = (image: string, phase: string, env: object[] = []) =>
    ({ kind: 'Pod', spec: { containers: [{ name: 'web', image, env }] }, status: { phase } }) as never;
  t.deepEqual(diffObjectFields(pod('a:1', 'Pending'), pod('a:2', 'Running', [{ name: 'A', value: '1' }])), {
    fields: [
      { path: 'spec.containers[web].image', from: 'a:1', to: 'a:2' },
      { path: 'spec.containers[web].env[A]', to: '{"name":"A","value":"1"}' },
    ],
    more: 0,
    isStatus: false,
  });
  t.like(diffObjectFields(pod('a:1', 'Pending'), pod('a:1', 'Running')), { isStatus: true });
});

test('when the store compacts changes that were not yet recorded, the object history restarts and reports its new start', async (t) => {
  const f = await fixture(t);
  await f.record();
  const early = f.at();
  await f.run(f.admin.create(CONFIG_MAPS, map('notes', { a: '1' }), {}));
  await f.record();
  await f.run(f.admin.create(CONFIG_MAPS, map('unseen', {}), {}));
  // This simulates a node that was offline for a long time.
  f.replica.compact(f.replica.store.revision);
  await f.pass(MINUTE_MS);
  await f.record();
  const late = f.at();
  const whole = await f.changed({ since: early });
  t.true(whole.fromMs > Date.parse(early));
  t.deepEqual(shortly(whole), []);
  await f.pass(MINUTE_MS);
  await f.run(f.admin.delete(CONFIG_MAPS, 'notes', place));
  t.deepEqual(shortly(await f.changed({ since: late })), ['ConfigMap notes deleted']);
});

test('an object history file of format 1 opens with all its data', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-past-'));
  const path = join(directory, 'objects.db');
  writeFileSync(path, gunzipSync(readFileSync(new URL('../fixtures/objects/format-1.db.gz', import.meta.url))));
  const sinceMs = Date.UTC(2026, 11, 22, 9);
  const history = openObjectHistory(path, {
    bytesMax: 1 << 30,
    ageMsMax: HOUR_MS,
    now: () => steadyAt(sinceMs + MINUTE_MS),
  });
  t.teardown(() => {
    history.close();
    rmSync(directory, { recursive: true });
  });
  t.deepEqual(history.reach(), { sinceMs, revision: 20 });
  const all = { from: '/registry/', to: '/registry0' };
  const { changed } = history.at({ atMs: sinceMs, ...all });
  const was = new Map(changed.map((one) => [one.key.split('/').at(-1), one.was]));
  t.deepEqual(was.get('sealed'), { text: null, unkept: 'encrypted' });
  t.deepEqual(was.get('web-1'), { text: null });
  t.deepEqual(was.get('db')?.entries, ['password']);
  t.regex(was.get('notes')?.text ?? '', /"colour":"blü"/);
  t.is(
    history.between({ fromMs: sinceMs + 2_000, untilMs: sinceMs + HOUR_MS, ranges: [all], max: 9 }).changed.length,
    2,
  );
});

test('a permission in a namespace does not reveal the history of an earlier namespace with the same name', async (t) => {
  const f = await fixture(t);
  const namespaces = { group: '', version: 'v1', resource: 'namespaces' };
  const team = { namespace: 'team' };
  const create = (name: string) => f.run(f.admin.create(CONFIG_MAPS, { metadata: { name, ...team } }, {}));
  await f.record();
  await f.run(f.admin.create(namespaces, { metadata: { name: 'team' } }, {}));
  for (const name of ['bank', 'both']) await create(name);
  await f.record();
  await f.pass(MINUTE_MS);
  const at = f.at();
  await f.pass(MINUTE_MS);
  for (const name of ['bank', 'both']) await f.run(f.admin.delete(CONFIG_MAPS, name, team));
  await f.run(f.admin.delete(namespaces, 'team', {}));
  const finalize = { type: 'merge', body: { spec: { finalizers: null } } } as const;
  await f.run(f.admin.patch(namespaces, 'team', finalize, { subresource: 'finalize' }));
  await f.run(f.admin.create(namespaces, { metadata: { name: 'team' } }, {}));
  await create('both');
  const group = 'rbac.authorization.k8s.io';
  const version = 'v1';
  const metadata = { name: 'view', ...team };
  const rules = [{ apiGroups: [''], resources: ['configmaps'], verbs: ['list'] }];
  await f.run(f.admin.create({ group, version, resource: 'roles' }, { metadata, rules } as never, {}));
  const binding = {
    roleRef: { apiGroup: group, kind: 'Role', name: 'view' },
    subjects: [{ kind: 'User', name: 'ann' }],
  };
  await f.run(f.admin.create({ group, version, resource: 'rolebindings' }, { metadata, ...binding } as never, {}));
  await f.record();

  const client = { commonName: 'ann', organizations: [] };
  const url = `/ui/api/then?${new URLSearchParams({ at, ...CONFIG_MAPS, ...team }).toString()}`;
  t.is((await f.ask({ url: `${url}&name=bank`, client })).status, 404);
  t.notRegex((await f.ask({ url, client })).text, /bank|both/);
  t.deepEqual(shortly(await f.changed({ since: at }, client)), ['ConfigMap both made']);
  t.is((await f.ask({ url: `${url}&name=bank` })).status, 200, 'a right in the whole cluster does');
});

test('recording the deletion of large objects releases the event loop after each of them', async (t) => {
  const f = await fixture(t);
  const names = ['a', 'b', 'c', 'd', 'e'];
  const data = { release: 'QUJD'.repeat(100_000) };
  for (const name of names) await f.run(f.admin.create(SECRETS, map(name, data), {}));
  await f.record();
  for (const name of names) await f.run(f.admin.delete(SECRETS, name, place));
  await f.pass(1000);
  let yields = 0;
  const soon = f.clock.soon.bind(f.clock);
  f.clock.soon = (fire) => {
    yields += 1;
    soon(fire);
  };
  await f.record();
  t.true(yields >= names.length, `${yields} pauses`);
});
