/**
 * The dependencies that every verb of the registry uses, and the rule that a rejection is confirmed by a quorum before
 * it is returned.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { FetchNodeUsage } from '#src/api/usage.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { JwtSignatureVerifier } from '#src/base/ports/web-keys.ts';
import type { Proposer, StoreKey } from '#src/base/store/command.ts';
import type { ReadFreshness, StoreReader, StoreView } from '#src/base/store/view.ts';
import type { Rbac } from './auth/authorization-queries.ts';
import type { ValidationCache } from './writes/validation-cache.ts';
import type { RegistryConfig, SettingsValidators } from './config.ts';
import type { ContendedWriteQueue } from './writes/contention.ts';
import type { CelProgramCache } from './extensions/programs.ts';
import { StateIndependentRejection } from './writes/final-refusal.ts';
import type { WebhookFailures } from './admission/webhook-failures.ts';
import type { FastPodBindingPlanner } from './writes/quick-binding.ts';
import type { DecodedObjectCache } from './reads/raw.ts';
import { badRequest, revisionTooLargeError } from './refusals.ts';
import { LINEARIZABLE_READ_DEADLINE_MS, type ServedKinds } from './served-kinds.ts';
import type { StoreLimit, StoreQuota } from './store-quota.ts';
import type { StoredObjectCache } from './stored-objects.ts';
import type { TokenAuthenticator, TokenKeys } from './tokens/tokens.ts';
import type { EventLoopTurnQueue } from '#src/base/turns.ts';
import type { ExternalWaitTimer } from './waits.ts';

export interface RegistryPorts {
  clock: Clock;
  random: Random;
  log: Log;
  proposer: Proposer;
  reader: StoreReader;
  /** Lets registries with the same definitions share their compiled schemas. */
  kinds?: ServedKinds;
  /** Signs and verifies ServiceAccount tokens; absent if the server issues none. */
  tokens?: TokenKeys;
  /** Verifies tokens of an OpenID issuer. */
  jwtVerifier?: JwtSignatureVerifier | undefined;
  /** Calls webhooks. Without it, a write that needs a webhook is rejected. */
  http?: Pick<Http, 'fetch' | 'open'>;
  /** Measures nodes for metrics.k8s.io; without it there are no measurements. */
  measureNode?: FetchNodeUsage;
  /** Returns true while the cluster takes part in a federation. */
  isFederated?: (view: StoreView) => boolean;
  /** Returns the Pod range that the cluster has assigned to a node; undefined if it has no record of that node. */
  podCidrOf?: (view: StoreView, node: string) => string | undefined;
  /** Returns the store's size limit. If this is absent or returns undefined, there is no limit. */
  storeLimit?: (view: StoreView) => StoreLimit | undefined;
  /** Returns warnings about data that only the given node has. */
  cordonWarnings?: (
    view: StoreView,
    node: string,
    objects: { nodes: readonly Node[]; volumes: readonly PersistentVolume[] },
  ) => string[];
  /** Returns what the built-in proxy will close or ignore of an Ingress, an IngressClass or a route. */
  routingWarnings?: (
    resource: ResourceRef,
    object: KubeObject,
    stored: {
      list(resource: ResourceRef, namespace?: string): readonly KubeObject[];
      get(resource: ResourceRef, namespace: string | undefined, name: string): KubeObject | undefined;
    },
  ) => string[];
  /** Validates the user-written settings of Kontiki. */
  settingsChecks?: SettingsValidators;
  /** Returns the certificate that this server presents to aggregated API servers. */
  frontProxy?: () => Promise<{ certificatePem: string; privateKeyPem: string }>;
}

export interface RegistryCore extends RegistryPorts {
  config: Required<RegistryConfig>;
  decoded: DecodedObjectCache;
  objectCache: StoredObjectCache;
  /** The last new object of each kind, whose validation result is reused for objects from the same template. */
  validationCache: ValidationCache;
  bindings: FastPodBindingPlanner;
  contention: ContendedWriteQueue;
  storeQuota: StoreQuota;
  kinds: ServedKinds;
  /** Compiled expressions of webhooks and policies. */
  programs: CelProgramCache;
  webhookFailures: WebhookFailures;
  rbac: Rbac;
  /** Verifies bearer tokens; absent if no tokens are accepted. */
  authenticateToken?: TokenAuthenticator;
  /** Shares event-loop turns fairly among all open watches. */
  turnQueue: EventLoopTurnQueue;
  /** The audit annotations that authorization, webhooks and policies add to one request, keyed by `name/key`. */
  annotations?: Record<string, string>;
  /** Measures how long one request has waited for other servers, such as webhooks. */
  waits?: ExternalWaitTimer;
  /** For one read: the newest revision at the time it arrived, already requested from a quorum. */
  newest?: Promise<number> | undefined;
}

/** A subset of the registry core. Each stage of a write declares the parts that it uses. */
export type RegistryCoreSubset<Part extends keyof RegistryCore> = Pick<RegistryCore, Part>;

/** The dependencies of a webhook call. It reads the local state, and cannot wait for a confirmed read. */
export type WebhookContext = RegistryCoreSubset<'clock' | 'http' | 'random' | 'waits'> & {
  reader: Pick<StoreReader, 'local'>;
};

/** The dependencies of admission: its plugins, policies and webhooks. */
export type AdmissionContext = WebhookContext &
  RegistryCoreSubset<
    | 'clock'
    | 'config'
    | 'decoded'
    | 'kinds'
    | 'log'
    | 'objectCache'
    | 'programs'
    | 'rbac'
    | 'tokens'
    | 'webhookFailures'
  > &
  RegistryCoreSubset<'cordonWarnings' | 'isFederated' | 'podCidrOf' | 'routingWarnings' | 'settingsChecks'>;

/** The dependencies of all stages of a write together. None of the stages can propose. */
export type ApiWriteContext = AdmissionContext & RegistryCoreSubset<'validationCache'>;

/** The per-request fields of the registry core. */
export type PerRequestRegistryState = Pick<RegistryCore, 'waits' | 'newest'>;

/**
 * Returns a view of the store once the local state has the requested freshness. @throws ApiError 504 if the revision
 * does not arrive in time.
 */
export async function awaitFreshStoreView(core: RegistryCore, freshness: ReadFreshness): Promise<StoreView> {
  if (freshness.type === 'linearizable' && core.newest !== undefined)
    return await awaitFreshStoreView(core, { type: 'atLeast', revision: await core.newest });
  const deadlineMs = freshness.type === 'atLeast' ? FRESHNESS_DEADLINE_MS : LINEARIZABLE_READ_DEADLINE_MS;
  try {
    return await core.reader.confirm(freshness, { deadlineMs });
  } catch (error) {
    if (freshness.type === 'atLeast' && isKontikiError(error, 'REPLICA_FUTURE_REVISION')) {
      throw revisionTooLargeError(freshness.revision, core.reader.local().revision);
    }
    throw error;
  }
}

/**
 * A rejection that depends on a single object. If the confirmed state has the same version of that object, the
 * rejection stands and no webhook is called again.
 */
export class ObjectVersionRejection extends ApiError {
  readonly judged: { key: StoreKey; revision: number };

  constructor(judged: ObjectVersionRejection['judged'], ...refusal: ConstructorParameters<typeof ApiError>) {
    super(...refusal);
    this.judged = judged;
  }
}

/**
 * Evaluates a request against the local state. A rejection is returned only after ReadIndex has confirmed that state.
 * `judge` may wait for webhooks, because the conditions of its plan cover changes in between.
 */
export async function withConfirmedRejection<T>(
  core: RegistryCore,
  judge: (view: StoreView) => T | Promise<T>,
): Promise<T> {
  try {
    return await judge(core.reader.local());
  } catch (error) {
    if (!(error instanceof ApiError) || error instanceof StateIndependentRejection) throw error;
    const confirmed = await awaitFreshStoreView(core, { type: 'linearizable' });
    if (error instanceof ObjectVersionRejection) {
      const { key, revision } = error.judged;
      if (confirmed.get(key)?.modRevision === revision) throw error;
    }
    return await judge(confirmed);
  }
}

/** Parses a resourceVersion. @throws ApiError 400 if it is not a decimal number. */
export function parseResourceVersion(text: string): number {
  const revision = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(revision)) throw badRequest(`invalid resource version ${JSON.stringify(text)}`);
  return revision;
}

/** How long to wait for the local state to reach a requested revision. Kubernetes waits about 3 s. */
const FRESHNESS_DEADLINE_MS = 3_000;
/** How long to wait for a write to be applied on this node. */
export const REGISTRY_WRITE_DEADLINE_MS = 30_000;
