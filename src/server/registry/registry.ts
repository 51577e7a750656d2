/**
 * The API's verbs without HTTP: reading, planning and proposing writes, admission, subresources.
 * Owns: the keys and bytes of objects, the rules of every verb, authorization.
 * Imports: base, ports, api, cel, custom, client, the transaction types of the store, Proposer and Reader of the
 * replica. Never: HTTP, clocks of its own.
 * Read next: verbs.ts (what the HTTP side calls), writes/write.ts (the stages of a write), writes/commit.ts (how its plan is
 * proposed), reads/read.ts, reads/watch.ts.
 */
import { type ApiKind } from '#src/api/kinds.ts';
import { parseIpv4Range } from '#src/base/cidr.ts';
import { FIRST_KEY_RANGE_READ } from '#src/base/store/view.ts';
import { assert } from '#src/base/errors.ts';
import type { AuthorizationAttributes, AuthorizationWebhook } from './auth/authorization-queries.ts';
import { POD_SECURITY_DEFAULTS } from './admission/pod-security-policy.ts';
import { createApiAggregator, type ApiAggregator } from './extensions/aggregation.ts';
import type { Client, ClientFor, Identity } from '#src/client/client.ts';
import { requirePathAllowed } from './auth/authorize-path.ts';
import { type RegistryCore, type RegistryPorts, type PerRequestRegistryState, awaitFreshStoreView } from './core.ts';
import type { RegistryConfig } from './config.ts';
import { impersonate, type ImpersonationRequest } from './auth/impersonate.ts';
import { createServedKinds, type ServedKinds } from './served-kinds.ts';
import { StoreQuota } from './store-quota.ts';
import { StoredObjectCache } from './stored-objects.ts';
import { revokeAllUserTokens, revokeDashboardToken } from './tokens/spent-tokens.ts';
import { EventLoopTurnQueue } from '#src/base/turns.ts';
import { WATCHES_PER_TURN_MAX } from './reads/watch.ts';
import { ValidationCache } from './writes/validation-cache.ts';
import { WebhookFailures } from './admission/webhook-failures.ts';
import { CelProgramCache } from './extensions/programs.ts';
import { createQuotaStatusReconciler, QUOTAS_PER_SYNC_MAX, type QuotaStatusReconciler } from './quota-keeper.ts';
import { inProcessClient } from './in-process-client.ts';
import { keyAfter, objectKeyRange, objectStoreKey } from './keys.ts';
import { requireAllowed, restrictedNodeOf } from './auth/authorize.ts';
import { createNodeRelationCheck } from './auth/node-relations.ts';
import { withReducedNodeView } from './auth/node-view.ts';
import { createExternalAuth } from './auth/external-auth.ts';
import { createRbac } from './auth/rbac.ts';
import { FastPodBindingPlanner } from './writes/quick-binding.ts';
import { DecodedObjectCache } from './reads/raw.ts';
import type { DashboardUser } from './tokens/dashboard-tokens.ts';
import { chainTokenAuthenticators, createTokenAuthenticator } from './tokens/token-judge.ts';
import type { TokenAuthenticator, TokenKeys } from './tokens/tokens.ts';
import { createRegistryVerbs, type RegistryVerbs } from './verbs.ts';
import { namespaceIncarnationOf, type NamespaceIncarnation } from './auth/namespace-life.ts';
import { ContendedWriteQueue } from './writes/contention.ts';

export type { RegistryConfig } from './config.ts';
export type { RegistryPorts } from './core.ts';

export const SERVICE_CIDR_DEFAULT = '10.96.0.0/12';
export const NODE_PORT_RANGE_DEFAULT = { from: 30_000, to: 32_767 };
/** The default of Kubernetes' DefaultTolerationSeconds admission plugin. */
export const EVICTION_TOLERATION_SECONDS_DEFAULT = 300;

export interface Registry {
  clientFor: ClientFor;
  /**
   * Returns the verbs on stored bytes, for the HTTP side. Admission writes audit annotations into `annotations`, and
   * the `waits` of `request` measures how long webhooks took.
   */
  verbsFor(identity: Identity, annotations?: Record<string, string>, request?: PerRequestRegistryState): RegistryVerbs;
  /**
   * Returns a quorum-confirmed revision that includes everything written before this call.
   * @throws those of `Reader.confirm`.
   */
  newest(): Promise<number>;
  /** Checks the permission for a non-resource path; the verb is in lower case. @throws ApiError 403. */
  requirePath(identity: Identity, verb: string, path: string): void;
  /** Checks the permission for a resource of an aggregated API server. @throws ApiError 403. */
  requireAllowed(question: Omit<AuthorizationAttributes, 'rbac'>): void;
  /** The identity that a request is to be authorized as. @throws ApiError 403 when `identity` may not impersonate it. */
  impersonate(identity: Identity, as: ImpersonationRequest): Identity;
  /** The number of objects of a kind in the local state, in one namespace or in all. */
  countOf(kind: ApiKind, namespace?: string): number;
  /** The bytes that the objects of a kind, or the named object, occupy in the store. */
  bytesOf(kind: ApiKind, place: { namespace?: string | undefined; name?: string | undefined }): number;
  /** Returns when the namespace with this name was created, according to the local state. */
  incarnationOf(namespace: string): NamespaceIncarnation;
  readonly config: Required<RegistryConfig>;
  /** The quota keeper, which runs on the leader. */
  readonly quotas: QuotaStatusReconciler;
  /** The built-in kinds and the custom resources in the local state. */
  readonly kinds: ServedKinds;
  /** Finds the owner of a bearer token; absent where no tokens are accepted. */
  readonly authenticateToken: TokenAuthenticator | undefined;
  readonly tokens: TokenKeys | undefined;
  /**
   * Ends a user's login or session on all nodes. Returns false if it had already ended.
   * @throws those of `Proposer.propose`.
   */
  revokeToken(person: DashboardUser): Promise<boolean>;
  /** Ends all sessions that this user has now, on all nodes. @throws those of `Proposer.propose`. */
  revokeTokensOf(user: string): Promise<void>;
  /** The authorization webhook, asked about requests that no local rule allows; undefined if none is configured. */
  readonly webhook: AuthorizationWebhook | undefined;
  /** The API groups that aggregated API servers serve. */
  readonly aggregation: ApiAggregator;
}

export function createRegistry(from: RegistryPorts & { config: RegistryConfig }): Registry {
  const config: Required<RegistryConfig> = {
    roundQuotasMax: from.config.roundQuotasMax ?? QUOTAS_PER_SYNC_MAX,
    serviceCidr: from.config.serviceCidr,
    mountsTokens: from.config.mountsTokens ?? from.tokens !== undefined,
    taintsReadyNodes: from.config.taintsReadyNodes ?? false,
    externalAuth: from.config.externalAuth ?? {},
    podSecurity: from.config.podSecurity ?? POD_SECURITY_DEFAULTS,
    secondServiceCidr: from.config.secondServiceCidr ?? '',
    nodePortRange: from.config.nodePortRange ?? NODE_PORT_RANGE_DEFAULT,
    evictionTolerationSeconds: from.config.evictionTolerationSeconds ?? EVICTION_TOLERATION_SECONDS_DEFAULT,
  };
  assert(
    parseIpv4Range(config.serviceCidr) !== undefined,
    `serviceCidr ${config.serviceCidr} is not an IPv4 range such as ${SERVICE_CIDR_DEFAULT}`,
  );
  const decoded = new DecodedObjectCache();
  const externalAuth = createExternalAuth(config.externalAuth, { ...from, log: from.log.scope('registry') });
  const core: RegistryCore = {
    ...from,
    log: from.log.scope('registry'),
    config,
    decoded,
    objectCache: new StoredObjectCache(decoded),
    validationCache: new ValidationCache(),
    bindings: new FastPodBindingPlanner(),
    contention: new ContendedWriteQueue(),
    storeQuota: new StoreQuota(from),
    rbac: {
      ...createRbac(from.reader, decoded),
      webhook: externalAuth.access,
      isRelated: createNodeRelationCheck(from.reader, decoded),
    },
    kinds: from.kinds ?? createServedKinds(from.reader),
    programs: new CelProgramCache(),
    webhookFailures: new WebhookFailures(from.log.scope('registry')),
    turnQueue: new EventLoopTurnQueue(from.clock, WATCHES_PER_TURN_MAX),
  };
  const placeNow = () => ({ proposer: core.proposer, view: core.reader.local(), nowMs: core.clock.wallMs() });
  const authenticators = [
    ...(core.tokens === undefined ? [] : [createTokenAuthenticator(core, core.tokens)]),
    ...externalAuth.authenticators,
  ];
  if (authenticators.length > 0) core.authenticateToken = chainTokenAuthenticators(authenticators);
  return {
    config,
    incarnationOf: (namespace) => namespaceIncarnationOf(core.reader.local(), namespace),
    authenticateToken: core.authenticateToken,
    tokens: core.tokens,
    revokeToken: (person) => revokeDashboardToken(placeNow(), person),
    revokeTokensOf: (user) => revokeAllUserTokens(placeNow(), user),
    webhook: externalAuth.access,
    quotas: createQuotaStatusReconciler(core),
    kinds: core.kinds,
    aggregation: createApiAggregator(core),
    verbsFor(identity, annotations, request) {
      const noting =
        annotations === undefined ? core : { ...core, annotations, waits: request?.waits, newest: request?.newest };
      return verbsOf(noting, identity);
    },
    newest: async () => (await awaitFreshStoreView(core, { type: 'linearizable' })).revision,
    requireAllowed: (question) => requireAllowed({ ...question, rbac: core.rbac }),
    requirePath: (identity, verb, path) => requirePathAllowed({ identity, verb, path }, core.rbac),
    impersonate: (identity, as) => impersonate(core.rbac, identity, as),
    countOf: (kind, namespace) =>
      core.reader
        .local()
        .range({ ...objectKeyRange(kind, kind.namespaced ? namespace : undefined), ...FIRST_KEY_RANGE_READ }).count,
    bytesOf(kind, { namespace, name }) {
      const from = name === undefined ? undefined : objectStoreKey(kind, namespace, name);
      const range = from === undefined ? objectKeyRange(kind, namespace) : { from, to: keyAfter(from) };
      return core.reader.local().storedBytesIn(range);
    },
    clientFor: (identity): Client => inProcessClient(core, verbsOf(core, identity)),
  };
}

function verbsOf(core: RegistryCore, identity: Identity): RegistryVerbs {
  const verbs = createRegistryVerbs(core, identity);
  const node = restrictedNodeOf(identity);
  return node === undefined ? verbs : withReducedNodeView(core, verbs, node);
}
