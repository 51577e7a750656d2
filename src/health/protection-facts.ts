/** Reads what the judge of health needs to know about backups, from this node's own state. */
import { isApiError } from '#src/api/api-error.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { BACKUP_STATUS_CONFIG_MAP } from '#src/backups/record.ts';
import { volumeStatesOf } from '#src/backups/volume-status.ts';
import { isRecord } from '#src/base/is-record.ts';
import { type Client, found } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE, readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import { parseYamlBody } from '#src/server/apiserver/body.ts';
import type { DataProtectionFacts } from './why/finding.ts';

const LOCAL = { resourceVersion: '0' };

/** Returns undefined if the objects cannot be read now, or the settings are no YAML. */
export async function readDataProtectionFacts(
  client: Client,
  { isLoopback, nodeCount }: { isLoopback: boolean; nodeCount: number },
): Promise<DataProtectionFacts | undefined> {
  try {
    const { text = '' } = (await readClusterSettingsSection(client, 'backups', LOCAL)) ?? {};
    const settings = text.trim() === '' ? undefined : parseYamlBody(new TextEncoder().encode(text)).value;
    const options = { ...LOCAL, namespace: CLUSTER_SETTINGS_NAMESPACE };
    const status = await found(client.get<ConfigMap>(CONFIG_MAPS, BACKUP_STATUS_CONFIG_MAP, options));
    const states = volumeStatesOf(status?.data ?? {});
    return {
      isThrowAway: isLoopback && !isRecord(settings),
      hasSeveralNodes: nodeCount > 1 && !isLoopback,
      backups: !isRecord(settings) ? 'none' : settings['volumes'] === false ? 'without volumes' : 'all',
      isLastGone: Boolean(status?.data?.['gone']),
      backedUpMs: new Map(
        states.flatMap(({ claim, goodAt }) => (goodAt ? [[claim, Date.parse(goodAt)] as const] : [])),
      ),
    };
  } catch (error) {
    if (isApiError(error)) return undefined;
    throw error;
  }
}
