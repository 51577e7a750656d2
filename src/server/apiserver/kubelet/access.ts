/**
 * Maps each kubelet path to the subresources of `nodes` that a user must be allowed to access. Pure. Source: Kubernetes
 * 1.36 pkg/kubelet/server/auth.go.
 */

/**
 * The fine-grained subresources for each path. They can be granted individually (KEP-2862); `proxy` includes them all.
 */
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

/** Returns the verb and subresources for a request. Permission for any one of the subresources is enough. */
export function kubeletPermissionsFor(method: string, path: string): { verb: string; subresources: string[] } {
  const found = FINE.find(([own]) => path === own || path.startsWith(`${own}/`));
  return { verb: VERBS[method] ?? '', subresources: found?.[1] ?? ['proxy'] };
}
