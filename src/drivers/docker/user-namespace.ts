/**
 * User namespaces. An engine started with `userns-remap` maps container users to a separate range, so that root in a
 * container has no privileges on the host. Pods opt in with `hostUsers: false`; other Pods run as on any engine.
 */
import { lchownSync, lstatSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { callDockerEngine, type DockerEngine } from './engine.ts';

/** The host user that root in containers is mapped to. */
export interface RemappedRootUser {
  uid: number;
  gid: number;
}

/** Reads the host user that container root is mapped to; undefined if the engine uses no user namespaces. */
export async function readRemappedRootUser(engine: DockerEngine): Promise<RemappedRootUser | undefined> {
  const info = (await callDockerEngine(engine, 'info', engine.calls.info())) as {
    SecurityOptions?: string[];
    DockerRootDir?: string;
  };
  if (!info.SecurityOptions?.includes('name=userns')) return undefined;
  // The engine's root directory is named after the uid and gid of the remapped range.
  const [, uid, gid] = /\/(\d+)\.(\d+)\/?$/.exec(info.DockerRootDir ?? '') ?? [];
  return uid === undefined ? undefined : { uid: Number(uid), gid: Number(gid) };
}

/** Returns the remapped root. @throws RUNTIME_UNSUPPORTED if the engine has none. */
export function requireRemappedRootUser(root: RemappedRootUser | undefined): RemappedRootUser {
  if (root) return root;
  throw new KontikiError(
    'RUNTIME_UNSUPPORTED',
    'spec.hostUsers: the engine of this node makes no user namespaces; start dockerd with userns-remap, or leave the field out',
    'later',
  );
}

/**
 * Shifts the ownership of files that the node wrote into the container's user range: owner 0 becomes the remapped root,
 * and so on. Idempotent.
 */
export function chownIntoUserNamespace(path: string, root: RemappedRootUser): void {
  const stats = lstatSync(path);
  const { uid, gid } = stats;
  if (uid < root.uid || gid < root.gid)
    lchownSync(path, uid < root.uid ? uid + root.uid : uid, gid < root.gid ? gid + root.gid : gid);
  if (stats.isDirectory()) for (const entry of readdirSync(path)) chownIntoUserNamespace(join(path, entry), root);
}
