/** Keeps the kubeconfig in the user's data directory in sync with the kubeconfig in the nodes' container. */
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import { parseKubeconfigAdmin, withKubeconfigCredentials } from '#src/host/kubeconfig-file.ts';
import { writeOutputFile } from '#src/host/output-file.ts';

/**
 * Updates the user's kubeconfig. Only the credentials are replaced, because the user may have chosen a context or a
 * namespace.
 */
export async function updateKubeconfigCredentials(file: string, inside: string): Promise<void> {
  if (!isNonEmptyFile(file)) return await writeOutputFile(file, inside, { isSecret: true });
  const own = readFileSync(file, 'utf8');
  const credentials = parseKubeconfigAdmin(inside);
  if (credentials !== undefined && !isDeepStrictEqual(credentials, parseKubeconfigAdmin(own)))
    await writeOutputFile(file, withKubeconfigCredentials(own, credentials), { isSecret: true });
}
