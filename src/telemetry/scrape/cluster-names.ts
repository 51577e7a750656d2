/** Finds the addresses behind names. The machine does not know those of Services and Pods, so the cluster's own name server is asked for them. */
import { lookup as lookupByHost, type LookupAddress } from 'node:dns';
import { Resolver } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';

const ASK = { timeout: 5000, tries: 2 };
/** The time after which the address of the name server is asked for again. */
const KNOWN_MS = 60_000;
const INSIDE = /\.svc(\.cluster\.local)?\.?$/;

export interface ClusterNames {
  /** The resolver for a name, and the name in full. @throws Error when it is one of the cluster, and the cluster has no name server. */
  resolverFor(name: string): Promise<{ resolver: Resolver; full: string }>;
  lookup: LookupFunction;
}

/** `findServer` returns the address of the cluster's name server, with a port if it is not 53. */
export function clusterNames(
  findServer: () => Promise<string | undefined>,
  nowMs: () => number = () => performance.now(),
): ClusterNames {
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
