/** A write in between its two public forms: requested as `Write`, applied as `Transaction`. */
import type { Kind } from '#src/api/kinds.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Identity, WriteOptions } from '#src/client/client.ts';
import type { NamedObject } from './raw.ts';

export interface Place {
  namespace?: string | undefined;
  name: string;
  /** '' or absent: the object itself. */
  subresource?: string | undefined;
}

/** A write without its content. It is the same object whenever the write is replanned. */
export interface Asked extends Place {
  readonly kind: Kind;
  readonly identity: Identity;
  readonly options: WriteOptions;
}

export interface WriteAnswer {
  /** The object as written, or as it was before its removal. */
  object: NamedObject;
  /** The stored bytes, built at first use; undefined when nothing was written, or when they are in another version. */
  readonly bytes?: Uint8Array | undefined;
  /** The change of the object. */
  outcome: 'created' | 'updated' | 'unchanged' | 'removed';
  /** Texts for `Warning` headers. */
  warnings: string[];
}

/**
 * The transaction of a write, whose first operation is that on the object itself, and what its caller is answered when it is applied.
 * `object` does not yet have its new resourceVersion; an unchanged or removed object has the old one. Without operations nothing is
 * written.
 */
export interface Plan extends Transaction, Omit<WriteAnswer, 'bytes'> {
  resource: ResourceRef;
  name: string;
  /** It marks the object as being deleted. */
  isDeletion?: boolean;
  /** The length of the object that it removes, which the store copies for watches. */
  removedBytes?: number;
}

/** Makes the plan of one write from a state of the store. @throws ApiError for a refusal. */
export type Planner = (view: StoreView) => Plan | Promise<Plan>;
