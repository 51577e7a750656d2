import { type ChildProcess, spawn } from 'node:child_process';
import { PassThrough } from 'node:stream';
import { finished } from 'node:stream/promises';
import test from 'ava';
import { type ChildProcessExit, keepOutputTail, onChildProcessExit } from '#src/base/child-process.ts';

async function endsOf(child: ChildProcess): Promise<ChildProcessExit[]> {
  const ends: ChildProcessExit[] = [];
  onChildProcessExit(child, 10, (end) => ends.push(end));
  await new Promise((resolve) => child.on('close', resolve));
  return ends;
}

test('a child process that fails is reported with its exit code and the end of its error output', async (t) => {
  const child = spawn('sh', ['-c', 'echo "first words, last word" >&2; exit 3']);
  t.deepEqual(await endsOf(child), [{ message: 'last word', status: '3' }]);
});

test('a child process that is killed is reported with its signal', async (t) => {
  t.deepEqual(await endsOf(spawn('sh', ['-c', 'kill -KILL $$'])), [{ message: '', status: 'SIGKILL' }]);
});

test('a child process that cannot start is reported once, with the reason', async (t) => {
  t.deepEqual(await endsOf(spawn('/no/such/program')), [{ message: 'spawn /no/such/program ENOENT', status: '' }]);
});

test("a multi-byte character that is split between two chunks of a child process's output is decoded intact", async (t) => {
  const output = new PassThrough();
  const tail = keepOutputTail(output, 100);
  for (const byte of Buffer.from('größer')) output.write(Buffer.of(byte));
  await finished(output.end());
  t.is(tail(), 'größer');
});
