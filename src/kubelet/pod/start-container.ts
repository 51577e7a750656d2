/** Starts a container: pull, create, start, each reported in Kubernetes' wording. */
import { formatGoDuration } from '#src/api/human-duration.ts';
import type { Container } from '#src/api/objects/container.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { hostProgramOf } from '#src/base/process-runtime.ts';
import { invalidImageNameMessage } from '../image-name.ts';
import type { KubeletDependencies } from '../parts.ts';
import { ensurePodImage } from '../pull.ts';
import { buildContainerSpec, type ContainerSpecSources } from './container-spec.ts';
import { describePullBackoff } from './status.ts';

type Note = (type: 'Normal' | 'Warning', reason: string, message: string) => void;

interface RunOptions extends ContainerSpecSources {
  sandboxId: string;
  /** True if the previous start attempt also failed while pulling the image. */
  wasPulling: boolean;
  /** Resolves when the container is no longer needed, so that its image is not waited for. */
  dismissed: Promise<undefined>;
  event: Note;
  /**
   * An old exited container that is no longer needed. Only the most recent one is kept, for `kubectl logs --previous`.
   */
  superseded: RuntimeContainerState | undefined;
  replaced: RuntimeContainerState | undefined;
  /** The id of a container from an earlier failed try, which may be running by now. */
  leftover: string | undefined;
  /** Connects the Pod's network, for a container that owns the network namespace. */
  connect: (netnsPath: string) => Promise<void>;
  /** Throws if a volume of the container is not mounted. */
  checkVolumes: () => Promise<void>;
}

/**
 * The result of a start. `leftover` is the id of a container that was created and could not be removed; the next try
 * must remove it first.
 */
export type ContainerStartOutcome = { leftover?: string | undefined } & (
  | { ok: true; state: RuntimeContainerState }
  /**
   * The start failed. `ended` is set if the container was created but its command could not be started, which counts as
   * an exit of the container.
   */
  | { ok: false; reason: string; message: string; ended?: RuntimeContainerState }
);

/**
 * The pull policy of a container; IfNotPresent if it has none. For an untagged or `:latest` image, the API's defaulting
 * has already set `Always` (src/api/pod-defaults.ts).
 */
function policyOf(spec: Container): 'Always' | 'IfNotPresent' | 'Never' {
  const policy = spec.imagePullPolicy;
  return policy === 'Always' || policy === 'Never' ? policy : 'IfNotPresent';
}

/**
 * Pulls the image, then creates and starts the container. Never throws: a failure is returned with Kubernetes' reason
 * and message.
 */
export async function pullAndStartContainer(
  kubelet: KubeletDependencies,
  options: RunOptions,
): Promise<ContainerStartOutcome> {
  const { runtime } = kubelet;
  const { spec, event } = options;
  const image = spec.image ?? '';
  const wrongName = invalidImageNameMessage(image);
  if (wrongName !== undefined) {
    event('Warning', 'InspectFailed', wrongName);
    event('Warning', 'Failed', 'Error: InvalidImageName');
    return { ok: false, reason: 'InvalidImageName', message: wrongName, leftover: options.leftover };
  }
  let step: 'pull' | 'config' | 'create' | 'start' = 'pull';
  let { leftover } = options;
  let made: string | undefined;
  let reportImage = (): void => undefined;
  const keptDown = kubelet.keptDown.get(options.pod.metadata.uid ?? '');
  if (keptDown !== undefined && !(await Promise.race([keptDown, options.dismissed])))
    return { ok: false, reason: '', message: '', leftover };
  try {
    const policy = policyOf(spec);
    const begun = kubelet.clock.monotonicMs();
    const found = await Promise.race([ensurePodImage(kubelet, { ...options, image, policy }), options.dismissed]);
    if (!found) return { ok: false, reason: '', message: '', leftover };
    const { pulled, bytes, user, engineImage } = found;
    const took = formatGoDuration(kubelet.clock.monotonicMs() - begun);
    reportImage = () => {
      reportImage = () => undefined;
      event('Normal', ...describeImageSource(kubelet, spec, { pulled, bytes, took }));
    };
    step = 'config';
    await options.checkVolumes();
    const wanted = await buildContainerSpec(options, {
      imageUser: user,
      memoryBytes: kubelet.config.memoryBytes,
      defaults: kubelet.config.containers,
      cover: (mounts) =>
        kubelet.engine.containers === 'hostProcess' ? Promise.resolve(mounts) : kubelet.hostPaths.cover(mounts),
      readFile: (file) => kubelet.volumes.readFile(file),
      grant: async () => await kubelet.devicePlugins?.grant(options.pod, spec),
    });
    step = 'create';
    if (leftover !== undefined) await discard(kubelet, leftover);
    leftover = undefined;
    if (options.superseded) await discard(kubelet, options.superseded.id);
    // An earlier process of this node created this container and never started it. The engine may reject a second
    // container for the same attempt.
    if (options.replaced?.state === 'created') await discard(kubelet, options.replaced.id);
    const { id, notes = [] } = await runtime.createContainer(options.sandboxId, {
      ...wanted,
      ...(engineImage && { engineImage }),
    });
    made = id;
    reportImage();
    for (const note of notes) event('Warning', 'Adjusted', note);
    event('Normal', 'Created', 'Container created');
    step = 'start';
    const beforeStart = kubelet.beforeContainerStart.get(options.pod.metadata.uid ?? '');
    if (beforeStart !== undefined) await beforeStart();
    await kubelet.limitStarts(() => runtime.startContainer(id, options.connect));
    event('Normal', 'Started', 'Container started');
    const state = await runtime.inspectContainer(id);
    kubelet.logLinks.started(state);
    return { ok: true, state };
  } catch (error) {
    if (made !== undefined && step === 'start') {
      const ended = await endedAtStart(kubelet, made, error);
      if (ended) return { ...failure(options, step, error), ended };
      // The same attempt is retried, so a container that did not start must neither block the retry nor start later.
      await discard(kubelet, made).catch(() => (leftover = made));
    }
    const reason = volumeReasonOf(error, () => runtime.isFenced?.(options.pod.metadata.uid ?? '') === true);
    if (reason !== undefined) {
      event('Warning', 'Failed', `Error: ${errorMessageOf(error)}`);
      return { ok: false, reason, message: errorMessageOf(error), leftover };
    }
    // The process runtime finds out only at this point that it cannot run an image without a command.
    if (!isKontikiError(error, 'RUNTIME_IMAGE_PULL')) reportImage();
    return { ...failure(options, step, error), leftover };
  }
}

/** Returns the reason and message of the Event that says where a container's files have come from. */
function describeImageSource(
  { engine }: KubeletDependencies,
  spec: Container,
  { pulled, bytes, took }: { pulled: boolean; bytes: number; took: string },
): [reason: string, message: string] {
  const { image = '', command } = spec;
  if (engine.containers === 'hostProcess' && (!isDemoImage(image) || command !== undefined)) {
    const program = hostProgramOf(spec);
    const instead = program === undefined ? '' : `, and starts its machine's own "${program}"`;
    return ['ImageNotUsed', `Image "${image}" is not used: this node runs host processes${instead}`];
  }
  return [
    'Pulled',
    pulled
      ? `Successfully pulled image "${image}" in ${took} (${took} including waiting). Image size: ${bytes} bytes.`
      : `Container image "${image}" already present on machine and can be accessed by the pod`,
  ];
}

/**
 * Returns the exited state of a container whose command could not be started. Retrying the same command would change
 * nothing, so this state is treated as the container's exit.
 */
async function endedAtStart(
  kubelet: KubeletDependencies,
  id: string,
  error: unknown,
): Promise<RuntimeContainerState | undefined> {
  if (!isKontikiError(error, 'RUNTIME_START_FAILED') || error.retry !== 'never') return undefined;
  const state = await kubelet.runtime.inspectContainer(id).catch(() => undefined); // A container that was removed in the meantime counts as never created.
  return state?.state === 'exited' ? state : undefined;
}

/** Returns the waiting reason of a container that only waits for a volume. Nothing in its Pod is at fault. */
function volumeReasonOf(error: unknown, isFenced: () => boolean): string | undefined {
  if (isKontikiError(error, 'KUBELET_VOLUME_UNUSABLE')) return isFenced() ? 'VolumeLeaseExpired' : 'FailedMount';
  return isKontikiError(error, 'RUNTIME_REFUSED') && isFenced() ? 'VolumeLeaseExpired' : undefined;
}

/** Removes a container that may already be gone. */
async function discard(kubelet: KubeletDependencies, id: string): Promise<void> {
  try {
    await kubelet.runtime.removeContainer(id);
  } catch (error) {
    if (!isKontikiError(error, 'RUNTIME_NOT_FOUND')) throw error;
  }
}

function failure(
  options: RunOptions,
  step: 'pull' | 'config' | 'create' | 'start',
  error: unknown,
): ContainerStartOutcome & { ok: false } {
  const { spec, event, wasPulling } = options;
  const message = errorMessageOf(error);
  const image = spec.image ?? '';
  // The engine is down, and no registry has failed, so this is not reported as a pull error, whose back-off would last
  // minutes.
  if (step === 'pull' && isKontikiError(error, 'RUNTIME_UNAVAILABLE')) {
    const unseen = `Failed to inspect image "${image}": ${message}`;
    event('Warning', 'InspectFailed', unseen);
    event('Warning', 'Failed', 'Error: ImageInspectError');
    return { ok: false, reason: 'ImageInspectError', message: unseen };
  }
  const isPull = step === 'pull' || isKontikiError(error, 'RUNTIME_IMAGE_PULL');
  if (isKontikiError(error, 'RUNTIME_IMAGE_NEVER_PULL') || (isPull && policyOf(spec) === 'Never')) {
    const absent = `Container image "${image}" is not present with pull policy of Never`;
    event('Warning', 'ErrImageNeverPull', absent);
    event('Warning', 'Failed', 'Error: ErrImageNeverPull');
    return { ok: false, reason: 'ErrImageNeverPull', message: absent };
  }
  if (isPull) {
    event('Warning', 'Failed', `Failed to pull image "${image}": ${message}`);
    event('Warning', 'Failed', 'Error: ErrImagePull');
    if (!wasPulling) return { ok: false, reason: 'ErrImagePull', message };
    event('Normal', 'BackOff', `Back-off pulling image "${image}"`);
    event('Warning', 'Failed', 'Error: ImagePullBackOff');
    return {
      ok: false,
      reason: 'ImagePullBackOff',
      message: describePullBackoff(image, message),
    };
  }
  const reason =
    (step === 'config' && !isKontikiError(error, 'KUBELET_NOT_TEXT')) || isKontikiError(error, 'KUBELET_CONFIG')
      ? 'CreateContainerConfigError'
      : step !== 'start'
        ? 'CreateContainerError'
        : 'RunContainerError';
  event('Warning', 'Failed', `Error: ${message}`);
  return { ok: false, reason, message };
}
