/**
 * Reads the dashboard's files. A package carries them. In a checkout another process builds them when somebody opens the page and a
 * source has changed (.ci/page.ts); until then nothing is read or built.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { constants, existsSync, rmSync, readdirSync, readFileSync } from 'node:fs';
import { access, mkdir, mkdtemp, readdir, readFile, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { PageFiles } from '#src/dashboard/dashboard.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { parse } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
/** .ci/package.mjs puts them there. */
const PACKED = join(ROOT, 'dashboard');
const CACHE = '.cache/dashboard';
const SOURCES = ['src/page', 'src/base', 'src/dashboard', 'src/lab', 'actors'];
const BUILDER = join(ROOT, '.ci/page.ts');
const BUILD_MS_MAX = 60_000;
/** Between two looks whether a source has changed. */
const LOOK_MS = 2_000;
/** Without folders: nothing outside of the built page can be named. */
const FILE_NAME = /^[\w-]+(\.[\w-]+)+$/;
const COMPRESSED = '.br';

export function createPageFiles(): PageFiles {
  let folder: Promise<string> | undefined;
  let lookedMs = -Infinity;
  /** Folders of this process alone, by the state of the sources. */
  const own = new Map<string, string>();
  const current = async (): Promise<string> => {
    if (existsSync(PACKED)) return PACKED;
    if (folder === undefined || performance.now() - lookedMs > LOOK_MS) {
      lookedMs = performance.now();
      folder = builtFolder(own);
      // The next request tries again.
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

async function builtFolder(own: Map<string, string>): Promise<string> {
  const state = await stateOfPage();
  const folder = own.get(state) ?? join(ROOT, CACHE, state);
  if (existsSync(folder)) return folder;
  if (!(await isWritable(join(ROOT, CACHE)))) {
    own.set(state, join(await ownFolder(), state));
    return await built(own.get(state) ?? '');
  }
  return await built(folder);
}

async function built(folder: string): Promise<string> {
  await new Promise<void>((resolve, reject) => {
    execFile(process.execPath, [BUILDER, folder], { cwd: ROOT, timeout: BUILD_MS_MAX }, (error, _out, said) => {
      const why = said.trim() || messageOf(error);
      if (error === null) resolve();
      else reject(new Fault('DASHBOARD_UNBUILT', `the dashboard could not be built: ${why}`, 'later', error));
    });
  });
  return folder;
}

/** The owner of the files may be another user than that of the node. */
async function isWritable(folder: string): Promise<boolean> {
  try {
    await mkdir(folder, { recursive: true });
    await access(folder, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Nobody else can put a page there. It goes with the process. */
async function ownFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kontiki-dashboard-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A hash that changes with every source of the page. */
async function stateOfPage(): Promise<string> {
  const hash = createHash('sha1');
  const add = async (path: string): Promise<void> => {
    // A file that is being saved may be missing for a moment.
    const found = await stat(path).catch(() => undefined);
    hash.update(`${path} ${found?.size} ${found?.mtimeMs}\n`);
  };
  for (const folder of SOURCES)
    for (const entry of await readdir(join(ROOT, folder), { recursive: true, withFileTypes: true }))
      if (entry.isFile()) await add(join(entry.parentPath, entry.name));
  await add(join(ROOT, 'package-lock.json'));
  await add(BUILDER);
  return hash.digest('hex').slice(0, 16);
}

// Reads the objects that every cluster starts with from cluster-config/manifests.

const FEDERATION = fileURLToPath(new URL('../../cluster-config/federation.jsonl', import.meta.url));
const DIRECTORY = fileURLToPath(new URL('../../cluster-config/manifests/', import.meta.url));
/** Finds type and name of an object in its first lines. */
const HEAD =
  /^apiVersion: (?<apiVersion>\S+)\nkind: (?<kind>\S+)\nmetadata:(?: \{ |\n {2})name: '?(?<name>[^\s',}]+)'?(?:\n {2}namespace: (?<namespace>\S+))?/m;

const DOCUMENT_END = /^---$/m;

/** The same of an object that is one line of JSON. */
const LINE_HEAD =
  /^\{"apiVersion":"(?<apiVersion>[^"]+)","kind":"(?<kind>[^"]+)","metadata":\{"name":"(?<name>[^"]+)"(?:,"namespace":"(?<namespace>[^"]+)")?/;

interface File {
  text: string;
  /** Definitions of custom resources are long, and JSON is read a hundred times as fast as YAML. */
  isJson: boolean;
}

function files(): File[] {
  return readdirSync(DIRECTORY)
    .toSorted()
    .flatMap((file) => {
      const isJson = file.endsWith('.jsonl');
      return isJson || file.endsWith('.yaml') ? [{ text: readFileSync(DIRECTORY + file, 'utf8'), isJson }] : [];
    });
}

/**
 * The same objects as lines of JSON. A package has its manifests in this form, and a checkout keeps them beside the joined program:
 * reading YAML is a tenth of the first start of a cluster.
 */
export function linesOf(yaml: string): string {
  const objects = yaml.split(DOCUMENT_END).map((text) => parse(text) as KubeObject | null);
  return objects.flatMap((object) => (object === null ? [] : [`${JSON.stringify(object)}\n`])).join('');
}

/** Here .ci/join.ts keeps the lines of a manifest. The content gives the name, so lines of an older manifest are never read. */
export const linesFileOf = (yaml: string): string =>
  join(ROOT, '.cache/manifests', `${createHash('sha256').update(yaml).digest('hex').slice(0, 16)}.jsonl`);

function asLines(file: File): File {
  const path = file.isJson ? undefined : linesFileOf(file.text);
  if (path === undefined || !existsSync(path)) return file;
  const text = readFileSync(path, 'utf8');
  // A power cut leaves a new file empty.
  return text.endsWith('\n') ? { text, isJson: true } : file;
}

/** The kinds that a cluster gets by being in a federation, a line for each. */
export async function readFederationKinds(): Promise<KubeObject[]> {
  const text = await readFile(FEDERATION, 'utf8');
  return text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as KubeObject);
}

/** A hash of all manifests. */
export function manifestsVersion(): string {
  return createHash('sha256')
    .update(
      files()
        .map(({ text }) => text)
        .join('---'),
    )
    .digest('hex')
    .slice(0, 16);
}

/**
 * Every new leader asks for the objects while clients write, and parsing all of them would delay the clients. So objects that
 * exist are not parsed, and each other object is parsed in a turn of its own.
 */
export async function readManifests(isThere?: (head: KubeObject) => Promise<boolean>): Promise<KubeObject[]> {
  const objects: KubeObject[] = [];
  for (const { text: all, isJson } of files().map(asLines)) {
    for (const text of isJson ? all.trim().split('\n') : all.split(DOCUMENT_END)) {
      const { apiVersion, kind, name, namespace } = (isJson ? LINE_HEAD : HEAD).exec(text)?.groups ?? {};
      const isKnown = apiVersion !== undefined && kind !== undefined && name !== undefined;
      if (
        !isKnown ||
        !(await isThere?.({ apiVersion, kind, metadata: { name, ...(namespace === undefined ? {} : { namespace }) } }))
      ) {
        const object = (isJson ? JSON.parse(text) : parse(text)) as KubeObject | null;
        if (object !== null) objects.push(object);
      }
      await nextTurn();
    }
  }
  return objects;
}
