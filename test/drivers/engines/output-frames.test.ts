import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { createOutputFrameParser } from '#src/drivers/engines/output-frames.ts';

for (const format of [
  { headBytes: 8, stderr: 2, lengthAt: 4 },
  { headBytes: 5, stderr: 2, lengthAt: 1 },
]) {
  test(`output frames with ${format.headBytes}-byte headers are parsed correctly however the bytes are split into chunks`, async (t) => {
    const frame = fc.record({ isError: fc.boolean(), text: fc.uint8Array({ maxLength: 20 }) });
    const judged = fc.property(
      fc.array(frame, { maxLength: 8 }),
      fc.iterator(fc.integer({ min: 1, max: 9 }), { minLength: Infinity }),
      async (frames, cuts) => {
        const whole = Buffer.concat(
          frames.flatMap(({ isError, text }) => {
            const head = Buffer.alloc(format.headBytes);
            head[0] = isError ? format.stderr : 1;
            head.writeUInt32BE(text.length, format.lengthAt);
            return [head, Buffer.from(text)];
          }),
        );
        const parse = createOutputFrameParser(format);
        const seen = { stdout: [] as number[], stderr: [] as number[] };
        for (let at = 0; at < whole.length;) {
          const length = cuts.next().value!;
          await parse(whole.subarray(at, at + length), (chunk, stream) => void seen[stream].push(...chunk));
          at += length;
        }
        const of = (wanted: boolean): number[] =>
          frames.flatMap(({ isError, text }) => (isError === wanted ? [...text] : []));
        t.deepEqual(seen, { stdout: of(false), stderr: of(true) });
      },
    );
    await fc.assert(judged, { numRuns: 100 });
  });
}
