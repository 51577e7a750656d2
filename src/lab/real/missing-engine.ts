/** Tells an experiment's user that its images need a container engine, before the failure looks like a mistake in the file. */
import { KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { hostProgramOf } from '#src/base/process-runtime.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { isProgramExecutable } from '#src/drivers/process/files.ts';
import { HOST_PROCESS_PATH } from '#src/drivers/process/launch.ts';
import { howToGetDocker } from '#src/host/docker-advice.ts';
import { detectContainerEngine } from '#src/local/preflight.ts';

interface Container {
  image: string;
  command?: string[];
  args?: string[];
  env?: { name: string; value?: string }[];
  workingDir?: string;
  volumeMounts?: { mountPath: string }[];
}

/**
 * Checks the Pod templates anywhere in `manifests`. Without an engine, a container can still run a program of this
 * machine; the result is then what to say if a further program turns out to be missing.
 * @throws CLI_NO_ENGINE.
 */
export async function requireEngineForImages(manifests: unknown): Promise<string | undefined> {
  const engine = await detectContainerEngine();
  if (engine.version !== undefined) return undefined;
  const advice = `Docker (${engine.text}); ${howToGetDocker({ isForbidden: engine.forbidden })}`;
  const needy = containersIn(manifests).find((container) => !canRunOnHost(container));
  if (needy !== undefined) throw new KontikiError('CLI_NO_ENGINE', `the image ${needy.image} needs ${advice}`, 'never');
  return `Pods run this machine's programs, because images need ${advice}`;
}

function containersIn(value: unknown): Container[] {
  if (Array.isArray(value)) return value.flatMap(containersIn);
  if (!isRecord(value)) return [];
  if (!Array.isArray(value['containers'])) return containersIn(Object.values(value));
  // The API server names the mistakes of a container that is malformed.
  return [value['initContainers'], value['containers']].flat().filter(isContainer);
}

function isContainer(value: unknown): value is Container {
  if (!isRecord(value)) return false;
  const isListOf = (name: string, fits: (item: unknown) => boolean): boolean =>
    value[name] === undefined || (Array.isArray(value[name]) && value[name].every(fits));
  return (
    typeof value['image'] === 'string' &&
    ['command', 'args'].every((name) => isListOf(name, (word) => typeof word === 'string')) &&
    ['env', 'volumeMounts'].every((name) => isListOf(name, isRecord))
  );
}

function canRunOnHost(container: Container): boolean {
  const { image, env = [], workingDir, volumeMounts = [] } = container;
  if (isDemoImage(image)) return true;
  const program = hostProgramOf(container);
  if (program === undefined) return false;
  const mayBeInVolume = volumeMounts.some(({ mountPath }) => program.startsWith(mountPath) || workingDir === mountPath);
  const PATH = env.find(({ name }) => name === 'PATH')?.value ?? HOST_PROCESS_PATH;
  return mayBeInVolume || isProgramExecutable(program, { cwd: workingDir ?? '/', env: { PATH } });
}
