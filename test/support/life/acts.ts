/**
 * Everyday activities of a cluster, for real and simulated nodes. Each activity (`Act`) creates objects with the name
 * that it is given, uses them, and returns once they are deleted again.
 */
import type { KubeObject } from '#src/api/object.ts';

export interface LifeApi {
  send(method: string, path: string, body?: unknown): Promise<{ status: number; body: unknown }>;
  pause(ms: number): Promise<void>;
}

/** The prefix of every name that an activity uses, so that leftovers can be found. */
export const MARK = 'zq';
export const nameOf = (life: number, serial: number): string => `${MARK}${life}x${serial}`;

const POLL_MS = 500;
const POLLS_MAX = 600;
const RBAC = 'rbac.authorization.k8s.io/v1';
const ADMISSION = 'admissionregistration.k8s.io/v1';
const NETWORKING = 'networking.k8s.io/v1';
const FLOW_CONTROL = 'flowcontrol.apiserver.k8s.io/v1';

type Seen = KubeObject & { status?: Record<string, unknown> };

/** Creates objects in the namespace of one activity, and deletes them all at its end. */
export class Act {
  readonly name: string;
  readonly #api: LifeApi;
  readonly #clusterWide: string[] = [];

  constructor(api: LifeApi, name: string) {
    this.#api = api;
    this.name = name;
  }

  async play(steps: (act: Act) => Promise<void>): Promise<void> {
    await this.createClusterWide('v1', 'Namespace');
    await this.until(`/api/v1/namespaces/${this.name}/serviceaccounts/default`, (account) => account !== undefined);
    await steps(this);
    for (const path of this.#clusterWide.toReversed()) await this.call('DELETE', path);
    for (const path of this.#clusterWide) await this.until(path, (found) => found === undefined);
  }

  /** Sends a request, retrying while the cluster has no leader. The first attempt may have succeeded. */
  async call<T = Seen>(method: string, path: string, body?: unknown): Promise<T> {
    for (let attempt = 0; ; attempt += 1) {
      const answer = await this.#api.send(method, path, body);
      const isRepeated = attempt > 0 && answer.status === (method === 'DELETE' ? 404 : 409);
      if ((answer.status >= 200 && answer.status < 300) || isRepeated) return answer.body as T;
      if (![0, 429, 503, 504].includes(answer.status) || attempt === POLLS_MAX)
        throw new Error(`${method} ${path}: ${answer.status} ${JSON.stringify(answer.body)}`);
      await this.#api.pause(POLL_MS);
    }
  }

  /** Creates an object, and returns its API path. */
  async create(apiVersion: string, kind: string, fields: object = {}): Promise<string> {
    return await this.#create(`${groupPath(apiVersion)}/namespaces/${this.name}`, { apiVersion, kind, ...fields });
  }

  async createClusterWide(apiVersion: string, kind: string, fields: object = {}): Promise<string> {
    const path = await this.#create(groupPath(apiVersion), { apiVersion, kind, ...fields });
    this.#clusterWide.push(path);
    return path;
  }

  async #create(base: string, object: KubeObject & { kind: string }): Promise<string> {
    const plural = `${object.kind.toLowerCase().replace(/y$/, 'ie').replace(/ss$/, 'sse')}s`;
    const metadata = { name: this.name, ...object.metadata };
    await this.call('POST', `${base}/${plural}`, { ...object, metadata });
    return `${base}/${plural}/${metadata.name}`;
  }

  /** Polls an object until `holds` is true. `holds` gets undefined for an object that does not exist. */
  async until<T = Seen>(path: string, holds: (object: T | undefined) => boolean): Promise<T> {
    let last: unknown;
    for (let poll = 0; poll < POLLS_MAX; poll += 1) {
      const { status, body } = await this.#api.send('GET', path);
      if ((status === 200 || status === 404) && holds(status === 200 ? (body as T) : undefined)) return body as T;
      last = (body as Seen | undefined)?.status ?? body;
      await this.#api.pause(POLL_MS);
    }
    throw new Error(`${path} never fulfilled ${String(holds)}: ${JSON.stringify(last)}`);
  }

  /** Sends a request that is expected to be rejected. */
  async attempt(method: string, path: string, body?: unknown): Promise<void> {
    await this.#api.send(method, path, body);
  }
}

const groupPath = (apiVersion: string): string => (apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`);

function podTemplate(name: string, node: string, container: object, spec: object = {}) {
  const containers = [{ name, image: 'kontiki/demo', ...container }];
  const nodeSelector = { 'kubernetes.io/hostname': node };
  return {
    metadata: { labels: { app: name } },
    spec: { terminationGracePeriodSeconds: 1, nodeSelector, containers, ...spec },
  };
}

/** Runs a Job with each kind of volume that needs no claim. */
export async function runJob(act: Act, node: string): Promise<void> {
  const { name } = act;
  await act.create('v1', 'Secret', { stringData: { [name]: name } });
  await act.create('v1', 'ConfigMap', { data: { [name]: name } });
  const volumes = [
    { name: 'secret', secret: { secretName: name } },
    { name: 'map', configMap: { name } },
    { name: 'empty', emptyDir: {} },
    { name: 'memory', emptyDir: { medium: 'Memory' } },
    { name: 'host', hostPath: { path: '/usr' } },
    { name: 'downward', downwardAPI: { items: [{ path: 'name', fieldRef: { fieldPath: 'metadata.name' } }] } },
    { name: 'projected', projected: { sources: [{ serviceAccountToken: { path: 'token', audience: name } }] } },
  ];
  const volumeMounts = volumes.map((volume) => ({ name: volume.name, mountPath: `/${volume.name}`, readOnly: true }));
  const container = { command: ['sh', '-c', `echo ${name}; exit 0`], volumeMounts };
  const template = podTemplate(name, node, container, { restartPolicy: 'Never', volumes });
  await act.until(
    await act.create('batch/v1', 'Job', { spec: { template } }),
    (job) => job?.status?.['succeeded'] === 1,
  );
}

export async function useClaim(
  act: Act,
  node: string,
  claim: { storageClassName: string; accessModes: string[] },
): Promise<void> {
  const { name } = act;
  await act.create('v1', 'PersistentVolumeClaim', { spec: { ...claim, resources: { requests: { storage: '32Mi' } } } });
  const container = {
    command: ['sh', '-c', `echo ${name} >\${KONTIKI_VOLUME_DATA:-/data}/file; exit 0`],
    volumeMounts: [{ name: 'data', mountPath: '/data' }],
  };
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: name } }];
  const path = await act.create('v1', 'Pod', podTemplate(name, node, container, { restartPolicy: 'Never', volumes }));
  await act.until(path, (pod) => pod?.status?.['phase'] === 'Succeeded');
}

/** Creates a Pod that can never start, since its Secret is missing. */
export async function breakPod(act: Act, node: string): Promise<void> {
  const path = await act.create(
    'v1',
    'Pod',
    podTemplate(act.name, node, { envFrom: [{ secretRef: { name: act.name } }] }),
  );
  await act.until(path, (pod) => JSON.stringify(pod?.status).includes('CreateContainerConfigError'));
}

/** Creates a web server with probes behind a Service and an Ingress. Returns the path of its Pod. */
export async function serveSite(act: Act, node: string): Promise<string> {
  const { name } = act;
  const container = {
    stdin: true,
    ports: [{ containerPort: 8080 }],
    readinessProbe: { httpGet: { port: 8080 }, periodSeconds: 1 },
  };
  const spec = { selector: { matchLabels: { app: name } }, template: podTemplate(name, node, container) };
  const deployment = await act.create('apps/v1', 'Deployment', { spec });
  await act.create('v1', 'Service', {
    spec: { type: 'NodePort', selector: { app: name }, ports: [{ port: 80, targetPort: 8080 }] },
  });
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }];
  await act.create(NETWORKING, 'Ingress', { spec: { rules: [{ host: `${name}.example`, http: { paths } }] } });
  await act.until(deployment, (found) => found?.status?.['readyReplicas'] === 1);
  const pods = `/api/v1/namespaces/${name}/pods`;
  const { items } = await act.call<{ items: KubeObject[] }>('GET', pods);
  return `${pods}/${items[0]?.metadata?.name}`;
}

/** Creates a tenant's objects, whose Pods fit no node. */
export async function hostTenant(act: Act): Promise<void> {
  const { name } = act;
  const selector = { matchLabels: { app: name } };
  const template = podTemplate(name, name, {});
  const subjects = [{ kind: 'ServiceAccount', name, namespace: name }];
  await act.call('POST', `${await act.create('v1', 'ServiceAccount')}/token`, { spec: {} });
  await act.create(RBAC, 'RoleBinding', {
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'edit' },
    subjects,
  });
  await act.createClusterWide(FLOW_CONTROL, 'PriorityLevelConfiguration', {
    spec: { type: 'Limited', limited: { limitResponse: { type: 'Reject' } } },
  });
  await act.create('apps/v1', 'DaemonSet', { spec: { selector, template } });
  const jobTemplate = { spec: { template: { spec: { ...template.spec, restartPolicy: 'Never' } } } };
  await act.create('batch/v1', 'CronJob', { spec: { schedule: '0 0 29 2 *', jobTemplate } });
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'StatefulSet', name };
  await act.create('autoscaling/v2', 'HorizontalPodAutoscaler', { spec: { maxReplicas: 2, scaleTargetRef } });
  await act.create('policy/v1', 'PodDisruptionBudget', { spec: { minAvailable: 1, selector } });
  await act.create(NETWORKING, 'NetworkPolicy', { spec: { podSelector: selector } });
  await act.create('coordination.k8s.io/v1', 'Lease', { spec: { holderIdentity: name } });
  const set = await act.create('apps/v1', 'StatefulSet', { spec: { selector, serviceName: name, template } });
  await act.until(set, (found) => found?.status?.['replicas'] === 1);
  await act.create('v1', 'ResourceQuota', { spec: { hard: { pods: '10' } } });
}

export async function defineKind(act: Act): Promise<void> {
  const { name } = act;
  const group = `${name}.example`;
  const validations = [{ rule: `self.${name} != 'no'` }];
  const spec = {
    type: 'object',
    properties: { [name]: { type: 'string', maxLength: 50 } },
    'x-kubernetes-validations': validations,
  };
  const versions = [
    { name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object', properties: { spec } } } },
  ];
  await act.createClusterWide('apiextensions.k8s.io/v1', 'CustomResourceDefinition', {
    metadata: { name: `things.${group}` },
    spec: { group, scope: 'Namespaced', names: { kind: 'Thing', plural: 'things' }, versions },
  });
  await act.until(`/apis/${group}/v1/things`, (list) => list !== undefined);
  await act.create(`${group}/v1`, 'Thing', { spec: { [name]: name } });
  for (const path of [`/openapi/v3/apis/${group}/v1`, '/apis', '/metrics']) await act.attempt('GET', path);
}

/** Creates an admission policy and a webhook without a server, both limited to the activity's namespace. */
export async function guardNamespace(act: Act): Promise<void> {
  const { name } = act;
  const namespaceSelector = { matchLabels: { 'kubernetes.io/metadata.name': name } };
  const rules = [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['secrets'] }];
  const validations = [{ expression: `object.metadata.name != 'no-${name}'` }];
  await act.createClusterWide(ADMISSION, 'ValidatingAdmissionPolicy', {
    spec: { matchConstraints: { namespaceSelector, resourceRules: rules }, validations },
  });
  await act.createClusterWide(ADMISSION, 'ValidatingAdmissionPolicyBinding', {
    spec: { policyName: name, validationActions: ['Deny'] },
  });
  const clientConfig = { service: { namespace: name, name } };
  const webhook = {
    name: `${name}.example.com`,
    clientConfig,
    rules,
    namespaceSelector,
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
  };
  await act.createClusterWide(ADMISSION, 'ValidatingWebhookConfiguration', { webhooks: [webhook] });
  await act.attempt('POST', `/api/v1/namespaces/${name}/secrets`, { metadata: { name } });
}
