/** postStart and preStop. */
import type { Container, LifecycleHandler } from '#src/api/objects/container.ts';
import { Fault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { ContainerState } from '#src/base/ports/runtime.ts';
import type { KubeletParts } from '../parts.ts';
import { runCommand } from './run-command.ts';

interface HookOptions {
  spec: Container;
  container: ContainerState;
  podIp: string;
  /** The time after which the hook is given up. */
  limitMs: number;
}

/** Resolves when the hook has done its work; rejects with what went wrong. */
export async function runHook(kubelet: KubeletParts, hook: LifecycleHandler, options: HookOptions): Promise<void> {
  const { container, limitMs } = options;
  if (hook.sleep) {
    const wantedMs = hook.sleep.seconds * 1000;
    await pause(kubelet.clock, Math.min(limitMs, wantedMs));
  } else if (hook.exec) {
    const command = hook.exec.command ?? [];
    const { exitCode } = await runCommand(kubelet, { containerId: container.id, command, timeoutMs: limitMs });
    if (exitCode !== 0)
      throw new Fault('KUBELET_HOOK', `command '${command.join(' ')}' exited with ${exitCode}`, 'never');
  } else if (hook.httpGet) {
    await askHttp(kubelet, hook.httpGet, options);
  } else {
    throw new Fault('KUBELET_HOOK', 'a hook needs exec, httpGet or sleep', 'never');
  }
}

async function askHttp(
  kubelet: KubeletParts,
  get: NonNullable<LifecycleHandler['httpGet']>,
  { spec, podIp, limitMs }: HookOptions,
): Promise<void> {
  const named = (spec.ports ?? []).find(({ name }) => name === get.port)?.containerPort;
  const port = typeof get.port === 'number' ? get.port : named;
  if (port === undefined) throw new Fault('KUBELET_HOOK', `couldn't find port: ${get.port}`, 'never');
  const answer = await kubelet.prober.probe(
    {
      type: 'http',
      host: get.host || podIp,
      port,
      path: get.path || '/',
      scheme: get.scheme === 'HTTPS' ? 'https' : 'http',
      headers: get.httpHeaders ?? [],
    },
    limitMs,
  );
  if ((answer.status ?? 0) >= 400) throw new Fault('KUBELET_HOOK', `HTTP status ${answer.status}`, 'never');
}
