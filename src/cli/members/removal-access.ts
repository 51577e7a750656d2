/**
 * Keeps a command able to reach the cluster while it removes the node whose kubeconfig it uses. The removal withdraws
 * that kubeconfig, but the command may have to repeat its request at another node, or go on afterwards.
 */
import { X509Certificate } from 'node:crypto';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ClientCertificateView } from '#src/cluster/access.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import type { KubeconfigAdminCredentials } from '#src/host/kubeconfig-file.ts';
import { readAdminCredentials, requestWithFailover } from '#src/local/admin.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { waitFor } from '#src/local/processes.ts';

export const ACCESS_PATH = '/cluster/v1/access';
const TIMEOUT_MS = 15_000;
/** The lifetime of the temporary certificate, which covers stopping a node with all its Pods. */
const TEMPORARY_SECONDS = 900;
const REPLACEMENT_DEADLINE_MS = 30_000;

/** Sends a request as the administrator, with the credentials that the kubeconfig has now. */
export const requestAsAdministrator = async <T>(
  layout: ClusterFileLayout,
  method: string,
  path: string,
  body: unknown = {},
): Promise<T> =>
  (await requestWithFailover(layout, readClusterTopology(layout), { method, path, body, timeoutMs: TIMEOUT_MS })) as T;

export async function listValidKubeconfigs(layout: ClusterFileLayout): Promise<ClientCertificateView[]> {
  const { access } = await requestAsAdministrator<{ access: ClientCertificateView[] }>(layout, 'GET', ACCESS_PATH);
  return access.filter(({ withdrawnMs, expiresMs = Infinity }) => withdrawnMs === undefined && expiresMs > Date.now());
}

/** Whether the command's own kubeconfig has this id. */
export function isOwnKubeconfig(layout: ClusterFileLayout, id: string): boolean {
  const { fingerprint256 } = new X509Certificate(readAdminCredentials(layout).certificatePem);
  return fingerprint256.replaceAll(':', '').toLowerCase().startsWith(id);
}

/**
 * Runs `work`, which removes `node`, with credentials that outlast that removal. If the command's own do not, they are
 * those of a temporary certificate, which is never written to a disk.
 */
export async function withAccessOutlasting<T>(
  layout: ClusterFileLayout,
  node: string,
  work: (access: ClusterFileLayout) => Promise<T>,
): Promise<T> {
  // Without a leader this fails, and so will the removal, which explains why.
  const temporary = await createTemporaryAccess(layout, node).catch(() => undefined);
  if (temporary === undefined) return await work(layout);
  const { id, replaces, authorityPem, certificatePem, privateKeyPem } = temporary;
  const access = { ...layout, credentials: { authorityPem, certificatePem, privateKeyPem } };
  try {
    const result = await work(access);
    if (readClusterTopology(layout).partial !== true) await untilSharedKubeconfigIsReplaced(layout, replaces);
    return result;
  } finally {
    // If this fails, the certificate expires by itself.
    await requestAsAdministrator(access, 'DELETE', `${ACCESS_PATH}/${id}`).catch(() => undefined);
  }
}

/** Returns undefined if the command's kubeconfig is not one of that node. */
async function createTemporaryAccess(
  layout: ClusterFileLayout,
  node: string,
): Promise<(KubeconfigAdminCredentials & { id: string; replaces: string }) | undefined> {
  const own = (await listValidKubeconfigs(layout)).find(({ id }) => isOwnKubeconfig(layout, id));
  if (own?.node !== node) return undefined;
  const body = { name: `removal-of-${node}`.slice(0, 63).replace(/-+$/, ''), lifeSeconds: TEMPORARY_SECONDS };
  const made = await requestAsAdministrator<KubeconfigAdminCredentials & { id: string }>(
    layout,
    'POST',
    ACCESS_PATH,
    body,
  );
  return { ...made, replaces: own.id };
}

/** A local cluster's kubeconfig is a copy of one node's. Another node replaces it once it is withdrawn. */
async function untilSharedKubeconfigIsReplaced(layout: ClusterFileLayout, id: string): Promise<void> {
  const isReplaced = (): boolean => pathExistsOrThrow(layout.kubeconfig) && !isOwnKubeconfig(layout, id);
  await waitFor(`a new ${layout.kubeconfig}`, REPLACEMENT_DEADLINE_MS, () =>
    Promise.resolve(isReplaced() ? true : undefined),
  ).catch((error: unknown) => console.error(`${errorMessageOf(error)}; copy that of a remaining node there`));
}
