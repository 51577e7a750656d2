/**
 * The folders of a node in which collectors of logs find its containers, laid out as Kubernetes has them:
 *
 *   pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log        the file that the engine writes
 *   containers/POD_NAMESPACE_CONTAINER-ID.log           a link to it
 *
 * The first is a second name of the same file (a hard link), so that a Pod which has only these folders mounted can read it. An
 * engine that rotates a log continues in a new file, which gets the name then; the file before is ATTEMPT.log.1, for those who have
 * not read all of it. Where there can be no second name (another disk, a node that is not root) it is a symbolic link: collectors
 * mount the engine's folder, too.
 */
import {
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import type { ContainerLog, ContainerLogs } from '#src/base/ports/runtime.ts';
import type { Log } from '#src/base/ports/log.ts';
import { messageOf } from '#src/base/fault.ts';
import { createLoop } from '#src/base/loop.ts';
import { quietClock } from './clock.ts';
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
/** The interval at which rotated log files are looked for, to give the new file its name. */
const LOOK_MS = 1000;

export function createContainerLogs(options: {
  /** The folder of this node. */
  directory: string;
  /** The only node of its machine shows them in the machine's own folders, too, for programs outside of the cluster. */
  isAlone: boolean;
  log: Log;
  /** The folder of the machine. */
  hostFolder?: string;
}): ContainerLogs {
  const { directory, isAlone, log, hostFolder = HOST_FOLDER } = options;
  /** The engine's file, by its name below `directory`. */
  let files = new Map<string, string>();
  /** Links, by their names below `directory`. */
  let links = new Map<string, string>();
  let hostTexts = new Set<string>();
  let isKnown = false;
  const once = createOnce(log);

  /** A container whose file does not exist yet is named at the next look. */
  const follow = (): void => {
    for (const [name, path] of files)
      once('the log of a container has no place among those of its node', () => giveName(path, join(directory, name)));
  };

  /** As `directory` has it; only names that are ours are touched. */
  const publish = (names: readonly string[]): void => {
    for (const name of names) {
      const at = join(hostFolder, name);
      if (linkText(at) === join(directory, name)) continue;
      rmSync(at, { force: true });
      mkdirSync(dirname(at), { recursive: true, mode: 0o755 });
      symlinkSync(join(directory, name), at);
    }
  };

  const loop = createLoop({ clock: quietClock, look: follow, pauseMs: LOOK_MS });
  loop.start();

  return {
    ownPath(path) {
      const name = [PODS, CONTAINERS].find((one) => isAtOrBelow(path, join(HOST_FOLDER, one)));
      return name === undefined ? undefined : join(directory, path.slice(HOST_FOLDER.length));
    },
    show(logs) {
      const wanted = namesOf(logs, files);
      once('collectors find no logs of containers', () => {
        if (!isKnown) for (const one of [PODS, CONTAINERS]) mkdirSync(join(directory, one), { recursive: true });
        const before = isKnown ? [...files.keys(), ...links.keys()] : namesBelow(directory);
        const isWanted = (name: string): boolean => wanted.files.has(name) || wanted.links.has(name);
        for (const name of before) if (!isWanted(name) && !isWanted(logOf(name))) forget(directory, name);
        for (const [name, text] of wanted.links)
          if (linkText(join(directory, name)) !== text) {
            rmSync(join(directory, name), { force: true });
            symlinkSync(text, join(directory, name));
          }
      });
      ({ files, links } = wanted);
      follow();
      if (isAlone) {
        const shown = new Set([...links.keys(), ...[...files.keys()].map((name) => dirname(dirname(name)))]);
        once(`the logs of containers are in ${directory} and not in ${hostFolder}`, () => {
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

/** A log that is not known at the moment keeps the place that it has. */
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

/** The target of a link; undefined if there is no link. */
function linkText(path: string): string | undefined {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(path) : undefined;
}

function giveName(path: string, name: string): void {
  const file = statSync(path, { throwIfNoEntry: false });
  const named = lstatSync(name, { throwIfNoEntry: false });
  if (file !== undefined && named?.ino === file.ino && named.dev === file.dev) return;
  if (named?.isSymbolicLink() && readlinkSync(name) === path) return;
  // The engine makes it when the container begins, and takes it away with the container.
  if (file === undefined && existsSync(dirname(path))) return;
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
      // After several rotations since the last look, the engine's own file before is newer than the one with the name.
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

/** Removes a name, and the folders that are empty then. */
function forget(directory: string, name: string): void {
  for (const end of ['', ROTATED]) rmSync(join(directory, name + end), { force: true });
  for (let folder = dirname(name); folder.includes('/'); folder = dirname(folder)) {
    try {
      rmdirSync(join(directory, folder));
    } catch {
      return; // The log of another container is there, or it was empty before.
    }
  }
}

function removeOwnLink(path: string, text: string): void {
  if (linkText(path) === text) rmSync(path, { force: true });
}

/** Removes links of earlier lives of this node, and of nodes whose data was deleted. */
function removeDangling(hostFolder: string, directory: string): void {
  for (const folder of [PODS, CONTAINERS]) {
    const at = join(hostFolder, folder);
    for (const name of existsSync(at) ? readdirSync(at) : []) {
      const text = linkText(join(at, name));
      const isOurs = text?.endsWith(`/${folder}/${name}`) === true;
      if (isOurs && (text.startsWith(`${directory}/`) || !existsSync(text))) rmSync(join(at, name), { force: true });
    }
  }
}

/** Runs it; a failure is logged once, and the node continues without it. */
function createOnce(log: Log): (what: string, act: () => void) => void {
  const reported = new Set<string>();
  return (what, act) => {
    try {
      act();
    } catch (error) {
      // Without root the host's folder is out of reach: a limit, not a failure.
      const isLimit = (error as NodeJS.ErrnoException).code === 'EACCES' && process.getuid?.() !== 0;
      if (!isLimit) log.problems.failed(NOT_LINKED, `${what}: ${messageOf(error)}`);
      if (reported.has(what)) return;
      reported.add(what);
      log.warn(what, { error: messageOf(error) });
    }
  };
}
