/**
 * Builds a node's settings from a file or from flags, in the form that `parseNodeConfig` accepts. Files that the
 * settings refer to (the join token, the audit policy) are read here, because a node opens no files by itself.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf, type KontikiError } from '#src/base/errors.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import { readSettingsFile, readTextFile } from '#src/host/user-files.ts';
import { InvalidSettingError } from '#src/node/settings/setting-row.ts';
import type { CommandUsageForms } from '../../usage-forms.ts';
import { type FlagTable, type ParsedFlags, readTextFlag, UsageError } from '../../usage.ts';
import { inlineAuthSettingsFiles } from './access-files.ts';
import { resolveNodeAddress } from './last-address.ts';
import { readSettingFlags, settingFlags } from './setting-flags.ts';

const DATA = { type: 'string', value: 'DIR', meaning: "required: this node's data directory" } as const;
const LOG_FILE = {
  type: 'string',
  value: 'FILE',
  meaning: 'log to this file, rotated to FILE.1 at 8 MB (default: standard error)',
} as const;

/** The audit flags. They may be combined with `--config`, because the audit policy may differ between starts. */
const AUDIT_FLAGS = settingFlags('audit-policy-file', 'audit-log-maxsize', 'audit-log-maxbackup', 'audit-log-maxage');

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
  ...settingFlags('name', 'host', 'port', 'peer-port', 'shared-port', 'runtime'),
  ...settingFlags('join-server', 'join-token-file', 'join-token', 'peers'),
  'log-file': LOG_FILE,
  ...AUDIT_FLAGS,
} as const satisfies FlagTable;

const NOTES = [
  'It listens at --port (API) and --peer-port (links from other nodes); the other machines must reach both.',
  'Restarted without --host, --port or --peer-port, a node keeps its previous address.',
  'Services of type NodePort are at 30000 to 32767. SIGTERM stops the node, and its containers keep running.',
  "'kontiki down --data DIR' stops both.",
];

/** An agent cannot start a cluster, so its example joins one. */
const INLINE_EXAMPLES = {
  server: 'kontiki server --data /var/lib/kontiki --name a --host 192.0.2.1',
  agent:
    'kontiki agent --data /var/lib/kontiki --name w --host 192.0.2.4 --join-server https://192.0.2.1:6443 --join-token-file token',
};

export const nodeUsageForms = (command: 'server' | 'agent'): CommandUsageForms => [
  {
    names: '--data DIR --config FILE',
    summary: 'run the node in the foreground, with the settings of a file',
    example: `kontiki ${command} --data /var/lib/kontiki --config /etc/kontiki/node.yaml`,
    flags: NODE_CONFIG_FILE_FLAGS,
  },
  {
    names: '--data DIR --name NAME',
    summary: 'run the node in the foreground, with its settings as flags',
    example: INLINE_EXAMPLES[command],
    flags: NODE_INLINE_FLAGS,
    notes: [NOTES.join(' ')],
  },
];

/** The settings that `kontiki server` was given, complete and not yet validated. @throws UsageError, CONFIG_INVALID. */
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
  requireCompleteJoinFlags(flags);
  // The audit flags are applied later, since they may also be combined with --config.
  const { api, ...others } = readSettingFlags(onlyFlags(flags, (name) => !(name in AUDIT_FLAGS)));
  return {
    ...others,
    api: { ...(api as object), host, port },
    peer: { host, port: peerPort, advertise: `${host}:${peerPort}` },
    peers: parsePeersFlag(readTextFlag(flags, 'peers', '')),
  };
}

function onlyFlags(flags: ParsedFlags, isKept: (name: string, value: unknown) => boolean): ParsedFlags {
  const kept = Object.entries(flags.values).filter(([name, value]) => isKept(name, value));
  return { ...flags, values: Object.fromEntries(kept) };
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

function requireCompleteJoinFlags(flags: ParsedFlags): void {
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
}

/** Replaces `join.tokenFile` by the token in that file. */
function withJoinToken(settings: unknown, data: string | undefined): unknown {
  const given = settings as { join?: { tokenFile?: unknown; token?: unknown } } | null;
  const { tokenFile, ...joining } = given?.join ?? {};
  if (tokenFile === undefined) return settings;
  const wrong = (why: string, error?: unknown): KontikiError =>
    invalidFileError('join.tokenFile', tokenFile, why, error);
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
  // A limit of -1 counts as not given.
  const fromFlags = readSettingFlags(onlyFlags(flags, (_name, value) => value !== '-1'))['audit'] as object | undefined;
  const { policyFile: _read, ...audit } = { ...given?.audit, ...fromFlags };
  try {
    return { ...given, audit: { ...audit, policy: readSettingsFile(file, 'the audit policy') } };
  } catch (error) {
    throw flag === '' ? invalidFileError('audit.policyFile', file, errorMessageOf(error), error) : error;
  }
}

const invalidFileError = (field: string, file: unknown, why: string, cause: unknown): KontikiError =>
  new InvalidSettingError(new InvalidFieldError(field, `is ${JSON.stringify(file)}; ${why}`), cause);
