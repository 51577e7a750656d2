/** Inspects containerd's configuration and loads the required images before the first Pod starts. */
import type { Log } from '#src/base/ports/log.ts';
import type { CriEngine } from './client.ts';
import { type CniDirectories, DEFAULT_CNI_DIRECTORIES, hasOtherCniPlugin, installCniPlugin } from './cni.ts';
import { createCriImages } from './images.ts';
import { SYSTEMD_PARENT_CGROUP } from './specs.ts';

const ANSWER_MS = 3000;

/** Information about the engine, determined once. */
export interface CriEngineInfo {
  /** The runtime's name and version, such as `containerd://1.6.20`. */
  version: string;
  /**
   * How Pods are connected: `netns` if Kontiki's data plane does it, `bridge` if another CNI plug-in on the machine
   * does.
   */
  network: 'netns' | 'bridge';
  /** Where Kontiki's own CNI plug-in is installed, if the data plane connects Pods. */
  cni?: CniDirectories;
  /** The parent cgroup of Pods, if containerd lets systemd manage cgroups. */
  cgroupParent?: string;
  /** The RuntimeClass handlers that support recursive read-only mounts; '' is the default handler. */
  recursiveHandlers?: readonly string[];
}

interface CriStatus {
  info: Record<string, string>;
  /** This field exists only in containerd 2 and later. */
  runtimeHandlers?: { name: string; features: { recursiveReadOnlyMounts: boolean } | null }[];
}

/**
 * Inspects the engine and installs what it needs to start sandboxes.
 * @throws RUNTIME_UNAVAILABLE, RUNTIME_UNSUPPORTED.
 */
export async function prepareCriEngine(engine: CriEngine, log: Log): Promise<CriEngineInfo> {
  const version = await engine.call<{ runtimeName: string; runtimeVersion: string }>('Version', {}, ANSWER_MS);
  const { info, runtimeHandlers = [] } = await engine.call<CriStatus>('Status', { verbose: true }, ANSWER_MS);
  const recursiveHandlers = runtimeHandlers.flatMap(({ name, features }) =>
    features?.recursiveReadOnlyMounts ? name : [],
  );
  const config = JSON.parse(info['config'] ?? '{}') as {
    sandboxImage?: string;
    cni?: { binDir?: string; binDirs?: string[]; confDir?: string };
    containerd?: { defaultRuntimeName?: string; runtimes?: Record<string, { options?: { SystemdCgroup?: boolean } }> };
  };
  const places: CniDirectories = {
    configs: config.cni?.confDir ?? DEFAULT_CNI_DIRECTORIES.configs,
    // From containerd 2 on there may be several directories, and the old field is present but empty.
    programs: config.cni?.binDirs?.at(-1) ?? (config.cni?.binDir || DEFAULT_CNI_DIRECTORIES.programs),
  };
  if (config.sandboxImage) await createCriImages(engine, log).ensurePause(config.sandboxImage);
  const network = hasOtherCniPlugin(places) ? 'bridge' : 'netns';
  if (network === 'netns') installCniPlugin(places);
  const { defaultRuntimeName = 'runc', runtimes } = config.containerd ?? {};
  return {
    version: `${version.runtimeName}://${version.runtimeVersion}`,
    network,
    ...(network === 'netns' ? { cni: places } : {}),
    ...(recursiveHandlers.length > 0 ? { recursiveHandlers } : {}),
    ...(runtimes?.[defaultRuntimeName]?.options?.SystemdCgroup ? { cgroupParent: SYSTEMD_PARENT_CGROUP } : {}),
  };
}
