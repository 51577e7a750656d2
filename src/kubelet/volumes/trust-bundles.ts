/** The file of a `clusterTrustBundle` source in a projected volume. */
import type { ClusterTrustBundle } from '#src/api/objects/access.ts';
import type { ClusterTrustBundleProjection } from '#src/api/objects/volume.ts';
import { CLUSTER_TRUST_BUNDLES } from '#src/api/resources.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { mergeTrustBundles } from '#src/api/trust-bundles.ts';
import { KontikiError } from '#src/base/errors.ts';
import { type Client, found } from '#src/client/client.ts';

/** Returns the selected certificates as PEM; '' if an optional source selects none. @throws KUBELET_VOLUME. */
export async function readTrustBundleFile(client: Client, source: ClusterTrustBundleProjection): Promise<string> {
  const { name, signerName, optional, path } = source;
  // Earlier releases stored this source without validating it.
  if (path === '' || path.startsWith('/') || path.startsWith('..') || path.split('/').includes('..'))
    throw new KontikiError(
      'KUBELET_VOLUME',
      `clusterTrustBundle.path "${path}" must be a path inside the volume`,
      'never',
    );
  const bundles = await selectedBundles(client, source);
  if (bundles.length > 0 || optional === true) return mergeTrustBundles(bundles.map(({ spec }) => spec.trustBundle));
  const message = name
    ? `clustertrustbundle "${name}" not found`
    : `no clustertrustbundle of the signer "${signerName}" matches the labelSelector`;
  throw new KontikiError('KUBELET_VOLUME', message, 'later');
}

async function selectedBundles(
  client: Client,
  { name, signerName, labelSelector }: ClusterTrustBundleProjection,
): Promise<ClusterTrustBundle[]> {
  if (name) {
    const bundle = await found(client.get<ClusterTrustBundle>(CLUSTER_TRUST_BUNDLES, name));
    return bundle === undefined ? [] : [bundle];
  }
  // An absent selector matches nothing, and an empty one everything.
  if (!signerName || labelSelector === undefined) return [];
  const fieldSelector = `spec.signerName=${signerName}`;
  const { items } = await client.list<ClusterTrustBundle>(CLUSTER_TRUST_BUNDLES, { fieldSelector });
  const matcher = labelSelectorMatcher(labelSelector);
  return items.filter(({ metadata }) => matcher.matches(metadata.labels));
}
