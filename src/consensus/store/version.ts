/** One version of one key: what was put, or the tombstone of a deletion. */
import type { Key, StoreEvent, Value } from '#src/base/store/command.ts';
import { checksum } from './checksum.ts';
import type { Slab, Slabs, Tenant } from './slabs.ts';

/** A version; those of a key are chained, the newest first. Its value never changes, but its bytes may be moved. */
export class Version implements Value, Tenant {
  bytes: Uint8Array;
  slab: Slab | undefined;
  place = 0;
  readonly revisionAt: number;
  readonly revisionLength: number;
  readonly modRevision: number;
  readonly createRevision: number;
  readonly deleted: boolean;
  /** The checksum of the bytes as they were written. */
  checksum: number;
  /** The version before this one; compaction cuts it off. */
  older: Version | undefined;
  /** True if this is the last write of its transaction: watches deliver whole transactions. */
  endsTransaction = false;

  constructor(options: {
    bytes: Uint8Array;
    revisionAt: number;
    revisionLength: number;
    modRevision: number;
    createRevision: number;
    deleted: boolean;
    older: Version | undefined;
    /** The slabs from which `bytes` were just taken. */
    slabs: Slabs;
    /** The slab that holds them, if it is one that was adopted. */
    slab?: Slab | undefined;
    isIntact?: boolean;
  }) {
    this.bytes = options.bytes;
    this.slab = undefined;
    this.revisionAt = options.revisionAt;
    this.revisionLength = options.revisionLength;
    this.modRevision = options.modRevision;
    this.createRevision = options.createRevision;
    this.deleted = options.deleted;
    this.older = options.older;
    options.slabs.settle(this, options.slab);
    this.checksum = checksumOf(this) ^ (options.isIntact === false ? 1 : 0);
  }
}

function checksumOf({ bytes, slab }: Version): number {
  return checksum(bytes, slab?.words);
}

/** Returns true if the bytes are still those that were written: memory may lose a bit, and no other copy is asked. */
export function isIntact(version: Version): boolean {
  return checksumOf(version) === version.checksum;
}

/** For tests: as if these bytes had been written. */
export function sealAgain(version: Version): void {
  version.checksum = checksumOf(version);
}

/** A key with its newest version. It is in the index as long as any of its versions is retained. */
export type KeyRecord = { readonly key: Key; latest: Version };

/** An event of the history; `value` is the version itself. */
export type VersionEvent = StoreEvent & { value: Version };

/** The bytes that an event costs in addition to its key and value: objects, pointers. For bounds, not for accounting. */
const EVENT_BYTES_OVERHEAD = 160;

/** The bytes that keeping this event costs, roughly: the measure of retention and of watch queues. */
export function eventBytes(event: StoreEvent): number {
  return event.value.bytes.length + event.key.length + EVENT_BYTES_OVERHEAD;
}

/** The newest version at or below a revision, tombstones included. */
export function versionAt(latest: Version, revision: number): Version | undefined {
  let version: Version | undefined = latest;
  while (version !== undefined && version.modRevision > revision) version = version.older;
  return version;
}

/** The value `head` ‖ decimal revision ‖ `tail`, in bytes of its own: a small value must not keep the buffer of its entry alive. */
export function putVersion(
  head: Uint8Array,
  tail: Uint8Array,
  at: { revision: number; createRevision: number; older: Version | undefined; slabs: Slabs },
): Version {
  const digits = digitsOf(at.revision);
  const bytes = at.slabs.take(head.length + digits + tail.length);
  bytes.set(head, 0);
  writeDigits(bytes, head.length, digits, at.revision);
  bytes.set(tail, head.length + digits);
  return new Version({
    bytes,
    revisionAt: head.length,
    revisionLength: digits,
    modRevision: at.revision,
    createRevision: at.createRevision,
    deleted: false,
    older: at.older,
    slabs: at.slabs,
  });
}

/** The tombstone of a version: its value with the deletion's revision in the gap. */
export function tombstone(version: Version, at: { revision: number; slabs: Slabs }): Version {
  const { revision } = at;
  const head = version.bytes.subarray(0, version.revisionAt);
  const tail = version.bytes.subarray(version.revisionAt + version.revisionLength);
  const digits = digitsOf(revision);
  const bytes = at.slabs.take(head.length + digits + tail.length);
  bytes.set(head, 0);
  writeDigits(bytes, head.length, digits, revision);
  bytes.set(tail, head.length + digits);
  return new Version({
    bytes,
    revisionAt: head.length,
    revisionLength: digits,
    modRevision: revision,
    createRevision: version.createRevision,
    deleted: true,
    older: version,
    slabs: at.slabs,
    // The bytes that were copied may have changed since they were written.
    isIntact: isIntact(version),
  });
}

function digitsOf(value: number): number {
  let digits = 1;
  for (let bound = 10; value >= bound; bound *= 10) digits++;
  return digits;
}

function writeDigits(bytes: Uint8Array, at: number, digits: number, value: number): void {
  let rest = value;
  for (let place = at + digits - 1; place >= at; place--) {
    const next = Math.floor(rest / 10);
    bytes[place] = 48 + (rest - next * 10);
    rest = next;
  }
}
