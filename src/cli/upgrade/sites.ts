/** Finds the sites that the release of an upgrade would close. Only that release knows its rules, so its program is asked. */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { loginSecretKeysOf, NGINX_ANNOTATION_PREFIX } from '#src/network/ingress/annotations.ts';
import { INGRESS_CONTROLLER_NAME } from '#src/network/ingress/classes.ts';
import { GATEWAY_API_GROUP, GATEWAY_CONTROLLER_NAME } from '#src/network/ingress/gateway/objects.ts';
import type { SiteVerdict } from '#src/network/ingress/migration/findings.ts';
import { checkMigration, type MigrationReport } from '#src/network/ingress/migration/old-cluster.ts';
import { TRAEFIK_RESOURCES } from '#src/network/ingress/migration/traefik.ts';
import { formatPathList } from '#src/network/ingress/migration/write-warnings.ts';
import { type ReleaseFile, runReleaseCommand } from './release-file.ts';

const LISTS: readonly (readonly [apiVersion: string, resource: string, kind: string])[] = [
  ['networking.k8s.io/v1', 'ingresses', 'Ingress'],
  ['networking.k8s.io/v1', 'ingressclasses', 'IngressClass'],
  [`${GATEWAY_API_GROUP}/v1`, 'httproutes', 'HTTPRoute'],
  [`${GATEWAY_API_GROUP}/v1`, 'grpcroutes', 'GRPCRoute'],
  ...TRAEFIK_RESOURCES.map(
    ({ group, version, resource }) =>
      [`${group}/${version}`, resource, resource === 'middlewares' ? 'Middleware' : 'TLSOption'] as const,
  ),
];

/** Reads what decides whether a site is served. `get` returns undefined for a path that does not exist. */
export async function fetchSiteObjects(get: (path: string) => Promise<unknown>): Promise<KubeObject[]> {
  const objects: KubeObject[] = [];
  for (const [apiVersion, resource, kind] of LISTS) {
    const { items = [] } = ((await get(`/apis/${apiVersion}/${resource}`)) ?? {}) as { items?: KubeObject[] };
    for (const item of items) if (!isLeftToOthers(item)) objects.push({ ...item, apiVersion, kind });
  }
  const classes = objects.filter(({ kind }) => kind === 'IngressClass') as IngressClass[];
  const keys = objects.flatMap((one) => (one.kind === 'Ingress' ? loginSecretKeysOf(one as Ingress, classes) : []));
  for (const key of new Set(keys)) {
    const [namespace = '', name = ''] = key.split('/');
    const { data = {} } = ((await get(`/api/v1/namespaces/${namespace}/secrets/${name}`)) ?? {}) as Partial<Secret>;
    // No verdict depends on a private key.
    const kept = Object.fromEntries(Object.entries(data).filter(([field]) => !field.endsWith('.key')));
    const secret: Secret = { apiVersion: 'v1', kind: 'Secret', metadata: { namespace, name }, data: kept };
    objects.push(secret);
  }
  return objects;
}

/** Whether only other controllers have reported on a route. */
function isLeftToOthers(route: KubeObject & { status?: { parents?: { controllerName: string }[] } }): boolean {
  const { parents = [] } = route.status ?? {};
  return parents.length > 0 && parents.every(({ controllerName }) => controllerName !== GATEWAY_CONTROLLER_NAME);
}

/**
 * Returns a line for each site that `release` would close, or this program if there is none. If the nodes run this program
 * (`isRunning`), what it closes already is left out.
 */
export async function findSitesAtRisk(
  objects: readonly KubeObject[],
  {
    version,
    release,
    isRunning,
  }: { version: string; release: Pick<ReleaseFile, 'path' | 'form'> | undefined; isRunning: boolean },
): Promise<string[]> {
  const own = checkMigration(objects, { keepsClasses: true }).sites;
  if (own.length === 0) return [];
  let sites = own;
  if (release !== undefined) {
    const command = ['migrate', 'check', '--keep-classes', '--json', '-'];
    const { stdout, stderr } = await runReleaseCommand(release, command, JSON.stringify({ items: objects }));
    if (stderr.includes(UNKNOWN_COMMAND)) return protectionsUnknownTo(version, objects);
    try {
      sites = [...(JSON.parse(stdout) as MigrationReport).sites];
    } catch (error) {
      return [
        `unknown: which sites ${version} would close; its check failed: ${stderr.trim().split('\n')[0] || errorMessageOf(error)}`,
      ];
    }
  }
  const closings = (site: SiteVerdict): string[] =>
    site.verdict === 'closed'
      ? (site.closedPaths.length > 0 ? site.closedPaths : site.reasons).map((part) => `${titleOf(site)} ${part}`)
      : [];
  const known = new Set(isRunning ? own.flatMap(closings) : []);
  return sites
    .filter((site) => closings(site).some((one) => !known.has(one)))
    .map(
      (site) =>
        `${version} would close ${titleOf(site)}${site.closedPaths.length > 0 ? ` at ${formatPathList(site.closedPaths)}` : ''}: ${site.reasons.join('; ')}`,
    );
}

const titleOf = ({ kind, namespace, name }: SiteVerdict): string => `${kind} ${namespace}/${name}`;

/** What 0.5.0 and earlier releases print, whose words can no longer change. */
const UNKNOWN_COMMAND = "unknown command 'migrate'";

/** Those releases would serve some sites without their protection. */
function protectionsUnknownTo(version: string, objects: readonly KubeObject[]): string[] {
  return objects.flatMap((object) => {
    const {
      kind,
      metadata: { namespace, name, annotations = {} } = {},
      spec,
      data,
    } = object as KubeObject & { spec?: { controller?: string }; data?: object };
    const hasSettings = Object.keys(annotations).some(
      (key) => key.startsWith(NGINX_ANNOTATION_PREFIX) || key.startsWith('kontiki/listen'),
    );
    if (spec?.controller === INGRESS_CONTROLLER_NAME && hasSettings)
      return `${version} ignores the annotations of IngressClass ${name}; give its Ingresses their own, and remove these`;
    if (kind === 'Secret' && data !== undefined && 'ca.crl' in data)
      return `${version} ignores ca.crl in Secret ${namespace}/${name}, and would admit revoked certificates`;
    const hasLogin = kind === 'HTTPRoute' && JSON.stringify(spec).includes('"type":"ExternalAuth"');
    return hasLogin
      ? `${version} skips the filter ExternalAuth, and would serve HTTPRoute ${namespace}/${name} without a login`
      : [];
  });
}
