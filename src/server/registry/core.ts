/** The parts that every verb of the registry uses, and the rule that a refusal is confirmed. */
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { Clock, Log, Random } from '#src/base/ports/clock.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { WebAlgorithm, WebKeys } from '#src/base/ports/web-keys.ts';
import type { Key, Proposer } from '#src/base/store/command.ts';
import { isFault } from '#src/base/fault.ts';
import { type ServedKinds, CONFIRM_DEADLINE_MS } from './keys.ts';
import type { DecodedCache, Lookups } from './raw.ts';
import type { QuickBindings } from './quick-binding.ts';
import { badRequest, futureRevision } from './refusals.ts';
import type { TokenJudge, TokenKeys } from './tokens/tokens.ts';
import type { MeasureNode } from '#src/api/usage.ts';
import type { Kind } from '#src/api/kinds.ts';
import type { ManagedFieldsEntry } from '#src/api/object.ts';
import type { Writer } from '#src/api/managed-fields/managed-fields.ts';
import { compile, type CelType, type Compiled } from '#src/api/cel/cel.ts';
import type { Rbac } from './authorize.ts';
import type { PodSecuritySettings } from '#src/api/pod-security.ts';
import type { Freshness, Reader, StoreView } from '#src/base/store/view.ts';
import type { Contention } from './contention.ts';

export interface AccessWebhookSettings {
  server: ReviewServer;
  allowedCacheSeconds: number;
  refusedCacheSeconds: number;
}

export interface ReviewServer {
  /** https://HOST:PORT/PATH */
  url: string;
  /** Absent: the authorities of the system are trusted. */
  authorityPem?: string | undefined;
  certificatePem?: string | undefined;
  privateKeyPem?: string | undefined;
  token?: string | undefined;
}

export interface OidcSettings {
  issuerUrl: string;
  /** One of the audiences of the token must be this. */
  clientId: string;
  usernameClaim: string;
  /** '-': none. Absent: the issuer and `#`, except for the claim `email`. */
  usernamePrefix?: string | undefined;
  groupsClaim?: string | undefined;
  groupsPrefix: string;
  /** These claims must have exactly these texts. */
  requiredClaims: Record<string, string>;
  signingAlgorithms: readonly WebAlgorithm[];
  /** Absent: the authorities of the system are trusted. */
  authorityPem?: string | undefined;
  /** For the login of the dashboard: the secret of this client at the issuer, if it wants one, and what is asked for. */
  clientSecret?: string | undefined;
  scopes?: readonly string[] | undefined;
}

/** Each part is absent where the settings of the node do not have it. */
export interface OutsideSettings {
  oidc?: OidcSettings | undefined;
  tokenWebhook?: TokenWebhookSettings | undefined;
  accessWebhook?: AccessWebhookSettings | undefined;
}

export interface TokenWebhookSettings {
  server: ReviewServer;
  cacheSeconds: number;
}

export interface RegistryConfig {
  /** IPv4 range of ClusterIPs, e.g. 10.96.0.0/12. */
  serviceCidr: string;
  /** IPv6 range of ClusterIPs; '' or absent: Services have IPv4 only. */
  secondServiceCidr?: string;
  /** Inclusive; Kubernetes' default is 30000-32767. */
  nodePortRange?: { from: number; to: number };
  /** Seconds Pods stay on a node that is not ready or unreachable; Kubernetes' default is 300. */
  evictionTolerationSeconds?: number;
  /** Quotas that the quota keeper handles in one round. */
  roundQuotasMax?: number;
  /** Defaults and exemptions of Pod Security admission. */
  podSecurity?: PodSecuritySettings;
  /** Servers that know users and permissions beside the cluster. */
  outside?: OutsideSettings;
}

type Check<T> = (value: T) => unknown;

/**
 * By the name of the ConfigMap: a check of its whole data, or one for each key. It throws an error that names the field, its value
 * and what is right.
 */
export type SettingsChecks = Readonly<
  Record<string, Check<Readonly<Record<string, string>>> | Readonly<Record<string, Check<string>>>>
>;

export interface RegistryPorts {
  clock: Clock;
  random: Random;
  log: Log;
  proposer: Proposer;
  reader: Reader;
  /** Signs and verifies the tokens of ServiceAccounts; absent: there are none. */
  tokens?: TokenKeys;
  /** Verifies tokens of an OpenID issuer. */
  webKeys?: WebKeys | undefined;
  /** Calls webhooks; without it a write that needs one is refused. */
  http?: Pick<Http, 'fetch' | 'open'>;
  /** Measures nodes for metrics.k8s.io; without it there are no measurements. */
  measureNode?: MeasureNode;
  /** Returns true while the cluster takes part in a federation. */
  isFederated?: (view: StoreView) => boolean;
  /** The Pod range that the cluster has given a node; undefined: it has no record of that node. */
  podCidrOf?: (view: StoreView, node: string) => string | undefined;
  /** Warnings about the data that only this node has. */
  cordonWarnings?: (
    view: StoreView,
    node: string,
    objects: { nodes: readonly Node[]; volumes: readonly PersistentVolume[] },
  ) => string[];
  /** Judges the settings of Kontiki that people write. */
  settingsChecks?: SettingsChecks;
  /** The certificate that this server shows to aggregated API servers. */
  frontProxy?: () => Promise<{ certificatePem: string; privateKeyPem: string }>;
}

export interface RegistryCore extends RegistryPorts {
  config: Required<RegistryConfig>;
  decoded: DecodedCache;
  lookups: Lookups;
  /** The last new object of each kind, whose result objects like it share. */
  alike: Alike;
  bindings: QuickBindings;
  contention: Contention;
  kinds: ServedKinds;
  /** Compiled expressions of webhooks and policies. */
  programs: Programs;
  rbac: Rbac;
  /** Absent where no tokens are accepted. */
  judgeToken?: TokenJudge;
  /** Shares the turns of the event loop among all open watches. */
  turns: Turns;
  /** Notes of webhooks and policies for the audit log of one request, `name/key` → text. */
  annotations?: Record<string, string>;
  /** How long one request has waited for others. */
  waits?: Waits;
  /** For one read: the newest revision when it came, which a quorum has been asked for already. */
  newest?: Promise<number> | undefined;
}

/** What one request brings along. */
export type OfRequest = Pick<RegistryCore, 'waits' | 'newest'>;

/** Waits until the local state is as fresh as asked. @throws ApiError 504 for a revision that does not come. */
export async function viewOf(core: RegistryCore, freshness: Freshness): Promise<StoreView> {
  if (freshness.type === 'linearizable' && core.newest !== undefined)
    return await viewOf(core, { type: 'atLeast', revision: await core.newest });
  const deadlineMs = freshness.type === 'atLeast' ? FRESHNESS_DEADLINE_MS : CONFIRM_DEADLINE_MS;
  try {
    return await core.reader.confirm(freshness, { deadlineMs });
  } catch (error) {
    if (freshness.type === 'atLeast' && isFault(error, 'REPLICA_FUTURE_REVISION')) {
      throw futureRevision(freshness.revision, core.reader.local().revision);
    }
    throw error;
  }
}

/** A refusal that does not depend on the state of the store, and so needs no confirmation. */
export class FinalRefusal extends ApiError {}

/**
 * A refusal that depends on one object alone. If the confirmed state has the same version of it, the refusal stands and no
 * webhook is called again.
 */
export class RefusalOfObject extends ApiError {
  readonly judged: { key: Key; revision: number };

  constructor(judged: RefusalOfObject['judged'], ...refusal: ConstructorParameters<typeof ApiError>) {
    super(...refusal);
    this.judged = judged;
  }
}

/**
 * Judges a request by the local state. A refusal is given only after ReadIndex has confirmed that state. `judge` may wait for
 * webhooks: the conditions of its plan cover changes in between.
 */
export async function judged<T>(core: RegistryCore, judge: (view: StoreView) => T | Promise<T>): Promise<T> {
  try {
    return await judge(core.reader.local());
  } catch (error) {
    if (!(error instanceof ApiError) || error instanceof FinalRefusal) throw error;
    const confirmed = await viewOf(core, { type: 'linearizable' });
    if (error instanceof RefusalOfObject) {
      const { key, revision } = error.judged;
      if (confirmed.get(key)?.modRevision === revision) throw error;
    }
    return await judge(confirmed);
  }
}

/** @throws ApiError 400 when it is not a decimal number. */
export function parseRevision(text: string): number {
  const revision = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(revision)) throw badRequest(`invalid resource version ${JSON.stringify(text)}`);
  return revision;
}

// How long the verbs wait for the replica.

/** Time for the local state to become as fresh as asked. Kubernetes waits about 3 s for a revision. */
const FRESHNESS_DEADLINE_MS = 3_000;
/** Time for a write to be applied on this node. */
export const WRITE_DEADLINE_MS = 30_000;

/** Measures how long one request has waited for others, e.g. webhooks: latency objectives of the server leave this time out. */
export class Waits {
  readonly #clock: Clock;
  #open = 0;
  #sinceMs = 0;
  #passedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Waits at the same time count once. */
  async during<T>(waiting: Promise<T>): Promise<T> {
    if (this.#open === 0) this.#sinceMs = this.#clock.monotonicMs();
    this.#open += 1;
    try {
      return await waiting;
    } finally {
      this.#open -= 1;
      if (this.#open === 0) this.#passedMs += this.#clock.monotonicMs() - this.#sinceMs;
    }
  }

  get totalMs(): number {
    return this.#passedMs + (this.#open === 0 ? 0 : this.#clock.monotonicMs() - this.#sinceMs);
  }
}

/** Watches that continue in one turn: they select, encode once, and write. */
export const WATCHES_A_TURN = 96;

/**
 * Shares the turns of the event loop. When many watches wait for one event, a limited number continues in each turn, and then
 * other work runs. The order is first come, first served, so that watches of one connection stay together and share its frames.
 */
export class Turns {
  readonly #clock: Clock;
  readonly #perTurn: number;
  #waiting: (() => void)[] = [];
  /** The first entry of `waiting` that still waits. */
  #next = 0;
  #taken = 0;
  #isScheduled = false;

  constructor(clock: Clock, perTurn: number) {
    this.#clock = clock;
    this.#perTurn = perTurn;
  }

  /** Calls `goOn` at once while this turn has room. */
  take(goOn: () => void): void {
    this.#schedule();
    if (this.#taken < this.#perTurn && this.#next === this.#waiting.length) {
      this.#taken += 1;
      goOn();
    } else this.#waiting.push(goOn);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.soon(() => this.#turn());
  }

  #turn(): void {
    this.#isScheduled = false;
    this.#taken = 0;
    while (this.#next < this.#waiting.length && this.#taken < this.#perTurn) {
      this.#waiting[this.#next++]?.();
      this.#taken += 1;
    }
    if (this.#next < this.#waiting.length) this.#schedule();
    // The array is also cut while others wait: with thousands of watches and many events it is never empty.
    if (this.#next * 2 >= this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#next);
      this.#next = 0;
    }
    // Further calls in this turn count towards its limit; the scheduled turn resets the count.
    if (this.#taken > 0) this.#schedule();
  }
}

// The size of a large write, and the pause between its stages.

/** One stage of a write of this size takes a few milliseconds. */
export const LARGE_BYTES = 128 * 1024;

/** Lets other work run between the stages of a large write; undefined, and so no wait, for others. */
export function betweenStages(clock: Clock, bytes: number | undefined): Promise<void> | undefined {
  if (bytes === undefined || bytes < LARGE_BYTES) return undefined;
  return new Promise<void>((resolve) => clock.soon(resolve));
}

// A controller creates hundreds of objects from one template in a row. Objects that differ only in their names share the result
// of the first: its spec is valid, and its creator manages the same fields.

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

// Keeps the compiled expressions of webhooks and policies, with the names that they may use and the types that they return.

/**
 * Characters of source text whose compiled form is kept (one expression may have 100,000); others are compiled again at each
 * use.
 */
export const PROGRAMS_CHARACTERS_MAX = 2_000_000;

/** Names that every expression may use; `params` and `variables` exist only in policies. */
const VARIABLES: Record<string, CelType> = Object.fromEntries(
  ['object', 'oldObject', 'request', 'params', 'namespaceObject', 'authorizer', 'variables'].map((name) => [
    name,
    'dyn',
  ]),
);

/** `Object`, `patches` and `part` are results of mutating policies, whose expressions may build objects and patches. */
export type ResultType = 'bool' | 'string' | 'dyn' | 'Object' | 'patches' | 'part';

const RESULTS: Record<ResultType, CelType> = {
  bool: 'bool',
  string: 'string',
  dyn: 'dyn',
  Object: { named: 'Object' },
  patches: { list: { named: 'JSONPatch' } },
  part: 'dyn',
};

function isMutatingStruct(name: string): boolean {
  return name === 'JSONPatch' || name === 'Object' || name.startsWith('Object.');
}

/** The registry has one of these for all its writes. */
export class Programs {
  readonly #compiled = new Map<string, Compiled>();
  #characters = 0;

  compiled(expression: string, result: ResultType): Compiled {
    const key = `${result} ${expression}`;
    const known = this.#compiled.get(key);
    if (known !== undefined) return known;
    const isMutating = result === 'Object' || result === 'patches' || result === 'part';
    const made = compile(expression, {
      variables: VARIABLES,
      result: RESULTS[result],
      ...(isMutating ? { isStruct: isMutatingStruct } : {}),
    });
    this.#compiled.set(key, made);
    this.#characters += key.length;
    for (const oldest of this.#compiled.keys()) {
      if (this.#characters <= PROGRAMS_CHARACTERS_MAX) break;
      this.#compiled.delete(oldest);
      this.#characters -= oldest.length;
    }
    return made;
  }
}
