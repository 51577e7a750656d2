/** Relays the health problems of a helper process to its node's problem list. */
import type { ProblemKind, Problems } from './ports/problems.ts';

export type RelayedProblemMessage =
  | { type: 'problem'; id: number; kind: ProblemKind; cause: string; key?: string | undefined }
  | { type: 'problem'; id: number; kind?: undefined; key?: string | undefined };

/** Creates the helper process's end of the relay. It only forwards reports; the node keeps the problem list. */
export function createProblemSender(send: (message: RelayedProblemMessage) => void): Problems {
  /**
   * The ids of the problem kinds that may currently be failing. Loops report every success, so this map is used to
   * avoid sending a message for a kind that has not failed.
   */
  const ids = new WeakMap<ProblemKind, number>();
  let lastId = 0;
  return {
    failed(kind, cause, key) {
      const id = ids.get(kind) ?? (lastId += 1);
      ids.set(kind, id);
      send({ type: 'problem', id, kind, cause, key });
    },
    ended(kind, key) {
      const id = ids.get(kind);
      if (id === undefined) return;
      if (key === undefined) ids.delete(kind);
      send({ type: 'problem', id, key });
    },
    list: () => [],
    setLeaderless: () => undefined,
  };
}

export interface ProblemReceiver {
  take(message: RelayedProblemMessage): void;
  /**
   * Clears the relayed problems after the helper process has exited. The restarted process reports whatever still
   * fails.
   */
  clear(): void;
}

/** Creates the node's end of the relay, which adds received reports to `problems`. */
export function createProblemReceiver(problems: Problems): ProblemReceiver {
  const kinds = new Map<number, ProblemKind>();
  return {
    take(message) {
      const known = kinds.get(message.id);
      if (message.kind !== undefined) {
        kinds.set(message.id, known ?? message.kind);
        problems.failed(known ?? message.kind, message.cause, message.key);
      } else if (known !== undefined) {
        problems.ended(known, message.key);
        if (message.key === undefined) kinds.delete(message.id);
      }
    },
    clear() {
      for (const kind of kinds.values()) problems.ended(kind);
      kinds.clear();
    },
  };
}
