/**
 * The lifecycle of a Pod on its node.
 *
 *   preparing ─PREPARED→ initializing ─INITIALIZED→ running ─ALL_DONE→ finished
 *       ↑ └─FAILED (again after a while)│                │
 *       └──────────── SANDBOX_LOST ─────┴────────────────┘
 *   any of these ─EXPIRED→ expiring ─STOPPED→ expired     (activeDeadlineSeconds)
 *   any ─DELETE→ terminating ─STOPPED→ cleaning ─CLEANED→ gone
 *
 * Containers have their own machines (actors/container); the Pod's machine decides which of them may run.
 * Imports: xstate.
 */
import { assign, setup } from 'xstate';
import { backoffMs } from '#src/base/backoff.ts';
import type { CheckedStates } from '../checked-states.ts';
import { withPlainState, type PlainStateStepper, type StateMachineSnapshot } from '../container/plain-state.ts';

type PodMachineState =
  | 'new'
  | 'preparing'
  | 'retrying'
  | 'initializing'
  | 'running'
  | 'lost'
  | 'finished'
  | 'expiring'
  | 'expired'
  | 'terminating'
  | 'cleaning'
  | 'cleaningLater'
  | 'gone';

export interface PodMachineContext {
  /** The number of sandboxes created so far, which is the attempt number of the next one. */
  sandboxAttempt: number;
  /** The number of consecutive failures to prepare the Pod, which determines the retry delay. */
  failures: number;
}

export type PodMachineEvent =
  | { type: 'PREPARED' }
  | { type: 'FAILED' }
  | { type: 'INITIALIZED' }
  | { type: 'SANDBOX_LOST' }
  | { type: 'ALL_DONE' }
  /** The Pod's activeDeadlineSeconds have passed. */
  | { type: 'EXPIRED' }
  | { type: 'DELETE' }
  | { type: 'STOPPED' }
  | { type: 'CLEANED' }
  | { type: 'TIMER.retry' };

export type PodIntent =
  /** Set up the volumes, sandbox and network, then send PREPARED or FAILED. */
  | { kind: 'prepare'; attempt: number }
  | { kind: 'startInit' }
  | { kind: 'startContainers' }
  /** Send STOP to every container, then send STOPPED when all have exited. */
  | { kind: 'stopContainers' }
  /**
   * The Pod has finished: stop the processes left in the sandbox and release its IP address. Containers are retained
   * for their logs.
   */
  | { kind: 'retire' }
  /** Remove the remains of a lost sandbox. */
  | { kind: 'dropSandbox' }
  /** Release the sandbox, volumes and IP address, then send CLEANED. */
  | { kind: 'cleanUp' }
  /** Delete the Pod object for good, with a grace period of 0. */
  | { kind: 'forget' }
  | { kind: 'timer'; name: 'retry'; delayMs: number };

/** The states in which no container runs or will start. */
export const STOPPED_POD_STATES: readonly string[] = [
  'finished',
  'expired',
  'cleaning',
  'cleaningLater',
  'gone',
] satisfies PodMachineState[];

const RETRY_FIRST_MS = 1000;
const RETRY_MAX_MS = 60_000;

const podSetup = setup({
  types: { context: {} as PodMachineContext, events: {} as PodMachineEvent, input: {} as PodMachineContext },
  actions: {
    intent: (_context, intent: PodIntent) => intent,
  },
});

export const podMachine = podSetup.createMachine({
  id: 'pod',
  context: ({ input }) => input ?? { sandboxAttempt: 0, failures: 0 },
  initial: 'new',
  states: {
    new: { on: { 'TIMER.retry': 'preparing', DELETE: 'terminating' } },
    preparing: {
      entry: { type: 'intent', params: ({ context }) => ({ kind: 'prepare', attempt: context.sandboxAttempt }) },
      on: {
        PREPARED: { target: 'initializing', actions: assign({ failures: 0 }) },
        FAILED: { target: 'retrying', actions: assign({ failures: ({ context }) => context.failures + 1 }) },
        EXPIRED: 'expiring',
        DELETE: 'terminating',
      },
    },
    retrying: {
      entry: {
        type: 'intent',
        params: ({ context }) => ({
          kind: 'timer',
          name: 'retry',
          delayMs: backoffMs({ firstMs: RETRY_FIRST_MS, maxMs: RETRY_MAX_MS }, context.failures),
        }),
      },
      on: { 'TIMER.retry': 'preparing', EXPIRED: 'expiring', DELETE: 'terminating' },
    },
    initializing: {
      entry: { type: 'intent', params: { kind: 'startInit' } },
      on: {
        INITIALIZED: 'running',
        SANDBOX_LOST: 'lost',
        ALL_DONE: 'finished',
        EXPIRED: 'expiring',
        DELETE: 'terminating',
      },
    },
    running: {
      entry: { type: 'intent', params: { kind: 'startContainers' } },
      on: { SANDBOX_LOST: 'lost', ALL_DONE: 'finished', EXPIRED: 'expiring', DELETE: 'terminating' },
    },
    /** The sandbox's network is lost, and with it the containers, so the whole Pod restarts. */
    lost: {
      entry: [
        { type: 'intent', params: { kind: 'dropSandbox' } },
        assign({ sandboxAttempt: ({ context }) => context.sandboxAttempt + 1 }),
      ],
      on: { STOPPED: 'preparing', DELETE: 'terminating' },
    },
    /** The Pod has Succeeded or Failed. Its sandbox is no longer needed, but containers are retained for their logs. */
    finished: { entry: { type: 'intent', params: { kind: 'retire' } }, on: { DELETE: 'terminating' } },
    expiring: {
      entry: { type: 'intent', params: { kind: 'stopContainers' } },
      on: { STOPPED: 'expired', DELETE: 'terminating' },
    },
    /** The Pod has Failed, whatever its containers last reported. */
    expired: { entry: { type: 'intent', params: { kind: 'retire' } }, on: { DELETE: 'terminating' } },
    terminating: {
      entry: { type: 'intent', params: { kind: 'stopContainers' } },
      on: { STOPPED: 'cleaning' },
    },
    cleaning: {
      entry: { type: 'intent', params: { kind: 'cleanUp' } },
      on: {
        CLEANED: 'gone',
        FAILED: { target: 'cleaningLater', actions: assign({ failures: ({ context }) => context.failures + 1 }) },
      },
    },
    cleaningLater: {
      entry: {
        type: 'intent',
        params: ({ context }) => ({
          kind: 'timer',
          name: 'retry',
          delayMs: backoffMs({ firstMs: RETRY_FIRST_MS, maxMs: RETRY_MAX_MS }, context.failures),
        }),
      },
      on: { 'TIMER.retry': 'cleaning' },
    },
    gone: { entry: { type: 'intent', params: { kind: 'forget' } } },
  } satisfies CheckedStates<typeof podSetup, PodMachineState>,
});

export const podStepper: PlainStateStepper<PodMachineContext, PodMachineEvent, PodIntent> = withPlainState(podMachine);

export interface PodObservation {
  deleting: boolean;
  /** True if the stored phase is Succeeded or Failed. */
  finished: boolean;
  /** True if the node had already begun to terminate the Pod early. */
  expiring?: boolean;
  /** The newest sandbox. */
  sandbox: { state: 'absent' | 'ready' | 'notReady'; attempt: number };
  initialized: boolean;
  anyContainer: boolean;
}

/** Derives a Pod's initial machine state from what is observed. The host performs the entry intent of that state. */
export function derivePodState(seen: PodObservation): StateMachineSnapshot<PodMachineContext> {
  const context: PodMachineContext = { sandboxAttempt: seen.sandbox.attempt, failures: 0 };
  if (seen.deleting) return { value: 'terminating', context };
  if (seen.finished) return { value: 'finished', context };
  if (seen.expiring) return { value: 'expiring', context };
  if (seen.sandbox.state === 'absent') return { value: 'preparing', context };
  if (seen.sandbox.state === 'notReady')
    return { value: 'lost', context: { ...context, sandboxAttempt: seen.sandbox.attempt + 1 } };
  return { value: seen.initialized ? 'running' : 'initializing', context };
}

/** Returns the entry intents of a state, for a machine that starts in that state. */
export function podEntryIntents(state: StateMachineSnapshot<PodMachineContext>): PodIntent[] {
  switch (state.value) {
    case 'preparing':
      return [{ kind: 'prepare', attempt: state.context.sandboxAttempt }];
    case 'initializing':
      return [{ kind: 'startInit' }];
    case 'running':
      return [{ kind: 'startContainers' }];
    case 'lost':
      return [{ kind: 'dropSandbox' }];
    case 'finished':
      return [{ kind: 'retire' }];
    case 'expiring':
    case 'terminating':
      return [{ kind: 'stopContainers' }];
    default:
      return [];
  }
}
