/** Keeps the kubeconfig in the user's data directory in sync with the one in the nodes' container. */
import { readFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { isWritten } from '#src/host/cluster-files.ts';
import { credentialsIn, withCredentials } from '#src/host/kubeconfig-file.ts';
import { writeOutput } from '#src/host/output-file.ts';

/**
 * Updates the user's kubeconfig. Only the credentials are replaced, because the user may have chosen a context or a
 * namespace.
 */
export async function updateKubeconfig(file: string, inside: string): Promise<void> {
  if (!isWritten(file)) return await writeOutput(file, inside, { isSecret: true });
  const own = readFileSync(file, 'utf8');
  const credentials = credentialsIn(inside);
  if (credentials !== undefined && !isDeepStrictEqual(credentials, credentialsIn(own)))
    await writeOutput(file, withCredentials(own, credentials), { isSecret: true });
}
