/** References to the API resources that Kontiki's components read and write. */

/** Names a resource as a path of the API does. The group '' is the core group. */
export interface ResourceRef {
  readonly group: string;
  readonly version: string;
  readonly resource: string;
}

const core = (resource: string): ResourceRef => ({ group: '', version: 'v1', resource });
const apps = (resource: string): ResourceRef => ({ group: 'apps', version: 'v1', resource });

export const PODS = core('pods');
export const NODES = core('nodes');
export const SERVICES = core('services');
export const NAMESPACES = core('namespaces');
export const ENDPOINTS = core('endpoints');
export const CONFIG_MAPS = core('configmaps');
export const SECRETS = core('secrets');
export const SERVICE_ACCOUNTS = core('serviceaccounts');
export const EVENTS = core('events');
export const PERSISTENT_VOLUMES = core('persistentvolumes');
export const VOLUME_CLAIMS = core('persistentvolumeclaims');
export const VOLUME_ATTRIBUTES_CLASSES: ResourceRef = {
  group: 'storage.k8s.io',
  version: 'v1',
  resource: 'volumeattributesclasses',
};
export const STORAGE_CLASSES: ResourceRef = { group: 'storage.k8s.io', version: 'v1', resource: 'storageclasses' };
const storage = (resource: string): ResourceRef => ({ group: 'storage.k8s.io', version: 'v1', resource });
export const CSI_NODES = storage('csinodes');
export const CSI_DRIVERS = storage('csidrivers');
export const VOLUME_ATTACHMENTS = storage('volumeattachments');
export const REPLICA_SETS = apps('replicasets');
export const DEPLOYMENTS = apps('deployments');
export const STATEFUL_SETS = apps('statefulsets');
export const DAEMON_SETS = apps('daemonsets');
export const CONTROLLER_REVISIONS = apps('controllerrevisions');
export const REPLICATION_CONTROLLERS = core('replicationcontrollers');
export const DISRUPTION_BUDGETS: ResourceRef = { group: 'policy', version: 'v1', resource: 'poddisruptionbudgets' };
export const JOBS: ResourceRef = { group: 'batch', version: 'v1', resource: 'jobs' };
export const CRON_JOBS: ResourceRef = { group: 'batch', version: 'v1', resource: 'cronjobs' };
export const AUTOSCALERS: ResourceRef = {
  group: 'autoscaling',
  version: 'v2',
  resource: 'horizontalpodautoscalers',
};
export const ENDPOINT_SLICES: ResourceRef = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };
const networking = (resource: string): ResourceRef => ({ group: 'networking.k8s.io', version: 'v1', resource });
export const INGRESSES = networking('ingresses');
export const NETWORK_POLICIES = networking('networkpolicies');
export const CUSTOM_RESOURCE_DEFINITIONS: ResourceRef = {
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
};
const rbac = (resource: string): ResourceRef => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
export const CLUSTER_ROLES = rbac('clusterroles');
export const ROLES = rbac('roles');
export const ROLE_BINDINGS = rbac('rolebindings');
export const CLUSTER_ROLE_BINDINGS = rbac('clusterrolebindings');
const flowcontrol = (resource: string): ResourceRef => ({
  group: 'flowcontrol.apiserver.k8s.io',
  version: 'v1',
  resource,
});
export const FLOW_SCHEMAS = flowcontrol('flowschemas');
export const PRIORITY_LEVELS = flowcontrol('prioritylevelconfigurations');
export const API_SERVICES: ResourceRef = { group: 'apiregistration.k8s.io', version: 'v1', resource: 'apiservices' };
export const SIGNING_REQUESTS: ResourceRef = {
  group: 'certificates.k8s.io',
  version: 'v1',
  resource: 'certificatesigningrequests',
};
export const CLUSTER_TRUST_BUNDLES: ResourceRef = { ...SIGNING_REQUESTS, resource: 'clustertrustbundles' };
export const STORAGE_VERSION_MIGRATIONS: ResourceRef = {
  group: 'storagemigration.k8s.io',
  version: 'v1',
  resource: 'storageversionmigrations',
};
const devices = (resource: string): ResourceRef => ({ group: 'resource.k8s.io', version: 'v1', resource });
export const RESOURCE_CLAIMS = devices('resourceclaims');
export const RESOURCE_CLAIM_TEMPLATES = devices('resourceclaimtemplates');
export const RESOURCE_SLICES = devices('resourceslices');
export const DEVICE_TAINT_RULES = devices('devicetaintrules');
export const LEASES: ResourceRef = { group: 'coordination.k8s.io', version: 'v1', resource: 'leases' };

export function groupQualifiedResourceName(resource: ResourceRef): string {
  return resource.group === '' ? resource.resource : `${resource.resource}.${resource.group}`;
}

/** Splits a `namespace/name` key into the two arguments of an informer's `get`. */
export function splitObjectKey(key: string): [string | undefined, string] {
  const slash = key.indexOf('/');
  return slash < 0 ? [undefined, key] : [key.slice(0, slash), key.slice(slash + 1)];
}
