/**
 * The lifecycle of one container of a Pod, across all its attempts.
 *
 *   waiting ─START→ creating ─STARTED→ running ─EXITED→ backoff ─TIMER.backoff→ creating (attempt + 1)
 *                      └─FAILED→ backoff            └────────→ done (the restart policy says no)
 *   running ─STOP→ stopping ─EXITED→ done          running ─UNHEALTHY→ killing ─EXITED→ backoff | done
 *   running ─CHANGED→ replacing ─EXITED→ creating (attempt + 1), whatever the restart policy says
 *
 * Owns: the decisions to start, restart and finish a container. The kubelet carries out the intents.
 * Imports: xstate. Never: Docker, clocks.
 * Read next: outcome.ts (the consequences of an exit).
 */
import { assign, setup } from 'xstate';
import { backoffMs, nextBackoffMs } from '#src/base/backoff.ts';
import type { CheckedStates } from '../checked-states.ts';
import {
  type ContainerStopCause,
  type ExitCodeRestartRule,
  mayRestartContainer,
  type RestartPolicy,
} from './outcome.ts';
import { withPlainState, type PlainStateStepper, type StateMachineSnapshot } from './plain-state.ts';

type ContainerMachineState =
  | 'waiting'
  | 'creating'
  | 'running'
  | 'killing'
  | 'replacing'
  | 'backoff'
  | 'failing'
  | 'stopping'
  | 'done';

export interface ContainerMachineContext {
  name: string;
  restartPolicy: RestartPolicy;
  rules?: readonly ExitCodeRestartRule[];
  /** The number of the current or last attempt, reported as restartCount. */
  attempt: number;
  /** The delay before the next restart; 0 if there is no back-off yet. */
  backoffMs: number;
  startedAtMs: number | undefined;
  /** The Kubernetes reason why the container is waiting (ErrImagePull, CrashLoopBackOff …). */
  reason: string;
  message: string;
  /** Why the node is stopping the container. It is set by UNHEALTHY or CHANGED, and cleared by the next attempt. */
  stopCause?: ContainerStopCause | undefined;
}

export type ContainerMachineEvent =
  | { type: 'START' }
  | { type: 'STARTED'; atMs: number }
  /** Pulling the image, creating the container or starting its command failed. */
  | { type: 'FAILED'; reason: string; message: string }
  /** `why` is set if the container never ran because its command could not be started. */
  | { type: 'EXITED'; exitCode: number; atMs: number; why?: { reason: string; message: string } }
  /** The container's image in the Pod spec has changed. */
  | { type: 'CHANGED'; message: string }
  | { type: 'UNHEALTHY'; cause: Exclude<ContainerStopCause, 'replacement'>; message: string }
  | { type: 'STOP' }
  | { type: 'TIMER.backoff' };

export type ContainerIntent =
  /** Pull, create and start this attempt, then send STARTED or FAILED. */
  | { kind: 'run'; attempt: number }
  /** Run preStop, send SIGTERM, wait for the grace period, send SIGKILL. The runtime then reports EXITED. */
  | { kind: 'stop'; why: string }
  | { kind: 'timer'; name: 'backoff'; delayMs: number };

/** Kubernetes' CrashLoopBackOff: the first restart at once, then 10 s doubling to 5 min. */
export const CRASH_BACKOFF_FIRST_MS = 10_000;
export const CRASH_BACKOFF_MAX_MS = 300_000;
/** The running time after which earlier failures are forgotten. */
export const CRASH_BACKOFF_RESET_MS = 600_000;

const BACKOFF = { firstMs: CRASH_BACKOFF_FIRST_MS, maxMs: CRASH_BACKOFF_MAX_MS };

/**
 * Returns true for image pull failures, the only start failures with a growing back-off, which spares registries. Other
 * obstacles often clear soon, such as a ConfigMap created after its Pod or an unreachable engine, so their delay is
 * constant, as in Kubernetes.
 */
const isPull = (reason: string): boolean => reason === 'ErrImagePull' || reason === 'ImagePullBackOff';

const ranLong = (context: ContainerMachineContext, atMs: number): boolean =>
  context.startedAtMs !== undefined && atMs - context.startedAtMs >= CRASH_BACKOFF_RESET_MS;

const containerSetup = setup({
  types: {
    context: {} as ContainerMachineContext,
    events: {} as ContainerMachineEvent,
    input: {} as ContainerMachineContext,
  },
  actions: {
    intent: (_context, intent: ContainerIntent) => intent,
    noteExit: assign(({ context, event }) => {
      if (event.type !== 'EXITED') return {};
      return { ...(ranLong(context, event.atMs) ? { backoffMs: 0 } : {}), ...event.why };
    }),
    noteFailure: assign(({ context, event }) =>
      event.type === 'FAILED'
        ? {
            reason: event.reason,
            message: event.message,
            ...(isPull(event.reason) ? { backoffMs: nextBackoffMs(BACKOFF, context.backoffMs) } : {}),
          }
        : {},
    ),
    nextAttempt: assign(({ context }) => ({
      attempt: context.attempt + 1,
      backoffMs: nextBackoffMs(BACKOFF, context.backoffMs),
      ...(context.stopCause === undefined ? {} : { stopCause: undefined }),
    })),
    noteCause: assign(({ event }) => ({ stopCause: event.type === 'UNHEALTHY' ? event.cause : 'replacement' })),
  },
  guards: {
    mayRestart: ({ context, event }) => event.type === 'EXITED' && mayRestartContainer(context, event.exitCode),
  },
});

export const containerMachine = containerSetup.createMachine({
  id: 'container',
  context: ({ input }) =>
    input ?? {
      name: '',
      restartPolicy: 'Always',
      attempt: 0,
      backoffMs: 0,
      startedAtMs: undefined,
      reason: '',
      message: '',
    },
  initial: 'waiting',
  states: {
    waiting: { on: { START: 'creating', STOP: 'done' } },
    creating: {
      entry: { type: 'intent', params: ({ context }) => ({ kind: 'run', attempt: context.attempt }) },
      on: {
        STARTED: {
          target: 'running',
          actions: assign({ startedAtMs: ({ event }) => event.atMs, reason: '', message: '' }),
        },
        FAILED: { target: 'failing', actions: 'noteFailure' },
        // The exit of a short-lived command may be observed before its start is confirmed.
        EXITED: [{ guard: 'mayRestart', target: 'backoff', actions: 'noteExit' }, { target: 'done' }],
        STOP: { target: 'stopping', actions: { type: 'intent', params: { kind: 'stop', why: '' } } },
      },
    },
    running: {
      on: {
        EXITED: [{ guard: 'mayRestart', target: 'backoff', actions: 'noteExit' }, { target: 'done' }],
        UNHEALTHY: {
          target: 'killing',
          actions: ['noteCause', { type: 'intent', params: ({ event }) => ({ kind: 'stop', why: event.message }) }],
        },
        CHANGED: {
          target: 'replacing',
          actions: ['noteCause', { type: 'intent', params: ({ event }) => ({ kind: 'stop', why: event.message }) }],
        },
        STOP: { target: 'stopping', actions: { type: 'intent', params: { kind: 'stop', why: '' } } },
      },
    },
    killing: {
      on: {
        EXITED: [{ guard: 'mayRestart', target: 'backoff', actions: 'noteExit' }, { target: 'done' }],
        CHANGED: { target: 'replacing', actions: 'noteCause' },
        STOP: 'stopping',
      },
    },
    /** The container is stopping, and a new attempt will replace it. */
    replacing: { on: { EXITED: { target: 'creating', actions: 'nextAttempt' }, STOP: 'stopping' } },
    /** The container has exited and waits for its next attempt. */
    backoff: {
      entry: {
        type: 'intent',
        params: ({ context }) => ({ kind: 'timer', name: 'backoff', delayMs: context.backoffMs }),
      },
      on: {
        'TIMER.backoff': { target: 'creating', actions: 'nextAttempt' },
        CHANGED: { target: 'creating', actions: 'nextAttempt' },
        STOP: 'done',
      },
    },
    /** The container failed to start (image or configuration error). The same attempt is retried. */
    failing: {
      entry: {
        type: 'intent',
        params: ({ context }) => ({
          kind: 'timer',
          name: 'backoff',
          delayMs: isPull(context.reason) ? context.backoffMs : CRASH_BACKOFF_FIRST_MS,
        }),
      },
      on: { 'TIMER.backoff': 'creating', CHANGED: 'creating', STOP: 'done' },
    },
    stopping: { on: { EXITED: 'done', FAILED: 'done' } },
    done: {},
  } satisfies CheckedStates<typeof containerSetup, ContainerMachineState>,
});

export const containerStepper: PlainStateStepper<ContainerMachineContext, ContainerMachineEvent, ContainerIntent> =
  withPlainState(containerMachine);

/** The state of a container's newest attempt in the runtime. */
export type ContainerObservation =
  | { state: 'absent' }
  | { state: 'created' | 'running'; attempt: number; startedAtMs: number | undefined }
  | { state: 'exited'; attempt: number; startedAtMs: number | undefined; exitCode: number; finishedAtMs: number };

/**
 * Derives a container's initial machine state from the runtime. The same code serves a new container and a restart of
 * the node.
 */
export function deriveContainerState(
  spec: Pick<ContainerMachineContext, 'name' | 'restartPolicy' | 'rules' | 'stopCause'>,
  seen: ContainerObservation,
): StateMachineSnapshot<ContainerMachineContext> {
  const context: ContainerMachineContext = {
    ...spec,
    attempt: 0,
    backoffMs: 0,
    startedAtMs: undefined,
    reason: '',
    message: '',
  };
  if (seen.state === 'absent') return { value: 'waiting', context };
  const known = {
    ...context,
    attempt: seen.attempt,
    startedAtMs: seen.startedAtMs,
    backoffMs: backoffOf(seen.attempt),
  };
  if (seen.state === 'running') return { value: runningState(spec.stopCause), context: known };
  // The container was created but never started, so the same attempt is repeated.
  if (seen.state !== 'exited') return { value: 'waiting', context: known };
  if (!mayRestartContainer(spec, seen.exitCode)) return { value: 'done', context: known };
  const forget = seen.startedAtMs !== undefined && seen.finishedAtMs - seen.startedAtMs >= CRASH_BACKOFF_RESET_MS;
  return { value: 'backoff', context: forget ? { ...known, backoffMs: 0 } : known };
}

function runningState(stopCause: ContainerStopCause | undefined): string {
  if (stopCause === undefined) return 'running';
  return stopCause === 'replacement' ? 'replacing' : 'killing';
}

/** The back-off after this attempt, if all attempts have failed in a row. */
function backoffOf(attempt: number): number {
  return attempt === 0 ? 0 : backoffMs(BACKOFF, attempt);
}
