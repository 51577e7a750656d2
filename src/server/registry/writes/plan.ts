/** The intermediate forms of a write, between the requested `Write` and the applied `Transaction`. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Identity, WriteOptions } from '#src/client/client.ts';
import type { NamedObject } from '../reads/raw.ts';

export interface ApiWriteTarget {
  namespace?: string | undefined;
  name: string;
  /** The subresource; '' or absent for the object itself. */
  subresource?: string | undefined;
}

/** A write request without its content. It stays the same object when the write is replanned. */
export interface RegistryWriteRequest extends ApiWriteTarget {
  readonly kind: ApiKind;
  readonly identity: Identity;
  readonly options: WriteOptions;
}

export interface RegistryWriteResult {
  /** The object as written, or as it was before its removal. */
  object: NamedObject;
  /** The stored bytes, built on first use; undefined if nothing was written, or if they are in another API version. */
  readonly bytes?: Uint8Array | undefined;
  /** What happened to the object. */
  outcome: 'created' | 'updated' | 'unchanged' | 'removed';
  /** Texts for `Warning` headers. */
  warnings: string[];
}

/**
 * The transaction of a write, whose first operation is the one on the object itself, together with the result to return
 * once it is applied. `object` does not have its new resourceVersion yet; an unchanged or removed object has the old
 * one. A plan without operations writes nothing.
 */
export interface ApiWritePlan extends Transaction, Omit<RegistryWriteResult, 'bytes'> {
  resource: ResourceRef;
  name: string;
  /** Whether the write marks the object as being deleted. */
  isDeletion?: boolean;
  /** The size of the removed object, which the store copies for watches. */
  removedBytes?: number;
}

/** Makes the plan of one write from a state of the store. @throws ApiError if the write is rejected. */
export type ApiWritePlanner = (view: StoreView) => ApiWritePlan | Promise<ApiWritePlan>;
