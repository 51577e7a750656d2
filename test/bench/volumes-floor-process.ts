/**
 * The two processes of `volumes-floor.ts`. Each keeps a copy in one file, and prints one line when it is ready.
 *
 *   copy FILE                  listens on a port, which it prints
 *   writer FILE PORT FOLDER    serves the file over FUSE in FOLDER, and sends each write and flush to the copy
 */
import { once } from 'node:events';
import { fdatasyncSync, fstatSync, openSync, readSync, writeSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { mountFuse } from '#src/volumes/process/devices/device.ts';
import { FUSE_FILE_ERRNO, FuseFile, openFuse } from '#src/volumes/process/devices/fuse.ts';

/** A message is an offset (f64), a length (u32) and that much data. A length of 0 is a flush, answered with one byte. */
const HEAD_BYTES = 12;
const FLUSHED = Buffer.alloc(1);
/** Writes wait for the next flush, unless they have this much data. */
const BATCH_BYTES = 128 * 1024;

const [role, path = '', port, folder = ''] = process.argv.slice(2);
const file = openSync(path, 'r+');

async function runCopy(): Promise<void> {
  const head = Buffer.alloc(HEAD_BYTES);
  let filled = 0;
  let at = 0;
  let left = 0;
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('data', (chunk: Buffer) => {
      for (let from = 0; from < chunk.length;) {
        if (left > 0) {
          const count = writeSync(file, chunk, from, Math.min(left, chunk.length - from), at);
          from += count;
          at += count;
          left -= count;
          continue;
        }
        const count = chunk.copy(head, filled, from);
        from += count;
        filled = (filled + count) % HEAD_BYTES;
        if (filled > 0) continue;
        at = head.readDoubleLE(0);
        left = head.readUInt32LE(8);
        if (left > 0) continue;
        fdatasyncSync(file);
        socket.write(FLUSHED);
      }
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  console.log((server.address() as AddressInfo).port);
}

function headOf(at: number, length: number): Buffer {
  const head = Buffer.allocUnsafe(HEAD_BYTES);
  head.writeDoubleLE(at, 0);
  head.writeUInt32LE(length, 8);
  return head;
}

async function runWriter(): Promise<void> {
  const socket = connect({ port: Number(port), host: '127.0.0.1', noDelay: true });
  let batch: { part: Uint8Array; sent?: () => void }[] = [];
  let batchBytes = 0;
  const sendBatch = (): void => {
    socket.cork();
    for (const { part, sent } of batch) socket.write(part, sent);
    socket.uncork();
    batch = [];
    batchBytes = 0;
  };
  const flushes: number[] = [];
  const readBuffer = Buffer.alloc(1024 * 1024);
  const descriptor = openFuse();
  await mountFuse(descriptor, folder);
  const fuse: FuseFile = new FuseFile(descriptor, fstatSync(file).size, {
    write(request, at, data) {
      batch.push({ part: headOf(at, data.length) }, { part: data, sent: () => fuse.free(request, true) });
      writeSync(file, data, 0, data.length, at);
      fuse.answer(request);
      if ((batchBytes += data.length) >= BATCH_BYTES) sendBatch();
    },
    flush(request) {
      flushes.push(request);
      batch.push({ part: headOf(0, 0) });
      sendBatch();
      fdatasyncSync(file);
    },
    read: (request, at, length) =>
      fuse.answer(request, readBuffer.subarray(0, readSync(file, readBuffer, 0, length, at))),
    discard: (request) => fuse.fail(request, FUSE_FILE_ERRNO.EOPNOTSUPP),
  });
  socket.on('data', (answers: Buffer) => flushes.splice(0, answers.length).forEach((request) => fuse.answer(request)));
  await fuse.serve();
  console.log('ready');
}

await (role === 'copy' ? runCopy() : runWriter());
