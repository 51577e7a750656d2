/**
 * The self-test with a real container. The other tests use a network namespace that the node makes itself; only this one shows
 * that what the container engine starts is in the same network, and gets a resolver that works.
 */
import { isFault, messageOf } from '#src/base/fault.ts';
import type { Dataplane, TestResult } from '#src/base/ports/dataplane.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { SelfTestImage } from '../options.ts';
import { type Probe, unlessPassed } from './self-tests.ts';

/** Not the full name: Pods rely on the search list of their resolver. */
const SERVICE = 'kubernetes.default';
const PORT = 443;
const BEFORE = ['services', 'dns'];

interface ContainerProbeParts {
  provideImage: () => Promise<SelfTestImage>;
  dataplane: Pick<Dataplane, 'attachPod' | 'detachPod'>;
  kubelet: Pick<Kubelet, 'runTestContainer'>;
}

export function containerProbe({ provideImage, dataplane, kubelet }: ContainerProbeParts): Probe<'container'> {
  async function test(): Promise<TestResult> {
    let program: SelfTestImage;
    try {
      program = await provideImage();
    } catch (error) {
      return { result: 'not measured', detail: `the container has no image: ${messageOf(error)}` };
    }
    try {
      const command = [...program.command, SERVICE, String(PORT)];
      const { exitCode, output } = await kubelet.runTestContainer({ ...program, command, network: dataplane });
      if (exitCode === 0) return { result: 'passed', detail: `a container reached the Service ${SERVICE} by name` };
      const why = output || `exit code ${exitCode}`;
      return { result: 'failed', detail: `a container did not reach the Service ${SERVICE}:${PORT}: ${why}` };
    } catch (error) {
      // The kubelet reports an engine that is down, and a full range is no fault.
      const isElsewhere = isFault(error, 'RUNTIME_UNAVAILABLE') || isFault(error, 'KUBELET_NO_ADDRESS');
      return {
        result: isElsewhere ? 'not measured' : 'failed',
        detail: `a container did not run: ${messageOf(error)}`,
      };
    }
  }

  return {
    tests: {
      container: {
        part: 'pod-network',
        effect: 'Pods on this node may not start, or may not reach the API and other Services.',
        remedy: "Look at the node's other problems, and at firewalls between Pods and the API port.",
        needsLeader: true,
      },
    },
    after: BEFORE,
    isCostly: true,
    run: async (resultOf) => ({ container: unlessPassed(BEFORE, resultOf) ?? (await test()) }),
  };
}
