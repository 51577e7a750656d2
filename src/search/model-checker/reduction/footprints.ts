/**
 * The read sets for the partial-order reduction: who reads which cached objects, in any state. The sets are learned
 * from the questions that production code asks (its recorded reads, ../answers.ts), so they are incomplete while the
 * search runs. That is sound as long as an answer that the search has relied on stays true: up to its first read of a
 * change, a reader asks the same questions whether or not the cache has seen that change early. So the reduced search
 * meets every reader that it has wrongly ignored, and then begins again.
 */
import type { KubeObject } from '#src/api/object.ts';
import { type ObjectSlot, type ObjectVersion, sortedJson } from '../objects.ts';

/** An actor, or the number of the lane whose handlers decide which actors a change wakes. */
export type CacheReader = ObjectSlot | number;

export interface CachedChange {
  readonly slot: ObjectSlot;
  readonly from: ObjectVersion | undefined;
  readonly to: ObjectVersion | undefined;
}

export interface ChangeReaders {
  readonly change: CachedChange;
  readonly readers: CacheReader[];
  /** Set by a search that has left out steps because nobody else reads the change. */
  isReliedOn: boolean;
}

interface Read {
  readonly reader: CacheReader;
  readonly matches: (version: ObjectVersion) => boolean;
  /** False for a handler that has got the objects, and has not looked at their status. */
  readonly includesStatus: boolean;
}

export class ReadFootprints {
  /** True if a change that was relied on has got another reader since `forgetReliance`. */
  isRefuted = false;
  /** Both by lane. */
  readonly #reads: Map<string, Read>[] = [];
  readonly #changes: ChangeReaders[][] = [];
  readonly #byVersions = new Map<object, Map<object, ChangeReaders>>();

  /** `name` identifies `matches` within its lane. */
  #noteRead(lane: number, name: string, read: Read): void {
    const { reader, includesStatus } = read;
    const key = `${typeof reader === 'number' ? -1 - reader : reader.id} ${includesStatus} ${name}`;
    const reads = (this.#reads[lane] ??= new Map());
    if (reads.has(key)) return;
    reads.set(key, read);
    for (const { change, readers, isReliedOn } of this.#changes[lane] ?? []) {
      if (readers.includes(reader) || !notices(read, change)) continue;
      readers.push(reader);
      this.isRefuted ||= isReliedOn;
    }
  }

  /**
   * Records a read, and returns the objects for the reader. Handlers commonly fetch an owner for its spec alone, so theirs
   * tell when the status is read. An actor may copy the `resourceVersion` into a write, so every change concerns it.
   */
  read(
    objects: KubeObject[],
    { lane, name, ...read }: Omit<Read, 'includesStatus'> & { lane: number; name: string },
  ): KubeObject[] {
    const isHandler = typeof read.reader === 'number';
    this.#noteRead(lane, name, { ...read, includesStatus: !isHandler });
    if (!isHandler) return objects;
    const noteStatus = (): void => this.#noteRead(lane, name, { ...read, includesStatus: true });
    return objects.map((object) => ({
      ...object,
      get status() {
        noteStatus();
        return (object as { status?: unknown }).status;
      },
    }));
  }

  readersOf(change: CachedChange): ChangeReaders {
    const { slot, from, to } = change;
    return this.#byVersions
      .getOrInsertComputed(from ?? slot, () => new Map())
      .getOrInsertComputed(to ?? slot, () => {
        const reads = [...(this.#reads[slot.lane]?.values() ?? [])].filter((read) => notices(read, change));
        const found = { change, readers: [...new Set(reads.map(({ reader }) => reader))], isReliedOn: false };
        (this.#changes[slot.lane] ??= []).push(found);
        return found;
      });
  }

  forgetReliance(): void {
    this.isRefuted = false;
    for (const one of this.#changes.flat()) one.isReliedOn = false;
  }
}

function notices({ reader, matches, includesStatus }: Read, { slot, from, to }: CachedChange): boolean {
  // A lane's changes arrive in order, so its own handlers see the same of it whenever they run.
  if (reader === slot.lane) return false;
  const matchedBefore = from !== undefined && matches(from);
  const matchesAfter = to !== undefined && matches(to);
  if (!matchedBefore || !matchesAfter) return matchedBefore || matchesAfter;
  return includesStatus || textWithoutStatus(from!) !== textWithoutStatus(to!);
}

const TEXTS = new WeakMap<ObjectVersion, string>();
const textWithoutStatus = (version: ObjectVersion): string =>
  TEXTS.getOrInsertComputed(version, ({ object }) =>
    sortedJson({ ...object, metadata: { ...object.metadata, resourceVersion: undefined }, status: undefined }),
  );
