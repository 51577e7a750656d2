/** Reads the objects that every cluster starts with from cluster-config/manifests. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';
import { INSTALL_ROOT_DIRECTORY } from './dashboard-files.ts';

const FEDERATION = fileURLToPath(new URL('../../cluster-config/federation.jsonl', import.meta.url));
const DIRECTORY = fileURLToPath(new URL('../../cluster-config/manifests/', import.meta.url));
/** Matches the type and name of an object in its first lines of YAML. */
const HEAD =
  /^apiVersion: (?<apiVersion>\S+)\nkind: (?<kind>\S+)\nmetadata:(?: \{ |\n {2})name: '?(?<name>[^\s',}]+)'?(?:\n {2}namespace: (?<namespace>\S+))?/m;

const DOCUMENT_END = /^---$/m;

/** Matches the type and name of an object that is one line of JSON. */
const LINE_HEAD =
  /^\{"apiVersion":"(?<apiVersion>[^"]+)","kind":"(?<kind>[^"]+)","metadata":\{"name":"(?<name>[^"]+)"(?:,"namespace":"(?<namespace>[^"]+)")?/;

interface File {
  text: string;
  /** True for a file of JSON lines. CRDs are long, and JSON is parsed a hundred times as fast as YAML. */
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
 * Converts YAML manifests to lines of JSON. A package ships its manifests in this form, and a checkout caches them next
 * to the bundled program, because parsing YAML takes a tenth of a cluster's first start.
 */
export function manifestToJsonLines(yaml: string): string {
  const objects = yaml.split(DOCUMENT_END).map((text) => parse(text) as KubeObject | null);
  return objects.flatMap((object) => (object === null ? [] : [`${JSON.stringify(object)}\n`])).join('');
}

/**
 * The path at which .build/join.ts caches the JSON lines of a manifest. The name is a hash of the content, so the lines
 * of an older manifest are never read.
 */
export const manifestCachePath = (yaml: string): string =>
  join(
    INSTALL_ROOT_DIRECTORY,
    '.cache/manifests',
    `${createHash('sha256').update(yaml).digest('hex').slice(0, 16)}.jsonl`,
  );

function asLines(file: File): File {
  const path = file.isJson ? undefined : manifestCachePath(file.text);
  if (path === undefined || !existsSync(path)) return file;
  const text = readFileSync(path, 'utf8');
  // A power cut can leave a new file empty, so an incomplete cache is ignored.
  return text.endsWith('\n') ? { text, isJson: true } : file;
}

/** Reads the CRDs that a cluster gets by joining a federation, one per line. */
export async function readFederationCrds(): Promise<KubeObject[]> {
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
 * Reads the manifests' objects. Every new leader does this while clients are writing, and parsing all of them would
 * delay those clients. So objects that already exist are not parsed, and each of the others is parsed in its own
 * event-loop turn.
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
