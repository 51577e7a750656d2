/**
 * Collects the secret values that must not appear in a bug report, in case a log line or an error message quotes them.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Secret } from '#src/api/objects/namespace.ts';
import { SERVICE_ACCOUNT_TOKEN_TYPE } from '#src/api/well-known.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { readClusterTopology, type ClusterFileLayout } from '#src/local/layout.ts';

const KEY_FILES = ['pki.json', 'admin.json', 'birth.json', 'join-token', 'kubeconfig'];
/** Matches keys and tokens in hex or base64, and the lines of PEM blocks. */
const KEY = /[A-Za-z0-9+/=]{32,}/g;
const PAGE = 200;
const PAGES_MAX = 500;
const TIMEOUT_MS = 10_000;

/** Returns the keys and tokens found in the key files of a data directory. */
export function readKeyFileSecrets(directory: string): string[] {
  return KEY_FILES.flatMap((name) => {
    try {
      return readFileSync(join(directory, name), 'utf8').replaceAll('\\n', '\n').match(KEY) ?? [];
    } catch {
      return []; // Not every node has each file.
    }
  });
}

/** Fetches the values of all Secrets, both plain and base64-encoded. @throws those of `requestWithFailover`. */
export async function fetchAllSecretValues(layout: ClusterFileLayout): Promise<string[]> {
  const shape = readClusterTopology(layout);
  const values: string[] = [];
  let next = '';
  for (let page = 0; page < PAGES_MAX; page += 1) {
    const path = `/api/v1/secrets?limit=${PAGE}&continue=${encodeURIComponent(next)}`;
    const list = (await requestWithFailover(layout, shape, {
      method: 'GET',
      path,
      body: undefined,
      timeoutMs: TIMEOUT_MS,
    })) as {
      items: Secret[];
      metadata: { continue?: string };
    };
    for (const { type, data = {} } of list.items)
      for (const [key, value] of Object.entries(data))
        if (type !== SERVICE_ACCOUNT_TOKEN_TYPE || key !== 'namespace')
          values.push(value, Buffer.from(value, 'base64').toString());
    next = list.metadata.continue ?? '';
    if (next === '') return values;
  }
  throw new Error(`the cluster has more than ${PAGE * PAGES_MAX} Secrets`);
}
