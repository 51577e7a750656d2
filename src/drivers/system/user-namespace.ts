/** Whether this process is root only within a user namespace, as in a container of a rootless engine. */
import { readFileSync } from 'node:fs';

let isInside: boolean | undefined;

export function isInUserNamespace(): boolean {
  try {
    // The initial user namespace maps all ids to themselves (user_namespaces(7)).
    return (isInside ??= !/^\s*0\s+0\s+4294967295\s*$/.test(readFileSync('/proc/self/uid_map', 'utf8')));
  } catch {
    return false; // This system has no user namespaces.
  }
}
