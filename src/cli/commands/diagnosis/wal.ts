/**
 * `kontiki wal dump|verify`: prints or verifies the write-ahead log of a stopped node. Both subcommands are read-only.
 */
import type { RaftEntry } from '#src/consensus/raft/types.ts';
import { decodeConfiguration } from '#src/consensus/raft/configuration.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { decodeStoreCommand } from '#src/consensus/store/codec.ts';
import type { StoreOperation, Transaction } from '#src/base/store/command.ts';
import { walSegmentFileName } from '#src/consensus/wal/names.ts';
import { verifySnapshotFile } from '#src/consensus/wal/snapshot-file.ts';
import {
  lastLogEntryIdOf,
  readStoppedNodeRaftLog,
  type StoppedNodeRaftLog,
} from '#src/node/recovery/stopped-node-data.ts';
import { formatTextTable } from '../../help.ts';
import {
  describeMissingRaftEntries,
  type OpenedDataDirectory,
  openStoppedNodeDirectory,
} from '../../local/data-directory.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { findNodeDataDirectory } from '#src/local/default-data.ts';
import {
  readIntegerFlag,
  JSON_FLAG,
  type ParsedFlags,
  quoteShellWord,
  readFlags,
  requireSubcommand,
  UsageError,
} from '../../usage.ts';
import type { RecoveredWalContents } from '#src/consensus/wal/segments.ts';

const SHOWN_DEFAULT = 100;

export const WAL_DUMP_FLAGS = {
  from: { type: 'string', value: 'INDEX', default: '0', meaning: 'the first entry to show' },
  limit: { type: 'string', value: 'COUNT', default: String(SHOWN_DEFAULT), meaning: 'entries to show at most' },
  json: JSON_FLAG,
} as const;

export const WAL_VERIFY_FLAGS = { json: JSON_FLAG };

export async function walCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  return await { dump, verify }[requireSubcommand(given, ['dump', 'verify'])](rest);
}

function directoryIn({ positionals: [given] }: ParsedFlags): string {
  const directory = given ?? findNodeDataDirectory();
  if (directory === undefined) throw new UsageError('one name must be given: the data directory of a node');
  return directory;
}

async function dump(args: string[]): Promise<number> {
  const flags = readFlags(args, WAL_DUMP_FLAGS, 'optional');
  const from = readIntegerFlag(flags, 'from', 0, { min: 0, max: Number.MAX_SAFE_INTEGER });
  const limit = readIntegerFlag(flags, 'limit', SHOWN_DEFAULT, { min: 1, max: Number.MAX_SAFE_INTEGER });
  const opened = await openStoppedNodeDirectory(directoryIn(flags));
  try {
    const log = await readStoppedNodeRaftLog(opened);
    const { entries, snapshot } = log;
    const shown = entries.filter(({ index }) => index >= from).slice(0, limit);
    const left = entries.filter(({ index }) => index > (shown.at(-1)?.index ?? Infinity)).length;
    const more = `${left} more; continue with --from ${(shown.at(-1)?.index ?? 0) + 1}`;
    if (flags.values['json']) {
      for (const entry of shown) console.log(JSON.stringify(describe(entry)));
      // Print this note to stderr, so that programs can count the entries on stdout.
      if (left > 0) console.error(more);
      return printDamage(opened, log);
    }
    if (snapshot !== undefined) console.log(`snapshot up to index ${snapshot.meta.index}, term ${snapshot.meta.term}`);
    for (const entry of shown) {
      const { index, term, type, bytes, what } = describe(entry);
      console.log(`${index}  term ${term}  ${type}  ${bytes} bytes`);
      for (const line of what) console.log(`    ${line}`);
    }
    if (left > 0) console.log(more);
    return printDamage(opened, log);
  } finally {
    await opened.disk.unlock();
  }
}

interface Described {
  index: number;
  term: number;
  type: string;
  bytes: number;
  what: string[];
}

function describe({ index, term, type, data }: RaftEntry): Described {
  return { index, term, type, bytes: data.length, what: contents(type, data) };
}

function contents(type: RaftEntry['type'], data: Uint8Array): string[] {
  if (type === 'noop') return [];
  if (type === 'configuration') {
    const { voters, votersOutgoing, learners, reason } = decodeConfiguration(data);
    return [
      `voters ${voters.join(', ')}${votersOutgoing.length > 0 ? `, together with ${votersOutgoing.join(', ')}` : ''}`,
      ...(learners.length > 0 ? [`standbys ${learners.join(', ')}`] : []),
      ...(reason === undefined ? [] : [`because: ${reason}`]),
    ];
  }
  try {
    const command = decodeStoreCommand(data);
    switch (command.type) {
      case 'batch':
        return command.items.flatMap((item) => [
          `session ${item.session}, sequence ${item.sequence}`,
          ...item.transactions.map((transaction) => `  ${transactionText(transaction)}`),
        ]);
      case 'openSession':
        return [`opens session ${command.session}`];
      case 'compact':
        return [`history up to revision ${command.revision} is compacted`];
      case 'setVersion':
        return [`the cluster's command version is ${command.to}`];
      case 'checkpoint':
        return [
          command.deep ? 'checkpoint: replicas compare all their data' : 'checkpoint: replicas compare state hashes',
        ];
    }
  } catch (error) {
    return [`cannot be decoded by this release: ${error instanceof Error ? error.message : String(error)}`];
  }
}

function transactionText({ conditions, operations }: Transaction): string {
  const when = conditions.map((condition) => {
    const { type, ...rest } = condition;
    return `${type}(${Object.values(rest).join(', ')})`;
  });
  return `${when.length > 0 ? `if ${when.join(' and ')}: ` : ''}${operations.map(operationText).join('; ') || 'nothing'}`;
}

function operationText(operation: StoreOperation): string {
  switch (operation.type) {
    case 'put':
      return `put ${operation.key} (${operation.head.length + operation.tail.length} bytes)`;
    case 'deleteRange':
      return `delete from ${operation.from} to ${operation.to}, at most ${operation.limit}`;
    default: {
      const { type, ...rest } = operation;
      return `${type} ${Object.values(rest).join(' ')}`;
    }
  }
}

/** Exit code 0 when the log is intact, 1 when it is damaged. */
async function verify(args: string[]): Promise<number> {
  const flags = readFlags(args, WAL_VERIFY_FLAGS, 'optional');
  const isJson = flags.values['json'] === true;
  const opened = await openStoppedNodeDirectory(directoryIn(flags));
  try {
    const log = await readStoppedNodeRaftLog(opened);
    if (log.sound !== undefined) await checkSnapshot(opened, log.sound);
    if (isJson) console.log(JSON.stringify(factsOf(log), null, 2));
    else if (log.sound !== undefined) printLog(log.sound);
    return printDamage(opened, log);
  } catch (error) {
    if (!isKontikiError(error, 'WAL_CORRUPT') && !isKontikiError(error, 'DISK_NOT_FOUND')) throw error;
    if (isJson) console.log(JSON.stringify({ sound: false, trouble: error.message }, null, 2));
    console.error(`damaged: ${error.message}\n${remedyOf(opened.path)}`);
    return 1;
  } finally {
    await opened.disk.unlock();
  }
}

const remedyOf = (path: string): string =>
  withUserInvocation(
    `keep the directory. While the others have a leader, start the node: it is refilled, or says what to do; otherwise 'kontiki recover ${quoteShellWord(path)}' shows what is left`,
  );

/** Prints any damage found in the log, and returns the exit code: 1 if the log is damaged. */
function printDamage({ path }: OpenedDataDirectory, log: StoppedNodeRaftLog): number {
  if (log.diverged !== undefined)
    console.error(
      `the state built from this log has ${log.diverged}; once started, the node fetches the state from its leader`,
    );
  if (log.repairTo === undefined) return 0;
  const { index } = lastLogEntryIdOf(log);
  console.error(
    `damaged: ${log.trouble}\n${index === 0 ? 'none of it is readable' : `it can be read up to index ${index}`}; ${describeMissingRaftEntries(log)}\n${remedyOf(path)}`,
  );
  return 1;
}

async function checkSnapshot({ disk, place }: OpenedDataDirectory, { snapshot }: RecoveredWalContents): Promise<void> {
  if (snapshot !== undefined) await verifySnapshotFile(disk, `${place.directory}/${snapshot.file}`, snapshot);
}

/** Summarizes the intact part of a log for JSON output, and whether the whole log is intact. */
function factsOf({ sound, repairTo, trouble }: StoppedNodeRaftLog): unknown {
  const { hardState, snapshot, entries = [], segments, end } = sound ?? {};
  return {
    sound: repairTo === undefined,
    ...(trouble === undefined ? {} : { trouble }),
    ...hardState,
    snapshot:
      snapshot === undefined ? null : { index: snapshot.meta.index, bytes: snapshot.bytes, sha256: snapshot.sha256 },
    entries: { first: entries[0]?.index ?? null, last: entries.at(-1)?.index ?? null },
    segments: segments?.map(({ id, bytes, maxIndex }) => ({ name: walSegmentFileName(id), bytes, maxIndex })),
    end,
  };
}

function printLog({ hardState, snapshot, entries, segments, end, epoch }: RecoveredWalContents): void {
  const { currentTerm, votedFor, commitIndex } = hardState;
  console.log(
    formatTextTable([
      ['SEGMENT', 'BYTES', 'UP TO INDEX'],
      ...segments.map(({ id, bytes, maxIndex }) => [walSegmentFileName(id), String(bytes), String(maxIndex)]),
    ]),
  );
  console.log(`\nterm ${currentTerm}, voted for ${votedFor ?? 'nobody'}, committed at least up to ${commitIndex}`);
  if (snapshot !== undefined)
    console.log(`snapshot up to index ${snapshot.meta.index}: ${snapshot.bytes} bytes, SHA-256 ${snapshot.sha256}`);
  const first = entries[0]?.index;
  const last = entries.at(-1)?.index;
  console.log(first === undefined ? 'no entries after it' : `entries ${first} to ${last}`);
  console.log(`intact: ${epoch} batches, the last ends at offset ${end}`);
}
