/** Reads the settings of metrics and alerts, with the values of Secrets and the addresses of Services filled in. */
import type { Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE, readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import type { EventSubject } from '#src/client/event-recorder.ts';
import {
  resolveSecretRefs,
  metricsSettingsSecretNames,
  type AlertReceiverSettings,
  type MetricsAndAlertSettings,
} from '../settings-object.ts';
import { type ReadSecretOrConfigMap, UndecryptableObjectError } from './secret-texts.ts';

export interface TelemetrySettingsReaderOptions {
  client: Client;
  readObject: ReadSecretOrConfigMap;
  /** Reads the settings from their text. @throws Error that names the field. */
  readSettings: (text: string) => MetricsAndAlertSettings;
  /** The address of a Service. */
  addressOf: (namespace: string, name: string) => string | undefined;
  /** The ready endpoints of a Service behind one of its ports, as HOST:PORT. */
  endpointsOf: (namespace: string, name: string, port: number) => readonly string[];
  /** Called for an error in the settings. */
  wrong: (object: EventSubject, error: unknown) => void;
}

/**
 * Returns a function that reads the current settings. While they are invalid, it returns the last valid settings, or
 * undefined if there never were any. Without this fallback, samples queued for a remote store would be dropped.
 * @throws ApiError if an object is temporarily unreadable.
 */
export function createTelemetrySettingsReader(
  options: TelemetrySettingsReaderOptions,
): () => Promise<MetricsAndAlertSettings | undefined> {
  const { client, readObject, readSettings } = options;
  let right: MetricsAndAlertSettings | undefined;

  async function filledIn(settings: MetricsAndAlertSettings): Promise<() => MetricsAndAlertSettings> {
    const secrets = new Map<string, ReadonlyMap<string, string> | undefined>();
    for (const name of metricsSettingsSecretNames(settings))
      secrets.set(name, await readObject({ kind: 'Secret', namespace: CLUSTER_SETTINGS_NAMESPACE, name }));
    return () =>
      withAddresses(
        resolveSecretRefs(settings, (name, key) => secrets.get(name)?.get(key)),
        options,
      );
  }

  return async () => {
    const { object, text = '' } = (await readClusterSettingsSection(client, 'telemetry')) ?? {};
    const wrong = (error: unknown): void => {
      if (object !== undefined) options.wrong(object, error);
    };
    // The text may be empty, because the ConfigMap may hold only log settings.
    const settings = text.trim() === '' ? {} : attempt(() => readSettings(text), wrong);
    if (settings === undefined) return right;
    // A temporarily unreadable Secret is not an error in the settings. That error propagates to the caller, which reads
    // everything again.
    const fill = await filledIn(settings).catch((error: unknown) => {
      if (!(error instanceof UndecryptableObjectError)) throw error;
      wrong(error);
      return undefined;
    });
    right = (fill && attempt(fill, wrong)) ?? right;
    return right;
  };
}

function attempt<T>(work: () => T, failed: (error: unknown) => void): T | undefined {
  try {
    return work();
  } catch (error) {
    failed(error);
    return undefined;
  }
}

const SERVICE = /^([^.]+)\.([^.]+)(\.svc(\.cluster\.local)?)?$/;
const PORTS: Readonly<Record<string, number>> = { 'http:': 80, 'https:': 443 };

/**
 * Replaces Service names with their addresses, because the telemetry process uses the host's DNS, which cannot resolve
 * them.
 */
function withAddresses(
  settings: MetricsAndAlertSettings,
  { addressOf, endpointsOf }: Pick<TelemetrySettingsReaderOptions, 'addressOf' | 'endpointsOf'>,
): MetricsAndAlertSettings {
  const resolved = (text: string): string => {
    const url = new URL(text);
    const [, name = '', namespace = ''] = SERVICE.exec(url.hostname) ?? [];
    const address = name === '' ? undefined : addressOf(namespace, name);
    if (address === undefined || address === 'None' || address === '') return text;
    url.hostname = address.includes(':') ? `[${address}]` : address;
    return url.toString();
  };
  /**
   * Expands an Alertmanager Service URL into one URL per replica, because every replica must receive each alert
   * repeatedly. If the Service balanced the notifications between the replicas, all of them would consider the alert
   * resolved.
   */
  const each = (text: string): string[] => {
    const url = new URL(text);
    const [, name = '', namespace = ''] = SERVICE.exec(url.hostname) ?? [];
    const ends = name === '' ? [] : endpointsOf(namespace, name, Number(url.port) || (PORTS[url.protocol] ?? 0));
    return ends.length === 0 ? [resolved(text)] : ends.map((host) => Object.assign(new URL(text), { host }).toString());
  };
  return {
    ...settings,
    ...(settings.remoteWrite && {
      remoteWrite: settings.remoteWrite.map((one) => ({ ...one, url: resolved(one.url) })),
    }),
    ...(settings.alerts && {
      alerts: settings.alerts.flatMap((one): AlertReceiverSettings[] => {
        if ('webhook' in one) return [{ ...one, webhook: resolved(one.webhook) }];
        return 'alertmanager' in one
          ? each(one.alertmanager).map((alertmanager) => ({ ...one, alertmanager }))
          : [{ ...one, server: resolved(one.server) }];
      }),
    }),
  };
}
