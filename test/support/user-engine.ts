/**
 * Starts Docker engines as ordinary users have them, each with a bridge in a network namespace of the test. Needs root.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { findProgram } from '#src/drivers/system/commands.ts';
import { eventually, type Lab } from './lab.ts';
import { removeCgroups } from './reap.ts';

const NOBODY = 65_534;
const ROOTLESS = '/usr/share/docker.io/contrib/dockerd-rootless.sh';
/**
 * The command with which Docker's rootless startup script re-executes itself, but with an empty network in place of
 * slirp4netns. The test needs no outside connection, and on machines without udev only root may open /dev/net/tun.
 */
const ROOTLESSKIT =
  'rootlesskit --copy-up=/etc --copy-up=/run --propagation=rslave unshare --net env _DOCKERD_ROOTLESS_CHILD=1 DOCKERD_ROOTLESS_ROOTLESSKIT_NET=none'.split(
    ' ',
  );
/**
 * The CPU weight of the one control group that holds all nodes and Pods, which would otherwise get the CPU time of a
 * single process.
 */
const CPU_SHARES = '4096';

/**
 * How the user reaches Docker:
 * - group: root's engine in the user's network, with a socket for the user's group.
 * - apart: the same, but in a network that the user cannot reach, as in a virtual machine.
 * - rootless: the user's own engine.
 */
export type EngineKind = 'group' | 'apart' | 'rootless';

export const canStartEngine = (kind: EngineKind): boolean =>
  findProgram('dockerd') !== undefined &&
  (kind !== 'rootless' || (existsSync(ROOTLESS) && ['rootlesskit', 'newuidmap'].every((name) => findProgram(name))));

/**
 * Starts an engine for the lab's user, nobody, and makes it that user's current Docker context. The lab must have no DOCKER_HOST.
 * Returns the function that stops it.
 */
export async function startUserEngine(lab: Lab, kind: EngineKind): Promise<() => Promise<void>> {
  const home = dirname(lab.data);
  const folder = join(home, 'engine');
  const at = (name: string): string => join(folder, name);
  mkdirSync(folder);
  if (kind === 'rootless') chownSync(folder, NOBODY, NOBODY);
  writeFileSync(at('config.json'), '{}');
  const host = `unix://${at('docker.sock')}`;
  const flags = [
    `--host=${host}`,
    `--config-file=${at('config.json')}`,
    `--data-root=${at('data')}`,
    `--exec-root=${at('exec')}`,
    `--pidfile=${at('pid')}`,
  ];
  const inLab = ['nsenter', `--net=/run/netns/${lab.id}`];
  const dockerd = ['dockerd', ...flags, '--group=nogroup', `--cgroup-parent=/${lab.id}`];
  const commands = {
    group: [...inLab, ...dockerd],
    apart: ['unshare', '--net', ...dockerd],
    rootless: [...inLab, ...asRootless(folder), ...ROOTLESSKIT, ROOTLESS, ...flags],
  };
  const [program = '', ...args] = commands[kind];
  const log = openSync(at('log'), 'w');
  const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', HOME: folder, XDG_RUNTIME_DIR: folder, KONTIKI_LAB: lab.id };
  if (kind !== 'rootless' && existsSync('/sys/fs/cgroup/cpu')) {
    mkdirSync(`/sys/fs/cgroup/cpu/${lab.id}`);
    writeFileSync(`/sys/fs/cgroup/cpu/${lab.id}/cpu.shares`, CPU_SHARES);
  }
  const child = spawn(program, args, { env, detached: true, stdio: ['ignore', log, log] });
  const ended = once(child, 'exit');
  await eventually('the engine answers', 30_000, async () => {
    return child.exitCode !== null || (await lab.exec('docker', '--host', host, 'version')).code === 0;
  });
  if (child.exitCode !== null)
    throw new Error(`dockerd does not start: ${readFileSync(at('log'), 'utf8').slice(-2000)}`);
  await lab.exec('docker', 'context', 'create', kind, '--docker', `host=${host}`);
  await lab.exec('docker', 'context', 'use', kind);
  execFileSync('chown', ['-R', String(NOBODY), join(home, '.docker')]);
  return async () => {
    child.kill();
    await ended;
    removeCgroups(lab.id);
  };
}

/**
 * Returns a command prefix that switches to nobody, with the subordinate ids that a login user has. Those ids exist
 * only in the engine's mount namespace.
 */
function asRootless(folder: string): string[] {
  const ids = join(folder, 'ids');
  writeFileSync(ids, 'nobody:100000:65536\n');
  const script = 'mount --bind "$0" /etc/subuid && mount --bind "$0" /etc/subgid && exec "$@"';
  return [
    'unshare',
    '--mount',
    'sh',
    '-c',
    script,
    ids,
    'setpriv',
    `--reuid=${NOBODY}`,
    `--regid=${NOBODY}`,
    '--clear-groups',
  ];
}
