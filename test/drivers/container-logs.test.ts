/** Tests that container logs appear at the paths where log collectors expect them. */
import test from 'ava';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createContainerLogs } from '#src/drivers/container-logs.ts';
import type { ContainerLog } from '#src/base/ports/runtime.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const POD = 'pods/shop_web-1_u1';
const LINK = 'containers/web-1_shop_app-abc.log';

function lab(t: { teardown: (act: () => void) => void }) {
  const root = mkdtempSync(join(tmpdir(), 'k-'));
  t.teardown(() => rmSync(root, { recursive: true, force: true }));
  const at = (...names: string[]): string => join(root, ...names);
  mkdirSync(at('engine'));
  writeFileSync(at('engine/abc.log'), 'one\n');
  const log: ContainerLog = {
    id: 'abc',
    podNamespace: 'shop',
    podName: 'web-1',
    podUid: 'u1',
    container: 'app',
    attempt: 0,
    path: at('engine/abc.log'),
  };
  const open = (isAlone = false, hostFolder = at('var-log')) => {
    const logs = createContainerLogs({ directory: at('data/logs'), isAlone, log: memoryLog(), hostFolder });
    t.teardown(() => logs.stop());
    return logs;
  };
  return { at, log, open };
}

test('a container log appears under the standard Kubernetes paths, which are removed with the container', (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  logs.show([log, { ...log, id: 'def', attempt: 1, path: at('engine/abc.log') }]);
  t.is(readFileSync(at('data/logs', POD, 'app/0.log'), 'utf8'), 'one\n');
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'one\n');
  t.deepEqual(readdirSync(at('data/logs', POD, 'app')), ['0.log', '1.log']);
  const { path: _, ...unknown } = log;
  logs.show([unknown]);
  t.deepEqual(readdirSync(at('data/logs', POD, 'app')), ['0.log'], 'one that is not known at the moment stays');
  // After a restart, the node finds and removes the files that the previous process left.
  open().show([]);
  t.deepEqual(readdirSync(at('data/logs/pods')), []);
  t.deepEqual(readdirSync(at('data/logs/containers')), []);
  t.true(existsSync(at('engine/abc.log')));
});

test('after a log rotation, the Kubernetes log path points to the current file', (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  logs.show([log]);
  renameSync(at('engine/abc.log'), at('engine/abc.log.1'));
  writeFileSync(at('engine/abc.log'), 'two\n');
  logs.show([log]);
  appendFileSync(at('engine/abc.log'), 'three\n');
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'two\nthree\n');
  // A restarted node keeps the rotated file for its readers. Both files are removed with the container.
  const again = open();
  again.show([log]);
  t.is(readFileSync(at('data/logs', POD, 'app/0.log.1'), 'utf8'), 'one\n');
  again.show([]);
  t.false(existsSync(at('data/logs', POD)));
});

test("after several log rotations at once, the rotated file is the engine's most recent one", (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  logs.show([log]);
  for (const text of ['two\n', 'three\n']) {
    renameSync(at('engine/abc.log'), at('engine/abc.log.1'));
    writeFileSync(at('engine/abc.log'), text);
  }
  logs.show([log]);
  t.is(readFileSync(at('data/logs', POD, 'app/0.log.1'), 'utf8'), 'two\n');
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'three\n');
});

test("a container's log path appears as soon as the engine creates the log file", (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  const later = { ...log, path: at('engine/later.log') };
  logs.show([later]);
  t.false(existsSync(at('data/logs', POD)));
  writeFileSync(later.path, 'first\n');
  logs.show([later]);
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'first\n');
});

test("a log stays readable from the engine's removal of the container until the node notices it", (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  logs.show([log]);
  rmSync(at('engine'), { recursive: true });
  logs.show([log]);
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'one\n');
});

test("the only node on a machine links its logs into the machine's /var/log, and removes links left by deleted nodes", (t) => {
  const { at, log, open } = lab(t);
  mkdirSync(at('var-log/pods/foreign'), { recursive: true });
  symlinkSync(at('deleted/logs/pods/a_b_c'), at('var-log/pods/a_b_c'));
  symlinkSync(at('gone'), at('var-log/pods/somebodys'));
  const logs = open(true);
  logs.show([log]);
  t.is(readFileSync(at('var-log', POD, 'app/0.log'), 'utf8'), 'one\n');
  t.is(readFileSync(at('var-log', LINK), 'utf8'), 'one\n');
  t.deepEqual(readdirSync(at('var-log/pods')), ['foreign', 'shop_web-1_u1', 'somebodys']);
  logs.show([]);
  t.deepEqual(readdirSync(at('var-log/pods')), ['foreign', 'somebodys']);
  t.deepEqual(readdirSync(at('var-log/containers')), []);
});

test("a node that cannot write to the machine's log folders logs that once and still provides its own folders", (t) => {
  const { at, log } = lab(t);
  writeFileSync(at('file'), '');
  const told = memoryLog();
  const logs = createContainerLogs({ directory: at('data/logs'), isAlone: true, log: told, hostFolder: at('file') });
  t.teardown(() => logs.stop());
  logs.show([log]);
  logs.show([]);
  logs.show([log]);
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'one\n');
  t.is(told.lines.length, 1);
});

test("ownPath maps the host paths /var/log/pods and /var/log/containers to the node's own folders", (t) => {
  const { at, open } = lab(t);
  const logs = open();
  t.is(logs.ownPath('/var/log/pods'), at('data/logs/pods'));
  t.is(logs.ownPath('/var/log/containers/x'), at('data/logs/containers/x'));
  t.is(logs.ownPath('/var/log'), undefined);
  t.is(logs.ownPath('/var/log/podsX'), undefined);
});
