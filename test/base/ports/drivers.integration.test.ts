/**
 * Tests of the real drivers beyond their port contracts: the cross-process lock, errors that suggest a remedy, and log
 * lines.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

import test from 'ava';

import { createDisk } from '#src/drivers/disk/disk.ts';
import { STARTUP_DISK_RESERVE_BYTES } from '#src/drivers/disk/start-reserve.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { buildHostsFile, buildResolvConf } from '#src/drivers/engines/pod-files.ts';
import { createVolumeFiles } from '#src/drivers/volumes/volumes.ts';
import type { VolumeFile } from '#src/base/ports/volumes.ts';
import type { KontikiError } from '#src/base/errors.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const holderProgram = `
  import { createDisk } from '#src/drivers/disk/disk.ts';
  try { await createDisk(process.env.ROOT).lock(); console.log('held'); }
  catch (error) { console.log(error.code); }
  setInterval(() => {}, 1000);
`;

test('the data directory lock names its holder, and is released when that process is killed with SIGKILL', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
  t.teardown(() => rm(root, { recursive: true }));
  const holder = spawn(process.execPath, ['--input-type=module', '-e', holderProgram], {
    env: { ...process.env, ROOT: root },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => void holder.kill('SIGKILL'));
  t.is(String((await once(holder.stdout, 'data'))[0]).trim(), 'held');
  await t.throwsAsync(createDisk(root).lock(), {
    code: 'DISK_LOCKED',
    message: new RegExp(`process ${holder.pid}\\b`),
  });
  holder.kill('SIGKILL');
  await once(holder, 'exit');
  await t.notThrowsAsync(createDisk(root).lock());
});

needs('root and namespaces', canMakeNetns())(
  'a data directory locked by a process in another container is refused, although that pid is not visible here',
  async (t) => {
    const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
    t.teardown(() => rm(root, { recursive: true }));
    const container = ['--pid', '--fork', '--kill-child', '--mount-proc'];
    const holder = spawn('unshare', [...container, process.execPath, '--input-type=module', '-e', holderProgram], {
      env: { ...process.env, ROOT: root },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    t.teardown(() => void holder.kill('SIGKILL'));
    t.is(String((await once(holder.stdout, 'data'))[0]).trim(), 'held');
    await t.throwsAsync(createDisk(root).lock(), { code: 'DISK_LOCKED', message: /a process of another container/ });
    const closed = once(holder.stdout, 'close');
    holder.kill('SIGKILL');
    // Waits for the process inside the namespace to exit, not only for unshare.
    await closed;
    await createDisk(root).lock();
  },
);

needs('root and namespaces', canMakeNetns())(
  'the error for a read-only file system names that cause instead of suggesting a change of permissions',
  async (t) => {
    const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
    t.teardown(() => rm(root, { recursive: true }));
    const program = `
      import { createDisk } from '#src/drivers/disk/disk.ts';
      await createDisk(process.env.ROOT).lock().catch(({ code, message }) => console.log(code, message));
    `;
    const command = 'mount -t tmpfs -o ro none "$ROOT" && exec "$NODE" --input-type=module -e "$PROGRAM"';
    const child = spawn('unshare', ['--mount', 'sh', '-c', command], {
      env: { ...process.env, ROOT: root, NODE: process.execPath, PROGRAM: program },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [said] = (await once(child.stdout, 'data')) as [Buffer];
    t.regex(String(said), /^DISK_PERMISSION .*the file system is read-only; the kernel remounts it/);
  },
);

needs('root and namespaces', canMakeNetns())('a node can start repeatedly on a full disk', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
  t.teardown(() => rm(root, { recursive: true }));
  // Each run is killed after the disk has been filled to the last byte, including the reserve that the start released.
  const program = `
    import { appendFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
    import { createDisk } from '#src/drivers/disk/disk.ts';
    import { growStartupDiskReserve, releaseStartupDiskReserve } from '#src/drivers/disk/start-reserve.ts';
    const root = process.env.ROOT;
    const fill = () => {
      for (let size = 2 ** 20; size >= 4096; size /= 2)
        for (;;) try { appendFileSync(root + '/filler', Buffer.alloc(size)); } catch { break; }
    };
    const room = () => statSync(root + '/lock/room', { throwIfNoEntry: false })?.size ?? 0;
    const lives = [];
    for (const life of [1, 2, 3, 4, 5]) {
      // 'kontiki start' releases the reserve first, because it writes its pid file before it opens the data directory.
      releaseStartupDiskReserve(root);
      writeFileSync(root + '/pid', 'life ' + life);
      const disk = createDisk(root);
      await disk.lock();
      await growStartupDiskReserve(root);
      writeFileSync(root + '/boots', 'life ' + life);
      fill();
      lives.push(life);
      await disk.unlock();
    }
    rmSync(root + '/filler');
    await growStartupDiskReserve(root);
    console.log(lives.length, 'lives; with space again the room has', room());
  `;
  const command = 'mount -t tmpfs -o size=32m none "$ROOT" && exec "$NODE" --input-type=module -e "$PROGRAM"';
  const child = spawn('unshare', ['--mount', 'sh', '-c', command], {
    env: { ...process.env, ROOT: root, NODE: process.execPath, PROGRAM: program },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.is(await text(child.stdout), `5 lives; with space again the room has ${2 ** 20}\n`);
});

test('the disk space reserved for the next start is fully written when lock() returns, so no write races with a removal of the directory', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
  t.teardown(() => rm(root, { recursive: true }));
  const disk = createDisk(root);
  await disk.lock();
  t.is(statSync(join(root, 'lock', 'room'), { throwIfNoEntry: false })?.size, STARTUP_DISK_RESERVE_BYTES);
  await disk.unlock();
});

test('exactly one of many concurrent attempts locks a free data directory, and unlock frees it for the next', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
  t.teardown(() => rm(root, { recursive: true }));
  const disks = Array.from({ length: 8 }, () => createDisk(root));
  const outcomes = await Promise.allSettled(disks.map((disk) => disk.lock()));
  t.is(outcomes.filter((one) => one.status === 'fulfilled').length, 1);
  await disks[outcomes.findIndex((one) => one.status === 'fulfilled')]?.unlock();
  await t.notThrowsAsync(createDisk(root).lock());
});

test('the lock holder is notified when its data directory is removed, and a later unlock succeeds', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
  const disk = createDisk(root);
  const lost = Promise.withResolvers<KontikiError>();
  await disk.lock(lost.resolve);
  await rm(root, { recursive: true });
  // The lock's own timer does not keep the process alive.
  const alive = setTimeout(() => undefined, 30_000);
  t.teardown(() => clearTimeout(alive));
  const fault = await lost.promise;
  t.is(fault.code, 'DISK_NOT_FOUND');
  t.true(fault.message.includes(`${root} was removed`), fault.message);
  await disk.unlock();
});

test('the lock holder is notified when another process has re-created the lock under the same path', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-lock-'));
  t.teardown(() => rm(root, { recursive: true }));
  const disk = createDisk(root);
  const lost = Promise.withResolvers<KontikiError>();
  await disk.lock(lost.resolve);
  const [lock = ''] = (await readdir(join(root, 'lock'))).filter((name) => /^\d+$/.test(name));
  await rm(join(root, 'lock'), { recursive: true });
  await mkdir(join(root, 'lock'));
  await writeFile(join(root, 'lock', lock), JSON.stringify({ pid: 1, startTime: '1', bootId: '' }));
  const alive = setTimeout(() => undefined, 30_000);
  t.teardown(() => clearTimeout(alive));
  t.is((await lost.promise).code, 'DISK_NOT_FOUND');
});

needs('Linux', process.platform === 'linux')(
  'syncDirectory tolerates a file system that cannot sync directories, and an unreadable offset fails with DISK_IO',
  async (t) => {
    const disk = createDisk('/proc/self');
    await disk.syncDirectory('fdinfo');
    // Address 0 is not mapped, so reading it fails.
    const file = await disk.open('mem');
    await t.throwsAsync(file.read(0, 4096), { code: 'DISK_IO' });
    await file.close();
  },
);

test('an unusable data directory or a full disk is reported with the path and a remedy', async (t) => {
  const disk = createDisk('/dev/null/kontiki-cannot-be-here');
  await t.throwsAsync(disk.lock(), { code: 'DISK_NOT_FOUND', message: /kontiki-cannot-be-here/ });
  const full = createDisk('/dev');
  const file = await full.open('full').catch(() => undefined);
  if (file === undefined) {
    t.log('skipped DISK_FULL: this machine has no /dev/full that we may open');
    return;
  }
  await t.throwsAsync(file.write(0, [new Uint8Array(1)]), { code: 'DISK_FULL', message: /\/dev\/full.*free space/ });
  await file.close();
});

test("an interrupted write of a volume's files is completed by the next write, and leaves nothing behind", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kontiki-volume-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const volume = { podUid: 'pod', name: 'config' };
  const file = (text: string): VolumeFile => ({ content: new TextEncoder().encode(text), mode: 0o644 });
  const volumes = createVolumeFiles(directory);
  const { hostPath } = volumes.write({ ...volume, files: { key: file('old') } });
  // Simulates a kill between the two steps that replace the files.
  await symlink('..gone', join(hostPath, '..data.new'));
  volumes.write({ ...volume, files: { key: file('new') } });
  const before = await readdir(hostPath);
  t.throws(() => volumes.write({ ...volume, files: { key: file('half'), 'key/below': file('no room') } }));
  t.is(await readFile(join(hostPath, 'key'), 'utf8'), 'new');
  t.deepEqual(await readdir(hostPath), before);
});

test('a volume directory that was in use and is missing fails with RUNTIME_VOLUME_LOST instead of being re-created', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kontiki-volumes-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const volumes = createVolumeFiles(directory);
  const volume = { podUid: 'pvc-1', name: 'data' };
  t.throws(() => volumes.emptyDir({ ...volume, mustExist: true }), {
    code: 'RUNTIME_VOLUME_LOST',
    message: /pvc-1\/data/,
  });
  t.deepEqual(await readdir(directory), []);
  t.true(volumes.emptyDir({ ...volume, mustExist: false }).isNew);
  t.false(volumes.emptyDir({ ...volume, mustExist: true }).isNew);
});

test('buildResolvConf drops the search domain `.` that systemd sets on the host, so that Pods can resolve names', (t) => {
  const dns = { nameservers: ['10.96.0.10'], searches: ['svc.cluster.local'], options: ['ndots:5'] };
  const host = 'nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .\n';
  t.is(
    buildResolvConf({ ...dns, fromHost: 'searches' }, host),
    'nameserver 10.96.0.10\nsearch svc.cluster.local\noptions ndots:5\n',
  );
});

test("a dual-stack Pod's hosts file lists its name for both addresses, as in Kubernetes", (t) => {
  const spec = { hostname: 'db-0', fqdn: 'db-0.db.shop.svc.cluster.local', hostNetwork: false };
  const addresses = { podIp: '10.64.0.7', secondIp: 'fd00:10:64::a40:7' };
  const text = buildHostsFile({ ...spec, ...addresses }, { ip: '10.64.0.7', host: '' });
  const names = 'db-0.db.shop.svc.cluster.local\tdb-0';
  t.deepEqual(text.split('\n').slice(-3), [`10.64.0.7\t${names}`, `fd00:10:64::a40:7\t${names}`, '']);
});

test('a log entry is one line with time, level, subsystem, message and fields, and entries below the level are dropped', (t) => {
  const lines: string[] = [];
  const log = createLog({ level: 'info', write: (line) => void lines.push(line) }).scope('raft');
  log.debug('dropped');
  log.warn('first\nsecond', { term: 7, node: 'n1', why: 'a b', none: undefined });
  t.is(lines.length, 1);
  t.regex(lines[0] ?? '', /^\d\d:\d\d:\d\d\.\d{3} WARN  raft: first\\nsecond term=7 node=n1 why="a b"\n$/);
});

test('a JSON log entry keeps its own keys when a field has the same name', (t) => {
  const lines: string[] = [];
  createLog({ json: true, write: (line) => void lines.push(line) }).error('failed', { level: 'fake', term: 7 });
  t.like(JSON.parse(lines[0] ?? ''), { level: 'error', subsystem: 'node', message: 'failed', term: 7 });
});

test("emptyDirs use the kubelet's standard directory layout, and removing a Pod's volumes never removes CSI mounts", async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-volumes-'));
  t.teardown(() => rm(root, { recursive: true }));
  const [directory, pods] = [join(root, 'volumes'), join(root, 'pods')] as const;
  const volume = { podUid: 'u1', name: 'scratch' };
  // An emptyDir in an earlier release's location stays there, because its container has it mounted.
  const { hostPath: old } = createVolumeFiles(directory).emptyDir({ ...volume, name: 'old' });
  const volumes = createVolumeFiles(directory, pods);
  t.deepEqual(volumes.emptyDir({ ...volume, name: 'old' }), { hostPath: old, isNew: false });
  const hostPath = join(pods, 'u1/volumes/kubernetes.io~empty-dir/scratch');
  t.deepEqual(volumes.emptyDir(volume), { hostPath, isNew: true });
  await writeFile(join(hostPath, 'file'), 'x'.repeat(5000));
  t.deepEqual(volumes.emptyDir({ ...volume, mustExist: true }), { hostPath, isNew: false });
  t.true((await volumes.bytes(volume)) >= 5000);
  t.is(volumes.at(volume), hostPath);
  const claim = volumes.emptyDir({ podUid: 'pvc-1', name: 'data' });
  t.is(claim.hostPath, join(directory, 'pvc-1/data'), 'it outlives its Pods');
  const mounted = join(pods, 'u1/volumes/kubernetes.io~csi/disk/mount');
  await mkdir(mounted, { recursive: true });
  volumes.remove('u1');
  t.deepEqual(await volumes.owners(), ['pvc-1']);
  t.deepEqual(await readdir(join(pods, 'u1/volumes')), ['kubernetes.io~csi']);
  await rm(join(pods, 'u1/volumes/kubernetes.io~csi'), { recursive: true });
  volumes.remove('u1');
  t.deepEqual(await readdir(pods), []);
});
