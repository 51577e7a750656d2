/**
 * /cluster/v1/secrets, for administrators: the encryption status of stored Secrets, and commands to change it.
 * - GET secrets: an `EncryptionReport`
 * - POST secrets: an `EncryptionCommand`; a resource is named as for kubectl
 * - GET secrets/key: the key that decrypts backups
 */
import { KontikiError } from '#src/base/errors.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { EncryptionCommand } from '#src/server/registry/encryption/orders.ts';
import type { EncryptionAtRest } from '#src/server/registry/encryption/encryption.ts';
import { defineClusterRoute, readJsonRequestBody } from './cluster-route.ts';

const ACTIONS = ['rotate', 'purge', 'on', 'off', 'include', 'exclude', 'remove'];

export function createSecretsRoutes(options: {
  sealing: Pick<EncryptionAtRest, 'admin'>;
  kinds: Registry['kinds'];
  clusterId: string;
  /** Returns the key that decrypts a backup taken now, in hex. */
  clusterKey: () => string;
}): NodeHttpRoute[] {
  const { sealing, kinds, clusterId, clusterKey } = options;
  return [
    defineClusterRoute('GET secrets', 'administrator', () => sealing.admin.report()),
    defineClusterRoute('GET secrets/key', 'administrator', () => ({ clusterId, clusterKey: clusterKey() })),
    defineClusterRoute('POST secrets', 'administrator', async ({ request }) => ({
      message: await sealing.admin.submit(orderOf(await readJsonRequestBody(request), kinds)),
    })),
  ];
}

/** Parses an encryption command. @throws CLUSTER_REQUEST. */
function orderOf(body: unknown, kinds: Registry['kinds']): EncryptionCommand {
  const { action, name = '' } = (body ?? {}) as { action?: unknown; name?: unknown };
  if (typeof action !== 'string' || !ACTIONS.includes(action) || typeof name !== 'string')
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `action must be one of ${ACTIONS.join(', ')}, and name must be a string`,
      'never',
    );
  if (action === 'remove') return { action, object: name };
  if (action !== 'include' && action !== 'exclude') return { action } as EncryptionCommand;
  const wanted = name.toLowerCase();
  const kind = kinds
    .all()
    .find(({ resource, group, shortNames, singular }) =>
      [resource, `${resource}.${group}`, singular, ...shortNames].includes(wanted),
    );
  if (kind === undefined) {
    const message = `'${name.slice(0, 100)}' is not a resource of this cluster; name it as for kubectl: secrets, configmaps, widgets.example.com`;
    throw new KontikiError('CLUSTER_REQUEST', message, 'never');
  }
  return { action, resource: kind.storagePrefix.slice(0, -1) };
}
