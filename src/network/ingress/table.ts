/**
 * Builds the complete routing table from stored objects in one pass, for `kontiki why` and similar tools. A node
 * updates its table incrementally by the same rules, which are in sites.ts. Pure.
 * Read next: route.ts (the result), sites.ts, match.ts (which finds the route of a request).
 */
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { isOwnIngress } from './classes.ts';
import { PREVIOUS_CERT_IN_USE_NOTE } from './object-cache.ts';
import type { IngressReferences } from './ingress-routes.ts';
import { readTlsSecretData } from './gateway/listeners.ts';
import { emptyKeyedRoutingTable, flattenRoutingTable } from './parts.ts';
import type { RoutingTable } from './route.ts';
import { IngressRouteIndex, type IngressProblemReport } from './sites.ts';

export interface RoutingTableInputs extends Omit<IngressReferences, 'classes'> {
  ingresses: readonly Ingress[];
  classes: readonly IngressClass[];
}

export interface RoutingTableResult {
  table: RoutingTable;
  /** One report for each Ingress of this controller, oldest first. */
  reports: IngressProblemReport[];
}

export function buildRoutingTable({ ingresses, classes, ...referred }: RoutingTableInputs): RoutingTableResult {
  const held = emptyKeyedRoutingTable();
  const sites = new IngressRouteIndex({ ...referred, classes: () => classes }, (kind, key, part) => {
    const parts: Map<string, typeof part> = held[kind];
    if (part === undefined) parts.delete(key);
    else parts.set(key, part);
  });
  for (const one of ingresses) if (isOwnIngress(one, classes)) sites.put(one);
  const reports = [...sites.settle().values()].filter((one) => one !== null);
  const { listeners: _none, ...table } = flattenRoutingTable(held);
  return { table, reports: reports.toSorted(byAge) };
}

/**
 * Returns why the certificate in a stored Secret is unusable, if it is. This function cannot tell whether the proxies
 * still hold an earlier certificate.
 */
export function certificateProblemIn(secret: Secret | undefined): string | undefined {
  const found = readTlsSecretData(secret?.data ?? {});
  return 'problem' in found ? `${found.problem}; ${PREVIOUS_CERT_IN_USE_NOTE}, if there was one` : undefined;
}

function byAge({ ingress: a }: IngressProblemReport, { ingress: b }: IngressProblemReport): number {
  const [left, right] = [a, b].map(
    ({ metadata }) => `${metadata.creationTimestamp ?? ''} ${metadata.namespace ?? ''}/${metadata.name ?? ''}`,
  );
  return (left ?? '') < (right ?? '') ? -1 : 1;
}
