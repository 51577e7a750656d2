/**
 * A cache of encoded replies, keyed by the bytes of the query, because most queries are repeats. The code that adds a
 * reply must clear the cache when the reply becomes outdated.
 */
import { FNV_OFFSET_BASIS, fnvStep } from '#src/base/fnv1a.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { DatagramTransport } from '#src/base/ports/datagrams.ts';

const ENTRIES_MAX = { udp: 20_000, tcp: 1000 };
/**
 * The byte limit of the cache. A name with a thousand addresses has a long reply, which is cached once for each
 * spelling of the name.
 */
const BYTES_MAX = 32 * MIB;
/** The longest query that is cached. Longer queries carry extra data and are seldom repeated exactly. */
const QUESTION_BYTES_MAX = 300;

interface Known {
  /** The query bytes, with the DNS message id of the first client that sent it. */
  question: Uint8Array;
  /** The encoded replies, which are returned in rotation. */
  replies: readonly Uint8Array[];
  turn: number;
  /** The namespace whose Pods may have sent this query as the first step of their DNS search list. */
  searchedBy: string | undefined;
}

interface Replies {
  /** Finds a cached reply. Each transport has its own cache, because TCP replies may be longer. */
  find(transport: DatagramTransport, question: Uint8Array): Known | undefined;
  /** Stores an entry, copying all its bytes. */
  keep(transport: DatagramTransport, known: Known): void;
  clear(): void;
}

export function createDnsReplyCache(bytesMax = BYTES_MAX): Replies {
  // The entries, keyed by the hash that `numberOf` computes for the query.
  const kept = {
    udp: new BoundedCache<number, Known>({ bytesMax: bytesMax * 0.75, entriesMax: ENTRIES_MAX.udp }),
    tcp: new BoundedCache<number, Known>({ bytesMax: bytesMax * 0.25, entriesMax: ENTRIES_MAX.tcp }),
  };

  return {
    find(transport, question) {
      if (question.length > QUESTION_BYTES_MAX) return undefined;
      const known = kept[transport].get(numberOf(question));
      return known && isSame(known.question, question) ? known : undefined;
    },
    keep(transport, known) {
      if (known.question.length > QUESTION_BYTES_MAX) return;
      const [question, ...replies] = inOnePiece([known.question, ...known.replies]);
      kept[transport].set(numberOf(question!), { ...known, question: question!, replies });
    },
    clear() {
      kept.udp.clear();
      kept.tcp.clear();
    },
  };
}

/** Copies the parts into one buffer, because most parts are smaller than the overhead of a separate buffer. */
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
 * Hashes all bytes of a query except its id (like FNV-1a, but four bytes at a time). A map with string keys would cost
 * more than the rest of a cached lookup. If two queries collide, the later query is cached.
 */
function numberOf(question: Uint8Array): number {
  let number = FNV_OFFSET_BASIS;
  let i = 2;
  for (; i + 3 < question.length; i += 4) {
    const four = question[i]! | (question[i + 1]! << 8) | (question[i + 2]! << 16) | (question[i + 3]! << 24);
    number = fnvStep(number, four);
    // Multiplication never carries the high bits downwards, so they are mixed into the low bits.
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

/**
 * Returns the next reply in the rotation, with this query's id. The caller must send or copy it immediately, because a
 * later reply reuses the same bytes.
 */
export function nextCachedDnsReply(known: Known, question: Uint8Array): Uint8Array {
  const reply = known.replies[known.turn]!;
  known.turn = known.turn + 1 === known.replies.length ? 0 : known.turn + 1;
  reply[0] = question[0]!;
  reply[1] = question[1]!;
  return reply;
}
