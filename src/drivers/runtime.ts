/**
 * Chooses the runtime of a node: Docker if an engine answers, else plain processes of this host. The choice is kept with the
 * node's data, since its containers are.
 * The engine is the one that `docker` would use (docker/engine-address.ts).
 */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ImageVerification } from '#src/base/ports/runtime.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { HostPortRules } from './dataplane/host-port-rules.ts';
import type { ContainerEngine } from './engines/pod-files.ts';
import { createProcessRuntime } from './process/process.ts';

export interface RuntimeChoice {
  /** `auto`: what the node has run with before; at first docker when its engine answers within three seconds, else process. */
  wanted: 'auto' | 'docker' | 'containerd' | 'process';
  node: string;
  /** The node's data directory; the driver keeps its files in `runtime` below it. */
  directory: string;
  /** The data plane can connect network namespaces (root); otherwise the engine gives addresses. */
  routed: boolean;
  /** The rules of that data plane for host ports. */
  hostPorts?: HostPortRules | undefined;
  imageVerification?: ImageVerification | undefined;
  clock: Clock;
  log: Log;
}

const ENGINE_ANSWER_MS = 3000;

const PROCESS_LIMITS = [
  'the process runtime runs programs of this host: images are not unpacked, and CPU and memory limits, mounts and capabilities are not enforced',
];

type Kind = 'docker' | 'containerd' | 'process';

/** The file with the choice, below the data directory. */
const KEPT = 'runtime/chosen';

/**
 * The runtime with which this node has run before, since its containers are there. In directories of versions that did not note
 * it, the files tell.
 */
function keptKind(directory: string): Kind | undefined {
  const at = (path: string): string => join(directory, path);
  if (existsSync(at(KEPT))) {
    const kept = readFileSync(at(KEPT), 'utf8').trim();
    return kept === 'docker' || kept === 'containerd' || kept === 'process' ? kept : undefined;
  }
  const holds = (path: string): boolean => existsSync(at(path)) && readdirSync(at(path)).length > 0;
  if (holds('runtime/docker')) return 'docker';
  return holds('runtime/sandboxes') ? 'process' : undefined;
}

function keep(directory: string, kind: Kind): void {
  mkdirSync(join(directory, dirname(KEPT)), { recursive: true });
  writeFileSync(join(directory, KEPT), `${kind}\n`);
}

/** Faults: RUNTIME_UNAVAILABLE, RUNTIME_PERMISSION when Docker was asked for by name. */
export async function chooseRuntime(choice: RuntimeChoice): Promise<ContainerEngine> {
  const log = choice.log.scope('runtime');
  const kept = choice.wanted === 'auto' ? keptKind(choice.directory) : undefined;
  const runtime = await makeRuntime({ ...choice, wanted: kept ?? choice.wanted }, { log, isKept: kept !== undefined });
  keep(choice.directory, runtime.kind);
  return runtime.runtime;
}

async function makeRuntime(
  choice: RuntimeChoice,
  { log, isKept }: { log: Log; isKept: boolean },
): Promise<{ kind: Kind; runtime: ContainerEngine }> {
  if (choice.wanted === 'containerd') return { kind: 'containerd', runtime: await containerdRuntime(choice, log) };
  if (choice.wanted !== 'process') {
    try {
      return { kind: 'docker', runtime: await dockerRuntime(choice, { log, isKept }) };
    } catch (error) {
      // A mistake in the program must not look like a machine without an engine.
      if (choice.wanted === 'docker' || !isFault(error)) throw error;
      log.info('containers are processes of this host', { because: messageOf(error) });
    }
  }
  const runtime = createProcessRuntime({
    // Containers are given its paths, and have their own working directory.
    directory: resolve(choice.directory, 'runtime'),
    namespaces: choice.routed,
    limits: PROCESS_LIMITS,
    log,
    hostPorts: choice.hostPorts,
  });
  return { kind: 'process', runtime };
}

async function containerdRuntime(
  { node, directory, routed, ...rest }: RuntimeChoice,
  log: Log,
): Promise<ContainerEngine> {
  if (process.getuid?.() !== 0)
    throw new Fault('RUNTIME_PERMISSION', 'runtime: containerd needs root; use docker or process', 'never');
  const { connectCri } = await import('./cri/client.ts');
  const { createCriRuntime } = await import('./cri/cri.ts');
  const { prepareCri } = await import('./cri/prepare.ts');
  const engine = connectCri();
  const facts = await prepareCri(engine, log);
  if (facts.network === 'netns' && !routed)
    throw new Fault(
      'RUNTIME_UNSUPPORTED',
      'containerd has no network for Pods, and Kontiki cannot make one here: install ip, nft and nsenter, or a CNI plug-in',
      'never',
    );
  const { hostPorts, imageVerification } = rest;
  return createCriRuntime({ engine, node, directory: resolve(directory), log, facts, hostPorts, imageVerification });
}

async function dockerRuntime(
  { node, directory, routed, hostPorts, imageVerification }: RuntimeChoice,
  { log, isKept }: { log: Log; isKept: boolean },
): Promise<ContainerEngine> {
  // Loaded here: nodes without Docker do not pay for its client.
  const { connectEngine, createDockerRuntime, pingEngine } = await import('./docker/docker.ts');
  const docker = connectEngine();
  try {
    await pingEngine(docker, ENGINE_ANSWER_MS);
  } catch (error) {
    // The node's containers run on in the engine, so the node waits for it, and is not ready meanwhile.
    if (!isKept) throw error;
    log.warn('the containers of this node are with a Docker engine that does not answer; waiting for it', {
      because: messageOf(error),
    });
  }
  const data = resolve(directory);
  return createDockerRuntime({
    docker,
    node,
    directory: data,
    // The nodes of a local cluster are in sibling directories.
    clusterLabel: hash('sha256', dirname(data)).slice(0, 8),
    network: routed ? 'netns' : 'bridge',
    log,
    hostPorts: routed ? hostPorts : undefined,
    imageVerification,
  });
}
