/** Finds the sites at which nobody could log in, because their login service or its own pages would not be reached. Pure. */
import type { KubeObject } from '#src/api/object.ts';
import { certificateHostsOf, coversHost } from '../ingress-certificates.ts';
import { parseServiceDnsName } from '../pools.ts';
import type { ExternalAuth, IngressRoute } from '../route.ts';
import type { OldController } from './controllers.ts';
import { type ClusterExport, exportedTitleOf, recordOf, recordsOf } from './export.ts';
import type { SiteFinding, SiteFindings } from './findings.ts';
import { type AskNewCluster, sampleHostOf, titleOfRoute, urlOfSample } from './new-side.ts';
import type { OldRoute } from './old-routes.ts';

interface LoginSurroundings {
  cluster: ClusterExport;
  oldRoutes: readonly OldRoute[];
  ask: AskNewCluster;
  /** Whether the proxies have a certificate for a host, other than their self-signed one. */
  hasCertificate: (host: string) => boolean;
}

const OWN_HOST = /\$\{?(?:(?:best_)?http_)?host\b\}?/;

export function createCertificateTest(controllers: readonly OldController[]): LoginSurroundings['hasCertificate'] {
  const hasDefault = controllers.some(({ nodeSettings }) =>
    nodeSettings.some(({ key }) => key === 'defaultCertificate'),
  );
  const listed = new Set(
    controllers
      .flatMap(({ routes }) => routes)
      .flatMap(({ ingress }) =>
        (ingress.spec?.tls ?? []).flatMap(({ hosts, secretName }) =>
          secretName ? certificateHostsOf(ingress, hosts) : [],
        ),
      ),
  );
  return (host) => hasDefault || coversHost(listed, host);
}

/** Call it when `findings` has all closed paths. */
export function addLoginFindings(
  findings: SiteFindings,
  { site, route: { handling, host } }: { site: KubeObject; route: IngressRoute },
  around: LoginSurroundings,
): void {
  const { cluster, oldRoutes } = around;
  for (const login of [handling.external, handling.ofClass?.external]) {
    if (login === undefined) continue;
    for (const { is, text } of findingsOfLoginSites(login, host, around)) findings.add(site, is, text);
    const { hostname = '', protocol } = URL.parse(login.url) ?? {};
    const service = parseServiceDnsName(hostname);
    if (service === undefined) {
      const [name, namespace, more] = hostname.split('.');
      if (more !== undefined || /[$[]/.test(hostname)) continue;
      const remedy = 'auth-url must name a Service as NAME.NAMESPACE.svc';
      if (cluster.find('Service', `${namespace}/${name}`) !== undefined)
        findings.add(site, 'down', `nobody can log in: nodes cannot resolve ${hostname}; ${remedy}`);
      // Two labels are a domain, or a Service that was not read. A public login speaks TLS.
      else if (protocol === 'http:') findings.add(site, 'unknown', `whether nodes can resolve ${hostname}: ${remedy}`);
      continue;
    }
    const key = `${service.namespace}/${service.name}`;
    if (cluster.find('Service', key) === undefined)
      findings.add(site, 'unknown', `whether anybody can log in: the Service ${key} was not found`);
    else if (login.pool === undefined)
      findings.add(site, 'down', `nobody can log in: the Service ${key} does not serve ${login.url}`);
    const all = oldRoutes.filter((old) => leadsTo(old, service));
    // A route at the site's own host, such as /oauth2, is where each login ends. Otherwise any portal may be the one.
    const callbacks = all.filter((old) => old.host === host || old.host === '');
    const needed = callbacks.length > 0 ? callbacks : all;
    if (needed[0] !== undefined && needed.every((old) => findings.isClosed(old.site, old.host + old.path.value)))
      findings.add(site, 'down', `nobody can log in while ${exportedTitleOf(needed[0].site)} is down`);
  }
}

/** Follows a login to those of its URLs that are sites of the cluster: the proxy asks `url`, and visitors go to `signInUrl`. */
function* findingsOfLoginSites(
  login: ExternalAuth,
  host: string,
  { ask, oldRoutes, hasCertificate }: LoginSurroundings,
): Generator<SiteFinding> {
  for (const text of [login.url, login.signInUrl ?? []].flat()) {
    const base = `https://${sampleHostOf(host)}`;
    const url = URL.parse(text.replace(/^\$scheme/, 'https').replace(OWN_HOST, sampleHostOf(host)), base);
    if (url === null || url.port !== '') continue;
    const { hostname, pathname: path } = url;
    const isOwnHost = OWN_HOST.test(text.split('/')[2] ?? '');
    // A name that only a wildcard covers may lead elsewhere.
    if (!isOwnHost && !oldRoutes.some((old) => old.host === hostname)) continue;
    const request = { scheme: url.protocol === 'https:' ? 'https' : 'http', host: hostname, path } as const;
    const flaw = flawOfLoginRoute(ask(request, 'insider'), login);
    if (flaw !== undefined) yield { is: 'down', text: `nobody can log in: ${urlOfSample(request)} ${flaw}` };
    if (flaw !== undefined || text !== login.url) continue;
    const { allow, ofClass } = ask(request, 'insider')?.handling ?? {};
    const remedy = 'auth-url can name its Service instead';
    if ((allow ?? ofClass?.allow) !== undefined)
      yield {
        is: 'unknown',
        text: `whether anybody can log in: the allowlist of ${hostname} must admit the new nodes; ${remedy}`,
      };
    // ingress-nginx takes any certificate from a login service.
    if (request.scheme === 'https' && !isOwnHost && !hasCertificate(hostname))
      yield {
        is: 'unknown',
        text: `whether anybody can log in: ${hostname} needs a certificate that nodes trust; ${remedy}`,
      };
  }
}

function flawOfLoginRoute(route: IngressRoute | undefined, { url }: ExternalAuth): string | undefined {
  if (route === undefined) return 'gets 404';
  const { closed, external, ofClass } = route.handling;
  if (closed !== undefined) return `gets 503 from ${titleOfRoute(route)}`;
  // A login service may admit everybody to its own pages, but it cannot be asked through itself.
  const isLoop = [external, ofClass?.external].some((one) => one?.url === url && one.pool === undefined);
  return isLoop ? 'needs that login itself' : undefined;
}

function leadsTo({ site, backend }: OldRoute, service: { name: string; namespace: string }): boolean {
  const home = site.metadata?.namespace;
  if (backend !== undefined) return home === service.namespace && backend.service?.name === service.name;
  // Only an IngressRoute can lead to another namespace.
  return recordsOf(recordOf(recordOf(site)['spec'])['routes'])
    .flatMap(({ services }) => recordsOf(services))
    .some(({ name, namespace = home }) => name === service.name && namespace === service.namespace);
}
