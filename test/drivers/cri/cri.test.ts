/**
 * Tests of the containerd driver with a fake containerd: its requests, and its handling of leftovers from failed
 * attempts.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { CriEngine } from '#src/drivers/cri/client.ts';
import { createCriRuntime } from '#src/drivers/cri/cri.ts';
import { prepareCriEngine } from '#src/drivers/cri/prepare.ts';
import { createCriLogRotation } from '#src/drivers/cri/log-rotation.ts';
import { buildCriContainerConfig, buildCriSandboxConfig } from '#src/drivers/cri/specs.ts';
import { KontikiError } from '#src/base/errors.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { containerSpec, sandboxSpec } from '#test/base/ports/contracts/runtime.ts';

test('containerd: a sandbox left by a failed attempt is removed, so the next attempt can use its name', async (t) => {
  const there = new Set(['old']);
  const metadata = { uid: 'u', attempt: 0 };
  const answers: Record<string, (id: string) => object> = {
    RunPodSandbox() {
      const [holder] = there;
      if (holder !== undefined) {
        const why = `failed to reserve sandbox name "p_d_u_0": name "p_d_u_0" is reserved for "${holder}"`;
        throw new KontikiError('RUNTIME_REFUSED', why, 'later');
      }
      there.add('new');
      return { podSandboxId: 'new' };
    },
    PodSandboxStatus: (id) => ({
      status: { id, metadata, state: 0, createdAt: 1, labels: {}, annotations: {}, network: null },
      info: {},
    }),
    StopPodSandbox: () => ({}),
    ListContainers: () => ({ containers: [] }),
    RemovePodSandbox: (id) => ({ gone: there.delete(id) }),
  };
  const engine = {
    socketPath: '',
    call: async (method: string, request: { podSandboxId?: string }) =>
      await Promise.resolve().then(() => answers[method]?.(request.podSandboxId ?? '')),
    close: () => undefined,
  } as CriEngine;
  const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const facts = { version: 'test', network: 'netns' } as const;
  const runtime = createCriRuntime({ engine, node: 'n1', directory, log: memoryLog(), facts });
  const spec = sandboxSpec({ podUid: 'u' });
  await t.throwsAsync(runtime.runSandbox(spec), { message: /is reserved for/ });
  t.is((await runtime.runSandbox(spec)).id, 'new');
});

test('containerd: removing a Pod deletes its files, even when the engine has lost its sandbox', async (t) => {
  const there = { uid: 'u', attempt: 0 };
  let isLost = false;
  const call = async (method: string): Promise<object> => {
    await Promise.resolve();
    if (isLost) throw new KontikiError('RUNTIME_NOT_FOUND', 'no such sandbox', 'never');
    const status = { id: 's', metadata: there, state: 0, createdAt: 1, labels: {}, annotations: {}, network: null };
    return method === 'PodSandboxStatus' ? { status, info: {} } : { podSandboxId: 's' };
  };
  const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const engine = { socketPath: '', call, close: () => undefined } as unknown as CriEngine;
  const facts = { version: 'test', network: 'netns' } as const;
  const runtime = createCriRuntime({ engine, node: 'n1', directory, log: memoryLog(), facts });
  for (const podUid of ['u', 'u-1']) await runtime.runSandbox(sandboxSpec({ podUid }));
  const files = (): string[] => readdirSync(join(directory, 'runtime', 'cri')).toSorted();
  t.deepEqual(files(), ['u-0', 'u-1-0']);
  isLost = true;
  await runtime.removeSandbox('s');
  await runtime.volumes.remove('u');
  t.deepEqual(files(), ['u-1-0'], 'those of another Pod stay');
});

test('containerd: an unannounced sandbox image is provided when RunPodSandbox reports it missing, and the call is retried', async (t) => {
  const asked: string[] = [];
  const call = async (method: string): Promise<object> => {
    asked.push(method);
    await Promise.resolve();
    const isFirst = asked.filter((one) => one === 'RunPodSandbox').length === 1;
    if (method === 'RunPodSandbox' && isFirst)
      throw new KontikiError(
        'RUNTIME_REFUSED',
        'failed to get sandbox image "r.example/pause:3": no such host',
        'later',
      );
    const image = { id: 'i', repoTags: ['r.example/pause:3'], repoDigests: [], uid: null, username: '' };
    const status = { id: 's', metadata: { uid: 'u', attempt: 0 }, state: 0, createdAt: 1, labels: {}, annotations: {} };
    if (method === 'ImageStatus') return { image, info: {} };
    return { podSandboxId: 's', status: { ...status, network: null }, info: {} };
  };
  const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const engine = { socketPath: '', call, close: () => undefined } as unknown as CriEngine;
  const facts = { version: 'test', network: 'netns' } as const;
  const runtime = createCriRuntime({ engine, node: 'n1', directory, log: memoryLog(), facts });
  t.is((await runtime.runSandbox(sandboxSpec({ podUid: 'u' }))).id, 's');
  t.deepEqual(asked.slice(0, 3), ['RunPodSandbox', 'ImageStatus', 'RunPodSandbox']);
});

for (const [version, cni] of [
  ['1', { binDir: 'programs' }],
  ['2', { binDir: '', binDirs: ['elsewhere', 'programs'] }],
] as const)
  test(`the CNI plugins are installed in the directory that containerd ${version} reports`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const at = (name: string): string => (name === '' ? '' : join(directory, name));
    const dirs = 'binDirs' in cni ? { binDirs: cni.binDirs.map(at) } : {};
    const config = JSON.stringify({ cni: { binDir: at(cni.binDir), ...dirs, confDir: at('configs') } });
    const call = (method: string): Promise<object> =>
      Promise.resolve(
        method === 'Status' ? { info: { config } } : { runtimeName: 'containerd', runtimeVersion: version },
      );
    const engine = { socketPath: '', call, close: () => undefined } as unknown as CriEngine;
    t.like(await prepareCriEngine(engine, memoryLog()), { version: `containerd://${version}`, network: 'netns' });
    t.deepEqual(readdirSync(at('programs')).toSorted(), ['kontiki', 'loopback']);
  });

test('when containerd uses the systemd cgroup driver, the cgroup parent of Pods is a slice', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const parentFor = async (options: object): Promise<unknown> => {
    const config = JSON.stringify({
      containerd: { defaultRuntimeName: 'runc', runtimes: { runc: { options } } },
      cni: { binDir: join(directory, 'programs'), confDir: join(directory, 'configs') },
    });
    const call = (method: string): Promise<object> => Promise.resolve(method === 'Status' ? { info: { config } } : {});
    const { cgroupParent } = await prepareCriEngine({ call } as unknown as CriEngine, memoryLog());
    const made = buildCriSandboxConfig(sandboxSpec(), { node: 'n1', directory, cgroupParent }, 'logs');
    return (made as { linux: { cgroupParent: string } }).linux.cgroupParent;
  };
  t.is(await parentFor({ SystemdCgroup: true }), 'system.slice');
  t.is(await parentFor({ SystemdCgroup: false }), '');
});

test('a log file stays in place when containerd fails to reopen it during rotation', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'log');
  writeFileSync(path, 'a long line');
  const engine = { call: () => Promise.reject(new Error('no answer')) } as unknown as CriEngine;
  await t.throwsAsync(createCriLogRotation(engine, 5, 0)('id', path), { message: 'no answer' });
  t.is(readFileSync(path, 'utf8'), 'a long line');
});

test('containerd: mounts are recursively read-only when the Pod requests it and the engine supports it', async (t) => {
  const mount = { volume: 'v', hostPath: '/h', containerPath: '/v', readOnly: true } as const;
  const seen = (canRecurse: boolean): unknown => {
    const mounts = [mount, { ...mount, recursiveReadOnly: 'IfPossible' as const }];
    const config = buildCriContainerConfig(containerSpec({ mounts }), {
      owner: { node: 'n1', directory: '/d' },
      sandbox: { id: 's', spec: sandboxSpec() },
      image: 'i',
      files: [],
      message: undefined,
      logPath: 'log',
      canSpare: true,
      canRecurse,
    }) as { mounts: { recursiveReadOnly: boolean }[] };
    return config.mounts.map(({ recursiveReadOnly }) => recursiveReadOnly);
  };
  t.deepEqual(
    [seen(false), seen(true)],
    [
      [false, false],
      [false, true],
    ],
  );

  const directory = mkdtempSync(join(tmpdir(), 'kt-cri-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const config = JSON.stringify({ cni: { binDir: join(directory, 'programs'), confDir: join(directory, 'configs') } });
  const runtimeHandlers = [
    { name: '', features: { recursiveReadOnlyMounts: true } },
    { name: 'kata', features: null },
  ];
  const call = (method: string): Promise<object> =>
    Promise.resolve(method === 'Status' ? { info: { config }, runtimeHandlers } : {});
  t.deepEqual((await prepareCriEngine({ call } as unknown as CriEngine, memoryLog())).recursiveHandlers, ['']);
});

test('containerd: a Localhost seccomp profile is passed to the engine by its absolute path', (t) => {
  const config = buildCriContainerConfig(
    containerSpec({ seccomp: { type: 'Localhost', profile: 'profiles/audit.json' } }),
    {
      owner: { node: 'n1', directory: '/d' },
      sandbox: { id: 's', spec: sandboxSpec() },
      image: 'i',
      files: [],
      message: undefined,
      logPath: 'log',
      canSpare: true,
    },
  );
  const seccomp = { profileType: 2, localhostRef: '/var/lib/kubelet/seccomp/profiles/audit.json' };
  t.like(config, { linux: { securityContext: { seccomp } } });
});
