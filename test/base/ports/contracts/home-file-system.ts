/**
 * Contract tests of the file system behavior that a shared volume's file server relies on, for both ext4 through libc
 * and the simulated file system.
 */
import { execFileSync } from 'node:child_process';
import {
  closeSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  rmSync,
  statfsSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { ErrnoError, SharedVolumeFileSystem } from '#src/base/ports/home-file-system.ts';
import { loadFfi } from '#src/drivers/system/ffi.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng } from '#src/sim/random.ts';
import { Ext4Volume } from '#src/search/worlds/volumes/shared/ext4.ts';
import { SIM_ERRNO, SimSystemCalls } from '#src/search/worlds/volumes/shared/system-calls.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { openSharedVolumeFileSystem } from '#src/volumes/shared/linux/libc.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import { settle } from '#test/support/virtual.ts';

export interface HomeRig {
  readonly fs: SharedVolumeFileSystem;
  /** Lets time pass until the sync has finished. */
  done(sync: Promise<void>): Promise<void>;
  fill(): void;
  /** Makes the file system read-only. No file may be open for writing. */
  turnReadOnly(): void;
  fail(): void;
  /** Simulates a power loss, and returns the file system after it is mounted again. */
  crash(): SharedVolumeFileSystem;
}

export const EXT4 = {
  needs: missingHere() ?? 'root and loop devices',
  isPresent: missingHere() === undefined && isPrivilegedRoot,
};
/** EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: nothing more is written, and every call fails. */
const SHUT_DOWN = 0x8004587dn;
const WITHOUT_FLUSH = Uint32Array.of(2);

export function realHomeRig(t: ExecutionContext): HomeRig {
  const folder = mkdtempSync(join(tmpdir(), 'kt-home-'));
  const image = join(folder, 'image');
  const path = join(folder, 'mounted');
  const descriptors = new Set<number>();
  const unmount = (): void => {
    for (const descriptor of descriptors) closeSync(descriptor);
    descriptors.clear();
    execFileSync('umount', ['-l', path]);
  };
  const mount = (file: string): SharedVolumeFileSystem => {
    execFileSync('mount', ['-o', 'loop', file, path]);
    const fs = openSharedVolumeFileSystem(path);
    descriptors.add(fs.root);
    return {
      ...fs,
      open_by_handle_at(...args) {
        const descriptor = fs.open_by_handle_at(...args);
        descriptors.add(descriptor);
        return descriptor;
      },
      close(descriptor) {
        descriptors.delete(descriptor);
        fs.close(descriptor);
      },
    };
  };
  mkdirSync(path);
  writeFileSync(image, '');
  truncateSync(image, 4 * 2 ** 20);
  execFileSync('mkfs.ext4', ['-q', '-m', '0', '-N', '32', '-O', '^resize_inode', image]);
  const fs = mount(image);
  t.teardown(() => {
    unmount();
    rmSync(folder, { recursive: true });
  });
  const fail = (): void => {
    const { functions } = loadFfi().dlopen(null, { ioctl: { arguments: ['i32', 'u64', 'buffer'], return: 'i32' } });
    if (functions['ioctl']!(fs.root, SHUT_DOWN, Buffer.from(WITHOUT_FLUSH.buffer)) !== 0)
      throw new Error('ext4 is not shut down');
  };
  return {
    fs,
    done: (sync) => sync,
    fill() {
      try {
        writeFileSync(join(path, 'filler'), Buffer.alloc(8 * 2 ** 20), { flush: true });
      } catch {
        // The file system is full.
      }
      for (let count = 0; statfsSync(path).ffree > 0; count += 1)
        closeSync(openSync(join(path, `filler-${count}`), 'w'));
    },
    turnReadOnly: () => void execFileSync('mount', ['-o', 'remount,ro', path]),
    fail,
    crash() {
      fail();
      unmount();
      // Mounts a copy of the image, because processes started by other tests may still hold the old mount and its loop
      // device.
      copyFileSync(image, `${image}.copy`);
      return mount(`${image}.copy`);
    },
  };
}

export function simulatedHomeRig(): HomeRig {
  const world = createSimWorld();
  const volume = new Ext4Volume(() => world.nowMs(), createPrng(1));
  const mount = volume.mount();
  return {
    fs: new SimSystemCalls(mount, world),
    done: (sync) => settle(world, sync),
    fill: () => (volume.capacityBytes = mount.usedBytes),
    turnReadOnly: () => (mount.hasFailed = true),
    fail: () => (volume.errorChance = 1),
    crash: () => new SimSystemCalls(volume.mount(), world),
  };
}

export const named = (name: string): Buffer => Buffer.from(`${name}\0`);
export const pathOf = (descriptor: number): Buffer => named(`/proc/self/fd/${descriptor}`);
export const codeOf = (error: unknown): string | undefined =>
  Object.entries(SIM_ERRNO).find(([, errno]) => errno === (error as ErrnoError).errno)?.[0];
export const OPEN = { READ: 0, WRITE: 2, PATH: 0o10000000 } as const;
export const EMPTY_PATH = 0x1000;
const NO_FOLLOW = 0x100;
export const REMOVE_FOLDER = 0x200;

export function handleOf(fs: SharedVolumeFileSystem, name: string, folder = fs.root): Buffer {
  const handle = Buffer.alloc(136);
  handle.writeUInt32LE(128, 0);
  fs.name_to_handle_at(folder, named(name), handle, Buffer.alloc(8), 0);
  return handle;
}

export const open = (fs: SharedVolumeFileSystem, name: string, flags: number = OPEN.WRITE): number =>
  fs.open_by_handle_at(fs.root, handleOf(fs, name), flags);
export const write = (fs: SharedVolumeFileSystem, file: number, text: string, at = 0): number =>
  fs.pwrite(file, Buffer.from(text), BigInt(text.length), BigInt(at));
export const make = (fs: SharedVolumeFileSystem, name: string, mode = 0o644): number =>
  fs.mknodat(fs.root, named(name), 0o100000 | mode, 0n);

export function read(fs: SharedVolumeFileSystem, file: number): string {
  const data = Buffer.alloc(64);
  return data.toString('latin1', 0, fs.pread(file, data, 64n, 0n));
}

function stat(
  fs: SharedVolumeFileSystem,
  name: string,
): { mode: number; links: number; uid: number; gid: number; size: number; modified: string } {
  const status = Buffer.alloc(256);
  fs.statx(fs.root, named(name), NO_FOLLOW, 0xfff, status);
  return {
    mode: status.readUInt16LE(28),
    links: status.readUInt32LE(16),
    uid: status.readUInt32LE(20),
    gid: status.readUInt32LE(24),
    size: status.readUInt32LE(40),
    modified: `${status.readUInt32LE(112)}.${status.readUInt32LE(120)}`,
  };
}

function failure(call: () => unknown): string | undefined {
  try {
    call();
    return undefined;
  } catch (error) {
    return codeOf(error);
  }
}

const CONTRACT: Record<string, (t: ExecutionContext, rig: HomeRig) => void | Promise<void>> = {
  'a deleted file lives while it is open, and its handle never means another file'(t, { fs }) {
    make(fs, 'a');
    const handle = handleOf(fs, 'a');
    const file = open(fs, 'a');
    write(fs, file, 'contents');
    fs.unlinkat(fs.root, named('a'), 0);
    t.is(read(fs, file), 'contents');
    t.is(
      failure(() => fs.close(fs.open_by_handle_at(fs.root, handle, OPEN.WRITE))),
      undefined,
    );
    t.is(
      failure(() => fs.linkat(file, named(''), fs.root, named('b'), EMPTY_PATH)),
      'ENOENT',
    );
    fs.close(file);
    make(fs, 'a');
    t.notDeepEqual(handleOf(fs, 'a'), handle);
    t.is(
      failure(() => fs.open_by_handle_at(fs.root, handle, OPEN.PATH)),
      'ESTALE',
    );
    t.is(handleOf(fs, '.').readUInt32LE(8), 2, 'the root is inode 2');
  },

  'renames replace, exchange or refuse, and links are counted'(t, { fs }) {
    const rename = (from: string, to: string, flags: number): number =>
      fs.renameat2(fs.root, named(from), fs.root, named(to), flags);
    make(fs, 'a', 0o600);
    make(fs, 'b', 0o640);
    fs.linkat(open(fs, 'a', OPEN.PATH), named(''), fs.root, named('c'), EMPTY_PATH);
    rename('a', 'c', 0);
    t.like(stat(fs, 'a'), { links: 2 }, 'two names of one file both stay');
    t.is(
      failure(() => rename('a', 'b', 1)),
      'EEXIST',
    );
    rename('a', 'b', 2);
    t.deepEqual([stat(fs, 'a').mode, stat(fs, 'b').mode], [0o100640, 0o100600]);
    rename('a', 'b', 0);
    t.like(stat(fs, 'c'), { links: 1 });
    t.is(
      failure(() => stat(fs, 'a')),
      'ENOENT',
    );
  },

  'a listing continues at the offset of its last name, and a removed folder has none'(t, { fs }) {
    fs.mkdirat(fs.root, named('d'), 0o755);
    const folder = open(fs, 'd', OPEN.READ);
    fs.symlinkat(named('target'), folder, named('link'));
    fs.mknodat(folder, named('file'), 0o100644, 0n);
    const entry = Buffer.alloc(24);
    const names: string[] = [];
    for (
      let place = 0n;
      fs.lseek(folder, place, 0) >= 0 && fs.getdents64(folder, entry, 24n) > 0;
      place = entry.readBigInt64LE(8)
    )
      names.push(`${entry.toString('latin1', 19, entry.indexOf(0, 19))} ${entry[18]}`);
    t.deepEqual(names.toSorted(), ['. 4', '.. 4', 'file 8', 'link 10']);
    const link = fs.open_by_handle_at(fs.root, handleOf(fs, 'link', folder), OPEN.PATH);
    t.is(entry.toString('latin1', 0, fs.readlinkat(link, named(''), entry, 24n)), 'target');
    for (const name of ['link', 'file']) fs.unlinkat(folder, named(name), 0);
    fs.unlinkat(fs.root, named('d'), REMOVE_FOLDER);
    t.is(
      failure(() => fs.getdents64(folder, entry, 24n)),
      'ENOENT',
    );
    t.is(
      failure(() => fs.mkdirat(folder, named('e'), 0o755)),
      'ENOENT',
    );
  },

  'content is written, cut, punched and copied'(t, { fs }) {
    make(fs, 'a');
    make(fs, 'b');
    const file = open(fs, 'a');
    const other = open(fs, 'b');
    t.is(write(fs, file, 'abcdefgh', 2), 8);
    fs.truncate(pathOf(file), 8n);
    fs.fallocate(file, 3, 3n, 2n);
    fs.fallocate(file, 0, 0n, 9n);
    t.is(read(fs, file), '\0\0a\0\0def\0');
    const offset = (at: bigint): Buffer => Buffer.from(BigInt64Array.of(at).buffer);
    t.is(fs.copy_file_range(file, offset(5n), other, offset(1n), 100n, 0), 4);
    t.is(read(fs, other), '\0def\0');
    t.is(fs.lseek(other, 0n, 4), 5);
    t.is(
      failure(() => read(fs, open(fs, 'a', OPEN.PATH))),
      'EBADF',
    );
  },

  'a new owner clears the set-id bits, and a folder with S_ISGID passes its group on'(t, { fs }) {
    make(fs, 'a');
    const file = open(fs, 'a');
    fs.fchmodat(-1, pathOf(file), 0o6755, 0);
    fs.fchownat(file, named(''), 7, 0xffffffff, EMPTY_PATH);
    fs.utimensat(file, named(''), Buffer.from(BigInt64Array.of(0n, 0x3ffffffen, 3n, 4n).buffer), EMPTY_PATH);
    t.like(stat(fs, 'a'), { mode: 0o100755, uid: 7, gid: 0, modified: '3.4' });
    fs.fchownat(fs.root, named(''), 0, 9, EMPTY_PATH);
    fs.fchmodat(-1, pathOf(fs.root), 0o2777, 0);
    fs.mkdirat(fs.root, named('d'), 0o700);
    t.like(stat(fs, 'd'), { mode: 0o42700, gid: 9 });
    fs.setxattr(pathOf(file), named('user.a'), Buffer.from('one'), 3n, 0);
    const value = Buffer.alloc(16);
    t.is(fs.getxattr(pathOf(file), named('user.a'), value, 0n), 3);
    t.is(value.toString('latin1', 0, fs.listxattr(pathOf(file), value, 16n)), 'user.a\0');
  },

  async 'what a sync covers outlives a power cut'(t, rig) {
    const { fs } = rig;
    for (const name of ['all', 'one', 'name']) make(fs, name);
    write(fs, open(fs, 'all'), 'by syncAll');
    await rig.done(fs.syncAll());
    fs.renameat2(fs.root, named('name'), fs.root, named('renamed'), 0);
    const file = open(fs, 'one');
    const handle = handleOf(fs, 'one');
    write(fs, file, 'by sync');
    await rig.done(fs.sync(file, false));
    const next = rig.crash();
    t.is(read(next, open(next, 'all')), 'by syncAll');
    t.is(read(next, next.open_by_handle_at(next.root, handle, OPEN.READ)), 'by sync');
    t.is(stat(next, 'renamed').size, 0);
  },
};

export function homeFileSystemContract(): void {
  for (const [title, check] of Object.entries(CONTRACT)) {
    needs(EXT4.needs, EXT4.isPresent)(`real file system of a shared volume: ${title}`, (t) => check(t, realHomeRig(t)));
    test(`simulated file system of a shared volume: ${title}`, (t) => check(t, simulatedHomeRig()));
  }
}
