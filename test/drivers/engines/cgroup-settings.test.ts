/** Tests what is written to a container's cgroup, for which a folder stands here, and what is reported if that fails. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import test from 'ava';
import { CGROUP_ROOT } from '#src/drivers/engines/cgroup.ts';
import { setContainerOomGroup, setContainerPidsLimit } from '#src/drivers/engines/cgroup-settings.ts';
import { memoryLog } from '#test/support/memory-log.ts';

for (const [file, value] of Object.entries({ 'memory.oom.group': '1', 'pids.max': '50' }))
  test(`a refused write to ${file} is a problem of the node, and a container that has exited is none`, (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-cgroup-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const container = { pid: 7, id: basename(folder), log: memoryLog() };
    const groupsOf = () => new Map(['', 'pids'].map((name) => [name, relative(join(CGROUP_ROOT, name), folder)]));
    const problemsAfterWrite = (): string[] => {
      if (file === 'pids.max') setContainerPidsLimit(container, 50, groupsOf);
      else setContainerOomGroup(container, groupsOf);
      return container.log.problems.list().map(({ cause }) => cause);
    };
    t.deepEqual([problemsAfterWrite(), readdirSync(folder)], [[], []]);

    writeFileSync(join(folder, file), '');
    t.deepEqual([problemsAfterWrite(), readFileSync(join(folder, file), 'utf8')], [[], value]);

    // Permissions would not stop root.
    rmSync(join(folder, file));
    mkdirSync(join(folder, file));
    t.regex(problemsAfterWrite().join(), new RegExp(`EISDIR.*${file}`));
  });
