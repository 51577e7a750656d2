/** Lists the files that Kontiki has installed on a machine, each with a function that removes it, in removal order. */
import { execFile } from 'node:child_process';
import { existsSync, lstatSync, readdirSync, realpathSync, rmdirSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { INGRESS_PROXY_FOLDER } from '#src/base/ports/socket-handover.ts';
import { DEFAULT_CNI_DIRECTORIES, installedCniPluginFiles } from '#src/drivers/cri/cni.ts';
import { connectDockerEngine } from '#src/drivers/docker/engine.ts';
import { GIT_IGNORE } from '#src/host/git-ignore.ts';
import { removePodsParentSettings } from '#src/drivers/pods-cgroup/parent.ts';
import { controlSystemdUnit, reloadSystemdUnits } from '#src/host/supervisor.ts';
import { listMountPoints } from '#src/volumes/process/devices/device.ts';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { detectContainerEngine } from '#src/local/preflight.ts';
import { MEMBERSHIP_FILES } from '../machine/anew.ts';
import { findNodeDataDirectory } from '#src/local/default-data.ts';
import { INSTALLED_COMMAND_PATH } from '../machine/install.ts';
import {
  installedSystemdUnits,
  isSamePath,
  isSystemdOff,
  SYSTEMD_ADMIN_UNIT_FOLDER,
  unitHasConfiguredNode,
} from '#src/local/installed-units.ts';
import {
  DEBIAN_COMMAND_PATH,
  DEBIAN_PROGRAM_DIRECTORY,
  INSTALLED_DATA_DIRECTORY,
  INSTALLED_SETTINGS_PATH,
  SYSTEMD_UNIT_NAME,
} from '#src/local/unit.ts';

export interface UninstallItem {
  kind: 'unit' | 'data' | 'settings' | 'engine' | 'program';
  what: string;
  remove(): Promise<void> | void;
}

/** The directory into which the executable unpacks itself when run as root. */
const UNPACKED = '/var/lib/kontiki-program';
/**
 * Host directories in which nodes create links and mounts. Other software may use them, so they are removed only if
 * empty.
 */
const SHARED_FOLDERS = ['/run/kontiki', '/var/lib/kubelet', '/var/log/pods', '/var/log/containers'];
/**
 * The entries that a node creates in its data directory. A directory chosen by the operator may also contain other
 * files.
 */
const OF_NODE = new Set([
  ...MEMBERSHIP_FILES,
  ...'runtime volumes kubelet logs lock audit static-pods settings.yaml node.pid problems.json'.split(' '),
  ...'api-address peer-address restored-from awaits-join former relay .examination site-answers.json'.split(' '),
  GIT_IGNORE,
  INGRESS_PROXY_FOLDER,
]);
const isOfNode = (name: string): boolean =>
  OF_NODE.has(name) || /^before-join-|^(node|ingress-access|audit)\.log|\.sock$/.test(name);

/** Lists what to remove. `kept` lists things that a user might expect to be removed but that remain. */
export async function findUninstallItems(directory: string): Promise<{ parts: UninstallItem[]; kept: string[] }> {
  const all = installedSystemdUnits();
  const units = all.filter(
    (unit) => isSamePath(unit.data, directory) || (unit.name === SYSTEMD_UNIT_NAME && !unitHasConfiguredNode(unit)),
  );
  const entries = namesIn(directory);
  const foreign = entries.filter(
    (name) => !isOfNode(name) && (directory !== INSTALLED_DATA_DIRECTORY || isBackup(directory, name)),
  );
  const kept = foreign.length === 0 ? [] : [`what is not the node's in ${directory}: ${foreign.join(', ')}`];
  const copies = namesIn(dirname(directory)).filter((name) =>
    name.startsWith(`${basename(directory)}.before-recover-`),
  );
  const data: UninstallItem[] = [
    ...(existsSync(directory) ? [dataPart(directory, foreign)] : []),
    ...copies.flatMap((name) => filePart('data', join(dirname(directory), name))),
  ];
  const other = all.find((unit) => !units.includes(unit))?.data ?? findNodeDataDirectory();
  if (isSystemdOff() || (other !== undefined && !isSamePath(other, directory) && existsSync(other)))
    return { parts: data, kept: [...kept, 'the program, which another node may need'] };

  const unitParts = units.map(({ name }): UninstallItem => ({
    kind: 'unit',
    what: name,
    remove: () => removeUnit(name),
  }));
  const settings = new Set([dirname(INSTALLED_SETTINGS_PATH), ...units.flatMap((unit) => unit.settings ?? [])]);
  settings.delete(INSTALLED_SETTINGS_PATH);
  const executables = units.flatMap(({ program }) => (program.length === 1 ? program : []));
  if (process.env['KONTIKI_FILE'] === undefined) kept.push(`the sources in ${PROGRAM_ROOT}`);
  const parts = [
    ...unitParts,
    ...data,
    ...[...settings].flatMap((path) => filePart('settings', path)),
    ...(await imagePart()),
    ...installedCniPluginFiles(DEFAULT_CNI_DIRECTORIES).flatMap((path) => filePart('engine', path)),
    ...programParts(executables),
  ];
  return { parts, kept };
}

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : []);

/** Whether an entry is a backup or a folder of backups, which a schedule may have written into the data directory. */
function isBackup(directory: string, name: string): boolean {
  const path = join(directory, name);
  const names = lstatSync(path).isDirectory() ? namesIn(path) : [];
  return [name, ...names].some((one) => /\.backup$|^kontiki-\w+-volumes$|^lost\+found$/.test(one));
}

function filePart(kind: UninstallItem['kind'], path: string): UninstallItem[] {
  return existsSync(path) ? [{ kind, what: path, remove: () => rmSync(path, { recursive: true, force: true }) }] : [];
}

function dataPart(directory: string, foreign: readonly string[]): UninstallItem {
  return {
    kind: 'data',
    what: `${directory}, with this node's replicas of volumes`,
    remove() {
      // Refuse to delete while anything is mounted inside, because the mount may be a host directory or a CSI driver's
      // disk.
      const mounted = listMountPoints().find(({ path }) => path.startsWith(`${realpathSync(directory)}/`));
      if (mounted !== undefined)
        throw new KontikiError(
          'CLI_NOT_CLEAN',
          `${mounted.path} is still mounted; unmount it, and repeat the command`,
          'later',
        );
      for (const name of namesIn(directory))
        if (!foreign.includes(name) && (directory === INSTALLED_DATA_DIRECTORY || isOfNode(name)))
          rmSync(join(directory, name), { recursive: true, force: true });
      for (const folder of [directory, ...SHARED_FOLDERS]) removeIfEmpty(folder);
    },
  };
}

function removeIfEmpty(folder: string): void {
  try {
    rmdirSync(folder);
  } catch {
    // The directory is already gone, not empty, or a mount point.
  }
}

/** Disables a unit and removes its files. The Debian package's own unit file is removed with the package. */
async function removeUnit(name: string): Promise<void> {
  await controlSystemdUnit({ name, isOfUser: false }, 'disable');
  for (const path of [name, `${name}.d`])
    rmSync(join(SYSTEMD_ADMIN_UNIT_FOLDER, path), { recursive: true, force: true });
  removePodsParentSettings();
  await reloadSystemdUnits();
}

/** Finds the images that nodes built themselves. Workload images belong to the engine and are left alone. */
async function imagePart(): Promise<UninstallItem[]> {
  if ((await detectContainerEngine()).version === undefined) return [];
  const { calls } = connectDockerEngine();
  const images = await calls.listImages({ filters: { reference: ['kontiki/*'] } });
  const names = images
    .flatMap(({ RepoTags }) => RepoTags ?? [])
    .filter((name) => /^kontiki\/(pause|demo|self-test):/.test(name));
  async function remove(): Promise<void> {
    for (const name of names)
      await calls
        .getImage(name)
        .remove()
        .catch((error: unknown) => console.error(`  ! the image ${name} stays: ${errorMessageOf(error)}`));
  }
  return names.length === 0 ? [] : [{ kind: 'engine', what: `the images ${names.join(', ')}`, remove }];
}

function programParts(ofUnits: readonly string[]): UninstallItem[] {
  // Also remove the running executable if it is the installed command: after an interrupted uninstall, the unit that
  // names it may already be gone. A copy that the user keeps elsewhere is not removed.
  const typed = [INSTALLED_COMMAND_PATH].filter((path) => isSamePath(path, process.env['KONTIKI_FILE'] ?? '/'));
  const isPackage = existsSync(DEBIAN_PROGRAM_DIRECTORY);
  const files = [...new Set([...ofUnits, ...typed])].filter((path) => !isPackage || path !== DEBIAN_COMMAND_PATH);
  const paths = [
    ...files.flatMap((path) => [path, join(dirname(path), '.kontiki-before')]),
    `${DEBIAN_PROGRAM_DIRECTORY}.before`,
    UNPACKED,
  ];
  const purge: UninstallItem = { kind: 'program', what: 'the Debian package kontiki', remove: purgePackage };
  return [...paths.flatMap((path) => filePart('program', path)), ...(isPackage ? [purge] : [])];
}

async function purgePackage(): Promise<void> {
  await promisify(execFile)('dpkg', ['--purge', 'kontiki']).catch((error: unknown) => {
    throw new KontikiError(
      'CLI_NOT_CLEAN',
      `all else is removed, but not the package: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  });
  // dpkg does not remove files that a node has added, such as compiled code.
  rmSync(DEBIAN_PROGRAM_DIRECTORY, { recursive: true, force: true });
}
