/**
 * Remembers who has caused most of a server's recent requests, and with what, so that a problem can name them. A request counts by
 * its size. For each user one candidate is kept (Boyer and Moore's majority vote), so a request costs a few comparisons.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { RequestInfo } from '../request-info.ts';

/** An answer covers between one and two of these. */
export const LOAD_WINDOW_MS = 30_000;
/** Users that are counted in one window. One that floods is among the first. */
const USERS_MAX = 2000;
/** This many bytes cost the server about as much as one small request. */
const BYTES_PER_REQUEST = 32 * 1024;
/** Less than this in a window keeps no server busy, and names nobody. */
const COST_MIN = 500;
/** A user is named with this part of all cost, and a target with this part of the user's. */
const NAMED_PART = 1 / 4;

/** `lead` is a lower bound of the candidate's cost. */
interface Vote {
  candidate: RequestInfo;
  lead: number;
}

interface UserLoad {
  cost: number;
  collection: Vote;
  object: Vote;
}

export class RequestLoad {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #users = new Map<string, UserLoad>();
  #endsMs = -Infinity;
  /** The answer for the window before. */
  #before: string | undefined;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** `bytes`: about what the request writes or reads. */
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

  /** A clause without figures, so that it stays the same while the load does; undefined when nobody stands out. */
  culprit(): string | undefined {
    this.#advance();
    return culpritOf(this.#users) ?? this.#before;
  }

  #advance(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#endsMs) return;
    this.#before = nowMs < this.#endsMs + LOAD_WINDOW_MS ? culpritOf(this.#users) : undefined;
    this.#users = new Map();
    this.#endsMs = nowMs + LOAD_WINDOW_MS;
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
