/** Tests of telemetry running inside an agent's process: a bug in telemetry must not crash the agent. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';

const SCRIPT = `
import { createInProcessTelemetry } from '#src/host/in-process-telemetry.ts';
const within = createInProcessTelemetry(process.argv[1]);
process.on('uncaughtException', (error) => console.log(within.hasFailed(error) ? 'spared' : 'ends', error.message));
let isOver = false;
const started = within.companions.start(
  'telemetry',
  {
    message(message) {
      // Telemetry code reads this getter, so the timer that it starts, and that timer's error, are attributed to
      // telemetry.
      if (message.question === 'figures' && !isOver)
        started.send({ type: 'answer', id: message.id, get answer() { setTimeout(() => { throw new Error('of telemetry'); }); } });
    },
    ended(why) {
      isOver = true;
      console.log('ended', why);
      setTimeout(() => { throw new Error('of the agent'); }, 1);
      setTimeout(() => process.exit(), 20);
    },
  },
  { folder: 'telemetry' },
);
started.send({ type: 'begin', role: 'agent', nodeName: 'a1', version: 'v1', settings: { maxSizeMb: 16, maxAgeHours: 1 } });
`;

test('an uncaught exception in in-process telemetry stops only telemetry, while one in the agent is not swallowed', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-within-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', SCRIPT, directory]);
  t.deepEqual(stdout.trim().split('\n'), ['spared of telemetry', 'ended of telemetry', 'ends of the agent']);
});
