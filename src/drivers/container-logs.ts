/**
 * The directories in which log collectors find a node's container logs, in the Kubernetes layout:
 *
 *   pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log        the file that the engine writes
 *   containers/POD_NAMESPACE_CONTAINER-ID.log           a link to it
 *
 * The first path is a hard link to the engine's file, so that a Pod that mounts only these directories can read it.
 * When the engine rotates a log, the link moves to the new file, and the previous file stays available as ATTEMPT.log.1
 * for readers that have not finished it. Where a hard link is impossible (another disk, or a node that is not root), a
 * symbolic link is used; collectors mount the engine's directory too.
 */
import {
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import type { ContainerLog, ContainerLogs } from '#src/base/ports/runtime.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from './clock.ts';
import { readLinkTarget } from './system/link-target.ts';
import { ROTATED } from '#src/base/rotate-log.js';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_LINKED: ExpiringProblemKind = {
  part: 'container-logs',
  effect: 'Log collectors that read /var/log miss containers of this node.',
  expiresMs: 60_000,
};

const HOST_FOLDER = '/var/log';
const PODS = 'pods';
const CONTAINERS = 'containers';
/** How often the node checks for rotated log files, in order to link the new file. */
const POLL_MS = 1000;

export function createContainerLogs(options: {
  /** This node's log directory. */
  directory: string;
  /**
   * True if this is the only node on its machine. The logs are then also linked into the machine's own log directory,
   * for programs outside the cluster.
   */
  isAlone: boolean;
  log: Log;
  /** The machine's log directory; /var/log by default. */
  hostFolder?: string;
}): ContainerLogs {
  const { directory, isAlone, log, hostFolder = HOST_FOLDER } = options;
  /** The paths of the engine's log files, keyed by their names below `directory`. */
  let files = new Map<string, string>();
  /** The symbolic links, keyed by their names below `directory`. */
  let links = new Map<string, string>();
  let hostTexts = new Set<string>();
  let isKnown = false;
  const once = createOnce(log);

  /**
   * Links each container's current log file. A container whose log file does not exist yet is linked at the next check.
   */
  const follow = (): void => {
    for (const [name, path] of files)
      once('failed to link a container log into the Pod log directory', () => giveName(path, join(directory, name)));
  };

  /** Mirrors names from `directory` in the machine's log directory. Only links that this node created are changed. */
  const publish = (names: readonly string[]): void => {
    for (const name of names) {
      const at = join(hostFolder, name);
      if (readLinkTarget(at) === join(directory, name)) continue;
      rmSync(at, { force: true });
      mkdirSync(dirname(at), { recursive: true, mode: 0o755 });
      symlinkSync(join(directory, name), at);
    }
  };

  const loop = createLoop({ clock: unrefClock, run: follow, pauseMs: POLL_MS });
  loop.start();

  return {
    ownPath(path) {
      const name = [PODS, CONTAINERS].find((one) => isAtOrBelow(path, join(HOST_FOLDER, one)));
      return name === undefined ? undefined : join(directory, path.slice(HOST_FOLDER.length));
    },
    show(logs) {
      const wanted = namesOf(logs, files);
      once('failed to publish container logs for log collectors', () => {
        if (!isKnown) for (const one of [PODS, CONTAINERS]) mkdirSync(join(directory, one), { recursive: true });
        const before = isKnown ? [...files.keys(), ...links.keys()] : namesBelow(directory);
        const isWanted = (name: string): boolean => wanted.files.has(name) || wanted.links.has(name);
        for (const name of before) if (!isWanted(name) && !isWanted(logOf(name))) forget(directory, name);
        for (const [name, text] of wanted.links)
          if (readLinkTarget(join(directory, name)) !== text) {
            rmSync(join(directory, name), { force: true });
            symlinkSync(text, join(directory, name));
          }
      });
      ({ files, links } = wanted);
      follow();
      if (isAlone) {
        const shown = new Set([...links.keys(), ...[...files.keys()].map((name) => dirname(dirname(name)))]);
        once(`failed to link container logs into ${hostFolder}; they are only in ${directory}`, () => {
          if (!isKnown) removeDangling(hostFolder, directory);
          for (const name of hostTexts.difference(shown)) removeOwnLink(join(hostFolder, name), join(directory, name));
          publish([...shown.difference(hostTexts)]);
        });
        hostTexts = shown;
      }
      isKnown = true;
    },
    stop: () => loop.stop(),
  };
}

/** Computes the files and links for the given logs. A log whose path is currently unknown keeps its existing link. */
function namesOf(
  logs: readonly ContainerLog[],
  before: ReadonlyMap<string, string>,
): { files: Map<string, string>; links: Map<string, string> } {
  const files = new Map<string, string>();
  const links = new Map<string, string>();
  for (const { id, podNamespace, podName, podUid, container, attempt, path } of logs) {
    const place = `${podNamespace}_${podName}_${podUid}/${container}/${attempt}.log`;
    const file = path ?? before.get(`${PODS}/${place}`);
    if (file === undefined) continue;
    files.set(`${PODS}/${place}`, file);
    links.set(`${CONTAINERS}/${podName}_${podNamespace}_${container}-${id}.log`, `../${PODS}/${place}`);
  }
  return { files, links };
}

/** The log to which a rotated file belongs. */
const logOf = (name: string): string => (name.endsWith(ROTATED) ? name.slice(0, -ROTATED.length) : name);

const isAtOrBelow = (path: string, folder: string): boolean => path === folder || path.startsWith(`${folder}/`);

function giveName(path: string, name: string): void {
  const file = statSync(path, { throwIfNoEntry: false });
  const named = lstatSync(name, { throwIfNoEntry: false });
  if (file !== undefined && named?.ino === file.ino && named.dev === file.dev) return;
  if (named?.isSymbolicLink() && readLinkTarget(name) === path) return;
  // Skip a missing log file: the engine creates it only when the container starts, and removes it with the container.
  // Without its directory and without an earlier hard link, the file may just be invisible to this process.
  if (file === undefined && (named?.isFile() || existsSync(dirname(path)))) return;
  mkdirSync(dirname(name), { recursive: true, mode: 0o755 });
  const made = `${name}.new`;
  rmSync(made, { force: true });
  try {
    linkSync(path, made);
  } catch {
    symlinkSync(path, made);
  }
  if (named?.isFile()) {
    const before = `${name}${ROTATED}`;
    rmSync(before, { force: true });
    try {
      // After several rotations since the last check, the engine's own rotated file is newer than the file that is
      // currently linked.
      linkSync(path + ROTATED, before);
    } catch {
      linkSync(name, before);
    }
  }
  renameSync(made, name);
}

/** All files and links below the directory, with paths relative to it. */
function namesBelow(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => !entry.isDirectory())
    .map((entry) => join(entry.parentPath, entry.name).slice(directory.length + 1));
}

/** Removes a link and any directories that become empty. */
function forget(directory: string, name: string): void {
  for (const end of ['', ROTATED]) rmSync(join(directory, name + end), { force: true });
  for (let folder = dirname(name); folder.includes('/'); folder = dirname(folder)) {
    try {
      rmdirSync(join(directory, folder));
    } catch {
      return; // The directory still holds another container's log, or was already removed.
    }
  }
}

function removeOwnLink(path: string, text: string): void {
  if (readLinkTarget(path) === text) rmSync(path, { force: true });
}

/** Removes links left by earlier runs of this node, and by nodes whose data was deleted. */
function removeDangling(hostFolder: string, directory: string): void {
  for (const folder of [PODS, CONTAINERS]) {
    const at = join(hostFolder, folder);
    for (const name of existsSync(at) ? readdirSync(at) : []) {
      const text = readLinkTarget(join(at, name));
      const isOurs = text?.endsWith(`/${folder}/${name}`) === true;
      if (isOurs && (text.startsWith(`${directory}/`) || !existsSync(text))) rmSync(join(at, name), { force: true });
    }
  }
}

/** Returns a function that runs an action. A failure is logged only once, and the node continues. */
function createOnce(log: Log): (what: string, act: () => void) => void {
  const reported = new Set<string>();
  return (what, act) => {
    try {
      act();
    } catch (error) {
      // Without root the machine's log directory is not writable, which is an expected limitation and not a failure.
      const isLimit = (error as NodeJS.ErrnoException).code === 'EACCES' && process.getuid?.() !== 0;
      if (!isLimit) log.problems.failed(NOT_LINKED, `${what}: ${errorMessageOf(error)}`);
      if (reported.has(what)) return;
      reported.add(what);
      log.warn(what, { error: errorMessageOf(error) });
    }
  };
}
