/**
 * Replies as they were sent, found by the bytes of the question, since most questions have been asked before. The code that adds a
 * reply has to forget it when it is no longer true.
 */
import { FNV_START, fnvStep } from '#src/base/fnv1a.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { DatagramWay } from '#src/base/ports/datagrams.ts';

const ENTRIES_MAX = { udp: 20_000, tcp: 1000 };
/** A name with a thousand addresses has a long answer, for each way to write the name. */
const BYTES_MAX = 32 * MIB;
/** Longer questions carry more than a question, and seldom the same again. */
const QUESTION_BYTES_MAX = 300;

interface Known {
  /** With the id of the first client that asked. */
  question: Uint8Array;
  /** The replies are given in turn. */
  replies: readonly Uint8Array[];
  turn: number;
  /** Pods of this namespace may mean a name that is found by their search list. */
  searchedBy: string | undefined;
}

interface Replies {
  /** Over TCP answers may be longer. */
  find(way: DatagramWay, question: Uint8Array): Known | undefined;
  /** Copies all bytes. */
  keep(way: DatagramWay, known: Known): void;
  clear(): void;
}

export function createReplies(bytesMax = BYTES_MAX): Replies {
  // Entries by the number that `numberOf` gives the question.
  const kept = {
    udp: new BoundedCache<number, Known>({ bytesMax: bytesMax * 0.75, entriesMax: ENTRIES_MAX.udp }),
    tcp: new BoundedCache<number, Known>({ bytesMax: bytesMax * 0.25, entriesMax: ENTRIES_MAX.tcp }),
  };

  return {
    find(way, question) {
      if (question.length > QUESTION_BYTES_MAX) return undefined;
      const known = kept[way].get(numberOf(question));
      return known && isSame(known.question, question) ? known : undefined;
    },
    keep(way, known) {
      if (known.question.length > QUESTION_BYTES_MAX) return;
      const [question, ...replies] = inOnePiece([known.question, ...known.replies]);
      kept[way].set(numberOf(question!), { ...known, question: question!, replies });
    },
    clear() {
      kept.udp.clear();
      kept.tcp.clear();
    },
  };
}

/** A buffer for each would take more memory than most of them are long. */
function inOnePiece(parts: readonly Uint8Array[]): Uint8Array[] {
  const memory = new ArrayBuffer(parts.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  return parts.map((part) => {
    const copy = new Uint8Array(memory, end, part.length);
    copy.set(part);
    end += part.length;
    return copy;
  });
}

/**
 * A number for all bytes but the id, which differs each time (as FNV-1a, but of four bytes at a time). A map with texts as keys
 * would cost more than the rest of an answer from it. Two questions may have one number: then the later one is remembered.
 */
function numberOf(question: Uint8Array): number {
  let number = FNV_START;
  let i = 2;
  for (; i + 3 < question.length; i += 4) {
    const four = question[i]! | (question[i + 1]! << 8) | (question[i + 2]! << 16) | (question[i + 3]! << 24);
    number = fnvStep(number, four);
    // The product of the highest bits stays in the highest bits, so they are mixed into the lower ones.
    number ^= number >>> 15;
  }
  for (; i < question.length; i += 1) number = fnvStep(number, question[i]!);
  return number >>> 2;
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 2; i < a.length; i += 1) if (a[i] !== b[i]) return false;
  return true;
}

/** The reply with the id of this question. The caller sends or copies it at once: a later answer is written into the same bytes. */
export function nextReply(known: Known, question: Uint8Array): Uint8Array {
  const reply = known.replies[known.turn]!;
  known.turn = known.turn + 1 === known.replies.length ? 0 : known.turn + 1;
  reply[0] = question[0]!;
  reply[1] = question[1]!;
  return reply;
}
