/**
 * Parses DNS queries and encodes replies (RFC 1035, with the EDNS of RFC 6891). Messages that are not queries are
 * rejected cheaply. Pure.
 */
import { type Answer, decode, encode, type Question } from 'dns-packet';

/** The response codes used here (RFC 1035 §4.1.1). */
export const DNS_RCODE = { NOERROR: 0, FORMERR: 1, SERVFAIL: 2, NXDOMAIN: 3, NOTIMP: 4, REFUSED: 5 } as const;

const HEADER_BYTES = 12;
const PLAIN_UDP_BYTES = 512;
/** The size of a packet that passes every usual network in one piece (DNS flag day 2020). */
export const DNS_UDP_BYTES_MAX = 1232;
const TCP_BYTES_MAX = 65_535;
/** The maximum number of additional records in a query: one for EDNS and one for a signature. */
const ADDITIONALS_MAX = 2;

const FLAG = { response: 0x8000, authoritative: 0x0400, truncated: 0x0200, desired: 0x0100, available: 0x0080 };

export interface DnsQuery {
  id: number;
  question: Question;
  /** The question exactly as it was received, which a reply repeats byte for byte. */
  questionBytes: Uint8Array;
  recursionDesired: boolean;
  /** The client's EDNS options; undefined if it does not use EDNS. */
  edns: { dnssec: boolean } | undefined;
  /** The maximum size of the reply. */
  bytesMax: number;
}

/** How to respond to a malformed query: with an error code, or not at all (undefined). */
export type MalformedQueryResponse = { refuse: number; id: number; questionBytes: Uint8Array } | undefined;

export function parseDnsQuery(
  message: Uint8Array,
  transport: 'udp' | 'tcp',
): DnsQuery | { junk: MalformedQueryResponse } {
  const bytes = Buffer.from(message.buffer, message.byteOffset, message.length);
  // Never reply to a response, or two servers could answer each other forever.
  if (bytes.length < HEADER_BYTES || (bytes.readUInt16BE(2) & FLAG.response) !== 0) return { junk: undefined };
  const id = bytes.readUInt16BE(0);
  const flags = bytes.readUInt16BE(2);
  const refuse = (code: number, questionBytes: Uint8Array = new Uint8Array()): { junk: MalformedQueryResponse } => ({
    junk: { refuse: code, id, questionBytes },
  });
  if (((flags >> 11) & 15) !== 0) return refuse(DNS_RCODE.NOTIMP);
  // The record counts are checked first, because a packet may claim thousands of records and be slow to parse.
  const [questions, answers, authorities, additionals] = [4, 6, 8, 10].map((at) => bytes.readUInt16BE(at));
  const isPlain = questions === 1 && answers === 0 && authorities === 0 && (additionals ?? 0) <= ADDITIONALS_MAX;
  const end = isPlain ? questionEnd(bytes) : undefined;
  if (end === undefined) return refuse(DNS_RCODE.FORMERR);
  const questionBytes = Uint8Array.from(bytes.subarray(HEADER_BYTES, end));
  try {
    const packet = decode(bytes);
    const [question] = packet.questions ?? [];
    if (question === undefined) return refuse(DNS_RCODE.FORMERR);
    if (question.class !== 'IN') return refuse(DNS_RCODE.REFUSED, questionBytes);
    // Reject labels that contain dots or stray bytes, because they would become different names when forwarded.
    if (
      !encode({ questions: [question] })
        .subarray(HEADER_BYTES)
        .equals(questionBytes)
    )
      return refuse(DNS_RCODE.REFUSED, questionBytes);
    const option = packet.additionals?.find(({ type }) => type === 'OPT');
    const edns = option?.type === 'OPT' ? option : undefined;
    const udpBytes = Math.min(DNS_UDP_BYTES_MAX, Math.max(PLAIN_UDP_BYTES, edns?.udpPayloadSize ?? 0));
    return {
      id,
      question: { name: question.name, type: question.type, class: 'IN' },
      questionBytes,
      recursionDesired: (flags & FLAG.desired) !== 0,
      edns: edns && { dnssec: edns.flag_do },
      bytesMax: transport === 'tcp' ? TCP_BYTES_MAX : udpBytes,
    };
  } catch {
    return refuse(DNS_RCODE.FORMERR); // The packet has lengths that exceed it, or a loop of compression pointers.
  }
}

/**
 * Returns the offset of the question's end; undefined if the name is unterminated or compressed, which the first name
 * cannot be.
 */
function questionEnd(bytes: Buffer): number | undefined {
  let at = HEADER_BYTES;
  for (let length = bytes[at]; length !== 0; length = bytes[at]) {
    if (length === undefined || length > 63) return undefined;
    at += length + 1;
  }
  const end = at + 5;
  return end <= bytes.length && end - HEADER_BYTES <= 259 ? end : undefined;
}

export interface DnsReply {
  code: number;
  answers: readonly Answer[];
  authorities: readonly Answer[];
  additionals: readonly Answer[];
  authoritative: boolean;
}

/** Builds a reply with a response code and no records. */
export const emptyDnsReply = (code: number): DnsReply => ({
  code,
  answers: [],
  authorities: [],
  additionals: [],
  authoritative: false,
});

function header(
  id: number,
  { flags, counts }: { flags: number; counts: readonly [number, number, number, number] },
): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES);
  [id, flags, ...counts].forEach((value, i) => bytes.writeUInt16BE(value, 2 * i));
  return bytes;
}

/**
 * Encodes a record. If its name is the queried name `owner`, it is replaced by a compression pointer to the question.
 */
function recordBytes(record: Answer, owner: Uint8Array): Buffer {
  const bytes = encode({ type: 'response', answers: [record] }).subarray(HEADER_BYTES);
  const isSame = owner.length > 1 && bytes.subarray(0, owner.length).equals(owner);
  return isSame ? Buffer.concat([Uint8Array.of(0xc0, HEADER_BYTES), bytes.subarray(owner.length)]) : bytes;
}

/** Encodes a reply with as many records as the client accepts. The client may request the rest over TCP. */
export function encodeDnsReply(asked: DnsQuery, reply: DnsReply): Buffer {
  const owner = Buffer.from(asked.questionBytes.subarray(0, -4));
  const spoken = owner.toString('latin1');
  // Records have lower-case names, so they are matched against the lower-case question name for compression.
  const lower = Buffer.from(spoken.toLowerCase(), 'latin1');
  const edns = asked.edns
    ? [
        encode({
          additionals: [
            {
              type: 'OPT',
              name: '.',
              udpPayloadSize: DNS_UDP_BYTES_MAX,
              extendedRcode: 0,
              ednsVersion: 0,
              flags: asked.edns.dnssec ? 0x8000 : 0,
              flag_do: asked.edns.dnssec,
              options: [],
            },
          ],
        }).subarray(HEADER_BYTES),
      ]
    : [];
  let room = asked.bytesMax - HEADER_BYTES - asked.questionBytes.length - (edns[0]?.length ?? 0);
  let isFull = false;
  const fit = (records: readonly Answer[]): Buffer[] => {
    const taken: Buffer[] = [];
    for (const record of isFull ? [] : records) {
      const bytes = recordBytes(record, lower);
      isFull = bytes.length > room;
      if (isFull) break;
      room -= bytes.length;
      taken.push(bytes);
    }
    return taken;
  };
  const answers = fit(reply.answers);
  const authorities = fit(reply.authorities);
  // Additional records are optional: the answer is complete without them.
  const isCut = isFull;
  const additionals = fit(reply.additionals);
  const flags =
    FLAG.response |
    FLAG.available |
    (reply.authoritative ? FLAG.authoritative : 0) |
    (isCut ? FLAG.truncated : 0) |
    (asked.recursionDesired ? FLAG.desired : 0) |
    (reply.code & 15);
  const counts = [1, answers.length, authorities.length, additionals.length + edns.length] as const;
  return Buffer.concat([
    header(asked.id, { flags, counts }),
    asked.questionBytes,
    ...answers,
    ...authorities,
    ...additionals,
    ...edns,
  ]);
}

export function encodeDnsRejection({ refuse, id, questionBytes }: Exclude<MalformedQueryResponse, undefined>): Buffer {
  const counts = [questionBytes.length > 0 ? 1 : 0, 0, 0, 0] as const;
  return Buffer.concat([header(id, { flags: FLAG.response | refuse, counts }), questionBytes]);
}
