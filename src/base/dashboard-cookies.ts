/**
 * Protects the dashboard's cookies. Browsers send a cookie to every port and path of its host, so any code that
 * forwards a request to a Pod removes them, and lets no Pod set them.
 */

const OWN = /^\s*(?:kontiki-door-|__Host-kontiki-)/i;

/** Returns true if a `Cookie` pair or a `Set-Cookie` value is one of the dashboard's cookies. */
export const isDashboardCookie = (text: string): boolean => OWN.test(text);

/** The headers of a request without the dashboard's cookies. */
export function withoutDashboardCookies<T extends Record<string, string>>(headers: T): T {
  const { cookie, ...others } = headers;
  if (cookie === undefined) return headers;
  // Repeated headers may have been joined with a comma.
  const kept = cookie
    .split(/;\s*|,\s*(?=kontiki-door-|__Host-kontiki-)/i)
    .filter((pair) => pair !== '' && !isDashboardCookie(pair));
  return (kept.length === 0 ? others : { ...others, cookie: kept.join('; ') }) as T;
}
