/**
 * Explains why a joining node could not reach the given address, and what to change. The underlying libraries know
 * neither which port was meant nor that a clock is wrong.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

/** The default distance from a node's API port to its peer port. */
const PEER_PORT_OFFSET = 1000;
const NO_API = 'no Kontiki API answers there';
const GIVE = 'give HOST:PORT of the API of a node that runs (its --host and --port, 6443 unless given)';

/** Matches the error that shows that the address is a peer port, which requires a member's certificate. */
const PEER_PORT = /certificate required/i;
/** Explanations for the error codes of the system and of TLS. */
const CAUSES: readonly [RegExp, string][] = [
  [/^ECONNREFUSED$/, 'nothing listens there; is that node running, and is the port that of its API?'],
  [/^(ENOTFOUND|EAI_AGAIN)$/, 'the name does not resolve; correct it, or give the address'],
  [/^(EHOSTUNREACH|ENETUNREACH|ETIMEDOUT)$/, 'there is no route to it; check the address, the network and firewalls'],
  [/^EPROTO$/, `what listens there does not speak TLS; ${GIVE}`],
  [/^ECONNRESET$/, 'the connection was reset; the node is stopping, or something else listens there'],
];

/** Creates the fault for a failed join request. Errors that may be temporary are marked as retryable. */
export function joinUnreachableError(server: string, error: unknown): KontikiError {
  const cause = (error as { cause?: { code?: unknown } }).cause?.code;
  const text = errorMessageOf(error);
  if (PEER_PORT.test(text)) {
    const { hostname, port } = new URL(server);
    const own = `https://${hostname}:${Number(port) - PEER_PORT_OFFSET}`;
    const right = Number(port) > PEER_PORT_OFFSET ? `, mostly ${own}` : '';
    const message = `${server} is the port for links between nodes; the join needs that of the API${right}`;
    return new KontikiError('CLUSTER_JOIN_ADDRESS', message, 'never', error);
  }
  const known = CAUSES.find(([code]) => typeof cause === 'string' && code.test(cause));
  if (known !== undefined) {
    const retry = cause === 'EPROTO' ? 'never' : 'later';
    return new KontikiError('CLUSTER_JOIN_ADDRESS', `${server}: ${known[1]} (${String(cause)})`, retry, error);
  }
  if (error instanceof KontikiError) return error;
  return new KontikiError('CLUSTER_JOIN_ADDRESS', `${server}: ${text}`, 'later', error);
}

/** Creates the fault for a response from something other than Kontiki. */
export function notKontikiServerError(server: string, what: string): KontikiError {
  return new KontikiError('CLUSTER_JOIN_ADDRESS', `${server}: ${NO_API}, but something that ${what}; ${GIVE}`, 'never');
}
