/**
 * The interface with which every component reads and writes the cluster: the verbs of the API without HTTP, for one identity.
 * Kubelet,
 * controllers, scheduler, proxy and DNS use only this, so that all writes take one path. The registry implements it in
 * the same process. Every refusal is an ApiError with the fields of a Kubernetes Status.
 * Owns: the interface Client; in this folder also the node's cache, its informers and indices, and the recorder of Events.
 * Imports: std, ports, api. Never: the registry, the store, HTTP. Read next: cache.ts, informer.ts, event-recorder.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Kind } from '#src/api/kinds.ts';
import type { KubeObject, ObjectList } from '#src/api/object.ts';
import type { UserInfo } from '#src/api/objects/access.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { FieldValidation } from '#src/api/decode.ts';
import type { TokenRequest } from '#src/api/token-request.ts';
import { isFault } from '#src/base/fault.ts';

/** The authenticated caller. */
export interface Identity {
  user: string;
  groups: string[];
  uid?: string;
  /** Further facts of the authenticator, e.g. the Pod that a token is bound to. */
  extra?: Record<string, string[]>;
  /** The program's name in managedFields and in the audit log. */
  userAgent?: string;
}

/** The caller as reviews, webhooks and audit records show it. */
export function userInfoOf({ user, uid, groups, extra }: Identity): UserInfo {
  return {
    username: user,
    ...(uid === undefined ? {} : { uid }),
    groups: [...groups],
    ...(extra === undefined ? {} : { extra }),
  };
}

export interface ListOptions {
  namespace?: string;
  labelSelector?: string;
  fieldSelector?: string;
  limit?: number;
  continue?: string;
  resourceVersion?: string;
  resourceVersionMatch?: string;
  /** The reader does without managedFields, which are half of each object. Only inside this process. */
  isLean?: boolean;
  /** For watches only: a list that carries it is refused. */
  sendInitialEvents?: boolean;
}

export interface WatchOptions extends ListOptions {
  allowBookmarks?: boolean;
  timeoutSeconds?: number;
}

export type WatchEvent<T extends KubeObject = KubeObject> =
  | { type: 'ADDED' | 'MODIFIED' | 'DELETED'; object: T }
  | { type: 'BOOKMARK'; resourceVersion: string; initialEventsEnd: boolean };

export interface ObjectWatch<T extends KubeObject = KubeObject> {
  /**
   * The next event; undefined when the watch has ended by timeout or cancel. Rejects with ApiError 410 Expired below the floor.
   */
  next(): Promise<WatchEvent<T> | undefined>;
  /** Asks for a bookmark as soon as all present events have been given. Only for a watch that allows bookmarks. */
  requestBookmark(): void;
  cancel(): void;
}

export interface WriteOptions {
  dryRun?: boolean;
  /** The name in managedFields; by default the program in the user agent. Server-side apply needs one. */
  fieldManager?: string;
  /** The parameter `fieldValidation` of the request, which webhooks and policies see. */
  askedValidation?: FieldValidation;
  /** Server-side apply takes over fields that other managers own. */
  force?: boolean;
  /**
   * The fence of leader duties: the write happens only in an entry of this term (store condition entryTerm).
   * Refused with ApiError reason Conflict, cause FENCED.
   */
  term?: number;
  /** The size of the request's body: other work runs between the stages of a large write. */
  bodyBytes?: number;
  /** The new objects ship with a release, whose tests have validated them, so they are not validated again. */
  isChecked?: boolean;
  /** The object comes from a backup. It is stored even if a rule or its schema has become stricter since; policies still apply. */
  isRestored?: boolean;
}

/** The terms of a deletion. */
export interface Deletion {
  gracePeriodSeconds?: number;
  propagationPolicy?: 'Foreground' | 'Background' | 'Orphan';
  preconditions?: { uid?: string; resourceVersion?: string };
}

export type DeleteOptions = Deletion & WriteOptions;

export type PatchType = 'json' | 'merge' | 'strategic' | 'apply';

/** What a PATCH sends. */
export interface Patch {
  type: PatchType;
  body: unknown;
  /** By default 'Ignore': callers in this process send only known fields. */
  fieldValidation?: FieldValidation;
  /** Duplicate keys that the strict parser found in the text of the patch. */
  duplicates?: readonly string[];
}

/**
 * A write as its caller wants it. There is one other form: the `Transaction`, which the registry makes of it, the log holds and the
 * store applies.
 */
export type Write =
  | { verb: 'create'; resource: ResourceRef; namespace?: string | undefined; object: KubeObject }
  /** Without a name, the place is that of the object. The update is conditional when the object carries metadata.resourceVersion. */
  | ({ verb: 'update'; resource: ResourceRef; subresource?: string | undefined; object: KubeObject } & Partial<Named>)
  | ({ verb: 'patch'; resource: ResourceRef; subresource?: string | undefined; patch: Patch } & Named)
  | ({ verb: 'delete'; resource: ResourceRef; options?: Deletion } & Named)
  /** POST pods/NAME/binding. An empty uid accepts any Pod of that name. */
  | ({ verb: 'bind'; uid: string; node: string } & Named & BindingMore)
  /** POST pods/NAME/eviction. */
  | ({ verb: 'evict'; eviction: KubeObject } & Named);

interface Named {
  namespace?: string | undefined;
  name: string;
}

interface BindingMore {
  /** The version of the Pod that the scheduler decided upon. */
  resourceVersion?: string;
  /** Added to those of the Pod. */
  annotations?: Record<string, string>;
  labels?: Record<string, string>;
}

export interface Client {
  readonly identity: Identity;
  /** The kinds that are served now, custom resources included, as the local state has them. */
  kinds(): readonly Kind[];
  /** The newest revision that this node has applied. */
  revision(): number;
  get<T extends KubeObject>(
    resource: ResourceRef,
    name: string,
    options?: { namespace?: string; resourceVersion?: string },
  ): Promise<T>;
  /** GET …/NAME/scale: the autoscaling/v1 Scale. */
  getScale(resource: ResourceRef, name: string, options: { namespace: string }): Promise<KubeObject>;
  list<T extends KubeObject>(resource: ResourceRef, options?: ListOptions): Promise<ObjectList<T>>;
  watch<T extends KubeObject>(resource: ResourceRef, options: WatchOptions): Promise<ObjectWatch<T>>;
  create<T extends KubeObject>(
    resource: ResourceRef,
    object: T,
    options?: WriteOptions & { namespace?: string },
  ): Promise<T>;
  /** The update is conditional when the object carries metadata.resourceVersion. */
  update<T extends KubeObject>(
    resource: ResourceRef,
    object: T,
    options?: WriteOptions & { subresource?: string },
  ): Promise<T>;
  patch<T extends KubeObject>(
    resource: ResourceRef,
    name: string,
    patch: Patch,
    options?: WriteOptions & { namespace?: string; subresource?: string },
  ): Promise<T>;
  /** POST serviceaccounts/NAME/token. */
  requestToken(account: { namespace: string; name: string }, request: TokenRequest): Promise<TokenRequest>;
  /** Returns the object as it is now, if finalizers hold it, or as it was. */
  delete(resource: ResourceRef, name: string, options?: DeleteOptions & { namespace?: string }): Promise<KubeObject>;
  /** The writes that a batch should have at most now, so that other clients do not wait (paced-writes.ts). Absent: any number. */
  batchWritesMax?(): number;
  /** Independent writes in one proposal, with one result for each, in order. */
  batch(
    writes: readonly Write[],
    options?: WriteOptions,
  ): Promise<({ ok: true; object: KubeObject } | { ok: false; error: Error })[]>;
}

/** The verbs of a client that write, from the one way of its writes. */
export function writingVerbs(
  write: (write: Write, options: WriteOptions) => Promise<KubeObject>,
): Pick<Client, 'create' | 'update' | 'patch' | 'delete'> {
  return {
    create: async <T extends KubeObject>(
      resource: ResourceRef,
      object: T,
      { namespace, ...options }: WriteOptions & { namespace?: string } = {},
    ) => (await write({ verb: 'create', resource, namespace, object }, options)) as T,
    update: async <T extends KubeObject>(
      resource: ResourceRef,
      object: T,
      { subresource, ...options }: WriteOptions & { subresource?: string } = {},
    ) => (await write({ verb: 'update', resource, subresource, object }, options)) as T,
    patch: async <T extends KubeObject>(
      resource: ResourceRef,
      name: string,
      patch: Patch,
      { namespace, subresource, ...options }: WriteOptions & { namespace?: string; subresource?: string } = {},
    ) => (await write({ verb: 'patch', resource, namespace, name, subresource, patch }, options)) as T,
    delete: async (resource, name, { namespace, ...options } = {}) =>
      await write({ verb: 'delete', resource, namespace, name, options }, options),
  };
}

/** Turns a NotFound into undefined. */
export async function found<T>(got: Promise<T>): Promise<T | undefined> {
  try {
    return await got;
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

/** Makes a client that may do what the identity may. */
export type ClientFor = (identity: Identity) => Client;

/** No server could be asked, or the one that was asked is gone. */
const NO_SERVER = ['AGENT_NO_SERVER', 'WIRE_UNREACHABLE', 'WIRE_LOST', 'WIRE_REFUSED'];
const NO_LEADER = 'REPLICA_NO_LEADER';

/** Whether a request failed because nobody could answer it now: that says nothing about the objects that were asked for. */
export const isWithoutServer = (error: unknown): boolean => NO_SERVER.some((code) => isFault(error, code));

export const isUnanswered = (error: unknown): boolean => isWithoutServer(error) || isFault(error, NO_LEADER);

/** The size for the next batch of a caller whose batches have up to `most` writes. */
export const batchSizeOf = (client: Pick<Client, 'batchWritesMax'>, most: number): number =>
  Math.min(most, client.batchWritesMax?.() ?? most);
