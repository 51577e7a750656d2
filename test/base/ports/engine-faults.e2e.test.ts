/**
 * Interrupts each call and each stream of each real container engine at every point. The caller must get its result or
 * a KontikiError, the next attempt must work, and no error may escape to the process, where it would stop the node. `npm run
 * test:long` also interrupts the start and the removal of a Pod.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type NetConnectOpts, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { ExecSession } from '#src/base/ports/runtime.ts';
import { createClock } from '#src/drivers/clock.ts';
import { connectCri, type CriEngine } from '#src/drivers/cri/client.ts';
import { createCriRuntime } from '#src/drivers/cri/cri.ts';
import { prepareCriEngine } from '#src/drivers/cri/prepare.ts';
import { connectDockerEngine, createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { resolveDockerEngineAddress } from '#src/drivers/docker/engine-address.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { runContainerCommand } from '#src/kubelet/pod/run-command.ts';
import { isLong } from '#test/sim/seeds.ts';
import { hasContainerd, startContainerd } from '#test/support/containerd.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { logOptions, NODE, run, shell, textOf } from './contracts/runtime.ts';

const POINTS = [
  'before the request',
  'before the answer',
  'within the answer',
  'after the first part of the answer',
] as const;
type Point = (typeof POINTS)[number];

/** Interrupts one of the next exchanges with the engine. */
class Cutter {
  #left = 0;
  #point: Point = POINTS[0];

  arm(nth: number, point: Point): void {
    this.#left = nth;
    this.#point = point;
  }

  /** Returns false if there were too few exchanges. */
  disarm(): boolean {
    const hasCut = this.#left <= 0;
    this.#left = 0;
    return hasCut;
  }

  /** Returns the point at which to interrupt the exchange that begins now, or undefined to let it pass. */
  next(): Point | undefined {
    this.#left -= 1;
    return this.#left === 0 ? this.#point : undefined;
  }

  /** Creates a proxy that treats each connection as one exchange. */
  proxy(target: () => NetConnectOpts): Server {
    return createServer({ allowHalfOpen: true }, (client) => {
      const point = this.next();
      if (point === 'before the request') return void client.destroy();
      const engine = connect({ ...target(), allowHalfOpen: true });
      client.on('error', () => undefined).on('close', () => engine.destroy());
      engine.on('error', () => client.destroy());
      client.pipe(engine);
      if (point === undefined) return void engine.pipe(client);
      engine.once('data', (chunk: Buffer) => {
        const length =
          point === 'before the answer' ? 0 : point === 'within the answer' ? chunk.length - 2 : chunk.length;
        client.write(chunk.subarray(0, length), () => client.destroy());
      });
    }).unref();
  }
}

/** Awaits both the output and the exit of a session, as real callers do. */
async function readAll(session: ExecSession): Promise<void> {
  for (const one of await Promise.allSettled([textOf(session.output), session.exited]))
    if (one.status === 'rejected') throw one.reason;
}

async function cutEverywhere(t: ExecutionContext, runtime: ContainerEngine, cutter: Cutter): Promise<void> {
  t.timeout(600_000);
  const removeSandboxes = async (kept?: string): Promise<void> => {
    for (const { id } of await runtime.listSandboxes()) if (id !== kept) await runtime.removeSandbox(id);
  };
  t.teardown(() => removeSandboxes());
  const { id, sandboxId } = await run(runtime, shell('while :; do echo tick; sleep 0.1; done'));
  const command = ['/bin/sh', '-c', 'echo out; echo err >&2'];
  const operations: Record<string, () => Promise<unknown>> = {
    ping: () => runtime.ping(30_000),
    lists: async () => [await runtime.listSandboxes(), await runtime.listContainers(), await runtime.listImages()],
    inspect: () => runtime.inspectContainer(id),
    usage: async () => [await runtime.usage([id]), await runtime.diskBytes?.(id)],
    image: () => runtime.ensureImage('kontiki/demo', 'IfNotPresent'),
    resize: () => runtime.resizeContainer(id, { cpuRequestMillis: 500 }),
    signal: () => runtime.signalContainer(id, 'SIGCONT'),
    logs: async () => await textOf(await runtime.logs(id, logOptions({ tailLines: 3 }))),
    exec: async () => await readAll(await runtime.exec(id, { command, tty: false, stdin: false })),
    probe: () =>
      runContainerCommand({ runtime, clock: createClock() }, { containerId: id, command, timeoutMs: 30_000 }),
    async attach() {
      const session = await runtime.attach(id, { tty: false, stdin: false });
      await session.output.pump(() => session.cancel());
    },
  };
  if (isLong)
    operations['life'] = async () => {
      await run(runtime, shell('sleep 300'));
      await removeSandboxes(sandboxId);
    };
  for (const [name, operation] of Object.entries(operations)) {
    for (const point of POINTS)
      for (let nth = 1, hasCut = true; hasCut; nth += 1) {
        cutter.arm(nth, point);
        const [outcome] = await Promise.allSettled([operation()]);
        hasCut = cutter.disarm();
        const error: unknown = outcome.status === 'rejected' ? outcome.reason : undefined;
        t.true(
          error === undefined || (hasCut && isKontikiError(error)),
          `${name}, exchange ${nth}, ${point}: ${String(error)}`,
        );
        if (name === 'life') await removeSandboxes(sandboxId);
      }
    t.is((await runtime.inspectContainer(id)).state, 'running', `after ${name}`);
  }
}

function directoryFor(t: ExecutionContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'kt-cuts-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

needs(ENGINE, hasEngine(), { serial: true })(
  'docker: an interrupted call or stream fails only its caller',
  async (t) => {
    const directory = directoryFor(t);
    const cutter = new Cutter();
    const socketPath = join(directory, 'socket');
    await once(
      cutter.proxy(() => ({ path: resolveDockerEngineAddress().socketPath ?? '' })).listen(socketPath),
      'listening',
    );
    const docker = connectDockerEngine({ where: socketPath, socketPath });
    const runtime = createDockerRuntime({ docker, node: NODE, directory, network: 'netns', log: memoryLog() });
    await cutEverywhere(t, runtime, cutter);
  },
);

needs('root, containerd and a static busybox', hasContainerd(), { serial: true })(
  'containerd: an interrupted call or stream fails only its caller',
  async (t) => {
    const containerd = await startContainerd();
    const real = connectCri(containerd.socketPath);
    t.teardown(async () => {
      real.close();
      await containerd.stop();
    });
    const cutter = new Cutter();
    let streamPort = 0;
    const streams = cutter.proxy(() => ({ host: '127.0.0.1', port: streamPort })).listen(0, '127.0.0.1');
    await once(streams, 'listening');
    // Calls share one connection, and gRPC delivers a response either completely or not at all.
    const call = async (...request: Parameters<CriEngine['call']>): Promise<object> => {
      const point = cutter.next();
      const answer = point === 'before the request' ? {} : await real.call<{ url?: string }>(...request);
      if (point !== undefined) throw new KontikiError('RUNTIME_UNAVAILABLE', 'the connection was cut', 'later');
      if (answer.url === undefined) return answer;
      const { port, pathname } = new URL(answer.url);
      streamPort = Number(port);
      return { url: `http://127.0.0.1:${(streams.address() as AddressInfo).port}${pathname}` };
    };
    const engine = { ...real, call } as CriEngine;
    const facts = await prepareCriEngine(real, memoryLog());
    await cutEverywhere(
      t,
      createCriRuntime({ engine, node: NODE, directory: directoryFor(t), log: memoryLog(), facts }),
      cutter,
    );
  },
);
