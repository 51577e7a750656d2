/**
 * The life of one container of a Pod, through all its attempts.
 *
 *   waiting ─START→ creating ─STARTED→ running ─EXITED→ backoff ─TIMER.backoff→ creating (attempt + 1)
 *                      └─FAILED→ backoff            └────────→ done (the restart policy says no)
 *   running ─STOP→ stopping ─EXITED→ done          running ─UNHEALTHY→ killing ─EXITED→ backoff | done
 *   running ─CHANGED→ replacing ─EXITED→ creating (attempt + 1), whatever the restart policy says
 *
 * Owns: when to try, when to try again, when it is over. The kubelet carries out the intents.
 * Imports: xstate. Never: Docker, clocks.
 * Read next: outcome.ts (what follows from an exit).
 */
import { assign, setup } from 'xstate';
import { backoffMs, nextBackoffMs } from '#src/base/backoff.ts';
import { mayRestart, type RestartPolicy, type RestartRule, type StopCause } from './outcome.ts';
import { stepperOf, type MachineState, type Stepper } from './stepper.ts';

export interface ContainerContext {
  name: string;
  restartPolicy: RestartPolicy;
  rules?: readonly RestartRule[];
  /** restartCount; the attempt that is or was the last. */
  attempt: number;
  /** The next wait; 0: none yet. */
  backoffMs: number;
  startedAtMs: number | undefined;
  /** The reason why the container waits, in Kubernetes' words (ErrImagePull, CrashLoopBackOff …). */
  reason: string;
  message: string;
  /** Set from UNHEALTHY or CHANGED until the next attempt. */
  stopCause?: StopCause | undefined;
}

export type ContainerEvent =
  | { type: 'START' }
  | { type: 'STARTED'; atMs: number }
  /** The image, the creation or the command failed. */
  | { type: 'FAILED'; reason: string; message: string }
  /** `why`: it never ran, since its command could not be started. */
  | { type: 'EXITED'; exitCode: number; atMs: number; why?: { reason: string; message: string } }
  /** The Pod's spec has another image for the container now. */
  | { type: 'CHANGED'; message: string }
  | { type: 'UNHEALTHY'; cause: Exclude<StopCause, 'replacement'>; message: string }
  | { type: 'STOP' }
  | { type: 'TIMER.backoff' };

export type ContainerIntent =
  /** Pull, create and start this attempt; answer STARTED or FAILED. */
  | { kind: 'run'; attempt: number }
  /** preStop, SIGTERM, grace, SIGKILL; EXITED follows from the runtime. */
  | { kind: 'stop'; why: string }
  | { kind: 'timer'; name: 'backoff'; delayMs: number };

/** Kubernetes' CrashLoopBackOff: the first restart at once, then 10 s doubling to 5 min. */
export const BACKOFF_FIRST_MS = 10_000;
export const BACKOFF_MAX_MS = 300_000;
/** The running time after which earlier failures are forgotten. */
export const BACKOFF_RESET_MS = 600_000;

const BACKOFF = { firstMs: BACKOFF_FIRST_MS, maxMs: BACKOFF_MAX_MS };

/**
 * Only pulls back off increasingly, to spare registries. Other obstacles are often removed soon: a ConfigMap that comes after
 * its Pod, an engine that was away. As in Kubernetes that wait does not grow.
 */
const isPull = (reason: string): boolean => reason === 'ErrImagePull' || reason === 'ImagePullBackOff';

const ranLong = (context: ContainerContext, atMs: number): boolean =>
  context.startedAtMs !== undefined && atMs - context.startedAtMs >= BACKOFF_RESET_MS;

export const containerMachine = setup({
  types: { context: {} as ContainerContext, events: {} as ContainerEvent, input: {} as ContainerContext },
  actions: {
    intent: (_context, _params: ContainerIntent) => undefined,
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
    mayRestart: ({ context, event }) => event.type === 'EXITED' && mayRestart(context, event.exitCode),
  },
}).createMachine({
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
        // A command that ends at once may be seen as ended before its start is answered.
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
    /** The container is ending, and a new one of its kind replaces it. */
    replacing: { on: { EXITED: { target: 'creating', actions: 'nextAttempt' }, STOP: 'stopping' } },
    /** Exited and waiting for its next attempt. */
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
    /** Never started (image, configuration); the same attempt is tried again. */
    failing: {
      entry: {
        type: 'intent',
        params: ({ context }) => ({
          kind: 'timer',
          name: 'backoff',
          delayMs: isPull(context.reason) ? context.backoffMs : BACKOFF_FIRST_MS,
        }),
      },
      on: { 'TIMER.backoff': 'creating', CHANGED: 'creating', STOP: 'done' },
    },
    stopping: { on: { EXITED: 'done', FAILED: 'done' } },
    done: {},
  },
});

export const containerStepper: Stepper<ContainerContext, ContainerEvent, ContainerIntent> = stepperOf(containerMachine);

/** The state of a container's newest attempt in the runtime. */
export type ContainerObservation =
  | { state: 'absent' }
  | { state: 'created' | 'running'; attempt: number; startedAtMs: number | undefined }
  | { state: 'exited'; attempt: number; startedAtMs: number | undefined; exitCode: number; finishedAtMs: number };

/** The state in which an activation begins: after a restart of the node as on the first day. */
export function deriveContainer(
  spec: Pick<ContainerContext, 'name' | 'restartPolicy' | 'rules' | 'stopCause'>,
  seen: ContainerObservation,
): MachineState<ContainerContext> {
  const context: ContainerContext = {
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
  // Created and never started: the same attempt is made again.
  if (seen.state !== 'exited') return { value: 'waiting', context: known };
  if (!mayRestart(spec, seen.exitCode)) return { value: 'done', context: known };
  const forget = seen.startedAtMs !== undefined && seen.finishedAtMs - seen.startedAtMs >= BACKOFF_RESET_MS;
  return { value: 'backoff', context: forget ? { ...known, backoffMs: 0 } : known };
}

function runningState(stopCause: StopCause | undefined): string {
  if (stopCause === undefined) return 'running';
  return stopCause === 'replacement' ? 'replacing' : 'killing';
}

/** The back-off after this attempt, if all attempts have failed in a row. */
function backoffOf(attempt: number): number {
  return attempt === 0 ? 0 : backoffMs(BACKOFF, attempt);
}
