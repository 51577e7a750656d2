/**
 * Builds the dependencies that each component of a replica receives (src/consensus/replica/parts.ts), with only what
 * the component under test uses.
 */
import type { RaftDriver } from '#src/consensus/replica/consensus/consensus.ts';
import type { MembershipManager } from '#src/consensus/replica/members/members.ts';
import type { ReplicaContext } from '#src/consensus/replica/parts.ts';
import type { ReplicaReader } from '#src/consensus/replica/reads/reads.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import type { ReplicaStateMachine } from '#src/consensus/replica/state/state.ts';
import type { ReplicaWriter } from '#src/consensus/replica/writes/writes.ts';

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: ReplicaStateMachine;
  readonly writes: ReplicaWriter;
  readonly reads: ReplicaReader;
  readonly members: MembershipManager;
}

/** A deep partial type, down to single methods. */
export type Some<T> = T extends (...given: never[]) => unknown
  ? T
  : T extends object
    ? { [Key in keyof T]?: Some<T[Key]> }
    : T;

/**
 * Completes a partial set of replica dependencies. The given dependencies are used unchanged, including getters, and
 * calling any other fails the test.
 */
export function partsOf(given: Some<Parts>): Parts {
  const parts = {
    mark: ignore,
    settings: DEFAULT_REPLICA_SETTINGS,
    isRunning: true,
  };
  const properties = Object.getOwnPropertyDescriptors(given);
  Object.defineProperties(parts, properties);
  return Object.assign(parts, {
    peers: { onMessage: ignore, onRequest: ignore, onStream: ignore, onDisconnect: ignore, ...given.peers },
    consensus: Object.assign(given.consensus ?? {}, { leaderWait: { isOver: () => false } }),
  }) as unknown as Parts;
}

const ignore = (): void => undefined;
