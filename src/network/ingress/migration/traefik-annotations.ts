/** Reads the names of Traefik's annotations as Traefik does. Pure. */
export const TRAEFIK_PREFIX = 'traefik.ingress.kubernetes.io/';

/** Traefik ignores the case of what follows its prefix, and manuals write `router.entryPoints` too. */
export const canonicalAnnotationKey = (key: string): string =>
  key.startsWith(TRAEFIK_PREFIX) ? key.toLowerCase() : key;

/**
 * Returns those annotations of an Ingress that Traefik reads; it ignores the ones of its first release, such as `affinity`. Two
 * spellings of one name stay as they are, which makes the site unknown.
 */
export function routerAnnotationsOf(annotations: Readonly<Record<string, string>> = {}): Record<string, string> {
  const byName = Map.groupBy(Object.entries(annotations), ([key]) => canonicalAnnotationKey(key));
  return Object.fromEntries(
    [...byName]
      .filter(([name]) => name.startsWith(`${TRAEFIK_PREFIX}router`))
      .flatMap(([name, all]) => all.map(([key, value]) => [all.length > 1 ? key : name, value] as const)),
  );
}
