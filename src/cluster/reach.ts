/**
 * Checks from their addresses whether members can reach each other. A loopback address is reachable only from its own
 * machine, so either all members are on one machine and may use loopback addresses, or none may. Pure.
 */
import { KontikiError } from '#src/base/errors.ts';

const hostOf = (address: string): string => address.slice(0, address.lastIndexOf(':'));

export function isLoopbackAddress(address: string): boolean {
  return /^(127\.[\d.]+|localhost)$/.test(hostOf(address));
}

interface Move {
  name: string;
  address: string;
  /** The addresses of all members, by name. */
  addresses: Readonly<Record<string, string>>;
}

/**
 * Rejects a loopback address that other members could not reach. A member that already has the address may keep it.
 * @throws CLUSTER_LOOPBACK.
 */
export function requireReachableMemberAddress({ name, address, addresses }: Move): void {
  if (!isLoopbackAddress(address) || addresses[name] === address) return;
  const other = Object.entries(addresses).find(([one, its]) => one !== name && !isLoopbackAddress(its));
  if (other === undefined) return;
  const [one, its] = other;
  const message = `'${name}' says that it is at ${address}, where the other members find themselves (${one} is at ${its})`;
  const remedy =
    'start it with --host and the address at which they reach it, or with that in the setting peer.advertise';
  throw new KontikiError('CLUSTER_LOOPBACK', `${message}; ${remedy}`, 'never');
}

/**
 * Checks that a joining member and the existing members can reach each other.
 * @throws CLUSTER_LOOPBACK, also if the existing members use loopback addresses on another machine.
 */
export function requireMutuallyReachable(move: Move): void {
  requireReachableMemberAddress(move);
  const { name, address, addresses } = move;
  if (isLoopbackAddress(address)) return;
  const other = Object.entries(addresses).find(([one, its]) => one !== name && isLoopbackAddress(its));
  if (other === undefined) return;
  const [one, its] = other;
  const message = `'${name}' is at ${address}, and would not find '${one}', which says that it is at ${its}`;
  throw new KontikiError('CLUSTER_LOOPBACK', `${message}; start '${one}' again with --host and its address`, 'later');
}

/**
 * Returns the smallest set of voters to exclude so that all remaining voters are connected to each other. Two voters
 * that both reach the leader, but not each other, cannot elect a new leader if it fails.
 */
export function poorlyConnectedVoters(
  voters: readonly string[],
  leader: string,
  links: ReadonlyMap<string, ReadonlySet<string>>,
): string[] {
  const areLinked = (a: string, b: string): boolean => {
    const ofA = links.get(a);
    const ofB = links.get(b);
    // A member that did not report its links is assumed to be connected, because the leader is in contact with it.
    return ofA === undefined || ofB === undefined || ofA.has(b) || ofB.has(a);
  };
  let left = [...voters];
  const found: string[] = [];
  for (;;) {
    const missed = left.map((id) => ({ id, count: left.filter((one) => one !== id && !areLinked(id, one)).length }));
    const [worst] = missed
      .filter(({ id, count }) => count > 0 && id !== leader)
      .toSorted((a, b) => b.count - a.count || (a.id < b.id ? 1 : -1));
    if (worst === undefined) return found;
    found.push(worst.id);
    left = left.filter((id) => id !== worst.id);
  }
}
