/**
 * Parses command-line flags. The error for an invalid flag names the flag, its value and a valid value. Each command's
 * flags are a table that this file parses and help.ts prints.
 */
import { parseArgs } from 'node:util';
import { errorMessageOf } from '#src/base/errors.ts';
import { nearestNameHint } from '#src/base/nearest-name.ts';
import { isHostNameOrIpv4, WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import { defaultDataDirectory, findNodeDataDirectory, LOCAL_CLUSTER_DIRECTORY } from '#src/local/default-data.ts';
import { UsageError } from '#src/local/usage-error.ts';

export { dataFlagSuffix } from '#src/local/default-data.ts';
export { quoteShellWord } from '#src/local/shell-word.ts';
export { UsageError };

/** The subcommand is missing or unknown, so no usage line applies. */
export class SubcommandError extends UsageError {}

export interface FlagDefinition {
  type: 'string' | 'boolean';
  /** The flag's one-letter alias, if kubectl has the same alias for this flag. */
  short?: string;
  /** The placeholder for the value in the help text, such as DIR or PORT. */
  value?: string;
  /** The value when the flag is left out. */
  default?: string;
  /** Computes the value when the flag is omitted. If it returns undefined, `default` is used. */
  find?: () => string | undefined;
  /** The allowed values, for flags that have only a few. */
  choices?: readonly string[];
  /** The flag may be repeated; `readRepeatedFlag` reads it. */
  isList?: true;
  /** The flag's description in the help text. */
  meaning: string;
}

export type FlagTable = Readonly<Record<string, FlagDefinition>>;

/** The --data flag, which most commands have. */
export const DATA_FLAG = {
  type: 'string',
  value: 'DIR',
  default: LOCAL_CLUSTER_DIRECTORY,
  find: defaultDataDirectory,
  meaning: "the data directory; not needed for this machine's node",
} as const satisfies FlagDefinition;
/** The --data flag of commands that act on one node and never on a local cluster. */
export const NODE_DATA_FLAG = { ...DATA_FLAG, find: findNodeDataDirectory } as const satisfies FlagDefinition;
export const JSON_FLAG = { type: 'boolean', meaning: 'print JSON' } as const satisfies FlagDefinition;

export interface ParsedFlags {
  values: Record<string, string | boolean | undefined>;
  positionals: string[];
  /** The table with which the flags were read. */
  table?: FlagTable;
  /** The flags as they were given, in order. */
  given?: { name: string; value: string | undefined }[];
}

/**
 * Parses flags and positional arguments, in any order. `positionals` is the number of positional arguments; 'optional'
 * means zero or one, and 'any' means any number.
 * @throws UsageError for an unknown, malformed, empty or repeated flag, and for surplus arguments.
 */
export function readFlags(args: string[], table: FlagTable, positionals: number | 'optional' | 'any' = 0): ParsedFlags {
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
    return { values: parsed.values as ParsedFlags['values'], positionals: parsed.positionals, table, given: flags };
  } catch (error) {
    // Strip the end of Node.js's message, whose advice about arguments that start with a dash does not apply here.
    throw error instanceof UsageError ? error : new UsageError(errorMessageOf(error).replace(/\. To specify [^]*/, ''));
  }
}

/**
 * Validates a subcommand, such as `verify` in `wal verify`.
 * @throws SubcommandError, which names the near match, or else all subcommands.
 */
export function requireSubcommand<Task extends string>(given: string | undefined, tasks: readonly Task[]): Task {
  const task = tasks.find((one) => one === given);
  if (task !== undefined) return task;
  const why = given === undefined ? 'a subcommand is missing' : `'${given}' is not a subcommand`;
  const nearMatch = given === undefined ? '' : nearestNameHint(given, tasks);
  if (nearMatch !== '') throw new SubcommandError(`${why}${nearMatch}`);
  throw new SubcommandError(`${why}; it must be ${tasks.length === 1 ? '' : 'one of '}${tasks.join(', ')}`);
}

type Token = NonNullable<ReturnType<typeof parseArgs>['tokens']>[number];

/**
 * Rejects empty flag values, which mostly come from an unset shell variable. If such a flag were treated as omitted, a
 * node that should join a cluster would bootstrap a new cluster, and an empty directory name would mean the working
 * directory.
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

/** Returns a flag's given value, or else its default from the table, which the help also shows. */
const valueOf = ({ values, table }: ParsedFlags, name: string): string | boolean | undefined =>
  values[name] ?? table?.[name]?.find?.() ?? table?.[name]?.default;

/**
 * Reads an integer flag within bounds; `fallback` applies if the table has no default. Only decimal digits are
 * accepted, because 0x10 or 1e3 is more often a typo than intended.
 */
export function readIntegerFlag(
  flags: ParsedFlags,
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
/** The default distance from a node's API port to its peer port. */
export const PEER_PORT_OFFSET = 1000;

/** Reads a node's --port and --peer-port flags. */
export function readPortFlags(flags: ParsedFlags): { port: number; peerPort: number } {
  const port = readIntegerFlag(flags, 'port', 6443, PORTS);
  const peerPort = readIntegerFlag(flags, 'peer-port', port + PEER_PORT_OFFSET, PORTS);
  if (peerPort > PORTS.max)
    throw new UsageError(`--port is '${port}', and the peer links would be at ${peerPort}; add --peer-port`);
  return { port, peerPort };
}

/** Reads a node's --host flag: the address at which other nodes reach it. */
export function readHostFlag(flags: ParsedFlags): string {
  const host = readTextFlag(flags, 'host', '127.0.0.1');
  if (!isHostNameOrIpv4(host) || host === WILDCARD_LISTEN_ADDRESS)
    throw new UsageError(
      `--host is '${host}'; it must be the name or IPv4 address at which the other nodes reach this one`,
    );
  return host;
}

export function readChoiceFlag<T extends string>(
  flags: ParsedFlags,
  name: string,
  fallback: T,
  choices: readonly T[],
): T {
  const given = valueOf(flags, name);
  if (given === undefined) return fallback;
  if (!choices.includes(given as T))
    throw new UsageError(`--${name} is '${String(given)}'; it must be one of ${choices.join(', ')}`);
  return given as T;
}

export function readTextFlag(flags: ParsedFlags, name: string, fallback: string): string {
  const given = valueOf(flags, name);
  return typeof given === 'string' ? given : fallback;
}

/** All values of a flag that may be repeated; undefined if it is left out. */
export function readRepeatedFlag({ given = [] }: ParsedFlags, name: string): string[] | undefined {
  const values = given.flatMap((flag) => (flag.name === name ? (flag.value ?? []) : []));
  return values.length === 0 ? undefined : values;
}
