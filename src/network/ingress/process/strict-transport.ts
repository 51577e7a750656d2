/** Adds `Strict-Transport-Security` to answers (RFC 6797), as ingress-nginx does for hosts with a certificate. */
import { HeadFields } from '#src/network/ingress/head.ts';
import type { Handling } from '#src/network/ingress/route.ts';
import { field, type Origin } from './downstream.ts';

const NAME = 'strict-transport-security';
/** Pods repeat most of their heads, whose fields are the same object then. */
const made = new WeakMap<HeadFields, { value: string; fields: HeadFields }>();

/** Browsers heed the field only if it came by TLS. A Pod that sends its own knows better. */
export function withStrictTransport(
  fields: HeadFields,
  { strictTransport }: Handling,
  { isSecure }: Pick<Origin, 'isSecure'>,
): HeadFields {
  if (strictTransport === undefined || !isSecure) return fields;
  const known = made.get(fields);
  if (known?.value === strictTransport) return known.fields;
  const isThere = fields.list.some(({ key }) => key === NAME);
  const next = isThere ? fields : new HeadFields([...fields.list, field('Strict-Transport-Security', strictTransport)]);
  made.set(fields, { value: strictTransport, fields: next });
  return next;
}
