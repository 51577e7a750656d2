/** Tests the groups of a Docker container whose spec names a group, as `id` shows them. */
import { hash } from 'node:crypto';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { ContainerSpec } from '#src/base/ports/runtime.ts';
import { createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { buildTarArchive, type TarEntry, streamTarArchive } from '#src/drivers/engines/tar.ts';
import { containerSpec, ended, logOptions, NODE, sandboxSpec, textOf } from '#test/base/ports/contracts/runtime.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { fileEntry } from '#test/support/image-archives.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';

const busybox = onPath('busybox');
const test = needs(ENGINE, hasEngine(), { serial: true });
const file = (path: string, text: string): TarEntry => fileEntry(path, Buffer.from(text));

/** Loads an image with these files. Returns the function that runs `id -G` in it. */
async function imageWith(t: ExecutionContext, files: TarEntry[]) {
  const directory = mkdtempSync(join(tmpdir(), 'kt-groups-'));
  const runtime = createDockerRuntime({ node: NODE, directory, network: 'netns', log: memoryLog() });
  const image = `kontiki.test/groups:${process.pid}`;
  t.teardown(async () => {
    for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
    await runtime.removeImage?.(image);
    rmSync(directory, { recursive: true, force: true });
  });
  const layer = await buildTarArchive([{ path: 'id', type: 'copy', source: realpathSync(busybox ?? '') }, ...files]);
  const config = {
    architecture: process.arch === 'arm64' ? 'arm64' : 'amd64',
    os: 'linux',
    config: { Cmd: ['/id', '-G'] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
  };
  await runtime.loadImages(
    streamTarArchive([
      fileEntry('layer.tar', layer),
      file('config.json', JSON.stringify(config)),
      file('manifest.json', JSON.stringify([{ Config: 'config.json', RepoTags: [image], Layers: ['layer.tar'] }])),
    ]),
  );
  return async (spec: Partial<ContainerSpec>): Promise<{ groups: string; notes: string[] }> => {
    const sandbox = await runtime.runSandbox(sandboxSpec({ isSandboxless: true }));
    const { id, notes = [] } = await runtime.createContainer(sandbox.id, containerSpec({ image, ...spec }));
    await runtime.startContainer(id);
    await ended(runtime, id);
    const { stdout } = await textOf(await runtime.logs(id, logOptions()));
    return { groups: stdout.trim(), notes };
  };
}

test('docker: a user with runAsGroup keeps the groups of the image, also where /etc/group is a link', async (t) => {
  const run = await imageWith(t, [
    file('etc/passwd', 'app:x:1000:1001::/:/id\n'),
    file('etc/real-group', 'app:x:1001:app\nextra:x:2000:other,app\nforeign:x:2001:apple\n'),
    { path: 'etc/group', type: 'link', target: 'real-group' },
  ]);
  const byNumber = await run({ user: { uid: 1000, gid: 77 }, supplementalGroups: [3000] });
  t.deepEqual(byNumber, { groups: '77 2000 3000', notes: [] });
  t.deepEqual(await run({ user: { name: 'app', gid: 77 } }), { groups: '77 2000', notes: [] });
});

test('docker: an image without /etc/passwd runs with the groups of its Pod', async (t) => {
  const run = await imageWith(t, []);
  t.deepEqual(await run({ user: { uid: 1000, gid: 77 } }), { groups: '77', notes: [] });
});

test('docker: an image whose /etc/group is too large to read still runs, with a message that its groups are missing', async (t) => {
  const run = await imageWith(t, [file('etc/group', 'unused:x:5:\n'.repeat(100_000))]);
  const { groups, notes } = await run({ user: { uid: 1000, gid: 77 } });
  t.is(groups, '77');
  t.regex(notes.join(), /lacks the groups .* \/etc\/group has more than 1048576 bytes$/);
});
