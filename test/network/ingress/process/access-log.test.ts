/** Tests of the access log file, and of summing the metrics of several workers. */
import { mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { openAccessLogFile } from '#src/network/ingress/process/access-log.ts';
import { sumMetricTexts } from '#src/network/ingress/process/metric-sums.ts';

test('one process rotates a full access log, and the other processes continue in the new file', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-log-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'access.log');
  const first = openAccessLogFile(path, 10);
  const second = openAccessLogFile(path, undefined);
  const turn = (name: string): void => {
    first.write(Buffer.from(`first ${name}\n`));
    second.write(Buffer.from(`second ${name}\n`));
  };
  turn('a');
  second.check();
  first.check();
  // Until its next check, the second process writes to the old file, so no line is lost.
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

test('each metric series is summed over all workers, and a dead worker contributes only its counters', (t) => {
  const one = page(['requests{a="1 2"} 3'], 5);
  const other = page(['requests{a="1 2"} 4', 'requests{a="b"} 1'], 6);
  t.is(sumMetricTexts([one, '', other]), page(['requests{a="1 2"} 7', 'requests{a="b"} 1'], 11));
  const past = sumMetricTexts([one], { withGauges: false });
  t.false(past.includes('connections'));
  t.is(sumMetricTexts([other, past]), page(['requests{a="1 2"} 7', 'requests{a="b"} 1'], 6));
});
