/**
 * User namespaces: an engine that was started with `userns-remap` gives containers users of their own, whose root has no rights on
 * this machine. Pods get them with `hostUsers: false`; the others are as on any engine.
 */
import { lchownSync, lstatSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '#src/base/fault.ts';
import { call, type Engine } from './engine.ts';

/** The user of this machine that is root in containers. */
export interface RemappedRoot {
  uid: number;
  gid: number;
}

/** The root user of the engine's user namespace; undefined: the engine makes none. */
export async function readRemappedRoot(engine: Engine): Promise<RemappedRoot | undefined> {
  const info = (await call(engine, 'info', engine.calls.info())) as {
    SecurityOptions?: string[];
    DockerRootDir?: string;
  };
  if (!info.SecurityOptions?.includes('name=userns')) return undefined;
  // The engine keeps what belongs to each range in a directory of its own.
  const [, uid, gid] = /\/(\d+)\.(\d+)\/?$/.exec(info.DockerRootDir ?? '') ?? [];
  return uid === undefined ? undefined : { uid: Number(uid), gid: Number(gid) };
}

/** Faults: RUNTIME_UNSUPPORTED. */
export function requireRemapped(root: RemappedRoot | undefined): RemappedRoot {
  if (root) return root;
  throw new Fault(
    'RUNTIME_UNSUPPORTED',
    'spec.hostUsers: the engine of this node makes no user namespaces; start dockerd with userns-remap, or leave the field out',
    'later',
  );
}

/** Give what the node has written to the container's users: owner 0 becomes the remapped root, and so on. Idempotent. */
export function shiftOwners(path: string, root: RemappedRoot): void {
  const stats = lstatSync(path);
  const { uid, gid } = stats;
  if (uid < root.uid || gid < root.gid)
    lchownSync(path, uid < root.uid ? uid + root.uid : uid, gid < root.gid ? gid + root.gid : gid);
  if (stats.isDirectory()) for (const entry of readdirSync(path)) shiftOwners(join(path, entry), root);
}
