/** Tests of one end of a byte stream whose other end violates the protocol. */
import test from 'ava';
import { createBulkStreamEndpoint, STREAM_WINDOW_BYTES } from '#src/consensus/wire/byte-stream.ts';
import type { BulkMessage } from '#src/consensus/wire/frames.ts';

function endOf(): { sent: BulkMessage[]; stream: ReturnType<typeof createBulkStreamEndpoint>; bytes: () => number } {
  const sent: BulkMessage[] = [];
  const stream = createBulkStreamEndpoint(
    1,
    (message) => void sent.push(message),
    () => undefined,
  );
  const bytes = (): number => sent.reduce((sum, message) => sum + (message[0] === 'd' ? message[2].length : 0), 0);
  return { sent, stream, bytes };
}

test('a stream writer never sends more than one window ahead, however much credit the reader grants', async (t) => {
  const { stream, bytes } = endOf();
  stream.receive(['w', 1, Number.MAX_SAFE_INTEGER]);
  const writing = stream.write(new Uint8Array(10 * STREAM_WINDOW_BYTES));
  t.is(bytes(), STREAM_WINDOW_BYTES);
  for (let given = 1; given < 10; given += 1) {
    stream.receive(['w', 1, STREAM_WINDOW_BYTES]);
    await new Promise<void>((resolve) => void setImmediate(resolve));
    t.is(bytes(), (given + 1) * STREAM_WINDOW_BYTES);
  }
  await writing;
});

test('a byte stream drops empty chunks', async (t) => {
  const { stream } = endOf();
  for (let i = 0; i < 10; i += 1) stream.receive(['d', 1, new Uint8Array(0)]);
  stream.receive(['d', 1, Uint8Array.of(7)]);
  t.deepEqual(await stream.read(), Uint8Array.of(7));
});
