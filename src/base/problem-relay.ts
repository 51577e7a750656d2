/** Carries the problems of a companion process to the list of its node. */
import type { ProblemKind, Problems } from './ports/problems.ts';

export type ProblemMessage =
  | { type: 'problem'; id: number; kind: ProblemKind; cause: string; key?: string | undefined }
  | { type: 'problem'; id: number; kind?: undefined; key?: string | undefined };

/** The companion's side. Only the node has the list. */
export function createProblemSender(send: (message: ProblemMessage) => void): Problems {
  /** The kinds that may be failing: loops report every success, and those must cost no message. */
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
  take(message: ProblemMessage): void;
  /** The process has ended: the next one reports what still fails. */
  clear(): void;
}

/** The node's side. */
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
