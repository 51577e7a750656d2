/**
 * Describes a disk state after a power cut for the person who has to debug it: when the power failed, which writes were
 * in flight, and the resulting files. Pure.
 */
import type { JournalCommits, TakenDiskEvents } from '#src/base/crash-states.ts';
import { counted } from '../findings.ts';
import { compareDiskFiles, type DiskFiles, fileFinderOf, type FilePlace } from './files.ts';
import type { BlockStore, BlockWrite, CrashRecord, Cut } from './record.ts';
import type { CrashState } from './states.ts';
import type { FileChange, RecordStep } from './timeline.ts';

const STEPS_SHOWN = { before: 12, after: 6 };
const LOG_LINES = { first: 6, fromComplaint: 8 };
const COMPLAINT = /error|fatal|panic|corrupt|exception|fail|invalid|\bbad\b|cannot|can't|unable/i;
const ITEMS_SHOWN = 8;
const METADATA = "the file system's journal or metadata";

const firstFew = (items: readonly string[]): string[] =>
  items.length > ITEMS_SHOWN + 1
    ? [...items.slice(0, ITEMS_SHOWN), `and ${items.length - ITEMS_SHOWN} more`]
    : [...items];

export const formatNumbers = (numbers: readonly number[]): string => firstFew(numbers.map(String)).join(', ');

/** A terminal would hide the zeros that an application prints of a damaged file. */
export const showControls = (text: string): string =>
  text
    .replaceAll(/\0{4,}/g, '\0\0\0…')
    .replaceAll(/(?!\s)\p{Cc}/gu, (one) => `\\x${one.codePointAt(0)!.toString(16).padStart(2, '0')}`);

/** Returns the first lines, and those from the first complaint on. The last ones are the end of a stack trace, or polling. */
export function chooseLogLines(all: readonly string[]): string[] {
  const lines = [...new Set(all)].map(showControls);
  const { first, fromComplaint } = LOG_LINES;
  // Many programs begin with warnings about the machine's settings.
  const complaint = lines.findIndex((line) => COMPLAINT.test(line) && !/\bwarn/i.test(line));
  const from = complaint === -1 ? lines.length - fromComplaint : complaint - 1;
  if (from <= first) return lines.slice(0, first + fromComplaint);
  return [...lines.slice(0, first), '…', ...lines.slice(from, from + fromComplaint)];
}

const TIMINGS: Record<JournalCommits, string> = {
  late: 'the kernel stores what is synced',
  early: 'the kernel stores each change of a directory at once',
  eager: 'the kernel stores each system call at once',
  reordered: 'the journal and other files overtake the data of a sync',
};

/** Returns a heading, and the steps around the cut with this number. */
export function describeOrder(all: readonly RecordStep[], cut: number, commits: JournalCommits): string[] {
  // With eager commits a flush follows every step, and says nothing about the application.
  const steps = all.filter(({ type }) => commits !== 'eager' || type !== 'flush');
  const isBefore = (step: RecordStep): boolean => step.cut <= cut;
  const before = steps.filter(isBefore).slice(-STEPS_SHOWN.before);
  const after = steps.filter((step) => !isBefore(step)).slice(0, STEPS_SHOWN.after);
  return [
    `order on the disk, with ${commits} commits (${TIMINGS[commits]}):`,
    ...before.map((step) => `  ${step.text}${'path' in step && step.cut === cut ? '  (in flight)' : ''}`),
    '  -- the power fails --',
    ...after.map(({ text }) => `  ${text}`),
  ];
}

const CLIENT_STEPS = { attempt: 'begins', acknowledged: 'is acknowledged', failed: 'fails' };

const formatRange = ({ from, to }: { from: number; to: number }): string =>
  to === from + 1 ? `${from}` : `${from}-${to - 1}`;

function formatPlaces(places: readonly FilePlace[]): string {
  const ranges: { from: number; to: number }[] = [];
  for (const { offset, usedBytes } of places.toSorted((a, b) => a.offset - b.offset)) {
    const last = ranges.at(-1);
    if (last !== undefined && last.to >= offset) last.to = offset + usedBytes;
    else ranges.push({ from: offset, to: offset + usedBytes });
  }
  return firstFew(ranges.map(formatRange)).join(', ');
}

/** The attempts that poll for the application's start take numbers too, so the first write need not have the number 1. */
const nameWrite = (n: number, { acknowledged: [first = 1] }: CrashRecord): string =>
  first === 1 ? `the write of ${n}` : `write ${n - first + 1} ($N=${n})`;

export function describeCut(
  { number, attempted, acknowledgedCount, isWriteInFlight }: Cut,
  record: CrashRecord,
): string {
  const { cutCount } = record;
  const place =
    number === cutCount
      ? 'the power cut at the end of the recording'
      : `the power cut at flush ${number} of ${cutCount - 1}`;
  // An attempt that only polls for the start is in flight by chance, and says nothing about the moment.
  const isPolling = attempted < (record.acknowledged[0] ?? 1);
  if (isWriteInFlight && !isPolling) return `${place}, during ${nameWrite(attempted, record)}`;
  return `${place}, ${acknowledgedCount === 0 ? 'during the first start' : `after ${nameWrite(attempted, record)}`}`;
}

export class CrashStateWording {
  readonly #claims: readonly string[];

  constructor(claims: readonly string[]) {
    this.#claims = claims;
  }

  /** Puts the changes of the files, the flushes that made them durable, and the client's writes into one order. */
  describeSteps(record: CrashRecord, changes: ReadonlyMap<number, FileChange[]>): RecordStep[] {
    // The attempts before the first success have only polled for the application's start.
    const ofClient = Map.groupBy(
      record.clientEvents().filter(({ n }) => n >= record.acknowledged[0]!),
      ({ cut }) => cut,
    );
    return Array.from({ length: record.cutCount }, (_, at) => at + 1).flatMap((cut): RecordStep[] => {
      const clientSteps = (isLater: boolean): RecordStep[] =>
        (ofClient.get(cut) ?? [])
          .filter(({ isAfterWrite }) => isAfterWrite === isLater)
          .map(({ type, n }) => ({ type, n, cut, text: `client: ${nameWrite(n, record)} ${CLIENT_STEPS[type]}` }));
      return [
        ...(changes.get(cut - 1)?.length ? [{ type: 'flush' as const, cut, text: `durable (flush ${cut - 1})` }] : []),
        ...clientSteps(false),
        ...(changes.get(cut) ?? []).map((change) => ({ ...change, cut, text: this.#describeChange(change) })),
        ...clientSteps(true),
      ];
    });
  }

  #describeChange({ type, disk, path, oldPath, range = { from: 0, to: 0 } }: FileChange): string {
    const name = this.#nameOf(disk, path);
    const bytes = `${range.to === range.from + 1 ? 'byte' : 'bytes'} ${formatRange(range)}`;
    return {
      create: `create ${name}`,
      append: `append ${bytes} to ${name}`,
      extend: `extend ${name} by ${bytes}, still zeros`,
      overwrite: `write ${bytes} of ${name}`,
      truncate: `truncate ${name} to ${counted(range.from, 'byte')}`,
      rename: oldPath === undefined ? `replace ${name} with a new file` : `rename ${oldPath} to ${name}`,
      delete: `delete ${name}`,
      attributes: `change the mode or owner of ${name}`,
    }[type];
  }

  /** `later` are the files of the end of the record, and of the cut with all its writes; either may own a block. */
  describeInFlight({ cut, kept, damage }: CrashState, later: readonly DiskFiles[]): string[] {
    if (damage?.kind === 'flipped-bit')
      return [`flipped: bit ${damage.bit} of byte ${damage.offset} in ${this.#nameOf(damage.write.disk, damage.path)}`];
    if (damage?.kind === 'torn-sector') {
      const part = damage.newPart === 'before' ? 'up to' : 'from';
      const name = this.#nameOf(damage.write.disk, damage.path);
      return [`torn: a block of ${name} has reached the disk only ${part} byte ${damage.offset} of the file`];
    }
    if (cut.unflushed.length === 0)
      return ['in flight: no block; what the application had not synced was still in memory'];
    const finders = later.map(fileFinderOf);
    const isKept = new Set(kept);
    const placeOf = (write: BlockWrite): FilePlace | undefined => finders.map((find) => find(write)).find(Boolean);
    const byFile = Map.groupBy(cut.unflushed, (write) => this.#nameOf(write.disk, placeOf(write)?.path ?? METADATA));
    return firstFew(
      [...byFile].map(([name, writes]) => {
        const stored = writes.filter((write) => isKept.has(write)).length;
        const missing = formatPlaces(writes.flatMap((write) => (isKept.has(write) ? [] : (placeOf(write) ?? []))));
        return `in flight: ${counted(writes.length, 'block')} of ${name}, of which ${stored} reached the disk${missing && `; bytes ${missing} did not`}`;
      }),
    );
  }

  describeUnsynced(changes: readonly FileChange[]): string[] {
    const names = new Set(changes.map(({ disk, path }) => this.#nameOf(disk, path)));
    return names.size === 0
      ? []
      : [`changed, and still not synced at the end of the recording: ${firstFew([...names]).join(', ')}`];
  }

  describeFailedRequest({ type, disk, block = 0 }: NonNullable<TakenDiskEvents['failed']>, files: DiskFiles): string {
    if (type === 'flush') return `failed: one flush of the claim ${this.#claims[disk]}`;
    return `failed: one write to ${this.#nameOf(disk, fileFinderOf(files)({ disk, block })?.path ?? METADATA)}`;
  }

  describeDifferences(store: BlockStore, files: { from: DiskFiles; to: DiskFiles }): string[] {
    return firstFew(
      compareDiskFiles(store, files).map(({ disk, path, change }) => `${this.#nameOf(disk, path)} ${change}`),
    );
  }

  #nameOf(disk: number, path: string): string {
    return this.#claims.length === 1 ? path : `${path} (claim ${this.#claims[disk]})`;
  }
}
