/**
 * Gives a container its own /etc/resolv.conf. As root, the node runs it in a mount namespace that differs from the
 * host's only in this file. Without root, containers use the host's resolvers.
 */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import type { DnsSpec } from '#src/base/ports/runtime.ts';
import { buildResolvConf, hostResolvConf } from '../engines/pod-files.ts';
import { findProgram } from '../system/commands.ts';

const PROBE_TIMEOUT_MS = 5000;
/** With these unshare flags, later mounts and unmounts on the host propagate into the namespace. */
const NAMESPACE = ['--mount', '--propagation', 'slave'];

let canMount: boolean | undefined;

function mayMount(unshare: string): boolean {
  // Mounting is tested once, because root in a container may still not be allowed to do it.
  canMount ??= spawnSync(unshare, [...NAMESPACE, 'true'], { timeout: PROBE_TIMEOUT_MS, stdio: 'ignore' }).status === 0;
  return canMount;
}

/** Returns false if the container uses the host's file. */
export function writeOwnResolvConf(dns: DnsSpec | undefined, path: string): boolean {
  if (dns === undefined || process.getuid?.() !== 0) return false;
  writeFileSync(path, buildResolvConf(dns, hostResolvConf()), { mode: 0o644 });
  return true;
}

/**
 * The arguments to put before the command so that it sees its own resolv.conf; empty if the host's file is used. `path`
 * is where the container's file is written.
 */
export function resolvConfWrapperArgs(dns: DnsSpec | undefined, path: string): string[] {
  const unshare = findProgram('unshare');
  const sh = findProgram('sh');
  if (!unshare || !sh || !writeOwnResolvConf(dns, path) || !mayMount(unshare)) return [];
  return [unshare, ...NAMESPACE, sh, '-c', 'mount --bind "$0" /etc/resolv.conf 2>/dev/null; exec "$@"', path];
}
