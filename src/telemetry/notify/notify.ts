/**
 * Sends alerts to the webhook, mail and Alertmanager receivers that the settings name, and to those of `kontiki notify`.
 * Read next: forms.ts (the payloads).
 */
import { Backoff } from '#src/base/backoff.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { sendMail } from '#src/drivers/egress/mail.ts';
import { telemetryReceiverName, type TelemetryReceiverState } from '#src/telemetry/receiver-state.ts';
import {
  type AlertmanagerReceiverSettings,
  type AlertReceiverSettings,
  type MailReceiverSettings,
  resolvedSettingHeaders,
  resolvedSettingText,
  type WebhookReceiverSettings,
} from '#src/telemetry/settings-object.ts';
import { msUntilPeriodicWorkDue } from '#src/base/stored-time.ts';
import type { Alert } from '../rules/alerts.ts';
import type { SeriesLabels } from '../series/series.ts';
import {
  alertMatchesLabels,
  nextAlertMessage,
  recordInheritedAlerts,
  recordNotifiedAlerts,
  type NotificationLog,
} from './due.ts';
import { type AlertMessage, alertWebhookBody, formatAlertMail, toAlertmanagerAlert } from './forms.ts';
import { postToAlertReceiver, ReceiverRefusal } from './post.ts';

/** How long alerts are batched, so that those that start together are sent together. */
const GATHER_MS = 10_000;
const RETRY_MS = 15_000;
const RETRY_MS_MAX = 10 * 60_000;

const NOT_DELIVERED: ExpiringProblemKind = {
  part: 'alert-delivery',
  effect: 'Alerts do not reach that receiver.',
  expiresMs: 2 * RETRY_MS_MAX,
};
const TIMEOUT_MS = 15_000;
/**
 * The interval at which alerts are resent to an Alertmanager, whether or not rules are evaluated. After four intervals
 * without a resend, the Alertmanager considers an alert resolved.
 */
const RESEND_MS = 60_000;
const GOOD_FOR_INTERVALS = 4;
const ALERTS_A_REQUEST = 256;

/** A receiver that brings its own way of delivery, and the log of what it was told before. */
export interface DirectAlertReceiver {
  name: string;
  /** Differs if anything about the receiver does. */
  version: string;
  match: SeriesLabels;
  repeatMs: number;
  notified: NotificationLog;
  deliver(message: AlertMessage): Promise<void>;
}

type Receiver = AlertReceiverSettings | DirectAlertReceiver;

export interface AlertNotifier {
  use(receivers: readonly Receiver[], externalLabels: SeriesLabels): void;
  /** Accepts all firing and resolved alerts, and notifies the receivers of changes. */
  update(alerts: readonly Alert[]): void;
  /** Resolves when the messages that are in flight have been taken or refused. */
  settled(): Promise<void>;
  /** Returns the state of each receiver. A receiver counts as failing only while there is something to send to it. */
  states(): TelemetryReceiverState[];
  stop(): void;
}

export type SendMail = (receiver: MailReceiverSettings, message: { subject: string; text: string }) => Promise<void>;

interface ReceiverState {
  receiver: Receiver;
  notified: NotificationLog;
  timer: Timer | undefined;
  /** True while a message is in flight. Only one is sent at a time. */
  isSending: boolean;
  readonly backoff: Backoff;
  sentMs: number;
  /** The alerts and states that were last sent to an Alertmanager. */
  news: string;
  sent: number;
  isFailing: boolean;
}

export function createAlertNotifier(options: {
  clock: Clock;
  log: Log;
  sendMail?: SendMail;
  resendMs?: number;
  /** Set if each update already has all that belongs together, so that a message need not wait for more. */
  isImmediate?: boolean;
  /** Set if it sends only while this machine may be cut off. A failure then says nothing of the receiver, and ends with its alerts. */
  isOfCutOffMachine?: boolean;
}): AlertNotifier {
  const { clock, log, sendMail = sendByMail, resendMs = RESEND_MS } = options;
  let posts = new Map<string, ReceiverState>();
  let external: SeriesLabels = {};
  const inFlight = new Set<Promise<void>>();
  let alerts: readonly Alert[] = [];
  const ownOf = ({ receiver }: ReceiverState): Alert[] =>
    alerts.filter((alert) => alertMatchesLabels(receiver.match, alert));
  const dueOf = (post: ReceiverState): AlertMessage | undefined =>
    nextAlertMessage(
      ownOf(post),
      post.notified,
      clock.wallMs(),
      'deliver' in post.receiver ? post.receiver.repeatMs : undefined,
    );

  async function send(post: ReceiverState): Promise<void> {
    post.timer = undefined;
    const { receiver, notified } = post;
    const message = dueOf(post);
    if (message === undefined) return;
    post.isSending = true;
    try {
      await deliver(receiver, message);
      recordNotifiedAlerts(notified, message, clock.wallMs());
      const { firing, resolved } = message;
      post.backoff.reset();
      post.isFailing = false;
      post.sent += firing.length + resolved.length;
      log.problems.ended(NOT_DELIVERED, nameOf(receiver));
      log.info('sent alerts', {
        to: nameOf(receiver),
        firing: message.firing.length,
        resolved: message.resolved.length,
      });
    } catch (error) {
      if (posts.get(keyOf(receiver)) !== post) return;
      if (dueOf(post) === undefined && options.isOfCutOffMachine === true) return forgetFailure(post);
      post.isFailing = true;
      log.problems.failed(NOT_DELIVERED, errorMessageOf(error), nameOf(receiver));
      const askedMs = error instanceof ReceiverRefusal ? (error.retryAfterMs ?? 0) : 0;
      const retryMs = Math.max(post.backoff.fail(), Math.min(askedMs, RETRY_MS_MAX));
      log.warn('failed to send alerts; retrying', {
        to: nameOf(receiver),
        error: errorMessageOf(error),
        retryInMs: retryMs,
      });
      post.timer = clock.after(retryMs, () => void send(post));
    } finally {
      post.isSending = false;
    }
  }

  function forgetFailure(post: ReceiverState): void {
    if (options.isOfCutOffMachine !== true || !post.isFailing) return;
    post.timer?.cancel();
    Object.assign(post, { timer: undefined, isFailing: false });
    post.backoff.reset();
    log.problems.ended(NOT_DELIVERED, nameOf(post.receiver));
  }

  function begin(post: ReceiverState): void {
    if (options.isImmediate !== true) {
      post.timer = clock.after(GATHER_MS, () => void send(post));
      return;
    }
    const sending: Promise<void> = send(post).finally(() => inFlight.delete(sending));
    inFlight.add(sending);
  }

  async function deliver(receiver: Receiver, message: AlertMessage): Promise<void> {
    if ('deliver' in receiver) await receiver.deliver(message);
    if ('mail' in receiver) {
      await sendMail(receiver, formatAlertMail(message, external));
      return;
    }
    if (!('webhook' in receiver)) return;
    const body = JSON.stringify(alertWebhookBody(message, external, 'kontiki'));
    await postJson(receiver.webhook, receiver, body);
  }

  /**
   * Sends all alerts to an Alertmanager, immediately after a change and again every minute. The Alertmanager
   * deduplicates them.
   */
  async function notifyAlertmanager(post: ReceiverState, receiver: AlertmanagerReceiverSettings): Promise<void> {
    post.timer?.cancel();
    post.timer = undefined;
    const nowMs = clock.wallMs();
    const own = ownOf(post);
    if (own.length === 0 || post.isSending) return;
    const news = JSON.stringify(own.map(({ labels, state, activeAtMs }) => [labels, state, activeAtMs]));
    const again = (waitMs: number): void => {
      post.timer?.cancel();
      if (posts.get(keyOf(receiver)) === post)
        post.timer = clock.after(waitMs, () => void notifyAlertmanager(post, receiver));
    };
    const waitMs = msUntilPeriodicWorkDue(post.sentMs, resendMs, nowMs);
    if (waitMs > 0 && news === post.news) {
      again(waitMs);
      return;
    }
    const url = `${receiver.alertmanager.replace(/\/$/, '')}/api/v2/alerts`;
    const all = own.map((alert) =>
      toAlertmanagerAlert(alert, external, { nowMs, goodForMs: GOOD_FOR_INTERVALS * resendMs }),
    );
    post.isSending = true;
    try {
      for (let at = 0; at < all.length; at += ALERTS_A_REQUEST)
        await postJson(url, receiver, JSON.stringify(all.slice(at, at + ALERTS_A_REQUEST)));
      Object.assign(post, { sentMs: nowMs, news, sent: post.sent + all.length, isFailing: false });
      log.problems.ended(NOT_DELIVERED, nameOf(receiver));
      // The alerts may have changed while sending.
      again(0);
    } catch (error) {
      Object.assign(post, { sentMs: 0, isFailing: true });
      log.problems.failed(NOT_DELIVERED, errorMessageOf(error), nameOf(receiver));
      log.warn('failed to notify an Alertmanager', { to: receiver.alertmanager, error: errorMessageOf(error) });
      again(RETRY_MS);
    } finally {
      post.isSending = false;
    }
  }

  return {
    use(receivers, labels) {
      external = labels;
      const next = new Map<string, ReceiverState>();
      for (const receiver of receivers) {
        const fresh: ReceiverState = {
          receiver,
          notified: 'deliver' in receiver ? receiver.notified : new Map(),
          timer: undefined,
          isSending: false,
          backoff: new Backoff({ firstMs: RETRY_MS, maxMs: RETRY_MS_MAX }),
          sentMs: 0,
          news: '',
          sent: 0,
          isFailing: false,
        };
        next.set(keyOf(receiver), posts.get(keyOf(receiver)) ?? fresh);
      }
      for (const [key, post] of posts) {
        if (next.has(key)) continue;
        post.timer?.cancel();
        log.problems.ended(NOT_DELIVERED, nameOf(post.receiver));
      }
      posts = next;
    },
    update(now) {
      alerts = now;
      for (const post of posts.values()) {
        const { receiver, notified } = post;
        if ('alertmanager' in receiver) void notifyAlertmanager(post, receiver);
        else {
          recordInheritedAlerts(notified, ownOf(post), clock.wallMs());
          if (dueOf(post) === undefined) forgetFailure(post);
          else if (!post.isSending && post.timer === undefined) begin(post);
        }
      }
    },
    settled: async () => void (await Promise.all(inFlight)),
    states: () =>
      [...posts.values()].map((post) => {
        const { receiver, sent, isFailing } = post;
        const { firing = [], resolved = [] } = dueOf(post) ?? {};
        const waiting =
          'alertmanager' in receiver ? (isFailing ? ownOf(post).length : 0) : firing.length + resolved.length;
        const url = 'mail' in receiver ? receiver.server : nameOf(receiver);
        return {
          what: 'alerts',
          receiver: 'deliver' in receiver ? receiver.name : telemetryReceiverName(url),
          waiting,
          sent,
          dropped: 0,
          isFailing: isFailing && waiting > 0,
        };
      }),
    stop() {
      for (const post of posts.values()) post.timer?.cancel();
      posts = new Map();
    },
  };
}

const keyOf = (receiver: Receiver): string => JSON.stringify(receiver);

function nameOf(receiver: Receiver): string {
  if ('deliver' in receiver) return receiver.name;
  if ('mail' in receiver) return receiver.mail.join(', ');
  return 'webhook' in receiver ? receiver.webhook : receiver.alertmanager;
}

async function postJson(
  url: string,
  receiver: WebhookReceiverSettings | AlertmanagerReceiverSettings,
  body: string,
): Promise<void> {
  const all = { 'content-type': 'application/json', ...resolvedSettingHeaders(receiver.headers) };
  const { status, said } = await postToAlertReceiver(url, {
    headers: all,
    body,
    timeoutMs: TIMEOUT_MS,
    trust: receiver,
  });
  if (status < 200 || status > 299) throw new Error(`it answered ${status} ${said}`.trim());
}

async function sendByMail(
  { mail, from, server, user, password, ca, serverName }: MailReceiverSettings,
  message: { subject: string; text: string },
): Promise<void> {
  const { hostname, port, protocol } = new URL(server);
  const isSecure = protocol === 'smtps:';
  const startTls = user === undefined ? 'optional' : 'required';
  await sendMail(
    {
      host: hostname.replace(/^\[|\]$/g, ''),
      port: Number(port) || (isSecure ? 465 : 587),
      tls: isSecure ? 'implicit' : startTls,
      trust: { authorityPem: ca && resolvedSettingText(ca), serverName },
      login: user === undefined ? undefined : { user, pass: resolvedSettingText(password) },
      timeoutMs: TIMEOUT_MS,
    },
    { from, to: mail, ...message },
  );
}
