/**
 * The consequences of a container's exit: whether it restarts, and whether it counts as a success for its Pod's phase.
 * The exit code alone is not enough, because a program that handles SIGTERM exits with 0 even if its work is
 * unfinished. Pure.
 */

export type RestartPolicy = 'Always' | 'OnFailure' | 'Never';

/** Exit codes after which a container is restarted regardless of its restart policy (KEP-5307). */
export interface ExitCodeRestartRule {
  operator: 'In' | 'NotIn';
  exitCodes: readonly number[];
}

/**
 * The reason why the node stops a container of a Pod that keeps running: a liveness or startup probe failed, a
 * postStart hook failed, a volume failed, or the container is being replaced, for example for a new image. When the Pod
 * itself terminates, no container restarts.
 */
export type ContainerStopCause = 'probe' | 'hook' | 'volume' | 'replacement';

interface Consequences {
  /** The policies under which the container restarts whatever its exit code. */
  restartsUnder: readonly RestartPolicy[];
  /** True if exit code 0 counts as a success, provided that the container does not restart. */
  canSucceed: boolean;
}

/**
 * The consequences of each stop cause. `exit` means that the container exited by itself or with its Pod. Kubernetes has
 * no `volume` cause; the other rows match its kubelet.
 */
const CONSEQUENCES: Record<ContainerStopCause | 'exit', Consequences> = {
  exit: { restartsUnder: ['Always'], canSucceed: true },
  hook: { restartsUnder: ['Always'], canSucceed: true },
  probe: { restartsUnder: ['Always', 'OnFailure'], canSucceed: true },
  volume: { restartsUnder: ['Always', 'OnFailure'], canSucceed: false },
  replacement: { restartsUnder: ['Always', 'OnFailure', 'Never'], canSucceed: true },
};

export const isContainerStopCause = (value: unknown): value is ContainerStopCause =>
  typeof value === 'string' && value !== 'exit' && Object.hasOwn(CONSEQUENCES, value);

export interface ExitedContainer {
  restartPolicy: RestartPolicy;
  rules?: readonly ExitCodeRestartRule[] | undefined;
  stopCause?: ContainerStopCause | undefined;
}

export function mayRestartContainer(
  { restartPolicy, rules = [], stopCause }: ExitedContainer,
  exitCode: number,
): boolean {
  if (CONSEQUENCES[stopCause ?? 'exit'].restartsUnder.includes(restartPolicy)) return true;
  if (rules.some(({ operator, exitCodes }) => exitCodes.includes(exitCode) === (operator === 'In'))) return true;
  return restartPolicy === 'OnFailure' && exitCode !== 0;
}

export const isSuccessfulExit = (stopCause: ContainerStopCause | undefined, exitCode: number | undefined): boolean =>
  exitCode === 0 && CONSEQUENCES[stopCause ?? 'exit'].canSucceed;
