/** Finds the directory of a Docker engine's images and containers, if it is on this machine. */
import { hostname } from 'node:os';
import { runCtr } from '../engines/ctr.ts';
import { callDockerEngine, type DockerEngine } from './engine.ts';

/** The parts of `docker info` that are used here. */
interface EngineInfo {
  /** The host name of the engine's machine. */
  Name?: string;
  DockerRootDir?: string;
  /** The engine's storage driver. */
  Driver?: string;
  DriverStatus?: [string, string][] | null;
  /** This field exists only in Docker API 1.46 and later. */
  Containerd?: { Address?: string } | null;
}

/** If the engine stores images in containerd, only containerd knows their directory. */
type ImagePlace = { directory: string } | { containerd: string; snapshotter: string };

/** Where the engine stores images; undefined if that is unknown, or if the engine's paths are not on this machine. */
export function findImageStorage(info: EngineInfo, machine: { where: string; name: string }): ImagePlace | undefined {
  // Even a Unix socket may lead into a virtual machine, or be forwarded to another machine.
  if (!machine.where.startsWith('unix://') || info.Name !== machine.name) return undefined;
  if (info.DriverStatus?.some(([key, value]) => key === 'driver-type' && value === 'io.containerd.snapshotter.v1')) {
    const { Driver: snapshotter, Containerd } = info;
    return snapshotter && Containerd?.Address ? { containerd: Containerd.Address, snapshotter } : undefined;
  }
  return info.DockerRootDir ? { directory: info.DockerRootDir } : undefined;
}

/** The directory of a containerd snapshotter; undefined if unknown. @throws the same as for running `ctr`. */
export async function containerdSnapshotterDirectory(
  containerd: string,
  snapshotter: string,
): Promise<string | undefined> {
  const filter = `type==io.containerd.snapshotter.v1,id==${snapshotter}`;
  const output = await runCtr(containerd, ['--timeout', '10s', 'plugins', 'ls', '--detailed', filter]);
  return /^\s+root\s+(\/.*?)\s*$/m.exec(output)?.[1];
}

export async function readImageDirectory(engine: DockerEngine): Promise<string | undefined> {
  const info = (await callDockerEngine(engine, 'info', engine.calls.info())) as EngineInfo;
  const place = findImageStorage(info, { where: engine.where, name: hostname() });
  if (!place || 'directory' in place) return place?.directory;
  // Only root may use containerd's socket.
  return process.getuid?.() === 0
    ? await containerdSnapshotterDirectory(place.containerd, place.snapshotter)
    : undefined;
}
