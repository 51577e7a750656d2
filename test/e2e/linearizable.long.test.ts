/**
 * The outside judge checks what clients see of three real machines: through a rolling upgrade, partitions, pauses,
 * kills, power cuts and changes of members, with API workers and the controller process. Changed histories are the control.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { parse, stringify } from 'yaml';
import type { ReplicaStatus } from '#src/consensus/replica/members/status.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import type { KontikiNodeStatus } from '#src/health/status.ts';
import { suiteSeed } from '#test/sim/seeds.ts';
import { type DiskMachine, DiskMachines, whyNoDiskMachines } from '#test/support/disk-machines.ts';
import { hasCommit, LAST_RELEASE } from '#test/support/earlier-release.ts';
import { buildJudge, hasGo } from '#test/support/judge.ts';
import { eventually, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { removeTree } from '#test/support/reap.ts';

const ROUNDS = Number(process.env['KONTIKI_JUDGE_ROUNDS'] ?? 3);
const DEADLINE_MS = 180_000;
/** The answers that the clients must get between two faults. */
const ANSWERS_BETWEEN = 300;
const CLIENTS_PER_NODE = 3;

interface Scene {
  machines: DiskMachines;
  leader: DiskMachine;
  followers: [DiskMachine, DiskMachine];
  prng: Prng;
}

async function fetchReplicaStatus(machines: DiskMachines, { address }: DiskMachine): Promise<ReplicaStatus> {
  const status = await machines.kubectl(['--server', `https://${address}:6443`, 'get', '--raw', '/cluster/v1/status']);
  return (JSON.parse(status) as KontikiNodeStatus).replica;
}

const leaderNameOf = ({ leader }: ReplicaStatus): string | undefined => leader?.split('.')[0];

/** The length of a fault. */
const aWhile = (prng: Prng): Promise<void> => sleep(1500 + prng.below(4000));

/** Waits until the followers have replaced the leader, and a while longer, in which the old one could answer wrongly. */
async function outlastElection({ machines, leader, followers: [one], prng }: Scene): Promise<void> {
  await eventually(`${leader.name} is replaced`, DEADLINE_MS, async () => {
    const name = leaderNameOf(await fetchReplicaStatus(machines, one));
    return name !== undefined && name !== leader.name;
  });
  await aWhile(prng);
}

async function cutPower(some: readonly DiskMachine[], prng: Prng): Promise<void> {
  await Promise.all(some.map((machine) => machine.powerOff()));
  await aWhile(prng);
  await Promise.all(some.map((machine) => machine.powerOn()));
}

/** Kills a child of the node, which must exist, and which the node starts again. */
const killChild = (machine: DiskMachine, command: string): Promise<boolean> =>
  eventually(`${machine.name} has a process ${command}`, DEADLINE_MS, () => machine.killChild(command));

const FAULTS: Record<string, (scene: Scene) => Promise<unknown>> = {
  'leader cut off': (scene) => scene.leader.withLinksCut(scene.followers, () => outlastElection(scene)),
  'follower cut off': ({ leader, followers: [one, other], prng }) =>
    one.withLinksCut([leader, other], () => aWhile(prng)),
  'one link cut': ({ leader, followers: [one], prng }) => leader.withLinksCut([one], () => aWhile(prng)),
  async 'leader paused'(scene) {
    await scene.leader.signalNode('STOP');
    await outlastElection(scene);
    await scene.leader.signalNode('CONT');
  },
  async 'leader killed'({ leader }) {
    await leader.signalNode('KILL');
    await leader.kontiki('up');
  },
  async 'API worker killed'({ followers: [one] }) {
    const isServing = async (): Promise<boolean> => (await one.clientsOfChild('api-worker')) >= CLIENTS_PER_NODE;
    await eventually(`the API worker of ${one.name} serves the clients`, DEADLINE_MS, isServing);
    await killChild(one, 'api-worker');
  },
  'controller process killed': ({ leader }) => killChild(leader, 'controller-process'),
  'leadership transferred': ({ leader }) => leader.kontiki('transfer-leader'),
  'power cut of the leader': ({ leader, prng }) => cutPower([leader], prng),
  'power cut of all': ({ machines, prng }) => cutPower(machines.all, prng),
  async 'leader removed, and added again'({ leader, followers: [other] }) {
    await other.kontiki('member', 'remove', leader.name, '--force');
    await leader.kontiki('down', '--keep');
    const token = (await other.kontiki('token', 'create')).trim();
    await leader.kontiki('join', `${token}@${other.address}:6443`, '--anew');
  },
};

/** Waits until all three machines are voters and follow one leader. */
function findRoles(machines: DiskMachines): Promise<Pick<Scene, 'leader' | 'followers'>> {
  return eventually('three voters follow one leader', DEADLINE_MS, async () => {
    const replica = await fetchReplicaStatus(machines, machines.any);
    if (replica.voters.length < 3 || replica.votersOutgoing.length > 0) throw new Error(JSON.stringify(replica));
    const leader = machines.named(leaderNameOf(replica));
    return { leader, followers: machines.all.filter((one) => one !== leader) as Scene['followers'] };
  });
}

/** Starts the recorded clients. `progress` waits until they have got some more answers. */
function startClients(
  t: ExecutionContext,
  machines: DiskMachines,
  { file, kubeconfig }: { file: string; kubeconfig: string },
) {
  const folder = machines.createSharedFolder('clients');
  writeFileSync(join(folder, 'kubeconfig'), kubeconfig);
  const nodes = machines.all.map(({ name, address }) => `${name}=https://${address}:6443`);
  const [program = '', ...args] = machines.outside;
  const script = join(import.meta.dirname, 'history-clients.ts');
  const child = spawn(program, [...args, process.execPath, script, folder, file, `${suiteSeed}`, ...nodes], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => void child.kill());
  const exited = once(child, 'exit');
  let answered = 0;
  createInterface({ input: child.stdout }).on('line', (line) => (answered = Number(line)));
  return {
    async progress(): Promise<void> {
      const wanted = answered + ANSWERS_BETWEEN;
      await eventually('the clients get answers', DEADLINE_MS, () => Promise.resolve(answered >= wanted));
    },
    async finish(): Promise<void> {
      child.stdin.end();
      t.deepEqual(await exited, [0, null]);
    },
  };
}

/** Restarts a node with this release, an API worker and the controller process. */
async function upgrade(machine: DiskMachine): Promise<void> {
  await machine.kontiki('down', '--keep');
  const path = machine.pathOf('settings.yaml');
  const settings = parse(readFileSync(path, 'utf8')) as { api: object };
  const added = { api: { ...settings.api, workers: 1 }, controllers: { process: 'always' }, telemetry: false };
  writeFileSync(path, stringify({ ...settings, ...added }), { flush: true });
  machine.main = MAIN;
  await machine.kontiki('up');
}

async function record(t: ExecutionContext, machines: DiskMachines, file: string): Promise<void> {
  const prng = createPrng(suiteSeed, 'faults');
  await findRoles(machines);
  const clients = startClients(t, machines, { file, kubeconfig: await machines.useOwnKubeconfig() });
  const strike = async (name: string): Promise<void> => {
    await clients.progress();
    const roles = await findRoles(machines);
    t.log(`${name}; ${roles.leader.name} led, with ${roles.leader.main === MAIN ? 'this' : 'the earlier'} release`);
    await FAULTS[name]!({ machines, prng, ...roles });
  };
  for (const machine of machines.all) {
    await clients.progress();
    await findRoles(machines);
    await upgrade(machine);
    // While the releases are mixed, so that either may lead the other.
    if (machine !== machines.all.at(-1)) await strike('leader cut off');
  }
  for (let round = 0; round < ROUNDS; round += 1) for (const name of Object.keys(FAULTS)) await strike(name);
  await clients.progress();
  await clients.finish();
}

const missing =
  whyNoDiskMachines() ?? (hasGo ? (hasCommit(LAST_RELEASE) ? undefined : `the commit ${LAST_RELEASE}`) : 'Go');

needs(missing ?? 'machines', missing === undefined)(
  'Porcupine accepts the history of three machines under faults, and rejects it with any planted mistake',
  async (t) => {
    t.timeout(3_000_000);
    const folder = mkdtempSync(join(tmpdir(), 'kontiki-history-'));
    const file = join(folder, 'history.jsonl');
    const judge = await buildJudge(folder);
    await DiskMachines.with((machines) => record(t, machines, file), { commit: LAST_RELEASE });
    const { code, output } = await judge(file);
    t.log(output);
    t.is(code, 0, `the history is kept in ${file}`);
    for (const lie of ['stale', 'lost', 'twice', 'torn'])
      t.regex((await judge('-plant', lie, file)).output, /group \w+ is not linearizable[^]*\nrejected/, lie);
    t.regex((await judge('-plant', 'gap', file)).output, /the watch of client \d+ is wrong[^]*\nrejected/);
    if (t.passed) removeTree(folder);
  },
);
