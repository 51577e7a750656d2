/**
 * Runs the procedures of the manual that remove or replace something, one after the other on
 * three machines. A program keeps files on a replicated and a local-path volume, and after each procedure a new Pod
 * must find all of them. This takes minutes, so only `test:long` runs it. The upgrade starts from an earlier release in
 * this repository's history.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeNetns, eventually, PROJECT, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

const EARLIER = '6e15595e';
const PORTS: Record<string, number> = { a: 6443, b: 6543, c: 6643 };
const claim = (name: string, className: string): string =>
  `{ metadata: { name: ${name}, annotations: { kontiki/backup: files } }, spec: { storageClassName: ${className}, accessModes: [ReadWriteOnce], resources: { requests: { storage: 32Mi } } } }`;
/** The workload runs on b, which therefore holds the local-path directory and one of the two volume copies. */
const SHOP = `
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete, whenScaled: Delete }
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: { kubernetes.io/hostname: b }
      containers:
        - { name: c, image: host, command: [sleep, '100000'], volumeMounts: [{ name: data, mountPath: /data }, { name: files, mountPath: /files }] }
  volumeClaimTemplates: [${claim('data', 'replicated')}, ${claim('files', 'local-path')}]
`;
/**
 * Returns a Pod that appends numbered lines to a file shared by Pods of several nodes, and logs each line once it is on
 * disk.
 */
const adder = (node: string): string => `
apiVersion: v1
kind: Pod
metadata: { name: adder-${node} }
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  nodeSelector: { kubernetes.io/hostname: ${node} }
  containers:
    - name: c
      image: host
      command: [sh, -ec, 'exec 3>>$KONTIKI_VOLUME_DATA/lines; while i=$((i+1)); do echo ${node} $i >&3; sync /dev/fd/3; echo $i; sleep 1; done']
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: common } }]
`;
const COMMON = `{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: common }, spec: { accessModes: [ReadWriteMany], storageClassName: replicated, resources: { requests: { storage: 32Mi } } } }`;
const SNAPSHOT = `{ apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: { name: before }, spec: { source: { persistentVolumeClaimName: data-db-0 } } }`;
const VOLUMES = 'for volume in $KONTIKI_VOLUME_DATA $KONTIKI_VOLUME_FILES; do cd $volume';
const pageOf = (name: string): string => readFileSync(join(PROJECT, 'docs', name), 'utf8');

class Site {
  readonly t: ExecutionContext;
  readonly lab: Lab;
  /** A line for each file that both volumes must have. */
  files: string[] = [];
  /** The machine at which commands are typed. */
  here = 'a';
  /** Machines that run the earlier release. */
  readonly earlier = new Set<string>();

  constructor(t: ExecutionContext, lab: Lab) {
    this.t = t;
    this.lab = lab;
  }

  path = (...names: string[]): string => join(this.lab.data, '..', ...names);

  async tool(...args: string[]): Promise<string> {
    const isEarlier = [...this.earlier].some((machine) => args.at(-1) === this.path(machine));
    const { code, stdout, stderr } = await (isEarlier
      ? this.lab.exec(process.execPath, this.path('earlier/src/main.ts'), ...args)
      : this.lab.tool(...args));
    if (code !== 0) throw new Error(`kontiki ${args.join(' ')}: ${stdout}${stderr}`);
    return stdout;
  }
  on = (machine: string, ...args: string[]): Promise<string> => this.tool(...args, '--data', this.path(machine));
  kontiki = (...args: string[]): Promise<string> => this.on(this.here, ...args);

  async kubectlWith(input: string, ...args: string[]): Promise<string> {
    const config = ['--kubeconfig', this.path(this.here, 'kubeconfig'), '-n', 'shop'];
    const { code, stdout, stderr } = await this.lab.execWith(input, 'kubectl', ...config, ...args);
    if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
    return stdout;
  }
  kubectl = (...args: string[]): Promise<string> => this.kubectlWith('', ...args);

  flagsOf = (name: string): string[] => ['--name', name, '--host', '127.0.0.1', '--port', String(PORTS[name])];

  async target(): Promise<string> {
    return `${(await this.kontiki('token', 'create')).trim()}@127.0.0.1:${PORTS[this.here]}`;
  }
  join = async (name: string): Promise<string> =>
    await this.on(name, 'join', await this.target(), ...this.flagsOf(name), '--runtime', 'process');
  joinAnew = async (name: string): Promise<string> => await this.on(name, 'join', await this.target(), '--anew');

  /**
   * Switches a machine to another release, as the manual describes for machines without systemd. Its containers and its
   * volume process keep running.
   */
  async switchOver(machine: string, release: 'earlier' | 'this'): Promise<void> {
    await this.on(machine, 'down', '--keep');
    this.earlier[release === 'earlier' ? 'add' : 'delete'](machine);
    await this.on(machine, 'up');
    await this.healthy();
  }

  /** Checks that both Pods keep running without a restart or an error, and that each sees the other's lines. */
  async compareLines(after: string): Promise<void> {
    for (const [node, other] of [
      ['a', 'c'],
      ['c', 'a'],
    ]) {
      const added = async (): Promise<number> => Number(await this.kubectl('logs', `adder-${node}`, '--tail=1'));
      const before = await eventually(`the log of adder-${node}`, 60_000, async () => (await added()) || undefined);
      await eventually(`adder-${node} goes on after ${after}`, 30_000, async () => (await added()) > before);
      const script = `grep '^${node} ' $KONTIKI_VOLUME_DATA/lines`;
      const lines = (await this.kubectl('exec', `adder-${other}`, '--', 'sh', '-c', script)).trim().split('\n');
      const wanted = Array.from({ length: Math.max(before + 1, lines.length) }, (_, index) => `${node} ${index + 1}`);
      this.t.deepEqual(lines, wanted, `after ${after}`);
    }
  }

  async volumes(): Promise<VolumesView['volumes']> {
    return (JSON.parse(await this.kontiki('volume', '--json')) as VolumesView).volumes;
  }

  /** Waits until the voters and both volume copies are healthy, as an operator would before the next step. */
  async healthy(voters = 3): Promise<void> {
    await eventually(`${voters} voters, and two whole copies`, 90_000, async () => {
      const volume = (await this.volumes()).find((one) => one.claim === 'shop/data-db-0');
      const whole = volume?.copies.filter(({ state, isThere }) => state === 'whole' && isThere) ?? [];
      if (whole.length < 2) throw new Error(JSON.stringify(volume));
      const status = await this.kontiki('status');
      if (voters === 3 && !status.includes('survives the loss of 1')) throw new Error(status);
      return true;
    });
  }

  /**
   * Writes a file to both volumes. The file has a block of zeros, which backups do not store, and a non-default owner
   * and mode.
   */
  async write(): Promise<void> {
    const name = `file-${randomBytes(4).toString('hex')}`;
    const text = randomBytes(30_000).toString('hex') + '\0'.repeat(20_000);
    const script = `text=$(mktemp); cat > $text; ${VOLUMES}; cp $text ${name}; chown 1000:2000 ${name}; chmod 640 ${name}; sync ${name} .; done; rm $text`;
    await eventually(
      'a file is written',
      60_000,
      async () => (await this.kubectlWith(text, 'exec', '-i', 'db-0', '--', 'sh', '-ec', script)) === '',
    );
    this.files = [...this.files, `${name} 1000:2000 640 ${createHash('sha256').update(text).digest('hex')}`].toSorted();
  }

  /** Compares the files in a new Pod, so that they are read from disk. */
  async compare(after: string): Promise<void> {
    await eventually(
      'the Pod is deleted',
      60_000,
      async () => await this.kubectl('delete', 'pod', 'db-0', '--timeout=60s'),
    );
    const script = `${VOLUMES}; for name in file-*; do echo $(stat -c '%n %u:%g %a' $name) $(sha256sum < $name | cut -c1-64); done; done`;
    const found = await eventually(
      `a Pod reads the files after ${after}`,
      60_000,
      async () => await this.kubectl('exec', 'db-0', '--', 'sh', '-c', script),
    );
    this.t.deepEqual(found.trim().split('\n'), [...this.files, ...this.files], `after ${after}`);
  }
}

interface Procedure {
  /** The heading in the manual. */
  section: string;
  what: string;
  run(site: Site): Promise<unknown>;
}

const PROCEDURES: Procedure[] = [
  {
    section: 'Restore a namespace',
    what: 'in place, and --undo',
    async run(site) {
      await site.kontiki('backup', 'now');
      const then = site.files;
      await site.write();
      const now = site.files;
      site.t.regex(await site.kontiki('restore', 'shop', '--yes'), /the current volumes of data-db-0, files-db-0$/m);
      site.files = then;
      await site.compare('the restore');
      await site.kontiki('restore', 'shop', '--undo', '--yes');
      site.files = now;
      site.t.regex(await site.kontiki('restore', 'shop', '--forget', '--yes'), /^data-db-0 +pvc-\S+ +DELETED$/m);
      await eventually(
        'the saved volumes are gone',
        30_000,
        async () => (await site.kubectl('get', 'pv', '-o', 'name')).trim().split('\n').length === 2,
      );
    },
  },
  {
    section: 'A lost disk',
    what: 'remove all but the named folders',
    async run(site) {
      const [, list = ''] = /remove all but ([^.]*)\./.exec(pageOf('repair.md')) ?? [];
      const kept = [...list.matchAll(/`(\w+)`/g)].map(([, name]) => name);
      await site.on('b', 'down');
      await site.kontiki('member', 'remove', 'b', '--force');
      for (const name of readdirSync(site.path('b')))
        if (!kept.includes(name)) rmSync(site.path('b', name), { recursive: true });
      site.t.true(readdirSync(site.path('b')).includes('volumes'), 'its copy may be the last one');
      await site.join('b');
    },
  },
  {
    section: 'A lost disk',
    what: 'join --anew',
    async run(site) {
      await site.kontiki('member', 'remove', 'b', '--force');
      await site.joinAnew('b');
    },
  },
  {
    section: 'A lost disk',
    what: 'an empty disk, and a copy of the directory',
    async run(site) {
      await site.on('b', 'down');
      renameSync(site.path('b', 'runtime/volumes'), site.path('copy'));
      rmSync(site.path('b'), { recursive: true });
      await site.kontiki('member', 'remove', 'b', '--force');
      await site.join('b');
      moveDirectories(site.path('copy'), site.path('b', 'runtime/volumes'));
    },
  },
  {
    section: 'Change the role of a machine',
    what: 'to an agent, a backup from there, and back',
    async run(site) {
      await site.on('b', 'role', 'agent');
      await site.compare('the change to an agent');
      site.t.regex(await site.kontiki('backup', 'now'), /it has 2 volumes/);
      await site.on('b', 'role', 'server', await site.target());
    },
  },
  {
    section: 'Certificates and kubeconfigs',
    what: "replace the cluster's key and all roots, withdraw a kubeconfig",
    async run(site) {
      await site.kontiki('certs', 'rotate', 'clusterKey', '--all');
      await site.kontiki('secrets', 'rotate');
      await site.compare('the rotation');
      await site.kontiki('certs', 'rotate', '--all', '--finish');
      await site.kontiki('access', 'create', 'jane');
      await site.kontiki('access', 'withdraw', 'jane');
    },
  },
  {
    section: 'Encrypted Secrets',
    what: 'remove older forms',
    run: (site) => site.kontiki('secrets', 'purge'),
  },
  {
    section: 'New addresses',
    what: 'one machine, and back',
    async run(site) {
      for (const host of ['127.0.0.2', '127.0.0.1']) {
        await site.on('b', 'down', '--keep');
        await site.on('b', 'up', '--host', host);
        await site.healthy();
        await site.write();
      }
    },
  },
  {
    section: 'A damaged disk',
    what: 'a log that is lost',
    async run(site) {
      await site.on('b', 'down');
      rmSync(site.path('b', 'consensus'), { recursive: true });
      await site.kontiki('member', 'remove', 'b', '--force');
      await site.joinAnew('b');
    },
  },
  {
    section: 'A lost quorum',
    what: 'recover, and join --anew',
    async run(site) {
      for (const name of ['b', 'c', 'a']) await site.on(name, 'down');
      await site.tool('recover', site.path('a'), '--yes');
      await site.on('a', 'up');
      for (const name of ['b', 'c']) await site.joinAnew(name);
    },
  },
  {
    section: 'Take a machine away',
    what: 'the one with the other copy',
    async run(site) {
      const [volume] = await site.volumes();
      const gone = volume!.copies.find(({ node }) => node !== 'b')!.node;
      site.here = 'b';
      await site.kubectl('drain', gone, '--ignore-daemonsets');
      await site.kontiki('member', 'remove', gone, '--force');
      await site.on(gone, 'down');
      await site.kubectl('delete', 'node', gone);
      rmSync(site.path(gone), { recursive: true });
      await site.healthy(2);
      await site.join(gone);
      site.here = 'a';
    },
  },
  {
    section: 'Restore the cluster',
    what: 'a new cluster from a snapshot, with the volumes of a backup',
    async run(site) {
      const { place } = JSON.parse(await site.kontiki('backup', 'now', '--json')) as { place: string };
      await site.kontiki('snapshot', 'save', site.path('snapshot'));
      for (const name of ['b', 'c', 'a']) await site.on(name, 'down');
      rmSync(site.path('a'), { recursive: true });
      await site.tool('snapshot', 'restore', site.path('snapshot'), '--to', site.path('a'), ...site.flagsOf('a'));
      await site.on('a', 'up');
      for (const name of ['b', 'c']) await site.joinAnew(name);
      await site.healthy();
      await site.compare('the restore of the snapshot');
      await site.kontiki('restore', 'shop', '--from', place, '--yes');
    },
  },
];

/** Moves the volume directories by renaming, so each appears under its name only when it is complete. */
function moveDirectories(from: string, to: string): void {
  mkdirSync(to, { recursive: true });
  for (const name of readdirSync(from)) if (name.startsWith('pvc-')) renameSync(join(from, name), join(to, name));
}

test('each tested procedure has a section in the manual', (t) => {
  const pages = ['repair.md', 'upgrade.md', 'operations.md', 'restore.md', 'keys.md'].map(pageOf).join('');
  const headings = [...pages.matchAll(/^#+ (.*)$/gm)].map(([, heading]) => heading);
  for (const section of [...PROCEDURES.map((one) => one.section), 'Upgrade', 'Downgrade'])
    t.true(headings.includes(section), section);
});

const canRun = missingHere() === undefined && canMakeNetns();

needs(missingHere() ?? 'root, FUSE and loop devices', canRun, { serial: true })(
  'no procedure of the manual loses a file of a replicated or a local-path volume',
  async (t) => {
    t.timeout(1_800_000);
    const site = new Site(t, await createQuickLab({ runtime: 'process' }));
    try {
      await site.on('a', 'up', ...site.flagsOf('a'), '--runtime', 'process');
      for (const name of ['b', 'c']) await site.join(name);
      await site.kubectlWith(SHOP, 'apply', '-f', '-');
      await site.write();
      const backups = { schedule: '0 3 1 1 *', directory: site.path('backups'), node: 'a', rehearse: false };
      await site.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify({ spec: { backups } }));
      for (const procedure of PROCEDURES) {
        await site.healthy();
        await site.write();
        await procedure.run(site);
        await site.compare(`${procedure.section}: ${procedure.what}`);
        t.log(`${procedure.section}: ${procedure.what}`);
      }
    } finally {
      for (const name of Object.keys(PORTS)) await site.lab.tool('down', '--data', site.path(name));
      await site.lab.close();
    }
  },
);

const hasEarlier = spawnSync('git', ['cat-file', '-e', `${EARLIER}^{commit}`], { cwd: PROJECT }).status === 0;

needs(`root, FUSE, loop devices and the commit ${EARLIER}`, canRun && hasEarlier, { serial: true })(
  'an upgrade and a downgrade lose no snapshot and no file of a replicated, shared or local-path volume',
  async (t) => {
    t.timeout(1_800_000);
    const site = new Site(t, await createQuickLab({ runtime: 'process' }));
    try {
      mkdirSync(site.path('earlier'));
      execFileSync('sh', ['-c', `git archive ${EARLIER} | tar -x -C "$0"`, site.path('earlier')], { cwd: PROJECT });
      symlinkSync(join(PROJECT, 'node_modules'), site.path('earlier/node_modules'));
      for (const name of Object.keys(PORTS)) site.earlier.add(name);
      await site.on('a', 'up', ...site.flagsOf('a'), '--runtime', 'process');
      for (const name of ['b', 'c']) await site.join(name);
      await site.kubectlWith([SHOP, COMMON, adder('a'), adder('c')].join('\n---\n'), 'apply', '-f', '-');
      await site.write();
      await site.healthy();
      await site.kubectlWith(`---\n${SNAPSHOT}`, 'apply', '-f', '-');
      await site.kubectl('wait', 'vs/before', '--for=jsonpath={.status.readyToUse}=true', '--timeout=120s');
      await site.compareLines('the start');
      for (const release of ['this', 'earlier', 'this'] as const) {
        for (const name of ['c', 'b', 'a']) {
          await site.switchOver(name, release);
          await site.compareLines(`${name} has ${release} release`);
          await site.write();
        }
        await site.compare(`all have ${release} release`);
        t.log(`all have ${release} release`);
      }
      // Replace both volume copies that the earlier release created.
      const { copies } = (await site.volumes()).find((one) => one.claim === 'shop/data-db-0')!;
      const [first, second] = copies.map(({ node }) => node) as [string, string];
      const third = Object.keys(PORTS).find((name) => name !== first && name !== second)!;
      await site.kontiki('volume', 'move', 'shop/data-db-0', first, third);
      await site.kontiki('volume', 'remove', 'shop/data-db-0', second);
      t.like(
        (await site.volumes()).find((one) => one.claim === 'shop/data-db-0'),
        { snapshots: 1, lostSnapshots: undefined },
      );
      await site.compare('the move');
    } finally {
      for (const name of Object.keys(PORTS)) await site.lab.tool('down', '--data', site.path(name));
      await site.lab.close();
    }
  },
);
