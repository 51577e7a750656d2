/** Logs of containers, where collectors look for them. */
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

test('a log has the names that Kubernetes gives it, and none when its container is gone', (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  logs.show([log, { ...log, id: 'def', attempt: 1, path: at('engine/abc.log') }]);
  t.is(readFileSync(at('data/logs', POD, 'app/0.log'), 'utf8'), 'one\n');
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'one\n');
  t.deepEqual(readdirSync(at('data/logs', POD, 'app')), ['0.log', '1.log']);
  const { path: _, ...unknown } = log;
  logs.show([unknown]);
  t.deepEqual(readdirSync(at('data/logs', POD, 'app')), ['0.log'], 'one that is not known at the moment stays');
  // A later life of the node finds what this one has left.
  open().show([]);
  t.deepEqual(readdirSync(at('data/logs/pods')), []);
  t.deepEqual(readdirSync(at('data/logs/containers')), []);
  t.true(existsSync(at('engine/abc.log')));
});

test('after a rotation the name leads to the file that is written now', (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  logs.show([log]);
  renameSync(at('engine/abc.log'), at('engine/abc.log.1'));
  writeFileSync(at('engine/abc.log'), 'two\n');
  logs.show([log]);
  appendFileSync(at('engine/abc.log'), 'three\n');
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'two\nthree\n');
  // A node that starts again leaves the file before to its readers; both go with the container.
  const again = open();
  again.show([log]);
  t.is(readFileSync(at('data/logs', POD, 'app/0.log.1'), 'utf8'), 'one\n');
  again.show([]);
  t.false(existsSync(at('data/logs', POD)));
});

test('after several rotations at once, the file before is the last that the engine has', (t) => {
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

test('a container that has not begun to write has a log as soon as there is one', (t) => {
  const { at, log, open } = lab(t);
  const logs = open();
  const later = { ...log, path: at('engine/later.log') };
  logs.show([later]);
  t.false(existsSync(at('data/logs', POD)));
  writeFileSync(later.path, 'first\n');
  logs.show([later]);
  t.is(readFileSync(at('data/logs', LINK), 'utf8'), 'first\n');
});

test('the only node of a machine shows its logs in the folders of the machine, and clears away what is of no node', (t) => {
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

test('a node that may not write to the folders of the machine says so once, and has its own', (t) => {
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

test('paths of the host that are the own folders of a node', (t) => {
  const { at, open } = lab(t);
  const logs = open();
  t.is(logs.ownPath('/var/log/pods'), at('data/logs/pods'));
  t.is(logs.ownPath('/var/log/containers/x'), at('data/logs/containers/x'));
  t.is(logs.ownPath('/var/log'), undefined);
  t.is(logs.ownPath('/var/log/podsX'), undefined);
});
