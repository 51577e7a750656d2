/**
 * The connection to a Docker engine: its clients, deadlines on calls, and the conversion of its errors to KontikiErrors.
 * Codes: RUNTIME_UNAVAILABLE, RUNTIME_PERMISSION, RUNTIME_NOT_FOUND, and RUNTIME_REFUSED for any other error response,
 * with the engine's own message.
 */
import { Agent, type ClientRequest } from 'node:http';
import { inspect } from 'node:util';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createRequire } from 'node:module';
import type Docker from 'dockerode';
import type { DockerOptions } from 'dockerode';
import { type DockerEngineAddress, resolveDockerEngineAddress } from './engine-address.ts';

export { resolveDockerEngineAddress as engineAddress };

/** A call fails if the engine sends nothing for this long. Removing a container under load takes seconds. */
const CALL_IDLE_MS = 60_000;
const SOCKETS_MAX = 64;
const HEALTH_IDLE_MS = 5000;

export interface DockerEngine {
  /** The client for short calls. */
  calls: Docker;
  /** The client for streams, which have no idle timeout. */
  streams: Docker;
  /** A separate client for health checks, so that hanging calls do not delay them. Defaults to `calls`. */
  health?: Docker;
  /** The address of the engine, for messages. */
  where: string;
  /** True if the caller cannot switch to another runtime, so that error messages do not suggest it. */
  isRequired?: boolean;
}

/**
 * An HTTP agent that is cheap to inspect. docker-modem formats the options of every request for its debug log, even
 * when that is off, and formatting an agent with all its sockets would use much of a busy node's CPU time.
 */
class BriefAgent extends Agent {
  [inspect.custom](): string {
    return 'Agent';
  }

  /**
   * Node calls this for each request. docker-modem waits only for the end of a response, so a call whose response is
   * cut off would never return. It does listen for request errors, so one is emitted here.
   */
  addRequest(request: ClientRequest, ...rest: unknown[]): void {
    request.once('response', (response) =>
      response.once('close', () => response.complete || request.emit('error', new Error('the answer was cut off'))),
    );
    (Agent.prototype as BriefAgent).addRequest.call(this, request, ...rest);
  }
}

/** Creates the clients for a Docker engine. @throws the same as `resolveDockerEngineAddress`. */
export function connectDockerEngine(
  { where, socketPath, remote }: DockerEngineAddress = resolveDockerEngineAddress(),
): DockerEngine {
  // TLS and ssh engines need dockerode's own agents. Connections are not reused, because the engine closes idle
  // connections.
  const options = (maxSockets = Infinity): DockerOptions =>
    socketPath === undefined ? { ...remote } : ({ socketPath, agent: new BriefAgent({ maxSockets }) } as DockerOptions);
  return {
    calls: createDockerClient({ ...options(SOCKETS_MAX), timeout: CALL_IDLE_MS }),
    streams: createDockerClient(options()),
    health: createDockerClient({ ...options(), timeout: HEALTH_IDLE_MS }),
    where,
  };
}

/** The HTTP status of an engine error; undefined if the engine did not respond. */
export function dockerErrorStatus(error: unknown): number | undefined {
  const status = (error as { statusCode?: unknown } | undefined)?.statusCode;
  return typeof status === 'number' ? status : undefined;
}

/** The engine's own error message, without dockerode's wrapping. */
export function dockerErrorMessage(error: unknown): string {
  const said = (error as { json?: { message?: unknown } } | undefined)?.json?.message;
  return typeof said === 'string'
    ? said
    : errorMessageOf(error)
        .replace(/^\(HTTP code \d+\) [^-]*- /, '')
        .trim();
}

export function dockerEngineError(engine: DockerEngine, error: unknown, what: string): KontikiError {
  if (error instanceof KontikiError) return error;
  const status = dockerErrorStatus(error);
  if (status === 404)
    return new KontikiError('RUNTIME_NOT_FOUND', `${what}: ${dockerErrorMessage(error)}`, 'never', error);
  if (status !== undefined)
    return new KontikiError(
      'RUNTIME_REFUSED',
      `${what}: ${dockerErrorMessage(error)}`,
      status < 500 ? 'never' : 'later',
      error,
    );
  const { code } = error as NodeJS.ErrnoException;
  const remedies = (first: string, second: string): string =>
    engine.isRequired === true ? `${first}, or ${second}` : `${first}, ${second}, or use runtime: process`;
  if (code === 'EACCES' || code === 'EPERM') {
    return new KontikiError(
      'RUNTIME_PERMISSION',
      `this user may not use the Docker engine at ${engine.where}; ${remedies('join its group (usually: sudo usermod -aG docker $USER, then log in again)', 'run as root')}`,
      'never',
      error,
    );
  }
  // The client ends a call that has timed out by closing its connection, so the two look alike.
  if (code === 'ECONNRESET') {
    const message = `the Docker engine at ${engine.where} has not finished a call (${what}: ${errorMessageOf(error)})`;
    return new KontikiError('RUNTIME_UNAVAILABLE', `${message}; it is overloaded or restarting`, 'later', error);
  }
  return new KontikiError(
    'RUNTIME_UNAVAILABLE',
    `no Docker engine answers at ${engine.where} (${what}: ${errorMessageOf(error)}); ${remedies('start it', 'set DOCKER_HOST to its address')}`,
    'later',
    error,
  );
}

/** Awaits an engine call and converts its errors to KontikiErrors. */
export async function callDockerEngine<T>(engine: DockerEngine, what: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw dockerEngineError(engine, error, what);
  }
}

/** The timeout for opening a stream. An open stream has no idle timeout. */
const OPEN_MS = 30_000;

/** Awaits the opening of a stream. A stream that opens after the timeout is closed. */
export async function awaitDockerStream<T extends object>(
  engine: DockerEngine,
  what: string,
  work: Promise<T>,
  timeoutMs: number = OPEN_MS,
): Promise<T> {
  let isLate = false;
  const late = (): Error => {
    isLate = true;
    return new KontikiError('RUNTIME_UNAVAILABLE', `${what}: the engine said nothing for ${timeoutMs} ms`, 'later');
  };
  work.then(
    (stream) => {
      if (isLate) (stream as { destroy?: () => void }).destroy?.();
    },
    () => undefined, // The error is reported below, if the caller is still waiting.
  );
  return withDeadline(callDockerEngine(engine, what, work), timeoutMs, late);
}

/** Awaits an engine call, and returns `missing` if the object does not exist. */
export async function callDockerOrDefault<T, M>(
  engine: DockerEngine,
  what: string,
  work: Promise<T>,
  missing: M,
): Promise<T | M> {
  try {
    return await work;
  } catch (error) {
    if (dockerErrorStatus(error) === 404) return missing;
    throw dockerEngineError(engine, error, what);
  }
}

export async function withDeadline<T>(work: Promise<T>, timeoutMs: number, fail: () => Error): Promise<T> {
  const { promise, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(fail()), timeoutMs);
  try {
    return await Promise.race([work, promise]);
  } finally {
    clearTimeout(timer);
  }
}

export async function pingDockerEngine(engine: DockerEngine, timeoutMs: number): Promise<void> {
  const late = (): Error =>
    new KontikiError(
      'RUNTIME_UNAVAILABLE',
      `the Docker engine at ${engine.where} does not answer within ${timeoutMs} ms; see its log, or use runtime: process`,
      'later',
    );
  const answer = callDockerEngine(engine, 'ping', (engine.health ?? engine.calls).ping());
  answer.catch(() => undefined); // The ping may fail after the deadline, when nobody awaits it any more.
  await withDeadline(answer, timeoutMs, late);
}

type Exports = Record<string | symbol, unknown>;
type Load = () => Exports;

const require = createRequire(import.meta.url);

/** A proxy that loads a package when one of its exports is first read. */
const whenRead = (load: Load): Exports => new Proxy<Exports>({}, { get: (_none, name) => load()[name] });

/** A lazy stand-in for the ssh package, whose `Client` class docker-modem reads while it loads. */
function sshClient(load: Load): Exports {
  return {
    Client: function later(...given: unknown[]): object {
      const { Client } = load() as { Client: new (...given: unknown[]) => object };
      return new Client(...given);
    },
  };
}

const LATER = [
  { user: 'docker-modem', name: 'ssh2', standIn: sshClient },
  { user: 'dockerode', name: 'protobufjs', standIn: whenRead },
  { user: 'dockerode', name: '@grpc/grpc-js', standIn: whenRead },
  { user: 'dockerode', name: '@grpc/proto-loader', standIn: whenRead },
];

function loadClient(): typeof Docker {
  const standing: string[] = [];
  try {
    for (const { user, name, standIn } of LATER) {
      // Resolves the package in the same way as the module that requires it.
      const from = createRequire(require.resolve(user));
      const path = from.resolve(name);
      if (require.cache[path] !== undefined) continue;
      const exports = standIn(() => from(name) as Exports);
      require.cache[path] = { id: path, filename: path, loaded: true, exports } as NodeJS.Module;
      standing.push(path);
    }
    return require('dockerode') as typeof Docker;
  } finally {
    // Remove the lazy stand-ins from the require cache, so that later imports get the real packages.
    for (const path of standing) delete require.cache[path];
  }
}

let client: typeof Docker | undefined;

/**
 * Creates a dockerode client without loading its packages for ssh:// engines and BuildKit, which cost each node more
 * time and memory than the rest of dockerode. They are loaded on first use. dockerode itself is loaded with the first
 * client, because many commands only need the engine's address.
 */
export const createDockerClient = (options?: DockerOptions): Docker => new (client ??= loadClient())(options);
