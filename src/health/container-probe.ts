/**
 * The self-test with a real container. The other tests use a network namespace that the node creates itself; only this
 * test shows that containers started by the engine are in the same network and get a working resolver.
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Dataplane, NetworkCheckResult } from '#src/base/ports/dataplane.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import { resultIfPrerequisiteUnmet, type SelfTestProbe } from './self-tests.ts';

/**
 * The image and command of the self-test container. The command takes a host and a port, and exits with 0 if it could
 * connect; otherwise it prints the reason.
 */
export interface SelfTestImage {
  image: string;
  command: string[];
}

/** The short name is used on purpose, because Pods rely on their resolver's search list. */
const SERVICE = 'kubernetes.default';
const PORT = 443;
const BEFORE = ['services', 'dns'];

interface ContainerProbeParts {
  provideImage: () => Promise<SelfTestImage>;
  dataplane: Pick<Dataplane, 'attachPod' | 'detachPod'>;
  kubelet: Pick<Kubelet, 'runTestContainer'>;
}

export function containerSelfTestProbe({
  provideImage,
  dataplane,
  kubelet,
}: ContainerProbeParts): SelfTestProbe<'container'> {
  async function test(): Promise<NetworkCheckResult> {
    let program: SelfTestImage;
    try {
      program = await provideImage();
    } catch (error) {
      return { result: 'not measured', detail: `the container has no image: ${errorMessageOf(error)}` };
    }
    try {
      const command = [...program.command, SERVICE, String(PORT)];
      const { exitCode, output } = await kubelet.runTestContainer({ ...program, command, network: dataplane });
      if (exitCode === 0) return { result: 'passed', detail: `a container reached the Service ${SERVICE} by name` };
      const why = output || `exit code ${exitCode}`;
      return { result: 'failed', detail: `a container did not reach the Service ${SERVICE}:${PORT}: ${why}` };
    } catch (error) {
      // These cases do not fail the test: the kubelet reports an engine that is down, and an exhausted Pod address
      // range is not a defect.
      const isElsewhere = isKontikiError(error, 'RUNTIME_UNAVAILABLE') || isKontikiError(error, 'KUBELET_NO_ADDRESS');
      return {
        result: isElsewhere ? 'not measured' : 'failed',
        detail: `a container did not run: ${errorMessageOf(error)}`,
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
    run: async (resultOf) => ({ container: resultIfPrerequisiteUnmet(BEFORE, resultOf) ?? (await test()) }),
  };
}
