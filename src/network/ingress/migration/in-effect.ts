/**
 * Says which objects an old controller really read. A cluster keeps objects that have no effect, such as those of an API group that an
 * upgrade has dropped. Translating one would bring it to life, and its path may lead around the login of a living one. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { DEFAULT_CLASS_ANNOTATION, INGRESS_CONTROLLER_NAME, ingressClassNameOf } from '../classes.ts';
import type { ControllerWorkload } from './controller-workload.ts';
import { ClusterExport, type ExportedObject, exportedTitleOf } from './export.ts';
import { readTraefikSettings, type TraefikRelease, type TraefikSettings } from './traefik-settings.ts';

const CURRENT_API = 'traefik.io/v1alpha1';
const FORMER_API = 'traefik.containo.us/v1alpha1';
const TRAEFIK_KINDS = ['IngressRoute', 'Middleware', 'TLSOption', 'TLSStore'];

/** Of two objects with one name, that of the earlier API in the list counts. */
const APIS_OF_RELEASE: Readonly<Record<TraefikRelease, readonly string[]>> = {
  '3': [CURRENT_API],
  '2.10 or 2.11': [CURRENT_API, FORMER_API],
  '2.9 or older': [FORMER_API],
};

export interface IgnoredSite {
  site: ExportedObject;
  why: string;
  /** It is for another controller, which the export does not have. */
  isOfOtherClass?: true;
}

export interface ObjectsInEffect {
  /** The cluster without those objects of Traefik's kinds that the controller ignored. */
  cluster: ClusterExport;
  sites: readonly ExportedObject[];
  ignored: IgnoredSite[];
  unknowns: string[];
}

/** `sites` are those of the class that `workload` served, and `workloads` all controllers of the cluster. */
export function findObjectsInEffect({
  cluster,
  sites,
  workload,
  workloads,
}: {
  cluster: ClusterExport;
  sites: readonly ExportedObject[];
  workload: ControllerWorkload | undefined;
  workloads: readonly ControllerWorkload[];
}): ObjectsInEffect {
  // Without its workload, all sites of a class are unknown anyway.
  if (workload === undefined) return { cluster, sites, ignored: [], unknowns: [] };
  const whyIgnored = createIgnoringTest(workload, cluster);
  const others = workloads.filter((one) => one !== workload).map((one) => createIgnoringTest(one, cluster));
  const unknowns = workload.isScaledToZero
    ? [`whether its sites are still wanted: ${workload.title} has 0 replicas`]
    : [];
  const ignored = sites.flatMap((site) => {
    const reason = whyIgnored(site);
    if (reason === undefined) return [];
    if (others.some((test) => test(site) === undefined))
      unknowns.push(`which controller served ${exportedTitleOf(site)}: give it the class of that controller`);
    return { ...reason, site, why: `${workload.title} ${reason.why}` };
  });
  const ofTraefik = workload.kind === 'traefik' ? cluster.ofKind(...TRAEFIK_KINDS) : [];
  if (
    ofTraefik.some(({ apiVersion }) => apiVersion === FORMER_API) &&
    readTraefikSettings(workload).release === undefined
  )
    unknowns.push(
      `whether ${workload.title} read the objects of ${FORMER_API}, which are left out: give its image a tag with the version, or delete them`,
    );
  const dead = new Set([
    ...ofTraefik.filter((one) => whyIgnored(one) !== undefined),
    ...ignored.map(({ site }) => site),
  ]);
  return {
    cluster: new ClusterExport(cluster.all.filter((one) => !dead.has(one))),
    sites: sites.filter((one) => !dead.has(one)),
    ignored,
    unknowns,
  };
}

type IgnoringReason = Omit<IgnoredSite, 'site'>;

function createIgnoringTest(
  workload: ControllerWorkload,
  cluster: ClusterExport,
): (object: KubeObject) => IgnoringReason | undefined {
  if (workload.kind === 'nginx') return (object) => whyNginxIgnores(object, workload, cluster);
  const settings = readTraefikSettings(workload);
  return (object) => whyTraefikIgnores(object, settings, cluster);
}

/** An Ingress gets the default class only when it is created, so one that is stored without a class has none. */
function classOf(
  object: KubeObject,
  cluster: ClusterExport,
): { name: string | undefined; ofClass: IngressClass | undefined } {
  const ingress = object as Ingress;
  const name = ingressClassNameOf(ingress);
  const classes = object.kind === 'Ingress' ? cluster.ofKind<IngressClass>('IngressClass') : [];
  // An old class may be given together with the one that takes its place.
  const ofClass = classes
    .filter(({ spec }) => spec?.controller !== INGRESS_CONTROLLER_NAME)
    .find(({ metadata }) =>
      name === undefined
        ? ingress.metadata.uid === undefined && metadata.annotations?.[DEFAULT_CLASS_ANNOTATION] === 'true'
        : metadata.name === ingress.spec?.ingressClassName,
    );
  return { name: name ?? ofClass?.metadata.name, ofClass };
}

const ofOtherClass = (name: string | undefined): IgnoringReason => ({
  why: `does not serve objects ${name === undefined ? 'without a class' : `that name the class ${name} in this way`}`,
  isOfOtherClass: true,
});

function whyNginxIgnores(
  object: KubeObject,
  { flags }: ControllerWorkload,
  cluster: ClusterExport,
): IgnoringReason | undefined {
  if (object.kind !== 'Ingress') return { why: 'reads only Ingresses' };
  const { name, ofClass } = classOf(object, cluster);
  if (name === undefined) return flags.get('watch-ingress-without-class') === 'true' ? undefined : ofOtherClass(name);
  const isOwn =
    name === (flags.get('ingress-class') ?? 'nginx') ||
    ofClass?.spec?.controller === (flags.get('controller-class') ?? 'k8s.io/ingress-nginx');
  return isOwn ? undefined : ofOtherClass(name);
}

function whyTraefikIgnores(
  object: KubeObject,
  settings: TraefikSettings,
  cluster: ClusterExport,
): IgnoringReason | undefined {
  const { kind = '', apiVersion = CURRENT_API } = object;
  const provider = kind === 'Ingress' ? 'kubernetesingress' : 'kubernetescrd';
  if (kind !== 'Ingress') {
    const { release = '3' } = settings;
    const apis = APIS_OF_RELEASE[release];
    if (!apis.includes(apiVersion)) return { why: `does not read ${apiVersion}, as Traefik ${release}` };
    const isTwin = (one: KubeObject): boolean =>
      one.apiVersion === apis[0] && exportedTitleOf(one) === exportedTitleOf(object);
    if (apiVersion !== apis[0] && cluster.ofKind(kind).some(isTwin)) return { why: `prefers the object of ${apis[0]}` };
  }
  // Settings that were not read make all sites unknown.
  if (!settings.isRead) return undefined;
  if (!settings.isOn(`providers.${provider}`)) return { why: `runs without --providers.${provider}` };
  if (kind !== 'Ingress' && kind !== 'IngressRoute') return undefined;
  const only = settings.flag(`providers.${provider}.ingressclass`) || undefined;
  const { name, ofClass } = classOf(object, cluster);
  if (ofClass !== undefined && ofClass.spec?.controller !== 'traefik.io/ingress-controller') return ofOtherClass(name);
  const isOwn = only === undefined ? ofClass !== undefined || (name || 'traefik') === 'traefik' : name === only;
  return isOwn ? undefined : ofOtherClass(name);
}
