/**
 * Ensures that every namespace has a ServiceAccount named `default`. After kubernetes/pkg/controller/serviceaccount,
 * 1.36.
 */
import type { ServiceAccount } from '#src/api/objects/namespace.ts';
import { SERVICE_ACCOUNTS } from '#src/api/resources.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';

const NAME = 'default';

export function ensureDefaultServiceAccounts(context: ControllerContext): ControlLoop {
  const { informers, client } = context;
  const { namespaces, serviceAccounts } = informers;
  const loop = createKeyedLoop(context, {
    name: 'serviceaccount',
    keys: () => namespaces.list().map(objectCacheKey),
    async handle(namespace, term) {
      const isEnding = namespaces.get(undefined, namespace)?.metadata.deletionTimestamp !== undefined;
      if (isEnding || serviceAccounts.get(namespace, NAME) !== undefined) return;
      const metadata = { name: NAME, namespace };
      const account: ServiceAccount = { apiVersion: 'v1', kind: 'ServiceAccount', metadata };
      await client.create(SERVICE_ACCOUNTS, account, { term, namespace });
    },
    // The ServiceAccount was created meanwhile, or the namespace is being deleted.
    outdated: ['AlreadyExists', 'NotFound', 'Forbidden'],
  });
  namespaces.onChange((type, namespace) => {
    if (type !== 'DELETED') loop.enqueue(objectCacheKey(namespace));
  });
  serviceAccounts.onChange((type, { metadata }) => {
    if (type === 'DELETED' && metadata.name === NAME) loop.enqueue(metadata.namespace ?? '');
  });
  return loop;
}
