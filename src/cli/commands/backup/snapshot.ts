/** `kontiki snapshot save|verify|rehearse|restore`: files with the cluster's objects, without volumes or images. */
import { existsSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { request } from 'node:https';
import { dirname, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { requestFailureReason } from '#src/base/http-errors.ts';
import { FIRST_KEY_RANGE_READ } from '#src/base/store/view.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { keyringForStoreState, clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { type OutputChunkWriter, prepareOutputFile } from '#src/host/output-file.ts';
import { formatBackupKeyFile, readBackupKey } from '#src/backups/format/backup-key.ts';
import { generateBackupChunks, openBackup, type VerifiedBackup } from '#src/backups/format/backup.ts';
import { isNodeName, NODE_NAME_REQUIREMENT_TEXT } from '#src/node/settings/config.ts';
import {
  certainCommitIndexOf,
  lastLogEntryIdOf,
  readStoppedNodeRaftLog,
  replayLogIntoStore,
  type StoppedNodeRaftLog,
} from '#src/node/recovery/stopped-node-data.ts';
import { loadStoreFromBackup } from '#src/backups/format/read-store.ts';
import { settingFlags } from '../node/setting-flags.ts';
import { explainMissingLeader, nodesByReachability, readAdminCredentials } from '#src/local/admin.ts';
import { describeMissingRaftEntries, LOST_NODES_ADVICE, openStoppedNodeDirectory } from '../../local/data-directory.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { buildRestoredNode } from '../../machine/restored-node.ts';
import { KONTIKI_INVOCATION, withUserInvocation } from '#src/local/self.ts';
import {
  DATA_FLAG,
  readHostFlag,
  JSON_FLAG,
  type ParsedFlags,
  readPortFlags,
  quoteShellWord,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { readKeyForBackup, saveBackupKey } from './backup-keys.ts';
import { resolveBackupPath } from './restore-source.ts';
import { fetchBackupKey } from '../access/secrets.ts';
import { listOccupiedEntries } from './restore-directory.ts';

const SAVE_TIMEOUT_MS = 10_000;
const REFUSAL_LENGTH_MAX = 500;

export const SNAPSHOT_SAVE_FLAGS = {
  data: DATA_FLAG,
  json: JSON_FLAG,
  from: { type: 'string', value: 'DIR', meaning: "a stopped node's data directory, instead of the running cluster" },
} as const;

const KEY_FLAG = {
  type: 'string',
  value: 'FILE',
  meaning: "the key of the backup, or pki.json of a member's data directory; by default FILE.key beside the backup",
} as const;

export const SNAPSHOT_VERIFY_FLAGS = { json: JSON_FLAG };
export const SNAPSHOT_REHEARSE_FLAGS = { key: KEY_FLAG, json: JSON_FLAG };

export const SNAPSHOT_RESTORE_FLAGS = {
  key: KEY_FLAG,
  to: { type: 'string', value: 'DIR', meaning: 'required: the new data directory, which must be empty' },
  name: { type: 'string', value: 'NODE', meaning: 'required: the name of the node' },
  ...settingFlags('host', 'port', 'peer-port'),
} as const;

export async function snapshotCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  return await { save, verify, rehearse, restore }[requireSubcommand(given, ['save', 'verify', 'rehearse', 'restore'])](
    rest,
  );
}

const backupFileOf = ({ positionals: [file = ''] }: ParsedFlags): string =>
  resolveBackupPath(file, 'the file', "a local path; 'kontiki backup' and 'kontiki restore' work with buckets");

async function save(args: string[]): Promise<number> {
  const flags = readFlags(args, SNAPSHOT_SAVE_FLAGS, 1);
  const file = backupFileOf(flags);
  // Refuse to overwrite only regular files; a pipe or a device has no content to lose.
  if (statSync(file, { throwIfNoEntry: false })?.isFile() === true)
    throw new KontikiError('CLI_FILE_EXISTS', `${file} already exists; name another file`, 'never');
  const from = readTextFlag(flags, 'from', '');
  if (from !== '' && flags.values['data'] !== undefined)
    throw new UsageError('--data asks the running cluster, --from reads a stopped node; leave one of them out');
  if (!existsSync(dirname(file)))
    throw new KontikiError(
      'CLI_NO_DIRECTORY',
      `${file} cannot be written: there is no directory ${dirname(file)}`,
      'never',
    );
  const isJson = flags.values['json'] === true;
  const layout = from === '' ? clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki')) : undefined;
  // The backup is readable only by its owner, and gets its final name only after it has been read back and verified.
  const output = await prepareOutputFile(file, { isSecret: true, check: (aside) => printSummary(aside, isJson, file) });
  let key: string | undefined;
  await output.write(async (write) => {
    if (layout === undefined) key = await saveOffline(from, write);
    else await saveOnline(layout, write);
  });
  if (!output.isPlain) {
    console.error(`${file} is not a regular file, so it was not verified`);
    console.error(withUserInvocation(`its key is not in it; 'kontiki secrets key FILE' writes that to a file`));
    return 0;
  }
  const header = await opening(file, (backup) => Promise.resolve(backup.header));
  // No key file is needed for a node of an older release, which includes the key in the backup.
  if (header.clusterKey !== undefined) return 0;
  key ??= await fetchBackupKey(layout!).catch((error: unknown) => {
    const next = "'kontiki secrets key FILE' writes it later, and a restore needs it";
    throw new KontikiError(
      'CLI_NO_KEY',
      `${file} is saved, but not its key: ${errorMessageOf(error)}; ${next}`,
      'later',
      error,
    );
  });
  if (clusterKeyIdOf(readBackupKey(key, file)) !== header.keyId) {
    const message = `${file} was saved while the cluster's key was replaced, and its key is gone; remove it, and save another`;
    throw new KontikiError('CLI_NO_KEY', message, 'later');
  }
  const beside = await saveBackupKey(file, key);
  const advice = `${beside} decrypts it: store it separately; a restore needs both files`;
  const limit = withUserInvocation(
    "a snapshot has only objects; 'kontiki backup' also saves volumes and loaded images",
  );
  for (const line of [advice, limit]) (isJson ? console.error : console.log)(line);
  return 0;
}

async function saveOnline(layout: ClusterFileLayout, write: OutputChunkWriter): Promise<void> {
  const shape = readClusterTopology(layout);
  const { authorityPem, certificatePem, privateKeyPem } = readAdminCredentials(layout);
  const failures: string[] = [];
  for (const node of await nodesByReachability(layout, shape)) {
    const done = await new Promise<boolean>((answer, reject) => {
      let began = false;
      const failed = (why: string): void => {
        if (began)
          reject(
            new KontikiError('CLI_NO_ANSWER', `${node.name} stopped in the middle of the snapshot: ${why}`, 'later'),
          );
        else {
          failures.push(`${node.name}: ${why}`);
          answer(false);
        }
      };
      const sent = request(
        {
          host: node.host ?? '127.0.0.1',
          port: node.apiPort,
          path: '/cluster/v1/snapshot',
          ca: authorityPem,
          cert: certificatePem,
          key: privateKeyPem,
          agent: false,
          timeout: SAVE_TIMEOUT_MS,
        },
        (response) => {
          if (response.statusCode !== 200) {
            text(response).then(
              (said) => failed(`status ${response.statusCode}: ${said.slice(0, REFUSAL_LENGTH_MAX)}`),
              (error: unknown) => failed(errorMessageOf(error)),
            );
            return;
          }
          began = true;
          response.on('data', (chunk: Buffer) => {
            try {
              write(chunk);
            } catch (error) {
              reject(error instanceof Error ? error : new Error(String(error)));
              sent.destroy();
            }
          });
          response.on('end', () => answer(true));
          response.on('error', (error) => failed(errorMessageOf(error)));
        },
      );
      sent.on('timeout', () => sent.destroy(new Error(`no answer within ${SAVE_TIMEOUT_MS / 1000} s`)));
      sent.on('error', (error) => failed(requestFailureReason(error)));
      sent.end();
    });
    if (done) return;
  }
  const why = (await explainMissingLeader(layout, shape)) ?? `no node returned a snapshot: ${failures.join('; ')}`;
  throw new KontikiError('CLI_NO_ANSWER', `${why}. To save a stopped node's state, use '--from DIR'`, 'later');
}

/** Writes a backup from a stopped node's data directory, and returns the text of the backup's key file. */
async function saveOffline(directory: string, write: OutputChunkWriter): Promise<string> {
  const opened = await openStoppedNodeDirectory(directory);
  try {
    const found = await readStoppedNodeRaftLog(opened);
    checkWhole(opened.path, found);
    const committed = certainCommitIndexOf(opened, found);
    const store = await replayLogIntoStore(opened, found, committed).catch((error: unknown) => {
      throw isKontikiError(error, 'WAL_CORRUPT') ? notWhole(opened.path, error.message) : error;
    });
    const facts = {
      clusterId: opened.identity.clusterId,
      node: opened.identity.nodeName,
      takenAtMs: Date.now(),
      term: found.hardState.currentTerm,
      voters: found.configuration?.voters ?? [],
      keys: opened.keys,
    };
    for await (const chunk of generateBackupChunks(store, facts, () => Promise.resolve())) write(chunk);
    const uncertain = lastLogEntryIdOf(found).index - committed;
    if (uncertain > 0)
      // This warning goes to stderr, so it is not part of the --json output.
      console.error(
        `left out: everything after index ${committed}, ${uncertain === 1 ? 'one entry' : `${uncertain} entries`}. This node did not know it to be committed, ` +
          'but it may have been acknowledged; another node may have more, and a backup of the running cluster has every acknowledged write',
      );
    const { clusterKey } = keyringForStoreState(opened.keys, store);
    return formatBackupKeyFile({ clusterId: opened.identity.clusterId, clusterKey });
  } finally {
    await opened.disk.unlock();
  }
}

/**
 * Rejects an incomplete write-ahead log, because a backup that lacks acknowledged writes would look valid until it is
 * restored.
 */
function checkWhole(path: string, log: StoppedNodeRaftLog): void {
  if (log.repairTo !== undefined) throw notWhole(path, `${describeMissingRaftEntries(log)} (${log.trouble})`);
  if (log.diverged !== undefined) throw notWhole(path, `its state has ${log.diverged}`);
}

function notWhole(path: string, why: string): KontikiError {
  const next = `take the backup from another node; if this is all that is left, 'kontiki recover ${path}' shows what can be recovered`;
  return new KontikiError('CLI_NOT_WHOLE', `${path} is damaged or incomplete: ${why}; ${next}`, 'elsewhere');
}

async function opening<T>(file: string, use: (backup: VerifiedBackup, bytes: number) => Promise<T>): Promise<T> {
  if (!pathExistsOrThrow(file)) throw new KontikiError('CLI_NO_FILE', `${file} does not exist`, 'never');
  const facts = statSync(file);
  if (facts.isDirectory())
    throw new KontikiError('CLI_NO_FILE', `${file} is a directory; name the file that snapshot save made`, 'never');
  const { size } = facts;
  const handle = await open(file, 'r');
  try {
    const read = async (offset: number, length: number): Promise<Uint8Array> => {
      const { buffer, bytesRead } = await handle.read(new Uint8Array(length), 0, length, offset);
      return buffer.subarray(0, bytesRead);
    };
    return await use(await openBackup({ size, read }, file), size);
  } finally {
    await handle.close();
  }
}

async function printSummary(file: string, isJson: boolean, name = file): Promise<void> {
  await opening(file, async ({ header, body }, bytes) => {
    const store = await loadStoreFromBackup(body());
    const keys = store.range({ from: '', to: '~~', ...FIRST_KEY_RANGE_READ }).count;
    const { clusterId, node, takenAtMs, revision, index, term, voters } = header;
    if (isJson) {
      // Print only selected fields, because the header may also contain the cluster key.
      const facts = { clusterId, node, takenAt: new Date(takenAtMs).toISOString(), revision, index, term, voters };
      console.log(JSON.stringify({ file: name, bytes, keys, ...facts }, null, 2));
      return;
    }
    console.log(`${name}: ${bytes} bytes, ${keys} keys at revision ${revision} (index ${index}, term ${term})`);
    console.log(
      `cluster ${clusterId} (voters ${voters.join(', ')}), taken by ${node} at ${new Date(takenAtMs).toISOString().slice(0, 19)}Z; verified`,
    );
  });
}

async function verify(args: string[]): Promise<number> {
  const flags = readFlags(args, SNAPSHOT_VERIFY_FLAGS, 1);
  await printSummary(backupFileOf(flags), flags.values['json'] === true);
  return 0;
}

async function rehearse(args: string[]): Promise<number> {
  const flags = readFlags(args, SNAPSHOT_REHEARSE_FLAGS, 1);
  // Import lazily, because only this subcommand needs the simulator.
  const { rehearseBackup } = await import('./rehearse.ts');
  const isJson = flags.values['json'] === true;
  const file = backupFileOf(flags);
  return await opening(file, (backup, bytes) => {
    const clusterKey =
      backup.header.clusterKey ?? readKeyForBackup(file, backup.header, readTextFlag(flags, 'key', ''));
    return rehearseBackup({ ...backup, header: { ...backup.header, clusterKey } }, bytes, isJson);
  });
}

async function restore(args: string[]): Promise<number> {
  const flags = readFlags(args, SNAPSHOT_RESTORE_FLAGS, 1);
  const file = backupFileOf(flags);
  const to = readTextFlag(flags, 'to', '');
  const name = readTextFlag(flags, 'name', '');
  if (to === '' || name === '') throw new UsageError('--to DIR and --name NODE are required');
  if (!isNodeName(name)) throw new UsageError(`--name is '${name}'; it must be ${NODE_NAME_REQUIREMENT_TEXT}`);
  const host = readHostFlag(flags);
  const { port, peerPort } = readPortFlags(flags);
  const directory = resolve(to);
  if (pathExistsOrThrow(directory) && !statSync(directory).isDirectory())
    throw new KontikiError('CLI_NOT_EMPTY', `${directory} is a file; name a new directory`, 'never');
  if (pathExistsOrThrow(directory) && listOccupiedEntries(directory).length > 0) {
    throw new KontikiError(
      'CLI_NOT_EMPTY',
      `${directory} is not empty; a restore never overwrites a node. Name a new directory, or remove this one first`,
      'never',
    );
  }
  return await opening(file, async ({ header, body }) => {
    const clusterKey = header.clusterKey ?? readKeyForBackup(file, header, readTextFlag(flags, 'key', ''));
    const store = await loadStoreFromBackup(body());
    const node = { name, host, port, peerPort, runtime: 'auto' } as const;
    const identity = await buildRestoredNode(directory, {
      store,
      header,
      clusterKey,
      knownRevision: store.revision,
      node,
    });
    console.log(
      `${directory}: node ${name} of a new cluster ${identity.clusterId}, with the state of ${header.clusterId}`,
    );
    console.log(`start it with: ${KONTIKI_INVOCATION} up --data ${quoteShellWord(directory)}`);
    console.log(
      `or, under a supervisor: ${KONTIKI_INVOCATION} server --data ${quoteShellWord(directory)} --name ${name} --host ${host} --port ${port} --peer-port ${peerPort}`,
    );
    console.log(
      `to rejoin the old nodes with their volumes, run 'kontiki join TOKEN@${host}:${port} --anew' on each; the token is in ${directory}/join-token`,
    );
    console.log('agents reconnect automatically if this machine has the address of a former server');
    console.log(`${directory}/kubeconfig is for kubectl; the old kubeconfig also keeps working`);
    console.log(LOST_NODES_ADVICE);
    console.log(
      withUserInvocation(
        "the data of volumes is not restored; if all machines are lost, use 'kontiki restore --cluster' instead",
      ),
    );
    return 0;
  });
}
