/** The findings about a site that need no request: from its review, its controller's settings, its Secrets and its certificates. Pure. */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { annotationKeyOf, loginSecretKeysOf } from '../annotations.ts';
import { CLASS_ADDRESSES_ANNOTATION } from '../class/entrance.ts';
import { certificateHostsOf, coversHost } from '../ingress-certificates.ts';
import type { NodeSettingNeed } from './controller-workload.ts';
import type { OldController } from './controllers.ts';
import { type ClusterExport, exportedKeyOf, exportedTitleOf } from './export.ts';
import type { SiteFindings } from './findings.ts';
import { ADDRESS_PLACEHOLDER } from './reach.ts';
import type { NewSite } from './requests.ts';
import { type IngressReview, pathsOfRoutes } from './review.ts';
import { addStricterFindings } from './stricter-findings.ts';

const CLOSING_REASONS = ['NoProtection', 'BadAnnotation', 'Overlap'];
const LIMITING = /\/(?:limit-(?:rps|rpm|connections)|proxy-body-size)$/;

export function addReviewFindings(
  findings: SiteFindings,
  site: KubeObject,
  review: IngressReview,
  controller: OldController | undefined,
): void {
  const { problems, advice, closedPaths } = review;
  const isOfTraefik = controller?.kind === 'traefik';
  const closing = problems.filter(({ reason }) => closedPaths.length > 0 && CLOSING_REASONS.includes(reason));
  findings.close(site, closedPaths);
  if (closedPaths.length > 0 && closing.length === 0) findings.add(site, 'down', 'some of its requests get 503');
  for (const problem of problems) {
    const { reason, message } = problem;
    if (closing.includes(problem)) findings.add(site, 'down', message);
    else if (reason === 'PublicClass') findings.add(site, closedPaths.length > 0 ? 'changed' : 'exposed', message);
    // What is ignored may be a user's password, or a higher limit.
    else if (reason === 'BadAnnotation' && controller !== undefined)
      findings.add(site, 'unknown', `whether all its visitors are still served: ${message}`);
    // For Traefik's annotations, the requests show what is lost.
    else if (reason !== 'UnsupportedAnnotation' || !isOfTraefik) findings.add(site, 'changed', message);
  }
  if (!isOfTraefik) for (const text of advice) findings.add(site, 'changed', text);
}

interface SiteSurroundings {
  review: IngressReview;
  controller: OldController;
  cluster: ClusterExport;
  classes: readonly IngressClass[];
  /** The Secrets that are written. */
  secrets: readonly Secret[];
  isWritten: boolean;
  hostsOfCertificate?: ((pem: string) => readonly string[]) | undefined;
}

export function addSiteFindings(findings: SiteFindings, now: NewSite, around: SiteSurroundings): void {
  const { site, ingress, ofClass } = now;
  const { review, controller, cluster, classes, secrets } = around;
  const own = ingress.metadata.annotations ?? {};
  if ([own, ofClass].some((annotations) => annotations[CLASS_ADDRESSES_ANNOTATION] === ADDRESS_PLACEHOLDER)) {
    findings.add(
      site,
      'down',
      `it seems to be private, and answers 503 until you give --private-addresses, or fill in ${CLASS_ADDRESSES_ANNOTATION}`,
    );
    findings.close(site, pathsOfRoutes(review.routes));
  }
  for (const key of loginSecretKeysOf(ingress, classes))
    if (cluster.find('Secret', key) === undefined && !secrets.some((one) => exportedKeyOf(one) === key))
      findings.add(site, 'unknown', `whether the proxy can use the Secret ${key}: it was not found`);
  if (controller.kind === 'traefik') {
    const wanted = controller.routes
      .filter((route) => route.site === site)
      .flatMap(({ behaviors }) => behaviors.filter(({ isOfClass }) => isOfClass !== true));
    const awake = Object.keys(own).filter(
      (key) =>
        key.startsWith(annotationKeyOf('')) && !wanted.some(({ annotations }) => annotations?.[key] !== undefined),
    );
    if (awake.length > 0)
      findings.add(
        site,
        'changed',
        `annotations that Traefik ignored take effect: ${awake.map((key) => key.slice(annotationKeyOf('').length)).join(', ')}`,
      );
    for (const key of awake.filter((one) => LIMITING.test(one) && own[one] !== '0'))
      findings.add(
        site,
        'unknown',
        `whether its visitors stay within ${key.slice(annotationKeyOf('').length)}: ${own[key]}`,
      );
    addCertificateFindings(findings, site, around);
  }
  for (const { handling } of review.routes)
    addStricterFindings(findings, now, { now: handling, controller, isWritten: around.isWritten });
}

/** Traefik picks a certificate by the names in it, from all that any site lists. The proxy goes by the hosts in `spec.tls`. */
function addCertificateFindings(
  findings: SiteFindings,
  site: KubeObject,
  { controller, cluster, hostsOfCertificate }: SiteSurroundings,
): void {
  const entries = [...new Set(controller.routes.map(({ ingress }) => ingress))].flatMap((ingress) =>
    (ingress.spec?.tls ?? []).map(({ hosts, secretName }) => ({
      hosts: certificateHostsOf(ingress, hosts),
      key: secretName && `${ingress.metadata.namespace}/${secretName}`,
    })),
  );
  const listed = new Set(entries.flatMap(({ hosts, key }) => (key ? hosts : [])));
  const bare = controller.routes.filter(
    (route) =>
      route.site === site && route.schemes.includes('https') && route.host !== '' && !coversHost(listed, route.host),
  );
  for (const host of new Set(bare.map((route) => route.host)))
    for (const key of new Set(entries.flatMap((entry) => entry.key || []))) {
      const base64 = cluster.find<Secret>('Secret', key)?.data?.['tls.crt'];
      const names = base64 === undefined ? undefined : hostsOfCertificate?.(Buffer.from(base64, 'base64').toString());
      if (names === undefined)
        findings.add(site, 'unknown', "whether it got another site's certificate: not all their Secrets were found");
      else if (coversHost(new Set(names), host))
        findings.add(
          site,
          'changed',
          `browsers warn of the certificate of ${host} until spec.tls lists the host; Traefik showed that of Secret ${key}`,
        );
    }
}

const WITHOUT_SETTING: Readonly<Record<NodeSettingNeed['key'], string>> = {
  proxyProtocolFrom:
    'every request through the balancer is refused with 400, until the setting ingress.proxyProtocolFrom lists it',
  forwardedFrom:
    'address lists and Pods see the balancer as the client, until the setting ingress.forwardedFrom lists it',
  defaultCertificate:
    'hosts without their own certificate get one that no browser trusts, until the nodes have the setting ingress.defaultCertificate',
};

export function addIgnoredSiteFindings(
  findings: SiteFindings,
  { ignored, routes }: OldController,
  { isWritten, isComplete }: { isWritten: boolean; isComplete: boolean },
): void {
  for (const { site, why, isOfOtherClass } of ignored) {
    // An upgrade of Traefik leaves a twin in the former API group. The verdict of that name is the living one's.
    if (routes.some((route) => route.site !== site && exportedTitleOf(route.site) === exportedTitleOf(site))) continue;
    if (site.kind !== 'Ingress') findings.add(site, 'changed', `what had no effect is left out: ${why}`);
    else if (!isWritten) findings.add(site, 'exposed', `it had no effect, and takes effect here: ${why}`);
    if (isOfOtherClass === true && !isComplete)
      findings.add(site, 'unknown', 'whether a controller served it that is not in the files');
  }
}

export function addControllerFindings(
  findings: SiteFindings,
  controller: OldController,
  { ingresses, isWritten }: { ingresses: ReadonlyMap<Ingress, Ingress>; isWritten: boolean },
): void {
  for (const site of controller.sites) {
    for (const text of controller.losses) findings.add(site, 'exposed', text);
    for (const text of controller.unknowns) findings.add(site, 'unknown', text);
    for (const text of controller.changes) findings.add(site, 'changed', text);
    for (const { key, source, value } of controller.nodeSettings)
      if (!isWritten || value === undefined)
        findings.add(site, key === 'proxyProtocolFrom' ? 'down' : 'changed', `${WITHOUT_SETTING[key]} (${source})`);
  }
  for (const { site, ingress, host, path, isPrivate } of controller.routes) {
    if (isPrivate) findings.markPrivate(site);
    if (ingresses.has(ingress)) continue;
    findings.close(site, [`${host}${path.value}`]);
    findings.add(
      site,
      'down',
      isWritten
        ? 'a rule that matches more than hosts and paths is left out: write an HTTPRoute'
        : 'IngressRoutes are not served; --write turns them into Ingresses',
    );
  }
}
