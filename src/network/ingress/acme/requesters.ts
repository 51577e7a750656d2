/** The host names and Secrets of Ingresses, Gateways and routes that concern certificates. Pure. */
import type { ObjectMeta } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import {
  type AnyGatewayRoute,
  type Gateway,
  GATEWAY_API_GROUP,
  type GatewayListener,
} from '#src/network/ingress/gateway/objects.ts';
import type { GatewayRouteState } from '#src/network/ingress/gateway/table.ts';

/** An object that serves hosts, whether or not it requests certificates. */
export interface CertificateRequester {
  apiVersion: string;
  kind: 'Ingress' | 'Gateway' | AnyGatewayRoute['kind'];
  metadata: ObjectMeta;
  /** Other namespaces that also own these hosts. */
  sharedWith?: readonly string[];
  /** The hosts in lower case. */
  hosts: readonly string[];
  entries: readonly CertificateRequestEntry[];
  /**
   * The configuration that the object must add. It appears in the message for an object that requests a certificate
   * without naming a Secret and hosts.
   */
  needs: string;
}

/** A Secret for a certificate, and the names that the certificate is for. */
export interface CertificateRequestEntry {
  /** The field that names the Secret: `spec.tls[0]`, or `listener https`. */
  field: string;
  secretName: string;
  /** The names in lower case, without duplicates. */
  names: readonly string[];
  /** The reason why the certificate cannot be ordered. */
  problem?: string | undefined;
}

const lower = (hosts: readonly string[]): string[] => [
  ...new Set(hosts.filter((host) => host !== '').map((host) => host.toLowerCase())),
];

/** Memoizes the conversion of each object, because all objects are converted whenever any one changes. */
function once<T extends object>(make: (from: T) => CertificateRequester): (from: T) => CertificateRequester {
  const known = new WeakMap<T, CertificateRequester>();
  return (from) => {
    const requester = known.get(from) ?? make(from);
    known.set(from, requester);
    return requester;
  };
}

export const certificateRequesterOfIngress = once(({ metadata, spec }: Ingress): CertificateRequester => {
  const ruled = (spec?.rules ?? []).map(({ host = '' }) => host);
  const entries = (spec?.tls ?? []).map(({ secretName = '', hosts = [] }, i): CertificateRequestEntry => {
    const names = lower(hosts.length > 0 ? hosts : ruled);
    const problem =
      secretName === ''
        ? 'needs a secretName: the certificate is kept there'
        : names.length === 0
          ? 'needs hosts: a certificate is for names'
          : undefined;
    return { field: `spec.tls[${i}]`, secretName, names, problem };
  });
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata,
    entries,
    hosts: lower([...ruled, ...entries.flatMap(({ names }) => names)]),
    needs: 'an entry in spec.tls, with hosts and a secretName',
  };
});

/**
 * Converts a Gateway. `hasOwnAddress` is true if the Gateway has its own address, so that the nodes' ports do not apply
 * to it.
 */
export function certificateRequesterOfGateway(
  { metadata, spec }: Gateway,
  hasOwnAddress: boolean,
): CertificateRequester {
  const { listeners } = spec;
  // If Gateways share the nodes' addresses, the nodes' port 80 always answers challenges, regardless of the listeners.
  const isReached = !hasOwnAddress || listeners.some(({ port, protocol }) => port === 80 && protocol === 'HTTP');
  return {
    apiVersion: `${GATEWAY_API_GROUP}/v1`,
    kind: 'Gateway',
    metadata,
    hosts: lower(listeners.map(({ hostname = '' }) => hostname)),
    entries: listeners
      .filter(({ protocol }) => protocol === 'HTTPS')
      .flatMap((listener) => entriesOf(listener, metadata.namespace, isReached)),
    needs: 'a listener of protocol HTTPS, with a hostname and tls.certificateRefs',
  };
}

/**
 * Converts a Gateway API route to a certificate requester. A route adds hosts to Gateways that may be in other
 * namespaces and whose listeners need not name them. Only the route's own hostnames are included; the listeners'
 * hostnames belong to the Gateway.
 */
export const certificateRequesterOfRoute = once(({ route, attachments }: GatewayRouteState): CertificateRequester => {
  const listeners = attachments.flatMap((one) => one.listeners);
  const taken = new Set(listeners.flatMap(({ hosts }) => hosts));
  return {
    apiVersion: `${GATEWAY_API_GROUP}/v1`,
    kind: route.kind,
    metadata: route.metadata,
    entries: [],
    hosts: lower(route.spec.hostnames ?? []).filter((host) => taken.has(host)),
    sharedWith: listeners.flatMap(({ state }) => state.gateway.metadata.namespace ?? []),
    needs: 'an Ingress or a Gateway: a route has no certificates',
  };
});

function entriesOf(
  { name, hostname = '', tls }: GatewayListener,
  own: string | undefined,
  isReached: boolean,
): CertificateRequestEntry[] {
  const draft = { field: `listener ${name}`, names: lower([hostname]) };
  const secrets = (tls?.certificateRefs ?? []).filter(
    ({ group = '', kind = 'Secret' }) => `${group}${kind}` === 'Secret',
  );
  if (secrets.length === 0)
    return [
      { ...draft, secretName: '', problem: 'needs a Secret in tls.certificateRefs: the certificate is kept there' },
    ];
  return secrets.map(({ name: secretName, namespace = own }): CertificateRequestEntry => {
    const problem =
      namespace !== own
        ? `has Secret ${secretName} in namespace ${namespace}: certificates are made in the namespace of the Gateway`
        : hostname === ''
          ? 'needs a hostname: a certificate is for names'
          : isReached
            ? undefined
            : 'needs an HTTP listener at port 80 of the same Gateway: the certificate authority asks there';
    return { ...draft, secretName, problem };
  });
}
