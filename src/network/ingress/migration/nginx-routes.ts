/**
 * The locations that ingress-nginx makes of Ingresses; a controller that is not known is taken to follow the Ingress API. What the
 * annotations do is not modelled again, since the proxy reads the same ones and a real nginx judges that. The model says which
 * Ingress got a request, and what protected it. Pure.
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import { annotationKeyOf } from '../annotations.ts';
import { PREFIX_MATCHING_ANNOTATION } from '../own-annotations.ts';
import type { ControllerAddress } from './controller-addresses.ts';
import { commaListOf, exportedKeyOf } from './export.ts';
import { doubtsOfNginxIngress } from './nginx-accepted.ts';
import type { Annotations, OldBehavior, OldPath, OldRoute, ProtectionKind } from './old-routes.ts';

const PROTECTIONS: readonly (readonly [kind: ProtectionKind, names: RegExp, loss: string])[] = [
  ['login', /\/auth-(?:url|type|secret)$/, 'strangers are served without the login'],
  ['allowlist', /\/(?:allow|white)list-source-range$/, 'addresses are served that are not in the allowlist'],
  ['denylist', /\/denylist-source-range$/, 'addresses are served that are in the denylist'],
  ['clientCertificates', /\/auth-tls-secret$/, 'clients need no certificate'],
];

/** The protections among the annotations of an Ingress or a class. `owner` names it in messages. */
export function protectionsAmong(annotations: Annotations, owner: string): OldBehavior[] {
  return PROTECTIONS.flatMap(([protection, names, loss]) => {
    const own = Object.entries(annotations).filter(
      ([key, value]) => key.startsWith(annotationKeyOf('')) && names.test(key) && value.trim() !== '',
    );
    return own.length === 0 ? [] : [{ protection, annotations: Object.fromEntries(own), loss: `${loss} of ${owner}` }];
  });
}

/** The `loadBalancerSourceRanges` of addresses that become one. If they differ, the list has those that any of them names. */
export function allowlistOfAddresses(addresses: readonly ControllerAddress[]): OldBehavior[] {
  const ranges = [...new Set(addresses.flatMap(({ sourceRanges }) => sourceRanges))].join();
  const list = protectionsAmong({ [annotationKeyOf('allowlist-source-range')]: ranges }, "the controller's Service");
  if (addresses.every(({ sourceRanges }) => [...new Set(sourceRanges)].join() === ranges)) return list;
  const names = [...new Set(addresses.map(({ name }) => name))].join(' and ');
  return [
    ...list,
    { isUnknown: true, loss: `who reached it: ${names} admit different clients; name the private one with --private` },
  ];
}

const textAt = ({ metadata }: Ingress, name: string): string | undefined =>
  metadata.annotations?.[annotationKeyOf(name)];
const usesRegex = (ingress: Ingress): boolean =>
  textAt(ingress, 'use-regex') === 'true' || textAt(ingress, 'rewrite-target') !== undefined;

/** `ingresses` are all those of one controller. */
export function routesOfNginxIngresses(ingresses: readonly Ingress[], { isNginx }: { isNginx: boolean }): OldRoute[] {
  const ageOf = (one: Ingress): string => `${one.metadata.creationTimestamp ?? ''} ${exportedKeyOf(one)}`;
  const mains = ingresses
    .filter((one) => textAt(one, 'canary') !== 'true')
    .toSorted((a, b) => (ageOf(a) < ageOf(b) ? -1 : 1));
  const hostsOf = ({ spec }: Ingress): string[] => (spec?.rules ?? []).map(({ host = '' }) => host);
  // One such Ingress turns all paths of its hosts into patterns that ignore case.
  const regexHosts = new Set(isNginx ? mains.filter(usesRegex).flatMap(hostsOf) : []);
  const aliases = new Map<string, string[]>();
  for (const one of mains)
    for (const host of hostsOf(one)) aliases.getOrInsert(host, []).push(...commaListOf(textAt(one, 'server-alias')));

  return mains.flatMap((ingress, age) => {
    const { rules = [], defaultBackend } = ingress.spec ?? {};
    const paths = rules.flatMap(({ http }) => http?.paths ?? []);
    const isAllText =
      isNginx &&
      !usesRegex(ingress) &&
      paths.some(({ path = '/' }) => path !== '/') &&
      paths.every(({ pathType }) => pathType !== 'Prefix');
    const behaviors = [
      ...protectionsAmong(ingress.metadata.annotations ?? {}, `Ingress ${exportedKeyOf(ingress)}`),
      ...(isNginx ? doubtsOfNginxIngress(ingress) : []),
      ...(isAllText ? [{ loss: '', annotations: { [PREFIX_MATCHING_ANNOTATION]: 'text' } }] : []),
    ];
    const common = { site: ingress, ingress, behaviors, schemes: ['http', 'https'], isPrivate: false } as const;
    // The longest path wins, then an exact one, then the oldest Ingress.
    const rankOf = ({ type, value }: OldPath): number =>
      (2 * value.length + Number(type === 'exact')) * mains.length - age;
    const routes = rules.flatMap(({ host = '', http }) =>
      (http?.paths ?? []).flatMap(({ path: value = '/', pathType, backend }) => {
        const plain = pathType === 'Exact' ? 'exact' : pathType === 'Prefix' || !isNginx ? 'prefix' : 'text';
        const path: OldPath = { type: regexHosts.has(host) ? 'regex' : plain, value };
        return [host, ...(aliases.get(host) ?? [])].map((one): OldRoute => ({
          ...common,
          host: one,
          path,
          backend,
          priority: rankOf(path),
        }));
      }),
    );
    if (defaultBackend === undefined) return routes;
    const fallback = {
      ...common,
      path: { type: 'text', value: '/' },
      backend: defaultBackend,
      priority: -mains.length - age,
    } as const;
    return [...routes, ...(rules.length === 0 ? [''] : hostsOf(ingress)).map((host) => ({ ...fallback, host }))];
  });
}
