/**
 * For a migration from Traefik: decides for each of its entry points whether it was public, private, or cannot be told. Pure.
 *
 * The new cluster serves all public sites at all addresses of its nodes. The old one may have kept sites apart by a second Service, or
 * by a second port that only the router forwards, and no object says which of the two faces the internet. Nor do names or port numbers:
 * many home routers forward 443 to 8443, and keep 443 for the LAN. So an entry point is public only if the user says so, or if every
 * way in that may be public leads to it.
 */
import { assert } from '#src/base/errors.ts';
import { PRIVATE_NAME, PUBLIC_NAME } from '../class/entrance.ts';
import { type ControllerAddress, isWebPort } from './controller-addresses.ts';
import { type Reach, type ReachChoices, statedReachOf } from './reach.ts';
import type { TraefikEntryPoint } from './traefik-settings.ts';

/** The ports 80 and 443 of an address together, or one of its other ports. */
export interface TraefikWayIn {
  address: ControllerAddress;
  entryPoints: readonly TraefikEntryPoint[];
}

export interface TraefikReach {
  ways: readonly TraefikWayIn[];
  /** The addresses that may have been for everybody. */
  openAddresses: readonly ControllerAddress[];
  of(entryPoint: TraefikEntryPoint): Reach;
}

/** `named` are the entry points that sites name. */
export function judgeTraefikReach(
  entryPoints: readonly TraefikEntryPoint[],
  named: ReadonlySet<string>,
  { isClassPrivate, ...choices }: ReachChoices & { isClassPrivate: boolean },
): TraefikReach {
  const stated = ({ name }: { name: string }): Reach | undefined => statedReachOf(name, choices);
  const ways = findWaysIn(
    entryPoints,
    (one) => named.has(one.name) || one.isDefault || PUBLIC_NAME.test(one.name) || stated(one) === 'public',
  );
  const waysTo = (one: TraefikEntryPoint): TraefikWayIn[] => ways.filter((way) => way.entryPoints.includes(one));
  // The user's word on an entry point also holds for the other port of its way, if it tells that way from another.
  const knownReachOf = ({ address, entryPoints: own }: TraefikWayIn): Reach | undefined => {
    if (own.some((one) => stated(one) === 'private' && waysTo(one).length < ways.length)) return 'private';
    if (own.some((one) => stated(one) === 'public' && waysTo(one).length === 1)) return 'public';
    if (stated(address) !== undefined) return stated(address);
    return address.seems === 'private' ? 'private' : undefined;
  };
  // If all ways seem private, the class is private, unless the user says otherwise.
  const isUpToClass = ways.every((way) => way.address.seems === 'private' && knownReachOf(way) === 'private');
  const open = isUpToClass ? ways : ways.filter((way) => knownReachOf(way) !== 'private');

  function of(entryPoint: TraefikEntryPoint): Reach {
    assert(entryPoints.includes(entryPoint), `${entryPoint.name} is an entry point of another Traefik`);
    const leading = open.filter((way) => way.entryPoints.includes(entryPoint));
    // The first row that applies decides.
    const rows: [applies: boolean, reach: Reach][] = [
      [stated(entryPoint) === 'private', 'private'],
      [stated(entryPoint) === 'public', 'public'],
      [leading.length === 0, 'private'],
      // The class keeps all its sites at the private addresses.
      [isClassPrivate, 'public'],
      [entryPoint.isBoundToAddress || PRIVATE_NAME.test(entryPoint.name), 'unclear'],
      [!isWebPort(entryPoint.publicPort) && !PUBLIC_NAME.test(entryPoint.name), 'unclear'],
      [leading.some((way) => knownReachOf(way) === 'public'), 'public'],
      [leading.length < open.length, 'unclear'],
      // That another way is private does not make a tunnel public.
      [open.length < ways.length && leading.every(({ address }) => address.seems !== 'public'), 'unclear'],
    ];
    return rows.find(([applies]) => applies)?.[1] ?? 'public';
  }
  return { ways, openAddresses: open.map(({ address }) => address), of };
}

/** Ports for metrics or SSH, and Services that only repeat others inside the cluster, are no ways to sites. */
function findWaysIn(
  entryPoints: readonly TraefikEntryPoint[],
  isForSites: (one: TraefikEntryPoint) => boolean,
): TraefikWayIn[] {
  const all = entryPoints.flatMap((entryPoint) => entryPoint.reachedAt.map((at) => ({ ...at, entryPoint })));
  const counted = all.filter(
    ({ port, entryPoint }) => isWebPort(port) || (!isWebPort(entryPoint.publicPort) && isForSites(entryPoint)),
  );
  const groups = Map.groupBy(counted, ({ address, port }) => `${address.name} ${isWebPort(port) ? 'web' : port}`);
  const ways = Array.from(groups.values(), (those) => ({
    address: those[0]!.address,
    entryPoints: those.map(({ entryPoint }) => entryPoint),
  }));
  const outer = ways.flatMap((way) => (way.address.isInCluster ? [] : way.entryPoints));
  return ways.filter((way) => !way.address.isInCluster || way.entryPoints.some((one) => !outer.includes(one)));
}
