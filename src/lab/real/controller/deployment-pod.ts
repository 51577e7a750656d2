/**
 * Runs a controller instance from a Deployment, as one Pod created from its template on the real node. The Pod keeps
 * its ServiceAccount, so its roles are tested too. Only the API address and CA certificate are replaced by those of its
 * proxy.
 */
import { appendFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { KubeObject } from '#src/api/object.ts';
import type { ControllerSpec } from '#src/lab/controllers/experiment.ts';
import type { LabApiConnection } from '../api-connection.ts';
import type { ControllerProgram } from './program.ts';
import { LAB_NODE_NAME } from './reusable-cluster.ts';

/** The label on the Pods of controller instances. These Pods are ignored when a run is judged. */
export const CONTROLLER_INSTANCE_LABEL = 'kontiki.io/lab-instance';
const AUTHORITY = 'kontiki.io/lab-authority';
const VOLUME = 'lab-api-access';
const ACCESS_PATH = '/var/run/secrets/kubernetes.io/serviceaccount';
const LAST_LINES = 10;

interface Container {
  name: string;
  env?: { name: string }[];
  volumeMounts?: { name: string; mountPath: string; readOnly?: boolean }[];
}

interface Template {
  metadata?: { labels?: object; annotations?: object };
  spec: { containers: Container[]; initContainers?: Container[]; volumes?: object[] };
}

interface PodStatus {
  message?: string;
  containerStatuses?: { restartCount: number; state?: { waiting?: { reason?: string; message?: string } } }[];
}

export interface ControllerPodSetup {
  controller: Extract<ControllerSpec, { type: 'deployment' }>;
  deployment: KubeObject;
  access: { host: string; port: number; authorityPem: string };
  /** A number that is unique among the instances. */
  number: number;
  admin: LabApiConnection;
  objects: ReadonlyMap<string, KubeObject>;
  /** The file to which the Pod's output is appended when the Pod exits. */
  log: string;
}

export class ControllerUnderTestPod implements ControllerProgram {
  readonly #setup: ControllerPodSetup;
  readonly #pods: string;
  readonly #name: string;
  readonly #template: Template;

  constructor(setup: ControllerPodSetup) {
    this.#setup = setup;
    this.#pods = `/api/v1/namespaces/${setup.controller.namespace}/pods`;
    this.#name = `${setup.controller.name}-${setup.number}`;
    this.#template = (setup.deployment as unknown as { spec: { template: Template } }).spec.template;
  }

  get exits(): number {
    return Math.max(0, ...(this.#status.containerStatuses ?? []).map(({ restartCount }) => restartCount));
  }

  get #status(): PodStatus {
    return (this.#setup.objects.get(`${this.#pods}/${this.#name}`) as { status?: PodStatus } | undefined)?.status ?? {};
  }

  /** Creates the Pod. @throws LAB_CLUSTER if the API server rejects it. */
  async start(): Promise<void> {
    const { controller, access, number, admin } = this.#setup;
    const { metadata, spec } = this.#template;
    const env = { ...controller.env, KUBERNETES_SERVICE_HOST: access.host, KUBERNETES_SERVICE_PORT: `${access.port}` };
    const redirected = (container: Container): Container => ({
      ...container,
      env: [
        ...(container.env ?? []).filter(({ name }) => !(name in env)),
        ...Object.entries(env).map(([name, value]) => ({ name, value })),
      ],
      volumeMounts: [
        ...(container.volumeMounts ?? []).filter(({ mountPath }) => mountPath !== ACCESS_PATH),
        ...[{ name: VOLUME, mountPath: ACCESS_PATH, readOnly: true }],
      ],
    });
    const items = [
      { path: 'ca.crt', fieldRef: { fieldPath: `metadata.annotations['${AUTHORITY}']` } },
      { path: 'namespace', fieldRef: { fieldPath: 'metadata.namespace' } },
    ];
    const sources = [{ serviceAccountToken: { path: 'token' } }, { downwardAPI: { items } }];
    await admin.require('POST', this.#pods, {
      metadata: {
        name: this.#name,
        labels: { ...metadata?.labels, [CONTROLLER_INSTANCE_LABEL]: `${number}` },
        annotations: { ...metadata?.annotations, [AUTHORITY]: access.authorityPem },
      },
      spec: {
        ...spec,
        nodeName: LAB_NODE_NAME,
        containers: spec.containers.map(redirected),
        initContainers: spec.initContainers?.map(redirected),
        volumes: [...(spec.volumes ?? []), { name: VOLUME, projected: { sources } }],
      },
    });
  }

  async lastWords(): Promise<string> {
    const { message, containerStatuses = [] } = this.#status;
    const waiting = containerStatuses.map(({ state }) => Object.values(state?.waiting ?? {}).join(': '));
    const lines = (await this.#output()).trimEnd().split('\n').slice(-LAST_LINES);
    return [message, ...waiting, ...lines].filter(Boolean).join('\n');
  }

  async kill(): Promise<void> {
    appendFileSync(this.#setup.log, `--- Pod ${this.#name}\n${await this.#output()}`);
    await this.#setup.admin.send('DELETE', `${this.#pods}/${this.#name}`, { gracePeriodSeconds: 0 });
  }

  async #output(): Promise<string> {
    const outputs = this.#template.spec.containers.map(async ({ name }) => {
      const path = `${this.#pods}/${this.#name}/log?container=${name}&tailLines=10000`;
      const answer = await this.#setup.admin.open({ method: 'GET', path });
      const said = await text(answer);
      return answer.statusCode === 200 ? said : '';
    });
    return (await Promise.all(outputs)).join('');
  }
}
