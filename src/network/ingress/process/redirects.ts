/** Builds redirect responses. */
import type { Pattern } from '#src/network/ingress/match.ts';
import { changedPath } from '#src/network/ingress/path.ts';
import { type Handling, isWholeUrl } from '#src/network/ingress/route.ts';
import type { Reply } from './answers.ts';
import { type Asker, field, type Origin, type Request } from './downstream.ts';
import { targetFor } from './pod-request.ts';

const USUAL_PORTS: Readonly<Record<string, number>> = { http: 80, https: 443 };

export const redirectTo = (location: string, status: number): Reply => ({
  status,
  text: location,
  fields: [field('Location', location)],
});

/**
 * Redirects to the same URL over HTTPS. `port` is the proxy's own HTTPS port; it is not used for clients that come
 * through a load balancer.
 */
export function toSecure(request: Request, { forwarded }: Origin, port: number): Reply {
  const at = forwarded !== undefined || port === 443 ? '' : `:${port}`;
  return redirectTo(`https://${hostOf(request, forwarded)}${at}${request.target}`, 308);
}

/** Redirects if the `rewrite-target` annotation is an absolute URL, as nginx does. Otherwise returns undefined. */
export function toRewritten(
  { rewrite }: Handling,
  request: Request,
  asker: Asker,
  compile: (pattern: string) => Pattern,
): Reply | undefined {
  if (rewrite === undefined || !isWholeUrl(rewrite.replacement)) return undefined;
  const replacement = withVariables(rewrite.replacement, request, asker);
  return redirectTo(targetFor(request.target, { rewrite: { ...rewrite, replacement } }, compile), 302);
}

/**
 * Builds the response for a Gateway API RequestRedirect filter. `port` is the port that clients of the listener use.
 */
export function toChanged(
  { scheme, host, port, path, status }: NonNullable<Handling['redirectTo']>,
  request: Request,
  origin: Pick<Origin, 'isSecure' | 'port' | 'forwarded'>,
): Reply {
  const used = scheme ?? (origin.isSecure ? 'https' : 'http');
  const usual = USUAL_PORTS[used];
  const at = port ?? (scheme === undefined ? origin.port : usual);
  const mark = request.target.indexOf('?');
  const [before, query] = mark < 0 ? [request.target, ''] : [request.target.slice(0, mark), request.target.slice(mark)];
  const to = path === undefined ? before : changedPath(before, path);
  return redirectTo(
    `${used}://${host ?? hostOf(request, origin.forwarded)}${at === undefined || at === usual ? '' : `:${at}`}${to}${query}`,
    status,
  );
}

const hostOf = ({ authority }: Request, forwarded: Origin['forwarded']): string =>
  (forwarded?.authority ?? authority).replace(/:\d+$/, '');

/** Replaces the variables of nginx that users write into URLs. */
export function withVariables(text: string, request: Request, asker: Asker): string {
  const path = request.target.split('?')[0] ?? '/';
  const values: Readonly<Record<string, string>> = {
    scheme: asker.origin.isSecure ? 'https' : 'http',
    host: request.host,
    http_host: request.authority,
    request_uri: request.target,
    escaped_request_uri: encodeURIComponent(request.target),
    uri: path,
    remote_addr: asker.origin.address,
    request_method: request.method,
  };
  return text.replaceAll(/\$([a-z_]+)/g, (whole, name: string) => values[name] ?? whole);
}
