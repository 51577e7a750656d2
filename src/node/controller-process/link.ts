/**
 * The server's side of the controller process: starts it, feeds it the state, proposes its writes, and abandons it when
 * it exits or hangs. Every change that the process makes to the cluster passes through here, so an abandoned process
 * can change nothing.
 */
import { KontikiError } from '#src/base/errors.ts';
import { superviseChild } from '#src/base/supervised-child.ts';
import { writeRelayedLogLine } from '#src/base/log-relay.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Metrics, MetricSeriesDelta } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import type { RelayedProblemMessage } from '#src/base/problem-relay.ts';
import type { Proposer } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import { decodeTransactionBatchItem } from '#src/consensus/store/codec.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { createWorkerStateFeed, type WorkerStateFeed } from '../api-workers/feed.ts';
import type { HelperProcessKeys } from '../api-workers/companion-registry.ts';
import type { ControllerQueries } from '../leader/controller-manager.ts';
import { createProcessRpc, isProcessRpcMessage, type ProcessRpc } from './calls.ts';
import {
  CONTROLLER_REPORT_INTERVAL_MS,
  type ControllerProcessSettings,
  type ControllerProposalResult,
  type ControllerServerMethods,
  type FromControllerProcess,
  type ToControllerProcess,
} from './messages.ts';

const COMMAND = 'controller-process';
/**
 * The delay before restarting a failed controller process; meanwhile the controllers run in the server's thread. Each
 * move of the controllers restarts the node health timers, so the delay is longer than the node grace period plus the
 * default toleration.
 */
export const CONTROLLER_PROCESS_RETRY_MS = 10 * 60_000;
const RETRY_MS_MAX = 60 * 60_000;
/** A process that misses this many reports in a row is considered hung. */
export const CONTROLLER_MISSED_REPORTS_MAX = 20;
/**
 * The same limit for a process that is not ready yet. On a busy machine its low priority makes the start slow, and
 * waiting costs nothing because the controllers still run in the server's thread.
 */
const STARTING_MISSED_REPORTS_MAX = 300;
const VIEW_TIMEOUT_MS = 10_000;
/** The process gets no time to shut down: it has nothing to save, and a hung process must not outlive the server. */
const END_MS = 0;

const FAILED: ProblemKind = {
  part: 'controller-process',
  effect: "Controllers run in the leader's thread, so rollouts delay other requests.",
  remedy:
    'It is tried again after 10 to 60 minutes. Check the free memory of this server, or set controllers.process: never.',
  afterMs: 0,
};

export interface ControllerLinkOptions {
  companions: HelperProcesses;
  clock: Clock;
  log: Log;
  metrics: Metrics;
  store: KeyValueStore;
  reader: StoreReader;
  /** The proposer for the process's writes. It accepts plaintext values. */
  proposer: Proposer;
  services: Omit<ControllerServerMethods, 'propose'>;
  settings: ControllerProcessSettings;
  keys: () => HelperProcessKeys;
}

export interface ControllerProcessLink {
  /**
   * Call this regularly while the process should be running. After a failure it reports the problem and waits until the
   * next restart is due.
   */
  start(): void;
  stop(): void;
  /**
   * The state of the process. 'ready': it can take over the controllers. 'none': there is no process, or it is still
   * loading the state.
   */
  readonly state: 'none' | 'ready' | 'working';
  /** Starts the controllers in a process that is ready. */
  work(term: number, revision: number): void;
  /** Resolves when all proposals of the process so far have an outcome, or have passed their deadline. */
  settled(): Promise<void>;
  /** Returns the views of the controllers in the process; undefined unless the process is running them. */
  views(): ControllerQueries | undefined;
}

/** The state that belongs to one run of the process. */
interface Session {
  state: ControllerProcessLink['state'];
  calls: ProcessRpc<ControllerQueries>;
  feed: WorkerStateFeed | undefined;
  missedReports: number;
  /** The keys last sent to the process, as JSON. */
  keys: string;
  gauges: Map<string, MetricSeriesDelta>;
}

/** Creates the link. `changed` is called when `state` changes on its own, without a method call. */
export function createControllerProcessLink(
  options: ControllerLinkOptions,
  changed: () => void,
): ControllerProcessLink {
  const { companions, clock, metrics, store, reader, settings } = options;
  const log = options.log.scope('duties');
  const proposals = new Set<Promise<unknown>>();
  let session: Session | undefined;
  /** Why the last process exited. It is reported as a problem until the next process is running the controllers. */
  let failure: string | undefined;
  const send = (message: ToControllerProcess): void => kept.send(message);
  const kept = superviseChild({
    companions,
    clock,
    log,
    command: COMMAND,
    what: 'the controller process',
    problem: FAILED,
    needs: { hasBytes: true, isBusy: true, isSecondary: true, endMsMax: END_MS },
    retryMs: CONTROLLER_PROCESS_RETRY_MS,
    retryMsMax: RETRY_MS_MAX,
    first: () => [open()],
    message: (message) => take(message as Exclude<FromControllerProcess, RelayedProblemMessage>),
    ended(why) {
      failure = why;
      close();
      changed();
    },
  });
  const checks = createLoop({ clock, pauseMs: CONTROLLER_REPORT_INTERVAL_MS, run: check });
  const methods: ControllerServerMethods = { ...options.services, propose };

  function open(): ToControllerProcess {
    const keys = options.keys();
    const fault = (): KontikiError =>
      new KontikiError(
        'CONTROLLER_PROCESS',
        `the controller process did not answer in ${VIEW_TIMEOUT_MS / 1000} s`,
        'later',
      );
    const timeout = { ms: VIEW_TIMEOUT_MS, fault };
    const calls = createProcessRpc<ControllerQueries, ControllerServerMethods>({
      clock,
      send,
      methods: () => methods,
      timeout,
    });
    session = {
      state: 'none',
      calls,
      feed: undefined,
      missedReports: 0,
      keys: JSON.stringify(keys),
      gauges: new Map(),
    };
    checks.start();
    return { type: 'begin', settings, keys };
  }

  function close(): void {
    checks.stop();
    session?.feed?.stop();
    session?.calls.end(new KontikiError('CONTROLLER_PROCESS', 'the controller process has ended; try again', 'later'));
    session = undefined;
  }

  function giveUp(why: string): void {
    kept.stop();
    close();
    failure = why;
    log.warn('stopping the controller process; it will be restarted later', {
      reason: why,
      retryInMs: CONTROLLER_PROCESS_RETRY_MS,
    });
    kept.start(CONTROLLER_PROCESS_RETRY_MS);
    changed();
  }

  function check(): void {
    if (session === undefined) return;
    session.missedReports += 1;
    const missedMax = session.state === 'none' ? STARTING_MISSED_REPORTS_MAX : CONTROLLER_MISSED_REPORTS_MAX;
    if (session.missedReports > missedMax)
      return giveUp(`it has not answered for ${(missedMax * CONTROLLER_REPORT_INTERVAL_MS) / 1000} s`);
    const keys = options.keys();
    const text = JSON.stringify(keys);
    if (text !== session.keys) send({ type: 'keys', keys });
    session.keys = text;
  }

  async function propose(item: Uint8Array, deadlineMs: number): Promise<ControllerProposalResult> {
    const proposal = options.proposer.propose(decodeTransactionBatchItem(item).transactions, { deadlineMs });
    proposals.add(proposal);
    try {
      const results = await proposal;
      // The process needs the current counters, because it uses them to plan a write again after a quota rejected it.
      session?.feed?.sendCounters();
      return { results, revision: store.revision, busyMs: clock.busyMs?.() ?? 0 };
    } finally {
      proposals.delete(proposal);
    }
  }

  function take(message: Exclude<FromControllerProcess, RelayedProblemMessage>): void {
    if (session === undefined) return;
    session.missedReports = 0;
    if (isProcessRpcMessage(message)) session.calls.take(message);
    else if (message.type === 'log') writeRelayedLogLine(log, message);
    else if (message.type === 'counted') addCounted(session, message.counted);
    else if (message.type === 'begun')
      session.feed = createWorkerStateFeed({ store, reader, clock, send, outage: () => undefined, failed: giveUp });
    else if (message.type === 'ready') {
      session.state = 'ready';
      changed();
    } else session.feed?.receive(message);
  }

  function addCounted({ gauges }: Session, counted: readonly MetricSeriesDelta[]): void {
    metrics.add(counted.filter(({ type }) => type !== 'gauge'));
    for (const one of counted.filter(({ type }) => type === 'gauge')) {
      const key = `${one.name} ${JSON.stringify(one.labels)}`;
      gauges.set(key, { ...one, value: (gauges.get(key)?.value ?? 0) + one.value });
    }
  }

  // These gauges are collected last, because the stopped controllers of this thread set the same gauges.
  metrics.onCollect(() => {
    if (session?.state !== 'working') return;
    for (const { name, help, labelNames, labels, value } of session.gauges.values())
      metrics.gauge(name, help, labelNames).set(labels, value);
  });

  return {
    start() {
      kept.start();
      if (failure !== undefined) log.problems.failed(FAILED, failure);
    },
    stop() {
      failure = undefined;
      kept.stop();
      close();
    },
    get state() {
      return session?.state ?? 'none';
    },
    work(term, revision) {
      session!.state = 'working';
      failure = undefined;
      log.problems.ended(FAILED);
      send({ type: 'work', term, revision });
    },
    async settled() {
      await Promise.allSettled(proposals);
    },
    views() {
      if (session?.state !== 'working') return undefined;
      const { calls } = session;
      return {
        listActors: calls.method('listActors'),
        lastStates: calls.method('lastStates'),
        viewActor: calls.method('viewActor'),
        explainPlacement: calls.method('explainPlacement'),
        schedulingPolicies: calls.method('schedulingPolicies'),
      };
    },
  };
}
