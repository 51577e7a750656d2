/** Checks the container engine that a node uses or would use, from what the engine reports about itself. */
import { errorMessageOf } from '#src/base/errors.ts';
import { HOST_FILE_ACCESS, WITHOUT_ENGINE } from '#src/base/process-runtime.ts';
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import { keptProcessConfinement, keptRuntimeKind } from '#src/drivers/runtime.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { howToGetDocker } from '../docker-advice.ts';

/** Engine warnings about bridges, which are ignored because Kontiki's Pods are not on a bridge. */
const OF_BRIDGES = /bridge-nf-call/;

interface EngineInfo {
  ServerVersion: string;
  Driver: string;
  Warnings?: string[] | null;
}

type Runtime = NodeConfig['runtime'];

/** Reports the runtime of a running node, which need not be the one that it would choose now. */
export async function diagnoseNodeRuntime(setting: Runtime, data: string): Promise<DiagnosticFinding | undefined> {
  const check = 'container-engine';
  const used = keptRuntimeKind(data) ?? setting;
  if (used === 'containerd') return { check, level: 'ok', measured: 'this node uses containerd' };
  if (used !== 'process') return await diagnoseDockerEngine(used);
  if (setting === 'process') return { check, level: 'ok', measured: 'none, as chosen: Pods are host processes' };
  const answer = await askEngine();
  const absence = answer instanceof Error ? evaluateDockerEngineInfo('auto', answer) : undefined;
  return {
    check,
    level: 'warning',
    measured: `Pods are host processes, because ${absence?.measured ?? 'the node started before Docker'}`,
    effect: `${WITHOUT_ENGINE}. ${HOST_FILE_ACCESS[keptProcessConfinement(data)]}`,
    remedy: `${absence === undefined ? '' : `${absence.remedy}; then `}run 'kontiki down' and 'kontiki up'; the cluster keeps its objects`,
  };
}

/** Checks the Docker engine. containerd is not checked here, because the node queries it at startup. */
export async function diagnoseDockerEngine(runtime: Runtime): Promise<DiagnosticFinding | undefined> {
  if (runtime === 'process' || runtime === 'containerd') return undefined;
  return evaluateDockerEngineInfo(runtime, await askEngine());
}

/** Returns the engine's info, or the error. */
async function askEngine(): Promise<unknown> {
  try {
    // The client is imported lazily, because loading it takes a while.
    const { connectDockerEngine } = await import('#src/drivers/docker/engine.ts');
    const { health, calls } = connectDockerEngine();
    return await (health ?? calls).info();
  } catch (error) {
    return error;
  }
}

/** Evaluates the engine's info. `said` is the engine's response, or the error if the request failed. */
export function evaluateDockerEngineInfo(runtime: Runtime, said: unknown): DiagnosticFinding {
  const check = 'container-engine';
  const isForbidden = (said as NodeJS.ErrnoException | null)?.code === 'EACCES';
  if (said instanceof Error) {
    const start = howToGetDocker({ isForbidden });
    if (runtime === 'docker')
      return {
        check,
        level: 'error',
        measured: `no Docker engine answers (${errorMessageOf(said)}), and the runtime is docker`,
        effect: 'no container can start',
        remedy: `${start}; or choose the runtime process`,
      };
    return {
      check,
      level: 'warning',
      measured: isForbidden ? 'the Docker engine is not accessible to this user' : 'no Docker engine answers',
      effect: WITHOUT_ENGINE,
      remedy: start,
    };
  }
  const { ServerVersion, Driver, Warnings } = said as EngineInfo;
  const warnings = (Warnings ?? [])
    .filter((text) => !OF_BRIDGES.test(text))
    .map((text) => text.replace('WARNING: ', ''));
  const measured = `docker ${ServerVersion}, storage driver ${Driver}`;
  if (Driver === 'vfs')
    return {
      check,
      level: 'warning',
      measured,
      effect: 'each container gets a whole copy of its image: starts are slow, and the disk fills',
      remedy: "'modprobe overlay', and restart the engine; its data directory must be on ext4, xfs or btrfs",
    };
  if (warnings.length === 0) return { check, level: 'ok', measured };
  return {
    check,
    level: 'warning',
    measured: `${measured}; it says: ${warnings.join('; ')}`,
    effect: 'the engine does not enforce everything that Pods ask for',
    remedy: "fix what the engine reports; see 'docker info'",
  };
}
