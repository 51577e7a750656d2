/**
 * Finds the command lines that must run in the nodes' container, because they need the nodes' processes, files or network. All other
 * commands only send requests, and run on this machine through the forwarded ports.
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { NODE_CONTAINER_INFO_FILE } from '../local/layout.ts';
import { DATA_FLAG } from '../usage.ts';

/** The commands that act on the cluster given by --data. */
const OF_CLUSTER = ['down', 'start', 'stop', 'kill-leader', 'status', 'doctor', 'check', 'report'];
/** The commands whose arguments may be data directories of individual nodes. */
const OF_NODES = ['wal', 'recover', 'snapshot'];

/**
 * Returns the data directory of the cluster in whose container the command must run; undefined if the command runs on
 * the host.
 */
export function containerClusterOf(command: string, args: readonly string[]): string | undefined {
  const words = splitFlags(args);
  if (OF_CLUSTER.includes(command)) return [resolve(valueOf(words, '--data') ?? DATA_FLAG.default)].find(hasContainer);
  if (!OF_NODES.includes(command)) return undefined;
  const nodes = words.filter((_word, at) => isDirectoryArgument(command, words, at));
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
  command: string,
  args: readonly string[],
  directory: { outside: string; inside: string },
): string[] {
  const words = splitFlags(args);
  const mapped = words.map((word, at) => {
    const path = resolve(word);
    const isWithin = path === directory.outside || dirname(path) === directory.outside;
    return isWithin && isDirectoryArgument(command, words, at)
      ? directory.inside + path.slice(directory.outside.length)
      : word;
  });
  return OF_CLUSTER.includes(command) && !words.includes('--data') ? ['--data', directory.inside, ...mapped] : mapped;
}

function isDirectoryArgument(command: string, words: readonly string[], at: number): boolean {
  const [before, word = ''] = [words[at - 1], words[at]];
  if (word === '' || word.startsWith('-')) return false;
  if (command === 'recover') return true;
  if (command === 'wal') return at > 0 && before !== '--from' && before !== '--limit';
  return before === (command === 'snapshot' ? '--from' : '--data');
}
