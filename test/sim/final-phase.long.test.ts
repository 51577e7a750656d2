/** Tests that the simulator's check that a deleted Pod reaches a terminal phase finds bugs planted in the kubelet. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';

const TRIAL = join(import.meta.dirname, 'final-phase-trial.ts');
const MISTAKES = [
  { what: 'stays Running', condition: 'pod.metadata.deletionTimestamp !== undefined && initialized', phase: 'Running' },
  { what: 'stays Pending in an init container', condition: '!initialized', phase: 'Pending' },
];
const STILL_RUNS = '!STOPPED_POD_STATES.includes(machine)';

for (const { what, condition, phase } of MISTAKES)
  test.serial(`the simulator finds a deleted Pod that ${what}`, async (t) => {
    const edit = ['src/kubelet/pod/phase.ts', STILL_RUNS, `${STILL_RUNS} || (${condition})`];
    const { stdout } = await promisify(execFile)(process.execPath, [TRIAL, ...edit]);
    t.regex(stdout, new RegExp(`the deleted Pod \\S+ left \\S+ in the phase ${phase}$`, 'm'));
  });
