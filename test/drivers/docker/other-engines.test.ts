/** Tests of answers that only other installations of Docker give, against a server that repeats them. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { connectDockerEngine, type DockerEngine } from '#src/drivers/docker/engine.ts';
import { createDockerImages } from '#src/drivers/docker/images.ts';
import { explainSnapFailure } from '#src/drivers/docker/snap.ts';
import { buildTarArchive } from '#src/drivers/engines/tar.ts';
import { memoryLog } from '#test/support/memory-log.ts';

async function engineThatAnswers(t: ExecutionContext, ...lines: object[]): Promise<DockerEngine> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-answers-'));
  const body = lines.map((line) => `${JSON.stringify(line)}\r\n`).join('');
  const server = createServer((request, response) => request.resume().on('end', () => response.end(body)));
  await once(server.listen(join(folder, 'docker.sock')), 'listening');
  t.teardown(() => {
    server.close().closeAllConnections();
    rmSync(folder, { recursive: true });
  });
  return connectDockerEngine({ where: folder, socketPath: join(folder, 'docker.sock') });
}

test('an image that the containerd store cannot unpack is not loaded, although the engine says so first', async (t) => {
  const failure = 'Error unpacking image app:1: wrong diff id calculated on extraction';
  const engine = await engineThatAnswers(t, { stream: 'Loaded image: app:1\n' }, { stream: `${failure}\n` });
  const file = (path: string, value: unknown) => ({
    path,
    type: 'file' as const,
    content: Buffer.from(JSON.stringify(value)),
  });
  const archive = await buildTarArchive([
    file('config.json', {}),
    file('manifest.json', [{ Config: 'config.json', RepoTags: ['app:1'], Layers: [] }]),
  ]);
  const loading = createDockerImages(engine, memoryLog()).load(Readable.from([archive]));
  await t.throwsAsync(loading, { code: 'RUNTIME_IMAGE_LOAD', message: failure });
});

test("a folder that Docker's snap cannot see is explained, and only for the snap", async (t) => {
  const error = new Error('bind source path does not exist: /var/lib/kontiki/pods');
  const explained = async (DockerRootDir: string) =>
    await explainSnapFailure(await engineThatAnswers(t, { DockerRootDir }), error);
  t.regex(
    String(await explained('/var/snap/docker/common/var-lib-docker')),
    /kontiki\/pods\. Docker is installed as a snap/,
  );
  t.is(await explained('/var/lib/docker'), error);
});
