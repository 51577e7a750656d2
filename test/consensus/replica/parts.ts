/**
 * Builds the dependencies that each component of a replica receives (src/consensus/replica/parts.ts), with only what
 * the component under test uses.
 */
import type { Consensus } from '#src/consensus/replica/consensus/consensus.ts';
import type { Members } from '#src/consensus/replica/members/members.ts';
import type { Shared } from '#src/consensus/replica/parts.ts';
import type { Reads } from '#src/consensus/replica/reads/reads.ts';
import { DEFAULT_SETTINGS } from '#src/consensus/replica/settings.ts';
import type { State } from '#src/consensus/replica/state/state.ts';
import type { Writes } from '#src/consensus/replica/writes/writes.ts';

interface Parts extends Shared {
  readonly consensus: Consensus;
  readonly state: State;
  readonly writes: Writes;
  readonly reads: Reads;
  readonly members: Members;
}

/** A deep partial type, down to single methods. */
export type Some<T> = T extends (...given: never[]) => unknown
  ? T
  : T extends object
    ? { [Key in keyof T]?: Some<T[Key]> }
    : T;

/**
 * Completes the given dependencies, which are kept as they are, including getters. Calling anything else fails the
 * test.
 */
export function partsOf(given: Some<Parts>): Parts {
  const parts = {
    mark: ignore,
    settings: DEFAULT_SETTINGS,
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
