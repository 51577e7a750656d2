/**
 * Talking to a Docker engine: its clients, deadlines on calls, and its errors as faults.
 * Codes: RUNTIME_UNAVAILABLE, RUNTIME_PERMISSION, RUNTIME_NOT_FOUND, and RUNTIME_REFUSED for what
 * the engine answered with another error (its own words are the message).
 */
import { Agent, type ClientRequest } from 'node:http';
import { inspect } from 'node:util';
import { Fault, messageOf } from '#src/base/fault.ts';
import { createRequire } from 'node:module';
import type Docker from 'dockerode';
import type { DockerOptions } from 'dockerode';
import { type EngineAddress, engineAddress } from './engine-address.ts';

export { engineAddress };

/** The time without a byte from the engine after which a call has failed. Removing under load takes seconds. */
const CALL_IDLE_MS = 60_000;
const SOCKETS_MAX = 64;
const HEALTH_IDLE_MS = 5000;

export interface Engine {
  /** The client for calls that answer soon. */
  calls: Docker;
  /** The client for streams, which may be silent for as long as they like. */
  streams: Docker;
  /** The client for health checks: calls that hang must not delay them. Absent: `calls`. */
  health?: Docker;
  /** The address of the engine, for messages. */
  where: string;
  /** The caller cannot change to another runtime, so messages do not advise that. */
  isRequired?: boolean;
}

/**
 * docker-modem writes out the options of every request for its debug log, even when that is off. An agent with its sockets among
 * the options would take much of a busy node's processor time.
 */
class BriefAgent extends Agent {
  [inspect.custom](): string {
    return 'Agent';
  }

  /**
   * Node calls this for each request. docker-modem waits only for the end of an answer, so a call whose answer breaks off would
   * never return. It does listen for errors of the request.
   */
  addRequest(request: ClientRequest, ...rest: unknown[]): void {
    request.once('response', (response) =>
      response.once('close', () => response.complete || request.emit('error', new Error('the answer was cut off'))),
    );
    (Agent.prototype as BriefAgent).addRequest.call(this, request, ...rest);
  }
}

/** Faults: those of `engineAddress`. */
export function connectEngine({ where, socketPath, remote }: EngineAddress = engineAddress()): Engine {
  // TLS and ssh engines need dockerode's own agents. No connection is kept: the engine closes idle ones.
  const options = (maxSockets = Infinity): DockerOptions =>
    socketPath === undefined ? { ...remote } : ({ socketPath, agent: new BriefAgent({ maxSockets }) } as DockerOptions);
  return {
    calls: createDocker({ ...options(SOCKETS_MAX), timeout: CALL_IDLE_MS }),
    streams: createDocker(options()),
    health: createDocker({ ...options(), timeout: HEALTH_IDLE_MS }),
    where,
  };
}

/** The HTTP status the engine answered with, if it answered. */
export function statusOf(error: unknown): number | undefined {
  const status = (error as { statusCode?: unknown } | undefined)?.statusCode;
  return typeof status === 'number' ? status : undefined;
}

/** The engine's own sentence, without dockerode's wrapping. */
export function saidBy(error: unknown): string {
  const said = (error as { json?: { message?: unknown } } | undefined)?.json?.message;
  return typeof said === 'string'
    ? said
    : messageOf(error)
        .replace(/^\(HTTP code \d+\) [^-]*- /, '')
        .trim();
}

export function engineFault(engine: Engine, error: unknown, what: string): Fault {
  if (error instanceof Fault) return error;
  const status = statusOf(error);
  if (status === 404) return new Fault('RUNTIME_NOT_FOUND', `${what}: ${saidBy(error)}`, 'never', error);
  if (status !== undefined)
    return new Fault('RUNTIME_REFUSED', `${what}: ${saidBy(error)}`, status < 500 ? 'never' : 'later', error);
  const { code } = error as NodeJS.ErrnoException;
  const remedies = (first: string, second: string): string =>
    engine.isRequired === true ? `${first}, or ${second}` : `${first}, ${second}, or use runtime: process`;
  if (code === 'EACCES' || code === 'EPERM') {
    return new Fault(
      'RUNTIME_PERMISSION',
      `this user may not use the Docker engine at ${engine.where}; ${remedies('join its group (usually: sudo usermod -aG docker $USER, then log in again)', 'run as root')}`,
      'never',
      error,
    );
  }
  return new Fault(
    'RUNTIME_UNAVAILABLE',
    `no Docker engine answers at ${engine.where} (${what}: ${messageOf(error)}); ${remedies('start it', 'set DOCKER_HOST to its address')}`,
    'later',
    error,
  );
}

/** Await a call; its errors become faults. */
export async function call<T>(engine: Engine, what: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw engineFault(engine, error, what);
  }
}

/** The time limit until a stream has begun; afterwards it may be silent. */
const OPEN_MS = 30_000;

/** Await a stream's beginning; one that begins too late is closed. */
export async function opened<T extends object>(
  engine: Engine,
  what: string,
  work: Promise<T>,
  timeoutMs: number = OPEN_MS,
): Promise<T> {
  let isLate = false;
  const late = (): Error => {
    isLate = true;
    return new Fault('RUNTIME_UNAVAILABLE', `${what}: the engine said nothing for ${timeoutMs} ms`, 'later');
  };
  work.then(
    (stream) => {
      if (isLate) (stream as { destroy?: () => void }).destroy?.();
    },
    () => undefined, // Reported below, if the caller still waits.
  );
  return withDeadline(call(engine, what, work), timeoutMs, late);
}

/** Await a call; when the thing is not there, `missing`. */
export async function callOr<T, M>(engine: Engine, what: string, work: Promise<T>, missing: M): Promise<T | M> {
  try {
    return await work;
  } catch (error) {
    if (statusOf(error) === 404) return missing;
    throw engineFault(engine, error, what);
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

export async function pingEngine(engine: Engine, timeoutMs: number): Promise<void> {
  const late = (): Error =>
    new Fault(
      'RUNTIME_UNAVAILABLE',
      `the Docker engine at ${engine.where} does not answer within ${timeoutMs} ms; see its log, or use runtime: process`,
      'later',
    );
  const answer = call(engine, 'ping', (engine.health ?? engine.calls).ping());
  answer.catch(() => undefined); // The answer may fail after the deadline, when there is no listener any more.
  await withDeadline(answer, timeoutMs, late);
}

type Exports = Record<string | symbol, unknown>;
type Load = () => Exports;

const require = createRequire(import.meta.url);

/** Loaded when the first of its exports is read. */
const whenRead = (load: Load): Exports => new Proxy<Exports>({}, { get: (_none, name) => load()[name] });

/** Of this one docker-modem takes the class while it loads. */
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
      // As its user would find it.
      const from = createRequire(require.resolve(user));
      const path = from.resolve(name);
      if (require.cache[path] !== undefined) continue;
      const exports = standIn(() => from(name) as Exports);
      require.cache[path] = { id: path, filename: path, loaded: true, exports } as NodeJS.Module;
      standing.push(path);
    }
    return require('dockerode') as typeof Docker;
  } finally {
    // Later imports get the real packages.
    for (const path of standing) delete require.cache[path];
  }
}

let client: typeof Docker | undefined;

/**
 * A client of dockerode, without the packages that it loads for engines behind ssh:// and for builds with BuildKit. These take more time
 * and memory than all else of it, in each node. They are loaded when they are used, and dockerode with the first client: many commands
 * only want to know where the engine is.
 */
export const createDocker = (options?: DockerOptions): Docker => new (client ??= loadClient())(options);
