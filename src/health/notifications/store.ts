/**
 * Keeps the receivers, and what they have been told, in two Secrets: the first has tokens, and the second log lines. Unlike
 * a new section of the Settings, a Secret needs no definition that an upgraded cluster would lack.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { SECRETS } from '#src/api/resources.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import {
  boundedListCheck,
  boundedMapCheck,
  boundedStringCheck,
  type FieldChecks,
  isString,
  objectShapeCheck,
  optionalCheck,
  type ValueCheck,
} from '#src/base/shape.ts';
import { type Client, found } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE as namespace } from '#src/client/cluster-settings.ts';
import type { DeliveryLog } from '#src/telemetry/notify/services/outbox.ts';
import {
  type NotificationSettings,
  DELIVERIES_MAX,
  validateNotificationSettings,
} from '#src/telemetry/notify/services/receivers.ts';
import { type Incident, INCIDENTS_MAX, type PendingIncident } from './incidents.ts';

const SETTINGS = { name: 'kontiki-notifications', key: 'settings.json' };
const HISTORY = { name: 'kontiki-notifications-sent', key: 'sent.json' };
const WRITE_ATTEMPTS_MAX = 5;

type StoredFile = typeof SETTINGS;

export interface NotificationHistory {
  incidents: Incident[];
  /** Absent in what earlier releases have stored. */
  pending?: PendingIncident[];
  /** By the id of a delivery. */
  logs: Record<string, DeliveryLog>;
}

const isTime = (value: unknown): boolean => Number.isFinite(value);
const isLogEntry = (value: unknown): boolean =>
  Array.isArray(value) &&
  isString(value[0]) &&
  objectShapeCheck({ activeAtMs: isTime, reportedMs: isTime, firstReportedMs: optionalCheck(isTime) })(value[1]);
export const isDeliveryLogs = boundedMapCheck(boundedListCheck(isLogEntry, 10 * INCIDENTS_MAX), DELIVERIES_MAX);
const INCIDENT = {
  keys: boundedListCheck(isString, 100),
  affects: boundedListCheck(objectShapeCheck({ kind: isString, name: isString }), 100),
  text: objectShapeCheck({
    labels: boundedMapCheck(boundedStringCheck(16_384), 256),
    summary: isString,
    cause: isString,
  }),
  beganMs: isTime,
  goneSinceMs: optionalCheck(isTime),
  endedMs: optionalCheck(isTime),
};
const incidentsCheck = (more: FieldChecks): ValueCheck =>
  boundedListCheck(objectShapeCheck({ ...INCIDENT, ...more }), 2 * INCIDENTS_MAX);
const isHistory = objectShapeCheck({
  logs: isDeliveryLogs,
  incidents: incidentsCheck({ firedMs: isTime }),
  pending: optionalCheck(incidentsCheck({ countedSinceMs: isTime })),
});

/** Returns `{}` if there is no such Secret, and undefined if it holds no JSON. */
function valueIn(secret: Secret | undefined, { key }: StoredFile): unknown {
  if (secret === undefined) return {};
  try {
    return JSON.parse(new TextDecoder().decode(Uint8Array.fromBase64(secret.data?.[key] ?? '')));
  } catch {
    return undefined; // The parser's message would quote a token.
  }
}

function settingsIn(secret: Secret | undefined): NotificationSettings {
  try {
    return validateNotificationSettings(valueIn(secret, SETTINGS));
  } catch (error) {
    const place = `${SETTINGS.key} of the Secret ${SETTINGS.name} in ${namespace}`;
    throw new KontikiError('NOTIFY_SETTINGS', `correct or delete ${place}: ${errorMessageOf(error)}`, 'never', error);
  }
}

export class NotificationStore {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  /** With `isLocal`, it reads this node's own state, which needs no leader. @throws NOTIFY_SETTINGS; ApiError. */
  async settings({ isLocal }: { isLocal: boolean }): Promise<NotificationSettings> {
    return settingsIn(await this.#get(SETTINGS, isLocal));
  }

  /** @throws those of `settings` and of `change`. */
  async changeSettings(change: (now: NotificationSettings) => NotificationSettings): Promise<void> {
    await this.#write(SETTINGS, (secret) => validateNotificationSettings(change(settingsIn(secret))));
  }

  /** A history that cannot be read counts as empty: a repeated message is better than none. */
  async history(): Promise<NotificationHistory> {
    const value = valueIn(await this.#get(HISTORY, false), HISTORY);
    return isHistory(value) ? (value as NotificationHistory) : { incidents: [], logs: {} };
  }

  async saveHistory(history: NotificationHistory): Promise<void> {
    await this.#write(HISTORY, () => history);
  }

  #get({ name }: StoredFile, isLocal: boolean): Promise<Secret | undefined> {
    return found(this.#client.get<Secret>(SECRETS, name, { namespace, ...(isLocal && { resourceVersion: '0' }) }));
  }

  async #write(place: StoredFile, next: (secret: Secret | undefined) => object): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      const secret = await this.#get(place, false);
      const data = { [place.key]: new TextEncoder().encode(JSON.stringify(next(secret))).toBase64() };
      const fresh = { apiVersion: 'v1', kind: 'Secret', metadata: { namespace, name: place.name }, data };
      try {
        await (secret
          ? this.#client.update<Secret>(SECRETS, { ...secret, data })
          : this.#client.create(SECRETS, fresh));
        return;
      } catch (error) {
        if (!isApiError(error) || error.status !== 409 || attempt === WRITE_ATTEMPTS_MAX) throw error;
      }
    }
  }
}
