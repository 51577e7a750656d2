/**
 * An experiment on an application: real programs in a real cluster, under injected faults. Its load comes from clients
 * (shell commands that write and read numbers) or from visitors (HTTP requests at a fixed rate). This file defines the
 * experiment's type, and reads it from YAML. Pure.
 * Read next: fault-entries.ts, run.ts (plays one), verdict.ts, text.ts, report.ts; src/lab/real/application/ has the
 * cluster and the client.
 */
import { isScalar } from 'yaml';
import { type ObjectPatch, patchesInDocuments } from '#src/lab/manifests/patches.ts';
import { errorMessageOf, assert } from '#src/base/errors.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { nearestNameHint } from '#src/base/nearest-name.ts';
import { topLevelFieldNames, type YamlField, YamlSource } from '../fields.ts';
import { readAcceptedCauses } from '../verdict/accept.ts';
import { lastNamedNodeOf, needsClientNode, targetedNodesOf } from './client-placement.ts';
import { type CrashStatesSpec, readCrashStatesSpec } from './crash-states/spec.ts';
import { readVisitorsSpec, type VisitorsSpec } from './service/service.ts';
import { type ApplicationFaultEntry, readFaultEntries } from './fault-entries.ts';

// Earlier releases had it here.
export { targetedNodesOf };

const CLIENTS_MAX = 16;
/** How long an application may take to work again after a fault, unless a longer outage is expected. */
const RECOVERY_MS = 120_000;
const UPTIME_MS = 15_000;
const EXPECT_FIELDS = [
  'lostWrites',
  'staleReads',
  'duplicates',
  'reordered',
  'outage',
  'recovery',
  'uptime',
  'success',
  'latency',
] as const;

export interface ApplicationExperiment {
  name: string;
  question: string;
  nodes: number;
  /** A command that installs the application, on this machine. */
  install: string | undefined;
  client: ApplicationClientSpec;
  visitors?: VisitorsSpec;
  /** If there is none, an experiment with visitors gets the usual ones. */
  faults: ApplicationFaultEntry[];
  order: 'shuffled' | 'listed';
  crashStates: CrashStatesSpec | undefined;
  expect: ApplicationExpectations;
  /** The causes of known findings. */
  accept: string[];
  /** The verdicts' lines about fields without effect. */
  idleNotes?: string[];
  variants: ApplicationVariant[];
}

/** Shell commands. They run in a Pod of `image`, or without one on this machine. */
export interface ApplicationClientSpec {
  image: string | undefined;
  /** How many clients write and read at once; 0 in an experiment that stores no numbers. */
  count: number;
  /** Whether `write` adds its number to the others, or replaces the one before it. */
  model: 'set' | 'register';
  write: string;
  read: string;
  probe: string | undefined;
  check: string | undefined;
  timeoutMs: number;
}

/** How many of each anomaly are allowed. Undefined if the application has promised nothing about it. */
export interface ApplicationExpectations {
  lostWrites: number;
  staleReads: number | undefined;
  duplicates: number | undefined;
  reordered: number | undefined;
  outageMs: number | undefined;
  /** How long it may take to work again after a fault. */
  recoveryMs: number;
  /** How long a Pod that has restarted must stay up at the end of a run. */
  uptimeMs: number;
  /** Crash states wait that long on each state only if the file asks for it. */
  isUptimeGiven?: true;
}

export interface ApplicationVariant {
  name: string;
  /** The variables of all commands. */
  values: Record<string, string>;
  /** The documents of the manifests, with the values filled in. */
  manifests: unknown[];
  /** Parts of objects, which are applied after the installation. */
  patch: ObjectPatch[];
}

/** Returns the texts of a manifest, or of the manifests in a folder. Throws if there is none. */
export type ManifestReader = (name: string) => string[];

/** A misspelt `application` counts too. The simulator's reader would complain about every other field. */
export function isApplicationExperiment(text: string): boolean {
  const names = topLevelFieldNames(text);
  const isMisspelt = names.includes('client') && names.some((name) => nearestNameHint(name, ['application']) !== '');
  return names.includes('application') || names.includes('visitors') || isMisspelt;
}

/** @throws LAB_FILE, listing every error with its line. */
export function readApplicationExperiment(path: string, text: string, read: ManifestReader): ApplicationExperiment {
  const source = new YamlSource(path, text);
  const top = source.root.fields([
    'name',
    'question',
    'application',
    'client',
    'visitors',
    'faults',
    'order',
    'crashStates',
    'expect',
    'accept',
    'values',
    'variants',
  ]);
  const { apply, install, patch, nodes } = top.application.fields(['apply', 'install', 'patch', 'nodes']);
  if (!apply.isGiven && !install.isGiven)
    top.application.fail("needs 'apply' with manifests, or 'install' with a command such as helm install");
  const faults = readFaultEntries(top.faults);
  const fewest = needsClientNode(faults) ? Math.max(2, lastNamedNodeOf(faults)) : 1;
  const nodeCount = nodes.number(fewest, { min: fewest, max: needsClientNode(faults) ? 8 : 9, whole: true });
  if (top.faults.items().length === 0 && !top.crashStates.isGiven && !top.visitors.isGiven)
    top.faults.fail("needs a fault, such as [{ power: app=db }], unless 'crashStates' is given");
  const client = readClient(top);
  const { success, latency, ...expect } = top.expect.fields(EXPECT_FIELDS);
  const visitors = readVisitorsSpec(top.visitors, { success, latency, hasOutageGoal: expect.outage.isGiven });
  if (visitors !== undefined && top.crashStates.isGiven && !top.faults.isGiven)
    top.visitors.refuse("is for 'faults', and not for crash states; add faults, or leave it out");
  if (hasClientPod({ client, visitors }) && !needsClientNode(faults) && targetedNodesOf(faults).length >= nodeCount)
    top.faults.fail("leave no node for the client's Pod, which must be outside the targets; raise application.nodes");
  const variants = readVariants(top.variants, readValues(top.values));
  const valueNames = new Set(variants.flatMap(({ values }) => Object.keys(values)));
  const manifestTexts: string[] = [];
  const readAndKeep: ManifestReader = (name) => {
    const texts = read(name);
    manifestTexts.push(...texts);
    return texts;
  };
  const experiment = {
    name: top.name.text(path.replace(/^.*\/|\.ya?ml$/g, '')),
    question: top.question.text(''),
    nodes: nodeCount,
    install: optionalText(install),
    client,
    ...(visitors && { visitors }),
    faults,
    order: top.order.choice(['shuffled', 'listed'], visitors === undefined ? 'shuffled' : 'listed'),
    crashStates: readCrashStatesSpec(top.crashStates, client),
    expect: readExpectations(expect, client),
    accept: readAcceptedCauses(top.accept),
    variants: variants.map((one) => ({
      ...one,
      manifests: readManifests(apply, { variant: one, valueNames }, readAndKeep),
      patch: patchesInDocuments(readManifests(patch, { variant: one, valueNames }, readAndKeep)),
    })),
  };
  const commands = JSON.stringify([
    experiment.install,
    client,
    experiment.crashStates,
    variants.map(({ values }) => Object.values(values)),
  ]);
  for (const field of [top.values, ...top.variants.items().map((one) => one.entries().get('values'))])
    for (const [name, value] of field?.entries() ?? [])
      if (!commands.includes(name) && !manifestTexts.some((one) => one.includes(`\${${name}}`)))
        value.noteIdle(
          'is mentioned by no manifest and no command; only a program that reads the variable itself gets it',
        );
  if (top.faults.items().length === 0 && experiment.crashStates !== undefined) {
    const ofClient = top.client.entries();
    const ofExpect = top.expect.entries();
    const idle = [top.order, ofExpect.get('staleReads'), ofExpect.get('outage')];
    for (const one of idle) one?.noteIdle("is for 'faults', and not for crash states");
    if (experiment.crashStates.container !== undefined)
      ofClient.get('image')?.noteIdle("is not used, since the commands run in 'crashStates.container'");
  }
  source.end();
  return { ...experiment, ...(source.idleNotes.size > 0 && { idleNotes: [...source.idleNotes] }) };
}

/** Returns the experiment that a run of this variant plays: without the other variants, and what is accepted of them. */
export function narrowToVariant(experiment: ApplicationExperiment, variant: ApplicationVariant): ApplicationExperiment {
  const others = experiment.variants.filter((one) => one !== variant);
  const accept = experiment.accept.filter((cause) => !others.some(({ name }) => cause.startsWith(`${name}: `)));
  return { ...experiment, accept, variants: [variant] };
}

/** A cause names its variant, so that what is accepted of an unsafe setting still fails the safe one. */
export function causeInVariant({ variants }: Pick<ApplicationExperiment, 'variants'>, what: string): string {
  assert(variants.length === 1, `a run plays one variant, and not ${variants.length}`);
  return variants[0]!.name === '' ? what : `${variants[0]!.name}: ${what}`;
}

export const injectsFaults = ({ faults, visitors }: ApplicationExperiment): boolean =>
  faults.length > 0 || visitors !== undefined;

export const hasClientPod = ({ client, visitors }: Pick<ApplicationExperiment, 'client' | 'visitors'>): boolean =>
  client.image !== undefined || visitors !== undefined;

const optionalText = (field: YamlField): string | undefined => (field.isGiven ? field.text('') : undefined);

function readClient(top: Record<'client' | 'visitors' | 'crashStates', YamlField>): ApplicationClientSpec {
  const { image, count, model, write, read, probe, check, timeout } = top.client.fields([
    'image',
    'count',
    'model',
    'write',
    'read',
    'probe',
    'check',
    'timeout',
  ]);
  const isWatched = top.visitors.isGiven || probe.isGiven;
  const stores = [write, read, count, model, top.crashStates].some(({ isGiven }) => isGiven);
  if (!isWatched && !stores)
    top.client.fail("needs 'write' and 'read', or a 'probe'; for an HTTP service, 'visitors: http://web/' is enough");
  if (stores && write.text('').trim() === '') write.fail('is missing; it must be a command that stores the number $N');
  if (stores && read.text('').trim() === '')
    read.fail('is missing; it must be a command that prints all stored numbers');
  return {
    image: optionalText(image),
    count: count.number(stores ? 1 : 0, { min: 1, max: CLIENTS_MAX, whole: true }),
    model: model.choice(['set', 'register'], 'set'),
    write: write.text(''),
    read: read.text(''),
    probe: optionalText(probe),
    check: optionalText(check),
    timeoutMs: timeout.duration(5000, { minMs: 100, maxMs: 60_000 }),
  };
}

/** A register has no numbers to count, and its one promise is linearizability. */
function readExpectations(
  {
    outage,
    recovery,
    uptime,
    ...counts
  }: Omit<Record<(typeof EXPECT_FIELDS)[number], YamlField>, 'success' | 'latency'>,
  { model, count }: ApplicationClientSpec,
): ApplicationExpectations {
  for (const one of Object.values(counts).filter(({ isGiven }) => isGiven))
    if (count === 0) one.refuse("needs a 'client' with 'write' and 'read'");
    else if (model === 'register') one.refuse('is only for a set; a register is judged by its linearizability');
  const countOf = (one: YamlField): number | undefined =>
    one.isGiven ? one.number(0, { min: 0, max: 1_000_000, whole: true }) : undefined;
  const outageMs = outage.isGiven ? outage.duration(0, { minMs: 100, maxMs: 3_600_000 }) : undefined;
  return {
    lostWrites: countOf(counts.lostWrites) ?? 0,
    staleReads: countOf(counts.staleReads),
    duplicates: countOf(counts.duplicates),
    reordered: countOf(counts.reordered),
    outageMs,
    ...(uptime.isGiven && { isUptimeGiven: true }),
    uptimeMs: uptime.duration(UPTIME_MS, { minMs: 1000, maxMs: 3_600_000 }),
    recoveryMs: recovery.duration(Math.max(RECOVERY_MS, outageMs ?? 0), { minMs: 1000, maxMs: 3_600_000 }),
  };
}

function readVariants(field: YamlField, common: Record<string, string>): Pick<ApplicationVariant, 'name' | 'values'>[] {
  const names = new Set<string>();
  const variants = field.items().map((item) => {
    const { name: nameField, values } = item.fields(['name', 'values']);
    const name = nameField.text('');
    if (name === '' || names.has(name)) nameField.fail('must be a name that no other variant has');
    names.add(name);
    return { name, values: { ...common, ...readValues(values) } };
  });
  return variants.length === 0 ? [{ name: '', values: common }] : variants;
}

function readValues(field: YamlField): Record<string, string> {
  for (const [name, value] of field.entries())
    if (!/^[A-Z][A-Z0-9_]*$/.test(name) || name === 'N')
      value.refuse('must be the name of a variable in capitals, such as FSYNC, and not N');
  return Object.fromEntries([...field.entries()].map(([name, value]) => [name, textAsWritten(value)]));
}

/** YAML would make the number 1.1 of the version 1.10. */
const textAsWritten = (field: YamlField): string =>
  isScalar(field.node) && typeof field.node.value === 'number' ? (field.node.source ?? field.text('')) : field.text('');

/** Only the experiment's own names are replaced, because manifests often contain shell scripts with other variables. */
function readManifests(
  apply: YamlField,
  { variant, valueNames }: { variant: Pick<ApplicationVariant, 'name' | 'values'>; valueNames: ReadonlySet<string> },
  read: ManifestReader,
): unknown[] {
  return apply.items().flatMap((item) => {
    const fill = (all: string, name: string): string => {
      if (valueNames.has(name) && variant.values[name] === undefined)
        item.fail(
          `uses ${all}, which the variant '${variant.name}' lacks; give it that value, or set a default in 'values'`,
        );
      return variant.values[name] ?? all;
    };
    try {
      return read(item.text('')).flatMap((text) =>
        readYamlDocuments(text.replaceAll(/\$\{([A-Z][A-Z0-9_]*)\}/g, fill)),
      );
    } catch (error) {
      item.fail(`is ${item.told}, which cannot be read: ${errorMessageOf(error)}`);
      return [];
    }
  });
}

/** Lists what is probably a mistake, but may be right: a script can take the number from its environment. */
export function listExperimentWarnings({ client, variants }: ApplicationExperiment): string[] {
  const texts = [client.write, ...variants.flatMap(({ values }) => Object.values(values))];
  if (client.count === 0 || texts.some((text) => /\bN\b/.test(text))) return [];
  return ['client.write does not mention $N; it must store that number, unless its program reads the variable itself'];
}
