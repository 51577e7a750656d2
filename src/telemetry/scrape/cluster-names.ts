/**
 * Resolves host names. The host's DNS does not have the names of Services and Pods, so those are resolved through the
 * cluster's own DNS server.
 */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import { Resolver } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';

const ASK = { timeout: 5000, tries: 2 };
/** How long the address of the cluster's DNS server is cached. */
const KNOWN_MS = 60_000;
const INSIDE = /\.svc(\.cluster\.local)?\.?$/;

export interface ClusterNameResolver {
  /**
   * Returns the resolver for a name, and the fully qualified name. @throws Error for a cluster name if the cluster has
   * no DNS server.
   */
  resolverFor(name: string): Promise<{ resolver: Resolver; full: string }>;
  lookup: LookupFunction;
}

/** `findServer` returns the address of the cluster's name server, with a port if it is not 53. */
export function createClusterNameResolver(
  findServer: () => Promise<string | undefined>,
  nowMs: () => number = () => performance.now(),
): ClusterNameResolver {
  const outside = new Resolver(ASK);
  let inside: { resolver: Resolver; untilMs: number } | undefined;

  async function resolverFor(name: string): Promise<{ resolver: Resolver; full: string }> {
    if (!INSIDE.test(name)) return { resolver: outside, full: name };
    if (inside === undefined || nowMs() > inside.untilMs) {
      const server = await findServer();
      if (server === undefined) throw new Error(`${name} cannot be found: there is no Service kube-system/kube-dns`);
      const resolver = new Resolver(ASK);
      resolver.setServers([server]);
      inside = { resolver, untilMs: nowMs() + KNOWN_MS };
    }
    const full = name.replace(/\.$/, '').replace(/\.svc$/, '.svc.cluster.local');
    return { resolver: inside.resolver, full };
  }

  async function addressesOf(name: string): Promise<LookupAddress[]> {
    const { resolver, full } = await resolverFor(name);
    const found = await resolver.resolve4(full);
    return found.map((address) => ({ address, family: 4 }));
  }

  const lookup: LookupFunction = (host, options, done) => {
    if (!INSIDE.test(host)) {
      lookupByHost(host, options, done);
      return;
    }
    addressesOf(host).then(
      (found) => {
        const [first] = found;
        if (options.all === true) done(null, found);
        else done(null, first?.address ?? '', 4);
      },
      (error: Error) => done(error, ''),
    );
  };
  return { resolverFor, lookup };
}
