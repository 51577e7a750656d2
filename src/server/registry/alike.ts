/**
 * A controller creates hundreds of objects from one template in a row. Objects that differ only in their names share the result
 * of the first: its spec is valid, and its creator manages the same fields.
 */
import type { Kind } from '#src/api/kinds.ts';
import type { Writer } from '#src/api/managed-fields/managed-fields.ts';
import type { ManagedFieldsEntry } from '#src/api/object.ts';

/** Larger objects are rare and would only use memory. */
const ALIKE_CHARS_MAX = 16 * 1024;

/** The content of an object without the fields that are different in each object. */
export interface Likeness {
  /** JSON of the members beside apiVersion, kind and metadata. */
  readonly content: string;
  readonly metadata: string;
}

interface Last extends Likeness {
  manager: string;
  managedFields: readonly ManagedFieldsEntry[];
}

export class Alike {
  readonly #last = new WeakMap<Kind, Last>();

  /** Returns true if the last object of the kind had this content, so that it is valid. */
  isKnown(kind: Kind, { content }: Likeness): boolean {
    return this.#last.get(kind)?.content === content;
  }

  /** The entries for a new object; undefined: they must be computed. */
  managedFields(kind: Kind, { content, metadata }: Likeness, writer: Writer): ManagedFieldsEntry[] | undefined {
    const last = this.#last.get(kind);
    if (last === undefined || last.content !== content || last.metadata !== metadata) return undefined;
    if (last.manager !== writer.manager) return undefined;
    return last.managedFields.map((entry) => ({ ...entry, time: writer.time }));
  }

  note(kind: Kind, { content, metadata }: Likeness, { manager }: Writer, managedFields: ManagedFieldsEntry[]): void {
    if (content.length + metadata.length > ALIKE_CHARS_MAX) return;
    this.#last.set(kind, { content, metadata, manager, managedFields });
  }
}
