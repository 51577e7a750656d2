/** Chooses the cluster for a command that only sends requests: the one on this machine, or else that of KUBECONFIG. */
import { accessSync, constants, existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { AGENT_STATUS_FILE } from '#src/host/last-addresses.ts';
import { DATA_FLAG, type ParsedFlags, readTextFlag } from '../usage.ts';
import { type ClusterFileLayout, clusterFileLayoutOf } from '#src/local/layout.ts';
import { readKubeconfigCredentials } from './user-kubeconfig.ts';

/**
 * Returns the files in KUBECONFIG if a command is to use them. A cluster on this machine comes first, so that a variable
 * left in a shell never turns a restore toward another cluster.
 */
export function fallbackKubeconfigPaths(flags: ParsedFlags): string[] | undefined {
  const paths = (process.env['KUBECONFIG'] ?? '').split(delimiter).filter((path) => existsSync(path));
  if (flags.values['data'] !== undefined || paths.length === 0) return undefined;
  const { directory, kubeconfig } = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  return isReadable(kubeconfig) || isReadable(join(directory, AGENT_STATUS_FILE)) ? undefined : paths;
}

/** @throws CLI_NO_KUBECONFIG. */
export function chooseCluster(flags: ParsedFlags): ClusterFileLayout {
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const paths = fallbackKubeconfigPaths(flags);
  return paths === undefined ? layout : { ...layout, remote: readKubeconfigCredentials(...paths) };
}

function isReadable(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}
