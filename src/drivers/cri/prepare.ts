/** Finds out what the driver has to know of containerd, and loads the images that it needs, before the first Pod. */
import type { Log } from '#src/base/ports/log.ts';
import type { CriEngine } from './client.ts';
import { type CniPlaces, DEFAULT_CNI_PLACES, hasOtherNetwork, installPlugin } from './cni.ts';
import { createCriImages } from './images.ts';
import { SLICE } from './specs.ts';

const ANSWER_MS = 3000;

/** Facts about an engine, found out once. */
export interface CriFacts {
  /** `containerd://1.6.20`. */
  version: string;
  /** netns: the data plane connects Pods. bridge: another CNI plug-in of the machine does. */
  network: 'netns' | 'bridge';
  /** Where Kontiki's own CNI plug-in is installed, if the data plane connects Pods. */
  cni?: CniPlaces;
  /** The parent of the control groups of Pods, where containerd leaves them to systemd. */
  cgroupParent?: string;
  /** The handlers of RuntimeClasses that support recursive read-only mounts; '' is the ordinary one. */
  recursiveHandlers?: readonly string[];
}

interface CriStatus {
  info: Record<string, string>;
  /** The field exists from containerd 2 on. */
  runtimeHandlers?: { name: string; features: { recursiveReadOnlyMounts: boolean } | null }[];
}

/** Prepares the engine, and gives it what it needs to start sandboxes. Faults: RUNTIME_UNAVAILABLE, RUNTIME_UNSUPPORTED. */
export async function prepareCri(engine: CriEngine, log: Log): Promise<CriFacts> {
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
  const places: CniPlaces = {
    configs: config.cni?.confDir ?? DEFAULT_CNI_PLACES.configs,
    // From version 2 on there may be several directories, and the old field is there but empty.
    programs: config.cni?.binDirs?.at(-1) ?? (config.cni?.binDir || DEFAULT_CNI_PLACES.programs),
  };
  if (config.sandboxImage) await createCriImages(engine, log).ensurePause(config.sandboxImage);
  const network = hasOtherNetwork(places) ? 'bridge' : 'netns';
  if (network === 'netns') installPlugin(places);
  const { defaultRuntimeName = 'runc', runtimes } = config.containerd ?? {};
  return {
    version: `${version.runtimeName}://${version.runtimeVersion}`,
    network,
    ...(network === 'netns' ? { cni: places } : {}),
    ...(recursiveHandlers.length > 0 ? { recursiveHandlers } : {}),
    ...(runtimes?.[defaultRuntimeName]?.options?.SystemdCgroup ? { cgroupParent: SLICE } : {}),
  };
}
