/**
 * What follows from the end of a container: whether it starts again, and whether it counts as a success for the phase of its
 * Pod. The exit code alone does not say: a program that handles SIGTERM exits with 0, also when its work is not done. Pure.
 */

export type RestartPolicy = 'Always' | 'OnFailure' | 'Never';

/** Exit codes after which a container is started again whatever its policy says (KEP-5307). */
export interface RestartRule {
  operator: 'In' | 'NotIn';
  exitCodes: readonly number[];
}

/**
 * Why the node stops a container that its Pod still wants: a liveness or startup probe failed, a postStart hook failed, a volume
 * failed, or the container is replaced, as for a new image. When the Pod itself ends, no container restarts.
 */
export type StopCause = 'probe' | 'hook' | 'volume' | 'replacement';

interface Consequences {
  /** The policies under which the container restarts whatever its exit code. */
  restartsUnder: readonly RestartPolicy[];
  /** Exit code 0 is a success if the container does not restart. */
  canSucceed: boolean;
}

/** `exit`: the container ended by itself, or with its Pod. Kubernetes has no `volume`; the other rows are its kubelet's. */
const CONSEQUENCES: Record<StopCause | 'exit', Consequences> = {
  exit: { restartsUnder: ['Always'], canSucceed: true },
  hook: { restartsUnder: ['Always'], canSucceed: true },
  probe: { restartsUnder: ['Always', 'OnFailure'], canSucceed: true },
  volume: { restartsUnder: ['Always', 'OnFailure'], canSucceed: false },
  replacement: { restartsUnder: ['Always', 'OnFailure', 'Never'], canSucceed: true },
};

export const isStopCause = (value: unknown): value is StopCause =>
  typeof value === 'string' && value !== 'exit' && Object.hasOwn(CONSEQUENCES, value);

export interface EndedContainer {
  restartPolicy: RestartPolicy;
  rules?: readonly RestartRule[] | undefined;
  stopCause?: StopCause | undefined;
}

export function mayRestart({ restartPolicy, rules = [], stopCause }: EndedContainer, exitCode: number): boolean {
  if (CONSEQUENCES[stopCause ?? 'exit'].restartsUnder.includes(restartPolicy)) return true;
  if (rules.some(({ operator, exitCodes }) => exitCodes.includes(exitCode) === (operator === 'In'))) return true;
  return restartPolicy === 'OnFailure' && exitCode !== 0;
}

export const isSuccess = (stopCause: StopCause | undefined, exitCode: number | undefined): boolean =>
  exitCode === 0 && CONSEQUENCES[stopCause ?? 'exit'].canSucceed;
