/**
 * Runs one short-lived container for the node's self-test. The container gets a sandbox, an address and a DNS resolver
 * like a Pod, but it has no API object, so it must be hidden from the rest of the kubelet. If the node crashes
 * meanwhile, it removes the container after the restart, as it would for a deleted Pod.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { KubeletDependencies } from './parts.ts';
import { runtimeLabelsOfPod } from './pod/pod-worker-context.ts';
import { buildSandboxSpec } from './spec/sandbox-spec.ts';

const NAME = 'self-test';
const POLL_MS = 50;
const RUN_MS_MAX = 30_000;
const OUTPUT_BYTES_MAX = 2000;

export interface SelfTestContainerRequest {
  /** The image to run, which must already be on the node. */
  image: string;
  command: string[];
  /** The data plane for the test container. The kubelet's own data plane connects only Pods that exist in the API. */
  network: Pick<Dataplane, 'attachPod' | 'detachPod'>;
}

export interface SelfTestContainerOutcome {
  exitCode: number | undefined;
  output: string;
}

export interface SelfTestContainer {
  /** Resolves when the container has ended and is removed. One call at a time. @throws those of the runtime, KUBELET_NO_ADDRESS. */
  run(request: SelfTestContainerRequest): Promise<SelfTestContainerOutcome>;
  isHidden: (podUid: string) => boolean;
  /** Aborts the current run and resolves when its container has been removed. No further run can start. */
  stop(): Promise<void>;
}

export function createSelfTestContainer(parts: {
  kubelet: () => KubeletDependencies;
  /** The runtime without the kubelet's metrics, which count the work for Pods. */
  runtime: Runtime;
  services: () => Service[];
  /** Resolves when the addresses of running Pods are reserved. */
  addressesKnown: () => Promise<void>;
}): SelfTestContainer {
  const { runtime } = parts;
  /**
   * The uid of the test Pod. It stays hidden after the run, because an earlier runtime listing may still contain it.
   */
  let hiddenUid: string | undefined;
  let running: Promise<unknown> | undefined;
  let isStopped = false;

  function requireRunning(): void {
    if (isStopped) throw new KontikiError('RUNTIME_UNAVAILABLE', 'the node is stopping', 'later');
  }

  async function exitCodeOf(id: string): Promise<number | undefined> {
    for (let waitedMs = 0; waitedMs < RUN_MS_MAX; waitedMs += POLL_MS) {
      requireRunning();
      const { state, exitCode } = await runtime.inspectContainer(id);
      if (state === 'exited') return exitCode;
      await pause(parts.kubelet().clock, POLL_MS);
    }
    throw new KontikiError('RUNTIME_START_FAILED', `it did not end within ${RUN_MS_MAX / 1000} s`, 'later');
  }

  async function outputOf(id: string): Promise<string> {
    const log = await runtime.logs(id, { follow: false, timestamps: false, limitBytes: OUTPUT_BYTES_MAX });
    let text = '';
    await log.pump((chunk) => void (text += new TextDecoder().decode(chunk)));
    return text.trim();
  }

  async function run({ image, command, network }: SelfTestContainerRequest): Promise<SelfTestContainerOutcome> {
    const kubelet = parts.kubelet();
    const { ipAllocator, clock, config } = kubelet;
    const podUid = `${NAME}-${config.nodeName}-${Math.round(clock.wallMs())}`;
    const pod: Pod = {
      metadata: { namespace: 'kube-system', name: NAME, uid: podUid },
      spec: { containers: [{ name: NAME, image, command }] },
    };
    const labels = runtimeLabelsOfPod(kubelet, pod);
    const spec = buildSandboxSpec(pod, {
      attempt: 0,
      nodeName: config.nodeName,
      services: parts.services(),
      answersNames: config.answersNames?.() ?? true,
      nameServer: await config.nameServer?.(),
      podIp: ipAllocator.take(podUid),
      handler: undefined,
      labels,
    });
    /** The cleanup functions, in the order in which their resources were created. */
    const removals: (() => Promise<void>)[] = [() => Promise.resolve(ipAllocator.release(podUid))];
    hiddenUid = podUid;
    let isCreated = false;
    try {
      const { id: sandboxId, ip, netnsPath } = await runtime.runSandbox(spec);
      removals.push(
        () => runtime.removeSandbox(sandboxId),
        () => network.detachPod(podUid),
      );
      const connect = async (path: string): Promise<void> => {
        if (ip !== undefined) await network.attachPod({ podUid, ip, netnsPath: path });
      };
      if (netnsPath !== undefined) await connect(netnsPath);
      requireRunning();
      const { id } = await runtime.createContainer(sandboxId, {
        name: NAME,
        attempt: 0,
        image,
        command,
        env: [],
        mounts: [],
        resources: {},
        tty: false,
        stdin: false,
        labels: { ...labels, 'io.kubernetes.container.name': NAME },
      });
      removals.push(() => runtime.removeContainer(id));
      isCreated = true;
      await runtime.startContainer(id, connect);
      return { exitCode: await exitCodeOf(id), output: await outputOf(id) };
    } finally {
      const isRemoved = await removeAll(removals);
      // A call that timed out may still have created something. Unhiding the uid lets the kubelet remove the leftovers
      // as an unknown Pod.
      if (!isRemoved || !isCreated) hiddenUid = undefined;
    }
  }

  return {
    async run(request) {
      await parts.addressesKnown();
      requireRunning();
      const outcome = run(request);
      running = outcome;
      return await outcome;
    },
    isHidden: (podUid) => podUid === hiddenUid,
    async stop() {
      isStopped = true;
      await Promise.allSettled([running]); // The error is ignored here, because the caller of `run` receives it.
    },
  };
}

/** Runs the cleanup functions in reverse order. Returns false if one fails. */
async function removeAll(removals: readonly (() => Promise<void>)[]): Promise<boolean> {
  try {
    for (const remove of removals.toReversed()) await remove();
    return true;
  } catch {
    return false; // If the removal fails, the kubelet's periodic cleanup retries it, and reports a persistent failure.
  }
}
