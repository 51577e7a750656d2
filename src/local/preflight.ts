/** Checks this machine before a cluster is started: container engine, speed of the disk, free ports. */
import { randomInt } from 'node:crypto';
import { closeSync, fdatasyncSync, mkdirSync, openSync, rmSync, writeSync } from 'node:fs';
import { get } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { createDockerClient } from '#src/drivers/docker/engine.ts';
import { resolveDockerEngineAddress } from '#src/drivers/docker/engine-address.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { probeListenError } from '#src/host/own-addresses.ts';

export interface DetectedContainerEngine {
  /** The engine and its version, such as `docker 20.10.24`, or the reason why no engine was found. */
  text: string;
  version: string | undefined;
  /** True if the engine's socket exists but this user may not open it, in which case the user is given advice. */
  forbidden: boolean;
}

/** Only a busy engine is waited for: without one, the connection fails at once. */
const ENGINE_TIMEOUT_MS = 10_000;

/** Queries the version of the engine that the `docker` command would use. */
export async function detectContainerEngine(): Promise<DetectedContainerEngine> {
  let where: string | undefined;
  try {
    ({ where } = resolveDockerEngineAddress());
    const version = await engineVersion();
    return { text: `docker ${version}`, version, forbidden: false };
  } catch (error) {
    const forbidden = (error as NodeJS.ErrnoException).code === 'EACCES';
    const place =
      where === undefined
        ? `(${errorMessageOf(error)})`
        : `at ${where}${process.env['DOCKER_HOST'] ? ' (DOCKER_HOST)' : ''}`;
    return {
      text: `${forbidden ? 'docker without permission' : 'no container engine'} ${place}`,
      version: undefined,
      forbidden,
    };
  }
}

/**
 * Fetches the engine's version. A local socket needs only a plain HTTP request; a remote engine may need TLS or ssh,
 * which dockerode handles.
 */
async function engineVersion(): Promise<string> {
  const { socketPath, remote } = resolveDockerEngineAddress();
  if (socketPath === undefined)
    return (await createDockerClient({ ...remote, timeout: ENGINE_TIMEOUT_MS }).version()).Version;
  return await new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(ENGINE_TIMEOUT_MS);
    const request = get({ socketPath, path: '/version', agent: false, signal }, (response) => {
      json(response).then((answer) => {
        const { Version: version } = (answer ?? {}) as { Version?: unknown };
        if (response.statusCode === 200 && typeof version === 'string') resolve(version);
        else reject(new Error(`status ${response.statusCode}`));
      }, reject);
    });
    request.on('error', reject);
  });
}

/**
 * Measures the p99 latency in ms of a 4 KB write plus fdatasync in the directory.
 * @throws CLI_DATA_DIRECTORY, whose message names the directory and the remedy.
 */
export function measureDiskSyncP99Ms(directory: string, rounds = 32): number {
  const file = join(directory, '.preflight');
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const handle = openSync(file, 'w');
    const block = new Uint8Array(4096);
    const times: number[] = [];
    try {
      for (let i = 0; i < rounds; i += 1) {
        const start = performance.now();
        writeSync(handle, block, 0, block.length, i * block.length);
        fdatasyncSync(handle);
        times.push(performance.now() - start);
      }
    } finally {
      // Always remove the test file, which could otherwise occupy the last free bytes of a full disk.
      closeSync(handle);
      rmSync(file, { force: true });
    }
    return times.toSorted((a, b) => a - b)[Math.floor(rounds * 0.99)] ?? 0;
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code;
    const remedy =
      code === 'ENOSPC' ? 'free some space' : code === 'EACCES' || code === 'EROFS' ? 'make it writable' : 'check it';
    throw new KontikiError(
      'CLI_DATA_DIRECTORY',
      `cannot write to ${directory}: ${errorMessageOf(error)}; ${remedy}, or choose another with --data`,
      'never',
      error,
    );
  }
}

/** Whether a TCP connection to this host and port succeeds. */
export function isPortListening(host: string, port: number, timeoutMs = 500): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: timeoutMs });
    const finish = (result: boolean): void => {
      socket.destroy();
      resolve(result);
    };
    socket.once('connect', () => finish(true));
    socket.once('error', () => finish(false));
    socket.once('timeout', () => finish(false));
  });
}

async function isFree(port: number): Promise<boolean> {
  return (await probeListenError('127.0.0.1', port)) === undefined && !(await isPortListening('127.0.0.1', port));
}

/** The spacing between the base ports of two clusters. The largest cluster uses ten consecutive ports. */
const PORT_STEP = 10;
const PORT_TRIES_MAX = 100;

/** Returns the next base port above `port` for which all needed ports are free. */
export async function findNextFreeBasePort(
  port: number,
  max: number,
  needed: (port: number) => { port: number }[],
): Promise<number | undefined> {
  for (let at = port + PORT_STEP; at <= Math.min(max, port + PORT_TRIES_MAX * PORT_STEP); at += PORT_STEP) {
    const free = await Promise.all(needed(at).map((one) => isFree(one.port)));
    if (free.every(Boolean)) return at;
  }
  return undefined;
}

/**
 * The range of automatically chosen base ports. All ports of such a cluster stay below 32768, where Linux's ephemeral
 * port range starts.
 */
const CHOSEN_PORTS = { from: 10_000, to: 28_000 };

/**
 * Finds a base port for which all needed ports are free. The search starts at a random port, since several clusters may
 * start at the same moment.
 * @throws CLI_PORT_TAKEN.
 */
export async function findRandomFreeBasePort(needed: (port: number) => { port: number }[]): Promise<number> {
  const from = PORT_STEP * randomInt(CHOSEN_PORTS.from / PORT_STEP, CHOSEN_PORTS.to / PORT_STEP);
  const port = await findNextFreeBasePort(from, Infinity, needed);
  if (port !== undefined) return port;
  const message = `no free ports were found from ${from} to ${from + PORT_TRIES_MAX * PORT_STEP}; name one with --port`;
  throw new KontikiError('CLI_PORT_TAKEN', message, 'later');
}

/**
 * Checks that all ports are free. `instead` returns a remedy other than stopping the process that uses the port.
 * @throws CLI_PORT_TAKEN and CLI_PORT_FORBIDDEN, which name the first unusable port, its purpose, and the flag to
 * change.
 */
export async function requireFreePorts(
  ports: { port: number; use: string }[],
  instead: () => Promise<string>,
): Promise<void> {
  for (const { port, use } of ports) {
    const trouble = await probeListenError('127.0.0.1', port);
    if (trouble === 'EACCES') {
      const message = `port ${port} (${use}) needs privileges; choose ports of 1024 or above with --port`;
      throw new KontikiError('CLI_PORT_FORBIDDEN', message, 'never');
    }
    if (trouble !== undefined || (await isPortListening('127.0.0.1', port))) {
      throw new KontikiError(
        'CLI_PORT_TAKEN',
        `port ${port} (${use}) is in use by another process; stop it, ${await instead()}`,
        'never',
      );
    }
  }
}

/** Describes the disk for the preflight line. A node that has run before can start on a full one. @throws CLI_DATA_DIRECTORY. */
export function describeDiskSync(directory: string, { isNew }: { isNew: boolean }): string {
  try {
    return `disk sync p99 ${measureDiskSyncP99Ms(directory).toFixed(1)} ms`;
  } catch (error) {
    if (isNew || ((error as Error).cause as NodeJS.ErrnoException | undefined)?.code !== 'ENOSPC') throw error;
    return 'the disk is full';
  }
}
