/**
 * The sites' address: one address for Ingresses and Gateways, which one server at a time announces. Every server's proxy
 * listens at it all the time, so visitors reach it without NAT, and keep their own addresses.
 * Owns: this server's claim on its Node, when it announces the address, and when it runs the operator's command.
 * Imports: base, ports, api, a Client. Never: sockets or programs, which are behind `SiteAddressAnnouncer`.
 * Read next: claims.ts (who holds it), routing-command.ts, proxy-watch.ts, holder-probe.ts, losses.ts (what users are told).
 *
 * Invariant: a server attracts traffic, by gratuitous ARP or the command, only after a quorum read has shown its own claim
 * as the newest. A machine whose cable is plugged in again would otherwise act on its stale cache, and have the provider
 * route the address away from a successor that never learns of it.
 *
 * Merely keeping the address needs no quorum. A server that hears nobody cannot tell a pulled cable, where keeping it does no
 * harm, from the loss of the other servers, where dropping it would end the sites. It keeps the address, silently, until it
 * sees another holder or its proxy fails. ARP shows it a successor that the API cannot: two machines that answer for one
 * address break each other's connections.
 */
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import { createLoop, pause, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { SiteAddressAnnouncer, SiteAddressCommand } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { ANNOUNCE_MS, isExcludedFromBalancers } from '../announcements.ts';
import {
  isAddressOfNode,
  isInSubnetOfNode,
  isPortClosedByFirewall,
  isReservedInSubnetOfNode,
  isServerNode,
  SERVER_LABEL,
} from '../node-facts.ts';
import {
  canTakeSiteAddress,
  chooseSiteAddressServer,
  closedPortsRemedy,
  explainSiteAddressServers,
  isFitForSiteAddress,
  serversBySiteAddress,
  SITE_ADDRESS_ANNOTATION,
  SITE_PORTS,
  type SiteAddressClaim,
  siteAddressClaimant,
  siteAddressClaimOf,
  siteAddressHolder,
  type SiteAddressObstacle,
  type SiteAddressServer,
  siteAddressStanding,
} from './claims.ts';
import { createHolderProbe, FAILING_MS_ON_LINK, FAILING_MS_WITH_COMMAND } from './holder-probe.ts';
import { createProxyWatch, type ProxyWatch } from './proxy-watch.ts';
import { RoutingCommand } from './routing-command.ts';

const RETRY_MS = 100;
/** How long a server whose link has failed leaves the address to the others. By then its Node no longer lists a dead link's subnet. */
const LINK_PAUSE_MS = 30_000;
/** A holder reads its claim every `ANNOUNCE_MS`, so after this long it has missed a read. */
const UNCONFIRMED_MS = 2 * ANNOUNCE_MS;
/** How long a node that stops waits for its successor. */
const HANDOVER_MS_MAX = 5000;

const NO_HOLDER: ProblemKind = {
  part: 'site-address',
  effect: 'No server holds the virtual IP, so visitors may get no answer there.',
  afterMs: 10_000,
  needsLeader: true,
};
const CLOSED: ProblemKind = {
  part: 'site-address',
  effect: 'The other servers can no longer connect to the virtual IP, so visitors may get no answer there.',
  afterMs: 10_000,
  needsLeader: true,
};
const NO_LINK: ExpiringProblemKind = {
  part: 'site-address',
  effect: 'This machine cannot hold the virtual IP.',
  afterMs: 0,
  expiresMs: 2 * LINK_PAUSE_MS,
};
const NOT_CLAIMED: ProblemKind = {
  part: 'site-address',
  effect: 'This server can neither take the virtual IP nor pass it on.',
  needsLeader: true,
};

export interface SiteAddressOptions {
  ip: string;
  command: SiteAddressCommand | undefined;
  /** Undefined on a machine without network privileges. */
  announcer: SiteAddressAnnouncer | undefined;
  /** Asks this node's proxy for its open ports at the address. */
  askProxy: (timeoutMs: number) => Promise<unknown>;
  isLeader: () => boolean;
  nodeName: string;
  nodes: Pick<Informer<Node>, 'start' | 'stop' | 'list' | 'onChange'>;
  client: Client;
  clock: Clock;
  log: Log;
}

export class SiteAddressKeeper {
  readonly #options: SiteAddressOptions;
  readonly #proxy: ProxyWatch;
  readonly #command: RoutingCommand | undefined;
  readonly #probing: PeriodicLoop | undefined;
  /** What this process has found, by holder; undefined if it is forgotten. The claim also keeps the results of earlier processes. */
  readonly #probes = new Map<string, number[] | undefined>();
  /** The names of the servers that were unfit at the last look. */
  #unfit: string | undefined;
  /** Two loops, because the address must be renewed while a request to the API waits for a quorum. */
  readonly #claiming: PeriodicLoop;
  readonly #renewing: PeriodicLoop;
  /** Set while this machine should have the address on its link. `isAnnounced`: the neighbours were told in this epoch. */
  #tenure: { epoch: number; isAnnounced: boolean } | undefined;
  /** Set by a quorum read that shows this server's claim, and used up by the next announcement. */
  #isConfirmed = false;
  #confirmedMs = -Infinity;
  /** The last ARP probe; undefined once a server has taken the address. */
  #neighbour: { hasAddress: boolean; askedMs: number } | undefined;
  #linkFailedMs = -Infinity;
  #phase: 'running' | 'handingOver' | 'stopped' = 'running';
  #unwatch: (() => void) | undefined;

  constructor(options: SiteAddressOptions) {
    const { clock, log, ip, command, announcer, nodeName } = options;
    this.#options = options;
    const changed = (): void => {
      this.#claiming.soon();
      this.#renewing.soon();
    };
    this.#proxy = createProxyWatch({ clock, ask: options.askProxy, changed });
    if (command && announcer)
      this.#command = new RoutingCommand({
        clock,
        log,
        changed,
        timeoutMs: command.timeoutMs,
        run: (signal) => announcer.route(command, { ip, nodeName }, signal),
      });
    if (announcer)
      this.#probing = createHolderProbe({
        ip,
        clock,
        failingMs: command ? FAILING_MS_WITH_COMMAND : FAILING_MS_ON_LINK,
        connect: announcer.connect,
        holder: () => {
          const holder = siteAddressHolder(this.#serversOf(options.nodes.list()));
          return holder?.name === nodeName ? undefined : holder;
        },
        found: (holder, closed) => {
          if (this.#probes.get(holder)?.join() !== closed.join()) this.#claiming.soon();
          this.#probes.set(holder, closed);
        },
      });
    this.#renewing = createLoop({ clock, pauseMs: ANNOUNCE_MS, run: () => this.#renew() });
    this.#claiming = createLoop({
      clock,
      log,
      pauseMs: ANNOUNCE_MS,
      retryMs: RETRY_MS,
      retryMsMax: ANNOUNCE_MS,
      problem: NOT_CLAIMED,
      run: () => this.#reconcileClaim(),
      failed: (error) =>
        log.debug('failed to update the claim on the virtual IP; retrying', { error: errorMessageOf(error) }),
    });
  }

  start(): void {
    const { nodes } = this.#options;
    nodes.start();
    this.#unwatch = nodes.onChange((_, node) => {
      if (isServerNode(node)) this.#claiming.soon();
    });
    for (const loop of [this.#proxy, this.#claiming, this.#renewing, this.#probing]) loop?.start(0);
  }

  /** Passes the address on before the node stops. Without a successor it stays until it expires, which bridges a quick restart. */
  async handOver(): Promise<void> {
    const { clock, nodes, nodeName } = this.#options;
    const hasSuccessor = (): boolean =>
      this.#serversOf(nodes.list()).some((one) => one.name !== nodeName && canTakeSiteAddress(one));
    this.#phase = 'handingOver';
    this.#claiming.soon();
    const endMs = clock.monotonicMs() + HANDOVER_MS_MAX;
    while (this.#tenure !== undefined && hasSuccessor() && clock.monotonicMs() < endMs) await pause(clock, RETRY_MS);
  }

  stop(): void {
    this.#phase = 'stopped';
    this.#unwatch?.();
    this.#command?.cancel();
    for (const part of [this.#proxy, this.#claiming, this.#renewing, this.#probing, this.#options.nodes]) part?.stop();
  }

  #serversOf(nodes: readonly Node[]): SiteAddressServer[] {
    return serversBySiteAddress(nodes).get(this.#options.ip) ?? [];
  }

  /** A server that only stands by reads its cache, so that an idle cluster has one reader. */
  async #readNodes(): Promise<readonly Node[]> {
    const { client, nodes, nodeName } = this.#options;
    const cached = nodes.list();
    if (this.#tenure === undefined && chooseSiteAddressServer(this.#serversOf(cached)) !== nodeName) return cached;
    try {
      return (await client.list<Node>(NODES, { labelSelector: SERVER_LABEL })).items;
    } catch (error) {
      // A successor may be running its own command by now, which this one must not overtake.
      this.#command?.cancel();
      throw error;
    }
  }

  /**
   * Announcing a mistyped address would cut its owner off, and that may be the router. The probe ends when a server first takes the
   * address: from then on a former holder may answer, which must not delay a failover. A provider's router may answer for any address.
   */
  async #probeNeighbours(): Promise<void> {
    const { ip, announcer, command, nodes, clock } = this.#options;
    if (announcer === undefined || command !== undefined) return;
    if (this.#serversOf(nodes.list()).some(({ epoch }) => epoch > 0)) this.#neighbour = undefined;
    else if (clock.monotonicMs() - (this.#neighbour?.askedMs ?? -Infinity) >= ANNOUNCE_MS)
      this.#neighbour = { hasAddress: await announcer.isUsedByNeighbour(ip), askedMs: clock.monotonicMs() };
  }

  async #reconcileClaim(): Promise<void> {
    const { client, log, nodeName, ip } = this.#options;
    await this.#probeNeighbours();
    const nodes = await this.#readNodes();
    const own = nodes.find(({ metadata }) => metadata.name === nodeName);
    if (own === undefined || this.#phase === 'stopped') return;
    const servers = this.#serversOf(nodes);
    const holder = siteAddressHolder(servers);
    this.#reportStanding(servers);
    if (this.#tenure !== undefined && holder !== undefined && holder.name !== nodeName) {
      log.info('another server holds the virtual IP', { address: ip, node: holder.name });
      this.#tenure = undefined;
      this.#renewing.soon();
    }
    this.#forgetProbesInNeed(servers);
    const claim = this.#nextClaim(own, servers);
    const isClaiming = claim.state === 'taking' || claim.state === 'holding';
    if (!isClaiming) this.#command?.cancel();
    const text = JSON.stringify(claim);
    if (text !== own.metadata.annotations?.[SITE_ADDRESS_ANNOTATION]) {
      // The version keeps a write that has waited out a partition from claiming what it no longer knows about.
      const metadata = {
        resourceVersion: own.metadata.resourceVersion,
        annotations: { [SITE_ADDRESS_ANNOTATION]: text },
      };
      await client.patch(NODES, nodeName, { type: 'merge', body: { metadata } });
    } else if (isClaiming) {
      assert(
        siteAddressClaimant(servers)?.name === nodeName,
        `${nodeName} announces ${ip} in the outdated epoch ${claim.epoch}`,
      );
      if (this.#tenure?.epoch !== claim.epoch) this.#tenure = { epoch: claim.epoch, isAnnounced: false };
      this.#isConfirmed = true;
      this.#confirmedMs = this.#options.clock.monotonicMs();
      this.#renewing.soon();
    }
  }

  #reportStanding(servers: readonly SiteAddressServer[]): void {
    const { log, ip, isLeader } = this.#options;
    const { holder, lost } = siteAddressStanding(servers);
    const unheld = `${ip}: ${explainSiteAddressServers(servers)}`;
    reportOrClearProblem(log.problems, NO_HOLDER, isLeader() && holder === undefined ? unheld : undefined);
    const closed = `${ip} on ${holder}: ${closedPortsRemedy(lost)}`;
    reportOrClearProblem(log.problems, CLOSED, isLeader() && lost.length > 0 ? closed : undefined);
  }

  /**
   * A firewall may have been repaired long ago, and only holding the address shows that. So when all open servers are unfit, the
   * closed ones that are fit get another try: one for each change in health, so that the address does not go back and forth.
   */
  #forgetProbesInNeed(servers: readonly SiteAddressServer[]): void {
    const unfit = servers.flatMap((one) => (isFitForSiteAddress(one) ? [] : one.name)).join();
    if (unfit === this.#unfit) return;
    this.#unfit = unfit;
    const open = servers.filter((one) => canTakeSiteAddress(one) && one.closed.length === 0);
    if (open.length === 0 || open.some(isFitForSiteAddress)) return;
    for (const { name } of servers.filter(isFitForSiteAddress)) this.#probes.set(name, undefined);
  }

  #nextClaim(own: Node, servers: readonly SiteAddressServer[]): SiteAddressClaim {
    const { ip, nodeName } = this.#options;
    const published = siteAddressClaimOf(own);
    const { epoch = 0, probes: earlier = {} } = published?.ip === ip ? published : {};
    const probes = Object.fromEntries(
      servers.flatMap(({ name }) => {
        const closed = this.#probes.has(name) ? this.#probes.get(name) : earlier[name];
        return Array.isArray(closed) ? [[name, closed] as const] : [];
      }),
    );
    const { lacking } = this.#proxy.ports() ?? {};
    const claim = (state: SiteAddressClaim['state']): SiteAddressClaim => ({
      ip,
      state,
      epoch,
      wasHeld: state === 'holding' || servers.some(({ wasHeld }) => wasHeld),
      probes,
      reached: SITE_PORTS.filter(
        (port) =>
          Object.values(probes).some((closed) => !closed.includes(port)) ||
          servers.some(({ reached }) => reached.includes(port)),
      ),
      ...(lacking && { lacking }),
    });
    const obstacle = this.#obstacle(own);
    if (obstacle !== undefined) return claim(obstacle);
    if (chooseSiteAddressServer(servers) !== nodeName)
      return claim(this.#command?.hasGivenUp === true ? 'commandFailed' : 'standby');
    if (siteAddressClaimant(servers)?.name !== nodeName)
      return { ...claim('taking'), epoch: Math.max(...servers.map((one) => one.epoch)) + 1 };
    const isAnnounced = this.#tenure?.epoch === epoch && this.#tenure.isAnnounced;
    return claim(isAnnounced && this.#command?.hasRouted(epoch) !== false ? 'holding' : 'taking');
  }

  #obstacle(own: Node): SiteAddressObstacle | undefined {
    const { ip, announcer, command, nodes, clock } = this.#options;
    if (announcer === undefined) return 'unprivileged';
    if (this.#neighbour?.hasAddress === true || nodes.list().some((node) => isAddressOfNode(ip, node)))
      return 'conflict';
    if (command === undefined && !isInSubnetOfNode(ip, own)) return 'otherSubnet';
    if (command === undefined && isReservedInSubnetOfNode(ip, own)) return 'reserved';
    // A holder's route stands without its command, as after a failed repetition.
    if (command !== undefined && this.#tenure === undefined && !announcer.canRun(command)) return 'noCommand';
    if (isExcludedFromBalancers(own)) return 'excluded';
    if (SITE_PORTS.some((port) => isPortClosedByFirewall(own, port))) return 'firewall';
    if (this.#phase !== 'running') return 'stopping';
    if (this.#proxy.ports() === undefined) return 'noProxy';
    if (clock.monotonicMs() - this.#linkFailedMs < LINK_PAUSE_MS) return 'noLink';
    return this.#command?.isResting === true ? 'commandFailed' : undefined;
  }

  /**
   * Whether a holder that cannot read its claim has a successor on its link. It is asked anew at each renewal, and the tenure stays:
   * if two holders without a quorum give way to each other, the address is back at the next one.
   */
  async #hearsSuccessor(): Promise<boolean> {
    const { ip, announcer, command, clock } = this.#options;
    if (command !== undefined || clock.monotonicMs() - this.#confirmedMs < UNCONFIRMED_MS) return false;
    return (await announcer?.isUsedByNeighbour(ip)) === true;
  }

  async #renew(): Promise<void> {
    const { ip, announcer, clock, log } = this.#options;
    const tenure = this.#tenure;
    const ports = this.#proxy.ports();
    const isAttracting = this.#isConfirmed;
    this.#isConfirmed = false;
    try {
      if (tenure === undefined || (await this.#hearsSuccessor())) return await announcer?.release();
      // The address goes when a successor has it, or expires. When all machines are overloaded, all proxies reply late, and
      // dropping it at once would turn slow pages into none.
      if (ports === undefined) return;
      await announcer?.hold({ ip, ports, isAttracting });
    } catch (error) {
      log.debug('failed to renew or release the virtual IP', { error: errorMessageOf(error) });
      // An address expires by itself. And a server whose only cable is pulled is as good as any other once it is back.
      if (!isAttracting) return;
      log.problems.failed(NO_LINK, errorMessageOf(error));
      this.#linkFailedMs = clock.monotonicMs();
      return this.#claiming.soon();
    }
    log.problems.ended(NO_LINK);
    if (!isAttracting || tenure !== this.#tenure || this.#phase !== 'running') return;
    this.#command?.runIfDue(tenure.epoch);
    if (!tenure.isAnnounced) this.#claiming.soon();
    tenure.isAnnounced = true;
  }
}
