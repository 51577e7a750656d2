/**
 * Scenarios for shared volumes on real mounts. They run last in process.e2e.test.ts, since their file servers keep running
 * for half a minute.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { unmount } from '#src/volumes/process/devices/device.ts';
import { createSharedVolumePorts } from '#src/volumes/shared/linux/machine.ts';
import { SharedVolumeMount } from '#src/volumes/shared/mount.ts';
import {
  encodeFuseResponse,
  encodeSharedVolumeFrame,
  FUSE_ATTR_BYTES,
  FUSE_ENTRY_BYTES,
  FUSE_OP,
  parseFuseRequest,
  SHARED_VOLUME_ERRNO,
  SHARED_VOLUME_FRAME,
} from '#src/volumes/shared/protocol.ts';
import { has } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { inWorld, MAY_GROW } from './one-world.ts';
import { until, type VolumeNode } from './process-world.ts';

export const MANY = { mount: { fsType: 'ext4' }, accessMode: { mode: 5 } };

/**
 * Runs a shell script in a folder. The shell changes into the folder itself: spawning with `cwd` would block this
 * process until the child has entered it, and this process must keep answering requests.
 */
export async function sh(folder: string, script: string): Promise<string> {
  const child = await promisify(execFile)('sh', ['-c', `cd ${folder} && { ${script}\n}`], { timeout: 180_000 });
  return child.stdout.trim();
}

/** Runs a scenario with a shared volume that has two copies and is mounted on all the named nodes. */
export const inFolders = (
  t: ExecutionContext,
  [id, ...names]: [string, ...string[]],
  story: (nodes: VolumeNode[], folders: string[]) => Promise<void>,
): Promise<void> =>
  inWorld(t, names, async (...nodes) => {
    const request = { name: id, capacityRange: { requiredBytes: 2 ** 25 }, parameters: { copies: '2' } };
    await nodes[0]!.call('Controller/CreateVolume', { ...request, volumeCapabilities: [MANY] });
    const folders: string[] = [];
    for (const node of nodes) folders.push(await node.publish(id, MANY));
    await story(nodes, folders);
    for (const node of nodes) await node.withdraw(id);
  });

/** Mounts a shared volume without a file server. The test acts as the file server. */
async function mountWithoutHome(folder: string): Promise<SharedVolumeMount> {
  const machine = createSharedVolumePorts();
  const connection = await machine.mountFuse(folder, []);
  const mount = new SharedVolumeMount({
    connection,
    clock: machine.clock,
    random: machine.random,
    ended: () => undefined,
  });
  await mount.serve();
  return mount;
}

/** Returns the command line of a file server process, starting at its `--home` flag. */
function argumentsOf(pid: string): string {
  try {
    const line = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
    return line.slice(line.indexOf('--home'));
  } catch {
    // The process has exited.
    return '';
  }
}

/**
 * A Python script that prints whether the other node sees a file as locked: while F_OFD_SETLK holds the lock, after
 * other descriptors are closed, after the last one is closed, and under a process-owned lock.
 */
const LOCKS_OF_OPEN_FILES = `
import fcntl, os, struct, sys, time
def lock(fd): fcntl.fcntl(fd, 37, struct.pack('hhqqi4x', fcntl.F_WRLCK, 0, 0, 0, 0))
def state():
    there = os.open(sys.argv[1] + '/log', os.O_RDWR)
    found = fcntl.fcntl(there, 36, struct.pack('hhqqi4x', fcntl.F_WRLCK, 0, 0, 0, 0))
    os.close(there)
    return 'free' if struct.unpack('h', found[:2])[0] == fcntl.F_UNLCK else 'taken'
first = os.open('log', os.O_RDWR); lock(first); last = os.dup(first); seen = [state()]
os.close(first); os.close(os.open('log', os.O_RDWR)); os.close(os.open('log', os.O_RDONLY)); seen.append(state())
os.close(last); until = time.monotonic() + 20
while state() == 'taken' and time.monotonic() < until: time.sleep(0.05)
seen.append(state())
fcntl.lockf(os.open('log', os.O_RDWR), fcntl.LOCK_EX); print(*seen, state())`;

export const SHARED_STORIES: Record<string, (t: ExecutionContext) => Promise<void>> = {
  'two nodes see the same files, with owners, links, locks and a full disk as on one machine': (t) =>
    inFolders(t, ['files', 'n1', 'n2'], async (nodes, [one = '', two = '']) => {
      const both = [one, two];
      await Promise.all(both.map((folder, who) => sh(folder, `for i in $(seq 100); do echo ${who}-$i >> log; done`)));
      t.is(await sh(one, 'grep -cE "^[01]-[0-9]+$" log; sort -u log | wc -l'), '200\n200');
      await sh(
        one,
        'mkdir -m 770 team; chown 1000:2000 team; printf x > "$(printf "caf\\351")"; ln log hard; ln -s log soft',
      );
      t.is(
        await sh(two, 'stat -c "%u:%g %a %h" team hard; readlink soft; ls | od -An -c | grep -c 351'),
        '1000:2000 770 2\n0:0 644 2\nlog\n1',
      );
      const as = (group: number, script: string): string =>
        `setpriv --reuid 1001 --regid 1001 --groups ${group} ${script}`;
      await sh(two, as(2000, 'touch team/mine'));
      t.is(await sh(one, 'stat -c %u:%g team/mine'), '1001:1001');
      await t.throwsAsync(sh(two, as(2001, 'touch team/other')), { message: /Permission denied/ });
      const program = fileURLToPath(new URL('in-turns.ts', import.meta.url));
      await t.throwsAsync(sh(one, 'mkdir turns; rm turns/$(printf "%0256d" 1)'), { message: /File name too long/ });
      await promisify(execFile)(process.execPath, [program, `${one}/turns`, `${two}/turns`, '1', '200']);
      // A file that is closed on one node shows its new content on the other, even though that kernel has cached the
      // old content.
      for (const text of ['aaaa', 'bbbb', 'cccc']) {
        await sh(one, `printf ${text} > same`);
        t.is(await sh(two, 'cat same'), text);
      }
      const held = sh(one, 'flock log sh -c "touch held; sleep 2"');
      await sh(two, 'until [ -e held ]; do sleep 0.1; done; flock -n log true && exit 1; flock log true');
      await held;
      if (has(t, 'python3', onPath('python3') !== undefined))
        t.is(await sh(one, `python3 - ${two} <<'END'\n${LOCKS_OF_OPEN_FILES}\nEND`), 'taken taken free taken');
      await t.throwsAsync(sh(two, 'dd if=/dev/zero of=full bs=1M count=100'), { message: /No space left on device/ });
      // The volume grows while in use, even when its file system must be remounted for that and a container that
      // started earlier still has it mounted.
      const [node] = nodes;
      await sh(two, 'truncate -s -1M full');
      const container = spawn('unshare', [
        '--mount',
        '--propagation',
        'private',
        'sh',
        '-c',
        'echo there; exec sleep 60',
      ]);
      await once(container.stdout, 'data');
      const writing = sh(
        one,
        'exec 4>>busy; for i in $(seq 50); do echo $i >&4 || exit 1; sleep 0.05; done; sync busy; wc -l < busy',
      );
      await sh(two, 'until [ -s busy ]; do sleep 0.05; done');
      const small = node!.world.records.get('files')!;
      node!.world.answer({ change: { id: 'files', revision: small.revision, to: { ...small, bytes: 2 ** 26 } } });
      // Wait until the volume has grown. A large file written before that would use up the space that the appended
      // lines need.
      await sh(two, 'until [ $(df --output=size -m . | tail -n 1) -gt 45 ]; do sleep 0.2; done');
      await sh(two, 'dd if=/dev/zero of=full bs=1M count=40; rm full');
      t.is(await writing, '50');
      container.kill('SIGKILL');
      await sh(one, 'echo enough > room');
      const withOptions = (...mountFlags: string[]): object => ({ ...MANY, mount: { ...MANY.mount, mountFlags } });
      const create = (name: string, ...flags: string[]): Promise<object> =>
        node!.call('Controller/CreateVolume', {
          name,
          volumeCapabilities: [withOptions(...flags)],
          parameters: { copies: '1' },
        });
      await t.throwsAsync(create('refused', 'discard'), { message: /mount option 'discard' .*noexec/ });
      await create('strict', 'noexec', 'noatime', 'sync');
      const strict = await node!.publish('strict', withOptions('noexec', 'noatime', 'sync'));
      await t.throwsAsync(sh(strict, 'cp /bin/true . && ./true'), { message: /Permission denied/ });
      t.regex(await sh('/', `grep ' ${strict} ' /proc/mounts`), /sync,noexec,noatime/);
      await node!.withdraw('strict');
      // The file server keeps running although its own node has no Pod left.
      await nodes[0]!.withdraw('files');
      t.is(await sh(two, 'cat room; echo more >> room; cat room'), 'enough\nenough\nmore');
      t.is(await sh(await nodes[0]!.publish('files', MANY), 'cat room'), 'enough\nmore');
    }),

  'a shared volume that cannot grow at the first attempt grows at a later one': (t) =>
    inFolders(t, ['late', 'n1', 'n2'], async ([home], [, folder = '']) => {
      const { world } = home!;
      const hasGrown = '[ $(df --output=size -m . | tail -n 1) -gt 45 ]';
      // The file system cannot be unmounted while a program is in it.
      const inside = spawn('sleep', ['60'], { cwd: home!.path('volumes', 'homes', 'late') });
      try {
        const small = world.records.get('late')!;
        world.answer({ change: { id: 'late', revision: small.revision, to: { ...small, bytes: 2 ** 26 } } });
        if (!MAY_GROW) await until('the failure', () => home!.said.includes('failed to unmount volume late'));
      } finally {
        inside.kill('SIGKILL');
      }
      t.is(await sh(folder, `until ${hasGrown}; do sleep 0.2; done; echo grown`), 'grown');
    }),

  'programs wait as long as a home mounts its files anew, and hear no error': async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-shared-'));
    const asked = new Map<number, Buffer>();
    const mount = await mountWithoutHome(folder);
    try {
      const send = (bytes: Buffer): void => void asked.set(bytes[0]!, bytes.subarray(1));
      const welcome = encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.WELCOME, { mounted: '1', lost: [] });
      const startMs = performance.now();
      mount.connect(send);
      mount.receive(welcome, startMs);
      const looking = promisify(execFile)('stat', ['-c', '%a', folder]);
      const request = parseFuseRequest(await until('a request', () => asked.get(SHARED_VOLUME_FRAME.REQUEST)));
      for (let minute = 1; minute <= 10; minute += 1) {
        // The link breaks halfway through.
        if (minute === 5) mount.disconnect(startMs + minute * 60_000);
        mount.receive(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.WAIT), startMs + minute * 60_000);
        mount.tick(startMs + minute * 60_000 + 50_000);
      }
      mount.connect(send);
      mount.receive(welcome, startMs);
      const attributes = Buffer.alloc(16 + FUSE_ATTR_BYTES);
      attributes.writeUInt32LE(0o40751, 16 + 60);
      mount.receive(
        Buffer.concat([Buffer.of(SHARED_VOLUME_FRAME.ANSWER), encodeFuseResponse(request.unique, 0, attributes)]),
        startMs,
      );
      t.is((await looking).stdout, '751\n');
    } finally {
      await unmount(folder, '-l');
      mount.close();
      rmSync(folder, { recursive: true });
    }
  },

  'a mount asks a home of an earlier release to sync new names, after some seconds and at its end': async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-shared-'));
    const mount = await mountWithoutHome(folder);
    const startMs = performance.now();
    const syncs: bigint[] = [];
    const answer = (unique: bigint, errno: number, body?: Buffer): void =>
      mount.receive(
        Buffer.concat([Buffer.of(SHARED_VOLUME_FRAME.ANSWER), encodeFuseResponse(unique, errno, body)]),
        startMs,
      );
    const aFolder = (at: number): Buffer => {
      const body = Buffer.alloc(at + FUSE_ATTR_BYTES);
      body.writeUInt32LE(0o40755, at + 60);
      return body;
    };
    try {
      mount.connect((bytes) => {
        if (bytes[0] !== SHARED_VOLUME_FRAME.REQUEST) return;
        const { operation, unique } = parseFuseRequest(bytes.subarray(1));
        if (operation === FUSE_OP.SYNCFS) syncs.push(unique);
        else if (operation === FUSE_OP.GETATTR) answer(unique, 0, aFolder(16));
        else if (operation === FUSE_OP.MKDIR) {
          const made = aFolder(FUSE_ENTRY_BYTES - FUSE_ATTR_BYTES);
          made.writeBigUInt64LE(2n, 0);
          answer(unique, 0, made);
        } else answer(unique, SHARED_VOLUME_ERRNO.ENOENT);
      });
      mount.receive(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.WELCOME, { mounted: '1', lost: [] }), startMs);
      mount.tick(startMs + 60_000);
      t.is(syncs.length, 0, 'nothing was changed');
      await promisify(execFile)('mkdir', [join(folder, 'made')]);
      mount.tick(startMs + 4000);
      t.is(syncs.length, 0);
      for (const seconds of [5, 6, 60]) mount.tick(startMs + seconds * 1000);
      t.is(syncs.length, 1);
      t.like(mount.state, { pending: [], unsynced: ['1'] }, 'a successor asks anew');
      answer(syncs[0]!, 0);
      t.deepEqual(mount.state.unsynced, []);
      await promisify(execFile)('mkdir', [join(folder, 'other')]);
    } finally {
      await unmount(folder, '-l');
      mount.close();
      rmSync(folder, { recursive: true });
    }
    t.is(syncs.length, 2);
  },

  'a home that starts slowly finds that another node is the home by now, and uses its files': (t) =>
    inWorld(t, ['n1', 'n2'], async (slow) => {
      const { world } = slow!;
      const request = { name: 'slow', capacityRange: { requiredBytes: 2 ** 26 }, parameters: { copies: '2' } };
      await slow!.call('Controller/CreateVolume', { ...request, volumeCapabilities: [MANY] });
      const publishing = slow!.publish('slow', MANY);
      const folder = slow!.path('volumes', 'homes', 'slow');
      const pid = await until('the process of the home', () =>
        readdirSync('/proc').find((name) => /^\d+$/.test(name) && argumentsOf(name).startsWith(`--home ${folder}`)),
      );
      process.kill(Number(pid), 'SIGSTOP');
      const { revision, ...record } = world.records.get('slow')!;
      const to = { ...record, writer: 'n2', generation: record.generation + 1 };
      world.answer({ change: { id: 'slow', revision, to } });
      await until('the end of its disk', () => slow!.said.includes('replaced'));
      try {
        process.kill(Number(pid), 'SIGCONT');
      } catch (error) {
        // The node may already have ended this process, together with its disk.
        if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
      }
      t.is(await sh(await publishing, 'echo here > file; sync file; cat file'), 'here');
      t.is(world.records.get('slow')!.writer, 'n2');
      await slow!.withdraw('slow');
    }),

  'the home dies: closed files are whole, and open files and locks go on at the next one': (t) =>
    inFolders(t, ['many', 'n1', 'n2', 'n3'], async ([home, next], [, folder = '', third = '']) => {
      await sh(folder, 'echo one > synced; sync synced');
      const script = `exec 4>>lines; flock 4; for i in $(seq 40); do echo $i >&4 && sync lines && echo $i; sleep 0.05; done`;
      const writing = sh(folder, script);
      await sh(folder, 'until [ "$(wc -l < lines)" -gt 5 ]; do sleep 0.05; done; echo two > new; mv new written');
      await home!.kill();
      // The third machine has no copy, and had no link to the next file server.
      t.deepEqual(await Promise.all([folder, third].map((where) => sh(where, 'cat synced'))), ['one', 'one']);
      t.is(await sh(folder, 'sync written && cat written && ls -A'), 'two\nlines\nsynced\nwritten');
      const acknowledged = (await writing).split('\n');
      const lines = (await sh(folder, 'cat lines')).split('\n');
      const there = new Set(lines);
      t.is(there.size, lines.length, 'no line was appended twice');
      t.deepEqual(
        acknowledged.filter((line) => !there.has(line)),
        [],
      );
      t.true(acknowledged.length >= 38, `${acknowledged.length} of 40 lines were written`);
      await home!.start();
      const again = home!.path('pods', 'many/synced');
      t.is(await sh('/', `until [ -e ${again} ]; do sleep 0.1; done; cat ${again}`), 'one');
      // The next file server is cut off but stays alive. The other nodes continue without it, and it reconnects to them
      // afterwards.
      const { records } = home!.world;
      await until('two whole copies', () => records.get('many')!.copies.every(({ state }) => state === 'whole'));
      next!.process.kill('SIGSTOP');
      next!.state = {};
      try {
        t.is(await sh(third, 'cat synced; echo two > synced; sync synced; ls | grep -c synced'), 'one\n1');
      } finally {
        next!.process.kill('SIGCONT');
      }
      t.is(await sh(folder, 'until grep two synced; do sleep 0.1; done'), 'two');
    }),
};
