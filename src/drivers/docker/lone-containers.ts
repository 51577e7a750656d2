/** Containers of Pods that have no other one: made with the Pod's namespaces, connected once they run. */
import type { ImageCommand } from './images.ts';
import { existsSync, readFileSync, writeFileSync, chmodSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerCreateOptions } from 'dockerode';
import type { ContainerSpec, ContainerState, SandboxSpec } from '#src/base/ports/runtime.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { call, engineFault, withDeadline } from './engine.ts';
import { type Coming, inAll, inspect, inspectKnown, inspectListed, listKind, type Host } from './host.ts';
import { failureFile, holdNetwork, isLone, takePlace, type FoundMember, type LonePod } from './lone-pods.ts';
import { elsewhere, isOfContainer, killOfContainer } from '../engines/cgroup.ts';
import { LABEL } from '../engines/mounts.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import { run } from '../system/commands.ts';
import { staticProgram } from '../engines/demo-image.ts';

/** The time limit for the end of a container that was killed. */
const END_MS = 10_000;

/** Returns true if Pods of one container need no sandbox here. */
export async function canBeAlone(host: Host): Promise<boolean> {
  if (process.platform !== 'linux' || (await host.isPodman())) return false;
  // SELinux lets no container run a file of the node.
  if ((await host.enforced()).some((option) => option.startsWith('name=selinux'))) return false;
  return (await host.gate()) !== undefined;
}

export const gateOf = async (host: Pick<Host, 'files'>): Promise<string | undefined> =>
  await placeGate(join(host.files, '..'));

/** All containers that the engine has for this node, whatever their sandboxes. */
export async function findMembers(host: Host): Promise<FoundMember[]> {
  const found = await inAll(await listKind(host, 'container'), async (listed): Promise<FoundMember[]> => {
    const { Id: id, Labels } = listed;
    const isFirst = Labels[LABEL.isFirst] === 'true';
    const [sandboxId = '', podUid = '', podName = ''] = [LABEL.sandbox, LABEL.podUid, LABEL.podName].map(
      (label) => Labels[label],
    );
    const member = { id, pid: undefined, isFirst, sandboxId, podUid, podName };
    try {
      const info = await inspectListed(host, listed);
      return info ? [{ ...member, pid: info.State.Running ? info.State.Pid : 0 }] : [];
    } catch {
      return [member]; // The container hangs in the engine, and is inspected again later.
    }
  });
  return found.flat();
}

export async function createLone(
  host: Host,
  lone: LonePod,
  { spec, body }: { spec: ContainerSpec; body: ContainerCreateOptions },
): Promise<string> {
  const { mate, settled } = await takePlace(lone);
  try {
    const path = mate || lone.spec.hostNetwork ? undefined : await host.gate();
    const command = path === undefined ? [] : commandOf(spec, await host.images.commandOf(spec.image));
    // Without a command the engine reports the mistake.
    const gate = path === undefined || command.length === 0 ? undefined : { path, command };
    const joined = mate && { id: mate.id, sharesMemory: mate.isFirst && !(await hasOwnMemory(host, mate.id)) };
    const wanted = loneBody(body, { pod: lone.spec, mate: joined, gate });
    const { id } = await make(host, wanted, path);
    host.coming.set(id, { lone, isFirst: !mate, program: gate?.command[0], settled });
    return id;
  } catch (error) {
    settled();
    throw error;
  }
}

/** The engine lets no container join the shared memory of one that has a volume there, or has joined another one itself. */
async function hasOwnMemory(host: Host, id: string): Promise<boolean> {
  const { Mounts } = await inspectKnown(host, id);
  return Mounts.some(({ Destination }) => Destination === '/dev/shm');
}

async function make(
  { engine }: Host,
  wanted: ContainerCreateOptions,
  gatePath: string | undefined,
): Promise<{ id: string }> {
  try {
    return await call(engine, 'create container', engine.calls.createContainer(wanted));
  } catch (error) {
    const isAbsent = gatePath !== undefined && messageOf(error).endsWith(`does not exist: ${gatePath}`);
    throw isAbsent ? elsewhere(engine, `${gatePath} is not there`) : error;
  }
}

/**
 * Lets a started container in: its network is connected, and its program runs when this resolves. Faults: RUNTIME_START_FAILED.
 */
export async function letIn(
  host: Host,
  id: string,
  { lone, isFirst, program }: Coming,
  connect: ((netnsPath: string) => Promise<void>) | undefined,
): Promise<void> {
  const { State } = await inspect(host, id);
  if (!State.Running) return;
  const pid = State.Pid;
  const bringsNetwork = isFirst && !lone.spec.hostNetwork;
  if (bringsNetwork && !isOfContainer(pid, id)) {
    // The container may have ended between the two inspections.
    if (!(await inspect(host, id)).State.Running) return;
    await end(host, id, pid);
    throw elsewhere(host.engine, `process ${pid} here is another one, or none`);
  }
  lone.members.set(id, { id, pid, isFirst });
  const giveUp = async (): Promise<void> => {
    await end(host, id, pid);
    // An engine that is away cannot tell the end, and the process may exist for a moment: no container may join it any more.
    lone.members.set(id, { id, pid: 0, isFirst });
  };
  if (!bringsNetwork) return;
  holdNetwork(lone, pid);
  if (!connect) return;
  try {
    await connect(`/proc/${pid}/ns/net`);
  } catch (error) {
    await giveUp();
    throw new Fault('RUNTIME_START_FAILED', `its network cannot be connected: ${messageOf(error)}`, 'later', error);
  }
  const wrong = program === undefined ? undefined : await passGate(pid, program);
  if (wrong === undefined) return;
  // The failure is written before the end of the container is seen.
  writeFileSync(failureFile(host.files, lone.id, id), wrong);
  await giveUp();
  throw new Fault('RUNTIME_START_FAILED', wrong, 'never');
}

/**
 * The container was started again by another client (`docker restart`): it would wait for a network that is never connected. After
 * its end the Pod gets a new container.
 */
export async function endRestarted(host: Host, id: string): Promise<void> {
  try {
    const member = await host.lonePods.member(id);
    if (!member?.isFirst || member.pid === undefined || isOfContainer(member.pid, id)) return;
    const { Config, State } = await inspect(host, id);
    if (!State.Running || State.Pid === member.pid || Config.Entrypoint?.[0] !== GATE_PATH) return;
    host.log.info('a container was started again by somebody else; it is made anew', { container: id.slice(0, 12) });
    await end(host, id, State.Pid);
  } catch (error) {
    host.log.debug('a container that was started again cannot be looked at', {
      container: id,
      error: messageOf(error),
    });
  }
}

/**
 * An engine that is away or hangs must not leave the container behind: the next one would join a network that is never connected.
 */
export async function end(host: Host, id: string, pid: number): Promise<void> {
  const container = host.engine.calls.getContainer(id);
  const ended = container.wait() as Promise<unknown>;
  ended.catch(() => undefined); // The call may still fail after the deadline.
  const isKilled = killed(pid, id);
  if (!isKilled) await container.kill({ signal: 'SIGKILL' }).catch(() => undefined); // It has ended.
  const late = (): Error => new Fault('RUNTIME_UNAVAILABLE', `container ${id.slice(0, 12)} does not end`, 'later');
  await withDeadline(ended, END_MS, late).catch((error: unknown) => {
    if (!isKilled) throw engineFault(host.engine, error, `end of container ${id.slice(0, 12)}`);
  });
  host.known.delete(id);
}

function killed(pid: number, id: string): boolean {
  try {
    return killOfContainer(pid, id);
  } catch {
    return false; // It has just ended, or is not ours to kill.
  }
}

/** The engine takes the gate for the program: that it became nothing else is for us to tell. */
export function withStartFailure({ files }: Host, state: ContainerState): ContainerState {
  if (state.state !== 'exited' || !isLone(state.sandboxId)) return state;
  const path = failureFile(files, state.sandboxId, state.id);
  if (!existsSync(path)) return state;
  return { ...state, exitCode: 128, reason: 'StartError', message: readFileSync(path, 'utf8') };
}

// Makes the requests to the engine for a Pod that is one container. Pure.

/** The program and its arguments, as the engine would put them together. */
export function commandOf({ command = [], args = [] }: ContainerSpec, image: ImageCommand): string[] {
  if (command.length > 0) return [...command, ...args];
  // An empty name is how some images take back the one of their base.
  const entrypoint = image.entrypoint.join('') === '' ? [] : image.entrypoint;
  return [...entrypoint, ...(args.length > 0 ? args : image.cmd)];
}

/** `body`: that of a container in a sandbox. */
function loneBody(
  body: ContainerCreateOptions,
  options: {
    pod: SandboxSpec;
    /** The container whose namespaces it joins; absent: it is the first, and has its own or those of the machine. */
    mate?: { id: string; sharesMemory: boolean } | undefined;
    /** The gate on this machine, and what it becomes; for one that has a network of its own. */
    gate?: { path: string; command: string[] } | undefined;
  },
): ContainerCreateOptions {
  const { pod, mate, gate } = options;
  const { HostConfig = {} } = body;
  const joined = mate && `container:${mate.id}`;
  const hasNetwork = joined === undefined && !pod.hostNetwork;
  return {
    ...body,
    // A container that joins another has the other's hostname, and one in the host's network has the host's.
    ...(hasNetwork ? { Hostname: pod.hostname.slice(0, 64), NetworkDisabled: true } : {}),
    ...(gate ? { Entrypoint: [GATE_PATH], Cmd: gate.command } : {}),
    Labels: { ...body.Labels, ...(mate ? {} : { [LABEL.isFirst]: 'true' }) },
    HostConfig: {
      ...HostConfig,
      NetworkMode: pod.hostNetwork ? 'host' : (joined ?? 'none'),
      IpcMode: pod.hostIpc ? 'host' : mate?.sharesMemory ? `container:${mate.id}` : 'shareable',
      Mounts: [
        ...(gate ? [{ Type: 'bind' as const, Source: gate.path, Target: GATE_PATH, ReadOnly: true }] : []),
        ...(HostConfig.Mounts ?? []),
      ],
    },
  };
}

// Starts a container that has its network to itself. The engine starts the container's program before anybody can connect that
// network; so it starts this one instead, which waits for the default route and then becomes the program. Its source, and how it is
// compiled: start-gate.c.

/** The path of the gate in a container: /dev is made for each, so that nothing is left in its image. */
const GATE_PATH = '/dev/kontiki-start';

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

/** The kernel's names of the process before it is the gate, while it waits, and when it could not become the program. */
const WAITING = /^(kontiki-start|runc:.*)$/;
const FAILED = /^start failed (\d\d)$/;
const LOOK_MS = 1;
/** A program that is read from a slow disk is not started yet, and is not waited for any longer. */
const LOOKS_MAX = 5000;

/** Writes the gate, and returns its path on this machine; undefined: it cannot run here. */
export async function placeGate(directory: string): Promise<string | undefined> {
  if (process.platform !== 'linux' || process.arch !== 'x64') return undefined;
  const path = join(directory, 'start-gate');
  const program = staticProgram(CODE);
  // A node that starts on a full disk has it already.
  if (!existsSync(path) || !readFileSync(path).equals(program)) {
    mkdirSync(directory, { recursive: true });
    writeFileSync(`${path}.new`, program);
    renameSync(`${path}.new`, path);
  }
  // The mode is set whatever the node's umask is: a container may have any user.
  chmodSync(path, 0o755);
  // A disk may be mounted so that nothing on it can be run; without a program to become it ends at once.
  return await run(path, []).then(
    () => path,
    () => undefined,
  );
}

const nameOf = (pid: number): string => {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trimEnd();
  } catch {
    return ''; // It has ended.
  }
};

/**
 * Lets a container pass once its network is there. Resolves when the program runs or has run, with the error if it could not be
 * started.
 */
export async function passGate(pid: number, program: string): Promise<string | undefined> {
  for (let looks = 0; looks < LOOKS_MAX; looks += 1) {
    const name = nameOf(pid);
    const failed = FAILED.exec(name)?.[1];
    if (failed !== undefined) return sentence(program, Number(failed));
    if (!WAITING.test(name)) return undefined;
    await sleep(LOOK_MS);
  }
  return undefined;
}

/** The error in the words of the engine's own runtime. */
function sentence(program: string, errno: number): string {
  const start = `unable to start container process: exec: ${JSON.stringify(program)}:`;
  if (!program.includes('/')) return `${start} executable file not found in $PATH`;
  const said: Record<number, string> = { 2: 'no such file or directory', 20: 'not a directory' };
  if (errno === 13) return `${start} permission denied`;
  return `${start} stat ${program}: ${said[errno] ?? `error ${errno}`}`;
}
