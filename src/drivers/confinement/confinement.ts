/**
 * Runs the companions that read strangers' bytes without privileges, on a node that is root. Each has its own user, its
 * own root directory, and no way to gain a capability.
 * Owns: their user ids, what they see of the machine, and their environment.
 * Read next: enter.ts (what the started process does), channel.ts (its messages), shared-log.ts, leftovers.ts.
 */
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { CompanionUser } from '#src/base/ports/companions.ts';

/**
 * Debian and systemd allocate none of these ids, and images do not use them. They are below 65536, because a user
 * namespace often has no others.
 */
export const COMPANION_USER_IDS: Readonly<Record<CompanionUser, number>> = {
  ingress: 60_901,
  relay: 60_902,
  telemetry: 60_903,
};

/**
 * The values of oom_score_adj, in place of the -999 that an installed node would hand down. When memory runs out,
 * telemetry goes before Pods with requests. The proxy and the relay go after those, and before Guaranteed Pods.
 */
const OOM_SCORE_ADJUSTMENTS: Readonly<Record<CompanionUser, number>> = { ingress: 0, relay: 0, telemetry: 1000 };

/** Raises a companion's OOM score. If root sets it, the process cannot lower it again. */
export function raiseOomScore(pid: number, user: CompanionUser): void {
  const file = `/proc/${pid}/oom_score_adj`;
  try {
    writeFileSync(file, String(Math.max(Number(readFileSync(file, 'latin1')), OOM_SCORE_ADJUSTMENTS[user])));
  } catch {
    // The process has exited, or this is not Linux.
  }
}

const NEEDED_CAPABILITIES = {
  CAP_CHOWN: 0,
  CAP_DAC_OVERRIDE: 1,
  CAP_FOWNER: 3,
  CAP_KILL: 5,
  CAP_SETGID: 6,
  CAP_SETUID: 7,
  CAP_SETPCAP: 8,
  CAP_NET_BIND_SERVICE: 10,
  CAP_SYS_CHROOT: 18,
  CAP_SYS_ADMIN: 21,
};

/** The node's other variables may hold credentials, such as those of a backup's bucket. Tests find their processes by KONTIKI_LAB. */
const INHERITED_VARIABLE =
  /^(PATH|TMPDIR|NODE_COMPILE_CACHE|TZ|LANG|LC_\w+|LD_LIBRARY_PATH|MALLOC_\w+|UV_\w+|SSL_CERT_(FILE|DIR)|NODE_EXTRA_CA_CERTS|KONTIKI_(JOINED|DEBUG|LAB)|(HTTPS?|ALL|NO)_PROXY)$/i;

const PROGRAM_ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const MAIN = fileURLToPath(new URL('../../main.ts', import.meta.url));

/** Whether this process is root of a system with other users. Root in a user namespace with one id is an ordinary user. */
export function isRootWithOtherUsers(): boolean {
  if (process.platform !== 'linux' || process.geteuid?.() !== 0) return false;
  if (!existsSync('/proc/self/uid_map')) return true;
  const ranges = readFileSync('/proc/self/uid_map', 'latin1').trim().split('\n');
  return ranges.length > 1 || !/\s1$/.test(ranges[0] ?? '');
}

/** Says why root cannot confine a process here, as far as that shows without trying. */
export function findConfinementObstacle(): string | undefined {
  const held = BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1] ?? 0}`);
  const lacking = Object.entries(NEEDED_CAPABILITIES).filter(([, bit]) => ((held >> BigInt(bit)) & 1n) === 0n);
  if (lacking.length > 0) return `the node lacks ${lacking.map(([name]) => name).join(', ')}`;
  const bundle = process.env['KONTIKI_JOINED'];
  const closed = [...programPaths(), MAIN, ...(bundle === undefined ? [] : [bundle])].find(
    (path) => existsSync(path) && (statSync(path).mode & 0o004) === 0,
  );
  return closed && `other users may not read ${closed}; run 'chmod -R o+rX' on the program's folder`;
}

/** The files of this program, and the folders in which Node looks for its packages. The rest of a checkout is left out. */
export function programPaths(): string[] {
  const own = ['src', 'actors', '.cache/joined', 'package-lock.json'].map((name) => join(PROGRAM_ROOT, name));
  let folder = PROGRAM_ROOT;
  // In an npm package the program's root is dist/, one level below package.json.
  own.push(join(existsSync(join(folder, 'package.json')) ? folder : dirname(folder), 'package.json'));
  for (; folder !== dirname(folder); folder = dirname(folder)) own.push(join(folder, 'node_modules'));
  return [...own, process.execPath];
}

/** The folders that the inherited variables name. */
export const environmentPaths = (): string[] =>
  ['SSL_CERT_DIR', 'LD_LIBRARY_PATH'].flatMap((name) => (process.env[name] ?? '').split(':').filter(isAbsolute));

export const inheritedEnvironment = (): NodeJS.ProcessEnv =>
  Object.fromEntries(Object.entries(process.env).filter(([name]) => INHERITED_VARIABLE.test(name)));

/**
 * Only a checkout gets a compile cache, which saves it loading the TypeScript compiler. With one, a taken-over process
 * could leave code for its successor.
 */
export const compileCacheFor = (userId: number): string | undefined =>
  MAIN.endsWith('ts') ? join(tmpdir(), `kontiki-compile-cache-${userId}`) : undefined;
