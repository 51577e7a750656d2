/**
 * Programs find names by /etc/resolv.conf, of which a host has one. Root gives a container its own, in a mount namespace that
 * differs only in this file; programs of other users ask the host's resolvers.
 */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import type { DnsSpec } from '#src/base/ports/runtime.ts';
import { hostResolvConf, resolvFile } from '../engines/pod-files.ts';
import { findProgram } from '../system/commands.ts';

const PROBE_TIMEOUT_MS = 5000;
/** With these flags later mounts of the host are seen, and unmounted ones are released. */
const NAMESPACE = ['--mount', '--propagation', 'slave'];

let canMount: boolean | undefined;

function mayMount(unshare: string): boolean {
  // A container may be root and still not be allowed to.
  canMount ??= spawnSync(unshare, [...NAMESPACE, 'true'], { timeout: PROBE_TIMEOUT_MS, stdio: 'ignore' }).status === 0;
  return canMount;
}

/** The arguments before the command; none where the host's file will do. `path`: where the container's file is written. */
export function ownNames(dns: DnsSpec | undefined, path: string): string[] {
  const unshare = findProgram('unshare');
  const sh = findProgram('sh');
  if (dns === undefined || process.getuid?.() !== 0 || !unshare || !sh || !mayMount(unshare)) return [];
  writeFileSync(path, resolvFile(dns, hostResolvConf()), { mode: 0o644 });
  return [unshare, ...NAMESPACE, sh, '-c', 'mount --bind "$0" /etc/resolv.conf 2>/dev/null; exec "$@"', path];
}
