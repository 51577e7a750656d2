/**
 * `kontiki federation`: creates a federation of clusters, invites and joins members, shows its status, and leaves it.
 */
import { takeOverFromEarlierRelay } from '#src/federation/relay/handover.ts';
import type { MessageToRelay } from '#src/federation/services/relay-table.ts';
import type { FederationStatus } from '#src/federation/status.ts';
import type { FederationGrant } from '#src/federation/workloads/accepts.ts';
import { formatTextTable } from '../help.ts';
import { nodesByReachability, requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, type ClusterTopology, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import {
  DATA_FLAG,
  type FlagTable,
  JSON_FLAG,
  type ParsedFlags,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import type { CommandUsageForms } from '../usage-forms.ts';
import { parseValiditySeconds } from './access/token.ts';
import { FederationRelay } from '#src/federation/relay/relay.ts';
import { connectToParent } from '#src/drivers/confinement/channel.ts';
import { startIdleGc } from '#src/host/idle-gc.ts';
import { errorMessageOf } from '#src/base/errors.ts';

const TIMEOUT_MS = 60_000;
/** The age above which the federation state is reported as stale. A leader election takes less time. */
const STATE_AGE_MS_MAX = 15_000;
const PATH = '/cluster/v1/federation';
const TASKS = [
  ...(['init', 'invite', 'join', 'status', 'place', 'accept', 'refuse', 'accepts'] as const),
  ...(['leave', 'remove', 'witness'] as const),
] as const;

const COMMON = { data: DATA_FLAG, json: JSON_FLAG };
const PLACE = {
  region: { type: 'string', value: 'REGION', meaning: 'region of this cluster' },
  zone: { type: 'string', value: 'ZONE', meaning: 'zone of this cluster' },
  labels: { type: 'string', value: 'KEY=VALUE,…', meaning: 'labels of this cluster' },
  address: {
    type: 'string',
    value: 'HOST:PORT,…',
    meaning: "the address at which other clusters reach the peer port (default: the nodes' own addresses)",
  },
} as const;
const AS = { type: 'string', value: 'NAME', meaning: 'name of this cluster in the federation' } as const;
const BEGIN_FLAGS = { ...COMMON, as: AS, ...PLACE };
const INVITE_FLAGS = {
  ...COMMON,
  for: { type: 'string', value: 'TIME', default: '1h', meaning: 'validity, such as 30m, 24h or 7d' },
} as const;
const LEAVE_FLAGS = {
  ...COMMON,
  force: { type: 'boolean', meaning: 'even if the other clusters refuse or are unreachable' },
} as const;
const ACCEPT_FLAGS = {
  ...COMMON,
  namespace: { type: 'string', short: 'n', value: 'NAMESPACE', meaning: 'only in this namespace' },
  from: { type: 'string', value: 'CLUSTER', meaning: 'only from this cluster (default: all)' },
  name: { type: 'string', value: 'NAME', meaning: 'only the object, ServiceAccount or user of this name' },
} as const;
export const FEDERATION_WITNESS_FLAGS = {
  data: { type: 'string', value: 'DIR', default: '.kontiki-witness', meaning: "the witness's data directory" },
  as: { ...AS, default: 'witness', meaning: 'name of the witness in the federation' },
  region: PLACE.region,
  zone: PLACE.zone,
} as const;

export const FEDERATION_USAGE_FORMS: CommandUsageForms = [
  {
    names: 'init NAME',
    summary: 'create a federation with this cluster as its first member',
    example: 'kontiki federation init world --as amsterdam --region eu',
    flags: BEGIN_FLAGS,
  },
  {
    names: 'invite',
    summary: 'print an invitation for another cluster or a witness',
    example: 'kontiki federation invite > invitation',
    flags: INVITE_FLAGS,
  },
  {
    names: 'join TOKEN@HOST:PORT',
    summary: 'join a federation with an invitation',
    example: 'kontiki federation join "$(cat invitation)" --as berlin',
    flags: BEGIN_FLAGS,
    notes: ["'kontiki federation invite' in a member cluster prints the invitation; the example reads it from a file"],
  },
  {
    names: 'status',
    summary: 'show the clusters of the federation, and its leader',
    example: 'kontiki federation status',
    flags: COMMON,
  },
  {
    names: 'place',
    summary: "set this cluster's region, zone, labels or address",
    example: 'kontiki federation place --region eu --zone b',
    flags: { ...COMMON, ...PLACE },
  },
  {
    names: 'accept [RESOURCE]',
    summary: 'let other clusters write to a namespace or resource here',
    example: 'kontiki federation accept --namespace shop',
    flags: ACCEPT_FLAGS,
  },
  {
    names: 'refuse [RESOURCE]',
    summary: 'undo an accept',
    example: 'kontiki federation refuse --namespace shop',
    flags: ACCEPT_FLAGS,
  },
  {
    names: 'accepts',
    summary: 'list what this cluster accepts from the others',
    example: 'kontiki federation accepts',
    flags: COMMON,
  },
  {
    names: 'leave',
    summary: 'take this cluster out of the federation',
    example: 'kontiki federation leave',
    flags: LEAVE_FLAGS,
  },
  {
    names: 'remove CLUSTER',
    summary: 'remove another cluster, even a lost one',
    example: 'kontiki federation remove berlin',
    flags: COMMON,
  },
  {
    names: 'witness [TOKEN@HOST:PORT]',
    summary: 'run a witness, which votes and runs no workloads',
    example: 'kontiki federation witness "$(cat invitation)"',
    flags: FEDERATION_WITNESS_FLAGS,
    notes: ["'kontiki federation invite' in a member cluster prints the invitation; the example reads it from a file"],
  },
];

/** The notice that tells an operator what the cluster agrees to by joining a federation. */
const AGREEMENT =
  "the other clusters may run ordinary workloads here, in namespaces that they create and in 'default' while it is empty; " +
  "permissions, webhooks, CRDs and your other namespaces stay closed to them until you run 'kontiki federation accept'";

const LOOPBACK =
  "this cluster listens on 127.0.0.1, so only clusters on this machine can join it; one created with 'kontiki up --host ADDRESS' can be joined " +
  "by others. Move this cluster there with 'kontiki snapshot save' and 'restore', and 'kontiki server --host ADDRESS'";

const isOnLoopback = ({ nodes }: ClusterTopology): boolean =>
  nodes.every(({ host = '127.0.0.1' }) => host === 'localhost' || host === '::1' || host.startsWith('127.'));

type Ask = (task: string, body?: object) => Promise<unknown>;

export async function federationCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = requireSubcommand(given, TASKS);
  if (task === 'witness') {
    const flags = readFlags(rest, FEDERATION_WITNESS_FLAGS, 'optional');
    const { data, as } = FEDERATION_WITNESS_FLAGS;
    const given = { data: readTextFlag(flags, 'data', data.default), as: readTextFlag(flags, 'as', as.default) };
    return await (await import('./companions/federation-witness.ts')).runFederationWitness(flags, given);
  }
  const flags = flagsOf(task, rest);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const shape = readClusterTopology(layout);
  const isJson = flags.values['json'] === true;
  const ask: Ask = (what, body = {}) =>
    requestWithFailover(layout, shape, { method: 'POST', path: `${PATH}/${what}`, body, timeoutMs: TIMEOUT_MS });
  const [name = ''] = flags.positionals;

  // Warn about a loopback address first, because a cluster that other clusters cannot reach must change its address
  // before it starts a federation.
  const isAddressed = flags.values['address'] !== undefined;
  if (!isJson && !isAddressed && (task === 'init' || task === 'invite') && isOnLoopback(shape))
    console.error(withUserInvocation(LOOPBACK));
  if (task === 'status') return show((await ask('status')) as FederationStatus, isJson);
  if (task === 'invite') {
    const lifeSeconds = parseValiditySeconds(readTextFlag(flags, 'for', INVITE_FLAGS.for.default));
    const { token } = (await ask('invite', { lifeSeconds })) as { token: string };
    const [node] = await nodesByReachability(layout, shape);
    const invitation = `${token}@${node === undefined ? 'HOST:PORT' : nodeApiUrl(node).replace('https://', '')}`;
    // Only the invitation goes to standard output, for `> FILE`.
    console.log(isJson ? JSON.stringify({ invitation, lifeSeconds }) : invitation);
    if (!isJson) console.error(withUserInvocation('on the other cluster: kontiki federation join TOKEN@HOST:PORT'));
    return 0;
  }
  if (task === 'accepts') {
    const accepted = (await ask('accepts')) as FederationGrant[];
    const rows = accepted.map(({ what, namespace = '-', from = 'all' }) => [what, namespace, from]);
    console.log(isJson ? JSON.stringify(accepted) : formatTextTable([['ACCEPTED', 'NAMESPACE', 'FROM'], ...rows]));
    return 0;
  }
  // Print the notice before the action runs, and not in JSON output, which programs read.
  if (!isJson && (task === 'init' || task === 'join')) console.error(withUserInvocation(AGREEMENT));
  const decided = (): object => {
    const { namespace, from, name: called } = flags.values;
    return { ...(name !== '' && { what: name }), namespace, from, name: called };
  };
  const bodies = {
    accept: decided,
    refuse: decided,
    init: () => ({ name, ...placeOf(flags) }),
    join: () => ({ invitation: name, ...placeOf(flags) }),
    place: () => placeOf(flags),
    leave: () => ({ force: flags.values['force'] === true }),
    remove: () => ({ cluster: name }),
  };
  const answer = (await ask(task, bodies[task]())) as { message: string };
  console.log(isJson ? JSON.stringify(answer) : answer.message);
  return 0;
}

function flagsOf(task: Exclude<(typeof TASKS)[number], 'witness'>, args: string[]): ParsedFlags {
  const tables: Record<typeof task, [FlagTable, number | 'optional']> = {
    init: [BEGIN_FLAGS, 1],
    invite: [INVITE_FLAGS, 0],
    join: [BEGIN_FLAGS, 1],
    status: [COMMON, 0],
    place: [{ ...COMMON, ...PLACE }, 0],
    accept: [ACCEPT_FLAGS, 'optional'],
    refuse: [ACCEPT_FLAGS, 'optional'],
    accepts: [COMMON, 0],
    leave: [LEAVE_FLAGS, 0],
    remove: [COMMON, 1],
  };
  return readFlags(args, ...tables[task]);
}

/** Reads the flags that give a cluster's name, location, labels and address. @throws UsageError. */
function placeOf({ values }: ParsedFlags): Record<string, unknown> {
  const { as, region, zone, labels, address } = values;
  const pairs = typeof labels === 'string' ? labels.split(',').map((pair) => pair.split('=')) : undefined;
  const wrong = pairs?.find((pair) => pair.length !== 2 || pair[0] === '');
  if (wrong !== undefined) throw new UsageError(`--labels has '${wrong.join('=')}'; each must be KEY=VALUE`);
  return {
    ...(as === undefined ? {} : { as }),
    ...(region === undefined ? {} : { region }),
    ...(zone === undefined ? {} : { zone }),
    ...(pairs === undefined ? {} : { labels: Object.fromEntries(pairs) as Record<string, string> }),
    ...(typeof address === 'string' ? { addresses: address.split(',') } : {}),
  };
}

function show(status: FederationStatus, isJson: boolean): number {
  if (isJson) {
    console.log(JSON.stringify(status, null, 2));
    return 0;
  }
  if (!status.isMember) {
    console.log(
      withUserInvocation("this cluster belongs to no federation ('kontiki federation init NAME' creates one)"),
    );
    return 0;
  }
  const { federation, self, ended, leader, members } = status;
  if (ended !== undefined) {
    console.log(`${self} does not participate in the federation ${federation}: ${withUserInvocation(ended)}`);
    return 1;
  }
  console.log(
    `federation ${federation}: ${leader === undefined ? 'no leader' : `led by ${leader}`}; ${survival(status)}`,
  );
  const old = ageOf(status);
  if (old !== undefined) console.log(old);
  console.log('');
  console.log(
    formatTextTable([
      ['CLUSTER', 'ROLE', 'STATE', 'REGION', 'ZONE', 'LAG', 'LAST HEARD'],
      ...members.map((one) => [
        one.isSelf ? `${one.name} (this)` : one.name,
        `${one.isLeader ? 'leader' : one.isVoter ? 'voter' : 'joining'}${one.isWitness ? ', witness' : ''}`,
        one.isUp ? 'up' : 'not heard',
        one.region ?? '-',
        one.zone ?? '-',
        one.lagEntries === undefined ? '-' : String(one.lagEntries),
        one.isSelf ? '-' : one.lastHeardMs === null ? 'never' : `${(one.lastHeardMs / 1000).toFixed(1)} s ago`,
      ]),
    ]),
  );
  return leader === undefined ? 1 : 0;
}

/** Returns a warning that this cluster's view of the other clusters is stale, or undefined if it is current. */
function ageOf({ stateAgeMs, members }: Extract<FederationStatus, { isMember: true }>): string | undefined {
  // Nodes of earlier releases do not report the age of the state.
  const isKnown = stateAgeMs !== undefined;
  if (!isKnown || members.length < 2 || (stateAgeMs !== null && stateAgeMs <= STATE_AGE_MS_MAX)) return undefined;
  const since =
    stateAgeMs === null
      ? 'before this node became the leader'
      : `${new Date(Date.now() - stateAgeMs).toISOString().replace(/\.\d+Z$/, 'Z')} (${Math.round(stateAgeMs / 1000)} s ago)`;
  return `no new placements are made; the status of other clusters and their objects dates from ${since}`;
}

/** Describes for the operator how many cluster failures the federation can tolerate. */
function survival({ mayFail, members }: Extract<FederationStatus, { isMember: true }>): string {
  if (mayFail < 0) return 'no quorum of clusters; running workloads continue';
  if (mayFail > 0) return `${mayFail} more ${mayFail === 1 ? 'cluster' : 'clusters'} may fail`;
  const advice =
    members.length === 2 ? "; a third cluster or a witness changes that ('kontiki federation invite')" : '';
  return withUserInvocation(`no cluster may fail${members.length === 1 ? ': it is the only one' : advice}`);
}

/**
 * `kontiki federation-relay`: relays connections to the Services of other clusters. A node starts this process and
 * communicates with it over a private socket.
 */
export async function federationRelayCommand(): Promise<number> {
  const node = connectToParent();
  if (node === undefined)
    throw new UsageError('nodes start this command themselves, when their cluster belongs to a federation');
  const finished = Promise.withResolvers<number>();
  const relay = new FederationRelay((message) => node.send(message));
  const succession = takeOverFromEarlierRelay();
  const take = async (message: MessageToRelay): Promise<void> => {
    if (message.type === 'end') return finished.resolve(0);
    await succession;
    await relay.take(message);
  };
  const fail = (error: unknown): void => {
    console.error(errorMessageOf(error));
    finished.resolve(1);
  };
  node.listen({
    message: (message) => void take(message as MessageToRelay).catch(fail),
    disconnect: () => void succession.then((one) => one.outlive(relay)).then(() => finished.resolve(0)),
  });
  // The relay ends after the node has disconnected. Signals are ignored, because a terminal sends them to both processes.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => undefined);
  startIdleGc();
  // Ignore write errors on stderr, which has no reader once the node has exited.
  process.stderr.on('error', () => undefined);
  process.exit(await finished.promise);
}
