/**
 * Writes the licence notices of what a build contains of others. The packages come from esbuild's record of its inputs and from the
 * folders that are shipped, so there is no list to keep up. Each bundle has its notices beside it, and a release joins them.
 * Read next: definition-notices.ts (API definitions, and what follows Kubernetes' source), system-notices.ts (the programs in the image).
 */
import { globSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Metafile } from 'esbuild';

export const NOTICES_FILE = 'NOTICES.txt';

const HEADING = 'Kontiki is licensed under the Apache License, Version 2.0. It contains the following works of others.';
const SEPARATOR = `\n\n${'#'.repeat(100)}\n`;
const LICENCE_FILE = /^(?:licen[cs]e|copying|notice|third.?party)(?!.*\.[cm]?[jt]s$)/i;
const README_SECTION = /^(?:#+ *licen[cs]e\s*|licen[cs]e\r?\n[-=]+\r?)$[^]*/im;
const PACKAGE_FOLDER = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;

interface PackageManifest {
  name: string;
  version: string;
  license?: string;
  author?: string | { name?: string };
}

/** @throws Error if the package states no licence, since it may then not be shipped. */
export function noticeOfPackage(folder: string): string {
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8').trim();
  const { name, version, license, author } = JSON.parse(read('package.json')) as PackageManifest;
  const files = readdirSync(folder, { withFileTypes: true })
    .flatMap((entry) => (entry.isFile() ? entry.name : []))
    .toSorted();
  const title = `${name} ${version}${typeof license === 'string' ? ` (${license})` : ''}`;
  const texts = files.filter((file) => LICENCE_FILE.test(file)).map(read);
  if (texts.length > 0) return [title, ...texts].join('\n\n');
  if (license === undefined)
    throw new Error(`${folder} has no licence file and no 'license' in package.json; use another package`);
  const sections = files.flatMap((file) => (/^readme/i.test(file) && README_SECTION.exec(read(file))?.[0]) || []);
  const by = typeof author === 'object' ? author.name : author;
  return [title, `The package has no licence file.${by ? ` Its author is ${by}.` : ''}`, ...sections].join('\n\n');
}

/** `root` is the working directory of the builds. */
export function noticesOfBundles(builds: readonly Metafile[], root: string): string[] {
  const inputs = builds.flatMap((one) => Object.keys(one.inputs)).filter((path) => !path.startsWith('(disabled)'));
  const folders = new Set(inputs.flatMap((path) => PACKAGE_FOLDER.exec(path)?.[0] ?? []));
  return Array.from(folders, (folder) => noticeOfPackage(resolve(root, folder)));
}

/** Returns the notices of all packages in the node_modules of a folder, nested ones too. */
export const noticesOfInstalledPackages = (folder: string): string[] =>
  globSync('node_modules/{*,@*/*}/package.json', { cwd: folder })
    .map((path) => join(folder, dirname(path)))
    .flatMap((one) => [noticeOfPackage(one), ...noticesOfInstalledPackages(one)]);

/** Of several notices with one title, the first is kept. */
export function formatNotices(notices: readonly string[]): string {
  const byTitle = new Map<string | undefined, string>();
  for (const notice of notices) byTitle.getOrInsert(notice.split('\n', 1)[0], notice);
  return `${[HEADING, ...[...byTitle.values()].toSorted()].join(SEPARATOR)}\n`;
}

export const readNotices = (file: string): string[] => readFileSync(file, 'utf8').trimEnd().split(SEPARATOR).slice(1);

export const writeNotices = (folder: string, notices: readonly string[]): void =>
  writeFileSync(join(folder, NOTICES_FILE), formatNotices(notices));
