/** Pulls one image with one set of credentials, and reads the engine's progress stream. */
import { KontikiError } from '#src/base/errors.ts';
import { parseImageReference } from '#src/base/image-reference.ts';
import type { RegistryCredentials } from '#src/base/ports/runtime.ts';
import { type DockerEngine, dockerEngineError, dockerErrorMessage, dockerErrorStatus, withDeadline } from './engine.ts';
import { parseJsonLines } from './streams.ts';

/** A pull fails if the registry sends nothing for this long. */
const PULL_IDLE_MS = 120_000;
/** The only name under which all engines know the registry of Docker Hub. */
const DOCKER_HUB = 'https://index.docker.io/v1/';

/**
 * The error in a progress line, or undefined if the line reports none. The engine reports failures in its progress
 * stream, after HTTP 200.
 */
export function imagePullProgressError(line: unknown): string | undefined {
  // Future engine releases send only `errorDetail`, and the oldest sent only `error`.
  const { error, errorDetail } = (line ?? {}) as { error?: unknown; errorDetail?: { message?: unknown } | null };
  const reason = errorDetail?.message ?? error;
  if (typeof reason === 'string' && reason !== '') return reason;
  return error || errorDetail ? 'the engine failed without saying why' : undefined;
}

/** Reads a progress stream to its end. @throws RUNTIME_IMAGE_PULL. */
export async function drainProgressStream(stream: NodeJS.ReadableStream, image: string): Promise<void> {
  const lines = parseJsonLines(stream as unknown as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
  const late = (): Error =>
    new KontikiError('RUNTIME_IMAGE_PULL', `image ${image}: no data was received for ${PULL_IDLE_MS} ms`, 'later');
  for (;;) {
    const next = await withDeadline(lines.next(), PULL_IDLE_MS, late);
    if (next.done) return;
    const why = imagePullProgressError(next.value);
    if (why !== undefined) throw new KontikiError('RUNTIME_IMAGE_PULL', why, 'later');
  }
}

/**
 * Builds the credentials for a pull. The server address is the registry in the image's name, because engines that store
 * images in containerd send credentials only to that exact host, and support neither patterns nor paths.
 */
export function buildRegistryAuth(
  image: string,
  { username, password }: RegistryCredentials,
): { serveraddress: string; username: string; password: string } {
  const { registry } = parseImageReference(image);
  return { serveraddress: registry === 'docker.io' ? DOCKER_HUB : registry, username, password };
}

/** Pulls an image. @throws RUNTIME_IMAGE_PULL, RUNTIME_UNAVAILABLE. */
export async function pullImage(
  engine: DockerEngine,
  image: string,
  login: RegistryCredentials | undefined,
): Promise<void> {
  // For a name without a tag the engine would pull all tags.
  const named = /[@:][^/]*$/.test(image) ? image : `${image}:latest`;
  const late = (): Error =>
    new KontikiError(
      'RUNTIME_IMAGE_PULL',
      `the registry of ${image} does not answer within ${PULL_IDLE_MS} ms`,
      'later',
    );
  try {
    const begun = engine.streams.pull(named, login ? { authconfig: buildRegistryAuth(image, login) } : {});
    await drainProgressStream(await withDeadline(begun, PULL_IDLE_MS, late), image);
  } catch (error) {
    if (error instanceof KontikiError) throw error;
    if (dockerErrorStatus(error) === undefined) throw dockerEngineError(engine, error, `pull ${image}`);
    throw new KontikiError('RUNTIME_IMAGE_PULL', dockerErrorMessage(error), 'later', error);
  }
}
