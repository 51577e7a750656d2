/**
 * Connects to the container engine that will run the nodes' container, and detects the properties that determine how it
 * is run.
 */
import { release } from 'node:os';
import { DEFAULT_DOCKER_SOCKET, resolveDockerEngineAddress } from '#src/drivers/docker/engine-address.ts';
import { callDockerEngine, connectDockerEngine, type DockerEngine } from '#src/drivers/docker/engine.ts';

const ARCHITECTURES: Readonly<Record<string, string>> = { x86_64: 'x64', amd64: 'x64', aarch64: 'arm64' };

export interface ContainerEngineProperties {
  /** The engine runs on this machine's kernel, not in a virtual machine or on another host. */
  isLocal: boolean;
  isRootless: boolean;
  /** The engine's CPU architecture, named as in `process.arch`. */
  architecture: string;
  /** The path of the engine's socket, as the engine itself sees it. */
  socket: string;
}

export type InspectedContainerEngine = DockerEngine & ContainerEngineProperties;

export interface ContainerEngineInfo {
  KernelVersion?: string;
  OperatingSystem?: string;
  Architecture?: string;
  SecurityOptions?: string[] | null;
}

/** Connects to the container engine and detects its properties. @throws RUNTIME_UNAVAILABLE, RUNTIME_PERMISSION. */
export async function connectToContainerEngine(): Promise<InspectedContainerEngine> {
  const address = resolveDockerEngineAddress();
  const engine = { ...connectDockerEngine(address), isRequired: true };
  const info = (await callDockerEngine(engine, 'info', engine.calls.info())) as ContainerEngineInfo;
  return { ...engine, ...detectContainerEngineProperties(info, { kernel: release(), socketPath: address.socketPath }) };
}

export function detectContainerEngineProperties(
  info: ContainerEngineInfo,
  here: { kernel: string; socketPath: string | undefined },
): ContainerEngineProperties {
  // Exclude Docker Desktop. Under WSL 2 it shares the kernel of the user's distribution, but not its files and
  // processes.
  const isSameSystem = info.KernelVersion === here.kernel && info.OperatingSystem !== 'Docker Desktop';
  const socket = isSameSystem ? here.socketPath : undefined;
  const { Architecture: architecture = '' } = info;
  return {
    isLocal: socket !== undefined,
    isRootless: info.SecurityOptions?.includes('name=rootless') ?? false,
    architecture: ARCHITECTURES[architecture] ?? architecture,
    socket: socket ?? DEFAULT_DOCKER_SOCKET,
  };
}
