/**
 * The telemetry process's side of `kontiki notify`. Its node says which alerts each receiver should know, and keeps the
 * logs of what was delivered, so that neither a restart of this process nor a new leader repeats a message.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { TelemetryReceiverState } from '#src/telemetry/receiver-state.ts';
import type { TelemetryRpcHandlers } from '#src/telemetry/rpc-channel.ts';
import { type Alert, alertKey } from '#src/telemetry/rules/alerts.ts';
import { isAlertReported, type NotificationLog } from '../due.ts';
import type { AlertMessage } from '../forms.ts';
import { type AlertNotifier, createAlertNotifier, type DirectAlertReceiver } from '../notify.ts';
import { deliverToReceiver } from './deliver.ts';
import type { Delivery, NotificationReceiver } from './receivers.ts';

const REMINDER_MS = 24 * 3_600_000;
/** How long a report waits for the messages in flight. The node waits ten seconds for it. */
const REPORT_MS_MAX = 7000;
const TEST_GROUP_KEY = '{}:{alertname="Test"}';

/** The entries of a `NotificationLog`. */
export type DeliveryLog = [string, NonNullable<ReturnType<NotificationLog['get']>>][];

export interface OutboxUpdate {
  /** `cluster` is the leader's. `server` has what a server says about itself. */
  outbox: 'cluster' | 'server';
  /** The logs replace those of this process when this changes, as it does with each term. */
  generation: number;
  receivers: (Delivery & { log: DeliveryLog })[];
  /** The label `receiver` says whom each is for. */
  alerts: Alert[];
  /** The alerts that fire, but are silenced. They cause no message, and keep their group open. */
  silenced: Alert[];
}

export interface OutboxReport {
  logs: Record<string, DeliveryLog>;
  /** The deliveries that a due message has not reached. */
  unsent: string[];
}

interface Outbox {
  notifier: AlertNotifier;
  receivers: Map<string, DirectAlertReceiver>;
  silenced: readonly Alert[];
}

export interface NotificationOutboxes {
  questions: TelemetryRpcHandlers;
  states(): TelemetryReceiverState[];
  stop(): void;
}

export function createNotificationOutboxes(options: {
  clock: Clock;
  log: Log;
  nodeName: string;
  deliver?: typeof deliverToReceiver;
}): NotificationOutboxes {
  const { clock, nodeName: sender, deliver = deliverToReceiver } = options;
  const outboxes = new Map<string, Outbox>();

  async function update({
    outbox: name,
    generation,
    receivers,
    alerts,
    silenced,
  }: OutboxUpdate): Promise<OutboxReport> {
    const outbox = outboxes.getOrInsertComputed(name, () => ({
      notifier: createAlertNotifier({ ...options, isImmediate: true, isOfCutOffMachine: name === 'server' }),
      receivers: new Map(),
      silenced,
    }));
    outbox.silenced = silenced;
    // Each server has an outbox of its own, whose end must not close the leader's group.
    const groupKey = name === 'cluster' ? '{}:{}' : `{}:{node="${sender}"}`;
    const direct = receivers.map(({ id, receiver, log }): DirectAlertReceiver => {
      const version = JSON.stringify([generation, receiver]);
      const known = outbox.receivers.get(id);
      if (known?.version === version) return known;
      const notified: NotificationLog = new Map(log);
      return {
        name: id,
        version,
        match: { receiver: receiver.name },
        repeatMs: REMINDER_MS,
        notified,
        deliver(message) {
          const hushed = outbox.silenced.filter((alert) => isAlertReported(alert, notified));
          const group = { key: groupKey, firing: [...message.firing, ...hushed] };
          return deliver({ message: newsOf(message, notified), group, sender, receiver });
        },
      };
    });
    outbox.receivers = new Map(direct.map((one) => [one.name, one]));
    outbox.notifier.use(direct, {});
    outbox.notifier.update(alerts);
    // The node stores the report at once. What is sent after it would be sent again by a leader that is elected meanwhile.
    const late = Promise.withResolvers<void>();
    const timer = clock.after(REPORT_MS_MAX, late.resolve);
    await Promise.race([outbox.notifier.settled(), late.promise]);
    timer.cancel();
    const present = new Set(alerts.map(({ labels }) => alertKey(labels)));
    // An alert that a silence hides is absent for a while, and must then not count as new.
    for (const { notified } of direct)
      for (const [key, { reportedMs }] of notified)
        if (!present.has(key) && clock.wallMs() - reportedMs > 32 * REMINDER_MS) notified.delete(key);
    return {
      logs: Object.fromEntries(direct.map((one) => [one.name, [...one.notified]])),
      unsent: outbox.notifier.states().flatMap(({ receiver, waiting }) => (waiting > 0 ? receiver : [])),
    };
  }

  async function sendTest(receiver: NotificationReceiver): Promise<void> {
    const alert = testAlert(clock.wallMs());
    const send = (message: AlertMessage): Promise<void> =>
      deliver({ message, group: { key: TEST_GROUP_KEY, firing: message.firing }, sender, receiver });
    await send({ firing: [alert], resolved: [] });
    // A pager keeps the test open until it is resolved.
    if (receiver.type === 'webhook')
      await send({ firing: [], resolved: [{ ...alert, state: 'resolved', resolvedAtMs: clock.wallMs() }] });
  }

  return {
    questions: {
      'notify.update': (body) => update(body as OutboxUpdate),
      /** Sends a test message or a heartbeat at once. Answers with the reason of a failure, or with null. */
      'notify.test': (receiver) =>
        sendTest(receiver as NotificationReceiver).then(
          () => null,
          (error: unknown) => errorMessageOf(error),
        ),
    },
    states: () => [...outboxes.values()].flatMap(({ notifier }) => notifier.states()),
    stop() {
      for (const { notifier } of outboxes.values()) notifier.stop();
    },
  };
}

/** Leaves out what the receiver knows already. A message without news is the daily reminder, and stays whole. */
function newsOf(message: AlertMessage, notified: NotificationLog): AlertMessage {
  const firing = message.firing.filter(({ labels, activeAtMs }) => {
    const last = notified.get(alertKey(labels));
    return last === undefined || last.isOver === true || last.activeAtMs !== activeAtMs;
  });
  return firing.length + message.resolved.length === 0 ? message : { firing, resolved: message.resolved };
}

const testAlert = (nowMs: number): Alert => ({
  labels: { alertname: 'Test', severity: 'none' },
  annotations: {
    level: 'TEST',
    summary: 'Notifications work',
    description: 'Lasting problems of this cluster are sent here, and so is their end.',
  },
  value: 1,
  state: 'firing',
  activeAtMs: nowMs,
});
