/**
 * The ConfigMap kube-system/extension-apiserver-authentication. Aggregated API servers and metrics adapters use it to
 * authenticate this server's clients, and to trust the user names that this server forwards. Source: Kubernetes 1.36
 * pkg/controlplane/controller/clusterauthenticationtrust.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';
import { utf8 } from '../bytes.ts';

const PLACE = { namespace: 'kube-system', name: 'extension-apiserver-authentication' };

export interface AuthenticationConfigMapData {
  /**
   * The CA of client certificates; `frontProxy` is the CA of the certificate that the API server presents to aggregated
   * servers.
   */
  client: string;
  frontProxy: string;
  /** The names in the front-proxy certificate. */
  frontProxyNames: readonly string[];
  /** The SHA-256 hashes, in hex, of CAs that the cluster no longer trusts. */
  ended?: readonly string[];
}

function dataOf({ client, frontProxy, frontProxyNames }: AuthenticationConfigMapData): Record<string, string> {
  return {
    'client-ca-file': client,
    'requestheader-allowed-names': JSON.stringify(frontProxyNames),
    'requestheader-client-ca-file': frontProxy,
    'requestheader-extra-headers-prefix': '["X-Remote-Extra-"]',
    'requestheader-group-headers': '["X-Remote-Group"]',
    'requestheader-uid-headers': '["X-Remote-Uid"]',
    'requestheader-username-headers': '["X-Remote-User"]',
  };
}

/** Merges our data into the ConfigMap's, keeping the CAs and other data that others have added. */
function merged(
  before: Record<string, string>,
  own: Record<string, string>,
  ended: readonly string[] = [],
): Record<string, string> {
  const next = { ...before };
  for (const [key, value] of Object.entries(own)) {
    if (!key.endsWith('-ca-file')) {
      next[key] = value;
      continue;
    }
    let held = before[key] ?? '';
    for (const pem of splitPemBlocks(held))
      if (ended.includes(toHex(sha256(utf8(`${pem.trim()}\n`))))) held = held.replace(pem, '');
    const parts = splitPemBlocks(value);
    for (const pem of parts.length === 0 ? [value] : parts)
      if (!held.includes(pem.trim())) held = held.trim() === '' ? pem : `${held.trimEnd()}\n${pem}`;
    next[key] = held;
  }
  return next;
}

export async function publishAuthenticationConfigMap(
  client: Client,
  trust: AuthenticationConfigMapData,
  options: WriteOptions = {},
): Promise<void> {
  const own = dataOf(trust);
  let stored: ConfigMap;
  try {
    stored = await client.get<ConfigMap>(CONFIG_MAPS, PLACE.name, { namespace: PLACE.namespace });
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
    await client.create<ConfigMap>(
      CONFIG_MAPS,
      { apiVersion: 'v1', kind: 'ConfigMap', metadata: PLACE, data: own },
      options,
    );
    return;
  }
  const { data = {} } = stored;
  const next = merged(data, own, trust.ended);
  if (Object.entries(next).some(([key, value]) => data[key] !== value))
    await client.update(CONFIG_MAPS, { ...stored, data: next }, options);
}
