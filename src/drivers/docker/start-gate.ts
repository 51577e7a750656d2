/**
 * The start gate for a container that has its own network namespace. The engine would start the container's program
 * before that network can be connected, so it starts this gate instead, which waits for the default route and then
 * execs the program. Its source is start-gate.c.
 */
import { chmodSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { buildStaticElf } from '../engines/elf.ts';
import { runSystemCommand } from '../system/commands.ts';

/** The path of the gate inside a container. /dev is created for each container, so nothing is left in its image. */
export const CONTAINER_START_GATE_PATH = '/dev/kontiki-start';

const CODE = Buffer.from(
  [
    'SInnSIPk8OjbAgAAZXhlYyAAOiAACgB0aGUgbmV0d29yayBvZiB0aGlzIGNvbnRhaW5lciB3YXMgbm90IGNvbm5lY3RlZCB3aXRoaW4gdGVuIG',
    '1pbnV0ZXMKAAJubyBzdWNoIGZpbGUgb3IgZGlyZWN0b3J5AAdhcmd1bWVudCBsaXN0IHRvbyBsb25nAAhleGVjIGZvcm1hdCBlcnJvcgANcGVy',
    'bWlzc2lvbiBkZW5pZWQAGnRleHQgZmlsZSBidXN5AABpdCBjYW5ub3QgYmUgcnVuAEiJ/jHSgDwWAHQFSP/C6/W4AQAAAL8CAAAADwXDSYn5SY',
    'nSQbjTAEAASQ++AITAdT+/hABAAOjF////TInP6L3///+/igBAAOiz////SY14Aeiq////v40AQADooP///zHSuDwAAABMiddIidYPBcNIOfB0',
    'vEn/wEGAeP8AdfbrqEFXMdJJif9BVkFVQVRJifRVMe1TSIHsABAAAEyLN0GKBC6EwHQQPC8PlMBI/8UPtsBICcLr6EyJ4EiF0nRVuBUAAAC+AQ',
    'AAADHSTIn3DwVIicNI99sPhSABAAC4OwAAAEyJ/kyJ4g8FSInDSPfbSIP48w+EAwEAALoBAAAASIne6Bf////p8QAAAIA7UHQRSIPACEiLGEiF',
    '23Xv6dYAAACAewFBdemAewJUdeOAewNIdd2AewQ9dddIg8MFQb0AAAAAdT/prQAAAID6OnQXSD39DwAAfwaIFARI/8BI/8OKE4TSdeSA+gFIg9',
    'v/SIXAdCBIjVQFAcYEBC9Igfr/DwAAfiKAOwB0bkiF7XRpMcDrzmbHBCQuL0iB/f0PAAB/47gBAAAASInnMdJIAfhBigwWiEwQAUj/wkg51X3w',
    'uBUAAAC+AQAAAEyJ6g8FSIXAdbK4OwAAAEyJ/kyJ4g8FSIP483SfSPfYugEAAABIicboKP7//+uNuwIAAABIgcQAEAAASInYW11BXEFdQV5BX8',
    'NBVkyNVxBBVUFUVVNIiftIg+wgSIsHTI1sxxBI/8h/DzHSuDwAAABIiddIidYPBTHJvwIAAAC+AgAIADHSSLgCAAAJwAACAUiJTCQISIkEJLgp',
    'AAAADwVFMclIhcBJicBBvioAAABIjWwkEEmJ5HlU62dBgfkoIwAAD474AAAAv48AQADoZv3//zHSuDwAAAC/gAAAAEiJ1g8FuGQAAABIacBAQg',
    '8AMdJIie9IiVQkEDHSSInWSIlEJBi4IwAAAA8FQf/BuhAAAABMifBMicdMieYPBUiFwHiZTInuTInX6Iz9//+5CgAAAEyLSxC/DwAAAEmJwEi4',
    'c3RhcnQgZmFIiUQkEEi4aWxlZCAwMABIiUQkGEyJwEiZSPf5SInWSJlI9/mDxjC4nQAAAECIdCQeSInug8IwiFQkHTHSDwUxwEjHBCQKAAAATI',
    'nnSInWSIlEJAi4IwAAAA8FuoAAAABMicZMic/oovz//0iDxCBbXUFcQV1BXsNBgfm3CwAAD48W////uAEAAADpEf///w==',
  ].join(''),
  'base64',
);

/**
 * Matches the container's process name before the start gate runs and while it waits. `FAILED` matches the name that
 * the gate takes if the exec fails.
 */
const WAITING = /^(kontiki-start|runc:.*)$/;
const FAILED = /^start failed (\d\d)$/;
const POLL_MS = 1;
/**
 * The maximum number of polls. A program that loads from a slow disk may not have started by then, and is not waited
 * for any longer.
 */
const POLLS_MAX = 5000;

/** Writes the start gate program to disk, and returns its path on this machine; undefined if it cannot run here. */
export async function installContainerStartGate(directory: string): Promise<string | undefined> {
  if (process.platform !== 'linux' || process.arch !== 'x64') return undefined;
  const path = join(directory, 'start-gate');
  const program = buildStaticElf(CODE);
  // The file is written only if it differs, so that a node can start on a full disk.
  if (!existsSync(path) || !readFileSync(path).equals(program)) {
    mkdirSync(directory, { recursive: true });
    writeFileSync(`${path}.new`, program);
    renameSync(`${path}.new`, path);
  }
  // The mode is set regardless of the node's umask, because a container may run as any user.
  chmodSync(path, 0o755);
  // The gate is run once as a test, because the disk may be mounted noexec. Without arguments it exits immediately.
  return await runSystemCommand(path, []).then(
    () => path,
    () => undefined,
  );
}

const nameOf = (pid: number): string => {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trimEnd();
  } catch {
    return ''; // The process has exited.
  }
};

/**
 * Lets the start gate exec a container's program once the container's network is connected. Resolves when the program
 * runs or has run, with an error message if it could not be started.
 */
export async function openContainerStartGate(pid: number, program: string): Promise<string | undefined> {
  for (let looks = 0; looks < POLLS_MAX; looks += 1) {
    const name = nameOf(pid);
    const failed = FAILED.exec(name)?.[1];
    if (failed !== undefined) return sentence(program, Number(failed));
    if (!WAITING.test(name)) return undefined;
    await sleep(POLL_MS);
  }
  return undefined;
}

/** Formats an exec error as the engine's own runtime would. */
function sentence(program: string, errno: number): string {
  const start = `unable to start container process: exec: ${JSON.stringify(program)}:`;
  if (!program.includes('/')) return `${start} executable file not found in $PATH`;
  const said: Record<number, string> = { 2: 'no such file or directory', 20: 'not a directory' };
  if (errno === 13) return `${start} permission denied`;
  return `${start} stat ${program}: ${said[errno] ?? `error ${errno}`}`;
}
