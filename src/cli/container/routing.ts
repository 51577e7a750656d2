/** Finds the nodes' container in which a command line must run, and translates its paths for that container. */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { NODE_CONTAINER_INFO_FILE } from '#src/local/layout.ts';
import { findRunClusterDirectory } from '#src/local/default-data.ts';
import { DATA_FLAG } from '../usage.ts';

/** How a command's arguments name the cluster in whose container it runs. */
export type ContainerRouting =
  /** By --data. With `needsNodes`, the user is told if the container is stopped. */
  | { containerOf: 'cluster'; needsNodes: boolean }
  /** By data directories of individual nodes, which are recognized by the word before them, if there is one. */
  | { containerOf: 'node'; isDirectoryAfter: (word: string | undefined) => boolean };

/**
 * Returns the data directory of the cluster in whose container the command must run; undefined if the command runs on
 * the host.
 */
export function containerClusterOf(routing: ContainerRouting, args: readonly string[]): string | undefined {
  const words = splitFlags(args);
  if (routing.containerOf === 'cluster')
    return [resolve(valueOf(words, '--data') ?? findRunClusterDirectory() ?? DATA_FLAG.default)].find(hasContainer);
  const nodes = words.filter((_word, at) => isDirectoryArgument(routing, words, at));
  return nodes.map((path) => dirname(resolve(path))).find(hasContainer);
}

const hasContainer = (directory: string): boolean => existsSync(join(directory, NODE_CONTAINER_INFO_FILE));

/** Writes `--flag=value` as two words, except where the value would then look like a flag. */
const splitFlags = (args: readonly string[]): string[] =>
  args.flatMap((word) => /^(--[\w-]+)=([^-].*)$/s.exec(word)?.slice(1) ?? word);

const valueOf = (words: readonly string[], flag: string): string | undefined =>
  words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined;

/** Rewrites a command's arguments for the container, replacing the paths of the data directory and of its nodes. */
export function rewriteArgsForContainer(
  routing: ContainerRouting,
  args: readonly string[],
  directory: { outside: string; inside: string },
): string[] {
  const words = splitFlags(args);
  const mapped = words.map((word, at) => {
    const path = resolve(word);
    const isWithin = path === directory.outside || dirname(path) === directory.outside;
    return isWithin && isDirectoryArgument(routing, words, at)
      ? directory.inside + path.slice(directory.outside.length)
      : word;
  });
  return routing.containerOf === 'cluster' && !words.includes('--data')
    ? ['--data', directory.inside, ...mapped]
    : mapped;
}

function isDirectoryArgument(routing: ContainerRouting, words: readonly string[], at: number): boolean {
  const [before, word = ''] = [words[at - 1], words[at]];
  if (word === '' || word.startsWith('-')) return false;
  return routing.containerOf === 'cluster' ? before === '--data' : routing.isDirectoryAfter(before);
}
