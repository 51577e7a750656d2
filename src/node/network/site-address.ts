/** Connects the keeper of the sites' address to a server's settings, proxy and data plane. */
import type { Node } from '#src/api/objects/node.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import { PROVIDER_MOVE_MS_MAX } from '#src/network/site-address/routing-command.ts';
import { SiteAddressKeeper } from '#src/network/site-address/site-address.ts';
import type { ServerContext } from '../shared-parts.ts';
import { siteAddressOf } from './moving-addresses.ts';

export function createServerSiteAddress(
  { options: { config, ports }, own, cache, nodeClient, replica }: ServerContext,
  ingress: IngressController | undefined,
): SiteAddressKeeper | undefined {
  const ip = siteAddressOf(config, own.identity);
  if (ip === undefined || ingress === undefined) return undefined;
  const { siteAddressCommand: words, siteAddressCommandTimeoutMs: timeoutMs = PROVIDER_MOVE_MS_MAX } = config.network;
  return new SiteAddressKeeper({
    ip,
    command: words && { words, timeoutMs },
    announcer: ports.dataplane.siteAddress,
    askProxy: (withinMs) => ingress.query({ of: 'site-ports' }, withinMs),
    isLeader: () => replica.members.status().role === 'leader',
    nodeName: config.name,
    nodes: cache.shared<Node>('nodes'),
    client: nodeClient,
    clock: ports.clock,
    log: ports.log.scope('site-address'),
  });
}
