/**
 * Examines this machine before its node starts. Only conditions that cannot work stop the start; the rest produce
 * warnings.
 */
import { createServer } from 'node:net';
import { join } from 'node:path';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { WITHOUT_ENGINE } from '#src/base/process-runtime.ts';
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import { checkReachableFromCluster } from '#src/cluster/join.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { routedModeUnavailableReason } from '#src/drivers/dataplane/dataplane.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { diagnoseHost } from '#src/host/examination/examination.ts';
import { firewallOpenCommands } from '#src/host/examination/network.ts';
import { API_ADDRESS_FILE } from '#src/host/last-addresses.ts';
import { probeListenError } from '#src/host/own-addresses.ts';
import { readSettingsFile, readTextFile } from '#src/host/user-files.ts';
import { KUBERNETES_DEFAULT_TIMINGS, type NodeConfig } from '#src/node/settings/config.ts';
import { dataFlagSuffix } from '../usage.ts';
import { formatDiagnosticLines, hasDiagnosticErrors } from './findings.ts';

const NAME_WIDTH = 11;

/** The settings file of a node, as its first start writes it. */
export interface NodeSettingsFile {
  name: string;
  role?: 'agent';
  api: { host: string; port: number };
  peer: { host: string; port: number; advertise: string };
  runtime: NodeConfig['runtime'];
  network?: { clientAddress?: string; siteAddress?: string };
  ranges?: NodeConfig['ranges'];
  join?: { server: string; token: string };
}

/** Examines a machine that has no running node. */
export async function diagnoseThisHost(
  data: string,
  runtime: NodeConfig['runtime'] = 'auto',
): Promise<DiagnosticFinding[]> {
  const config = { runtime, tunnel: 'auto', electionMs: KUBERNETES_DEFAULT_TIMINGS.electionMinMs };
  return await diagnoseHost({ data, config, limited: await routedModeUnavailableReason() });
}

/**
 * Runs the preflight checks and prints warnings. `file` is the settings file of an existing node; `settings` are those
 * of a first start.
 * @throws CLI_PREFLIGHT, and the faults of a join that would be rejected.
 */
export async function runHostPreflightChecks(
  data: string,
  file: string | undefined,
  settings?: NodeSettingsFile,
): Promise<void> {
  const ofHost = await diagnoseThisHost(data, settings?.runtime);
  const findings =
    settings === undefined
      ? [...ofHost.map(asWarning), ...(await diagnoseChangedHostAddress(data, file))]
      : [...ofHost, ...(await portFindings(settings))];
  // Once the node has chosen its runtime, the start says what a missing engine means.
  for (const finding of findings)
    if (finding.level === 'warning' && finding.effect !== WITHOUT_ENGINE)
      for (const line of formatDiagnosticLines(finding, NAME_WIDTH)) console.log(line);
  if (!hasDiagnosticErrors(findings)) return;
  const errors = findings.filter(({ level }) => level === 'error');
  const lines = errors.map(({ measured, effect, remedy }) => [measured, effect, remedy].filter(Boolean).join('; '));
  throw new KontikiError('CLI_PREFLIGHT', `this machine cannot run a node yet:\n  ${lines.join('\n  ')}`, 'later');
}

/** What stops an installation must not stop a restart: a node is needed most when its machine is in trouble. */
const asWarning = (finding: DiagnosticFinding): DiagnosticFinding =>
  finding.level === 'error' ? { ...finding, level: 'warning' } : finding;

/** Returns a diagnostic result if the machine no longer has the address that its node used at the last start. */
export async function diagnoseChangedHostAddress(data: string, file: string | undefined): Promise<DiagnosticFinding[]> {
  // A hand-written unit may have no settings file, and its flags are not known here.
  const given =
    file === undefined ? undefined : (readSettingsFile(file) as Partial<NodeSettingsFile> | null)?.api?.host;
  const host = given ?? lastApiHostOf(data);
  if (host === undefined || (await probeListenError(host, 0)) !== 'EADDRNOTAVAIL') return [];
  return [
    {
      check: 'address',
      level: 'error',
      measured: `this machine no longer has the address ${host} of its node`,
      remedy: `'ip address' lists this machine's addresses: 'kontiki up --host ADDRESS${dataFlagSuffix(data)}'; when all machines have new ones, see 'New addresses' in docs/repair.md`,
    },
  ];
}

/** Returns the host at which the node served its API at its last start. */
export function lastApiHostOf(data: string): string | undefined {
  const file = join(data, API_ADDRESS_FILE);
  return pathExistsOrThrow(file) ? readTextFile(file).trim().replace(/:\d+$/, '') : undefined;
}

async function portFindings({ api, peer, join: joining }: NodeSettingsFile): Promise<DiagnosticFinding[]> {
  const places = [
    { ...api, use: 'the API', flag: '--port' },
    { ...peer, use: 'links between nodes', flag: '--peer-port' },
  ];
  const taken = await Promise.all(places.map(ownPortFinding));
  if (joining === undefined || hasDiagnosticErrors(taken)) return taken;
  return [...taken, ...(await reachedFinding(joining, peer))];
}

async function ownPortFinding(place: {
  host: string;
  port: number;
  use: string;
  flag: string;
}): Promise<DiagnosticFinding> {
  const { host, port, use, flag } = place;
  const trouble = await probeListenError(host, port);
  const check = `port ${port}`;
  if (trouble === undefined) return { check, level: 'ok', measured: `${host}:${port} is free` };
  const remedies: Record<string, string> = {
    EADDRINUSE: `another process is using it: 'ss -ltnp sport = :${port}' names it; stop it, or choose another port with ${flag}`,
    EADDRNOTAVAIL: "this machine does not have that address: give --host one that 'ip address' shows",
    EACCES: `it needs privileges: choose a port of 1024 or above with ${flag}`,
  };
  return {
    check,
    level: 'error',
    measured: `nothing can listen on ${host}:${port} (${use}, ${trouble})`,
    ...(remedies[trouble] === undefined ? {} : { remedy: remedies[trouble] }),
  };
}

/**
 * Checks that the cluster can reach this machine: listens briefly on the node's future peer address and has a cluster
 * node connect to it.
 */
async function reachedFinding(
  { server, token }: NonNullable<NodeSettingsFile['join']>,
  peer: NodeSettingsFile['peer'],
): Promise<DiagnosticFinding[]> {
  const listener = createServer((socket) => socket.destroy());
  await new Promise<void>((resolve) => listener.listen(peer.port, peer.host, resolve));
  const check = 'from others';
  try {
    const ports = { http: createHttp(), crypto: createCrypto(), clock: createClock(), server, token };
    const trouble = await checkReachableFromCluster(ports, peer.advertise);
    if (trouble === undefined) return [{ check, level: 'ok', measured: `${server} reaches ${peer.advertise}` }];
    return [
      {
        check,
        level: 'warning',
        measured: `${server} does not reach this machine: ${trouble}`,
        effect: 'the join is slow, and the node cannot connect to members that are also unreachable',
        remedy: firewallOpenCommands([peer.advertise]),
      },
    ];
  } catch (error) {
    // A refusal means that the server runs an earlier release without this check. It cannot mean a wrong token or
    // clock, because those were checked earlier.
    if (isKontikiError(error, 'CLUSTER_JOIN_REFUSED')) return [];
    throw error;
  } finally {
    listener.close();
  }
}
