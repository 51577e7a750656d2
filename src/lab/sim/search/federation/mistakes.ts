/**
 * Mistakes in the way of a change from a copy to its home (src/federation/workloads/edit-log.ts). Each changes what the real code writes
 * into what the wrong code would have written.
 */
import type { KubeObject } from '#src/api/object.ts';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { CHANGES_ANNOTATION, TAKEN_ANNOTATION } from '#src/api/well-known.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { OBJECTS } from '#src/federation/shared-records.ts';
import { patchOf } from '#src/federation/workloads/edit-log.ts';
import type { StoredRecord } from '#src/federation/workloads/records.ts';
import { writeOf } from '../../sites/shared-records.ts';

export interface Mistake {
  /** A write of the shared state. */
  proposed?(transaction: Transaction): Transaction;
  /** The body of a patch of the object or of a copy. */
  patched?(body: KubeObject): KubeObject;
}

const MISTAKES = {
  /** The home compares the edits with the object that it published last, and misses one that changes a list back. */
  'replaced-edit-dropped': {
    proposed: (transaction) =>
      withRecord(transaction, ({ edits, ...record }) => ({
        ...record,
        ...(edits && { edits: edits.filter((one, at) => !edits.slice(at + 1).some((later) => isAlike(one, later))) }),
      })),
  },
  /** The home does not record which edits it has taken. */
  'edit-taken-twice': {
    patched: ({ metadata: { annotations = {}, ...metadata } = {}, ...body }) => {
      const { [TAKEN_ANNOTATION]: _receipt, ...others } = annotations;
      return { ...body, metadata: { ...metadata, annotations: others } };
    },
  },
  /** A record is written although another writer has written it since it was read. */
  'record-overwritten': { proposed: (transaction) => ({ ...transaction, conditions: [] }) },
  /** A copy is written although a user has changed it since the write was planned. */
  'copy-overwritten': {
    patched: (body) => (body.kind === undefined ? body : withMetadata(body, { resourceVersion: null })),
  },
  /** Such a copy also forgets all its notes, with the one that came a moment ago. */
  'fresh-note-cleared': {
    patched: (body) =>
      body.kind === undefined
        ? body
        : withMetadata(body, { resourceVersion: null, annotations: { [CHANGES_ANNOTATION]: '[]' } }),
  },
} satisfies Record<string, Mistake>;

export type FederationMutation = keyof typeof MISTAKES;
export const FEDERATION_MUTATIONS = Object.keys(MISTAKES) as readonly FederationMutation[];
export const mistakeOf = (mutation: FederationMutation | undefined): Mistake => (mutation && MISTAKES[mutation]) ?? {};

const withMetadata = (body: KubeObject, metadata: object): KubeObject =>
  applyMergePatch(body, { metadata }) as KubeObject;

/** Both set the same fields. */
function isAlike(a: object, b: object): boolean {
  const shape = (edit: object): string =>
    JSON.stringify(patchOf(edit), (_key, one: unknown) => (isRecord(one) ? one : 0));
  return shape(a) === shape(b);
}

function withRecord(transaction: Transaction, change: (record: StoredRecord) => StoredRecord): Transaction {
  const operations = transaction.operations.map((one) => {
    if (one.type !== 'put' || !one.key.startsWith(OBJECTS)) return one;
    const { revision: _own, ...record } = JSON.parse(`${new TextDecoder().decode(one.head)}0}`) as StoredRecord & {
      revision: number;
    };
    return writeOf(one.key, change(record));
  });
  return { ...transaction, operations };
}
