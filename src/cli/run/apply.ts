/** Applies the initial manifests of a throw-away cluster. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { ResourceDiscovery } from '#src/lab/story/discovery.ts';
import { serverSideApplyRequest } from '#src/lab/story/manifests.ts';
import type { TestClusterManifest } from './options.ts';
import type { StartedTestCluster } from './started-cluster.ts';

/**
 * The order in which kinds are applied. Namespaces and CRDs come first because other objects need them. Webhooks come
 * last, since the test has not started their servers yet.
 */
const RANKS: Record<string, number> = {
  Namespace: -1,
  CustomResourceDefinition: -1,
  MutatingWebhookConfiguration: 1,
  ValidatingWebhookConfiguration: 1,
};

const rankOf = ({ object }: TestClusterManifest): number => RANKS[object.kind ?? ''] ?? 0;

/** Applies the manifests in dependency order. @throws TEST_CLUSTER_MANIFEST, which names the file and the object. */
export async function applyInitialManifests(
  api: StartedTestCluster['api'],
  manifests: readonly TestClusterManifest[],
): Promise<void> {
  const discovery = new ResourceDiscovery({ remedy: 'check the name, or apply its definition too' });
  for (const { object, origin } of manifests.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    try {
      const resource = await discovery.find(api, object.kind ?? '', object.apiVersion);
      const { code, body } = await api.send(...serverSideApplyRequest(object, resource, 'kontiki-run'));
      if (code >= 300) throw new Error((body as { message?: string }).message);
    } catch (error) {
      const message = `${origin}: ${object.kind}/${object.metadata?.name} cannot be applied: ${errorMessageOf(error)}`;
      throw new KontikiError('TEST_CLUSTER_MANIFEST', message, 'never', error);
    }
  }
}
