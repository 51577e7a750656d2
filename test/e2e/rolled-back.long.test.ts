/**
 * Tests the ways in which stale data can return to a replicated volume, on three real nodes with ext4. After each, both
 * copies must be equal byte for byte, and a Pod on the affected machine must read every file. This takes minutes, so
 * only `test:long` runs it.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import { hasCommit, unpackRelease } from '#test/support/earlier-release.ts';
import { canMakeNetns, eventually, type Lab, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';
import { openCopyFiles } from '#test/volumes/copy-files.ts';

const EARLIER = '98305fa8';
const PORTS: Record<string, number> = { a: 6443, b: 6543, c: 6643 };
const MACHINES = Object.keys(PORTS);
const MIB = 2 ** 20;
const DEADLINE_MS = 180_000;
const CLAIM = `{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data },
  spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Mi } } } }`;
const podOn = (node: string): string => `{ apiVersion: v1, kind: Pod, metadata: { name: db },
  spec: { terminationGracePeriodSeconds: 1, nodeSelector: { kubernetes.io/hostname: ${node} },
    volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }],
    containers: [{ name: c, image: host, command: [sleep, '100000'], volumeMounts: [{ name: data, mountPath: /data }] }] } }`;
const HASHES = 'cd $KONTIKI_VOLUME_DATA; sha256sum file-*';

/** Three servers. The volume has its copies on a and b, and commands are typed on a. */
class Site {
  readonly t: ExecutionContext;
  readonly lab: Lab;
  /** Machines that run the earlier release. */
  readonly earlier = new Set<string>();
  /** The output of sha256sum for each file that was synced. */
  hashes = '';
  #files = 0;

  constructor(t: ExecutionContext, lab: Lab) {
    this.t = t;
    this.lab = lab;
  }

  path = (...names: string[]): string => join(this.lab.data, '..', ...names);

  copyOn(machine: string): string {
    const folder = this.path(machine, 'volumes/copies');
    return join(folder, readdirSync(folder)[0]!);
  }

  run(machine: string, ...args: string[]): Promise<Output> {
    const words = [...args, '--data', this.path(machine)];
    if (!this.earlier.has(machine)) return this.lab.tool(...words);
    return this.lab.exec(process.execPath, this.path('earlier/src/main.ts'), ...words);
  }

  async on(machine: string, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.run(machine, ...args);
    if (code !== 0) throw new Error(`kontiki ${args.join(' ')} on ${machine}: ${stdout}${stderr}`);
    return stdout;
  }

  async kubectl(args: string[], input = ''): Promise<string> {
    const config = ['--kubeconfig', this.path('a', 'kubeconfig')];
    const { code, stdout, stderr } = await this.lab.execWith(input, 'kubectl', ...config, ...args);
    if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
    return stdout;
  }

  async target(): Promise<string> {
    return `${(await this.on('a', 'token', 'create')).trim()}@127.0.0.1:${PORTS['a']}`;
  }

  async start(): Promise<void> {
    const flags = (name: string): string[] => ['--name', name, '--host', '127.0.0.1', '--port', `${PORTS[name]}`];
    await this.on('a', 'up', ...flags('a'), '--runtime', 'process');
    await this.on('b', 'join', await this.target(), ...flags('b'), '--runtime', 'process');
    await this.kubectl(['apply', '-f', '-'], `---\n${CLAIM}`);
    await this.runPodOn('a');
    await this.inSync();
    await this.on('c', 'join', await this.target(), ...flags('c'), '--runtime', 'process');
    await this.write();
  }

  async rejoin(machine: string): Promise<void> {
    await this.on('a', 'member', 'remove', machine, '--force');
    await this.on(machine, 'join', await this.target(), '--anew');
  }

  async volume(): Promise<VolumeView> {
    return (JSON.parse(await this.on('a', 'volume', '--json')) as VolumesView).volumes[0]!;
  }

  /** Waits until both volume copies are in sync, as an operator would before the next step. */
  async inSync(): Promise<void> {
    await eventually('both copies are in sync', DEADLINE_MS, async () => {
      const volume = await this.volume();
      if (volume.loss !== 'any node may be lost') throw new Error(JSON.stringify(volume));
      return true;
    });
  }

  async deletePod(): Promise<void> {
    await eventually('the Pod is deleted', DEADLINE_MS, async () => {
      await this.kubectl(['delete', 'pod', 'db', '--ignore-not-found', '--timeout=60s']);
      return true;
    });
  }

  async runPodOn(node: string): Promise<void> {
    await this.deletePod();
    await this.kubectl(['apply', '-f', '-'], `---\n${podOn(node)}`);
    await this.kubectl(['wait', 'pod/db', '--for=condition=Ready', '--timeout=180s']);
  }

  inPod(script: string): Promise<string> {
    return eventually('a command runs in the Pod', DEADLINE_MS, () =>
      this.kubectl(['exec', 'db', '--', 'sh', '-ec', script]),
    );
  }

  /**
   * Adds a file, and returns once a later resync mark exists, so that a partial resync would no longer copy the file.
   */
  async write(): Promise<void> {
    const file = `$KONTIKI_VOLUME_DATA/file-${this.#files++}`;
    this.hashes = await this.inPod(`head -c ${2 * MIB} /dev/urandom > ${file}; sync -f ${file}; ${HASHES}`);
    await this.runPodOn('a');
  }

  /** Copies the files of a running machine, without its mounts, as a disk image. */
  takeImage(machine: string, name: string): void {
    rmSync(this.path(name), { recursive: true, force: true });
    // A disk snapshot captures a single moment, so the node is paused to keep it from writing its log during the copy.
    const pid = Number(/\d+/.exec(readFileSync(this.path(machine, 'node.pid'), 'utf8'))![0]);
    process.kill(pid, 'SIGSTOP');
    // The exit code of cp is ignored, because other processes create and delete files during the copy.
    spawnSync('cp', ['-ax', this.path(machine), this.path(name)]);
    process.kill(pid, 'SIGCONT');
  }

  /** Restores an image as a disk snapshot rollback does: the files of the volume copy keep their inodes. */
  rollBack(machine: string, image: string): void {
    for (const name of readdirSync(this.copyOn(machine)))
      if (name !== 'cuts') execFileSync('cp', [join(this.copyOn(image), name), join(this.copyOn(machine), name)]);
    rmSync(this.path(image, 'volumes/copies'), { recursive: true });
    renameSync(this.path(machine, 'volumes/copies'), this.path(image, 'volumes/copies'));
    this.replace(machine, image);
  }

  replace(machine: string, image: string): void {
    rmSync(this.path(machine), { recursive: true });
    renameSync(this.path(image), this.path(machine));
  }

  /**
   * Compares the files on both machines. Reads go to the local volume copy, so the Pod runs on each machine in turn.
   */
  async compare(after: string): Promise<void> {
    await this.inSync();
    await this.runPodOn('b');
    this.t.is(await this.inPod(HASHES), this.hashes, `the files on b after ${after}`);
    await this.deletePod();
    await eventually('the volume is released', DEADLINE_MS, async () => (await this.volume()).writer === undefined);
    await this.inSync();
    const [a, b] = ['a', 'b'].map((machine) => readFileSync(join(this.copyOn(machine), 'data')));
    this.t.true(a!.equals(b!), `the copies are equal after ${after}`);
    await this.runPodOn('a');
    this.t.is(await this.inPod(HASHES), this.hashes, `the files on a after ${after}`);
  }
}

/** Takes an image of b, continues writing, and stops b before the last write. */
async function leaveImageBehind(site: Site): Promise<void> {
  await site.inSync();
  site.takeImage('b', 'image');
  await site.write();
  await site.on('b', 'down');
  await site.write();
}

/**
 * Rolls all machines back to images from different times, and leaves them off. The newest volume copy is then on b, and
 * the newest record of the volume on c.
 */
async function rollBackAll(site: Site): Promise<void> {
  await site.inSync();
  site.takeImage('a', 'image-a');
  await site.write();
  const { hashes } = site;
  site.takeImage('b', 'image-b');
  await site.write();
  site.takeImage('c', 'image-c');
  await site.write();
  for (const machine of MACHINES) await site.on(machine, 'down');
  for (const machine of ['a', 'b']) site.rollBack(machine, `image-${machine}`);
  site.replace('c', 'image-c');
  site.hashes = hashes;
}

const WAYS: Record<string, (site: Site) => Promise<void>> = {
  async 'a snapshot of the disk'(site) {
    await leaveImageBehind(site);
    site.rollBack('b', 'image');
    await site.rejoin('b');
  },
  async 'a clone that replaces the machine'(site) {
    await leaveImageBehind(site);
    site.replace('b', 'image');
    await site.rejoin('b');
  },
  async 'an old data disk under a node that keeps its identity'(site) {
    await leaveImageBehind(site);
    for (const name of ['data', 'marks', 'regions', 'checksums', 'progress'])
      execFileSync('cp', [join(site.copyOn('image'), name), join(site.copyOn('b'), name)]);
    await site.on('b', 'up');
  },
  async 'a folder from a backup, with data that is older than its marks'(site) {
    await leaveImageBehind(site);
    execFileSync('cp', ['--remove-destination', join(site.copyOn('image'), 'data'), site.copyOn('b')]);
    await site.on('b', 'up');
  },
  async 'all machines at different moments'(site) {
    await rollBackAll(site);
    await Promise.all(['b', 'c'].map((machine) => site.on(machine, 'up')));
    await site.on('a', 'up');
  },
  async 'all machines at different moments, of which the one with the newest copy starts late'(site) {
    await rollBackAll(site);
    await Promise.all(['a', 'c'].map((machine) => site.on(machine, 'up')));
    await site.runPodOn('a');
    site.t.not(await site.inPod(HASHES), site.hashes, 'the volume continues from the older copy');
    await site.on('b', 'up');
    await eventually('the newer copy is set aside', DEADLINE_MS, async () => (await site.volume()).setAside);
    await site.on('a', 'volume', 'use', 'data', 'b');
  },
};

/**
 * Checks `volume verify` on the state that a bug in earlier releases left: a copy with wrong bytes that still match its
 * own checksums.
 */
async function findDifference(site: Site): Promise<void> {
  const { t } = site;
  const equal = await site.run('a', 'volume', 'verify', 'data');
  t.regex(equal.stdout, /^default\/data: the replicas on a and b are equal \(\d+ MiB compared\)$/m);
  t.is(equal.code, 0);

  await site.deletePod();
  await site.on('b', 'down');
  const files = await openCopyFiles(site.copyOn('b'));
  const data = Buffer.from('wrong');
  t.deepEqual(await new Promise((resolve) => files.blocks.write({ at: 100, length: data.length, data }, resolve)), {});
  await files.close();
  await site.on('b', 'up');
  await site.inSync();
  const different = await site.run('a', 'volume', 'verify', 'data');
  t.regex(different.stdout, /the replicas on a and b differ in at least 1 region/);
  t.is(different.code, 1);
  t.regex(await site.on('a', 'volume'), /its replicas differ, so a failover may damage the data/);
  t.regex((await site.run('a', 'status')).stdout, /the replicas on a and b differ/);
  await eventually('the Event', DEADLINE_MS, async () =>
    (await site.kubectl(['get', 'events'])).includes('CopiesDiffer'),
  );

  await site.on('a', 'volume', 'remove', 'data', 'b');
  await site.on('a', 'volume', 'add', 'data', 'b');
  await site.compare('the wrong copy was replaced');
  t.is((await site.run('a', 'volume', 'verify', 'data')).code, 0);
}

async function onSite(t: ExecutionContext, story: (site: Site) => Promise<void>): Promise<void> {
  t.timeout(1_800_000);
  const site = new Site(t, await createQuickLab({ runtime: 'process' }));
  try {
    await story(site);
  } finally {
    for (const machine of MACHINES) await site.lab.tool('down', '--data', site.path(machine));
    await site.lab.close();
  }
}

const canRun = canMakeNetns() && missingHere() === undefined;
const real = needs('root, FUSE and loop devices', canRun, { serial: true });

real('both volume copies have every synced file after each kind of disk rollback', (t) =>
  onSite(t, async (site) => {
    await site.start();
    for (const [way, play] of Object.entries(WAYS)) {
      await play(site);
      await site.compare(way);
      t.log(way);
    }
  }),
);

real('volume verify reports copies that differ, and they are equal once the wrong one is replaced', (t) =>
  onSite(t, async (site) => {
    await site.start();
    await findDifference(site);
  }),
);

needs(`root, FUSE, loop devices and the commit ${EARLIER}`, canRun && hasCommit(EARLIER), { serial: true })(
  "a rolling upgrade with a volume in use resyncs none of the volume's old regions",
  (t) =>
    onSite(t, async (site) => {
      unpackRelease(EARLIER, site.path('earlier'));
      for (const machine of MACHINES) site.earlier.add(machine);
      await site.start();
      await site.inPod(
        `head -c ${40 * MIB} /dev/urandom > $KONTIKI_VOLUME_DATA/old; sync -f $KONTIKI_VOLUME_DATA; echo done`,
      );
      await site.write();
      // A region that is copied gets a new mark. The marks follow two headers of 4 KiB.
      const marksOn = (machine: string): Float64Array =>
        new Float64Array(Uint8Array.from(readFileSync(join(site.copyOn(machine), 'marks')).subarray(8192)).buffer);
      const before = marksOn('b');

      await site.on('b', 'down');
      await site.inPod('touch $KONTIKI_VOLUME_DATA/meanwhile; sync -f $KONTIKI_VOLUME_DATA; echo done');
      for (const machine of ['b', 'c', 'a']) {
        if (machine !== 'b') await site.on(machine, 'down', '--keep');
        site.earlier.delete(machine);
        await site.on(machine, 'up');
        await site.inSync();
      }
      await site.compare('the upgrade');
      const untouched = marksOn('b').filter((mark, region) => mark > 0 && mark === before[region]).length;
      t.true(untouched >= 30, `${untouched} regions keep their marks`);
      t.is((await site.run('a', 'volume', 'verify', 'data')).code, 0);
    }),
);
