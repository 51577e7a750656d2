/**
 * `kontiki snapshot rehearse FILE`: restores a backup into a simulated cluster in this process, and prints PASS or
 * FAIL.
 */
import { freemem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import type { VerifiedBackup } from '#src/backups/format/backup.ts';
import { loadStoreFromBackup } from '#src/backups/format/read-store.ts';
import { simulateRestore, type SimRestoreResult } from '#src/sim/rehearsal.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { formatTextTable } from '../../help.ts';

/** The memory needed per byte of backup: three simulated nodes each hold the state, a log and decoded objects. */
const MEMORY_FACTOR = 20;
const MEMORY_BASE_BYTES = 300 * 1024 * 1024;

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

export async function rehearseBackup(
  backup: VerifiedBackup & { header: { clusterKey: string } },
  bytes: number,
  isJson: boolean,
): Promise<number> {
  requireMemory(bytes);
  const beganMs = performance.now();
  const store = await loadStoreFromBackup(backup.body());
  const openedMs = performance.now() - beganMs;
  const failures: unknown[] = [];
  const note = (reason: unknown): void => void failures.push(reason);
  process.on('unhandledRejection', note);
  let result: SimRestoreResult;
  try {
    result = await simulateRestore({
      store,
      header: backup.header,
      crypto: createCrypto(),
      settle: () =>
        new Promise((resolve, reject) => {
          setImmediate(() => (failures.length > 0 ? reject(failures.shift()) : resolve()));
        }),
    });
  } finally {
    process.off('unhandledRejection', note);
  }
  const isPassed = result.checks.every(({ isOk }) => isOk);
  const tookMs = performance.now() - beganMs;
  if (isJson) {
    const { readyMs = null, ...rest } = result;
    console.log(JSON.stringify({ result: isPassed ? 'PASS' : 'FAIL', openedMs, readyMs, tookMs, ...rest }, null, 2));
  } else print(result, { isPassed, openedMs, tookMs });
  return isPassed ? 0 : 1;
}

function print(result: SimRestoreResult, of: { isPassed: boolean; openedMs: number; tookMs: number }): void {
  const { checks, workloads, notes, readyMs, explanations } = result;
  for (const { what, isOk, said } of checks) {
    const [first = '', ...others] = said;
    console.log(`  ${isOk ? '✔' : '✘'} ${what}: ${first}`);
    for (const line of others) console.log(`      ${line}`);
  }
  if (workloads.length > 0) {
    const rows = workloads.map(({ name, before, now, nodes }) => [name, `${now}/${before}`, nodes.join(', ')]);
    console.log(`\n${formatTextTable([['WORKLOAD', 'READY', 'NODES'], ...rows])}`);
  }
  for (const explanation of explanations)
    console.log(`\n${formatWhyCommandOutput(explanation as CauseChainExplanation)}`);
  for (const line of notes) console.log(`\nnote: ${line}`);
  const ready =
    readyMs === undefined
      ? ''
      : `, and all Pods are ready ${seconds(readyMs)} after the start, plus the time for images`;
  console.log(`\n${of.isPassed ? 'PASS' : 'FAIL'}: the state loads in ${seconds(of.openedMs)}${ready}`);
  console.log(`(rehearsed in ${seconds(of.tookMs)}; no network and no running cluster was touched)`);
}

/** Checks that there is enough memory before the backup is read. @throws REHEARSAL_MEMORY. */
function requireMemory(bytes: number): void {
  const needed = MEMORY_BASE_BYTES + bytes * MEMORY_FACTOR;
  const { heap_size_limit: limit, used_heap_size: used } = getHeapStatistics();
  const available = Math.min(limit - used, freemem());
  if (needed <= available) return;
  const mega = (count: number): string => `${Math.round(count / 1024 / 1024)} MB`;
  const message = `a rehearsal of ${mega(bytes)} needs about ${mega(needed)} of memory, but only ${mega(available)} are available`;
  const remedy =
    needed > limit - used
      ? `set NODE_OPTIONS=--max-old-space-size=${Math.ceil(needed / 1024 / 1024)} on a machine with that much memory; 'kontiki snapshot verify' needs less`
      : "use another machine; 'kontiki snapshot verify' needs less";
  throw new KontikiError('REHEARSAL_MEMORY', `${message}: ${remedy}`, 'elsewhere');
}
