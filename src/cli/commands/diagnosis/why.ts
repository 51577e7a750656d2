/**
 * `kontiki why pod/web`: traces what an object is waiting for back to the root cause. Any node that responds can answer
 * the query.
 */
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { readChoiceFlag, DATA_FLAG, readFlags, readTextFlag, UsageError, type FlagTable } from '../../usage.ts';
import { resolveUserAndNamespace } from '../../local/user-kubeconfig.ts';

const TIMEOUT_MS = 10_000;

export const WHY_COMMAND_FLAGS = {
  namespace: { type: 'string', short: 'n', value: 'NAMESPACE', meaning: "the object's namespace (default: default)" },
  output: { type: 'string', short: 'o', value: 'json', meaning: 'print JSON' },
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'use this kubeconfig and its permissions' },
  data: DATA_FLAG,
} as const satisfies FlagTable;

export async function whyCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, WHY_COMMAND_FLAGS, 'any');
  const { type, name } = targetOf(flags.positionals);
  const output = readChoiceFlag(flags, 'output', 'text', ['text', 'json']);
  const { user, namespace } = resolveUserAndNamespace(flags);
  const path = `/cluster/v1/why?${new URLSearchParams({ type, name, namespace }).toString()}`;
  const said =
    user === undefined ? await queryCluster(readTextFlag(flags, 'data', '.kontiki'), path) : await user.get(path);
  const explanation = said as CauseChainExplanation;
  console.log(output === 'json' ? JSON.stringify(explanation, null, 2) : formatWhyCommandOutput(explanation));
  return 0;
}

async function queryCluster(directory: string, path: string): Promise<unknown> {
  const layout = clusterFileLayoutOf(directory);
  const request = { method: 'GET', path, body: undefined, timeoutMs: TIMEOUT_MS };
  return await requestWithFailover(layout, readClusterTopology(layout), request);
}

/** Reads `pod/web` or `pod web`, as kubectl does. */
function targetOf(words: readonly string[]): { type: string; name: string } {
  const [type = '', name = '', ...more] = words.flatMap((word) => word.split('/'));
  if (type !== '' && name !== '' && more.length === 0) return { type, name };
  throw new UsageError(`'${words.join(' ')}' must be one object, TYPE/NAME: pod/web, deployment/web`);
}
