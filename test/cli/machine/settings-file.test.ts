/** Tests what CLI commands change in a node's settings file. */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { buildFirstNodeSettings } from '#src/cli/machine/machine.ts';
import { applyFirstStartSettings, editNodeSettingsFile, readNodeSettingsFile } from '#src/cli/machine/settings-file.ts';

const FIRST = buildFirstNodeSettings({ name: 'a', host: '192.0.2.1', port: 6443, peerPort: 7443, runtime: 'auto' });

function fileWith(t: ExecutionContext, text?: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'kt-settings-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  if (text !== undefined) writeFileSync(join(folder, 'node.yaml'), text, { mode: 0o644 });
  return join(folder, 'node.yaml');
}

test("a first start fills in the package's comment-only settings file with mode 0600, and can be undone", async (t) => {
  const file = fileWith(t, '# name: sample\n');
  const undo = await editNodeSettingsFile(file, (settings) => applyFirstStartSettings(settings, FIRST));
  t.deepEqual(readNodeSettingsFile(file), FIRST);
  t.is(statSync(file).mode & 0o777, 0o600);
  await undo();
  t.is(readFileSync(file, 'utf8'), '# name: sample\n');
});

test("creating a new cluster keeps the operator's settings in the settings file, and drops the old `role` and `join`", async (t) => {
  const earlier =
    'name: b\nrole: agent\napi: { host: 192.0.2.9, workers: 0 }\njoin: { token: used }\nlabels: { rack: one }\n';
  const file = fileWith(t, earlier);
  await editNodeSettingsFile(file, (settings) => applyFirstStartSettings(settings, FIRST));
  t.deepEqual(readNodeSettingsFile(file), { ...FIRST, api: { ...FIRST.api, workers: 0 }, labels: { rack: 'one' } });
});

test("undoing a node's initial settings removes the settings file if it did not exist before", async (t) => {
  const file = fileWith(t);
  const undo = await editNodeSettingsFile(file, (settings) => applyFirstStartSettings(settings, FIRST));
  t.deepEqual(readNodeSettingsFile(file), FIRST);
  await undo();
  t.false(existsSync(file));
});
