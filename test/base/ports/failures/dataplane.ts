/** Provokes the failures of the port Dataplane. */
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import { createPodNetworkLinks } from '#src/drivers/dataplane/pod-links.ts';
import { createSimDataplane, createSimDataplaneHost } from '#src/sim/dataplane.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import type { PortFailures, Provoke } from '../contracts/failures.ts';

/** The failures of the real data plane drivers, as `operation CODE`. */
const DATAPLANE_FAILURES = [
  'prepareNode DATAPLANE_SYSCTL',
  'acquire DATAPLANE_LOCK',
  'acquire DATAPLANE_RELEASED',
  'attachPod DATAPLANE_NAMESPACE',
  'attachPod DATAPLANE_POD_GONE',
  'applyServices DATAPLANE_COMMAND',
  'testRoutes DATAPLANE_ATTACH',
] as const;

type Failure = (typeof DATAPLANE_FAILURES)[number];

const simulated =
  (refusal: Failure, act: (dataplane: Dataplane) => Promise<unknown>): Provoke =>
  () =>
    act(createSimDataplane({ ...createSimDataplaneHost(), refusal }));

/** No process has this id, which is above the kernel's limit. */
const EXITED_POD = { podUid: 'gone', ip: '10.64.0.2', netnsPath: '/proc/4194305/ns/net' };

function attachExitedPod(): Promise<void> {
  const tools = { ip: 'false', nft: 'false', nsenter: 'false' };
  const links = createPodNetworkLinks({ tools, log: memoryLog(), uplinkMtu: () => Promise.resolve(1500) });
  const ranges = { podCidr: '10.64.0.0/24', clusterPodCidr: '10.64.0.0/16', serviceCidr: '10.65.0.0/16' };
  return links.attach(EXITED_POD, { clusterId: 'test', nodeIp: '10.64.0.1', ...ranges });
}

const OF_KERNEL = { gap: 'it needs a kernel that refuses root' };

export const dataplaneFailures: PortFailures<Failure> = {
  port: 'data plane',
  failures: DATAPLANE_FAILURES,
  sources: ['src/drivers/dataplane/*.ts', 'src/drivers/system/commands.ts'],
  codes: /^DATAPLANE_/,
  real: {
    'prepareNode DATAPLANE_SYSCTL': OF_KERNEL,
    'acquire DATAPLANE_LOCK': OF_KERNEL,
    'acquire DATAPLANE_RELEASED': { gap: 'it needs two data planes in a network namespace' },
    'attachPod DATAPLANE_NAMESPACE': { gap: 'it needs a data plane in a network namespace' },
    'attachPod DATAPLANE_POD_GONE': () => attachExitedPod(),
    'testRoutes DATAPLANE_ATTACH': OF_KERNEL,
    'applyServices DATAPLANE_COMMAND': { shownIn: 'test/base/ports/dataplane.e2e.test.ts' },
  },
  simulated: {
    'prepareNode DATAPLANE_SYSCTL': simulated('prepareNode DATAPLANE_SYSCTL', (one) => one.prepareNode({} as never)),
    'acquire DATAPLANE_LOCK': simulated('acquire DATAPLANE_LOCK', (one) => one.acquire()),
    'acquire DATAPLANE_RELEASED': simulated('acquire DATAPLANE_RELEASED', (one) => one.acquire()),
    'attachPod DATAPLANE_NAMESPACE': simulated('attachPod DATAPLANE_NAMESPACE', (one) => one.attachPod({} as never)),
    'attachPod DATAPLANE_POD_GONE': simulated('attachPod DATAPLANE_POD_GONE', (one) => one.attachPod(EXITED_POD)),
    'testRoutes DATAPLANE_ATTACH': { gap: 'the simulated data plane has no `testRoutes`' },
    'applyServices DATAPLANE_COMMAND': simulated('applyServices DATAPLANE_COMMAND', (one) => one.applyServices([])),
  },
};
