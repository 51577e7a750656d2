/**
 * Reads the dashboard's files. A package includes them. In a checkout, another process builds them when a user opens
 * the page and a source file has changed (.build/page.ts); until then nothing is read or built.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { constants, existsSync, rmSync } from 'node:fs';
import { access, mkdir, mkdtemp, readdir, readFile, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { DashboardAssets } from '#src/dashboard/dashboard.ts';

export const INSTALL_ROOT_DIRECTORY = fileURLToPath(new URL('../../', import.meta.url));
/** The folder of the prebuilt page, where .build/package.mjs puts it. */
const PACKED = join(INSTALL_ROOT_DIRECTORY, 'dashboard');
const CACHE = '.cache/dashboard';
const SOURCES = ['src/page', 'src/base', 'src/dashboard', 'src/health/answers', 'src/lab', 'actors'];
const BUILDER = join(INSTALL_ROOT_DIRECTORY, '.build/page.ts');
const BUILD_MS_MAX = 60_000;
/** The interval between checks for changed sources. */
const CHECK_MS = 2_000;
/** Valid file names contain no folders, so that nothing outside the built page can be requested. */
const FILE_NAME = /^[\w-]+(\.[\w-]+)+$/;
const COMPRESSED = '.br';

export function createDashboardAssets(): DashboardAssets {
  let folder: Promise<string> | undefined;
  let lookedMs = -Infinity;
  /** The build folders that are private to this process, keyed by the hash of the sources. */
  const own = new Map<string, string>();
  const current = async (): Promise<string> => {
    if (existsSync(PACKED)) return PACKED;
    if (folder === undefined || performance.now() - lookedMs > CHECK_MS) {
      lookedMs = performance.now();
      folder = builtFolder(own);
      // After a failed build, the next request tries again.
      folder.catch(() => (folder = undefined));
    }
    return await folder;
  };
  return {
    async read(name, { brotli }) {
      if (!FILE_NAME.test(name) || name.endsWith(COMPRESSED)) return undefined;
      const path = join(await current(), name);
      const compressed = brotli ? await readFile(path + COMPRESSED).catch(() => undefined) : undefined;
      if (compressed !== undefined) return { bytes: compressed, isBrotli: true };
      const bytes = await readFile(path).catch(() => undefined);
      return bytes && { bytes, isBrotli: false };
    },
  };
}

/**
 * Builds the page unless it is already built for the current sources, and returns its folder.
 * @throws DASHBOARD_UNBUILT.
 */
export const buildCheckoutDashboard = (): Promise<string> => builtFolder(new Map());

async function builtFolder(own: Map<string, string>): Promise<string> {
  const state = await stateOfPage();
  const folder = own.get(state) ?? join(INSTALL_ROOT_DIRECTORY, CACHE, state);
  if (existsSync(folder)) return folder;
  if (!(await isWritable(join(INSTALL_ROOT_DIRECTORY, CACHE)))) {
    own.set(state, join(await ownFolder(), state));
    return await built(own.get(state) ?? '');
  }
  return await built(folder);
}

async function built(folder: string): Promise<string> {
  await new Promise<void>((resolve, reject) => {
    execFile(
      process.execPath,
      [BUILDER, folder],
      { cwd: INSTALL_ROOT_DIRECTORY, timeout: BUILD_MS_MAX },
      (error, _out, said) => {
        const why = said.trim() || errorMessageOf(error);
        if (error === null) resolve();
        else reject(new KontikiError('DASHBOARD_UNBUILT', `the dashboard could not be built: ${why}`, 'later', error));
      },
    );
  });
  return folder;
}

/** Whether a folder is writable. The files may belong to a different user than the node runs as. */
async function isWritable(folder: string): Promise<boolean> {
  try {
    await mkdir(folder, { recursive: true });
    await access(folder, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Creates a private temporary folder, in which nobody else can put a page. It is removed when the process exits. */
async function ownFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kontiki-dashboard-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A hash that changes with any source file of the page. */
async function stateOfPage(): Promise<string> {
  const hash = createHash('sha1');
  const add = async (path: string): Promise<void> => {
    // A file that is being saved may be missing for a moment.
    const found = await stat(path).catch(() => undefined);
    hash.update(`${path} ${found?.size} ${found?.mtimeMs}\n`);
  };
  for (const folder of SOURCES)
    for (const entry of await readdir(join(INSTALL_ROOT_DIRECTORY, folder), { recursive: true, withFileTypes: true }))
      if (entry.isFile()) await add(join(entry.parentPath, entry.name));
  await add(join(INSTALL_ROOT_DIRECTORY, 'package-lock.json'));
  await add(BUILDER);
  return hash.digest('hex').slice(0, 16);
}
