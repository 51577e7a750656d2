/** Tests the atomic writing of small files that startup depends on, with a power cut at every moment of the write. */
import test from 'ava';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { createLab } from '#test/support/wal-lab.ts';
import { runEvents } from '#test/support/virtual.ts';

test('a power cut during an atomic file write leaves the old or the new file, and always the new one after the write returns', async (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 12; seed += 1) {
    for (let events = 0; events <= 12; events += 1) {
      const lab = createLab(seed * 100 + events);
      await lab.run(lab.disk.makeDirectory('d'));
      await lab.run(lab.disk.syncDirectory(''));
      await lab.run(writeFileAtomic(lab.disk, 'd/file', 'old'.repeat(400)));
      let done = false;
      void writeFileAtomic(lab.disk, 'd/file', 'new'.repeat(500)).then(() => (done = true));
      await runEvents(lab.world, events);
      lab.crash('power');
      const file = await lab.run(lab.disk.open('d/file'));
      const text = new TextDecoder().decode(await lab.run(file.read(0, 4000)));
      const is = text === 'old'.repeat(400) ? 'old' : text === 'new'.repeat(500) ? 'new' : 'torn';
      t.not(is, 'torn', `seed ${seed}, after ${events} events: ${text.length} bytes`);
      if (done) t.is(is, 'new');
      seen.add(`${is} ${done}`);
    }
  }
  t.deepEqual([...seen].toSorted(), ['new false', 'new true', 'old false']);
});
