/**
 * The interface through which every component reads and writes the cluster: the API's verbs without HTTP, for one
 * identity. The kubelet, controllers, scheduler, proxy and DNS use only this, so that all writes take one path. The
 * registry implements it in the same process. Every rejection is an ApiError with the fields of a Kubernetes Status.
 * Owns: the Client interface; in this folder also the node's cache, its informers and indices, and the Event recorder.
 * Imports: base, ports, api. Never: the registry, the store, HTTP.
 * Read next: cache.ts, informer.ts, event-recorder.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject, ObjectList } from '#src/api/object.ts';
import type { UserInfo } from '#src/api/objects/access.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { FieldValidation } from '#src/api/decode.ts';
import type { TokenRequestObject } from '#src/api/token-request.ts';
import { isKontikiError } from '#src/base/errors.ts';

/** The authenticated caller. */
export interface Identity {
  user: string;
  groups: string[];
  uid?: string;
  /** Additional attributes from the authenticator, such as the Pod that a token is bound to. */
  extra?: Record<string, string[]>;
  /** The program's name in managedFields and in the audit log. */
  userAgent?: string;
}

/** Converts an identity to the UserInfo used in reviews, webhooks and audit records. */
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
  /** Omits managedFields, which make up half of each object. Available only to in-process callers. */
  isLean?: boolean;
  /**
   * Allows objects to arrive with only their core metadata (metadata-only.ts), except those with these names and
   * Secrets of these types. In the registry's process, their content is then usually not parsed, and a steady stream of
   * changes arrives in batches.
   */
  metadataOnly?: { exceptTypes?: readonly string[]; exceptNames?: readonly string[] } | undefined;
  /** Requests initial events in a watch. A list request with this option is rejected. */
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
   * Returns the next event, or undefined once the watch has timed out or been cancelled. Rejects with ApiError 410
   * Expired if the revision has been compacted.
   */
  next(): Promise<WatchEvent<T> | undefined>;
  /** Requests a bookmark as soon as all current events have been delivered. Only for watches that allow bookmarks. */
  requestBookmark(): void;
  cancel(): void;
}

export interface WriteOptions {
  dryRun?: boolean;
  /**
   * The manager name in managedFields; by default the program named in the user agent. Server-side apply requires it.
   */
  fieldManager?: string;
  /**
   * The `fieldValidation` query parameter as the client sent it. It is passed on to admission webhooks and policies.
   */
  askedValidation?: FieldValidation;
  /** Lets server-side apply take over fields that other managers own. */
  force?: boolean;
  /**
   * A fencing term for work that only the leader may do: the write is applied only in a log entry of this Raft term
   * (store condition entryTerm). Otherwise it is rejected with an ApiError with reason Conflict and cause FENCED.
   */
  term?: number;
  /** The size of the request body. A large write yields to other work between its stages. */
  bodyBytes?: number;
  /** For objects that ship with a release and were validated by its tests: skips validation, and keeps their managedFields. */
  isChecked?: boolean;
  /**
   * The object comes from a backup. It is stored even if a rule or its schema has become stricter since, or if it exceeds
   * a ResourceQuota or LimitRange of its namespace. Webhooks and policies still apply.
   */
  isRestored?: boolean;
}

/** The options of a delete request. */
export interface Deletion {
  gracePeriodSeconds?: number;
  propagationPolicy?: 'Foreground' | 'Background' | 'Orphan';
  preconditions?: { uid?: string; resourceVersion?: string };
  /** The client has asked to remove an unreadable object unconditionally (KEP-3926). It gets only a warning. */
  ignoresReadErrors?: boolean;
}

export type DeleteOptions = Deletion & WriteOptions;

export type PatchType = 'json' | 'merge' | 'strategic' | 'apply';

/** The content of a PATCH request. */
export interface Patch {
  type: PatchType;
  body: unknown;
  /** How unknown fields are handled. The default is 'Ignore', because in-process callers send only known fields. */
  fieldValidation?: FieldValidation;
  /** Duplicate keys that the strict parser found in the text of the patch. */
  duplicates?: readonly string[];
}

/**
 * A write as the caller requests it. The registry turns it into a `Transaction`, which is what the log holds and the
 * store applies.
 */
export type Write =
  | { verb: 'create'; resource: ResourceRef; namespace?: string | undefined; object: KubeObject }
  /**
   * An update. Without `name`, the object's own name and namespace are used. The update is conditional if the object
   * has metadata.resourceVersion.
   */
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
  /** The version of the Pod on which the scheduler based its decision. */
  resourceVersion?: string;
  /** Annotations and labels that are added to the Pod. */
  annotations?: Record<string, string>;
  labels?: Record<string, string>;
}

export interface Client {
  readonly identity: Identity;
  /** Returns the currently served kinds, including custom resources, according to this node's local state. */
  kinds(): readonly ApiKind[];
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
  requestToken(account: { namespace: string; name: string }, request: TokenRequestObject): Promise<TokenRequestObject>;
  /** Deletes an object. Returns its updated state if finalizers delay the deletion, and otherwise its last state. */
  delete(resource: ResourceRef, name: string, options?: DeleteOptions & { namespace?: string }): Promise<KubeObject>;
  /**
   * Returns the current maximum number of writes per batch that does not delay other clients (paced-writes.ts). If the
   * method is absent, there is no limit.
   */
  batchWritesMax?(): number;
  /** Independent writes in one proposal, with one result for each, in order. */
  batch(
    writes: readonly Write[],
    options?: WriteOptions,
  ): Promise<({ ok: true; object: KubeObject } | { ok: false; error: Error })[]>;
}

/** Builds a client's create, update, patch and delete methods from a single write function. */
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

/** Resolves with the result of a request, or with undefined if it fails with NotFound. */
export async function found<T>(got: Promise<T>): Promise<T | undefined> {
  try {
    return await got;
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

/** Creates a client with the permissions of the given identity. */
export type ClientFor = (identity: Identity) => Client;

/** Error codes which mean that no server could be reached, or that the connection to it was lost. */
const NO_SERVER = ['AGENT_NO_SERVER', 'WIRE_UNREACHABLE', 'WIRE_LOST', 'WIRE_REFUSED'];
const NO_LEADER = 'REPLICA_NO_LEADER';

/**
 * Whether a request failed because no server was available. Such a failure says nothing about the requested objects.
 */
export const isWithoutServer = (error: unknown): boolean => NO_SERVER.some((code) => isKontikiError(error, code));

export const isUnanswered = (error: unknown): boolean => isWithoutServer(error) || isKontikiError(error, NO_LEADER);

/**
 * Returns the size of the next batch: the caller's own maximum `most`, or less if the client is currently pacing
 * writes.
 */
export const batchSizeOf = (client: Pick<Client, 'batchWritesMax'>, most: number): number =>
  Math.min(most, client.batchWritesMax?.() ?? most);
