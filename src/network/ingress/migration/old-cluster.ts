/**
 * Says what would change for the sites of another cluster, from its objects, and writes what keeps them the same. Pure.
 *
 * The old controllers become a model (controllers.ts), the new cluster is our own routing table (review.ts), and a verdict is the
 * difference between their answers to the same requests (requests.ts, gateways.ts). Whatever bears on a site and is in no table of the
 * model is a finding of its own, so `same` never rests on something that was not read.
 * Read next: plan.ts (what is written), obstacles.ts (what else will not run).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { Service } from '#src/api/objects/service.ts';
import { assert } from '#src/base/errors.ts';
import { CLASS_ADDRESSES_ANNOTATION } from '../class/entrance.ts';
import { INGRESS_CLASS_NAME, ingressClassOf } from '../classes.ts';
import type { AnyGatewayRoute } from '../gateway/objects.ts';
import { closedRulesOf } from '../gateway/rules.ts';
import { CLOSED_ANNOTATION } from '../own-annotations.ts';
import { mergeRoutingTables } from '../route.ts';
import { findControllerWorkloads, type NodeSettingNeed } from './controller-workload.ts';
import { isOurClass, type OldController, reachNamesOf, readOldControllers } from './controllers.ts';
import { ClusterExport, exportedKeyOf } from './export.ts';
import { SiteFindings, type SiteVerdict } from './findings.ts';
import { compareGateways, GATEWAY_ROUTE_KINDS, type MovedGateways, moveGateways, tableOfGateways } from './gateways.ts';
import { addLoginFindings, createCertificateTest } from './login-findings.ts';
import { createNewSide } from './new-side.ts';
import { findObstacles, isTraefikDashboard, type MigrationObstacle } from './obstacles.ts';
import { createPatternCompiler } from './old-routes.ts';
import { planIngresses, withAnnotations, withoutClusterState } from './plan.ts';
import { ADDRESS_PLACEHOLDER, type ReachChoices } from './reach.ts';
import { compareRequests, type NewSite } from './requests.ts';
import { reviewRoutingTable } from './review.ts';
import { addControllerFindings, addIgnoredSiteFindings, addReviewFindings, addSiteFindings } from './site-findings.ts';

export interface ClassProposal {
  class: IngressClass;
  /** What is left to do by hand. */
  notes: string[];
}

export interface MigrationReport {
  sites: SiteVerdict[];
  classes: ClassProposal[];
  /** The settings below `ingress` that each node needs. */
  nodeSettings: Partial<Record<NodeSettingNeed['key'], string | string[]>>;
  obstacles: MigrationObstacle[];
}

export interface MigrationOptions extends ReachChoices {
  /** The objects are those of a Kontiki cluster: only its own classes count, as they are. */
  keepsClasses?: boolean;
  /** The verdicts hold for `objects` of the result and its node settings. Otherwise they hold for the old objects with the new classes. */
  isWritten?: boolean;
  /** The objects were read from the cluster, so what is not among them does not exist. */
  isComplete?: boolean;
  /** Something that was given could not be read, and may bear on any site. */
  isPartlyUnread?: boolean;
  /** Returns the hosts that a certificate in PEM is for. */
  hostsOfCertificate?: (pem: string) => readonly string[];
}

/** `objects` are what to apply, in this order. They may include Secrets. */
export function checkMigration(
  given: readonly KubeObject[],
  options: MigrationOptions = {},
): MigrationReport & { objects: KubeObject[] } {
  const cluster = new ClusterExport(given.filter((one) => !isTraefikDashboard(one)));
  if (options.keepsClasses === true)
    return { sites: judgeOwnCluster(cluster), classes: [], nodeSettings: {}, obstacles: [], objects: [] };
  const { isWritten = false, isComplete = false } = options;
  const workloads = findControllerWorkloads(cluster);
  const controllers = readOldControllers(cluster, workloads, options);
  const own = cluster.ofKind<IngressClass>('IngressClass').filter(isOurClass);
  const proposing = controllers.filter(
    ({ proposed: { metadata } }) =>
      !own.some((one) => one.metadata.name === metadata.name) &&
      (metadata.name !== INGRESS_CLASS_NAME || metadata.annotations !== undefined),
  );
  const classes = [...proposing.map(({ proposed }) => proposed), ...own];
  const moved = moveGateways(cluster, { ...options, isWritten, isComplete });
  const plan = isWritten
    ? planIngresses(controllers)
    : { ingresses: new Map(cluster.ofKind<Ingress>('Ingress').map((one) => [one, one])), secrets: [] };
  const world = { cluster, controllers, classes, moved, ...plan, options: { ...options, isWritten, isComplete } };

  // An Ingress that would serve what was refused is closed in the file. That changes no other route's requests, since a closed
  // rule keeps its place; but it may close its rival for a path, so the sites are judged again.
  let judged = judge(world);
  if (isWritten && judged.exposing.size > 0) {
    for (const [old, ingress] of plan.ingresses) {
      const url = judged.exposing.get(exportedKeyOf(ingress));
      if (url !== undefined)
        plan.ingresses.set(
          old,
          withAnnotations(ingress, {
            [CLOSED_ANNOTATION]: `it would serve ${url} without the protection that this had`,
          }),
        );
    }
    judged = judge(world);
    assert(
      judged.exposing.size === 0,
      `the Ingresses ${[...judged.exposing.keys()].join()} were closed, and still serve`,
    );
  }
  return {
    sites: judged.sites,
    classes: proposing.map((one) => ({ class: one.proposed, notes: notesOf(one) })),
    nodeSettings: nodeSettingsOf(controllers),
    obstacles: findObstacles(new ClusterExport(given), workloads),
    objects: isWritten ? objectsToApply(world) : [],
  };
}

/** Returns all that `--public` and `--private` can name: classes, Gateways, and the addresses and entry points of controllers. */
export function listReachNames(given: readonly KubeObject[], { classes }: MigrationReport): string[] {
  const cluster = new ClusterExport(given);
  const named = [...cluster.ofKind('IngressClass', 'Gateway'), ...classes.map((one) => one.class)];
  return [
    ...new Set([
      ...named.flatMap(({ metadata }) => metadata?.name ?? []),
      ...findControllerWorkloads(cluster).flatMap(reachNamesOf),
    ]),
  ];
}

interface NewCluster {
  cluster: ClusterExport;
  controllers: readonly OldController[];
  classes: readonly IngressClass[];
  moved: MovedGateways;
  /** The Ingress that is applied, by the one that the old routes name. */
  ingresses: ReadonlyMap<Ingress, Ingress>;
  secrets: readonly Secret[];
  options: MigrationOptions & { isWritten: boolean; isComplete: boolean };
}

/** Fills in the placeholder, so that it hides no other finding. */
const withAnyAddress = <T extends KubeObject>(one: T): T =>
  one.metadata?.annotations?.[CLASS_ADDRESSES_ANNOTATION] === ADDRESS_PLACEHOLDER
    ? withAnnotations(one, { [CLASS_ADDRESSES_ANNOTATION]: '192.0.2.1' })
    : one;

function judge({ cluster, controllers, classes, moved, ingresses, secrets, options }: NewCluster) {
  const all = cluster.ofKind('Ingress', 'IngressRoute', ...GATEWAY_ROUTE_KINDS);
  const findings = new SiteFindings(all);
  for (const site of options.isPartlyUnread === true ? all : [])
    findings.add(site, 'unknown', 'whether what was not read bears on it');
  const siteOfOld = new Map(
    controllers.flatMap(({ routes }) => routes.map(({ ingress, site }) => [ingress, site] as const)),
  );
  const controllerOf = new Map(controllers.flatMap((one) => one.sites.map((site) => [site, one] as const)));
  const sites = new Map(
    Array.from(ingresses, ([old, ingress]): [string, NewSite] => [
      exportedKeyOf(ingress),
      {
        ingress,
        site: siteOfOld.get(old) ?? old,
        ofClass: ingressClassOf(ingress, classes)?.metadata.annotations ?? {},
      },
    ]),
  );
  // The new cluster lacks Traefik's objects, and goes by their names.
  const { table: ofIngresses, reviews } = reviewRoutingTable({
    ingresses: [...ingresses.values()].map(withAnyAddress),
    classes: classes.map(withAnyAddress),
    traefikObjects: () => [],
    service: (namespace, name) => cluster.find<Service>('Service', `${namespace}/${name}`),
    loginSecret: (namespace, name) =>
      secrets.find((one) => exportedKeyOf(one) === `${namespace}/${name}`) ??
      cluster.find<Secret>('Secret', `${namespace}/${name}`) ??
      'unknown',
  });
  for (const review of reviews) {
    const now = sites.get(exportedKeyOf(review.ingress));
    assert(now !== undefined, `the review of ${exportedKeyOf(review.ingress)} is for no Ingress that was given`);
    const controller = controllerOf.get(now.site);
    addReviewFindings(findings, now.site, review, controller);
    if (controller !== undefined)
      addSiteFindings(findings, now, { review, controller, cluster, classes, secrets, ...options });
  }
  for (const controller of controllers) {
    addControllerFindings(findings, controller, { ingresses, ...options });
    addIgnoredSiteFindings(findings, controller, options);
  }

  const table = mergeRoutingTables(
    ofIngresses,
    tableOfGateways(
      moved.gateways.map(({ now }) => withAnyAddress(now)),
      moved.routes,
      cluster,
    ),
  );
  const compile = createPatternCompiler();
  const ask = createNewSide(table, compile);
  const exposing = compareRequests({
    controllers,
    ask,
    compile,
    findings,
    routes: ofIngresses.routes,
    siteOf: ({ from }) => (from.kind === 'Ingress' ? sites.get(`${from.namespace}/${from.name}`) : undefined),
  });
  compareGateways({ ...options, cluster, moved, table, ask, compile, findings });
  const oldRoutes = controllers.flatMap(({ routes }) => routes);
  const hasCertificate = createCertificateTest(controllers);
  for (const route of ofIngresses.routes) {
    const site = sites.get(`${route.from.namespace}/${route.from.name}`)?.site;
    if (site !== undefined) addLoginFindings(findings, { site, route }, { cluster, oldRoutes, ask, hasCertificate });
  }
  const ofIngress = [...exposing].flatMap(([{ from }, url]) =>
    from.kind === 'Ingress' ? [[`${from.namespace}/${from.name}`, url] as const] : [],
  );
  return { sites: findings.verdicts(), exposing: new Map<string, string>(ofIngress) };
}

/** For the plan of an upgrade: says what this release does with the objects of a Kontiki cluster. There is no old controller. */
function judgeOwnCluster(cluster: ClusterExport): SiteVerdict[] {
  const routes = cluster.ofKind<AnyGatewayRoute>('HTTPRoute', 'GRPCRoute');
  const { reviews } = reviewRoutingTable({
    ingresses: cluster.ofKind<Ingress>('Ingress'),
    classes: cluster.ofKind<IngressClass>('IngressClass'),
    traefikObjects: () => cluster.ofKind('Middleware', 'TLSOption'),
    loginSecret: (namespace, name) => cluster.find<Secret>('Secret', `${namespace}/${name}`) ?? 'unknown',
  });
  const findings = new SiteFindings([...reviews.map(({ ingress }) => ingress), ...routes]);
  for (const review of reviews) addReviewFindings(findings, review.ingress, review, undefined);
  for (const route of routes)
    for (const why of closedRulesOf(route)) findings.add(route, 'down', `${why}; its requests get 500`);
  return findings.verdicts();
}

function notesOf({ proposed, losses, unknowns, changes, nodeSettings }: OldController): string[] {
  const isWaiting = proposed.metadata.annotations?.[CLASS_ADDRESSES_ANNOTATION] === ADDRESS_PLACEHOLDER;
  return [
    ...(isWaiting
      ? [`it seems to be private: fill in ${CLASS_ADDRESSES_ANNOTATION}; until then its sites answer 503`]
      : []),
    ...losses,
    ...nodeSettings.map(({ key, source }) => `${source}: the nodes need the setting ingress.${key}`),
    ...unknowns.map((text) => `unknown: ${text}`),
    ...changes,
  ];
}

function nodeSettingsOf(controllers: readonly OldController[]): MigrationReport['nodeSettings'] {
  const settings: MigrationReport['nodeSettings'] = {};
  for (const { key, value } of controllers.flatMap(({ nodeSettings }) => nodeSettings))
    if (Array.isArray(value)) settings[key] = [...new Set([...[settings[key] ?? []].flat(), ...value])];
    else if (value !== undefined) settings[key] ??= value;
  return settings;
}

/**
 * The classes come last. Until they exist, nothing serves the Ingresses and Gateways that charts may have created before, so none is
 * served for a moment without its annotations. Ingresses are sorted as the proxy sorts those of one age.
 */
function objectsToApply({ cluster, classes, moved, ingresses, secrets }: NewCluster): KubeObject[] {
  const byKey = (objects: Iterable<KubeObject>): KubeObject[] =>
    [...objects].toSorted((a, b) => (exportedKeyOf(a) < exportedKeyOf(b) ? -1 : 1));
  const namespaced = [
    ...secrets,
    ...byKey(ingresses.values()),
    ...cluster.ofKind('ReferenceGrant', 'ListenerSet', 'BackendTLSPolicy').map(withoutClusterState),
    ...byKey(moved.routes),
    ...byKey(moved.gateways.map(({ now }) => now)),
  ];
  const namespaces = [...new Set(namespaced.map(({ metadata }) => metadata?.namespace ?? 'default'))].map((name) => {
    const labels = cluster.ofKind('Namespace').find(({ metadata }) => metadata?.name === name)?.metadata?.labels;
    return { apiVersion: 'v1', kind: 'Namespace', metadata: { name, ...(labels && { labels }) } };
  });
  return [...namespaces, ...namespaced, ...classes.map(withoutClusterState), ...moved.classes];
}
