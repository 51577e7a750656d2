/**
 * Reads flags. The error for a wrong flag names it, its value and a correct value. A command's flags are a table that is read
 * here and printed by help.ts.
 */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf } from '#src/base/fault.ts';
import { ALL_ADDRESSES, isHost } from '#src/node/addresses.ts';
import { defaultData, LOCAL_DATA, nodeData } from './machine/default-data.ts';

/** The command line is wrong; the usage line is printed with it. */
export class UsageError extends Error {}

export interface Flag {
  type: 'string' | 'boolean';
  /** One letter, where kubectl has one for the same flag. */
  short?: string;
  /** Stands for the value in the help: DIR, PORT. */
  value?: string;
  /** The value when the flag is left out. */
  default?: string;
  /** Looks for the value when the flag is left out; `default` counts if it finds none. */
  find?: () => string | undefined;
  /** All values that the flag takes, where they are few. */
  choices?: readonly string[];
  /** The flag may be repeated; `listFlag` reads it. */
  isList?: true;
  /** The line in the help. */
  meaning: string;
}

export type FlagTable = Readonly<Record<string, Flag>>;

/** Most commands have this flag. */
export const DATA_FLAG = {
  type: 'string',
  value: 'DIR',
  default: LOCAL_DATA,
  find: defaultData,
  meaning: "the data directory; not needed for this machine's node",
} as const satisfies Flag;
/** For commands that act on one node, and never on a local cluster. */
export const NODE_DATA_FLAG = { ...DATA_FLAG, find: nodeData } as const satisfies Flag;
export const RUNTIMES = ['auto', 'docker', 'containerd', 'process'] as const;
export const RUNTIME_FLAG = {
  type: 'string',
  value: 'RUNTIME',
  default: 'auto',
  choices: RUNTIMES,
  meaning: 'auto, docker, containerd or process',
} as const satisfies Flag;
export const JSON_FLAG = { type: 'boolean', meaning: 'print JSON' } as const satisfies Flag;

export interface Flags {
  values: Record<string, string | boolean | undefined>;
  positionals: string[];
  /** The table with which the flags were read. */
  table?: FlagTable;
  /** The flags as they were given, in order. */
  given?: { name: string; value: string | undefined }[];
}

/**
 * Flags and names may come in any order. `positionals` is the number of names; 'optional' means one or none, 'any' any number.
 * Faults: UsageError names an unknown, malformed, empty or repeated flag, and surplus names.
 */
export function readFlags(args: string[], table: FlagTable, positionals: number | 'optional' | 'any' = 0): Flags {
  const [least, most] =
    typeof positionals === 'number' ? [positionals, positionals] : [0, positionals === 'any' ? Infinity : 1];
  const options = Object.fromEntries(
    Object.entries(table).map(([name, { type, short }]) => [name, { type, ...(short === undefined ? {} : { short }) }]),
  );
  try {
    const parsed = parseArgs({ args, options, allowPositionals: most > 0, strict: true, tokens: true });
    const given = parsed.positionals;
    refuseDoubtful(parsed.tokens, table);
    if (given.length < least) throw new UsageError(`${least === 1 ? 'one name' : `${least} names`} must be given`);
    if (given.length > most)
      throw new UsageError(`too many arguments: '${given.slice(most).join(' ')}' is not expected`);
    const flags = parsed.tokens.filter((token) => token.kind === 'option');
    return { values: parsed.values as Flags['values'], positionals: parsed.positionals, table, given: flags };
  } catch (error) {
    // Node's own message ends with advice that does not fit here, about names that begin with a dash.
    throw error instanceof UsageError ? error : new UsageError(messageOf(error).replace(/\. To specify [^]*/, ''));
  }
}

/** The task of a command that has several, as in `wal verify`. Faults: UsageError lists the tasks. */
export function taskOf<Task extends string>(given: string | undefined, tasks: readonly Task[]): Task {
  const task = tasks.find((one) => one === given);
  if (task !== undefined) return task;
  const why = given === undefined ? 'a subcommand is missing' : `'${given}' is not a subcommand`;
  throw new UsageError(`${why}; it must be ${tasks.length === 1 ? '' : 'one of '}${tasks.join(', ')}`);
}

type Token = NonNullable<ReturnType<typeof parseArgs>['tokens']>[number];

/**
 * Refuses empty values: most come from a shell variable that is not set. If such a flag counted as left out, a node that should
 * join a cluster would begin one of its own; an empty directory would mean the shell's folder.
 */
function refuseDoubtful(tokens: readonly Token[], table: FlagTable): void {
  const seen = new Map<string, string | undefined>();
  for (const token of tokens) {
    if (token.kind === 'positional' && token.value === '')
      throw new UsageError('a name is empty; is a shell variable not set?');
    if (token.kind !== 'option') continue;
    const { name, value } = token;
    if (value === '') throw new UsageError(`--${name} is ''; give it a value, or leave it out`);
    if (table[name]?.isList !== true && seen.has(name) && seen.get(name) !== value)
      throw new UsageError(`--${name} is given twice, as '${seen.get(name)}' and '${value}'; leave one of them out`);
    seen.set(name, value);
  }
}

/** The given value, else the default of the table, which the help shows too. */
const valueOf = ({ values, table }: Flags, name: string): string | boolean | undefined =>
  values[name] ?? table?.[name]?.find?.() ?? table?.[name]?.default;

/**
 * A whole number within bounds; `fallback` where the table has no default. Only decimal digits are taken: 0x10 or 1e3 is more
 * often a typing mistake than intended.
 */
export function integerFlag(
  flags: Flags,
  name: string,
  fallback: number,
  bounds: { min: number; max: number },
): number {
  const given = valueOf(flags, name);
  if (given === undefined) return fallback;
  const value = /^-?\d+$/.test(String(given)) ? Number(given) : NaN;
  if (!Number.isSafeInteger(value) || value < bounds.min || value > bounds.max) {
    throw new UsageError(
      `--${name} is '${String(given)}'; it must be a whole number from ${bounds.min} to ${bounds.max}`,
    );
  }
  return value;
}

const PORTS = { min: 1, max: 65_535 };
/** Peer links listen this far above a node's API port. */
export const PEER_PORT_OFFSET = 1000;

/** The flags for the address and ports of one node. */
export const ADDRESS_FLAGS = {
  host: {
    type: 'string',
    value: 'HOST',
    default: '127.0.0.1',
    meaning: 'name or IPv4 address at which the other nodes reach this one',
  },
  port: { type: 'string', value: 'PORT', default: '6443', meaning: 'the API port' },
  'peer-port': {
    type: 'string',
    value: 'PORT',
    meaning: 'the port for links from other nodes (default: --port + 1000)',
  },
} as const satisfies FlagTable;

/** --port and --peer-port of one node. */
export function portFlags(flags: Flags): { port: number; peerPort: number } {
  const port = integerFlag(flags, 'port', 6443, PORTS);
  const peerPort = integerFlag(flags, 'peer-port', port + PEER_PORT_OFFSET, PORTS);
  if (peerPort > PORTS.max)
    throw new UsageError(`--port is '${port}', and the peer links would be at ${peerPort}; add --peer-port`);
  return { port, peerPort };
}

/** --host of one node: where others reach it. */
export function hostFlag(flags: Flags): string {
  const host = textFlag(flags, 'host', '127.0.0.1');
  if (!isHost(host) || host === ALL_ADDRESSES)
    throw new UsageError(
      `--host is '${host}'; it must be the name or IPv4 address at which the other nodes reach this one`,
    );
  return host;
}

export function choiceFlag<T extends string>(flags: Flags, name: string, fallback: T, choices: readonly T[]): T {
  const given = valueOf(flags, name);
  if (given === undefined) return fallback;
  if (!choices.includes(given as T))
    throw new UsageError(`--${name} is '${String(given)}'; it must be one of ${choices.join(', ')}`);
  return given as T;
}

export function textFlag(flags: Flags, name: string, fallback: string): string {
  const given = valueOf(flags, name);
  return typeof given === 'string' ? given : fallback;
}

/** All values of a flag that may be repeated; undefined if it is left out. */
export function listFlag({ given = [] }: Flags, name: string): string[] | undefined {
  const values = given.flatMap((flag) => (flag.name === name ? (flag.value ?? []) : []));
  return values.length === 0 ? undefined : values;
}

/** The end of a command that a message shows, for a data directory: nothing where the command finds it by itself. */
export const dataWords = (directory: string): string =>
  resolve(directory) === resolve(defaultData()) ? '' : ` --data ${shellWord(directory)}`;

/** Quotes a path for a shell, because readers copy the commands that a message shows. */
export function shellWord(path: string): string {
  return /^[\w@%+=:,./-]+$/.test(path) ? path : `'${path.replaceAll("'", `'\\''`)}'`;
}
