/**
 * A fast path that binds a pending Pod without decoding it. A binding always changes the same few positions in the
 * stored JSON. The text for those positions is learned from a binding that took the normal path, and is used only if it
 * reproduces that plan byte for byte. A Pod with anything unusual takes the normal path.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { StoredValue, StoreKey } from '#src/base/store/command.ts';
import { utf8 } from '../bytes.ts';
import type { ApiWritePlan } from './plan.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';

const { indexOf, lastIndexOf } = Buffer.prototype;

/** Byte patterns to search for. A key is enclosed in unescaped quotes, which cannot occur inside a JSON string. */
const MANAGED_FIELDS_KEY = utf8(',"managedFields":[');
const MANAGED_ENTRY_START = utf8('{"manager":"');
const MANAGED_ENTRY_FIELDS = utf8('"fieldsType":');
/** The end of managedFields when its last entry has fields and belongs to no subresource. */
const MANAGED_FIELDS_END = utf8('}}}]');
const UID = utf8(',"uid":');
const LABELS = utf8(',"labels":{"');
/** The closing brace, which marks the end of the labels, since no label contains a brace. */
const BRACE = 0x7d;
/** The byte patterns of the keys that follow the metadata. A template in the spec may contain them again. */
const SPEC = utf8('},"spec":{');
const STATUS_TEXT = '{"phase":"Pending","qosClass":"';
const STATUS = utf8(`},"status":${STATUS_TEXT}`);
const QUOTE = 0x22;
/**
 * Keys that force the normal path, because each can forbid the binding or change its result. `nodeName":` also matches
 * a managedFields entry that owns the node name although the Pod has none.
 */
const LEFT_TO_OTHERS = ['"deletionTimestamp":', 'nodeName":', '"schedulingGates":', '"f:status":'].map(utf8);
/** The maximum length of a managedFields entry before its fields. Clients may choose long manager names. */
const MANAGED_ENTRY_HEAD_MAX = 512;
const MANAGED_ENTRY_HEAD =
  /^\{"manager":"([ !#-[\]-~]*)","operation":"(Apply|Update)","apiVersion":"v1","time":"([^"]*)",$/;

export interface FastPodBinding {
  readonly key: StoreKey;
  readonly name: string;
  readonly uid: string;
  readonly node: string;
  /** The labels that the Pod gets from its node. */
  readonly labels: Readonly<Record<string, string>> | undefined;
  /** The name of the scheduler in managedFields. */
  readonly manager: string;
  /** The time in managedFields and conditions, in RFC 3339. */
  readonly time: string;
}

/** The offsets in the stored bytes at which a binding changes the Pod. */
interface Places {
  readonly labelsEnd: number;
  readonly booksEnd: number;
  readonly specEnd: number;
  readonly statusEnd: number;
}

/** The texts that a binding inserts. They are split at the timestamp. */
interface Texts {
  readonly head: Uint8Array;
  readonly book: readonly string[];
  readonly status: readonly string[];
}

/** The maximum number of field managers (schedulers) whose texts are cached. */
const MANAGERS_MAX = 32;

export class FastPodBindingPlanner {
  /** The texts that a binding inserts, keyed by field manager and by the label names, which managedFields lists. */
  readonly #texts = new BoundedCache<string, Texts>({ bytesMax: 4 * MIB, entriesMax: MANAGERS_MAX });
  #newest: { texts: Texts; time: string; book: Uint8Array; status: Uint8Array } | undefined;

  /**
   * Plans a binding on the fast path. Returns undefined if it must be planned as a normal update, from which `learn`
   * then takes the texts.
   */
  plan(kind: ApiKind, pod: StoredValue, binding: FastPodBinding): ApiWritePlan | undefined {
    const texts = this.#texts.get(writerKey(binding));
    const places = texts && findBindingOffsets(pod, binding);
    if (texts === undefined || places === undefined) return undefined;
    const { key, name } = binding;
    const { head } = texts;
    const tail = this.#join(pod, binding, places, texts);
    let object: NamedObject | undefined;
    return {
      resource: kind,
      name,
      outcome: 'updated',
      /** The object is decoded on first use, since a scheduler that binds hundreds of Pods reads none of them. */
      get object() {
        object ??= decodeObjectAsKind(kind, { ...pod, bytes: joined([head, tail]) });
        return object;
      },
      conditions: [{ type: 'modRevision', key, revision: pod.modRevision }],
      operations: [{ type: 'put', key, head, tail }],
      warnings: [],
    };
  }

  /** Learns the texts that a binding inserts from the plan that the normal path produced for this Pod. */
  learn(pod: StoredValue, binding: FastPodBinding, { object, operations }: ApiWritePlan): void {
    const places = findBindingOffsets(pod, binding);
    const [put, ...more] = operations;
    if (places === undefined || put?.type !== 'put' || more.length > 0) return;
    const { metadata, status } = object as Pod;
    const book = metadata.managedFields?.find(
      ({ manager, subresource }) => manager === binding.manager && subresource === 'binding',
    );
    const before = `${STATUS_TEXT}${status?.qosClass}"`;
    const text = JSON.stringify(status ?? {});
    if (book === undefined || !text.startsWith(before)) return;
    const texts = {
      head: put.head,
      book: `,${JSON.stringify(book)}`.split(binding.time),
      status: text.slice(before.length, -1).split(binding.time),
    };
    // The learned texts are discarded if the clock moved to the next second in between, because they then contain a
    // fixed time that all later bindings would inherit.
    if (texts.book.length !== 2 || texts.status.length !== 2) return;
    const tail = this.#join(pod, binding, places, texts);
    if (tail.length !== put.tail.length || indexOf.call(tail, put.tail) !== 0) return;
    this.#texts.set(writerKey(binding), texts);
  }

  #join(pod: StoredValue, { node, labels = {}, time }: FastPodBinding, at: Places, texts: Texts): Uint8Array {
    const { bytes, revisionAt, revisionLength } = pod;
    if (this.#newest?.texts !== texts || this.#newest.time !== time)
      this.#newest = { texts, time, book: utf8(texts.book.join(time)), status: utf8(texts.status.join(time)) };
    const { book, status } = this.#newest;
    return joined([
      bytes.subarray(revisionAt + revisionLength, at.labelsEnd),
      utf8(Object.entries(labels).map(textOfLabel).join('')),
      bytes.subarray(at.labelsEnd, at.booksEnd),
      book,
      bytes.subarray(at.booksEnd, at.specEnd),
      utf8(`,"nodeName":${JSON.stringify(node)}`),
      bytes.subarray(at.specEnd, at.statusEnd),
      status,
      bytes.subarray(at.statusEnd),
    ]);
  }
}

/**
 * Finds the offsets to change; undefined if the Pod has anything unusual, or its bytes are not in the form that we
 * write.
 */
function findBindingOffsets(
  { bytes, revisionAt, revisionLength }: StoredValue,
  { uid, labels, manager, time }: FastPodBinding,
): Places | undefined {
  const metadataEnd = indexOf.call(bytes, SPEC, revisionAt);
  const books = metadataEnd < 0 ? -1 : indexOf.call(bytes, MANAGED_FIELDS_KEY, revisionAt);
  if (books < 0 || books > metadataEnd) return undefined;
  const booksEnd = metadataEnd - 1;
  if (indexOf.call(bytes.subarray(metadataEnd - MANAGED_FIELDS_END.length, metadataEnd), MANAGED_FIELDS_END) !== 0)
    return undefined;
  const specEnd = lastIndexOf.call(bytes, STATUS);
  // The status must end with its qosClass.
  const statusEnd = bytes.length - 2;
  if (specEnd < booksEnd || bytes.indexOf(QUOTE, specEnd + STATUS.length) !== statusEnd - 1) return undefined;
  const metadata = bytes.subarray(revisionAt + revisionLength, books);
  // The uid of the Pod comes before those of its owners.
  const own = indexOf.call(metadata, UID);
  if (own < 0 || indexOf.call(metadata, `,"uid":${JSON.stringify(uid)}`) !== own) return undefined;
  if (LEFT_TO_OTHERS.some((key) => indexOf.call(bytes, key, revisionAt) >= 0)) return undefined;
  if (!isAfterOnly({ bytes, from: books + MANAGED_FIELDS_KEY.length, to: booksEnd }, { manager, time }))
    return undefined;
  const length = labels === undefined ? 0 : endOfLabels(metadata, Object.keys(labels));
  if (length === undefined) return undefined;
  return { labelsEnd: revisionAt + revisionLength + length, booksEnd, specEnd, statusEnd };
}

/** Returns the offset of the end of the labels; undefined if the Pod has no labels, or already has one of `keys`. */
function endOfLabels(metadata: Uint8Array, keys: readonly string[]): number | undefined {
  const from = indexOf.call(metadata, LABELS);
  const to = from < 0 ? -1 : metadata.indexOf(BRACE, from);
  if (to < 0) return undefined;
  const own = metadata.subarray(from, to);
  return keys.some((key) => indexOf.call(own, utf8(`"${key}":`)) >= 0) ? undefined : to;
}

const textOfLabel = ([key, value]: [string, string]): string => `,${JSON.stringify(key)}:${JSON.stringify(value)}`;

const writerKey = ({ manager, labels = {} }: FastPodBinding): string => [manager, ...Object.keys(labels)].join(' ');

/**
 * Whether managedFields has exactly one entry, and the binding's entry sorts after it (managed-fields.ts defines the
 * order).
 */
function isAfterOnly(
  { bytes, from, to }: { bytes: Uint8Array; from: number; to: number },
  { manager, time }: Pick<FastPodBinding, 'manager' | 'time'>,
): boolean {
  const next = indexOf.call(bytes, MANAGED_ENTRY_START, from + 1);
  const fields = indexOf.call(bytes, MANAGED_ENTRY_FIELDS, from);
  if ((next >= 0 && next < to) || fields < 0 || fields - from > MANAGED_ENTRY_HEAD_MAX) return false;
  const [, who = '', operation, when = ''] = MANAGED_ENTRY_HEAD.exec(asciiOf(bytes, from, fields)) ?? [];
  if (operation === undefined) return false;
  return operation === 'Apply' || when < time || (when === time && who < manager);
}

/** Decodes ASCII bytes. Use it only for short pieces. */
const asciiOf = (bytes: Uint8Array, from: number, to: number): string =>
  String.fromCharCode.apply(null, bytes.subarray(from, to) as unknown as number[]);

function joined(pieces: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const piece of pieces) length += piece.length;
  const all = new Uint8Array(length);
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}
