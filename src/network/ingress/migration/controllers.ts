/**
 * The ingress controllers of the old cluster: for each class, what its controller decided, its routes, and the IngressClass that keeps
 * its ways here. Pure.
 * Read next: traefik-routes.ts, nginx-routes.ts, controller-of-class.ts.
 */
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { annotationKeyOf } from '../annotations.ts';
import { CLASS_ADDRESSES_ANNOTATION, PRIVATE_NAME, PUBLIC_CLASS_ANNOTATION } from '../class/entrance.ts';
import {
  DEFAULT_CLASS_ANNOTATION,
  INGRESS_CLASS_NAME,
  INGRESS_CONTROLLER_NAME,
  ingressClassNameOf,
} from '../classes.ts';
import { PREFIX_MATCHING_ANNOTATION } from '../own-annotations.ts';
import { type ControllerAddress, visitorAddressesAmong } from './controller-addresses.ts';
import { addControllerFlags, type TranslatedControllerConfig } from './controller-config.ts';
import { instanceOf, readControllerSettings } from './controller-of-class.ts';
import { findPolicyThatLimitsVisitors } from './controller-policies.ts';
import type { ControllerWorkload } from './controller-workload.ts';
import { withDoubtfulHolesClosed } from './doubts.ts';
import { type ClusterExport, type ExportedObject, recordOf, recordsOf, textOf } from './export.ts';
import { findObjectsInEffect, type IgnoredSite } from './in-effect.ts';
import { doubtsOfSnippets } from './nginx-accepted.ts';
import { allowlistOfAddresses, protectionsAmong, routesOfNginxIngresses } from './nginx-routes.ts';
import type { OldBehavior, OldRoute } from './old-routes.ts';
import {
  ADDRESS_PLACEHOLDER,
  type Reach,
  type ReachChoices,
  type ReachEvidence,
  reachesOf,
  statedReachOf,
  unclearReachMessage,
} from './reach.ts';
import { judgeTraefikReach } from './traefik-reach.ts';
import {
  entryPointsNamedBy,
  routesOfIngressRoute,
  routesOfTraefikIngress,
  TRAEFIK_WAYS,
  whyRouteIsRefused,
} from './traefik-routes.ts';
import { readTraefikSettings } from './traefik-settings.ts';

export interface OldController extends TranslatedControllerConfig {
  kind: 'traefik' | 'nginx' | 'other';
  /** The class that takes its place. */
  proposed: IngressClass;
  /** Its Ingresses and IngressRoutes. */
  sites: readonly ExportedObject[];
  routes: readonly OldRoute[];
  /** Those of `sites` that it ignored, in whole or in part. What it ignored has no route. */
  ignored: readonly IgnoredSite[];
}

export const isOurClass = ({ spec }: IngressClass): boolean => spec?.controller === INGRESS_CONTROLLER_NAME;
const isDefaultClass = ({ metadata }: IngressClass): boolean =>
  metadata.annotations?.[DEFAULT_CLASS_ANNOTATION] === 'true';

export function readOldControllers(
  cluster: ClusterExport,
  workloads: readonly ControllerWorkload[],
  choices: ReachChoices,
): OldController[] {
  const sitesOf = sitesByClass(cluster, workloads);
  const classes = [...sitesOf.keys()];
  const kindOf = (one: IngressClass): OldController['kind'] => controllerKindOf(one, workloads);
  const workloadOf = new Map(classes.map((one) => [one, workloadOfClass(one, kindOf(one), workloads)]));
  const configs = readControllerSettings(
    classes.filter((one) => kindOf(one) === 'nginx'),
    cluster.ofKind<ConfigMap>('ConfigMap'),
    (one) => {
      const { flags, object } = workloadOf.get(one) ?? {};
      return flags?.get('configmap')?.replace('$(POD_NAMESPACE)', object?.metadata?.namespace ?? '');
    },
  );
  const reaches = reachesOf(
    classes.map((one) => reachEvidenceOf(one, workloadOf.get(one), choices)),
    choices,
  );
  return classes.map((old, i) =>
    controllerOf(old, {
      cluster,
      choices,
      kind: kindOf(old),
      sites: sitesOf.get(old) ?? [],
      workload: workloadOf.get(old),
      workloads,
      config: configs.get(old),
      reach: reaches[i] ?? 'unclear',
    }),
  );
}

/** Returns the names of a controller's addresses and entry points, which `--public` and `--private` take. */
export const reachNamesOf = (workload: ControllerWorkload): string[] =>
  [...workload.addresses, ...(workload.kind === 'traefik' ? readTraefikSettings(workload).entryPoints : [])].map(
    ({ name }) => name,
  );

const reachOfAddress = ({ name, seems }: ControllerAddress, choices: ReachChoices): Reach =>
  statedReachOf(name, choices) ?? seems;

function reachEvidenceOf(
  { metadata, spec }: IngressClass,
  workload: ControllerWorkload | undefined,
  choices: ReachChoices,
): ReachEvidence {
  const { name = '' } = metadata;
  const reaches = visitorAddressesAmong(workload?.addresses ?? []).map((one) => reachOfAddress(one, choices));
  return {
    name,
    seemsPrivate:
      spec?.controller?.includes('tailscale') === true ||
      (reaches.length > 0 && reaches.every((one) => one === 'private')),
    isDoubtful: reaches.length > 0 && !reaches.includes('public'),
    // An entry point says nothing of its class, since each Traefik of a cluster has one called `websecure`.
    hasPublicPart:
      !PRIVATE_NAME.test(name) &&
      workload?.addresses.some((one) => statedReachOf(one.name, choices) === 'public') === true,
  };
}

/**
 * Returns the classes of other controllers with their Ingresses and IngressRoutes. An Ingress whose class does not exist was served by
 * nobody, and gets no class here either. That is known only of an export that has classes, and not of the annotation that is older than
 * they are.
 */
function sitesByClass(
  cluster: ClusterExport,
  workloads: readonly ControllerWorkload[],
): Map<IngressClass, ExportedObject[]> {
  const given = cluster.ofKind<IngressClass>('IngressClass');
  const foreign = given.filter((one) => !isOurClass(one));
  const byName = new Map(foreign.map((one) => [one.metadata.name ?? '', one]));
  const sites = new Map(foreign.map((one): [IngressClass, ExportedObject[]] => [one, []]));
  const add = (name: string, site: ExportedObject): void =>
    void sites.getOrInsert(byName.getOrInsert(name, { metadata: { name } }), []).push(site);
  // Each Traefik that is not given a class serves the IngressRoutes without one. If a public one is among them, they were public.
  const rankOf = (one: IngressClass): number => {
    const isChoosy =
      readTraefikSettings(workloadOfClass(one, 'traefik', workloads)).flag('providers.kubernetescrd.ingressclass') !==
      undefined;
    return (isChoosy ? 4 : 0) + (PRIVATE_NAME.test(one.metadata.name ?? '') ? 2 : 0) + (isDefaultClass(one) ? 0 : 1);
  };
  const traefik = foreign
    .filter((one) => controllerKindOf(one, workloads) === 'traefik')
    .toSorted((a, b) => rankOf(a) - rankOf(b))[0]?.metadata.name;
  const hasTraefik = traefik !== undefined || workloads.some(({ kind }) => kind === 'traefik');
  // Traefik also serves the Ingresses without a class.
  const usual = given.find(isDefaultClass)?.metadata.name ?? (hasTraefik ? (traefik ?? 'traefik') : INGRESS_CLASS_NAME);
  for (const ingress of cluster.ofKind<Ingress>('Ingress')) {
    const name = ingressClassNameOf(ingress) ?? usual;
    const isStray =
      ingress.spec?.ingressClassName !== undefined &&
      foreign.length > 0 &&
      !given.some(({ metadata }) => metadata.name === name);
    if (!isStray) add(name, ingress);
  }
  for (const route of cluster.ofKind('IngressRoute')) {
    const named =
      textOf(recordOf(route.spec)['ingressClassName']) ?? route.metadata?.annotations?.['kubernetes.io/ingress.class'];
    // A name that neither a class nor a Traefik has makes no controller of its own.
    const isKnown =
      named !== undefined &&
      (workloads.filter(({ kind }) => kind === 'traefik').length !== 1 ||
        byName.has(named) ||
        isClassOfTraefikFlag(named, workloads));
    add(isKnown ? named : (traefik ?? 'traefik'), route);
  }
  return sites;
}

const isClassOfTraefikFlag = (className: string, workloads: readonly ControllerWorkload[]): boolean =>
  workloads.some(({ flags }) =>
    [...flags].some(([name, value]) => /^providers\..*\.ingressclass$/i.test(name) && value === className),
  );

/** The name of ingress-nginx's controller is free, so its labels and its flags count too. */
function controllerKindOf(
  { metadata, spec }: IngressClass,
  workloads: readonly ControllerWorkload[],
): OldController['kind'] {
  const controller = spec?.controller ?? metadata.name ?? '';
  if (controller.includes('traefik') || (spec === undefined && isClassOfTraefikFlag(controller, workloads)))
    return 'traefik';
  const isNginx =
    spec === undefined ||
    (controller.includes('nginx') && !controller.startsWith('nginx.org')) ||
    metadata.labels?.['app.kubernetes.io/name']?.includes('ingress-nginx') === true ||
    workloads.some(({ flags }) => flags.get('controller-class') === controller);
  return isNginx ? 'nginx' : 'other';
}

/** Returns the workload that served a class, if just one can have. */
function workloadOfClass(
  old: IngressClass,
  kind: OldController['kind'],
  workloads: readonly ControllerWorkload[],
): ControllerWorkload | undefined {
  const candidates = workloads.filter((one) => {
    if (one.kind !== kind) return false;
    if (kind === 'traefik')
      return (
        (readTraefikSettings(one).flag('providers.kubernetesingress.ingressclass') ?? old.metadata.name) ===
        old.metadata.name
      );
    return old.spec === undefined
      ? (one.flags.get('ingress-class') ?? 'nginx') === old.metadata.name
      : (one.flags.get('controller-class') ?? 'k8s.io/ingress-nginx') === old.spec.controller;
  });
  const [only, second] =
    candidates.length > 1 ? candidates.filter(({ object }) => instanceOf(object) === instanceOf(old)) : candidates;
  return second === undefined ? only : undefined;
}

interface ControllerParts extends Pick<OldController, 'kind' | 'sites'> {
  cluster: ClusterExport;
  choices: ReachChoices;
  workload: ControllerWorkload | undefined;
  workloads: readonly ControllerWorkload[];
  config: TranslatedControllerConfig | undefined;
  reach: Reach;
}

function controllerOf(old: IngressClass, parts: ControllerParts): OldController {
  const { kind, sites, workload, reach, choices } = parts;
  const { name = '' } = old.metadata;
  const inEffect = findObjectsInEffect(parts);
  const living = { ...parts, cluster: inEffect.cluster, sites: inEffect.sites };
  const {
    settings,
    routes,
    openAddresses,
    unread,
    refused = [],
  } = kind === 'traefik' ? traefikPartsOf(name, living) : nginxPartsOf(living);
  const { annotations, unknowns } = settings;
  const unsure = [...inEffect.unknowns];
  if (kind === 'other') unsure.push(`the ways and settings of the controller ${old.spec?.controller}`);
  else if (workload === undefined)
    unsure.push(
      `the flags of the controller of class ${name}: its Deployment or DaemonSet was not found, or several were`,
    );
  unknowns.push(...unsure);
  if (workload?.addresses.length === 0) unknowns.push(`who reached ${workload.title}: its Service was not found`);
  if (reach === 'unclear') unknowns.push(unclearReachMessage('class', name));
  const policy = workload && findPolicyThatLimitsVisitors(workload, parts.cluster);
  if (policy !== undefined)
    unknowns.push(
      `who reached ${workload?.title}: ${policy} may admit only some clients, so its class is written as private`,
    );
  const isPrivate = reach !== 'public' || policy !== undefined;

  const ofClass: OldBehavior[] =
    kind === 'traefik' ? [...TRAEFIK_WAYS] : protectionsAmong(annotations, 'the controller');
  const admitted = allowlistOfAddresses(openAddresses);
  if (admitted.length > 0 && ofClass.some(({ protection }) => protection === 'allowlist'))
    settings.losses.push("loadBalancerSourceRanges of the controller's Service is lost");
  else ofClass.push(...admitted);
  for (const behavior of ofClass) Object.assign(annotations, behavior.annotations);
  if (isPrivate) annotations[CLASS_ADDRESSES_ANNOTATION] = choices.privateAddresses ?? ADDRESS_PLACEHOLDER;
  else if (name !== INGRESS_CLASS_NAME) annotations[PUBLIC_CLASS_ANNOTATION] = 'true';
  if (isDefaultClass(old)) annotations[DEFAULT_CLASS_ANNOTATION] = 'true';
  const proposed: IngressClass = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'IngressClass',
    metadata: { name, ...(Object.keys(annotations).length > 0 && { annotations }) },
    spec: { controller: INGRESS_CONTROLLER_NAME },
  };
  // The class ties all its routes to the private addresses.
  const inClass = (route: OldRoute): OldRoute => ({
    ...route,
    isPrivate: route.isPrivate || isPrivate,
    behaviors: [...ofClass.map((one) => ({ ...one, isOfClass: true as const })), ...route.behaviors],
  });
  return {
    ...settings,
    kind,
    proposed,
    sites,
    routes: withDoubtfulHolesClosed(routes, [...unread, ...unsure]).map(inClass),
    ignored: [...inEffect.ignored, ...refused],
  };
}

interface SettingsAndRoutes {
  settings: TranslatedControllerConfig;
  routes: OldRoute[];
  refused?: IgnoredSite[];
  /** Those of the unknowns in `settings` that may have decided which routes it served. */
  unread: readonly string[];
  /** The addresses whose place the class takes. */
  openAddresses: readonly ControllerAddress[];
}

function nginxPartsOf({ kind, sites, config, workload, choices }: ControllerParts): SettingsAndRoutes {
  // Other controllers have no limit for uploads.
  const settings: TranslatedControllerConfig = config ?? {
    annotations: { [annotationKeyOf('proxy-body-size')]: '0' },
    losses: [],
    changes: [],
    unknowns: [],
    nodeSettings: [],
  };
  if (workload !== undefined) addControllerFlags(settings, workload);
  const ingresses = sites.filter((one) => one.kind === 'Ingress') as Ingress[];
  const awake: OldBehavior = {
    loss: 'ssl-passthrough takes effect, which the controller ignored without --enable-ssl-passthrough',
    mayLockOut: true,
  };
  const wakes = ({ ingress }: OldRoute): boolean =>
    ingress.metadata.annotations?.[annotationKeyOf('ssl-passthrough')] === 'true' &&
    workload?.flags.has('enable-ssl-passthrough') === false;
  const routes = routesOfNginxIngresses(ingresses, { isNginx: kind === 'nginx' });
  const addresses = visitorAddressesAmong(workload?.addresses ?? []);
  const open = addresses.filter((one) => reachOfAddress(one, choices) !== 'private');
  return {
    settings,
    unread: settings.unknowns.filter((text) => settings.unknownEffects?.includes(text) !== true),
    openAddresses: open.length > 0 ? open : addresses,
    routes: routes.map((route) => ({
      ...route,
      behaviors: [
        ...route.behaviors,
        ...(wakes(route) ? [awake] : []),
        ...doubtsOfSnippets(route.ingress, { configMap: settings.configMap, image: workload?.container.image }),
      ],
    })),
  };
}

function traefikPartsOf(className: string, parts: ControllerParts): SettingsAndRoutes {
  const { cluster, choices, sites, workload } = parts;
  const read = readTraefikSettings(workload);
  const { changes, unknowns, nodeSettings } = read;
  const unread = [...unknowns];
  const isStrict = read.flag('providers.kubernetesingress.strictprefixmatching') === 'true';
  const [store, rival] = cluster.ofKind('TLSStore').filter(({ metadata }) => metadata?.name === 'default');
  if (rival !== undefined) unknowns.push('the default certificate: several TLSStores are called default');
  const { defaultCertificate, ...rest } = recordOf(store?.spec);
  const secretName = textOf(recordOf(defaultCertificate)['secretName']);
  if (secretName !== undefined)
    nodeSettings.push({
      key: 'defaultCertificate',
      source: 'the TLSStore default',
      value: `${store?.metadata?.namespace}/${secretName}`,
    });
  if (Object.keys(rest).length > 0)
    unknowns.push(`which hosts get a certificate from ${Object.keys(rest).join(', ')} of the TLSStore default`);
  const refused = sites.flatMap((site) =>
    recordsOf(recordOf(site.spec)['routes']).flatMap((route, i) => {
      const why = whyRouteIsRefused(route, read);
      return why === undefined ? [] : { site, why: `Traefik refused its route ${i + 1}, since ${why}` };
    }),
  );
  if (refused.length > 0 && read.release === undefined)
    unknowns.push("whether rules in the syntax of Traefik 2 were served: give Traefik's image a tag with the version");
  // The chart calls its class `traefik`, and the entry point of the dashboard too. Only the class is meant to be public.
  const publicNames = choices.publicNames?.filter((name) => name !== 'traefik');
  const reach = judgeTraefikReach(read.entryPoints, new Set(sites.flatMap(entryPointsNamedBy)), {
    ...choices,
    publicNames,
    isClassPrivate: parts.reach === 'private',
  });
  const around = {
    cluster,
    className,
    settings: read,
    privateAddresses: choices.privateAddresses ?? ADDRESS_PLACEHOLDER,
    reach,
  };
  const routes = sites.flatMap((site) =>
    site.kind === 'Ingress' ? routesOfTraefikIngress(site as Ingress, around) : routesOfIngressRoute(site, around),
  );
  return {
    settings: {
      annotations: isStrict ? {} : { [PREFIX_MATCHING_ANNOTATION]: 'text' },
      losses: [],
      changes,
      unknowns,
      nodeSettings,
    },
    routes,
    refused,
    unread,
    openAddresses: reach.openAddresses,
  };
}
