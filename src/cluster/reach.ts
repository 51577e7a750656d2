/**
 * Checks from their addresses whether members can reach each other. At a loopback address each machine reaches only itself, so
 * either all members are on one machine and may have loopback addresses, or none may have one. Pure.
 */
import { Fault } from '#src/base/fault.ts';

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

/** Faults: CLUSTER_LOOPBACK when no other member could reach this one. A member that has the address already may keep it. */
export function requireReachable({ name, address, addresses }: Move): void {
  if (!isLoopbackAddress(address) || addresses[name] === address) return;
  const other = Object.entries(addresses).find(([one, its]) => one !== name && !isLoopbackAddress(its));
  if (other === undefined) return;
  const [one, its] = other;
  const message = `'${name}' says that it is at ${address}, where the other members find themselves (${one} is at ${its})`;
  const remedy =
    'start it with --host and the address at which they reach it, or with that in the setting peer.advertise';
  throw new Fault('CLUSTER_LOOPBACK', `${message}; ${remedy}`, 'never');
}

/**
 * The check for a joining member. Faults: CLUSTER_LOOPBACK, including when the existing members have loopback addresses on
 * another machine.
 */
export function requireCompany(move: Move): void {
  requireReachable(move);
  const { name, address, addresses } = move;
  if (isLoopbackAddress(address)) return;
  const other = Object.entries(addresses).find(([one, its]) => one !== name && isLoopbackAddress(its));
  if (other === undefined) return;
  const [one, its] = other;
  const message = `'${name}' is at ${address}, and would not find '${one}', which says that it is at ${its}`;
  throw new Fault('CLUSTER_LOOPBACK', `${message}; start '${one}' again with --host and its address`, 'later');
}

/**
 * The smallest set of voters without which all others are linked with each other. Two voters that reach the same leader, but not
 * each other, cannot elect a new leader without it.
 */
export function cutOff(
  voters: readonly string[],
  leader: string,
  links: ReadonlyMap<string, ReadonlySet<string>>,
): string[] {
  const areLinked = (a: string, b: string): boolean => {
    const ofA = links.get(a);
    const ofB = links.get(b);
    // A member that did not report its links counts as linked, because the leader is in contact with it.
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
