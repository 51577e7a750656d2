/**
 * Builds a node's settings from a file or from flags, in the form that `parseNodeConfig` accepts. Files that the
 * settings refer to (the join token, the audit policy) are read here, because a node opens no files by itself.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf, type Fault } from '#src/base/fault.ts';
import { readSettingsFile, readTextFile } from '#src/host/user-files.ts';
import { InvalidSettingFault } from '#src/node/settings/setting-values.ts';
import type { CommandUsageForm } from '../help.ts';
import {
  ADDRESS_FLAGS,
  readChoiceFlag,
  CONTAINER_RUNTIME_CHOICES,
  type FlagTable,
  readIntegerFlag,
  type ParsedFlags,
  RUNTIME_FLAG,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import { inlineAuthSettingsFiles } from './access-files.ts';
import { resolveNodeAddress } from './last-address.ts';

const DATA = { type: 'string', value: 'DIR', meaning: "required: this node's data directory" } as const;
const LOG_FILE = {
  type: 'string',
  value: 'FILE',
  meaning: 'log to this file, rotated to FILE.1 at 8 MB (default: standard error)',
} as const;

/** The audit flags. They may be combined with `--config`, because the audit policy may differ between starts. */
const AUDIT_FLAGS = {
  'audit-policy-file': {
    type: 'string',
    value: 'FILE',
    meaning: 'the audit policy (audit.k8s.io/v1 Policy)',
  },
  'audit-log-maxsize': { type: 'string', value: 'MB', meaning: 'maximum size of an audit log file' },
  'audit-log-maxbackup': { type: 'string', value: 'COUNT', meaning: 'number of old audit log files to keep' },
  'audit-log-maxage': { type: 'string', value: 'DAYS', meaning: 'maximum age of old audit log files' },
} as const;

/** The flags of a node that is configured by a settings file. */
export const NODE_CONFIG_FILE_FLAGS = {
  data: DATA,
  config: { type: 'string', value: 'FILE', meaning: 'required: the settings file (docs/settings.md)' },
  'log-file': LOG_FILE,
  ...AUDIT_FLAGS,
} as const satisfies FlagTable;

/** The flags of a node that is configured without a settings file. */
export const NODE_INLINE_FLAGS = {
  data: DATA,
  name: { type: 'string', value: 'NAME', meaning: 'required: the name of the node, unique in the cluster' },
  ...ADDRESS_FLAGS,
  'shared-port': {
    type: 'string',
    value: 'PORT',
    default: '0',
    meaning: 'an extra API port that all nodes on this host share; 0 for none',
  },
  runtime: RUNTIME_FLAG,
  'join-server': { type: 'string', value: 'URL', meaning: 'join the cluster of the node at this URL' },
  'join-token-file': {
    type: 'string',
    value: 'FILE',
    meaning: "a file with the token that 'kontiki join-token' prints",
  },
  'join-token': { type: 'string', value: 'TOKEN', meaning: 'the token itself; other users of this host may see it' },
  peers: {
    type: 'string',
    value: 'NAME=HOST:PORT,…',
    meaning: "the other nodes' peer addresses, after all addresses have changed",
  },
  'log-file': LOG_FILE,
  ...AUDIT_FLAGS,
} as const satisfies FlagTable;

const NOTES = [
  'It listens at --port (API) and --peer-port (links from other nodes); the other machines must reach both.',
  'Restarted without --host, --port or --peer-port, a node keeps its previous address.',
  'Services of type NodePort are at 30000 to 32767. SIGTERM stops the node, and its containers keep running;',
  "'kontiki down --data DIR' stops both.",
];

export const NODE_USAGE_FORMS: readonly CommandUsageForm[] = [
  { names: '--data DIR --config FILE', flags: NODE_CONFIG_FILE_FLAGS },
  { names: '--data DIR --name NAME', flags: NODE_INLINE_FLAGS, notes: [NOTES.join('\n')] },
];

/** The settings that `kontiki server` was given, complete and not yet validated. Faults: UsageError, CONFIG_INVALID. */
export function readNodeSettings(flags: ParsedFlags, data: string): unknown {
  const file = readTextFlag(flags, 'config', '');
  return inlineSettingsFiles(file === '' ? settingsOfFlags(flags, data) : settingsOfFile(flags, file), flags, data);
}

/**
 * Returns the settings with the contents of the referenced files inlined. `data` is the node's data directory, if
 * known.
 */
export function inlineSettingsFiles(settings: unknown, flags: ParsedFlags, data?: string): unknown {
  return withJoinToken(inlineAuthSettingsFiles(withAuditPolicy(settings, flags)), data);
}

function settingsOfFile(flags: ParsedFlags, file: string): unknown {
  const others = Object.keys(flags.values).filter((name) => !Object.hasOwn(NODE_CONFIG_FILE_FLAGS, name));
  if (others.length > 0) throw new UsageError(`--config FILE holds all settings; leave out --${others.join(', --')}`);
  return readSettingsFile(file, '--config');
}

function settingsOfFlags(flags: ParsedFlags, data: string): unknown {
  if (readTextFlag(flags, 'name', '') === '') throw new UsageError('either --config FILE or --name NAME is needed');
  const { host, port, peerPort } = resolveNodeAddress(flags, data);
  const joining = joinOf(flags);
  return {
    name: readTextFlag(flags, 'name', ''),
    api: { host, port, sharedPort: readIntegerFlag(flags, 'shared-port', 0, { min: 0, max: 65_535 }) },
    peer: { host, port: peerPort, advertise: `${host}:${peerPort}` },
    runtime: readChoiceFlag(flags, 'runtime', 'auto', CONTAINER_RUNTIME_CHOICES),
    ...(joining === undefined ? {} : { join: joining }),
    peers: parsePeersFlag(readTextFlag(flags, 'peers', '')),
  };
}

/** Parses the --peers flag, such as `b=192.0.2.12:7443,c=192.0.2.13:7443`, into the `peers` setting. */
export function parsePeersFlag(given: string): Record<string, string> {
  if (given === '') return {};
  return Object.fromEntries(
    given.split(',').map((pair) => {
      const [name = '', address, ...rest] = pair.trim().split('=');
      if (name === '' || !address || rest.length > 0)
        throw new UsageError(
          `--peers has '${pair}'; it must be NAME=HOST:PORT for each other node, separated by commas`,
        );
      return [name, address];
    }),
  );
}

function joinOf(flags: ParsedFlags): object | undefined {
  const [server, token, tokenFile] = ['join-server', 'join-token', 'join-token-file'].map((name) =>
    readTextFlag(flags, name, ''),
  ) as [string, string, string];
  if (token !== '' && tokenFile !== '')
    throw new UsageError('--join-token and --join-token-file both give the token; leave out --join-token');
  // Require both the server and the token flag. With only one of them the node would bootstrap a new cluster, or fail
  // later with a less helpful error.
  if ((server === '') !== (token === '' && tokenFile === ''))
    throw new UsageError(
      `--join-${server === '' ? 'server' : 'token'} is missing; a node that joins needs --join-server URL and --join-token-file FILE`,
    );
  if (server === '') return undefined;
  return { server, ...(token === '' ? { tokenFile } : { token }) };
}

/** Replaces `join.tokenFile` by the token in that file. */
function withJoinToken(settings: unknown, data: string | undefined): unknown {
  const given = settings as { join?: { tokenFile?: unknown; token?: unknown } } | null;
  const { tokenFile, ...joining } = given?.join ?? {};
  if (tokenFile === undefined) return settings;
  const wrong = (why: string, error?: unknown): Fault =>
    new InvalidSettingFault({ field: 'join.tokenFile', value: tokenFile }, why, error);
  if (typeof tokenFile !== 'string' || tokenFile === '') throw wrong('it must be a file with the join token');
  if (joining.token !== undefined) throw wrong("it cannot be combined with 'join.token'");
  try {
    const token = readTextFile(tokenFile).trim();
    if (token === '') throw new Error('it is empty');
    return { ...given, join: { ...joining, token } };
  } catch (error) {
    // A node that has joined no longer needs the token, and careful operators remove the file.
    if (data !== undefined && existsSync(join(data, 'identity.json'))) {
      const { join: _done, ...others } = given ?? {};
      return others;
    }
    throw wrong(`it cannot be read: ${errorMessageOf(error)}; 'kontiki join-token' prints a token for it`, error);
  }
}

/** Replaces `audit.policyFile`, or --audit-policy-file, by the policy in that file. */
function withAuditPolicy(settings: unknown, flags: ParsedFlags): unknown {
  const given = settings as { audit?: { policyFile?: unknown } } | null;
  const flag = readTextFlag(flags, 'audit-policy-file', '');
  const file = flag || given?.audit?.policyFile;
  if (typeof file !== 'string' || file === '') return settings;
  const { policyFile: _read, ...audit } = given?.audit ?? {};
  const sizes = {
    maxSizeMb: readIntegerFlag(flags, 'audit-log-maxsize', -1, { min: -1, max: 10_000 }),
    maxBackups: readIntegerFlag(flags, 'audit-log-maxbackup', -1, { min: -1, max: 1000 }),
    maxAgeDays: readIntegerFlag(flags, 'audit-log-maxage', -1, { min: -1, max: 3650 }),
  };
  const set = Object.fromEntries(Object.entries(sizes).filter(([, size]) => size >= 0));
  try {
    return { ...given, audit: { ...audit, ...set, policy: readSettingsFile(file, 'the audit policy') } };
  } catch (error) {
    if (flag !== '') throw error;
    throw new InvalidSettingFault({ field: 'audit.policyFile', value: file }, errorMessageOf(error), error);
  }
}
