/**
 * The API's verbs without HTTP: reading, planning and proposing writes, admission, subresources.
 * Owns: the keys and bytes of objects, the rules of every verb, who may do what.
 * Imports: std, ports, api, cel, custom, client, the transaction types of the store, Proposer and Reader of the replica. Never:
 * HTTP, clocks of its own.
 * Read next: verbs.ts (what the HTTP side calls), write.ts (the way of a write), commit.ts (how its plan is proposed), read.ts,
 * watch.ts.
 */
import { findKind, type Kind } from '#src/api/kinds.ts';
import { assert } from '#src/base/fault.ts';
import { createAggregation, type Aggregation } from './aggregation.ts';
import type { Client, ClientFor, Identity, ListOptions, Write } from '#src/client/client.ts';
import {
  Turns,
  WATCHES_A_TURN,
  type RegistryConfig,
  type RegistryCore,
  type RegistryPorts,
  type OfRequest,
  viewOf,
  Alike,
  Programs,
} from './core.ts';
import { POD_SECURITY_DEFAULTS } from './admission/pod-security.ts';
import { createQuotaKeeper, ROUND_QUOTAS_MAX, type QuotaKeeper } from './quota-keeper.ts';
import { impersonate, type Impersonated } from './api-services.ts';
import { inProcessClient } from './in-process-client.ts';
import { servedKinds, objectRange, type ServedKinds } from './keys.ts';
import { nodeNameOf, requireAllowed, requirePath, type Attributes, type AccessWebhook } from './authorize.ts';
import { createOutside } from './outside.ts';
import { createRbac } from './rbac.ts';
import { QuickBindings } from './quick-binding.ts';
import { DecodedCache, foundRaw, type RawObject, Lookups } from './raw.ts';
import { parseIpv4Range } from './services.ts';
import { spend, spendAll, type Person } from './tokens/person.ts';
import { firstJudgement, createTokenJudge } from './tokens/token-judge.ts';
import type { TokenJudge, TokenKeys } from './tokens/tokens.ts';
import { verbsFor, type Verbs } from './verbs.ts';
import { networkPodOf } from '#src/api/node-fit.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, VolumeAttachment } from '#src/api/objects/storage.ts';
import { PERSISTENT_VOLUMES, PODS, SERVICE_ACCOUNTS, VOLUME_CLAIMS, type ResourceRef } from '#src/api/resources.ts';
import { NODE_ATTRIBUTE } from '#src/api/volume-binding.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Value } from '#src/base/store/command.ts';
import { readList, readObject } from './read.ts';
import { forbidden } from './refusals.ts';
import type { RawWatch, RawWatchEvent } from './watch.ts';
import { namespaceLifeOf, type NamespaceLife } from './namespace-life.ts';

export type { RegistryConfig, RegistryPorts } from './core.ts';

export const SERVICE_CIDR_DEFAULT = '10.96.0.0/12';
export const NODE_PORT_RANGE_DEFAULT = { from: 30_000, to: 32_767 };
/** DefaultTolerationSeconds of Kubernetes. */
export const EVICTION_TOLERATION_SECONDS_DEFAULT = 300;

export interface Registry {
  clientFor: ClientFor;
  /**
   * The same verbs on stored bytes, for the HTTP side. Admission writes notes for the audit log into `annotations`, and `waits`
   * of the `request` measures how long webhooks took.
   */
  verbsFor(identity: Identity, annotations?: Record<string, string>, request?: OfRequest): Verbs;
  /** A revision that has all that was written before this call, confirmed by a quorum. Faults: those of `Reader.confirm`. */
  newest(): Promise<number>;
  /** Checks the permission for a path that is no resource; the verb is in lower case. @throws ApiError 403. */
  requirePath(identity: Identity, verb: string, path: string): void;
  /** Checks the permission for a resource that another API server has. @throws ApiError 403. */
  requireAllowed(question: Omit<Attributes, 'rbac'>): void;
  /** The identity that a request is to be judged as. @throws ApiError 403 when `identity` may not impersonate it. */
  impersonate(identity: Identity, as: Impersonated): Identity;
  /** The number of objects of a kind in the local state, in one namespace or in all. */
  countOf(kind: Kind, namespace?: string): number;
  /** When the namespace of this name began, by the local state. */
  lifeOf(namespace: string): NamespaceLife;
  readonly config: Required<RegistryConfig>;
  /** Runs on the leader. */
  readonly quotas: QuotaKeeper;
  /** Fixed kinds and custom resources in the local state. */
  readonly kinds: ServedKinds;
  /** Finds the owner of a bearer token; absent where no tokens are accepted. */
  readonly judgeToken: TokenJudge | undefined;
  readonly tokens: TokenKeys | undefined;
  /** Ends a login or a session of a person on all nodes. False: it was ended before. Faults: those of `Proposer.propose`. */
  spendToken(person: Person): Promise<boolean>;
  /** Ends all sessions that this user has now, on all nodes. Faults: those of `Proposer.propose`. */
  spendTokensOf(user: string): Promise<void>;
  /** Judges what no rule here allows; absent: the settings name none. */
  readonly webhook: AccessWebhook | undefined;
  /** API groups that other API servers have. */
  readonly aggregation: Aggregation;
}

export function createRegistry(from: RegistryPorts & { config: RegistryConfig }): Registry {
  const config: Required<RegistryConfig> = {
    roundQuotasMax: from.config.roundQuotasMax ?? ROUND_QUOTAS_MAX,
    serviceCidr: from.config.serviceCidr,
    outside: from.config.outside ?? {},
    podSecurity: from.config.podSecurity ?? POD_SECURITY_DEFAULTS,
    secondServiceCidr: from.config.secondServiceCidr ?? '',
    nodePortRange: from.config.nodePortRange ?? NODE_PORT_RANGE_DEFAULT,
    evictionTolerationSeconds: from.config.evictionTolerationSeconds ?? EVICTION_TOLERATION_SECONDS_DEFAULT,
  };
  assert(
    parseIpv4Range(config.serviceCidr) !== undefined,
    `serviceCidr ${config.serviceCidr} is not an IPv4 range such as ${SERVICE_CIDR_DEFAULT}`,
  );
  const decoded = new DecodedCache();
  const outside = createOutside(config.outside, { ...from, log: from.log.scope('registry') });
  const core: RegistryCore = {
    ...from,
    log: from.log.scope('registry'),
    config,
    decoded,
    lookups: new Lookups(decoded),
    alike: new Alike(),
    bindings: new QuickBindings(),
    rbac: { ...createRbac(from.reader, decoded), webhook: outside.access },
    kinds: servedKinds(from.reader),
    programs: new Programs(),
    turns: new Turns(from.clock, WATCHES_A_TURN),
  };
  const placeNow = () => ({ proposer: core.proposer, view: core.reader.local(), nowMs: core.clock.wallMs() });
  const judges = [...(core.tokens === undefined ? [] : [createTokenJudge(core, core.tokens)]), ...outside.judges];
  if (judges.length > 0) core.judgeToken = firstJudgement(judges);
  return {
    config,
    lifeOf: (namespace) => namespaceLifeOf(core.reader.local(), namespace),
    judgeToken: core.judgeToken,
    tokens: core.tokens,
    spendToken: (person) => spend(placeNow(), person),
    spendTokensOf: (user) => spendAll(placeNow(), user),
    webhook: outside.access,
    quotas: createQuotaKeeper(core),
    kinds: core.kinds,
    aggregation: createAggregation(core),
    verbsFor(identity, annotations, request) {
      const noting =
        annotations === undefined ? core : { ...core, annotations, waits: request?.waits, newest: request?.newest };
      const verbs = verbsFor(noting, identity);
      const node = nodeNameOf(identity);
      return node === undefined ? verbs : verbsOfNode(core, verbs, node);
    },
    newest: async () => (await viewOf(core, { type: 'linearizable' })).revision,
    requireAllowed: (question) => requireAllowed({ ...question, rbac: core.rbac }),
    requirePath: (identity, verb, path) => requirePath({ identity, verb, path }, core.rbac),
    impersonate: (identity, as) => impersonate(core.rbac, identity, as),
    countOf: (kind, namespace) =>
      core.reader.local().range({ ...objectRange(kind, kind.namespaced ? namespace : undefined), limit: 1 }).count,
    clientFor: (identity): Client => inProcessClient(core, verbsFor(core, identity)),
  };
}

/** Kinds of which a node reads single objects that its Pods use. */
const USED = new Set(['secrets', 'configmaps', 'serviceaccounts', 'persistentvolumeclaims', 'resourceclaims']);

/** Pods as others may see them, by their stored version: all watches share them, and their frames. */
const reduced = new WeakMap<Value, RawObject>();
/** What they show, without the revision, which every change has anew. */
const shownTexts = new WeakMap<RawObject, string>();

/**
 * What a node may read through the API: objects that concern all nodes, its own Pods whole, of other Pods what packet rules and
 * names need, and of Secrets, ConfigMaps and claims those that its Pods use. A server's own parts read its state directly; this is
 * for agents and for whoever has a node's certificate. After the node authorizer of Kubernetes.
 */
function verbsOfNode(core: RegistryCore, verbs: Verbs, node: string): Verbs {
  const isCore = ({ group }: Kind): boolean => group === '' || group === 'resource.k8s.io';
  const isUsed = (kind: Kind): boolean => isCore(kind) && USED.has(kind.resource);
  return {
    ...verbs,
    async get(kind, place) {
      verbs.require(kind, 'get', place);
      if (isUsed(kind)) await requireUse(core, node, { kind, ...place });
      const raw = await verbs.get(kind, place);
      if (isSeen(kind, node, raw)) return raw;
      throw forbidden(kind, place.name, `node "${node}" can only read those that concern it`);
    },
    async list(kind, options) {
      if (isUsed(kind)) await requireOneUsed(core, node, kind, options);
      const list = await verbs.list(kind, options);
      return { ...list, items: list.items.flatMap((raw) => shownTo(kind, node, raw) ?? []) };
    },
    async write(write, options) {
      requireNoUse(node, write);
      return await verbs.write(write, options);
    },
    async writeAll(writes, options) {
      for (const write of writes) requireNoUse(node, write);
      return await verbs.writeAll(writes, options);
    },
    async watch(kind, options) {
      if (isUsed(kind)) await requireOneUsed(core, node, kind, options);
      const watch = await verbs.watch(kind, options);
      return isFiltered(kind) ? filtered(watch, (raw) => shownTo(kind, node, raw)) : watch;
    },
  };
}

/** As in Kubernetes: with a Pod of its own making a node could read what it wants. @throws ApiError 403. */
function requireNoUse(node: string, write: Write): void {
  if (write.verb !== 'create' || !isPod(write.resource)) return;
  const { resource: kind, object: pod } = write;
  const used = [...USED].find((resource) => namedIn(pod, resource).length > 0);
  if (used === undefined) return;
  throw forbidden(kind, pod.metadata?.name ?? '', `node "${node}" can not create pods that reference ${used}`);
}

const isPod = ({ group, resource }: ResourceRef): boolean => group === '' && resource === 'pods';
const isVolume = ({ group, resource }: Kind): boolean => group === '' && resource === 'persistentvolumes';
const isAttachment = ({ resource }: Kind): boolean => resource === 'volumeattachments';
const isFiltered = (kind: Kind): boolean => isPod(kind) || isVolume(kind) || isAttachment(kind);

/** Whether the node may read the whole object. */
function isSeen(kind: Kind, node: string, raw: RawObject): boolean {
  if (isPod(kind)) return (raw.object(true) as Pod).spec?.nodeName === node;
  if (isAttachment(kind)) return (raw.object(true) as VolumeAttachment).spec?.nodeName === node;
  return true;
}

/** The object as the node may see it in lists; undefined: not at all. */
function shownTo(kind: Kind, node: string, raw: RawObject): RawObject | undefined {
  if (isVolume(kind)) {
    const home = (raw.object(true) as PersistentVolume).spec?.csi?.volumeAttributes?.[NODE_ATTRIBUTE];
    return home === node ? raw : undefined;
  }
  if (isSeen(kind, node, raw)) return raw;
  return isPod(kind) ? reducedPod(kind, raw) : undefined;
}

function reducedPod(kind: Kind, raw: RawObject): RawObject {
  const known = reduced.get(raw.value);
  if (known !== undefined) return known;
  const pod = networkPodOf(raw.object(true) as Pod);
  const made = foundRaw(kind, pod);
  reduced.set(raw.value, made);
  const { resourceVersion: _each, ...metadata } = pod.metadata;
  shownTexts.set(made, JSON.stringify({ ...pod, metadata }));
  return made;
}

/** Nothing has changed that the node may see: most changes of a Pod are in its status. */
function isSame(object: RawObject, before: RawObject | undefined): boolean {
  const [now, then] = [shownTexts.get(object), before && shownTexts.get(before)];
  return now !== undefined && now === then;
}

function filtered(watch: RawWatch, show: (raw: RawObject) => RawObject | undefined): RawWatch {
  return {
    requestBookmark: () => watch.requestBookmark(),
    cancel: () => watch.cancel(),
    async next() {
      for (;;) {
        const events = await watch.next();
        const shown = events?.flatMap((event): RawWatchEvent[] => {
          if (event.type === 'BOOKMARK') return [event];
          const object = show(event.object);
          const before = event.previous && show(event.previous);
          return object === undefined || isSame(object, before) ? [] : [{ type: event.type, object }];
        });
        if (shown === undefined || shown.length > 0) return shown;
      }
    },
  };
}

interface Asked {
  kind: Kind;
  namespace?: string | undefined;
  name: string;
}

/** As in Kubernetes, a node may list or watch such objects one by one. @throws ApiError 403. */
async function requireOneUsed(core: RegistryCore, node: string, kind: Kind, options: ListOptions): Promise<void> {
  const [, name] = /^metadata\.name=([^,]+)$/.exec(options.fieldSelector ?? '') ?? [];
  if (name !== undefined && options.namespace !== undefined)
    return await requireUse(core, node, { kind, namespace: options.namespace, name });
  throw forbidden(kind, '', `node "${node}" can only read single ones that its pods use`);
}

/** Judged by the local state; a refusal by a confirmed one. @throws ApiError 403. */
async function requireUse(core: RegistryCore, node: string, asked: Asked): Promise<void> {
  if (await isUsedBy(core, node, asked, '0')) return;
  if (await isUsedBy(core, node, asked, '')) return;
  const { kind, name } = asked;
  throw forbidden(kind, name, `no relationship found between node "${node}" and this object`);
}

async function isUsedBy(core: RegistryCore, node: string, asked: Asked, resourceVersion: string): Promise<boolean> {
  const { kind, namespace = '', name } = asked;
  const own = await podsOf(core, node, { namespace, resourceVersion });
  const has = (named: readonly Named[]): boolean =>
    named.some((one) => one.name === name && (one.namespace ?? namespace) === namespace);
  if (own.some((pod) => has(namedIn(pod, kind.resource)))) return true;
  if (kind.resource !== 'secrets') return false;
  for (const account of new Set(own.flatMap(({ spec }) => spec?.serviceAccountName || []))) {
    const found = await objectOf(core, SERVICE_ACCOUNTS, { namespace, name: account });
    if (has(namedIn(found, kind.resource))) return true;
  }
  // The Secrets of a volume may be in another namespace than its claim.
  for (const pod of await podsOf(core, node, { resourceVersion }))
    for (const claim of claimsOf(pod)) {
      const bound = await objectOf(core, VOLUME_CLAIMS, { namespace: pod.metadata.namespace, name: claim });
      const volumeName = (bound as { spec?: { volumeName?: string } } | undefined)?.spec?.volumeName;
      const volume = volumeName && (await objectOf(core, PERSISTENT_VOLUMES, { name: volumeName }));
      if (volume && has(namedIn(volume, kind.resource))) return true;
    }
  return false;
}

async function podsOf(
  core: RegistryCore,
  node: string,
  options: { namespace?: string; resourceVersion: string },
): Promise<Pod[]> {
  const { items } = await readList(core, fixed(PODS), { ...options, fieldSelector: `spec.nodeName=${node}` });
  return items.map((raw) => raw.object(true) as Pod);
}

async function objectOf(
  core: RegistryCore,
  resource: Parameters<typeof findKind>[0],
  place: { namespace?: string | undefined; name: string },
): Promise<object | undefined> {
  try {
    return (await readObject(core, fixed(resource), { ...place, resourceVersion: '0' })).object(true);
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

function fixed(resource: Parameters<typeof findKind>[0]): Kind {
  const kind = findKind(resource);
  assert(kind !== undefined, `${resource.resource} is a fixed kind`);
  return kind;
}

/**
 * The objects that a Pod, a ServiceAccount or a volume names. Found by the names of the fields, since each kind of volume has its
 * own way to name a Secret, and all say so: `secretName`, `secretRef`, `imagePullSecrets`, `configMapKeyRef`. Pure.
 */

interface Named {
  /** Absent: that of the object itself. */
  namespace?: string;
  name: string;
}

const FIELDS: Record<string, RegExp> = { secrets: /secret/i, configmaps: /configMap/i };

/** The objects of this resource that `object` names. */
export function namedIn(object: unknown, resource: string): Named[] {
  const field = FIELDS[resource];
  if (field !== undefined) return underFields((object as { spec?: unknown } | undefined)?.spec ?? object, field);
  const pod = object as Pod;
  // Admission names the account of every Pod but those that a node makes for itself, which have none.
  if (resource === 'serviceaccounts') {
    const name = pod.spec?.serviceAccountName ?? '';
    return name === '' ? [] : [{ name }];
  }
  if (resource === 'persistentvolumeclaims') return claimsOf(pod).map((name) => ({ name }));
  if (resource !== 'resourceclaims') return [];
  const claims = [...(pod.spec?.resourceClaims ?? []), ...(pod.status?.resourceClaimStatuses ?? [])];
  return claims.flatMap(({ resourceClaimName: name }) => (name === undefined ? [] : [{ name }]));
}

/** The names of the claims whose volumes the Pod uses. */
function claimsOf({ metadata, spec }: Pod): string[] {
  return (spec?.volumes ?? []).flatMap(({ name, persistentVolumeClaim, ephemeral }) => {
    if (persistentVolumeClaim !== undefined) return [persistentVolumeClaim.claimName];
    return ephemeral === undefined ? [] : [`${metadata.name}-${name}`];
  });
}

function underFields(value: unknown, field: RegExp): Named[] {
  if (Array.isArray(value)) return value.flatMap((item) => underFields(item, field));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]) => [
    ...(field.test(key) ? namesOf(inner) : []),
    ...underFields(inner, field),
  ]);
}

function namesOf(value: unknown): Named[] {
  if (typeof value === 'string') return [{ name: value }];
  if (Array.isArray(value)) return value.flatMap(namesOf);
  const { name, namespace } = (value ?? {}) as { name?: unknown; namespace?: unknown };
  if (typeof name !== 'string') return [];
  return [{ name, ...(typeof namespace === 'string' ? { namespace } : {}) }];
}
