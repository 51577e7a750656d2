/** The questions about the objects of the past that nodes ask the telemetry processes of servers. They are plain JSON. */

/** Why the process has no content of a version: too much changed at once, or the store has it encrypted. */
export type Unkept = 'too much' | 'encrypted';

/** What an object was until a change. */
export interface Was {
  /** As JSON; null: there was no such object, or its content is not kept (`unkept`). */
  text: string | null;
  unkept?: Unkept;
  /** The entries of a Secret that the change has set again. Their values are never kept. */
  entries?: string[];
}

/** The question `objects.add`: what has changed since the revision of the last one, each object once. */
export interface Added {
  /** Ascending revisions, each that of the first change of its object. */
  changes: { revision: number; atMs: number; key: string; was: Was }[];
  /** With it, all changes up to this revision have been sent. */
  through?: { revision: number; atMs: number };
}

/** The answer to `objects.reach`; null: nothing is kept yet. */
export interface Reach {
  /** The objects of any moment since then are known. */
  sinceMs: number;
  /** All changes up to this revision are kept. */
  revision: number;
}

/** The question `objects.then`: the objects of a range of keys at a moment. */
export interface ThenQuestion {
  atMs: number;
  from: string;
  to: string;
}

/** Its answer: the objects that have changed since. All others are as they are now. */
export interface ThenAnswer {
  changed: { key: string; was: Was }[];
  /** There are more; only the first are here. */
  isCut: boolean;
}

/** The question `objects.between`: what has changed after one moment, up to another. */
export interface BetweenQuestion {
  fromMs: number;
  untilMs: number;
  /** The ranges of keys to look at. */
  ranges: { from: string; to: string }[];
  /** The most objects of the answer; those with the newest changes are kept. */
  max: number;
}

export interface Between {
  key: string;
  /** The times of the first and of the last change. */
  firstMs: number;
  lastMs: number;
  before: Was;
  /** Absent: the object is as it is now. */
  after?: Was;
  /** The entries of a Secret that were set again in between. */
  entries: string[];
}

export interface BetweenAnswer {
  changed: Between[];
  isCut: boolean;
}
