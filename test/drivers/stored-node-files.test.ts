/** Files of a node's data directory, as 0.9.0 writes them: a pause that has ended, and a confined host process. */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createNodeProcessFaults } from '#src/drivers/node-faults/keepers.ts';
import { launchOfExec } from '#src/drivers/process/container-launch.ts';
import { processRuntimeFiles } from '#src/drivers/process/files.ts';
import { createProcessRuntimeRecords } from '#src/drivers/process/records.ts';
import { keptProcessConfinement } from '#src/drivers/runtime.ts';

const FIXTURES = join(import.meta.dirname, '../fixtures');
const NODE = 'node-directory';

test('the stored files of a fault say what it did', (t) => {
  t.like(createNodeProcessFaults(FIXTURES).list(NODE), [
    {
      kind: 'pause',
      node: 'n3',
      forMs: 1000,
      ended: { acted: true, did: 'froze and resumed its process (pid 27020)' },
    },
  ]);
});

test('the stored version of the process runtime says how its Pods are confined', (t) => {
  t.is(keptProcessConfinement(join(FIXTURES, NODE)), 'confined');
});

test('a command for a stored confined container that has exited does not run on the host', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-stored-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  cpSync(join(FIXTURES, NODE, 'runtime'), directory, { recursive: true });
  const files = processRuntimeFiles(directory);
  const [file] = createProcessRuntimeRecords(files).containers();
  const sandbox = { spec: { dns: {} } } as Parameters<typeof launchOfExec>[0]['sandbox'];
  t.throws(() => launchOfExec({ files, file: file!, sandbox, namespaces: false }, 'sh'), { message: /is not running/ });
});
