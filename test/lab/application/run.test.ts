/** The judge of application experiments, against a model of a store whose defects are known, in virtual time. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { readApplicationExperiment } from '#src/lab/application/experiment.ts';
import { renderApplicationReport } from '#src/lab/application/report.ts';
import { playApplication } from '#src/lab/application/run.ts';
import { scheduleApplicationFaults } from '#src/lab/application/schedule.ts';
import type { ApplicationTestbed } from '#src/lab/application/testbed.ts';
import { formatApplicationJunit, formatFailureTimeline } from '#src/lab/application/text.ts';
import { judgeApplicationRun } from '#src/lab/application/verdict.ts';
import { byHand } from '#test/support/hand-clock.ts';

const FILE = `
application: { install: x }
client: { write: x, read: x, check: x }
faults: [{ kind: power, target: app=db, times: 3 }]
expect: { outage: 10s }
`;

interface Store {
  /** Called at each fault, counted from 1. */
  hit?: (stored: Set<number>, fault: number) => void;
  downMs?: number;
  acts?: boolean;
  refusal?: string;
  takesWrites?: boolean;
  /** What a read prints, this long after the last fault. */
  print?: (stored: number[], sinceFaultMs: number) => string;
  checkFailsFrom?: number;
}

async function play(store: Store, file = FILE) {
  const { hit, downMs = 1000, acts = true, refusal, takesWrites = true, print = (all) => all.join('\n') } = store;
  const { clock, move } = byHand();
  const stored = new Set<number>();
  let faults = 0;
  let faultMs = -Infinity;
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => clock.after(ms, resolve));
  const testbed: ApplicationTestbed = {
    nowMs: () => clock.monotonicMs(),
    sleep,
    async run(command, { n }) {
      await sleep(100);
      const sinceMs = clock.monotonicMs() - faultMs;
      const isBroken = command === 'check' && faults >= (store.checkFailsFrom ?? Infinity);
      if (sinceMs < downMs || !takesWrites || isBroken) return { isOk: false, stdout: '', summary: 'refused' };
      if (command === 'write') stored.add(n!);
      return { isOk: true, stdout: command === 'read' ? print([...stored], sinceMs) : '', summary: 'exit code 0' };
    },
    podsOf: () => Promise.resolve([{ name: 'db-0', namespace: 'default', isReady: true }]),
    inject() {
      if (refusal !== undefined) return Promise.reject(new Error(refusal));
      faults += 1;
      faultMs = clock.monotonicMs();
      hit?.(stored, faults);
      const effect = { pod: 'default/db-0', acted: acts, did: 'cut', notReached: [] };
      return Promise.resolve({ pods: [effect.pod], ended: Promise.resolve([effect]) });
    },
    notes: (sinceMs) =>
      Promise.resolve(sinceMs === undefined ? [] : [{ atMs: faultMs + 1, lane: 'logs', label: 'db-0 | <recovering>' }]),
  };
  const experiment = readApplicationExperiment('db.yaml', file, () => []);
  const state = { isOver: false };
  const playing = playApplication(experiment, testbed, { seed: 1, signal: { aborted: false } }).finally(
    () => (state.isOver = true),
  );
  for (; !state.isOver; await nextTurn()) move(100);
  const run = await playing;
  return { experiment, run, verdict: judgeApplicationRun(experiment, run) };
}

const loseThree: Store['hit'] = (stored, fault) => [3, 4, 7].forEach((n) => fault === 2 && stored.delete(n));

const CASES: [title: string, store: Store, outcome: string, reason: RegExp][] = [
  [
    'keeps every acknowledged write',
    {},
    'passed',
    /^0 of \d+ acknowledged writes lost in 3 faults; longest outage 1\.\d s$/,
  ],
  [
    'loses writes',
    { hit: loseThree },
    'failed',
    /^3 of \d+ acknowledged writes lost after fault 2 \(power db-0\): 3–4, 7$/,
  ],
  ['is behind for a moment', { print: (all, ms) => all.slice(ms < 4000 ? 5 : 0).join(' ') }, 'passed', /^0 of/],
  [
    'prints an error in place of its numbers',
    { print: (all, ms) => (ms < 9000 ? 'LOADING' : all.join(' ')) },
    'passed',
    /^0 of/,
  ],
  ['is away for too long', { downMs: 12_000 }, 'failed', /^an outage of 12\.\d s after fault 1 .* at most 10\.0 s$/],
  [
    'never returns',
    { downMs: 1e9 },
    'failed',
    /^after fault 1 .* did not recover within 120 s: 'write' fails: refused$/,
  ],
  ["fails the user's check", { checkFailsFrom: 3 }, 'failed', /^after fault 3 .* 'check' did not succeed/],
  ['takes no write', { takesWrites: false }, 'not-judged', /^the application did not start/],
  ['is read wrongly without any fault', { print: () => '' }, 'not-judged', /^without any fault, 'read' lacks/],
  ['loses writes although no fault reaches it', { acts: false, hit: loseThree }, 'not-judged', /^no fault acted/],
  [
    'drops a write a moment after its last fault',
    { print: (all, ms) => all.slice(ms > 5000 && ms < 1e9 ? 1 : 0).join(' ') },
    'failed',
    /^1 of .* after fault 3/,
  ],
  ['no fault reaches', { acts: false }, 'not-judged', /^power of app=db never met/],
  ['refuses the fault', { refusal: 'no netem' }, 'not-judged', /^no netem$/],
];

for (const [title, store, outcome, reason] of CASES)
  test(`an application that ${title} has the verdict ${outcome}`, async (t) => {
    const { verdict } = await play(store);
    t.is(verdict.outcome, outcome as typeof verdict.outcome);
    t.regex(verdict.reasons[0]!, reason);
  });

test('lost writes within the expected number pass, and are counted once', async (t) => {
  const { verdict } = await play({ hit: loseThree }, FILE.replace('outage: 10s', 'lostWrites: 3'));
  t.regex(`${verdict.outcome} ${verdict.reasons[0]}`, /^passed 3 of \d+ acknowledged writes lost in 3 faults/);
});

test('JUnit, the text and the page of a failure name the fault, the lost writes and the logs', async (t) => {
  const { experiment, run, verdict } = await play({ hit: loseThree });
  const results = [{ title: 'db', variant: '', seed: 1, run, verdict, tookMs: 1 }];
  const junit = formatApplicationJunit(experiment, results);
  t.regex(junit, /tests="3" failures="2" errors="0"/);
  t.regex(junit, /name="fault 2: power db-0"><failure message="3 of/);
  t.regex(
    formatFailureTimeline(run, { withLogs: true }).join('\n'),
    /2 writes are acknowledged, and later lost[^]*⚡ power db-0\n.*recovering/,
  );
  t.regex(
    renderApplicationReport(experiment, results, { again: '', source: '' }),
    /<svg.*lost writes[^]*&lt;recovering&gt;/,
  );
});

test('a seed repeats the schedule, which has each fault as often as the file says', (t) => {
  const { faults } = readApplicationExperiment(
    'db.yaml',
    FILE.replace('}]', '}, { kind: kill, target: pod/a, times: 4 }]'),
    () => [],
  );
  const schedule = scheduleApplicationFaults(faults, 7);
  t.deepEqual(scheduleApplicationFaults(faults, 7), schedule);
  t.notDeepEqual(scheduleApplicationFaults(faults, 8), schedule);
  t.is(
    schedule
      .map(({ entry }) => entry.request.kind.charAt(0))
      .toSorted()
      .join(''),
    'kkkkppp',
  );
});
