/** Finds the engine that the `docker` command would use: DOCKER_HOST, then the current context, then the default socket. */
import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import type { DockerOptions } from 'dockerode';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

export const DEFAULT_DOCKER_SOCKET = '/var/run/docker.sock';
const TLS_FILES = { ca: 'ca.pem', cert: 'cert.pem', key: 'key.pem' } as const;

export interface DockerEngineAddress {
  /** The address in Docker's notation, for messages. */
  where: string;
  socketPath?: string;
  /** The connection options for a context's remote engine. dockerode reads DOCKER_HOST by itself. */
  remote?: DockerOptions;
}

/**
 * Resolves the engine's address.
 * @throws RUNTIME_UNAVAILABLE if the current context cannot be read; like `docker`, it does not fall back to another engine.
 */
export function resolveDockerEngineAddress(environment: NodeJS.ProcessEnv = process.env): DockerEngineAddress {
  const { DOCKER_HOST: host, DOCKER_CONTEXT: named, DOCKER_CONFIG: given, HOME: home } = environment;
  if (host) return addressOf(host);
  const folder = given || join(home || homeOfUser(), '.docker');
  const context = named || currentContext(folder);
  return context === 'default' ? addressOf(`unix://${DEFAULT_DOCKER_SOCKET}`) : addressOfContext(folder, context);
}

const addressOf = (where: string): DockerEngineAddress =>
  where.startsWith('unix://')
    ? { where, socketPath: where.slice('unix://'.length) || DEFAULT_DOCKER_SOCKET }
    : { where };

function homeOfUser(): string {
  try {
    return homedir();
  } catch {
    return '/'; // The user has no entry in /etc/passwd.
  }
}

function currentContext(folder: string): string {
  try {
    const config = JSON.parse(readFileSync(join(folder, 'config.json'), 'utf8')) as { currentContext?: unknown };
    return typeof config.currentContext === 'string' && config.currentContext !== ''
      ? config.currentContext
      : 'default';
  } catch {
    return 'default'; // `docker` also uses the default context if this file is missing or unreadable.
  }
}

/** Docker keeps each context in folders that are named by the SHA-256 of its name. */
function addressOfContext(folder: string, context: string): DockerEngineAddress {
  const id = hash('sha256', context);
  try {
    const text = readFileSync(join(folder, 'contexts/meta', id, 'meta.json'), 'utf8');
    const host = (JSON.parse(text) as { Endpoints?: { docker?: { Host?: unknown } } }).Endpoints?.docker?.Host;
    if (typeof host !== 'string') throw new Error('it names no engine');
    const address = addressOf(host);
    if (address.socketPath !== undefined) return address;
    return { ...address, remote: remoteOptions(new URL(host), join(folder, 'contexts/tls', id, 'docker')) };
  } catch (error) {
    const message = `the Docker context '${context}' cannot be read: ${errorMessageOf(error)}`;
    const remedy = "choose another with 'docker context use', or set DOCKER_HOST";
    throw new KontikiError('RUNTIME_UNAVAILABLE', `${message}; ${remedy}`, 'never', error);
  }
}

function remoteOptions({ protocol, hostname: host, port, username }: URL, tlsFolder: string): DockerOptions {
  if (protocol === 'ssh:')
    return { protocol: 'ssh', host, port: port || 22, username, sshOptions: { agent: process.env['SSH_AUTH_SOCK'] } };
  if (protocol !== 'tcp:') throw new Error(`addresses with ${protocol}// are not supported`);
  const tls = Object.entries(TLS_FILES)
    .filter(([, file]) => existsSync(join(tlsFolder, file)))
    .map(([option, file]) => [option, readFileSync(join(tlsFolder, file))] as const);
  if (tls.length === 0) return { protocol: 'http', host, port: port || 2375 };
  return { protocol: 'https', host, port: port || 2376, ...Object.fromEntries(tls) };
}
