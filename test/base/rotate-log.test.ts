import test from 'ava';
import { rotateLog } from '#src/base/rotate-log.js';

function folder() {
  const files = new Map([['log', 'full']]);
  const move = (from: string, to: string): void => {
    files.set(to, files.get(from)!);
    files.delete(from);
  };
  return { files, move, list: () => Object.fromEntries(files) };
}

test('log rotation with synchronous file operations finishes before the call returns, and replaces the earlier rotated file', (t) => {
  const { files, move, list } = folder();
  files.set('log.1', 'earlier');
  rotateLog('log', { move, reopen: () => void files.set('log', '') });
  t.deepEqual(list(), { log: '', 'log.1': 'full' });
});

test('log rotation waits for an asynchronous move before it reopens the log, and the move may choose the target name', async (t) => {
  const { files, move, list } = folder();
  await rotateLog('log', {
    to: 'log-monday',
    move: (from, to) => Promise.resolve().then(() => move(from, to)),
    reopen: () => Promise.resolve(files.set('log', '')),
  });
  t.deepEqual(list(), { log: '', 'log-monday': 'full' });
});

test('log rotation moves the log back and rethrows the error if the log cannot be reopened', async (t) => {
  const { move, list } = folder();
  const full = new Error('no space left');
  const reopen = (): void => {
    throw full;
  };
  t.throws(() => rotateLog('log', { move, reopen }), { is: full });
  t.deepEqual(list(), { log: 'full' });
  await t.throwsAsync(rotateLog('log', { move, reopen: () => Promise.reject(full) }), { is: full });
  t.deepEqual(list(), { log: 'full' });
});
