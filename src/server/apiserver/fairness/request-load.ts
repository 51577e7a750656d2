/**
 * Tracks which user caused most of a server's recent requests, and for which objects, so that a problem report can name
 * them. A request is weighted by its size. One candidate target is kept per user (Boyer and Moore's majority vote), so
 * a request costs only a few comparisons.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { RequestInfo } from '../request-info.ts';

/** The length of a measurement window. A result covers between one and two windows. */
export const REQUEST_LOAD_WINDOW_MS = 30_000;
/** The maximum number of users counted in one window. A user who floods the server is among the first to appear. */
const USERS_MAX = 2000;
/** This many bytes cost the server about as much as one small request. */
const BYTES_PER_REQUEST = 32 * 1024;
/** The minimum cost per window for a user to be named; anything less cannot keep a server busy. */
const COST_MIN = 500;
/**
 * The share of the total cost at which a user is named, and the share of that user's cost at which a target is named.
 */
const NAMED_PART = 1 / 4;

/** The state of a majority vote. `lead` is a lower bound of the candidate's cost. */
interface Vote {
  candidate: RequestInfo;
  lead: number;
}

interface UserLoad {
  cost: number;
  collection: Vote;
  object: Vote;
}

export class RequestLoadTracker {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #users = new Map<string, UserLoad>();
  #endsMs = -Infinity;
  /** The result for the previous window. */
  #before: string | undefined;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Counts a request. `bytes` is roughly how much it writes or reads. */
  note(user: string, info: RequestInfo, bytes: number): void {
    this.#advance();
    const cost = 1 + bytes / BYTES_PER_REQUEST;
    const load = this.#users.get(user);
    if (load !== undefined) {
      load.cost += cost;
      const isSame = isSameCollection(load.collection.candidate, info);
      count(load.collection, info, isSame ? cost : -cost);
      count(load.object, info, isSameObject(load.object.candidate, info) ? cost : -cost);
    } else if (this.#users.size < USERS_MAX) {
      const vote: Vote = { candidate: info, lead: cost };
      this.#users.set(user, { cost, collection: vote, object: { ...vote } });
    }
  }

  /**
   * Describes the user who causes most load; undefined if nobody stands out. The text has no figures, so that it stays
   * the same as long as the load does.
   */
  culprit(): string | undefined {
    this.#advance();
    return culpritOf(this.#users) ?? this.#before;
  }

  #advance(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#endsMs) return;
    this.#before = nowMs < this.#endsMs + REQUEST_LOAD_WINDOW_MS ? culpritOf(this.#users) : undefined;
    this.#users = new Map();
    this.#endsMs = nowMs + REQUEST_LOAD_WINDOW_MS;
  }
}

function count(vote: Vote, info: RequestInfo, cost: number): void {
  vote.lead += cost;
  if (vote.lead >= 0) return;
  vote.candidate = info;
  vote.lead = -vote.lead;
}

const isSameCollection = (a: RequestInfo, b: RequestInfo): boolean =>
  a.resource === b.resource && a.verb === b.verb && a.namespace === b.namespace && a.group === b.group;

const isSameObject = (a: RequestInfo, b: RequestInfo): boolean => a.name === b.name && isSameCollection(a, b);

function culpritOf(users: ReadonlyMap<string, UserLoad>): string | undefined {
  let total = 0;
  let most: [string, UserLoad] | undefined;
  for (const entry of users) {
    total += entry[1].cost;
    if (entry[1].cost > (most?.[1].cost ?? 0)) most = entry;
  }
  if (most === undefined || most[1].cost < Math.max(COST_MIN, total * NAMED_PART)) return undefined;
  const [user, { cost, collection, object }] = most;
  const vote = [object, collection].find(({ lead }) => lead >= cost * NAMED_PART);
  const target = vote && targetOf(vote.candidate, vote === object);
  return `the largest API load comes from user ${user}${target === undefined ? '' : ` (${target})`}${commandFor(user)}`;
}

function targetOf({ verb, group, resource, namespace, name }: RequestInfo, isOneObject: boolean): string {
  const what = `${resource}${group === '' ? '' : `.${group}`}${isOneObject && name !== '' ? `/${name}` : ''}`;
  return `${verb} ${what}${namespace === '' ? '' : ` in namespace ${namespace}`}`;
}

function commandFor(user: string): string {
  const [, namespace, account] = /^system:serviceaccount:([^:]+):(.+)$/.exec(user) ?? [];
  if (namespace === undefined) return '';
  return `; its Pods: 'kubectl get pods -n ${namespace} --field-selector spec.serviceAccountName=${account}'`;
}
