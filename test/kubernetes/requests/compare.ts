/**
 * Sends the same requests to a real Kubernetes and to Kontiki, and prints where the responses differ. Exits with code 1
 * if any does.
 * Read next: README.md (options, and how to write a case), accepted.json (intended differences).
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, extname, join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Answer, Case, Step } from './case.ts';
import { share } from './fields.ts';
import { makeNamespace, playCase, writes, type Played } from './play.ts';
import { print, printAccepted, resultsOf, summaryOf, type Result } from './results.ts';
import { connect, send, type Server } from './server.ts';

const CASES = join(import.meta.dirname, 'cases');
const CASES_AT_ONCE = 8;
/** The number of namespaces created in advance, because creating one takes seconds on a busy machine. */
const NAMESPACES_AHEAD = 4;
/**
 * The fraction of each case set's variations that a `--sample` run sends. Such a run has only dry-run requests, which
 * wait for no controller.
 */
const SAMPLE: Record<string, number> = { defaults: 1, manifests: 1, 'wrong-values': 0.1 };

/** A case whose steps, when recorded, include the real server's response. */
interface Example extends Case {
  steps: (Step & { real?: Answer })[];
  recorded?: { namespace: string };
}

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', default: '' },
    sample: { type: 'boolean', default: false },
    show: { type: 'string', default: 'refuses,accepts,value,cause' },
    json: { type: 'string' },
    all: { type: 'boolean', default: false },
    record: { type: 'string' },
    replay: { type: 'string' },
  },
});

const ours = await ready('OURS_KUBECONFIG');
const real = options.replay === undefined ? await ready('REAL_KUBECONFIG') : undefined;
const servers = real === undefined ? [ours] : [ours, real];
const run = Date.now().toString(36).slice(-5);
const namespaces: string[] = [];
const prepared: Promise<string>[] = [];
const shared = await newNamespace();
const results: Result[] = [];

// Run the case sets one after another, because their cluster-scoped objects have the same names.
for (const file of readdirSync(CASES).toSorted()) {
  const set = basename(file, extname(file));
  const isAsked = positionals.length > 0 ? positionals.includes(set) : !options.sample || set in SAMPLE;
  if (!isAsked) continue;
  const examples = (await load(file, set)).flatMap((example) => chosen(example, set));
  const waiting = [...examples];
  const start = Date.now();
  const before = results.length;
  const work = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) results.push(...(await compare(next)));
  };
  await Promise.all(Array.from({ length: CASES_AT_ONCE }, work));
  console.error(`${set}: ${results.length - before} answers in ${Math.round((Date.now() - start) / 1000)} s`);
  if (options.record === undefined) continue;
  mkdirSync(options.record, { recursive: true });
  writeFileSync(join(options.record, `${set}.json`), JSON.stringify(examples));
}

// Delete the namespaces last. For each one Kubernetes lists every kind, which takes longer than the case did.
await Promise.all(prepared);
for (const name of namespaces)
  await Promise.all(servers.map((to) => send(to, { method: 'DELETE', path: `/api/v1/namespaces/${name}` })));
for (const { agent } of servers) agent.destroy();

const summary = summaryOf(results);
if (options.show.includes('accepted')) printAccepted(results);
print(summary, { show: options.show.split(','), withBodies: options.all });
if (options.json !== undefined) writeFileSync(options.json, JSON.stringify(summary));
process.exitCode = summary.different > 0 ? 1 : 0;

async function ready(variable: string): Promise<Server> {
  const kubeconfig = process.env[variable];
  if (kubeconfig === undefined) throw new Error(`${variable} is not set: run "npm run test:kubernetes -- requests"`);
  const server = connect(variable, kubeconfig);
  const { status, body } = await send(server, { method: 'GET', path: '/api/v1/namespaces/default' });
  if (status !== 200) throw new Error(`the server of ${variable} is not ready: ${body?.message ?? body}`);
  return server;
}

/**
 * Loads a case set. Its module exports either the cases or a function that builds them from the real server's OpenAPI
 * document.
 */
async function load(file: string, set: string): Promise<Case[]> {
  if (real === undefined) return JSON.parse(readFileSync(join(options.replay!, `${set}.json`), 'utf8'));
  if (file.endsWith('.json')) return JSON.parse(readFileSync(join(CASES, file), 'utf8'));
  const { default: made } = await import(join(CASES, file));
  return typeof made === 'function' ? made((await send(real, { method: 'GET', path: '/openapi/v2' })).body) : made;
}

/**
 * Selects the steps of a case to run. The steps of a case with variations are independent, so they can be selected
 * individually.
 */
function chosen(example: Case, set: string): Example[] {
  const steps = example.steps.map((step) => (typeof step === 'string' ? { request: step } : step));
  const isInSample = share(options.sample ? (SAMPLE[set] ?? 1) : 1);
  const isAsked = (name: string): boolean => name.includes(options.only) && isInSample(name);
  if (!example.variations) return isAsked(example.name) ? [{ ...example, steps }] : [];
  const asked = steps.slice(1).filter(({ name }) => isAsked([example.name, name].join(' ')));
  return asked.length > 0 ? [{ ...example, steps: [steps[0]!, ...asked] }] : [];
}

async function compare(example: Example): Promise<Result[]> {
  const { steps } = example;
  const needsOwn = steps.some(writes) && /\$ns|"kubectl"/.test(JSON.stringify(steps));
  const namespace = needsOwn ? await takeNamespace() : shared;
  const [answered, live] = await Promise.all(servers.map((to) => playCase(to, steps, namespace)));
  if (live !== undefined && options.record !== undefined) {
    example.recorded = { namespace };
    example.steps = steps.map((step, index) => ({ ...step, real: live.answers[index] }));
  }
  const expected: Played = live ?? { namespace: example.recorded!.namespace, answers: steps.map((step) => step.real!) };
  return resultsOf(example, { real: expected, ours: answered! });
}

function takeNamespace(): Promise<string> {
  while (prepared.length < NAMESPACES_AHEAD) prepared.push(newNamespace());
  return prepared.shift()!;
}

async function newNamespace(): Promise<string> {
  const name = `cmp-${run}-${namespaces.length + 1}`;
  namespaces.push(name);
  await Promise.all(servers.map((to) => makeNamespace(to, name)));
  return name;
}
