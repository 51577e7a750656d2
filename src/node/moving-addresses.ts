/** Addresses in the network of the machines that one of them at a time answers for (network/proxy.ts). Pure. */
import type { NodeConfig } from './config.ts';

/** Where clients find the API, whichever servers live; undefined: at each server's own address. */
export function clientAddressOf(
  { network, api }: Pick<NodeConfig, 'network' | 'api'>,
  settings: { clientAddress?: string },
): { ip: string; port: number } | undefined {
  const ip = network.clientAddress ?? settings.clientAddress;
  return ip === undefined ? undefined : { ip, port: api.port };
}

/** Addresses in the local network that one machine at a time answers for. */
export function movingAddresses(
  config: Pick<NodeConfig, 'network' | 'api'>,
  settings: { clientAddress?: string },
): string[] {
  const clients = clientAddressOf(config, settings);
  return clients === undefined ? config.network.loadBalancer : [...config.network.loadBalancer, clients.ip];
}
