/**
 * Notifies the receivers of AlertmanagerConfigs. A route's alerts are sent in groups, each with its own notification
 * log.
 * Read next: routing.ts (which receivers), due.ts (when to notify), destinations.ts (how to deliver).
 */
import { Backoff } from '#src/base/backoff.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { TelemetryReceiverState } from '#src/telemetry/receiver-state.ts';
import { alertKey, type Alert } from '../rules/alerts.ts';
import type { SeriesLabels } from '../series/series.ts';
import type { AlertDestination, DeliverNotification } from './destinations.ts';
import { nextAlertMessage, recordInheritedAlerts, recordNotifiedAlerts, type NotificationLog } from './due.ts';
import {
  alertGroupLabels,
  type AlertRoute,
  type AlertRouting,
  matchingAlertRoutes,
  withoutInhibitedAlerts,
} from './routing.ts';
import { isInAlertTimeIntervals } from './times.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { msUntilPeriodicWorkDue } from '#src/base/stored-time.ts';

const TOO_MANY_GROUPS: ExpiringProblemKind = {
  part: 'alert-delivery',
  effect: 'Some alerts are not sent.',
  remedy: 'Group alerts by fewer labels.',
  afterMs: 0,
  expiresMs: 120_000,
};

const RETRY_MS = 15_000;
const RETRY_MS_MAX = 10 * 60_000;

const NOT_DELIVERED: ExpiringProblemKind = {
  part: 'alert-delivery',
  effect: 'Alerts do not reach that receiver.',
  expiresMs: 2 * RETRY_MS_MAX,
};
/** The maximum number of alert groups across all routes. Further groups are not sent. */
const GROUPS_MAX = 5000;

export interface AlertRouter {
  use(routings: readonly AlertRouting[], about: { external: SeriesLabels; externalUrl: string }): void;
  /** Accepts all firing and resolved alerts, and notifies the receivers of changes. */
  update(alerts: readonly Alert[]): void;
  states(): TelemetryReceiverState[];
  stop(): void;
}

/** The alerts that one receiver gets together. */
interface Group {
  routing: AlertRouting;
  route: AlertRoute;
  labels: SeriesLabels;
  to: AlertDestination;
  key: string;
  alerts: readonly Alert[];
  notified: NotificationLog;
  timer: Timer | undefined;
  isSending: boolean;
  readonly backoff: Backoff;
  /** The time of the group's last notification. */
  sentMs: number | undefined;
  isFailing: boolean;
}

/** A cache of serialized routes and receivers, used in group keys. */
const texts = new WeakMap<object, string>();

function textOf(value: AlertRoute | AlertDestination): string {
  const known = texts.get(value) ?? JSON.stringify(value);
  texts.set(value, known);
  return known;
}

export function createAlertRouter(options: {
  clock: Clock;
  log: Log;
  deliver: DeliverNotification;
  hash: (text: string) => string;
}): AlertRouter {
  const { clock, log, deliver, hash } = options;
  let routings: readonly AlertRouting[] = [];
  let about = { external: {} as SeriesLabels, externalUrl: '' };
  let groups = new Map<string, Group>();
  let hasWarned = false;
  /** The number of alerts that each receiver has accepted. */
  const sent = new Map<string, number>();
  const nameOf = ({ routing, route, to }: Group): string => `${routing.name}/${route.receiver} (${to.type})`;

  function find(
    routing: AlertRouting,
    alerts: readonly Alert[],
  ): Map<string, Pick<Group, 'route' | 'labels' | 'to' | 'alerts'>> {
    const found = new Map<string, { route: AlertRoute; labels: SeriesLabels; to: AlertDestination; alerts: Alert[] }>();
    const { namespace } = routing;
    const own = alerts.filter(({ labels }) => namespace === undefined || labels['namespace'] === namespace);
    for (const alert of withoutInhibitedAlerts(own, routing.inhibitions))
      for (const route of matchingAlertRoutes(routing.route, alert.labels)) {
        const labels = alertGroupLabels(route, alert.labels);
        for (const to of routing.receivers[route.receiver] ?? []) {
          const key = [routing.name, textOf(route), alertKey(labels), textOf(to)].join('\n');
          const group = found.get(key);
          if (group === undefined) found.set(key, { route, labels, to, alerts: [alert] });
          else group.alerts.push(alert);
        }
      }
    return found;
  }

  function consider(group: Group): void {
    const { alerts, notified, route, sentMs } = group;
    const nowMs = clock.wallMs();
    recordInheritedAlerts(notified, alerts, nowMs);
    if (
      group.isSending ||
      group.timer !== undefined ||
      nextAlertMessage(alerts, notified, nowMs, route.repeatMs) === undefined
    )
      return;
    const waitMs =
      sentMs === undefined ? route.groupWaitMs : msUntilPeriodicWorkDue(sentMs, route.groupIntervalMs, nowMs);
    group.timer = clock.after(waitMs, () => void send(group));
  }

  const isMuted = ({ routing: { times }, route }: Group, nowMs: number): boolean => {
    const isIn = (name: string): boolean => isInAlertTimeIntervals(times[name] ?? [], nowMs);
    return route.muteTimes.some(isIn) || (route.activeTimes.length > 0 && !route.activeTimes.some(isIn));
  };

  async function send(group: Group): Promise<void> {
    group.timer = undefined;
    const { alerts, notified, route, routing, to, labels } = group;
    const nowMs = clock.wallMs();
    const message = nextAlertMessage(alerts, notified, nowMs, route.repeatMs);
    // Muted alerts are not recorded as notified, so they are sent once the mute interval ends.
    if (message === undefined || isMuted(group, nowMs)) return;
    const shown = to.sendResolved ? message : { ...message, resolved: [] };
    group.isSending = true;
    try {
      if (shown.firing.length + shown.resolved.length > 0)
        await deliver(to, {
          ...about,
          message: shown,
          receiver: route.receiver,
          groupLabels: labels,
          groupKey: hash(JSON.stringify([routing.name, route.matchers, alertKey(labels)])),
        });
      recordNotifiedAlerts(notified, message, clock.wallMs());
      group.backoff.reset();
      Object.assign(group, { sentMs: clock.wallMs(), isFailing: false });
      const name = nameOf(group);
      log.problems.ended(NOT_DELIVERED, name);
      sent.set(name, (sent.get(name) ?? 0) + shown.firing.length + shown.resolved.length);
      log.info('sent alerts', { to: `${routing.name}: ${route.receiver}`, firing: shown.firing.length });
    } catch (error) {
      group.isFailing = true;
      log.problems.failed(NOT_DELIVERED, errorMessageOf(error), nameOf(group));
      const place = { to: `${routing.name}: ${route.receiver}, ${to.type}` };
      const retryMs = group.backoff.fail();
      log.warn('failed to send alerts; retrying', { ...place, error: errorMessageOf(error), retryInMs: retryMs });
      if (groups.get(group.key) === group) group.timer = clock.after(retryMs, () => void send(group));
    } finally {
      group.isSending = false;
    }
  }

  return {
    use(next, given) {
      routings = next;
      about = given;
    },
    update(alerts) {
      const next = new Map<string, Group>();
      for (const routing of routings)
        for (const [key, found] of find(routing, alerts)) {
          if (next.size >= GROUPS_MAX) {
            if (!hasWarned)
              log.warn('some alerts are not sent: there are too many alert groups', { limit: GROUPS_MAX });
            hasWarned = true;
            log.problems.failed(TOO_MANY_GROUPS, `there are more than ${GROUPS_MAX} groups of alerts`);
            break;
          }
          const fresh = {
            key,
            routing,
            notified: new Map(),
            timer: undefined,
            isSending: false,
            backoff: new Backoff({ firstMs: RETRY_MS, maxMs: RETRY_MS_MAX }),
            sentMs: undefined,
            isFailing: false,
          };
          const group: Group = Object.assign(groups.get(key) ?? fresh, { ...found, routing });
          next.set(key, group);
        }
      for (const [key, group] of groups) {
        if (next.has(key)) continue;
        // The group's alerts may be inhibited only temporarily, so its notification log is kept until they no longer
        // exist.
        group.alerts = [];
        const isLeft = alerts.some(({ labels }) => group.notified.has(alertKey(labels)));
        if (isLeft && routings.some(({ name }) => name === group.routing.name)) next.set(key, group);
        else group.timer?.cancel();
      }
      groups = next;
      for (const group of groups.values()) consider(group);
    },
    states: () => {
      const named = Map.groupBy(groups.values(), nameOf);
      for (const name of sent.keys()) if (!named.has(name)) sent.delete(name);
      return Array.from(named, ([receiver, own]) => {
        const waiting = own.reduce((sum, { alerts, notified, route }) => {
          const { firing = [], resolved = [] } =
            nextAlertMessage(alerts, notified, clock.wallMs(), route.repeatMs) ?? {};
          return sum + firing.length + resolved.length;
        }, 0);
        const isFailing = waiting > 0 && own.some((one) => one.isFailing);
        return { what: 'alerts', receiver, waiting, sent: sent.get(receiver) ?? 0, dropped: 0, isFailing };
      });
    },
    stop() {
      for (const { timer } of groups.values()) timer?.cancel();
      groups = new Map();
      routings = [];
    },
  };
}
