/** An Ingress marked as canary gets a share of the requests of another Ingress with the same host and path. */
import { type IngressAnnotationContext, isAnnotationTrue, parseAnnotationNumber } from './annotation-values.ts';
import type { IngressRoute, RouteMatchCondition } from './route.ts';

export const isCanaryIngress = (get: IngressAnnotationContext['get']): boolean => isAnnotationTrue(get('canary'));

/**
 * Splits the route of the main Ingress by header, then by cookie, then by weight. The routes are returned in the order
 * in which they are tried.
 */
export function splitCanaryRoutes(
  main: IngressRoute,
  canary: Pick<IngressRoute, 'backends'>,
  get: IngressAnnotationContext['get'],
): IngressRoute[] {
  const to = (one: Pick<IngressRoute, 'backends'>, condition: RouteMatchCondition): IngressRoute => ({
    ...main,
    backends: one.backends,
    conditions: [...(main.conditions ?? []), condition],
  });
  const exact = (of: RouteMatchCondition['of'], name: string, value: string): RouteMatchCondition => ({
    of,
    name,
    type: 'exact',
    value,
  });
  const routes: IngressRoute[] = [];
  const header = get('canary-by-header')?.toLowerCase();
  const value = get('canary-by-header-value');
  const pattern = get('canary-by-header-pattern');
  if (header && value !== undefined) routes.push(to(canary, exact('header', header, value)));
  else if (header && pattern !== undefined)
    // As in ingress-nginx, the pattern may match anywhere and is case-sensitive.
    routes.push(to(canary, { of: 'header', name: header, type: 'regex', value: `(?-i:.*(?:${pattern}))` }));
  else if (header)
    routes.push(to(canary, exact('header', header, 'always')), to(main, exact('header', header, 'never')));
  const cookie = get('canary-by-cookie');
  if (cookie) routes.push(to(canary, exact('cookie', cookie, 'always')), to(main, exact('cookie', cookie, 'never')));
  const total = parseAnnotationNumber(get('canary-weight-total')) || 100;
  const share = Math.min(parseAnnotationNumber(get('canary-weight')) ?? 0, total);
  const weighted = (backends: IngressRoute['backends'], weight: number): IngressRoute['backends'] =>
    weight === 0 ? [] : backends.map(({ pool }) => ({ pool, weight }));
  const backends = [...weighted(main.backends, total - share), ...weighted(canary.backends, share)];
  return [...routes, { ...main, backends: share === 0 ? main.backends : backends }];
}
