/** Keeps the kubeconfig in the user's data directory in sync with the kubeconfig in the nodes' container. */
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import { parseKubeconfigAdmin, withKubeconfigCredentials } from '#src/host/kubeconfig-file.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { formatLocalKubeconfig } from '../local/cluster-naming.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';

/**
 * Updates the user's kubeconfig. Only the credentials are replaced, because the user may have chosen a context or a
 * namespace.
 */
export async function updateKubeconfigCredentials(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  inside: string,
): Promise<void> {
  const { clusterName } = shape;
  const credentials = parseKubeconfigAdmin(inside, clusterName);
  if (credentials === undefined) return;
  const write = (text: string): Promise<void> => writeOutputFile(layout.kubeconfig, text, { isSecret: true });
  if (!isNonEmptyFile(layout.kubeconfig)) return await write(formatLocalKubeconfig(layout, shape, credentials));
  const own = readFileSync(layout.kubeconfig, 'utf8');
  if (!isDeepStrictEqual(credentials, parseKubeconfigAdmin(own, clusterName)))
    await write(withKubeconfigCredentials(own, credentials, clusterName));
}
