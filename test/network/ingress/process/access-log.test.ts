/** The file of the access log, and the sums of what several workers count. */
import { mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { openLogFile } from '#src/network/ingress/process/access-log.ts';
import { summed } from '#src/network/ingress/process/metric-sums.ts';

test('a full log is moved by one process, and the others go on in the new one', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-log-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'access.log');
  const first = openLogFile(path, 10);
  const second = openLogFile(path, undefined);
  const turn = (name: string): void => {
    first.write(Buffer.from(`first ${name}\n`));
    second.write(Buffer.from(`second ${name}\n`));
  };
  turn('a');
  second.check();
  first.check();
  // Until it looks again, the second one writes to the old file: no line is lost.
  turn('b');
  second.check();
  turn('c');
  t.is(readFileSync(`${path}.1`, 'utf8'), 'first a\nsecond a\nsecond b\n');
  t.is(readFileSync(path, 'utf8'), 'first b\nfirst c\nsecond c\n');

  renameSync(path, join(folder, 'moved-by-logrotate'));
  first.check();
  second.check();
  turn('d');
  t.is(readFileSync(path, 'utf8'), 'first d\nsecond d\n');
});

const page = (requests: string[], connections: number): string =>
  [
    '# HELP connections Of clients',
    '# TYPE connections gauge',
    `connections{state="active"} ${connections}`,
    '# HELP requests All',
    '# TYPE requests counter',
    ...requests,
    '',
  ].join('\n');

test('each series is the sum of those of all workers; of one that has died only counters stay', (t) => {
  const one = page(['requests{a="1 2"} 3'], 5);
  const other = page(['requests{a="1 2"} 4', 'requests{a="b"} 1'], 6);
  t.is(summed([one, '', other]), page(['requests{a="1 2"} 7', 'requests{a="b"} 1'], 11));
  const past = summed([one], { withGauges: false });
  t.false(past.includes('connections'));
  t.is(summed([other, past]), page(['requests{a="1 2"} 7', 'requests{a="b"} 1'], 6));
});
