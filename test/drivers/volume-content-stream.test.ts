/** Tests the framing of volume content on a socket. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { Duplex } from 'node:stream';
import test from 'ava';
import { freeBuffer } from '#src/base/free-buffer.ts';
import { requestVolumeContent, serveVolumeContentRequest } from '#src/drivers/volume-content-stream.ts';

function frameOf(offset: number, bytes: Buffer, length = bytes.length): Buffer {
  const head = Buffer.alloc(12);
  head.writeDoubleLE(offset);
  head.writeUInt32LE(length, 8);
  return Buffer.concat([head, bytes]);
}

/** Returns a connection on which `bytes` arrive in chunks of this size. */
function arriving(bytes: Buffer, chunkBytes: number): Duplex {
  let at = 0;
  return new Duplex({
    readableObjectMode: true,
    write: (_chunk, _encoding, done) => done(),
    read() {
      this.push(at < bytes.length ? bytes.subarray(at, (at += chunkBytes)) : null);
    },
  });
}

test('frames are read whole, wherever the chunks of the connection end', async (t) => {
  const alive = frameOf(-3, Buffer.alloc(0));
  const frames = [alive, frameOf(0, Buffer.from('first')), alive, alive, frameOf(4096, Buffer.from('the second'))];
  const bytes = Buffer.concat([...frames, frameOf(-1, Buffer.from('{}'))]);
  for (let chunkBytes = 1; chunkBytes <= bytes.length; chunkBytes += 1) {
    const pieces = await Array.fromAsync(requestVolumeContent(arriving(bytes, chunkBytes), {}));
    const texts = pieces.map((piece) => `${piece.offset} ${Buffer.from(piece.bytes).toString()}`);
    t.deepEqual(texts, ['0 first', '4096 the second'], `chunks of ${chunkBytes} bytes`);
  }
});

test('a frame that is too long or cut off is an error', async (t) => {
  const read = (length: number): Promise<unknown> =>
    Array.fromAsync(requestVolumeContent(arriving(frameOf(0, Buffer.from('abc'), length), 5), {}));
  await t.throwsAsync(read(2 ** 31), { code: 'VOLUME_FRAME' });
  await t.throwsAsync(read(4), { code: 'VOLUME_LINK' });
});

test('a reader may free some pieces and keep others', async (t) => {
  const sent = [1, 256, 2, 1, 1, 64, 256, 3].map((blocks, index) => Buffer.alloc(blocks * 4096, index + 1));
  const server = createServer((socket) => {
    void serveVolumeContentRequest(socket, async function* () {
      yield* sent.map((bytes, index) => ({ offset: index * 2 ** 20, bytes }));
      return {};
    });
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const received: Uint8Array[] = [];
  for await (const piece of requestVolumeContent(connect((server.address() as AddressInfo).port, '127.0.0.1'), {}))
    if (received.push(piece.bytes) % 2 === 0 && piece.isFreeable) freeBuffer(piece.bytes);
  t.deepEqual(
    received.map((bytes, index) => (bytes.length === 0 ? 'freed' : sent[index]!.equals(bytes))),
    [true, 'freed', true, 'freed', true, 'freed', true, 'freed'],
  );
});
