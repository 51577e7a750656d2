/**
 * Installs a node as a systemd service: the program at a permanent path, the unit, and the environment variables that
 * the node would otherwise have inherited.
 */
import { chmodSync, copyFileSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { isLoopbackAddress } from '#src/cluster/reach.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { controlSystemdUnit, hasSystemd, readSystemdUnitState, reloadSystemdUnits } from '#src/host/supervisor.ts';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { GLIBC_MALLOC_SETTINGS, PROGRAM_ENTRY_PATH, SERVER_V8_FLAGS } from '#src/local/processes.ts';
import {
  installedSystemdUnits,
  isSamePath,
  isSystemdOff,
  SYSTEMD_ADMIN_UNIT_FOLDER,
  systemdUnitsOfDirectory,
} from '#src/local/installed-units.ts';
import { hasNodeIdentity } from './machine.ts';
import { backgroundSupervisor, findSupervisor, type Supervisor, systemdSupervisor } from './supervisor.ts';
import {
  DEBIAN_COMMAND_PATH,
  DEBIAN_PROGRAM_DIRECTORY,
  formatSystemdUnit,
  INSTALLED_DATA_DIRECTORY,
  INSTALLED_ENVIRONMENT_PATH,
  INSTALLED_SETTINGS_PATH,
  SYSTEMD_UNIT_HEADER,
  SYSTEMD_UNIT_NAME,
  systemdDataDirectoryDropIn,
  type SystemdUnitOptions,
} from '#src/local/unit.ts';

export const INSTALLED_COMMAND_PATH = '/usr/local/bin/kontiki';
const UNIT_FILE = join(SYSTEMD_ADMIN_UNIT_FOLDER, SYSTEMD_UNIT_NAME);
const DATA_DROP_IN = join(SYSTEMD_ADMIN_UNIT_FOLDER, `${SYSTEMD_UNIT_NAME}.d/data.conf`);
/**
 * Matches permanent program locations. An executable anywhere else, such as in a home directory or /tmp, is copied to
 * INSTALLED_COMMAND_PATH.
 */
const LASTING_PLACE = /^\/(usr|opt|bin|sbin)\//;
/** The symbolic link to a checkout that the manual suggests, so that an upgrade only has to change the link. */
const CHECKOUT_LINK = '/opt/kontiki';
/**
 * Matches the environment variables that a node reads. A background process inherits them, but a systemd unit does not.
 */
const INHERITED =
  /^((https?|no)_proxy|(HTTPS?|NO)_PROXY|DOCKER_(HOST|CONTEXT|CONFIG|CERT_PATH|TLS_VERIFY)|CONTAINER_RUNTIME_ENDPOINT|KONTIKI_(KEY_FILE|PROGRAM)|NODE_EXTRA_CA_CERTS|SSL_CERT_(FILE|DIR))$/;

export interface SupervisorPreferences {
  /** The address at which other machines reach the node. */
  host: string;
  /** Whether `--background` was given. */
  isBackground: boolean;
}

/**
 * The supervisor chosen for a node: a systemd unit or a background process. Nothing is changed until `install` is
 * called.
 */
export interface SupervisorChoice {
  supervisor: Supervisor;
  /** The reason why the node gets no systemd unit. */
  why?: string;
  /** Makes the node start at boot. Returns the function that undoes it. */
  install(): Promise<() => Promise<void>>;
}

/** Returns the reason why this command cannot install a systemd unit, or undefined if it can. */
export function noSystemdUnitReason({ host, isBackground }: SupervisorPreferences): string | undefined {
  if (isBackground) return '--background was given';
  if (isSystemdOff()) return 'KONTIKI_SYSTEMD is off';
  if (!hasSystemd()) return 'systemd does not run this machine';
  if (process.getuid?.() !== 0) return 'only root can install a unit';
  if (isLoopbackAddress(`${host}:1`)) return 'its address is a loopback address';
  // If this command is in another network namespace or root directory than init, the unit's node would see a different
  // network or different files.
  return sharesWithInit('ns/net') && sharesWithInit('root') ? undefined : 'this command runs in a namespace of its own';
}

function sharesWithInit(entry: string): boolean {
  try {
    const own = statSync(`/proc/self/${entry}`);
    const init = statSync(`/proc/1/${entry}`);
    return own.dev === init.dev && own.ino === init.ino;
  } catch {
    return false; // Root in a user namespace may not inspect process 1.
  }
}

/** Chooses between a systemd unit and a background process for a node. A node that already has a unit keeps it. */
export async function chooseSupervisor(directory: string, wish: SupervisorPreferences): Promise<SupervisorChoice> {
  const present = await findSupervisor(directory);
  const why = noSystemdUnitReason(wish) ?? (await whyTaken(directory));
  // Leave the systemd unit unchanged if its node is a cluster member and its program exists. Only `kontiki upgrade` may
  // change the unit's program, even if the user ran this command from a different executable.
  const isWorking =
    hasNodeIdentity(directory) &&
    systemdUnitsOfDirectory(directory).some(({ program }) => existsSync(program[0] ?? ''));
  if (
    present?.unit !== undefined &&
    (isWorking || why !== undefined || present.unit.name !== SYSTEMD_UNIT_NAME || !isOwnUnit())
  )
    return { supervisor: present, install: async () => await enable(present) };
  if (why !== undefined)
    return { supervisor: backgroundSupervisor(directory), why, install: () => Promise.resolve(nothingToUndo) };
  const supervisor = systemdSupervisor(
    directory,
    { name: SYSTEMD_UNIT_NAME, isOfUser: false },
    INSTALLED_SETTINGS_PATH,
  );
  return { supervisor, install: async () => await installUnit(supervisor) };
}

const nothingToUndo = (): Promise<void> => Promise.resolve();

/** Whether Kontiki may overwrite the unit file. False if someone else wrote or masked it. */
const isOwnUnit = (): boolean =>
  !existsSync(UNIT_FILE) || readFileSync(UNIT_FILE, 'utf8').startsWith(SYSTEMD_UNIT_HEADER);

/**
 * Returns why no systemd unit can be installed: another node on this machine already has one (a machine has only one
 * installed node), or someone else wrote the unit file. Otherwise returns undefined.
 */
async function whyTaken(directory: string): Promise<string | undefined> {
  for (const { name, data } of installedSystemdUnits()) {
    if (isSamePath(data, directory)) continue;
    const isInUse = existsSync(join(data, 'identity.json')) || (await dataDirectoryHolderPid(data)) !== undefined;
    if (isInUse) return `${name} already runs the node in ${data}`;
  }
  return isOwnUnit() ? undefined : `${UNIT_FILE} exists, and Kontiki has not written it`;
}

async function enable({ unit }: Supervisor): Promise<() => Promise<void>> {
  if (unit === undefined || (await readSystemdUnitState(unit)).isEnabled) return nothingToUndo;
  await controlSystemdUnit(unit, 'enable');
  return async () => await controlSystemdUnit(unit, 'disable');
}

async function installUnit(supervisor: Supervisor): Promise<() => Promise<void>> {
  const data = supervisor.directory;
  const program = placeProgram();
  const wanted = new Map<string, string | undefined>();
  const isPackage = program.program[0] === DEBIAN_COMMAND_PATH && existsSync(DEBIAN_PROGRAM_DIRECTORY);
  wanted.set(UNIT_FILE, isPackage ? undefined : formatSystemdUnit({ ...program, data }));
  wanted.set(
    DATA_DROP_IN,
    isPackage && data !== INSTALLED_DATA_DIRECTORY ? systemdDataDirectoryDropIn(data) : undefined,
  );
  const environment = updateEnvironmentFile(textOf(INSTALLED_ENVIRONMENT_PATH) ?? '', process.env);
  wanted.set(INSTALLED_ENVIRONMENT_PATH, environment === '' ? undefined : environment);
  const before = new Map([...wanted.keys()].map((path) => [path, textOf(path)]));
  await putFiles(wanted);
  const disable = await enable(supervisor);
  return async () => {
    await disable();
    await putFiles(before);
  };
}

const textOf = (path: string): string | undefined => (existsSync(path) ? readFileSync(path, 'utf8') : undefined);

/** Writes the files and reloads systemd. A file whose text is undefined is removed. */
async function putFiles(files: ReadonlyMap<string, string | undefined>): Promise<void> {
  for (const [path, text] of files) {
    if (text === undefined) {
      rmSync(path, { force: true });
      continue;
    }
    mkdirSync(dirname(path), { recursive: true });
    await writePrivateFileAtomically(path, text);
    // Make the unit world-readable, because commands run by other users read it too.
    if (path !== INSTALLED_ENVIRONMENT_PATH) chmodSync(path, 0o644);
  }
  await reloadSystemdUnits();
}

/** Updates the text of an `EnvironmentFile` with this command's environment variables, keeping its other lines. */
export function updateEnvironmentFile(text: string, environment: NodeJS.ProcessEnv): string {
  const given = Object.entries(environment).filter(([name, value]) => INHERITED.test(name) && value);
  const kept = text.split('\n').filter((line) => line !== '' && !given.some(([name]) => line.startsWith(`${name}=`)));
  const added = given.map(([name, value = '']) => `${name}="${value.replaceAll(/["\\$`]/g, '\\$&')}"`);
  return [...kept, ...added].map((line) => `${line}\n`).join('');
}

/**
 * Returns the command with which the unit starts this program, copying the executable to a permanent path if needed.
 */
function placeProgram(): Omit<SystemdUnitOptions, 'data'> {
  const file = process.env['KONTIKI_FILE'];
  if (file === undefined) return programOfCheckout();
  const path = resolve(file);
  if (isSamePath(path, DEBIAN_COMMAND_PATH)) return { program: [DEBIAN_COMMAND_PATH] };
  if (LASTING_PLACE.test(path)) return { program: [path] };
  const draft = `${INSTALLED_COMMAND_PATH}.part`;
  mkdirSync(dirname(draft), { recursive: true });
  copyFileSync(path, draft);
  chmodSync(draft, 0o755);
  renameSync(draft, INSTALLED_COMMAND_PATH);
  return { program: [INSTALLED_COMMAND_PATH] };
}

/**
 * Returns the unit's command for a checkout. Node.js is called directly, because systemd cannot track a child of
 * `kontiki.js`.
 */
function programOfCheckout(): Omit<SystemdUnitOptions, 'data'> {
  const root =
    [CHECKOUT_LINK, process.env['PWD'] ?? PROGRAM_ROOT].find((path) => isSamePath(path, PROGRAM_ROOT)) ?? PROGRAM_ROOT;
  const throughLink = (path: string): string =>
    path.startsWith(PROGRAM_ROOT) ? join(root, relative(PROGRAM_ROOT, path)) : path;
  requireExecutableBySystemd(process.execPath, textOf('/sys/fs/selinux/enforce'));
  // On a machine without libatomic, Node.js finds the checkout's copy through LD_LIBRARY_PATH.
  const libraries = process.env['LD_LIBRARY_PATH'];
  return {
    program: [throughLink(process.execPath), ...SERVER_V8_FLAGS, throughLink(PROGRAM_ENTRY_PATH)],
    environment: { ...GLIBC_MALLOC_SETTINGS, ...(libraries ? { LD_LIBRARY_PATH: throughLink(libraries) } : {}) },
  };
}

/**
 * Throws if SELinux would keep systemd from executing this file, which the journal shows only as `203/EXEC`. `enforce` is
 * the text of /sys/fs/selinux/enforce.
 * @throws CLI_SELINUX.
 */
export function requireExecutableBySystemd(path: string, enforce: string | undefined): void {
  if (enforce?.trim() !== '1' || !/^\/(?:var\/)?(?:home|root|roothome)\//.test(path)) return;
  throw new KontikiError(
    'CLI_SELINUX',
    `SELinux does not let systemd execute ${path}, because it is in a home folder; move the checkout to /opt and run ` +
      "'restorecon -R' on it, or install from the single executable file",
    'never',
  );
}
