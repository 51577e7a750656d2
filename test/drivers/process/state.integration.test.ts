/** Tests of the container state that the process runtime reports when a shim exits during inspection or is lost. */
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { processRuntimeFiles, type ContainerRecordFile } from '#src/drivers/process/files.ts';
import { writeJsonFileAtomic } from '#src/drivers/system/json-files.ts';
import { bootId, processStartTime } from '#src/drivers/system/process-identity.ts';
import { readProcessContainerState } from '#src/drivers/process/state.ts';

test('an exit status that is written during inspection is reported, not mistaken for a lost container', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-state-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const files = processRuntimeFiles(directory);
  const shim = spawn('sleep', ['600'], { stdio: 'ignore' });
  const shimPid = shim.pid ?? 0;
  const file = { id: 'c', sandboxId: 's', spec: { labels: {}, image: 'host' }, createdAtMs: 0, started: true };
  mkdirSync(files.container('c'));
  const container = { pid: 0, started: '', shimPid, shimStarted: processStartTime(shimPid), bootId: bootId() };
  writeJsonFileAtomic(files.container('c', 'state.json'), { ...container, startedAtMs: 1 });

  const state = readProcessContainerState(
    {
      ...files,
      sandbox: (id) => {
        writeJsonFileAtomic(files.container('c', 'exit.json'), { exitCode: 0, finishedAtMs: 2 });
        shim.kill('SIGKILL');
        while (processStartTime(shimPid) !== undefined);
        return files.sandbox(id);
      },
    },
    file as unknown as ContainerRecordFile,
  );
  t.like(state, { state: 'exited', exitCode: 0, reason: 'Completed' });
});

test('a container lost in a machine reboot keeps the same exit state, rather than exiting again at each node start', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-state-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const files = processRuntimeFiles(directory);
  const file = { id: 'c', sandboxId: 's', spec: { labels: {}, image: 'host' }, createdAtMs: 0, started: true };
  mkdirSync(files.container('c'));
  const gone = { pid: 0, started: '', shimPid: 0, shimStarted: '', bootId: 'of another start' };
  writeJsonFileAtomic(files.container('c', 'state.json'), { ...gone, startedAtMs: 1 });
  const look = () => readProcessContainerState(files, file as unknown as ContainerRecordFile);
  const first = look();
  t.like(first, { state: 'exited', exitCode: 137, reason: 'ContainerStatusUnknown' });
  const ms = Date.now();
  while (Date.now() === ms) await Promise.resolve();
  t.deepEqual(look(), first);
});
