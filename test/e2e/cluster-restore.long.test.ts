/**
 * Runs the section "All machines are lost" of docs/repair.md on real nodes, and then compares the files of a replicated
 * and a local-path volume. It takes minutes, so only `test:long` runs it.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'ava';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { background, canMakeNetns, eventually, PROJECT, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';
import { livePathsBelow } from '#test/support/live-tree.ts';

const claim = (name: string, className: string): string =>
  `{ metadata: { name: ${name}, annotations: { kontiki/backup: files } }, spec: { storageClassName: ${className}, accessModes: [ReadWriteOnce], resources: { requests: { storage: 128Mi } } } }`;
const SHOP = `
{ apiVersion: v1, kind: Namespace, metadata: { name: shop } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: word }, stringData: { text: ahoy } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 100, preference: { matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [b] }] } }
      containers:
        - { name: c, image: host, command: [sleep, '100000'], volumeMounts: [{ name: data, mountPath: /data }, { name: files, mountPath: /files }] }
  volumeClaimTemplates: [${claim('data', 'replicated')}, ${claim('files', 'local-path')}]
---
apiVersion: v1
kind: Pod
metadata: { name: alone }
spec:
  terminationGracePeriodSeconds: 1
  containers: [{ name: c, image: host, command: [sleep, '100000'], env: [{ name: WORD, valueFrom: { secretKeyRef: { name: word, key: text } } }] }]
`;
const VOLUMES = 'for volume in $KONTIKI_VOLUME_DATA $KONTIKI_VOLUME_FILES; do cd $volume';
const WRITE = `${VOLUMES}; for i in 1 2 3 4; do head -c 6000000 /dev/urandom > file-$i; chown 1000:$i file-$i; done; sync -f .; done`;
const READ = `${VOLUMES}; stat -c '%n %u:%g %a' file-*; sha256sum file-*; done`;

/** Returns the commands of the manual's section as argument lists, without `kontiki`. */
function documented(): string[][] {
  const page = readFileSync(join(PROJECT, 'docs/repair.md'), 'utf8');
  const section = /^## All machines are lost$(.*?)^## /ms.exec(page)?.[1] ?? '';
  return [...section.matchAll(/^kontiki ([^#\n]*)/gm)].map(([, words]) => words!.trim().split(' '));
}

test("the manual's procedure for a lost cluster consists of the commands restore, token and join", (t) => {
  t.deepEqual(
    documented().map(([name]) => name),
    ['restore', 'token', 'join'],
  );
});

const pathIn = (lab: Lab, ...names: string[]): string => join(lab.data, '..', ...names);

async function run(lab: Lab, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await lab.tool(...args);
  if (code !== 0) throw new Error(`kontiki ${args.join(' ')}: ${stdout}${stderr}`);
  return stdout;
}

async function kubectl(lab: Lab, args: string[], input = ''): Promise<string> {
  const config = ['--kubeconfig', pathIn(lab, 'a/kubeconfig'), '-n', 'shop'];
  const { code, stdout, stderr } = await lab.execWith(input, 'kubectl', ...config, ...args);
  if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
  return stdout;
}

const inDatabase = (lab: Lab, script: string): Promise<string> =>
  eventually('the Pod runs', 120_000, async () => ({
    output: await kubectl(lab, ['exec', 'db-0', '--', 'sh', '-ec', script]),
  })).then(({ output }) => output);

/** The machines share one network namespace, and have no engine. */
const flagsOf = (name: string, port: number): string[] => [
  '--name',
  name,
  '--port',
  String(port),
  '--runtime',
  'process',
];

/**
 * Sets up two machines with a shop application and a backup, then destroys the machines. Returns the list of the shop's
 * files.
 */
async function loseCluster(lab: Lab): Promise<string> {
  const data = ['--data', pathIn(lab, 'a')];
  await run(lab, 'up', ...data, '--host', '127.0.0.1', ...flagsOf('a', 6443));
  const token = (await run(lab, 'token', 'create', ...data)).trim();
  await run(
    lab,
    'join',
    `${token}@127.0.0.1:6443`,
    '--data',
    pathIn(lab, 'b'),
    '--host',
    '127.0.0.1',
    ...flagsOf('b', 6543),
  );
  await kubectl(lab, ['apply', '-f', '-'], `---${SHOP}`);
  await inDatabase(lab, WRITE);
  const files = await inDatabase(lab, READ);
  const backups = { schedule: '0 3 1 1 *', directory: pathIn(lab, 'backups'), node: 'a', rehearse: false, keep: 1 };
  await kubectl(lab, ['patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify({ spec: { backups } })]);
  await run(lab, 'backup', 'now', ...data);
  await run(lab, 'secrets', 'key', pathIn(lab, 'cluster.key'), ...data);
  for (const name of ['b', 'a']) {
    await run(lab, 'down', '--data', pathIn(lab, name));
    rmSync(pathIn(lab, name), { recursive: true });
  }
  return files;
}

needs(missingHere() ?? 'root, FUSE and loop devices', missingHere() === undefined && canMakeNetns(), { serial: true })(
  'after all machines are lost, kontiki restore brings back every file, even if it is interrupted and a volume fails',
  async (t) => {
    t.timeout(900_000);
    const lab = await createQuickLab({ runtime: 'process' });
    const typed = (words: string[], machine: string, token = ''): string[] => {
      const values = {
        '/mnt/backups': pathIn(lab, 'backups'),
        'cluster.key': pathIn(lab, 'cluster.key'),
        '192.0.2.': '127.0.1.',
        TOKEN: token,
      };
      const filled = words.map((word) =>
        word.replace(/\/mnt\/backups|cluster\.key|192\.0\.2\.|TOKEN/g, (at) => values[at as 'TOKEN']),
      );
      // The machines of this test share one file system.
      return [...filled, '--data', pathIn(lab, machine)];
    };
    const [restoring = [], tokenCreate = [], joining = []] = documented();
    const restore = [...typed(restoring, 'a'), '--runtime', 'process', '--yes'];
    const data = ['--data', pathIn(lab, 'a')];
    const backupsThere = (): string[] => readdirSync(pathIn(lab, 'backups')).filter((name) => name.endsWith('.backup'));
    try {
      const files = await loseCluster(lab);
      t.is(files.trim().split('\n').length, 16);
      const before = backupsThere();
      const keyless = await lab.tool(...restore.toSpliced(restore.indexOf('--key'), 2));
      t.regex(keyless.stderr, /is encrypted; --key names/);

      // Simulate a restore that was interrupted while it built the data directory.
      mkdirSync(pathIn(lab, 'a/consensus'), { recursive: true });
      await lab.exec('touch', pathIn(lab, 'a/consensus/unfinished'));
      t.regex((await lab.tool(...restore)).stderr, /is not empty, and a restore never overwrites a node/);
      await lab.exec('touch', pathIn(lab, 'a/restored-from'));

      // One backup pack of each volume is missing, so both volumes are only partly restored. The first run and its node
      // are then interrupted.
      const packs = livePathsBelow(pathIn(lab, 'backups')).filter((name) => name.endsWith('-2.pack'));
      // The new schedule may have written a backup before the one that was asked for.
      t.is(new Set(packs.map((pack) => dirname(pack))).size, 2);
      for (const pack of packs) renameSync(pathIn(lab, 'backups', pack), pathIn(lab, 'backups', `${pack}.away`));
      const first = background(lab, process.execPath, join(PROJECT, 'src/main.ts'), ...restore);
      await eventually('the node has started', 120_000, () => Promise.resolve(first.output().includes('kubeconfig')));
      first.stop();
      await run(lab, 'down', ...data);

      const failed = await lab.tool(...restore);
      t.log(first.output(), failed.stdout);
      t.is(failed.code, 1, failed.stdout + failed.stderr);
      t.regex(failed.stdout, /^NOT RESTORED shop\/data-db-0: .*-2\.pack/m);
      t.regex(failed.stdout, /^not ready: Pod shop\/db-0: its claim \S+ is not restored$/m);
      t.regex((await lab.tool('backup', 'now', ...data)).stderr, /until the restore of the cluster has finished/);
      t.regex((await lab.tool('status', ...data)).stdout, /the restore of the cluster has not finished/);
      t.deepEqual(backupsThere(), before);

      for (const pack of packs) renameSync(pathIn(lab, 'backups', `${pack}.away`), pathIn(lab, 'backups', pack));
      const output = await run(lab, ...restore);
      t.log(output);
      t.regex(output, /^the cluster is restored: its objects and 2 volumes; all Pods are ready$/m);
      t.is(await inDatabase(lab, READ), files);
      t.is(await kubectl(lab, ['exec', 'alone', '--', 'printenv', 'WORD']), 'ahoy\n');

      const token = (await run(lab, ...typed(tokenCreate, 'a'))).trim();
      await run(lab, ...typed(joining, 'b', token), ...flagsOf('b', 6543));
      await eventually('the volume has two copies', 120_000, async () =>
        (await run(lab, 'volume', ...data)).includes('any node may be lost'),
      );
      t.regex(await run(lab, 'backup', 'now', ...data), /it has 2 volumes/);
      t.true(backupsThere().includes(before[0]!), "the lost cluster's backup stays");
      t.notRegex(await run(lab, ...restore), /is filled|lack replicas/, 'a repetition only checks');
      t.is(await inDatabase(lab, READ), files);
    } finally {
      for (const name of ['b', 'a']) await lab.tool('down', '--data', pathIn(lab, name));
      await lab.close();
    }
  },
);
