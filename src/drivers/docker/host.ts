/** The state that the parts of the driver share: the engine, what is known of its objects, and how they are inspected. */
import { join } from 'node:path';
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode';
import type { Log } from '#src/base/ports/clock.ts';
import { Fault } from '#src/base/fault.ts';
import type { HostPorts } from '../host-ports/host-ports.ts';
import { call, withDeadline, type Engine } from './engine.ts';
import type { Images } from './images.ts';
import type { LonePod, LonePods } from './lone-pods.ts';
import { LABEL } from '../engines/mounts.ts';
import type { SubPaths } from '../volumes/sub-path.ts';
import { lchownSync, lstatSync, readdirSync } from 'node:fs';
import { referenceOf, DEMO_IMAGE } from '../engines/demo-image.ts';
import type { ContainerState } from '#src/base/ports/runtime.ts';
import { openLogs } from './sessions.ts';
import { readMessageFile } from '../engines/log-files.ts';

/** A container that cannot be inspected must not hold up a list (moby#44300), nor a list all Pods. */
export const ANSWER_TIMEOUT_MS = 5000;
/** Inspected and kept; more are asked for again. */
const KNOWN_MAX = 4096;
const INSPECTS_AT_ONCE = 8;

export interface Host {
  node: string;
  /** The node's data directory. */
  directory: string;
  log: Log;
  engine: Engine;
  images: Images;
  hostPorts: HostPorts;
  terminationMessages: TerminationMessages;
  subPaths: SubPaths;
  /** Security options that the engine enforces: `name=seccomp,profile=default` and the like. */
  enforced: () => Promise<readonly string[]>;
  /** The user of the machine that is root in containers, when the engine makes user namespaces. */
  remapped: () => Promise<RemappedRoot | undefined>;
  /** Returns true if the engine is Podman, which also speaks Docker's API. */
  isPodman: () => Promise<boolean>;
  /** The Pods that consist of one container. */
  lonePods: LonePods;
  /** The containers of these Pods that are not started yet. */
  coming: Map<string, Coming>;
  /** By container, until its start: its volumes that this node has mounted (hidden-mounts.ts). */
  mounted: Map<string, string[]>;
  /** The gate that they start with; undefined: it cannot be used here. */
  gate: () => Promise<string | undefined>;
  /** Pods' hosts and resolv.conf files. */
  files: string;
  /** The network sandboxes get. */
  networkMode: string;
  /** Inspected objects that cannot have changed: ended ones, and running ones no event was seen for. */
  known: Map<string, ContainerInspectInfo>;
  /** The inspections under way. An inspection that hangs is not repeated meanwhile. */
  inspecting: Map<string, Promise<ContainerInspectInfo>>;
  /** The time for one answer about containers. */
  answerTimeoutMs: number;
}

/** A container between its creation and its start. */
export interface Coming {
  lone: LonePod;
  isFirst: boolean;
  /** The program that the gate becomes; absent: the container has no gate. */
  program?: string | undefined;
  /** Called when other containers of its Pod may go on. */
  settled: () => void;
}

/** Does the work for all items, a few at once. */
export async function inAll<T, R>(items: T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let index = next++; index < items.length; index = next++) results[index] = await work(items[index] as T);
  };
  await Promise.all(Array.from({ length: Math.min(INSPECTS_AT_ONCE, items.length) }, worker));
  return results;
}

export async function listKind(
  { engine, directory, node, answerTimeoutMs }: Host,
  kind: 'sandbox' | 'container',
): Promise<ContainerInfo[]> {
  const label = [`${LABEL.node}=${node}`, `${LABEL.directory}=${directory}`, `${LABEL.kind}=${kind}`];
  const asked = call(engine, 'list', engine.calls.listContainers({ all: true, filters: { label } }));
  asked.catch(() => undefined); // The call may still fail after the deadline.
  const late = (): Error =>
    new Fault('RUNTIME_UNAVAILABLE', `the engine did not list its containers within ${answerTimeoutMs} ms`, 'later');
  const listed: unknown = await withDeadline(asked, answerTimeoutMs, late);
  if (!Array.isArray(listed)) throw nonsense(engine, 'a list of containers');
  return listed as ContainerInfo[];
}

const nonsense = ({ where }: Engine, wanted: string): Fault =>
  new Fault(
    'RUNTIME_UNAVAILABLE',
    `what answers at ${where} is no container engine: it was asked for ${wanted}`,
    'later',
  );

export async function inspect(host: Host, id: string): Promise<ContainerInspectInfo> {
  const { engine, known } = host;
  const info = await call(engine, `container ${id.slice(0, 12)}`, engine.calls.getContainer(id).inspect());
  if (!(info as Partial<ContainerInspectInfo>).State?.Status || !info.Id) throw nonsense(engine, 'one container');
  if (info.State.Running || info.State.Status === 'exited') known.set(info.Id, info);
  // An event tells of removed containers; a broken stream may have lost it.
  if (known.size > KNOWN_MAX) known.delete(known.keys().next().value ?? '');
  return info;
}

export const inspectKnown = (host: Host, id: string): Promise<ContainerInspectInfo> => {
  const known = host.known.get(id);
  return known ? Promise.resolve(known) : inspect(host, id);
};

/** An inspect costs the engine 10 ms; what the list shows unchanged is not asked for again. */
export async function inspectListed(host: Host, listed: ContainerInfo): Promise<ContainerInspectInfo | undefined> {
  const known = host.known.get(listed.Id);
  if (known && known.State.Status === listed.State) return known;
  const late = (): Error =>
    new Fault('RUNTIME_UNAVAILABLE', `container ${listed.Id.slice(0, 12)} cannot be inspected`, 'later');
  let work = host.inspecting.get(listed.Id);
  if (!work) {
    work = inspect(host, listed.Id).finally(() => host.inspecting.delete(listed.Id));
    work.catch(() => undefined); // The call may still fail after the deadline.
    host.inspecting.set(listed.Id, work);
  }
  try {
    return await withDeadline(work, host.answerTimeoutMs, late);
  } catch (error) {
    if (error instanceof Fault && error.code === 'RUNTIME_NOT_FOUND') return undefined;
    throw error;
  }
}

/** The folder of one sandbox: its Pod's hosts, resolv.conf and termination messages. */
export const filesOf = (host: Host, podUid: string, attempt: number): string =>
  join(host.files, `${podUid}-${attempt}`);

// User namespaces: an engine that was started with `userns-remap` gives containers users of their own, whose root has no rights on
// this machine. Pods get them with `hostUsers: false`; the others are as on any engine.

/** The user of this machine that is root in containers. */
interface RemappedRoot {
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

const VOLUMES = '/volumes';

/** The work of giveToGroup in src/drivers/volumes/volumes.ts, as a program of its own. */
const GIVE = `const fs=require('fs'),[root,group,file]=process.argv.slice(1);const give=(path)=>{const s=fs.lstatSync(path);
fs.lchownSync(path,s.uid,+group);if(s.isSymbolicLink())return;fs.chmodSync(path,s.mode&4095|+file|(s.isDirectory()?1096:0));
if(s.isDirectory())for(const name of fs.readdirSync(path))give(path+'/'+name)};give(root)`;

export interface RootHelper {
  /** Remove a path below the directory of volumes. */
  remove(path: string): Promise<void>;
  giveToGroup(path: string, group: number, access: 'read' | 'write'): Promise<void>;
}

/** Work on a node's volumes that only root may do, for a node that is not: containers write there as root. */
export function createRootHelper(options: { engine: Engine; images: Images; directory: string }): RootHelper {
  const { engine, images, directory } = options;
  async function run(command: string[]): Promise<void> {
    await images.ensure(DEMO_IMAGE, 'IfNotPresent');
    const helper = await call(
      engine,
      'create helper',
      engine.calls.createContainer({
        Image: referenceOf(DEMO_IMAGE),
        Entrypoint: command,
        User: '0',
        HostConfig: { NetworkMode: 'none', Mounts: [{ Type: 'bind', Source: directory, Target: VOLUMES }] },
      }),
    );
    try {
      await call(engine, 'start helper', helper.start());
      await call(engine, 'wait for helper', helper.wait());
    } finally {
      await call(engine, 'remove helper', helper.remove({ force: true, v: true }));
    }
  }
  return {
    remove: (path) => run(['rm', '-rf', `${VOLUMES}/${path}`]),
    giveToGroup: (path, group, access) =>
      run(['node', '-e', GIVE, `${VOLUMES}/${path}`, String(group), String(access === 'write' ? 0o660 : 0o440)]),
  };
}

/** The limits of Kubernetes' kubelet. */
const LOG_BYTES_MAX = 2048;
const LOG_LINES_MAX = 80;
/** Messages of ended containers that are kept, since each look asks for them. */
const KEPT_MAX = 4096;

interface TerminationMessages {
  /** The state with its message, when it has ended and left one. */
  add(info: ContainerInspectInfo, state: ContainerState): Promise<ContainerState>;
}

/**
 * The termination messages of containers: a file of the host that each finds at its own path, and the end of the log where the Pod
 * asks for that.
 */
export function createTerminationMessages(engine: Engine): TerminationMessages {
  const kept = new Map<string, string>();

  async function endOfLog(info: ContainerInspectInfo): Promise<string> {
    const options = { follow: false, timestamps: false, tailLines: LOG_LINES_MAX, tty: info.Config.Tty };
    const output = await openLogs(engine, info.Id, options);
    let text = '';
    await output.pump((chunk) => void (text = (text + Buffer.from(chunk).toString('utf8')).slice(-LOG_BYTES_MAX)));
    return text;
  }

  async function find(info: ContainerInspectInfo, exitCode: number): Promise<string> {
    const file = info.Config.Labels[LABEL.message];
    const said = file === undefined ? '' : readMessageFile(file);
    const asksLog = info.Config.Labels[LABEL.messageOrLogs] === 'true';
    return said === '' && asksLog && exitCode !== 0 ? await endOfLog(info).catch(() => '') : said; // Without a log there is no message.
  }

  return {
    async add(info, state) {
      if (state.state !== 'exited' || state.message !== undefined) return state;
      let message = kept.get(state.id);
      if (message === undefined) {
        message = await find(info, state.exitCode ?? 0);
        kept.set(state.id, message);
        if (kept.size > KEPT_MAX) kept.delete(kept.keys().next().value ?? '');
      }
      return message === '' ? state : { ...state, message };
    },
  };
}
