/**
 * `npm run bench -- telemetry [--quick]` compares Kontiki's series store with Prometheus on the same samples: CPU time,
 * memory and disk, and then the same queries. Both are filled concurrently, faster than real time.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { hasPrometheus } from '#test/telemetry/promql-server.ts';
import { row, titles } from './load.ts';
import { versionOf } from './peer-programs.ts';
import { ofPrometheus } from './telemetry-prometheus.ts';
import { QUERIES, SCRAPE_MS, type StoreCost } from './telemetry-store.ts';

const exec = promisify(execFile);

export async function telemetryBench({ quick }: { quick: boolean }): Promise<void> {
  const series = quick ? 1000 : 10_000;
  const hours = quick ? 2 : 24;
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-'));
  if (hasPrometheus()) console.log(`Peer: Prometheus ${versionOf('prometheus')}`);
  else console.log('Prometheus is not installed (Debian: prometheus)');
  try {
    const script = fileURLToPath(new URL('telemetry-store.ts', import.meta.url));
    const [{ stdout }, theirs] = await Promise.all([
      exec(process.execPath, [
        '--max-semi-space-size=1',
        script,
        join(directory, 'metrics.db'),
        String(series),
        String(hours),
      ]),
      hasPrometheus() ? ofPrometheus(series, hours) : undefined,
    ]);
    show({ series, hours }, JSON.parse(stdout) as StoreCost, theirs);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function show(
  { series, hours }: { series: number; hours: number },
  ours: StoreCost,
  theirs: StoreCost | undefined,
): void {
  console.log(`\n## ${series} series every ${SCRAPE_MS / 1000} s for ${hours} hours\n`);
  titles(['', 'Kontiki', 'Prometheus']);
  const line = (title: string, value: (cost: StoreCost) => number): void =>
    row([title, value(ours), theirs && value(theirs)]);
  line('% of a core at this pace', ({ cpuSeconds: spent }) => (100 * spent) / (hours * 3600));
  line('processor µs a sample', ({ cpuSeconds: spent, samples }) => (spent * 1e6) / samples);
  line('memory MB, whole process', (cost) => cost.memoryMb);
  line('memory MB, more than without samples', (cost) => cost.memoryMb - cost.emptyMb);
  line('memory MB, whole process after the queries', (cost) => cost.askedMb);
  line('disk bytes a sample', ({ bytes, samples }) => bytes / samples);
  line('disk MB a day', ({ bytes }) => (bytes / 2 ** 20) * (24 / hours));
  console.log('\nProcessor ms of a query: the first answer, and the median of the next ones\n');
  titles(['', 'Kontiki, first', 'Prometheus, first', 'Kontiki', 'Prometheus']);
  for (const [at, { title }] of QUERIES.entries()) {
    const own = ours.queries[at];
    const other = theirs?.queries[at];
    row([title, own?.firstMs, other?.firstMs, own?.medianMs, other?.medianMs]);
  }
  if (ours.againMs !== undefined)
    row([`${QUERIES[3].title}, a step later`, undefined, undefined, ours.againMs, undefined]);
}
