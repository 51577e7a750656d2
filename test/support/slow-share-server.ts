/**
 * The FUSE server of slow-share.ts. It passes the calls that backups make to another folder, and delays each answer. Names and
 * attributes are cached for a second, and entries come without a type, as from many shares. The layouts are those of fuse(4).
 */
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { mountFuse } from '#src/volumes/process/devices/device.ts';

export interface ShareBehaviour {
  delayMs: number;
  /** Listings get no answer. Not even SIGKILL ends a process that waits for one. */
  hangs: boolean;
}

export interface ShareCounts {
  calls: number;
  hung: number;
}

interface FuseRequest {
  path: string;
  body: Buffer;
}

const TRANSFER_BYTES = 128 * 1024;
const ASYNC_READ = 1;
const BIG_WRITES = 1 << 5;
const PARALLEL_DIROPS = 1 << 18;
const SET_SIZE = 1 << 3;
const ENOSYS = -38;
const READDIR = 28;
/** FORGET, INTERRUPT and BATCH_FORGET. */
const UNANSWERED = new Set([2, 36, 42]);

const [source = '', point = ''] = process.argv.slice(2);
const behaviour: ShareBehaviour = { delayMs: 0, hangs: false };
const counts: ShareCounts = { calls: 0, hung: 0 };
/** The path of each node by its number, and the reverse. */
const paths = ['', source];
const nodes = new Map([[source, 1]]);
const listings = new Map<number, string[]>();

const u32 = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const u64 = (...values: number[]): Buffer => Buffer.from(BigUint64Array.from(values, BigInt).buffer);
const numberAt = (body: Buffer, at: number): number => Number(body.readBigUInt64LE(at));
const childOf = ({ path, body }: FuseRequest, at = 0): string =>
  join(path, body.toString('utf8', at, body.indexOf(0, at)));

function attributesOf(path: string): Buffer[] {
  const { ino, size, blocks, mode, nlink, uid, gid } = fs.lstatSync(path);
  return [u64(ino, size, blocks, 0, 0, 0), u32(0, 0, 0, mode, nlink, uid, gid, 0, 4096, 0)];
}

function entryOf(path: string): Buffer[] {
  const node = nodes.getOrInsertComputed(path, () => paths.push(path) - 1);
  return [u64(node, 0, 1, 1, 0), ...attributesOf(path)];
}

function readEntries({ body }: FuseRequest): Buffer[] {
  const names = listings.get(numberAt(body, 0))!;
  const page = Buffer.alloc(body.readUInt32LE(16));
  let used = 0;
  for (let at = numberAt(body, 8); at < names.length; at += 1) {
    const bytes = 24 + Math.ceil(Buffer.byteLength(names[at]!) / 8) * 8;
    if (used + bytes > page.length) break;
    page.writeUInt32LE(1, used);
    page.writeUInt32LE(at + 1, used + 8);
    page.writeUInt32LE(page.write(names[at]!, used + 24), used + 16);
    used += bytes;
  }
  return [page.subarray(0, used)];
}

function rename(request: FuseRequest): undefined {
  const { body } = request;
  const from = childOf(request, 8);
  const to = childOf({ path: paths[numberAt(body, 0)]!, body }, body.indexOf(0, 8) + 1);
  fs.renameSync(from, to);
  paths[nodes.get(from)!] = to;
  nodes.set(to, nodes.get(from)!).delete(from);
}

function unlink(request: FuseRequest): undefined {
  fs.unlinkSync(childOf(request));
  nodes.delete(childOf(request));
}

const OPERATIONS: Record<number, (request: FuseRequest) => Buffer[] | undefined> = {
  1 /* LOOKUP */: (request) => entryOf(childOf(request)),
  3 /* GETATTR */: ({ path }) => [u64(1, 0), ...attributesOf(path)],
  4 /* SETATTR */: ({ path, body }) => {
    if (body.readUInt32LE(0) & SET_SIZE) fs.truncateSync(path, numberAt(body, 16));
    return [u64(1, 0), ...attributesOf(path)];
  },
  9 /* MKDIR */: (request) => {
    fs.mkdirSync(childOf(request, 8));
    return entryOf(childOf(request, 8));
  },
  10: unlink,
  12: rename,
  14 /* OPEN */: ({ path }) => [u64(fs.openSync(path, 'r+'), 0)],
  15 /* READ */: ({ body }) => {
    const bytes = Buffer.allocUnsafe(body.readUInt32LE(16));
    return [bytes.subarray(0, fs.readSync(numberAt(body, 0), bytes, { position: numberAt(body, 8) }))];
  },
  16 /* WRITE */: ({ body }) => [
    u64(fs.writeSync(numberAt(body, 0), body, 40, body.readUInt32LE(16), numberAt(body, 8))),
  ],
  17 /* STATFS */: () => [Buffer.alloc(80)],
  18 /* RELEASE */: ({ body }) => {
    fs.closeSync(numberAt(body, 0));
    return [];
  },
  20 /* FSYNC */: () => [],
  26 /* INIT */: () => [
    u32(7, 31, TRANSFER_BYTES, ASYNC_READ | BIG_WRITES | PARALLEL_DIROPS, 0, TRANSFER_BYTES),
    Buffer.alloc(40),
  ],
  27 /* OPENDIR */: ({ path }) => {
    listings.set(counts.calls, fs.readdirSync(path));
    return [u64(counts.calls, 0)];
  },
  [READDIR]: readEntries,
  29 /* RELEASEDIR */: ({ body }) => void listings.delete(numberAt(body, 0)),
  30 /* FSYNCDIR */: () => [],
  35 /* CREATE */: (request) => {
    const file = fs.openSync(childOf(request, 16), fs.constants.O_RDWR | fs.constants.O_CREAT);
    return [...entryOf(childOf(request, 16)), u64(file, 0)];
  },
};

function answerTo(message: Buffer): Buffer {
  const operation = OPERATIONS[message.readUInt32LE(4)];
  let errno = operation === undefined ? ENOSYS : 0;
  let parts: Buffer[] = [];
  try {
    parts = operation?.({ path: paths[numberAt(message, 16)]!, body: message.subarray(40) }) ?? [];
  } catch (error) {
    errno = (error as NodeJS.ErrnoException).errno ?? 0;
    if (errno === 0) throw error;
  }
  const answer = Buffer.concat([u32(0, errno), message.subarray(8, 16), ...parts]);
  answer.writeUInt32LE(answer.length);
  return answer;
}

const device = fs.openSync('/dev/fuse', 'r+');
await mountFuse(device, point, `max_read=${TRANSFER_BYTES}`);
process.on('message', (change: Partial<ShareBehaviour>) => {
  Object.assign(behaviour, change);
  process.send!(counts);
});
process.on('disconnect', () => {
  spawnSync('umount', ['--lazy', '--no-canonicalize', point], { timeout: 5000 });
  process.kill(process.pid, 'SIGKILL');
});
process.send!(counts);
const buffer = Buffer.alloc(2 * TRANSFER_BYTES);
const read = promisify(fs.read);
for (;;) {
  // The read fails once the share is unmounted and unused.
  const got = await read(device, buffer, 0, buffer.length, null).catch(() => undefined);
  if (got === undefined) break;
  const code = buffer.readUInt32LE(4);
  if (UNANSWERED.has(code)) continue;
  counts.calls += 1;
  if (behaviour.hangs && code === READDIR) counts.hung += 1;
  else setTimeout(reply, behaviour.delayMs, answerTo(buffer.subarray(0, got.bytesRead)));
}

function reply(answer: Buffer): void {
  try {
    fs.writeSync(device, answer);
  } catch (error) {
    // The kernel has dropped the request, as at an unmount.
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
}
