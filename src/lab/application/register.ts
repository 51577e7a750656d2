/**
 * The linearizability checker for an application that is tested as a read/write register. It uses the simulator's
 * search for a linearization. Pure.
 *
 * That search takes a few hundred operations, and a run has tens of thousands. But each number is written only once.
 * Call a write together with the reads of its number a cluster. Gibbons and Korach ("Testing shared memories", 1997)
 * showed that such a history is linearizable unless a read ends before its write begins, or two clusters contradict
 * each other, which depends only on the earliest end and the latest beginning in each. So it is enough to search
 * windows in which every two clusters that overlap in time meet once, and to keep two reads of each. Leaving out whole
 * clusters or single reads never makes a linearizable history wrong, so a window that fails is a true finding.
 */
import { checkLinearizable, type HistoryOperation, type SequentialModel } from '#src/sim/linearizability.ts';
import { type ClientAttempt, type ClientHistory, type ClientRead, endOfAttempt } from './history.ts';

const WINDOW_CLUSTERS = 100;

export type RegisterVerdict =
  | { linearizable: true | undefined }
  /** `read` returned a value that no order of the operations explains. */
  | { linearizable: false; read: ClientRead };

interface RegisterOperation {
  value: number;
  /** Absent for the write. */
  read?: ClientRead;
}

interface Cluster {
  operations: HistoryOperation<RegisterOperation>[];
  fromMs: number;
  toMs: number;
}

const REGISTER: SequentialModel<number, RegisterOperation> = {
  initial: 0,
  keyOf: String,
  step: (state, { value, read }) => (read === undefined || value === state ? value : undefined),
};

export function checkRegisterHistory(
  history: Pick<ClientHistory, 'writes' | 'reads'>,
  windowClusters = WINDOW_CLUSTERS,
): RegisterVerdict {
  const clusters = clustersOf(history).sort((a, b) => a.fromMs - b.fromMs);
  let window: Cluster[] = [];
  let isDecided = true;
  for (let from = 0; from < clusters.length; from += windowClusters) {
    const stillOpen = window.filter(({ toMs }) => toMs >= clusters[from]!.fromMs);
    window = [...stillOpen, ...clusters.slice(from, from + windowClusters)];
    const operations = inOrderOfTime(window.flatMap((cluster) => cluster.operations));
    const result = checkLinearizable(REGISTER, operations);
    if (result.linearizable === false) return { linearizable: false, read: firstUnexplainedRead(operations) };
    isDecided &&= result.linearizable === true;
  }
  return { linearizable: isDecided || undefined };
}

function clustersOf({ writes, reads }: Pick<ClientHistory, 'writes' | 'reads'>): Cluster[] {
  const readsByValue = Map.groupBy(
    reads.filter(({ isOk }) => isOk),
    ({ value }) => value!,
  );
  // The empty register is the cluster of 0, whose write lies before all time.
  const empty = { client: 0, atMs: -Number.MAX_VALUE, latencyMs: 0, isOk: true, summary: '' };
  return [empty, ...writes].flatMap((write, value) => clusterOf(write, value, readsByValue.get(value) ?? []) ?? []);
}

function clusterOf(write: ClientAttempt, value: number, reads: readonly ClientRead[]): Cluster | undefined {
  // A failed write that nobody has read may as well never have happened.
  if (!write.isOk && reads.length === 0) return undefined;
  const firstEnded = reads.reduce<ClientRead | undefined>(
    (a, b) => (a && endOfAttempt(a) <= endOfAttempt(b) ? a : b),
    undefined,
  );
  const lastBegun = reads.reduce<ClientRead | undefined>((a, b) => (a && a.atMs >= b.atMs ? a : b), undefined);
  // One that was read had taken effect by the end of that read.
  const writtenMs = write.isOk ? endOfAttempt(write) : Math.max(write.atMs, endOfAttempt(firstEnded!));
  const operations = [
    { input: { value }, invokedAt: write.atMs, completedAt: writtenMs },
    ...[...new Set([firstEnded, lastBegun])].flatMap((read) =>
      read === undefined ? [] : { input: { value, read }, invokedAt: read.atMs, completedAt: endOfAttempt(read) },
    ),
  ];
  return {
    operations,
    fromMs: Math.min(...operations.map(({ invokedAt }) => invokedAt)),
    toMs: Math.max(...operations.map(({ completedAt }) => completedAt)),
  };
}

/** The search needs distinct times. Of equal ones the beginnings come first, so that such operations count as concurrent. */
function inOrderOfTime<T>(operations: readonly HistoryOperation<T>[]): HistoryOperation<T>[] {
  const ranked = operations.map((operation) => ({ ...operation }));
  const events = (['invokedAt', 'completedAt'] as const)
    .flatMap((field) => ranked.map((operation) => ({ operation, field, ms: operation[field]! })))
    .sort((a, b) => a.ms - b.ms);
  for (const [rank, { operation, field }] of events.entries()) operation[field] = rank;
  return ranked;
}

/** The search may get stuck at a write, which tells a reader nothing. Writes alone always have an order, so a read is to blame. */
function firstUnexplainedRead(operations: readonly HistoryOperation<RegisterOperation>[]): ClientRead {
  const writes = operations.filter(({ input }) => input.read === undefined);
  const reads = operations
    .filter(({ input }) => input.read !== undefined)
    .sort((a, b) => a.completedAt! - b.completedAt!);
  let explained = 0;
  let unexplained = reads.length;
  while (unexplained - explained > 1) {
    const middle = Math.floor((explained + unexplained) / 2);
    if (checkLinearizable(REGISTER, [...writes, ...reads.slice(0, middle)]).linearizable === false)
      unexplained = middle;
    else explained = middle;
  }
  return reads[unexplained - 1]!.input.read!;
}
