/**
 * Makes sure that a command acts on the cluster that the user means. Without `--data` it takes the
 * cluster of the working directory, while kubectl takes that of KUBECONFIG, and the two may differ.
 */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { findRunClusterDirectory } from '#src/local/default-data.ts';
import { promptForConfirmation } from '../prompt.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { DATA_FLAG, quoteShellWord, UsageError } from '../usage.ts';
import { describeLocalCluster, findLocalClusters, holdsLocalCluster, type ListedCluster } from './cluster-list.ts';
import { listKubectlConfigFiles } from './kubectl-config.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { type KubeconfigCredentials, readKubeconfigCredentials } from './user-kubeconfig.ts';

/** @throws UsageError if no cluster or several have the name. */
export function requireClusterNamed(name: string): ListedCluster {
  const all = findLocalClusters();
  const found = all.filter((one) => one.name === name);
  const [only] = found;
  if (only !== undefined && found.length === 1) return only;
  if (only === undefined) {
    const known =
      all.length === 0 ? 'you have none' : `you have ${[...new Set(all.map((one) => one.name))].join(', ')}`;
    throw new UsageError(`there is no local cluster '${name}'; ${known}`);
  }
  const places = found.map(({ directory }) => directory).join(' and ');
  throw new UsageError(`the clusters in ${places} are all named '${name}'; choose one with --data`);
}

function readCredentials(paths: string[]): KubeconfigCredentials | undefined {
  try {
    return paths.length === 0 ? undefined : readKubeconfigCredentials(...paths);
  } catch {
    return undefined; // Then kubectl uses no cluster either.
  }
}

/**
 * The cluster that kubectl uses. `directory` is set if it is `likely`, or another local cluster of this user. Any other one
 * counts only through KUBECONFIG: `~/.kube/config` usually names the cluster at work, which says nothing about this shell.
 */
export function findClusterOfKubeconfig(
  likely?: string,
): { server: string; directory: string | undefined } | undefined {
  const used = readCredentials(listKubectlConfigFiles());
  if (used === undefined) return undefined;
  // Clusters that do not run at the same time may have the same address, but never the same authority.
  const isUsed = (directory: string): boolean =>
    used.authorityPem !== undefined &&
    readCredentials([clusterFileLayoutOf(directory).kubeconfig])?.authorityPem === used.authorityPem;
  if (likely !== undefined && isUsed(likely)) return { server: used.server, directory: likely };
  const directory = findLocalClusters().find((one) => isUsed(one.directory))?.directory;
  return directory === undefined && !process.env['KUBECONFIG'] ? undefined : { server: used.server, directory };
}

/**
 * Says both clusters if KUBECONFIG names another than the one in `directory`, and then asks on a terminal. Returns
 * whether they differ. `command` is what the user would type for the other one.
 * @throws CLI_CANCELLED.
 */
export async function confirmMeantCluster(directory: string, command: string): Promise<boolean> {
  const used = findClusterOfKubeconfig(directory);
  if (used === undefined || used.directory === directory) return false;
  const other =
    used.directory === undefined
      ? `the cluster at ${used.server}`
      : `${describeLocalCluster(used.directory)}; for that one, run 'kontiki ${command} --data ${quoteShellWord(used.directory)}'`;
  const own = holdsLocalCluster(directory) ? `this command acts on ${describeLocalCluster(directory)}, but ` : '';
  console.error(withUserInvocation(`  ! ${own}kubectl uses ${other}`));
  if (
    own !== '' &&
    process.stdin.isTTY &&
    !(await promptForConfirmation(`go on with ${describeLocalCluster(directory)}?`))
  )
    throw new KontikiError('CLI_CANCELLED', 'nothing was changed', 'never');
  return true;
}

/**
 * Prepares the arguments of a command that stops nodes. With `takesName`, a cluster's name may be given in place of
 * `--data`. With `isAnnounced`, the cluster is printed, since the command's own output does not name it.
 */
export async function withMeantCluster(
  command: string,
  args: string[],
  { takesName = false, isAnnounced = false },
): Promise<string[]> {
  if (args.some((word) => word === '--data' || word.startsWith('--data='))) return args;
  const name = takesName ? args.find((word) => !word.startsWith('-')) : undefined;
  if (name !== undefined) return args.toSpliced(args.indexOf(name), 1, '--data', requireClusterNamed(name).directory);
  const directory = resolve(DATA_FLAG.find());
  // Neither this machine's node nor the cluster of an enclosing `kontiki run` depends on the working directory.
  if ((!holdsLocalCluster(directory) && existsSync(directory)) || findRunClusterDirectory() !== undefined) return args;
  const isSaid = await confirmMeantCluster(directory, [command, ...args.map(quoteShellWord)].join(' '));
  if (isAnnounced && !isSaid && holdsLocalCluster(directory)) console.error(describeLocalCluster(directory));
  return args;
}

/**
 * Prepares the arguments of a command that would take the local cluster of the working directory. If kubectl uses another
 * local cluster, one that only shows things follows it, and any other says both, and asks on a terminal.
 */
export async function withClusterOfKubectl(
  command: string,
  args: string[],
  { follows, needsDirectory }: Record<'follows' | 'needsDirectory', boolean>,
): Promise<string[]> {
  const directory = resolve(DATA_FLAG.find());
  const isChosen =
    args.some((word) => /^--(data|kubeconfig)(=|$)/.test(word)) || findRunClusterDirectory() !== undefined;
  const hasOwn = holdsLocalCluster(directory);
  // Without a cluster here, a command that only sends requests takes KUBECONFIG by itself, with that file's user.
  const mayAdopt = follows && !existsSync(directory) && (needsDirectory || !process.env['KUBECONFIG']);
  const used = isChosen || !(hasOwn || mayAdopt) ? undefined : findClusterOfKubeconfig(directory);
  if (used === undefined || used.directory === directory || (!hasOwn && used.directory === undefined)) return args;
  if (!follows) await confirmMeantCluster(directory, [command, ...args.map(quoteShellWord)].join(' '));
  else if (used.directory === undefined)
    console.error(`${describeLocalCluster(directory)}; kubectl uses the one at ${used.server}`);
  else {
    console.error(`${describeLocalCluster(used.directory)}, which kubectl uses`);
    return ['--data', used.directory, ...args];
  }
  return args;
}
