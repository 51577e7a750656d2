/** Decides when receivers are told of alerts, and of which ones. Pure. */
import { type Alert, alertKey } from '../rules/alerts.ts';
import type { Labels } from '../series/series.ts';
import type { Message } from './forms.ts';

/** The time after which a receiver is told again of alerts that still fire. */
export const REPEAT_MS = 4 * 3_600_000;

/** The alerts of which one receiver was told last, by the key of the alert. */
export type TellTale = Map<string, { activeAtMs: number; toldMs: number; /** Its end was told, too. */ isOver?: true }>;

export const isFor = (match: Labels | undefined, { labels }: Alert): boolean =>
  Object.entries(match ?? {}).every(([name, value]) => labels[name] === value);

/** Makes the next message; undefined when there is no news. `told` is not changed, since only a message that has arrived counts. */
export function messageFor(
  alerts: readonly Alert[],
  told: TellTale,
  nowMs: number,
  repeatMs = REPEAT_MS,
): Message | undefined {
  const firing = alerts.filter(({ state }) => state === 'firing');
  const resolved = alerts.filter((alert) => alert.state === 'resolved' && isTold(alert, told));
  const isNews = firing.some((alert) => {
    const last = told.get(alertKey(alert.labels));
    return !isTold(alert, told) || last?.activeAtMs !== alert.activeAtMs || nowMs - last.toldMs >= repeatMs;
  });
  return isNews || resolved.length > 0 ? { firing, resolved } : undefined;
}

function isTold({ labels }: Alert, told: TellTale): boolean {
  const last = told.get(alertKey(labels));
  return last !== undefined && last.isOver !== true;
}

export function noteTold(told: TellTale, { firing, resolved }: Message, nowMs: number): void {
  for (const { labels, activeAtMs } of resolved)
    told.set(alertKey(labels), { activeAtMs, toldMs: nowMs, isOver: true });
  for (const { labels, activeAtMs } of firing) told.set(alertKey(labels), { activeAtMs, toldMs: nowMs });
}

/** Notes the alerts of which the evaluator before this one has told the receiver. */
export function noteEarlier(told: TellTale, alerts: readonly Alert[], nowMs: number): void {
  const present = new Set(alerts.map(({ labels }) => alertKey(labels)));
  for (const [key, { isOver }] of told) if (isOver === true && !present.has(key)) told.delete(key);
  for (const { labels, activeAtMs, wasFiring } of alerts)
    if (wasFiring === true && !told.has(alertKey(labels))) told.set(alertKey(labels), { activeAtMs, toldMs: nowMs });
}
