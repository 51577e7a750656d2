/** The controller instances of one run. Each instance is a program behind its own API proxy. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { KubeObject } from '#src/api/object.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import type { ControllerSpec } from '#src/lab/controllers/experiment.ts';
import type { ControllerInstance, ControllerRequestGate, TestbedClock } from '#src/lab/controllers/stage.ts';
import { ControllerCommandProcess } from './command.ts';
import { CONTROLLER_INSTANCE_LABEL, ControllerUnderTestPod } from './deployment-pod.ts';
import type { ControllerProgram } from './program.ts';
import { LabApiProxy } from './proxy.ts';
import type { LabClusterConnection } from './reusable-cluster.ts';
import type { LoadCompensatedClock } from './stage-time.ts';

const LOOPBACK = '127.0.0.1';
const POLL_MS = 20;
/** The time limit for starting an instance. The first start may have to pull an image or compile code. */
const START_MS_MAX = 180_000;
const EXITS_MAX = 2;

export interface LabProxyCertificate {
  authorityPem: string;
  cert: string;
  key: string;
}

export async function createLabProxyCertificate(nodeAddress: string): Promise<LabProxyCertificate> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'kontiki-lab', validityDays: 30 });
  const { publicKeyPem, privateKeyPem: key } = await crypto.generateKeyPair();
  const cert = await crypto.issueCertificate(authority, {
    publicKeyPem,
    commonName: 'kontiki-lab-proxy',
    validityDays: 30,
    ipAddresses: [...new Set([LOOPBACK, nodeAddress])],
    usages: ['server'],
  });
  return { authorityPem: authority.certificatePem, cert, key };
}

export interface ControllerInstancesSetup {
  controller: ControllerSpec;
  /** The manifests of the experiment's `setup`. */
  manifests: readonly KubeObject[];
  cluster: LabClusterConnection;
  certificate: LabProxyCertificate;
  time: TestbedClock;
  /** The clock behind `time`, which must know the instances' processes and requests. */
  clock: Pick<LoadCompensatedClock, 'pids' | 'awaitResponse'>;
  /** The cluster's directory, where the kubeconfigs are written. */
  data: string;
  log: string;
}

/**
 * The number of instances started so far. It keeps Pod names unique, because the container of a killed Pod takes a
 * moment to exit.
 */
let count = 0;

export class ControllerInstances {
  readonly #setup: ControllerInstancesSetup;
  readonly #running = new Set<ControllerInstance>();
  #isOver = false;

  constructor(setup: ControllerInstancesSetup) {
    this.#setup = setup;
  }

  /** Starts a controller instance. @throws LAB_CONTROLLER if the instance sends no request. */
  async start(gate: ControllerRequestGate): Promise<ControllerInstance> {
    const { controller, cluster, certificate, time, clock } = this.#setup;
    const token = randomUUID();
    const proxy = new LabApiProxy({
      gate: withoutOwnPods(gate),
      clock,
      tls: certificate,
      ...(controller.type === 'run'
        ? { host: LOOPBACK, upstream: cluster.admin, token }
        : { host: cluster.nodeAddress, upstream: cluster.anonymous }),
    });
    const port = await proxy.listen();
    if (this.#isOver) {
      proxy.close();
      throw new KontikiError('LAB_CONTROLLER', 'the run is over', 'never');
    }
    const program = this.#programOf({ port, token });
    const started = program.start();
    // Delete the instance's Leases. They would take 15 seconds to expire, and every run would have to wait for that.
    const loseLeadership = async (): Promise<void> => {
      const paths = [...proxy.leases];
      proxy.leases.clear();
      for (const path of paths) await cluster.admin.send('DELETE', path);
    };
    let killed: Promise<void> | undefined;
    const kill = async (): Promise<void> => {
      proxy.close();
      await started.catch(() => undefined); // The caller of `start` gets this error.
      await program.kill();
      await loseLeadership();
    };
    const instance = { loseLeadership, kill: () => (killed ??= kill()) };
    this.#running.add(instance);
    await started;
    for (const endMs = time.nowMs() + START_MS_MAX; !proxy.hasBegun; await time.sleep(POLL_MS)) {
      if (program.exits < EXITS_MAX && time.nowMs() < endMs) continue;
      const what = program.exits < EXITS_MAX ? `ran for ${START_MS_MAX / 1000} s` : `exited ${EXITS_MAX} times`;
      const where = controller.type === 'run' ? 'the kubeconfig in $KUBECONFIG' : 'its in-cluster configuration';
      const message = `the controller ${what} without a request for an object; it has to use ${where}. Its last output:`;
      throw new KontikiError('LAB_CONTROLLER', `${message}\n${await program.lastWords()}`, 'never');
    }
    return instance;
  }

  /** Kills all instances, including those that are still starting. */
  async end(): Promise<void> {
    this.#isOver = true;
    // A request that fails here means that the cluster is gone, which the next run reports.
    await Promise.allSettled([...this.#running].map((instance) => instance.kill()));
  }

  #programOf({ port, token }: { port: number; token: string }): ControllerProgram {
    const { controller, manifests, cluster, certificate, clock, data, log } = this.#setup;
    const { authorityPem } = certificate;
    const number = (count += 1);
    if (controller.type === 'run') {
      const access = { server: `https://${LOOPBACK}:${port}`, authorityPem, token };
      return new ControllerCommandProcess({
        controller,
        access,
        kubeconfig: join(data, `.kubeconfig-${number}`),
        log,
        pids: clock.pids,
      });
    }
    if (controller.type !== 'deployment') throw new Error(`a controller of the type ${controller.type} is no process`);
    const deployment = manifests.find(
      ({ kind, metadata: { name, namespace = 'default' } = {} }) =>
        kind === 'Deployment' && name === controller.name && namespace === controller.namespace,
    )!;
    const access = { host: cluster.nodeAddress, port, authorityPem };
    return new ControllerUnderTestPod({
      controller,
      deployment,
      access,
      number,
      log,
      admin: cluster.admin,
      objects: cluster.all.objects,
    });
  }
}

export const isControllerInstancePod = ({ metadata }: KubeObject): boolean =>
  metadata?.labels?.[CONTROLLER_INSTANCE_LABEL] !== undefined;

/**
 * Wraps the request gate, which injects faults, so that it injects none at watch events of the controller instances'
 * own Pods.
 */
function withoutOwnPods(gate: ControllerRequestGate): ControllerRequestGate {
  return {
    write: (request) => gate.write(request),
    read: () => gate.read(),
    listAt: (resource) => gate.listAt(resource),
    event: (resource, change) =>
      gate.event(resource, change && isControllerInstancePod(change.object) ? undefined : change),
  };
}
