/**
 * The log search query, as it appears in the page's URL and as `GET /telemetry/v1/logs` accepts it (docs/metrics.md).
 */
import { ApiRejectionError, fetchClusterJson } from '../cluster/request.ts';
import { ObservableValue } from '../parts/store.ts';
import { viewHref } from '../route.ts';

const PATH = '/telemetry/v1/logs';
/** The parameters that have the same name in the page's URL and in the route. */
const SAME = ['pod', 'container', 'node', 'labelSelector', 'since', 'until', 'limit'] as const;

/** Whether this node supports log search, and the user may use it in some namespace. */
export const canSearchLogs = new ObservableValue(false);

export async function detectLogSearch(): Promise<void> {
  try {
    // Log search support is probed with a node name that cannot exist, so that no node has to search.
    await fetchClusterJson(`${PATH}?node=-&limit=1`);
    canSearchLogs.set(true);
  } catch (error) {
    if (!(error instanceof ApiRejectionError)) throw error;
    canSearchLogs.set(![401, 403, 404].includes(error.status));
  }
}

export const isFollowingLogs = (query: Readonly<Record<string, string>>): boolean => query['follow'] === 'true';

export function logSearchPath(query: Readonly<Record<string, string>>): string {
  const given: Record<string, string | undefined> = {
    ...Object.fromEntries(SAME.map((name) => [name, query[name]])),
    namespace: query['ns'],
    [query['regexp'] === 'true' ? 'regexp' : 'search']: query['text'],
    // A query that follows the logs has no end time.
    ...(isFollowingLogs(query) ? { follow: 'true', until: undefined } : {}),
  };
  const pairs = Object.entries(given).filter((pair): pair is [string, string] => Boolean(pair[1]));
  return `${PATH}?${new URLSearchParams(pairs).toString()}`;
}

export const podLogsHref = ({ namespace, name }: { namespace: string; name: string }): string =>
  viewHref('logs', { ns: namespace, pod: name });
