/**
 * Collects the files of a bug report. Only what is listed here is read: no key file, no store, no user objects and no
 * container output. A part that is unavailable is noted in README.txt, and the other parts are still written.
 * Read next: redact.ts and secret-values.ts (every text passes through them).
 */
import { execFile } from 'node:child_process';
import { closeSync, existsSync, fstatSync, openSync, readdirSync, readFileSync, readSync } from 'node:fs';
import { arch, release, type } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { stringify } from 'yaml';
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { PROBLEMS_FILE } from '#src/host/problems-file.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { readClusterTopology, type ClusterFileLayout } from '#src/local/layout.ts';
import { detectContainerEngine } from '#src/local/preflight.ts';
import { findFlagValue } from '#src/local/installed-units.ts';
import { backgroundNodeLayout } from '../machine/machine.ts';
import { findSupervisor } from '../machine/supervisor.ts';
import { createRedactor, withoutSecretFields } from './redact.ts';
import { readKeyFileSecrets, fetchAllSecretValues } from './secret-values.ts';

const MAIN = fileURLToPath(new URL('../../main.ts', import.meta.url));
const LOG_BYTES = 2 * 1024 * 1024;
const JOURNAL_LINES = 10_000;
const OUTPUT_BYTES_MAX = 32 * 1024 * 1024;
const TOOL_TIMEOUT_MS = 10_000;
/** The timeout for a `kontiki` subcommand. It is longer than the time that `kontiki doctor` waits for the nodes. */
const COMMAND_TIMEOUT_MS = 90_000;

/** The programs that nodes call, each with the flag that prints its version. */
const TOOLS = {
  nft: '--version',
  iptables: '--version',
  ip: '-V',
  conntrack: '--version',
  wg: '--version',
  nsenter: '--version',
  mke2fs: '-V',
  containerd: '--version',
  systemctl: '--version',
};

/** A node whose files are on this machine. */
interface LocalNode {
  /** The node's folder in the archive. */
  folder: string;
  data: string;
  settings: string;
  log: string;
}

export interface BugReportContents {
  /** The texts by their path in the archive. */
  files: Map<string, string>;
  /** The parts that are missing from the report, each with the cause. */
  missing: string[];
}

/**
 * Collects the report's files. `given` has the settings and log paths of a node that a supervisor starts; '' selects
 * the usual location.
 * @throws CLI_FORBIDDEN.
 */
export async function collectBugReport(
  layout: ClusterFileLayout,
  given: { settings: string; log: string },
): Promise<BugReportContents> {
  const nodes = await localNodes(layout, given);
  const secrets = [layout.directory, ...nodes.map(({ data }) => data)].flatMap(readKeyFileSecrets);
  const files = new Map<string, string>();
  const missing: string[] = [];
  const add = async (path: string, read: () => string | Promise<string>): Promise<void> => {
    try {
      files.set(path, await read());
    } catch (error) {
      missing.push(`${path}: ${errorMessageOf(error)}`);
    }
  };
  const runJsonCommand = (command: string) =>
    outputOf(process.execPath, [MAIN, command, '--json', '--data', layout.directory], COMMAND_TIMEOUT_MS);

  await Promise.all([
    add('versions.txt', versions),
    add('status.json', () => runJsonCommand('status')),
    add('doctor.json', () => runJsonCommand('doctor')),
    add('nodes.json', () => nodeObjects(layout)),
    fetchAllSecretValues(layout).then(
      (values) => values.forEach((value) => secrets.push(value)),
      (error: unknown) => missing.push(`the scan of these files for Secret values: ${errorMessageOf(error)}`),
    ),
    ...nodes.flatMap(({ folder, data, settings, log }) => [
      add(`${folder}/${PROBLEMS_FILE}`, () => readFileSync(join(data, PROBLEMS_FILE), 'utf8')),
      // Parse and reserialize the settings to drop comments, which may also contain a token.
      add(`${folder}/settings.yaml`, () => stringify(withoutSecretFields(readSettingsFile(settings), secrets))),
      add(
        `${folder}/command-line.txt`,
        async () => `${(await commandLineOf(data))?.join(' ') ?? 'the node does not run'}\n`,
      ),
      add(`${folder}/node.log`, () =>
        existsSync(log) || nodes.length > 1 || given.log !== '' ? recentLines(log) : journal(),
      ),
      ...(existsSync(join(data, 'volumes/log'))
        ? [add(`${folder}/volumes.log`, () => recentLines(join(data, 'volumes/log')))]
        : []),
    ]),
  ]);
  missing.sort();
  files.set('README.txt', readme(missing));
  const redact = createRedactor(secrets);
  const paths = [...files.keys()].toSorted();
  return { files: new Map(paths.map((path) => [path, redact(files.get(path) ?? '')])), missing: missing.map(redact) };
}

function readme(missing: readonly string[]): string {
  return [
    `Written by 'kontiki report' at ${new Date().toISOString()}.`,
    `Each log is truncated to its last ${LOG_BYTES / 1024 / 1024} MiB. Keys, tokens and passwords are removed.`,
    'Names and addresses of machines, and names of objects, are not removed.',
    ...(missing.length === 0 ? [] : ['', 'Missing:', ...missing.map((one) => `- ${one}`)]),
    '',
  ].join('\n');
}

/** The nodes of a local cluster are found by their settings, so that a damaged cluster.json does not hide them. */
async function localNodes(layout: ClusterFileLayout, given: { settings: string; log: string }): Promise<LocalNode[]> {
  const { directory } = layout;
  if (pathExistsOrThrow(layout.shapeFile))
    return readdirSync(directory)
      .flatMap((file) => /^(n\d)\.yaml$/.exec(file)?.[1] ?? [])
      .map((name) => ({
        folder: name,
        data: layout.data(name),
        settings: layout.settings(name),
        log: layout.log(name),
      }));
  if (!pathExistsOrThrow(directory)) return [];
  const own = backgroundNodeLayout(directory);
  const running = findFlagValue((await commandLineOf(directory).catch(() => undefined)) ?? [], '--config');
  const supervised = (await findSupervisor(directory).catch(() => undefined))?.settings;
  const settings = given.settings || (running ?? supervised ?? own.settings(''));
  return [{ folder: 'node', data: directory, settings, log: given.log || own.log('') }];
}

/** Returns the command line of the node in this data directory, or undefined if none is running. */
async function commandLineOf(data: string): Promise<string[] | undefined> {
  const pid = await dataDirectoryHolderPid(data);
  return pid === undefined ? undefined : readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
}

async function versions(): Promise<string> {
  const tools = Object.entries(TOOLS).map(async ([name, flag]) => {
    const path = findProgram(name);
    const said =
      path === undefined ? 'not installed' : await outputOf(path, [flag], TOOL_TIMEOUT_MS).catch(errorMessageOf);
    return `${name}: ${said.trim().split('\n')[0]}`;
  });
  const system = existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '';
  const lines = await Promise.all([
    outputOf(process.execPath, [MAIN, 'version'], COMMAND_TIMEOUT_MS).then((said) => said.trim(), errorMessageOf),
    Promise.resolve(`kernel: ${type()} ${release()} ${arch()}`),
    Promise.resolve(`system: ${/^PRETTY_NAME="?([^"\n]*)/m.exec(system)?.[1] ?? 'unknown'}`),
    detectContainerEngine().then(({ text }) => `engine: ${text}`),
    ...tools,
  ]);
  return `${lines.join('\n')}\n`;
}

/** Returns the Node objects of the whole cluster, which show each node's kernel, runtime, conditions and problems. */
async function nodeObjects(layout: ClusterFileLayout): Promise<string> {
  const request = { method: 'GET', path: '/api/v1/nodes', body: undefined, timeoutMs: TOOL_TIMEOUT_MS };
  const { items } = (await requestWithFailover(layout, readClusterTopology(layout), request)) as { items: Node[] };
  const nodes = items.map(({ metadata: { name, labels, annotations = {} }, spec, status }) => ({
    name,
    labels,
    // Keep only Kontiki's annotations, because other programs may store anything in their annotations.
    annotations: Object.fromEntries(Object.entries(annotations).filter(([key]) => key.startsWith('kontiki/'))),
    spec,
    status: { ...status, images: undefined },
  }));
  return `${JSON.stringify(nodes, null, 2)}\n`;
}

/** Returns the last lines of a log, including its rotated predecessor in case it was just rotated. */
function recentLines(path: string): string {
  const newer = endOf(path, LOG_BYTES);
  const older = existsSync(`${path}.1`) ? endOf(`${path}.1`, LOG_BYTES - newer.length) : Buffer.alloc(0);
  const bytes = Buffer.concat([older, newer]);
  // Drop the truncated first line, which could start in the middle of a key and escape redaction.
  return bytes.subarray(bytes.length < LOG_BYTES ? 0 : bytes.indexOf('\n') + 1 || bytes.length).toString();
}

function endOf(path: string, bytesMax: number): Buffer {
  const file = openSync(path, 'r');
  try {
    const { size } = fstatSync(file);
    const bytes = Buffer.alloc(Math.min(size, bytesMax));
    return bytes.subarray(0, readSync(file, bytes, 0, bytes.length, size - bytes.length));
  } finally {
    closeSync(file);
  }
}

async function journal(): Promise<string> {
  const program = findProgram('journalctl');
  const args = ['--unit=kontiki', `--lines=${JOURNAL_LINES}`, '--output=short-iso', '--no-pager', '--quiet'];
  const lines = program === undefined ? '' : await outputOf(program, args, TOOL_TIMEOUT_MS).catch(() => '');
  if (lines.trim() === '' || lines.startsWith('No journal'))
    throw new Error('neither the data directory nor the journal of the unit kontiki has it; name it with --log-file');
  return lines;
}

/**
 * Runs a program and returns its output whatever the exit code, because `kontiki status` fails when there is most to
 * report. Some tools print their version to stderr.
 */
function outputOf(program: string, args: string[], timeout: number): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(
      program,
      args,
      { timeout, killSignal: 'SIGKILL', maxBuffer: OUTPUT_BYTES_MAX },
      (error, stdout, stderr) => {
        if (error?.killed) reject(new Error(`no answer within ${timeout / 1000} s, or the answer was too long`));
        else if (error === null || stdout !== '') resolve(stdout || stderr);
        else reject(new Error(stderr.trim() || error.message));
      },
    );
  });
}
