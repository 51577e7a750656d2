/** Builds the engine requests for a sandboxless Pod. Pure. */
import type { ContainerCreateOptions } from 'dockerode';
import type { ContainerSpec, SandboxSpec } from '#src/base/ports/runtime.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import type { ImageCommand } from './images.ts';
import { CONTAINER_START_GATE_PATH } from './start-gate.ts';
import { hostNetworkMode } from '../system/node-container.ts';

/** The program and its arguments, combined from the spec and the image as the engine would do it. */
export function resolveContainerCommand({ command = [], args = [] }: ContainerSpec, image: ImageCommand): string[] {
  if (command.length > 0) return [...command, ...args];
  // Some images use an empty entrypoint to clear that of their base image.
  const entrypoint = image.entrypoint.join('') === '' ? [] : image.entrypoint;
  return [...entrypoint, ...(args.length > 0 ? args : image.cmd)];
}

/** Adapts a create request for a sandboxless Pod. `body` is the request for the same container in a sandbox. */
export function buildSandboxlessCreateRequest(
  body: ContainerCreateOptions,
  options: {
    pod: SandboxSpec;
    /**
     * The container whose namespaces the new container joins. If absent, the new container has its own namespaces or
     * uses the host's.
     */
    mate?: { id: string; sharesMemory: boolean } | undefined;
    /** The host path of the start gate and the command that it will exec. Only for a container with its own network. */
    gate?: { path: string; command: string[] } | undefined;
  },
): ContainerCreateOptions {
  const { pod, mate, gate } = options;
  const { HostConfig = {} } = body;
  const joined = mate && `container:${mate.id}`;
  const hasNetwork = joined === undefined && !pod.hostNetwork;
  return {
    ...body,
    // Set a hostname only for a container with its own network. A container that joins another container inherits its
    // hostname, and a host-network container has the host's.
    ...(hasNetwork ? { Hostname: pod.hostname.slice(0, 64), NetworkDisabled: true } : {}),
    ...(gate ? { Entrypoint: [CONTAINER_START_GATE_PATH], Cmd: gate.command } : {}),
    Labels: { ...body.Labels, ...(mate ? {} : { [RUNTIME_DRIVER_LABELS.isFirst]: 'true' }) },
    HostConfig: {
      ...HostConfig,
      NetworkMode: pod.hostNetwork ? hostNetworkMode() : (joined ?? 'none'),
      IpcMode: pod.hostIpc ? 'host' : mate?.sharesMemory ? `container:${mate.id}` : 'shareable',
      Mounts: [
        ...(gate
          ? [{ Type: 'bind' as const, Source: gate.path, Target: CONTAINER_START_GATE_PATH, ReadOnly: true }]
          : []),
        ...(HostConfig.Mounts ?? []),
      ],
    },
  };
}
