/** `kontiki join TOKEN@ADDRESS`: joins this machine as a node to the cluster at that address. */
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { isLoopbackAddress } from '#src/cluster/reach.ts';
import { probeListenError } from '#src/host/own-addresses.ts';
import { WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import { requireLinux } from '../../container/placement.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { rejoinCluster } from '../../machine/anew.ts';
import { startNewNode } from '../../machine/first-start.ts';
import { buildFirstNodeSettings } from '../../machine/machine.ts';
import {
  chooseNodeDataDirectory,
  NEW_NODE_FLAGS,
  readNodeNameFlag,
  readPortAndRuntimeFlags,
  supervisorPreferencesOf,
} from '../../machine/node-flags.ts';
import type { NodeSettingsFile } from '../../machine/preflight.ts';
import { readNodeSettingsFile } from '../../machine/settings-file.ts';
import { findSupervisor } from '../../machine/supervisor.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { readHostFlag, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { localAddressTowards } from '../node/own-address.ts';

const API_PORT = 6443;

export const JOIN_FLAGS = {
  name: { type: 'string', value: 'NAME', meaning: "the node's name (default: the host name)" },
  host: {
    type: 'string',
    value: 'HOST',
    meaning:
      'name or IPv4 address at which the others reach this machine (default: the address on the route to the cluster)',
  },
  ...NEW_NODE_FLAGS,
  agent: { type: 'boolean', meaning: 'join as an agent, which only runs Pods' },
  anew: {
    type: 'boolean',
    meaning: "rejoin with this machine's node after its removal or a restore; its volumes are kept",
  },
} as const;

export async function joinCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, JOIN_FLAGS, 1);
  requireLinux('a node that joins other machines');
  const { token, host, port } = parseJoinTarget(await readJoinTarget(flags.positionals[0] ?? '', process.stdin));
  if (flags.values['anew'] === true) {
    const other = ['name', 'host', 'port', 'peer-port', 'runtime', 'background'].find(
      (name) => flags.values[name] !== undefined,
    );
    if (other !== undefined) throw new UsageError(`--${other} cannot be changed with --anew; leave it out`);
    const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', ''));
    return await rejoinCluster(layout, { server: `https://${host}:${port}`, token }, flags.values['agent'] === true);
  }
  const isGiven = flags.values['host'] !== undefined;
  const routed = isGiven ? readHostFlag(flags) : await localAddressTowards(host);
  if (routed === undefined) throw new UsageError(`there is no route to ${host}; correct the address after the @`);
  const directory = chooseNodeDataDirectory(flags, supervisorPreferencesOf(flags, routed));
  // If the node lost its data disk, reuse the name and address from its surviving settings.
  const earlier = readNodeSettingsFile((await findSupervisor(directory))?.settings);
  const own = isGiven ? routed : ((await keptHost(earlier)) ?? routed);
  const settings = buildFirstNodeSettings({
    name: readNodeNameFlag(flags, earlier),
    host: own,
    ...readPortAndRuntimeFlags(flags, earlier),
    join: { server: `https://${host}:${port}`, token },
    isAgent: flags.values['agent'] === true || earlier.role === 'agent',
  });
  if (isLoopbackAddress(settings.peer.advertise) !== isLoopbackAddress(`${host}:${port}`))
    throw new UsageError(`--host is ${own}, which ${host} cannot reach; give the address of this machine`);
  return await startNewNode(directory, settings, supervisorPreferencesOf(flags, own));
}

/** Returns the node's previous address if the machine still has it. */
async function keptHost({ api }: Partial<NodeSettingsFile>): Promise<string | undefined> {
  if (api?.host === undefined || api.host === WILDCARD_LISTEN_ADDRESS) return undefined;
  return (await probeListenError(api.host, 0)) === undefined ? api.host : undefined;
}

/**
 * Returns the TOKEN@ADDRESS argument, or the first line of stdin if the argument is `-`. Stdin keeps the token out of
 * the command line, which other users of this machine can see.
 */
export async function readJoinTarget(given: string, input: Readable): Promise<string> {
  return given === '-' ? ((await text(input)).trim().split('\n')[0] ?? '') : given;
}

/** Parses TOKEN@HOST[:PORT]. @throws UsageError. */
export function parseJoinTarget(target: string): { token: string; host: string; port: number } {
  const [, token = '', host = '', port = String(API_PORT)] =
    /^(kontiki1\.[^@\s]+)@([^:@\s]+)(?::(\d{1,5}))?$/.exec(target) ?? [];
  if (token === '' || Number(port) > 65_535)
    throw new UsageError(
      withUserInvocation(
        "the target must be TOKEN@HOST:PORT, as 'kontiki up --host' and 'kontiki join' print it on the other machine",
      ),
    );
  return { token, host, port: Number(port) };
}
