/**
 * One node's access to the simulated container engine of its host: every call takes a while, and an engine that is down
 * refuses it.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type {
  ContainerLogOptions,
  ContainerSpec,
  ExecSession,
  OutputStream,
  Runtime,
  RuntimeContainerState,
  RuntimeEvent,
  SandboxSpec,
  SandboxState,
} from '#src/base/ports/runtime.ts';
import {
  createSimRuntimeCallHelpers,
  exitSimContainer,
  loseSimSandbox,
  nextSimRuntimeId,
  programOfSimContainer,
  appendToBoundedList,
  SIGKILL_EXIT_CODE,
  type SimContainer,
  type SimRuntimeHost,
  emitSimRuntimeEvent,
  simHostWallMs,
  usageOfSimContainer,
} from './runtime-host.ts';

const SIGTERM_EXIT = 143;
const WRITE_BYTES_MAX = 64 * 1024;

/** The engine as one node sees it. */
interface Access extends ReturnType<typeof createSimRuntimeCallHelpers> {
  host: SimRuntimeHost;
  clock: Clock;
  node: string;
}

/** Creates a node's Runtime. Its lists show only the sandboxes and containers that this node created. */
export function createSimRuntime(host: SimRuntimeHost, options: { clock: Clock; node: string }): Runtime {
  const access = { host, ...options, ...createSimRuntimeCallHelpers(host, options.clock) };
  return {
    info: () =>
      Promise.resolve({
        version: 'kontiki-sim://1',
        idScheme: 'kontiki',
        containers: 'isolated',
        network: 'netns',
        limits: [],
      }),
    ping: () => access.take(0),
    ...sandboxCalls(access),
    ...containerCalls(access),
    ...readingCalls(access),
    ...sessionCalls(access),
    ...imageCalls(access),
  };
}

function find({ host, check }: Access, id: string): SimContainer {
  check();
  const container = host.containers.get(id);
  if (!container) throw new KontikiError('RUNTIME_NOT_FOUND', `no container ${id}`, 'never');
  return container;
}

/** Removes a container; one that runs is killed first. */
function remove(host: SimRuntimeHost, { state }: SimContainer): void {
  if (state.state === 'running') host.removedRunning.push(state.podUid);
  exitSimContainer(host, state.id, SIGKILL_EXIT_CODE);
  host.containers.delete(state.id);
  appendToBoundedList(host.removed, `container ${state.podUid}/${state.name}`);
}

function sandboxCalls({
  host,
  node,
  take,
}: Access): Pick<Runtime, 'runSandbox' | 'stopSandbox' | 'removeSandbox' | 'listSandboxes'> {
  return {
    async runSandbox(spec) {
      await take(host.latency.sandbox);
      return runSandbox(host, node, spec);
    },
    async stopSandbox(id) {
      await take(1);
      if (host.sandboxes.get(id)?.state !== 'notReady') loseSimSandbox(host, id);
    },
    async removeSandbox(id) {
      await take(1);
      for (const container of [...host.containers.values()].filter((c) => c.state.sandboxId === id))
        remove(host, container);
      const sandbox = host.sandboxes.get(id);
      if (!sandbox) return;
      host.sandboxes.delete(id);
      appendToBoundedList(host.removed, `sandbox ${sandbox.podUid}`);
    },
    async listSandboxes() {
      await take(1);
      return [...host.sandboxes.values()].filter((s) => s.node === node).map((s) => ({ ...s }));
    },
  };
}

function runSandbox(host: SimRuntimeHost, node: string, spec: SandboxSpec): SandboxState {
  const id = `s${nextSimRuntimeId(host)}`;
  const sandbox = {
    id,
    node,
    podUid: spec.podUid,
    attempt: spec.attempt,
    state: 'ready' as const,
    ...(spec.hostNetwork ? {} : { netnsPath: `/sim/netns/${id}` }),
    ...(spec.podIp === undefined ? {} : { ip: spec.podIp }),
    createdAtMs: simHostWallMs(host),
    labels: spec.labels,
  };
  host.sandboxes.set(id, sandbox);
  appendToBoundedList(host.sandboxSpecs, spec);
  return { ...sandbox };
}

function containerCalls(
  access: Access,
): Pick<Runtime, 'createContainer' | 'startContainer' | 'resizeContainer' | 'signalContainer' | 'removeContainer'> {
  const { host, node, take } = access;
  return {
    async createContainer(sandboxId, spec) {
      await take(host.latency.create);
      return { id: createContainer(host, node, { sandboxId, spec }) };
    },
    async startContainer(id) {
      await take(host.latency.start);
      const container = find(access, id);
      const { startFails } = programOfSimContainer(host, container);
      if (startFails !== undefined) {
        const finishedAtMs = simHostWallMs(host);
        const failed = { state: 'exited', exitCode: 128, reason: 'StartError', message: startFails } as const;
        container.state = { ...container.state, ...failed, finishedAtMs };
        host.running.delete(id);
        throw new KontikiError('RUNTIME_START_FAILED', startFails, 'never');
      }
      if (container.state.state === 'created') begin(host, container);
    },
    async resizeContainer(id, resources) {
      await take(1);
      const container = find(access, id);
      if (container.state.state !== 'running')
        throw new KontikiError('RUNTIME_NOT_FOUND', `container ${id} is not running`, 'never');
      container.spec = { ...container.spec, resources };
    },
    async signalContainer(id, signal) {
      await take(1);
      const container = find(access, id);
      const { termMs = 10, exitCode } = programOfSimContainer(host, container);
      appendToBoundedList(host.signals, `${signal} ${container.state.name}`);
      if (signal === 'SIGKILL') exitSimContainer(host, id, SIGKILL_EXIT_CODE);
      else if (termMs !== 'never') host.world.after(termMs, () => exitSimContainer(host, id, exitCode ?? SIGTERM_EXIT));
    },
    async removeContainer(id) {
      await take(1);
      const container = host.containers.get(id);
      if (container) remove(host, container);
    },
  };
}

function createContainer(
  host: SimRuntimeHost,
  node: string,
  { sandboxId, spec }: { sandboxId: string; spec: ContainerSpec },
): string {
  const sandbox = host.sandboxes.get(sandboxId);
  if (sandbox?.state !== 'ready')
    throw new KontikiError('RUNTIME_NOT_FOUND', `no running sandbox ${sandboxId}`, 'never');
  const { podUid } = sandbox;
  // A real engine with container names refuses a second container for the same attempt.
  for (const { state } of host.containers.values())
    if (
      state.podUid === podUid &&
      state.name === spec.name &&
      state.attempt === spec.attempt &&
      state.sandboxId === sandboxId
    )
      throw new KontikiError('RUNTIME_CONFLICT', `container ${spec.name} attempt ${spec.attempt} exists`, 'never');
  const id = nextSimRuntimeId(host);
  const state: RuntimeContainerState = {
    id,
    sandboxId,
    podUid,
    name: spec.name,
    attempt: spec.attempt,
    state: 'created',
    image: spec.image,
    imageId: `sim:${spec.image}`,
    createdAtMs: simHostWallMs(host),
    labels: spec.labels,
  };
  const stopSignal = spec.stopSignal ?? host.programs.get(spec.image)?.stopSignal;
  if (stopSignal !== undefined) state.stopSignal = stopSignal;
  host.containers.set(id, { state, spec, node });
  return id;
}

function begin(host: SimRuntimeHost, container: SimContainer): void {
  const program = programOfSimContainer(host, container);
  const { id, podUid, sandboxId } = container.state;
  container.state = {
    ...container.state,
    state: 'running',
    pid: host.next,
    startedAtMs: simHostWallMs(host),
  };
  host.running.add(id);
  emitSimRuntimeEvent(host, { type: 'containerStarted', podUid, sandboxId, containerId: id });
  // The timer belongs to the world, because a container outlives its node.
  if (program.runMs !== undefined)
    host.world.after(program.runMs, () => exitSimContainer(host, id, program.exitCode ?? 0));
}

function readingCalls(access: Access): Pick<Runtime, 'listContainers' | 'inspectContainer' | 'usage' | 'onEvent'> {
  const { host, clock, node, take } = access;
  return {
    async listContainers() {
      await take(1);
      return [...host.containers.values()].filter((c) => c.node === node).map((c) => c.state);
    },
    async inspectContainer(id) {
      await take(1);
      return find(access, id).state;
    },
    async usage(ids) {
      await take(1);
      return ids.flatMap((containerId) => {
        const container = host.containers.get(containerId);
        if (container?.state.state !== 'running') return [];
        return [{ containerId, ...usageOfSimContainer(host, container) }];
      });
    },
    onEvent(handle) {
      // Called through the node's clock, so that a crashed node gets no events.
      const listener = (event: RuntimeEvent): void => clock.soon(() => handle(event));
      host.listeners.add(listener);
      return () => void host.listeners.delete(listener);
    },
  };
}

function sessionCalls(access: Access): Pick<Runtime, 'logs' | 'exec' | 'attach' | 'dial'> {
  const { host, take } = access;
  return {
    async logs(id, { tailLines, limitBytes }: ContainerLogOptions) {
      await take(1);
      const text = programOfSimContainer(host, find(access, id)).output ?? '';
      const lines = text.split('\n').filter((line) => line !== '');
      const kept = tailLines === undefined ? lines : lines.slice(Math.max(0, lines.length - tailLines));
      return outputOf(
        kept
          .map((line) => `${line}\n`)
          .join('')
          .slice(0, limitBytes ?? WRITE_BYTES_MAX),
      );
    },
    async exec(id, { command }) {
      await take(1);
      const container = find(access, id);
      if (container.state.state !== 'running')
        throw new KontikiError('RUNTIME_NOT_FOUND', `container ${id} is not running`, 'never');
      const result = programOfSimContainer(host, container).exec?.(command);
      return result instanceof Error ? failedSession(result) : session(result);
    },
    attach: () =>
      Promise.reject(new KontikiError('RUNTIME_UNSUPPORTED', 'the simulated engine has no attach', 'never')),
    dial: () => Promise.reject(new KontikiError('RUNTIME_DIAL', 'the simulated engine has no ports to dial', 'never')),
  };
}

function session({ exitCode, output = '' }: { exitCode: number; output?: string } = { exitCode: 0 }): ExecSession {
  return {
    output: outputOf(output),
    write: () => Promise.resolve(),
    closeStdin: () => undefined,
    resize: () => undefined,
    cancel: () => undefined,
    exited: Promise.resolve({ exitCode }),
  };
}

function failedSession(error: Error): ExecSession {
  const exited = Promise.reject(error);
  exited.catch(() => undefined); // The caller receives the error when it awaits the exit.
  return { ...session(), output: { pump: () => Promise.reject(error), cancel: () => undefined }, exited };
}

function outputOf(text: string): OutputStream {
  return {
    async pump(handle) {
      if (text !== '') await handle(new TextEncoder().encode(text), 'stdout');
    },
    cancel: () => undefined,
  };
}

function imageCalls({
  host,
  check,
  take,
}: Access): Pick<Runtime, 'ensureImage' | 'listImages' | 'saveImage' | 'loadImages' | 'removeUnusedImage'> {
  return {
    async ensureImage(image, policy) {
      check();
      const { pull } = host.programs.get(image) ?? {};
      if (policy === 'Never' && pull === 'absent')
        throw new KontikiError('RUNTIME_IMAGE_NEVER_PULL', `the image ${image} is not here`, 'never');
      if (policy !== 'Never' && host.download !== undefined) await host.download(image);
      if (policy !== 'Never') await take(host.latency.pull);
      if (pull === 'private') throw new KontikiError('RUNTIME_IMAGE_PRIVATE', `this Pod may not use ${image}`, 'later');
      if (pull === 'fails') throw new KontikiError('RUNTIME_IMAGE_PULL', `no such image: ${image}`, 'later');
      const { user = host.imageUser ?? '' } = host.programs.get(image) ?? {};
      return { imageId: `sim:${image}`, pulled: policy === 'Always', bytes: 1, user };
    },
    listImages: () =>
      Promise.resolve([...host.programs.keys()].map((name) => ({ id: `sim:${name}`, names: [name], bytes: 1 }))),
    saveImage: () => Promise.reject(new KontikiError('RUNTIME_UNSUPPORTED', 'simulated images are names', 'never')),
    loadImages: () => Promise.reject(new KontikiError('RUNTIME_IMAGE_LOAD', 'simulated images are names', 'never')),
    removeUnusedImage: () => Promise.resolve(host.unusedImages.pop()),
  };
}
