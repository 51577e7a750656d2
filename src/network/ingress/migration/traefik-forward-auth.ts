/**
 * Translates Traefik's `forwardAuth`, alone and at its place in a chain. Pure.
 * Read next: ../process/external-login.ts (which asks the service), login-findings.ts (whether visitors can still log in).
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Service } from '#src/api/objects/service.ts';
import { annotationKeyOf } from '../annotations.ts';
import { AUTH_STYLE_ANNOTATION } from '../own-annotations.ts';
import { parseServiceDnsName } from '../pools.ts';
import { type ClusterExport, recordOf, recordsOf, textOf, textsOf } from './export.ts';
import type { OldBehavior } from './old-routes.ts';
import { parseTraefikRule } from './traefik-rule.ts';

/**
 * Returns the annotations without their prefix, or why there are none. `trustForwardHeader` needs none: Traefik's entry points and
 * the proxy both take `X-Forwarded-*` only from trusted balancers.
 */
export function translateForwardAuth(
  { address, authResponseHeaders }: Record<string, unknown>,
  { cluster }: { cluster: ClusterExport },
): Pick<OldBehavior, 'annotations' | 'remains'> | string {
  const url = URL.parse(textOf(address) ?? '');
  if (url === null) return 'its address is no URL';
  if (url.username + url.password !== '') return 'its address has a user or a password';
  if (url.href.includes('$')) return 'its address has a $, which auth-url reads as a variable';
  // The proxy is no Pod, so it does not search the cluster's domain for a short name.
  const [name, namespace, more] = url.hostname.split('.');
  if (namespace === undefined) return `its address ${url.hostname} needs the namespace of the Service`;
  if (more === undefined && cluster.find('Service', `${namespace}/${name}`) !== undefined) url.hostname += '.svc';
  const isService = parseServiceDnsName(url.hostname) !== undefined;
  const flaw = isService ? undefined : flawOfOutsideHost(url.hostname, cluster);
  if (flaw !== undefined) return `its address ${url.hostname} ${flaw}; name its Service as NAME.NAMESPACE.svc`;
  const headers = textsOf(authResponseHeaders).join();
  return {
    annotations: {
      'auth-url': url.href,
      [AUTH_STYLE_ANNOTATION]: 'traefik',
      ...(headers !== '' && { 'auth-response-headers': headers }),
    },
    ...(isService && url.protocol === 'https:' && { remains: "the login service's certificate is no longer verified" }),
  };
}

function flawOfOutsideHost(host: string, cluster: ClusterExport): string | undefined {
  const isClusterIp = cluster.ofKind<Service>('Service').some(({ spec }) => spec?.clusterIP === host);
  if (isClusterIp || /\.svc(?:\.|$)|\.cluster\.local\.?$/.test(host)) return 'is known only to Pods of the old cluster';
  const rules = [
    ...cluster.ofKind<Ingress>('Ingress').flatMap(({ spec }) => spec?.rules ?? []),
    ...cluster
      .ofKind('IngressRoute')
      .flatMap(({ spec }) => recordsOf(recordOf(spec)['routes']))
      .flatMap(({ match }) => parseTraefikRule(textOf(match) ?? '')),
  ];
  // The service would then decide about its own host, which it usually leaves open to everybody.
  return rules.some((rule) => rule.host === host)
    ? "leads through the proxy again, which replaces the visitor's host and path"
    : undefined;
}

const valueOf = ({ annotations }: OldBehavior, name: string): string | undefined =>
  annotations?.[annotationKeyOf(name)];

const isForwardAuth = (behavior: OldBehavior): boolean => valueOf(behavior, AUTH_STYLE_ANNOTATION) !== undefined;

/**
 * Traefik asks the login service about the request as the earlier middlewares have left it, and passes a refusal back through them.
 * The proxy asks about the request as it came. A service with rules for paths or headers could then admit other visitors, so an
 * earlier change is repeated for it, or the login has no translation.
 */
export function loginAfter(earlier: readonly OldBehavior[], login: OldBehavior): OldBehavior {
  const lost = (why: string): OldBehavior => ({ loss: `${login.loss}, since ${why}`, protection: 'login' });
  if (login.annotations === undefined) return login;
  // Either may remove or replace the header Authorization, which the other reads.
  if (earlier.some((one) => one.protection === 'login' && isForwardAuth(one) !== isForwardAuth(login)))
    return lost('it follows a login of another kind');
  if (!isForwardAuth(login)) {
    // The proxy checks the password that the visitor has sent, and passes the header on if any of the logins does.
    const isAfterLogin = earlier.some((one) => one.protection === 'login');
    const isContested = earlier.some((one) => one.changesAuthorization) || (isAfterLogin && login.changesAuthorization);
    return isContested ? lost('two middlewares use the header Authorization, and one of them changes it') : login;
  }
  if (earlier.some(({ role }) => role === 'pathChange'))
    return lost('an earlier middleware changes the path that it judges');
  const lines = earlier
    .flatMap((one) => valueOf(one, 'configuration-snippet')?.split('\n') ?? [])
    .filter((line) => line.startsWith('proxy_set_header "'));
  const contested = valueOf(login, 'auth-response-headers')
    ?.split(',')
    .find((name) => lines.some((line) => line.split('"')[1]?.toLowerCase() === name.toLowerCase()));
  // Here the snippet would have the last word, and the Pod would not learn who has logged in.
  if (contested !== undefined) return lost(`an earlier middleware also sets ${contested}`);
  return {
    ...login,
    annotations: {
      ...login.annotations,
      ...(lines.length > 0 && { [annotationKeyOf('auth-snippet')]: lines.join('\n') }),
    },
    ...(earlier.some(({ role }) => role === 'pageFor401') && { needsSignIn: true }),
  };
}
