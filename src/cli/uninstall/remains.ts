/** The files that Kontiki has put on a machine, each with the way to remove it, in the order of their removal. */
import { execFile } from 'node:child_process';
import { existsSync, lstatSync, readdirSync, realpathSync, rmdirSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { Fault, messageOf } from '#src/base/fault.ts';
import { PROXY_FOLDER } from '#src/base/ports/socket-handover.ts';
import { DEFAULT_CNI_PLACES, installedPluginFiles } from '#src/drivers/cri/cni.ts';
import { connectEngine } from '#src/drivers/docker/engine.ts';
import { GIT_IGNORE } from '#src/host/git-ignore.ts';
import { orderUnit, reloadUnits } from '#src/host/supervisor.ts';
import { mountPoints } from '#src/volumes/process/device.ts';
import { ROOT } from '../joined.ts';
import { findEngine } from '../local/preflight.ts';
import { OF_MEMBERSHIP } from '../machine/anew.ts';
import { nodeData } from '../machine/default-data.ts';
import { INSTALLED_COMMAND } from '../machine/install.ts';
import { ADMIN_UNITS, hasNode, installedUnits, isSamePath, isSystemdOff } from '../machine/installed-units.ts';
import { INSTALLED_DATA, INSTALLED_SETTINGS, PACKAGE_COMMAND, PACKAGE_HOME, UNIT_NAME } from '../machine/unit.ts';

export interface Part {
  kind: 'unit' | 'data' | 'settings' | 'engine' | 'program';
  what: string;
  remove(): Promise<void> | void;
}

/** Where the executable unpacks itself for root. */
const UNPACKED = '/var/lib/kontiki-program';
/** Folders of the machine in which nodes put links and mounts. Others may use them, so only empty ones are removed. */
const SHARED_FOLDERS = ['/run/kontiki', '/var/lib/kubelet', '/var/log/pods', '/var/log/containers'];
/** A data directory that the operator has named may hold other files beside these. */
const OF_NODE = new Set([
  ...OF_MEMBERSHIP,
  ...'runtime volumes kubelet logs lock audit static-pods settings.yaml node.pid problems.json'.split(' '),
  ...'api-address peer-address restored-from awaits-join former relay .examination'.split(' '),
  GIT_IGNORE,
  PROXY_FOLDER,
]);
const isOfNode = (name: string): boolean =>
  OF_NODE.has(name) || /^before-join-|^(node|ingress-access|audit)\.log|\.sock$/.test(name);

/** `kept`: what a user may expect to go, and stays. */
export async function findRemains(directory: string): Promise<{ parts: Part[]; kept: string[] }> {
  const all = installedUnits();
  const units = all.filter((unit) => isSamePath(unit.data, directory) || (unit.name === UNIT_NAME && !hasNode(unit)));
  const entries = namesIn(directory);
  const foreign = entries.filter(
    (name) => !isOfNode(name) && (directory !== INSTALLED_DATA || isBackup(directory, name)),
  );
  const kept = foreign.length === 0 ? [] : [`what is not the node's in ${directory}: ${foreign.join(', ')}`];
  const copies = namesIn(dirname(directory)).filter((name) =>
    name.startsWith(`${basename(directory)}.before-recover-`),
  );
  const data: Part[] = [
    ...(existsSync(directory) ? [dataPart(directory, foreign)] : []),
    ...copies.flatMap((name) => filePart('data', join(dirname(directory), name))),
  ];
  const other = all.find((unit) => !units.includes(unit))?.data ?? nodeData();
  if (isSystemdOff() || (other !== undefined && !isSamePath(other, directory) && existsSync(other)))
    return { parts: data, kept: [...kept, 'the program, which another node may need'] };

  const unitParts = units.map(({ name }): Part => ({ kind: 'unit', what: name, remove: () => removeUnit(name) }));
  const settings = new Set([dirname(INSTALLED_SETTINGS), ...units.flatMap((unit) => unit.settings ?? [])]);
  settings.delete(INSTALLED_SETTINGS);
  const executables = units.flatMap(({ program }) => (program.length === 1 ? program : []));
  if (process.env['KONTIKI_FILE'] === undefined) kept.push(`the sources in ${ROOT}`);
  const parts = [
    ...unitParts,
    ...data,
    ...[...settings].flatMap((path) => filePart('settings', path)),
    ...(await imagePart()),
    ...installedPluginFiles(DEFAULT_CNI_PLACES).flatMap((path) => filePart('engine', path)),
    ...programParts(executables),
  ];
  return { parts, kept };
}

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : []);

/** A backup, or a folder with backups, which a schedule may have put into the data directory. */
function isBackup(directory: string, name: string): boolean {
  const path = join(directory, name);
  const names = lstatSync(path).isDirectory() ? namesIn(path) : [];
  return [name, ...names].some((one) => /\.backup$|^kontiki-\w+-volumes$|^lost\+found$/.test(one));
}

function filePart(kind: Part['kind'], path: string): Part[] {
  return existsSync(path) ? [{ kind, what: path, remove: () => rmSync(path, { recursive: true, force: true }) }] : [];
}

function dataPart(directory: string, foreign: readonly string[]): Part {
  return {
    kind: 'data',
    what: `${directory}, with this node's copies of volumes`,
    remove() {
      // Such a mount may show a folder of the machine, or a disk of a CSI driver.
      const mounted = mountPoints().find(({ path }) => path.startsWith(`${realpathSync(directory)}/`));
      if (mounted !== undefined)
        throw new Fault(
          'CLI_NOT_CLEAN',
          `${mounted.path} is still mounted; unmount it, and repeat the command`,
          'later',
        );
      for (const name of namesIn(directory))
        if (!foreign.includes(name) && (directory === INSTALLED_DATA || isOfNode(name)))
          rmSync(join(directory, name), { recursive: true, force: true });
      for (const folder of [directory, ...SHARED_FOLDERS]) removeIfEmpty(folder);
    },
  };
}

function removeIfEmpty(folder: string): void {
  try {
    rmdirSync(folder);
  } catch {
    // It is gone, in use, or a mount point.
  }
}

/** The package's own unit file goes with the package. */
async function removeUnit(name: string): Promise<void> {
  await orderUnit({ name, isOfUser: false }, 'disable');
  for (const path of [name, `${name}.d`]) rmSync(join(ADMIN_UNITS, path), { recursive: true, force: true });
  await reloadUnits();
}

/** The images that nodes build themselves. Those of workloads belong to the engine. */
async function imagePart(): Promise<Part[]> {
  if ((await findEngine()).version === undefined) return [];
  const { calls } = connectEngine();
  const images = await calls.listImages({ filters: { reference: ['kontiki/*'] } });
  const names = images
    .flatMap(({ RepoTags }) => RepoTags ?? [])
    .filter((name) => /^kontiki\/(pause|demo|self-test):/.test(name));
  async function remove(): Promise<void> {
    for (const name of names)
      await calls
        .getImage(name)
        .remove()
        .catch((error: unknown) => console.error(`  ! the image ${name} stays: ${messageOf(error)}`));
  }
  return names.length === 0 ? [] : [{ kind: 'engine', what: `the images ${names.join(', ')}`, remove }];
}

function programParts(ofUnits: readonly string[]): Part[] {
  // After an interruption the unit may be gone already. A file that the user keeps elsewhere stays.
  const typed = [INSTALLED_COMMAND].filter((path) => isSamePath(path, process.env['KONTIKI_FILE'] ?? '/'));
  const isPackage = existsSync(PACKAGE_HOME);
  const files = [...new Set([...ofUnits, ...typed])].filter((path) => !isPackage || path !== PACKAGE_COMMAND);
  const paths = [
    ...files.flatMap((path) => [path, join(dirname(path), '.kontiki-before')]),
    `${PACKAGE_HOME}.before`,
    UNPACKED,
  ];
  const purge: Part = { kind: 'program', what: 'the Debian package kontiki', remove: purgePackage };
  return [...paths.flatMap((path) => filePart('program', path)), ...(isPackage ? [purge] : [])];
}

async function purgePackage(): Promise<void> {
  await promisify(execFile)('dpkg', ['--purge', 'kontiki']).catch((error: unknown) => {
    throw new Fault('CLI_NOT_CLEAN', `all else is removed, but not the package: ${messageOf(error)}`, 'later', error);
  });
  // dpkg leaves the files that a node has added, such as compiled code.
  rmSync(PACKAGE_HOME, { recursive: true, force: true });
}
