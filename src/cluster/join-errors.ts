/**
 * Explains why a joiner could not reach the address that it was given, and what to change. The libraries below know neither which
 * port was meant nor that a clock is wrong.
 */
import { Fault, messageOf } from '#src/base/fault.ts';

/** Peer links listen this far above a node's API port, unless a setting says otherwise. */
const PEER_PORT_OFFSET = 1000;
const NO_API = 'no Kontiki API answers there';
const GIVE = 'give HOST:PORT of the API of a node that runs (its --host and --port, 6443 unless given)';

/** This error means that the port is the one for links between nodes, which requires a member's certificate. */
const PEER_PORT = /certificate required/i;
/** Explanations for the error codes of the system and of TLS. */
const CAUSES: readonly [RegExp, string][] = [
  [/^ECONNREFUSED$/, 'nothing listens there; is that node running, and is the port that of its API?'],
  [/^(ENOTFOUND|EAI_AGAIN)$/, 'the name does not resolve; correct it, or give the address'],
  [/^(EHOSTUNREACH|ENETUNREACH|ETIMEDOUT)$/, 'there is no route to it; check the address, the network and firewalls'],
  [/^EPROTO$/, `what listens there does not speak TLS; ${GIVE}`],
  [/^ECONNRESET$/, 'the connection was reset; the node is stopping, or something else listens there'],
];

/** The fault for a failed request. Errors that may end by themselves are marked for a retry. */
export function unreachable(server: string, error: unknown): Fault {
  const cause = (error as { cause?: { code?: unknown } }).cause?.code;
  const text = messageOf(error);
  if (PEER_PORT.test(text)) {
    const { hostname, port } = new URL(server);
    const own = `https://${hostname}:${Number(port) - PEER_PORT_OFFSET}`;
    const right = Number(port) > PEER_PORT_OFFSET ? `, mostly ${own}` : '';
    const message = `${server} is the port for links between nodes; the join needs that of the API${right}`;
    return new Fault('CLUSTER_JOIN_ADDRESS', message, 'never', error);
  }
  const known = CAUSES.find(([code]) => typeof cause === 'string' && code.test(cause));
  if (known !== undefined) {
    const retry = cause === 'EPROTO' ? 'never' : 'later';
    return new Fault('CLUSTER_JOIN_ADDRESS', `${server}: ${known[1]} (${String(cause)})`, retry, error);
  }
  if (error instanceof Fault) return error;
  return new Fault('CLUSTER_JOIN_ADDRESS', `${server}: ${text}`, 'later', error);
}

/** The fault when something other than Kontiki has answered. */
export function strange(server: string, what: string): Fault {
  return new Fault('CLUSTER_JOIN_ADDRESS', `${server}: ${NO_API}, but something that ${what}; ${GIVE}`, 'never');
}
