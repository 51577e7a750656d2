/** What the user who runs the tests may do. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

/** The bits of linux/capability.h. */
const CAPABILITIES = { NET_ADMIN: 12n, SYS_ADMIN: 21n, SYS_RESOURCE: 24n };

export function hasCapability(name: keyof typeof CAPABILITIES): boolean {
  if (process.platform !== 'linux') return false;
  const effective = BigInt(`0x${/CapEff:\s*(\w+)/.exec(readFileSync('/proc/self/status', 'utf8'))![1]}`);
  return (effective & (1n << CAPABILITIES[name])) !== 0n;
}

/** False for root in an ordinary container, who can neither mount nor make namespaces. */
export const isPrivilegedRoot = process.getuid?.() === 0 && hasCapability('SYS_ADMIN') && hasCapability('NET_ADMIN');

export const READABLE_CHECKOUT = 'a checkout that all users can read';

/** Root runs some nodes as nobody, who cannot read a checkout in root's home directory. */
export function canRunUnprivileged(): boolean {
  if (process.getuid?.() !== 0) return true;
  const asNobody = ['--reuid=65534', '--regid=65534', '--clear-groups'];
  return spawnSync('setpriv', [...asNobody, 'test', '-r', import.meta.filename]).status === 0;
}
