/**
 * Tests that a stopping node lowers the CPU priority of its process and, if it has its own session, of that session.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { getPriority } from 'node:os';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { isMachineOverloaded } from '#src/host/low-priority.ts';

const SESSION = '/proc/self/autogroup';
const PROGRAM = `
  import { existsSync, readFileSync } from 'node:fs';
  import { getPriority } from 'node:os';
  import { lowerPriorityForShutdown } from ${JSON.stringify(new URL('../../src/host/low-priority.ts', import.meta.url).href)};
  const session = () => existsSync('${SESSION}') && readFileSync('${SESSION}', 'utf8');
  const before = session();
  lowerPriorityForShutdown(() => process.argv[1]);
  console.log(JSON.stringify({ nice: getPriority(), sessionToo: session() !== before }));
`;

const IDLE = '0.00 0.00 0.00 1/500 4242';

async function after(detached: boolean, loads = IDLE): Promise<unknown> {
  const child = spawn(process.execPath, ['--input-type=module', '-e', PROGRAM, loads], {
    detached,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  return JSON.parse(await text(child.stdout));
}

test("a stopping node lowers the priority of its process and its own session, but not of a terminal's session", async (t) => {
  const nice = Math.max(5, getPriority());
  t.deepEqual(await after(true), { nice, sessionToo: existsSync(SESSION) });
  t.deepEqual(await after(false), { nice, sessionToo: false });
});

test('on a busy machine a stopping node keeps its priority, so that it still exits in time', async (t) => {
  t.deepEqual(await after(true, '0.50 0.10 0.10 900/1000 4242'), { nice: getPriority(), sessionToo: false });
  for (const [loads, want] of [
    ['1.90 0.10 0.10 3/500 4242', false],
    ['2.10 0.10 0.10 1/500 4242', true],
    ['0.10 0.10 0.10 4/500 4242', true],
  ] as const)
    t.is(isMachineOverloaded(loads, 2), want, loads);
});
