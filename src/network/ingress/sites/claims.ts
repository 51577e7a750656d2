/** An Ingress's claim to a host and path, and the keys that group and order claims. Pure. */
import type { Ingress } from '#src/api/objects/networking.ts';
import type { IngressRouteDraft, TranslatedIngress } from '../ingress-routes.ts';
import { zeroPaddedSortKey } from '../parts.ts';
import { ACME_CHALLENGE_PATH, type IngressRoute } from '../route.ts';

/** An Ingress together with the routes, pools and certificates derived from it. */
export interface IndexedIngress extends TranslatedIngress {
  key: string;
  namespace: string;
  ingress: Ingress;
  /**
   * A sort key by creation time. If two Ingresses have the same rule, the older one wins, so that a new Ingress cannot
   * take traffic from others.
   */
  age: string;
  services: Set<string>;
  secrets: readonly string[];
}

/** One rule of an Ingress. */
export interface Claim {
  entry: IndexedIngress;
  draft: IngressRouteDraft;
}

export const rootPlaceOf = (host: string): string => `${host} prefix rule `;
export const hostOfPlace = (id: string): string => id.slice(0, id.indexOf(' '));
export const placeOf = ({ route: { host, path }, tier, writtenPath = path.value }: IngressRouteDraft): string =>
  `${host} ${path.type} ${tier} ${writtenPath}`;

/**
 * Whether a route serves an ACME challenge. cert-manager creates an Ingress for each challenge, and a long regular
 * expression in the user's Ingress must not capture its requests.
 */
export const isChallenge = ({ path: { type, value } }: IngressRoute): boolean =>
  type !== 'regex' && value.startsWith(ACME_CHALLENGE_PATH);

const LENGTH_MAX = 99_999;
const TIERS = { rule: 2, default: 3, last: 4 };

/**
 * Returns a route's sort key: the longest path first, then exact before prefix, as the Ingress API requires. Hosts are
 * distinguished by the matcher.
 */
export function rankOf({ route, tier, writtenPath = route.path.value }: IngressRouteDraft): string {
  const { path } = route;
  const shortness = zeroPaddedSortKey(LENGTH_MAX - Math.min(writtenPath.length, LENGTH_MAX));
  return `${tier === 'rule' && isChallenge(route) ? 1 : TIERS[tier]} ${shortness} ${path.type === 'exact' ? 0 : 1}`;
}
