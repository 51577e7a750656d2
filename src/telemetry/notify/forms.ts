/**
 * Formats alerts for other programs and for users.
 * Sources: Alertmanager 0.34, api/v2 and notify/webhook.
 */
import { createHash } from 'node:crypto';
import { alertKey, type Alert } from '../rules/alerts.ts';
import type { SeriesLabels } from '../series/series.ts';

export interface AlertMessage {
  firing: Alert[];
  resolved: Alert[];
}

/** The alerts of one group, and what they have in common. */
export interface AlertNotification {
  message: AlertMessage;
  external: SeriesLabels;
  externalUrl: string;
  receiver: string;
  groupLabels: SeriesLabels;
  /** Identifies the group to receivers. It is the same in the firing and the resolved notification. */
  groupKey: string;
}

const NEVER = '0001-01-01T00:00:00Z';
const timeOf = (ms: number | undefined): string => (ms === undefined ? NEVER : new Date(ms).toISOString());

const fingerprint = (labels: SeriesLabels): string =>
  createHash('sha256').update(alertKey(labels)).digest('hex').slice(0, 16);

/** Formats an alert for POST /api/v2/alerts. Unless it is sent again, it counts as resolved after `goodForMs`. */
export const toAlertmanagerAlert = (
  alert: Alert,
  external: SeriesLabels,
  { nowMs, goodForMs }: { nowMs: number; goodForMs: number },
): object => ({
  labels: { ...external, ...alert.labels },
  annotations: alert.annotations,
  startsAt: timeOf(alert.firedAtMs ?? alert.activeAtMs),
  endsAt: timeOf(alert.state === 'resolved' ? alert.resolvedAtMs : nowMs + goodForMs),
  ...(alert.sourceUrl && { generatorURL: alert.sourceUrl }),
});

/** Writes the body that Alertmanager sends to webhooks, version 4. */
export function alertWebhookBody({ firing, resolved }: AlertMessage, external: SeriesLabels, receiver: string): object {
  const alerts = [...firing, ...resolved].map((alert) => ({
    status: alert.state,
    labels: { ...external, ...alert.labels },
    annotations: alert.annotations,
    startsAt: timeOf(alert.firedAtMs ?? alert.activeAtMs),
    endsAt: timeOf(alert.resolvedAtMs),
    generatorURL: alert.sourceUrl ?? '',
    fingerprint: fingerprint({ ...external, ...alert.labels }),
  }));
  return {
    version: '4',
    groupKey: '{}:{}',
    truncatedAlerts: 0,
    receiver,
    externalURL: '',
    status: firing.length > 0 ? 'firing' : 'resolved',
    groupLabels: {},
    alerts,
    commonLabels: commonAlertLabels(alerts.map(({ labels }) => labels)),
    commonAnnotations: commonAlertLabels(alerts.map(({ annotations }) => annotations)),
  };
}

export function commonAlertLabels([first = {}, ...others]: readonly SeriesLabels[]): SeriesLabels {
  return Object.fromEntries(
    Object.entries(first).filter(([name, value]) => others.every((one) => one[name] === value)),
  );
}

export function formatAlertMail(
  { firing, resolved }: AlertMessage,
  external: SeriesLabels,
): { subject: string; text: string } {
  const where = external['cluster'] === undefined ? '' : ` in ${external['cluster']}`;
  const names = [...new Set((firing.length > 0 ? firing : resolved).map(({ labels }) => labels['alertname'] ?? ''))];
  const shown = names.slice(0, 3).join(', ') + (names.length > 3 ? ', …' : '');
  const state = firing.length > 0 ? `${firing.length} firing` : 'resolved';
  const part = (title: string, alerts: readonly Alert[]): string[] =>
    alerts.length === 0 ? [] : [`${title}:`, '', ...alerts.map((alert) => paragraph(alert))];
  return {
    // A line break in the subject would start another mail header.
    subject: `[${state}${where}] ${shown}`.replaceAll(/[\r\n]+/g, ' ').slice(0, 200),
    text: [...part('Firing', firing), ...part('Resolved', resolved)].join('\n'),
  };
}

function paragraph({ labels, annotations, firedAtMs, activeAtMs }: Alert): string {
  const { alertname = '', ...others } = labels;
  const { summary, description, message, ...more } = annotations;
  const lines = [
    `${alertname}, since ${timeOf(firedAtMs ?? activeAtMs)}`,
    ...[summary, description ?? message].flatMap((text) => (text === undefined ? [] : `  ${text}`)),
    `  ${Object.entries(others)
      .map(([name, value]) => `${name}=${value}`)
      .join(' ')}`,
    ...Object.entries(more).map(([name, value]) => `  ${name}: ${value}`),
  ];
  return `${lines.join('\n')}\n`;
}
