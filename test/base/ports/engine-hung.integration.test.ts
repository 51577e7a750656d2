/** Tests the Docker driver against a fake engine that hangs or sends invalid responses, on a socket of its own. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { connectDockerEngine, createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { findImageStorage } from '#src/drivers/docker/image-directory.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { RUNTIME_DRIVER_LABELS } from '#src/drivers/engines/security.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { containerSpec, sandboxSpec, shell } from './contracts/runtime.ts';

const ANSWER_TIMEOUT_MS = 1000;

// Timers count turns of the event loop, one for each millisecond. The engine is in this process and answers within a
// few turns, so only a request that hangs meets its timeout, however busy the machine is.
test.before(() => {
  mock.timers.enable({ apis: ['setTimeout'] });
  const tick = (): void => {
    mock.timers.tick(1);
    setImmediate(tick);
  };
  tick();
});

/** Starts a fake engine that handles requests with `answer`. A request hangs if `answer` does nothing. */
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
  const docker = connectDockerEngine({ where: `unix://${socketPath}`, socketPath });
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

const labels = { [RUNTIME_DRIVER_LABELS.container]: 'main', [RUNTIME_DRIVER_LABELS.podUid]: 'u' };
const listed = ['good', 'hung'].map((Id) => ({ Id, Labels: labels, State: 'running', Created: 1, Image: 'i' }));
const good = {
  Id: 'good',
  Created: '2026-01-01T00:00:00Z',
  Image: 'i',
  Config: { Labels: labels, Image: 'i' },
  State: { Status: 'running', Running: true, Pid: 7, StartedAt: '2026-01-01T00:00:00Z' },
};

test('docker: a container whose inspect hangs is listed as uncertain, does not hide the others, and is not inspected again', async (t) => {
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
  'docker: no second container is created in a Pod whose uninspectable container may own its network',
  async (t) => {
    const running: object[] = [];
    const { runtime, asked, again } = await engineThat(t, (path, response) => {
      if (path.startsWith('/containers/json'))
        json(response, path.includes(`${RUNTIME_DRIVER_LABELS.kind}=sandbox`) ? [] : running);
      if (/^\/(version|info)/.test(path)) json(response, { Arch: 'amd64' });
      if (/^\/(images|containers\/create)/.test(path)) json(response, { Id: 'new', Config: {} });
    });
    const { id } = await runtime.runSandbox(
      sandboxSpec({ hostNetwork: false, podIp: '10.9.8.7', isSandboxless: true }),
    );
    running.push({
      ...listed[1],
      Labels: { ...labels, [RUNTIME_DRIVER_LABELS.sandbox]: id, [RUNTIME_DRIVER_LABELS.isFirst]: 'true' },
    });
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

test('docker: a sandbox that cannot be inspected is reported from the container list, so its Pod is not re-created', async (t) => {
  const NetworkSettings = { Networks: { bridge: { IPAddress: '10.244.1.2' } } };
  const { runtime } = await engineThat(t, (path, response) => {
    if (path.startsWith('/containers/json')) json(response, [{ ...listed[1], NetworkSettings }]);
  });
  t.like(await runtime.listSandboxes(), [{ id: 'hung', podUid: 'u', state: 'ready', ip: '10.244.1.2' }]);
});

test('docker: an engine that responds only to pings counts as reachable, and listing containers fails quickly', async (t) => {
  const { runtime } = await engineThat(t, (path, response) => {
    if (path.startsWith('/_ping')) response.end('OK');
  });
  // These hanging calls occupy every connection that is available for calls.
  const hung = Array.from({ length: 70 }, () => runtime.inspectContainer('x').catch(() => undefined));
  await t.notThrowsAsync(runtime.ping(5000));
  t.is((await runtime.info()).version, 'docker://unknown');
  await t.throwsAsync(runtime.listContainers(), { code: 'RUNTIME_UNAVAILABLE', message: /did not list/ });
  void Promise.all(hung);
});

for (const [what, body] of [
  ['an HTML page', '<html>login</html>'],
  ['a JSON object instead of a list', '{"error":"no"}'],
  ['truncated JSON', '[{"Id":'],
] as const)
  test(`docker: an engine that responds with ${what} is reported as unavailable, not as having no containers`, async (t) => {
    const { runtime } = await engineThat(t, (_path, response) => void response.writeHead(200).end(body));
    await t.throwsAsync(runtime.listContainers(), { code: 'RUNTIME_UNAVAILABLE' });
    await t.throwsAsync(runtime.inspectContainer('x'), { code: 'RUNTIME_UNAVAILABLE' });
  });

test('docker: the image directory is known only for an engine on this machine', async (t) => {
  const info = { Name: hostname(), DockerRootDir: '/data/docker', Driver: 'overlay2', DriverStatus: [] };
  const { runtime } = await engineThat(t, (path, response) => {
    if (path.startsWith('/info')) json(response, info);
  });
  t.is(await runtime.imageDirectory?.(), '/data/docker');
  const machine = { where: 'unix:///s', name: hostname() };
  t.is(findImageStorage({ ...info, Name: 'docker-desktop' }, machine), undefined);
  t.is(findImageStorage(info, { ...machine, where: 'tcp://10.0.0.1:2375' }), undefined);
  const Driver = 'overlayfs';
  const leaves = {
    ...info,
    Driver,
    DriverStatus: [['driver-type', 'io.containerd.snapshotter.v1']] as [string, string][],
  };
  t.is(findImageStorage(leaves, machine), undefined, 'that directory is not the one');
  t.deepEqual(findImageStorage({ ...leaves, Containerd: { Address: '/c' } }, machine), {
    containerd: '/c',
    snapshotter: Driver,
  });
});

test('docker: an unused image is removed even if the disk is too full to record that, and stays tracked if removal fails', async (t) => {
  const { again, asked, directory } = await engineThat(t, (path, response) => {
    if (path.includes('stuck')) response.writeHead(500).end('{"message":"no space left on device"}');
    else json(response, []);
  });
  const file = join(directory, 'runtime', 'pulled-images.json');
  // A directory in place of the temporary file makes the write fail, since permissions would not stop root.
  mkdirSync(`${file}.new`, { recursive: true });
  writeFileSync(file, JSON.stringify({ 'stuck:1': 0, 'old:1': 1 }));
  const runtime = again();
  await t.throwsAsync(runtime.removeUnusedImage(), { code: 'RUNTIME_REFUSED' });
  t.is(await runtime.removeUnusedImage(), 'old:1');
  t.is(await runtime.removeUnusedImage(), undefined, 'the other one has just been tried');
  t.deepEqual(asked, ['/images/stuck:1', '/images/old:1']);
});
