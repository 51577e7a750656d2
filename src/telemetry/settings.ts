/** The settings of telemetry, with their defaults, and the Secrets that the settings of logs name. */
import type { Secret } from '#src/api/objects/namespace.ts';
import { SECRETS } from '#src/api/resources.ts';
import { type Client, found } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE, readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import { secretNamesIn } from './settings-object.ts';

/** The settings of telemetry (`telemetry` in docs/settings.md). */
export interface TelemetrySettings {
  /** The disk space for metrics. Logs get the same amount in addition. */
  maxSizeMb: number;
  maxAgeHours: number;
  /** The disk space for object history on servers. 0 disables the history. */
  maxObjectsMb?: number;
}

export const OBJECT_HISTORY_MB_DEFAULT = 64;

/**
 * Reads the log settings and the Secrets that they name. `parse` reads YAML.
 * @throws ApiError if an object is temporarily unreadable.
 */
export async function readLogSettingsWithSecrets(
  client: Client,
  parse: (text: string) => unknown,
): Promise<LogSettingsResponse> {
  const text = (await readClusterSettingsSection(client, 'logs'))?.text ?? '';
  const secrets = await Promise.all(
    secretsNamedIn(text, parse).map(async (name) => {
      const data =
        (await found(client.get<Secret>(SECRETS, name, { namespace: CLUSTER_SETTINGS_NAMESPACE })))?.data ?? {};
      const texts = Object.entries(data).map(([key, value]) => [key, new TextDecoder().decode(bytesOf(value))]);
      return [name, Object.fromEntries(texts) as Record<string, string>] as const;
    }),
  );
  return { text, secrets: Object.fromEntries(secrets) };
}

/** Invalid settings name none. They are reported by the code that uses them. */
function secretsNamedIn(text: string, parse: (text: string) => unknown): string[] {
  try {
    return secretNamesIn(parse(text));
  } catch {
    return [];
  }
}

const bytesOf = (base64: string): Uint8Array => Uint8Array.fromBase64(base64);

/** The response to `logs.settings`: the text of the settings, and the values of the Secrets that they name. */
export interface LogSettingsResponse {
  text: string;
  secrets: Record<string, Record<string, string>>;
}
