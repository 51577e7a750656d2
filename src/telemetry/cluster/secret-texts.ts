/** Reads the values of Secrets and ConfigMaps as text. */
import { isApiError } from '#src/api/api-error.ts';
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS, SECRETS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';

/** Thrown for an encrypted object whose key is lost. The object cannot be read until an administrator intervenes. */
export class UndecryptableObjectError extends Error {}

/**
 * Returns the values of one object by key, or undefined if the object does not exist.
 * @throws ApiError if it is temporarily unreadable; `UndecryptableObjectError`.
 */
export type ReadSecretOrConfigMap = (place: {
  kind: 'Secret' | 'ConfigMap';
  namespace: string;
  name: string;
}) => Promise<ReadonlyMap<string, string> | undefined>;

export function createSecretOrConfigMapReader(client: Client): ReadSecretOrConfigMap {
  return async ({ kind, namespace, name }) => {
    try {
      const ref = kind === 'Secret' ? SECRETS : CONFIG_MAPS;
      const { data = {} } = await client.get<Secret | ConfigMap>(ref, name, { namespace });
      const textOf = (value: string): string =>
        kind === 'Secret' ? new TextDecoder().decode(Uint8Array.fromBase64(value)) : value;
      return new Map(Object.entries(data).map(([key, value]) => [key, textOf(value)]));
    } catch (error) {
      if (isApiError(error, 'NotFound')) return undefined;
      throw isApiError(error, 'InternalError') ? new UndecryptableObjectError(error.message, { cause: error }) : error;
    }
  };
}
