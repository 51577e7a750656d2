/**
 * Resolves names outside the cluster by forwarding them to the machine's resolvers, or to those of a stub domain, and
 * caches the answers. Identical concurrent questions are sent once. A question that comes back with the same random
 * letter case with which it was sent reveals a forwarding loop.
 */
import { decode, type Answer, type Question, encode } from 'dns-packet';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Datagrams, DatagramTarget, DatagramTransport } from '#src/base/ports/datagrams.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { DNS_RCODE, DNS_UDP_BYTES_MAX, type DnsReply, emptyDnsReply } from './message.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const LOOP: ExpiringProblemKind = {
  part: 'dns',
  effect: 'Pods cannot resolve names outside of the cluster.',
  remedy: 'Name another resolver in the setting dns.upstream.',
  afterMs: 0,
  expiresMs: 600_000,
};

/** The number of attempts, which together fit within the 5 s after which clients retry. */
const ATTEMPTS_MAX = 3;
/** For this long, a resolver that did not answer is tried after all other resolvers. */
const AVOID_MS = 10_000;
const IN_FLIGHT_MAX = 1000;
const CACHED_MAX = 10_000;
const CACHED_BYTES_MAX = 4096;
const POSITIVE_SECONDS_MAX = 3600;
const NEGATIVE_SECONDS_MAX = 30;
const FAILURE_MS = 1000;
/** The minimum number of letters in a name for a matching letter case to be more than coincidence. */
const TELLING_LETTERS = 12;
const REPORT_AGAIN_MS = 60_000;

export interface DnsUpstreams {
  /** Resolvers for all names outside of the stub domains. */
  servers: readonly DatagramTarget[];
  /** The resolvers of each stub domain, keyed by its lower-case name. */
  stubDomains: Readonly<Record<string, readonly DatagramTarget[]>>;
}

export interface DnsForwarder {
  /**
   * Resolves a question upstream. Never rejects: the reply is SERVFAIL if the name cannot be resolved, and REFUSED if
   * there is no resolver.
   */
  ask(question: Question, options: { dnssec: boolean }): Promise<DnsReply>;
  /** Returns true if this is one of our own questions that a resolver has forwarded back to us. */
  isEcho(spokenName: string): boolean;
  /** Describes a detected forwarding loop, as a sentence for the node's condition. */
  trouble(): string | undefined;
}

interface Held {
  message: Uint8Array;
  atMs: number;
  untilMs: number;
}

export function createDnsForwarder(options: {
  datagrams: Datagrams;
  clock: Clock;
  random: Random;
  log: Log;
  upstreams: () => DnsUpstreams;
}): DnsForwarder {
  const { datagrams, clock, random, log, upstreams } = options;
  const held = new BoundedCache<string, Held>({
    bytesMax: 16 * MIB,
    entriesMax: CACHED_MAX,
    idle: { clock, ms: 1000 * POSITIVE_SECONDS_MAX },
  });
  const inFlight = new Map<string, Promise<DnsReply>>();
  /** The names of the questions in flight, in the letter case with which they were sent. */
  const spoken = new Set<string>();
  const resolver = createResolver({ datagrams, clock, random, log, spoken });
  const failedAtMs = new Map<string, number>();
  let circle: { atMs: number; servers: string } | undefined;

  function serversFor(name: string): readonly DatagramTarget[] {
    const { servers, stubDomains } = upstreams();
    const domains = Object.keys(stubDomains).filter((domain) => name === domain || name.endsWith(`.${domain}`));
    const [closest] = domains.toSorted((a, b) => b.length - a.length);
    const chosen = closest === undefined ? servers : (stubDomains[closest] ?? []);
    const isAvoided = (server: DatagramTarget): number =>
      clock.monotonicMs() - (failedAtMs.get(nameOf(server)) ?? -Infinity) < AVOID_MS ? 1 : 0;
    return chosen.toSorted((a, b) => isAvoided(a) - isAvoided(b));
  }

  async function queryUpstream(key: string, question: Question, dnssec: boolean): Promise<DnsReply> {
    const servers = serversFor(question.name);
    if (servers.length === 0) return emptyDnsReply(DNS_RCODE.REFUSED);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const server = servers[attempt % servers.length];
      if (server === undefined) break;
      try {
        const message = await resolver.ask(server, question, { dnssec });
        const code = codeOf(message);
        if (code !== DNS_RCODE.NOERROR && code !== DNS_RCODE.NXDOMAIN)
          throw new KontikiError('DNS_REFUSED', `it answered with code ${code}`, 'elsewhere');
        const reply = readReply(message, 0);
        const seconds = secondsToKeep(reply, question.type);
        const atMs = clock.monotonicMs();
        if (seconds > 0 && message.length <= CACHED_BYTES_MAX && !isCut(message))
          held.set(key, { message: Uint8Array.from(message), atMs, untilMs: atMs + 1000 * seconds });
        failedAtMs.delete(nameOf(server));
        return reply;
      } catch (error) {
        const hasAnswered = error instanceof KontikiError && error.code === 'DNS_REFUSED';
        // A resolver that responded with an error is not avoided, because it may be the only one that knows other
        // names.
        if (!hasAnswered) failedAtMs.set(nameOf(server), clock.monotonicMs());
        log.debug('a query to an upstream DNS server failed', {
          resolver: nameOf(server),
          error: errorMessageOf(error),
        });
        // Asking the same server again would give the same answer.
        if (servers.length === 1 && hasAnswered) break;
      }
    }
    const atMs = clock.monotonicMs();
    held.set(key, { message: new Uint8Array(), atMs, untilMs: atMs + FAILURE_MS });
    return emptyDnsReply(DNS_RCODE.SERVFAIL);
  }

  return {
    async ask(question, { dnssec }) {
      const asked = { ...question, name: question.name.toLowerCase() };
      const key = `${asked.type} ${asked.name} ${dnssec ? 1 : 0}`;
      const known = held.get(key);
      const nowMs = clock.monotonicMs();
      if (known && known.untilMs > nowMs)
        return known.message.length === 0
          ? emptyDnsReply(DNS_RCODE.SERVFAIL)
          : readReply(known.message, Math.floor((nowMs - known.atMs) / 1000));
      const running = inFlight.get(key);
      if (running) return await running;
      if (inFlight.size >= IN_FLIGHT_MAX) return emptyDnsReply(DNS_RCODE.SERVFAIL);
      const looking = queryUpstream(key, asked, dnssec).finally(() => inFlight.delete(key));
      inFlight.set(key, looking);
      return await looking;
    },
    isEcho(spokenName) {
      if (!spoken.has(spokenName) || spokenName.replaceAll(/[^a-z]/gi, '').length < TELLING_LETTERS) return false;
      // An all-lower-case name does not prove a forwarding loop. The randomized case may happen to be all lower case,
      // and another client's query for the same name, such as the AAAA query sent with an A query, would then look like
      // our own.
      if (spokenName === spokenName.toLowerCase()) return false;
      const nowMs = clock.monotonicMs();
      const servers = upstreams().servers.map(nameOf).join(', ');
      if (circle === undefined || nowMs - circle.atMs > REPORT_AGAIN_MS)
        log.warn(
          'DNS forwarding loop: an upstream server sends queries back to this node; set dns.upstream',
          { servers },
          LOOP,
        );
      circle = { atMs: nowMs, servers };
      return true;
    },
    trouble() {
      if (circle === undefined || clock.monotonicMs() - circle.atMs > REPORT_AGAIN_MS) return undefined;
      return `names outside of the cluster are asked in a circle: the resolver of this machine (${circle.servers}) asks this node; name another one in the setting dns.upstream`;
    },
  };
}

function readReply(message: Uint8Array, ageSeconds: number): DnsReply {
  const packet = decode(Buffer.from(message));
  const aged = (records: readonly Answer[] = []): Answer[] =>
    records.flatMap((record) =>
      record.type === 'OPT'
        ? []
        : [{ ...record, name: record.name.toLowerCase(), ttl: Math.max(0, (record.ttl ?? 0) - ageSeconds) }],
    );
  return {
    code: codeOf(message),
    answers: aged(packet.answers),
    authorities: aged(packet.authorities),
    additionals: aged(packet.additionals),
    authoritative: false,
  };
}

/** RFC 2308 §5: the zone's SOA record gives the TTL of a negative answer. */
function secondsToKeep({ code, answers, authorities }: DnsReply, asked: string): number {
  // An alias to a name without records of the requested type is a negative answer too.
  const isNegative = code !== DNS_RCODE.NOERROR || !answers.some(({ type }) => type === asked || asked === 'ANY');
  const ttls = answers.map((one) => ('ttl' in one ? (one.ttl ?? 0) : 0));
  if (!isNegative) return Math.min(POSITIVE_SECONDS_MAX, ...ttls);
  const start = authorities.find((one) => one.type === 'SOA');
  if (start?.type !== 'SOA') return 0;
  return Math.min(NEGATIVE_SECONDS_MAX, start.ttl ?? 0, start.data.minimum ?? 0, ...ttls);
}

const ATTEMPT_MS = 1500;
/** How long a resolver is assumed not to support EDNS; it may be replaced by one that does. */
const PLAIN_MS = 60 * 60_000;
/**
 * How long EDNS is avoided after timeouts. Packets get lost, so a timeout proves less than an error and is remembered
 * for a shorter time.
 */
const PLAIN_AFTER_SILENCE_MS = 5 * 60_000;
const TELLING_SILENCES = 2;
/** The offset of the question, after the 12-byte header. */
const QUESTION_AT = 12;

interface Resolver {
  /**
   * Sends a question and returns the reply, with its name in lower case.
   * @throws DATAGRAM_TIMEOUT, DATAGRAM_UNREACHABLE.
   */
  ask(target: DatagramTarget, question: Question, options: { dnssec: boolean }): Promise<Uint8Array>;
}

interface Memory {
  plainUntilMs: number;
  /** True if the resolver has answered a question with EDNS. */
  takesEdns: boolean;
  /** The number of consecutive EDNS questions that timed out. */
  silences: number;
  /** True if the last EDNS question timed out, so that the next is sent without EDNS. */
  triesPlain: boolean;
}

/** Formats a resolver's address, omitting the default port. */
const nameOf = ({ host, port }: DatagramTarget): string => (port === 53 ? host : `${host}:${port}`);
const codeOf = (message: Uint8Array): number => (message[3] ?? 0) & 15;
const isCut = (message: Uint8Array): boolean => ((message[2] ?? 0) & 2) !== 0;

interface Way {
  transport: DatagramTransport;
  /** The EDNS options; undefined sends the question without EDNS. */
  edns: { dnssec: boolean } | undefined;
}

/**
 * Creates a resolver client, which sends one question to one resolver. Some resolvers do not support EDNS (RFC 6891)
 * and answer such a question with an error or drop it. They are queried again without EDNS, and that is remembered.
 * `spoken` collects the names in flight, in the letter case with which they were sent.
 */
function createResolver(options: {
  datagrams: Datagrams;
  clock: Clock;
  random: Random;
  log: Log;
  spoken: Set<string>;
}): Resolver {
  const { datagrams, clock, random, log, spoken } = options;
  const memories = new BoundedCache<string, Memory>({ bytesMax: MIB / 4 });

  async function send(target: DatagramTarget, question: Question, { transport, edns }: Way): Promise<Uint8Array> {
    const id = random.below(65_536);
    const name = mixCases(question.name, random);
    const message = encode({
      type: 'query',
      id,
      flags: 0x0100,
      questions: [{ ...question, name }],
      additionals: edns ? [optionOf(edns)] : [],
    });
    spoken.add(name);
    try {
      const accept = (reply: Uint8Array): boolean => isReplyTo(reply, { id, question });
      return unmixed(await datagrams.ask({ target, transport, message, accept, timeoutMs: ATTEMPT_MS }), name);
    } finally {
      spoken.delete(name);
    }
  }

  /**
   * Sends a question over UDP, and repeats it over TCP if the reply is truncated. If the resolver cannot be reached
   * over TCP, the truncated reply is returned.
   */
  async function exchange(target: DatagramTarget, question: Question, edns: Way['edns']): Promise<Uint8Array> {
    const reply = await send(target, question, { transport: 'udp', edns });
    if (!isCut(reply)) return reply;
    try {
      return await send(target, question, { transport: 'tcp', edns });
    } catch (error) {
      if (((reply[6] ?? 0) << 8) + (reply[7] ?? 0) === 0) throw error;
      log.debug('an upstream DNS response was truncated, and the retry over TCP failed', {
        error: errorMessageOf(error),
      });
      return reply;
    }
  }

  async function askPlainly(target: DatagramTarget, question: Question, memory: Memory): Promise<Uint8Array> {
    const isTrial = memory.triesPlain;
    memory.triesPlain = false;
    try {
      const reply = await exchange(target, question, undefined);
      if (isTrial && memory.silences >= TELLING_SILENCES) remember(target, memory, PLAIN_AFTER_SILENCE_MS);
      return reply;
    } catch (error) {
      // The resolver does not respond with or without EDNS, so EDNS is not the cause.
      memory.silences = 0;
      throw error;
    }
  }

  function remember(target: DatagramTarget, memory: Memory, ms: number): void {
    log.info('an upstream DNS server does not support EDNS', { resolver: nameOf(target) });
    memory.plainUntilMs = clock.monotonicMs() + ms;
    memory.takesEdns = false;
    memory.silences = 0;
  }

  return {
    async ask(target, question, { dnssec }) {
      const memory = memoryOf(memories, target);
      if (memory.triesPlain || clock.monotonicMs() < memory.plainUntilMs)
        return await askPlainly(target, question, memory);
      let reply: Uint8Array;
      try {
        reply = await exchange(target, question, { dnssec });
      } catch (error) {
        memory.silences += 1;
        memory.triesPlain = true;
        throw error;
      }
      memory.silences = 0;
      memory.takesEdns ||= codeOf(reply) === DNS_RCODE.NOERROR || codeOf(reply) === DNS_RCODE.NXDOMAIN;
      if (!mayBeForEdns(reply) || (memory.takesEdns && codeOf(reply) === DNS_RCODE.SERVFAIL)) return reply;
      const plain = await exchange(target, question, undefined);
      if (codeOf(plain) !== codeOf(reply)) remember(target, memory, PLAIN_MS);
      return plain;
    },
  };
}

function memoryOf(memories: BoundedCache<string, Memory>, target: DatagramTarget): Memory {
  const name = nameOf(target);
  const known = memories.get(name) ?? {
    plainUntilMs: -Infinity,
    takesEdns: false,
    silences: 0,
    triesPlain: false,
  };
  memories.set(name, known);
  return known;
}

const optionOf = ({ dnssec }: { dnssec: boolean }) => ({
  type: 'OPT' as const,
  name: '.' as const,
  udpPayloadSize: DNS_UDP_BYTES_MAX,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: dnssec ? 0x8000 : 0,
  flag_do: dnssec,
  options: [],
});

/**
 * Returns true if an error reply may mean that EDNS is unsupported. RFC 6891 §7 requires FORMERR, but some resolvers
 * send NOTIMP or SERVFAIL. A resolver that supports EDNS includes an OPT record, and then the error has another cause.
 */
function mayBeForEdns(reply: Uint8Array): boolean {
  const code = codeOf(reply);
  if (code !== DNS_RCODE.FORMERR && code !== DNS_RCODE.NOTIMP && code !== DNS_RCODE.SERVFAIL) return false;
  try {
    return !(decode(Buffer.from(reply)).additionals ?? []).some(({ type }) => type === 'OPT');
  } catch {
    return true; // A reply whose records cannot be parsed is treated as having no OPT record.
  }
}

/** Randomizes the case of a name's letters, so that our own question can be recognized if a resolver sends it back. */
function mixCases(name: string, random: Random): string {
  const bytes = random.bytes(name.length);
  return [...name].map((letter, i) => ((bytes[i] ?? 0) & 1 ? letter.toUpperCase() : letter)).join('');
}

/**
 * Lower-cases the question name in a reply. Records point to that name, and would otherwise show the random case to the
 * client.
 */
function unmixed(reply: Uint8Array, name: string): Uint8Array {
  const plain = new Uint8Array(reply);
  const end = Math.min(plain.length, QUESTION_AT + name.length + 1);
  // Label lengths are below 64, so they are never mistaken for letters.
  for (let at = QUESTION_AT; at < end; at += 1) {
    const byte = plain[at] ?? 0;
    if (byte >= 65 && byte <= 90) plain[at] = byte + 32;
  }
  return plain;
}

function isReplyTo(reply: Uint8Array, { id, question }: { id: number; question: Question }): boolean {
  if (reply.length < QUESTION_AT || ((reply[0] ?? 0) << 8) + (reply[1] ?? 0) !== id || ((reply[2] ?? 0) & 0x80) === 0)
    return false;
  // A resolver that could not parse the question does not repeat it in its reply.
  if (reply[4] === 0 && reply[5] === 0)
    return codeOf(reply) === DNS_RCODE.FORMERR || codeOf(reply) === DNS_RCODE.NOTIMP;
  try {
    const [told] = decode(Buffer.from(reply)).questions ?? [];
    return told?.type === question.type && told.name.toLowerCase() === question.name;
  } catch {
    return false; // The message is malformed or incomplete, and the real reply may still arrive.
  }
}
