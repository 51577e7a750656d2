import test from 'ava';
import { freeBuffer } from '#src/base/free-buffer.ts';
import { createFrameSplitter } from '#src/volumes/process/links/link-frames.ts';

const FRAMES = [3, 90, 1, 12, 200, 7].map((length, index) => Buffer.alloc(length, index + 1));
const STREAM = Buffer.concat(FRAMES.flatMap((frame) => [Buffer.of(frame.length, 0, 0, 0), frame]));

test('frames stay whole when each chunk that the splitter has copied is freed', (t) => {
  for (let size = 1; size <= STREAM.length; size += 1) {
    const frames: Buffer[] = [];
    const split = createFrameSplitter((frame) => frames.push(frame));
    for (let at = 0; at < STREAM.length; at += size) {
      const chunk = Buffer.from(Uint8Array.from(STREAM.subarray(at, at + size)).buffer);
      if (split(chunk) === 'copied') freeBuffer(chunk);
    }
    t.deepEqual(frames, FRAMES, `chunks of ${size} bytes`);
  }
});

test('the chunks of a large frame count as copied', (t) => {
  const split = createFrameSplitter(() => undefined);
  const chunks = [Buffer.of(3, 0, 0, 0, 1), Buffer.of(2), Buffer.of(3)];
  t.deepEqual(chunks.map(split), ['copied', 'copied', 'copied']);
});
