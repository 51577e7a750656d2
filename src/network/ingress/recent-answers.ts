/** The recent answers of a proxy for each route, in the form that crosses processes and nodes. Pure. */
import {
  boundedListCheck,
  boundedStringCheck,
  isNonNegativeInteger,
  objectShapeCheck,
  optionalCheck,
} from '#src/base/shape.ts';
import { isVisitReport, type VisitReport } from './visits/visits.ts';

/** How many of a route's last answers a worker remembers. */
export const RECENT_ANSWERS_MAX = 20;
/** How many different error statuses a worker remembers for a route. */
export const ERROR_STATUSES_MAX = 12;
/** The most records in the answer of one proxy. Each of its workers has one for each route that had a request. */
export const ROUTE_RECORDS_MAX = 4000;
export const ANSWER_TEXT_CHARS_MAX = 253;

/** A redirect to the requested URL itself, or the end of a long chain, is remembered as this error, since a browser ends with one. */
export const REDIRECT_LOOP = { status: 508, why: 'a redirect to the same URL' } as const;

/** The status that the access log gives to a request whose client left. It is remembered only after a long wait. */
export const CLIENT_GAVE_UP = 499;

/** A page that a Pod begins and does not finish is remembered as one of these. */
export const UNFINISHED_PAGE = {
  stalled: { status: CLIENT_GAVE_UP, why: 'the page began, and did not end' },
  cut: { status: 502, why: 'the page broke off' },
} as const;

/** The status of a tally of requests that got their page. */
export const SERVED = 200;
export const SEVERAL_PAGES = 0;
export const TALLIED_PODS_MAX = 64;
export const TALLIES_PER_POD_MAX = 64;
/** Shares are taken over five minutes. On a quiet site they reach back further, to as many requests as RECENT_ANSWERS_MAX. */
const TALLY_WINDOW_MS = { least: 300_000, most: 1_800_000 };

/** Requests that went to one Pod within a short time, and ended alike. Redirects, logins and scans have none. */
export interface RequestTally {
  /** '' if no Pod was asked, or it is not known which. */
  endpoint: string;
  /** SERVED, a failure, or the refusal of a path that has been served before. */
  status: number;
  count: number;
  /** For refusals: the hash of their path, or SEVERAL_PAGES. */
  page?: number;
  /** Of the last of them. */
  agoMs: number;
}

/** Returns the tallies that count, the newest first. */
export function tallyWindowOf<T extends Pick<RequestTally, 'agoMs' | 'count'>>(tallies: readonly T[]): T[] {
  let newer = 0;
  return tallies
    .toSorted((a, b) => a.agoMs - b.agoMs)
    .filter(({ agoMs, count }) => {
      newer += count;
      return agoMs <= TALLY_WINDOW_MS[newer - count < RECENT_ANSWERS_MAX ? 'most' : 'least'];
    });
}

/** The last request that got one error status. Times are ages, so that the clocks of nodes need not agree. */
export interface LastRouteError {
  status: number;
  agoMs: number;
  /** The request's path, without the query, which may hold a token. */
  path: string;
  /** Set if the recent requests with this status were all for that path. */
  isOnlyPath?: boolean;
  /** The reason that the access log gives; absent if the status is the Pod's own. */
  why?: string;
  /** The `IP:PORT` of the Pod that was asked; '' if none was. */
  endpoint: string;
}

/** What one worker has answered for one route since the route last changed. */
export interface RouteAnswers {
  /** The Ingress or route object, in the namespace that was asked for. */
  kind: string;
  name: string;
  host: string;
  path: string;
  recent: { status: number; agoMs: number }[];
  errors: LastRouteError[];
  /** The newest first. Absent from proxies of earlier releases. */
  tallies?: RequestTally[];
  /** The age of the last answer that was a page. Absent if there was none, and from proxies of earlier releases. */
  servedAgoMs?: number;
  /** Set in a record without answers, which the node adds for its own visits. */
  visit?: VisitReport;
  /** The node that the record comes from. The node that collects the records sets it. */
  node?: string;
}

export const isServedStatus = (status: number): boolean => status < 300 || status === 304;
export const isFailureStatus = (status: number): boolean => status >= CLIENT_GAVE_UP;

/** Whether a visitor with a browser gets what they came for, or is asked to log in. A redirect only leads to the next request. */
export const isPageStatus = (status: number): boolean => isServedStatus(status) || status === 401;

const text = boundedStringCheck(ANSWER_TEXT_CHARS_MAX);
const answer = { status: isNonNegativeInteger, agoMs: isNonNegativeInteger };
const check = boundedListCheck(
  objectShapeCheck({
    kind: text,
    name: text,
    host: text,
    path: text,
    recent: boundedListCheck(objectShapeCheck(answer), RECENT_ANSWERS_MAX),
    servedAgoMs: optionalCheck(isNonNegativeInteger),
    tallies: optionalCheck(
      boundedListCheck(
        objectShapeCheck({
          ...answer,
          endpoint: text,
          count: isNonNegativeInteger,
          page: optionalCheck(isNonNegativeInteger),
        }),
        (TALLIED_PODS_MAX + 1) * TALLIES_PER_POD_MAX,
      ),
    ),
    visit: optionalCheck(isVisitReport),
    errors: boundedListCheck(
      objectShapeCheck({ ...answer, path: text, why: optionalCheck(text), endpoint: text }),
      ERROR_STATUSES_MAX,
    ),
  }),
  // The node adds the records of its visits.
  2 * ROUTE_RECORDS_MAX,
);

/** Checks the shape and size of a proxy's answer. The proxy reads strangers' bytes, so its node does not trust it. */
export const isRouteAnswersList = (value: unknown): value is RouteAnswers[] => check(value);
