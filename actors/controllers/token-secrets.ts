/**
 * Fills Secrets of type kubernetes.io/service-account-token with a token of their ServiceAccount, for clients outside
 * the cluster, and deletes them with that ServiceAccount. The token is bound to the Secret, so deleting the Secret
 * revokes it.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Secret, ServiceAccount } from '#src/api/objects/namespace.ts';
import { SECRETS, SERVICE_ACCOUNTS } from '#src/api/resources.ts';
import { SERVICE_ACCOUNT_NAME_ANNOTATION } from '#src/api/well-known.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';
import { BY_SERVICE_ACCOUNT_INDEX } from './informers.ts';

const ACCOUNT_UID = 'kubernetes.io/service-account.uid';
/** The maximum token lifetime, 136 years, because such tokens do not expire in Kubernetes. */
const TOKEN_SECONDS = 2 ** 32;

export function fillTokenSecrets(context: ControllerContext): ControlLoop {
  const { informers, client, config } = context;
  const handle = async (key: string, term: number): Promise<void> => {
    const [namespace = '', name = ''] = key.split('/');
    const secret = informers.tokenSecrets.get(namespace, name);
    if (secret === undefined || secret.metadata.deletionTimestamp !== undefined) return;
    const account = await accountOf(secret);
    if (account === undefined) {
      const preconditions = { uid: secret.metadata.uid ?? '' };
      await client.delete(SECRETS, name, { namespace, preconditions, term });
    } else await fill(secret, account, term);
  };

  /**
   * Returns a Secret's ServiceAccount; undefined only if a quorum read confirms that it was deleted or replaced by
   * another of the same name.
   */
  const accountOf = async ({ metadata }: Secret): Promise<ServiceAccount | undefined> => {
    const { namespace = '', annotations = {} } = metadata;
    const name = annotations[SERVICE_ACCOUNT_NAME_ANNOTATION] ?? '';
    const uid = annotations[ACCOUNT_UID] ?? '';
    const isMeant = (one: ServiceAccount | undefined): boolean =>
      one !== undefined && (uid === '' || uid === one.metadata.uid);
    const known = informers.serviceAccounts.get(namespace, name);
    if (isMeant(known)) return known;
    try {
      const stored = await client.get<ServiceAccount>(SERVICE_ACCOUNTS, name, { namespace });
      return isMeant(stored) ? stored : undefined;
    } catch (error) {
      if (isApiError(error, 'NotFound')) return undefined;
      throw error;
    }
  };

  const fill = async (secret: Secret, account: ServiceAccount, term: number): Promise<void> => {
    const { namespace = '', name = '', uid = '', annotations = {} } = secret.metadata;
    const { data = {} } = secret;
    const own = { namespace: btoa(namespace), ...(config.rootCa === '' ? {} : { 'ca.crt': btoa(config.rootCa) }) };
    const isWhole =
      Object.entries(own).every(([member, text]) => data[member] === text) && (data['token'] ?? '') !== '';
    if (isWhole && annotations[ACCOUNT_UID] === account.metadata.uid) return;
    const token =
      data['token'] || btoa(await tokenFor({ namespace, name: account.metadata.name ?? '' }, { name, uid }));
    const annotated = { ...annotations, [ACCOUNT_UID]: account.metadata.uid ?? '' };
    const filled = {
      ...secret,
      metadata: { ...secret.metadata, annotations: annotated },
      data: { ...data, ...own, token },
    };
    await client.update<Secret>(SECRETS, filled, { term });
  };

  const tokenFor = async (
    account: { namespace: string; name: string },
    secret: { name: string; uid: string },
  ): Promise<string> => {
    const boundObjectRef = { apiVersion: 'v1', kind: 'Secret', ...secret };
    const { status } = await client.requestToken(account, {
      spec: { expirationSeconds: TOKEN_SECONDS, boundObjectRef },
    });
    return status?.token ?? '';
  };

  const loop = createKeyedLoop(context, {
    name: 'token-secrets',
    keys: () => informers.tokenSecrets.list().map(objectCacheKey),
    handle,
  });
  informers.tokenSecrets.onChange((type, secret) => {
    if (type !== 'DELETED') loop.enqueue(objectCacheKey(secret));
  });
  informers.serviceAccounts.onChange((type, account) => {
    if (type === 'MODIFIED') return;
    for (const secret of informers.tokenSecrets.byIndex(BY_SERVICE_ACCOUNT_INDEX, objectCacheKey(account)))
      loop.enqueue(objectCacheKey(secret));
  });
  return loop;
}
