/** The requests about object history that nodes send to the telemetry processes of servers. They are plain JSON. */

/**
 * The reason why a version's content is not stored: too much changed at once, or the store holds the object encrypted.
 */
export type OmittedContentReason = 'too much' | 'encrypted';

/** The state of an object before a change. */
export interface PreviousObjectVersion {
  /** The object as JSON. Null if the object did not exist, or if its content is not stored (see `unkept`). */
  text: string | null;
  unkept?: OmittedContentReason;
  /** The keys of a Secret that the change rewrote. Their values are never stored. */
  entries?: string[];
}

/**
 * The body of an `objects.add` request: the changes since the previous request's revision, with each object listed
 * once.
 */
export interface ObjectChangesRequest {
  /** The changes in ascending revision order. Each has the revision of the first change of its object. */
  changes: { revision: number; atMs: number; key: string; was: PreviousObjectVersion }[];
  /** If present, all changes up to this revision have been sent. */
  through?: { revision: number; atMs: number };
}

/** The range that the history covers, returned by `objects.reach`. The response is null if nothing is stored yet. */
export interface ObjectHistoryRange {
  /** The earliest time for which the objects can be reconstructed. */
  sinceMs: number;
  /** All changes up to this revision are kept. */
  revision: number;
}

/** The body of an `objects.then` request, which asks for the objects in a key range at a point in time. */
export interface ObjectsAtTimeRequest {
  atMs: number;
  from: string;
  to: string;
}

/** The response to `objects.then`: the objects that have changed since that time. All others are the same as now. */
export interface ObjectsAtTimeResponse {
  changed: { key: string; was: PreviousObjectVersion }[];
  /** True if the list was truncated. */
  isCut: boolean;
}

/** The body of an `objects.between` request, which asks for the changes after `fromMs` up to `untilMs`. */
export interface ChangesBetweenRequest {
  fromMs: number;
  untilMs: number;
  /** The key ranges to search. */
  ranges: { from: string; to: string }[];
  /** The maximum number of objects in the response. The most recently changed objects are kept. */
  max: number;
}

export interface ObjectChangeInPeriod {
  key: string;
  /** The times of the first and of the last change. */
  firstMs: number;
  lastMs: number;
  before: PreviousObjectVersion;
  /** The object at the end of the period. If absent, it is the same as now. */
  after?: PreviousObjectVersion;
  /** The keys of a Secret that were rewritten during the period. */
  entries: string[];
}

export interface ChangesBetweenResponse {
  changed: ObjectChangeInPeriod[];
  isCut: boolean;
}
