/**
 * Says what would change for the sites of another cluster, from an export of its objects, and proposes the IngressClasses
 * that keep what its controllers decided. Pure.
 * Read next: review.ts (the verdicts), controller-config.ts.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { isRecord } from '#src/base/is-record.ts';
import { NGINX_ANNOTATION_PREFIX } from '../annotations.ts';
import { CLASS_ADDRESSES_ANNOTATION, PRIVATE_NAME } from '../class/entrance.ts';
import {
  DEFAULT_CLASS_ANNOTATION,
  INGRESS_CLASS_NAME,
  INGRESS_CONTROLLER_NAME,
  ingressClassNameOf,
  ingressClassOf,
} from '../classes.ts';
import type { AnyGatewayRoute } from '../gateway/objects.ts';
import { closedRulesOf } from '../gateway/rules.ts';
import { translateControllerConfig } from './controller-config.ts';
import { type IngressReview, reviewIngresses } from './review.ts';

export interface SiteVerdict {
  kind: string;
  namespace: string;
  name: string;
  /** `closed`: some or all requests are refused. `open`: a protection is lost. `changed`: something else is. */
  verdict: 'closed' | 'open' | 'changed' | 'same';
  closedPaths: string[];
  reasons: string[];
}

export interface ClassProposal {
  class: IngressClass;
  /** What is left to do by hand. */
  notes: string[];
}

export interface MigrationReport {
  sites: SiteVerdict[];
  classes: ClassProposal[];
}

/** It is no address, so a class that is applied with it stays closed. */
const ADDRESS_PLACEHOLDER = 'PRIVATE-ADDRESSES-OF-THE-NODES';

/** With `keepsClasses`, the objects are those of a Kontiki cluster: only its own classes count, as they are. */
export function checkMigration(objects: readonly KubeObject[], { keepsClasses = false } = {}): MigrationReport {
  const ofKind = <T extends KubeObject>(...kinds: string[]): T[] =>
    objects.filter(({ kind = '' }) => kinds.includes(kind)) as T[];
  const ingresses = ofKind<Ingress>('Ingress');
  const given = ofKind<IngressClass>('IngressClass');
  const proposals = keepsClasses ? [] : proposeClasses(ingresses, given, ofKind<ConfigMap>('ConfigMap'));
  const classes = [
    ...proposals.map((one) => withAnyAddress(one.class)),
    ...given.filter((one) => keepsClasses || isOurs(one)),
  ];
  const secrets = new Map(
    ofKind<Secret>('Secret').map((one) => [`${one.metadata.namespace}/${one.metadata.name}`, one]),
  );
  const traefikObjects = ofKind('Middleware', 'TLSOption');
  const reviews = reviewIngresses({
    ingresses,
    classes,
    traefikObjects: () => traefikObjects,
    loginSecret: (namespace, name) => secrets.get(`${namespace}/${name}`) ?? 'unknown',
  });
  const moved = proposals.map((one) => one.class);
  const policies = keepsClasses ? [] : ofKind('SecurityPolicy');
  const sites = [
    ...reviews.map((review) => verdictOfIngress(review, ingressClassOf(review.ingress, moved))),
    ...ofKind<AnyGatewayRoute>('HTTPRoute', 'GRPCRoute').map((route) => verdictOfRoute(route, policies)),
    ...ofKind('IngressRoute').map((route) =>
      siteOf(route, 'closed', ['IngressRoutes are not served: write an Ingress or an HTTPRoute']),
    ),
  ];
  const keyOf = ({ kind, namespace, name }: SiteVerdict): string => `${kind} ${namespace} ${name}`;
  return { sites: sites.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)), classes: proposals };
}

const isOurs = ({ spec }: IngressClass): boolean => spec?.controller === INGRESS_CONTROLLER_NAME;

const siteOf = (
  { kind = '', metadata }: KubeObject,
  verdict: SiteVerdict['verdict'],
  reasons: string[],
): SiteVerdict => ({
  kind,
  namespace: metadata?.namespace ?? '',
  name: metadata?.name ?? '',
  verdict,
  closedPaths: [],
  reasons,
});

/** The Ingresses are judged as they will be once the placeholder is filled in. */
const withAnyAddress = (one: IngressClass): IngressClass =>
  one.metadata.annotations?.[CLASS_ADDRESSES_ANNOTATION] === undefined
    ? one
    : {
        ...one,
        metadata: {
          ...one.metadata,
          annotations: { ...one.metadata.annotations, [CLASS_ADDRESSES_ANNOTATION]: '192.0.2.1' },
        },
      };

function verdictOfIngress(
  { ingress, routes, closedPaths, problems, advice }: IngressReview,
  proposed: IngressClass | undefined,
): SiteVerdict {
  const reasons = [...problems.map(({ message }) => message), ...advice];
  // Under ingress-nginx an annotation replaces the controller's setting. A class's protection holds in addition.
  const { allow, external, ofClass } = (proposed && routes[0]?.handling) ?? {};
  const optsOut = ingress.metadata.annotations?.[`${NGINX_ANNOTATION_PREFIX}enable-global-auth`] === 'false';
  if (ofClass?.allow !== undefined && allow !== undefined && allow.join() !== ofClass.allow.join())
    reasons.push("the class's allowlist holds in addition to its own; to admit others, give it another class");
  if (ofClass?.external !== undefined && (optsOut || external !== undefined))
    reasons.push("the class's login holds for it too; to do without, give it another class");
  const isOpened = problems.some(({ reason }) => reason === 'PublicClass');
  const verdict = closedPaths.length > 0 ? 'closed' : isOpened ? 'open' : reasons.length > 0 ? 'changed' : 'same';
  return { ...siteOf(ingress, verdict, reasons), closedPaths };
}

/** Envoy Gateway protects routes by objects of its own. */
function verdictOfRoute(route: AnyGatewayRoute, policies: readonly (KubeObject & { spec?: unknown })[]): SiteVerdict {
  const { namespace, name } = route.metadata;
  const targets = [
    `${route.kind} ${namespace}/${name}`,
    ...(route.spec.parentRefs ?? []).map((parent) => `Gateway ${parent.namespace ?? namespace}/${parent.name}`),
  ];
  const lost = policies.filter(({ metadata, spec }) => {
    const { targetRef, targetRefs, targetSelectors } = isRecord(spec) ? spec : {};
    const named = [targetRef, targetRefs].flat().filter(isRecord);
    // A selector is not evaluated, so it may mean any route of the namespace.
    if (targetSelectors !== undefined && targets.some((one) => one.includes(` ${metadata?.namespace}/`))) return true;
    return named.some((one) =>
      targets.includes(`${String(one['kind'])} ${metadata?.namespace}/${String(one['name'])}`),
    );
  });
  const closed = closedRulesOf(route).map((why) => `${why}; its requests get 500`);
  const opened = lost.map(
    ({ metadata }) =>
      `SecurityPolicy ${metadata?.name} has no effect: use the filter ExternalAuth, or an Ingress with an allowlist`,
  );
  return siteOf(route, opened.length > 0 ? 'open' : closed.length > 0 ? 'closed' : 'same', [...opened, ...closed]);
}

function proposeClasses(
  ingresses: readonly Ingress[],
  given: readonly IngressClass[],
  configMaps: readonly ConfigMap[],
): ClassProposal[] {
  const byName = new Map(given.map((one) => [one.metadata.name ?? '', one]));
  const hasDefault = given.some(({ metadata }) => metadata.annotations?.[DEFAULT_CLASS_ANNOTATION] === 'true');
  for (const ingress of ingresses) {
    const name = ingressClassNameOf(ingress) ?? (hasDefault ? undefined : INGRESS_CLASS_NAME);
    if (name !== undefined && !byName.has(name)) byName.set(name, { metadata: { name } });
  }
  const configs = configMaps.filter(isControllerConfig);
  const proposals = [...byName.values()].filter((one) => !isOurs(one)).map((old) => proposeClass(old, configs));
  // The built-in class exists already.
  return proposals.filter(
    ({ class: { metadata } }) =>
      metadata.name !== INGRESS_CLASS_NAME || Object.keys(metadata.annotations ?? {}).length > 0,
  );
}

const isControllerConfig = ({ metadata: { name = '', labels } }: ConfigMap): boolean =>
  !/(?:tcp|udp|headers|services|leader.*)$/.test(name) &&
  (labels?.['app.kubernetes.io/name']?.includes('ingress-nginx') ??
    /nginx.*controller|ingress-nginx|nginx-configuration/.test(name));

/** Helm gives a class and its ConfigMap the same instance label. */
function configOfClass(
  { metadata: { name = '', labels } }: IngressClass,
  configs: readonly ConfigMap[],
): ConfigMap | undefined {
  const instance = labels?.['app.kubernetes.io/instance'];
  const labelled = configs.filter(
    ({ metadata }) => instance !== undefined && metadata.labels?.['app.kubernetes.io/instance'] === instance,
  );
  const named = configs.filter(({ metadata }) => metadata.name?.includes(name));
  const isOfOther =
    instance !== undefined &&
    configs.every(({ metadata }) => metadata.labels?.['app.kubernetes.io/instance'] !== undefined);
  return [labelled, named, isOfOther ? [] : configs].find((found) => found.length === 1)?.[0];
}

function proposeClass(old: IngressClass, configs: readonly ConfigMap[]): ClassProposal {
  const { name = '', annotations: marks } = old.metadata;
  const controller = old.spec?.controller ?? name;
  const isTraefik = controller.includes('traefik');
  const isNginx = !isTraefik && (old.spec === undefined || controller.includes('nginx'));
  const config = isNginx ? configOfClass(old, configs) : undefined;
  const { annotations, notes } = translateControllerConfig(config?.data ?? {});
  if (config !== undefined) notes.unshift(`from ConfigMap ${config.metadata.namespace}/${config.metadata.name}`);
  else if (isNginx)
    notes.push("the file has no ConfigMap that is clearly this controller's, so its global settings are unknown");
  else {
    // Other controllers have no limit for uploads.
    annotations[`${NGINX_ANNOTATION_PREFIX}proxy-body-size`] = '0';
    notes.push(
      `the settings of ${controller} itself are unknown: add force-ssl-redirect if it redirects all HTTP, and what protects its ports`,
    );
  }
  if (PRIVATE_NAME.test(name)) {
    annotations[CLASS_ADDRESSES_ANNOTATION] = ADDRESS_PLACEHOLDER;
    notes.push(`it seems to be private: fill in ${CLASS_ADDRESSES_ANNOTATION}; until then its sites answer 503`);
  }
  if (marks?.[DEFAULT_CLASS_ANNOTATION] === 'true') annotations[DEFAULT_CLASS_ANNOTATION] = 'true';
  const metadata = { name, ...(Object.keys(annotations).length > 0 && { annotations }) };
  return {
    class: {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'IngressClass',
      metadata,
      spec: { controller: INGRESS_CONTROLLER_NAME },
    },
    notes,
  };
}
