/**
 * The subresources of `nodes` that a user must be allowed to access for a path of a kubelet. Pure. Source: Kubernetes 1.36
 * pkg/kubelet/server/auth.go.
 */

/** The finer ones may be given alone (KEP-2862); `proxy` has all of them in it. */
const FINE: [string, string[]][] = [
  ['/pods', ['pods', 'proxy']],
  ['/runningpods', ['pods', 'proxy']],
  ['/healthz', ['healthz', 'proxy']],
  ['/configz', ['configz', 'proxy']],
  ['/stats', ['stats']],
  ['/metrics', ['metrics']],
  ['/logs', ['log']],
];
const VERBS: Record<string, string> = {
  GET: 'get',
  HEAD: 'get',
  POST: 'create',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};

/** The permission for any of the subresources is enough. */
export function accessTo(method: string, path: string): { verb: string; subresources: string[] } {
  const found = FINE.find(([own]) => path === own || path.startsWith(`${own}/`));
  return { verb: VERBS[method] ?? '', subresources: found?.[1] ?? ['proxy'] };
}
