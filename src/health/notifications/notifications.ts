/**
 * Tells the receivers of `kontiki notify` about lasting problems. While there is a receiver, the leader surveys the cluster
 * with the judge of health. Every server keeps the receivers at hand, and says by itself when it has lost the majority.
 * Owns: when to survey, the heartbeat, and the stored history. The telemetry process delivers and retries.
 * Read next: findings.ts, incidents.ts (one message for one cause), audience.ts, ../../../telemetry/notify/services/outbox.ts.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import { boundedListCheck, isString, objectShapeCheck } from '#src/base/shape.ts';
import type { TelemetryRequester } from '#src/telemetry/between-nodes.ts';
import type { OutboxReport, OutboxUpdate } from '#src/telemetry/notify/services/outbox.ts';
import {
  DELIVERIES_MAX,
  deliveriesOf,
  type NotificationReceiver,
  type NotificationSettings,
  validateNotificationSettings,
} from '#src/telemetry/notify/services/receivers.ts';
import { alertsForReceiver, type ClusterLabel } from './audience.ts';
import { lostMajorityFinding } from './findings.ts';
import { IncidentTracker, type SurveyResult } from './incidents.ts';
import { isDeliveryLogs, type NotificationHistory, type NotificationStore } from './store.ts';

export const SURVEY_INTERVAL_MS = 20_000;
const FIRST_ROUND_MS = 1000;
const SURVEYS_PER_DELAY = 6;
/** A round that is late, as after a suspend, counts as no longer than this. */
const ELAPSED_MS_MAX = 60_000;
/** Every third round, even if the rounds come a little early. */
const HEARTBEAT_MS = 55_000;
const UPDATE_MS_MAX = 10_000;
/** A delivery has 15 s for each step of its protocol. */
const TEST_MS_MAX = 40_000;
const SILENCE_OF_ALL = { until: '9999-01-01T00:00:00Z' };

const NOT_WATCHING: ProblemKind = {
  part: 'notifications',
  effect: 'Problems may not be sent to the receivers of `kontiki notify`.',
  afterMs: 60_000,
  needsLeader: true,
};
const NO_HEARTBEAT: ExpiringProblemKind = {
  part: 'notifications',
  effect: "The heartbeat's service will report the cluster as down.",
  expiresMs: 3 * HEARTBEAT_MS,
};

const isOutboxReport = objectShapeCheck({ logs: isDeliveryLogs, unsent: boundedListCheck(isString, DELIVERIES_MAX) });

export type Survey = Pick<SurveyResult, 'findings' | 'unknown' | 'standingOf'>;

export interface NotificationWatch {
  start(): void;
  stop(): void;
}

export interface NotificationWatchOptions {
  clock: Clock;
  log: Log;
  nodeName: string;
  store: Pick<NotificationStore, 'settings' | 'history' | 'saveHistory'>;
  ask: TelemetryRequester;
  /** `term` is set while this server leads. `outage` says why it knows no leader. */
  standing: () => { term?: number | undefined; outage?: string | undefined };
  /** Asks the servers that this one reaches. Such a leader reports this server's trouble itself. */
  isLeaderKnownElsewhere: () => Promise<boolean>;
  /** Calls `handle` when this server begins or ends to lead. Returns the function that ends this. */
  onLeadership: (handle: () => void) => () => void;
  /** What messages say unless the settings have a name and a URL. */
  cluster: () => Omit<ClusterLabel, 'isNamed'>;
  survey: () => Promise<Survey>;
}

/** Sends a test message, or a heartbeat. Returns the reason of a failure. @throws those of the telemetry process. */
export async function testReceiver(
  ask: TelemetryRequester,
  receiver: NotificationReceiver,
): Promise<string | undefined> {
  const refusal = await ask('notify.test', receiver, { timeoutMs: TEST_MS_MAX });
  return typeof refusal === 'string' ? refusal.replaceAll(/\p{Cc}+/gu, ' ').slice(0, 500) : undefined;
}

/** The incidents of one outbox, and what each receiver knows of them. */
interface OutboxState {
  generation: number;
  tracker: IncidentTracker;
  logs: NotificationHistory['logs'];
}

/** Returns a function that sends the heartbeats, unless it has done so within the last minute. */
function createHeartbeatSender({ clock, log, ask }: Pick<NotificationWatchOptions, 'clock' | 'log' | 'ask'>) {
  let lastMs = -Infinity;
  return (receivers: readonly NotificationReceiver[]): void => {
    if (clock.monotonicMs() - lastMs < HEARTBEAT_MS) return;
    lastMs = clock.monotonicMs();
    for (const receiver of receivers.filter(({ type }) => type === 'heartbeat'))
      void testReceiver(ask, receiver)
        .catch(errorMessageOf)
        .then((refusal) =>
          refusal === undefined
            ? log.problems.ended(NO_HEARTBEAT, receiver.name)
            : log.problems.failed(NO_HEARTBEAT, `the heartbeat fails: ${refusal}`, receiver.name),
        );
  };
}

function outboxUpdateOf(
  outbox: OutboxUpdate['outbox'],
  { generation, tracker, logs }: OutboxState,
  settings: NotificationSettings,
  options: Pick<NotificationWatchOptions, 'clock' | 'cluster'>,
): OutboxUpdate {
  const receivers = settings.receivers.filter(({ type }) => type !== 'heartbeat');
  const incidents = tracker.incidents();
  const usual = options.cluster();
  const { silences, clusterName, dashboardUrl = usual.dashboard } = settings;
  const cluster = { name: clusterName ?? usual.name, isNamed: clusterName !== undefined, dashboard: dashboardUrl };
  const moment = { silences, nowMs: options.clock.wallMs(), cluster };
  const shares = receivers.map((receiver) => alertsForReceiver(receiver, incidents, moment));
  const logOf = (id: string) => (Object.hasOwn(logs, id) ? logs[id] : undefined);
  return {
    outbox,
    generation,
    // Earlier releases kept one log for all recipients of a mail.
    receivers: receivers
      .flatMap(deliveriesOf)
      .map((one) => ({ ...one, log: logOf(one.id) ?? logOf(one.receiver.name) ?? [] })),
    alerts: shares.flatMap(({ alerts }) => alerts),
    silenced: shares.flatMap(({ silenced }) => silenced),
  };
}

async function saveIfChanged(
  store: NotificationWatchOptions['store'],
  state: OutboxState & { saved: string },
): Promise<void> {
  const history = { incidents: state.tracker.incidents(), pending: state.tracker.pending(), logs: state.logs };
  const text = JSON.stringify(history);
  if (text !== state.saved) await store.saveHistory(history);
  state.saved = text;
}

export function createNotificationWatch(options: NotificationWatchOptions): NotificationWatch {
  const { clock, store, ask } = options;
  const log = options.log.scope('notifications');
  let settings = validateNotificationSettings({});
  const timesOf = (elapsedMs: number) => ({ nowMs: clock.wallMs(), elapsedMs, delayMs: settings.delaySeconds * 1000 });
  const own: OutboxState = { generation: 0, tracker: new IncidentTracker(), logs: {} };
  let leading: (OutboxState & { saved: string }) | undefined;
  let lastMs = clock.monotonicMs();
  const sendHeartbeats = createHeartbeatSender({ clock, log, ask });

  /** Hands the incidents to the telemetry process, and returns the deliveries that a due message has not reached. */
  async function post(
    outbox: OutboxUpdate['outbox'],
    state: OutboxState,
    changes: Partial<NotificationSettings> = {},
  ): Promise<string[]> {
    const update = outboxUpdateOf(outbox, state, { ...settings, ...changes }, options);
    const report = await ask('notify.update', update, { timeoutMs: UPDATE_MS_MAX });
    if (!isOutboxReport(report))
      throw new KontikiError('TELEMETRY_BAD_ANSWER', 'the log of messages is not valid', 'never');
    state.logs = (report as OutboxReport).logs;
    return (report as OutboxReport).unsent;
  }

  /** Returns whether its message waits. A server that is cut off cannot send, and must not say so once it is back. */
  async function watchMajority(elapsedMs: number): Promise<boolean> {
    const isLeaderless = options.standing().outage !== undefined && !(await options.isLeaderKnownElsewhere());
    const outage = isLeaderless ? options.standing().outage : undefined;
    const findings = outage === undefined ? [] : [lostMajorityFinding(options.nodeName, outage)];
    own.tracker.take({ findings, unknown: [], ...timesOf(elapsedMs) });
    if (own.tracker.incidents().length === 0) return false;
    const unsent = await post('server', own, outage === undefined ? { silences: [SILENCE_OF_ALL] } : {});
    return outage !== undefined && unsent.length > 0;
  }

  async function watchCluster(elapsedMs: number): Promise<void> {
    const { term } = options.standing();
    if (term === undefined || settings.receivers.length === 0) {
      if (leading === undefined) return;
      await post('cluster', leading, { receivers: [] });
      // Nobody watches the incidents from now on, so a later receiver must not be told that they still last.
      if (term !== undefined) await store.saveHistory({ incidents: [], logs: {} });
      leading = undefined;
      return;
    }
    if (leading?.generation !== term) {
      const { incidents, pending = [], logs } = await store.history();
      const saved = JSON.stringify({ incidents, pending, logs });
      leading = { generation: term, tracker: new IncidentTracker(incidents, pending), logs, saved };
    }
    const state = leading;
    const survey = await options.survey();
    // A survey without a majority has read an old state.
    if (options.standing().term !== term) return;
    state.tracker.take({ ...survey, ...timesOf(elapsedMs) });
    try {
      const unsent = await post('cluster', state);
      await saveIfChanged(store, state);
      // The heartbeat says that a problem would be told, so it stops when any step towards that fails.
      if (unsent.length === 0 && !survey.unknown.includes('alerts')) sendHeartbeats(settings.receivers);
    } catch (error) {
      // While this node cannot send, its successor should at least know how long the incidents have lasted.
      await saveIfChanged(store, state);
      throw error;
    }
  }

  async function round(): Promise<number | void> {
    const elapsedMs = Math.min(clock.monotonicMs() - lastMs, ELAPSED_MS_MAX);
    lastMs = clock.monotonicMs();
    let isWaiting: boolean;
    try {
      settings = await store.settings({ isLocal: true });
    } finally {
      // Settings that cannot be read are a problem, which the last valid receivers are told.
      isWaiting = await watchMajority(elapsedMs);
      await watchCluster(elapsedMs);
    }
    const pauseMs = isWaiting ? FIRST_ROUND_MS : (settings.delaySeconds * 1000) / SURVEYS_PER_DELAY;
    return pauseMs < SURVEY_INTERVAL_MS ? pauseMs : undefined;
  }

  const loop = createLoop({ clock, log, run: round, pauseMs: SURVEY_INTERVAL_MS, problem: NOT_WATCHING });
  let leave: (() => void) | undefined;
  return {
    start() {
      loop.start();
      // A leader may not last for a whole interval, so it does not wait for its first round.
      leave = options.onLeadership(() => loop.soon(FIRST_ROUND_MS));
    },
    stop() {
      leave?.();
      loop.stop();
    },
  };
}
