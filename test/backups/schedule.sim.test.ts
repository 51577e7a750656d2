/** Tests scheduled backups in a simulated cluster: which node writes them, when, and which are retained. */
import test from 'ava';
import { openBackup } from '#src/backups/format/backup.ts';
import { restorePlaceholderClaimRef } from '#src/backups/restore/set-aside.ts';
import { describeBackups } from '#src/cli/local/backups.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import { SimBackupPlace } from '#src/search/worlds/backups/place.ts';
import { Stage } from '#test/cluster/stage.ts';
import { settle } from '#test/support/virtual.ts';

const MAPS = '/api/v1/namespaces/kube-system/configmaps';
const DAY_MS = 86_400_000;

function settingsOf(text: string): object {
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'backups' }, data: { 'backups.yaml': text } };
}

class Operator {
  readonly stage: Stage;
  readonly #client: SimApiClient;

  constructor(stage: Stage) {
    this.stage = stage;
    this.#client = new SimApiClient(stage.cluster, 'operator');
  }

  async send(method: string, path: string, body?: unknown): Promise<unknown> {
    const answer = await settle(this.stage.cluster.world, this.#client.send(method, path, body));
    return answer.body;
  }

  async record(): Promise<Record<string, string>> {
    return ((await this.send('GET', `${MAPS}/backups-status`)) as { data?: Record<string, string> }).data ?? {};
  }

  async files(node: string, directory: string): Promise<string[]> {
    const disk = this.stage.cluster.node(node).directories.get(directory);
    return disk === undefined ? [] : await settle(this.stage.cluster.world, disk.list(''));
  }
}

test('the configured node writes backups on schedule, also after the leader is lost, and only the newest are retained', async (t) => {
  const stage = new Stage({ seed: 41, nodes: 3 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const writer = stage.followers[0] ?? '';
  const text = `schedule: '* * * * *'\nnode: ${writer}\ndirectory: /backups\nkeep: 2\n`;
  await operator.send('POST', MAPS, settingsOf(text));

  // The first backup is written immediately, so that configuration errors show up early.
  await stage.pass(40_000);
  const first = await operator.files(writer, '/backups');
  t.is(first.length, 1);
  const record = await operator.record();
  t.is(record['place'], `/backups/${first[0]}`);
  t.is(record['error'], undefined);
  t.true(describeBackups(record, 0).includes('backup: the schedule keeps the newest 2'));

  const disk = stage.cluster.node(writer).directories.get('/backups');
  const file = await settle(stage.cluster.world, disk!.open(first[0] ?? ''));
  const size = await settle(stage.cluster.world, file.size());
  const read = (offset: number, length: number): Promise<Uint8Array> => file.read(offset, length);
  const { header } = await settle(stage.cluster.world, openBackup({ size, read }));
  t.is(header.node, writer);

  const lost = stage.leader?.name ?? '';
  stage.cluster.crash(lost, 'power');
  await stage.pass(200_000);
  const later = await operator.files(writer, '/backups');
  t.is(later.length, 2, 'two are kept');
  t.false(later.includes(first[0] ?? ''));
  t.deepEqual(stage.cluster.violations, []);
});

test('invalid backup settings are rejected or reported and keep the good backups, and backups resume once corrected', async (t) => {
  const stage = new Stage({ seed: 42, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  await operator.send('POST', MAPS, settingsOf("schedule: '0 * * * *'\ndirectory: /backups\n"));
  await stage.pass(40_000);
  const good = await operator.record();
  t.truthy(good['goodAt']);
  const cases: [text: string, says: RegExp][] = [
    ["schedule: '0 25 * * *'\ndirectory: /backups\n", /'schedule' is "0 25 \* \* \*"/],
    [
      "schedule: '@daily'\ndirectory: backups\n",
      /'directory' is "backups"; it must be a directory as an absolute path/,
    ],
    ["schedule: '@daily'\ndirectory: /backups\nnode: n7\n", /'node' is 'n7', which is not a server/],
    ["schedule: '@daily'\ndirectory: /backups\nkeeps: 3\n", /'keeps' is not known/],
    ["schedule: '@daily'\n", /one of 'directory' and 's3' is needed/],
    [
      "schedule: '@daily'\ns3: {endpoint: 'https://s3.example', bucket: backups, accessKeyId: {secret: s, key: a}, secretAccessKey: {secret: s, key: b}}\n",
      /there is no Secret 's' with the key 'a' in kube-system/,
    ],
  ];
  for (const [text, says] of cases) {
    const { message } = (await operator.send('PUT', `${MAPS}/backups`, settingsOf(text))) as { message?: string };
    await stage.pass(20_000);
    const record = await operator.record();
    // Some errors are not detected on write, only when a backup is attempted.
    t.regex(message ?? record['error'] ?? '', says);
    t.is(record['goodAt'], good['goodAt']);
  }
  t.is((await operator.files('n1', '/backups')).length, 1);
  await operator.send('PUT', `${MAPS}/backups`, settingsOf("schedule: '@daily'\ndirectory: /backups\n"));
  await stage.pass(20_000);
  t.is((await operator.record())['error'], undefined);
  t.is((await operator.files('n1', '/backups')).length, 2);
});

test('a backup requested on demand is written even if the leader is lost', async (t) => {
  const stage = new Stage({ seed: 43, nodes: 3 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  await operator.send(
    'POST',
    MAPS,
    settingsOf(`schedule: '0 3 1 1 *'\nnode: ${stage.followers[0]}\ndirectory: /backups\n`),
  );
  await stage.pass(40_000);
  const before = await operator.record();
  t.deepEqual(await operator.send('POST', '/cluster/v1/backups', {}), { isRecorded: true });
  const lost = stage.leader?.name ?? '';
  stage.cluster.crash(lost, 'power');
  await stage.pass(30_000);
  stage.cluster.start(lost);
  await stage.pass(10_000);
  const after = await new Operator(stage).record();
  t.like(after, { asked: undefined, error: undefined });
  t.true(after['goodAt']! > before['goodAt']!);
});

test('a failed on-demand backup does not clear the report that the last backup is missing volumes', async (t) => {
  const stage = new Stage({ seed: 44, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  await operator.send('POST', MAPS, settingsOf("schedule: '0 3 1 1 *'\ndirectory: /backups\nrehearse: false\n"));
  await stage.pass(40_000);
  const data = { ...(await operator.record()), missing: 'shop/db: refused' };
  await operator.send('PUT', `${MAPS}/backups-status`, { metadata: { name: 'backups-status' }, data });
  // Restarts the node, because a leader reads the backup status only when its term begins.
  stage.cluster.crash('n1', 'power');
  stage.cluster.start('n1');
  await stage.pass(20_000);
  const again = new Operator(stage);
  await again.send('PUT', `${MAPS}/backups`, settingsOf("schedule: '0 3 1 1 *'\ndirectory: /backups\nnode: n7\n"));
  await again.send('POST', '/cluster/v1/backups', {});
  await stage.pass(5000);
  const after = await again.record();
  t.regex(after['error'] ?? '', /n7/);
  t.like(after, { asked: undefined, missing: 'shop/db: refused' });
});

test('backups taken within the same second get different names', async (t) => {
  const stage = new Stage({ seed: 45, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  await operator.send('POST', MAPS, settingsOf("schedule: '0 3 1 1 *'\ndirectory: /backups\nrehearse: false\n"));
  await stage.pass(40_000);
  for (let count = 0; count < 3; count += 1) {
    await operator.send('POST', '/cluster/v1/backups', {});
    for (let looks = 0; looks < 100 && (await operator.record())['asked'] !== undefined; looks += 1)
      await stage.pass(50);
  }
  t.is((await operator.files('n1', '/backups')).length, 4);
});

test('backups and rehearsals continue after the clock was 20 days ahead for 20 s', async (t) => {
  const stage = new Stage({ seed: 46, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const { clock } = stage.cluster.node('n1').process!;
  await operator.send('POST', MAPS, settingsOf("schedule: '0 3 * * *'\ndirectory: /backups\n"));
  await stage.pass(20_000);
  clock.jumpWall(20 * DAY_MS);
  await stage.pass(20_000);
  const ahead = await operator.record();
  clock.jumpWall(-20 * DAY_MS);
  t.regex(
    describeBackups({ goodAt: ahead['goodAt']! }, clock.wallMs())[0]!,
    /^BACKUP of unknown age: .* in the future/,
  );

  await stage.pass(20_000);
  const after = await operator.record();
  for (const field of ['goodAt', 'rehearsedAt'])
    t.true(Math.abs(clock.wallMs() - Date.parse(after[field]!)) <= 21_000, `${field} is ${after[field]}`);
  t.true(Date.parse(after['next']!) <= clock.wallMs() + DAY_MS);
});

test('no backup is written during a cluster restore, and one is written as soon as it finishes', async (t) => {
  const stage = new Stage({ seed: 47, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const restore = (state: string): object => ({ metadata: { name: 'cluster-restore' }, data: { state } });
  await operator.send('POST', MAPS, restore('running'));
  await operator.send('POST', MAPS, settingsOf("schedule: '* * * * *'\ndirectory: /backups\n"));
  await stage.pass(70_000);
  t.like(await operator.send('POST', '/cluster/v1/backups', {}), { code: 'RESTORE_RUNNING' });
  t.deepEqual(await operator.files('n1', '/backups'), []);
  await operator.send('PUT', `${MAPS}/cluster-restore`, restore('finished'));
  await stage.pass(16_000);
  t.is((await operator.files('n1', '/backups')).length, 1);
});

test('a backup that is due while the link to its node is down for a few seconds is written when the link is back', async (t) => {
  const stage = new Stage({ seed: 48, nodes: 3 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const writer = stage.followers[0]!;
  await operator.send('POST', MAPS, settingsOf(`schedule: '0 3 1 1 *'\nnode: ${writer}\ndirectory: /backups\n`));
  await stage.pass(20_000);
  stage.cluster.crash(writer, 'power');
  await stage.pass(10_000);
  await operator.send('POST', '/cluster/v1/backups', {});
  await stage.pass(3000);
  stage.cluster.start(writer);
  await stage.pass(15_000);
  t.is((await operator.record())['error'], undefined);
  t.is((await operator.files(writer, '/backups')).length, 2);

  stage.cluster.crash(writer, 'power');
  await stage.pass(10_000);
  await operator.send('POST', '/cluster/v1/backups', {});
  await stage.pass(40_000);
  t.regex((await operator.record())['error'] ?? '', /has no link to/, 'a node that stays away is reported');
});

test('a namespace whose workloads are newer than the last backup is not rehearsed until a backup has them', async (t) => {
  const stage = new Stage({ seed: 49, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const { clock } = stage.cluster.node('n1').process!;
  await operator.send('POST', MAPS, settingsOf("schedule: '0 3 1 6 *'\ndirectory: /backups\n"));
  await stage.pass(20_000);
  const labels = { app: 'web' };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'web', image: 'web' }] } };
  await operator.send('POST', '/api/v1/namespaces', { metadata: { name: 'shop' } });
  await operator.send('POST', '/apis/apps/v1/namespaces/shop/deployments', {
    metadata: { name: 'web' },
    spec: { selector: { matchLabels: labels }, template },
  });
  const nextDay = async (): Promise<Record<string, string>> => {
    clock.jumpWall(DAY_MS);
    await stage.pass(60_000);
    return await operator.record();
  };
  t.like(await nextDay(), { rehearsed: undefined, rehearsalError: undefined });

  await operator.send('POST', '/cluster/v1/backups', {});
  await stage.pass(5000);
  t.like(await nextDay(), { rehearsed: 'shop', rehearsalError: undefined });
});

test('the status notices that the last good backup is gone, and a new one replaces it ten minutes later', async (t) => {
  const stage = new Stage({ seed: 50, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const { clock } = stage.cluster.node('n1').process!;
  const firstLine = async (): Promise<string> => describeBackups(await operator.record(), clock.wallMs())[0]!;
  await operator.send('POST', MAPS, settingsOf("schedule: '0 3 1 6 *'\ndirectory: /backups\nrehearse: false\n"));
  await stage.pass(40_000);
  t.regex(await firstLine(), /^backup: the last good one/);
  const [first = ''] = await operator.files('n1', '/backups');
  const disk = stage.cluster.node('n1').directories.get('/backups')!;
  // With this folder the next backup gets a manifest, as one with volumes does. That identifies the place after the loss.
  await settle(stage.cluster.world, disk.makeDirectory(first.replace(/[^-]+$/, 'manifests')));
  await operator.send('POST', '/cluster/v1/backups', {});
  await stage.pass(5000);
  const backups = async (): Promise<string[]> =>
    (await operator.files('n1', '/backups')).filter((name) => name.endsWith('.backup'));
  for (const name of await backups()) await settle(stage.cluster.world, disk.remove(name));
  await stage.pass(20_000);
  t.regex(await firstLine(), /^BACKUP GONE: .* there is no \/backups\/kontiki-/);
  clock.jumpWall(600_000);
  await stage.pass(20_000);
  t.regex(await firstLine(), /^backup: the last good one/);
  t.is((await backups()).length, 1);
});

test('a volume that a dead restore has left is a problem until it is deleted, and none while the restore runs', async (t) => {
  const stage = new Stage({ seed: 51, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const causes = (): string[] =>
    stage.cluster
      .node('n1')
      .process!.log.problems.list()
      .flatMap(({ part, cause }) => (part === 'restore' ? cause : []));
  const spec = {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    hostPath: { path: '/half' },
    claimRef: restorePlaceholderClaimRef('filling', 'shop', 'db.old'),
  };
  await operator.send('POST', '/api/v1/persistentvolumes', { metadata: { name: 'half' }, spec });
  const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases';
  let lease = (await operator.send('POST', leases, { metadata: { name: 'restore.shop' } })) as object;
  for (let minute = 1; minute <= 11; minute += 1) {
    await stage.pass(60_000);
    lease = (await operator.send('PUT', `${leases}/restore.shop`, {
      ...lease,
      spec: { leaseTransitions: minute },
    })) as object;
  }
  t.deepEqual(causes(), []);
  await stage.pass(11 * 60_000);
  t.deepEqual(causes(), ['an interrupted restore has left half (1Gi) for shop/db.old']);
  await operator.send('DELETE', '/api/v1/persistentvolumes/half');
  await stage.pass(20_000);
  t.deepEqual(causes(), []);
});

test('a folder that has lost its backups gets none until it returns or is confirmed, and a confirmation counts once', async (t) => {
  const stage = new Stage({ seed: 52, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const { directories } = stage.cluster.node('n1');
  const errorAfter = async (route: string): Promise<string> => {
    await operator.send('POST', `/cluster/v1/${route}`, {});
    await stage.pass(5000);
    return (await operator.record())['error'] ?? 'none';
  };
  const changed = /^\/backups on n1 is not the place of the earlier backups.*--new-place/;
  await operator.send('POST', MAPS, settingsOf("schedule: '0 3 1 6 *'\ndirectory: /backups\nrehearse: false\n"));
  await stage.pass(40_000);
  const share = directories.get('/backups')!;
  directories.delete('/backups');
  t.regex(await errorAfter('backups'), changed);
  t.deepEqual(await operator.files('n1', '/backups'), []);
  directories.set('/backups', share);
  t.is(await errorAfter('backups'), 'none');
  directories.delete('/backups');
  t.is(await errorAfter('backups/new-place'), 'none');
  t.is(await errorAfter('backups'), 'none');
  directories.set('/backups', share);
  t.regex(await errorAfter('backups'), changed, 'older backups do not identify it');
});

test('a folder is still recognized after backups were turned off, or went elsewhere', async (t) => {
  const stage = new Stage({ seed: 53, nodes: 1 });
  await stage.cluster.up();
  const operator = new Operator(stage);
  const { directories } = stage.cluster.node('n1');
  const errorAt = async (directory: string): Promise<string> => {
    await operator.send('DELETE', `${MAPS}/backups`);
    await stage.pass(20_000);
    await operator.send('POST', MAPS, settingsOf(`schedule: '0 3 1 6 *'\ndirectory: ${directory}\nrehearse: false\n`));
    await stage.pass(20_000);
    const { error, goodAt } = await operator.record();
    return error ?? (goodAt === undefined ? 'no backup' : 'none');
  };
  t.is(await errorAt('/backups'), 'none');
  const share = directories.get('/backups')!;
  directories.delete('/backups');
  t.regex(await errorAt('/backups'), /is not the place of the earlier backups/);
  t.is(await errorAt('/spare'), 'none');
  t.regex(await errorAt('/backups'), /is not the place of the earlier backups/);
  t.deepEqual(await operator.files('n1', '/backups'), []);
  directories.set('/backups', share);
  t.is(await errorAt('/backups'), 'none');
});

/** Three servers with one backup in /backups, which is a share on the nodes that `choose` returns. The first has written it. */
async function stageWithShare(choose: (stage: Stage) => { nodes: string[]; isNamed: boolean }) {
  const stage = new Stage({ seed: 61, nodes: 3 });
  await stage.cluster.up();
  const { nodes, isNamed } = choose(stage);
  const share = new SimBackupPlace('share', 'folder');
  for (const node of nodes) stage.cluster.node(node).shares.set('/backups', share.diskOf());
  const text = `schedule: '0 3 1 6 *'\ndirectory: /backups\nkeep: 1\n${isNamed ? `node: ${nodes[0]}` : ''}`;
  await new Operator(stage).send('POST', MAPS, settingsOf(text));
  await stage.pass(20_000);
  const backUp = async (path = ''): Promise<Record<string, string>> => {
    await stage.pass(15_000);
    const operator = new Operator(stage);
    // A client whose server is lost goes on to the next.
    await operator.send('GET', MAPS);
    await operator.send('POST', `/cluster/v1/backups${path}`, {});
    await stage.pass(30_000);
    return await operator.record();
  };
  const backups = (): string[] =>
    [...share.files.keys()].flatMap((name) => (name.endsWith('.backup') ? `/backups/${name}` : []));
  return { stage, nodes, backUp, backups };
}

test('a server that has the share stands in for a lost writer until that returns, but not at a new place', async (t) => {
  const { stage, nodes, backUp, backups } = await stageWithShare(({ followers }) => ({
    nodes: followers,
    isNamed: true,
  }));
  const [writer = '', other] = nodes;
  stage.cluster.crash(writer, 'power');
  for (let count = 0; count < 2; count += 1) {
    const record = await backUp();
    t.like(record, { node: other, error: undefined, gone: undefined, trouble: undefined });
    t.deepEqual(backups(), [record['place']]);
    t.regex(describeBackups(record, 0).join('\n'), new RegExp(`${other} has written it, because ${writer} cannot`));
  }
  t.regex((await backUp('/new-place'))['error'] ?? '', /has no link to/);
  t.deepEqual(await new Operator(stage).files(stage.leader!.name, '/backups'), []);
  stage.cluster.start(writer);
  t.like(await backUp(), { node: writer, error: undefined, notes: undefined });
});

test('a server that has the share stands in for a new leader that lacks it', async (t) => {
  const { stage, nodes, backUp, backups } = await stageWithShare(({ leader, followers }) => ({
    nodes: [leader!.name, ...followers],
    isNamed: false,
  }));
  stage.cluster.crash(nodes[0]!, 'power');
  await stage.pass(10_000);
  const leader = stage.leader!.name;
  stage.cluster.node(leader).shares.clear();
  const record = await backUp();
  t.like(record, { node: nodes.slice(1).find((node) => node !== leader), error: undefined });
  t.deepEqual(backups(), [record['place']]);
});
