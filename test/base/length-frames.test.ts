import test from 'ava';
import { isKontikiError } from '#src/base/errors.ts';
import { encodeLengthPrefixedFrame, LengthPrefixedFrameReader } from '#src/base/length-frames.ts';

test('LengthPrefixedFrameReader returns complete messages however the stream is split into chunks', (t) => {
  const messages = ['', 'a', 'two words', 'x'.repeat(300)];
  const bytes = Uint8Array.from(
    messages.flatMap((message) => [...encodeLengthPrefixedFrame(new TextEncoder().encode(message))]),
  );
  for (const size of [1, 2, 3, 5, 7, 64, bytes.length]) {
    const reader = new LengthPrefixedFrameReader(1024);
    const got: string[] = [];
    for (let at = 0; at < bytes.length; at += size) {
      for (const message of reader.push(bytes.slice(at, at + size))) got.push(new TextDecoder().decode(message));
    }
    t.deepEqual(got, messages, `chunks of ${size}`);
  }
});

test('LengthPrefixedFrameReader throws FRAME_TOO_LARGE as soon as it reads an oversized length', (t) => {
  const error = t.throws(() => new LengthPrefixedFrameReader(10).push(new Uint8Array([0, 0, 0, 11])));
  t.true(isKontikiError(error, 'FRAME_TOO_LARGE'));
});
