/**
 * Runs the Runtime contract and the image tests on the Docker, containerd and runc of Debian's unstable suite. Docker keeps
 * its images in containerd, which is the default from Docker 29 on.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { connectCri } from '#src/drivers/cri/client.ts';
import { createCriRuntime } from '#src/drivers/cri/cri.ts';
import { prepareCriEngine } from '#src/drivers/cri/prepare.ts';
import { createDockerRuntime } from '#src/drivers/docker/docker.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { startContainerd } from '#test/support/containerd.ts';
import { hasDockerd, startDockerd } from '#test/support/dockerd.ts';
import { PROJECT } from '#test/support/lab.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { OWN_ARCHITECTURE, savedOnOtherPlatform } from '#test/support/saved-image.ts';
import { nestedVolumesContract } from './contracts/nested-volumes.ts';
import { podLimitsContract } from './contracts/pod-limits.ts';
import { confinementContract } from './contracts/runtime-confinement.ts';
import {
  ended,
  logOptions,
  NODE,
  run,
  runtimeContract,
  type RuntimeHarness,
  shell,
  textOf,
} from './contracts/runtime.ts';

const canRun = hasDockerd() && existsSync('/etc/debian_version');
const onCurrent = needs('root on Debian, with Docker installed', canRun, { serial: true });

async function startEngines() {
  const folder = mkdtempSync(join(tmpdir(), 'kt-current-'));
  execFileSync(join(PROJECT, '.ci/current-docker'), [folder], { stdio: 'pipe' });
  // The soft limit of open files is that of containerd 2's own unit.
  const current = (program: string, args: string[]): [string, string[]] => [
    'prlimit',
    ['--nofile=1024:', 'env', `PATH=${folder}/bin:${process.env['PATH']}`, basename(program), ...args],
  ];
  const containerd = await startContainerd(current);
  const dockerd = await startDockerd(current, containerd.socketPath, { features: { 'containerd-snapshotter': true } });
  const cri = connectCri(containerd.socketPath);
  const stop = async (): Promise<void> => {
    cri.close();
    await dockerd.stop();
    await containerd.stop();
    rmSync(folder, { recursive: true });
  };
  return { stop, docker: dockerd.engine, cri, facts: await prepareCriEngine(cri, memoryLog()) };
}

const engines = canRun ? await startEngines() : undefined;
test.after.always(async () => await engines?.stop());

const opener =
  (make: (directory: string) => ContainerEngine) =>
  (t: ExecutionContext): RuntimeHarness => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-current-'));
    const runtime = make(directory);
    t.teardown(async () => {
      for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
      rmSync(directory, { recursive: true, force: true });
    });
    return { runtime, again: () => make(directory) };
  };
const openDocker = opener((directory) =>
  createDockerRuntime({ docker: engines!.docker, node: NODE, directory, network: 'netns', log: memoryLog() }),
);
const openContainerd = opener((directory) =>
  createCriRuntime({ engine: engines!.cri, facts: engines!.facts, node: NODE, directory, log: memoryLog() }),
);

/** Loads an archive as `kontiki image load` does. */
const load = (runtime: ContainerEngine, archive: Buffer): Promise<string[]> =>
  runtime.loadImages(Readable.from([archive]), undefined, (images) => Promise.resolve(images));

onCurrent('the engines are current, and Docker keeps its images in containerd', async (t) => {
  const info = (await engines!.docker.calls.info()) as { ServerVersion: string; DriverStatus: string[][] };
  t.log(`Docker ${info.ServerVersion}, ${engines!.facts.version}`);
  t.true(Number.parseInt(info.ServerVersion, 10) >= 28);
  t.regex(info.DriverStatus.join(), /io\.containerd\.snapshotter/);
  t.notRegex(engines!.facts.version, /\/\/v?1\./);
});

for (const [name, open] of [
  ['docker', openDocker],
  ['containerd', openContainerd],
] as const) {
  for (const contract of [runtimeContract, confinementContract, nestedVolumesContract, podLimitsContract])
    contract(onCurrent, name, open);

  onCurrent(`${name}: an image whose layer is damaged is not loaded`, async (t) => {
    const { runtime } = open(t);
    const archive = await savedOnOtherPlatform('localhost/damaged:1', 'damaged');
    await t.throwsAsync(load(runtime, archive), { code: 'RUNTIME_IMAGE_LOAD' });
    // containerd keeps the image, and a container of it then fails to be created.
    if (name === 'docker') await t.throwsAsync(runtime.ensureImage('localhost/damaged:1', 'Never'));
  });
}

onCurrent("docker: of an image for two processors, this machine's is loaded", async (t) => {
  await load(openDocker(t).runtime, await savedOnOtherPlatform('localhost/two:1'));
  t.is((await engines!.docker.calls.getImage('localhost/two:1').inspect()).Architecture, OWN_ARCHITECTURE);
});

onCurrent('docker: a container may open more files than the 1,024 of its engine', async (t) => {
  const { runtime } = openDocker(t);
  const { id } = await run(runtime, shell('ulimit -n'));
  await ended(runtime, id);
  t.true(Number((await textOf(await runtime.logs(id, logOptions()))).stdout) > 1024);
});
