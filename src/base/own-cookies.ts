/**
 * The cookies of the dashboard. Browsers send a cookie to every port and path of its host, so whatever passes a request on to a Pod
 * takes them out, and lets no Pod set them.
 */

const OWN = /^\s*(?:kontiki-door-|__Host-kontiki-)/i;

/** Returns true if a pair of `Cookie`, or the value of `Set-Cookie`, is one of the dashboard. */
export const isOwnCookie = (text: string): boolean => OWN.test(text);

/** The headers of a request without the dashboard's cookies. */
export function withoutOwnCookies<T extends Record<string, string>>(headers: T): T {
  const { cookie, ...others } = headers;
  if (cookie === undefined) return headers;
  // Repeated headers may have been joined with a comma.
  const kept = cookie
    .split(/;\s*|,\s*(?=kontiki-door-|__Host-kontiki-)/i)
    .filter((pair) => pair !== '' && !isOwnCookie(pair));
  return (kept.length === 0 ? others : { ...others, cookie: kept.join('; ') }) as T;
}
