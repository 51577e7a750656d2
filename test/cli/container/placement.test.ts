/** Tests whether the nodes of a new local cluster run on the machine or in a container. */
import test from 'ava';
import { detectContainerEngineProperties } from '#src/cli/container/engine.ts';
import { chooseNodeHostingMode, type HostCapabilityChecks } from '#src/cli/container/placement.ts';

const machine = (isLinux: boolean, hasEngine: boolean, canConnectPods: boolean): HostCapabilityChecks => ({
  isLinux,
  engineAnswers: () => Promise.resolve(hasEngine),
  canConnectPods: () => Promise.resolve(canConnectPods),
});

const MACHINES = {
  'root with an engine': machine(true, true, true),
  'a user with an engine': machine(true, true, false),
  'Linux without an engine': machine(true, false, false),
  'macOS with an engine': machine(false, true, false),
  'macOS without an engine': machine(false, false, false),
};

for (const [name, wanted, runtime, expected] of [
  ['root with an engine', 'auto', 'auto', 'machine'],
  ['root with an engine', 'container', 'auto', 'container'],
  ['a user with an engine', 'auto', 'auto', 'container'],
  ['a user with an engine', 'auto', 'docker', 'container'],
  ['a user with an engine', 'auto', 'process', 'machine'],
  ['a user with an engine', 'machine', 'docker', 'machine'],
  ['Linux without an engine', 'auto', 'auto', 'machine'],
  ['macOS with an engine', 'auto', 'auto', 'container'],
  ['macOS with an engine', 'auto', 'process', 'container'],
] as const)
  test(`chooseNodeHostingMode for ${name} with --nodes-in ${wanted} --runtime ${runtime} returns ${expected}`, async (t) => {
    t.is(await chooseNodeHostingMode(wanted, runtime, MACHINES[name]), expected);
  });

for (const [name, wanted, runtime, message] of [
  ['macOS without an engine', 'auto', 'auto', /install and start Docker Desktop or Colima/],
  ['macOS with an engine', 'machine', 'auto', /--nodes-in machine needs Linux/],
  ['Linux without an engine', 'container', 'auto', /--nodes-in container needs a Docker engine/],
  ['root with an engine', 'container', 'containerd', /--runtime is 'containerd'/],
] as const)
  test(`chooseNodeHostingMode for ${name} rejects --nodes-in ${wanted} --runtime ${runtime} with the reason`, async (t) => {
    await t.throwsAsync(chooseNodeHostingMode(wanted, runtime, MACHINES[name]), { message });
  });

test("the user's engine socket is mounted into the nodes' container only if the engine runs on this system", (t) => {
  const here = { kernel: '6.8.0', socketPath: '/run/user/1000/docker.sock' };
  const info = { KernelVersion: '6.8.0', Architecture: 'aarch64', SecurityOptions: ['name=rootless'] };
  t.deepEqual(detectContainerEngineProperties(info, here), {
    isLocal: true,
    isRootless: true,
    architecture: 'arm64',
    socket: here.socketPath,
  });
  const elsewhere = { isLocal: false, socket: '/var/run/docker.sock' };
  t.like(detectContainerEngineProperties({ KernelVersion: '6.10.14-linuxkit' }, here), elsewhere);
  t.like(detectContainerEngineProperties({ ...info, OperatingSystem: 'Docker Desktop' }, here), elsewhere);
  t.like(detectContainerEngineProperties(info, { ...here, socketPath: undefined }), elsewhere);
});
