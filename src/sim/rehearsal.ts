/**
 * Rehearses a restore: three simulated nodes start from the state of a backup, in this process and in virtual time.
 * Nothing touches a network, a disk or the cluster from which the backup came.
 * Read next: src/node/recovery/rehearsal.ts (how the state is prepared), cluster.ts.
 */
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  isReadyAndNotTerminating,
  summarizeBackupState,
  replaceTrustRootsForRehearsal,
  owningWorkloadOf,
  type BackupStateSummary,
} from '#src/node/recovery/rehearsal.ts';
import { rebuildDataDirectory } from '#src/node/recovery/rebuild.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { SimAdminClient } from './api-client.ts';
import { createSimCluster, type SimCluster } from './cluster.ts';
import { createSimCrypto } from './crypto.ts';
import { createSimDisk } from './disk.ts';
import { createSimLog } from './log.ts';
import { createPrng, createSimRandom } from './random.ts';
import { simApiPort, simPeerPort } from './node.ts';
import { haveSameAppliedIndex } from './sim.ts';

const SEED = 1;
const NODES = 3;
const RESTORE_MS = 60_000;
/** The minimum time for which controllers run, even if all Pods exist earlier. */
const WORK_MS = 180_000;
const PODS_MS = 900_000;
/**
 * If no Pod has changed for this long, the missing Pods are assumed not to come back. Evictions and the longest
 * back-offs take less time (300 s, or 360 s for Jobs).
 */
const STILL_MS = 420_000;
const POLL_MS = 5000;
const REQUEST_MS = 60_000;
const ANSWER_BYTES_MAX = 512 * 1024 * 1024;
const PROBLEMS_MAX = 20;
const EXPLAINED_MAX = 5;
const JUDGE_TRIES = 5;
const NOT_FOUND = 404;
const CONFLICT = 409;
const ENDING = { runMs: 500, exitCode: 0 };

export interface SimRestoreCheck {
  what: string;
  isOk: boolean;
  /** The result of the check if it passed, or else the list of problems. */
  said: string[];
}

export interface SimRestoreResult {
  checks: SimRestoreCheck[];
  workloads: { name: string; before: number; now: number; nodes: string[] }[];
  /** Notes on what the rehearsal does not cover. */
  notes: string[];
  /** Virtual time from the start of the restored node until all Pods were ready; undefined if they were not. */
  readyMs: number | undefined;
  /** The `kontiki why` explanations for the Pods that did not come back. */
  explanations: unknown[];
}

export interface SimRestoreOptions {
  store: KeyValueStore;
  header: { clusterKey: string; term: number; takenAtMs: number; voters: readonly string[] };
  crypto: Crypto;
  settle: () => Promise<void>;
  /** Overrides for `WORK_MS` and `STILL_MS`. */
  patience?: { workMs: number; stillMs: number };
}

export async function simulateRestore(options: SimRestoreOptions): Promise<SimRestoreResult> {
  const state = summarizeBackupState(options.store, options.crypto, options.header.clusterKey);
  const result: SimRestoreResult = { checks: [], workloads: [], notes: [], readyMs: undefined, explanations: [] };
  const check = (what: string, problems: readonly string[], found: string): boolean => {
    const isOk = problems.length === 0;
    result.checks.push({ what, isOk, said: isOk ? [found] : problems.slice(0, PROBLEMS_MAX) });
    return isOk;
  };
  check('all objects can be read and are valid', state.problems, `${state.objects} objects`);
  const names = namesOf(state, options.header.voters);
  const cluster = clusterOf(state, names, options);
  try {
    await begin(cluster, options);
    await cluster.up();
  } catch (error) {
    check('three nodes start with the state and elect a leader', [errorMessageOf(error)], '');
    return result;
  }
  const [leader = ''] = [...cluster.leaders.values()].slice(-1);
  const upMs = Math.round(cluster.world.nowMs());
  check('three nodes start with the state and elect a leader', [], `${leader} leads after ${upMs} ms`);
  const admin = new Admin(cluster);
  await leaveNodes(admin, state, names, result);
  check('the API takes a change of every object', ...(await judgeAll(admin)));
  await followPods({ cluster, admin, state, result, patience: options.patience });
  const missing = result.workloads.filter(({ before, now }) => now < before);
  const lines = missing.map(({ name, before, now }) => `${name}: ${now} of ${before} Pods are ready`);
  const count = result.workloads.reduce((sum, { now }) => sum + now, 0);
  check('the Pods that were ready come back', lines, `${count} Pods of ${result.workloads.length} workloads`);
  const isLevel = await cluster.until(() => haveSameAppliedIndex(cluster), RESTORE_MS);
  const mistakes = cluster.violations.map(({ message }) => message);
  check(
    'the nodes agree on every byte of the state',
    isLevel ? mistakes : [...mistakes, 'the nodes have not applied the same entries'],
    `compared after each of ${cluster.events} events`,
  );
  if (state.webhooks.length > 0) result.notes.push(`webhooks are not asked here: ${state.webhooks.join(', ')}`);
  return result;
}

/**
 * Chooses the node names. Former voters come first, because Pods and volumes refer to their names; other nodes fill in
 * for missing ones.
 */
function namesOf({ nodes }: BackupStateSummary, voters: readonly string[]): string[] {
  const known = nodes.map(({ name }) => name);
  const isVoter = (name: string): boolean => voters.some((id) => id === name || id.startsWith(`${name}.`));
  const sorted = known.toSorted((a, b) => Number(isVoter(b)) - Number(isVoter(a)));
  const spare = ['rehearsal-1', 'rehearsal-2', 'rehearsal-3'];
  return [...sorted, ...spare].slice(0, NODES);
}

function clusterOf(
  state: BackupStateSummary,
  names: string[],
  { header, crypto, settle }: SimRestoreOptions,
): SimCluster {
  const cluster = createSimCluster({
    seed: SEED,
    nodes: NODES,
    names,
    settle,
    epochMs: header.takenAtMs,
    sealing: sealingOf(crypto),
    machineOf: (name) => {
      const found = state.nodes.find((node) => node.name === name);
      return found && { cpuMillis: found.cpuMillis, memoryBytes: found.memoryBytes };
    },
  });
  for (const { engine } of cluster.nodes) {
    engine.programFor = ({ name, image }) => (state.ending.has(`${name} ${image}`) ? ENDING : undefined);
    // In a real restore, an operator moves the directories of local volumes to the new machines. Here they are assumed
    // to be present.
    engine.emptyDirs.has = () => true;
  }
  return cluster;
}

/**
 * Uses real encryption, so that values encrypted by the real cluster can be decrypted with its key. Certificates remain
 * simulated.
 */
const sealingOf = (crypto: Crypto): Pick<Crypto, 'seal' | 'open' | 'sealNow' | 'openNow'> => ({
  seal: (...given) => crypto.seal(...given),
  open: (...given) => crypto.open(...given),
  sealNow: (...given) => crypto.sealNow(...given),
  openNow: (...given) => crypto.openNow(...given),
});

/** Makes the data directory of the first node, as `kontiki snapshot restore` does. */
async function begin(cluster: SimCluster, { store, header, crypto }: SimRestoreOptions): Promise<void> {
  const [first] = cluster.nodes;
  if (first === undefined) return;
  const clock = cluster.world.clock();
  const prng = createPrng(SEED, 'rehearsal');
  const disk = createSimDisk({ clock, prng: prng.fork('disk') });
  const simulated: Crypto = { ...createSimCrypto({ clock, prng: prng.fork('crypto') }), ...sealingOf(crypto) };
  const { clusterKey, term } = header;
  const work = async (): Promise<void> => {
    await replaceTrustRootsForRehearsal({ store, clusterKey, real: crypto, simulated, term });
    await rebuildDataDirectory({
      ports: { disk, clock, log: createSimLog(clock), random: createSimRandom(prng.fork('random')), crypto: simulated },
      store,
      nodeName: first.name,
      peerAddress: `${first.host}:${simPeerPort}`,
      addresses: { dnsNames: [], ipAddresses: [first.host] },
      clusterKey,
      apiAddress: `${first.host}:${simApiPort}`,
      term: term + 1,
      knownRevision: store.revision,
    });
  };
  await settled(cluster, work());
  first.medium = disk.crash('process');
}

/** Runs the world until the promise has settled. */
async function settled<T>(cluster: SimCluster, promise: Promise<T>): Promise<T> {
  let isDone = false;
  const noted = promise.finally(() => (isDone = true));
  noted.catch(() => undefined); // A rejection is rethrown by the `await` below.
  // Keep a timer pending, because an idle world has no event that would end the wait.
  const wait = (): void => void (isDone || cluster.world.after(1, wait));
  wait();
  await cluster.until(() => isDone, REQUEST_MS);
  return await noted;
}

class Admin {
  readonly #cluster: SimCluster;
  readonly #client: SimAdminClient;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#client = cluster.client('operator');
  }

  async ask(method: string, path: string, body?: unknown): Promise<{ status: number; body: unknown }> {
    const { http, authorityPem, certificatePem, privateKeyPem } = this.#client;
    const answer = await settled(
      this.#cluster,
      http.fetch({
        method,
        authorityPem,
        certificatePem,
        privateKeyPem,
        url: `https://${this.#cluster.nodes[0]?.host}:${simApiPort}${path}`,
        headers: { accept: 'application/json', 'content-type': 'application/json' },
        ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
        timeoutMs: REQUEST_MS,
        bodyBytesMax: ANSWER_BYTES_MAX,
      }),
    );
    return { status: answer.status, body: JSON.parse(new TextDecoder().decode(answer.body)) as unknown };
  }

  async list(path: string): Promise<KubeObject[]> {
    const { body } = await this.ask('GET', path);
    return (body as { items?: KubeObject[] }).items ?? [];
  }
}

/** Abandons the nodes that are not part of the rehearsal, as the operator of a real restore does. */
async function leaveNodes(
  admin: Admin,
  { nodes }: BackupStateSummary,
  names: readonly string[],
  { notes }: SimRestoreResult,
): Promise<void> {
  const left = nodes.map(({ name }) => name).filter((name) => !names.includes(name));
  for (const name of left) await admin.ask('DELETE', `/api/v1/nodes/${name}`);
  if (left.length > 0) notes.push(`these machines do not come back here, and their Pods move: ${left.join(', ')}`);
}

type Served = Pick<ApiKind, 'group' | 'version' | 'resource' | 'namespaced'>;

/** Rewrites every object as a dry run, so that the API server validates it like a user's update. */
async function judgeAll(admin: Admin): Promise<[problems: string[], found: string]> {
  const problems: string[] = [];
  let count = 0;
  const definitions = await admin.list('/apis/apiextensions.k8s.io/v1/customresourcedefinitions');
  for (const kind of [...judgedKinds(), ...definitions.flatMap(servedBy)]) {
    const base = kind.group === '' ? `/api/${kind.version}` : `/apis/${kind.group}/${kind.version}`;
    for (const { metadata } of await admin.list(`${base}/${kind.resource}`)) {
      const place = kind.namespaced ? `${base}/namespaces/${metadata?.namespace}` : base;
      const path = `${place}/${kind.resource}/${metadata?.name}`;
      const problem = await judge(admin, path);
      if (problem !== undefined) problems.push(`${path}: ${problem}`);
      count += 1;
    }
  }
  return [problems, `${count} objects`];
}

async function judge(admin: Admin, path: string): Promise<string | undefined> {
  for (let attempt = 0; attempt < JUDGE_TRIES; attempt += 1) {
    const found = await admin.ask('GET', path);
    // The object was deleted meanwhile.
    if (found.status === NOT_FOUND) return undefined;
    const { status, body } = found.status < 300 ? await admin.ask('PUT', `${path}?dryRun=All`, found.body) : found;
    if (status < 300 || status === NOT_FOUND) return undefined;
    // A conflict means that a controller or kubelet updated the object first, so try again.
    if (status !== CONFLICT) return (body as { message?: string }).message ?? `status ${status}`;
  }
  return undefined;
}

function judgedKinds(): Served[] {
  const seen = new Set<string>();
  return BUILT_IN_KINDS.filter(({ group, resource, verbs }) => {
    const isNew = !seen.has(`${group}/${resource}`);
    seen.add(`${group}/${resource}`);
    return isNew && verbs.includes('update') && verbs.includes('list');
  });
}

function servedBy(definition: KubeObject): Served[] {
  const { spec } = definition as KubeObject & {
    spec: { group: string; scope: string; names: { plural: string }; versions: { name: string; served: boolean }[] };
  };
  const version = spec.versions.find(({ served }) => served)?.name;
  const { group, scope, names } = spec;
  return version === undefined ? [] : [{ group, version, resource: names.plural, namespaced: scope === 'Namespaced' }];
}

/** Runs the controllers until the Pods are back, and records which Pods are then running. */
async function followPods(of: {
  cluster: SimCluster;
  admin: Admin;
  state: BackupStateSummary;
  result: SimRestoreResult;
  patience: SimRestoreOptions['patience'];
}): Promise<void> {
  const { cluster, admin, state, result, patience = { workMs: WORK_MS, stillMs: STILL_MS } } = of;
  const beganMs = cluster.world.nowMs();
  let pods: Pod[] = [];
  let last = { versions: '', atMs: beganMs };
  for (;;) {
    await cluster.until(() => false, POLL_MS);
    pods = (await admin.list('/api/v1/pods')) as Pod[];
    const sets = new Map((await admin.list('/apis/apps/v1/replicasets')).map((set) => [set.metadata?.uid, set]));
    const running = pods.filter((pod) => isReadyAndNotTerminating(pod) && isOnEngine(cluster, pod));
    const found = Map.groupBy(running, (pod) => owningWorkloadOf(pod, (uid) => sets.get(uid)));
    result.workloads = [...new Set([...state.ready.keys(), ...found.keys()])].toSorted().map((name) => {
      const now = found.get(name) ?? [];
      const before = state.ready.get(name) ?? 0;
      // A DaemonSet's expected Pod count is capped, because the real cluster may have had more nodes than the
      // rehearsal.
      const wanted = name.startsWith('DaemonSet ') ? Math.min(before, NODES) : before;
      const nodes = [...new Set(now.map(({ spec }) => spec?.nodeName ?? ''))].toSorted();
      return { name, before: wanted, now: now.length, nodes };
    });
    const isBack = result.workloads.every(({ before, now }) => now >= before);
    if (isBack) result.readyMs ??= Math.round(cluster.world.nowMs());
    else result.readyMs = undefined;
    const nowMs = cluster.world.nowMs();
    const versions = pods.map(({ metadata }) => `${metadata?.uid} ${metadata?.resourceVersion}`).join();
    if (versions !== last.versions) last = { versions, atMs: nowMs };
    const isEnough = isBack
      ? nowMs - beganMs >= patience.workMs
      : nowMs - beganMs >= PODS_MS || nowMs - last.atMs >= patience.stillMs;
    if (cluster.violations.length > 0 || isEnough) break;
  }
  for (const { metadata } of pods.filter((pod) => !isReadyAndNotTerminating(pod)).slice(0, EXPLAINED_MAX)) {
    const query = new URLSearchParams({
      type: 'pod',
      name: metadata?.name ?? '',
      namespace: metadata?.namespace ?? '',
    });
    const answer = await admin.ask('GET', `/cluster/v1/why?${query.toString()}`);
    if (answer.status === 200 && result.readyMs === undefined) result.explanations.push(answer.body);
  }
}

/**
 * Returns true if the Pod has a running container. Its stored status is ignored, because it may date from before the
 * backup.
 */
function isOnEngine(cluster: SimCluster, { metadata, spec }: Pod): boolean {
  const engine = cluster.nodes.find(({ name }) => name === spec?.nodeName)?.engine;
  return [...(engine?.containers.values() ?? [])].some(
    ({ state }) => state.podUid === metadata?.uid && state.state === 'running',
  );
}
