/** `kontiki join TOKEN@ADDRESS`: makes this machine a node of the cluster that answers there. */
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { isLoopbackAddress } from '#src/cluster/reach.ts';
import { requireLinux } from '../container/placement.ts';
import { layoutOf } from '../local/layout.ts';
import { joinAnew } from '../machine/anew.ts';
import { settingsFor, startMachine } from '../machine/machine.ts';
import { asTyped } from '../self.ts';
import {
  ADDRESS_FLAGS,
  choiceFlag,
  DATA_FLAG,
  type Flags,
  hostFlag,
  portFlags,
  readFlags,
  RUNTIME_FLAG,
  RUNTIMES,
  textFlag,
  UsageError,
} from '../usage.ts';
import { addressTowards, ownName } from './own-address.ts';

const API_PORT = 6443;

export const FLAGS = {
  data: { ...DATA_FLAG, meaning: "this node's data directory" },
  name: { type: 'string', value: 'NAME', meaning: "the node's name (default: the host name)" },
  host: {
    type: 'string',
    value: 'HOST',
    meaning:
      'name or IPv4 address at which the others reach this machine (default: the address on the route to the cluster)',
  },
  port: ADDRESS_FLAGS.port,
  'peer-port': ADDRESS_FLAGS['peer-port'],
  runtime: RUNTIME_FLAG,
  agent: { type: 'boolean', meaning: 'join as an agent, which only runs Pods' },
  anew: {
    type: 'boolean',
    meaning: 'rejoin with the node in DIR after its removal or a restore; its volumes are kept',
  },
} as const;

export async function joinCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, FLAGS, 1);
  requireLinux('a node that joins other machines');
  const { token, host, port } = targetIn(await targetFrom(flags.positionals[0] ?? '', process.stdin));
  if (flags.values['anew'] === true) {
    const other = ['name', 'host', 'port', 'peer-port', 'runtime'].find((name) => flags.values[name] !== undefined);
    if (other !== undefined) throw new UsageError(`--${other} cannot be changed with --anew; leave it out`);
    const layout = layoutOf(textFlag(flags, 'data', DATA_FLAG.default));
    return await joinAnew(layout, { server: `https://${host}:${port}`, token }, flags.values['agent'] === true);
  }
  const own = flags.values['host'] === undefined ? await addressTowards(host) : hostFlag(flags);
  if (own === undefined) throw new UsageError(`there is no route to ${host}; correct the address after the @`);
  const settings = settingsFor({
    name: nameFlag(flags),
    host: own,
    ...portFlags(flags),
    runtime: choiceFlag(flags, 'runtime', 'auto', RUNTIMES),
    join: { server: `https://${host}:${port}`, token },
    isAgent: flags.values['agent'] === true,
  });
  if (isLoopbackAddress(settings.peer.advertise) !== isLoopbackAddress(`${host}:${port}`))
    throw new UsageError(`--host is ${own}, which ${host} cannot reach; give the address of this machine`);
  return await startMachine(textFlag(flags, 'data', DATA_FLAG.default), settings);
}

/** Faults: UsageError. */
export function nameFlag(flags: Flags): string {
  const name = textFlag(flags, 'name', ownName());
  if (name === '') throw new UsageError("this machine's host name is not a valid node name; give one with --name");
  return name;
}

/** `-` is the first line of the input: other users of this machine see the words of a command, and the token is one of them. */
export async function targetFrom(given: string, input: Readable): Promise<string> {
  return given === '-' ? ((await text(input)).trim().split('\n')[0] ?? '') : given;
}

/** Faults: UsageError. */
export function targetIn(target: string): { token: string; host: string; port: number } {
  const [, token = '', host = '', port = String(API_PORT)] =
    /^(kontiki1\.[^@\s]+)@([^:@\s]+)(?::(\d{1,5}))?$/.exec(target) ?? [];
  if (token === '' || Number(port) > 65_535)
    throw new UsageError(
      asTyped(
        "the target must be TOKEN@HOST:PORT, as 'kontiki up --host' and 'kontiki join' print it on the other machine",
      ),
    );
  return { token, host, port: Number(port) };
}
