/** The report of `kontiki recover`: what the surviving data directories contain. */
import { memberNameOf } from '#src/cluster/identity.ts';
import type { SnapshotDamage } from '#src/consensus/store/salvage.ts';
import type { DataDirectoryState } from '#src/node/recovery/recover.ts';
import { formatTextTable } from '../../help.ts';
import { describeMissingRaftEntries, type OpenedDataDirectory } from '../../local/data-directory.ts';

/** The maximum number of keys that are listed as possibly corrupted by a damaged snapshot. */
const DOUBTFUL_NAMED = 20;
/** The message for surviving data directories that still form a quorum. */
export const QUORUM_SURVIVES_MESSAGE = 'these directories form a quorum: start the nodes instead, and nothing is lost';

/** The report row of one data directory, as `--json` prints it. */
interface Row {
  directory: string;
  node: string;
  lastTerm: number;
  lastIndex: number;
  knownCommitted: number;
  revision: number;
  remark: string;
}

export interface RecoveryReport {
  rows: Row[];
  /** Sentences that describe which data survives and which is lost. */
  lines: string[];
  voters: string[];
  /** True if enough voters have an intact data directory here for the cluster to continue without a recovery. */
  isQuorum: boolean;
}

export function formatRecoveryTable({ rows }: RecoveryReport): string {
  return formatTextTable([
    ['DIRECTORY', 'NODE', 'LAST TERM', 'LAST INDEX', 'KNOWN COMMITTED', 'REVISION', ''],
    ...rows.map((row) => Object.values(row).map(String)),
  ]);
}

/** Builds the report on the directories' contents, assuming that the new cluster starts from `best`. */
export function buildRecoveryReport(
  held: DataDirectoryState<OpenedDataDirectory>[],
  unread: string[],
  best: DataDirectoryState,
): RecoveryReport {
  const lines: string[] = [];
  const rows = held.map((one) => ({
    directory: one.opened.path,
    node: one.opened.identity.nodeName,
    lastTerm: one.lastTerm,
    lastIndex: one.lastIndex,
    knownCommitted: one.found.hardState.commitIndex,
    revision: one.store.revision,
    remark: remarkOn(one, best),
  }));
  for (const { opened, found, damage } of held) {
    if (found.trouble !== undefined) lines.push(`${opened.path}: ${found.trouble}`);
    if (found.diverged !== undefined) lines.push(`${opened.path}: its state has ${found.diverged}`);
    if (damage !== undefined) lines.push(`${opened.path}: its snapshot is damaged; ${inWords(damage)}`);
  }
  for (const line of unread) lines.push(`not readable: ${line}`);
  const { lastIndex } = best;
  const { configuration } = best.found;
  // During a membership change (joint consensus) both voter sets must have a quorum, and each may have entries that the
  // other lacks.
  const groups = [configuration?.voters ?? [], configuration?.votersOutgoing ?? []].filter(({ length }) => length > 0);
  // An old copy of a member's directory cannot replace its damaged directory, because it lacks the votes and entries
  // that the node has acknowledged since.
  const ofMember = (id: string): DataDirectoryState[] =>
    held.filter(({ opened }) => memberNameOf(opened.identity) === id);
  const isHere = (id: string): boolean =>
    ofMember(id).length > 0 &&
    ofMember(id).every(({ found, damage }) => found.repairTo === undefined && damage === undefined);
  const quorumOf = (group: readonly string[]): number => Math.floor(group.length / 2) + 1;
  const known = best.found.sound === undefined ? ', as far as it can be read,' : '';
  lines.push(
    groups.length === 0
      ? '\nthe list of voters is unreadable: acknowledged writes may be missing from these directories'
      : `\nthe voters were${known} ${groups.map((group) => group.join(', ')).join(', changed from ')}`,
  );
  const absent = groups.find((group) => group.filter((id) => !isHere(id)).length >= quorumOf(group));
  const isQuorum = groups.length > 0 && groups.every((group) => group.filter(isHere).length >= quorumOf(group));
  if (isQuorum) {
    lines.push(QUORUM_SURVIVES_MESSAGE);
  } else if (absent !== undefined) {
    const away = absent.filter((id) => ofMember(id).length === 0);
    const damaged = absent.filter((id) => ofMember(id).length > 0 && !isHere(id));
    const who = [
      ...(away.length > 0 ? [`${away.join(', ')} ${away.length === 1 ? 'is' : 'are'} not here`] : []),
      ...(damaged.length > 0 ? [`${damaged.join(', ')} ${damaged.length === 1 ? 'is' : 'are'} damaged`] : []),
    ].join(', ');
    lines.push(`${who}: acknowledged writes may be missing from these directories, and would be lost`);
  } else if (groups.length > 0) {
    lines.push('every acknowledged write is on one of the nodes here');
  }
  for (const one of held)
    if (one.lastIndex > lastIndex)
      lines.push(`${one.lastIndex - lastIndex} entries that only ${one.opened.path} has are lost with this choice`);
  // The most complete log contains every entry that any directory knows to be committed.
  const committed = Math.max(...held.map((one) => one.found.hardState.commitIndex));
  const uncertain = lastIndex - committed;
  if (uncertain > 0)
    lines.push(
      `${uncertain === 1 ? 'one entry is' : `${uncertain} entries are`} kept without being known to be committed: clients may not have received an answer`,
    );
  return { rows, lines, voters: [...new Set(groups.flat())], isQuorum };
}

/** Describes the data that was lost from a damaged snapshot. */
function inWords({ lost, doubtful }: SnapshotDamage): string {
  if (lost === 0 && doubtful.length === 0) return 'one wrong byte can be repaired, nothing is lost';
  const unread =
    lost === undefined
      ? 'it is truncated, and an unknown number of records is missing'
      : lost === 0
        ? 'every record can be read'
        : `${lost === 1 ? 'one record' : `${lost} records`} cannot be read`;
  if (doubtful.length === 0) return unread;
  const named = doubtful.slice(0, DOUBTFUL_NAMED).join(', ');
  const more = doubtful.length > DOUBTFUL_NAMED ? ` and ${doubtful.length - DOUBTFUL_NAMED} more` : '';
  return `${unread}; check these keys near the damage: ${named}${more}`;
}

function remarkOn(one: DataDirectoryState, best: DataDirectoryState): string {
  const { found, lastIndex, damage } = one;
  const fewer = best.lastIndex - lastIndex;
  return [
    ...(one === best ? ['<- this one'] : []),
    ...(fewer > 0 ? [`${fewer} ${fewer === 1 ? 'entry' : 'entries'} fewer`] : []),
    ...(found.repairTo === undefined ? [] : [`damaged: ${describeMissingRaftEntries(found)}`]),
    ...(found.diverged === undefined ? [] : ['its state had diverged']),
    ...(damage === undefined ? [] : ['its snapshot is damaged']),
  ].join('; ');
}
