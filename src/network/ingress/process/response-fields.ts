/** Gives a response the header fields that its route asks for. */
import { type HttpHeaderField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import { applyHeaderChange } from '#src/network/ingress/header-changes.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';
import type { LocalProxyReply } from './answers.ts';
import { buildAffinityCookie, type PodBalancerChoice } from './balance.ts';
import type { ConnectionOrigin, ProxyResponseHead } from './downstream.ts';
import type { ForwardRequestOptions } from './forward-order.ts';
import { withHstsHeader } from './strict-transport.ts';

/** Returns the head that the client gets for that of the chosen Pod. */
export function forwardedResponseHead(
  given: ProxyResponseHead,
  order: ForwardRequestOptions,
  choice: PodBalancerChoice | undefined,
): ProxyResponseHead {
  const { downstream, route, edit } = order;
  const usual = withHstsHeader(withRouteFields(given.fields, order, choice), route.handling, downstream.origin);
  const fields = edit === undefined ? usual : new OutgoingHeaderFields(edit(given.status, usual.list));
  return fields === given.fields ? given : { ...given, fields };
}

function withRouteFields(
  given: OutgoingHeaderFields,
  order: ForwardRequestOptions,
  choice: PodBalancerChoice | undefined,
): OutgoingHeaderFields {
  const { route, fields: more } = order;
  const { affinity, responseHeaders } = route.handling;
  const changes = choice?.backend.responseHeaders;
  const mark = choice?.cookie;
  if (more.length === 0 && mark === undefined && changes === undefined && responseHeaders === undefined) return given;
  const fields = applyHeaderChange(applyHeaderChange(given.list, changes), responseHeaders);
  // The Pod's cookies hold beside those of a login service, and its reasons to vary beside that of CORS.
  const names = new Set(more.flatMap(({ key }) => (key === 'set-cookie' || key === 'vary' ? [] : key)));
  const cookies =
    affinity === undefined || mark === undefined
      ? []
      : [buildAffinityCookie(affinity, mark, order.downstream.origin.isSecure)];
  return new OutgoingHeaderFields([...fields.filter(({ key }) => !names.has(key)), ...more, ...cookies]);
}

/** Returns the fields of a response that the proxy sends itself, with those that its route gives to all responses. */
export function localReplyFields(
  { status, fields = [] }: LocalProxyReply,
  route: IngressRoute | undefined,
  { origin, edit }: { origin: ConnectionOrigin; edit: ForwardRequestOptions['edit'] },
): readonly HttpHeaderField[] {
  // The header filters of a Gateway's route concern only the responses of its Pods.
  const change = route?.listener === undefined ? route?.handling.responseHeaders : undefined;
  const { list } = withHstsHeader(
    new OutgoingHeaderFields(applyHeaderChange(fields, change)),
    route?.handling ?? {},
    origin,
  );
  return edit?.(status, list) ?? list;
}
