/** Writes the Ingresses that make the old routes the same here, with the Secrets that they name. Pure. */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { annotationKeyOf } from '../annotations.ts';
import { INGRESS_CLASS_NAME, ingressClassNameOf } from '../classes.ts';
import { CLOSED_ANNOTATION, REPLACES_ANNOTATION } from '../own-annotations.ts';
import type { OldController } from './controllers.ts';
import { commaListOf, exportedKeyOf } from './export.ts';
import type { OldBehavior, OldRoute, ProtectionKind } from './old-routes.ts';
import { routerAnnotationsOf, TRAEFIK_PREFIX } from './traefik-annotations.ts';
import { SNIPPET } from './traefik-middlewares.ts';

export interface PlannedIngresses {
  /** The Ingress to apply, by the one that its routes name. */
  ingresses: Map<Ingress, Ingress>;
  secrets: Secret[];
}

/** Returns an object without what the old cluster has added to it. */
export function withoutClusterState<T extends KubeObject>(object: T): T {
  const { name, namespace, labels, annotations: all = {} } = object.metadata ?? {};
  const { 'kubectl.kubernetes.io/last-applied-configuration': _applied, ...annotations } = all;
  const copy = {
    ...object,
    metadata: {
      name,
      namespace,
      ...(labels && { labels }),
      ...(Object.keys(annotations).length > 0 && { annotations }),
    },
  };
  Reflect.deleteProperty(copy, 'status');
  return copy;
}

export const withAnnotations = <T extends KubeObject>(object: T, more: Readonly<Record<string, string>>): T =>
  Object.keys(more).length === 0
    ? object
    : { ...object, metadata: { ...object.metadata, annotations: { ...object.metadata?.annotations, ...more } } };

export function planIngresses(controllers: readonly OldController[]): PlannedIngresses {
  const ingresses = new Map<Ingress, Ingress>();
  const secrets = new Map<string, Secret>();
  for (const { kind, proposed, sites, routes, ignored } of controllers) {
    const routesOf = Map.groupBy(routes, ({ ingress }) => ingress);
    for (const site of sites)
      if (site.kind === 'Ingress' && !routesOf.has(site as Ingress)) routesOf.set(site as Ingress, []);
    for (const [old, own] of routesOf) {
      const behaviors = [...new Set(own.flatMap((route) => route.behaviors))].filter(
        ({ isOfClass }) => isOfClass !== true,
      );
      const isGuarded = behaviors.some(({ protection }) => protection !== undefined);
      // What cannot be expressed is left out, unless it must keep its place from a rule without its protection.
      if (!isGuarded && own.some(({ isConditional, site }) => isConditional === true && site.kind !== 'Ingress'))
        continue;
      const annotations = mergedAnnotationsOf(behaviors);
      if (kind === 'traefik') Object.assign(annotations, traefikAnnotationsOf(old, own, behaviors));
      const doubtful = behaviors.find(({ closes }) => closes === true);
      if (doubtful !== undefined) annotations[CLOSED_ANNOTATION] ??= `it is unknown ${doubtful.loss}`;
      // Its chart will create an ignored Ingress again, so leaving it out would not keep it from being served.
      const dead = ignored.find(({ site }) => site === old);
      if (dead !== undefined) annotations[CLOSED_ANNOTATION] = `${dead.why}; delete it`;
      for (const { secret } of behaviors) if (secret !== undefined) secrets.set(exportedKeyOf(secret), secret);
      const { name = '' } = proposed.metadata;
      const needsClass = ingressClassNameOf(old) === undefined && name !== INGRESS_CLASS_NAME;
      const made = withAnnotations(withoutClusterState(old), annotations);
      ingresses.set(old, needsClass ? { ...made, spec: { ...made.spec, ingressClassName: name } } : made);
    }
  }
  return { ingresses, secrets: [...secrets.values()] };
}

/** The first value of an annotation wins, and snippets are joined. The comparison of requests finds what that loses. */
function mergedAnnotationsOf(behaviors: readonly OldBehavior[]): Record<string, string> {
  const merged: Record<string, string> = {};
  for (const [key, value] of behaviors.flatMap(({ annotations = {} }) => Object.entries(annotations))) {
    const before = merged[key];
    const isMore = key === annotationKeyOf(SNIPPET) && before !== undefined && !before.includes(value);
    merged[key] = isMore ? `${before}\n${value}` : (before ?? value);
  }
  return merged;
}

/** The annotations with which an administrator replaces a protection that has no translation. */
const BY_HAND: Readonly<Record<ProtectionKind, RegExp>> = {
  login: /^auth-(?:url|type)$/,
  allowlist: /^(?:allow|white)list-source-range$/,
  denylist: /^denylist-source-range$/,
  clientCertificates: /^auth-tls-secret$/,
  confinement: /^(?:rewrite-target|(?:permanent|temporal)-redirect)$/,
  unknown: /^(?:auth-(?:url|type|tls-secret)|(?:allow|white)list-source-range)$/,
};

export const hasProtectionOfKind = (
  annotations: Readonly<Record<string, string>> | undefined,
  kind: ProtectionKind,
): boolean =>
  Object.entries(annotations ?? {}).some(
    ([key, value]) =>
      key.startsWith(annotationKeyOf('')) &&
      value.trim() !== '' &&
      BY_HAND[kind].test(key.slice(annotationKeyOf('').length)),
  );

/**
 * Traefik's annotations stay, so that the Ingress still equals what its chart renders. The proxy would judge them by their names, so
 * they are marked as replaced, and what could not be replaced closes the Ingress explicitly, whatever its name is.
 */
function traefikAnnotationsOf(
  old: Ingress,
  routes: readonly OldRoute[],
  behaviors: readonly OldBehavior[],
): Record<string, string> {
  const { annotations: given = {} } = old.metadata;
  const router = routerAnnotationsOf(given);
  const hasRouter = Object.keys(router).length > 0;
  const names = ['entrypoints', 'middlewares', 'tls.options'].flatMap((name) =>
    commaListOf(router[`${TRAEFIK_PREFIX}router.${name}`]),
  );
  const lost = behaviors.find(
    ({ protection, annotations }) =>
      protection !== undefined && annotations === undefined && !hasProtectionOfKind(given, protection),
  );
  const why =
    (lost && `without that, ${lost.loss}`) ??
    (routes.length === 0 ? 'Traefik served it at no entry point' : undefined) ??
    (routes.some(({ backend }) => backend === undefined)
      ? 'an Ingress leads to one Service of its own namespace'
      : undefined) ??
    (routes.some(({ isConditional, site }) => isConditional === true && site.kind !== 'Ingress')
      ? 'an Ingress matches only hosts and paths'
      : undefined);
  return {
    ...(hasRouter && { [REPLACES_ANNOTATION]: names.join() }),
    ...(why !== undefined && { [CLOSED_ANNOTATION]: why }),
  };
}
