/** Explains how the proxy handles a request before it reaches a Pod, in the order of the proxy's checks. */
import {
  ACME_CHALLENGE_PATH,
  type ClientRateLimits,
  closedRouteReason,
  isAbsoluteRewriteUrl,
  type RouteAccessRules,
  type RouteProxySettings,
} from '#src/network/ingress/route.ts';

interface Handled {
  steps: string[];
  /** The response that the proxy sends itself, if the request does not reach a Pod. */
  answer?: string;
  /** Whether that response counts as a success for the client. */
  passes: boolean;
  /** Whether the client is redirected to HTTPS. */
  isSentToTls: boolean;
}

export function explainRouteHandling(url: URL, handling: RouteProxySettings): Handled {
  const steps: string[] = [];
  const isSentToTls =
    handling.httpsOnly === true && url.protocol === 'http:' && !url.pathname.startsWith(ACME_CHALLENGE_PATH);
  const ends = (answer: string, passes = true): Handled => ({ steps, answer, passes, isSentToTls });
  const { addresses, ports } = handling.entrance ?? {};
  if (addresses !== undefined)
    steps.push(`its class answers only at addresses in ${addresses.join(', ')}; elsewhere 404`);
  if (ports !== undefined)
    steps.push(`its class answers only at the ports ${ports.http} and ${ports.https}; elsewhere 404`);
  if (handling.answer?.status === 404) return ends('404: no rule of the host has this path', false);
  if (handling.answer !== undefined)
    return ends(`${handling.answer.status} from the proxy itself: the challenge of a certificate authority`);
  if (handling.closed !== undefined) return ends(`503: ${closedRouteReason(handling.closed)}`, false);
  if (isSentToTls)
    steps.push(
      `without TLS it is sent to https://${url.hostname}${url.pathname} (${handling.httpsRedirectStatus ?? 308})`,
    );
  if (handling.limits !== undefined) steps.push(`limits per client: ${limitsOf(handling.limits)}`);
  if (handling.redirect !== undefined)
    return ends(`${handling.redirect.status}: sent to ${handling.redirect.location}`);
  if (handling.redirectTo !== undefined) {
    const { status, scheme, host, port, path } = handling.redirectTo;
    const parts = Object.entries({ scheme, host, port, path: path?.value }).filter(([, value]) => value !== undefined);
    return ends(`${status}: redirected with ${parts.map((part) => part.join(' ')).join(', ')}`);
  }
  if (handling.appRoot !== undefined && url.pathname === '/') return ends(`302: sent to ${handling.appRoot}`);
  if (handling.rewrite !== undefined && isAbsoluteRewriteUrl(handling.rewrite.replacement))
    return ends(`302: sent to ${handling.rewrite.replacement}`);
  const { limits: ofClass } = handling.ofClass ?? {};
  if (ofClass !== undefined) steps.push(`its class: limits per client: ${limitsOf(ofClass)}`);
  steps.push(...accessStepsOf(handling.ofClass ?? {}).map((step) => `its class: ${step}`), ...accessStepsOf(handling));
  if (handling.rewrite !== undefined) steps.push(`the Pod sees another path: ${handling.rewrite.replacement}`);
  if (handling.pathChange !== undefined) steps.push(`the Pod sees another path: ${handling.pathChange.value}`);
  if (handling.upstreamHost !== undefined) steps.push(`the Pod sees the host ${handling.upstreamHost}`);
  return { steps, passes: true, isSentToTls };
}

function accessStepsOf(rules: RouteAccessRules): string[] {
  const steps: string[] = [];
  if (rules.deny !== undefined) steps.push(`refused (403) for addresses in ${rules.deny.join(', ')}`);
  if (rules.allow !== undefined && rules.allow.length > 0)
    steps.push(`only for addresses in ${rules.allow.join(', ')}; others get 403`);
  if (rules.basic !== undefined) steps.push(`asks for a login with a password (401): ${rules.basic.realm}`);
  if (rules.external !== undefined) steps.push(`asks ${rules.external.url} whether the client may pass`);
  if (rules.isAnyEnough === true) steps.push('the address or the login is enough');
  return steps;
}

function limitsOf({ perSecond, perMinute, connections, burstMultiplier, free }: ClientRateLimits): string {
  const parts = [
    ...(perSecond === undefined ? [] : [`${perSecond} requests a second`]),
    ...(perMinute === undefined ? [] : [`${perMinute} requests a minute`]),
    ...(connections === undefined ? [] : [`${connections} requests at once`]),
  ];
  const exempt = free.length === 0 ? '' : `; none for ${free.join(', ')}`;
  return `${parts.join(', ')}, and ${burstMultiplier} times as many in a burst${exempt}`;
}
