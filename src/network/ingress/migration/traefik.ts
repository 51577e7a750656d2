/**
 * Finds out what a Middleware or TLSOption of Traefik does: from the object if the cluster has it, and otherwise from its
 * name. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { isRecord } from '#src/base/is-record.ts';
import { FOREIGN_FEATURES as F, type ForeignFeature } from './foreign-features.ts';

export interface TraefikObject extends KubeObject {
  spec?: unknown;
}

/** Traefik 3 has only the first group. */
export const TRAEFIK_RESOURCES: readonly ResourceRef[] = ['traefik.io', 'traefik.containo.us'].flatMap((group) =>
  ['middlewares', 'tlsoptions'].map((resource) => ({ group, version: 'v1alpha1', resource })),
);

interface Around {
  /** The namespace of the Ingress. */
  namespace: string;
  objects: readonly TraefikObject[];
}

/** The fields of a Middleware's spec. Any other, such as `plugin`, may do anything. */
const MIDDLEWARE_TYPES: ReadonlyMap<string, readonly ForeignFeature[]> = new Map(
  Object.entries<readonly ForeignFeature[]>({
    basicAuth: [F.login],
    digestAuth: [F.login],
    forwardAuth: [F.login],
    ipAllowList: [F.allowlist],
    ipWhiteList: [F.allowlist],
    passTLSClientCert: [F.clientCertificates],
    addPrefix: [F.confinement],
    replacePath: [F.confinement],
    replacePathRegex: [F.confinement],
    stripPrefix: [F.stripping],
    stripPrefixRegex: [F.stripping],
    rateLimit: [F.rateLimit],
    inFlightReq: [F.rateLimit],
    redirectScheme: [F.onlyHttps],
    redirectRegex: [F.redirect],
    headers: [F.headers],
    buffering: [F.bodySize],
    errors: [F.errorPages],
    compress: [],
    retry: [],
    contentType: [],
    circuitBreaker: [],
  }),
);

/** The first pattern that matches a name decides, so those that close come first. */
const NAMES: readonly (readonly [name: RegExp, features: readonly ForeignFeature[]])[] = [
  [/auth|login|oidc|\bsso\b|jwt/i, [F.login]],
  [/(?:allow|white)-?list|source-range/i, [F.allowlist]],
  [/(?:deny|black|block)-?list/i, [F.denylist]],
  [/client-ca|mtls/i, [F.clientCertificates]],
  [/add-?prefix|replace-?path/i, [F.confinement]],
  [/strip|prefix/i, [F.stripping]],
  [/rate-?limit|in-?flight/i, [F.rateLimit]],
  [/https|redirect-?scheme/i, [F.onlyHttps]],
  [/redirect|\bwww\b/i, [F.redirect]],
  [/header|hsts|cors/i, [F.headers]],
  [/buffer|body-?(?:size|limit)|upload-?(?:size|limit)/i, [F.bodySize]],
  [/\berrors?(?:\b|page)/i, [F.errorPages]],
  [/compress|gzip|retry/i, []],
];

export const featureNamed = (name: string): ForeignFeature[] => [
  ...(NAMES.find(([pattern]) => pattern.test(name))?.[1] ?? [F.unknown]),
];

const CRD = '@kubernetescrd';
/** The most middlewares that are read for one name, through chains. */
const CHAINED_MAX = 64;

/**
 * Traefik joins namespace and name with a hyphen, so several objects may fit. In some places it also replaces dots and
 * repeated hyphens with one hyphen.
 */
export const objectsNamed = (reference: string, kind: string, objects: readonly TraefikObject[]): TraefikObject[] =>
  objects.filter((one) => {
    const id = `${one.metadata?.namespace}-${one.metadata?.name}${CRD}`;
    return one.kind === kind && [id, id.replace(/[.-]+/g, '-')].includes(reference);
  });

/** Removes the provider, and the namespace or at least its first word, since those say nothing about the object. */
function ownNameOf(reference: string, namespace: string): string {
  const [name = ''] = reference.split('@');
  if (!reference.endsWith(CRD)) return name;
  return name.slice(name.startsWith(`${namespace}-`) ? namespace.length + 1 : name.indexOf('-') + 1);
}

export function featuresOfMiddleware(first: string, { namespace, objects }: Around): ForeignFeature[] {
  const features: ForeignFeature[] = [];
  const references = new Set([first]);
  // The loop also visits the references that chains add.
  for (const reference of references) {
    if (references.size > CHAINED_MAX) return [F.unknown];
    const found = objectsNamed(reference, 'Middleware', objects);
    if (found.length === 0) features.push(...featureNamed(ownNameOf(reference, namespace)));
    for (const { spec, metadata } of found)
      for (const [type, settings] of Object.entries(isRecord(spec) ? spec : { spec })) {
        const { middlewares, customRequestHeaders } = isRecord(settings) ? settings : {};
        if (type === 'chain' && Array.isArray(middlewares))
          for (const link of middlewares) references.add(referenceOfLink(link, metadata?.namespace));
        else if (type === 'headers' && customRequestHeaders !== undefined) features.push(F.requestHeaders);
        else features.push(...(MIDDLEWARE_TYPES.get(type) ?? [F.unknown]));
      }
  }
  return features;
}

export function referenceOfLink(link: unknown, home: string | undefined): string {
  const { name, namespace = home } = isRecord(link) ? link : {};
  if (typeof name !== 'string' || typeof namespace !== 'string') return '';
  return name.includes('@') ? name : `${namespace}-${name}${CRD}`;
}

/** Matches the names of options that only choose versions of TLS and ciphers. */
const ONLY_PROTOCOLS = /^default$|tls-?v?1|min-?(?:tls|version)|modern|intermediate|cipher/i;

/** An option may demand client certificates. */
export function featuresOfTlsOption(reference: string, { namespace, objects }: Around): ForeignFeature[] {
  const found = objectsNamed(reference, 'TLSOption', objects);
  const name = ownNameOf(reference, namespace);
  const mayDemand =
    found.length === 0
      ? !ONLY_PROTOCOLS.test(name) || /mtls|mutual|client|auth/i.test(name)
      : found.some(({ spec }) => !isRecord(spec) || spec['clientAuth'] !== undefined);
  return mayDemand ? [F.clientCertificates] : [];
}
