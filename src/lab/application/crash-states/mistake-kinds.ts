/**
 * Classifies a failed recovery from a power cut as a known kind of crash-consistency bug, where the recorded disk
 * writes give evidence for it. No verdict depends on that. A missing sync shows in the recording itself. Any other kind
 * is inferred from the last change before the cut, which may be innocent. So it is named only if the application
 * recovers from the state just before that change. Each kind has a program in
 * cluster-config/experiments/crash-states/catalogue. Pure.
 */
import { DISK_BLOCK_BYTES, type JournalCommits } from '#src/base/crash-states.ts';
import { isZeros, listFileChanges } from './file-changes.ts';
import { type DiskFiles, fileFinderOf, listDiskFiles, WHOLE_DEVICE } from './files.ts';
import type { BlockStore, CrashRecord } from './record.ts';
import type { CrashState } from './states.ts';
import type { FileChange, RecordStep } from './timeline.ts';

export const CRASH_MISTAKE_KINDS = {
  'no-sync': 'a write was acknowledged, and its data was not synced',
  'no-directory-sync': 'a file was created, renamed or deleted, and its directory was not synced',
  'answer-before-sync': 'the client had its answer before the sync had ended',
  'rewrite-in-place': 'a file is rewritten in place, and the power cut left it half written',
  'rename-before-data': "a rename reached the disk before the file's data",
  'empty-file': 'a new file exists, and has no content yet',
  'zero-tail': 'an appended file has its new size, and zeros instead of the data',
  'torn-write': 'only some of the overwritten pages of a file reached the disk',
  'wrong-order': 'a change reached the disk before another that it depends on; a sync between them is missing',
  'half-done': 'the power cut came between changes that are only right together',
  'torn-sector': 'the write of a page is taken for atomic',
  'no-checksum': 'damaged data is believed',
  'ignored-sync-error': 'the application went on after a failed write or sync',
};
export type CrashMistakeKind = keyof typeof CRASH_MISTAKE_KINDS;

export interface CrashScene {
  store: BlockStore;
  record: CrashRecord;
  state: CrashState;
  steps: readonly RecordStep[];
  commits: JournalCommits;
  files: () => DiskFiles;
  withAllBlocks: () => DiskFiles;
}

type FileStep = Extract<RecordStep, FileChange>;

const isFileStep = (step: RecordStep): step is FileStep => 'path' in step;
const isSameFile = (a: FileChange, b: FileChange): boolean => a.disk === b.disk && a.path === b.path;
const isOfDirectory = ({ type }: FileChange): boolean => type === 'create' || type === 'rename' || type === 'delete';

/**
 * Whether a file has been extended, and lacks some of the data that fills it next. Space that an application reserves is
 * different: its next write ends long before the end of the file. With eager commits, no size is ahead of its data.
 */
export function hasZeroTail({ store, state: { cut }, steps, commits, files }: CrashScene): boolean {
  if (commits === 'eager') return false;
  const extended = new Map<string, number>();
  for (const step of steps.filter(isFileStep)) {
    const { type, disk, path, range } = step;
    const key = `${disk}/${path}`;
    const size = extended.get(key);
    if (type !== 'overwrite') extended.delete(key);
    if (type === 'extend' && step.cut <= cut.number) extended.set(key, range!.to);
    if (type !== 'overwrite' || size === undefined || range!.to <= size - DISK_BLOCK_BYTES) continue;
    extended.delete(key);
    const file = step.cut >= cut.number ? files()[disk]!.get(path) : undefined;
    const isMissing = (at: number): boolean => isZeros(store, file!, { from: at, to: at + 1 });
    if (file?.bytes === size && (isMissing(range!.from) || isMissing(range!.to - 1))) return true;
  }
  return false;
}

export interface SuspectedMistake {
  kind: CrashMistakeKind;
  /** The application must recover from what is durable at the cut with this number. */
  ifGoodAtCut?: number;
}

/** Lists what the application had changed by the end of the record, and no flush had covered. */
export function listUnsyncedChanges({ store, record }: Pick<CrashScene, 'store' | 'record'>): FileChange[] {
  const { number, unflushed } = record.lastCut();
  const from = listDiskFiles(store, record.imagesAt(number, []));
  const to = listDiskFiles(store, record.imagesAt(number, [...unflushed, ...record.unsynced]));
  return listFileChanges(store, { from, to }).filter(({ type }) => type !== 'attributes');
}

/** `lost` has the acknowledged numbers that the application lacks. The first rule that fits decides. */
export function suspectMistake(scene: CrashScene, lost: readonly number[]): SuspectedMistake | undefined {
  const { state, steps, commits } = scene;
  if (state.damage !== undefined) return { kind: state.damage.kind === 'torn-sector' ? 'torn-sector' : 'no-checksum' };
  const files = scene.files();
  const whole = scene.withAllBlocks();
  const missing = listFileChanges(scene.store, { from: files, to: whole });
  const changes = steps.filter(isFileStep);
  const isStored = (step: FileStep): boolean =>
    step.cut < state.cut.number || (step.cut === state.cut.number && !missing.some((one) => isSameFile(one, step)));
  const last = changes.findLast(isStored);
  const next = changes.find((step) => !isStored(step));
  const isLastEmpty =
    last !== undefined &&
    files[last.disk]!.get(last.path)?.isDirectory === false &&
    files[last.disk]!.get(last.path)!.bytes === 0;
  const isLastFilledNext = last !== undefined && next?.type === 'append' && isSameFile(last, next);
  const findFile = fileFinderOf(whole);
  const isTorn = state.kept.some((write) =>
    missing.some(
      ({ type, disk, path }) => type === 'overwrite' && disk === write.disk && path === findFile(write)?.path,
    ),
  );
  const isPartlyStored = state.kept.some((write) => missing.length > 0 && findFile(write));
  const ifGoodAtCut = isPartlyStored || last === undefined ? state.cut.number : last.cut;
  const suspect = (kind: CrashMistakeKind): SuspectedMistake => ({ kind, ifGoodAtCut });

  if (last?.type === 'truncate' && isLastFilledNext) return suspect('rewrite-in-place');
  const isJustRenamed = changes.some((one) => one.type === 'rename' && one.cut === last?.cut && isSameFile(one, last));
  if (isJustRenamed && (isLastEmpty || last?.type === 'extend')) return suspect('rename-before-data');
  // With the other timings, the kernel stores a write by itself. A loss there is the work of a later write.
  const unsynced = commits === 'late' && !isTorn ? findMissingSync(scene, { lost, next }) : undefined;
  if (unsynced !== undefined || files.some((ofDisk) => ofDisk.has(WHOLE_DEVICE))) return unsynced && { kind: unsynced };
  if (hasZeroTail(scene) && (last?.type === 'extend' || isTorn)) return suspect('zero-tail');
  if (isTorn) return suspect('torn-write');
  if (last?.type === 'create' && isLastEmpty) return suspect('empty-file');
  // One call that overwrites a file and makes it longer reaches the disk in two steps: the data, and then the size.
  if (last?.type === 'overwrite' && isLastFilledNext) return suspect('rewrite-in-place');
  if (commits === 'reordered' || isPartlyStored) return suspect('wrong-order');
  if (last === undefined || next === undefined) return undefined;
  // A file that came with the same flush, and never got its data, explains the failure as well as the next change does.
  const others = changes.filter((one) => one.cut === last.cut && !isSameFile(one, next));
  if (listUnsyncedChanges(scene).some((one) => !isOfDirectory(one) && others.some((other) => isSameFile(one, other))))
    return undefined;
  return suspect(isOfDirectory(next) || isSameFile(last, next) ? 'half-done' : 'wrong-order');
}

/** Applies if an acknowledged write is lost. `next` is the first change that the state lacks. */
function findMissingSync(
  scene: CrashScene,
  { lost, next }: { lost: readonly number[]; next: FileStep | undefined },
): CrashMistakeKind | undefined {
  const { record } = scene;
  if (!record.acknowledged.some((n) => lost.includes(n))) return undefined;
  const early = record.answersDuringSync();
  if (lost.some((n) => early.has(n))) return 'answer-before-sync';
  const lacking = next === undefined ? listUnsyncedChanges(scene) : [next];
  const ofData = lacking.filter((one) => !isOfDirectory(one));
  if (ofData.length === 0) return lacking.length > 0 ? 'no-directory-sync' : undefined;
  // If one file lacks its data and another its name, either may have caused the loss.
  return lacking.every((one) => ofData.some((other) => isSameFile(one, other))) ? 'no-sync' : undefined;
}
