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

test('with synchronous steps the log is rotated before the call returns, and replaces the earlier file', (t) => {
  const { files, move, list } = folder();
  files.set('log.1', 'earlier');
  rotateLog('log', { move, reopen: () => void files.set('log', '') });
  t.deepEqual(list(), { log: '', 'log.1': 'full' });
});

test('an asynchronous move ends before the log is reopened, and may name the target', async (t) => {
  const { files, move, list } = folder();
  await rotateLog('log', {
    to: 'log-monday',
    move: (from, to) => Promise.resolve().then(() => move(from, to)),
    reopen: () => Promise.resolve(files.set('log', '')),
  });
  t.deepEqual(list(), { log: '', 'log-monday': 'full' });
});

test('a log that cannot be reopened is moved back, and the error is passed on', async (t) => {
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
