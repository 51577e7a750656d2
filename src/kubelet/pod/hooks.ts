/** Runs the postStart and preStop hooks of containers. */
import type { LifecycleHandler } from '#src/api/objects/container.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import type { KubeletDependencies } from '../parts.ts';
import { httpTargetOf } from '../spec/resolve.ts';
import { runContainerCommand } from './run-command.ts';

interface HookOptions {
  container: RuntimeContainerState;
  podIp: string;
  /** The timeout of the hook. */
  limitMs: number;
}

/** Runs a hook. Resolves when it has completed, and rejects with the cause if it fails. */
export async function runLifecycleHook(
  kubelet: KubeletDependencies,
  hook: LifecycleHandler,
  options: HookOptions,
): Promise<void> {
  const { container, limitMs } = options;
  if (hook.sleep) {
    const wantedMs = hook.sleep.seconds * 1000;
    await pause(kubelet.clock, Math.min(limitMs, wantedMs));
  } else if (hook.exec) {
    const command = hook.exec.command ?? [];
    const { exitCode, isLate } = await runContainerCommand(kubelet, {
      containerId: container.id,
      command,
      timeoutMs: limitMs,
    });
    if (isLate) throw new KontikiError('KUBELET_HOOK', `command '${command.join(' ')}' did not end in time`, 'never');
    if (exitCode !== 0)
      throw new KontikiError('KUBELET_HOOK', `command '${command.join(' ')}' exited with ${exitCode}`, 'never');
  } else if (hook.httpGet) {
    // As in Kubernetes, any response counts as success, even an error status.
    await kubelet.prober.probe({ ...httpTargetOf(hook.httpGet, options.podIp), isHook: true }, limitMs);
  } else {
    throw new KontikiError('KUBELET_HOOK', 'a hook needs exec, httpGet or sleep', 'never');
  }
}
