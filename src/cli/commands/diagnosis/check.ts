/** `kontiki check`: tests the cluster with real Pods on every node, and prints a table of results by node and test. */
import { constants } from 'node:os';
import { openAdminApiClient } from '../../check/api.ts';
import { checkCluster } from '../../check/check.ts';
import { formatCheckReport } from '../../check/results.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { DATA_FLAG, readIntegerFlag, JSON_FLAG, readFlags, readTextFlag, type FlagTable } from '../../usage.ts';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
/** The offset that is added to a signal's number to form the exit code of a process killed by that signal. */
const SIGNALLED = 128;
const FIRST_TIMEOUT_MS = 10_000;

export const CLUSTER_CHECK_FLAGS = {
  data: DATA_FLAG,
  json: JSON_FLAG,
  timeout: {
    type: 'string',
    value: 'SECONDS',
    default: '25',
    meaning: 'time limit for each test',
  },
} as const satisfies FlagTable;

export async function clusterCheckCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, CLUSTER_CHECK_FLAGS);
  const timeoutSeconds = readIntegerFlag(flags, 'timeout', 0, { min: 1, max: 3600 });
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const shape = readClusterTopology(layout);
  // This first request fails with a helpful message if no node responds or there is no leader.
  await requestWithFailover(layout, shape, {
    method: 'GET',
    path: '/api/v1/namespaces/default',
    body: undefined,
    timeoutMs: FIRST_TIMEOUT_MS,
  });
  const api = await openAdminApiClient(layout, shape);

  const interruption = new AbortController();
  let exitCode: number | undefined;
  // Repeated signals are ignored: users press Ctrl-C again, and npm forwards a signal that the terminal has already
  // sent.
  const interrupt = (signal: NodeJS.Signals): void => {
    if (exitCode === undefined && signal !== 'SIGHUP')
      console.error('kontiki check: interrupted; removing its objects');
    exitCode ??= SIGNALLED + constants.signals[signal];
    interruption.abort();
  };
  for (const signal of SIGNALS) process.on(signal, interrupt);
  try {
    const report = await checkCluster(api, { timeoutSeconds, signal: interruption.signal });
    if (exitCode !== undefined)
      for (const one of report.leftovers) console.error(withUserInvocation(`left behind: ${one}`));
    else
      console.log(
        flags.values['json'] === true ? JSON.stringify(report, null, 2) : withUserInvocation(formatCheckReport(report)),
      );
    return exitCode ?? (report.ok ? 0 : 1);
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupt);
  }
}
