/** Gives a node to systemd: the program at a lasting place, the unit, and the variables that the node would have inherited. */
import { chmodSync, copyFileSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { isLoopbackAddress } from '#src/cluster/reach.ts';
import { holderPidOf } from '#src/drivers/disk/lock.ts';
import { writeClusterFile } from '#src/host/cluster-files.ts';
import { hasSystemd, orderUnit, reloadUnits, stateOf } from '#src/host/supervisor.ts';
import { ROOT } from '../joined.ts';
import { MAIN, MEMORY_SETTINGS, NODE_FLAGS } from '../local/processes.ts';
import { ADMIN_UNITS, installedUnits, isSamePath, isSystemdOff, unitsOfDirectory } from './installed-units.ts';
import { hasIdentity } from './machine.ts';
import { backgroundSupervisor, findSupervisor, type Supervisor, unitSupervisor } from './supervisor.ts';
import {
  dataDropIn,
  INSTALLED_DATA,
  INSTALLED_ENVIRONMENT,
  INSTALLED_SETTINGS,
  PACKAGE_COMMAND,
  PACKAGE_HOME,
  UNIT_HEADER,
  UNIT_NAME,
  type UnitOptions,
  unitText,
} from './unit.ts';

export const INSTALLED_COMMAND = '/usr/local/bin/kontiki';
const UNIT_FILE = join(ADMIN_UNITS, UNIT_NAME);
const DATA_DROP_IN = join(ADMIN_UNITS, `${UNIT_NAME}.d/data.conf`);
/** An executable anywhere else, such as in a home folder or /tmp, is copied to INSTALLED_COMMAND. */
const LASTING_PLACE = /^\/(usr|opt|bin|sbin)\//;
/** The link that the manual suggests for a checkout, so that an upgrade only has to change it. */
const CHECKOUT_LINK = '/opt/kontiki';
/** What a node reads from its environment. A background process inherits it, and a unit would not. */
const INHERITED =
  /^((https?|no)_proxy|(HTTPS?|NO)_PROXY|DOCKER_(HOST|CONTEXT|CONFIG|CERT_PATH|TLS_VERIFY)|CONTAINER_RUNTIME_ENDPOINT|KONTIKI_(KEY_FILE|PROGRAM)|NODE_EXTRA_CA_CERTS|SSL_CERT_(FILE|DIR))$/;

export interface Wish {
  /** The address at which other machines reach the node. */
  host: string;
  /** The flag `--background`. */
  isBackground: boolean;
}

/** The supervisor that a node will have. Nothing is changed until `install`. */
export interface Choice {
  supervisor: Supervisor;
  /** Why the node gets no unit. */
  why?: string;
  /** Makes the node start at boot. Returns the function that undoes it. */
  install(): Promise<() => Promise<void>>;
}

/** Why no node can be installed by this command; undefined if one can. */
export function whyNoUnit({ host, isBackground }: Wish): string | undefined {
  if (isBackground) return '--background was given';
  if (isSystemdOff()) return 'KONTIKI_SYSTEMD is off';
  if (!hasSystemd()) return 'systemd does not run this machine';
  if (process.getuid?.() !== 0) return 'only root can install a unit';
  if (isLoopbackAddress(`${host}:1`)) return 'its address is a loopback address';
  // The unit would run the node in another network, or with other files, than this command sees.
  return sharesWithInit('ns/net') && sharesWithInit('root') ? undefined : 'this command runs in a namespace of its own';
}

function sharesWithInit(entry: string): boolean {
  try {
    const own = statSync(`/proc/self/${entry}`);
    const init = statSync(`/proc/1/${entry}`);
    return own.dev === init.dev && own.ino === init.ino;
  } catch {
    return false; // Root of a user namespace may not look at process 1.
  }
}

/** A unit that the node already has stays its supervisor. */
export async function chooseSupervisor(directory: string, wish: Wish): Promise<Choice> {
  const present = await findSupervisor(directory);
  const why = whyNoUnit(wish) ?? (await whyTaken(directory));
  // Only `kontiki upgrade` may give a member another program, whichever file the user has typed.
  const isWorking =
    hasIdentity(directory) && unitsOfDirectory(directory).some(({ program }) => existsSync(program[0] ?? ''));
  if (
    present?.unit !== undefined &&
    (isWorking || why !== undefined || present.unit.name !== UNIT_NAME || !isOwnUnit())
  )
    return { supervisor: present, install: async () => await enable(present) };
  if (why !== undefined)
    return { supervisor: backgroundSupervisor(directory), why, install: () => Promise.resolve(nothingToUndo) };
  const supervisor = unitSupervisor(directory, { name: UNIT_NAME, isOfUser: false }, INSTALLED_SETTINGS);
  return { supervisor, install: async () => await installUnit(supervisor) };
}

const nothingToUndo = (): Promise<void> => Promise.resolve();

/** False if somebody else has written or masked it. */
const isOwnUnit = (): boolean => !existsSync(UNIT_FILE) || readFileSync(UNIT_FILE, 'utf8').startsWith(UNIT_HEADER);

/** A machine has one installed node. */
async function whyTaken(directory: string): Promise<string | undefined> {
  for (const { name, data } of installedUnits()) {
    if (isSamePath(data, directory)) continue;
    const isInUse = existsSync(join(data, 'identity.json')) || (await holderPidOf(data)) !== undefined;
    if (isInUse) return `${name} already runs the node in ${data}`;
  }
  return isOwnUnit() ? undefined : `${UNIT_FILE} exists, and Kontiki has not written it`;
}

async function enable({ unit }: Supervisor): Promise<() => Promise<void>> {
  if (unit === undefined || (await stateOf(unit)).isEnabled) return nothingToUndo;
  await orderUnit(unit, 'enable');
  return async () => await orderUnit(unit, 'disable');
}

async function installUnit(supervisor: Supervisor): Promise<() => Promise<void>> {
  const data = supervisor.directory;
  const program = placeProgram();
  const wanted = new Map<string, string | undefined>();
  const isPackage = program.program[0] === PACKAGE_COMMAND && existsSync(PACKAGE_HOME);
  wanted.set(UNIT_FILE, isPackage ? undefined : unitText({ ...program, data }));
  wanted.set(DATA_DROP_IN, isPackage && data !== INSTALLED_DATA ? dataDropIn(data) : undefined);
  const environment = withVariables(textOf(INSTALLED_ENVIRONMENT) ?? '', process.env);
  wanted.set(INSTALLED_ENVIRONMENT, environment === '' ? undefined : environment);
  const before = new Map([...wanted.keys()].map((path) => [path, textOf(path)]));
  await putFiles(wanted);
  const disable = await enable(supervisor);
  return async () => {
    await disable();
    await putFiles(before);
  };
}

const textOf = (path: string): string | undefined => (existsSync(path) ? readFileSync(path, 'utf8') : undefined);

/** Removes the files without a text. */
async function putFiles(files: ReadonlyMap<string, string | undefined>): Promise<void> {
  for (const [path, text] of files) {
    if (text === undefined) {
      rmSync(path, { force: true });
      continue;
    }
    mkdirSync(dirname(path), { recursive: true });
    await writeClusterFile(path, text);
    // Commands of other users read the unit, too.
    if (path !== INSTALLED_ENVIRONMENT) chmodSync(path, 0o644);
  }
  await reloadUnits();
}

/** The text of an `EnvironmentFile`, with the variables of this command. Its other lines stay. */
export function withVariables(text: string, environment: NodeJS.ProcessEnv): string {
  const given = Object.entries(environment).filter(([name, value]) => INHERITED.test(name) && value);
  const kept = text.split('\n').filter((line) => line !== '' && !given.some(([name]) => line.startsWith(`${name}=`)));
  const added = given.map(([name, value = '']) => `${name}="${value.replaceAll(/["\\$`]/g, '\\$&')}"`);
  return [...kept, ...added].map((line) => `${line}\n`).join('');
}

/** How the unit starts this program. */
function placeProgram(): Omit<UnitOptions, 'data'> {
  const file = process.env['KONTIKI_FILE'];
  if (file === undefined) return programOfCheckout();
  const path = resolve(file);
  if (isSamePath(path, PACKAGE_COMMAND)) return { program: [PACKAGE_COMMAND] };
  if (LASTING_PLACE.test(path)) return { program: [path] };
  const draft = `${INSTALLED_COMMAND}.part`;
  mkdirSync(dirname(draft), { recursive: true });
  copyFileSync(path, draft);
  chmodSync(draft, 0o755);
  renameSync(draft, INSTALLED_COMMAND);
  return { program: [INSTALLED_COMMAND] };
}

/** Node is called directly, since systemd cannot track a child of `kontiki.js`. */
function programOfCheckout(): Omit<UnitOptions, 'data'> {
  const root = [CHECKOUT_LINK, process.env['PWD'] ?? ROOT].find((path) => isSamePath(path, ROOT)) ?? ROOT;
  const throughLink = (path: string): string => (path.startsWith(ROOT) ? join(root, relative(ROOT, path)) : path);
  // On a machine without libatomic, this is how Node finds the checkout's own.
  const libraries = process.env['LD_LIBRARY_PATH'];
  return {
    program: [throughLink(process.execPath), ...NODE_FLAGS, throughLink(MAIN)],
    environment: { ...MEMORY_SETTINGS, ...(libraries ? { LD_LIBRARY_PATH: throughLink(libraries) } : {}) },
  };
}
