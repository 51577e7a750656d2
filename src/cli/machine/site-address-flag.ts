/** `kontiki up --address-for-sites`, for a new cluster and for a server that exists. */
import { networkInterfaces } from 'node:os';
import { isNetworkOrBroadcastOf } from '#src/base/cidr.ts';
import { isSiteAddressSetting, NETWORK_SECTION, SITE_ADDRESS_WANTED } from '#src/node/settings/network-settings.ts';
import { parseSetting } from '#src/node/settings/setting-row.ts';
import { type ParsedFlags, readTextFlag, UsageError } from '../usage.ts';
import { editNodeSettingsFile, readNodeSettingsFile } from './settings-file.ts';
import { settingsFileOf, type Supervisor, whileNodeStopped } from './supervisor.ts';

const FLAG = 'address-for-sites';

const subnetsOfMachine = (): string[] =>
  Object.values(networkInterfaces()).flatMap((addresses = []) => addresses.flatMap(({ cidr }) => cidr ?? []));

/** `host` is the node's own address. @throws UsageError. */
export function readSiteAddressFlag(
  flags: ParsedFlags,
  host: string | undefined,
  subnets = subnetsOfMachine,
): string | undefined {
  if (flags.values[FLAG] === undefined) return undefined;
  const address = readTextFlag(flags, FLAG, '');
  if (!isSiteAddressSetting(address)) throw new UsageError(`--${FLAG} is '${address}'; give ${SITE_ADDRESS_WANTED}`);
  if (address === host)
    throw new UsageError(`--${FLAG} is ${address}, the address of this machine; give one that no machine has`);
  const subnet = subnets().find((one) => isNetworkOrBroadcastOf(address, one));
  if (subnet !== undefined)
    throw new UsageError(
      `--${FLAG} is ${address}, the network or broadcast address of ${subnet}; give one between the two`,
    );
  return address;
}

/** If the flag changes the address, stops the node and writes its settings. @throws UsageError, CONFIG_INVALID. */
export async function changeSiteAddress(supervisor: Supervisor, flags: ParsedFlags): Promise<void> {
  if (flags.values[FLAG] === undefined) return;
  const file = settingsFileOf(supervisor);
  const { api, network, role } = readNodeSettingsFile(file);
  const siteAddress = readSiteAddressFlag(flags, api?.host);
  if (role === 'agent')
    throw new UsageError(`--${FLAG} is for servers, and this node is an agent; run this on each server`);
  if (siteAddress === network?.siteAddress) return;
  // Validate first, so that a mistake does not stop a running node.
  parseSetting(NETWORK_SECTION, { ...network, siteAddress }, 'network');
  await whileNodeStopped(supervisor, () =>
    editNodeSettingsFile(file, (settings) => settings.setIn(['network', 'siteAddress'], siteAddress)),
  );
}
