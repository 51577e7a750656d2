/** Builds redirect responses. */
import type { CompiledRoutePattern } from '#src/network/ingress/match.ts';
import { applyUrlPathRewrite } from '#src/network/ingress/path.ts';
import { isAbsoluteRewriteUrl, type RouteProxySettings } from '#src/network/ingress/route.ts';
import type { LocalProxyReply } from './answers.ts';
import { type ConnectionOrigin, type DownstreamClient, headerField, type ProxyRequest } from './downstream.ts';
import { upstreamTargetFor } from './pod-request.ts';

const USUAL_PORTS: Readonly<Record<string, number>> = { http: 80, https: 443 };

export const redirectTo = (location: string, status: number): LocalProxyReply => ({
  status,
  text: location,
  fields: [headerField('Location', location)],
});

/**
 * Redirects to the same URL over HTTPS. `port` is the proxy's own HTTPS port; it is not used for clients that come
 * through a load balancer.
 */
export function redirectToHttps(request: ProxyRequest, { forwarded }: ConnectionOrigin, port: number): LocalProxyReply {
  const at = forwarded !== undefined || port === 443 ? '' : `:${port}`;
  return redirectTo(`https://${hostOf(request, forwarded)}${at}${request.target}`, 308);
}

/** Redirects if the `rewrite-target` annotation is an absolute URL, as nginx does. Otherwise returns undefined. */
export function redirectToRewriteTarget(
  { rewrite }: RouteProxySettings,
  request: ProxyRequest,
  asker: DownstreamClient,
  compile: (pattern: string) => CompiledRoutePattern,
): LocalProxyReply | undefined {
  if (rewrite === undefined || !isAbsoluteRewriteUrl(rewrite.replacement)) return undefined;
  const replacement = expandNginxVariables(rewrite.replacement, request, asker);
  return redirectTo(upstreamTargetFor(request.target, { rewrite: { ...rewrite, replacement } }, compile), 302);
}

/**
 * Builds the response for a Gateway API RequestRedirect filter. `port` is the port that clients of the listener use.
 */
export function buildGatewayRedirectReply(
  { scheme, host, port, path, status }: NonNullable<RouteProxySettings['redirectTo']>,
  request: ProxyRequest,
  origin: Pick<ConnectionOrigin, 'isSecure' | 'port' | 'forwarded'>,
): LocalProxyReply {
  const used = scheme ?? (origin.isSecure ? 'https' : 'http');
  const usual = USUAL_PORTS[used];
  const at = port ?? (scheme === undefined ? origin.port : usual);
  const mark = request.target.indexOf('?');
  const [before, query] = mark < 0 ? [request.target, ''] : [request.target.slice(0, mark), request.target.slice(mark)];
  const to = path === undefined ? before : applyUrlPathRewrite(before, path);
  return redirectTo(
    `${used}://${host ?? hostOf(request, origin.forwarded)}${at === undefined || at === usual ? '' : `:${at}`}${to}${query}`,
    status,
  );
}

const hostOf = ({ authority }: ProxyRequest, forwarded: ConnectionOrigin['forwarded']): string =>
  (forwarded?.authority ?? authority).replace(/:\d+$/, '');

/** Replaces the variables of nginx that users write into URLs. */
export function expandNginxVariables(text: string, request: ProxyRequest, asker: DownstreamClient): string {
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
