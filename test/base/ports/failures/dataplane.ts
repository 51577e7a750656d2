/** Provokes the failures of the port Dataplane. */
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import { createSimDataplane, createSimDataplaneHost } from '#src/sim/dataplane.ts';
import type { PortFailures, Provoke } from '../contracts/failures.ts';

/** The failures of the real data plane drivers, as `operation CODE`. */
const DATAPLANE_FAILURES = [
  'prepareNode DATAPLANE_SYSCTL',
  'acquire DATAPLANE_LOCK',
  'acquire DATAPLANE_RELEASED',
  'attachPod DATAPLANE_NAMESPACE',
  'applyServices DATAPLANE_COMMAND',
  'cross DATAPLANE_ATTACH',
] as const;

type Failure = (typeof DATAPLANE_FAILURES)[number];

const simulated =
  (refusal: Failure, act: (dataplane: Dataplane) => Promise<unknown>): Provoke =>
  () =>
    act(createSimDataplane({ ...createSimDataplaneHost(), refusal }));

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
    'cross DATAPLANE_ATTACH': OF_KERNEL,
    'applyServices DATAPLANE_COMMAND': { shownIn: 'test/base/ports/dataplane.e2e.test.ts' },
  },
  simulated: {
    'prepareNode DATAPLANE_SYSCTL': simulated('prepareNode DATAPLANE_SYSCTL', (one) => one.prepareNode({} as never)),
    'acquire DATAPLANE_LOCK': simulated('acquire DATAPLANE_LOCK', (one) => one.acquire()),
    'acquire DATAPLANE_RELEASED': simulated('acquire DATAPLANE_RELEASED', (one) => one.acquire()),
    'attachPod DATAPLANE_NAMESPACE': simulated('attachPod DATAPLANE_NAMESPACE', (one) => one.attachPod({} as never)),
    'cross DATAPLANE_ATTACH': { gap: 'the simulated data plane has no `cross`' },
    'applyServices DATAPLANE_COMMAND': simulated('applyServices DATAPLANE_COMMAND', (one) => one.applyServices([])),
  },
};
