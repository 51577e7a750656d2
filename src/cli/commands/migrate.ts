/**
 * `kontiki migrate check FILE…`: reads the objects of another cluster, says for each site what would change here, and prints
 * the IngressClasses to use. It needs no cluster.
 */
import { readFile } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { validateCreate } from '#src/api/validation.ts';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import { isRecord } from '#src/base/is-record.ts';
import { readYamlDocuments, writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import { decodeText } from '#src/base/text.ts';
import { checkMigration, type MigrationReport, type SiteVerdict } from '#src/network/ingress/migration/old-cluster.ts';
import { formatPathList } from '#src/network/ingress/migration/write-warnings.ts';
import { type FlagTable, JSON_FLAG, readFlags, requireSubcommand, UsageError } from '../usage.ts';

export const MIGRATE_CHECK_FLAGS = {
  classes: { type: 'boolean', meaning: 'print only the IngressClasses, for kubectl apply' },
  'keep-classes': {
    type: 'boolean',
    meaning: 'the objects are from a Kontiki cluster: judge them with its classes as they are',
  },
  json: JSON_FLAG,
} as const satisfies FlagTable;

const DECODED_KINDS = ['Ingress', 'IngressClass', 'ConfigMap', 'Secret'];
const VERDICTS = ['closed', 'open', 'changed', 'same'] as const;

export async function migrateCommand([given, ...rest]: string[]): Promise<number> {
  requireSubcommand(given, ['check']);
  const { positionals: files, values } = readFlags(rest, MIGRATE_CHECK_FLAGS, 'any');
  if (files.length === 0) throw new UsageError("a file must be given, or '-' for standard input");
  const objects = (await Promise.all(files.map(readObjects))).flat();
  const keepsClasses = values['keep-classes'] === true;
  const report = checkMigration(objects, { keepsClasses });
  if (report.sites.length === 0 && !keepsClasses)
    throw badExport(
      files.join(', '),
      "there is no Ingress or route; export them with 'kubectl get ingress,ingressclass -A -o yaml'",
    );
  if (values['json'] === true) console.log(JSON.stringify(report, null, 2));
  else console.log(values['classes'] === true ? formatClasses(report) : formatReport(report));
  const isHurt = report.sites.some(({ verdict }) => verdict === 'closed' || verdict === 'open');
  return isHurt && values['classes'] !== true ? 1 : 0;
}

const badExport = (file: string, why: string, cause?: unknown): Fault =>
  new Fault('CLI_BAD_EXPORT', `${file}: ${why}`, 'never', cause);

/** Faults: CLI_BAD_EXPORT. */
async function readObjects(file: string): Promise<KubeObject[]> {
  try {
    const content = decodeText(file === '-' ? await buffer(process.stdin) : await readFile(file));
    // JSON is YAML too, but the export of a large cluster is read much faster as what it is.
    const documents: unknown[] = /^\s*\{\s*"/.test(content)
      ? [JSON.parse(content)]
      : readYamlDocuments(content).filter((one) => one !== null);
    return documents
      .flatMap((one) => (isRecord(one) && Array.isArray(one['items']) ? one['items'] : [one]))
      .map(decoded);
  } catch (error) {
    throw badExport(file, errorMessageOf(error), error);
  }
}

function decoded(value: unknown): KubeObject {
  if (!isRecord(value) || typeof value['kind'] !== 'string' || !isRecord(value['metadata']))
    throw new Error("a document has no kind or no metadata; it must be what 'kubectl get -o yaml' prints");
  const { kind, apiVersion, metadata } = value;
  const title = `${kind} ${String(metadata['name'])}`;
  if (kind === 'Ingress' && apiVersion !== 'networking.k8s.io/v1')
    throw new Error(`${title} has the apiVersion ${String(apiVersion)}; only networking.k8s.io/v1 is read`);
  const builtIn = BUILT_IN_KINDS.find((one) => one.kind === kind && DECODED_KINDS.includes(kind));
  try {
    const given: KubeObject =
      builtIn === undefined ? value : decodeObjectOfKind(value, builtIn, { fieldValidation: 'Ignore' }).object;
    const object = { ...given, kind, metadata: { namespace: 'default', ...given.metadata } };
    if (!/^(?:Ingress|HTTPRoute|GRPCRoute)$/.test(kind) || isCheckable(object)) return object;
    const [cause] = builtIn === undefined ? [] : validateCreate(builtIn, object);
    throw new Error(cause === undefined ? 'its spec is not valid' : `${cause.field}: ${cause.message}`);
  } catch (error) {
    throw new Error(`${title}: ${errorMessageOf(error)}`, { cause: error });
  }
}

/**
 * A file may lack fields that every stored object has. Validation cannot decide that: custom resources have none outside a
 * cluster, and a stored object may break rules that are newer than it.
 */
function isCheckable(object: KubeObject): boolean {
  try {
    checkMigration([object]);
    return true;
  } catch (error) {
    if (error instanceof TypeError) return false;
    throw error;
  }
}

const formatClasses = ({ classes }: MigrationReport): string =>
  classes
    .map((one) => `---\n${one.notes.map((note) => `# ${note}\n`).join('')}${writeYamlDocument(one.class)}`)
    .join('')
    .trimEnd();

function formatSite({ kind, namespace, name, verdict, closedPaths, reasons }: SiteVerdict): string[] {
  const where =
    closedPaths.length === 0 ? '' : `${verdict === 'open' ? ', but closed' : ''} at ${formatPathList(closedPaths)}`;
  return [
    `${verdict.padEnd(8)} ${kind} ${namespace}/${name}${where}`,
    ...reasons.map((reason) => `           ${reason}`),
  ];
}

function formatReport(report: MigrationReport): string {
  const groups = VERDICTS.map((verdict) => ({
    verdict,
    sites: report.sites.filter((site) => site.verdict === verdict),
  }));
  return [
    ...groups.flatMap(({ sites }) => sites.flatMap(formatSite)),
    '',
    groups.map(({ verdict, sites }) => `${sites.length} ${verdict}`).join(', '),
    'Services and certificates were not checked, and neither were Secrets that the file lacks.',
    ...(report.classes.length === 0
      ? []
      : ['', 'That holds with these IngressClasses (--classes prints only them):', formatClasses(report)]),
  ].join('\n');
}
