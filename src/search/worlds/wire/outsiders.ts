/**
 * Checks processes that have a valid certificate but are not servers of this cluster. Each may use only what is open to
 * its kind.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { AGENT_CERTIFICATE_ORGANIZATION } from '#src/consensus/wire/agent-links.ts';
import { CLIENT_CERTIFICATE_ORGANIZATION, connectWireClient } from '#src/consensus/wire/client-links.ts';
import type { WireOptions } from '#src/consensus/wire/wire.ts';
import type { Prng } from '#src/sim/random.ts';
import { assertEqualToModel, assertGuarantee, pickWithPrng } from '../../modelled.ts';
import { type SimWireNodes, type SimWireProcess, WIRE_SIM_CLUSTER_ID, wireSimHostAddress } from './nodes.ts';
import { WIRE_SIM_STREAM_METHOD } from './streams.ts';
import { ROUND_TRIP_MS_MAX, WIRE_SIM_CHANNEL, WIRE_SIM_RPC } from './traffic.ts';

const RULE = 'Admission';
export const REMOVED_NODE_NAME = 'removed';
const AGENT_METHOD = 'agent.report';
const AGENT_STREAM = 'kubelet.dial';
const CLIENT_METHOD = 'client.ask';
const timeoutMs = ROUND_TRIP_MS_MAX;

export function serveNonMemberRequests({ wire }: SimWireProcess): void {
  wire.onRequest(AGENT_METHOD, (from) => Promise.resolve(`hello ${from}`));
  wire.onClientRequest(CLIENT_METHOD, (from) => Promise.resolve(`hello ${from}`));
  wire.onStream(`${AGENT_STREAM}.for-agent`, (_from, _header, stream) => Promise.resolve(stream.end()));
}

/** Returns the result of each call: a text, `opened` for a stream, or a fault code. */
async function answersTo(nodes: SimWireNodes, calls: Promise<unknown>[]): Promise<string[]> {
  const answers: string[] = [];
  for (const [at, call] of calls.entries())
    call.then(
      (value) => (answers[at] = typeof value === 'string' ? value : 'opened'),
      (error: unknown) => (answers[at] = isKontikiError(error) ? error.code : String(error)),
    );
  await nodes.rest(2 * timeoutMs);
  return answers;
}

/**
 * Starts an outside node on its own machine, which dials the server and sends a message that the server must not
 * receive.
 */
async function visit(nodes: SimWireNodes, server: string, options: Partial<WireOptions>): Promise<SimWireProcess> {
  const visitor = await nodes.start('outside', options);
  visitor.wire.setAddress(server, wireSimHostAddress(server));
  visitor.wire.reachOut(true);
  await nodes.rest(timeoutMs);
  visitor.wire.send(server, WIRE_SIM_CHANNEL, { number: 0, from: 'an outsider', bytes: new Uint8Array() });
  return visitor;
}

export async function checkForeignNodeRejected(
  nodes: SimWireNodes,
  [server, other]: readonly string[],
  prng: Prng,
): Promise<string> {
  const strangers: Record<string, Partial<WireOptions>> = {
    'a node of another cluster': { self: 'stranger', clusterId: 'other' },
    'a node with the certificate of another': { self: 'stranger', identity: await nodes.identityOf('somebody') },
    'a removed member': { self: REMOVED_NODE_NAME },
    'a second process of a member': { self: other! },
  };
  const who = pickWithPrng(Object.keys(strangers), prng);
  const visitor = await visit(nodes, server!, strangers[who]!);
  const { wire } = visitor;
  const calls = [
    wire.request(server!, AGENT_METHOD, 0, { timeoutMs }),
    wire.openStream(server!, `${AGENT_STREAM}.for-agent`, 0),
  ];
  const answers = await answersTo(nodes, calls);
  nodes.crash(visitor, 'process');
  const isRefused = answers.filter((answer) => answer === 'WIRE_UNREACHABLE' || answer === 'WIRE_LOST').length === 2;
  assertGuarantee(isRefused, RULE, `${who} gets ${answers.join(' and ')}`);
  return `${who} is refused`;
}

export async function checkAgentAdmission(
  nodes: SimWireNodes,
  { wire: { self: server }, wire: own }: SimWireProcess,
): Promise<void> {
  const visitor = await visit(nodes, server, {
    self: 'agent',
    identity: await nodes.identityOf('agent', [AGENT_CERTIFICATE_ORGANIZATION]),
  });
  const { wire } = visitor;
  const found = await answersTo(nodes, [
    wire.request(server, AGENT_METHOD, 0, { timeoutMs }),
    wire.request(server, WIRE_SIM_RPC, 0, { timeoutMs }),
    wire.openStream(server, AGENT_STREAM, 0),
    wire.openStream(server, WIRE_SIM_STREAM_METHOD, 0),
  ]);
  assertEqualToModel(RULE, 'what an agent gets', {
    found,
    wanted: ['hello agent', 'WIRE_REFUSED', 'opened', 'WIRE_REFUSED'],
  });
  const stateOf = (): unknown => own.states().find(({ name }) => name === 'agent')?.isAgent;
  assertGuarantee(stateOf() === true, RULE, 'an agent is taken for a server');
  nodes.crash(visitor, 'process');
  await nodes.rest(timeoutMs);
}

/**
 * Checks the admission of a client. `withdraw` makes the server reject all client certificates, or accept them again.
 */
export async function checkClientAdmission(
  nodes: SimWireNodes,
  server: string,
  { prng, withdraw }: { prng: Prng; withdraw: (isWithdrawn: boolean) => void },
): Promise<void> {
  const flaw = pickWithPrng(['none', 'none', 'cluster', 'name', 'withdrawn'], prng);
  withdraw(flaw === 'withdrawn');
  const connecting = connectWireClient({
    ...nodes.boot('outside'),
    identity: await nodes.identityOf('client', [CLIENT_CERTIFICATE_ORGANIZATION]),
    clusterId: flaw === 'cluster' ? 'other' : WIRE_SIM_CLUSTER_ID,
    name: flaw === 'name' ? 'somebody' : 'client',
    address: wireSimHostAddress(server),
    node: server,
  });
  const client = await nodes.settled('the connection of a client', connecting, timeoutMs);
  const found = await answersTo(
    nodes,
    [CLIENT_METHOD, WIRE_SIM_RPC].map((method) => client.request(method, 0, timeoutMs)),
  );
  const wanted = flaw === 'none' ? ['hello client', 'WIRE_NO_METHOD'] : ['WIRE_LOST', 'WIRE_LOST'];
  assertEqualToModel(RULE, `what a client gets whose flaw is ${flaw}`, { found, wanted });
  client.close();
}
