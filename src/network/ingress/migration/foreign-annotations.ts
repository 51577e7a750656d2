/**
 * The annotations of controllers other than ingress-nginx. None is applied. One that may protect a path closes it, unless
 * the Ingress has a protection of the same kind that works here. Pure.
 * Read next: traefik.ts.
 */
import type { ObjectMeta } from '#src/api/object.ts';
import { type AnnotatedSettings, closeByAnnotation } from '../annotation-settings.ts';
import { CLASS_ADDRESSES_ANNOTATION, isPrivateEntrance, PRIVATE_NAME } from '../class/entrance.ts';
import type { IngressAnnotationProblem } from '../problem.ts';
import { FOREIGN_FEATURES, type ForeignFeature } from './foreign-features.ts';
import { canonicalAnnotationKey } from './traefik-annotations.ts';
import { featureNamed, featuresOfMiddleware, featuresOfTlsOption, type TraefikObject } from './traefik.ts';

/** The prefixes under which other controllers have their annotations. */
const FOREIGN =
  /^(?:(?:(?:traefik|alb|appgw)\.)?ingress\.kubernetes\.io|haproxy\.org|haproxy-ingress\.github\.io|nginx\.(?:org|com)|konghq\.com|projectcontour\.io)\//;
/** Matches a name that speaks of a login or an address list. */
export const LOGIN_OR_LIST =
  /auth|login|oidc|\bsso\b|jwt|(?:allow|white|deny|black|block)-?list|source-range|inbound-cidrs|client-ca/i;
export const SWITCHED_OFF = /^(?:|off|false|none|0\.0\.0\.0\/0(?:, *::\/0)?)$/i;
const ROUTER = 'traefik.ingress.kubernetes.io/router.';
/** The entry points that Traefik's chart and manual make public. */
const PUBLIC_ENTRY_POINT = /^(?:web-?(?:secure)?|https?)$|external|public/i;
const NAMES_MAX = 32;

/** Whether an Ingress names one of Traefik's objects. */
export const namesTraefikObjects = ({ annotations }: ObjectMeta): boolean =>
  Object.keys(annotations ?? {})
    .map(canonicalAnnotationKey)
    .some((key) => key === `${ROUTER}middlewares` || key === `${ROUTER}tls.options`);

/** A feature, with the name of the middleware or the like that has it. */
interface Use {
  feature: ForeignFeature;
  name?: string;
}

export function judgeForeignAnnotations(
  { annotations = {}, namespace = '' }: ObjectMeta,
  settings: AnnotatedSettings,
  { traefikObjects }: { traefikObjects?: () => readonly TraefikObject[] },
): IngressAnnotationProblem[] {
  const problems: IngressAnnotationProblem[] = [];
  const ignored: string[] = [];
  for (const key of Object.keys(annotations)
    .filter((one) => FOREIGN.test(one))
    .toSorted()) {
    const canonical = canonicalAnnotationKey(key);
    const text = withoutReplacedNames(canonical, annotations[key]?.trim() ?? '', settings.replacedNames);
    if (text === undefined) continue;
    const uses = SWITCHED_OFF.test(text)
      ? []
      : usesOf(canonical, text, { namespace, objects: traefikObjects?.() ?? [] });
    const lost = uses.filter(({ feature }) => !feature.isReplacedIn(settings));
    for (const { feature, name } of lost) {
      const what = `annotation ${key}${name === undefined ? '' : `: ${name.slice(0, 200)}`}`;
      if (feature.closes === undefined) {
        const message = `${what} has no effect, so ${feature.loss}; ${feature.replacement} replaces it`;
        problems.push({ reason: 'UnsupportedAnnotation', message, remedy: `add ${feature.replacement}` });
      } else {
        closeByAnnotation(settings, key, feature.closes === 'host');
        const whose = feature.closes === 'host' ? 'hosts' : 'paths';
        const message = `${what} is not supported: its ${whose} answer 503 until it is replaced by ${feature.replacement}`;
        problems.push({ reason: 'NoProtection', message, foreign: { what, replacement: feature.replacement } });
      }
    }
    if (lost.length === 0) ignored.push(key);
  }
  if (ignored.length > 0)
    problems.push({
      reason: 'UnsupportedAnnotation',
      message: `annotations of other controllers have no effect here: ${ignored.join(', ')}`,
    });
  return problems;
}

/** Returns what is left to judge of an annotation, or undefined if `kontiki/replaces` stands for all of it. */
function withoutReplacedNames(key: string, text: string, replaced: readonly string[] | undefined): string | undefined {
  if (replaced === undefined || !key.startsWith(ROUTER)) return text;
  if (!/\.(?:middlewares|tls\.options|entrypoints)$/.test(key)) return undefined;
  const left = text.split(',').filter((name) => !replaced.includes(name.trim()));
  return left.length === 0 ? undefined : left.join();
}

function usesOf(key: string, text: string, around: { namespace: string; objects: readonly TraefikObject[] }): Use[] {
  const names = text.split(',').flatMap((name) => name.trim() || []);
  const each = (featuresOf: (name: string) => ForeignFeature[]): Use[] =>
    names.length > NAMES_MAX
      ? [{ feature: FOREIGN_FEATURES.unknown }]
      : names.flatMap((name) => [...new Set(featuresOf(name))].map((feature) => ({ feature, name })));
  if (key.endsWith('/router.middlewares')) return each((name) => featuresOfMiddleware(name, around));
  if (key.endsWith('/router.tls.options')) return each((name) => featuresOfTlsOption(name, around));
  if (key.endsWith('/plugins')) return each(featureNamed);
  if (key.endsWith('/router.entrypoints')) return usesOfEntryPoints(names);
  const name = key.slice(key.indexOf('/'));
  if (!LOGIN_OR_LIST.test(name)) return [];
  if (/client-ca|auth-tls/.test(name)) return [{ feature: FOREIGN_FEATURES.clientCertificates }];
  if (/(?:deny|black|block)-?list/.test(name)) return [{ feature: FOREIGN_FEATURES.denylist }];
  return [{ feature: /list|range|cidrs/.test(name) ? FOREIGN_FEATURES.allowlist : FOREIGN_FEATURES.login }];
}

/** An entry point is a port of Traefik, and may be one that strangers cannot reach. */
function usesOfEntryPoints(names: readonly string[]): Use[] {
  if (names.some((one) => PUBLIC_ENTRY_POINT.test(one))) {
    const isOnlyTls = names.every((one) => /secure|https/i.test(one));
    return isOnlyTls ? [{ feature: FOREIGN_FEATURES.onlyHttps, name: names.join() }] : [];
  }
  const isPrivate = names.every((one) => PRIVATE_NAME.test(one) || /^(?:traefik|metrics)$/.test(one));
  const feature: ForeignFeature = {
    isReplacedIn: ({ handling }) =>
      isPrivateEntrance(handling.entrance) || (handling.allow ?? handling.ofClass?.allow) !== undefined,
    closes: isPrivate ? 'paths' : undefined,
    loss: 'it answers at every address of the nodes',
    replacement: `an IngressClass with ${CLASS_ADDRESSES_ANNOTATION}, or allowlist-source-range`,
  };
  return [{ feature, name: names.join() }];
}
