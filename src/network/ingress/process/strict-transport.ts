/** Adds `Strict-Transport-Security` to responses (RFC 6797), as ingress-nginx does for hosts with a certificate. */
import { OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';
import { type ConnectionOrigin, headerField } from './downstream.ts';

const NAME = 'strict-transport-security';
/**
 * A cache of the extended header fields. Pods mostly repeat their response heads, and a repeated head has the same
 * `OutgoingHeaderFields` object.
 */
const made = new WeakMap<OutgoingHeaderFields, { value: string; fields: OutgoingHeaderFields }>();

/**
 * Adds the header to responses sent over TLS, since browsers ignore it otherwise. A header that the Pod sets takes
 * precedence.
 */
export function withHstsHeader(
  fields: OutgoingHeaderFields,
  { strictTransport }: RouteProxySettings,
  { isSecure }: Pick<ConnectionOrigin, 'isSecure'>,
): OutgoingHeaderFields {
  if (strictTransport === undefined || !isSecure) return fields;
  const known = made.get(fields);
  if (known?.value === strictTransport) return known.fields;
  const isThere = fields.list.some(({ key }) => key === NAME);
  const next = isThere
    ? fields
    : new OutgoingHeaderFields([...fields.list, headerField('Strict-Transport-Security', strictTransport)]);
  made.set(fields, { value: strictTransport, fields: next });
  return next;
}
