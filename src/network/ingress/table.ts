/**
 * Builds the complete routing table from stored objects in one pass, for `kontiki why` and similar tools. A node
 * updates its table incrementally by the same rules, which are in sites.ts. Pure.
 * Read next: route.ts (the result), sites.ts, match.ts (which finds the route of a request).
 */
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { isOurs } from './classes.ts';
import { STILL } from './object-cache.ts';
import type { Referred } from './ingress-routes.ts';
import { certificateFrom } from './gateway/listeners.ts';
import { nothingHeld, tableIn } from './parts.ts';
import type { Table } from './route.ts';
import { Sites, type IngressReport } from './sites.ts';

export interface Facts extends Referred {
  ingresses: readonly Ingress[];
  classes: readonly IngressClass[];
}

export interface Tabled {
  table: Table;
  /** One entry for each Ingress of this controller, the oldest first. */
  reports: IngressReport[];
}

export function tableOf({ ingresses, classes, ...referred }: Facts): Tabled {
  const held = nothingHeld();
  const sites = new Sites(referred, (kind, key, part) => {
    const parts: Map<string, typeof part> = held[kind];
    if (part === undefined) parts.delete(key);
    else parts.set(key, part);
  });
  for (const one of ingresses) if (isOurs(one, classes)) sites.put(one);
  const reports = [...sites.settle().values()].filter((one) => one !== null);
  const { listeners: _none, ...table } = tableIn(held);
  return { table, reports: reports.toSorted(byAge) };
}

/**
 * Returns why the certificate in a stored Secret is unusable, if it is. This function cannot tell whether the proxies
 * still hold an earlier certificate.
 */
export function spoiledIn(secret: Secret | undefined): string | undefined {
  const found = certificateFrom(secret?.data ?? {});
  return 'problem' in found ? `${found.problem}; ${STILL}, if there was one` : undefined;
}

function byAge({ ingress: a }: IngressReport, { ingress: b }: IngressReport): number {
  const [left, right] = [a, b].map(
    ({ metadata }) => `${metadata.creationTimestamp ?? ''} ${metadata.namespace ?? ''}/${metadata.name ?? ''}`,
  );
  return (left ?? '') < (right ?? '') ? -1 : 1;
}
