/** Explains why Docker from Ubuntu's snap package does not find a node's files. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { callDockerEngine, type DockerEngine } from './engine.ts';

/** Adds the cause and the fix to a refused bind mount, if the engine is the snap. Other errors are returned as they are. */
export async function explainSnapFailure(engine: DockerEngine, error: unknown): Promise<unknown> {
  const message = errorMessageOf(error);
  if (!message.includes('bind source path does not exist')) return error;
  // Without the engine's answer, the original error stands.
  const info: unknown = await callDockerEngine(engine, 'info', engine.calls.info()).catch(() => undefined);
  if ((info as { DockerRootDir?: string } | undefined)?.DockerRootDir?.startsWith('/var/snap/') !== true) return error;
  const advice =
    "Docker is installed as a snap, which sees only a few of the machine's folders; " +
    "replace it: 'snap remove docker' (this deletes its containers and images), then 'apt install docker.io'";
  return new KontikiError('RUNTIME_REFUSED', `${message}. ${advice}`, 'later', error);
}
