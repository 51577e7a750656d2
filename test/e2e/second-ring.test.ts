/**
 * Runs the simulator's consistency checkers against real processes (the second test ring). TCP proxies cut, delay and
 * corrupt traffic, processes get kill -9 and SIGSTOP, and disks fill up. See test/ring/ring.ts.
 */
import test from 'ava';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';
import { type Limits, SILENT_CLIENTS_MB_MAX } from '#test/ring/limits.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { runRing } from '#test/support/ring-run.ts';

interface Result {
  acknowledged: number;
  unknown: number;
  reads: number;
  watched: number;
  terms: number;
  faultsByKind: Record<string, number>;
  full: number;
  deaths: string[];
  violations: { kind: string; message: string }[];
  limits?: Limits;
}

const seconds = Number(process.env['KONTIKI_RING_SECONDS'] ?? (isLong ? 150 : 16));
/** The seed selects the faults, but real processes react differently each time. */
const seed = Number(process.env['KONTIKI_RING_SEED'] ?? suiteSeed);
/**
 * Faults take the same time whatever the clients do, so in a short run the clients pause to leave CPU time to other
 * tests.
 */
const pause = !isLong && process.env['KONTIKI_RING_SECONDS'] === undefined ? ['--pause', '400'] : [];

/** Both tests share one run, because starting three nodes costs as much as most faults. */
let played: ReturnType<typeof runRing<Result>> | undefined;
const play = (): ReturnType<typeof runRing<Result>> =>
  (played ??= runRing<Result>('ring.ts', ['--seed', `${seed}`, '--seconds', `${seconds}`, ...pause, '--limits']));

test.serial(
  `clients see one consistent store during ${seconds} s of faults between real processes (seed ${seed})`,
  async (t) => {
    t.timeout(900_000);
    const { result, told } = await play();
    t.deepEqual(result.violations, [], told);
    t.deepEqual(result.deaths, [], 'no node ended by itself');
    t.true(result.acknowledged > seconds, `only ${result.acknowledged} writes were acknowledged`);
    t.true(result.terms > 1, 'no leader was ever replaced');
    const { acknowledged, unknown, reads, watched, terms, full, faultsByKind } = result;
    t.log(
      `${acknowledged} writes acknowledged, ${unknown} unknown, ${reads} reads, ${watched} watch events, ${terms} terms, ${full} full disks`,
    );
    t.log(JSON.stringify(faultsByKind));
  },
);

needs('root, for disks with an end', canMakeNetns(), { serial: true })(
  'a full disk loses no data, raises an alarm and recovers by itself; clients that never read cost the server little memory',
  async (t) => {
    t.timeout(900_000);
    const { result, told } = await play();
    if (result.limits === undefined) return t.fail(told);
    const { full, others, most, silent, lost } = result.limits;
    t.regex(full.alarms.join(), /DISK_FULL: the log has found no space for \d+ s; free some/, told);
    t.like(
      full,
      { ready: false, write: 503, read: 503, oldRead: 200 },
      'it sends clients elsewhere, and says what it has',
    );
    t.is(others.acknowledged, others.asked, 'the other two go on');
    t.deepEqual(most.oldReads, [200, 200, 200], 'what is there can be read');
    t.is(silent.refused, 0);
    t.true(silent.afterMb - silent.beforeMb < SILENT_CLIENTS_MB_MAX, JSON.stringify(silent));
    t.deepEqual(lost, [], 'all that was acknowledged is on every node');
    t.log(JSON.stringify(result.limits));
  },
);
