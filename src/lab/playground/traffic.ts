/**
 * The Raft messages in flight and the election timers ("traffic"), which the playground draws over the cluster's state.
 */
import type { ElectionTimer } from '#src/sim/election-timer-state.ts';
import type { RaftMessageId } from '#src/sim/raft-messages.ts';
import type { MessageWords } from './message-words.ts';

export interface FlyingMessage extends RaftMessageId, MessageWords {
  /** The part of its way that it has behind it, from 0 to 1. */
  progress: number;
  isDropped: boolean;
}

/** The messages in one direction of a link that cannot go on. They arrive later, unless the connection closes first. */
export interface HeldMessages {
  from: string;
  to: string;
  by: 'cut' | 'frozenReceiver';
  /** One for each message, oldest first. */
  labels: string[];
}

export interface Traffic {
  /** Oldest first. */
  flying: FlyingMessage[];
  /** The number of flying messages that the limit has left out. */
  omitted: number;
  held: HeldMessages[];
  timers: Record<string, ElectionTimer>;
}
