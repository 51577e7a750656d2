/**
 * Information about the container in which `kontiki up` runs the nodes of a local cluster (src/cli/container/), as seen
 * from inside it.
 */
import { lstatSync, readlinkSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';

/** A link to the root of the engine's file system. */
export const CONTAINER_ENGINE_FS_ROOT = '/run/engine-root';
/** The maximum number of symbolic links that are followed, as in Linux. */
const LINKS_MAX = 40;

/** The environment variables that `kontiki up` sets in that container. */
export const NODE_CONTAINER_ENV = {
  name: 'KONTIKI_CONTAINER',
  /** A comma-separated list of the ports on 127.0.0.1 that are forwarded from the user's machine for the dashboard. */
  podPorts: 'KONTIKI_POD_PORTS',
  /** Set if the user's computer has no loopback address but 127.0.0.1. */
  onlyLocalhost: 'KONTIKI_ONLY_LOCALHOST',
  /** Set if the engine does not see the mounts that the nodes make. */
  privateMounts: 'KONTIKI_PRIVATE_MOUNTS',
  /** The reason why replicated volumes cannot work; unset if the engine allows them. */
  noReplicatedVolumes: 'KONTIKI_NO_REPLICATED_VOLUMES',
} as const;

/** The name of the node container; undefined outside of it. */
export const nodeContainerName = (): string | undefined => process.env[NODE_CONTAINER_ENV.name];

/**
 * Whether the engine sees the node's mounts. If not, a Pod would get the empty directory under a mount instead of its
 * content.
 */
export const containerEngineSeesMounts = (): boolean => process.env[NODE_CONTAINER_ENV.privateMounts] === undefined;

/** Docker's network mode for Pods with `hostNetwork`: the network of their node. */
export function hostNetworkMode(): string {
  const name = nodeContainerName();
  return name === undefined ? 'host' : `container:${name}`;
}

/**
 * The ports that are forwarded for the dashboard. Undefined outside of the container, where the browser can reach any
 * port.
 */
export const forwardedPodPorts = (): number[] | undefined =>
  process.env[NODE_CONTAINER_ENV.podPorts]?.split(',').filter(Boolean).map(Number);

/** The addresses of the user's computer from which ports are forwarded into the container; undefined outside of it. */
export function forwardedFromAddresses(): 'loopback' | 'localhost' | undefined {
  if (nodeContainerName() === undefined) return undefined;
  return process.env[NODE_CONTAINER_ENV.onlyLocalhost] === undefined ? 'loopback' : 'localhost';
}

/** The path by which this process reaches the file that the engine sees at `path`. @throws RUNTIME_VOLUME. */
export function localPathOfEngineHostFile(path: string): string {
  if (nodeContainerName() === undefined) return path;
  const there = resolvePathAsIfChrooted(CONTAINER_ENGINE_FS_ROOT, path);
  const [own, engines] = [path, there].map((one) => statSync(one, { throwIfNoEntry: false }));
  return own !== undefined && own.dev === engines?.dev && own.ino === engines.ino ? path : there;
}

/**
 * Resolves symbolic links as if `root` were `/`. The kernel would resolve an absolute link from this process's own
 * root.
 */
export function resolvePathAsIfChrooted(root: string, path: string): string {
  const parts = path.split('/');
  let resolved = '/';
  let links = 0;
  for (let part = parts.shift(); part !== undefined; part = parts.shift()) {
    const next = join(resolved, part);
    if (next === '/' || lstatSync(root + next, { throwIfNoEntry: false })?.isSymbolicLink() !== true) {
      resolved = next;
      continue;
    }
    links += 1;
    if (links > LINKS_MAX) throw new KontikiError('RUNTIME_VOLUME', `${path} leads through too many links`, 'later');
    const target = readlinkSync(root + next);
    resolved = target.startsWith('/') ? '/' : dirname(next);
    parts.unshift(...target.split('/'));
  }
  return root + resolved;
}
