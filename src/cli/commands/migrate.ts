/**
 * `kontiki migrate check`: reads another cluster or its files, says for each site what a visitor would notice here, and writes the
 * objects and settings that keep it the same. It needs no new cluster, and changes nothing in the old one.
 * Read next: ../migrate/ (reading and printing), src/network/ingress/migration/old-cluster.ts (the verdicts).
 */
import { X509Certificate } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { ANNOTATION_TYPES } from '#src/network/ingress/annotation-values.ts';
import { commaListOf } from '#src/network/ingress/migration/export.ts';
import {
  checkMigration,
  listReachNames,
  type MigrationOptions,
  type MigrationReport,
} from '#src/network/ingress/migration/old-cluster.ts';
import { MIGRATION_FIELD_MANAGER } from '#src/network/ingress/migration/write-warnings.ts';
import { openKubeconfig } from '../local/user-kubeconfig.ts';
import { badExport, readExportPath } from '../migrate/files.ts';
import { readLiveCluster } from '../migrate/live-cluster.ts';
import { ExportedObjects } from '../migrate/objects.ts';
import { formatMigrationReport, formatProposedClasses } from '../migrate/text.ts';
import {
  type FlagTable,
  JSON_FLAG,
  type ParsedFlags,
  quoteShellWord,
  readFlags,
  readRepeatedFlag,
  readTextFlag,
  requireSubcommand,
  UsageError,
} from '../usage.ts';

export const MIGRATE_CHECK_FLAGS = {
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'read the old cluster itself; nothing is written to it' },
  write: {
    type: 'string',
    value: 'DIR',
    meaning: 'write the objects and node settings that keep the sites the same, and judge those',
  },
  'private-addresses': {
    type: 'string',
    value: 'RANGES',
    meaning: "the new nodes' addresses at which private sites answer, such as 10.0.0.0/24",
  },
  private: {
    type: 'string',
    value: 'NAME',
    isList: true,
    meaning: 'this class, Gateway, entry point or service/NAME was private',
  },
  public: {
    type: 'string',
    value: 'NAME',
    isList: true,
    meaning: 'this class, Gateway, entry point or service/NAME was for everybody',
  },
  all: { type: 'boolean', meaning: 'print each site with all its findings' },
  classes: { type: 'boolean', meaning: 'print only the IngressClasses, for kubectl apply' },
  'keep-classes': {
    type: 'boolean',
    meaning: 'the objects are from a Kontiki cluster: judge them with its classes as they are',
  },
  json: JSON_FLAG,
} as const satisfies FlagTable;

const EXIT = { good: 0, hurt: 1, badInput: 2, unknown: 3 };
const OBJECTS_FILE = 'sites.yaml';
const SETTINGS_FILE = 'node-settings.yaml';

export async function migrateCommand([given, ...rest]: string[]): Promise<number> {
  requireSubcommand(given, ['check']);
  const flags = readFlags(rest, MIGRATE_CHECK_FLAGS, 'any');
  try {
    return await check(flags);
  } catch (error) {
    // A file that cannot be read must not look like a site that is down.
    if (!isKontikiError(error, 'CLI_BAD_EXPORT') && !isKontikiError(error, 'CLI_NO_KUBECONFIG')) throw error;
    console.error(`kontiki migrate: ${error.message} (${error.code})`);
    return EXIT.badInput;
  }
}

function readOptions(flags: ParsedFlags): MigrationOptions {
  const { values, positionals } = flags;
  if (positionals.length === 0 && values['kubeconfig'] === undefined)
    throw new UsageError("give --kubeconfig, or files, folders or '-' for standard input");
  const other = ['classes', 'keep-classes'].find((name) => values[name] === true);
  if (values['write'] !== undefined && other !== undefined)
    throw new UsageError(`--write and --${other} exclude each other`);
  const privateAddresses = readTextFlag(flags, 'private-addresses', '') || undefined;
  const ranges =
    privateAddresses === undefined ? undefined : (ANNOTATION_TYPES.addressRanges.parse(privateAddresses) ?? []);
  if (ranges !== undefined && (ranges.length === 0 || ranges.some((range) => range.endsWith('/0'))))
    throw new UsageError(
      `--private-addresses is '${privateAddresses}'; it must be addresses or ranges of the nodes, such as 10.0.0.0/24`,
    );
  const publicNames = readRepeatedFlag(flags, 'public')?.flatMap((text) => commaListOf(text));
  const privateNames = readRepeatedFlag(flags, 'private')?.flatMap((text) => commaListOf(text));
  const both = publicNames?.find((name) => privateNames?.includes(name));
  if (both !== undefined) throw new UsageError(`'${both}' is given with both --public and --private`);
  return {
    privateAddresses,
    publicNames,
    privateNames,
    hostsOfCertificate,
    keepsClasses: values['keep-classes'] === true,
    isWritten: values['write'] !== undefined,
    isComplete: values['kubeconfig'] !== undefined,
  };
}

async function check(flags: ParsedFlags): Promise<number> {
  const { values, positionals } = flags;
  const options = readOptions(flags);
  const read = new ExportedObjects();
  if (options.isComplete === true) await readLiveCluster(openKubeconfig(readTextFlag(flags, 'kubeconfig', '')), read);
  for (const path of positionals) await readExportPath(path, read);
  const { unread } = read;
  const { objects, ...report } = checkMigration(read.all, { ...options, isPartlyUnread: unread.length > 0 });
  // A mistyped name would leave a private class public.
  const names = listReachNames(read.all, report);
  const stranger = options.privateNames?.find((name) => !names.includes(name.toLowerCase()));
  if (stranger !== undefined)
    throw new UsageError(
      `--private is '${stranger}'; it must be a class, a Gateway, or a controller's Service or entry point: ${names.join(', ') || 'there is none'}`,
    );
  if (
    report.sites.length + report.obstacles.length === 0 &&
    options.keepsClasses !== true &&
    options.isComplete !== true
  )
    throw badExport(
      `${[positionals.join(', '), ...unread].join('; ')}: there is no Ingress or route; read the old cluster with --kubeconfig`,
    );

  const next =
    options.isWritten === true
      ? await writePlan(readTextFlag(flags, 'write', ''), objects, report)
      : adviceFor(read.all, report, options);
  const unreadLines = unread.map((note) => `Not read: ${note}`);
  if (values['json'] === true) console.log(JSON.stringify({ ...report, unread }, null, 2));
  else if (values['classes'] === true) {
    for (const line of unreadLines) console.error(line);
    console.log(formatProposedClasses(report));
  } else {
    const others = Array.from(read.otherKinds, ([kind, count]) => `${count} ${kind}`).join(', ');
    const lines = formatMigrationReport(report, { showsAll: values['all'] === true });
    console.log([...lines, ...unreadLines, ...(others === '' ? [] : [`Not looked at: ${others}`]), ...next].join('\n'));
  }
  if (values['classes'] === true) return EXIT.good;
  if (report.sites.some(({ verdict }) => verdict === 'closed' || verdict === 'open')) return EXIT.hurt;
  return unread.length > 0 || report.sites.some(({ unknown }) => unknown.length > 0) ? EXIT.unknown : EXIT.good;
}

function adviceFor(objects: readonly KubeObject[], report: MigrationReport, options: MigrationOptions): string[] {
  if (options.keepsClasses === true) return [];
  const sameIn = ({ sites }: MigrationReport): number => sites.filter(({ verdict }) => verdict === 'same').length;
  const written = sameIn(checkMigration(objects, { ...options, isWritten: true }));
  return [
    `That holds for the objects as they are, with the classes that --classes prints.${written > sameIn(report) ? ` With --write DIR, ${written} would be the same.` : ''}`,
  ];
}

/** Returns the lines that say what to do with the files. @throws CLI_BAD_EXPORT. */
async function writePlan(
  folder: string,
  objects: readonly KubeObject[],
  { nodeSettings }: MigrationReport,
): Promise<string[]> {
  const file = join(folder, OBJECTS_FILE);
  const settingsFile = join(folder, SETTINGS_FILE);
  const hasSettings = Object.keys(nodeSettings).length > 0;
  try {
    await mkdir(folder, { recursive: true });
    await writePrivateFileAtomically(file, objects.map((one) => `---\n${writeYamlDocument(one)}`).join(''));
    if (hasSettings) await writePrivateFileAtomically(settingsFile, writeYamlDocument({ ingress: nodeSettings }));
    else await rm(settingsFile, { force: true });
  } catch (error) {
    throw badExport(`--write ${folder}: ${errorMessageOf(error)}`, error);
  }
  return [
    `That holds once the new cluster has your Services, Pods and Secrets, and you have run:`,
    `  kubectl apply --server-side --force-conflicts --field-manager=${MIGRATION_FIELD_MANAGER} -f ${quoteShellWord(file)}`,
    ...(hasSettings ? [`Add ${quoteShellWord(settingsFile)} to the settings of each node, and restart it.`] : []),
    ...(objects.some(({ kind }) => kind === 'Secret')
      ? [`${OBJECTS_FILE} has copies of the logins' Secrets: keep it out of version control.`]
      : []),
  ];
}

function hostsOfCertificate(pem: string): string[] {
  try {
    return Array.from((new X509Certificate(pem).subjectAltName ?? '').matchAll(/DNS:([^,\s]+)/g), ([, name = '']) =>
      name.toLowerCase(),
    );
  } catch {
    return []; // The old controller could not show a damaged certificate either.
  }
}
