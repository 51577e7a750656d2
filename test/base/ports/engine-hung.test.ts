/** The Docker driver with an engine that hangs, or talks nonsense: a server of this test on a socket of its own. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connectEngine, createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { imagePlaceOf } from '#src/drivers/docker/image-directory.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { LABEL } from '#src/drivers/engines/security.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { containerSpec, sandboxSpec, shell } from './contracts/runtime.ts';

const ANSWER_TIMEOUT_MS = 1000;

/** `answer` leaves a request open by doing nothing. */
async function engineThat(
  t: ExecutionContext,
  answer: (path: string, response: ServerResponse) => void,
): Promise<{ runtime: ContainerEngine; asked: string[]; again: () => ContainerEngine; directory: string }> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-hung-'));
  const socketPath = join(directory, 's');
  const asked: string[] = [];
  const server = createServer((request, response) => {
    const path = decodeURIComponent(request.url ?? '');
    asked.push(path);
    answer(path, response);
  }).listen(socketPath);
  await new Promise((resolve) => server.once('listening', resolve));
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
    rmSync(directory, { recursive: true });
  });
  const docker = connectEngine({ where: `unix://${socketPath}`, socketPath });
  const options = {
    docker,
    node: 'n1',
    directory,
    network: 'netns',
    log: memoryLog(),
    answerTimeoutMs: ANSWER_TIMEOUT_MS,
  } as const;
  const again = (): ContainerEngine => createDockerRuntime(options);
  return { runtime: again(), asked, again, directory };
}

const json = (response: ServerResponse, body: unknown): void =>
  void response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(body));

const labels = { [LABEL.container]: 'main', [LABEL.podUid]: 'u' };
const listed = ['good', 'hung'].map((Id) => ({ Id, Labels: labels, State: 'running', Created: 1, Image: 'i' }));
const good = {
  Id: 'good',
  Created: '2026-01-01T00:00:00Z',
  Image: 'i',
  Config: { Labels: labels, Image: 'i' },
  State: { Status: 'running', Running: true, Pid: 7, StartedAt: '2026-01-01T00:00:00Z' },
};

test('a container that cannot be inspected is uncertain, the others are told, and it is not asked for again', async (t) => {
  const { runtime, asked } = await engineThat(t, (path, response) => {
    if (path.startsWith('/containers/json')) json(response, listed);
    if (path.startsWith('/containers/good/')) json(response, good);
  });
  for (let look = 0; look < 3; look += 1) {
    const states = await runtime.listContainers();
    t.deepEqual(
      states.map(({ id, state }) => [id, state]),
      [
        ['good', 'running'],
        ['hung', 'unknown'],
      ],
    );
  }
  t.is(asked.filter((path) => path.startsWith('/containers/hung/')).length, 1);
});

needs('Linux on x86-64', process.platform === 'linux' && process.arch === 'x64')(
  'a container that cannot be inspected may have the network of its Pod: no other one gets a second',
  async (t) => {
    const running: object[] = [];
    const { runtime, asked, again } = await engineThat(t, (path, response) => {
      if (path.startsWith('/containers/json')) json(response, path.includes(`${LABEL.kind}=sandbox`) ? [] : running);
      if (/^\/(version|info)/.test(path)) json(response, { Arch: 'amd64' });
      if (/^\/(images|containers\/create)/.test(path)) json(response, { Id: 'new', Config: {} });
    });
    const { id } = await runtime.runSandbox(sandboxSpec({ hostNetwork: false, podIp: '10.9.8.7', isAlone: true }));
    running.push({ ...listed[1], Labels: { ...labels, [LABEL.sandbox]: id, [LABEL.isFirst]: 'true' } });
    const later = again();
    t.like(await later.listSandboxes(), { length: 1, 0: { id, state: 'ready', netnsPath: undefined } });
    await t.throwsAsync(later.createContainer(id, containerSpec(shell('sleep 300'))), {
      code: 'RUNTIME_UNAVAILABLE',
      message: /container hung of pod pod-\d+ cannot be inspected yet/,
    });
    t.false(asked.some((path) => path.startsWith('/containers/create')));
    running.pop();
    await later.listSandboxes();
    await t.notThrowsAsync(later.createContainer(id, containerSpec(shell('sleep 300'))), 'it is gone');
  },
);

test('a sandbox that cannot be inspected is told from the list: its Pod must not be made again', async (t) => {
  const NetworkSettings = { Networks: { bridge: { IPAddress: '10.244.1.2' } } };
  const { runtime } = await engineThat(t, (path, response) => {
    if (path.startsWith('/containers/json')) json(response, [{ ...listed[1], NetworkSettings }]);
  });
  t.like(await runtime.listSandboxes(), [{ id: 'hung', podUid: 'u', state: 'ready', ip: '10.244.1.2' }]);
});

test('an engine that answers pings and nothing else: it is there, and lists fail soon', async (t) => {
  const { runtime } = await engineThat(t, (path, response) => {
    if (path.startsWith('/_ping')) response.end('OK');
  });
  // As many calls as there are connections for calls.
  const hung = Array.from({ length: 70 }, () => runtime.inspectContainer('x').catch(() => undefined));
  await t.notThrowsAsync(runtime.ping(5000));
  t.is((await runtime.info()).version, 'docker://unknown');
  await t.throwsAsync(runtime.listContainers(), { code: 'RUNTIME_UNAVAILABLE', message: /did not list/ });
  void Promise.all(hung);
});

for (const [what, body] of [
  ['a page', '<html>login</html>'],
  ['an object', '{"error":"no"}'],
  ['half an answer', '[{"Id":'],
] as const)
  test(`an engine that answers with ${what} is told from one that has no containers`, async (t) => {
    const { runtime } = await engineThat(t, (_path, response) => void response.writeHead(200).end(body));
    await t.throwsAsync(runtime.listContainers(), { code: 'RUNTIME_UNAVAILABLE' });
    await t.throwsAsync(runtime.inspectContainer('x'), { code: 'RUNTIME_UNAVAILABLE' });
  });

test('the directory with its images is known of an engine of this machine only', async (t) => {
  const info = { Name: hostname(), DockerRootDir: '/data/docker', Driver: 'overlay2', DriverStatus: [] };
  const { runtime } = await engineThat(t, (path, response) => {
    if (path.startsWith('/info')) json(response, info);
  });
  t.is(await runtime.imageDirectory?.(), '/data/docker');
  const machine = { where: 'unix:///s', name: hostname() };
  t.is(imagePlaceOf({ ...info, Name: 'docker-desktop' }, machine), undefined);
  t.is(imagePlaceOf(info, { ...machine, where: 'tcp://10.0.0.1:2375' }), undefined);
  const Driver = 'overlayfs';
  const leaves = {
    ...info,
    Driver,
    DriverStatus: [['driver-type', 'io.containerd.snapshotter.v1']] as [string, string][],
  };
  t.is(imagePlaceOf(leaves, machine), undefined, 'that directory is not the one');
  t.deepEqual(imagePlaceOf({ ...leaves, Containerd: { Address: '/c' } }, machine), {
    containerd: '/c',
    snapshotter: Driver,
  });
});

test('an unused image goes also when the disk is too full to note it, and is not forgotten when it cannot go', async (t) => {
  const { again, asked, directory } = await engineThat(t, (path, response) => {
    if (path.includes('stuck')) response.writeHead(500).end('{"message":"no space left on device"}');
    else json(response, []);
  });
  const file = join(directory, 'runtime', 'pulled-images.json');
  // In the place of the file that is written first: as root, no lack of rights stops a write.
  mkdirSync(`${file}.new`, { recursive: true });
  writeFileSync(file, JSON.stringify({ 'stuck:1': 0, 'old:1': 1 }));
  const runtime = again();
  await t.throwsAsync(runtime.removeUnusedImage(), { code: 'RUNTIME_REFUSED' });
  t.is(await runtime.removeUnusedImage(), 'old:1');
  t.is(await runtime.removeUnusedImage(), undefined, 'the other one has just been tried');
  t.deepEqual(asked, ['/images/stuck:1', '/images/old:1']);
});
