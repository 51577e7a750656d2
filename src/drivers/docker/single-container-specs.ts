/** Makes the requests to the engine for a Pod that is one container. Pure. */
import type { ContainerCreateOptions } from 'dockerode';
import type { ContainerSpec, SandboxSpec } from '#src/base/ports/runtime.ts';
import { LABEL } from '../engines/security.ts';
import type { ImageCommand } from './images.ts';
import { GATE_PATH } from './start-gate.ts';
import { hostNetworkMode } from '../system/node-container.ts';

/** The program and its arguments, as the engine would put them together. */
export function commandOf({ command = [], args = [] }: ContainerSpec, image: ImageCommand): string[] {
  if (command.length > 0) return [...command, ...args];
  // An empty name is how some images take back the one of their base.
  const entrypoint = image.entrypoint.join('') === '' ? [] : image.entrypoint;
  return [...entrypoint, ...(args.length > 0 ? args : image.cmd)];
}

/** `body`: that of a container in a sandbox. */
export function loneBody(
  body: ContainerCreateOptions,
  options: {
    pod: SandboxSpec;
    /** The container whose namespaces it joins; absent: it is the first, and has its own or those of the machine. */
    mate?: { id: string; sharesMemory: boolean } | undefined;
    /** The gate on this machine, and what it becomes; for one that has a network of its own. */
    gate?: { path: string; command: string[] } | undefined;
  },
): ContainerCreateOptions {
  const { pod, mate, gate } = options;
  const { HostConfig = {} } = body;
  const joined = mate && `container:${mate.id}`;
  const hasNetwork = joined === undefined && !pod.hostNetwork;
  return {
    ...body,
    // A container that joins another has the other's hostname, and one in the host's network has the host's.
    ...(hasNetwork ? { Hostname: pod.hostname.slice(0, 64), NetworkDisabled: true } : {}),
    ...(gate ? { Entrypoint: [GATE_PATH], Cmd: gate.command } : {}),
    Labels: { ...body.Labels, ...(mate ? {} : { [LABEL.isFirst]: 'true' }) },
    HostConfig: {
      ...HostConfig,
      NetworkMode: pod.hostNetwork ? hostNetworkMode() : (joined ?? 'none'),
      IpcMode: pod.hostIpc ? 'host' : mate?.sharesMemory ? `container:${mate.id}` : 'shareable',
      Mounts: [
        ...(gate ? [{ Type: 'bind' as const, Source: gate.path, Target: GATE_PATH, ReadOnly: true }] : []),
        ...(HostConfig.Mounts ?? []),
      ],
    },
  };
}
