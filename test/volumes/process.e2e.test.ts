/**
 * Tests of the volume process, which reads and writes the data of volumes, on real mounts and loop devices. The tests
 * of shared volumes are in shared-mounts.ts.
 */
import { createHash } from 'node:crypto';
import { execFile, execFileSync, spawn } from 'node:child_process';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, createServer } from 'node:tls';
import { promisify } from 'node:util';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import { createVolumeNetwork } from '#src/drivers/volume-network.ts';
import { stopVolumeProcess } from '#src/drivers/volume-process.ts';
import { cleanUp, trim } from '#src/volumes/process/devices/device.ts';
import { releaseBuffer } from '#src/volumes/process/buffer-pool.ts';
import { FuseRequestBuffers } from '#src/volumes/process/devices/fuse.ts';
import { trimVolume } from '#src/volumes/process/devices/trim.ts';
import { RemovedVolumeCopies } from '#src/volumes/process/copies/removed-copies.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { createLinuxVolumeProcessPorts } from '#src/volumes/process/linux.ts';
import {
  FILES_LINK,
  VOLUME_LINK_PROTOCOL,
  VolumeLinks,
  type VolumeLinkEvents,
} from '#src/volumes/process/links/links.ts';
import { openCopyFiles } from './copy-files.ts';
import { HISTORY_STORIES } from './histories.ts';
import { inWorld, MAY_GROW, real } from './one-world.ts';
import { certificatesOf, until, VolumeWorld, type VolumeNode } from './process-world.ts';
import { encodeSharedVolumeFrame, SHARED_VOLUME_FRAME } from '#src/volumes/shared/protocol.ts';
import { steadyAt } from '#test/support/clock-reading.ts';
import { inFolders, MANY, sh, SHARED_STORIES } from './shared-mounts.ts';

const machine = { clock: createClock(), disk: volumeDisk, network: createVolumeNetwork(VOLUME_LINK_PROTOCOL) };
const MB = 2 ** 20;
/** Runs `sync` asynchronously, because the fake nodes run in this process and must answer requests in the meantime. */
const sync = async (path: string): Promise<void> =>
  void (await promisify(execFile)('sync', [path], { timeout: 20_000 }));

const create = async (node: VolumeNode, name: string, copies: number, bytes = 64 * MB): Promise<void> => {
  const request = { name, capacityRange: { requiredBytes: bytes }, parameters: { copies: String(copies) } };
  const { volume } = await node.call<{ volume: { volumeId: string } }>('Controller/CreateVolume', request);
  if (volume.volumeId !== name) throw new Error(`the volume is called ${volume.volumeId}`);
};

/**
 * Returns the nice values of the main thread and of the threads that read, write and sync files (proc_pid_stat(5),
 * field 19).
 */
function prioritiesOf(pid: number): string[] {
  const threads = readdirSync(`/proc/${pid}/task`).map((id) => readFileSync(`/proc/${pid}/task/${id}/stat`, 'utf8'));
  return threads
    .filter((stat) => /^\d+ \((node|libuv)-(MainThread|worker)\)/.test(stat))
    .map((stat) => stat.slice(stat.lastIndexOf(')') + 2).split(' ')[16]!);
}

for (const [kind, capability] of Object.entries({ single: { mount: {} }, shared: MANY }))
  real(`a cancelled mount of a ${kind} volume without a living copy does not hold up its unmount`, async (t) => {
    const world = await VolumeWorld.start('n1', 'n2');
    t.teardown(async () => void (await world.end()));
    const [holder, user] = world.nodes as [VolumeNode, VolumeNode];
    const request = { name: 'lost', parameters: { copies: '1' }, volumeCapabilities: [capability] };
    await holder.call('Controller/CreateVolume', request);
    await holder.kill();
    const cancelled = new AbortController();
    const staging = user.stage('lost', capability, cancelled.signal);
    await until('the attempt', () => world.left().length > 0);
    cancelled.abort();
    await t.throwsAsync(staging, { message: /CANCELLED/ });
    let isWithdrawn = false;
    // The attempt would take a minute or more.
    await Promise.race([user.withdraw('lost').then(() => (isWithdrawn = true)), sleep(40_000, 0, { ref: false })]);
    t.true(isWithdrawn);
    t.false(world.left().includes(user.path('staging', 'lost')));
    await holder.start();
    t.is(await sh(await user.publish('lost', capability), 'echo back >file; cat file'), 'back');
  });

real('the CSI driver has the calls that the specification requires, and refuses incomplete requests', async (t) => {
  await inWorld(t, ['n1'], async (node) => {
    t.deepEqual(await node.call('Identity/Probe', {}), {});
    for (const method of ['Controller/CreateVolume', 'Controller/DeleteVolume', 'Node/NodeUnpublishVolume'])
      await t.throwsAsync(node.call(method, {}), { message: /INVALID_ARGUMENT.* requires the field/ });
    await t.throwsAsync(node.call('Controller/ListSnapshots', {}), { message: /INVALID_ARGUMENT.* source_volume_id/ });
    await create(node, 'sane', 1);
    await t.throwsAsync(create(node, 'sane', 1, 128 * MB), { message: /ALREADY_EXISTS/ });
    const validate = (capability: object) =>
      node.call('Controller/ValidateVolumeCapabilities', { volumeId: 'sane', volumeCapabilities: [capability] });
    t.like(await validate({ mount: { fsType: 'ext4' } }), {
      confirmed: { volumeCapabilities: [{ mount: { fsType: 'ext4' } }] },
    });
    t.like(await validate(MANY), { confirmed: null, message: 'the volume sane was created for one node at a time' });
    await t.throwsAsync(node.call('Node/NodeExpandVolume', { volumeId: 'none', volumePath: '/p' }), {
      message: /NOT_FOUND/,
    });
  });
});

real('a volume process without volumes exits when its node tells it to', async (t) => {
  const world = await VolumeWorld.start('n1');
  t.teardown(() => world.end());
  const [node] = world.nodes;
  const ended = new Promise((resolve) => node!.process.once('exit', resolve));
  node!.tell({ end: true });
  t.is(await ended, 0);
});

real('an agent cannot open a volume on another node unless it has a copy of it or uses it', async (t) => {
  const world = await VolumeWorld.start('n1', 'agent1');
  const heard: string[] = [];
  const ignored = (): void => undefined;
  const thief = new VolumeLinks(machine, {
    received: ignored,
    contentHandlerFor: () => async function* () {},
    lost: ignored,
    left: ignored,
    asked: ignored,
    opened: ignored,
    log: ignored,
    answered: (_node, id, { type }) => void heard.push(`${id} ${type}`),
    filesAnswered: (_node, id) => void heard.push(`${id} files`),
  });
  t.teardown(async () => {
    thief.close();
    await world.end();
  });
  const [home, agent] = world.nodes as [VolumeNode, VolumeNode];
  const request = { name: 'files', capacityRange: { requiredBytes: 32 * MB }, parameters: { copies: '1' } };
  await home.call('Controller/CreateVolume', { ...request, volumeCapabilities: [MANY] });
  writeFileSync(join(home.directory, 'greeting'), 'hello');
  await sh(await home.publish('files', MANY), `cp ${home.directory}/greeting .`);
  // No writer has connected to this copy yet, so the copy would accept any generation.
  await create(home, 'idle', 1);
  const idle = world.records.get('idle')!;
  world.answer({ change: { id: 'idle', revision: idle.revision, to: { ...idle, generation: 2 } } });

  await thief.listen(world.certificates.get('agent1')!, 0);
  thief.addresses = world.peers;
  thief.wanted = [FILES_LINK, 'idle'].map((volume) => ({ node: 'n1', volume }));
  await until('the links', () => thief.isOpen('n1', FILES_LINK) && thief.isOpen('n1', 'idle'));
  thief.ask('n1', 'files', encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.BEAT));
  thief.send('n1', 'idle', { type: 'hello', generation: 1, session: 1 });
  await until('the answer of the copy', () => heard.some((one) => one.startsWith('idle')));
  t.deepEqual(heard, ['idle refused']);
  thief.close();

  world.attached.add('files agent1');
  t.is(await sh(await agent.publish('files', MANY), 'cat greeting'), 'hello');
  t.is(world.records.get('files')?.writer, 'n1');
  for (const node of [agent, home]) await node.withdraw('files');
});

real('a volume is unstaged from its node even though an unrelated container still has its file system mounted', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node!, 'held', 1);
    const path = await node!.publish('held');
    // When the host's mounts are private, an unmount does not propagate to a new mount namespace.
    const other = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-c', 'echo there; exec sleep 100']);
    try {
      await new Promise((resolve) => other.stdout.once('data', resolve));
      writeFileSync(join(path, 'a'), 'not synced');
      await node!.withdraw('held');
      t.is(readFileSync(join(await node!.publish('held'), 'a'), 'utf8'), 'not synced');
      t.is(new Set(prioritiesOf(node!.pid)).size, 1, 'threads that sync files wait no longer than the main one');
    } finally {
      other.kill('SIGKILL');
    }
    await node!.withdraw('held');
  }),
);

real(
  'a container that keeps writing while its volume is unstaged gets errors, and the next node has all that it synced',
  (t) =>
    inWorld(t, ['n1', 'n2'], async (first, second) => {
      await create(first!, 'fenced', 2);
      const path = await first!.publish('fenced');
      const writes =
        'cd "$0"; n=1; while echo $n >> lines && sync lines; do echo $n; n=$((n + 1)); sleep 0.05; done; echo refused';
      const container = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-c', writes, path]);
      let synced = '';
      container.stdout.on('data', (text: Buffer) => (synced += text.toString()));
      try {
        await until('the first synced line', () => synced !== '');
        await first!.withdraw('fenced');
        await until('a refused write', () => synced.endsWith('refused\n'));
        const lines = readFileSync(join(await second!.publish('fenced'), 'lines'), 'utf8');
        t.true(lines.startsWith(synced.replace('refused\n', '')));
      } finally {
        container.kill('SIGKILL');
      }
      await second!.withdraw('fenced');
    }),
);

real('a volume is created, mounted, written, expanded and mounted again with its data', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node!, 'grown', 1);
    const path = await node!.publish('grown');
    writeFileSync(join(path, 'a'), 'hello');
    await sync(join(path, 'a'));
    const bytes = (): number => statfsSync(path).blocks * statfsSync(path).bsize;
    t.true(bytes() > 48 * MB && bytes() < 64 * MB, `${bytes()}`);
    const full = t.throws(() => execFileSync('dd', ['if=/dev/zero', `of=${path}/full`, 'bs=1M'], { stdio: 'pipe' }));
    t.regex(String(full?.message), /No space left on device/);
    rmSync(join(path, 'full'));
    const used = (): number => statSync(node!.path('volumes/copies/grown/data')).blocks * 512;
    const usedBefore = used();
    // Blocks become free only once the journal has recorded them, which may take another commit.
    for (let look = 0; look < 10 && used() > usedBefore - 32 * MB; look += 1) {
      await sync(path);
      await trim(path, { offset: 0, length: 64 * MB });
    }
    await until('the room of the deleted file', () => used() < usedBefore - 32 * MB);
    const capacityRange = { requiredBytes: 128 * MB };
    await node!.call('Controller/ControllerExpandVolume', { volumeId: 'grown', capacityRange });
    const growing = node!.call('Node/NodeExpandVolume', { volumeId: 'grown', volumePath: path, capacityRange });
    if (MAY_GROW) {
      await growing;
      t.true(bytes() > 100 * MB, `${bytes()}`);
    } else t.regex((await t.throwsAsync(growing)).message, /SYS_RESOURCE/);
    await node!.withdraw('grown');
    t.is(readFileSync(join(await node!.publish('grown'), 'a'), 'utf8'), 'hello');
    t.true(bytes() > 100 * MB, `${bytes()}`);
    await node!.withdraw('grown');
  }),
);

real('a volume with a snapshot is trimmed in slices, and the next backup frees the space of a deleted file', (t) =>
  inWorld(t, ['n1'], async (node) => {
    // The last MiB is beyond the end of the file system.
    await create(node!, 'backed-up', 1, 1025 * MB);
    const path = await node!.publish('backed-up');
    await sh(path, 'dd if=/dev/urandom of=large bs=1M count=40 conv=fsync status=none');
    const usedMiB = (): number => {
      const { used = 0, cuts = {} } = node!.state['backed-up'] ?? {};
      return Object.values(cuts).reduce((sum, bytes) => sum + bytes, used) / MB;
    };
    await node!.content.snapshot('backed-up', 'backup-1');
    await until('the report of the file', () => usedMiB() > 40);
    await sh(path, 'rm large && sync -f .');
    let flushes = 0;
    await trimVolume((await createLinuxVolumeProcessPorts(machine.clock, node!.directory)).kernel, {
      path,
      bytes: 1025 * MB,
      hasSnapshots: () => true,
      hasLostBlocks: false,
      isMounted: () => true,
      flush: () => sync(path).then(() => (flushes += 1)),
    });
    t.is(flushes, 8, 'one after each block group');
    await node!.content.snapshot('backed-up', 'backup-2');
    await node!.content.drop('backed-up', 'backup-1');
    await until('the space of the deleted file', () => usedMiB() < 8);
    await node!.withdraw('backed-up');
  }),
);

/**
 * Writes the journal's blocks to their places, for tests that use debugfs. An unmount does not while another mount
 * namespace, such as one of a concurrent test, has the file system. The next e2fsck then replays the journal over the
 * blocks that debugfs has changed.
 */
const EMPTY_JOURNAL = '/sbin/fsfreeze --freeze . && /sbin/fsfreeze --unfreeze .';

real('a damaged file system is not mounted, and its repair reaches both copies', (t) =>
  inWorld(t, ['n1', 'n2'], async (n1, n2) => {
    await create(n1!, 'broken', 2);
    await sh(await n1!.publish('broken'), `mkdir folder && echo monday >folder/file && ${EMPTY_JOURNAL}`);
    await t.throwsAsync(n2!.content.requireUnmounted('broken'), { code: 'VOLUME_MOUNTED' });
    await t.throwsAsync(n2!.content.repair('broken', undefined), { code: 'VOLUME_MOUNTED' });
    await n1!.withdraw('broken');
    const device = await n1!.publish('broken', { block: {} });
    await sh('/', `printf 'clri /folder\\nssv state 2\\n' | /sbin/debugfs -w -f - ${device}`);
    await n1!.withdraw('broken');
    const { message } = await t.throwsAsync(n1!.stage('broken'));
    t.regex(message, /'kontiki volume repair broken' takes a snapshot.*deleted\/unused inode/);
    t.notRegex(message, /loop|MANUALLY/);

    t.like(await n2!.content.repair('broken', 'n1'), { outcome: 'repaired' });
    t.like(await n2!.content.repair('broken', undefined), { outcome: 'clean' });
    for (const node of [n1!, n2!]) await sh(node.path('volumes/copies/broken'), '/sbin/e2fsck -f -n data');
    t.is(await sh(await n2!.publish('broken'), 'cat lost+found/*'), 'monday');
    await n2!.withdraw('broken');
  }),
);

real('a repair does not overwrite a block of the file system that no copy can read', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node!, 'rotten', 1);
    await sh(await node!.publish('rotten'), `echo monday >file && ${EMPTY_JOURNAL}`);
    await node!.withdraw('rotten');
    const folder = node!.path('volumes/copies/rotten');
    const inodeBlock = Number(/block (\d+),/.exec(await sh(folder, "/sbin/debugfs -R 'imap /file' data"))![1]);
    const disk = openSync(join(folder, 'data'), 'r+');
    writeSync(disk, 'x', inodeBlock * 4096 + 4095);
    closeSync(disk);
    await t.throwsAsync(node!.stage('rotten'), { message: /cannot be read .* restore a backup/ });
    await t.throwsAsync(node!.content.repair('rotten', undefined), { code: 'VOLUME_UNREADABLE' });
    t.is(await sh(folder, "/sbin/debugfs -n -R 'cat /file' data"), 'monday');
  }),
);

real('an unused volume gets its missing copy rebuilt, and a Pod does not have to wait for the rebuild', (t) =>
  inWorld(t, ['n1', 'n2'], async (n1, n2) => {
    await create(n1!, 'lacking', 1);
    writeFileSync(join(await n1!.publish('lacking'), 'a'), Buffer.alloc(8 * MB, 'kept'));
    await n1!.withdraw('lacking');
    const { world } = n1!;
    const record = (): VolumeRecord => world.records.get('lacking')!;
    const copies = [...record().copies, { node: 'n2', state: 'behind' as const }];
    world.answer({ change: { id: 'lacking', revision: record().revision, to: { ...record(), wanted: 2, copies } } });
    await until('the second copy', () => record().copies.every(({ state }) => state === 'whole'));
    await until('the volume is free', () => record().writer === undefined);
    await n1!.kill();
    const one = record().copies.filter(({ node }) => node === 'n2');
    world.answer({
      change: { id: 'lacking', revision: record().revision, to: { ...record(), wanted: 1, copies: one } },
    });
    t.is(readFileSync(join(await n2!.publish('lacking'), 'a'), 'utf8').length, 8 * MB);
    await n2!.withdraw('lacking');

    // This copy can never get in sync, since its node is gone.
    const lost = [...one, { node: 'n1', state: 'behind' as const }];
    world.answer({
      change: { id: 'lacking', revision: record().revision, to: { ...record(), wanted: 2, copies: lost } },
    });
    await until('the attempt', () => record().isLent);
    await n2!.publish('lacking');
    t.is(record().isLent, undefined);
    await n2!.withdraw('lacking');
  }),
);

real('a block that is damaged on disk is read from another copy, or fails with EIO when there is none', (t) =>
  inWorld(t, ['n1', 'n2'], async (node) => {
    for (const copies of [1, 2]) {
      const id = `pvc-${copies}`;
      await create(node!, id, copies);
      const text = 'as it was written '.repeat(1000);
      const file = join(await node!.publish(id), 'a');
      writeFileSync(file, text);
      await sync(file);
      await node!.withdraw(id);
      const data = node!.path('volumes/copies', id, 'data');
      const at = readFileSync(data).indexOf(text);
      const disk = openSync(data, 'r+');
      writeSync(disk, 'as it was never written', at + 5000);
      closeSync(disk);
      const path = join(await node!.publish(id), 'a');
      if (copies === 1) {
        t.throws(() => readFileSync(path), { code: 'EIO' });
        // Remount read-only, as ext4 does when an I/O error hits its journal. The writer keeps running, but the volume
        // must be unmounted anyway.
        await promisify(execFile)('mount', ['-o', 'remount,ro', node!.path('staging', id)]);
        await until('the unmount', () => node!.world.left().length === 0);
        await until('the reason', () => node!.said.includes('its file system refuses writes'));
      } else {
        t.is(readFileSync(path, 'utf8'), text);
        await until('a repaired copy', () => readFileSync(data).indexOf(text) === at);
      }
      await node!.withdraw(id);
    }
  }),
);

real(
  'after the volume process is killed, I/O fails at once; the next process remounts the volume and reports missing volume files',
  (t) =>
    inWorld(t, ['n1'], async (node) => {
      await create(node!, 'gone', 1);
      await node!.publish('gone');
      await node!.withdraw('gone');
      await create(node!, 'killed', 1);
      const path = await node!.publish('killed');
      writeFileSync(join(path, 'a'), 'synced');
      await sync(join(path, 'a'));
      await node!.kill();
      const write = async (): Promise<void> => {
        writeFileSync(join(path, 'b'), 'x');
        await sync(join(path, 'b'));
      };
      const failure: Error & { killed?: boolean } = await t.throwsAsync(write);
      t.not(failure.killed, true, 'the kernel refuses the write, and does not wait for the next process');
      rmSync(node!.path('volumes/copies/gone'), { recursive: true });
      await node!.start();
      await until('the volume', () => existsSync(join(path, 'a')));
      t.is(readFileSync(join(path, 'a'), 'utf8'), 'synced');
      writeFileSync(join(path, 'b'), 'more');
      await sync(join(path, 'b'));
      await node!.withdraw('killed');
      t.regex((await t.throwsAsync(node!.publish('gone'))).message, /gone had data, and its files on n1 are gone/);
    }),
);

real('a failed volume is unmounted, its mount point cannot be written to, and it is mounted again on request', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node!, 'failed', 1);
    const path = await node!.publish('failed');
    writeFileSync(join(path, 'a'), 'synced');
    await sync(join(path, 'a'));
    const record = node!.world.records.get('failed')!;
    node!.world.answer({ change: { id: 'failed', revision: record.revision, to: { ...record, generation: 9 } } });
    await until('the unmount', () => node!.world.left().length === 0);
    t.throws(() => mkdirSync(join(path, 'database'), { recursive: true }), { code: 'ENOTDIR' });
    t.is(readFileSync(join(await node!.publish('failed'), 'a'), 'utf8'), 'synced');

    // Simulates files that an earlier release allowed a container to write underneath the mount point.
    execFileSync('umount', [path]);
    writeFileSync(join(path, 'astray'), 'kept');
    await node!.withdraw('failed');
    const [kept = ''] = readdirSync(node!.path('volumes/left-over/failed'));
    t.is(readFileSync(node!.path('volumes/left-over/failed', kept, 'astray'), 'utf8'), 'kept');
  }),
);

real(
  'a volume that a full disk has made read-only is unmounted, and works again when there is free space',
  async (t) => {
    const world = await VolumeWorld.start('n1');
    const [node] = world.nodes as [VolumeNode];
    const disk = node.path('volumes/copies');
    mkdirSync(disk, { recursive: true });
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=40m', 'small', disk]);
    t.teardown(async () => {
      execFileSync('umount', ['-l', disk]);
      await world.end();
    });
    await create(node, 'full', 1, 256 * MB);
    const path = await node.publish('full');
    writeFileSync(join(path, 'a'), 'synced');
    await sync(join(path, 'a'));
    t.throws(() => writeFileSync(join(disk, 'filler'), Buffer.alloc(40 * MB)), { code: 'ENOSPC' });
    // Creates folders until the journal needs a block for which the disk has no space.
    const fill = 'for i in $(seq 2000); do mkdir $(seq -f "$i-%g" 50) && sync -f . || exit 0; done';
    await promisify(execFile)('sh', ['-c', fill], { cwd: path, timeout: 60_000 });
    await until('the unmount', () => !world.left().includes(path));
    rmSync(join(disk, 'filler'));
    await node.publish('full');
    writeFileSync(join(path, 'b'), 'again');
    await sync(join(path, 'b'));
    t.is(readFileSync(join(path, 'a'), 'utf8'), 'synced');
    await node.withdraw('full');
  },
);

real(
  'a volume process that does not exit when its node is taken down is killed, also when its folder is given by a symlink',
  async (t) => {
    const world = await VolumeWorld.start('n1');
    t.teardown(() => world.end());
    const [node] = world.nodes as [VolumeNode];
    const ended = new Promise((resolve) => node.process.once('exit', (_code, signal) => resolve(signal)));
    node.process.kill('SIGSTOP');
    symlinkSync(node.directory, join(world.directory, 'link'));
    await stopVolumeProcess(join(world.directory, 'link'), 200);
    t.is(await ended, 'SIGKILL');
  },
);

real('a volume with two copies moves to another node, even when its first node is lost', (t) =>
  inWorld(t, ['n1', 'n2'], async (first, second) => {
    await create(first!, 'moved', 2);
    const path = await first!.publish('moved');
    writeFileSync(join(path, 'a'), 'one');
    await sync(join(path, 'a'));
    const inUse = await t.throwsAsync(second!.publish('moved'));
    t.regex(inUse.message, /FAILED_PRECONDITION.*written by the node n1/);
    await first!.withdraw('moved');
    const there = await second!.publish('moved');
    t.is(readFileSync(join(there, 'a'), 'utf8'), 'one');
    writeFileSync(join(there, 'a'), 'two');
    await sync(join(there, 'a'));
    await second!.kill();
    // Detach the volume, as the CSI attacher does for a lost node.
    await first!.call('Controller/ControllerUnpublishVolume', { volumeId: 'moved', nodeId: 'n2' });
    t.is(readFileSync(join(await first!.publish('moved'), 'a'), 'utf8'), 'two');
    await first!.withdraw('moved');
    await cleanUp(second!.path('volumes/files'));
  }),
);

real('a volume with three copies keeps its data when two of them are lost one after the other', (t) =>
  inWorld(t, ['n1', 'n2', 'n3'], async (first, second, third) => {
    await create(first!, 'three', 3);
    const path = await first!.publish('three');
    const states = (): string =>
      first!.world.records
        .get('three')!
        .copies.map(({ state }) => state)
        .join();
    t.is(states(), 'whole,whole,whole');
    writeFileSync(join(path, 'a'), 'one');
    await sync(join(path, 'a'));
    await second!.kill();
    writeFileSync(join(path, 'a'), 'two');
    await sync(join(path, 'a'));
    t.is(states(), 'whole,behind,whole');
    await first!.kill();
    await first!
      .call('Controller/ControllerUnpublishVolume', { volumeId: 'three', nodeId: 'n1' })
      .catch(() => undefined);
    await third!.call('Controller/ControllerUnpublishVolume', { volumeId: 'three', nodeId: 'n1' });
    t.is(readFileSync(join(await third!.publish('three'), 'a'), 'utf8'), 'two');
    await second!.start();
    await until('the second copy', () => states() === 'behind,whole,whole');
    await third!.withdraw('three');
    await cleanUp(first!.path('volumes/files'));
  }),
);

real('a lost volume copy delays writes only briefly, and gets back in sync after its node returns', (t) =>
  inWorld(t, ['n1', 'n2'], async (first, second) => {
    await create(first!, 'behind', 2);
    const path = await first!.publish('behind');
    const { records } = first!.world;
    const whole = (): number => records.get('behind')!.copies.filter(({ state }) => state === 'whole').length;
    await second!.kill();
    writeFileSync(join(path, 'a'), Buffer.alloc(3 * MB, 'a'));
    await sync(join(path, 'a'));
    t.is(whole(), 1);
    await second!.start();
    await until('the second copy', () => whole() === 2);
    await first!.withdraw('behind');
    const data = (node: VolumeNode): Buffer => readFileSync(node.path('volumes/copies/behind/data'));
    t.true(data(first!).equals(data(second!)));
    t.is(readFileSync(join(await second!.publish('behind'), 'a'), 'utf8'), 'a'.repeat(3 * MB));
    await second!.withdraw('behind');
  }),
);

real('a snapshot keeps its content while the volume changes, and new volumes can be restored from it', (t) =>
  inWorld(t, ['n1', 'n2', 'n3'], async (first, second, third) => {
    await create(first!, 'cut', 2);
    const path = await first!.publish('cut');
    writeFileSync(join(path, 'a'), Buffer.alloc(5 * MB, 'a'));
    writeFileSync(join(path, 'b'), 'one');
    // The files were never synced, and the volume's writer is on another node.
    const { nodes, bytes } = await third!.content.snapshot('cut', 's1');
    t.deepEqual([nodes?.toSorted(), bytes], [['n1', 'n2'], 64 * MB]);
    writeFileSync(join(path, 'a'), Buffer.alloc(5 * MB, 'x'));
    writeFileSync(join(path, 'b'), 'two');
    await second!.content.snapshot('cut', 's2');
    writeFileSync(join(path, 'b'), 'three');
    await sync(join(path, 'b'));

    const sizeOf = async (content: AsyncIterable<VolumeExtent>): Promise<number> => {
      let size = 0;
      for await (const piece of content) size += piece.bytes.length;
      return size;
    };
    const all = await sizeOf(third!.content.read({ volume: 'cut', name: 's2' }));
    const changed = await sizeOf(third!.content.read({ volume: 'cut', name: 's2', since: 's1' }));
    t.true(all < 20 * MB, `${all}`);
    t.true(changed > 5 * MB && changed < all, `${changed} of ${all}`);

    const restore = async (node: VolumeNode, name: string, id: string): Promise<string> => {
      const content = node.content.read({ volume: 'cut', name });
      await node.content.fill({ id, bytes: 64 * MB, copies: 2, node: node.name }, content);
      const restored = await node.publish(id);
      const text = readFileSync(join(restored, 'a')).toString('latin1', 4 * MB, 4 * MB + 1);
      const read = text + readFileSync(join(restored, 'b'), 'utf8');
      await node.withdraw(id);
      return read;
    };
    t.is(await restore(third!, 's1', 'old-1'), 'aone');
    t.is(await restore(second!, 's2', 'old-2'), 'xtwo');
    await third!.content.drop('cut', 's2');
    t.is(await restore(first!, 's1', 'old-3'), 'aone');
    t.deepEqual(
      (await first!.content.list('cut')).map(({ id }) => id),
      ['s1'],
    );
    await first!.withdraw('cut');
    // The volume has no writer now, so the process becomes the writer just for the snapshot.
    await second!.content.snapshot('cut', 's3');
    t.is(await restore(second!, 's3', 'old-4'), 'xthree');
    t.is(second!.world.records.get('cut')!.writer, undefined);
    // Data of a deleted snapshot that an older snapshot still needs moves to the older one.
    const kept = (): number => readdirSync(first!.path('volumes/copies/cut/cuts')).length;
    await until('the dropped snapshot to go', () => kept() === 2);
    t.is(await restore(first!, 's1', 'old-5'), 'aone');
    await third!.content.drop('cut', 's1');
    await until('the oldest snapshot to go', () => kept() === 1);
  }),
);

real(
  'volume copies that are added later fetch the snapshots, also on an agent, and keep them when all earlier copies are gone',
  async (t) => {
    const world = await VolumeWorld.start('n1', 'agent1');
    t.teardown(() => world.end());
    const [first, later] = world.nodes as [VolumeNode, VolumeNode];
    await create(first, 'moved', 1);
    const path = await first.publish('moved');
    writeFileSync(join(path, 'same'), Buffer.alloc(8 * MB, 's'));
    const contents: Buffer[] = [];
    const imageOf = async (node: VolumeNode, name: string): Promise<Buffer> => {
      const image = Buffer.alloc(64 * MB);
      for await (const { offset, bytes } of node.content.read({ volume: 'moved', name })) image.set(bytes, offset);
      return image;
    };
    for (const name of ['s1', 's2']) {
      writeFileSync(join(path, 'changed'), Buffer.alloc(MB, name));
      await first.content.snapshot('moved', name);
      contents.push(await imageOf(first, name));
    }
    await first.content.snapshot('moved', 'backup-1');
    await first.withdraw('moved');
    const change = (to: Partial<VolumeRecord>): void => {
      const record = world.records.get('moved')!;
      world.answer({ change: { id: 'moved', revision: record.revision, to: { ...record, ...to } } });
    };
    change({ copies: [...world.records.get('moved')!.copies, { node: 'agent1', state: 'behind' }] });
    await until('both snapshots', () => later.state['moved']?.copy?.cuts.join() === 's1,s2');
    t.true(later.state['moved']!.cuts!['s2']! < 8 * MB, 'what has not changed is stored once');

    await first.kill();
    await later.kill();
    await later.start();
    const snapshots = world.records.get('moved')!.snapshots.map((one) => ({ ...one, nodes: ['agent1'] }));
    change({ copies: [{ node: 'agent1', state: 'whole' }], snapshots });
    t.true((await imageOf(later, 's1')).equals(contents[0]!));
    await later.content.drop('moved', 's1');
    await until('the older one to go', () => readdirSync(later.path('volumes/copies/moved/snapshots')).length === 1);
    t.true((await imageOf(later, 's2')).equals(contents[1]!));
  },
);

real('a node that loses a volume to another node while mounting it leaves nothing mounted', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node!, 'raced', 1);
    const { world } = node!;
    const answer = world.answer.bind(world);
    world.answer = (question) => {
      const claimed = answer(question);
      if (claimed?.writer !== 'n1') return claimed;
      const to = { ...claimed, writer: 'n2', generation: claimed.generation + 1 };
      answer({ change: { id: 'raced', revision: claimed.revision, to } });
      return claimed;
    };
    await t.throwsAsync(node!.stage('raced')).finally(() => (world.answer = answer));
    t.deepEqual(world.left(), []);
  }),
);

real('a volume copy whose files were recreated does not serve its new content as the content of a snapshot', (t) =>
  inWorld(t, ['n1', 'n2'], async (first, second) => {
    await create(first!, 'anew', 2);
    writeFileSync(join(await first!.publish('anew'), 'a'), 'one');
    await first!.content.snapshot('anew', 's1');
    await first!.withdraw('anew');
    await second!.kill();
    rmSync(second!.path('volumes/copies/anew/data'));
    await second!.start();
    await until('the snapshot', () => second!.state['anew']?.copy?.cuts.includes('s1'));
    const digestOn = async ({ content }: VolumeNode): Promise<string> => {
      const hash = createHash('sha256');
      for await (const { bytes } of content.read({ volume: 'anew', name: 's1' })) hash.update(bytes);
      return hash.digest('hex');
    };
    t.is(await digestOn(second!), await digestOn(first!));
  }),
);

real(
  'CSI: a snapshot outlives its volume, a larger volume can be restored from it, and a clone needs no snapshot',
  (t) =>
    inWorld(t, ['n1'], async (node) => {
      await create(node!, 'source', 1);
      writeFileSync(join(await node!.publish('source'), 'a'), 'kept');
      const taken = { sourceVolumeId: 'source', name: 'snapshot-1' };
      const { snapshot } = await node!.call<{ snapshot: { snapshotId: string } }>('Controller/CreateSnapshot', taken);
      t.like(snapshot, {
        snapshotId: 'source@snapshot-1',
        sourceVolumeId: 'source',
        sizeBytes: 64 * MB,
        readyToUse: true,
      });
      t.deepEqual(await node!.call('Controller/CreateSnapshot', taken), { snapshot });
      const { snapshotId } = snapshot;
      t.like(await node!.call('Controller/ListSnapshots', { snapshotId }), { entries: [{ snapshot }] });
      const begin = async (name: string, volumeContentSource: object, requiredBytes: number): Promise<string> => {
        const request = { name, capacityRange: { requiredBytes }, parameters: { copies: '1' }, volumeContentSource };
        await node!.call('Controller/CreateVolume', request);
        const path = await node!.publish(name);
        const text =
          readFileSync(join(path, 'a'), 'utf8') + String(statfsSync(path).blocks * statfsSync(path).bsize > 100 * MB);
        await node!.withdraw(name);
        return text;
      };
      t.is(await begin('clone', { volume: { volumeId: 'source' } }, 64 * MB), 'keptfalse');
      t.deepEqual(
        node!.world.records.get('source')!.snapshots.map(({ id }) => id),
        ['snapshot-1'],
      );
      await node!.withdraw('source');
      await node!.call('Controller/DeleteVolume', { volumeId: 'source' });
      t.is(await begin('restored', { snapshot: { snapshotId } }, 128 * MB), 'kepttrue');
      const small = begin('small', { snapshot: { snapshotId } }, 32 * MB);
      t.regex((await t.throwsAsync(small)).message, /INVALID_ARGUMENT.*33554432 bytes cannot begin with/);
      const block = { block: {} };
      await create(node!, 'raw', 1);
      // The test does not sync this write. Only the snapshot does.
      execFileSync('dd', [`of=${await node!.publish('raw', block)}`, 'bs=4096', 'conv=notrunc'], {
        input: 'r'.repeat(4096),
      });
      const ofRaw = { sourceVolumeId: 'raw', name: 'snapshot-2' };
      const raw = await node!.call<{ snapshot: { snapshotId: string } }>('Controller/CreateSnapshot', ofRaw);
      const request = { name: 'raw-2', parameters: { copies: '1' }, volumeContentSource: { snapshot: raw.snapshot } };
      await node!.call('Controller/CreateVolume', request);
      const device = await node!.publish('raw-2', block);
      t.is(execFileSync('head', ['-c', '4097', device], { encoding: 'latin1' }), `${'r'.repeat(4096)}\0`);
      for (const id of ['raw', 'raw-2']) await node!.withdraw(id);
      await node!.call('Controller/DeleteSnapshot', { snapshotId });
      t.false(node!.world.records.has('source'));
      await node!.call('Controller/DeleteSnapshot', { snapshotId });
      await node!.call('Controller/DeleteVolume', { volumeId: 'source' });
    }),
);

for (const [title, play] of Object.entries({ ...HISTORY_STORIES, ...SHARED_STORIES })) real(title, play);

real(
  'a new volume process takes over without interrupting I/O, also for shared volumes and for programs that wait for a lock',
  (t) =>
    inFolders(t, ['common', 'n1', 'n2'], async (nodes, [one = '', two = '']) => {
      const [node] = nodes;
      await create(node!, 'taken', 2);
      const path = await node!.publish('taken');
      const appends =
        'for i in $(seq 100000); do [ -e stop ] && break; echo $i >> log && sync log || exit 1; done; echo $i';
      const writer = sh(path, appends);
      // Only shells touch the volume. This process plays the nodes: if it blocked on the volume while a volume process
      // waited for its answer, as one does to drop a slow copy, both would wait forever.
      const lines = async (): Promise<number> => Number(await sh(path, 'wc -l < log'));
      const untilLines = (count: number) =>
        sh(path, `until [ -e log ] && [ $(wc -l < log) -gt ${count} ]; do sleep 0.05; done`);
      await untilLines(20);
      const holding = sh(one, 'flock lock sh -c "touch held; sleep 4"; echo done');
      await sh(two, 'until [ -e held ]; do sleep 0.05; done');
      const waiting = sh(two, 'flock lock echo mine');
      const script =
        'exec 4>>lines; for i in $(seq 60); do echo $i >&4 || exit 1; sleep 0.05; done; sync lines; wc -l < lines';
      const writing = Promise.all(
        [one, two].map((folder, who) => sh(folder, script.replaceAll('lines', `lines${who}`))),
      );
      const { pid } = node!;
      for (const each of nodes) await each.replace();
      t.not(node!.pid, pid);
      await untilLines((await lines()) + 25);
      await sh(path, 'touch stop');
      const appended = Number(await writer) - 1;
      t.is(await lines(), appended);
      t.deepEqual(await writing, ['60', '60']);
      t.is(await holding, 'done');
      t.is(await waiting, 'mine');
      await node!.withdraw('taken');
      t.deepEqual(
        node!.world.left().filter((mounted) => mounted.endsWith('/taken')),
        [],
        'nothing of it is left mounted',
      );
    }),
);

test('FuseRequestBuffers keeps the data of a write intact until it is freed, whatever else is freed or read in the meantime', (t) => {
  const memory = new FuseRequestBuffers();
  const lent = new Map<number, Buffer>();
  let seed = 7;
  let place = memory.place();
  const chance = (below: number): number => (seed = (seed * 48_271) % 2_147_483_647) % below;
  for (let request = 1; request < 2000; request += 1) {
    // The buffer for the next read was handed out before these requests are freed, which is the order that Node.js
    // uses.
    for (const old of lent.keys()) {
      if (chance(3) === 0) break;
      const data = lent.get(old)!;
      t.true(data.equals(Buffer.alloc(data.length, old % 251)), `the data of ${old} was overwritten`);
      lent.delete(old);
      memory.free(old, true);
    }
    const length = chance(8) === 0 ? 256 * 1024 : 1 + chance(16 * 1024);
    const data = place.subarray(0, length).fill(request % 251);
    memory.lend(request, place, length);
    lent.set(request, data);
    place = memory.place();
  }
});

test("a volume's read buffer stays intact until it is released, and releasing a buffer from outside the pool does not reuse it", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-reads-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const files = await openCopyFiles(folder);
  const content = Buffer.from(Uint8Array.from({ length: MB }, (_, at) => (at >> 9) % 251));
  await new Promise((resolve) => files.blocks.write({ at: 0, length: MB, data: content }, resolve));
  const read = async (at: number, length: number): Promise<Uint8Array> =>
    await new Promise((resolve) => files.blocks.read(at, length, ({ data }) => resolve(data!)));
  const fromLink = Buffer.alloc(MB, 'x');
  releaseBuffer(fromLink.subarray(0, 4096));
  const kept = new Map<number, Uint8Array>();
  const memories = new Set<ArrayBufferLike>();
  for (let count = 0; count < 300; count += 1) {
    const at = count * 3072;
    kept.set(at, await read(at, count % 7 === 0 ? 128 * 1024 : 4096));
    memories.add(kept.get(at)!.buffer);
    for (const [from, data] of kept) {
      if (!content.subarray(from, from + data.length).equals(data))
        return t.fail(`what was read at ${from} has changed`);
      if (kept.size < 5 && from !== at) continue;
      kept.delete(from);
      releaseBuffer(data);
    }
  }
  await files.close();
  t.true(fromLink.equals(Buffer.alloc(MB, 'x')));
  return t.true(memories.size < 100, `${memories.size} memories for 300 reads`);
});

test('a volume copy that was removed from the volume record is kept for a day, and is reused when the record lists it again', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-removed-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const removed = new RemovedVolumeCopies(machine.disk, folder);
  const make = async (id: string, text: string, syncedMark = 5): Promise<void> => {
    const files = await openCopyFiles(join(folder, 'copies', id));
    await new Promise((resolve) =>
      files.blocks.write({ at: 0, length: text.length, data: Buffer.from(text) }, resolve),
    );
    await new Promise((resolve) =>
      files.writeMarks({ generation: 4, syncedMark, bootId: '', writers: [] }, [], resolve),
    );
    await files.close();
  };
  const textOf = (id: string): string => readFileSync(join(folder, 'copies', id, 'data')).toString('utf8', 0, 3);
  const take = async (id: string, generation: number, state: 'whole' | 'behind' = 'whole'): Promise<boolean> => {
    const record = { id, bytes: MB, wanted: 1, generation, snapshots: [], copies: [{ node: 'n1', state }] };
    return await removed.takeBack(record, 'n1');
  };
  const free = async (): Promise<number> => await Promise.resolve(0.5);

  await make('pvc-scratch-1', 'one');
  await removed.add('pvc-scratch-1', 0);
  t.deepEqual(await removed.usedBytes(), [], 'the volume of a check is not kept');
  await make('a', 'one');
  await removed.add('a', 0);
  t.deepEqual(readdirSync(join(folder, 'copies')), []);
  // A copy that was still being filled does not replace the retained copy.
  await make('a', 'new', 0);
  await removed.add('a', 0);
  t.true(await take('a', 3));
  t.is(textOf('a'), 'one');

  await removed.add('a', 0);
  await make('a', 'two');
  t.false(await take('a', 4), 'a newer copy is there');
  t.is(textOf('a'), 'two');
  await removed.add('a', 0);
  t.true(await take('a', 5), 'a new writer counts on it');
  t.is(textOf('a'), 'two');
  await removed.add('a', 0);
  t.false(await take('a', 5, 'behind'), 'the volume has gone on');
  t.false(await take('a', 5), '… and what was put aside stays old');

  await make('b', 'b');
  await removed.add('b', 60_000);
  t.false(await removed.clean(steadyAt(86_000_000), free));
  t.true((await removed.usedBytes()).every(([, bytes]) => bytes > 0));
  t.deepEqual(readdirSync(join(folder, 'removed')).toSorted(), ['a', 'b']);
  t.false(await removed.clean({ nowMs: 20 * 86_400_000, steadyMs: 20_000 }, free), 'the clock has just jumped');
  await removed.clean(steadyAt(86_400_000 + 30_000), free);
  t.deepEqual(readdirSync(join(folder, 'removed')), ['b']);
  await removed.clean(steadyAt(90_000), async () => await Promise.resolve(0.05));
  t.deepEqual(readdirSync(join(folder, 'removed')), []);
});

test('a volume process does not talk to a peer with a different protocol version, and logs the reason', async (t) => {
  const [one, two] = [...(await certificatesOf('n1', 'n2')).values()];
  const said: string[] = [];
  const received: string[] = [];
  const ignored = (): void => undefined;
  const events: VolumeLinkEvents = {
    received: (from, volume, message) => void received.push(`${from} ${volume} ${message.type}`),
    answered: ignored,
    contentHandlerFor: () => async function* () {},
    lost: ignored,
    left: ignored,
    asked: ignored,
    filesAnswered: ignored,
    opened: ignored,
    log: (line: string) => void said.push(line),
  };
  const told = ' runs a different release; volume replication to it is paused until the releases match';
  const home = new VolumeLinks(machine, events);
  const writer = new VolumeLinks(machine, events);
  t.teardown(() => [home, writer].forEach((links) => links.close()));
  const port = await home.listen(one!, 0);
  // The first release with replicated volumes announces no protocol, and interprets the same bytes differently.
  const older = connect({ ...two!, port, host: '127.0.0.1', checkServerIdentity: () => undefined });
  older.resume().on('error', ignored);
  await until('the end of an older link', () => older.closed);
  t.deepEqual(said.splice(0), [`n2${told}`]);

  const server = createServer({ ...one!, requestCert: true }, (socket) => void socket.on('error', ignored));
  t.teardown(() => server.close());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  await writer.listen(two!, 0);
  writer.addresses = { n1: `127.0.0.1:${(server.address() as { port: number }).port}` };
  writer.wanted = [{ node: 'n1', volume: 'source' }];
  await until('the answer of an older process', () => said.length > 0);
  t.deepEqual([said.splice(0), writer.isOpen('n1', 'source')], [[`n1${told}`], false]);

  writer.addresses = { n1: `127.0.0.1:${port}` };
  await until('the link', () => writer.isOpen('n1', 'source'));
  writer.send('n1', 'source', { type: 'hello', generation: 1, session: 1 });
  await until('the greeting', () => received.includes('n2 source hello'));
  t.deepEqual(said, []);
});
