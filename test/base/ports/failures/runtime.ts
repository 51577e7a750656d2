/** Provokes the failures of the ports Runtime, Volumes and Prober. */
import type { Runtime } from '#src/base/ports/runtime.ts';
import { createProber } from '#src/drivers/probes/probes.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimProber } from '#src/sim/prober.ts';
import { createSimRuntimeHost, type SimContainerProgram, type SimRuntimeHost } from '#src/sim/runtime-host.ts';
import { createSimRuntime } from '#src/sim/runtime.ts';
import { createSimVolumes } from '#src/sim/volumes.ts';
import { settle } from '#test/support/virtual.ts';
import type { PortFailures, Proof, Provoke } from '../contracts/failures.ts';
import { HOST, PATIENCE_MS } from './machines.ts';
import { tcpServer } from './transport.ts';

/** The errors that the real drivers can produce, as `operation CODE`. The Volumes and Prober ports share these codes. */
const RUNTIME_FAILURES = [
  'ping RUNTIME_UNAVAILABLE',
  'ping RUNTIME_PERMISSION',
  'runSandbox RUNTIME_REFUSED',
  'runSandbox RUNTIME_UNSUPPORTED',
  'inspectContainer RUNTIME_NOT_FOUND',
  'startContainer RUNTIME_START_FAILED',
  'dial RUNTIME_DIAL',
  'ensureImage RUNTIME_IMAGE_PULL',
  'ensureImage RUNTIME_IMAGE_NEVER_PULL',
  'ensureImage RUNTIME_IMAGE_PRIVATE',
  'loadImages RUNTIME_IMAGE_LOAD',
  'openHostPath RUNTIME_VOLUME',
  'makeEmptyDir RUNTIME_VOLUME_LOST',
  'probe RUNTIME_PROBE',
] as const;

const IMAGE = 'app';
const SANDBOX = {
  podUid: 'uid',
  podNamespace: 'default',
  podName: 'pod',
  attempt: 0,
  hostname: 'pod',
  hostNetwork: false,
  labels: {},
};
const CONTAINER = {
  name: 'main',
  attempt: 0,
  image: IMAGE,
  env: [],
  mounts: [],
  resources: {},
  tty: false,
  stdin: false,
  labels: {},
};

const shownIn = (file: string): Proof => ({ shownIn: `test/base/ports/${file}` });
const probeOf = (port: number) => ({
  type: 'http' as const,
  host: HOST,
  port,
  path: '/',
  scheme: 'http' as const,
  headers: [],
});

function portsOf(host: SimRuntimeHost) {
  const clock = host.world.clock();
  return {
    runtime: createSimRuntime(host, { clock, node: 'n1' }),
    volumes: createSimVolumes(host, clock),
    prober: createSimProber(host, clock),
  };
}

const simulated =
  (act: (ports: ReturnType<typeof portsOf>) => Promise<unknown>, state: Partial<SimRuntimeHost> = {}): Provoke =>
  () => {
    const host = { ...createSimRuntimeHost(createSimWorld()), ...state };
    return settle(host.world, act(portsOf(host)));
  };

const withImage = (program: SimContainerProgram, act: (runtime: Runtime) => Promise<unknown>): Provoke =>
  simulated(({ runtime }) => act(runtime), { programs: new Map([[IMAGE, program]]) });

export const runtimeFailures: PortFailures<(typeof RUNTIME_FAILURES)[number]> = {
  port: 'runtime',
  failures: RUNTIME_FAILURES,
  sources: ['src/drivers/**/*.ts'],
  codes: /^RUNTIME_/,
  real: {
    'ping RUNTIME_UNAVAILABLE': shownIn('runtime-docker.integration.test.ts'),
    'ping RUNTIME_PERMISSION': shownIn('runtime-docker.integration.test.ts'),
    'runSandbox RUNTIME_REFUSED': shownIn('runtime-engine.e2e.test.ts'),
    'runSandbox RUNTIME_UNSUPPORTED': shownIn('runtime-engine.e2e.test.ts'),
    'inspectContainer RUNTIME_NOT_FOUND': shownIn('contracts/runtime.ts'),
    'startContainer RUNTIME_START_FAILED': shownIn('contracts/runtime.ts'),
    'dial RUNTIME_DIAL': shownIn('runtime.e2e.test.ts'),
    'ensureImage RUNTIME_IMAGE_PULL': shownIn('runtime.e2e.test.ts'),
    'ensureImage RUNTIME_IMAGE_NEVER_PULL': shownIn('runtime.e2e.test.ts'),
    'ensureImage RUNTIME_IMAGE_PRIVATE': shownIn('private-images.e2e.test.ts'),
    'loadImages RUNTIME_IMAGE_LOAD': { gap: 'it needs an engine that rejects an archive' },
    'openHostPath RUNTIME_VOLUME': shownIn('contracts/nested-volumes.ts'),
    'makeEmptyDir RUNTIME_VOLUME_LOST': shownIn('drivers.integration.test.ts'),
    'probe RUNTIME_PROBE': async (t) => createProber().probe(probeOf(await tcpServer(t, 'resets')), PATIENCE_MS),
  },
  simulated: {
    'ping RUNTIME_UNAVAILABLE': simulated(({ runtime }) => runtime.ping(PATIENCE_MS), { down: true }),
    'ping RUNTIME_PERMISSION': simulated(({ runtime }) => runtime.ping(PATIENCE_MS), { refusal: 'RUNTIME_PERMISSION' }),
    'runSandbox RUNTIME_REFUSED': simulated(({ runtime }) => runtime.runSandbox(SANDBOX), {
      refusal: 'RUNTIME_REFUSED',
    }),
    'runSandbox RUNTIME_UNSUPPORTED': simulated(({ runtime }) => runtime.runSandbox(SANDBOX), {
      refusal: 'RUNTIME_UNSUPPORTED',
    }),
    'inspectContainer RUNTIME_NOT_FOUND': simulated(({ runtime }) => runtime.inspectContainer('missing')),
    'startContainer RUNTIME_START_FAILED': withImage({ startFails: 'no such command' }, async (runtime) => {
      const sandbox = await runtime.runSandbox(SANDBOX);
      return runtime.startContainer((await runtime.createContainer(sandbox.id, CONTAINER)).id);
    }),
    'dial RUNTIME_DIAL': simulated(async ({ runtime }) => runtime.dial((await runtime.runSandbox(SANDBOX)).id, 80)),
    'ensureImage RUNTIME_IMAGE_PULL': withImage({ pull: 'fails' }, (runtime) => runtime.ensureImage(IMAGE, 'Always')),
    'ensureImage RUNTIME_IMAGE_NEVER_PULL': withImage({ pull: 'absent' }, (runtime) =>
      runtime.ensureImage(IMAGE, 'Never'),
    ),
    'ensureImage RUNTIME_IMAGE_PRIVATE': withImage({ pull: 'private' }, (runtime) =>
      runtime.ensureImage(IMAGE, 'Never'),
    ),
    'loadImages RUNTIME_IMAGE_LOAD': simulated(({ runtime }) =>
      runtime.loadImages(ReadableStream.from([Uint8Array.of(1)])),
    ),
    'openHostPath RUNTIME_VOLUME': simulated(({ volumes }) => volumes.openHostPath({ path: '/a', type: 'File' }), {
      badHostPaths: new Set(['/a']),
    }),
    'makeEmptyDir RUNTIME_VOLUME_LOST': simulated(({ volumes }) =>
      volumes.makeEmptyDir({ podUid: 'uid', name: 'a', medium: '', mustExist: true }),
    ),
    'probe RUNTIME_PROBE': simulated(({ prober }) => prober.probe(probeOf(80), PATIENCE_MS)),
  },
};
