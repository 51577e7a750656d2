/**
 * The meaning of an experiment's faults, on every tier and on real nodes: whom they hit, how they overlap, when a crashed
 * leader returns, and whether they have acted. The faults that `kontiki sim` draws are pinned by saved seeds (faults.ts).
 * Read next: fault-target.ts (what a tier supplies), victims.ts.
 */
import { assert, assertUnreachable } from '#src/base/errors.ts';
import type { MeasuredFaultKind } from '#src/base/fault-table.ts';
import type { InjectedFaultKind } from './fault-kinds.ts';
import type { ClusterRoles, FaultCondition, FaultTarget } from './fault-target.ts';
import { resolveVictims } from './victims.ts';
import { meetsQuorum } from './cores/quorums.ts';

export interface FaultOrder {
  kind: InjectedFaultKind;
  /** Names of nodes, or `leader`, `follower`, `all`. */
  victims: readonly string[];
  lastsMs: number;
  /** If true, a crashed `leader` stays down beyond `lastsMs` until another member leads, if the others can elect one. */
  awaitsSuccessor?: true;
  /** If true, the victims of a crash stay down until `heal`, unless one is a leader that gets no successor without them. */
  staysDown?: true;
  /** Whether a `hung-disk` ends with a restart of its victim. */
  restarts?: boolean;
  /** In ms, or a probability, for the kinds that have a size. */
  amount?: number;
  /** A random number in [0, 1), for choices that are specific to the kind of fault. */
  part?: number;
}

export interface PlayedFault<Order extends FaultOrder = FaultOrder> {
  readonly order: Order;
  /** When it began, on the target's clock. */
  atMs: number;
  nodes: readonly string[];
  /** `missed`: it has found no victim. `idle`: it has changed nothing. Both can still change until it is over. */
  effect: 'missed' | 'idle' | 'acted';
  isOver: boolean;
}

/** The faults that the leader carries out or suffers, whoever else is named. */
export const LEADER_FAULTS: readonly InjectedFaultKind[] = ['transfer', 'last-heartbeat'];
const NO_ROLES: ClusterRoles = { leader: undefined, term: 0, voters: [], running: [] };

export class FaultInjector<Order extends FaultOrder = FaultOrder> {
  readonly played: PlayedFault<Order>[] = [];
  /** The number of crashed leaders that started again while the others could still have elected a new one. */
  earlyReturns = 0;
  onBegin: ((fault: PlayedFault<Order>) => void) | undefined;
  onEnd: (() => void) | undefined;
  /** Called before each victim is hit. */
  onHit: ((fault: PlayedFault<Order>, node: string, isLeaderCrash: boolean) => void) | undefined;
  readonly #target: FaultTarget;
  readonly #followersOf: ((leader: string) => readonly string[]) | undefined;
  /** The faults in force, each with the steps that undo it. */
  readonly #open = new Map<PlayedFault<Order>, (() => void)[]>();
  /**
   * The faults that hold each condition, or keep a node down. A fault never undoes anything itself: it leaves this list,
   * and the target gets what the others still ask for. So the end of one fault cannot end another.
   */
  readonly #holders = new Map<string, Set<PlayedFault<Order>>>();
  #isHealed = false;

  /** `followersOf` returns the members in the order in which they are taken as `follower`; by default the target's. */
  constructor(target: FaultTarget, followersOf?: (leader: string) => readonly string[]) {
    this.#followersOf = followersOf;
    this.#target = target;
  }

  /** Injects each fault at its time from now. */
  start(planned: readonly (Order & { atMs: number })[]): void {
    for (const order of planned) this.#target.after(order.atMs, () => void (this.#isHealed || this.inject(order)));
  }

  /** Injects a fault now. The result changes as the fault goes on. */
  inject(order: Order): PlayedFault<Order> {
    const { roles } = this.#target;
    const fault: PlayedFault<Order> = { order, atMs: this.#target.nowMs(), nodes: [], effect: 'missed', isOver: false };
    this.played.push(fault);
    // Real nodes take time to name their leader, above all while one of them is paused.
    const hasRole = victimsOf(order).some((name) => name === 'leader' || name === 'follower');
    if (hasRole && roles !== undefined) roles.read((found) => this.#begin(fault, found));
    else this.#begin(fault, NO_ROLES);
    return fault;
  }

  /** Ends all faults, and begins no more. */
  heal(): void {
    this.#isHealed = true;
    for (const fault of this.#open.keys()) this.#end(fault);
  }

  isUnder(node: string, kind: InjectedFaultKind): boolean {
    return this.#open.keys().some(({ order, nodes }) => order.kind === kind && nodes.includes(node));
  }

  #begin(fault: PlayedFault<Order>, roles: ClusterRoles): void {
    const target = this.#target;
    const { kind, victims, lastsMs, part = 0 } = fault.order;
    const ranked = roles.leader === undefined ? undefined : this.#followersOf?.(roles.leader);
    const up = ranked?.filter((name) => roles.running.includes(name)) ?? roles.running;
    // Two faults of one kind on `follower` mean two followers.
    const running = up.toSorted((a, b) => Number(this.isUnder(a, kind)) - Number(this.isUnder(b, kind)));
    if (!this.#isHealed)
      fault.nodes = resolveVictims(victimsOf(fault.order), { ...roles, running, nodes: target.nodes });
    if (fault.nodes.length === 0) return this.#end(fault);
    fault.atMs = target.nowMs();
    fault.effect = 'idle';
    const undos: (() => void)[] = [];
    this.#open.set(fault, undos);
    this.onBegin?.(fault);
    if (kind === 'last-heartbeat') {
      const undo = this.#primitive('spreadLogs')(part, () => {
        if (fault.isOver) return;
        undo();
        this.#crashLeader(fault, roles);
      });
      undos.push(undo);
    } else if ((kind === 'kill' || kind === 'power') && victims.includes('leader') && roles.leader !== undefined)
      this.#crashLeader(fault, roles);
    else {
      for (const node of fault.nodes) {
        this.onHit?.(fault, node, false);
        undos.push(...this.#hit(fault, node));
      }
      if (kind === 'transfer') this.#end(fault);
      else if (!fault.order.staysDown) target.after(lastsMs, () => this.#end(fault));
    }
  }

  /** Returns the steps that undo it. */
  #hit(fault: PlayedFault<Order>, node: string): (() => void)[] {
    const { amount = 0 } = fault.order;
    // Partitions arrive as cuts, and `#begin` plays `last-heartbeat`.
    const kind = fault.order.kind as Exclude<MeasuredFaultKind, 'split' | 'bridge' | 'last-heartbeat'>;
    const { nodes, bystanders = [] } = this.#target;
    const acted = (): void => void (fault.effect = 'acted');
    const peers = (kind === 'cut' ? fault.nodes : [...nodes, ...bystanders]).filter((other) => other !== node);
    const outgoing = peers.map((to) => ({ node, to }));
    const incoming = peers.map((other) => ({ node: other, to: node }));
    switch (kind) {
      case 'kill':
      case 'power':
        return [this.#keepDown(fault, node)];
      case 'pause':
      case 'slow-disk':
      case 'full-disk':
        return [this.#hold(fault, { kind, node })];
      case 'hung-disk':
        return [this.#hangDisk(fault, node)];
      case 'cut':
      case 'mute':
        return outgoing.map((way) => this.#hold(fault, { kind: 'mute', ...way }));
      case 'deaf':
        return incoming.map((way) => this.#hold(fault, { kind: 'mute', ...way }));
      case 'isolate':
      case 'slow-link':
      case 'lossy-link':
        return [...outgoing, ...incoming].map((way) =>
          this.#hold(fault, { kind: kind === 'isolate' ? 'mute' : kind, ...way }),
        );
      case 'clock-jump':
        if (this.#target.isUp(node) && amount !== 0) acted();
        this.#primitive('jumpClock')(node, amount);
        return [];
      case 'transfer':
        this.#primitive('transferLeadership')(acted);
        return [];
      case 'remove':
        this.#primitive('removeMember')(node, acted);
        return [];
      default:
        return assertUnreachable(kind);
    }
  }

  /** A leader that came back during the election would end the slowest failovers early. */
  #crashLeader(fault: PlayedFault<Order>, before: ClusterRoles): void {
    const target = this.#target;
    const roles = this.#primitive('roles');
    const restarts = fault.nodes.map((node) => {
      this.onHit?.(fault, node, node === before.leader);
      return this.#keepDown(fault, node);
    });
    this.#open.get(fault)!.push(...restarts);
    const endUnlessElecting = ({ leader, term }: ClusterRoles): void => {
      if (fault.isOver) return;
      // A member that was cut off long ago may still call itself the leader, in an older term.
      const hasSuccessor = leader !== undefined && leader !== before.leader && term >= before.term;
      const canElect = meetsQuorum(
        before.electors ?? Math.floor(before.voters.length / 2) + 1,
        before.voters.filter((voter) => target.isUp(voter)),
      );
      if (fault.order.staysDown && (hasSuccessor || canElect)) return;
      if (!hasSuccessor && canElect) {
        if (fault.order.awaitsSuccessor) {
          for (const [at, restart] of restarts.entries()) if (fault.nodes[at] !== before.leader) restart();
          return target.after(roles.pollMs, poll);
        }
        this.earlyReturns += 1;
      }
      this.#end(fault);
    };
    const poll = (): void => void (fault.isOver || roles.read(endUnlessElecting));
    target.after(fault.order.lastsMs, poll);
  }

  #keepDown(fault: PlayedFault<Order>, node: string): () => void {
    const holders = this.#holdersOf(`down ${node}`).add(fault);
    if (holders.size === 1) {
      if (this.#target.isUp(node)) fault.effect = 'acted';
      this.#target.crash(node, fault.order.kind === 'kill' ? 'process' : 'power');
    }
    return () => {
      if (!holders.delete(fault)) return;
      const [next] = holders;
      if (next === undefined) this.#target.restart(node);
      // That fault may have found the node down. From now on it is the reason.
      else if (!this.#isHealed) next.effect = 'acted';
    };
  }

  /** With a restart, the calls that wait for the disk never complete: the process must end before the disk is released. */
  #hangDisk(fault: PlayedFault<Order>, node: string): () => void {
    const target = this.#target;
    const condition = { kind: 'hung-disk', node } as const;
    const release = this.#hold(fault, condition);
    if (fault.order.restarts !== true) return release;
    return () => {
      const mustRestart = this.#holdersOf(keyOfCondition(condition)).size === 1 && target.isUp(node);
      if (mustRestart) target.crash(node, 'process');
      release();
      if (mustRestart) target.restart(node);
    };
  }

  /** One fault holds a link once, also if both of its ends are victims. */
  #hold(fault: PlayedFault<Order>, condition: FaultCondition): () => void {
    const holders = this.#holdersOf(keyOfCondition(condition)).add(fault);
    const update = (): void => {
      const present = [...holders];
      const amount = combinedAmount(
        condition,
        present.map(({ order }) => order.amount ?? 0),
      );
      const acted = (): void => {
        // A fault of size 0 has no part in what an overlapping one does.
        for (const one of present) if (combinedAmount(condition, [one.order.amount ?? 0]) > 0) one.effect = 'acted';
      };
      this.#target.setCondition(condition, amount, acted);
    };
    update();
    return () => void (holders.delete(fault) && update());
  }

  #holdersOf(key: string): Set<PlayedFault<Order>> {
    if (!this.#holders.has(key)) this.#holders.set(key, new Set());
    return this.#holders.get(key)!;
  }

  #end(fault: PlayedFault<Order>): void {
    fault.isOver = true;
    for (const undo of this.#open.get(fault) ?? []) undo();
    if (this.#open.delete(fault)) this.onEnd?.();
  }

  #primitive<Name extends keyof FaultTarget>(name: Name): NonNullable<FaultTarget[Name]> {
    const primitive = this.#target[name];
    assert(primitive !== undefined, `the reader refuses the faults that need ${name}, which this tier lacks`);
    return primitive;
  }
}

const keyOfCondition = ({ kind, node, to }: FaultCondition): string => `${kind} ${node} ${to}`;

const victimsOf = ({ kind, victims }: FaultOrder): readonly string[] =>
  LEADER_FAULTS.includes(kind) ? ['leader'] : victims;

/** Delays add up, and of several losses the largest holds. */
function combinedAmount({ kind }: FaultCondition, amounts: readonly number[]): number {
  if (kind === 'slow-link' || kind === 'slow-disk') return amounts.reduce((sum, ms) => sum + ms, 0);
  return kind === 'lossy-link' ? Math.max(0, ...amounts) : Math.min(1, amounts.length);
}

/** For example `cut n1, n2`. */
export const describePlayedFault = ({ order, nodes }: PlayedFault): string => `${order.kind} ${nodes.join(', ')}`;
