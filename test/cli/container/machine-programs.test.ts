/** Tests the root file system of the nodes' container. */
import { dirname } from 'node:path';
import test from 'ava';
import { NODEJS_PATH_IN_IMAGE, rootFilesystemEntries } from '#src/cli/container/machine-programs.ts';

test('each file of the base image comes after its folder, which every user may enter', (t) => {
  const open = new Set(['.']);
  for (const entry of rootFilesystemEntries(new Map([[NODEJS_PATH_IN_IMAGE.slice(1), process.execPath]]))) {
    t.true(open.has(dirname(entry.path)), entry.path);
    if (entry.type === 'directory' && ((entry.mode ?? 0o755) & 0o005) === 0o005) open.add(entry.path);
  }
});
