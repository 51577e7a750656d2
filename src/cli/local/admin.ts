/** Sends requests to the nodes of a local cluster with the administrator's certificate from its kubeconfig. */
import { existsSync, readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { fetchOnce, openOnce } from '#src/drivers/http/client.ts';
import type { HttpAnswer } from '#src/base/ports/http.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { NodeStatus } from '#src/node/node.ts';
import { addressOf, requireServer, type Layout, type Shape, type ShapeNode } from './layout.ts';
import { START, asTyped } from '../self.ts';
import { humanDuration } from '#src/api/usage.ts';
import { STATUS_NAME, type BackupRecord } from '#src/node/backups/record.ts';
import {
  SECTIONS,
  SETTINGS,
  SETTINGS_NAME,
  SETTINGS_NAMESPACE,
  type ClusterSettings,
  type Section,
  whichCounts,
} from '#src/client/cluster-settings.ts';
import type { Overview } from '#src/node/overview.ts';
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';

interface Credentials {
  authorityPem: string;
  certificatePem: string;
  privateKeyPem: string;
}

interface KubeconfigFile {
  clusters: { cluster?: { 'certificate-authority-data'?: string } }[];
  users: { user?: { 'client-certificate-data'?: string; 'client-key-data'?: string } }[];
}

const decode = (base64: string): string => Buffer.from(base64, 'base64').toString('utf8');

/** Faults: CLI_NO_KUBECONFIG. */
export function readCredentials(layout: Layout): Credentials {
  if (!existsSync(layout.kubeconfig)) {
    requireServer(layout);
    throw new Fault('CLI_NO_KUBECONFIG', `${layout.kubeconfig} is missing; 'kontiki up' writes it, also anew`, 'never');
  }
  const { certificate, key, authority } = dataOf(layout.kubeconfig);
  if (certificate === undefined || key === undefined || authority === undefined) {
    const remedy = `the first node has another in its data directory (${layout.directory}/NODE/kubeconfig)`;
    throw new Fault('CLI_NO_KUBECONFIG', `${layout.kubeconfig} names no cluster or no user; ${remedy}`, 'never');
  }
  return { authorityPem: decode(authority), certificatePem: decode(certificate), privateKeyPem: decode(key) };
}

type KubeconfigData = Partial<Record<'certificate' | 'key' | 'authority', string>>;

/** A command reads the same file several times, and its YAML takes as long as a request. */
let lastRead: { text: string; data: KubeconfigData } | undefined;

function parsedData(text: string): KubeconfigData {
  const file = parse(text) as Partial<KubeconfigFile> | null;
  const cluster = file?.clusters?.[0]?.cluster;
  const user = file?.users?.[0]?.user;
  return {
    authority: cluster?.['certificate-authority-data'],
    certificate: user?.['client-certificate-data'],
    key: user?.['client-key-data'],
  };
}

/** A file with one user and one authority, as Kontiki writes it, has one value for each field, wherever that stands. */
function dataAtAGlance(text: string): KubeconfigData | undefined {
  const only = (field: string): string | undefined => {
    const lines = text.split('\n').filter((line) => line.includes(field));
    const values = new Set(lines.map((line) => new RegExp(`^ +${field}-data: ([A-Za-z0-9+/=]+)$`).exec(line)?.[1]));
    return values.size === 1 ? [...values][0] : undefined;
  };
  const [authority, certificate, key] = [only('certificate-authority'), only('client-certificate'), only('client-key')];
  const isWhole = authority !== undefined && certificate !== undefined && key !== undefined;
  return isWhole && text.includes('\nclusters:') && text.includes('\nusers:')
    ? { authority, certificate, key }
    : undefined;
}

/** Faults: CLI_NO_KUBECONFIG. */
function dataOf(path: string): KubeconfigData {
  try {
    const text = readFileSync(path, 'utf8');
    if (lastRead?.text !== text) lastRead = { text, data: dataAtAGlance(text) ?? parsedData(text) };
    return lastRead.data;
  } catch (error) {
    throw new Fault('CLI_NO_KUBECONFIG', `${path} cannot be read: ${messageOf(error)}`, 'never', error);
  }
}

const ANSWER_BYTES_MAX = 64 * 1024 * 1024;

interface NodeRequest {
  method: string;
  path: string;
  body?: unknown;
  timeoutMs?: number;
}

/** Sends one request to one node; undefined when the node does not answer. */
export async function askNode(credentials: Credentials, node: ShapeNode, request: NodeRequest): Promise<unknown> {
  // An answer that cannot be decoded counts as no answer.
  return await request200(credentials, node, request).catch(() => undefined);
}

/** Faults: HTTP_*, CLI_REFUSED. */
async function request200(
  credentials: Credentials,
  node: ShapeNode,
  { method, path, body, timeoutMs = 1500 }: NodeRequest,
): Promise<unknown> {
  const asked = {
    method,
    url: addressOf(node) + path,
    headers: { accept: 'application/json', 'content-type': 'application/json' },
    ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
    ...credentials,
    timeoutMs,
    bodyBytesMax: ANSWER_BYTES_MAX,
  };
  const answer = await fetchOnce(asked, { isKept: true });
  const said = JSON.parse(new TextDecoder().decode(answer.body)) as { message?: string };
  if (answer.status === 200) return said;
  throw new Fault('CLI_REFUSED', `it refuses: ${said.message ?? `status ${answer.status}`}`, 'never');
}

export interface Asked {
  /** The status of each node that answers, by name. */
  answers: Map<string, NodeStatus>;
  /** Why a running node does not answer, by name. A node that does not run is left out. */
  troubles: Map<string, string>;
  /** The nodes that refuse a certificate which other nodes accept, each with the reason. */
  odd: ReadonlyMap<string, string>;
}

/** A node with an empty data directory begins a cluster of its own unless it is told to join one. */
const STRANGER =
  "what answers there belongs to another cluster, as a node does that began anew without its data; see 'A lost disk' in docs/repair.md";
/** A node whose clock is wrong takes a valid certificate for one that has expired or is not yet valid. */
const OTHER_TIME = "it does not take a certificate that others take: compare 'date' on its machine with the others";

/** On a machine with much other work no node may answer in the usual time. */
const PATIENT_MS = 10_000;

export async function askAll(layout: Layout, shape: Shape): Promise<Asked> {
  const asked = await askOnce(layout, shape);
  const isSlow = asked.answers.size === 0 && asked.late.size > 0;
  return isSlow ? await askOnce(layout, shape, PATIENT_MS) : asked;
}

async function askOnce(
  layout: Layout,
  shape: Shape,
  timeoutMs?: number,
): Promise<Asked & { /** Nodes that did not answer in time. */ late: ReadonlySet<string> }> {
  const credentials = readCredentials(layout);
  const odd = new Map<string, string>();
  const asked: Asked = { answers: new Map(), troubles: new Map(), odd };
  const late = new Set<string>();
  const wait = timeoutMs === undefined ? {} : { timeoutMs };
  const ask = async (node: ShapeNode): Promise<void> => {
    try {
      const answer = await request200(credentials, node, { method: 'GET', path: '/cluster/v1/status', ...wait });
      asked.answers.set(node.name, answer as NodeStatus);
    } catch (error) {
      if (isFault(error, 'HTTP_UNREACHABLE')) return;
      if (isFault(error, 'HTTP_TIMEOUT')) late.add(node.name);
      const why = reasonOf(error);
      if (isFault(error, 'HTTP_CERTIFICATE') && !/altnames|expired|not yet valid/.test(why))
        odd.set(node.name, STRANGER);
      if (isFault(error, 'CLI_REFUSED') && why.includes('is for administrators')) odd.set(node.name, OTHER_TIME);
      asked.troubles.set(node.name, isFault(error, 'HTTP_CERTIFICATE') ? why + causeOf(why, layout) : why);
    }
  };
  await Promise.all(shape.nodes.map(ask));
  // If no node accepts this certificate, the kubeconfig is wrong, not a node.
  if (asked.answers.size === 0) odd.clear();
  for (const [name, why] of odd) asked.troubles.set(name, why);
  // Sorts by the order of the nodes in the shape, not by the order of the answers.
  const inOrder = <T>(map: Map<string, T>): Map<string, T> =>
    new Map(shape.nodes.flatMap(({ name }) => (map.has(name) ? [[name, map.get(name) as T]] : [])));
  return { answers: inOrder(asked.answers), troubles: inOrder(asked.troubles), odd, late };
}

/** Why a certificate was refused. */
function causeOf(why: string, { kubeconfig }: Layout): string {
  // The certificate belongs to this cluster and lacks this address.
  if (why.includes('altnames')) return '';
  if (why.includes('not yet valid'))
    return `; it is ${new Date().toISOString().slice(0, 16)}Z here: if that is wrong, set this clock; if it is right, the cluster was made while its clock was ahead: see 'Clocks' in docs/operations.md`;
  return why.includes('expired') ? '; is the clock of this machine right?' : `; ${kubeconfig} is of another cluster`;
}

/** The fault when no node answers, with advice. `why` lists what was seen at each node, if that is known. */
export function noAnswer(shape: Shape, why: readonly string[] = []): Fault {
  const names = shape.nodes.map(({ name }) => name).join(', ');
  const seen = why.length === 0 ? '' : ` (${why.join('; ')})`;
  const isOne = shape.nodes.length === 1;
  const remedy = shape.partial
    ? `start ${isOne ? 'it' : 'one of them'} again, or name another in the kubeconfig`
    : `'kontiki start ${isOne ? names : 'NAME'}' starts ${isOne ? 'it' : `one, '${START}' all of them`}`;
  const who = isOne ? `${names} does not answer` : `none of ${names} answers`;
  return new Fault('CLI_NO_ANSWER', `${who}${seen}; ${remedy}`, 'later');
}

/** Why there is no leader, in the words of `kontiki status` and with its alarms; undefined when there is one or no node answers. */
export async function leaderlessIn(layout: Layout, shape: Shape): Promise<string | undefined> {
  const said = [...(await askAll(layout, shape)).answers.values()];
  if (said.some(({ replica }) => replica.leader !== undefined)) return undefined;
  const why = said.find(({ leaderless }) => leaderless !== undefined)?.leaderless;
  if (why === undefined) return undefined;
  const alarms = said.flatMap(({ name, replica }) =>
    replica.alarms.filter((alarm) => !why.includes(alarm)).map((alarm) => `ALARM ${name}: ${alarm}`),
  );
  return [why, ...alarms].join('; ');
}

/**
 * The nodes in the order in which to ask them: nodes that know a leader first, because an isolated node can only refuse. Nodes
 * that do not answer are left out when others do, since a request to a machine without power would wait for its timeout.
 */
export async function bestFirst(layout: Layout, shape: Shape): Promise<ShapeNode[]> {
  if (shape.nodes.length === 1) return shape.nodes;
  const { answers } = await askAll(layout, shape);
  const there = answers.size === 0 ? shape.nodes : shape.nodes.filter(({ name }) => answers.has(name));
  const rankOf = ({ name }: ShapeNode): number => {
    const answer = answers.get(name);
    return answer?.replica.leader === undefined ? 1 : 0;
  };
  return there.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** A node that answers later than this is busy or far away, and all are compared. */
export const NEAR_MS = 300;

/**
 * Like `bestFirst`, for requests that go on to the next node only when one fails. If the first node knows a leader, no other has to be
 * greeted, which takes as long as the rest of a request, or waited for, if its machine has no power.
 */
async function* oneByOne(layout: Layout, shape: Shape): AsyncGenerator<ShapeNode> {
  const [first] = shape.nodes;
  let asked: ShapeNode | undefined;
  if (first !== undefined && shape.nodes.length > 1) {
    const question = { method: 'GET', path: '/cluster/v1/status', timeoutMs: NEAR_MS };
    const said = (await askNode(readCredentials(layout), first, question)) as NodeStatus | undefined;
    if (said?.replica.leader !== undefined) yield (asked = first);
  }
  for (const node of await bestFirst(layout, shape)) if (node !== asked) yield node;
}

/** Ask one node after the other until one answers at all; a refusal is an answer. Faults: CLI_NO_ANSWER, CLI_REFUSED. */
export async function askAny(
  layout: Layout,
  shape: Shape,
  request: { method: string; path: string; body: unknown; timeoutMs: number },
): Promise<unknown> {
  const credentials = readCredentials(layout);
  const failures: string[] = [];
  /** The refusal of a node that answers but cannot act now. It says more than the failure to reach another node. */
  let refusal: string | undefined;
  for await (const node of oneByOne(layout, shape)) {
    try {
      const asked = {
        method: request.method,
        url: addressOf(node) + request.path,
        headers: { accept: 'application/json', 'content-type': 'application/json' },
        body: new TextEncoder().encode(JSON.stringify(request.body)),
        ...credentials,
        timeoutMs: request.timeoutMs,
        bodyBytesMax: ANSWER_BYTES_MAX,
      };
      // Only a question may be asked again when the node has closed the kept connection meanwhile.
      const answer = await fetchOnce(asked, { isKept: request.method === 'GET' });
      const body = JSON.parse(new TextDecoder().decode(answer.body)) as { message?: string };
      if (answer.status === 200) return body;
      // A node answers 503 when it knows no leader; another node may know one.
      if (answer.status !== 503) throw new Fault('CLI_REFUSED', body.message ?? `status ${answer.status}`, 'never');
      refusal ??= `${node.name} cannot now: ${body.message ?? 'status 503'}`;
    } catch (error) {
      if (isFault(error, 'CLI_REFUSED')) throw error;
      failures.push(`${node.name}: ${reasonOf(error)}`);
    }
  }
  if (refusal !== undefined) {
    const outage = await leaderlessIn(layout, shape);
    throw new Fault('CLI_NO_ANSWER', outage ?? [refusal, ...failures].join('; '), 'later');
  }
  throw noAnswer(shape, failures);
}

/** Opens an answer that is read in parts, of the first node that gives one. Faults: CLI_NO_ANSWER. */
export async function openAny(layout: Layout, shape: Shape, path: string, timeoutMs: number): Promise<HttpAnswer> {
  const credentials = readCredentials(layout);
  const failures: string[] = [];
  for await (const node of oneByOne(layout, shape)) {
    try {
      const headers = { accept: 'application/json' };
      return await openOnce({
        method: 'GET',
        url: addressOf(node) + path,
        headers,
        ...credentials,
        timeoutMs,
      });
    } catch (error) {
      failures.push(`${node.name}: ${reasonOf(error)}`);
    }
  }
  throw noAnswer(shape, failures);
}

/** Why a request failed, without the address, which the operator did not type, and without Node's advice to developers. */
export function reasonOf(error: unknown): string {
  return messageOf(error)
    .replace(/^https:\/\/\S+: /, '')
    .replace(/; if the root CA is installed locally[^)]*/, '');
}

// Requests that nodes of earlier releases do not know.

/** Like `askAny`. Faults: CLI_OLDER_NODE when the node that answers has an earlier release. */
export async function askNewer(...asked: Parameters<typeof askAny>): Promise<unknown> {
  try {
    return await askAny(...asked);
  } catch (error) {
    if (!isFault(error, 'CLI_REFUSED') || !/^there is no [A-Z]+ /.test(error.message)) throw error;
    const message = 'the node that answers has an earlier release, which does not know this; upgrade all nodes first';
    throw new Fault('CLI_OLDER_NODE', message, 'later', error);
  }
}

// What became of the scheduled backups, as the cluster keeps it (docs/operations.md).

const ANSWER_MS_MAX = 3000;

export type Backups = Omit<BackupRecord, 'settings' | 'bytes'> & { bytes?: number };

/** Undefined: there is no schedule, or the node does not answer. `node`: the leader, or another one that answers. */
export async function scheduledBackups(layout: Layout, shape: Shape, node: string): Promise<Backups | undefined> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return undefined;
  const path = `/api/v1/namespaces/${SETTINGS_NAMESPACE}/configmaps/${STATUS_NAME}`;
  const found = await askNode(readCredentials(layout), asked, { method: 'GET', path, timeoutMs: ANSWER_MS_MAX });
  const { data } = (found ?? {}) as { data?: BackupRecord };
  if (data === undefined || (data.triedAt ?? data.asked) === undefined) return undefined;
  const { settings: _, bytes, ...told } = data;
  return { ...told, ...(bytes === undefined ? {} : { bytes: Number(bytes) }) };
}

/** Which place counts, for each section of the cluster's settings that is set in two. `node`: as above. */
export async function settingsTwice(layout: Layout, shape: Shape, node: string): Promise<string[]> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return [];
  const get = async (path: string): Promise<unknown> =>
    await askNode(readCredentials(layout), asked, { method: 'GET', path, timeoutMs: ANSWER_MS_MAX });
  const { group, version, resource } = SETTINGS;
  const own = (await get(`/apis/${group}/${version}/${resource}/${SETTINGS_NAME}`)) as ClusterSettings | undefined;
  const sections = Object.keys(own?.spec ?? {}) as Section[];
  const told = sections.map(async (section) => {
    const map = await get(`/api/v1/namespaces/${SETTINGS_NAMESPACE}/configmaps/${SECTIONS[section].name}`);
    return whichCounts(section, { own, map: map as { data?: Record<string, string> } | undefined });
  });
  return (await Promise.all(told)).flat();
}

export function describeBackups(backups: Backups | undefined, nowMs: number): string[] {
  if (backups === undefined) return [];
  const { goodAt, place, bytes, error, trouble, triedAt, next, disk } = backups;
  const age = (time: string): string => humanDuration(Math.max(0, nowMs - Date.parse(time)));
  const then = next === undefined ? '' : `; the next at ${next}`;
  return [
    goodAt === undefined
      ? `backup: there is no good one yet${then}`
      : `backup: the last good one is ${age(goodAt)} old, ${place} (${bytes} bytes)${then}`,
    // Nothing else tells of it before somebody needs a backup.
    ...(goodAt === undefined
      ? []
      : [asTyped("backup: a restore also needs the cluster's key; keep it elsewhere ('kontiki secrets key FILE')")]),
    ...(goodAt !== undefined && disk === 'data'
      ? ['BACKUP lies on the disk of the data, and is lost with it: mount another disk or a share there, or use S3']
      : []),
    ...(error === undefined ? [] : [`BACKUP FAILED ${age(triedAt ?? '')} ago: ${error}`]),
    ...volumesOf(backups),
    ...uncoveredOf(backups),
    ...rehearsalOf(backups, age),
    ...(trouble === undefined ? [] : [`BACKUP older ones were not removed: ${trouble}`]),
  ];
}

const mebibytes = (bytes = '0'): string => `${(Number(bytes) / 1024 ** 2).toFixed(1)} MiB`;

function volumesOf({ volumes, volumeBytes, newBytes, missing }: Backups): string[] {
  const written = `${volumes} ${volumes === '1' ? 'volume' : 'volumes'}, ${mebibytes(volumeBytes)}; ${mebibytes(newBytes)} of it had to be written`;
  return [
    ...(volumes === undefined || volumes === '0' ? [] : [`backup: it has ${written}`]),
    ...(missing === undefined ? [] : [`BACKUP without volumes, which are tried again: ${missing}`]),
  ];
}

function uncoveredOf({ uncovered, uncoveredClaims = '' }: Backups): string[] {
  if (uncovered === undefined) return [];
  const more = Number(uncovered) - uncoveredClaims.split(', ').length;
  return [
    `BACKUP does not cover the content of ${uncoveredClaims}${more > 0 ? ` and ${more} more claims` : ''}`,
    'backup: annotate a local-path claim with kontiki/backup=files to copy its files, or any claim with kontiki/backup=none if it needs no backup',
  ];
}

function rehearsalOf(
  { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError }: Backups,
  age: (time: string) => string,
): string[] {
  if (rehearsedAt === undefined) return [];
  const what = `the namespace ${rehearsed} was restored for a trial ${age(rehearsedAt)} ago`;
  if (rehearsalError?.startsWith('not tried') === true) return [`backup: ${rehearsed} was ${rehearsalError}`];
  if (rehearsalError !== undefined) return [`BACKUP not proven: ${what}, and not all was ready: ${rehearsalError}`];
  return rehearsed === undefined ? [] : [`backup: ${what}, and all its Pods were ready after ${rehearsalSeconds} s`];
}

export interface View {
  /** The report of each node that answers, by name. */
  answers: Map<string, NodeStatus>;
  /** By name in the shape: why a running node does not answer. */
  troubles: Map<string, string>;
  odd: ReadonlyMap<string, string>;
  /** The leader's own status, if there is a leader. */
  leader: NodeStatus | undefined;
  /** The node whose view is shown: the leader, or without one the best informed node; undefined when no node answers. */
  voice: NodeStatus | undefined;
  /** Members that answered no node, with the reason. */
  silent: Record<string, string>;
  /** The nodes that run an older program. */
  older: readonly string[];
  /** The losses that the cluster survives now; null without a leader. */
  survival: string | null;
}

/**
 * Collects what commands know about a cluster: the reports of the nodes that answer, and the leader's view of all members. One
 * node that answers is enough for that.
 */
export async function viewOf(layout: Layout, shape: Shape): Promise<View> {
  const asked = await askAll(layout, shape);
  const answers = new Map([...asked.answers].map(([name, answer]) => [shape.partial ? answer.name : name, answer]));
  const credentials = readCredentials(layout);
  let overview: Overview | undefined;
  // Asks the best informed nodes first, because an isolated node knows less than the others.
  for (const [name] of [...asked.answers].toSorted(([, a], [, b]) => byKnowledge(a, b))) {
    const node = shape.nodes.find((one) => one.name === name);
    const said = node && (await askNode(credentials, node, { method: 'GET', path: '/cluster/v1/overview' }));
    // An older program has no such route.
    if (said === undefined) continue;
    overview = said as Overview;
    break;
  }
  for (const answer of overview?.nodes ?? []) if (!answers.has(answer.name)) answers.set(answer.name, answer);
  const byTerm = [...answers.values()].toSorted(byKnowledge);
  const leader = byTerm.find(({ replica }) => replica.role === 'leader');
  const by = overview?.nodes.find(({ replica }) => replica.self === overview.by);
  const isOfLeader = by !== undefined && by.replica.self === leader?.replica.self;
  const survival = isOfLeader ? overview?.survival : leader?.survival;
  const voice = leader ?? byTerm[0];
  return {
    answers,
    troubles: asked.troubles,
    odd: asked.odd,
    leader,
    voice,
    silent: overview?.silent ?? {},
    older: overview?.older ?? [],
    survival: survival ?? null,
  };
}

/** Sorts better informed nodes first: by a known leader, the term, membership, and the commit index. */
function byKnowledge({ replica: a }: NodeStatus, { replica: b }: NodeStatus): number {
  const isLed = ({ leader }: ReplicaStatus): number => Number(leader !== undefined);
  const isMember = ({ self, voters, learners }: ReplicaStatus): number =>
    Number(voters.includes(self) || learners.includes(self));
  return isLed(b) - isLed(a) || b.term - a.term || isMember(b) - isMember(a) || b.commitIndex - a.commitIndex;
}
