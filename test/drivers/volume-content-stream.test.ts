/** Tests the framing of volume content on a socket. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { VolumeContentHandler } from '#src/base/ports/volume-network.ts';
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

/** Returns both ends of a connection on which `handler` serves one request. */
async function serving(
  t: ExecutionContext,
  handler: VolumeContentHandler,
): Promise<{ client: Socket; served: Socket }> {
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [served] = (await once(server, 'connection')) as [Socket];
  t.teardown(() => served.destroy());
  void serveVolumeContentRequest(served, handler);
  return { client, served };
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
  const { client } = await serving(t, async function* () {
    yield* sent.map((bytes, index) => ({ offset: index * 2 ** 20, bytes }));
    return {};
  });
  const received: Uint8Array[] = [];
  for await (const piece of requestVolumeContent(client, {}))
    if (received.push(piece.bytes) % 2 === 0 && piece.isFreeable) freeBuffer(piece.bytes);
  t.deepEqual(
    received.map((bytes, index) => (bytes.length === 0 ? 'freed' : sent[index]!.equals(bytes))),
    [true, 'freed', true, 'freed', true, 'freed', true, 'freed'],
  );
});

test('the serving side closes its socket although it has not read all of the request', async (t) => {
  t.timeout(20_000);
  const { client, served } = await serving(t, async function* () {
    yield { offset: 0, bytes: Buffer.alloc(4096) };
    throw new KontikiError('VOLUME_FILLED', 'the volume is in use', 'never');
  });
  const closed = new Promise((resolve) => served.on('close', resolve));
  async function* upload(): AsyncGenerator<{ offset: number; bytes: Buffer }> {
    for (let piece = 0; piece < 64; piece += 1) yield { offset: piece * 2 ** 20, bytes: Buffer.alloc(2 ** 20) };
  }
  await t.throwsAsync(Array.fromAsync(requestVolumeContent(client, {}, upload())), { code: 'VOLUME_FILLED' });
  await closed;
});
