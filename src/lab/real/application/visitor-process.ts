/**
 * Runs the HTTP load generator (load-generator.js), one process for each source address, and converts the times of its
 * requests to the run's clock.
 */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { quoteShellWord } from '#src/local/shell-word.ts';
import type { Visit } from '#src/lab/application/history.ts';
import { runEndError } from '#src/lab/application/run-control.ts';
import { VISIT_LATE_MS_MAX } from '#src/lab/application/service/costs.ts';
import type { VisitorsSpec } from '#src/lab/application/service/service.ts';
import type { OpenShell } from './client-shell.ts';
import { testbedNowMs } from './cluster-notes.ts';
import type { ServiceAddress } from './service-address.ts';

const GENERATOR = new URL('./load-generator.js', import.meta.url);
const STDERR_CHARACTERS_MAX = 500;
const EXIT_MS = 2000;

interface VisitTaker {
  take: (visit: Visit) => void;
  signal: AbortSignal;
}

/** The shells share the rate. Resolves when `signal` has stopped them. @throws those of RUN_END_CODES. */
export async function runLoadGenerators(
  shells: readonly OpenShell[],
  spec: VisitorsSpec & ServiceAddress,
  { take, signal }: VisitTaker,
): Promise<void> {
  const queues = shells.map((): Visit[] => []);
  // Each reports in order, so the earliest request is known once every generator has one waiting.
  const takeEarliest = (): void => {
    while (queues.every(({ length }) => length > 0))
      take(queues.reduce((a, b) => (b[0]!.atMs < a[0]!.atMs ? b : a)).shift()!);
  };
  await Promise.all(
    shells.map((open, at) =>
      runLoadGenerator(
        open,
        { ...spec, share: { at, of: shells.length } },
        {
          signal,
          take(visit) {
            queues[at]!.push(visit);
            takeEarliest();
          },
        },
      ),
    ),
  );
}

function runLoadGenerator(open: OpenShell, spec: object, { take, signal }: VisitTaker): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  let rest = '';
  let stderr = '';
  // A report can only arrive late, so the least difference between the two clocks is the closest to the truth.
  let offsetMs = Infinity;
  const shell = open({
    output(stream, chunk) {
      if (stream === 'stderr') return void (stderr = (stderr + chunk.toString()).slice(-STDERR_CHARACTERS_MAX));
      const lines = (rest + chunk.toString()).split('\n');
      rest = lines.pop()!;
      for (const line of lines.filter((one) => one.startsWith('{"nowMs":'))) {
        const { nowMs, visits } = JSON.parse(line) as { nowMs: number; visits: Visit[] };
        offsetMs = Math.min(offsetMs, testbedNowMs() - nowMs);
        for (const visit of visits) take({ ...visit, atMs: visit.atMs + offsetMs });
      }
    },
    closed: (why) =>
      signal.aborted
        ? resolve()
        : reject(runEndError('instrument', `the load generator has ended: ${stderr.trim() || why}`)),
  });
  signal.addEventListener('abort', () => {
    shell.write('\n');
    setTimeout(resolve, EXIT_MS).unref();
  });
  const words = [readFileSync(GENERATOR, 'utf8'), JSON.stringify({ ...spec, lateMsMax: VISIT_LATE_MS_MAX })];
  // Without a container engine, kontiki/demo is this machine with Kontiki's own Node.
  shell.write(
    `PATH=${quoteShellWord(dirname(process.execPath))}:$PATH; exec node -e ${words.map(quoteShellWord).join(' ')}\n`,
  );
  return promise.finally(() => shell.close());
}
